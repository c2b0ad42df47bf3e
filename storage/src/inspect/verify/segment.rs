//! Verifies the segments of a log, and decides which file is at fault for each finding.

use std::io;
use std::ops::Range;
use std::path::Path;

use protocol_codec::Offset;

use super::PartitionCheckpoints;
use super::report::{Corruption, Remedy, VerifyReport};
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES, path};
use crate::files::sealed_checksums::{FileChecksum, SealedChecksums, checksum_file};
use crate::fs::{Crc, Fs};
use crate::leader_epoch_cache::{LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::recovery::last_batch::EndCheckpoints;
use crate::segment::health::DamageKind;
use crate::segment::reader::BatchReader;
use crate::segment::verify::indexes::{IndexFinding, IndexState, IndexVerifier, OpenTransactions};
use crate::segment::verify::{Expected, Finding, Verified, verify};

const CHANGED_SINCE_SEALED: &str = "the size or checksum differs from the one in barnabas-sealed (if Apache Kafka has \
     written to this partition since, delete barnabas-sealed and verify again)";

/// The state of verifying a log from its first segment to its last.
pub(super) struct LogVerifier<'a> {
    pub(super) fs: &'a dyn Fs,
    pub(super) dir: &'a Path,
    pub(super) checkpointed: PartitionCheckpoints,
    pub(super) checksums: &'a SealedChecksums,
    /// `None` once the checkpoint is known to be wrong.
    pub(super) epochs: Option<&'a LeaderEpochCache>,
    /// Receives the size of each batch, and returns whether to continue.
    pub(super) progress: &'a mut dyn FnMut(usize) -> bool,
    pub(super) report: &'a mut VerifyReport,
    pub(super) open: OpenTransactions,
}

impl LogVerifier<'_> {
    /// Verifies the segment at `base`, which is active if it has no `next_base`. Returns its end offset, unless an
    /// invalid batch hides that.
    pub(super) fn segment(&mut self, base: Offset, next_base: Option<Offset>) -> Option<Offset> {
        let file = path(self.dir, base, LOG_SUFFIX);
        match self.read_segment(&file, base, next_base) {
            Ok(Some(end)) => return Some(end),
            Ok(None) => {}
            // A running broker has deleted the segment since it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.checkpointed.is_live => {}
            Err(error) => {
                let description = format!("the file cannot be read: {error}");
                self.report.add_corruption(&file, None, Remedy::RestoreFile, description);
            }
        }
        // The unread batches may have started or ended any transaction.
        self.open = OpenTransactions::complete_from(Offset::MAX);
        None
    }

    fn read_segment(
        &mut self,
        file: &Path,
        base: Offset,
        next_base: Option<Offset>,
    ) -> io::Result<Option<Offset>> {
        let known = self.checkpointed;
        let epochs = self.epochs;
        let may_lag = epochs.is_some() && !known.is_clean;
        let expected = Expected {
            offsets: base..next_base.unwrap_or(Offset::MAX),
            // A follower copies the gaps of its leader, which may have compacted further.
            allows_gap: &|gap: Range<Offset>| {
                known.compacted_up_to.is_some() || Some(gap.end) <= known.log_start
            },
            epoch_at: &|offset| epochs?.epoch_for_offset(offset),
            // The checkpoint is written at the next flush. Until then, recovery reads the epochs from the batches.
            new_epochs_from: if may_lag { known.durable_end() } else { Offset::MAX },
            checks_records: true,
            ..Expected::segment(base)
        };
        let mut reader = BatchReader::open(self.fs, file)?;
        let state = known.index_state(next_base);
        let mut indexes = IndexVerifier::open(self.fs, self.dir, base, state, &mut self.open);
        let mut crc = Crc::new();
        let mut end = base;
        let mut last_gap = None;
        self.report.segments += 1;
        let verified = verify(&mut reader, &expected, &mut |batch, view| {
            if let Some(view) = view {
                indexes.visit(batch, view);
                crc.update(view.bytes());
            }
            let gap = end..Offset(batch.header.base_offset);
            last_gap = (!gap.is_empty()).then_some((batch.position, gap));
            end = Offset(batch.header.next_offset());
            self.report.batches += 1;
            self.report.records += u64::try_from(batch.header.records_count).unwrap_or(0);
            self.report.bytes += batch.header.size() as u64;
            Ok((self.progress)(batch.header.size()))
        })?;
        // The indexes cannot be checked against a corrupt segment.
        if let Some(Finding { position, reason, .. }) = verified.find(DamageKind::Invalid) {
            if !(known.is_live && next_base.is_none() && reader.is_incomplete_from(*position)) {
                let is_torn = end >= known.durable_end() && !known.is_clean && !known.is_live;
                let remedy = if is_torn { Remedy::NextStart } else { Remedy::RepairLog };
                self.report.add_corruption(file, Some(*position), remedy, reason);
            }
            return Ok(None);
        }
        if let Some((position, gap)) = last_gap.filter(|_| next_base.is_none())
            && known.end_checkpoints().contradict(gap.start..end)
        {
            let reason = format!("the batch has offset {}, expected {}", gap.end, gap.start);
            self.report.add_corruption(file, Some(position), Remedy::RepairLog, reason);
            return Ok(None);
        }
        for IndexFinding { file, position, reason } in indexes.finish() {
            self.report.add_corruption(&file, position, remedy(&file), reason);
        }
        let checksum = FileChecksum { bytes: reader.position(), crc: crc.value() };
        // The last segment is still writable.
        let is_unchanged = next_base.and_then(|_| self.compare_checksums(base, checksum));
        self.blame(file, &verified, is_unchanged);
        Ok(Some(end))
    }

    /// Compares the files of a sealed segment with their recorded checksums, and reports the indexes that differ.
    /// Returns whether the recorded checksum of the `.log` file is `of_log`, or `None` if it has none.
    fn compare_checksums(&mut self, base: Offset, of_log: FileChecksum) -> Option<bool> {
        let mut is_unchanged = None;
        for suffix in SEGMENT_SUFFIXES {
            let Some(recorded) = self.checksums.get(&format!("{base:020}{suffix}")) else {
                continue;
            };
            self.report.checksums_compared += 1;
            let file = path(self.dir, base, suffix);
            if suffix == LOG_SUFFIX {
                is_unchanged = Some(of_log == recorded);
            } else if !self.report.corruptions.iter().any(|it| it.file == file) {
                let description = match checksum_file(self.fs, &file) {
                    Ok(checksum) if checksum == recorded => continue,
                    Ok(_) => CHANGED_SINCE_SEALED.to_owned(),
                    Err(error) => format!("the file cannot be read: {error}"),
                };
                self.report.add_corruption(&file, None, remedy(&file), description);
            }
        }
        is_unchanged
    }

    /// Reports wrong offsets and epochs, which the batch CRC does not cover. The `.log` file is at fault, unless it
    /// `is_unchanged` since it was sealed.
    fn blame(&mut self, file: &Path, verified: &Verified, is_unchanged: Option<bool>) {
        let epoch = verified.find(DamageKind::Epoch);
        if is_unchanged == Some(true) {
            if let Some(epoch) = epoch {
                let file = self.dir.join(LEADER_EPOCH_CHECKPOINT);
                self.report.add_corruption(&file, None, Remedy::DeleteEpochs, &epoch.reason);
                self.epochs = None;
            }
            return;
        }
        if let Some(Finding { position, reason, .. }) = verified.find(DamageKind::Gap) {
            // The cleaner checkpoint is reliable only after a clean shutdown.
            if self.checkpointed.is_clean {
                // Do not suggest a repair, which could truncate valid records.
                self.report.add_corruption(file, Some(*position), Remedy::RestoreFile, reason);
                return;
            }
            let file = file.display();
            self.report.note(format!(
                "{file} at position {position}: {reason}; this is normal if the log was just compacted"
            ));
        }
        if let Some(Finding { position, reason, .. }) = epoch {
            self.report.add_corruption(file, Some(*position), Remedy::RepairLog, reason);
        } else if is_unchanged == Some(false) {
            self.report.add_corruption(file, None, Remedy::RepairLog, CHANGED_SINCE_SEALED);
        }
    }
}

