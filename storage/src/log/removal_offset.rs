//! The *removal offset*: the offset below which compaction may have removed tombstones and transaction markers.
//!
//! Older records from another source must not be combined with this log below that offset, because the tombstones and
//! markers that apply to them may be gone. The source can be a restored follower or the bucket.
//!
//! Invariant: the offset is durable before the log lacks such a record. A value that is too high only causes copying.

use std::io;
use std::sync::atomic::Ordering;

use protocol_codec::{LeaderEpoch, Offset};

use super::Log;
use super::job::LogJob;
use super::recover::{OpenLogError, OpenLogParams};
use super::truncate::TruncateError;
use crate::fs::{read_file, replace_file};
use crate::segment::SegmentError;

/// The file with the removal offset. A log that has never been compacted has none.
pub(super) const REMOVAL_OFFSET_FILE: &str = "barnabas-removal-offset";

const VERSION: u8 = 0;
const FILE_BYTES_MAX: u64 = 64;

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
            let path = self.path().join(REMOVAL_OFFSET_FILE);
            self.dir().handle_write_error(&source, &format!("write of {}", path.display()));
            SegmentError::Io { path, source }.into()
        })
    }
}

impl Log {
    /// Returns the offset below which tombstones and transaction markers may be missing, or zero.
    pub fn removal_offset(&self) -> Offset {
        self.removal_offset.load(Ordering::Acquire)
    }

    /// Returns whether the log is compacted, or whether it or another replica may have been in the past.
    pub fn may_be_compacted(&self) -> bool {
        self.first_dirty_offset().is_some()
            || self.removal_offset() > Offset::ZERO
            || self.config().cleanup_policy.compact
    }

    /// Creates the file of a replicated log if it is missing. Call it before the first dirty offset advances, which a
    /// startup would otherwise use instead, so that each lagging follower would discard its log.
    pub(crate) fn store_removal_offset(&self) {
        let _maintenance = self.maintenance_lock.lock();
        let path = self.path().join(REMOVAL_OFFSET_FILE);
        if self.view().is_replicated
            && self.lock_to_write().is_ok()
            && !self.fs().exists(&path).unwrap_or(false)
            && let Err(error) = self.raise_removal_offset(Offset::ZERO)
        {
            self.dir().handle_write_error(&error, &format!("write of {}", path.display()));
        }
    }

    /// Durably raises the removal offset. The caller holds `maintenance_lock`, which excludes a move and the deletion.
    pub(super) fn raise_removal_offset(&self, offset: Offset) -> io::Result<()> {
        let offset = offset.max(self.removal_offset());
        replace_file(self.fs(), &self.path().join(REMOVAL_OFFSET_FILE), &encode(offset))?;
        self.removal_offset.store(offset, Ordering::Release);
        Ok(())
    }

    /// Loads the removal offset of a log whose directory has the files `names`.
    pub(super) fn load_removal_offset(
        &self,
        open: &OpenLogParams,
        names: &[String],
    ) -> Result<(), OpenLogError> {
        let offset = if names.iter().any(|name| name == REMOVAL_OFFSET_FILE) {
            let path = self.path().join(REMOVAL_OFFSET_FILE);
            let stored = match read_file(self.fs(), &path, FILE_BYTES_MAX) {
                Ok(bytes) => decode(&bytes),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
                Err(source) => return Err(OpenLogError::Io { path, source }),
            };
            stored.unwrap_or_else(|| {
                tracing::warn!(path = %path.display(), "The file is corrupt, so the log end offset replaces its value");
                Offset::MAX
            })
        } else {
            // Kafka and older releases remove tombstones without writing the file.
            open.first_dirty_offset.unwrap_or_default()
        };
        self.removal_offset.store(offset.min(self.log_end_offset()), Ordering::Release);
        Ok(())
    }
}

/// Returns the contents of [`REMOVAL_OFFSET_FILE`].
pub(super) fn encode(offset: Offset) -> Vec<u8> {
    let fields = format!("{VERSION} {offset}");
    format!("{fields} {:08x}\n", crc32c::crc32c(fields.as_bytes())).into_bytes()
}

fn decode(bytes: &[u8]) -> Option<Offset> {
    let digits = std::str::from_utf8(bytes).ok()?.split(' ').nth(1)?;
    Offset::from_wire(digits.parse().ok()?).filter(|offset| encode(*offset) == bytes)
}
