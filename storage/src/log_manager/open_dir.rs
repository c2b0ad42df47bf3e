//! Loads one log directory: lists its partitions, reads its checkpoints and opens its logs on several threads.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use parking_lot::Mutex;
use protocol_codec::{Offset, Uuid};
use storage_types::LogConfig;

use super::delete::PendingRemoval;
use super::dir_names::{SubdirKind, classify};
use super::lost::{LostLog, missing_partition_dirs};
use super::parallel::for_each;
use super::report::{FailedLog, RecoveryProgress, RecoveryReport};
use super::{LogEntry, LogManagerConfig, ManagedDir};
use crate::TopicPartition;
use crate::delay::Delay;
use crate::files::checkpoint::offsets::{
    self, CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, Offsets, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_CHECKPOINT,
};
use crate::files::clean_shutdown;
use crate::files::partition_metadata::{self, PartitionMetadataError};
use crate::fs::DirEntry;
use crate::isolate::isolated;
use crate::journal::PartitionKey;
use crate::log::Log;
use crate::log::recover::{LogRecovery, OpenLogError, OpenLogParams};
use crate::segment::SegmentError;

/// The state of loading one log directory.
pub(super) struct DirLoader<'a> {
    dir_index: usize,
    dir: &'a ManagedDir,
    pub(super) lost: Vec<(TopicPartition, LostLog)>,
    is_clean: bool,
    /// Recovered logs are synced together once all are open.
    sync_later: bool,
    recovery_points: Offsets,
    log_start_offsets: Offsets,
    cleaner_offsets: Offsets,
    high_watermarks: Offsets,
    partition_dirs: Mutex<VecDeque<(TopicPartition, PathBuf)>>,
    pub(super) total: usize,
    done: AtomicUsize,
    /// Set on the first I/O error, so that the remaining logs are skipped.
    stopped: AtomicBool,
    /// See [`RecoveryReport::has_lost_writes`].
    pub(super) has_lost_writes: AtomicBool,
}

pub(super) type OpenedLogs = Mutex<Vec<(TopicPartition, Result<LogEntry, FailedLog>)>>;

