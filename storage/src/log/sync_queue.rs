//! The queue of logs that need to become durable, and the threads that serve it.
//!
//! One thread commits all queued logs together through the journal (`commit.rs`); the next group accumulates while it
//! waits for the disk. The other threads fsync files: for logs with too much data for the journal, for all logs if
//! there is no journal, and for dirty logs when it is half full (`flush.rs`).
//!
//! A log is queued at most once, which bounds the queue. A request that arrives during the log's fsync is queued
//! afterwards, so two threads never contend for one log.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::Log;
use super::commit::{Fate, GroupCommit, commit};
use super::flush_timer::FlushTimer;
use super::together::gather;
use crate::isolate::isolated;
use crate::journal::{CommitError, Journal, PartitionKey};

/// Delay before retrying a log that another thread was flushing or truncating.
const BUSY_RETRY: Duration = Duration::from_millis(1);

/// A log's state in the queue. Accessed only under the queue's lock.
#[derive(Debug, Default)]
pub(super) struct QueueState(Mutex<State>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Queued,
    Syncing,
    /// Being fsynced, with another request pending.
    SyncingAndWanted,
}

/// A handle to the sync queue. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SyncQueue {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    journal: Option<Arc<Journal>>,
    timer: FlushTimer,
    queue: Mutex<Queue>,
    wake_commit: Condvar,
    wake_files: Condvar,
    /// The logs that can become dirty in the journal.
    logs: Mutex<HashMap<PartitionKey, Weak<Log>>>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Logs for the next journal commit.
    wanted: Vec<Arc<Log>>,
    /// Logs whose own files must be fsynced.
    files: VecDeque<Arc<Log>>,
    /// Dirty logs to flush because the journal is filling up.
    settling: VecDeque<Arc<Log>>,
    /// Number of logs in `dirty`, plus those being flushed.
    unsettled: usize,
    stopped: bool,
    committer_stopped: bool,
}

/// The threads that serve a queue. Dropping this drains the queue and stops them.
#[derive(Debug)]
pub struct SyncThreads {
    queue: SyncQueue,
    committer: Option<JoinHandle<()>>,
    threads: Vec<JoinHandle<()>>,
}

/// A task for a thread that fsyncs files.
enum Work {
    Sync(Arc<Log>),
    Settle(Arc<Log>),
}

impl SyncQueue {
    /// Creates a queue without a journal. Serve it with [`SyncThreads::start`] or [`SyncQueue::run_pending`].
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a queue that commits through `journal`, if any, and schedules `flush.ms` on `timer`.
    pub fn with(journal: Option<Arc<Journal>>, timer: FlushTimer) -> Self {
        let shared = Shared { journal, timer, ..Shared::default() };
        Self { shared: Arc::new(shared) }
    }

    pub(crate) fn journal(&self) -> Option<&Arc<Journal>> {
        self.shared.journal.as_ref()
    }

    pub(super) fn timer(&self) -> &FlushTimer {
        &self.shared.timer
    }

    /// Registers a log that can become dirty in the journal.
    pub(super) fn register(&self, key: PartitionKey, log: &Arc<Log>) {
        if self.shared.journal.is_some() {
            self.shared.logs.lock().insert(key, Arc::downgrade(log));
        }
    }

