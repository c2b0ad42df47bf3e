//! Deletes partition logs and renames stray logs.
//!
//! A deleted partition's directory is renamed immediately to free its name. It is removed after `file.delete.delay.ms`,
//! because fetches may still be reading its files, or immediately if the disk is full. Removals that a shutdown
//! interrupts resume at the next startup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::Uuid;
use thiserror::Error;

use super::dir_names::{deleted_name, stray_name};
use super::{LogManager, LogTable, ManagedDir};
use crate::TopicPartition;
use crate::data_dirs::log_dir::is_out_of_space;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::delay::Delay;
use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::files::partition_metadata::PARTITION_METADATA_FILE;
use crate::log::Log;
use crate::random_id::random_uuid;

/// A renamed partition directory that is scheduled for removal.
#[derive(Debug)]
pub(super) struct PendingRemoval {
    pub(super) path: PathBuf,
    pub(super) delay: Delay,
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

impl LogManager {
    /// Deletes the log of `partition`, even if it failed to open, and returns whether it existed. The files are removed
    /// `file.delete.delay.ms` after `now_ms`. The partition's name is free when this returns. A hung log directory
    /// renames the partition directory before it accepts appends again.
    ///
    /// # Errors
    /// Fails if the partition directory cannot be renamed. The error is also logged, because it may occur after a hang.
    pub fn delete(
        self: &Arc<Self>,
        partition: &TopicPartition,
        now_ms: i64,
    ) -> Result<bool, DeleteLogError> {
        let location = self.locate(&self.logs.read(), partition);
        let Some(location) = location else {
            self.logs.write().discard_orphans(partition);
            return Ok(false);
        };
        // During a switch to another log directory, either disk can block the log.
        let hung = location.log.as_ref().and_then(|log| log.hung_dir());
        let is_hung = |dir: &ManagedDir| hung.is_some_and(|hung| Arc::ptr_eq(hung, dir.log_dir()));
        let index = self.dirs.iter().position(is_hung).or(location.dir);
        let manager = Arc::clone(self);
        let name = partition.clone();
        let delete = move || {
            manager.delete_at(&name, &location, now_ms).map(|()| true).inspect_err(|error| {
                tracing::error!(partition = %name, %error, "Cannot delete a log that is no longer needed");
            })
        };
        let Some((index, dir)) = index.and_then(|index| Some((index, self.dirs.get(index)?)))
        else {
            return delete();
        };
        dir.log_dir().io().run_job(delete).unwrap_or_else(|| {
            let mut logs = self.logs.write();
            if self.unregister(&mut logs, partition).is_some() {
                logs.deleting.insert(partition.clone(), index);
            }
            Ok(true)
        })
    }

