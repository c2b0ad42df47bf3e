//! Reopens the logs that are too damaged to open, and sets a corrupt journal aside.
//! See docs/internals/storage.md#repair.
//!
//! The log manager does not know whether another replica has the records, so the caller decides what may be lost.

use std::io;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use protocol_codec::{Offset, Uuid};
use storage_types::LogConfig;

use super::dir_names::{STRAY_SUFFIX, SubdirKind, classify};
use super::open_dir::io_error;
use super::{FailedLog, LogEntry, LogManager, ManagedDir};
use crate::TopicPartition;
use crate::clock_reading::ClockReading;
use crate::data_dirs::log_dir::{LogDir, is_transient};
use crate::files::checkpoint::offsets::REPLICATION_CHECKPOINT;
use crate::files::damaged::{self, JOURNAL_LOST_FILE};
use crate::files::partition_metadata::{self, PARTITION_METADATA_FILE};
use crate::fs::watch::{Latency, run_blocking};
use crate::fs::{Fs, OpenMode};
use crate::journal::JOURNAL_FILE;
use crate::recovery::holes::Hole;
use crate::recovery::{OpenLogError, OpenLogParams, salvage};
use crate::segment_change::ChangeError;

/// The records that reopening a damaged log may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedLoss {
    /// None. Only a log that has been patched, or whose missing segments can be repaired in place, is opened.
    Nothing,
    /// The end of the last segment, if the log directory was copied while its node ran. The checkpoints of such a backup can
    /// be newer than its segments.
    UncopiedEnd,
    /// All records from the first damaged batch on. Except in an unclean election, another replica must have them, and
    /// this one must not be electable.
    Tail,
}

/// A request to reopen a damaged log.
#[derive(Clone, Debug)]
pub struct Reopening {
    pub partition: TopicPartition,
    pub topic_id: Uuid,
    pub config: Arc<LogConfig>,
    pub allowed_loss: AllowedLoss,
    /// Whether no other replica will supply the lost records, because there is none or this one was elected uncleanly.
    pub is_last_copy: bool,
    /// Whether [`LogManager::patch_hole`] has changed the log since it failed to open.
    pub is_patched: bool,
    pub now_ms: i64,
}

impl LogManager {
    /// Returns the partitions that need [`crate::repair::inspect`] or have damaged files. The next such partition
    /// wakes `waker`.
    pub fn take_suspects(&self, waker: &Waker) -> Vec<TopicPartition> {
        self.log_dirs().flat_map(|dir| dir.take_suspects(waker)).collect()
    }

    /// Returns whether the log of `partition` has failed to open because it is damaged or missing.
    pub fn is_damaged(&self, partition: &TopicPartition) -> bool {
        self.dir_of_damaged(partition).is_some()
    }

    /// Returns whether a damaged log is on a full or hung disk, so that [`LogManager::reopen_damaged`] has to wait.
    pub fn postpones_reopening(&self, partition: &TopicPartition) -> bool {
        let dir = self.dir_of_damaged(partition);
        dir.is_some_and(|dir| dir.log_dir().rejects_appends() || dir.awaits_replay())
    }

    /// Returns the checkpointed high watermark of a log for which [`LogManager::is_damaged`] is true. It is `None` for
    /// other logs, and while a checkpoint is being written.
    pub fn damaged_high_watermark(&self, partition: &TopicPartition) -> Option<Offset> {
        let dir = self.dir_of_damaged(partition)?;
        let topic_id = self.logs.read().failed.get(partition)?.topic_id;
        // A checkpoint write holds the lock, and the disk may hang.
        let checkpoints = dir.log_dir().checkpoints().try_lock()?;
        let entry = checkpoints.get(REPLICATION_CHECKPOINT).and_then(|it| it.get(partition));
        Some(entry.and_then(|entry| entry.offset_for(topic_id)).unwrap_or_default())
    }

    /// Returns the log directory of a damaged log, if it is online.
    fn dir_of_damaged(&self, partition: &TopicPartition) -> Option<&ManagedDir> {
        let index = self.logs.read().failed.get(partition).filter(|it| it.is_damaged)?.dir;
        Some(&self.dirs[index]).filter(|dir| dir.is_online())
    }

