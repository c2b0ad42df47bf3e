//! Writes the checkpoint files of each log directory. A file is rewritten only if its contents change.

use std::collections::HashSet;
use std::sync::Arc;

use protocol_codec::{Offset, Uuid};
use storage_types::LogConfig;

use super::{LogManager, LogTable, ManagedDir};
use crate::files::checkpoint::offsets::{
    CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, OffsetEntry, Offsets, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_CHECKPOINT,
};
use crate::journal::PartitionKey;
use crate::recovery::OpenLogParams;
use crate::{Log, TopicPartition, tiering};

impl LogManager {
    /// Returns whether a checkpoint file is being written.
    #[cfg(test)]
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.dirs.iter().any(ManagedDir::is_checkpointing)
    }

    /// Writes the recovery points of all logs.
    pub fn checkpoint_recovery_points(&self) {
        for (index, dir) in self.dirs.iter().enumerate() {
            self.write_recovery_points(index, dir);
        }
    }

    /// Writes the log start offsets that lie inside the first segment of their log.
    pub fn checkpoint_log_start_offsets(&self) {
        for (index, dir) in self.dirs.iter().enumerate() {
            self.write_log_start_offsets(index, dir);
        }
    }

    /// Removes the local start offsets that the last shutdown has listed for tiered logs. After a crash during a full
    /// truncation, such an entry would restart the log there without its producer state.
    pub(super) fn remove_redundant_start_offsets(&self) {
        for (index, dir) in self.dirs.iter().enumerate() {
            dir.write_checkpoint(LOG_START_CHECKPOINT, |previous| {
                let mut offsets = previous.clone();
                let logs = self.logs.read();
                offsets.retain(|partition, _| {
                    let entry = logs.by_partition.get(partition).filter(|it| it.dir == index);
                    entry.is_none_or(|entry| entry.log.start_offsets().needs_checkpoint())
                });
                offsets
            });
        }
    }

    /// Writes all checkpoint files of `dir`. Returns whether that succeeded.
    pub(super) fn write_checkpoints(&self, index: usize, dir: &ManagedDir) -> bool {
        // The start offsets go first, so that a crash cannot restart a repaired, empty log at its former start offset.
        self.write_log_start_offsets(index, dir)
            && self.write_recovery_points(index, dir)
            && self.write_cleaner_offsets(index, dir)
            && self.write_high_watermarks(index, dir)
    }

    /// Writes the high watermarks in `dir` that startup cannot derive from the log end offset.
    fn write_high_watermarks(&self, index: usize, dir: &ManagedDir) -> bool {
        dir.write_checkpoint(REPLICATION_CHECKPOINT, |previous| {
            // Release the map lock before calling a log, which may be blocked on its disk.
            let table = self.logs.read();
            let mut offsets = table.kept_entries(index, previous);
            let logs: Vec<_> = table.logs_in(index).cloned().collect();
            drop(table);
            for log in logs {
                if let Some(entry) = high_watermark_entry(&log, previous) {
                    offsets.insert(log.topic_partition().clone(), entry);
                }
            }
            offsets
        })
    }

    /// Checkpoints the high watermarks of the logs that have changed since the last call. A failed write is retried by
    /// the next call.
    pub(super) fn update_high_watermarks(&self) {
        for (index, dir) in self.dirs.iter().enumerate() {
            let mut stale = dir.stale_high_watermarks.lock();
            let is_written = match &*stale {
                None => self.write_high_watermarks(index, dir),
                Some(changed) if changed.is_empty() => true,
                Some(changed) => dir.write_checkpoint(REPLICATION_CHECKPOINT, |previous| {
                    self.updated_high_watermarks(index, previous, changed)
                }),
            };
            if is_written {
                *stale = Some(HashSet::new());
            }
        }
    }

    /// Returns `previous` with the current values of the `changed` logs in the log directory at `index`.
    fn updated_high_watermarks(
        &self,
        index: usize,
        previous: &Offsets,
        changed: &HashSet<TopicPartition>,
    ) -> Offsets {
        let mut offsets = previous.clone();
        for partition in changed {
            let logs = self.logs.read();
            if logs.keeps_entry(partition, index) {
                continue;
            }
            let entry = logs.by_partition.get(partition).filter(|entry| entry.dir == index);
            let log = entry.map(|entry| Arc::clone(&entry.log));
            // The log may be blocked on its disk.
            drop(logs);
            match log.and_then(|log| high_watermark_entry(&log, previous)) {
                Some(entry) => offsets.insert(partition.clone(), entry),
                None => offsets.remove(partition),
            };
        }
        offsets
    }

    pub(super) fn write_recovery_points(&self, index: usize, dir: &ManagedDir) -> bool {
        dir.write_checkpoint(RECOVERY_POINT_CHECKPOINT, |previous| {
            // A missing entry means 0.
            let recovery_point =
                |log: &Log| Some(log.recovery_point()).filter(|it| *it > Offset::ZERO);
            self.logs.read().entries(index, previous, recovery_point)
        })
    }

    fn write_log_start_offsets(&self, index: usize, dir: &ManagedDir) -> bool {
        let mut listed = Vec::new();
        let is_written = dir.write_checkpoint(LOG_START_CHECKPOINT, |previous| {
            let logs = self.logs.read();
            listed = logs.log_start_offsets(index, self.is_closed());
            let mut offsets = logs.kept_entries(index, previous);
            offsets.extend(
                listed
                    .iter()
                    .map(|(log, start)| (log.topic_partition().clone(), entry_of(log, *start))),
            );
            offsets
        });
        if is_written {
            listed.iter().for_each(|(log, start)| log.on_start_checkpointed(*start));
        }
        is_written
    }

    /// Writes the first dirty offsets in `dir`. The log start offsets are written first; see `cleaning.rs`.
    pub(super) fn write_cleaner_offsets(&self, index: usize, dir: &ManagedDir) -> bool {
        self.write_log_start_offsets(index, dir)
            && dir.write_checkpoint(CLEANER_CHECKPOINT, |previous| {
                self.logs.read().entries(index, previous, Log::first_dirty_offset)
            })
    }

    /// Checkpoints the high watermarks as the tick does, but leaves the other work for the next tick.
    #[cfg(test)]
    pub(crate) fn checkpoint_high_watermarks(&self) {
        self.take_changed_logs().iter().for_each(|log| log.set_changed(true));
        self.update_high_watermarks();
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
    pub(super) fn checkpoints_contain(&self, partition: &TopicPartition) -> bool {
        self.log_dir().checkpoints().lock().values().any(|it| it.contains_key(partition))
    }

    /// Like [`Self::checkpoints_contain`], but returns `true` instead of waiting for a checkpoint write.
    pub(super) fn checkpoints_may_contain(&self, partition: &TopicPartition) -> bool {
        let written = self.log_dir().checkpoints().try_lock();
        written.is_none_or(|written| written.values().any(|it| it.contains_key(partition)))
    }

    /// Returns whether a checkpoint file is being written.
    #[cfg(test)]
    pub(super) fn is_checkpointing(&self) -> bool {
        self.log_dir().checkpoints().try_lock().is_none()
    }

    /// Returns the entry of `partition` in the checkpoint `name`. The entries of failed logs are kept.
    pub(super) fn checkpointed(
        &self,
        name: &str,
        partition: &TopicPartition,
    ) -> Option<OffsetEntry> {
        self.log_dir().checkpoints().lock().get(name)?.get(partition).copied()
    }

    /// Returns the parameters for recovering a log, with its offsets from the checkpoints and the journal.
    pub(super) fn recovery_params(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> OpenLogParams {
        let offset = |name| self.checkpointed(name, partition)?.offset_for(topic_id);
        let key =
            topic_id.map(|topic_id| PartitionKey { topic_id, partition: partition.partition });
        let durable_end = key.and_then(|key| self.durable_ends.get(&key).copied());
        OpenLogParams {
            topic_partition: partition.clone(),
            path: self.log_dir().path().join(partition.dir_name()),
            config: Arc::clone(config),
            log_start_offset: offset(LOG_START_CHECKPOINT).unwrap_or_default(),
            recovery_point: offset(RECOVERY_POINT_CHECKPOINT).unwrap_or_default(),
            durable_end: durable_end.unwrap_or_default(),
            first_dirty_offset: offset(CLEANER_CHECKPOINT),
            high_watermark: offset(REPLICATION_CHECKPOINT).unwrap_or_default(),
            clean_shutdown: false,
            sync_later: false,
            now_ms,
        }
    }
}

fn entry_of(log: &Log, offset: Offset) -> OffsetEntry {
    OffsetEntry::new(offset, log.topic_id())
}

/// Returns the entry of `log` for the checkpoint of the high watermarks, whose contents are `previous`.
fn high_watermark_entry(log: &Log, previous: &Offsets) -> Option<OffsetEntry> {
    let checkpointed =
        previous.get(log.topic_partition()).and_then(|it| it.offset_for(log.topic_id()));
    log.with_state(|state| state.commit.to_checkpoint(checkpointed, log.durable_end()))
        .map(|offset| entry_of(log, offset))
}

impl LogTable {
    /// Returns the new contents of a checkpoint in the log directory at `index`, with the `offset` of each log.
    fn entries(
        &self,
        index: usize,
        previous: &Offsets,
        offset: impl Fn(&Log) -> Option<Offset>,
    ) -> Offsets {
        let entry =
            |log: &Arc<Log>| Some((log.topic_partition().clone(), entry_of(log, offset(log)?)));
        let mut offsets = self.kept_entries(index, previous);
        offsets.extend(self.logs_in(index).filter_map(entry));
        offsets
    }

    /// Returns the log start offsets in the log directory at `index` that the names of the segments do not durably record.
    ///
    /// At shutdown it also lists the logs that have leader epochs of remote records. Without an entry, `log verify`
    /// would conclude from those epochs that the first segment is missing.
    fn log_start_offsets(&self, index: usize, is_closed: bool) -> Vec<(Arc<Log>, Offset)> {
        self.logs_in(index)
            .filter(|log| {
                log.start_offsets().needs_checkpoint()
                    || is_closed && tiering::has_remote_epochs(log)
            })
            .map(|log| (Arc::clone(log), log.stored_start_offset()))
            .collect()
    }

    /// Returns the entries that belong to no open log in the log directory at `index`, but must stay: those of logs that
    /// failed to open, which are needed after a repair, and those of moves.
    fn kept_entries(&self, index: usize, previous: &Offsets) -> Offsets {
        if self.failed.is_empty() && !self.moves.has_copies() {
            return Offsets::new();
        }
        let kept = previous.iter().filter(|(partition, _)| {
            self.failed.contains_key(*partition) || self.keeps_entry(partition, index)
        });
        kept.map(|(partition, entry)| (partition.clone(), *entry)).collect()
    }

    /// Returns whether the log directory at `index` has only a `-future` or `-moved` directory of `partition`.
    pub(super) fn keeps_entry(&self, partition: &TopicPartition, index: usize) -> bool {
        self.moves.has_copy_in(partition, index)
            && self.by_partition.get(partition).is_none_or(|entry| entry.dir != index)
    }
}