impl ManagedDir {
    /// Lists this log directory, reads its checkpoints and removes the clean shutdown marker. Returns `None` if the
    /// directory has failed.
    pub(super) fn prepare_load(
        &self,
        dir_index: usize,
        is_clean: bool,
        now_ms: i64,
        report: &mut RecoveryReport,
    ) -> Option<DirLoader<'_>> {
        let path = self.log_dir().path();
        let fail = |error: &io::Error, action: &str| {
            self.log_dir().take_offline(&format!("{action} {}: {error}", path.display()));
        };
        let entries = self.fs().list(path).inspect_err(|e| fail(e, "cannot list")).ok()?;
        let mut partition_dirs = VecDeque::new();
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            let subdir = path.join(&entry.name);
            match classify(&entry.name) {
                SubdirKind::Partition(partition) => partition_dirs.push_back((partition, subdir)),
                SubdirKind::Deleted => {
                    let removal = PendingRemoval { path: subdir, delay: Delay::new(now_ms, 0) };
                    self.removals.lock().push(removal);
                }
                SubdirKind::StrayOrFuture | SubdirKind::Ignored => {}
                SubdirKind::Unknown => {
                    tracing::warn!(path = %subdir.display(), "Ignoring a directory that is not a partition directory");
                    report.unknown_dirs.push(subdir);
                }
            }
        }
        let recovery_points = self.read_checkpoint(RECOVERY_POINT_CHECKPOINT)?;
        let log_starts = self.read_checkpoint(LOG_START_CHECKPOINT)?;
        let clean_points = self.read_checkpoint(CLEANER_CHECKPOINT)?;
        let high_watermarks = self.read_checkpoint(REPLICATION_CHECKPOINT)?;
        let checkpoints = [
            (RECOVERY_POINT_CHECKPOINT, &recovery_points),
            (REPLICATION_CHECKPOINT, &high_watermarks),
        ];
        let lost = self.lost_logs(dir_index, &entries, &checkpoints);
        if is_clean {
            clean_shutdown::remove(self.fs(), path)
                .inspect_err(|error| fail(error, "cannot remove the clean shutdown marker of"))
                .ok()?;
        } else {
            tracing::info!(dir = %path.display(), "Recovering logs after an unclean shutdown");
            report.recovered_dirs.push(path.to_owned());
        }
        Some(DirLoader {
            dir_index,
            dir: self,
            lost,
            is_clean,
            sync_later: !is_clean && self.should_sync_filesystem(partition_dirs.len()),
            recovery_points,
            log_start_offsets: log_starts,
            cleaner_offsets: clean_points,
            high_watermarks,
            total: partition_dirs.len(),
            partition_dirs: Mutex::new(partition_dirs),
            done: AtomicUsize::new(0),
            stopped: AtomicBool::new(false),
            has_lost_writes: AtomicBool::new(false),
        })
    }

    /// Returns the missing partition directories, once for each checkpoint, because these may name different topic IDs.
    fn lost_logs(
        &self,
        dir: usize,
        entries: &[DirEntry],
        checkpoints: &[(&'static str, &Offsets)],
    ) -> Vec<(TopicPartition, LostLog)> {
        let mut lost = Vec::new();
        for &(name, offsets) in checkpoints {
            let ends = offsets::without_ids(offsets);
            for partition in missing_partition_dirs(entries, &[(name, &ends)]).into_keys() {
                let path = self.log_dir().path().join(partition.dir_name());
                let checkpointed = offsets.get(&partition).map(|entry| (name, *entry));
                lost.push((partition, LostLog { dir, path, checkpointed }));
            }
        }
        lost
    }

    /// Loads and caches a checkpoint. Returns `None` if the directory has failed.
    fn read_checkpoint(&self, name: &'static str) -> Option<Offsets> {
        let fail = |error: &io::Error| {
            self.log_dir().take_offline(&format!("cannot read {name}: {error}"))
        };
        let offsets =
            offsets::load(self.fs(), self.log_dir().path(), name).inspect_err(fail).ok()?;
        self.cache_checkpoint(name, &offsets);
        Some(offsets)
    }
}

/// Opens the logs of all log directories, each with its own threads.
pub(super) fn open_logs(
    loaders: &[DirLoader<'_>],
    config: &LogManagerConfig,
    now_ms: i64,
    progress: &(dyn Fn(RecoveryProgress<'_>) + Sync),
    opened: &OpenedLogs,
) {
    let log_config = &Arc::new(config.default_log_config.clone());
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for dir in loaders {
            let workers = config.recovery_threads_per_data_dir.clamp(1, dir.total.max(1));
            threads.push(scope.spawn(move || {
                let run = |()| dir.run(log_config, now_ms, progress, opened);
                if for_each(vec![(); workers], workers, run).len() < workers {
                    dir.fail("a thread panicked while opening its logs");
                }
                if dir.sync_later && dir.dir.is_online() && !dir.dir.sync_filesystem() {
                    dir.fail("the recovered logs could not be fsynced");
                }
            }));
        }
        // Dropping a handle would race with the thread's exit; see `spawn_detached`.
        for thread in threads {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
}

impl DirLoader<'_> {
    fn run(
        &self,
        config: &Arc<LogConfig>,
        now_ms: i64,
        progress: &(dyn Fn(RecoveryProgress<'_>) + Sync),
        opened: &OpenedLogs,
    ) {
        while !self.stopped.load(Ordering::Relaxed) {
            // A separate statement, so that the lock is released before the log is opened.
            let Some((partition, path)) = self.partition_dirs.lock().pop_front() else {
                return;
            };
            let opening = isolated(|| self.open_log(&partition, &path, config, now_ms));
            let result = opening.unwrap_or_else(|reason| {
                let reason = format!("a thread panicked while opening it: {reason}");
                Err(FailedLog { path: path.clone(), reason, topic_id: None, is_damaged: false })
            });
            let result = result.transpose();
            if let Some(result) = result {
                opened.lock().push((partition.clone(), result));
            }
            let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
            progress(RecoveryProgress {
                dir: self.dir.log_dir().path(),
                partition: &partition,
                done,
                total: self.total,
                recovering: !self.is_clean,
            });
        }
    }

    fn open_log(
        &self,
        partition: &TopicPartition,
        path: &Path,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Option<LogEntry>, FailedLog> {
        let failed = |topic_id, reason| FailedLog {
            path: path.to_owned(),
            reason,
            topic_id,
            is_damaged: false,
        };
        let stored_id = self.recover_topic_id(partition, path).map_err(|error| {
            let reason =
                format!("cannot use the partition.metadata in {}: {error}", path.display());
            self.fail(&reason);
            failed(None, reason)
        })?;
        let topic_id = match stored_id {
            StoredTopicId::Present(topic_id) => Some(topic_id),
            // A recovery point proves that the file was once fsynced, so it is missing for another reason.
            StoredTopicId::Missing if self.may_be_unsynced(partition, None) => {
                self.has_lost_writes.store(true, Ordering::Relaxed);
                let renamed = self.dir.mark_stray_without_id(partition, path, now_ms);
                return renamed.map(|()| None).map_err(|error| failed(None, error.to_string()));
            }
            StoredTopicId::Missing | StoredTopicId::Corrupt => None,
        };
        let offset = |offsets| self.checkpointed(offsets, partition, topic_id);
        let recovery_point = offset(&self.recovery_points).unwrap_or_default();
        let open = OpenLogParams {
            topic_partition: partition.clone(),
            path: path.to_owned(),
            config: config.clone(),
            log_start_offset: offset(&self.log_start_offsets).unwrap_or_default(),
            recovery_point,
            durable_end: self.durable_end(partition, topic_id).max(recovery_point),
            first_dirty_offset: offset(&self.cleaner_offsets),
            high_watermark: offset(&self.high_watermarks).unwrap_or_default(),
            clean_shutdown: self.is_clean,
            sync_later: self.sync_later,
            now_ms,
        };
        match Log::open(self.dir.context.clone(), &open) {
            Ok((log, recovery)) => {
                if let Some(topic_id) = topic_id {
                    log.set_topic_id(topic_id);
                }
                match open.first_dirty_offset {
                    Some(clean_point) if clean_point <= log.log_end_offset() => {
                        log.set_first_dirty_offset(clean_point);
                    }
                    // Records appended below the checkpointed offset would be mistaken for compacted ones.
                    Some(clean_point) => tracing::warn!(
                        %partition, first_dirty_offset = clean_point.0, log_end_offset = log.log_end_offset().0,
                        "The log ends before its first dirty offset, so compaction restarts from \
                         the log start offset"
                    ),
                    None => {}
                }
                self.note_recovery(&log, &open, recovery);
                Ok(Some(LogEntry { log, topic_id, dir: self.dir_index, is_claimed: false }))
            }
            Err(error) => {
                if is_io(&error) {
                    self.fail(&error.to_string());
                }
                Err(FailedLog {
                    is_damaged: error.is_damage(),
                    ..failed(topic_id, error.to_string())
                })
            }
        }
    }

    /// Returns the offset of a log in a checkpoint, unless it belongs to another topic. That case is logged, and counts
    /// as lost writes.
    fn checkpointed(
        &self,
        offsets: &Offsets,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
    ) -> Option<Offset> {
        let offset = offsets.get(partition)?.offset_for(topic_id);
        if offset.is_none() {
            tracing::warn!(%partition, "Ignoring a checkpointed offset of another topic with the same name");
            // The partition directory may be the older of the two.
            self.has_lost_writes.store(true, Ordering::Relaxed);
        }
        offset
    }

    /// Returns whether neither a clean shutdown nor a recovery point shows that the log was once fsynced.
    fn may_be_unsynced(&self, partition: &TopicPartition, topic_id: Option<Uuid>) -> bool {
        let recovery_point =
            self.recovery_points.get(partition).and_then(|it| it.offset_for(topic_id));
        !self.is_clean && recovery_point.unwrap_or_default() == Offset::ZERO
    }

    fn note_recovery(&self, log: &Log, open: &OpenLogParams, recovery: LogRecovery) {
        if recovery.segments_scanned > 0 {
            tracing::debug!(partition = %open.topic_partition, ?recovery, "Recovered a log");
        }
        if recovery.bytes_truncated > 0 || log.log_end_offset() < open.high_watermark {
            self.has_lost_writes.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the partition's durable end offset according to the journal.
    fn durable_end(&self, partition: &TopicPartition, topic_id: Option<Uuid>) -> Offset {
        let key =
            topic_id.map(|topic_id| PartitionKey { topic_id, partition: partition.partition });
        key.and_then(|key| self.dir.durable_ends.get(&key)).copied().unwrap_or_default()
    }

    /// Takes the log directory offline and skips its remaining logs.
    fn fail(&self, reason: &str) {
        self.stopped.store(true, Ordering::Relaxed);
        self.dir.log_dir().take_offline(reason);
    }

    /// Reads the topic ID from `partition.metadata`, and writes it again unless it is known to be durable.
    fn recover_topic_id(
        &self,
        partition: &TopicPartition,
        path: &Path,
    ) -> io::Result<StoredTopicId> {
        match partition_metadata::read(self.dir.fs(), path) {
            Ok(Some(topic_id)) => {
                if self.may_be_unsynced(partition, Some(topic_id)) {
                    partition_metadata::rewrite(self.dir.fs(), path, topic_id)?;
                }
                Ok(StoredTopicId::Present(topic_id))
            }
            Ok(None) | Err(PartitionMetadataError::Blank) => Ok(StoredTopicId::Missing),
            Err(PartitionMetadataError::Io(error))
                if error.kind() != io::ErrorKind::InvalidData =>
            {
                Err(error)
            }
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "Ignoring a corrupt partition.metadata");
                Ok(StoredTopicId::Corrupt)
            }
        }
    }
}

/// The result of reading `partition.metadata`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StoredTopicId {
    Present(Uuid),
    /// The file was never written, or was lost in a power failure.
    Missing,
    /// The file is corrupt, so the topic ID comes from the cluster metadata.
    Corrupt,
}

/// Returns whether the error is a disk failure, as opposed to corrupt data.
fn is_io(error: &OpenLogError) -> bool {
    matches!(error, OpenLogError::Io { .. } | OpenLogError::Segment(SegmentError::Io { .. }))
}
