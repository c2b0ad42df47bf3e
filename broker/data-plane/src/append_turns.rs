//! Lets the producers of a slow log directory wait without a thread.
//!
//! An append occupies a thread while it waits for the disk or for its log's writer lock. Once many do so in one directory,
//! it is *busy*, and each further append needs a *turn*. All partitions share some turns, and each has one more of its own,
//! so a blocked partition cannot take the turns of the others.
//!
//! Only threads make a directory busy, and waiting requests do not. A healthy disk therefore ends the queueing at once. On a
//! slow one, the holders of the shared turns keep the directory busy, so new requests queue behind the waiting ones.
//!
//! Appends that do not block are counted too, so the threshold exceeds the number of workers. The number of turns does not grow
//! with it. On a large server, new requests may therefore pass the waiting ones, which still get every turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use broker_replication::Partition;
use node_common::blocking;
use node_common::fair_semaphore::{FairPermit, FairSemaphore};
use protocol_codec::Uuid;
use storage::{Log, LogDir, LogManager};

/// The appends that make a directory busy, unless the node has as many workers. As many turns are shared, and twice as many
/// partitions can use their own, so its producers occupy about four times as many threads. The limit can be exceeded by the
/// appends that check at once.
const BUSY_APPENDS: usize = 32;

/// The sum of that number over all directories, which can be slow together. It leaves half of the 512 spare threads free.
const BUSY_APPENDS_PER_NODE: usize = 64;

/// The lower limit for a node with very many directories.
const BUSY_APPENDS_MIN: usize = 4;

/// The turns of all log directories of a node.
#[derive(Debug)]
pub(crate) struct AppendTurns(Box<[(Arc<LogDir>, DirTurns)]>);

/// The turns of one log directory. The alignment keeps the counters of two directories in separate cache lines.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct DirTurns {
    active: AtomicUsize,
    busy_from: usize,
    turns: FairSemaphore<(Uuid, i32)>,
}

/// Counts an append until it is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct ActiveAppend<'a>(&'a AtomicUsize);

impl AppendTurns {
    pub(crate) fn new(logs: &LogManager) -> Self {
        let dirs = logs.log_dirs().count();
        let workers = blocking::workers();
        let turns = logs.log_dirs().map(|dir| (Arc::clone(dir), DirTurns::one_of(dirs, workers)));
        Self(turns.collect())
    }

    #[inline]
    fn of(&self, log: &Log) -> Option<&DirTurns> {
        let dir = log.dir();
        self.0.iter().find(|(other, _)| Arc::ptr_eq(dir, other)).map(|(_, turns)| turns)
    }

    /// Counts an append to `log`, with or without a turn.
    #[inline]
    pub(crate) fn start_append(&self, log: &Log) -> Option<ActiveAppend<'_>> {
        let active = &self.of(log)?.active;
        active.fetch_add(1, Relaxed);
        Some(ActiveAppend(active))
    }

    /// Returns the turns of the log's directory if an append needs one.
    #[inline]
    pub(crate) fn if_busy(&self, log: &Log) -> Option<&DirTurns> {
        self.of(log).filter(|dir| dir.active.load(Relaxed) >= dir.busy_from)
    }
}

impl DirTurns {
    fn one_of(dirs: usize, workers: usize) -> Self {
        let share = (BUSY_APPENDS_PER_NODE / dirs).clamp(BUSY_APPENDS_MIN, BUSY_APPENDS);
        let turns = FairSemaphore::new(2 * share, share);
        Self { active: AtomicUsize::new(0), busy_from: share.max(workers + 1), turns }
    }

    /// Returns a turn if `partition` can have one now.
    #[cold]
    pub(crate) fn try_turn(&self, partition: &Partition) -> Option<FairPermit> {
        self.turns.try_acquire(key(partition))
    }

    /// Waits for a turn. The caller must keep polling, or the turn stays unused.
    pub(crate) async fn turn(&self, partition: &Partition) -> FairPermit {
        self.turns.acquire(key(partition)).await
    }
}

fn key(partition: &Partition) -> (Uuid, i32) {
    (partition.topic_id(), partition.topic_partition().partition)
}

impl Drop for ActiveAppend<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_workers_alone_cannot_make_a_directory_busy() {
        for (dirs, workers, busy_from) in [(1, 5, 32), (1, 65, 66), (16, 2, 4), (16, 33, 34)] {
            assert_eq!(DirTurns::one_of(dirs, workers).busy_from, busy_from);
        }
    }
}
