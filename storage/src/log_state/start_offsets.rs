//! The offsets that determine where a log starts, and their transitions. This module has no I/O, lock or clock.
//!
//! Invariants:
//!
//! - `log_start() <= local_log_start()`, and `local() <= local_log_start()`.
//! - The log has no hole: if the log starts before its local part, the remote range covers the offsets between them.
//! - A truncation lowers every offset to the new log end offset, so none of them applies to the records that follow.
//!   The remote range is exempt, because it describes the bucket.

use protocol_codec::{LeaderEpoch, Offset};

use super::stored_offsets::StoredOffsets;
use crate::producer_state::ProducerStateManager;

/// The committed offsets of a partition in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteRange {
    /// The log start offset of the partition.
    pub start_offset: Offset,
    /// The offset after the last uploaded record, or `start_offset` if there is none.
    pub end_offset: Offset,
    /// The leader epoch of the record before `end_offset`, if known.
    pub last_epoch: Option<LeaderEpoch>,
    /// Records below this offset are read from the bucket, because their local copies are compacted differently.
    pub min_local_offset: Offset,
    /// The leader epoch in which the current manifest was committed, if there is one.
    pub commit_epoch: Option<LeaderEpoch>,
    /// See [`Export::markers_end`](crate::Export::markers_end).
    pub markers_end: Option<(Offset, LeaderEpoch)>,
}

impl RemoteRange {
    /// Returns whether the bucket holds any offset of the log.
    pub fn has_records(&self) -> bool {
        self.start_offset < self.end_offset
    }
}

/// The state from which the start offsets of a log are derived. The results can exceed the log end offset of a follower
/// that is behind the remote range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StartOffsets {
    /// The first record in the local files that is not deleted.
    local: Offset,
    /// The base offset of the first segment that a crash can leave.
    durable_base: Offset,
    /// The value of `local` that a checkpoint has made durable.
    checkpointed: Offset,
    stored: StoredOffsets,
    remote: Option<RemoteRange>,
    /// Whether `remote` has been set since the log was opened.
    is_remote_known: bool,
}

impl StartOffsets {
    /// Creates the offsets of a log whose first segment begins at `base_offset`.
    pub(crate) fn new(base_offset: Offset) -> Self {
        Self {
            local: base_offset,
            durable_base: base_offset,
            checkpointed: Offset::ZERO,
            stored: StoredOffsets::NONE,
            remote: None,
            is_remote_known: false,
        }
    }

    /// Returns the first readable offset, which may be in the bucket.
    pub(crate) fn log_start(&self) -> Offset {
        self.adjoining_remote().map_or(self.local, |range| range.start_offset)
    }

    /// Returns the first offset that is read from the local files.
    pub(crate) fn local_log_start(&self) -> Offset {
        let read_from_bucket = |range| self.min_local_offset(&range).max(range.start_offset);
        self.local.max(self.adjoining_remote().map_or(Offset::ZERO, read_from_bucket))
    }

    /// Returns the lowest log start offset that this replica can have after a crash.
    pub(crate) fn durable_start(&self) -> Offset {
        let committed = self.remote.map_or(Offset::ZERO, |range| range.start_offset);
        self.durable_base.max(self.checkpointed).max(committed).min(self.log_start())
    }

    /// Returns whether the names of the segments do not durably record `local`.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.local > self.durable_base
    }

    /// Returns the offset below which the local copies of the records in `range` must not be read.
    pub(crate) fn min_local_offset(&self, range: &RemoteRange) -> Offset {
        range.min_local_offset.max(self.stored.removal).min(range.end_offset)
    }

    /// Returns the remote range, unless there is a gap between it and the local records.
    fn adjoining_remote(&self) -> Option<RemoteRange> {
        self.remote.filter(|range| range.end_offset >= self.local)
    }

    pub(crate) fn local(&self) -> Offset {
        self.local
    }

    pub(crate) fn stored(&self) -> StoredOffsets {
        self.stored
    }

    pub(crate) fn remote(&self) -> Option<RemoteRange> {
        self.remote
    }

    /// Returns the remote range if it has records.
    pub(crate) fn uploaded(&self) -> Option<RemoteRange> {
        self.remote.filter(RemoteRange::has_records)
    }

    /// Returns whether `state` covers all records in the bucket. Any other state must not be written to a snapshot, so that
    /// it is also recognized after a restart.
    pub(crate) fn is_complete(&self, state: &ProducerStateManager) -> bool {
        self.uploaded().is_none_or(|range| state.start_offset() <= range.start_offset)
    }

    /// Returns whether `state` could turn out to be incomplete, because the remote range is not known yet.
    pub(crate) fn may_be_incomplete(&self, state: &ProducerStateManager) -> bool {
        state.start_offset() > Offset::ZERO && !self.is_remote_known
    }

    /// Applies the contents of the file to a log that ends at `log_end`.
    pub(crate) fn load(&mut self, stored: StoredOffsets, log_end: Offset) {
        self.stored = stored;
        self.truncate_to(log_end);
    }

    /// Records that the file has the contents `stored`.
    pub(crate) fn on_stored(&mut self, stored: StoredOffsets) {
        self.raise_removal(stored.removal);
        self.stored.compacted = stored.compacted;
    }

    /// Raises the removal offset to a value that the file already has.
    pub(crate) fn raise_removal(&mut self, offset: Offset) {
        self.stored.removal = self.stored.removal.max(offset);
    }

    /// Deletes the local records before `offset`.
    pub(crate) fn advance_local(&mut self, offset: Offset) {
        self.local = self.local.max(offset);
    }

    /// Records that the removal of the segments before `offset` is durable.
    pub(crate) fn on_removal_synced(&mut self, offset: Offset) {
        self.durable_base = self.durable_base.max(offset.min(self.local));
    }

    /// Records that the checkpoint hides the records before `offset`.
    pub(crate) fn on_checkpointed(&mut self, offset: Offset) {
        self.checkpointed = self.checkpointed.max(offset.min(self.local));
    }

    pub(crate) fn set_remote(&mut self, range: Option<RemoteRange>) {
        self.remote = range;
        self.is_remote_known = true;
    }

    /// Deletes the committed local records before the remote range.
    pub(crate) fn delete_before_remote(&mut self, high_watermark: Offset) {
        if let Some(range) = self.remote {
            self.advance_local(range.start_offset.min(high_watermark));
        }
    }

    /// Records that the log now ends at `log_end`.
    pub(crate) fn truncate_to(&mut self, log_end: Offset) {
        self.local = self.local.min(log_end);
        self.durable_base = self.durable_base.min(log_end);
        self.checkpointed = self.checkpointed.min(log_end);
        self.stored.removal = self.stored.removal.min(log_end);
        self.stored.compacted = self.stored.compacted.min(log_end);
    }

    /// Records that the log is empty, and starts and ends at `offset`.
    pub(crate) fn restart_at(&mut self, offset: Offset) {
        self.truncate_to(offset);
        self.local = offset;
        self.durable_base = offset;
    }

    /// Panics in a debug build if an invariant is violated.
    pub(crate) fn assert_invariants(&self) {
        debug_assert!(
            self.log_start().max(self.local) <= self.local_log_start(),
            "the start offsets must be in order: {self:?}"
        );
        debug_assert!(
            self.log_start() == self.local_log_start()
                || self.remote.is_some_and(|range| range.end_offset >= self.local_log_start()),
            "the remote range must reach the local records: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests;
