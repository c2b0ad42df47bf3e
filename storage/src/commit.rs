//! Makes the logs of one log directory durable: the queue of logs that need an fsync, and the threads that serve it.
//!
//! A thread commits all queued logs together (`run.rs`); the next group accumulates while it waits for the disk. On a slow
//! disk, several commits overlap (`commits.rs`).
//! The other threads fsync files: for the running commit, for logs with too much data for a commit, for all logs if
//! there is no journal, and for logs that are dirty in the journal (`flush_round.rs`). They all see a log only as a
//! [`SyncTarget`].
//!
//! A log is queued at most once, which bounds the queue. A request that arrives while the log is flushed or copied into a
//! frame is queued afterwards, so two threads never contend for one log.

mod commits;
pub(crate) mod deferred_wakes;
mod finish_queue;
mod flush_round;
pub(crate) mod flush_timer;
mod group;
mod policy;
mod run;
pub(crate) mod scope;
mod segments;
pub(crate) mod target;
mod threads;

pub use commits::CommitTotals;
pub use policy::CommitPath;
pub use threads::SyncThreads;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};

use self::commits::Commits;
use self::finish_queue::FinishQueue;
use self::flush_timer::FlushTimer;
use self::scope::defer_sync;
use self::segments::SegmentSyncs;
use self::target::{DirtySync, SyncState, SyncTarget};
use self::threads::ThreadPool;
use crate::isolate::isolated;
use crate::journal::{CommitError, Journal, PartitionKey};
use crate::lock::{Condvar, Mutex, MutexGuard, check_outside_scope, rank};

/// A handle to the sync queue. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SyncQueue {
    shared: Arc<QueueShared>,
}

#[derive(Debug, Default)]
struct QueueShared {
    journal: Option<Arc<Journal>>,
    timer: FlushTimer,
    unfinished: FinishQueue,
    queue: Mutex<PendingSyncs, rank::CommitQueue>,
    wake_commit: Condvar,
    wake_files: Condvar,
    /// The logs that can become dirty in the journal.
    logs: Mutex<HashMap<PartitionKey, Weak<dyn SyncTarget>>>,
}

type QueueGuard<'a> = MutexGuard<'a, PendingSyncs, rank::CommitQueue>;

/// A request to make a log durable.
pub(crate) struct SyncRequest {
    pub(crate) log: Arc<dyn SyncTarget>,
    /// The batch has caused a request already, so the policy must not count this one.
    pub(crate) is_repeated: bool,
}

#[derive(Debug, Default)]
struct PendingSyncs {
    /// Logs for the next group commit.
    to_commit: Vec<Arc<dyn SyncTarget>>,
    commits: Commits,
    /// The fsyncs of the running commit.
    segments: Weak<SegmentSyncs>,
    /// Logs whose own files must be fsynced.
    files: VecDeque<Arc<dyn SyncTarget>>,
    /// The next round of background flushes, until a thread takes it.
    round: Option<Round>,
    /// Whether a round is waiting or running.
    is_flushing: bool,
    /// The most threads that a round uses. With 0 or 1, it starts none.
    round_threads: usize,
    committers: ThreadPool,
    pool: ThreadPool,
    stopped: bool,
    committer_stopped: bool,
}

/// Dirty logs to flush in the background.
#[derive(Debug)]
struct Round {
    logs: Vec<Arc<dyn SyncTarget>>,
    /// Whether the journal's space is freed at once afterwards. Otherwise the next commit does so at no cost.
    must_reclaim: bool,
}

/// A task for a thread that fsyncs files.
enum SyncTask {
    Commit(Arc<SegmentSyncs>),
    Sync(Arc<dyn SyncTarget>),
    FlushDirty(Round),
}

impl SyncQueue {
    /// Creates a queue without a journal. Serve it with [`SyncThreads::start`] or [`SyncQueue::run_pending`].
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a queue that commits through `journal`, if any.
    pub fn with(journal: Option<Arc<Journal>>) -> Self {
        let shared = QueueShared { journal, ..QueueShared::default() };
        Self { shared: Arc::new(shared) }
    }

    pub(crate) fn journal(&self) -> Option<&Arc<Journal>> {
        self.shared.journal.as_ref()
    }

    pub(crate) fn commit_totals(&self) -> CommitTotals {
        self.shared.queue.lock().commits.totals()
    }

    pub(crate) fn timer(&self) -> &FlushTimer {
        &self.shared.timer
    }

    /// Registers a log that can become dirty in the journal.
    pub(crate) fn register(&self, key: PartitionKey, log: Weak<dyn SyncTarget>) {
        if self.shared.journal.is_some() {
            self.shared.logs.lock().insert(key, log);
        }
    }

