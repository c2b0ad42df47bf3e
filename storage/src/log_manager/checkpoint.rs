//! Writes the checkpoint files of each log directory. A file is rewritten only if its contents change.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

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
    /// Writes the log start offsets that lie inside the first segment of their log. A hung directory writes them after its
    /// disk has responded, so only [`Log::durable_start_offset`] tells whether an offset is durable.
    pub fn checkpoint_log_start_offsets(self: &Arc<Self>) {
        for (index, dir) in self.dirs.iter().enumerate() {
            let manager = Arc::clone(self);
            let write = move || manager.dirs[index].write_log_start_offsets();
            if dir.log_dir().io().run_unordered(write).is_none() {
                dir.has_postponed_starts.store(true, Ordering::SeqCst);
            }
        }
    }
}

impl ManagedDir {
    /// Removes the local start offsets that the last shutdown has listed for tiered logs. After a crash during a full
    /// truncation, such an entry would restart the log there without its producer state.
    pub(super) fn remove_redundant_start_offsets(&self) {
        self.write_checkpoint(LOG_START_CHECKPOINT, |previous| {
            let mut offsets = previous.clone();
            let logs = self.logs.read();
            offsets.retain(|partition, _| {
                let log = logs.log_in(partition, self.index);
                log.is_none_or(|log| log.start_offsets().needs_checkpoint())
            });
            offsets
        });
    }

    /// Writes all checkpoint files. Returns whether that succeeded.
    pub(super) fn write_checkpoints(&self) -> bool {
        // The start offsets go first, so that a crash cannot restart a repaired, empty log at its former start offset.
        self.write_log_start_offsets()
            && self.write_recovery_points()
            && self.write_cleaner_offsets()
            && self.write_high_watermarks(None)
    }

    /// Writes the high watermarks that startup cannot derive from the log end offset. With `changed`, the
    /// other partitions keep their entries, so that idle logs are not locked.
    fn write_high_watermarks(&self, changed: Option<&HashSet<TopicPartition>>) -> bool {
        self.write_checkpoint(REPLICATION_CHECKPOINT, |previous| {
            let mut offsets = previous.clone();
            let table = self.logs.read();
            let logs: Vec<_> = match changed {
                Some(changed) => {
                    let stale = changed.iter().filter(|it| !table.keeps_entry(it, self.index));
                    stale.for_each(|partition| _ = offsets.remove(partition));
                    changed.iter().filter_map(|it| table.log_in(it, self.index)).cloned().collect()
                }
                None => {
                    offsets.retain(|partition, _| table.keeps_entry(partition, self.index));
                    table.logs_in(self.index).cloned().collect()
                }
            };
            // A log may be blocked on its disk.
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
        let mut stale = self.stale_high_watermarks.lock();
        let is_current = stale.as_ref().is_some_and(HashSet::is_empty);
        if is_current || self.write_high_watermarks(stale.as_ref()) {
            *stale = Some(HashSet::new());
        }
    }

    /// Writes the checkpoint `name` with the `offset` of each log. `offset` runs under the lock of the map, so
    /// it must not block.
    fn write_offsets(
        &self,
        name: &'static str,
        mut offset: impl FnMut(&Arc<Log>) -> Option<Offset>,
    ) -> bool {
        self.write_checkpoint(name, |previous| {
            let logs = self.logs.read();
            let kept =
                previous.iter().filter(|(partition, _)| logs.keeps_entry(partition, self.index));
            let kept = kept.map(|(partition, entry)| (partition.clone(), *entry));
            let entry = |log: &Arc<Log>| {
                offset(log).map(|it| (log.topic_partition().clone(), entry_of(log, it)))
            };
            kept.chain(logs.logs_in(self.index).filter_map(entry)).collect()
        })
    }

    pub(super) fn write_recovery_points(&self) -> bool {
        // A missing entry means 0.
        self.write_offsets(RECOVERY_POINT_CHECKPOINT, |log| {
            Some(log.recovery_point()).filter(|it| *it > Offset::ZERO)
        })
    }

    /// Writes the log start offsets that the names of the segments do not durably record.
    ///
    /// At shutdown it also lists the logs that have leader epochs of remote records. Without an entry, `storage verify`
    /// would conclude from those epochs that the first segment is missing.
    pub(super) fn write_log_start_offsets(&self) -> bool {
        let mut closed = Vec::new();
        if self.shared.is_closed() {
            closed.extend(self.logs.read().logs_in(self.index).cloned());
        }
        // This takes the writer locks, which precede the lock of the table.
        closed.retain(|log| tiering::has_remote_epochs(log));
        let with_remote_epochs: HashSet<_> =
            closed.iter().map(|log| log.topic_partition()).collect();
        let mut listed = Vec::new();
        let is_written = self.write_offsets(LOG_START_CHECKPOINT, |log| {
            let is_needed = log.start_offsets().needs_checkpoint()
                || with_remote_epochs.contains(log.topic_partition());
            let start = is_needed.then(|| log.stored_start_offset())?;
            listed.push((Arc::clone(log), start));
            Some(start)
        });
        if is_written {
            listed.iter().for_each(|(log, start)| crate::log::on_start_checkpointed(log, *start));
        }
        is_written
    }

    /// Writes the first dirty offsets. The log start offsets are written first; see `cleaning.rs`.
    pub(super) fn write_cleaner_offsets(&self) -> bool {
        self.write_log_start_offsets()
            && self.write_offsets(CLEANER_CHECKPOINT, |log| log.first_dirty_offset())
    }

    /// See [`crate::LogDir::write_checkpoint`].
    pub(super) fn write_checkpoint(
        &self,
        name: &'static str,
        offsets: impl FnOnce(&Offsets) -> Offsets,
    ) -> bool {
        !self.awaits_replay() && self.log_dir().write_checkpoint(self.fs(), name, offsets)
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
        let durable_end = key.and_then(|key| self.durable_ends.get()?.get(&key).copied());
        OpenLogParams {
            topic_partition: partition.clone(),
            path: self.path_of(partition),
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
    // Such an entry belongs to an earlier log with the same topic ID.
    let checkpointed = checkpointed.filter(|_| !log.dir().awaits_purge(log.topic_partition()));
    let snapshot = log.snapshot();
    snapshot
        .commit
        .to_checkpoint(checkpointed, snapshot.durable_end)
        .map(|offset| entry_of(log, offset))
}

impl LogTable {
    /// Returns the open log of `partition` if it is in the log directory at `index`.
    fn log_in(&self, partition: &TopicPartition, index: usize) -> Option<&Arc<Log>> {
        self.by_partition.get(partition).filter(|entry| entry.dir == index).map(|entry| &entry.log)
    }

    /// Returns whether the checkpoint entries of `partition` must stay in the log directory at `index`, although it has
    /// no open log there. A failed log needs them after its repair, and so does a `-future` or `-moved` directory.
    fn keeps_entry(&self, partition: &TopicPartition, index: usize) -> bool {
        self.failed.contains_key(partition)
            || self.unchecked_losses.contains(partition)
            || self.moves.has_copy_in(partition, index) && self.log_in(partition, index).is_none()
    }
}
