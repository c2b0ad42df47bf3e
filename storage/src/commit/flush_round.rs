//! Flushes many logs in the background, while appends and commits continue.
//!
//! The fsync of a segment commits the file system's own journal, and appends wait for that. On ext4, such a commit
//! writes the inode of every file that has had an append since the previous one. A *round* therefore first writes the
//! records in small steps, between which the group commits get the disk. It then starts all fsyncs at once, so that
//! they share one or two commits of the file system. `docs/internals/profiling.md` has the measurements.

use std::sync::Arc;

use super::SyncQueue;
use super::target::SyncTarget;
use crate::fs::WritebackMode;
use crate::threads::for_each;

/// The journaled records of a round are written in this many steps. A round that has grown because the flushes are
/// behind has larger steps, and so gets a larger share of the disk. A round of fewer logs needs no steps.
const STEPS: usize = 12;

impl SyncQueue {
    /// Flushes `logs` that are dirty in the journal. An error has been logged and has taken the directory offline.
    pub(super) fn flush_dirty_logs(&self, logs: &[Arc<dyn SyncTarget>]) {
        let flush = |log: &Arc<dyn SyncTarget>| drop(log.isolated("flushed", || log.flush_dirty()));
        self.run_round(logs, logs.len().div_ceil(STEPS), &flush);
    }

    /// Writes the records of `step_logs` logs at a time, and then calls `flush` for all `logs` concurrently. The caller
    /// must hold no log's lock.
    pub(crate) fn run_round<L: SyncTarget + ?Sized>(
        &self,
        logs: &[Arc<L>],
        step_logs: usize,
        flush: &(dyn Fn(&Arc<L>) + Sync),
    ) {
        if logs.len() >= STEPS {
            for step in logs.chunks(step_logs) {
                for mode in [WritebackMode::Start, WritebackMode::Wait] {
                    step.iter().for_each(|log| log.write_back(mode));
                }
            }
        }
        let threads = self.shared.queue.lock().pool.round_threads;
        for_each(logs.iter().collect(), threads, flush);
    }
}
