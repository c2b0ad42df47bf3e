//! Verifies one partition: its segments and its small files.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use protocol_codec::Offset;

use super::directory::{Checkpoints, is_not_found};
use super::report::{Remedy, VerifyReport};
use super::segment::LogVerifier;
use super::{PartitionCheckpoints, ProgressMeter, VerifyOptions};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::damaged::JOURNAL_LOST_FILE;
use crate::files::names::{LOG_SUFFIX, SWAP_SUFFIX, base_offset, path};
use crate::files::partition_metadata;
use crate::files::sealed_checksums::{
    SEALED_CHECKSUMS_FILE, SealedChecksums, SealedChecksumsError,
};
use crate::fs::{Fs, read_file};
use crate::inspect::FileKind;
use crate::inspect::batch_file::scan_file;
use crate::journal::JOURNAL_FILE;
use crate::log::leader_epoch_cache::{LEADER_EPOCH_CHECKPOINT, LeaderEpochCache};
use crate::log::producer_state::snapshot;
use crate::log::recover::EPOCHS_BYTES_MAX;
use crate::segment::SegmentError;
use crate::segment::index_checksums::INDEX_CHECKSUMS_FILE;
use crate::segment::verify::indexes::OpenTransactions;

/// Returns the total size of a partition's `.log` files.
pub(super) fn size(fs: &dyn Fs, dir: &Path) -> u64 {
    let entries = fs.list(dir).unwrap_or_default();
    let logs = entries.iter().filter(|entry| base_offset(&entry.name, LOG_SUFFIX).is_some());
    logs.filter_map(|entry| fs.metadata(&dir.join(&entry.name)).ok()).map(|found| found.len).sum()
}

/// Verifies one partition. With a running broker, only problems found in two passes are reported.
pub(super) fn verify(
    fs: &dyn Fs,
    dir: &Path,
    options: VerifyOptions,
    checkpoints: &Checkpoints,
    meter: &mut ProgressMeter<'_>,
    report: &mut VerifyReport,
) {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let Some(partition) = TopicPartition::from_dir_name(&name) else { return };
    meter.report(dir);
    let mut first =
        verify_once(fs, dir, &partition, checkpoints.for_partition(&partition, options), meter);
    if options.is_live && !first.is_ok() {
        let parent = dir.parent().unwrap_or(Path::new(""));
        let again = Checkpoints::read(fs, parent, &mut VerifyReport::default());
        let second =
            verify_once(fs, dir, &partition, again.for_partition(&partition, options), meter);
        first.corruptions.retain(|corruption| {
            let is_same = |other: &super::Corruption| {
                (&other.file, other.position) == (&corruption.file, corruption.position)
            };
            second.corruptions.iter().any(is_same)
        });
    }
    meter.report(dir);
    report.merge(first);
}

fn verify_once(
    fs: &dyn Fs,
    dir: &Path,
    partition: &TopicPartition,
    mut checkpointed: PartitionCheckpoints,
    meter: &mut ProgressMeter<'_>,
) -> VerifyReport {
    let mut report = VerifyReport { partitions: 1, ..VerifyReport::default() };
    let entries = match fs.list(dir) {
        Ok(entries) => entries,
        // The partition was deleted concurrently.
        Err(error) if is_not_found(&error) => return VerifyReport::default(),
        Err(error) => {
            report.add_corruption(
                dir,
                None,
                Remedy::RestoreFile,
                format!("it cannot be listed: {error}"),
            );
            return report;
        }
    };
    let names: Vec<&str> =
        entries.iter().filter(|entry| !entry.is_dir).map(|entry| entry.name.as_str()).collect();
    let bases: Vec<_> = names.iter().filter_map(|name| base_offset(name, LOG_SUFFIX)).collect();
    if names.iter().any(|name| name.ends_with(SWAP_SUFFIX)) {
        let dir = dir.display();
        report.note(format!("{dir}: a compaction was interrupted; the next startup finishes it"));
        // The offsets that it removed are unknown.
        checkpointed.compacted_up_to = Some(Offset::MAX);
    }
    let checksums = read_checksums(fs, dir, &mut report);
    let epochs = read_epochs(fs, dir, &mut report);
    missing_logs(fs, dir, &names, &bases, &checksums, checkpointed, &mut report);

    let first = bases.first().copied();
    let complete_from = checkpointed.compacted_up_to.map(|_| Offset::MAX).or(first);
    let mut verifier = LogVerifier {
        fs,
        dir,
        checkpointed,
        checksums: &checksums,
        epochs: Some(&epochs),
        progress: &mut |bytes| meter.add(dir, bytes),
        report: &mut report,
        open: OpenTransactions::complete_from(complete_from.unwrap_or_default()),
    };
    let mut end = Some(Offset::ZERO);
    for (index, base) in bases.iter().enumerate() {
        end = verifier.segment(*base, bases.get(index + 1).copied());
    }
    if let Some(end) = end {
        check_range(dir, partition, checkpointed, &epochs, end, &mut report);
    }
    // A tiered log keeps the epochs of its remote records, and checkpoints its local start instead.
    let is_start_unknown = |first: &Offset| checkpointed.log_start < Some(*first);
    if let Some(first) = first.filter(|first| checkpointed.is_clean && is_start_unknown(first)) {
        check_start(dir, first, &epochs, &mut report);
    }
    for name in names {
        check_small_file(fs, dir, name, end.filter(|_| checkpointed.is_clean), &mut report);
    }
    report
}

