//! The *removal offset*: the offset below which compaction may have removed tombstones and transaction markers.
//!
//! Older records from another source must not be combined with this log below that offset, because the tombstones and
//! markers that apply to them may be gone. The source can be a restored follower or the bucket.
//!
//! Invariant: the offset is durable before the log lacks such a record. A value that is too high only causes copying.

use std::io;

use protocol_codec::{LeaderEpoch, Offset};

use super::Log;
use super::job::LogJob;
use super::start::file::{START_OFFSETS_FILE, StoredOffsets};
use super::truncate::TruncateError;
use crate::segment::SegmentError;

impl LogJob<'_> {
    /// Durably raises the removal offset to that of the leader whose log this one is about to copy.
    ///
    /// # Errors
    /// Fails if this is not a follower in `leader_epoch`, or on an I/O error or a full disk.
    pub fn inherit_removal_offset(
        &self,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        let _maintenance = self.maintenance_lock.lock();
        let mut writer = self.lock_to_follow(leader_epoch)?;
        let created = self.create_active_file(&mut writer);
        drop(writer);
        let synced = created.and_then(|()| self.sync_metadata_and_dir());
        synced.and_then(|()| self.raise_removal_offset(offset)).map_err(|source| {
            self.handle_store_error(&source);
            SegmentError::Io { path: self.path().join(START_OFFSETS_FILE), source }.into()
        })
    }
}

impl Log {
    /// Returns whether the log is compacted, or whether it or another replica may have been in the past.
    pub fn may_be_compacted(&self) -> bool {
        self.first_dirty_offset().is_some()
            || self.start.get().stored() != StoredOffsets::NONE
            || self.config().cleanup_policy.compact
    }

    /// Durably raises the removal offset. The caller holds `maintenance_lock`.
    pub(super) fn raise_removal_offset(&self, offset: Offset) -> io::Result<()> {
        let stored = self.start.get().stored();
        self.store_offsets(StoredOffsets { removal: offset.max(stored.removal), ..stored })
    }
}
