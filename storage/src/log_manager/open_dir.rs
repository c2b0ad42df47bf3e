//! Loads one log directory: lists its partitions, reads its checkpoints and opens its logs on several threads.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use protocol_codec::{Offset, Uuid};
use storage_types::LogConfig;

use super::dir_names::{SubdirKind, classify};
use super::lost::LostLog;
use super::report::{FailedLog, RecoveryProgress, RecoveryReport};
use super::{LogEntry, LogManagerConfig, ManagedDir};
use crate::TopicPartition;
use crate::data_dirs::log_dir::lacks_only_space;
use crate::files::checkpoint::offsets::{self, OFFSET_CHECKPOINTS, RECOVERY_POINT_CHECKPOINT};
use crate::files::clean_shutdown;
use crate::files::damaged::JOURNAL_LOST_FILE;
use crate::files::is_out_of_descriptors;
use crate::files::partition_metadata::{self, PartitionMetadataError};
use crate::isolate::isolated;
use crate::journal::pending::ReplayView;
use crate::recovery::OpenLogError;
use crate::segment::SegmentError;
use crate::threads::for_each;

/// The state of loading one log directory.
pub(super) struct DirLoader<'a> {
    dir: &'a ManagedDir,
    pub(super) lost: Vec<(TopicPartition, LostLog)>,
    /// Recovered logs are synced together once all are open.
    sync_later: bool,
    /// The files after the journal's replay, if that waits for space.
    replayed: Option<ReplayView>,
    /// An earlier attempt has lacked space, and may have changed the files.
    is_retry: bool,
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
        now_ms: i64,
        report: &mut RecoveryReport,
    ) -> Option<DirLoader<'_>> {
        let path = self.path();
        let fail = |error: &io::Error, action: &str| {
            self.log_dir().fail_recovery(error, &format!("{action} {}: {error}", path.display()));
        };
        let replayed = self.awaits_replay().then(|| ReplayView::open(&self.context.fs, path));
        let replayed = replayed
            .transpose()
            .inspect_err(|e| self.log_dir().take_offline(&e.to_string()))
            .ok()?;
        let fs = replayed.as_ref().map_or(&self.context.fs, |view| &view.fs);
        let entries = fs.list(path).inspect_err(|e| fail(e, "cannot list")).ok()?;
        let mut partitions = Vec::new();
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            let subdir = path.join(&entry.name);
            match classify(&entry.name) {
                SubdirKind::Partition(partition) => partitions.push(partition),
                SubdirKind::Deleted => self.schedule_removal(subdir, now_ms, 0),
                SubdirKind::StrayOrFuture | SubdirKind::Ignored => {}
                SubdirKind::Unknown => report.unknown_dirs.push(subdir),
            }
        }
        for name in OFFSET_CHECKPOINTS {
            let offsets = offsets::load(self.fs(), path, name)
                .inspect_err(|error| fail(error, &format!("cannot load {name} in")))
                .ok()?;
            self.log_dir().checkpoints().lock().insert(name, offsets);
        }
        let lost = self
            .lost_logs(&entries)
            .inspect_err(|e| fail(e, "cannot read a renamed log in"))
            .ok()?;
        // Loading has removed a copy that is corrupt.
        let has_list = self.fs().exists(&offsets::copy_path(path, RECOVERY_POINT_CHECKPOINT));
        report.may_hide_lost_logs |= !(self.is_clean && has_list.unwrap_or(false));
        if self.is_clean {
            clean_shutdown::remove(self.fs(), path)
                .inspect_err(|error| fail(error, "cannot remove the clean shutdown marker of"))
                .ok()?;
        } else {
            tracing::info!(dir = %path.display(), "Recovering logs after an unclean shutdown");
            report.recovered_dirs.push(path.to_owned());
        }
        let sync_later = !self.is_clean && self.should_sync_filesystem(partitions.len());
        Some(DirLoader { lost, sync_later, replayed, partitions, ..DirLoader::new(self) })
    }

    /// Opens a log whose recovery has waited for space. Returns `None` if it has become a stray.
    pub(super) fn load_postponed(
        &self,
        partition: &TopicPartition,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Option<LogEntry>, FailedLog> {
        assert!(!self.awaits_replay(), "the journal is replayed before any log is opened");
        DirLoader { is_retry: true, ..DirLoader::new(self) }.open_log(partition, config, now_ms)
    }

    /// Describes a log in this directory that is unavailable, but not damaged, and whose topic ID is unknown.
    pub(super) fn failed_log(&self, partition: &TopicPartition, reason: String) -> FailedLog {
        let path = self.path_of(partition);
        let dir = self.index;
        FailedLog { path, reason, topic_id: None, is_damaged: false, awaits_recovery: false, dir }
    }
}

impl<'a> DirLoader<'a> {
    fn new(dir: &'a ManagedDir) -> Self {
        Self {
            dir,
            lost: Vec::new(),
            sync_later: false,
            replayed: None,
            is_retry: false,
            partitions: Vec::new(),
            done: AtomicUsize::new(0),
            has_lost_writes: AtomicBool::new(false),
        }
    }

