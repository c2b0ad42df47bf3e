//! Reads the checkpoints of a log directory, against which its partitions are verified.

use std::collections::HashMap;
use std::path::Path;

use super::report::{Remedy, VerifyReport};
use super::{Offsets, PartitionCheckpoints};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    self, CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_CHECKPOINT,
};
use crate::files::clean_shutdown;
use crate::files::envelope::FileError;
use crate::fs::{DirEntry, Fs};
use crate::log_manager::lost::{CheckpointedOffset, missing_partition_dirs};

/// The checkpoints of a log directory.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    recovery_points: Offsets,
    log_starts: Offsets,
    high_watermarks: Offsets,
    cleaned: Offsets,
    /// The durable end offsets according to the journal.
    pub(super) journal_ends: Offsets,
    pub(super) is_clean: bool,
    pub(super) is_live: bool,
}

impl Checkpoints {
    pub(super) fn read(fs: &dyn Fs, dir: &Path, is_live: bool, report: &mut VerifyReport) -> Self {
        let mut read = |name: &'static str, remedy| match offsets::read(fs, dir, name) {
            Ok(offsets) => offsets,
            Err(error) => {
                let message = match error {
                    FileError::Io(error) => format!("the file cannot be read: {error}"),
                    error => error.to_string(),
                };
                let copy = offsets::copy_path(dir, name);
                let file = if fs.exists(&copy).unwrap_or(false) { copy } else { dir.join(name) };
                report.add_corruption(&file, None, remedy, message);
                HashMap::new()
            }
        };
        Self {
            recovery_points: read(RECOVERY_POINT_CHECKPOINT, Remedy::DeleteCheckpoint),
            log_starts: read(LOG_START_CHECKPOINT, Remedy::DeleteLogStarts),
            high_watermarks: read(REPLICATION_CHECKPOINT, Remedy::DeleteCheckpoint),
            cleaned: read(CLEANER_CHECKPOINT, Remedy::DeleteCheckpoint),
            journal_ends: Offsets::new(),
            is_clean: !is_live && matches!(clean_shutdown::read(fs, dir), Ok(Some(_))),
            is_live,
        }
    }

    /// Reports checkpointed partitions that have no directory. Skipped for a running broker, which may have created the
    /// directory after the listing.
    pub(super) fn check_missing_dirs(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        entries: &[DirEntry],
        report: &mut VerifyReport,
    ) {
        if self.is_live {
            return;
        }
        let checkpoints = [
            (RECOVERY_POINT_CHECKPOINT, &self.recovery_points),
            (REPLICATION_CHECKPOINT, &self.high_watermarks),
        ];
        let missing = missing_partition_dirs(fs, dir, entries, &checkpoints).inspect_err(|error| {
            let message = format!("a renamed log cannot be read: {error}");
            report.add_corruption(dir, None, Remedy::RestoreFile, message);
        });
        for (partition, CheckpointedOffset { checkpoint, end }) in missing.unwrap_or_default() {
            let message =
                format!("it has offset {end} for {partition}, whose directory is missing");
            report.add_corruption(&dir.join(checkpoint), None, Remedy::RepairLog, message);
        }
    }

    pub(super) fn for_partition(&self, partition: &TopicPartition) -> PartitionCheckpoints {
        PartitionCheckpoints {
            recovery_point: self.recovery_points.get(partition).copied(),
            journal_end: self.journal_ends.get(partition).copied(),
            log_start: self.log_starts.get(partition).copied(),
            high_watermark: self.high_watermarks.get(partition).copied(),
            compacted_up_to: self.cleaned.get(partition).copied(),
            stored_compacted: None,
            is_clean: self.is_clean,
            is_live: self.is_live,
        }
    }
}
