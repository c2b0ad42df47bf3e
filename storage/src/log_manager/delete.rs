//! Deleting partitions, and setting aside those that no topic knows of.
//!
//! A deleted partition's folder is renamed at once, so that its name is free, and removed after
//! `file.delete.delay.ms`, for the readers that still send from its files; on a full disk at once.
//! Removals that a stop has cut off go on at the next start.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Uuid;
use thiserror::Error;

use super::folders::{deleted_name, stray_name};
use super::{LogManager, Logs, ManagedDir};
use crate::TopicPartition;
use crate::delay::Delay;
use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::log::Log;
use crate::random_id::random_uuid;

/// A renamed folder that is to be removed.
#[derive(Debug)]
pub(super) struct PendingRemoval {
    pub(super) path: PathBuf,
    pub(super) delay: Delay,
}

/// A partition on a disk that the metadata does not know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    pub path: PathBuf,
}

/// Why a partition's folder could not be renamed. The log is closed all the same.
#[derive(Debug, Error)]
#[error("Cannot rename {}: {source}", path.display())]
pub struct DeleteLogError {
    pub path: PathBuf,
    pub source: io::Error,
}

impl LogManager {
    /// Deletes the log of `partition`, also one that could not be opened. Its files go
    /// `file.delete.delay.ms` after `now_ms`. Returns whether there was one.
    pub fn delete(&self, partition: &TopicPartition, now_ms: i64) -> Result<bool, DeleteLogError> {
        let Some(found) = self.find(&self.logs.read(), partition) else { return Ok(false) };
        self.delete_found(partition, &found, now_ms).map(|()| true)
    }

    /// Like [`LogManager::delete`], but does not wait for a hung directory. The partition's name is free when this
    /// returns, and its folder is renamed before the directory accepts appends again.
    pub fn delete_unless_hung(self: &Arc<Self>, partition: &TopicPartition, now_ms: i64) {
        let Some(found) = self.find(&self.logs.read(), partition) else { return };
        let (index, manager, name) = (found.dir, Arc::clone(self), partition.clone());
        let delete = move || {
            if let Err(error) = manager.delete_found(&name, &found, now_ms) {
                tracing::error!(partition = %name, %error, "Cannot delete a log that is no longer needed");
            }
        };
        let Some((index, dir)) = index.and_then(|index| Some((index, self.dirs.get(index)?)))
        else {
            return delete();
        };
        if dir.log_dir().io().run_unless_hung(delete).is_none() {
            let mut logs = self.logs.write();
            if self.take(&mut logs, partition).is_some() {
                logs.deleting.insert(partition.clone(), index);
            }
        }
    }

    /// Renames the folder without holding the lock of the map, which every log directory needs.
    fn delete_found(
        &self,
        partition: &TopicPartition,
        found: &Found,
        now_ms: i64,
    ) -> Result<(), DeleteLogError> {
        let mut is_unsynced = !found.has_topic_id;
        let mut delay_ms = self.config.default_log_config.file_delete_delay_ms;
        if let Some(log) = &found.log {
            log.mark_deleted();
            is_unsynced |= log.is_name_unsynced();
            delay_ms = log.config().file_delete_delay_ms;
        }
        let dir = found.dir.and_then(|index| self.dirs.get(index));
        let renamed = dir.map(|dir| dir.rename(&found.path, |id| deleted_name(partition, id)));
        let mut logs = self.logs.write();
        logs.deleting.remove(partition);
        // After a hang, the name may belong to a new log already.
        let current = logs.by_partition.get(partition).map(|entry| Arc::as_ptr(&entry.log));
        if current == found.log.as_ref().map(Arc::as_ptr) {
            self.take(&mut logs, partition);
        }
        drop(logs);
        if let Some((dir, path)) = dir.zip(renamed.transpose()?.flatten()) {
            tracing::info!(%partition, path = %path.display(), "Scheduled the files of a deleted log for removal");
            let delay = Delay::new(now_ms, delay_ms);
            dir.removals.lock().push(PendingRemoval { path, delay });
            if is_unsynced {
                dir.sync_names();
            }
        }
        Ok(())
    }

    /// The logs that `is_known` does not accept. Nothing is done with them: their topics may have
    /// been deleted while this node was down, or the metadata may be the wrong one.
    pub fn strays(&self, is_known: impl Fn(&TopicPartition, Option<Uuid>) -> bool) -> Vec<Stray> {
        let logs = self.logs.read();
        let opened = logs.by_partition.iter();
        let opened = opened.map(|(name, entry)| (name, entry.topic_id, entry.log.path()));
        let failed = logs.failed.iter();
        let failed = failed.map(|(name, failed)| (name, failed.topic_id, &*failed.path));
        let unknown = opened.chain(failed).filter(|(name, id, _)| !is_known(name, *id));
        let strays = unknown.map(|(partition, topic_id, path)| Stray {
            partition: partition.clone(),
            topic_id,
            path: path.to_owned(),
        });
        strays.collect()
    }

    /// Renames the folder of `partition` to Kafka's name for strays and closes its log: its bytes
    /// stay, its name is free. Returns where they are now, `None` if there were none.
    pub fn set_aside(&self, partition: &TopicPartition) -> Result<Option<PathBuf>, DeleteLogError> {
        self.stop_log(partition);
        let mut logs = self.logs.write();
        let Some(taken) = self.take(&mut logs, partition) else {
            return Ok(None);
        };
        let Some(dir) = taken.dir.and_then(|place| self.dirs.get(place)) else {
            return Ok(None);
        };
        let path = dir.rename(&taken.path, |id| stray_name(partition, id))?;
        if let Some(path) = &path {
            tracing::warn!(%partition, path = %path.display(), "Renamed the log of an unknown topic as a stray");
        }
        Ok(path)
    }

