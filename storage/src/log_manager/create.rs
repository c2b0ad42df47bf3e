//! Looks up or creates the log of a partition.

use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::Uuid;
use thiserror::Error;

use super::{FailedLog, LogEntry, LogManager, LogTable};
use crate::TopicPartition;
use crate::files::partition_metadata;
use crate::log::Log;
use crate::log::config::LogConfig;

/// The log directory that the metadata assigns to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The partition is new, so the log directory with the fewest logs is used.
    Any,
    /// The log directory with this ID. If it is offline, the partition is offline too and is not recreated elsewhere.
    In(Uuid),
}

/// The reason why a log is unavailable. Clients see every variant as `KAFKA_STORAGE_ERROR`.
#[derive(Debug, Error)]
pub enum CreateLogError {
    #[error("No log directory is online")]
    AllOffline,
    #[error("The log directory {directory_id} of {partition} is offline or not configured")]
    DirectoryOffline { partition: TopicPartition, directory_id: Uuid },
    /// The partition directory exists but failed to open.
    #[error("The log of {partition} in {} could not be opened: {reason}", path.display())]
    Failed { partition: TopicPartition, path: PathBuf, reason: String },
    /// The directory belongs to another topic with the same name, and must first be renamed as a stray.
    #[error("The directory of {partition} belongs to the topic id {found}, not {expected}")]
    InconsistentTopicId { partition: TopicPartition, found: Uuid, expected: Uuid },
    /// The entries of an earlier log with this name could not be removed from the checkpoint files.
    #[error("The checkpoints in {} cannot be written", dir.display())]
    NotCheckpointed { dir: PathBuf },
    /// The file system may be case-insensitive, so both partitions would share one directory.
    #[error(
        "{partition} and {other} differ only in case, which macOS cannot store; use another topic name"
    )]
    DiffersOnlyInCase { partition: TopicPartition, other: TopicPartition },
    #[error("The log manager is closed")]
    Closed,
}

impl FailedLog {
    /// Returns the error for a request for this log. A topic ID mismatch takes precedence over the load failure.
    fn to_error(&self, partition: &TopicPartition, topic_id: Uuid) -> CreateLogError {
        let partition = partition.clone();
        match self.topic_id {
            Some(found) if found != topic_id => {
                CreateLogError::InconsistentTopicId { partition, found, expected: topic_id }
            }
            _ => {
                let Self { path, reason, .. } = self.clone();
                CreateLogError::Failed { partition, path, reason }
            }
        }
    }
}

impl LogManager {
    /// Returns the log of `partition`, creating it if necessary.
    ///
    /// A new log exists only in memory. Its first append creates its files, and its first durable append fsyncs them.
    ///
    /// # Errors
    /// Fails if the log or its directory is unavailable, or the log belongs to another topic ID.
    pub fn get_or_create(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: impl Into<Arc<LogConfig>>,
        placement: Placement,
    ) -> Result<Arc<Log>, CreateLogError> {
        if !self.contains(partition) {
            (0..self.dirs.len())
                .try_for_each(|index| self.purge_stale_checkpoints(partition, index))?;
        }
        self.get_or_insert(partition, topic_id, config.into(), placement)
    }

    /// Like [`LogManager::get_or_create`], but does not wait for a hung directory. The checkpoints of such a directory
    /// are updated before it accepts appends again.
    ///
    /// # Errors
    /// See [`LogManager::get_or_create`].
    pub fn get_or_create_unless_hung(
        self: &Arc<Self>,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: impl Into<Arc<LogConfig>>,
        placement: Placement,
    ) -> Result<Arc<Log>, CreateLogError> {
        let is_new = !self.contains(partition);
        for (index, dir) in self.dirs.iter().enumerate() {
            if is_new && dir.checkpoints_may_contain(partition) {
                let (manager, partition) = (Arc::clone(self), partition.clone());
                let purge = move || manager.purge_stale_checkpoints(&partition, index);
                dir.log_dir().io().run_unless_hung(purge).transpose()?;
            }
        }
        self.get_or_insert(partition, topic_id, config.into(), placement)
    }

