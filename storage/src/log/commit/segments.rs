//! Fsyncs the segments of one commit concurrently, so that they share the disk's latency and its cache flushes.
//!
//! The commit thread runs the fsyncs that no other thread has started. It never waits for a free thread, because
//! all of them may be waiting for the locks that it holds.

use std::io;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

use crate::fs::WritebackMode;
use crate::isolate::isolated;
use crate::log::Log;
use crate::segment::Segment;

/// The fsyncs of one commit, which any number of threads may run.
#[derive(Debug)]
pub(in crate::log) struct SegmentSyncs {
    progress: Mutex<SyncProgress>,
    finished: Condvar,
}

#[derive(Debug)]
struct SyncProgress {
    waiting: Vec<(Arc<Log>, Arc<Segment>)>,
    unfinished: usize,
    has_failed: bool,
}

impl SegmentSyncs {
    /// Writes the records of the segments to the disk, and returns the fsyncs that make them durable.
    ///
    /// Otherwise, the first fsync to finish its data would commit the file system's journal alone, and the others would
    /// wait for a second commit. With 12 segments on a cloud volume, that took 18 instead of 12 ms.
    pub(super) fn prepare<'a>(
        segments: impl Iterator<Item = (&'a Arc<Log>, &'a Arc<Segment>)>,
    ) -> Arc<Self> {
        let waiting: Vec<_> =
            segments.map(|(log, segment)| (Arc::clone(log), Arc::clone(segment))).collect();
        if waiting.len() > 1 {
            for mode in [WritebackMode::Start, WritebackMode::Wait] {
                for (log, segment) in &waiting {
                    // After an error, the log's fsync fails too.
                    log.try_sync(segment, &|| segment.write_back(mode));
                }
            }
        }
        let progress = SyncProgress { unfinished: waiting.len(), waiting, has_failed: false };
        Arc::new(Self { progress: Mutex::new(progress), finished: Condvar::new() })
    }

    pub(in crate::log) fn has_waiting(&self) -> bool {
        !self.progress.lock().waiting.is_empty()
    }

    /// Runs fsyncs until all have been started.
    pub(in crate::log) fn run(&self) {
        loop {
            // A separate statement, so that the lock is released during the fsync.
            let Some((log, segment)) = self.progress.lock().waiting.pop() else { return };
            let is_synced = log.try_sync(&segment, &|| segment.sync());
            let mut progress = self.progress.lock();
            progress.has_failed |= !is_synced;
            progress.unfinished -= 1;
            if progress.unfinished == 0 {
                self.finished.notify_one();
            }
        }
    }

    /// Runs the remaining fsyncs and waits for those of other threads. Returns whether all have succeeded.
    pub(super) fn finish(&self) -> bool {
        self.run();
        let mut progress = self.progress.lock();
        self.finished.wait_while(&mut progress, |progress| progress.unfinished > 0);
        !progress.has_failed
    }
}

impl Log {
    /// Returns whether `sync` has succeeded. If not, the log is no longer writable, so no fsync is retried.
    fn try_sync(&self, segment: &Segment, sync: &dyn Fn() -> io::Result<()>) -> bool {
        let _file_guard = self.file_lock.lock();
        // A concurrent background flush may have failed.
        if self.check_writable().is_err() {
            return false;
        }
        match isolated(sync) {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => self.handle_sync_error(&error, &format!("cannot sync {segment}")),
            Err(panic) => self.fail(&format!("a panic while it was synced: {panic}")),
        }
        false
    }
}