impl PartitionCheckpoints {
    fn end_checkpoints(&self) -> EndCheckpoints {
        EndCheckpoints {
            recovery_point: self.recovery_point.unwrap_or_default(),
            high_watermark: self.high_watermark.unwrap_or_default(),
            compacted: self.compacted_up_to.max(self.stored_compacted).unwrap_or_default(),
            is_clean: self.is_clean,
        }
    }

    /// Returns the state of the indexes of the segment before `next_base`.
    pub(super) fn index_state(&self, next_base: Option<Offset>) -> IndexState {
        match next_base {
            // A rolled segment's indexes are written at the next flush. Recovery rebuilds them unless the recovery
            // point is beyond the segment.
            Some(next) if self.is_clean || Some(next) < self.recovery_point => IndexState::Sealed,
            None if self.is_clean => IndexState::Closed,
            _ => IndexState::Open,
        }
    }
}

/// Returns the remedy for a corrupt index file.
fn remedy(index: &Path) -> Remedy {
    let is_txn_index = index.extension().is_some_and(|extension| extension == "txnindex");
    if is_txn_index { Remedy::DeleteIndexes } else { Remedy::DeleteIndex }
}

/// Verifies one sealed segment in isolation, using its batch CRCs, its indexes and its recorded checksums. `pace`
/// receives the size of each batch. If it returns `false`, the verification ends, and its result is meaningless.
pub(crate) fn check_sealed(
    fs: &dyn Fs,
    dir: &Path,
    base: Offset,
    next_base: Offset,
    mut pace: &dyn Fn(usize) -> bool,
) -> Vec<Corruption> {
    let mut report = VerifyReport::default();
    let mut verifier = LogVerifier {
        fs,
        dir,
        checkpointed: PartitionCheckpoints {
            compacted_up_to: Some(Offset::MAX),
            ..PartitionCheckpoints::default()
        },
        checksums: &SealedChecksums::read(fs, dir).unwrap_or_default(),
        epochs: None,
        progress: &mut pace,
        report: &mut report,
        open: OpenTransactions::complete_from(Offset::MAX),
    };
    verifier.segment(base, Some(next_base));
    report.corruptions
}
