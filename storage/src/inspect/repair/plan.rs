//! Computes a repair plan without modifying anything.

use std::collections::{BTreeMap, HashMap};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;

use super::{FileRemoval, LogRepair, PartitionRepair, PlannedTruncation, RepairError};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    self, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::names::{LOG_SUFFIX, SWAP_SUFFIX, base_offset, path};
use crate::files::sealed_checksums::{SEALED_CHECKSUMS_FILE, SealedChecksums};
use crate::fs::Fs;
use crate::inspect::batches::{BatchReadError, BatchReader};
use crate::inspect::verify::{self, Corruption, Remedy, VerifyOptions};
use crate::journal::pending::ReplayView;
use crate::log_manager::lost::{CheckpointedOffset, missing_partition_dirs};

#[derive(Debug, Default)]
pub(super) struct RepairPlan {
    pub(super) partitions: Vec<PartitionRepair>,
    pub(super) files: Vec<FileRemoval>,
    pub(super) unrepaired: Vec<Corruption>,
}

/// The problems found in one partition.
#[derive(Debug, Default)]
struct PartitionFindings {
    /// The segment base offset, position and description of the log's first corruption.
    corruption: Option<(Offset, u64, String)>,
    files: Vec<FileRemoval>,
}

pub(super) fn plan(fs: &Arc<dyn Fs>, dir: &Path) -> Result<RepairPlan, RepairError> {
    let failed = |source| RepairError::Io { path: dir.to_owned(), source };
    // View the files as they will be after journal replay.
    let ReplayView { fs: restored, durable_ends, .. } = ReplayView::open(fs, dir)?;
    let entries = fs.list(dir).map_err(failed)?;
    let report = verify::verify(fs, dir, VerifyOptions::default(), &mut |_| {}).map_err(failed)?;
    let mut plan = RepairPlan::default();
    let mut findings: BTreeMap<PathBuf, PartitionFindings> = BTreeMap::new();
    for corruption in report.corruptions {
        add_to_plan(dir, corruption, &mut findings, &mut plan);
    }
    let fs = &*restored;
    let read = |name| offsets::read(fs, dir, name).unwrap_or_default();
    let (mut recovery_points, log_starts) =
        (read(RECOVERY_POINT_CHECKPOINT), read(LOG_START_CHECKPOINT));
    for (partition, durable_end) in durable_ends {
        let known = recovery_points.entry(partition).or_default();
        *known = durable_end.max(*known);
    }
    let high_watermarks = read(REPLICATION_CHECKPOINT);
    let checkpoints =
        [(RECOVERY_POINT_CHECKPOINT, &recovery_points), (REPLICATION_CHECKPOINT, &high_watermarks)];
    for (partition, CheckpointedOffset { checkpoint, end }) in
        missing_partition_dirs(&entries, &checkpoints)
    {
        let path = dir.join(partition.dir_name());
        let log = Some(LogRepair::RemoveFromCheckpoints { checkpoint, end });
        plan.partitions.push(PartitionRepair { partition, path, log, files: Vec::new() });
    }
    for entry in entries.into_iter().filter(|entry| entry.is_dir) {
        let Some(partition) = TopicPartition::from_dir_name(&entry.name) else { continue };
        let path = dir.join(&entry.name);
        if entry.name.starts_with("__cluster_metadata-") {
            continue;
        }
        let findings = findings.remove(&path).unwrap_or_default();
        let known =
            CheckpointedOffsets { recovery_points: &recovery_points, log_starts: &log_starts };
        if let Some(repair) =
            plan_partition(fs, partition, path, findings, &known, &mut plan.unrepaired)?
        {
            if let Some(LogRepair::Truncate(truncation)) = &repair.log {
                // The truncation also resolves the segments that are missing after it.
                plan.unrepaired.retain(|Corruption { file, .. }| {
                    file.parent() != truncation.segment.parent()
                        || file.extension() != truncation.segment.extension()
                        || *file <= truncation.segment
                });
            }
            plan.partitions.push(repair);
        }
    }
    Ok(plan)
}

