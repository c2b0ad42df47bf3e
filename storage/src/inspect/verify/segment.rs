//! Verifies one segment: its batches in order, and the files that must agree with them.

use std::io;
use std::path::Path;

use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchView, Compression, ReadError};
use protocol_codec::{LeaderEpoch, Offset, ProducerId};

use super::indexes::{IndexCheck, IndexTolerance};
use super::report::{Corruption, Remedy, VerifyReport};
use super::transactions::{OpenTransactions, TxnCheck};
use super::{PartitionCheckpoints, ProgressMeter};
use crate::files::names::{
    LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, path,
};
use crate::files::sealed_checksums::{SealedChecksums, checksum_file};
use crate::fs::Fs;
use crate::inspect::batches::{BatchReadError, BatchReader, ScannedBatch};
use crate::log::leader_epoch_cache::{LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::segment::relative;

/// Number of bytes between progress updates.
const PROGRESS_INTERVAL_BYTES: u64 = 1 << 20;

/// The state of verifying a log from its first segment to its last.
pub(super) struct LogVerifier<'a, 'm> {
    pub(super) fs: &'a dyn Fs,
    pub(super) dir: &'a Path,
    pub(super) checkpointed: PartitionCheckpoints,
    pub(super) checksums: &'a SealedChecksums,
    pub(super) epochs: &'a LeaderEpochCache,
    pub(super) meter: &'a mut ProgressMeter<'m>,
    pub(super) report: VerifyReport,
    /// The expected next offset. `None` before the first segment and after a corruption.
    pub(super) next_offset: Option<Offset>,
    /// The raw header field of the previous batch, so that a corrupt value below -1 is reported.
    pub(super) latest_epoch: i32,
    pub(super) open: OpenTransactions,
    pub(super) epochs_reported: bool,
}

/// The offset range of a segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentBounds {
    pub(super) base: Offset,
    /// Base offset of the next segment, or `None` for the active segment.
    pub(super) next_base: Option<Offset>,
}

/// The checks that run while a segment's batches are read.
struct SegmentChecks {
    offsets: IndexCheck,
    times: IndexCheck,
    txns: TxnCheck,
    /// The position and description of the first unexplained offset gap.
    gap: Option<(u64, String)>,
    /// The position and description of the first batch that contradicts `leader-epoch-checkpoint`.
    epoch: Option<(u64, String)>,
}

/// The corruption that ended the scan of a segment.
struct ScanError {
    position: u64,
    description: String,
    is_torn: bool,
}

