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
use super::start::file::{START_OFFSETS_FILE, START_OFFSETS_FILES, StoredOffsets};
use super::truncate::TruncateError;
use crate::fs::replace_file;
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
            let path = self.path().join(START_OFFSETS_FILE);
            self.dir().handle_write_error(&source, &format!("write of {}", path.display()));
            SegmentError::Io { path, source }.into()
        })
    }
}

impl Log {
    /// Returns whether the log is compacted, or whether it or another replica may have been in the past.
    pub fn may_be_compacted(&self) -> bool {
        self.first_dirty_offset().is_some()
            || self.removal_offset() > Offset::ZERO
            || self.config().cleanup_policy.compact
    }

    /// Creates the file if it is missing. Call it before the first dirty offset advances, which a startup would
    /// otherwise use instead. A lagging follower would then discard its log, and a lagging mirror would fail.
    pub(crate) fn store_removal_offset(&self) {
        let _maintenance = self.maintenance_lock.lock();
        let path = self.path().join(START_OFFSETS_FILE);
        if self.lock_to_write().is_ok() && !self.fs().exists(&path).unwrap_or(false) {
            self.write_removal_offset();
        }
    }

    /// Writes both files with the current value. The caller holds `maintenance_lock`, or is opening the log.
    pub(super) fn write_removal_offset(&self) {
        if let Err(error) = self.raise_removal_offset(Offset::ZERO) {
            let path = self.path().join(START_OFFSETS_FILE);
            self.dir().handle_write_error(&error, &format!("write of {}", path.display()));
        }
    }

    /// Durably raises the removal offset. The caller holds `maintenance_lock`, which excludes a move and the deletion.
    pub(super) fn raise_removal_offset(&self, offset: Offset) -> io::Result<()> {
        let stored = StoredOffsets { removal: offset.max(self.removal_offset()) };
        for name in START_OFFSETS_FILES {
            replace_file(self.fs(), &self.path().join(name), &stored.encode())?;
        }
        self.start.update(|offsets| offsets.raise_removal(stored.removal));
        Ok(())
    }
}
