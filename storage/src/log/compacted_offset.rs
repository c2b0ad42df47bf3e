//! The *compacted offset*: the offset up to which compaction may have left gaps between segments.
//!
//! Recovery takes any other gap for a write that a power failure has lost, and truncates the log there. The offset is
//! stored with the segments, so that the loss of the log directory's checkpoints deletes no record.
//!
//! Invariant: the offset is durable before the cleaner leaves such a gap, and all records below it are durable. A gap
//! that a follower copies is stored when the segment before it is sealed.

use std::io;
use std::ops::Range;

use protocol_codec::Offset;

use super::Log;
use super::start::file::StoredOffsets;
use crate::data_dirs::reserve::retry_with_reserve;

/// The minimum distance between the base offsets around a copied gap. A follower leaves a gap between two segments only
/// if a batch ends 2^31 offsets beyond its log, and no batch spans half of that.
const COPIED_GAP_MIN: u64 = 1 << 30;

impl Log {
    /// Raises the compacted offset above any gap that follows one of the durable segments with the base offsets `sealed`.
    /// The caller holds `maintenance_lock`.
    pub(super) fn store_copied_gaps(&self, sealed: &Range<Offset>) -> io::Result<()> {
        let segments = self.segments_in(sealed.start..=sealed.end);
        let bases = || segments.iter().rev().map(|segment| segment.base_offset());
        let is_gap = |(next, base): &(Offset, Offset)| next.0.abs_diff(base.0) >= COPIED_GAP_MIN;
        let last_gap = bases().zip(bases().skip(1)).find(is_gap);
        last_gap.map_or(Ok(()), |(next, _)| self.raise_compacted_offset(next))
    }

    /// Raises the compacted offset before the first dirty offset advances to `offset`. This creates the file, without
    /// which a startup would use the first dirty offset as the removal offset. A lagging follower would then discard its
    /// log, and a lagging mirror would fail.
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
