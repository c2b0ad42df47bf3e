//! Raises the format version of the log directories, once the cluster's feature level allows it.
//!
//! Invariant: a directory records its new version before it writes a file that the previous release rejects.

use std::sync::atomic::Ordering;

use super::{LogManager, ManagedDir};
use crate::data_dirs::format_version;

impl LogManager {
    /// Lets the ticks give each log directory the latest format, which earlier releases reject. It does no I/O, so that a
    /// hung disk cannot block the caller. Call it after each startup.
    pub fn allow_format_upgrade(&self) {
        self.shared.may_upgrade_formats.store(true, Ordering::Release);
    }
}

impl ManagedDir {
    /// Raises the format version if that is allowed. A directory that is hung or full gets it in a later tick.
    pub(super) fn upgrade_format(&self) {
        let is_due = self.shared.may_upgrade_formats.load(Ordering::Acquire)
            && !self.has_latest_format.load(Ordering::Acquire);
        if !is_due || !self.is_working() {
            return;
        }
        if let Err(error) = format_version::upgrade(self.fs(), self.path()) {
            return self.log_dir().handle_write_error(&error, "cannot raise the format version");
        }
        if let Some(journal) = self.context.sync_queue.journal() {
            journal.allow_overlap();
            journal.allow_creation();
        }
        self.has_latest_format.store(true, Ordering::Release);
    }
}
