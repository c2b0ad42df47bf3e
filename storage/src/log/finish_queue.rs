//! Runs the last step of a flush, which writes indexes and leader epochs, on at most one fsync thread at a time.
//!
//! The partitions of a topic tend to roll and to change their leader together. This step would then occupy all fsync
//! threads, although no commit depends on it.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol_codec::Offset;

use super::Log;

/// The unfinished flushes of a log directory.
#[derive(Debug, Default)]
pub(super) struct FinishQueue(Mutex<Unfinished>);

#[derive(Debug, Default)]
struct Unfinished {
    /// The truncation count and end offset of each log's latest flush, in the order of arrival.
    flushes: Vec<(Arc<Log>, (u64, Offset))>,
    /// The positions in `flushes`, by the address of the log.
    positions: BTreeMap<usize, usize>,
    is_running: bool,
}

impl FinishQueue {
    /// Calls [`Log::finish_flush`], or leaves that to the thread that is already finishing flushes.
    pub(super) fn finish(&self, log: &Arc<Log>, end: Offset, truncations: u64) {
        if log.try_finish_flush(end, truncations) {
            return;
        }
        let mut queue = self.0.lock();
        let key = Arc::as_ptr(log).addr();
        let flush = (truncations, end);
        let Unfinished { flushes, positions, .. } = &mut *queue;
        let position = *positions.entry(key).or_insert(flushes.len());
        match flushes.get_mut(position) {
            Some((_, latest)) => *latest = flush.max(*latest),
            None => flushes.push((Arc::clone(log), flush)),
        }
        if mem::replace(&mut queue.is_running, true) {
            return;
        }
        while !queue.flushes.is_empty() {
            let flushes = mem::take(&mut queue.flushes);
            queue.positions.clear();
            drop(queue);
            for (log, (truncations, end)) in flushes {
                log.isolated("flushed", || log.finish_flush(end, truncations));
            }
            queue = self.0.lock();
        }
        queue.is_running = false;
    }
}