    /// Removes `log`, unless a newer log of the same partition has replaced it during a deferred deletion.
    pub(crate) fn unregister(&self, key: PartitionKey, log: &dyn SyncTarget) {
        let mut logs = self.shared.logs.lock();
        if logs.get(&key).is_some_and(|registered| std::ptr::addr_eq(registered.as_ptr(), log)) {
            logs.remove(&key);
        }
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Requests that everything appended to `log` so far becomes durable.
    pub(crate) fn push(&self, log: Arc<dyn SyncTarget>) {
        self.push_request(SyncRequest { log, is_repeated: false });
    }

    pub(crate) fn push_request(&self, request: SyncRequest) {
        if let Some(request) = defer_sync(request) {
            self.push_all([request]);
        }
    }

    /// Queues several logs, which the next commit takes together.
    fn push_all(&self, requests: impl IntoIterator<Item = SyncRequest>) {
        let mut queue = self.shared.queue.lock();
        for SyncRequest { log, is_repeated } in requests {
            queue.commits.add_request(is_repeated);
            let mut state = log.queue_state().0.lock();
            match *state {
                SyncState::Idle => {
                    *state = SyncState::Queued;
                    drop(state);
                    self.enqueue(&mut queue, log);
                }
                SyncState::Syncing => *state = SyncState::SyncingAndRequested,
                SyncState::Queued | SyncState::SyncingAndRequested => {}
            }
        }
        self.wake_committer(queue);
    }

    fn enqueue(&self, queue: &mut PendingSyncs, log: Arc<dyn SyncTarget>) {
        if self.shared.journal.is_some() && !queue.committer_stopped {
            queue.to_commit.push(log);
        } else {
            queue.files.push_back(log);
            self.wake_fsync_threads(queue, 1);
        }
    }

    /// Runs all queued work on the calling thread, for tests and for use without threads.
    pub fn run_pending(&self) {
        self.run_pending_by(CommitPath::Journal);
    }

    /// Like [`SyncQueue::run_pending`], with the given path for all commits.
    pub fn run_pending_by(&self, path: CommitPath) {
        check_outside_scope();
        loop {
            let mut queue = self.shared.queue.lock();
            let had_group = !queue.to_commit.is_empty() && !queue.commits.is_writing();
            if had_group {
                queue = self.commit(queue, true, Some(path));
            }
            let work = queue.take_task();
            drop(queue);
            match work {
                Some(work) => self.run_task(work),
                None if !had_group => return,
                None => {}
            }
        }
    }

    /// Returns whether [`SyncQueue::run_pending`] has work to do.
    pub fn has_pending(&self) -> bool {
        let queue = self.shared.queue.lock();
        !(queue.to_commit.is_empty() && queue.files.is_empty() && queue.round.is_none())
    }

    /// Drops the queued work, as in a crash. This breaks the reference cycle between the queue and its logs.
    pub fn abandon(&self) {
        let mut queue = self.shared.queue.lock();
        let mut work = std::mem::take(&mut *queue);
        queue.pool = std::mem::take(&mut work.pool);
        queue.committers = std::mem::take(&mut work.committers);
        queue.commits = std::mem::take(&mut work.commits);
        // Dropping a log may need the lock.
        drop(queue);
    }

    /// Flushes all dirty logs, and waits for that. The caller must hold no log's lock. An error takes the directory
    /// offline.
    pub fn flush_all_dirty(&self) {
        let Some(journal) = self.journal() else { return };
        self.flush_and_reclaim(&self.dirty_logs(journal));
    }

    /// Marks the logs that are dirty now for [`SyncQueue::flush_expired`].
    pub(crate) fn expire_dirty(&self) {
        if let Some(journal) = self.journal() {
            journal.expire_dirty();
        }
    }

    /// Like [`SyncQueue::flush_all_dirty`], for the expired logs that are due in this tick.
    pub(crate) fn flush_expired(&self) {
        let Some(journal) = self.journal() else { return };
        let expired = self.find_logs(&journal.take_expired_flushes());
        if !expired.is_empty() {
            self.flush_and_reclaim(&expired);
        }
    }

    fn flush_and_reclaim(&self, logs: &[Arc<dyn SyncTarget>]) {
        self.flush_dirty_logs(logs);
        self.write_to_journal(Journal::reclaim_space);
    }

    /// Flushes all dirty logs on the calling thread. It advances no recovery point, because the caller may hold a log's
    /// locks.
    pub(crate) fn reclaim_journal_space(&self, journal: &Journal) {
        for log in self.dirty_logs(journal) {
            if let Ok(DirtySync::NeedsFlush) = log.sync_dirty() {
                self.push(log);
            }
        }
        self.write_to_journal(Journal::reclaim_space);
    }

    /// Writes the durable end offsets of the logs that fsynced their own files to the journal.
    pub fn write_durable_ends(&self) {
        self.write_to_journal(Journal::write_durable_ends);
    }

    /// Ignores a full journal, which has been logged. Any other error takes the directory offline.
    fn write_to_journal(&self, write: impl Fn(&Journal) -> Result<(), CommitError>) {
        let Some(journal) = self.journal() else { return };
        if journal.dir().is_offline() {
            return;
        }
        match isolated(|| write(journal)) {
            Ok(Ok(()) | Err(CommitError::Full)) => {}
            Ok(Err(error)) => journal.dir().take_offline(&error.to_string()),
            Err(reason) => journal.dir().take_offline(&format!("a panic in its journal: {reason}")),
        }
    }

    fn dirty_logs(&self, journal: &Journal) -> Vec<Arc<dyn SyncTarget>> {
        self.find_logs(&journal.dirty_partitions())
    }

    fn find_logs(&self, keys: &[PartitionKey]) -> Vec<Arc<dyn SyncTarget>> {
        let logs = self.shared.logs.lock();
        keys.iter().filter_map(|key| logs.get(key)?.upgrade()).collect()
    }

    /// Marks a log as done, or requeues it if another request has arrived. Returns the log instead if it has moved to
    /// another log directory. The caller then pushes it to its new queue, after releasing this queue's lock.
    fn finish(
        &self,
        queue: &mut PendingSyncs,
        log: Arc<dyn SyncTarget>,
    ) -> Option<Arc<dyn SyncTarget>> {
        let mut state = log.queue_state().0.lock();
        let is_requested = *state == SyncState::SyncingAndRequested;
        let is_requeued = is_requested && self.is(log.queue());
        *state = if is_requeued { SyncState::Queued } else { SyncState::Idle };
        drop(state);
        if is_requeued {
            self.enqueue(queue, log);
            return None;
        }
        is_requested.then_some(log)
    }

    /// Queues the background flushes that are due, unless earlier ones are still running.
    fn queue_flushes(&self, journal: &Journal, is_full: bool, step: u64) {
        if self.shared.queue.lock().is_flushing {
            return;
        }
        let due = if is_full { journal.dirty_partitions() } else { journal.take_due_flushes(step) };
        let logs = self.find_logs(&due);
        let must_reclaim = is_full || journal.is_nearly_full();
        if !logs.is_empty() {
            let mut queue = self.shared.queue.lock();
            queue.round = Some(Round { logs, must_reclaim });
            queue.is_flushing = true;
            self.wake_fsync_threads(&mut queue, 1);
        } else if must_reclaim {
            self.write_to_journal(Journal::reclaim_space);
        }
    }

    fn run_task(&self, work: SyncTask) {
        match work {
            SyncTask::Commit(syncs) => syncs.run(),
            SyncTask::Sync(log) => {
                let flushed = log.isolated("synced", || log.flush_records());
                if let Some(Err(_)) = flushed {
                    log.fail(None);
                }
                let mut queue = self.shared.queue.lock();
                let moved = self.finish(&mut queue, Arc::clone(&log));
                self.wake_committer(queue);
                if let Some(log) = moved {
                    log.queue().push(Arc::clone(&log));
                }
                if let Some(Ok(end)) = flushed {
                    self.shared.unfinished.finish(&log, end);
                }
            }
            SyncTask::FlushDirty(Round { logs, must_reclaim }) => {
                self.flush_dirty_logs(&logs);
                self.shared.queue.lock().is_flushing = false;
                if must_reclaim {
                    self.write_to_journal(Journal::reclaim_space);
                }
            }
        }
    }
}

impl PendingSyncs {
    fn take_commit_group(&mut self) -> Vec<Arc<dyn SyncTarget>> {
        let logs = std::mem::take(&mut self.to_commit);
        for log in &logs {
            *log.queue_state().0.lock() = SyncState::Syncing;
        }
        logs
    }

    /// Prefers the running commit, and then the round: a full journal sends all logs to `files`, and stays full until
    /// the round has ended.
    fn take_task(&mut self) -> Option<SyncTask> {
        if let Some(syncs) = self.segments.upgrade().filter(|syncs| syncs.has_waiting()) {
            return Some(SyncTask::Commit(syncs));
        }
        if let Some(round) = self.round.take() {
            return Some(SyncTask::FlushDirty(round));
        }
        let log = self.files.pop_front()?;
        *log.queue_state().0.lock() = SyncState::Syncing;
        Some(SyncTask::Sync(log))
    }
}
