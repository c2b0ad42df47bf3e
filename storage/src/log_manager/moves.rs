//! Moves logs between the log directories of a node (AlterReplicaLogDirs, KIP-113).
//!
//! | step | on disk | startup after a crash |
//! |---|---|---|
//! | 1 | the log is copied to `<partition>.<id>-future` in the destination | copies it again |
//! | 2 | the destination's checkpoints get the log's offsets; the copy is completed and fsynced | the same |
//! | 3 | the source is renamed to `<partition>.<id>-moved`, which commits the move | continues with step 4 |
//! | 4 | the copy is renamed to `<partition>` | nothing to do |
//! | 5 | the `-moved` directory is deleted, after the metadata has named the destination | the same |
//!
//! Appends are blocked from the end of step 2 until step 4 is durable. A move that runs out of space empties its copy, because
//! producers need the space more, and returns to its queue. In step 4, it first undoes step 3. If that finds no space either,
//! the destination goes offline.
//!
//! Invariants:
//!
//! - At most one directory has the partition's name, and it holds the complete log. This also holds for a build
//!   without moves, which ignores the other two names.
//! - A copy becomes the log only together with the `-moved` directory of the same ID. Once appends are unblocked or the
//!   process has ended, that directory never becomes a log again.
//! - Until step 5, the source keeps the `-moved` directory and the log's recovery point. If the destination is offline
//!   at startup, the partition is therefore offline instead of being recreated empty in the source.
//!
//! Replication does not notice a move, because the `Log` stays the same. If the destination fails before the broker has
//! reported it (KIP-858), the controller still records it, and removes the replica from the ISR.
//!
//! | file | contents |
//! |---|---|
//! | `request.rs` | starting and cancelling a move |
//! | `worker.rs` | the threads and the throttle |
//! | `task.rs` | steps 1 to 4 |
//! | `leftovers.rs` | startup, and step 5 |

mod leftovers;
mod request;
mod task;
mod worker;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use protocol_codec::Uuid;

use crate::TopicPartition;
use crate::log::Log;
use leftovers::Leftover;

pub(super) use leftovers::complete_committed_moves;
pub use request::MoveLogError;
#[cfg(test)]
pub(super) use task::{MoveStep, MoveTask};
pub(super) use worker::Mover;
pub use worker::{MoveListener, MoveStatus};

/// A queued or running move.
#[derive(Debug)]
pub(super) struct LogMove {
    pub(super) log: Arc<Log>,
    pub(super) topic_id: Uuid,
    /// The ID in the names of the `-future` and `-moved` directories.
    id: Uuid,
    /// The position in the request order, which is set when the move is queued.
    sequence: u64,
    /// Indexes into `LogManager::dirs`.
    source: usize,
    pub(super) destination: usize,
    future_path: PathBuf,
    /// The copy of an interrupted move, if startup had no space to rename it to `future_path`.
    previous_path: Option<PathBuf>,
    /// The size of the log when the move was requested.
    requested_bytes: u64,
    pub(super) copied_bytes: AtomicU64,
    /// The end offset of the copy.
    pub(super) end_offset: AtomicI64,
    /// The source may have been renamed, so the move can no longer be cancelled and its copy must not be deleted. It is
    /// set under the lock of the map and the log's writer lock.
    is_committing: AtomicBool,
    /// The move has found no space, and has not started another copy since.
    awaits_space: AtomicBool,
    /// The monotonic time before which a postponed move does not start again.
    not_before_ms: AtomicI64,
}

/// The moves of a node. It is part of the map of logs, and shares its lock.
#[derive(Debug, Default)]
pub(super) struct MoveTable {
    /// A move is cancelled by removing it from this map.
    pub(super) by_partition: HashMap<TopicPartition, Arc<LogMove>>,
    /// One queue for each pair of source and destination.
    queues: BTreeMap<(usize, usize), MoveQueue>,
    next_sequence: u64,
    leftovers: HashMap<TopicPartition, Vec<Leftover>>,
    /// Directories to delete, with the index of their log directory.
    discarded: Vec<(TopicPartition, usize, PathBuf)>,
    /// The requested log directory of replicas that this node does not host yet.
    pub(super) preferred: HashMap<TopicPartition, usize>,
}