    /// Opens the logs of the directory. If it goes offline, the remaining ones are skipped.
    pub(super) fn run(
        &self,
        config: &LogManagerConfig,
        now_ms: i64,
        progress: &(dyn Fn(RecoveryProgress<'_>) + Sync),
    ) -> Vec<OpenedLog> {
        let log_config = Arc::new(config.default_log_config.clone());
        let dir = self.dir.path();
        let total = self.partitions.len();
        let open = |partition: &TopicPartition| {
            let opening = isolated(|| self.open_log(partition, &log_config, now_ms));
            let result = opening.unwrap_or_else(|panic| {
                let reason = format!("a thread panicked while opening it: {panic}");
                Err(self.dir.failed_log(partition, reason))
            });
            let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
            progress(RecoveryProgress {
                dir,
                partition,
                done,
                total,
                recovering: !self.dir.is_clean,
            });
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
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Option<LogEntry>, FailedLog> {
        let failed = |reason| self.dir.failed_log(partition, reason);
        let path = &self.dir.path_of(partition);
        if let Some(replayed) = &self.replayed {
            let topic_id = partition_metadata::read(&*replayed.fs, path).ok().flatten();
            let failed = failed("the journal is replayed once the disk has space".to_owned());
            return Err(FailedLog { topic_id, is_damaged: true, awaits_recovery: true, ..failed });
        }
        let unusable = |error: io::Error| {
            let reason =
                format!("cannot use the partition.metadata in {}: {error}", path.display());
            self.postpone_or_fail(&error, failed(reason))
        };
        let topic_id = match partition_metadata::read(self.dir.fs(), path) {
            Ok(Some(topic_id)) => {
                if self.may_be_unsynced(partition, Some(topic_id)) {
                    partition_metadata::rewrite(self.dir.fs(), path, topic_id).map_err(
                        |error| FailedLog { topic_id: Some(topic_id), ..unusable(error) },
                    )?;
                }
                Some(topic_id)
            }
            Ok(None) | Err(PartitionMetadataError::Blank) => {
                // A recovery point proves that the file was once fsynced, so it is missing for another reason.
                // A lost journal may have had the topic ID and acknowledged records, so that log is damaged instead.
                if self.may_be_unsynced(partition, None)
                    && !self.dir.fs().exists(&path.join(JOURNAL_LOST_FILE)).map_err(unusable)?
                {
                    self.has_lost_writes.store(true, Ordering::Relaxed);
                    let renamed = self.dir.mark_stray_without_id(partition, path, now_ms);
                    return renamed.map(|()| None).map_err(|error| failed(error.to_string()));
                }
                None
            }
            Err(PartitionMetadataError::Io(error))
                if error.kind() != io::ErrorKind::InvalidData =>
            {
                return Err(unusable(error));
            }
            // The topic ID then comes from the cluster metadata.
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "Ignoring a corrupt partition.metadata");
                None
            }
        };
        self.recover(partition, topic_id, config, now_ms).map(Some).map_err(|error| {
            let is_damaged = error.is_damage();
            let failed = FailedLog { topic_id, is_damaged, ..failed(error.to_string()) };
            match io_error(&error) {
                Some(source) => self.postpone_or_fail(source, failed),
                None => failed,
            }
        })
    }

    /// Lets a log wait if `error` is temporary, and otherwise takes the directory offline.
    fn postpone_or_fail(&self, error: &io::Error, failed: FailedLog) -> FailedLog {
        let dir = self.dir.log_dir();
        if lacks_only_space(dir, error) {
            dir.set_full(true);
            self.dir.space_shortage.get_or_init(|| failed.reason.clone());
        } else if !self.is_retry || !is_out_of_descriptors(error) || dir.io().has_failed_fsync() {
            dir.fail_recovery(error, &failed.reason);
            return failed;
        }
        FailedLog { is_damaged: true, awaits_recovery: true, ..failed }
    }

    fn recover(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<LogEntry, OpenLogError> {
        let mut entries =
            OFFSET_CHECKPOINTS.iter().filter_map(|name| self.dir.checkpointed(name, partition));
        if entries.any(|entry| entry.offset_for(topic_id).is_none()) {
            tracing::warn!(%partition, "Ignoring a checkpointed offset of another topic with the same name");
            // The partition directory may be the older of the two.
            self.has_lost_writes.store(true, Ordering::Relaxed);
        }
        let mut open = self.dir.recovery_params(partition, topic_id, config, now_ms);
        open.durable_end = open.durable_end.max(open.recovery_point);
        open.clean_shutdown = self.dir.is_clean && !self.is_retry;
        open.sync_later = self.sync_later;
        let (log, recovery) = crate::recovery::open(self.dir.context.clone(), &open)?;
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
        Ok(LogEntry::unclaimed(log, topic_id, self.dir.index))
    }

    /// Returns whether neither a clean shutdown nor a recovery point shows that the log was once fsynced.
    fn may_be_unsynced(&self, partition: &TopicPartition, topic_id: Option<Uuid>) -> bool {
        let recovery_point = self
            .dir
            .checkpointed(RECOVERY_POINT_CHECKPOINT, partition)
            .and_then(|it| it.offset_for(topic_id));
        !self.dir.is_clean && recovery_point.unwrap_or_default() == Offset::ZERO
    }

    fn fail(&self, reason: &str) {
        self.dir.log_dir().take_offline(reason);
    }
}

/// Returns the cause of an error that is a disk failure, as opposed to corrupt data.
pub(super) fn io_error(error: &OpenLogError) -> Option<&io::Error> {
    match error {
        OpenLogError::Io { source, .. }
        | OpenLogError::Segment(SegmentError::Io { source, .. }) => Some(source),
        _ => None,
    }
}
