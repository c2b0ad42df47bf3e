//! Applies a repair plan in a crash-safe order.

use std::io;
use std::path::{Path, PathBuf};

use protocol_codec::Offset;

use super::{FileRemoval, LogRepair, PartitionRepair, PlannedTruncation, RepairError};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{self, RECOVERY_POINT_CHECKPOINT};
use crate::files::names::{LOG_SUFFIX, SEGMENT_SUFFIXES};
use crate::files::running_marker::RUNNING_MARKER_FILE;
use crate::files::sealed_checksums::SEALED_CHECKSUMS_FILE;
use crate::files::{clean_shutdown, damaged};
use crate::fs::{Fs, OpenMode, remove_if_exists};
use crate::inspect::OFFSET_CHECKPOINTS;
use crate::partition_dir::saved_tail::SavedTail;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;

pub(super) fn apply(
    fs: &dyn Fs,
    dir: &Path,
    partitions: &[PartitionRepair],
    files: &[FileRemoval],
    on_repaired: &mut dyn FnMut(&PartitionRepair, &[PathBuf]),
) -> Result<(), RepairError> {
    let failed = |source| RepairError::Io { path: dir.to_owned(), source };
    if partitions.is_empty() && files.is_empty() {
        return Ok(());
    }
    // Force a recovery at the next startup.
    clean_shutdown::remove(fs, dir).map_err(failed)?;
    // A repair can remove records, so the last shutdown must not count as clean.
    let marker = dir.join(RUNNING_MARKER_FILE);
    if fs.exists(&marker).map_err(failed)? {
        remove(fs, &marker)?;
    }
    for removal in files {
        remove(fs, &removal.path)?;
    }
    fs.sync_dir(dir).map_err(failed)?;
    lower_recovery_points(fs, dir, partitions).map_err(failed)?;
    remove_missing_from_checkpoints(fs, dir, partitions).map_err(failed)?;
    for repair in partitions {
        let saved = repair_partition(fs, repair)?;
        on_repaired(repair, &saved);
    }
    Ok(())
}

/// Lowers the recovery points to the new log end offsets.
fn lower_recovery_points(
    fs: &dyn Fs,
    dir: &Path,
    partitions: &[PartitionRepair],
) -> io::Result<()> {
    let mut recovery_points =
        offsets::read_entries(fs, dir, RECOVERY_POINT_CHECKPOINT).unwrap_or_default();
    let before = recovery_points.clone();
    for repair in partitions {
        let end = match &repair.log {
            Some(LogRepair::Truncate(truncation)) => truncation.offset,
            Some(LogRepair::AcceptLoss { end, .. }) => *end,
            Some(LogRepair::RemoveFromCheckpoints { .. } | LogRepair::RemoveLeftovers(_))
            | None => continue,
        };
        if let Some(recovery_point) = recovery_points.get_mut(&repair.partition) {
            recovery_point.offset = end.min(recovery_point.offset);
        }
    }
    recovery_points.retain(|_, recovery_point| recovery_point.offset > Offset::ZERO);
    if recovery_points == before {
        return Ok(());
    }
    offsets::write(fs, dir, RECOVERY_POINT_CHECKPOINT, &recovery_points)
}

/// Removes the partitions whose directory is missing from all checkpoints.
fn remove_missing_from_checkpoints(
    fs: &dyn Fs,
    dir: &Path,
    partitions: &[PartitionRepair],
) -> io::Result<()> {
    let is_missing = |partition: &TopicPartition| {
        partitions.iter().any(|repair| {
            repair.partition == *partition
                && matches!(repair.log, Some(LogRepair::RemoveFromCheckpoints { .. }))
        })
    };
    for name in OFFSET_CHECKPOINTS {
        let before = offsets::read_entries(fs, dir, name).unwrap_or_default();
        let mut after = before.clone();
        after.retain(|partition, _| !is_missing(partition));
        if after.len() < before.len() {
            offsets::write(fs, dir, name, &after)?;
        }
    }
    Ok(())
}

fn repair_partition(fs: &dyn Fs, repair: &PartitionRepair) -> Result<Vec<PathBuf>, RepairError> {
    let failed = |source| RepairError::Io { path: repair.path.clone(), source };
    let mut saved = Vec::new();
    match &repair.log {
        Some(LogRepair::Truncate(truncation)) => saved = truncate(fs, &repair.path, truncation)?,
        Some(LogRepair::RemoveLeftovers(logs)) => {
            let mut tail = SavedTail::unlimited();
            logs.iter().try_for_each(|log| tail.move_segment(fs, log)).map_err(failed)?;
            saved = tail.into_files();
        }
        Some(LogRepair::RemoveFromCheckpoints { .. }) => return Ok(saved),
        Some(LogRepair::AcceptLoss { .. }) | None => {}
    }
    for removal in &repair.files {
        remove(fs, &removal.path)?;
    }
    fs.sync_dir(&repair.path).map_err(failed)?;
    Ok(saved)
}

fn truncate(
    fs: &dyn Fs,
    dir: &Path,
    truncation: &PlannedTruncation,
) -> Result<Vec<PathBuf>, RepairError> {
    let at = |path: &Path| {
        let path = path.to_owned();
        move |source| RepairError::Io { path, source }
    };
    damaged::remove_bad_blocks(fs, &truncation.segment).map_err(at(&truncation.segment))?;
    let file =
        fs.open(&truncation.segment, OpenMode::ReadWrite).map_err(at(&truncation.segment))?;
    let end = file.len().map_err(at(&truncation.segment))?;
    let mut saved = SavedTail::unlimited();
    let copied = saved.copy(fs, &truncation.segment, &*file, truncation.position, end);
    copied.map_err(at(&truncation.segment))?;
    if saved.is_incomplete() {
        return Err(RepairError::NoSpace(truncation.segment.clone()));
    }
    for later in &truncation.later {
        let size = fs.metadata(later).map_err(at(later))?.len;
        saved.move_file(fs, later, size).map_err(at(later))?;
    }
    fs.sync_dir(dir).map_err(at(dir))?;
    let truncated = file.set_len(truncation.position).and_then(|()| file.sync_data());
    truncated.map_err(at(&truncation.segment))?;
    // Delete the files that describe the removed bytes. They are rebuilt at startup.
    remove(fs, &dir.join(SEALED_CHECKSUMS_FILE))?;
    remove(fs, &dir.join(INDEX_CHECKPOINT_FILE))?;
    for log in truncation.later.iter().chain([&truncation.segment]) {
        for suffix in SEGMENT_SUFFIXES.iter().filter(|suffix| **suffix != LOG_SUFFIX) {
            remove(fs, &log.with_extension(suffix.trim_start_matches('.')))?;
        }
    }
    Ok(saved.into_files())
}

fn remove(fs: &dyn Fs, path: &Path) -> Result<(), RepairError> {
    remove_if_exists(fs, path).map_err(|source| RepairError::Io { path: path.to_owned(), source })
}