fn read_checksums(fs: &dyn Fs, dir: &Path, report: &mut VerifyReport) -> SealedChecksums {
    match SealedChecksums::read(fs, dir) {
        Ok(checksums) => checksums,
        Err(error) => {
            let file = dir.join(SEALED_CHECKSUMS_FILE);
            match error {
                SealedChecksumsError::NewerVersion(_) => {
                    report.note(format!("{}: {error}", file.display()));
                }
                error => {
                    report.add_corruption(&file, None, Remedy::DeleteChecksums, error.to_string())
                }
            }
            SealedChecksums::default()
        }
    }
}

/// Reads the leader epochs. Returns an empty cache if the file is missing or corrupt.
fn read_epochs(fs: &dyn Fs, dir: &Path, report: &mut VerifyReport) -> LeaderEpochCache {
    let file = dir.join(LEADER_EPOCH_CHECKPOINT);
    let corruption = match read_file(fs, &file, EPOCHS_BYTES_MAX) {
        Ok(bytes) => match LeaderEpochCache::decode(&bytes) {
            Ok(epochs) if bytes.is_empty() || epochs.is_encoded_as(&bytes) => return epochs,
            Ok(_) => "its epochs are inconsistent".to_owned(),
            Err(error) => error.to_string(),
        },
        Err(error) if is_not_found(&error) => return LeaderEpochCache::new(),
        Err(error) => format!("the file cannot be read: {error}"),
    };
    report.add_corruption(&file, None, Remedy::DeleteEpochs, corruption);
    LeaderEpochCache::new()
}

/// Reports segments that have indexes or checksums but no `.log` file. Those before the first segment are leftovers of
/// a deletion.
fn missing_logs(
    fs: &dyn Fs,
    dir: &Path,
    names: &[&str],
    bases: &[Offset],
    checksums: &SealedChecksums,
    checkpointed: PartitionCheckpoints,
    report: &mut VerifyReport,
) {
    let Some(first) = bases.first() else { return };
    let of_index = |name: &&str| match FileKind::of(name) {
        Some(FileKind::OffsetIndex(base) | FileKind::TimeIndex(base)) => Some(base),
        _ => None,
    };
    let indexed = names.iter().filter_map(of_index);
    let checksummed = checksums.iter().filter_map(|(name, _)| base_offset(name, LOG_SUFFIX));
    let missing: BTreeSet<Offset> =
        indexed.chain(checksummed).filter(|base| base > first && !bases.contains(base)).collect();
    let size_of =
        |index: usize| Some(fs.metadata(&path(dir, *bases.get(index)?, LOG_SUFFIX)).ok()?.len);
    let start = checkpointed.log_start.unwrap_or_default();
    // Startup removes the indexes that an interrupted compaction has left.
    let is_swapping = names.iter().any(|name| name.ends_with(SWAP_SUFFIX));
    let evidence = if is_swapping { &[] } else { names };
    let lost = checksums.find_lost_segment(evidence, bases, start, size_of);
    if let Some(lost) = lost {
        let file = path(dir, lost.previous, LOG_SUFFIX);
        report.add_corruption(
            &file,
            Some(lost.previous_bytes),
            Remedy::RepairLog,
            lost.to_string(),
        );
    }
    for base in missing {
        let file = path(dir, base, LOG_SUFFIX);
        report.add_corruption(&file, None, Remedy::RestoreFile, "it is missing");
    }
}

