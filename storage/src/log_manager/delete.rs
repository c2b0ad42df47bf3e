//! Deletes partition logs and renames stray logs.
//!
//! A deleted partition's directory is renamed immediately to free its name. It is removed after `file.delete.delay.ms`,
//! because fetches may still be reading its files, or immediately if the disk is full. Removals that a shutdown
//! interrupts resume at the next startup. A rename that finds no space is repeated by the tick, as a part of the purge.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol_codec::Uuid;
use thiserror::Error;

use super::dir_names::{deleted_name, is_future, stray_name};
use super::{LogManager, LogTable, ManagedDir, copy_location};
use crate::TopicPartition;
use crate::data_dirs::purge::PostponedRename;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::delay::Delay;
use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::files::partition_metadata::PARTITION_METADATA_FILE;
use crate::fs::is_out_of_space;
use crate::journal::{CommitError, PartitionKey};
use crate::log::Log;
use crate::random_id::random_uuid;

/// A renamed partition directory that is scheduled for removal.
#[derive(Debug)]
pub(super) struct PendingRemoval {
    path: PathBuf,
    delay: Delay,
}

/// A log on disk whose partition is not in the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StrayLog {
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    pub path: PathBuf,
}

/// A partition directory could not be renamed. The log is closed regardless.
#[derive(Debug, Error)]
#[error("Cannot rename {}: {source}", path.display())]
pub struct DeleteLogError {
    pub path: PathBuf,
    pub source: io::Error,
}

/// The treatment of a log's files after its name is freed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Disposal {
    /// They are removed `file.delete.delay.ms` after `now_ms`.
    Delete { now_ms: i64 },
    /// They are kept in a directory with the suffix `-stray`.
    Stray,
}

/// Whether each log directory has renames whose fsync is left to [`LogManager::delete_topic`].
type DueSyncs = Arc<[AtomicBool]>;

impl LogManager {
    /// Like [`Self::delete`] for the logs of a topic that no longer exists, which share their fsyncs. Errors are logged.
    pub fn delete_topic(self: &Arc<Self>, partitions: &[TopicPartition], now_ms: i64) {
        let mut by_dir: BTreeMap<usize, Vec<(PartitionKey, Arc<str>)>> = BTreeMap::new();
        for partition in partitions {
            for location in self.locate(partition) {
                let key = location.log.as_ref().and_then(|log| Some(log.journal()?.1));
                let keys = by_dir.entry(location.dir).or_default();
                keys.extend(key.map(|key| (key, Arc::clone(&partition.topic))));
            }
        }
        let indexes: Vec<usize> = by_dir.keys().copied().collect();
        for (index, keys) in by_dir {
            let manager = Arc::clone(self);
            let abandon = move || manager.dirs[index].abandon_creations(&keys);
            self.dirs[index].log_dir().io().run_job(abandon);
        }
        let due: DueSyncs = self.dirs.iter().map(|_| AtomicBool::new(false)).collect();
        for partition in partitions {
            let _logged = self.delete_log(partition, now_ms, Some(&due));
        }
        for index in indexes {
            let manager = Arc::clone(self);
            let due = Arc::clone(&due);
            self.dirs[index].log_dir().io().run_job(move || {
                if due[index].load(Ordering::SeqCst) && manager.dirs[index].is_online() {
                    manager.dirs[index].sync_entries();
                }
            });
        }
    }

    /// Deletes the log of `partition`, even if it failed to open, and returns whether it existed. The files are removed
    /// `file.delete.delay.ms` after `now_ms`. The partition's name is free when this returns. A hung or full log directory
    /// renames the partition directory before it accepts appends to a new log with that name.
    ///
    /// # Errors
    /// Fails if the partition directory cannot be renamed. The error is also logged, because it may occur after a hang.
    pub fn delete(
        self: &Arc<Self>,
        partition: &TopicPartition,
        now_ms: i64,
    ) -> Result<bool, DeleteLogError> {
        self.delete_log(partition, now_ms, None)
    }

    fn delete_log(
        self: &Arc<Self>,
        partition: &TopicPartition,
        now_ms: i64,
        due: Option<&DueSyncs>,
    ) -> Result<bool, DeleteLogError> {
        let locations = self.locate(partition);
        if locations.is_empty() {
            self.logs.write().discard_orphans(partition);
            return Ok(false);
        }
        // Every copy is disposed of, even if one fails.
        let dispose =
            |location| self.dispose(partition, location, Disposal::Delete { now_ms }, due.cloned());
        locations.into_iter().map(dispose).fold(Ok(None), Result::and).map(|_| true)
    }

