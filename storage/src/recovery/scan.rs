//! Scans the segments from the recovery point on. The batches that may not be durable are written again, unchanged.

use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;

use super::epochs::EpochScan;
use super::{LogLoader, OpenLogError};
use crate::fs::read_file;
use crate::segment::index_checkpoint::{
    INDEX_CHECKPOINT_BYTES_MAX, INDEX_CHECKPOINT_FILE, IndexCheckpoint,
};
use crate::segment::recover::SegmentRecovery;
use crate::segment::{Segment, SegmentError};

/// The result of a recovery scan.
#[derive(Debug)]
pub(crate) struct RecoveryScan {
    /// Index of the first scanned segment.
    pub(crate) first: usize,
    /// The offset after the last valid batch.
    pub(crate) next_offset: Offset,
    pub(crate) corruption: Option<LogCorruption>,
}

/// The first corruption in a log.
#[derive(Debug)]
pub(crate) struct LogCorruption {
    /// Index of the corrupt segment.
    pub(crate) segment: usize,
    /// Size of its valid prefix.
    pub(crate) valid_bytes: u64,
    pub(crate) error: SegmentError,
}

impl LogLoader<'_> {
    /// Scans a log with the compacted offset `compacted` up to its first corruption.
    pub(crate) fn scan(&mut self, compacted: Offset) -> Result<RecoveryScan, OpenLogError> {
        let mut saved = self.read_saved();
        // Without leader epochs, all batches must be read to rebuild them.
        let from =
            if self.epochs.is_empty() { Offset::ZERO } else { self.recovery_point(saved.as_ref()) };
        let recovery_point = self.recovery_point(saved.as_ref());
        // Include a segment that ends exactly there. It may be unsealed, with incomplete indexes from an earlier clean
        // shutdown.
        let after = self.segments.partition_point(|segment| segment.base_offset() < from);
        let first = after.saturating_sub(1);
        let mut next_offset = Offset::ZERO;
        for number in first..self.segments.len() {
            let Some(segment) = self.segments.get(number).map(Arc::clone) else { break };
            if number > first
                && let Some(corruption) = self.gap_before(number, next_offset, compacted)
            {
                return Ok(RecoveryScan { first, next_offset, corruption: Some(corruption) });
            }
            let saved = saved.take_if(|saved| saved.base_offset == segment.base_offset());
            let recovered = self.scan_segment(&segment, recovery_point, saved)?;
            self.recovery.segments_scanned += 1;
            next_offset = recovered.next_offset;
            if let Some(error) = recovered.corruption {
                let corruption =
                    LogCorruption { segment: number, valid_bytes: recovered.valid_bytes, error };
                return Ok(RecoveryScan { first, next_offset, corruption: Some(corruption) });
            }
        }
        Ok(RecoveryScan { first, next_offset, corruption: None })
    }

    /// Checks that a segment starts where the previous one ends. A gap below the recovery point, the first dirty offset
    /// or the compacted offset is not a torn write. All three are checked, because any of them can be lost.
    fn gap_before(
        &self,
        number: usize,
        next_offset: Offset,
        compacted: Offset,
    ) -> Option<LogCorruption> {
        let before = number.checked_sub(1)?;
        let segment = self.segments.get(before)?;
        let next = self.segments.get(number)?;
        // Even an empty segment's base offset proves that earlier records existed.
        let is_gap = next.base_offset() > next_offset;
        let first_dirty = self.open.first_dirty_offset.unwrap_or_default();
        let durable = self.open.recovery_point.max(first_dirty).max(compacted);
        if !is_gap || next.base_offset() <= durable {
            return None;
        }
        let reason = format!("it ends at offset {next_offset}, but the next segment is {next}");
        let error = segment.corrupt(segment.size(), reason);
        Some(LogCorruption { segment: before, valid_bytes: segment.size(), error })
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

    /// Returns the recovery point. Saved indexes advance it, because they cover only durable data.
    fn recovery_point(&self, saved: Option<&IndexCheckpoint>) -> Offset {
        self.open.recovery_point.max(saved.map_or(Offset::ZERO, |saved| saved.next_offset))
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