    /// Removes `log`, unless a newer log of the same partition has replaced it during a deferred deletion.
    pub(super) fn unregister(&self, key: PartitionKey, log: &Arc<Log>) {
        let mut logs = self.shared.logs.lock();
        if logs.get(&key).is_some_and(|known| std::ptr::eq(known.as_ptr(), Arc::as_ptr(log))) {
            logs.remove(&key);
        }
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Requests that everything appended to `log` so far becomes durable.
    pub fn push(&self, log: &Arc<Log>) {
        if !gather(log) {
            self.push_all([Arc::clone(log)]);
        }
    }

    /// Like `push` for several logs, which the next commit takes together.
    pub(super) fn push_all(&self, logs: impl IntoIterator<Item = Arc<Log>>) {
        let mut queue = self.shared.queue.lock();
        for log in logs {
            let mut state = log.queue_state.0.lock();
            match *state {
                State::Idle => {
                    *state = State::Queued;
                    drop(state);
                    self.enqueue(&mut queue, log);
                }
                State::Syncing => *state = State::SyncingAndWanted,
                State::Queued | State::SyncingAndWanted => {}
            }
        }
    }

    fn enqueue(&self, queue: &mut Queue, log: Arc<Log>) {
        if self.shared.journal.is_some() && !queue.committer_stopped {
            queue.wanted.push(log);
            self.shared.wake_commit.notify_one();
        } else {
            queue.files.push_back(log);
            self.shared.wake_files.notify_one();
        }
    }

    /// Runs all queued work on the calling thread, for tests and for use without threads.
    pub fn run_pending(&self) {
        loop {
            let group = self.shared.queue.lock().take_wanted();
            let had_group = !group.is_empty();
            self.commit(group, true);
            let work = self.shared.queue.lock().take_work();
            match work {
                Some(work) => self.work_off(work),
                None if !had_group => return,
                None => {}
            }
        }
    }

    /// Returns whether [`SyncQueue::run_pending`] has work to do.
    pub fn has_pending(&self) -> bool {
        let queue = self.shared.queue.lock();
        !(queue.wanted.is_empty() && queue.files.is_empty() && queue.settling.is_empty())
    }

    /// Drops the queued work, as in a crash. This breaks the reference cycle between the queue and its logs.
    pub fn abandon(&self) {
        let Queue { wanted, files, settling, .. } = std::mem::take(&mut *self.shared.queue.lock());
        drop((wanted, files, settling));
    }

    /// Flushes all dirty logs on the calling thread, which must hold no log's lock. An error takes the directory
    /// offline.
    pub fn settle_all(&self) {
        let Some(journal) = self.journal() else { return };
        for log in self.debtors(journal) {
            // A deleted log needs no flush.
            let _ = log.isolated("flushed", || log.settle());
        }
        self.write_to_journal(Journal::make_room);
    }

    /// Writes the durable end offsets of the logs that fsynced their own files to the journal.
    pub fn write_notes(&self) {
        self.write_to_journal(Journal::write_notes);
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

    pub(super) fn debtors(&self, journal: &Journal) -> Vec<Arc<Log>> {
        let debtors = journal.debtors();
        let logs = self.shared.logs.lock();
        debtors.iter().filter_map(|key| logs.get(key)?.upgrade()).collect()
    }

    /// Commits a group taken from the queue. Without `wait`, busy logs are requeued. Returns whether any was.
    fn commit(&self, logs: Vec<Arc<Log>>, wait: bool) -> bool {
        let Some(journal) = self.journal().filter(|_| !logs.is_empty()) else { return false };
        let committed = match isolated(|| commit(journal, &logs, wait)) {
            Ok(Ok(committed)) => committed,
            Ok(Err(error)) => {
                journal.dir().take_offline(&error.to_string());
                logs.iter().for_each(|log| drop(log.fail_waiters()));
                GroupCommit::default()
            }
            Err(reason) => {
                logs.iter().for_each(|log| log.panicked("synced", &reason));
                GroupCommit::default()
            }
        };
        if committed.is_full || journal.is_half_full() {
            self.begin_settling(journal);
        }
        let mut is_busy = false;
        let mut queue = self.shared.queue.lock();
        let mut fates = committed.fates.into_iter();
        for log in logs {
            match fates.next().unwrap_or_default() {
                Fate::Done => self.finish(&mut queue, log),
                Fate::ByFiles => {
                    *log.queue_state.0.lock() = State::Queued;
                    queue.files.push_back(log);
                    self.shared.wake_files.notify_one();
                }
                Fate::Busy => {
                    *log.queue_state.0.lock() = State::Queued;
                    queue.wanted.push(log);
                    is_busy = true;
                }
            }
        }
        is_busy
    }

    /// Marks a log as done, or requeues it if another request has arrived.
    fn finish(&self, queue: &mut Queue, log: Arc<Log>) {
        let mut state = log.queue_state.0.lock();
        if *state == State::SyncingAndWanted {
            *state = State::Queued;
            drop(state);
            self.enqueue(queue, log);
        } else {
            *state = State::Idle;
        }
    }

    fn begin_settling(&self, journal: &Journal) {
        if self.shared.queue.lock().unsettled > 0 {
            return;
        }
        let debtors = self.debtors(journal);
        let mut queue = self.shared.queue.lock();
        queue.unsettled += debtors.len();
        queue.settling.extend(debtors);
        self.shared.wake_files.notify_all();
    }

    fn work_off(&self, work: Work) {
        match work {
            Work::Sync(log) => {
                if let Some(Err(_)) = log.isolated("synced", || log.flush()) {
                    log.fail_waiters();
                }
                self.finish(&mut self.shared.queue.lock(), log);
            }
            Work::Settle(log) => {
                // An error has been logged and has taken the directory offline.
                let _ = log.isolated("flushed", || log.settle());
                let mut queue = self.shared.queue.lock();
                queue.unsettled -= 1;
                let is_last = queue.unsettled == 0;
                drop(queue);
                if is_last {
                    self.write_to_journal(Journal::make_room);
                }
            }
        }
    }

    fn commit_until_stopped(&self) {
        let mut is_busy = false;
        loop {
            let mut queue = self.shared.queue.lock();
            if is_busy && !queue.stopped {
                self.shared.wake_commit.wait_for(&mut queue, BUSY_RETRY);
            }
            while queue.wanted.is_empty() {
                if queue.stopped {
                    return;
                }
                self.shared.wake_commit.wait(&mut queue);
            }
            let group = queue.take_wanted();
            drop(queue);
            is_busy = self.commit(group, false);
        }
    }

    fn sync_until_stopped(&self) {
        loop {
            let mut queue = self.shared.queue.lock();
            let work = loop {
                match queue.take_work() {
                    Some(work) => break work,
                    None if queue.committer_stopped => return,
                    None => self.shared.wake_files.wait(&mut queue),
                }
            };
            drop(queue);
            self.work_off(work);
        }
    }
}

impl Queue {
    fn take_wanted(&mut self) -> Vec<Arc<Log>> {
        let logs = std::mem::take(&mut self.wanted);
        for log in &logs {
            *log.queue_state.0.lock() = State::Syncing;
        }
        logs
    }

    /// Prefers fsyncs, which have waiters, to background flushes.
    fn take_work(&mut self) -> Option<Work> {
        if let Some(log) = self.files.pop_front() {
            *log.queue_state.0.lock() = State::Syncing;
            return Some(Work::Sync(log));
        }
        self.settling.pop_front().map(Work::Settle)
    }
}

impl SyncThreads {
    /// Starts `count` threads that fsync files, plus a commit thread if there is a journal. A `count` of 0 starts none.
    /// A log is never fsynced by two threads at once.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn start(queue: &SyncQueue, count: usize) -> io::Result<Self> {
        let mut started =
            Self { queue: queue.clone(), committer: None, threads: Vec::with_capacity(count) };
        if count > 0 && queue.journal().is_some() {
            let queue = queue.clone();
            let thread = thread::Builder::new().name("log-commit".to_owned());
            started.committer = Some(thread.spawn(move || queue.commit_until_stopped())?);
        }
        for number in 0..count {
            let queue = queue.clone();
            let thread = thread::Builder::new().name(format!("log-sync-{number}"));
            started.threads.push(thread.spawn(move || queue.sync_until_stopped())?);
        }
        Ok(started)
    }
}

impl Drop for SyncThreads {
    fn drop(&mut self) {
        let shared = &self.queue.shared;
        shared.queue.lock().stopped = true;
        shared.wake_commit.notify_all();
        // Each thread catches the panics of its work.
        if let Some(committer) = self.committer.take() {
            let _ = committer.join();
        }
        shared.queue.lock().committer_stopped = true;
        shared.wake_files.notify_all();
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}
