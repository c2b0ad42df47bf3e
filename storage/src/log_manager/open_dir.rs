//! Loads one log directory: lists its partitions, reads its checkpoints and opens its logs on several threads.

use std::panic::resume_unwind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{io, thread};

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
    self, OFFSET_CHECKPOINTS, RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT,
};
use crate::files::clean_shutdown;
use crate::files::partition_metadata::{self, PartitionMetadataError};
use crate::fs::DirEntry;
use crate::isolate::isolated;
use crate::recovery::OpenLogError;
use crate::segment::SegmentError;

/// The state of loading one log directory.
pub(super) struct DirLoader<'a> {
    dir_index: usize,
    dir: &'a ManagedDir,
    pub(super) lost: Vec<(TopicPartition, LostLog)>,
    is_clean: bool,
    /// Recovered logs are synced together once all are open.
    sync_later: bool,
    partitions: Vec<TopicPartition>,
    done: AtomicUsize,
    /// See [`RecoveryReport::has_lost_writes`].
    pub(super) has_lost_writes: AtomicBool,
}

pub(super) type OpenedLog = (TopicPartition, Result<LogEntry, FailedLog>);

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
        let mut partitions = Vec::new();
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            let subdir = path.join(&entry.name);
            match classify(&entry.name) {
                SubdirKind::Partition(partition) => partitions.push(partition),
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
        for name in OFFSET_CHECKPOINTS {
            let offsets = offsets::load(self.fs(), path, name)
                .inspect_err(|error| fail(error, &format!("cannot load {name} in")))
                .ok()?;
            self.log_dir().checkpoints().lock().insert(name, offsets);
        }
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
            lost: self.lost_logs(dir_index, &entries),
            is_clean,
            sync_later: !is_clean && self.should_sync_filesystem(partitions.len()),
            partitions,
            done: AtomicUsize::new(0),
            has_lost_writes: AtomicBool::new(false),
        })
    }

    /// Returns the missing partition directories, once for each checkpoint, because these may name different topic IDs.
    fn lost_logs(&self, dir: usize, entries: &[DirEntry]) -> Vec<(TopicPartition, LostLog)> {
        let checkpoints = self.log_dir().checkpoints().lock();
        let mut lost = Vec::new();
        for name in [RECOVERY_POINT_CHECKPOINT, REPLICATION_CHECKPOINT] {
            let Some(offsets) = checkpoints.get(name) else { continue };
            let ends = offsets::without_ids(offsets);
            for partition in missing_partition_dirs(entries, &[(name, &ends)]).into_keys() {
                let path = self.log_dir().path().join(partition.dir_name());
                let checkpointed = offsets.get(&partition).map(|entry| (name, *entry));
                lost.push((partition, LostLog { dir, path, checkpointed }));
            }
        }
        lost
    }
}

/// Opens the logs of all log directories, each with its own threads.
pub(super) fn open_logs(
    loaders: &[DirLoader<'_>],
    config: &LogManagerConfig,
    now_ms: i64,
    progress: &(dyn Fn(RecoveryProgress<'_>) + Sync),
) -> Vec<OpenedLog> {
    thread::scope(|scope| {
        let threads: Vec<_> = loaders
            .iter()
            .map(|it| scope.spawn(move || it.run(config, now_ms, progress)))
            .collect();
        let joined: Vec<_> = threads.into_iter().map(thread::ScopedJoinHandle::join).collect();
        joined
            .into_iter()
            .flat_map(|logs| logs.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

impl DirLoader<'_> {
    /// Opens the logs of the directory. If it goes offline, the remaining ones are skipped.
    fn run(
        &self,
        config: &LogManagerConfig,
        now_ms: i64,
        progress: &(dyn Fn(RecoveryProgress<'_>) + Sync),
    ) -> Vec<OpenedLog> {
        let log_config = Arc::new(config.default_log_config.clone());
        let dir = self.dir.log_dir().path();
        let total = self.partitions.len();
        let open = |partition: &TopicPartition| {
            let path = dir.join(partition.dir_name());
            let opening = isolated(|| self.open_log(partition, &path, &log_config, now_ms));
            let result = opening.unwrap_or_else(|reason| {
                let reason = format!("a thread panicked while opening it: {reason}");
                Err(FailedLog { path, reason, topic_id: None, is_damaged: false })
            });
            let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
            progress(RecoveryProgress { dir, partition, done, total, recovering: !self.is_clean });
            Some((partition.clone(), result.transpose()?))
        };
        let threads = config.recovery_threads_per_data_dir;
        let opened = for_each(self.partitions.iter().collect(), threads, |partition| {
            if self.dir.is_online() { open(partition) } else { None }
        });
        if opened.len() < total {
            self.fail("a thread panicked while opening its logs");
        }
        if self.sync_later && self.dir.is_online() && !self.dir.sync_filesystem() {
            self.fail("the recovered logs could not be fsynced");
        }
        opened.into_iter().flatten().collect()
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
        let mut entries =
            OFFSET_CHECKPOINTS.iter().filter_map(|name| self.dir.checkpointed(name, partition));
        if entries.any(|entry| entry.offset_for(topic_id).is_none()) {
            tracing::warn!(%partition, "Ignoring a checkpointed offset of another topic with the same name");
            // The partition directory may be the older of the two.
            self.has_lost_writes.store(true, Ordering::Relaxed);
        }
        let mut open = self.dir.recovery_params(partition, topic_id, config, now_ms);
        open.durable_end = open.durable_end.max(open.recovery_point);
        open.clean_shutdown = self.is_clean;
        open.sync_later = self.sync_later;
        let (log, recovery) =
            crate::recovery::open(self.dir.context.clone(), &open).map_err(|error| {
                if is_io(&error) {
                    self.fail(&error.to_string());
                }
                FailedLog { is_damaged: error.is_damage(), ..failed(topic_id, error.to_string()) }
            })?;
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
        if recovery.segments_scanned > 0 {
            tracing::debug!(%partition, ?recovery, "Recovered a log");
        }
        if recovery.bytes_truncated > 0 || log.log_end_offset() < open.high_watermark {
            self.has_lost_writes.store(true, Ordering::Relaxed);
        }
        Ok(Some(LogEntry { log, topic_id, dir: self.dir_index, is_claimed: false }))
    }

    /// Returns whether neither a clean shutdown nor a recovery point shows that the log was once fsynced.
    fn may_be_unsynced(&self, partition: &TopicPartition, topic_id: Option<Uuid>) -> bool {
        let recovery_point = self
            .dir
            .checkpointed(RECOVERY_POINT_CHECKPOINT, partition)
            .and_then(|it| it.offset_for(topic_id));
        !self.is_clean && recovery_point.unwrap_or_default() == Offset::ZERO
    }

    fn fail(&self, reason: &str) {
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
