//! The *compacted offset*: the offset up to which compaction may have left gaps between segments.
//!
//! Recovery takes any other gap for a write that a power failure has lost, and truncates the log there. The offset is
//! stored with the segments, so that the loss of the log directory's checkpoints deletes no record.
//!
//! Invariant: the offset is durable before the cleaner leaves such a gap or a follower copies it, and all records below it
//! are durable.

use std::io;
use std::sync::Arc;

use protocol_codec::Offset;

use super::Log;
use super::append::AppendError;
use super::follow::FollowerAppendError;
use super::start::file::StoredOffsets;
use super::writer::WriterGuard;
use crate::data_dirs::reserve::retry_with_reserve;

impl Log {
    /// Makes the log durable and raises the compacted offset to `gap_end`, where the caller starts the next segment. The
    /// lock is released during the flush. This blocks, but only once in 2^31 offsets.
    pub(super) fn store_copied_gap<'a>(
        self: &'a Arc<Self>,
        writer: WriterGuard<'a>,
        gap_end: Offset,
    ) -> Result<WriterGuard<'a>, FollowerAppendError> {
        if !self.is_on_disk(&writer) {
            return Ok(writer);
        }
        let (role, end) = (writer.commit.role(), writer.next_offset);
        drop(writer);
        self.flush().map_err(AppendError::from)?;
        let _maintenance = self.maintenance_lock.lock();
        let writer = self.lock_to_append()?;
        if (writer.commit.role(), writer.next_offset, self.durable_end()) != (role, end, end) {
            return Err(FollowerAppendError::Interrupted { offset: gap_end });
        }
        self.raise_compacted_offset(gap_end).map_err(|error| self.write_error(error))?;
        Ok(writer)
    }

    /// Raises the compacted offset before the first dirty offset advances to `offset`. This covers the gaps that the log
    /// has copied from its leader. It also creates the file, without which a startup would use the first dirty offset as
    /// the removal offset. A lagging follower would then discard its log, and a lagging mirror would fail.
    pub(crate) fn store_compacted_offset(&self, offset: Offset) {
        let _maintenance = self.maintenance_lock.lock();
        let is_writable = self.lock_to_write().is_ok();
        // The log may have been truncated since it was compacted.
        let durable = offset.min(self.recovery_point());
        if is_writable && let Err(error) = self.raise_compacted_offset(durable) {
            self.handle_store_error(&error);
        }
    }

    /// Durably raises the compacted offset. The caller holds `maintenance_lock`.
    pub(super) fn raise_compacted_offset(&self, compacted: Offset) -> io::Result<()> {
        let stored = self.start.get().stored();
        if compacted <= stored.compacted {
            return Ok(());
        }
        self.store_offsets(StoredOffsets { compacted, ..stored })
    }

    /// Durably lowers the compacted offset before a truncation. The caller holds `maintenance_lock`.
    pub(super) fn lower_compacted_offset(&self, compacted: Offset) -> io::Result<()> {
        let stored = self.start.get().stored();
        if compacted >= stored.compacted {
            return Ok(());
        }
        let lowered = StoredOffsets { compacted, ..stored };
        retry_with_reserve(self.fs(), self.dir(), || self.store_offsets(lowered))
    }
}
