//! Detects a damaged base offset in the last batch of a log.
//!
//! The CRC of a batch does not cover its base offset, and no later batch contradicts the last one. Such damage looks like
//! a gap that a follower has copied from a compacted log, except that the checkpoints of a log lie at the ends of batches.

use std::ops::Range;

use protocol_codec::Offset;

use super::{LogLoader, OpenLogParams, salvage};
use crate::segment::{Segment, SegmentError};

/// The checkpointed offsets that the last batch of a log must agree with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndCheckpoints {
    pub(crate) recovery_point: Offset,
    pub(crate) high_watermark: Offset,
    /// Compaction may have removed records below this offset.
    pub(crate) compacted: Offset,
    /// The log directory was closed cleanly.
    pub(crate) is_clean: bool,
}

impl EndCheckpoints {
    /// Returns whether a gap before the last batch is damage. `offsets` covers the gap and the batch.
    pub(crate) fn contradict(&self, offsets: Range<Offset>) -> bool {
        let is_inside = |checkpoint| offsets.start < checkpoint && checkpoint < offsets.end;
        if self.is_clean {
            is_inside(self.recovery_point)
                || offsets.end > self.recovery_point && is_inside(self.high_watermark)
        } else {
            // The high watermark may be older than a truncation, and the recovery point older than a compaction.
            is_inside(self.recovery_point) && offsets.end > self.compacted
        }
    }
}

impl LogLoader<'_> {
    /// Fails if a damaged base offset has moved the end of the log beyond its recovery point.
    pub(super) fn check_last_offsets(
        &self,
        next_offset: Offset,
        compacted: Offset,
    ) -> Result<(), SegmentError> {
        let OpenLogParams { recovery_point, first_dirty_offset, clean_shutdown, .. } = *self.open;
        let Some(last) = self.segments.last().filter(|_| next_offset > recovery_point) else {
            return Ok(());
        };
        // Most logs extend beyond their recovery point after a crash, and the search reads the whole segment.
        if !clean_shutdown && self.continues_at_recovery_point(last)? {
            return Ok(());
        }
        let checkpoints = EndCheckpoints {
            recovery_point,
            high_watermark: self.open.high_watermark,
            compacted: compacted.max(first_dirty_offset.unwrap_or_default()),
            is_clean: clean_shutdown,
        };
        // The cleaner checkpoint is reliable only after a clean shutdown.
        let has_no_gaps =
            clean_shutdown && first_dirty_offset.is_none() && recovery_point > last.base_offset();
        let is_damage = |previous_end, end| {
            has_no_gaps || end == next_offset && checkpoints.contradict(previous_end..end)
        };
        match salvage::find_gap(self.fs, last, is_damage)? {
            Some(position) => {
                Err(last.corrupt(position, "the batch does not continue the previous one"))
            }
            None => Ok(()),
        }
    }

    /// Returns whether the recovery point lies before the `last` segment, or at the end of one of its batches.
    fn continues_at_recovery_point(&self, last: &Segment) -> Result<bool, SegmentError> {
        let recovery_point = self.open.recovery_point;
        if recovery_point <= last.base_offset() {
            return Ok(true);
        }
        match last.find_offset(self.fs, recovery_point - 1, last.size()) {
            Ok(Some(batch)) => Ok(Offset(batch.header.next_offset()) == recovery_point),
            Ok(None) | Err(SegmentError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
