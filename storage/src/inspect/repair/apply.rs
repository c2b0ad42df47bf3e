//! Applies a repair plan in a crash-safe order.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;

use super::{
    LogRepair, PartitionRepair, PlannedStart, PlannedTruncation, Repair, RepairError, io_error,
};
use crate::data_dirs::log_dir::LogDir;
use crate::files::checkpoint::offsets::{self, OFFSET_CHECKPOINTS, RECOVERY_POINT_CHECKPOINT};
use crate::files::names::{self, LOG_SUFFIX, TAIL_SUFFIX};
use crate::files::running_marker::RUNNING_MARKER_FILE;
use crate::files::sealed_checksums::{self, SEALED_CHECKSUMS_FILE};
use crate::files::{clean_shutdown, damaged};
use crate::fs::{Fs, OpenMode, remove_if_exists};
use crate::journal::Journal;
use crate::partition_dir::saved_tail::{SavedTail, copy_range};
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;
use crate::segment::remove_indexes;

impl Repair {
    /// Applies the plan. Calls `on_repaired` for each partition, with the files that hold the removed bytes.
    ///
    /// The journal is replayed first, so that it cannot restore removed bytes later. It is closed only if the plan may
    /// lower a log end offset, because recovery needs its durable end offsets to tell corruption from a torn write.
    ///
    /// # Errors
    /// Fails on an I/O or journal error, or if there is no space to save the removed bytes.
    pub fn apply(
        &self,
        on_repaired: &mut dyn FnMut(&PartitionRepair, &[PathBuf]),
    ) -> Result<(), RepairError> {
        let fs = &*self.fs;
        let failed = io_error(&self.dir);
        let was_clean = clean_shutdown::read(fs, &self.dir).map_err(failed)?.is_some();
        let mut logs = self.partitions.iter().filter_map(|repair| repair.log.as_ref());
        let keeps_log_ends = logs.all(|log| matches!(log, LogRepair::RemoveStart(_)));
        // Any capacity leaves the journal open, and a repair adds no frames.
        let capacity = keeps_log_ends.then_some(u64::MAX);
        Journal::start(&self.fs, &Arc::new(LogDir::new(self.dir.clone())), was_clean, capacity)?;
        if self.is_empty() {
            return Ok(());
        }
        // Force a recovery at the next startup.
        clean_shutdown::remove(fs, &self.dir).map_err(failed)?;
        // A repair can remove records, so the last shutdown must not count as clean.
        remove(fs, &self.dir.join(RUNNING_MARKER_FILE))?;
        self.files.iter().try_for_each(|removal| remove(fs, &removal.path))?;
        fs.sync_dir(&self.dir).map_err(failed)?;
        for name in OFFSET_CHECKPOINTS {
            self.update_checkpoint(name).map_err(failed)?;
        }
        for repair in &self.partitions {
            on_repaired(repair, &repair_partition(fs, repair)?);
        }
        Ok(())
    }

    /// Removes the partitions whose directory is missing from the checkpoint `name`, and lowers recovery points to the new
    /// log end offsets.
    fn update_checkpoint(&self, name: &'static str) -> io::Result<()> {
        let before = offsets::read_entries(&*self.fs, &self.dir, name).unwrap_or_default();
        let mut after = before.clone();
        for PartitionRepair { partition, log, .. } in &self.partitions {
            let end = match log {
                Some(LogRepair::RemoveFromCheckpoints { .. }) => Offset::ZERO,
                _ if name != RECOVERY_POINT_CHECKPOINT => continue,
                Some(LogRepair::Truncate(truncation)) => truncation.offset,
                Some(LogRepair::AcceptLoss { end, .. }) => *end,
                Some(LogRepair::RemoveStart(_) | LogRepair::RemoveLeftovers(_)) | None => continue,
            };
            if end == Offset::ZERO {
                after.remove(partition);
            } else if let Some(entry) = after.get_mut(partition) {
                entry.offset = end.min(entry.offset);
            }
        }
        if after == before { Ok(()) } else { offsets::write(&*self.fs, &self.dir, name, &after) }
    }
}

