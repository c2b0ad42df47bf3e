//! Writes the checkpoint files of each log directory. A file is rewritten only if its contents change.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use super::parallel::for_each;
use super::{LogManager, Logs, ManagedDir};
use crate::TopicPartition;
use crate::data_dirs::log_dir::Offsets;
use crate::files::checkpoint::offsets::{
    CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::log::Log;

/// Bytes appended to a log directory that trigger a checkpoint before the interval ends. This bounds recovery time.
const DIR_BYTES_MAX: u64 = 256 << 20;
/// Total bytes of small logs that a checkpoint leaves to recovery, to avoid an fsync for each of them.
const DIR_BYTES_LEFT: u64 = 64 << 20;
/// A log with at least this many new bytes is always checkpointed.
const LOG_BYTES_LEFT: u64 = 1 << 20;
const CHECKPOINT_THREADS: usize = 4;

impl LogManager {
    /// Advances the recovery points in the log directories that are due at `now_ms`.
    pub(super) fn checkpoint_logs_if_due(&self, now_ms: i64) {
        let is_due = self.schedule.lock().checkpoints.is_due(now_ms);
        for (place, dir) in self.dirs.iter().enumerate() {
            if is_due || dir.log_dir().appended_bytes() >= DIR_BYTES_MAX {
                self.checkpoint_logs_in(place, dir);
            }
        }
    }

    /// Returns whether a checkpoint file is being written.
    #[cfg(test)]
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.dirs.iter().any(ManagedDir::is_checkpointing)
    }

    /// Checkpoints the logs that would take long to recover, then writes all recovery points. Blocks on disk I/O.
    pub fn checkpoint_logs(&self) {
        for (place, dir) in self.dirs.iter().enumerate() {
            self.checkpoint_logs_in(place, dir);
        }
    }

    fn checkpoint_logs_in(&self, place: usize, dir: &ManagedDir) {
        if self.is_closed() || !dir.is_online() {
            return;
        }
        dir.log_dir().reset_appended();
        let mut logs: Vec<(u64, Arc<Log>)> = {
            let logs = self.logs.read();
            let here = logs.by_partition.values().filter(|entry| entry.dir == place);
            here.map(|entry| (entry.log.bytes_since_checkpoint(), Arc::clone(&entry.log)))
                .filter(|(bytes, _)| *bytes > 0)
                .collect()
        };
        logs.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let mut left: u64 = logs.iter().map(|(bytes, _)| *bytes).sum();
        logs.retain(|(bytes, _)| {
            let is_due = *bytes >= LOG_BYTES_LEFT || left > DIR_BYTES_LEFT;
            left -= bytes;
            is_due
        });
        for_each(logs, CHECKPOINT_THREADS, |(_, log)| {
            if let Err(error) = log.checkpoint() {
                tracing::debug!(log = %log.topic_partition(), %error, "Failed to checkpoint a log");
            }
        });
        self.write_recovery_points(place, dir);
    }

    /// Writes the recovery points of all logs.
    pub fn checkpoint_recovery_points(&self) {
        for (place, dir) in self.dirs.iter().enumerate() {
            self.write_recovery_points(place, dir);
        }
    }

    /// Writes the log start offsets that lie inside the first segment of their log.
    pub fn checkpoint_log_start_offsets(&self) {
        for (place, dir) in self.dirs.iter().enumerate() {
            self.write_log_starts(place, dir);
        }
    }

    /// Writes all checkpoint files of `dir`. Returns whether that succeeded.
    pub(super) fn write_checkpoints(&self, place: usize, dir: &ManagedDir) -> bool {
        self.write_recovery_points(place, dir)
            && self.write_log_starts(place, dir)
            && self.write_clean_points(place, dir)
            && self.write_high_watermarks(place, dir)
    }

    /// Writes the high watermarks in `dir` that startup cannot derive from the log end offset.
    fn write_high_watermarks(&self, place: usize, dir: &ManagedDir) -> bool {
        dir.write_checkpoint(REPLICATION_CHECKPOINT, |known| {
            // Release the map lock before calling a log, which may be blocked on its disk.
            let (mut offsets, logs) = {
                let logs = self.logs.read();
                let here = logs.by_partition.values().filter(|entry| entry.dir == place);
                let here: Vec<_> = here.map(|entry| Arc::clone(&entry.log)).collect();
                (logs.of_failed(known), here)
            };
            for log in logs {
                let partition = log.topic_partition();
                if let Some(offset) = log.high_watermark_to_keep(known.get(partition).copied()) {
                    offsets.insert(partition.clone(), offset);
                }
            }
            offsets
        })
    }

    pub(super) fn write_recovery_points(&self, place: usize, dir: &ManagedDir) -> bool {
        dir.write_checkpoint(RECOVERY_POINT_CHECKPOINT, |known| {
            self.logs.read().recovery_points(place, known)
        })
    }

    fn write_log_starts(&self, place: usize, dir: &ManagedDir) -> bool {
        dir.write_checkpoint(LOG_START_CHECKPOINT, |known| {
            self.logs.read().log_start_offsets(place, known)
        })
    }

    /// Writes the first dirty offsets in `dir`, if the cleaner checkpoint was loaded. The log start offsets are written
    /// first; see `cleaning.rs`.
    pub(super) fn write_clean_points(&self, place: usize, dir: &ManagedDir) -> bool {
        if !dir.knows_checkpoint(CLEANER_CHECKPOINT) {
            return true;
        }
        self.write_log_starts(place, dir)
            && dir.write_checkpoint(CLEANER_CHECKPOINT, |known| {
                self.logs.read().clean_points(place, known)
            })
    }

    /// Writes the high watermarks of partitions that have other replicas.
    pub fn checkpoint_high_watermarks(&self) {
        for (place, dir) in self.dirs.iter().enumerate() {
            self.write_high_watermarks(place, dir);
        }
    }
}

