//! Computes a repair plan without modifying anything.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;

use super::{
    FileRemoval, LogRepair, PartitionRepair, PlannedStart, PlannedTruncation, Repair, RepairError,
    io_error,
};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    self, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::names::{LOG_SUFFIX, SWAP_SUFFIX, TAIL_SUFFIX, base_offset, path};
use crate::files::sealed_checksums::{SEALED_CHECKSUMS_FILE, SealedChecksums};
use crate::fs::{Fs, OpenMode};
use crate::inspect::batch_file::end_offset;
use crate::inspect::verify::{self, Corruption, Remedy, VerifyOptions};
use crate::journal::pending::ReplayView;
use crate::log_manager::lost::{CheckpointedOffset, missing_partition_dirs};
use crate::segment::intact::IntactBatches;
use crate::segment::overlap::find_leftovers;

/// The problems found in one partition.
#[derive(Debug, Default)]
struct PartitionFindings {
    /// The segment base offset, position and description of each corruption of the log.
    corruptions: Vec<(Offset, u64, String)>,
    files: Vec<FileRemoval>,
}

/// Adds the steps that repair the log directory `dir` to `plan`.
pub(super) fn add_steps(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    plan: &mut Repair,
) -> Result<(), RepairError> {
    let failed = io_error(dir);
    // View the files as they will be after journal replay.
    let ReplayView { fs: restored, durable_ends, .. } = ReplayView::open(fs, dir)?;
    let entries = restored.list(dir).map_err(failed)?;
    let report = verify::verify(fs, dir, VerifyOptions::default(), &mut |_| {}).map_err(failed)?;
    let mut findings: BTreeMap<PathBuf, PartitionFindings> = BTreeMap::new();
    for corruption in report.corruptions {
        add_to_plan(dir, corruption, &mut findings, plan);
    }
    let fs = &*restored;
    let read = |name| offsets::read(fs, dir, name).unwrap_or_default();
    let mut recovery_points = read(RECOVERY_POINT_CHECKPOINT);
    let log_starts = read(LOG_START_CHECKPOINT);
    for (partition, durable_end) in durable_ends {
        let known = recovery_points.entry(partition).or_default();
        *known = durable_end.max(*known);
    }
    let high_watermarks = read(REPLICATION_CHECKPOINT);
    let checkpoints =
        [(RECOVERY_POINT_CHECKPOINT, &recovery_points), (REPLICATION_CHECKPOINT, &high_watermarks)];
    for (partition, CheckpointedOffset { checkpoint, end }) in
        missing_partition_dirs(fs, dir, &entries, &checkpoints).map_err(failed)?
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
        let offset_in = |offsets: &HashMap<_, Offset>| offsets.get(&partition).copied();
        let start = offset_in(&log_starts).unwrap_or_default();
        let durable = start..offset_in(&recovery_points).unwrap_or_default();
        let findings = findings.remove(&path).unwrap_or_default();
        plan.add_partition(fs, partition, &path, findings, durable).map_err(io_error(&path))?;
    }
    Ok(())
}

impl Repair {
    /// Adds the repair of the partition in `dir`, if it needs one. Its log should have the `durable` offsets.
    fn add_partition(
        &mut self,
        fs: &dyn Fs,
        partition: TopicPartition,
        dir: &Path,
        PartitionFindings { corruptions, files }: PartitionFindings,
        durable: Range<Offset>,
    ) -> io::Result<()> {
        let entries = fs.list(dir)?;
        let is_staged = |name: &str| name.ends_with(SWAP_SUFFIX) || name.ends_with(TAIL_SUFFIX);
        if let Some(staged) = entries.iter().find(|entry| is_staged(&entry.name)) {
            let advice = "start the broker to finish it, then repair again";
            self.unrepaired.push(Corruption {
                file: dir.join(&staged.name),
                position: None,
                description: format!("a compaction or a deletion was interrupted: {advice}"),
                remedy: Remedy::NextStart,
            });
            return Ok(());
        }
        let bases: Vec<Offset> =
            entries.iter().filter_map(|entry| base_offset(&entry.name, LOG_SUFFIX)).collect();
        let first = corruptions.into_iter().min_by_key(|(base, position, _)| (*base, *position));
        let log = plan_log(fs, dir, &bases, first, durable)?;
        if let Some(LogRepair::Truncate(PlannedTruncation { segment, .. })) = &log {
            // The truncation also resolves the segments that are missing after it.
            self.unrepaired.retain(|Corruption { file, .. }| {
                file.parent() != Some(dir)
                    || file.extension() != segment.extension()
                    || file <= segment
            });
        }
        if log.is_some() || !files.is_empty() {
            self.partitions.push(PartitionRepair { partition, path: dir.to_owned(), log, files });
        }
        Ok(())
    }
}