/// The offsets from the directory's checkpoints and journal.
struct CheckpointedOffsets<'a> {
    recovery_points: &'a HashMap<TopicPartition, Offset>,
    log_starts: &'a HashMap<TopicPartition, Offset>,
}

/// Assigns a problem to its part of the plan, according to its remedy.
fn add_to_plan(
    dir: &Path,
    corruption: Corruption,
    findings: &mut BTreeMap<PathBuf, PartitionFindings>,
    plan: &mut RepairPlan,
) {
    let Corruption { file, position, description: reason, remedy } = &corruption;
    let parent = file.parent().unwrap_or(dir).to_owned();
    let removal = || FileRemoval { path: file.clone(), reason: reason.clone() };
    match remedy {
        Remedy::RepairLog | Remedy::NextStart => {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            match (base_offset(&name, LOG_SUFFIX), position) {
                (Some(base), Some(position)) => {
                    let known = &mut findings.entry(parent).or_default().corruption;
                    let here = (base, *position, reason.clone());
                    if known.as_ref().is_none_or(|known| (here.0, here.1) < (known.0, known.1)) {
                        *known = Some(here);
                    }
                }
                // `plan_partition` checks the recovery point.
                (None, _) if parent == dir => {}
                // Only the checksum of the file is wrong, so a truncation would remove valid batches.
                (Some(_), None) => {
                    let reason = format!("{name} differs from its checksum, and may lack records");
                    let path = parent.join(SEALED_CHECKSUMS_FILE);
                    findings.entry(parent).or_default().files.push(FileRemoval { path, reason });
                }
                _ => plan.unrepaired.push(corruption),
            }
        }
        Remedy::DeleteIndex
        | Remedy::DeleteSnapshot
        | Remedy::DeleteEpochs
        | Remedy::DeleteChecksums
        | Remedy::DeleteCheckpoint
        | Remedy::AcceptJournalLoss
        | Remedy::DeletePartitionMetadata => {
            if parent == dir {
                plan.files.push(removal());
            } else {
                findings.entry(parent).or_default().files.push(removal());
            }
        }
        Remedy::DeleteIndexes => {
            let files = &mut findings.entry(parent).or_default().files;
            for extension in ["index", "timeindex", "txnindex"] {
                let path = file.with_extension(extension);
                files.push(FileRemoval { path, reason: reason.clone() });
            }
        }
        Remedy::DeleteLogStarts
        | Remedy::RestoreFile
        | Remedy::RestoreJournal
        | Remedy::RestoreMetadata => plan.unrepaired.push(corruption),
    }
}

fn plan_partition(
    fs: &dyn Fs,
    partition: TopicPartition,
    dir: PathBuf,
    findings: PartitionFindings,
    known: &CheckpointedOffsets<'_>,
    unrepaired: &mut Vec<Corruption>,
) -> Result<Option<PartitionRepair>, RepairError> {
    let failed = |source| RepairError::Io { path: dir.clone(), source };
    let entries = fs.list(&dir).map_err(failed)?;
    if let Some(swap) = entries.iter().find(|entry| entry.name.ends_with(SWAP_SUFFIX)) {
        unrepaired.push(Corruption {
            file: dir.join(&swap.name),
            position: None,
            description:
                "a compaction was interrupted: start the broker to finish it, then repair again"
                    .to_owned(),
            remedy: Remedy::NextStart,
        });
        return Ok(None);
    }
    let bases: Vec<Offset> =
        entries.iter().filter_map(|entry| base_offset(&entry.name, LOG_SUFFIX)).collect();
    let recovery_point = known.recovery_points.get(&partition).copied().unwrap_or_default();
    let log_start = known.log_starts.get(&partition).copied().unwrap_or_default();
    let leftovers =
        if findings.corruption.is_some() { find_leftovers(fs, &dir, &bases)? } else { Vec::new() };
    let log = match (findings.corruption, bases.last()) {
        _ if !leftovers.is_empty() => Some(LogRepair::RemoveLeftovers(leftovers)),
        (Some(corruption), _) => Some(LogRepair::Truncate(plan_truncation(
            fs,
            &dir,
            &bases,
            corruption,
            recovery_point,
        )?)),
        (None, None) if recovery_point > Offset::ZERO => {
            Some(LogRepair::AcceptLoss { end: Offset::ZERO, lost: log_start..recovery_point })
        }
        (None, None) => None,
        (None, Some(last)) => {
            let end = walk_from(fs, &path(&dir, *last, LOG_SUFFIX), 0)?.unwrap_or(*last);
            let lost = end..recovery_point;
            (end < recovery_point).then_some(LogRepair::AcceptLoss { end, lost })
        }
    };
    let files = findings.files;
    Ok((log.is_some() || !files.is_empty()).then_some(PartitionRepair {
        partition,
        path: dir,
        log,
        files,
    }))
}