/// Returns the files that hold the removed bytes.
fn repair_partition(fs: &dyn Fs, repair: &PartitionRepair) -> Result<Vec<PathBuf>, RepairError> {
    let failed = io_error(&repair.path);
    let mut saved = SavedTail::unlimited();
    match &repair.log {
        Some(LogRepair::Truncate(truncation)) => {
            truncate(fs, &repair.path, truncation, &mut saved)?
        }
        Some(LogRepair::RemoveStart(start)) => {
            remove_start(fs, &repair.path, start).map_err(failed)?
        }
        Some(LogRepair::RemoveLeftovers(logs)) => {
            logs.iter().try_for_each(|log| saved.move_segment(fs, log)).map_err(failed)?;
        }
        Some(LogRepair::RemoveFromCheckpoints { .. }) => return Ok(Vec::new()),
        Some(LogRepair::AcceptLoss { .. }) | None => {}
    }
    repair.files.iter().try_for_each(|removal| remove(fs, &removal.path))?;
    fs.sync_dir(&repair.path).map_err(failed)?;
    Ok(saved.into_files())
}

/// Removes the batches before `start`, without saving them. It uses the files of `partition_dir/split.rs`, so that startup
/// completes or undoes an interrupted removal. The damage prevents a producer snapshot at the new start, so only a later
/// one keeps the producers of the removed batches.
fn remove_start(fs: &dyn Fs, dir: &Path, start: &PlannedStart) -> io::Result<()> {
    let path = |suffix| names::path(dir, start.offset, suffix);
    if let Some((position, log)) = start.position.zip(start.removed.last()) {
        damaged::remove_bad_blocks(fs, log)?;
        let file = fs.open(log, OpenMode::Read)?;
        let tail = path(TAIL_SUFFIX);
        if let Err(error) = copy_range(fs, &*file, position, file.len()?, &tail) {
            return remove_if_exists(fs, &tail).and(Err(error));
        }
    }
    sealed_checksums::invalidate(fs, dir, |base| base < start.offset)?;
    remove_if_exists(fs, &dir.join(INDEX_CHECKPOINT_FILE))?;
    fs.sync_dir(dir)?;
    for log in &start.removed {
        fs.remove_file(log)?;
        remove_indexes(fs, log)?;
        // Startup would delete the copy if an earlier segment reappeared.
        fs.sync_dir(dir)?;
    }
    start.position.map_or(Ok(()), |_| fs.rename(&path(TAIL_SUFFIX), &path(LOG_SUFFIX)))
}

fn truncate(
    fs: &dyn Fs,
    dir: &Path,
    PlannedTruncation { segment, position, later, .. }: &PlannedTruncation,
    saved: &mut SavedTail,
) -> Result<(), RepairError> {
    let failed = io_error(segment);
    damaged::remove_bad_blocks(fs, segment).map_err(failed)?;
    let file = fs.open(segment, OpenMode::ReadWrite).map_err(failed)?;
    file.len().and_then(|end| saved.copy(fs, segment, &*file, *position, end)).map_err(failed)?;
    if saved.is_incomplete() {
        return Err(RepairError::NoSpace(segment.clone()));
    }
    for log in later {
        fs.metadata(log).and_then(|it| saved.move_file(fs, log, it.len)).map_err(io_error(log))?;
    }
    fs.sync_dir(dir).map_err(io_error(dir))?;
    file.set_len(*position).and_then(|()| file.sync_data()).map_err(failed)?;
    // Delete the files that describe the removed bytes. They are rebuilt at startup.
    remove(fs, &dir.join(SEALED_CHECKSUMS_FILE))?;
    remove(fs, &dir.join(INDEX_CHECKPOINT_FILE))?;
    later.iter().chain([segment]).try_for_each(|log| remove_indexes(fs, log).map_err(io_error(log)))
}

fn remove(fs: &dyn Fs, path: &Path) -> Result<(), RepairError> {
    remove_if_exists(fs, path).map_err(io_error(path))
}
