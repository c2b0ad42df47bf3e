//! Looks up or creates the log of a partition.

use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::Uuid;
use storage_types::LogConfig;
use thiserror::Error;

use super::{FailedLog, LogEntry, LogManager, LogTable, ManagedDir};
use crate::TopicPartition;
use crate::files::partition_metadata;
use crate::journal::PartitionKey;
use crate::log::Log;

/// Free space is compared in this many steps, so that nearly equal disks count as equal.
const SPACE_STEPS: u128 = 16;

/// The log directory that the metadata assigns to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The partition is new, so it goes to the directory that [`LogManager::move_log`] has requested, or else to one
    /// that is chosen by free space.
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
    /// The file system may be case-insensitive, so both partitions would share one directory.
    #[error(
        "{partition} and {other} differ only in case, which macOS cannot store; use another topic name"
    )]
    DiffersOnlyInCase { partition: TopicPartition, other: TopicPartition },
    #[error("The log manager is closed")]
    Closed,
}

fn inconsistent(partition: &TopicPartition, found: Uuid, expected: Uuid) -> CreateLogError {
    CreateLogError::InconsistentTopicId { partition: partition.clone(), found, expected }
}

impl LogManager {
    /// Returns the log of `partition`, creating it if necessary.
    ///
    /// A new log exists only in memory. Its first append creates its files, and its first flush fsyncs them.
    /// The checkpoints and the journal of a hung directory are updated before it accepts appends again. If a full disk
    /// prevents that update, the log rejects appends until a tick has made it.
    ///
    /// # Errors
    /// Fails if the log or its directory is unavailable, or the log belongs to another topic ID.
    pub fn get_or_create(
        self: &Arc<Self>,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: impl Into<Arc<LogConfig>>,
        placement: Placement,
    ) -> Result<Arc<Log>, CreateLogError> {
        if self.logs.read().contains(partition) {
            self.adopt_topic_id(partition, topic_id);
        } else {
            self.discard_leftovers(partition, topic_id, placement)?;
            let key = PartitionKey { topic_id, partition: partition.partition };
            for dir in self.dirs.iter().filter(|dir| dir.may_need_purge(partition, key)) {
                let manager = Arc::clone(self);
                let partition = partition.clone();
                let index = dir.index;
                let purge = move || manager.dirs[index].purge_or_postpone(partition, topic_id);
                dir.log_dir().io().run_job(purge);
            }
        }
        self.get_or_insert(partition, topic_id, config.into(), placement)
    }

    /// Gives `topic_id` to a log whose `partition.metadata` is corrupt, or missing because Kafka before 2.8 wrote the log.
    /// Directories that an unclean shutdown of Barnabas left without the file were renamed at startup.
    fn adopt_topic_id(&self, partition: &TopicPartition, topic_id: Uuid) {
        let mut logs = self.logs.write();
        let entry = logs.by_partition.get_mut(partition).filter(|_| !self.is_closed());
        let Some(entry) = entry.filter(|entry| entry.topic_id.is_none()) else { return };
        entry.topic_id = Some(topic_id);
        let log = Arc::clone(&entry.log);
        drop(logs);
        log.run_job(move |log| match partition_metadata::adopt(log.fs(), log.path(), topic_id) {
            Ok(()) => log.set_topic_id(topic_id),
            // The log then fsyncs its own files, because startup would skip its journal entries.
            Err(error) => {
                tracing::warn!(partition = %log.topic_partition(), %error, "Cannot write partition.metadata");
            }
        });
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
            if let Some(found) = entry.topic_id.filter(|found| *found != topic_id) {
                return Err(inconsistent(partition, found, topic_id));
            }
            entry.is_claimed = true;
            entry.log.update_config(config);
            return Ok(Arc::clone(&entry.log));
        }
        if let Some(FailedLog { path, reason, topic_id: found, .. }) =
            logs.failed.get(partition).cloned()
        {
            return Err(match found {
                Some(found) if found != topic_id => inconsistent(partition, found, topic_id),
                _ => CreateLogError::Failed { partition: partition.clone(), path, reason },
            });
        }
        if crate::platform::is_portable() {
            let name = partition.dir_name();
            let mut known = logs.by_partition.keys().chain(logs.failed.keys());
            if let Some(other) = known.find(|other| other.dir_name().eq_ignore_ascii_case(&name)) {
                let partition = partition.clone();
                let other = other.clone();
                return Err(CreateLogError::DiffersOnlyInCase { partition, other });
            }
        }
        let dir = self.choose_dir(&logs, partition, placement)?;
        let context = Arc::clone(&self.dirs[dir].context);
        let path = self.dirs[dir].path_of(partition);
        let log = Log::create(context, partition.clone(), topic_id, &path, config);
        logs.lost.remove(partition);
        logs.moves.preferred.remove(partition);
        let entry = LogEntry::unclaimed(Arc::clone(&log), Some(topic_id), dir);
        logs.insert(LogEntry { is_claimed: true, ..entry });
        Ok(log)
    }

    /// Discards the directories of an earlier move before a new log is created, which also frees their checkpoint
    /// entries. Fails if the log has moved out of the assigned directory, because a new log would lack its records.
    fn discard_leftovers(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        placement: Placement,
    ) -> Result<(), CreateLogError> {
        if !self.logs.read().moves.has_leftovers(partition) {
            return Ok(());
        }
        if placement != Placement::Any {
            self.check_not_lost(partition, topic_id, placement)?;
        }
        let mut logs = self.logs.write();
        self.choose_dir(&logs, partition, placement)?;
        logs.moves.remove(partition);
        Ok(())
    }

    /// Returns the index of the log directory for a new log.
    fn choose_dir(
        &self,
        logs: &LogTable,
        partition: &TopicPartition,
        placement: Placement,
    ) -> Result<usize, CreateLogError> {
        let mut online = self.dirs.iter().filter(|dir| dir.is_online());
        if let Placement::In(directory_id) = placement {
            let assigned = online.find(|dir| dir.directory_id == Some(directory_id));
            let partition = partition.clone();
            return Ok(assigned
                .ok_or(CreateLogError::DirectoryOffline { partition, directory_id })?
                .index);
        }
        // The old directory with this name still exists, and a partition must not be in two log directories.
        if let Some(index) = logs.deleting.get(partition) {
            return Ok(*index);
        }
        let has_name = |dir: &&ManagedDir| dir.log_dir().postponed_rename(partition).is_some();
        if let Some(dir) = online.clone().find(has_name) {
            return Ok(dir.index);
        }
        let candidate = |dir: &ManagedDir| Candidate {
            index: dir.index,
            is_cordoned: dir.log_dir().is_cordoned(),
            rejects_appends: dir.log_dir().rejects_appends(),
            is_preferred: logs.moves.preferred.get(partition) == Some(&dir.index),
            usable_bytes: dir.last_space.lock().map_or(0, |space| space.usable),
            logs: logs.counts[dir.index] as u64,
        };
        best_dir(online.map(candidate).collect()).ok_or(CreateLogError::AllOffline)
    }
}