    /// Frees the name of a log, and renames its directory in a job. Returns the new path, unless the rename is
    /// postponed or the partition directory does not exist.
    fn dispose(
        self: &Arc<Self>,
        partition: &TopicPartition,
        location: LogLocation,
        disposal: Disposal,
        due: Option<DueSyncs>,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        // During a switch to another log directory, either disk can block the log.
        let hung = location.log.as_ref().filter(|log| log.is_hung()).map(|log| log.job_dir());
        let is_hung = |dir: &ManagedDir| hung.is_some_and(|hung| Arc::ptr_eq(hung, dir.log_dir()));
        let index = self.dirs.iter().position(is_hung).unwrap_or(location.dir);
        let manager = Arc::clone(self);
        let name = partition.clone();
        let job = move || {
            manager.dispose_now(&name, &location, disposal, due.as_deref()).inspect_err(|error| {
                tracing::error!(partition = %name, %error, "Cannot rename the directory of a log that is no longer needed");
            })
        };
        self.dirs[index].log_dir().io().run_job(job).unwrap_or_else(|| {
            let mut logs = self.logs.write();
            if logs.unregister(partition) {
                logs.deleting.insert(partition.clone(), index);
            }
            Ok(None)
        })
    }

    /// Renames the partition directory without holding the map lock, which all log directories share.
    fn dispose_now(
        &self,
        partition: &TopicPartition,
        location: &LogLocation,
        disposal: Disposal,
        due: Option<&[AtomicBool]>,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        let mut is_unsynced = !location.has_topic_id;
        let mut delay_ms = self.shared.config.default_log_config.file_delete_delay_ms;
        let mut dir = &self.dirs[location.dir];
        let mut path = location.path.as_path();
        if let Some(log) = &location.log {
            log.mark_deleted();
            // The log may have moved to another log directory since it was located.
            dir = self.dir_of(log).unwrap_or(dir);
            path = log.path();
            is_unsynced |= log.snapshot().has_unsynced_dir;
            delay_ms = log.config().file_delete_delay_ms;
        }
        // A postponed move may have renamed the copy without opening it yet.
        let moved_path = dir.path_of(partition);
        if is_future(path) && dir.fs().exists(path).is_ok_and(|exists| !exists) {
            path = &moved_path;
        }
        let renamed = dir.rename_or_postpone(partition, path, disposal);
        let mut logs = self.logs.write();
        logs.deleting.remove(partition);
        // After a hang, the name may belong to a new log already.
        let current = logs.by_partition.get(partition).map(|entry| Arc::as_ptr(&entry.log));
        if current == location.log.as_ref().map(Arc::as_ptr) {
            logs.unregister(partition);
        }
        drop(logs);
        let Some(path) = renamed? else { return Ok(None) };
        match disposal {
            Disposal::Delete { now_ms } => {
                tracing::info!(%partition, path = %path.display(), "Scheduled the files of a deleted log for removal");
                dir.schedule_removal(path.clone(), now_ms, delay_ms);
            }
            Disposal::Stray => {
                tracing::warn!(%partition, path = %path.display(), "Renamed a log as a stray, which is deleted after seven days unless its topic is unknown");
            }
        }
        if is_unsynced {
            // The shared fsync covers only the log directories in which the logs were located.
            match due.filter(|_| dir.index == location.dir) {
                Some(due) => due[dir.index].store(true, Ordering::SeqCst),
                None => dir.sync_entries(),
            }
        }
        Ok(Some(path))
    }

    /// Returns the logs for which `is_known` is false, without changing them. Their topics may have been deleted while
    /// this node was down, or the metadata may be wrong. A `-moved` or `-future` directory without a log is included.
    pub fn strays(
        &self,
        is_known: impl Fn(&TopicPartition, Option<Uuid>) -> bool,
    ) -> Vec<StrayLog> {
        let logs = self.logs.read();
        let opened = logs.by_partition.iter();
        let opened = opened.map(|(name, entry)| (name, entry.topic_id, entry.log.path()));
        let failed = logs.failed.iter();
        let failed = failed.map(|(name, failed)| (name, failed.topic_id, &*failed.path));
        let unknown =
            opened.chain(failed).chain(logs.orphans()).filter(|(name, id, _)| !is_known(name, *id));
        let strays = unknown.map(|(partition, topic_id, path)| StrayLog {
            partition: partition.clone(),
            topic_id,
            path: path.to_owned(),
        });
        strays.collect()
    }

    /// Closes the log of `partition` and gives its directory Kafka's `-stray` suffix, which frees the name and keeps
    /// the data. Returns the new path, or `None` if there was no directory. A hung or full log directory may also
    /// return `None`, and renames the partition directory before it accepts appends to a new log with that name.
    ///
    /// # Errors
    /// Fails if the partition directory cannot be renamed. The error is also logged, because it may occur after a hang.
    pub fn mark_stray(
        self: &Arc<Self>,
        partition: &TopicPartition,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        let dispose = |location| self.dispose(partition, location, Disposal::Stray, None);
        self.locate(partition).into_iter().map(dispose).fold(Ok(None), Result::and)
    }