impl LogVerifier<'_, '_> {
    pub(super) fn segment(&mut self, bounds: SegmentBounds) {
        let file = path(self.dir, bounds.base, LOG_SUFFIX);
        let mut reader = match BatchReader::open_with_checksum(self.fs, &file) {
            Ok(reader) => reader,
            // A running broker has deleted the segment since it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => {
                let description = format!("the file cannot be read: {error}");
                self.report.add_corruption(&file, None, Remedy::RestoreFile, description);
                self.next_offset = None;
                return;
            }
        };
        self.report.segments += 1;
        let mut checks = self.checks(bounds);
        let stopped = self.batches(&mut reader, bounds, &mut checks);
        let count_before = self.report.corruptions.len();
        match stopped {
            Ok(()) => {
                checks.offsets.finish(&mut self.report);
                checks.times.finish(&mut self.report);
                checks.txns.finish(&mut self.report);
            }
            Err(stop) => {
                // The indexes cannot be checked against a corrupt segment.
                self.report_scan_error(&file, bounds, stop);
                self.next_offset = None;
                return;
            }
        }
        let indexes_ok = self.report.corruptions.len() == count_before;
        let checksum_matches = self.compare_checksums(bounds, reader, indexes_ok);
        self.report_header_problems(&file, checks.gap, checks.epoch, checksum_matches);
    }

    fn checks(&self, bounds: SegmentBounds) -> SegmentChecks {
        // A rolled segment's indexes are written at the next flush. Until then, recovery rebuilds them.
        let recovery_point = self.checkpointed.durable_end();
        let is_unsealed = bounds
            .next_base
            .is_none_or(|next| !self.checkpointed.is_clean && next > recovery_point);
        let tolerance = IndexTolerance { is_unsealed, may_be_ahead: !self.checkpointed.is_clean };
        let file = |suffix| path(self.dir, bounds.base, suffix);
        SegmentChecks {
            offsets: IndexCheck::offsets(
                self.fs,
                file(OFFSET_INDEX_SUFFIX),
                bounds.base,
                tolerance,
            ),
            times: IndexCheck::times(self.fs, file(TIME_INDEX_SUFFIX), bounds.base, tolerance),
            txns: TxnCheck::open(
                self.fs,
                file(TXN_INDEX_SUFFIX),
                bounds.base,
                is_unsealed && !self.checkpointed.is_clean,
            ),
            gap: None,
            epoch: None,
        }
    }

    fn batches(
        &mut self,
        reader: &mut BatchReader,
        bounds: SegmentBounds,
        checks: &mut SegmentChecks,
    ) -> Result<(), ScanError> {
        let due = self.next_offset.unwrap_or(bounds.base);
        if bounds.base < due {
            let description =
                format!("it starts at offset {}, expected at least {due}", bounds.base);
            return Err(ScanError { position: 0, description, is_torn: false });
        }
        let mut reported = 0;
        let mut offset_min = bounds.base;
        loop {
            let position = reader.position();
            let batch = match reader.next_batch() {
                Ok(Some(batch)) => batch,
                Ok(None) => break,
                Err(error) => {
                    let is_torn = matches!(error, BatchReadError::Torn(_));
                    return Err(ScanError { position, description: error.to_string(), is_torn });
                }
            };
            let stop = |error: BatchError| ScanError {
                position,
                description: error.to_string(),
                is_torn: false,
            };
            check_header(&batch, bounds, offset_min).map_err(stop)?;
            let records = batch.view.as_ref().map_or(Ok(()), check_records);
            records.map_err(stop)?;
            self.gap(
                &batch,
                self.next_offset.map_or(offset_min, |due| due.max(offset_min)),
                checks,
            );
            self.epoch(&batch, checks);
            self.transaction(&batch, checks);
            checks.offsets.batch(position, &batch.header);
            checks.times.batch(position, &batch.header);
            self.report.batches += 1;
            self.report.records += u64::try_from(batch.header.records_count).unwrap_or(0);
            self.report.bytes += batch.header.size() as u64;
            offset_min = Offset(batch.header.next_offset());
            self.next_offset = Some(offset_min);
            if reader.position() - reported >= PROGRESS_INTERVAL_BYTES {
                self.meter.add(reader.position() - reported);
                reported = reader.position();
            }
        }
        self.next_offset = Some(self.next_offset.unwrap_or(offset_min).max(offset_min));
        self.meter.add(reader.position() - reported);
        Ok(())
    }

    /// Checks for an offset gap, which is valid only in the compacted part of the log and before its start offset.
    fn gap(&mut self, batch: &ScannedBatch<'_>, due: Offset, checks: &mut SegmentChecks) {
        let found = Offset(batch.header.base_offset);
        if found == due {
            return;
        }
        self.open.note_gap();
        let is_compacted = self.checkpointed.compacted_up_to.is_some_and(|end| due < end);
        let is_deleted = due < found && self.checkpointed.log_start >= Some(found);
        if !is_compacted && !is_deleted && checks.gap.is_none() {
            let description = format!("the batch has offset {found}, expected {due}");
            checks.gap = Some((batch.position, description));
        }
    }

    fn epoch(&mut self, batch: &ScannedBatch<'_>, checks: &mut SegmentChecks) {
        let header = &batch.header;
        let epoch = header.partition_leader_epoch;
        if checks.epoch.is_some() || self.epochs_reported {
            return;
        }
        let mut fail = |description| checks.epoch = Some((batch.position, description));
        if epoch < self.latest_epoch {
            fail(format!("leader epoch {epoch} follows {}", self.latest_epoch));
            return;
        }
        self.latest_epoch = epoch;
        let latest = LeaderEpoch::to_wire(self.epochs.latest().map(|latest| latest.epoch));
        // The checkpoint is written at the next flush. Until then, recovery reads the epochs from the batches.
        let recovery_point = self.checkpointed.durable_end();
        let may_lag = !self.checkpointed.is_clean && Offset(header.base_offset) >= recovery_point;
        // An epoch starts at a batch boundary, so both ends of the batch must have the same epoch.
        let ends = [header.base_offset, header.last_offset()].map(Offset);
        let expected = ends.into_iter().filter_map(|offset| self.epochs.epoch_for_offset(offset));
        let other = expected.into_iter().find(|expected| *expected != LeaderEpoch(epoch));
        if let Some(other) = other.filter(|_| !(epoch > latest && may_lag)) {
            let file = LEADER_EPOCH_CHECKPOINT;
            fail(format!("the batch has leader epoch {epoch}, but {file} has {other}"));
        }
    }

    fn transaction(&mut self, batch: &ScannedBatch<'_>, checks: &mut SegmentChecks) {
        self.open.batch(&batch.header);
        if !batch.header.attributes.is_control() {
            return;
        }
        // Other control records belong to Kafka's metadata log.
        if let Some(Ok(marker)) = batch.view.as_ref().map(EndTransactionMarker::from_batch) {
            let (offset, producer) =
                (Offset(batch.header.base_offset), ProducerId(batch.header.producer_id));
            checks.txns.marker(offset, producer, marker.committed, &mut self.open);
        }
    }

    /// Reports a scan that ended before the end of the file.
    fn report_scan_error(&mut self, file: &Path, bounds: SegmentBounds, stop: ScanError) {
        if stop.is_torn && bounds.next_base.is_none() && self.checkpointed.is_live {
            // An append is in progress.
            return;
        }
        let end = self.next_offset.unwrap_or(bounds.base);
        let is_undurable = end >= self.checkpointed.durable_end();
        let will_be_truncated =
            is_undurable && !self.checkpointed.is_clean && !self.checkpointed.is_live;
        let remedy = if will_be_truncated { Remedy::NextStart } else { Remedy::RepairLog };
        self.report.add_corruption(file, Some(stop.position), remedy, stop.description);
    }

    /// Compares the files of a sealed segment with their checksums. Returns whether the `.log` file matches, or `None`
    /// if it has no checksum.
    fn compare_checksums(
        &mut self,
        bounds: SegmentBounds,
        reader: BatchReader,
        indexes_ok: bool,
    ) -> Option<bool> {
        // The last segment is still writable.
        bounds.next_base?;
        if indexes_ok {
            for suffix in [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX] {
                self.compare_index_checksum(&path(self.dir, bounds.base, suffix));
            }
        }
        let file = path(self.dir, bounds.base, LOG_SUFFIX);
        let expected = self.checksums.get(&name_of(&file))?;
        let (bytes, crc) = reader.finish_checksum().ok()?;
        self.report.checksums_compared += 1;
        Some((bytes, crc) == (expected.bytes, expected.crc))
    }

    fn compare_index_checksum(&mut self, file: &Path) {
        let Some(expected) = self.checksums.get(&name_of(file)) else { return };
        let description = match checksum_file(self.fs, file) {
            Ok(checksum) if checksum == expected => {
                self.report.checksums_compared += 1;
                return;
            }
            Ok(_) => CHANGED_SINCE_SEALED.to_owned(),
            Err(error) => format!("the file cannot be read: {error}"),
        };
        self.report.add_corruption(file, None, Remedy::DeleteIndex, description);
    }

    /// Reports problems with offsets and epochs, which the batch CRC does not cover. The file's checksum shows whether
    /// the log or another file is at fault.
    fn report_header_problems(
        &mut self,
        file: &Path,
        gap: Option<(u64, String)>,
        epoch: Option<(u64, String)>,
        checksum_matches: Option<bool>,
    ) {
        if let Some((_, description)) = epoch.as_ref().filter(|_| checksum_matches == Some(true)) {
            let file = self.dir.join(LEADER_EPOCH_CHECKPOINT);
            self.report.add_corruption(&file, None, Remedy::DeleteEpochs, description.clone());
            self.epochs_reported = true;
        }
        let gap = gap.filter(|_| checksum_matches != Some(true));
        if let Some((position, description)) = &gap {
            if self.checkpointed.is_clean {
                // Do not suggest a repair, which could truncate valid records.
                self.report.add_corruption(
                    file,
                    Some(*position),
                    Remedy::RestoreFile,
                    description.clone(),
                );
                return;
            }
            // The cleaner checkpoint is reliable only after a clean shutdown.
            let file = file.display();
            self.report.note(format!(
                "{file} at position {position}: {description}; this is normal if the log was just compacted"
            ));
        }
        match (epoch.filter(|_| checksum_matches != Some(true)), checksum_matches) {
            (Some((position, description)), _) => {
                self.report.add_corruption(file, Some(position), Remedy::RepairLog, description);
            }
            (None, Some(false)) => {
                self.report.add_corruption(file, None, Remedy::RepairLog, CHANGED_SINCE_SEALED);
            }
            (None, _) => {}
        }
    }
}

