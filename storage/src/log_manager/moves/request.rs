//! Starts, redirects and cancels the move of a log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use protocol_codec::Uuid;
use protocol_codec::topic_partition::is_legal_topic_name;
use thiserror::Error;

use super::{LogMove, MoveQueue, MoveTable};
use crate::TopicPartition;
use crate::log_manager::describe::low_space_bytes;
use crate::log_manager::dir_names::{future_name, is_movable};
use crate::log_manager::{LogEntry, LogManager, ManagedDir};
use crate::random_id::random_uuid;

/// Maximum number of requested directories for replicas that this node does not host.
const PREFERRED_DIRS_MAX: usize = 100_000;

/// The reason why a log does not move.
#[derive(Debug, Error)]
pub enum MoveLogError {
    /// Kafka's INVALID_TOPIC_EXCEPTION (17).
    #[error("the topic name is too long for the name of the future directory")]
    NameTooLong,
    /// Kafka's LOG_DIR_NOT_FOUND (57).
    #[error("{} is not in log.dirs", .0.display())]
    UnknownDir(PathBuf),
    /// Kafka's INVALID_REPLICA_ASSIGNMENT (39).
    #[error("log directory {} is cordoned: remove it from cordoned.log.dirs", .0.display())]
    Cordoned(PathBuf),
    /// Kafka's REPLICA_NOT_AVAILABLE (9). If this node gets a replica of the partition before its next restart, it uses
    /// the requested directory.
    #[error("this broker has no replica of the partition")]
    NotHosted,
    /// This and the following errors are Kafka's KAFKA_STORAGE_ERROR (56).
    #[error("log directory {} is offline or hung", .0.display())]
    DirUnavailable(PathBuf),
    #[error("the log is offline or has no topic ID")]
    LogUnavailable,
    #[error(
        "log directory {} has {usable} bytes free, but needs {needed} including its other incoming logs \
         and a safety margin: free some space or choose another directory",
        dir.display()
    )]
    NoSpace { dir: PathBuf, usable: u64, needed: u64 },
    #[error("cannot access {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl LogManager {
    /// Starts to move the log of `partition` to the log directory `destination`, and returns without waiting for the
    /// copy. This replaces an earlier move of the log, so requesting its current directory cancels a move.
    ///
    /// # Errors
    /// See [`MoveLogError`]. An earlier move then continues.
    pub fn move_log(
        self: &Arc<Self>,
        partition: &TopicPartition,
        destination: &Path,
    ) -> Result<(), MoveLogError> {
        if !is_movable(partition) {
            return Err(MoveLogError::NameTooLong);
        }
        let found = self.dirs.iter().find(|dir| dir.log_dir().has_path(destination));
        let dir = found.ok_or_else(|| MoveLogError::UnknownDir(destination.to_owned()))?;
        if !dir.is_online() {
            return Err(MoveLogError::DirUnavailable(destination.to_owned()));
        }
        let mut created = None;
        let result = loop {
            match self.register_move(partition, dir, &mut created) {
                Ok(Request::Done) => break Ok(()),
                Ok(Request::NeedsCopy(entry)) => match self.create_move(&entry, dir) {
                    Ok(log_move) => created = Some(log_move),
                    Err(error) => break Err(error),
                },
                Ok(Request::Wait(entry)) if entry.log.snapshot_unless_hung().is_some() => {}
                Ok(Request::Wait(_)) => break Err(MoveLogError::LogUnavailable),
                Err(error) => break Err(error),
            }
        };
        if let Some(unused) = created {
            self.logs.write().moves.discard_copy(&unused);
        }
        self.dirs.iter().for_each(ManagedDir::delete_discarded);
        self.start_move_workers();
        result
    }

    /// Applies a request to the table without accessing a disk. `created` is taken if it is queued or outdated.
    fn register_move(
        &self,
        partition: &TopicPartition,
        dir: &ManagedDir,
        created: &mut Option<LogMove>,
    ) -> Result<Request, MoveLogError> {
        let mut logs = self.logs.write();
        let entry = logs.by_partition.get(partition).cloned();
        let current = logs.moves.by_partition.get(partition).cloned();
        if let Some((entry, current)) = entry.as_ref().zip(current.as_ref()) {
            if current.destination == dir.index {
                return Ok(Request::Done);
            }
            if current.is_committing() {
                return Ok(Request::Wait(entry.clone()));
            }
        }
        if entry.as_ref().is_some_and(|entry| entry.dir == dir.index) {
            logs.moves.cancel(partition);
            return Ok(Request::Done);
        }
        if dir.log_dir().is_cordoned() {
            return Err(MoveLogError::Cordoned(dir.path().to_owned()));
        }
        if self.is_closed() || logs.failed.contains_key(partition) {
            return Err(MoveLogError::LogUnavailable);
        }
        let Some(entry) = entry else {
            logs.moves.prefer(partition, dir.index);
            return Err(MoveLogError::NotHosted);
        };
        match created.take() {
            Some(new) if Arc::ptr_eq(&new.log, &entry.log) && new.source == entry.dir => {
                logs.moves.cancel(partition);
                logs.moves.push(new);
                return Ok(Request::Done);
            }
            Some(outdated) => logs.moves.discard_copy(&outdated),
            None => {}
        }
        Ok(Request::NeedsCopy(entry))
    }

    /// Checks the destination and creates the future directory, from which a restart resumes the move.
    fn create_move(&self, entry: &LogEntry, dir: &ManagedDir) -> Result<LogMove, MoveLogError> {
        let topic_id = entry.topic_id.filter(|_| entry.log.failure().is_none());
        let topic_id = topic_id.ok_or(MoveLogError::LogUnavailable)?;
        let path = dir.path();
        if dir.log_dir().is_hung() {
            return Err(MoveLogError::DirUnavailable(path.to_owned()));
        }
        let incoming = self.logs.read().moves.incoming_bytes(dir.index);
        dir.check_space_for(entry.log.size().saturating_add(incoming))?;
        let failed = |source| MoveLogError::Io { path: path.to_owned(), source };
        let log_move = LogMove::new(entry, topic_id, random_uuid().map_err(failed)?, dir);
        dir.fs().create_dir_all(&log_move.future_path).map_err(failed)?;
        Ok(log_move)
    }
}