    /// Closes an unused log whose `partition.metadata` has a damaged topic ID, and keeps it as a damaged log.
    pub fn reject_topic_id(&self, partition: &TopicPartition, expected: Uuid) {
        let mut logs = self.logs.write();
        let Some(entry) = logs.remove(partition) else { return };
        let reason = format!(
            "its {PARTITION_METADATA_FILE} is corrupt, expected the topic ID {expected}: stop the \
             broker and correct the file"
        );
        let failed = self.dirs[entry.dir].failed_log(partition, reason);
        logs.failed.insert(partition.clone(), FailedLog { is_damaged: true, ..failed });
        drop(logs);
        entry.log.mark_deleted();
    }

    /// Returns the first hole of a log for which [`LogManager::is_damaged`] is true, or `None` if no intact batch follows
    /// its damage. This reads the last segments completely.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the log directory is hung.
    pub fn find_hole(&self, request: &Reopening) -> Result<Option<Hole>, ChangeError> {
        let Some(dir) = self.dir_of_damaged(&request.partition) else { return Ok(None) };
        // The journal may have the missing bytes.
        if self.awaits_recovery(&request.partition) {
            return Ok(None);
        }
        if dir.log_dir().is_hung() {
            return Err(ChangeError::DiskUnavailable);
        }
        let found =
            run_blocking(Latency::Long, || Hole::find(dir.fs(), &dir.reopen_params(request)));
        found.map_err(|source| repair_failed(&request.partition, source))
    }

    /// Fills `hole` with the `records` that another replica has from [`Hole::offset`] on, and returns whether they were
    /// usable. The overwritten bytes are kept in a file. A part of the hole may remain.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the log directory is hung.
    pub fn patch_hole(
        self: &Arc<Self>,
        request: Reopening,
        hole: Hole,
        records: Bytes,
    ) -> Result<bool, ChangeError> {
        let Some(dir) = self.dir_of_damaged(&request.partition) else { return Ok(false) };
        let manager = Arc::clone(self);
        let job = move || {
            let dir = manager.dir_of_damaged(&request.partition).filter(|_| !manager.is_closed());
            let Some(dir) = dir else { return Ok(false) };
            let patched = hole.patch(dir.fs(), &dir.reopen_params(&request), &records);
            patched.map_err(|error| {
                dir.log_dir().handle_write_error(&error, "repair of a log");
                repair_failed(&request.partition, error)
            })
        };
        dir.log_dir().io().run_job(job).ok_or(ChangeError::DiskUnavailable)?
    }

    /// Tries to open a damaged log, and returns whether [`LogManager::get_or_create`] can now succeed. A missing
    /// partition directory becomes a new log. Errors are logged.
    pub fn reopen_damaged(self: &Arc<Self>, request: Reopening) -> bool {
        let dir = self.dir_of_damaged(&request.partition);
        let Some(dir) = dir.map(ManagedDir::log_dir).filter(|dir| !dir.rejects_appends()) else {
            return false;
        };
        let manager = Arc::clone(self);
        let job = move || {
            manager.reopen_now(&request).unwrap_or_else(|error| {
                tracing::error!(partition = %request.partition, %error, "Cannot reopen a damaged log");
                false
            })
        };
        dir.io().run_job(job) == Some(true)
    }

