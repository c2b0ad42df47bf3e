//! Verifies one partition: its segments and its small files.

use std::collections::BTreeSet;
use std::io::ErrorKind::NotFound;
use std::path::Path;

use protocol_codec::Offset;

use super::checkpoints::Checkpoints;
use super::report::{Remedy, VerifyReport};
use super::segment::LogVerifier;
use super::{Corruption, PartitionCheckpoints, ProgressMeter};
use crate::TopicPartition;
use crate::files::checkpoint::epochs::{EPOCHS_COPY_FILE, read_copy};
use crate::files::checkpoint::offsets::{
    CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::damaged::JOURNAL_LOST_FILE;
use crate::files::envelope::FileError;
use crate::files::names::{LOG_SUFFIX, SWAP_SUFFIX, base_offset, path};
use crate::files::partition_metadata;
use crate::files::sealed_checksums::{SEALED_CHECKSUMS_FILE, SealedChecksums};
use crate::fs::{Fs, read_file};
use crate::inspect::FileKind;
use crate::inspect::batch_file::{scan_file, segments};
use crate::journal::JOURNAL_FILE;
use crate::leader_epoch_cache::{EpochEntry, LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::log_state::stored_offsets::{START_OFFSETS_FILES, StoredOffsets};
use crate::producers;
use crate::recovery::EPOCHS_BYTES_MAX;
use crate::segment::SegmentError;
use crate::segment::index_checksums::INDEX_CHECKSUMS_FILE;
use crate::segment::verify::indexes::OpenTransactions;

/// Returns the total size of a partition's `.log` files.
pub(super) fn size(fs: &dyn Fs, dir: &Path) -> u64 {
    let logs = segments(fs, dir).unwrap_or_default();
    logs.iter().filter_map(|(_, path)| fs.metadata(path).ok()).map(|found| found.len).sum()
}

/// Verifies the partition in `dir`. With a running broker, only problems found in two passes are reported.
pub(super) fn verify(
    fs: &dyn Fs,
    partition: &TopicPartition,
    dir: &Path,
    checkpoints: &Checkpoints,
    meter: &mut ProgressMeter<'_>,
) -> VerifyReport {
    let mut pass = |checkpoints: &Checkpoints| {
        let checkpointed = checkpoints.for_partition(partition);
        let mut pass = Pass { fs, partition, dir, checkpointed, report: VerifyReport::default() };
        meter.report(dir);
        match fs.list(dir) {
            Ok(entries) => {
                let files = entries.iter().filter(|entry| !entry.is_dir);
                pass.run(&files.map(|entry| entry.name.as_str()).collect::<Vec<_>>(), meter);
            }
            // The partition was deleted concurrently.
            Err(error) if error.kind() == NotFound => {}
            Err(error) => {
                pass.add(dir, Remedy::RestoreFile, format!("it cannot be listed: {error}"))
            }
        }
        meter.report(dir);
        pass.report
    };
    let mut first = pass(checkpoints);
    if checkpoints.is_live && !first.is_ok() {
        let parent = dir.parent().unwrap_or(Path::new(""));
        let second = pass(&Checkpoints::read(fs, parent, true, &mut VerifyReport::default()));
        first.corruptions.retain(|Corruption { file, position, .. }| {
            second.corruptions.iter().any(|it| it.file == *file && it.position == *position)
        });
    }
    first
}

/// One pass over the files of a partition.
struct Pass<'a> {
    fs: &'a dyn Fs,
    partition: &'a TopicPartition,
    dir: &'a Path,
    checkpointed: PartitionCheckpoints,
    report: VerifyReport,
}

impl Pass<'_> {
    /// Verifies the files with these sorted `names`.
    fn run(&mut self, names: &[&str], meter: &mut ProgressMeter<'_>) {
        let dir = self.dir;
        self.report.partitions = 1;
        let bases: Vec<_> = names.iter().filter_map(|name| base_offset(name, LOG_SUFFIX)).collect();
        let is_swapping = names.iter().any(|name| name.ends_with(SWAP_SUFFIX));
        if is_swapping {
            let note = "a compaction was interrupted; the next startup finishes it";
            self.report.note(format!("{}: {note}", dir.display()));
            // The offsets that it removed are unknown.
            self.checkpointed.compacted_up_to = Some(Offset::MAX);
        }
        let stored =
            |name| StoredOffsets::read(self.fs, &dir.join(name)).ok().map(|it| it.compacted);
        self.checkpointed.stored_compacted =
            START_OFFSETS_FILES.into_iter().filter_map(stored).max();
        let checksums = self.read_checksums();
        let epochs = self.read_epochs();
        // Startup removes the indexes that an interrupted compaction has left.
        self.check_lost_segment(if is_swapping { &[] } else { names }, &bases, &checksums);
        self.check_missing_logs(names, &bases, &checksums);

        let checkpointed = self.checkpointed;
        let first = bases.first().copied().unwrap_or_default();
        let complete_from = checkpointed.compacted_up_to.map_or(first, |_| Offset::MAX);
        let mut verifier = LogVerifier {
            fs: self.fs,
            dir,
            checkpointed,
            checksums: &checksums,
            epochs: Some(&epochs),
            progress: &mut |bytes| {
                meter.add(dir, bytes as u64);
                true
            },
            report: &mut self.report,
            open: OpenTransactions::complete_from(complete_from),
        };
        let mut end = Some(Offset::ZERO);
        for (index, base) in bases.iter().enumerate() {
            end = verifier.segment(*base, bases.get(index + 1).copied());
        }
        if let Some(end) = end {
            self.check_end(&epochs, end);
        }
        if checksums.segments().all(|base| base >= first) {
            self.check_start(&epochs, first);
        }
        for name in names {
            self.check_small_file(name, end.filter(|_| checkpointed.is_clean));
        }
    }

    fn add(&mut self, file: &Path, remedy: Remedy, description: impl ToString) {
        self.report.add_corruption(file, None, remedy, description.to_string());
    }

    fn read_checksums(&mut self) -> SealedChecksums {
        let file = self.dir.join(SEALED_CHECKSUMS_FILE);
        match SealedChecksums::read(self.fs, self.dir) {
            Ok(checksums) => return checksums,
            Err(error @ FileError::Newer { .. }) => {
                self.report.note(format!("{}: {error}", file.display()));
            }
            Err(error) => self.add(&file, Remedy::DeleteChecksums, error),
        }
        SealedChecksums::default()
    }

    /// Reads the leader epochs. Returns an empty cache if the file is missing or corrupt.
    fn read_epochs(&mut self) -> LeaderEpochCache {
        let file = self.dir.join(LEADER_EPOCH_CHECKPOINT);
        let corruption = match read_file(self.fs, &file, EPOCHS_BYTES_MAX) {
            // Otherwise the batches would be blamed for a changed digit.
            Ok(bytes) if read_copy(self.fs, &file).is_some_and(|copy| copy != bytes) => {
                format!("it differs from {EPOCHS_COPY_FILE}, which is intact")
            }
            Ok(bytes) => match LeaderEpochCache::decode(&bytes) {
                Ok(epochs) if bytes.is_empty() || epochs.is_encoded_as(&bytes) => return epochs,
                Ok(_) => "its epochs are inconsistent".to_owned(),
                Err(error) => error.to_string(),
            },
            Err(error) if error.kind() == NotFound => return LeaderEpochCache::new(),
            Err(error) => format!("the file cannot be read: {error}"),
        };
        self.add(&file, Remedy::DeleteEpochs, corruption);
        LeaderEpochCache::new()
    }

    /// Reports the position at which a repair would truncate the log because the next segment is missing.
    fn check_lost_segment(
        &mut self,
        names: &[&str],
        bases: &[Offset],
        checksums: &SealedChecksums,
    ) {
        let log = |base| path(self.dir, base, LOG_SUFFIX);
        let size_of = |index: usize| Some(self.fs.metadata(&log(*bases.get(index)?)).ok()?.len);
        let start = self.checkpointed.log_start.unwrap_or_default();
        if let Some(lost) = checksums.find_lost_segment(names, bases, start, size_of) {
            let end = Some(lost.previous_bytes);
            self.report.add_corruption(
                &log(lost.previous),
                end,
                Remedy::RepairLog,
                lost.to_string(),
            );
        }
    }

    /// Reports segments that have indexes or checksums but no `.log` file. A deletion removes the checksums first,
    /// and may leave indexes before the first segment.
    fn check_missing_logs(
        &mut self,
        names: &[&str],
        bases: &[Offset],
        checksums: &SealedChecksums,
    ) {
        let Some(first) = bases.first() else { return };
        let indexed = names.iter().filter_map(|name| match FileKind::of(name)? {
            FileKind::OffsetIndex(base) | FileKind::TimeIndex(base) => Some(base),
            _ => None,
        });
        let checksummed = checksums.iter().filter_map(|(name, _)| base_offset(name, LOG_SUFFIX));
        let is_start_deleted = self.checkpointed.log_start >= Some(*first);
        let checksummed = checksummed.filter(|base| base > first || !is_start_deleted);
        let known: BTreeSet<_> = indexed.filter(|base| base > first).chain(checksummed).collect();
        for base in known.into_iter().filter(|base| !bases.contains(base)) {
            self.add(&path(self.dir, base, LOG_SUFFIX), Remedy::RestoreFile, "it is missing");
        }
    }

    /// Checks that the checkpointed offsets and the leader epochs lie within the log.
    fn check_end(&mut self, epochs: &LeaderEpochCache, end: Offset) {
        let known = self.checkpointed;
        let partition = self.partition;
        // Durable offsets must always exist. The others may exceed the end after an unclean shutdown.
        let log_start = known.log_start.filter(|_| known.is_clean);
        let high_watermark = known.high_watermark.filter(|_| known.is_clean);
        let compacted = known.compacted_up_to.filter(|end| known.is_clean && *end < Offset::MAX);
        for (offset, name, remedy) in [
            (known.recovery_point, RECOVERY_POINT_CHECKPOINT, Remedy::RepairLog),
            (known.journal_end, JOURNAL_FILE, Remedy::RepairLog),
            (log_start, LOG_START_CHECKPOINT, Remedy::DeleteLogStarts),
            (high_watermark, REPLICATION_CHECKPOINT, Remedy::DeleteCheckpoint),
            (compacted, CLEANER_CHECKPOINT, Remedy::DeleteCheckpoint),
        ] {
            let Some(offset) = offset.filter(|offset| *offset > end) else { continue };
            let text =
                format!("it has offset {offset} for {partition}, which ends at offset {end}");
            self.add(&self.dir.with_file_name(name), remedy, text);
        }
        if let Some(start) = known.log_start.filter(|start| *start > end && !known.is_clean) {
            self.report.note(format!(
                "{partition} ends at offset {end}, before its start offset {start}; the next \
                 startup restarts the log there"
            ));
        }
        if let Some(EpochEntry { epoch, start_offset }) = epochs.latest()
            && start_offset > end
            && known.is_clean
        {
            let text =
                format!("epoch {epoch} starts at offset {start_offset}, but the log ends at {end}");
            self.add(&self.dir.join(LEADER_EPOCH_CHECKPOINT), Remedy::DeleteEpochs, text);
        }
    }

    /// Checks that the first segment is not missing. Deleting a log's prefix also deletes its epochs.
    fn check_start(&mut self, epochs: &LeaderEpochCache, first: Offset) {
        let epoch_start = epochs.entries().first().map_or(first, |entry| entry.start_offset);
        // A tiered log keeps the epochs of its remote records, and checkpoints its local start instead.
        let is_start_unknown = self.checkpointed.log_start < Some(first);
        if epoch_start < first && is_start_unknown && self.checkpointed.is_clean {
            let text = format!(
                "it is missing: the log starts at offset {first}, but {LEADER_EPOCH_CHECKPOINT} \
                 starts at {epoch_start}"
            );
            self.add(&path(self.dir, epoch_start, LOG_SUFFIX), Remedy::RestoreFile, text);
        }
    }

    /// `end` is the log end offset after a clean shutdown.
    fn check_small_file(&mut self, name: &str, end: Option<Offset>) {
        let fs = self.fs;
        let file = self.dir.join(name);
        let (remedy, checked): (_, CheckResult) = match FileKind::of(name) {
            Some(FileKind::ProducerSnapshot(offset)) => {
                (Remedy::DeleteSnapshot, check_snapshot(fs, &file, offset, end))
            }
            Some(FileKind::PartitionMetadata) => {
                let read = partition_metadata::read(fs, self.dir);
                (Remedy::DeletePartitionMetadata, read.map(drop).map_err(Into::into))
            }
            Some(FileKind::MetadataSnapshot) => {
                (Remedy::RestoreFile, scan_file(fs, &file, |_, _| Ok(())).map(drop))
            }
            // The file is written in place, and is used only after a clean shutdown.
            _ if name == INDEX_CHECKSUMS_FILE && end.is_some() => {
                (Remedy::DeleteChecksums, check_index_checksums(fs, &file))
            }
            _ if name == JOURNAL_LOST_FILE => {
                let text = "the log may lack acknowledged records, because the journal was corrupt";
                (Remedy::AcceptJournalLoss, Err(text.into()))
            }
            _ => return,
        };
        let Err(error) = checked else { return };
        match error.downcast_ref() {
            Some(SegmentError::Corrupt { position, reason, .. }) => {
                self.report.add_corruption(&file, Some(*position), remedy, reason);
            }
            _ => self.add(&file, remedy, error),
        }
    }
}

type CheckResult = Result<(), Box<dyn std::error::Error>>;

fn check_index_checksums(fs: &dyn Fs, file: &Path) -> CheckResult {
    SealedChecksums::decode(&read_file(fs, file, EPOCHS_BYTES_MAX)?)?;
    Ok(())
}

fn check_snapshot(fs: &dyn Fs, file: &Path, offset: Offset, end: Option<Offset>) -> CheckResult {
    let entries = match producers::read(fs, file) {
        Err(error) if error.kind() == NotFound => return Ok(()),
        read => read?,
    };
    for entry in entries {
        if let Some(last) = entry.last_data_offset().filter(|last| *last >= offset) {
            let found = format!("producer {} has last offset {last}", entry.producer_id());
            return Err(format!("{found}, which is not below the snapshot's offset").into());
        }
    }
    match end.filter(|end| offset > *end) {
        Some(end) => {
            Err(format!("the snapshot is at offset {offset}, but the log ends at {end}").into())
        }
        None => Ok(()),
    }
}