/// Checks that the checkpointed offsets and the leader epochs lie within the log.
fn check_range(
    dir: &Path,
    partition: &TopicPartition,
    checkpointed: PartitionCheckpoints,
    epochs: &LeaderEpochCache,
    end: Offset,
    report: &mut VerifyReport,
) {
    let parent = dir.parent().unwrap_or(Path::new(""));
    let mut check = |offset: Option<Offset>, name: &str, remedy, applies: bool| {
        if let Some(offset) = offset.filter(|offset| *offset > end && applies) {
            let message =
                format!("it has offset {offset} for {partition}, which ends at offset {end}");
            report.add_corruption(&parent.join(name), None, remedy, message);
        }
    };
    // Durable offsets must always exist. The others may exceed the end after an unclean shutdown.
    check(checkpointed.recovery_point, RECOVERY_POINT_CHECKPOINT, Remedy::RepairLog, true);
    check(checkpointed.journal_end, JOURNAL_FILE, Remedy::RepairLog, true);
    check(checkpointed.log_start, LOG_START_CHECKPOINT, Remedy::DeleteLogStarts, true);
    let clean = checkpointed.is_clean;
    check(checkpointed.high_watermark, REPLICATION_CHECKPOINT, Remedy::DeleteCheckpoint, clean);
    let compacted_up_to = checkpointed.compacted_up_to.filter(|end| *end < Offset::MAX);
    check(compacted_up_to, CLEANER_CHECKPOINT, Remedy::DeleteCheckpoint, clean);
    if let Some(latest) = epochs.latest().filter(|latest| latest.start_offset > end && clean) {
        let file = dir.join(LEADER_EPOCH_CHECKPOINT);
        let (epoch, offset) = (latest.epoch, latest.start_offset);
        let message = format!("epoch {epoch} starts at offset {offset}, but the log ends at {end}");
        report.add_corruption(&file, None, Remedy::DeleteEpochs, message);
    }
}

/// Checks that the first segment is not missing. Deleting a log's prefix also deletes its epochs.
fn check_start(dir: &Path, first: Offset, epochs: &LeaderEpochCache, report: &mut VerifyReport) {
    let epoch_start = epochs.entries().first().map_or(first, |entry| entry.start_offset);
    if epoch_start < first {
        let file = path(dir, epoch_start, LOG_SUFFIX);
        let message = format!(
            "it is missing: the log starts at offset {first}, but {LEADER_EPOCH_CHECKPOINT} \
             starts at {epoch_start}"
        );
        report.add_corruption(&file, None, Remedy::RestoreFile, message);
    }
}

fn check_small_file(
    fs: &dyn Fs,
    dir: &Path,
    name: &str,
    end: Option<Offset>,
    report: &mut VerifyReport,
) {
    let file = dir.join(name);
    let found = match FileKind::of(name) {
        Some(FileKind::ProducerSnapshot(offset)) => {
            (Remedy::DeleteSnapshot, check_snapshot(fs, &file, offset, end))
        }
        Some(FileKind::PartitionMetadata) => {
            let read = partition_metadata::read(fs, dir);
            let read = read.map(|_| ()).map_err(|error| (None, error.to_string()));
            (Remedy::DeletePartitionMetadata, read)
        }
        Some(FileKind::MetadataSnapshot) => (Remedy::RestoreFile, check_batches(fs, &file)),
        // The file is written in place, and is used only after a clean shutdown.
        _ if name == INDEX_CHECKSUMS_FILE && end.is_some() => {
            let bytes = read_file(fs, &file, EPOCHS_BYTES_MAX).map_err(|error| error.to_string());
            let decoded =
                bytes.and_then(|it| SealedChecksums::decode(&it).map_err(|it| it.to_string()));
            (Remedy::DeleteChecksums, decoded.map(drop).map_err(|error| (None, error)))
        }
        _ if name == JOURNAL_LOST_FILE => {
            let message = "the log may lack acknowledged records, because the journal was corrupt";
            (Remedy::AcceptJournalLoss, Err((None, message.to_owned())))
        }
        _ => return,
    };
    if let (remedy, Err((position, message))) = found {
        report.add_corruption(&dir.join(name), position, remedy, message);
    }
}

type CheckResult = Result<(), (Option<u64>, String)>;

fn check_snapshot(fs: &dyn Fs, file: &Path, offset: Offset, end: Option<Offset>) -> CheckResult {
    let bytes = match read_file(fs, file, snapshot::SNAPSHOT_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|error| (None, error.to_string()))?,
    };
    let entries = snapshot::decode(&bytes).map_err(|error| (None, error.to_string()))?;
    let mut last_offsets =
        entries.iter().filter_map(|entry| Some((entry.producer_id(), entry.last_data_offset()?)));
    if let Some((producer, last)) = last_offsets.find(|(_, last)| *last >= offset) {
        return Err((
            None,
            format!(
                "producer {producer} has last offset {last}, which is not below the snapshot's offset"
            ),
        ));
    }
    if let Some(end) = end.filter(|end| offset > *end) {
        return Err((
            None,
            format!("the snapshot is at offset {offset}, but the log ends at {end}"),
        ));
    }
    Ok(())
}

/// Verifies the batch checksums of a metadata snapshot.
fn check_batches(fs: &dyn Fs, file: &Path) -> CheckResult {
    match scan_file(fs, file, |_, _| Ok(())) {
        Ok(_) => Ok(()),
        Err(SegmentError::Corrupt { position, reason, .. }) => Err((Some(position), reason)),
        Err(SegmentError::Io { source, .. }) => Err((None, source.to_string())),
    }
}
