//! Runs one move in small steps, and commits it. The parent module describes the steps on disk.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use thiserror::Error;

use super::leftovers::Leftover;
use super::{LogMove, MoveLogError};
use crate::TopicPartition;
use crate::files::checkpoint::offsets::{
    CLEANER_CHECKPOINT, LOG_START_CHECKPOINT, OffsetEntry, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_CHECKPOINT,
};
use crate::files::partition_metadata::PARTITION_METADATA_FILE;
use crate::fs::is_out_of_space;
use crate::isolate::{Panic, isolated};
use crate::journal::{CommitError, PartitionKey};
use crate::log_copy::{CopyError, LogCopy, PreparedSwitch};
use crate::log_manager::dir_names::{future_name, moved_name};
use crate::log_manager::{DeleteLogError, LogManager, ManagedDir};

/// A running move.
#[derive(Debug)]
pub(in crate::log_manager) struct MoveTask {
    pub(super) log_move: Arc<LogMove>,
    copy: Option<LogCopy>,
    /// The result of the last step, once the move has ended or is postponed.
    outcome: Option<MoveStep>,
}

/// The result of one step of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log_manager) enum MoveStep {
    /// The step copied this many bytes.
    Copied(u64),
    /// A directory is hung, or the log changed just before the switch. The next step follows after a backoff.
    Blocked,
    /// The move has run out of space, and is back in its queue. If the destination `reports_space` nevertheless, only
    /// another copy can show whether the move succeeds.
    Postponed { reports_space: bool },
    /// The move is complete, cancelled or has failed.
    Ended,
}