impl ManagedDir {
    /// See [`crate::LogDir::write_checkpoint`].
    pub(super) fn write_checkpoint(
        &self,
        name: &'static str,
        offsets: impl FnOnce(&Offsets) -> Offsets,
    ) -> bool {
        self.log_dir().write_checkpoint(self.fs(), name, offsets)
    }

    /// Returns whether any checkpoint file has an entry for `partition`. A new log with that name must not inherit it.
    pub(super) fn checkpoints_mention(&self, partition: &TopicPartition) -> bool {
        Self::mention(&self.log_dir().checkpoints().lock(), partition)
    }

    /// Like [`Self::checkpoints_contain`], but returns `true` instead of waiting for a checkpoint write.
    pub(super) fn checkpoints_may_mention(&self, partition: &TopicPartition) -> bool {
        let written = self.log_dir().checkpoints().try_lock();
        written.is_none_or(|written| Self::mention(&written, partition))
    }

    fn mention(written: &HashMap<&'static str, Offsets>, partition: &TopicPartition) -> bool {
        [
            RECOVERY_POINT_CHECKPOINT,
            LOG_START_CHECKPOINT,
            CLEANER_CHECKPOINT,
            REPLICATION_CHECKPOINT,
        ]
        .iter()
        .any(|name| written.get(name).is_some_and(|known| known.contains_key(partition)))
    }

    /// Returns whether a checkpoint file is being written.
    #[cfg(test)]
    pub(super) fn is_checkpointing(&self) -> bool {
        self.log_dir().checkpoints().try_lock().is_none()
    }

    /// Returns whether this process has read or written the checkpoint file.
    fn knows_checkpoint(&self, name: &str) -> bool {
        self.log_dir().checkpoints().lock().contains_key(name)
    }

    /// Caches the contents of a checkpoint file that was just read.
    pub(super) fn note_checkpoint(
        &self,
        name: &'static str,
        offsets: &HashMap<TopicPartition, i64>,
    ) {
        let known = offsets.iter().map(|(partition, offset)| (partition.clone(), *offset));
        self.log_dir().checkpoints().lock().insert(name, known.collect());
    }
}

impl Logs {
    /// Returns the recovery points in the log directory at `index`. Zeros are omitted, because a missing entry means 0.
    fn recovery_points(&self, place: usize, known: &Offsets) -> Offsets {
        let mut offsets = self.of_failed(known);
        for (partition, entry) in self.by_partition.iter().filter(|(_, e)| e.dir == place) {
            let recovery_point = entry.log.recovery_point();
            if recovery_point > 0 {
                offsets.insert(partition.clone(), recovery_point);
            }
        }
        offsets
    }

    /// Returns the log start offsets in the log directory at `index` that differ from the first segment's base offset.
    fn log_start_offsets(&self, place: usize, known: &Offsets) -> Offsets {
        let mut offsets = self.of_failed(known);
        for (partition, entry) in self.by_partition.iter().filter(|(_, e)| e.dir == place) {
            let log_start_offset = entry.log.log_start_offset();
            if log_start_offset > entry.log.segment_offsets().first().copied().unwrap_or(0) {
                offsets.insert(partition.clone(), log_start_offset);
            }
        }
        offsets
    }

    /// Returns the first dirty offsets in the log directory at `index`.
    pub(super) fn clean_points(&self, place: usize, known: &Offsets) -> Offsets {
        let mut offsets = self.of_failed(known);
        for (partition, entry) in self.by_partition.iter().filter(|(_, e)| e.dir == place) {
            if let Some(clean_point) = entry.log.clean_point() {
                offsets.insert(partition.clone(), clean_point);
            }
        }
        offsets
    }

    /// Returns the entries of logs that failed to open. They remain valid and are needed after a repair.
    fn of_failed(&self, known: &Offsets) -> Offsets {
        if self.failed.is_empty() {
            return Offsets::new();
        }
        let kept = known.iter().filter(|(partition, _)| self.failed.contains_key(*partition));
        kept.map(|(partition, offset)| (partition.clone(), *offset)).collect()
    }
}
