//! Scans the segments from the recovery point on. The batches that may not be durable are written again, unchanged.

use std::ops::Range;

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;

use super::epochs::EpochScan;
use super::{LogLoader, OpenLogError};
use crate::files::names::{self, LOG_SUFFIX};
use crate::fs::read_file;
use crate::log_segments::with_next_base;
use crate::segment::index_checkpoint::{
    INDEX_CHECKPOINT_BYTES_MAX, INDEX_CHECKPOINT_FILE, IndexCheckpoint,
};
use crate::segment::recover::SegmentRecovery;
use crate::segment::{Segment, SegmentError};

impl LogLoader<'_> {
    /// Scans a log with the compacted offset `compacted`, and truncates it at its first corruption. Returns the index of
    /// the first scanned segment, and the log end offset.
    pub(super) fn scan(&mut self, compacted: Offset) -> Result<(usize, Offset), OpenLogError> {
        let mut saved = self.read_saved();
        // Saved indexes advance the recovery point, because they cover only durable data.
        let saved_end = saved.as_ref().map_or(Offset::ZERO, |saved| saved.next_offset);
        let recovery_point = self.open.recovery_point.max(saved_end);
        // Without leader epochs, all batches must be read to rebuild them.
        let from = if self.epochs.is_empty() { Offset::ZERO } else { recovery_point };
        // Include a segment that ends exactly there. It may be unsealed, with incomplete indexes from an earlier clean
        // shutdown.
        let after = self.segments.partition_point(|segment| segment.base_offset() < from);
        let first = after.saturating_sub(1);
        let mut end = Offset::ZERO;
        for (segment, next_base) in with_next_base(&self.segments.clone(), first) {
            let saved = saved.take_if(|saved| saved.base_offset == segment.base_offset());
            let recovered = self.scan_segment(segment, recovery_point, saved)?;
            self.recovery.segments_scanned += 1;
            end = recovered.next_offset;
            let gap = || self.gap_after(segment, end..next_base?, compacted);
            if let Some(corruption) = recovered.corruption.or_else(gap) {
                self.truncate(segment, recovered.valid_bytes, end, corruption)?;
                break;
            }
        }
        Ok((first, end))
    }

    /// Checks the offsets between `segment` and the next one. A gap below the recovery point, the first dirty offset or the
    /// compacted offset is not a torn write. All three are checked, because any of them can be lost.
    fn gap_after(
        &self,
        segment: &Segment,
        gap: Range<Offset>,
        compacted: Offset,
    ) -> Option<SegmentError> {
        let first_dirty = self.open.first_dirty_offset.unwrap_or_default();
        let durable = self.open.recovery_point.max(first_dirty).max(compacted);
        // Even an empty segment's base offset proves that earlier records existed.
        if gap.is_empty() || gap.end <= durable {
            return None;
        }
        let next = names::path(self.path, gap.end, LOG_SUFFIX);
        let reason =
            format!("it ends at offset {}, but the next segment is {}", gap.start, next.display());
        Some(segment.corrupt(segment.size(), reason))
    }

    /// Reads the active segment's indexes from the last checkpoint, if they are usable.
    fn read_saved(&self) -> Option<IndexCheckpoint> {
        let last = self.segments.last()?;
        let path = self.path.join(INDEX_CHECKPOINT_FILE);
        let saved =
            IndexCheckpoint::decode(&read_file(self.fs, &path, INDEX_CHECKPOINT_BYTES_MAX).ok()?)?;
        let fits = saved.base_offset == last.base_offset() && saved.position <= last.size();
        (fits && !self.epochs.is_empty()).then_some(saved)
    }

    fn scan_segment(
        &mut self,
        segment: &Segment,
        recovery_point: Offset,
        saved: Option<IndexCheckpoint>,
    ) -> Result<SegmentRecovery, OpenLogError> {
        let interval = u64::try_from(self.open.config.index_interval_bytes).unwrap_or(0);
        let durable_end = self.open.durable_end();
        let mut epochs = EpochScan::new(&mut self.epochs);
        let visit = &mut |header: &BatchHeader| epochs.visit(header);
        let recovered =
            segment.recover(self.fs, recovery_point, durable_end, interval, saved, visit)?;
        let (has_changed, disputed) = epochs.finish();
        self.epochs_changed |= has_changed;
        self.disputed_epochs.extend(disputed);
        Ok(recovered)
    }
}