    /// Lets a log write nothing more. Without the map's lock: it waits for a sync that is under
    /// way, and calls those who wait for one, who may want the map.
    fn stop_log(&self, partition: &TopicPartition) {
        if let Some(log) = self.get(partition) {
            log.mark_deleted();
        }
    }

    /// Takes a partition out of the map.
    fn take(&self, logs: &mut Logs, partition: &TopicPartition) -> Option<Found> {
        let found = self.find(logs, partition)?;
        logs.remove(partition);
        logs.failed.remove(partition);
        Some(found)
    }

    fn find(&self, logs: &Logs, partition: &TopicPartition) -> Option<Found> {
        if let Some(entry) = logs.by_partition.get(partition) {
            let (path, log) = (entry.log.path().to_owned(), Some(Arc::clone(&entry.log)));
            let has_topic_id = entry.topic_id.is_some();
            return Some(Found { path, dir: Some(entry.dir), log, has_topic_id });
        }
        let path = logs.failed.get(partition)?.path.clone();
        let dir = self.dirs.iter().position(|dir| path.starts_with(dir.log_dir().path()));
        Some(Found { path, dir, log: None, has_topic_id: false })
    }

    /// Removes the folders whose time has come.
    pub(super) fn remove_due(&self, now_ms: i64) {
        for (place, dir) in self.dirs.iter().enumerate() {
            let is_full = dir.log_dir().is_full();
            let is_due = |removal: &mut PendingRemoval| removal.delay.is_over(now_ms) || is_full;
            let due: Vec<PendingRemoval> = dir.removals.lock().extract_if(.., is_due).collect();
            if due.is_empty() || !dir.is_online() {
                dir.removals.lock().extend(due);
                continue;
            }
            // A power cut must not bring a partition back that is removed in part.
            dir.sync_names();
            if is_full && dir.is_online() {
                // The checkpoints need room, too.
                due.iter().for_each(|removal| dir.empty(&removal.path));
            }
            // Else a start would miss a folder that the checkpoints still speak of.
            if self.write_checkpoints(place, dir) {
                due.iter().for_each(|removal| dir.remove(&removal.path));
            } else {
                dir.removals.lock().extend(due);
            }
        }
    }
}

/// A partition's folder.
struct Found {
    path: PathBuf,
    dir: Option<usize>,
    /// `None` if the log could not be opened.
    log: Option<Arc<Log>>,
    has_topic_id: bool,
}

impl ManagedDir {
    /// Makes the names of this directory durable. Before the name of a folder is used again whose `partition.metadata` may not be there: were
    /// it there again after a power cut, nothing would tell that it is another topic's.
    fn sync_names(&self) {
        let path = self.log_dir().path();
        let synced = self.context.open_files.with_descriptor(|| self.fs().sync_dir(path));
        if let Err(error) = synced {
            self.log_dir().take_offline(&format!("cannot sync {}: {error}", path.display()));
        }
    }

    /// Gets a folder out of the way that an unclean stop has left without the id of its topic: what
    /// is in it was never acknowledged as durable, and may be of a topic that was deleted since.
    /// Kafka, too, takes it for a stray. Its records are kept; without any, it is removed. Should
    /// the new name be lost, the next start does it again.
    pub(super) fn set_aside_unowned(
        &self,
        partition: &TopicPartition,
        path: &Path,
        now_ms: i64,
    ) -> Result<(), DeleteLogError> {
        let has_records = self.has_records(path);
        let has_records =
            has_records.map_err(|source| DeleteLogError { path: path.to_owned(), source })?;
        let name = if has_records { stray_name } else { deleted_name };
        let Some(kept) = self.rename(path, |id| name(partition, id))? else { return Ok(()) };
        if has_records {
            tracing::warn!(
                %partition, path = %kept.display(),
                "Renamed a log without a topic id as a stray: a power failure occurred before its first fsync"
            );
        } else {
            self.removals.lock().push(PendingRemoval { path: kept, delay: Delay::new(now_ms, 0) });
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

    /// Renames a partition's folder within this directory. `None` if it was never made.
    fn rename(
        &self,
        path: &Path,
        name: impl Fn(Uuid) -> String,
    ) -> Result<Option<PathBuf>, DeleteLogError> {
        let rename = || {
            if !self.is_online() || !self.fs().exists(path)? {
                return Ok(None);
            }
            let renamed = self.log_dir().path().join(name(random_uuid()?));
            self.fs().rename(path, &renamed)?;
            Ok(Some(renamed))
        };
        rename().map_err(|source: io::Error| {
            self.log_dir().judge_write_error(&source, &format!("rename of {}", path.display()));
            DeleteLogError { path: path.to_owned(), source }
        })
    }

    /// Removes the files of a folder that is to be removed. What cannot be removed goes with it.
    fn empty(&self, path: &Path) {
        for entry in self.fs().list(path).unwrap_or_default() {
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
            // Space is lost and nothing else; the next start tries again.
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "Cannot remove a deleted log");
            }
        }
    }
}
