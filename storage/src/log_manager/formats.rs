//! Raises the format version of the log directories, once the cluster's feature level allows it.
//!
//! Invariant: a directory records its new version before it writes a file that the previous release rejects.

use std::sync::atomic::Ordering;

use super::{LogManager, ManagedDir};
use crate::data_dirs::format_version;

impl LogManager {
    /// Gives each log directory the latest format, which earlier releases reject. A directory that is hung or full gets it
    /// in a later tick. Call it from one thread, after each startup.
    pub fn upgrade_formats(&self) {
        if !self.shared.may_upgrade_formats.load(Ordering::Acquire) && !self.is_closed() {
            self.dirs.iter().for_each(ManagedDir::upgrade_format);
            // The ticks start their retries only now, so that no two threads rename the same file.
            self.shared.may_upgrade_formats.store(true, Ordering::Release);
        }
    }
}

impl ManagedDir {
    /// Repeats an upgrade that [`LogManager::upgrade_formats`] could not complete.
    pub(super) fn retry_format_upgrade(&self) {
        if self.shared.may_upgrade_formats.load(Ordering::Acquire) {
            self.upgrade_format();
        }
    }

    fn upgrade_format(&self) {
        if self.has_latest_format.load(Ordering::Acquire) || !self.is_working() {
            return;
        }
        if let Err(error) = format_version::upgrade(self.fs(), self.path()) {
            return self.log_dir().handle_write_error(&error, "cannot raise the format version");
        }
        if let Some(journal) = self.context.sync_queue.journal() {
            journal.allow_overlap();
        }
        self.has_latest_format.store(true, Ordering::Release);
    }
}
