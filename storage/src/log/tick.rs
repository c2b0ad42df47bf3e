//! The periodic work of one log, and the tracking that lets the log manager skip unchanged logs.
//!
//! Invariant: a log is in its directory's list of changed logs after any change of its writer state or config, and
//! while it has a deadline. The log manager clears the flag before it reads the log, so it either sees a change or
//! finds the log in the list again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Log;

/// Whether a log is in its directory's list of changed logs. Any thread sets it, and the log manager or a move clears it.
#[derive(Debug, Default)]
pub(super) struct ChangeFlag(AtomicBool);

impl Log {
    /// Runs periodic work: applies a newly set `flush.ms`, and deletes files whose delay has elapsed (immediately on a
    /// full disk). Retention and producer expiry have their own methods.
    pub fn tick(self: &Arc<Self>, now_ms: i64) {
        let next_flush_ms = self.flush_if_due(now_ms);
        self.deleted_files.remove_due(self.fs(), now_ms, self.dir().needs_space());
        if next_flush_ms.is_some() || !self.deleted_files.is_empty() {
            self.mark_changed();
        }
    }

    /// Makes the log manager's next tick visit this log.
    pub(crate) fn mark_changed(&self) {
        let ChangeFlag(flag) = &self.is_changed;
        if !flag.load(Ordering::SeqCst) && !flag.swap(true, Ordering::SeqCst) {
            self.dir().changed_logs().lock().push(self.topic_partition.clone());
        }
    }

    /// Clears the flag after the log has been taken from the list of changed logs.
    pub(crate) fn clear_changed(&self) {
        self.is_changed.0.store(false, Ordering::SeqCst);
    }
}