/// The moves from one log directory to another. One request can queue every log, so only postponed moves are ever scanned.
#[derive(Debug, Default)]
struct MoveQueue {
    /// The moves that have not started, by sequence number.
    waiting: BTreeMap<u64, Arc<LogMove>>,
    /// The sum of their `requested_bytes`.
    waiting_bytes: u64,
    /// The move that started last. It may have ended.
    started: Weak<LogMove>,
    /// The sequence number after that move. The moves take turns from here on, so one that awaits space delays no other.
    next_sequence: u64,
    has_thread: bool,
}

impl MoveQueue {
    fn insert(&mut self, log_move: Arc<LogMove>) {
        self.waiting_bytes += log_move.requested_bytes;
        self.waiting.insert(log_move.sequence, log_move);
    }

    /// Takes the next move that is due at the monotonic time `now_ms`.
    fn start_next(&mut self, now_ms: i64) -> Option<Arc<LogMove>> {
        let earlier = self.waiting.range(..self.next_sequence);
        let mut in_turn = self.waiting.range(self.next_sequence..).chain(earlier);
        let (&sequence, _) =
            in_turn.find(|(_, it)| it.not_before_ms.load(Ordering::Relaxed) <= now_ms)?;
        let next = self.remove(sequence)?;
        self.next_sequence = sequence + 1;
        self.started = Arc::downgrade(&next);
        Some(next)
    }

    fn remove(&mut self, sequence: u64) -> Option<Arc<LogMove>> {
        let removed = self.waiting.remove(&sequence)?;
        self.waiting_bytes -= removed.requested_bytes;
        Some(removed)
    }
}

impl LogMove {
    fn partition(&self) -> &TopicPartition {
        self.log.topic_partition()
    }

    fn dirs(&self) -> (usize, usize) {
        (self.source, self.destination)
    }

    fn is_committing(&self) -> bool {
        self.is_committing.load(Ordering::SeqCst)
    }
}

impl MoveTable {
    fn queue(&mut self, dirs: (usize, usize)) -> &mut MoveQueue {
        self.queues.entry(dirs).or_default()
    }

    /// Returns whether `log_move` has neither ended nor been cancelled.
    fn is_current(&self, log_move: &Arc<LogMove>) -> bool {
        self.by_partition.get(log_move.partition()).is_some_and(|own| Arc::ptr_eq(own, log_move))
    }

    /// Cancels the move of `partition`. The thread of a running move deletes its copy.
    fn cancel(&mut self, partition: &TopicPartition) {
        let Some(cancelled) = self.by_partition.remove(partition) else { return };
        tracing::info!(%partition, "Cancelled the move to another log directory");
        if self.queue(cancelled.dirs()).remove(cancelled.sequence).is_some() {
            self.discard_copy(&cancelled);
        }
    }

    fn discard_copy(&mut self, log_move: &LogMove) {
        for path in log_move.previous_path.iter().chain([&log_move.future_path]) {
            self.discarded.push((log_move.partition().clone(), log_move.destination, path.clone()));
        }
    }

    /// Cancels the move of a partition that is deleted or recreated, and discards all other copies of it.
    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        self.cancel(partition);
        for leftover in self.leftovers.remove(partition).unwrap_or_default() {
            self.discarded.push((partition.clone(), leftover.dir, leftover.path));
        }
    }

    /// Returns whether there are copies other than the log and the one of a current move.
    pub(super) fn has_leftovers(&self, partition: &TopicPartition) -> bool {
        self.leftovers.contains_key(partition)
    }

    /// Returns whether the log directory at `dir` has such a directory of `partition`.
    pub(super) fn has_copy_in(&self, partition: &TopicPartition, dir: usize) -> bool {
        self.by_partition.get(partition).is_some_and(|log_move| log_move.destination == dir)
            || self.leftovers.get(partition).is_some_and(|all| all.iter().any(|l| l.dir == dir))
    }
}