    /// Returns the directories that have the name of `partition`. Returns none if they belong to different topics,
    /// because the name then does not identify a log.
    fn locate(&self, partition: &TopicPartition) -> Vec<LogLocation> {
        let logs = self.logs.read();
        if let Some(entry) = logs.by_partition.get(partition) {
            let path = entry.log.path().to_owned();
            let log = Some(Arc::clone(&entry.log));
            let has_topic_id = entry.topic_id.is_some();
            return vec![LogLocation { path, dir: entry.dir, log, has_topic_id }];
        }
        let unopened = |dir, path| LogLocation { path, dir, log: None, has_topic_id: false };
        let Some(copies) = logs.duplicates.get(partition) else {
            let failed = logs.failed.get(partition);
            return Vec::from_iter(failed.map(|failed| unopened(failed.dir, failed.path.clone())));
        };
        let copies = copies.iter().map(copy_location);
        if !copies.clone().is_sorted_by(|(_, a), (_, b)| a == b) {
            return Vec::new();
        }
        copies.map(|(dir, _)| unopened(dir, self.dirs[dir].path_of(partition))).collect()
    }
}

impl LogTable {
    /// Forgets all copies of a partition. Returns whether there were any.
    fn unregister(&mut self, partition: &TopicPartition) -> bool {
        if !self.contains(partition) {
            return false;
        }
        self.remove(partition);
        self.failed.remove(partition);
        self.duplicates.remove(partition);
        true
    }
}

/// The location of a partition's log.
struct LogLocation {
    path: PathBuf,
    dir: usize,
    /// `None` if the log could not be opened.
    log: Option<Arc<Log>>,
    has_topic_id: bool,
}

impl ManagedDir {
    /// Saves each new log of a deleted topic the frame that keeps a replay from restoring it.
    fn abandon_creations(&self, keys: &[(PartitionKey, Arc<str>)]) {
        let journal = self.context.sync_queue.journal().filter(|_| self.is_online());
        match journal.map_or(Ok(()), |journal| journal.abandon_creations(keys)) {
            // Each log frees space in a full journal, and repeats its invalidation.
            Ok(()) | Err(CommitError::Full) => {}
            Err(error) => self.log_dir().take_offline(&error.to_string()),
        }
    }

    /// Removes the deleted partition directories whose delay has expired.
    pub(super) fn remove_due(&self, now_ms: i64) {
        self.expire_leftovers(Some(now_ms));
        let is_full = self.log_dir().is_full();
        let is_due = |removal: &mut PendingRemoval| removal.delay.has_elapsed(now_ms) || is_full;
        let due: Vec<PendingRemoval> = self.removals.lock().extract_if(.., is_due).collect();
        if due.is_empty() || !self.is_online() {
            self.removals.lock().extend(due);
            return;
        }
        // Make the renames durable, so that a power failure cannot restore a partly removed partition.
        self.sync_entries();
        if is_full && self.is_online() {
            // Free some space first, because writing the checkpoints needs it.
            due.iter().for_each(|removal| self.remove_files(&removal.path, None));
        }
        // Write the checkpoints first, or startup would report a checkpointed partition as missing.
        if self.write_checkpoints() {
            due.iter().for_each(|removal| self.remove(&removal.path));
        } else {
            self.removals.lock().extend(due);
        }
    }

    /// Fsyncs the log directory. This must precede reusing the name of a partition directory that may lack
    /// `partition.metadata`: if a power failure restored it, it would be mistaken for the new topic's.
    pub(super) fn sync_entries(&self) {
        let path = self.path();
        let synced = self.context.open_files.with_descriptor(|| self.fs().sync_dir(path));
        if let Err(error) = synced {
            self.log_dir().take_offline(&format!("cannot sync {}: {error}", path.display()));
        }
    }

    /// Renames a partition directory that an unclean shutdown left without a topic ID.
    ///
    /// Its records were never acknowledged as durable and may belong to a deleted topic. As in Kafka, it becomes a
    /// stray, or is removed if it has no records. If the rename is lost, the next startup repeats it.
    pub(super) fn mark_stray_without_id(
        &self,
        partition: &TopicPartition,
        path: &Path,
        now_ms: i64,
    ) -> Result<(), DeleteLogError> {
        let has_records = self.has_records(path);
        let has_records =
            has_records.map_err(|source| DeleteLogError { path: path.to_owned(), source })?;
        let disposal = if has_records { Disposal::Stray } else { Disposal::Delete { now_ms } };
        let Some(renamed) = self.rename_or_postpone(partition, path, disposal)? else {
            return Ok(());
        };
        if has_records {
            tracing::warn!(
                %partition, path = %renamed.display(),
                "Renamed a log without a topic id as a stray, which is deleted after seven days: a power failure occurred before its first fsync"
            );
        } else {
            self.schedule_removal(renamed, now_ms, 0);
        }
        Ok(())
    }

