//! Fsyncs the segments of one commit concurrently, so that they share the disk's latency and its cache flushes.
//!
//! The commit thread runs the fsyncs that no other thread has started. It never waits for a free thread, because
//! all of them may be waiting for the locks that it holds.

use std::sync::Arc;

use super::target::SyncTarget;
use crate::fs::WritebackMode;
use crate::lock::{Condvar, Mutex};
use crate::segment::Segment;

/// The fsyncs of one commit, which any number of threads may run.
#[derive(Debug)]
pub(crate) struct SegmentSyncs {
    progress: Mutex<SyncProgress>,
    finished: Condvar,
}

#[derive(Debug)]
struct SyncProgress {
    waiting: Vec<(Arc<dyn SyncTarget>, Arc<Segment>)>,
    unfinished: usize,
    has_failed: bool,
}

impl SegmentSyncs {
    /// Writes the records of the segments to the disk, and returns the fsyncs that make them durable.
    ///
    /// Otherwise, the first fsync to finish its data would commit the file system's journal alone, and the others would
    /// wait for a second commit. With 12 segments on a cloud volume, that took 18 instead of 12 ms.
    pub(crate) fn prepare<'a>(
        segments: impl Iterator<Item = (&'a Arc<dyn SyncTarget>, &'a Arc<Segment>)>,
    ) -> Arc<Self> {
        let waiting: Vec<_> =
            segments.map(|(log, segment)| (Arc::clone(log), Arc::clone(segment))).collect();
        if waiting.len() > 1 {
            for mode in [WritebackMode::Start, WritebackMode::Wait] {
                for (log, segment) in &waiting {
                    // After an error, the log's fsync fails too.
                    log.sync_segment(segment, &|| segment.write_back(mode));
                }
            }
        }
        let progress = SyncProgress { unfinished: waiting.len(), waiting, has_failed: false };
        Arc::new(Self { progress: Mutex::new(progress), finished: Condvar::new() })
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.progress.lock().waiting.is_empty()
    }

    /// Runs fsyncs until all have been started.
    pub(crate) fn run(&self) {
        loop {
            // A separate statement, so that the lock is released during the fsync.
            let Some((log, segment)) = self.progress.lock().waiting.pop() else { return };
            let is_synced = log.sync_segment(&segment, &|| segment.sync());
            let mut progress = self.progress.lock();
            progress.has_failed |= !is_synced;
            progress.unfinished -= 1;
            if progress.unfinished == 0 {
                self.finished.notify_one();
            }
        }
    }

    /// Runs the remaining fsyncs and waits for those of other threads. Returns whether all have succeeded.
    pub(crate) fn finish(&self) -> bool {
        self.run();
        !self.finished.lock_after_io(&self.progress, |progress| progress.unfinished > 0).has_failed
    }
}