    fn get_or_insert(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
        placement: Placement,
    ) -> Result<Arc<Log>, CreateLogError> {
        let mut logs = self.logs.write();
        if self.is_closed() {
            return Err(CreateLogError::Closed);
        }
        if let Some(entry) = logs.by_partition.get_mut(partition) {
            return self.claim_existing(entry, partition, topic_id, config);
        }
        if let Some(failed) = logs.failed.get(partition) {
            return Err(failed.to_error(partition, topic_id));
        }
        if crate::platform::is_portable() {
            let name = partition.dir_name();
            let mut known = logs.by_partition.keys().chain(logs.failed.keys());
            if let Some(other) = known.find(|other| other.dir_name().eq_ignore_ascii_case(&name)) {
                let (partition, other) = (partition.clone(), other.clone());
                return Err(CreateLogError::DiffersOnlyInCase { partition, other });
            }
        }
        let dir = self.choose_dir(&logs, partition, placement)?;
        let (dir, index) = (self.dirs.get(dir).ok_or(CreateLogError::AllOffline)?, dir);
        let path = dir.log_dir().path().join(partition.dir_name());
        let context = dir.context.clone();
        let log = Log::create(context, partition.clone(), topic_id, &path, config);
        logs.lost.remove(partition);
        let entry = LogEntry {
            log: Arc::clone(&log),
            topic_id: Some(topic_id),
            dir: index,
            is_claimed: true,
        };
        logs.insert(partition.clone(), entry);
        Ok(log)
    }

    /// Returns the existing log if it belongs to `topic_id`, and marks it as claimed.
    fn claim_existing(
        &self,
        entry: &mut LogEntry,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: Arc<LogConfig>,
    ) -> Result<Arc<Log>, CreateLogError> {
        let found = match entry.topic_id {
            Some(found) => found,
            // `partition.metadata` is corrupt, or was not written by Kafka before 2.8, so trust the cluster metadata.
            // (Directories that our own unclean shutdown left without it were renamed at startup.)
            None => {
                entry.topic_id = Some(topic_id);
                let dir = self.dirs.get(entry.dir).ok_or(CreateLogError::AllOffline)?;
                match partition_metadata::adopt(dir.fs(), entry.log.path(), topic_id) {
                    Ok(()) => entry.log.identify(topic_id),
                    // The log then fsyncs its own files, because startup would skip its journal entries.
                    Err(error) => {
                        tracing::warn!(%partition, %error, "Cannot write partition.metadata");
                    }
                }
                topic_id
            }
        };
        if found != topic_id {
            let (partition, expected) = (partition.clone(), topic_id);
            return Err(CreateLogError::InconsistentTopicId { partition, found, expected });
        }
        entry.is_claimed = true;
        entry.log.update_config(config);
        Ok(Arc::clone(&entry.log))
    }

    /// Removes an earlier log with this name from the checkpoint files. Otherwise the next startup would apply its
    /// recovery point and log start offset to the new log.
    fn purge_stale_checkpoints(
        &self,
        partition: &TopicPartition,
        index: usize,
    ) -> Result<(), CreateLogError> {
        let Some(dir) = self.dirs.get(index).filter(|dir| dir.is_online()) else { return Ok(()) };
        if dir.checkpoints_contain(partition) && !self.write_checkpoints(index, dir) {
            return Err(CreateLogError::NotCheckpointed { dir: dir.log_dir().path().to_owned() });
        }
        Ok(())
    }

    fn contains(&self, partition: &TopicPartition) -> bool {
        let logs = self.logs.read();
        logs.by_partition.contains_key(partition) || logs.failed.contains_key(partition)
    }

    /// Returns the index of the log directory for a new log.
    fn choose_dir(
        &self,
        logs: &LogTable,
        partition: &TopicPartition,
        placement: Placement,
    ) -> Result<usize, CreateLogError> {
        let mut online = self.dirs.iter().enumerate().filter(|(_, dir)| dir.is_online());
        match placement {
            Placement::In(directory_id) => online
                .find(|(_, dir)| dir.directory_id == Some(directory_id))
                .map(|(index, _)| index)
                .ok_or_else(|| CreateLogError::DirectoryOffline {
                    partition: partition.clone(),
                    directory_id,
                }),
            // The old directory with this name still exists, and a partition must not be in two log directories.
            Placement::Any if logs.deleting.contains_key(partition) => {
                logs.deleting.get(partition).copied().ok_or(CreateLogError::AllOffline)
            }
            Placement::Any => online
                .map(|(index, dir)| {
                    let count = logs.counts.get(index).copied().unwrap_or(usize::MAX);
                    // A full or hung directory comes last.
                    (dir.log_dir().refuses_appends(), count, index)
                })
                .min()
                .map(|(_, _, index)| index)
                .ok_or(CreateLogError::AllOffline),
        }
    }
}