/// Returns the sealed segments without a checksum that start inside an earlier one, as after two copies into one directory.
fn find_leftovers(fs: &dyn Fs, dir: &Path, bases: &[Offset]) -> Result<Vec<PathBuf>, RepairError> {
    let checksums = SealedChecksums::read(fs, dir).unwrap_or_default();
    let (mut end, mut leftovers) = (Offset::ZERO, Vec::new());
    for base in &bases[..bases.len().saturating_sub(1)] {
        let log = path(dir, *base, LOG_SUFFIX);
        if *base < end && checksums.log_bytes(*base).is_none() {
            leftovers.push(log);
        } else {
            end = walk_from(fs, &log, 0)?.unwrap_or(*base);
        }
    }
    Ok(leftovers)
}

fn plan_truncation(
    fs: &dyn Fs,
    dir: &Path,
    bases: &[Offset],
    (base, position, reason): (Offset, u64, String),
    recovery_point: Offset,
) -> Result<PlannedTruncation, RepairError> {
    let segment = path(dir, base, LOG_SUFFIX);
    let failed = |source| RepairError::Io { path: segment.clone(), source };
    let mut bytes = fs.metadata(&segment).map_err(failed)?.len.saturating_sub(position);
    let offset = match walk_to(fs, &segment, position)? {
        Some(offset) => offset,
        // The segment has no valid batch, so the log ends with the previous segment.
        None => match bases.iter().rev().find(|other| **other < base) {
            Some(before) => walk_from(fs, &path(dir, *before, LOG_SUFFIX), 0)?.unwrap_or(*before),
            None => base,
        },
    };
    // Estimate the lost range from the headers that are still readable.
    let mut lost_end = recovery_point.max(walk_from(fs, &segment, position)?.unwrap_or(offset));
    let mut later = Vec::new();
    for other in bases.iter().filter(|other| **other > base) {
        let path = path(dir, *other, LOG_SUFFIX);
        bytes += fs.metadata(&path).map_err(failed)?.len;
        lost_end = lost_end.max(walk_from(fs, &path, 0)?.unwrap_or(*other));
        later.push(path);
    }
    let lost = offset..lost_end.max(offset);
    Ok(PlannedTruncation { offset, segment, position, reason, later, bytes, lost })
}

/// Returns the offset after the last batch before `position`.
fn walk_to(fs: &dyn Fs, log: &Path, position: u64) -> Result<Option<Offset>, RepairError> {
    walk(fs, log, 0, position)
}

/// Returns the offset after the last batch that is reachable from `position`.
fn walk_from(fs: &dyn Fs, log: &Path, position: u64) -> Result<Option<Offset>, RepairError> {
    walk(fs, log, position, u64::MAX)
}

fn walk(fs: &dyn Fs, log: &Path, start: u64, end: u64) -> Result<Option<Offset>, RepairError> {
    let failed = |source| RepairError::Io { path: log.to_owned(), source };
    let mut reader = BatchReader::open(fs, log).map_err(failed)?;
    reader.skip_to(start);
    let mut next_offset = None;
    while reader.position() < end {
        match reader.next_header() {
            Ok(Some((_, header))) => {
                next_offset = next_offset.max(Some(Offset(header.next_offset())))
            }
            Ok(None) | Err(BatchReadError::Torn(_) | BatchReadError::Corrupt(_)) => break,
            Err(BatchReadError::Io(source)) if source.kind() == ErrorKind::InvalidData => break,
            Err(BatchReadError::Io(source)) => return Err(failed(source)),
        }
    }
    Ok(next_offset)
}