    /// Removes the renamed directory at `path` in a tick, `delay_ms` after `now_ms`.
    pub(super) fn schedule_removal(&self, path: PathBuf, now_ms: i64, delay_ms: i64) {
        self.removals.lock().push(PendingRemoval { path, delay: Delay::new(now_ms, delay_ms) });
    }

    fn has_records(&self, path: &Path) -> io::Result<bool> {
        for entry in self.fs().list(path)? {
            if base_offset(&entry.name, LOG_SUFFIX).is_some()
                && self.fs().metadata(&path.join(&entry.name))?.len > 0
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Renames a partition directory within this log directory. Returns `None` if it was never created.
    pub(super) fn rename(
        &self,
        path: &Path,
        name: impl Fn(Uuid) -> String,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        let rename = || {
            // The replay may still have to create or complete the directory.
            if self.is_online() && self.awaits_replay() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            if !self.is_online() || !self.fs().exists(path)? {
                return Ok(None);
            }
            let renamed = self.path().join(name(random_uuid()?));
            retry_with_reserve(self.fs(), self.log_dir(), || self.fs().rename(path, &renamed))?;
            self.has_unsynced_rename.store(true, Ordering::SeqCst);
            Ok(Some(renamed))
        };
        rename().map_err(|source: io::Error| {
            self.log_dir().handle_write_error(&source, &format!("rename of {}", path.display()));
            DeleteLogError { path: path.to_owned(), source }
        })
    }

    /// Renames the directory of a closed log. Returns `None` if it was never created, or if a full disk leaves the rename to
    /// [`Self::retry_rename`].
    pub(super) fn rename_or_postpone(
        &self,
        partition: &TopicPartition,
        path: &Path,
        disposal: Disposal,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        // This log has no files. The directory belongs to an earlier one, whose records may have to be kept.
        if self.log_dir().postponed_rename(partition).is_some_and(|it| it.path == path) {
            return Ok(None);
        }
        let is_stray = matches!(disposal, Disposal::Stray);
        match self.rename_closed(partition, path, is_stray) {
            Err(error) if is_out_of_space(&error.source) => {
                tracing::warn!(%partition, %error, "The directory of a closed log is renamed once there is space");
                let mut unpurged = self.log_dir().unpurged().lock();
                let purge = unpurged.entry(partition.clone()).or_default();
                purge.rename.get_or_insert(PostponedRename { path: path.to_owned(), is_stray });
                Ok(None)
            }
            renamed => renamed,
        }
    }

    /// Repeats a postponed rename, and returns whether the name is durably free.
    pub(super) fn retry_rename(
        &self,
        partition: &TopicPartition,
        rename: &PostponedRename,
    ) -> bool {
        let Ok(renamed) = self.rename_closed(partition, &rename.path, rename.is_stray) else {
            return false;
        };
        if let Some(path) = renamed {
            tracing::info!(%partition, path = %path.display(), "Renamed the directory of a closed log");
            self.sync_entries();
            if !rename.is_stray {
                self.schedule_removal(path, 0, 0);
            }
        }
        self.is_online()
    }

    /// Renames the directory of a stray or deleted log. If the longer name needs space that the disk does not have, the
    /// files of a deleted log are removed first.
    fn rename_closed(
        &self,
        partition: &TopicPartition,
        path: &Path,
        is_stray: bool,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        let name = if is_stray { stray_name } else { deleted_name };
        let rename = || self.rename(path, |id| name(partition, id));
        match rename() {
            Err(error) if is_out_of_space(&error.source) && !is_stray && !self.awaits_replay() => {
                // With the topic ID, a startup still recognizes the partition as deleted.
                self.remove_files(path, Some(PARTITION_METADATA_FILE));
                rename()
            }
            renamed => renamed,
        }
    }

    /// Removes the files of a deleted partition directory, except `kept`. Any that remain are removed with the directory.
    pub(super) fn remove_files(&self, path: &Path, kept: Option<&str>) {
        let entries = self.fs().list(path).unwrap_or_default();
        for entry in entries.iter().filter(|entry| Some(&*entry.name) != kept) {
            let file = path.join(&entry.name);
            if let Err(error) = self.fs().remove_file(&file) {
                tracing::debug!(path = %file.display(), %error, "Cannot remove a file of a deleted log");
            }
        }
    }

    fn remove(&self, path: &Path) {
        match self.fs().remove_dir_all(path) {
            Ok(()) => {
                tracing::debug!(path = %path.display(), "Removed the directory of a deleted log")
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // This only wastes space, and the next startup retries.
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "Cannot remove a deleted log");
            }
        }
    }
}
