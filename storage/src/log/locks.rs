//! Reports which locks of a log are free, so that crash tests do not block on a thread that they have paused.

use super::Log;

/// The locks of a log that are currently free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FreeLocks {
    /// The writer lock or a segment's lock is held.
    Few,
    /// Only `maintenance_lock`, `sync_lock` or `file_lock` is held.
    AllButSync,
    All,
}

impl Log {
    pub(crate) fn free_locks(&self) -> FreeLocks {
        let is_written = self.writer.try_lock().is_none();
        if is_written || self.segments.load().iter().any(|segment| segment.is_locked()) {
            return FreeLocks::Few;
        }
        let is_synced = self.maintenance_lock.is_locked()
            || self.sync_lock.is_locked()
            || self.file_lock.is_locked();
        if is_synced { FreeLocks::AllButSync } else { FreeLocks::All }
    }
}