/// The reason why a move has failed.
#[derive(Debug, Error)]
enum MoveFailure {
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error(transparent)]
    Destination(#[from] MoveLogError),
    #[error(transparent)]
    Rename(#[from] DeleteLogError),
    #[error("cannot write the checkpoints in {}", .0.display())]
    Checkpoint(PathBuf),
    #[error("cannot write the journal of the destination: {0}")]
    Journal(#[from] CommitError),
    #[error("{} already exists: move it out of the log directory and repeat the request", .0.display())]
    Exists(PathBuf),
    #[error("a thread panicked: {0}")]
    Panic(#[from] Panic),
}

impl MoveFailure {
    fn is_out_of_space(&self) -> bool {
        match self {
            Self::Copy(CopyError::Write { source, .. })
            | Self::Rename(DeleteLogError { source, .. }) => is_out_of_space(source),
            // Any permanent failure of a checkpoint has taken the destination offline.
            Self::Destination(MoveLogError::NoSpace { .. })
            | Self::Checkpoint(_)
            | Self::Journal(CommitError::Full) => true,
            _ => false,
        }
    }
}

fn unavailable(dir: &ManagedDir) -> MoveFailure {
    MoveLogError::DirUnavailable(dir.path().to_owned()).into()
}

/// Durably gives the source of a move its name back. Returns `false` if it certainly keeps the name `moved_path`. After an
/// I/O error, `source` is offline and only the next startup can determine the name.
fn restore(source: &ManagedDir, moved_path: &Path, partition: &TopicPartition) -> bool {
    let is_renamed = matches!(source.rename(moved_path, |_| partition.dir_name()), Ok(Some(_)));
    if is_renamed {
        source.sync_entries();
    }
    is_renamed || !source.is_online()
}

impl MoveTask {
    pub(super) fn new(log_move: Arc<LogMove>) -> Self {
        Self { log_move, copy: None, outcome: None }
    }

    /// Makes the queue skip this postponed move until the monotonic time `due_ms`.
    pub(in crate::log_manager) fn defer_until(&self, due_ms: i64) {
        self.log_move.not_before_ms.store(due_ms, Ordering::Relaxed);
    }
}

impl LogManager {
    /// Copies up to `max_bytes` of a move, and commits the move once the copy has caught up.
    pub(in crate::log_manager) fn step_move(
        &self,
        task: &mut MoveTask,
        max_bytes: u64,
    ) -> MoveStep {
        let step = task.outcome.unwrap_or_else(|| {
            let result = isolated(|| self.try_step(task, max_bytes));
            let outcome = match result.unwrap_or_else(|panic| Err(panic.into())) {
                Ok(MoveStep::Ended) => self.end_move(&task.log_move, None),
                Ok(next) => return next,
                Err(failure) => self
                    .postpone_move(&task.log_move, &failure)
                    .unwrap_or_else(|| self.end_move(&task.log_move, Some(&failure))),
            };
            *task.outcome.insert(outcome)
        });
        let is_released = task.copy.as_mut().is_none_or(LogCopy::release_peer);
        if is_released { step } else { MoveStep::Blocked }
    }

    fn try_step(&self, task: &mut MoveTask, max_bytes: u64) -> Result<MoveStep, MoveFailure> {
        let log_move = Arc::clone(&task.log_move);
        if !self.logs.read().moves.is_current(&log_move) {
            return Ok(MoveStep::Ended);
        }
        let source = &self.dirs[log_move.source];
        let destination = &self.dirs[log_move.destination];
        if let Some(offline) = [source, destination].into_iter().find(|dir| !dir.is_online()) {
            return Err(unavailable(offline));
        }
        if max_bytes == 0 || source.log_dir().is_hung() || destination.log_dir().is_hung() {
            return Ok(MoveStep::Blocked);
        }
        if let Some(path) = log_move.previous_path.as_ref().filter(|_| task.copy.is_none()) {
            destination.rename(path, |_| future_name(log_move.partition(), log_move.id))?;
        }
        let copied_bytes = task.copy.as_ref().map_or(0, LogCopy::copied_bytes);
        destination.check_space_for(log_move.log.size().saturating_sub(copied_bytes))?;
        let copy = match &mut task.copy {
            Some(copy) => copy,
            copy => copy.insert(self.begin_copy(&log_move)?),
        };
        log_move.awaits_space.store(false, Ordering::Relaxed);
        let (bytes, has_caught_up) = copy.advance(max_bytes)?;
        log_move.copied_bytes.store(copy.copied_bytes(), Ordering::Relaxed);
        log_move.end_offset.store(copy.end_offset().0, Ordering::Relaxed);
        self.mover.copied_bytes.fetch_add(bytes, Ordering::Relaxed);
        if !has_caught_up {
            return Ok(MoveStep::Copied(bytes));
        }
        let Some(prepared) = copy.prepare()? else { return Ok(MoveStep::Copied(bytes)) };
        self.prepare_destination(&log_move, destination, &prepared)?;
        self.commit(&log_move, copy, &prepared)
    }

    fn begin_copy(&self, log_move: &LogMove) -> Result<LogCopy, CopyError> {
        let LogMove { log, topic_id, future_path, .. } = log_move;
        tracing::info!(
            partition = %log_move.partition(), bytes = log.size(),
            from = %log.path().display(), to = %future_path.display(),
            "Copying a log to another log directory"
        );
        let contexts: Vec<_> = self.dirs.iter().map(|dir| Arc::clone(&dir.context)).collect();
        LogCopy::begin(log, *topic_id, &contexts, log_move.dirs(), future_path)
    }

    /// Writes the checkpoint entries and the journal entry that must be durable before the commit. This cannot be done
    /// under the writer lock, because a checkpoint of the high watermarks waits for that lock.
    fn prepare_destination(
        &self,
        log_move: &Arc<LogMove>,
        destination: &ManagedDir,
        prepared: &PreparedSwitch,
    ) -> Result<(), MoveFailure> {
        let partition = log_move.partition();
        for (name, offset) in [
            (RECOVERY_POINT_CHECKPOINT, prepared.recovery_point),
            (LOG_START_CHECKPOINT, prepared.log_start_offset),
            (CLEANER_CHECKPOINT, prepared.first_dirty_offset),
            (REPLICATION_CHECKPOINT, prepared.high_watermark),
        ] {
            let entry = offset.map(|offset| OffsetEntry::new(offset, Some(log_move.topic_id)));
            let is_written = destination.write_checkpoint(name, |previous| {
                let mut offsets = previous.clone();
                // After a cancellation, the entry may belong to another log.
                if self.logs.read().moves.is_current(log_move) {
                    offsets.remove(partition);
                    offsets.extend(entry.map(|entry| (partition.clone(), entry)));
                }
                offsets
            });
            if !is_written {
                return Err(MoveFailure::Checkpoint(destination.path().to_owned()));
            }
        }
        let key = PartitionKey { topic_id: log_move.topic_id, partition: partition.partition };
        let is_current = || self.logs.read().moves.is_current(log_move);
        Ok(destination.invalidate_journal(key, &partition.topic, &is_current)?)
    }

    /// Blocks appends, renames both directories and switches the log. Returns `Blocked` if the step must be repeated.
    fn commit(
        &self,
        log_move: &Arc<LogMove>,
        copy: &mut LogCopy,
        prepared: &PreparedSwitch,
    ) -> Result<MoveStep, MoveFailure> {
        let source = &self.dirs[log_move.source];
        let destination = &self.dirs[log_move.destination];
        let log = &log_move.log;
        let partition = log_move.partition();
        let path = destination.path_of(partition);
        let exists = destination.fs().exists(&path);
        if exists.map_err(|source| MoveLogError::Io { path: path.clone(), source })? {
            return Err(MoveFailure::Exists(path));
        }
        let Some(mut frozen) = copy.freeze(log, prepared)? else { return Ok(MoveStep::Blocked) };
        {
            let logs = self.logs.read();
            if !logs.moves.is_current(log_move) || !destination.is_online() {
                return Ok(MoveStep::Blocked);
            }
            log_move.is_committing.store(true, Ordering::SeqCst);
        }
        let renamed = source.rename(log.path(), |_| moved_name(partition, log_move.id));
        if let Ok(Some(_)) = renamed {
            source.sync_entries();
        }
        let moved_path = match renamed {
            Ok(Some(moved_path)) if source.is_online() => moved_path,
            failed => {
                // After an I/O error, only the next startup can determine whether the rename is durable.
                log_move.is_committing.store(!source.is_online(), Ordering::SeqCst);
                return Err(failed.map_or_else(MoveFailure::from, |_| unavailable(source)));
            }
        };
        match destination.rename(&log_move.future_path, |_| partition.dir_name()) {
            Ok(Some(_)) => destination.sync_entries(),
            // Such a rename has changed nothing, and no record has been appended since the commit.
            Err(error)
                if is_out_of_space(&error.source) && restore(source, &moved_path, partition) =>
            {
                frozen.cancel();
                // Until the name is durable, a startup may complete the move, so the copy must stay intact.
                log_move.is_committing.store(!source.is_online(), Ordering::SeqCst);
                return Err(error.into());
            }
            // The move is committed, so the log is unavailable until the next startup has renamed the copy.
            _ => destination.log_dir().take_offline(&format!("cannot create {}", path.display())),
        }
        copy.switch(&mut frozen);
        self.record_commit(log_move, moved_path);
        drop(frozen);
        tracing::info!(%partition, path = %path.display(), "Moved a log to another log directory");
        if let Some(((_, listener), id)) =
            self.mover.environment.get().zip(destination.directory_id)
        {
            listener(partition, log_move.topic_id, id);
        }
        Ok(MoveStep::Ended)
    }

    fn record_commit(&self, log_move: &Arc<LogMove>, moved_path: PathBuf) {
        let partition = log_move.partition();
        let mut logs = self.logs.write();
        if logs.moves.is_current(log_move) {
            logs.moves.by_partition.remove(partition);
            logs.set_dir(partition, log_move.destination);
            logs.moves.keep(partition, Leftover::new(log_move.source, moved_path));
        } else {
            // The partition was deleted while a directory was hung.
            logs.moves.discarded.push((partition.clone(), log_move.source, moved_path));
        }
    }

    /// Empties the copy of a move that has run out of space, and queues the move again. Returns `None` if it must end instead.
    ///
    /// The next attempt writes new files, so it does not repeat an fsync that has failed.
    fn postpone_move(&self, log_move: &Arc<LogMove>, failure: &MoveFailure) -> Option<MoveStep> {
        let destination = &self.dirs[log_move.destination];
        if !failure.is_out_of_space() || log_move.is_committing() || !destination.is_online() {
            return None;
        }
        let is_predicted = matches!(failure, MoveFailure::Destination(_));
        let reports_space = !is_predicted && destination.check_space_for(0).is_ok();
        // A restart resumes the move from the directory, and its topic ID accounts for the checkpoint entries.
        destination.remove_files(&log_move.future_path, Some(PARTITION_METADATA_FILE));
        log_move.copied_bytes.store(0, Ordering::Relaxed);
        log_move.end_offset.store(log_move.log.stored_start_offset().0, Ordering::Relaxed);
        let mut logs = self.logs.write();
        if !logs.moves.is_current(log_move) {
            return None;
        }
        let queue = logs.moves.queue(log_move.dirs());
        queue.started = Weak::new();
        queue.insert(Arc::clone(log_move));
        drop(logs);
        if !log_move.awaits_space.swap(true, Ordering::Relaxed) {
            let partition = log_move.partition();
            tracing::warn!(%partition, error = %failure, "A move to another log directory waits for space");
        }
        Some(MoveStep::Postponed { reports_space })
    }

    /// Deletes the copy, unless the move is or may be committed.
    fn end_move(&self, log_move: &Arc<LogMove>, failure: Option<&MoveFailure>) -> MoveStep {
        let mut logs = self.logs.write();
        let partition = log_move.partition();
        let is_current = logs.moves.is_current(log_move);
        if is_current {
            logs.moves.by_partition.remove(partition);
        }
        if !log_move.is_committing() {
            logs.moves.discard_copy(log_move);
        } else if is_current {
            let future = Leftover::new(log_move.destination, log_move.future_path.clone());
            logs.moves.keep(partition, future);
        }
        drop(logs);
        // A deleted log fails its move before it is removed from the map.
        if let Some(error) = failure.filter(|_| is_current && !log_move.log.is_closed()) {
            self.mover.failures.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%partition, %error, "Failed to move a log to another log directory");
        }
        self.dirs.iter().for_each(ManagedDir::delete_discarded);
        MoveStep::Ended
    }
}
