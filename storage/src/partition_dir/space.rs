//! Appends to the active segment, and decides whether the disk has space for that.
//!
//! A full disk rejects producers first. Coordinators and followers may use the headroom that remains, and a write that
//! fails nevertheless releases the reserve. See "Full disks" in docs/internals/storage.md.

use std::io;
use std::io::IoSlice;

use storage_types::LogConfig;

use super::PartitionDir;
use crate::append_rules::error::AppendError;
use crate::data_dirs::reserve;
use crate::data_dirs::reserve::AppendPriority;
use crate::fs::is_out_of_space;
use crate::log_state::LogState;
use crate::segment::{BatchInfo, WriteError};

impl PartitionDir<'_> {
    /// Fails if the disk is full.
    #[inline]
    pub(crate) fn check_space(&self) -> Result<(), AppendError> {
        let dir = self.log_dir();
        if (dir.is_full() || dir.is_space_check_due()) && !dir.is_hung() {
            // If the free space cannot be measured, the previous result still applies.
            let _ = reserve::maintain(self.fs(), dir);
        }
        if dir.is_full() { Err(self.no_space()) } else { Ok(()) }
    }

    /// Fails if the disk is full and `bytes` do not fit into its reserved space either.
    pub(crate) fn check_reserved_space(
        &self,
        bytes: usize,
        has_only_markers: impl FnOnce() -> bool,
    ) -> Result<(), AppendError> {
        let Err(full) = self.check_space() else { return Ok(()) };
        let is_internal = matches!(
            &*self.partition.topic,
            "__consumer_offsets" | "__transaction_state" | "__share_group_state"
        );
        let priority = if is_internal || has_only_markers() {
            AppendPriority::Coordination
        } else {
            AppendPriority::Ordinary
        };
        // A hung directory rejects the append with its own error.
        let dir = self.log_dir();
        let fits = dir.is_hung() || reserve::admit(self.fs(), dir, priority, bytes as u64);
        if fits { Ok(()) } else { Err(full) }
    }

    fn no_space(&self) -> AppendError {
        AppendError::NoSpace { dir: self.log_dir().path().display().to_string() }
    }

    /// Appends batches to the active segment's file.
    #[inline]
    pub(crate) fn write_parts(
        &self,
        state: &mut LogState,
        parts: &mut [IoSlice<'_>],
        info: &[BatchInfo],
        config: &LogConfig,
    ) -> Result<(), AppendError> {
        self.create_active_file(state).map_err(|error| self.write_error(error))?;
        let interval = u64::try_from(config.index_interval_bytes).unwrap_or(0);
        let written = state.active.append(self.fs(), parts, info, interval);
        written.map_err(|WriteError { error, rolled_back }| {
            if !rolled_back {
                let reason = "failed to truncate a partially written batch";
                self.log_dir().take_offline(reason);
            }
            self.write_error(error)
        })
    }

    /// Handles a failed write. A full disk releases the reserve. Any other error takes the directory offline, except for a
    /// missing file descriptor or a name in use.
    pub(crate) fn write_error(&self, source: io::Error) -> AppendError {
        let dir = self.log_dir();
        // The disk may have space again, so the other logs must not be affected.
        if is_out_of_space(&source) && dir.awaits_purge(self.partition) {
            return self.no_space();
        }
        dir.handle_write_error(&source, &format!("cannot write to {}", self.partition));
        if is_out_of_space(&source) {
            reserve::release(self.fs(), dir);
            return self.no_space();
        }
        AppendError::Write { log: self.partition.to_string(), source }
    }
}
