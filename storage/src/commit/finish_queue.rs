//! Runs the last step of a flush, which writes indexes and leader epochs, on at most one fsync thread at a time.
//!
//! The partitions of a topic tend to roll and to change their leader together. This step would then occupy all fsync
//! threads, although no commit depends on it.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::target::SyncTarget;
use crate::lock::Mutex;
use crate::log_state::durability::SyncPoint;

/// The unfinished flushes of a log directory.
#[derive(Debug, Default)]
pub(crate) struct FinishQueue(Mutex<Unfinished>);

#[derive(Debug, Default)]
struct Unfinished {
    /// The end of each log's latest flush, in the order of arrival.
    flushes: Vec<(Arc<dyn SyncTarget>, SyncPoint)>,
    /// The positions in `flushes`, by the address of the log.
    positions: BTreeMap<usize, usize>,
    is_running: bool,
}

impl FinishQueue {
    /// Calls [`SyncTarget::finish_flush`], or leaves that to the thread that is already finishing flushes.
    pub(crate) fn finish(&self, log: &Arc<dyn SyncTarget>, flushed: SyncPoint) {
        if log.finish_flush(flushed, false) {
            return;
        }
        let mut queue = self.0.lock();
        let key = Arc::as_ptr(log).addr();
        let Unfinished { flushes, positions, .. } = &mut *queue;
        let position = *positions.entry(key).or_insert(flushes.len());
        match flushes.get_mut(position) {
            Some((_, latest)) => *latest = flushed.max(*latest),
            None => flushes.push((Arc::clone(log), flushed)),
        }
        if mem::replace(&mut queue.is_running, true) {
            return;
        }
        while !queue.flushes.is_empty() {
            let flushes = mem::take(&mut queue.flushes);
            queue.positions.clear();
            drop(queue);
            for (log, flushed) in flushes {
                log.isolated("flushed", || log.finish_flush(flushed, true));
            }
            queue = self.0.lock();
        }
        queue.is_running = false;
    }
}