/// The next step of a request.
enum Request {
    Done,
    /// The future directory must be created.
    NeedsCopy(LogEntry),
    /// An earlier move is being committed, so the log's directory is not known yet.
    Wait(LogEntry),
}

impl LogMove {
    pub(super) fn new(entry: &LogEntry, topic_id: Uuid, id: Uuid, dir: &ManagedDir) -> Self {
        Self {
            log: Arc::clone(&entry.log),
            topic_id,
            id,
            sequence: 0,
            source: entry.dir,
            destination: dir.index,
            future_path: dir.path().join(future_name(entry.log.topic_partition(), id)),
            previous_path: None,
            requested_bytes: entry.log.size(),
            copied_bytes: AtomicU64::new(0),
            end_offset: AtomicI64::new(entry.log.stored_start_offset().0),
            is_committing: AtomicBool::new(false),
            awaits_space: AtomicBool::new(false),
            not_before_ms: AtomicI64::new(i64::MIN),
        }
    }
}

impl MoveTable {
    pub(super) fn push(&mut self, log_move: LogMove) {
        let log_move = Arc::new(LogMove { sequence: self.next_sequence, ..log_move });
        self.next_sequence += 1;
        self.by_partition.insert(log_move.partition().clone(), Arc::clone(&log_move));
        self.queue(log_move.dirs()).insert(log_move);
    }

    fn prefer(&mut self, partition: &TopicPartition, dir: usize) {
        if self.preferred.len() >= PREFERRED_DIRS_MAX {
            // These replicas were never created. If one is created later, a repeated request moves it.
            self.preferred.clear();
        }
        if is_legal_topic_name(&partition.topic) {
            self.preferred.insert(partition.clone(), dir);
        }
    }

    /// Returns the number of bytes that the moves into the log directory at `dir` have yet to write.
    fn incoming_bytes(&self, dir: usize) -> u64 {
        let remaining = |log_move: Arc<LogMove>| {
            log_move.requested_bytes.saturating_sub(log_move.copied_bytes.load(Ordering::Relaxed))
        };
        let of_queue = |queue: &MoveQueue| {
            let running = queue.started.upgrade().filter(|started| self.is_current(started));
            queue.waiting_bytes + running.map_or(0, remaining)
        };
        let incoming = self.queues.iter().filter(|((_, destination), _)| *destination == dir);
        incoming.map(|(_, queue)| of_queue(queue)).sum()
    }
}

impl ManagedDir {
    /// Fails if writing `bytes` would leave this directory low on space.
    pub(super) fn check_space_for(&self, bytes: u64) -> Result<(), MoveLogError> {
        let path = self.path();
        let failed = |source| MoveLogError::Io { path: path.to_owned(), source };
        let space = self.fs().space(path).map_err(failed)?;
        let usable = if self.log_dir().is_full() { 0 } else { space.usable };
        let needed = bytes.saturating_add(low_space_bytes(space));
        if usable < needed {
            return Err(MoveLogError::NoSpace { dir: path.to_owned(), usable, needed });
        }
        Ok(())
    }
}