const CHANGED_SINCE_SEALED: &str = "the size or checksum differs from the one in barnabas-sealed (if Apache Kafka has \
     written to this partition since, delete barnabas-sealed and verify again)";

fn name_of(file: &Path) -> String {
    file.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The reason why a complete batch is corrupt.
#[derive(Debug, thiserror::Error)]
enum BatchError {
    #[error("checksum mismatch (stored crc = {stored}, computed crc = {computed})")]
    Checksum { stored: u32, computed: u32 },
    #[error("the batch has offsets {first} to {last}, expected at least {offset_min}")]
    OutOfOrder { first: Offset, last: Offset, offset_min: Offset },
    #[error("the batch has offsets {first} to {last}, which are beyond this segment")]
    BeyondSegment { first: Offset, last: Offset },
    #[error("the batch has the invalid record count {0}")]
    RecordCount(i32),
    #[error("a record has the out-of-order offset {0}")]
    RecordOffset(Offset),
    #[error(transparent)]
    Records(#[from] ReadError),
}

fn check_header(
    batch: &ScannedBatch<'_>,
    bounds: SegmentBounds,
    offset_min: Offset,
) -> Result<(), BatchError> {
    let header = &batch.header;
    if !batch.is_valid() {
        return Err(BatchError::Checksum { stored: header.crc, computed: batch.computed_crc });
    }
    let (first, last) = (Offset(header.base_offset), Offset(header.last_offset()));
    if first < offset_min || header.last_offset_delta < 0 {
        return Err(BatchError::OutOfOrder { first, last, offset_min });
    }
    if relative(bounds.base, last).is_none() || bounds.next_base.is_some_and(|next| last >= next) {
        return Err(BatchError::BeyondSegment { first, last });
    }
    Ok(())
}

/// Checks the records of a batch with a valid CRC: their count, their offset range and, if compressed, their order.
/// Clients may number uncompressed records differently, for example from 1.
fn check_records(view: &BatchView<'_>) -> Result<(), BatchError> {
    let header = view.header();
    if header.records_count < 0 {
        return Err(BatchError::RecordCount(header.records_count));
    }
    let is_uncompressed = header.attributes.compression() == Ok(Compression::None);
    let (mut delta_min, mut misplaced) = (0, None);
    let delta_max = header.last_offset_delta.saturating_add(i32::from(is_uncompressed));
    view.offset_deltas(|delta| {
        if delta < delta_min || delta > delta_max {
            misplaced = misplaced.or(Some(delta));
        }
        delta_min = if is_uncompressed { 0 } else { delta.saturating_add(1) };
    })?;
    misplaced.map_or(Ok(()), |delta| Err(BatchError::RecordOffset(Offset(header.offset_of(delta)))))
}

/// Verifies one sealed segment in isolation, using its batch CRCs and indexes.
pub(crate) fn check_sealed(
    fs: &dyn Fs,
    dir: &Path,
    base: Offset,
    next_base: Offset,
) -> Vec<Corruption> {
    let mut ignore = |_: super::VerifyProgress<'_>| {};
    let checkpointed = PartitionCheckpoints {
        compacted_up_to: Some(Offset::MAX),
        ..PartitionCheckpoints::default()
    };
    let mut walk = LogVerifier {
        fs,
        dir,
        checkpointed,
        checksums: &SealedChecksums::default(),
        epochs: &LeaderEpochCache::new(),
        meter: &mut ProgressMeter::new(&mut ignore, 0),
        report: VerifyReport::default(),
        next_offset: None,
        latest_epoch: -1,
        open: OpenTransactions::default(),
        epochs_reported: true,
    };
    walk.open.note_gap();
    walk.segment(SegmentBounds { base, next_base: Some(next_base) });
    walk.report.corruptions
}