    fn reopen_now(&self, request: &Reopening) -> Result<bool, OpenLogError> {
        let Reopening { partition, topic_id, allowed_loss, .. } = request;
        let dir = self.dir_of_damaged(partition).filter(|_| !self.is_closed());
        let Some(dir) = dir.filter(|dir| !dir.awaits_replay()) else { return Ok(false) };
        if self.awaits_recovery(partition) {
            let is_open = self.recover_postponed(dir, request);
            if is_open || self.awaits_recovery(partition) || !self.is_damaged(partition) {
                return Ok(is_open);
            }
        }
        let path = dir.path_of(partition);
        let failed = |source| OpenLogError::Io { path: path.clone(), source };
        let moved_id = dir.complete_postponed_move(partition).map_err(|it| failed(it.source))?;
        if !dir.is_online() {
            return Ok(false);
        }
        if !dir.fs().exists(&path).map_err(failed)? {
            let may_recreate = *allowed_loss == AllowedLoss::Tail;
            return Ok(may_recreate && self.logs.write().failed.remove(partition).is_some());
        }
        let open = dir.reopen_params(request);
        let recover = || crate::recovery::open(Arc::clone(&dir.context), &open).map(|(log, _)| log);
        let opened = match allowed_loss {
            _ if moved_id == Some(*topic_id) => recover(),
            AllowedLoss::Tail => {
                partition_metadata::adopt(dir.fs(), &path, *topic_id).map_err(failed)?;
                salvage::open_truncated(&dir.context, &open, request.is_last_copy)
            }
            AllowedLoss::UncopiedEnd if dir.is_live_copy => {
                salvage::open_copied(&dir.context, &open, request.is_last_copy)
            }
            AllowedLoss::Nothing
                if salvage::replace_lost_segments(dir.fs(), &path)? || request.is_patched =>
            {
                recover()
            }
            AllowedLoss::UncopiedEnd | AllowedLoss::Nothing => return Ok(false),
        };
        // A failed fsync must not be retried.
        if let Some(error) = opened.as_ref().err().and_then(io_error) {
            dir.log_dir().handle_write_error(error, "recovery of a damaged log");
        }
        if let Err(error) = &opened
            && moved_id.is_some()
            && (!io_error(error).is_some_and(is_transient) || dir.log_dir().io().has_failed_fsync())
            && let Some(entry) = self.logs.write().failed.get_mut(partition)
        {
            // From now on, it is an ordinary damaged log.
            entry.path.clone_from(&path);
        }
        let log = opened?;
        log.set_topic_id(*topic_id);
        if let Some(offset) = open.first_dirty_offset {
            log.set_first_dirty_offset(offset.min(log.log_end_offset()));
        }
        let mut logs = self.logs.write();
        // The topic may have been deleted during a hang.
        if logs.failed.remove(partition).is_none() {
            drop(logs);
            log.mark_deleted();
            return Ok(false);
        }
        log.set_changed(false);
        logs.insert(LogEntry::unclaimed(log, Some(*topic_id), dir.index));
        drop(logs);
        // With the old offsets, the next startup would report the truncation as new damage.
        if !dir.purge_earlier_log(partition, *topic_id) {
            tracing::warn!(%partition, "Cannot remove the old offsets of a damaged log");
        }
        Ok(true)
    }

    /// Deletes the journals and the stray logs that were set aside at least `retention_ms` ago, unless a log in the same
    /// log directory is still damaged. A stray log stays if it may be the only copy, because its topic ID is unknown.
    pub fn expire_set_aside(
        &self,
        now: ClockReading,
        retention_ms: i64,
        is_known_topic: impl Fn(Uuid) -> bool + Clone + Send + 'static,
    ) {
        for dir in self.dirs.iter().filter(|dir| dir.is_online()) {
            if self.logs.read().failed.values().any(|it| it.is_damaged && it.dir == dir.index) {
                continue;
            }
            let context = Arc::clone(&dir.context);
            let is_known_topic = is_known_topic.clone();
            let expired = dir.log_dir().io().run_job(move || {
                let fs = &*context.fs;
                let path = context.dir.path();
                let is_expendable = |name: &str| {
                    let topic_id = partition_metadata::read(fs, &path.join(name));
                    topic_id.is_ok_and(|id| id.is_none_or(&is_known_topic))
                };
                let select = |name: &str| {
                    let is_stray =
                        name.ends_with(STRAY_SUFFIX) && classify(name) == SubdirKind::StrayOrFuture;
                    damaged::is_damaged(name) && name.starts_with(JOURNAL_FILE)
                        || is_stray && is_expendable(name)
                };
                damaged::expire(fs, path, &select, now, retention_ms)
            });
            if let Some(Err(error)) = expired {
                tracing::warn!(dir = %dir.path().display(), %error, "Cannot delete data that was set aside");
            }
        }
    }
}

impl ManagedDir {
    fn reopen_params(&self, request: &Reopening) -> OpenLogParams {
        let Reopening { partition, topic_id, config, now_ms, .. } = request;
        self.recovery_params(partition, Some(*topic_id), config, *now_ms)
    }
}

fn repair_failed(partition: &TopicPartition, source: io::Error) -> ChangeError {
    ChangeError::Io { action: "repair", log: partition.to_string(), source }
}

/// Sets a corrupt journal aside. If `was_needed` is set, any log of the directory may lack records that only
/// the journal had, so each is first marked as damaged.
pub(super) fn set_journal_aside(fs: &dyn Fs, dir: &LogDir, was_needed: bool) -> io::Result<()> {
    for entry in fs.list(dir.path())?.iter().filter(|entry| entry.is_dir && was_needed) {
        if let SubdirKind::Partition(_) = classify(&entry.name) {
            let partition_dir = dir.path().join(&entry.name);
            fs.open(&partition_dir.join(JOURNAL_LOST_FILE), OpenMode::Create)?.sync_data()?;
            fs.sync_dir(&partition_dir)?;
        }
    }
    damaged::set_aside(fs, &dir.path().join(JOURNAL_FILE))?;
    fs.sync_dir(dir.path())
}