/// An online log directory that may get a new log.
#[derive(Clone, Copy, Debug, Default)]
struct Candidate {
    index: usize,
    is_cordoned: bool,
    rejects_appends: bool,
    is_preferred: bool,
    usable_bytes: u64,
    logs: u64,
}

/// Returns the index of the directory for a new log.
///
/// Free space does not change during a burst of new logs. The directories with at least half as much as the best one
/// therefore get logs in proportion to it. A cordoned directory is used only if all are cordoned, because the
/// controller has already assigned the replica to this broker.
fn best_dir(mut candidates: Vec<Candidate>) -> Option<usize> {
    let rank = |dir: &Candidate| (dir.is_cordoned, dir.rejects_appends, !dir.is_preferred);
    let best_rank = candidates.iter().map(rank).min()?;
    candidates.retain(|dir| rank(dir) == best_rank);
    let most = u128::from(candidates.iter().map(|dir| dir.usable_bytes).max()?.max(1));
    let cost = |dir: &Candidate| {
        let share = (u128::from(dir.usable_bytes) * SPACE_STEPS).div_ceil(most).max(1);
        (share < SPACE_STEPS / 2, (u128::from(dir.logs + 1) << 32) / share)
    };
    candidates.into_iter().min_by_key(cost).map(|dir| dir.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 60 new logs each directory gets.
    fn spread(mut dirs: Vec<Candidate>) -> Vec<u64> {
        let before: Vec<u64> = dirs.iter().map(|dir| dir.logs).collect();
        for _ in 0..60 {
            let index = best_dir(dirs.clone()).unwrap();
            dirs[index].logs += 1;
        }
        dirs.iter().zip(before).map(|(dir, before)| dir.logs - before).collect()
    }

    fn dir(index: usize, usable_bytes: u64, logs: u64) -> Candidate {
        Candidate { index, usable_bytes, logs, ..Candidate::default() }
    }

    #[test]
    fn spreads_new_logs_by_free_space() {
        assert_eq!(spread(vec![dir(0, 990, 0), dir(1, 1000, 0), dir(2, 999, 0)]), [20, 20, 20]);
        assert_eq!(spread(vec![dir(0, 1000, 0), dir(1, 500, 0)]), [40, 20]);
        // A disk with a few large logs is nearly full, although it has the fewest logs.
        assert_eq!(spread(vec![dir(0, 100, 2), dir(1, 1000, 500)]), [0, 60]);
        assert_eq!(spread(vec![dir(0, 0, 0), dir(1, 0, 0)]), [30, 30]);
    }

    #[test]
    fn avoids_cordoned_directories_even_if_requested() {
        let cordoned = Candidate { is_cordoned: true, is_preferred: true, ..dir(0, 1000, 0) };
        assert_eq!(spread(vec![cordoned, dir(1, 10, 500)]), [0, 60]);
        assert_eq!(spread(vec![cordoned]), [60]);
        let preferred = Candidate { is_preferred: true, ..dir(0, 10, 500) };
        assert_eq!(spread(vec![preferred, dir(1, 1000, 0)]), [60, 0]);
    }
}