/// Assigns a problem to its part of the plan, according to its remedy.
fn add_to_plan(
    dir: &Path,
    corruption: Corruption,
    findings: &mut BTreeMap<PathBuf, PartitionFindings>,
    plan: &mut Repair,
) {
    let Corruption { file, position, description: reason, remedy } = &corruption;
    let parent = file.parent().unwrap_or(dir).to_owned();
    let removal = || FileRemoval { path: file.clone(), reason: reason.clone() };
    match remedy {
        Remedy::RepairLog | Remedy::NextStart => {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            match (base_offset(&name, LOG_SUFFIX), position) {
                (Some(base), Some(position)) => {
                    findings.entry(parent).or_default().corruptions.push((
                        base,
                        *position,
                        reason.clone(),
                    ));
                }
                // `plan_log` checks the recovery point.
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

/// Returns the repair of the log in `dir`, which should have the `durable` offsets, or `None` if it needs none.
fn plan_log(
    fs: &dyn Fs,
    dir: &Path,
    bases: &[Offset],
    corruption: Option<(Offset, u64, String)>,
    durable: Range<Offset>,
) -> io::Result<Option<LogRepair>> {
    let Some(corruption) = corruption else {
        let end = bases.last().map_or(Ok(Offset::ZERO), |last| segment_end(fs, dir, *last))?;
        let lost = if bases.is_empty() { durable } else { end..durable.end };
        return Ok((end < lost.end).then_some(LogRepair::AcceptLoss { end, lost }));
    };
    let checksums = SealedChecksums::read(fs, dir).unwrap_or_default();
    let contains =
        |index: usize, offset| segment_end(fs, dir, bases[index]).map(|end| end > offset);
    let leftovers = find_leftovers(bases, &checksums, contains)?;
    if !leftovers.is_empty() {
        let logs = leftovers.into_iter().map(|index| path(dir, bases[index], LOG_SUFFIX));
        return Ok(Some(LogRepair::RemoveLeftovers(logs.collect())));
    }
    Ok(Some(match plan_start(fs, dir, bases, (corruption.0, corruption.1), durable.start)? {
        Some(start) => LogRepair::RemoveStart(start),
        None => LogRepair::Truncate(plan_truncation(fs, dir, bases, corruption, durable.end)?),
    }))
}

/// Returns the new start of a log that is corrupt at `position` of the segment `base`, unless that would lose a record
/// from `log_start` on.
fn plan_start(
    fs: &dyn Fs,
    dir: &Path,
    bases: &[Offset],
    (base, position): (Offset, u64),
    log_start: Offset,
) -> io::Result<Option<PlannedStart>> {
    if base >= log_start {
        return Ok(None);
    }
    let (removed, later) = bases.split_at(bases.partition_point(|it| *it <= base));
    let removed = removed.iter().map(|base| path(dir, *base, LOG_SUFFIX)).collect();
    if let Some(offset) = later.first().copied().filter(|next| *next <= log_start) {
        return Ok(Some(PlannedStart { offset, removed, position: None }));
    }
    let segment = path(dir, base, LOG_SUFFIX);
    let valid_end = end_offset(fs, &segment, 0..position)?.unwrap_or(base);
    let file = fs.open(&segment, OpenMode::Read)?;
    let rest = position + 1..file.len()?;
    let Some(batch) = IntactBatches::new(file, base, rest).next_in_order()? else {
        return Ok(None);
    };
    let offset = Offset(batch.header.base_offset);
    let start = PlannedStart { offset, removed, position: Some(batch.position) };
    Ok((valid_end < offset && offset <= log_start).then_some(start))
}

fn plan_truncation(
    fs: &dyn Fs,
    dir: &Path,
    bases: &[Offset],
    (base, position, reason): (Offset, u64, String),
    recovery_point: Offset,
) -> io::Result<PlannedTruncation> {
    let segment = path(dir, base, LOG_SUFFIX);
    let mut bytes = fs.metadata(&segment)?.len.saturating_sub(position);
    let offset =
        match (end_offset(fs, &segment, 0..position)?, bases.iter().rfind(|it| **it < base)) {
            (Some(offset), _) => offset,
            // The segment has no valid batch, so the log ends with the previous segment.
            (None, Some(previous)) => segment_end(fs, dir, *previous)?,
            (None, None) => base,
        };
    // Estimate the lost range from the headers that are still readable.
    let readable_end = end_offset(fs, &segment, position..u64::MAX)?;
    let mut lost = offset..recovery_point.max(offset).max(readable_end.unwrap_or_default());
    let mut later = Vec::new();
    for other in bases.iter().filter(|other| **other > base) {
        let path = path(dir, *other, LOG_SUFFIX);
        bytes += fs.metadata(&path)?.len;
        lost.end = lost.end.max(segment_end(fs, dir, *other)?);
        later.push(path);
    }
    Ok(PlannedTruncation { offset, segment, position, reason, later, bytes, lost })
}

/// Returns the offset after the last reachable batch of the segment at `base`.
fn segment_end(fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<Offset> {
    Ok(end_offset(fs, &path(dir, base, LOG_SUFFIX), 0..u64::MAX)?.unwrap_or(base))
}
