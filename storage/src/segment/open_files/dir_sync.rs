//! Makes all files of a log directory durable with one `syncfs`, so that they can be closed without an fsync each.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{fmt, io};

use super::{FileCache, Slot};
use crate::data_dirs::log_dir::LogDir;
use crate::lock::{IoMutex, rank};

/// Fewer files are fsynced individually, because `syncfs` also waits for unrelated data.
const DIRTY_FILES_MIN: usize = 32;

/// Makes a whole log directory durable, like [`crate::fs::Fs::sync_all`].
pub(crate) type SyncAll = Box<dyn Fn() -> io::Result<()> + Send + Sync>;

/// A log directory whose file system supports `syncfs`.
pub(super) struct DirSync {
    log_dir: Arc<LogDir>,
    sync_all: SyncAll,
    /// Held during a `syncfs`, so that concurrent evictions share it.
    running: IoMutex<(), rank::Eviction>,
}

impl DirSync {
    pub(super) fn new(log_dir: Arc<LogDir>, sync_all: SyncAll) -> Self {
        Self { log_dir, sync_all, running: IoMutex::default() }
    }

    /// Makes all open files of the directory durable, if enough of the `candidates` for eviction need that.
    pub(super) fn sync_if_many(&self, cache: &FileCache, candidates: &[Arc<Slot>]) {
        let is_dirty =
            |slot: &&Arc<Slot>| Arc::ptr_eq(&slot.log_dir, &self.log_dir) && slot.is_dirty();
        let are_many = || candidates.iter().filter(is_dirty).count() >= DIRTY_FILES_MIN;
        if !are_many() {
            return;
        }
        let Some(_running) = self.running.lock_unless(|| self.log_dir.is_hung()) else { return };
        // The previous holder of the lock has probably covered the candidates.
        if self.log_dir.is_offline() || !are_many() {
            return;
        }
        let written = |slot: &Arc<Slot>| (Arc::clone(slot), slot.written.load(Ordering::Acquire));
        let covered: Vec<_> = cache.clock.lock().slots().filter(is_dirty).map(written).collect();
        if self.log_dir.sync_all(&self.sync_all).is_err() {
            // If only a descriptor was missing, the files get an fsync each.
            return;
        }
        for (slot, written) in covered {
            slot.synced.fetch_max(written, Ordering::AcqRel);
        }
    }
}

impl fmt::Debug for DirSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirSync").field("path", &self.log_dir.path()).finish_non_exhaustive()
    }
}