    /// Renames the partition directory without holding the map lock, which all log directories share.
    fn delete_at(
        &self,
        partition: &TopicPartition,
        location: &LogLocation,
        now_ms: i64,
    ) -> Result<(), DeleteLogError> {
        let mut is_unsynced = !location.has_topic_id;
        let mut delay_ms = self.config.default_log_config.file_delete_delay_ms;
        let mut dir = location.dir.and_then(|index| self.dirs.get(index));
        let mut path = location.path.as_path();
        if let Some(log) = &location.log {
            log.mark_deleted();
            // The log may have moved to another log directory since it was located.
            (dir, path) = (self.dir_of(log).map(|(_, dir)| dir), log.path());
            is_unsynced |= log.is_dir_unsynced();
            delay_ms = log.config().file_delete_delay_ms;
        }
        let renamed = dir.map(|dir| dir.rename_to_deleted(path, partition));
        let mut logs = self.logs.write();
        logs.deleting.remove(partition);
        // After a hang, the name may belong to a new log already.
        let current = logs.by_partition.get(partition).map(|entry| Arc::as_ptr(&entry.log));
        if current == location.log.as_ref().map(Arc::as_ptr) {
            self.unregister(&mut logs, partition);
        }
        drop(logs);
        if let Some((dir, path)) = dir.zip(renamed.transpose()?.flatten()) {
            tracing::info!(%partition, path = %path.display(), "Scheduled the files of a deleted log for removal");
            let delay = Delay::new(now_ms, delay_ms);
            dir.removals.lock().push(PendingRemoval { path, delay });
            if is_unsynced {
                dir.sync_entries();
            }
        }
        Ok(())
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
    /// the data. Returns the new path, or `None` if there was no directory.
    ///
    /// # Errors
    /// Fails if the partition directory cannot be renamed.
    pub fn mark_stray(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        self.stop_log(partition);
        let mut logs = self.logs.write();
        let Some(removed) = self.unregister(&mut logs, partition) else {
            return Ok(None);
        };
        let Some(dir) = removed.dir.and_then(|index| self.dirs.get(index)) else {
            return Ok(None);
        };
        let path = dir.rename(&removed.path, |id| stray_name(partition, id))?;
        if let Some(path) = &path {
            tracing::warn!(%partition, path = %path.display(), "Renamed the log of an unknown topic as a stray");
        }
        Ok(path)
    }

    /// Stops writes to a log. The map lock must not be held, because this waits for a running fsync and runs its
    /// callbacks, which may need the map.
    fn stop_log(&self, partition: &TopicPartition) {
        if let Some(log) = self.get(partition) {
            log.mark_deleted();
        }
    }

    /// Removes a partition from the map.
    fn unregister(&self, logs: &mut LogTable, partition: &TopicPartition) -> Option<LogLocation> {
        let location = self.locate(logs, partition)?;
        logs.remove(partition);
        logs.failed.remove(partition);
        logs.duplicates.remove(partition);
        Some(location)
    }

    fn locate(&self, logs: &LogTable, partition: &TopicPartition) -> Option<LogLocation> {
        if let Some(entry) = logs.by_partition.get(partition) {
            let (path, log) = (entry.log.path().to_owned(), Some(Arc::clone(&entry.log)));
            let has_topic_id = entry.topic_id.is_some();
            return Some(LogLocation { path, dir: Some(entry.dir), log, has_topic_id });
        }
        // A name does not identify a log if two topics have one, so neither may be deleted.
        if logs.duplicates.get(partition).is_some_and(|[a, b]| a.topic_id != b.topic_id) {
            return None;
        }
        let path = logs.failed.get(partition)?.path.clone();
        let dir = self.dirs.iter().position(|dir| path.starts_with(dir.log_dir().path()));
        Some(LogLocation { path, dir, log: None, has_topic_id: false })
    }

    /// Removes the deleted partition directories whose delay has expired.
    pub(super) fn remove_due(&self, now_ms: i64) {
        self.expire_leftovers(Some(now_ms));
        for (index, dir) in self.dirs.iter().enumerate() {
            let is_full = dir.log_dir().is_full();
            let is_due =
                |removal: &mut PendingRemoval| removal.delay.has_elapsed(now_ms) || is_full;
            let due: Vec<PendingRemoval> = dir.removals.lock().extract_if(.., is_due).collect();
            if due.is_empty() || !dir.is_online() {
                dir.removals.lock().extend(due);
                continue;
            }
            // Make the renames durable, so that a power failure cannot restore a partly removed partition.
            dir.sync_entries();
            if is_full && dir.is_online() {
                // Free some space first, because writing the checkpoints needs it.
                due.iter().for_each(|removal| dir.remove_files(&removal.path, None));
            }
            // Write the checkpoints first, or startup would report a checkpointed partition as missing.
            if self.write_checkpoints(index, dir) {
                due.iter().for_each(|removal| dir.remove(&removal.path));
            } else {
                dir.removals.lock().extend(due);
            }
        }
    }
}

/// The location of a partition's log.
struct LogLocation {
    path: PathBuf,
    dir: Option<usize>,
    /// `None` if the log could not be opened.
    log: Option<Arc<Log>>,
    has_topic_id: bool,
}

impl ManagedDir {
    /// Fsyncs the log directory. This must precede reusing the name of a partition directory that may lack
    /// `partition.metadata`: if a power failure restored it, it would be mistaken for the new topic's.
    pub(super) fn sync_entries(&self) {
        let path = self.log_dir().path();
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
        let name = if has_records { stray_name } else { deleted_name };
        let Some(renamed) = self.rename(path, |id| name(partition, id))? else { return Ok(()) };
        if has_records {
            tracing::warn!(
                %partition, path = %renamed.display(),
                "Renamed a log without a topic id as a stray: a power failure occurred before its first fsync"
            );
        } else {
            self.removals
                .lock()
                .push(PendingRemoval { path: renamed, delay: Delay::new(now_ms, 0) });
        }
        Ok(())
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
            if !self.is_online() || !self.fs().exists(path)? {
                return Ok(None);
            }
            let renamed = self.log_dir().path().join(name(random_uuid()?));
            retry_with_reserve(self.fs(), self.log_dir(), || self.fs().rename(path, &renamed))?;
            self.has_unsynced_rename.store(true, Ordering::SeqCst);
            Ok(Some(renamed))
        };
        rename().map_err(|source: io::Error| {
            self.log_dir().handle_write_error(&source, &format!("rename of {}", path.display()));
            DeleteLogError { path: path.to_owned(), source }
        })
    }

    /// Renames the directory of a deleted partition. If the longer name needs space that the disk does not have, the
    /// files are removed first.
    fn rename_to_deleted(
        &self,
        path: &Path,
        partition: &TopicPartition,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        let rename = || self.rename(path, |id| deleted_name(partition, id));
        match rename() {
            Err(error) if is_out_of_space(&error.source) => {
                // With the topic ID, a startup still recognizes the partition as deleted.
                self.remove_files(path, Some(PARTITION_METADATA_FILE));
                rename()
            }
            renamed => renamed,
        }
    }

    /// Removes the files of a deleted partition directory, except `kept`. Any that remain are removed with the directory.
    fn remove_files(&self, path: &Path, kept: Option<&str>) {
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
