//! The commit threads and the fsync threads of a sync queue.

use std::thread::JoinHandle;
use std::time::Instant;
use std::{io, thread};

use super::commits::NextCommit;
use super::{PendingSyncs, QueueGuard, SyncQueue};
use crate::journal::OVERLAPPING_FRAMES_MAX;
use crate::lock::check_outside_scope;

/// The threads that serve a queue. Dropping this drains the queue and stops them.
#[derive(Debug)]
pub struct SyncThreads {
    queue: SyncQueue,
}

/// Threads of one kind. They are started as they are needed, and run until the queue stops.
#[derive(Debug, Default)]
pub(crate) struct ThreadPool {
    threads: Vec<JoinHandle<()>>,
    threads_max: usize,
}

/// The name of a pool's threads, and their function.
type ThreadKind = (&'static str, fn(&SyncQueue));

const COMMITTER: ThreadKind = ("log-commit", SyncQueue::commit_until_stopped);
const SYNCER: ThreadKind = ("log-sync", SyncQueue::sync_until_stopped);

impl ThreadPool {
    fn spawn(&mut self, queue: &SyncQueue, (name, run): ThreadKind) -> io::Result<()> {
        let queue = queue.clone();
        let thread = thread::Builder::new().name(format!("{name}-{}", self.threads.len()));
        self.threads.push(thread.spawn(move || run(&queue))?);
        Ok(())
    }

    /// Starts another thread, unless the pool has reached its limit.
    fn grow(&mut self, queue: &SyncQueue, kind: ThreadKind) {
        if self.threads.len() < self.threads_max
            && let Err(error) = self.spawn(queue, kind)
        {
            self.threads_max = self.threads.len();
            tracing::warn!(%error, threads = self.threads_max, "Failed to start another fsync thread");
        }
    }

    /// Each thread catches the panics of its work.
    fn join(self) {
        self.threads.into_iter().for_each(|thread| drop(thread.join()));
    }
}

impl SyncQueue {
    /// Wakes or starts a thread for each of `tasks` new tasks, up to the limit.
    pub(super) fn wake_fsync_threads(&self, queue: &mut PendingSyncs, tasks: usize) {
        for _ in 0..tasks {
            if !self.shared.wake_files.notify_one() {
                queue.pool.grow(self, SYNCER);
            }
        }
    }

    /// Wakes or starts a commit thread if one is needed. It releases the lock first, because that thread needs it at once.
    pub(super) fn wake_committer(&self, mut queue: QueueGuard<'_>) {
        if queue.to_commit.is_empty() || !queue.commits.needs_thread() {
            return;
        }
        if queue.committers.threads.len() <= queue.commits.running() {
            queue.committers.grow(self, COMMITTER);
        }
        drop(queue);
        self.shared.wake_commit.notify_one();
    }

    fn commit_until_stopped(&self) {
        let mut queue = self.shared.queue.lock();
        loop {
            let has_logs = !queue.to_commit.is_empty();
            match has_logs.then(|| queue.commits.next(Instant::now())).flatten() {
                Some(NextCommit::Now) => queue = self.commit(queue, false, None),
                Some(NextCommit::After(timeout)) => {
                    self.shared.wake_commit.wait_for(&mut queue, timeout);
                    queue.commits.end_timer();
                }
                // A running commit may still requeue logs.
                None if queue.stopped && queue.commits.running() == 0 => break,
                None => self.shared.wake_commit.wait(&mut queue),
            }
        }
        // From now on, requests go to the fsync threads.
        queue.committer_stopped = true;
        self.shared.wake_commit.notify_all();
    }

    fn sync_until_stopped(&self) {
        loop {
            let mut queue = self.shared.queue.lock();
            let work = loop {
                match queue.take_task() {
                    Some(work) => break work,
                    None if queue.pool.threads_max == 0 => return,
                    None => self.shared.wake_files.wait(&mut queue),
                }
            };
            drop(queue);
            self.run_task(work);
        }
    }
}

impl SyncThreads {
    /// Starts up to `count` threads that fsync files, plus commit threads if there is a journal. A `count` of 0 starts
    /// none. A round of flushes starts up to `round_threads` more.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn start(queue: &SyncQueue, count: usize, round_threads: usize) -> io::Result<Self> {
        let started = Self { queue: queue.clone() };
        if count > 0 {
            let mut pending = queue.shared.queue.lock();
            if queue.journal().is_some() {
                pending.committers.threads_max = OVERLAPPING_FRAMES_MAX;
                pending.committers.spawn(queue, COMMITTER)?;
            }
            pending.round_threads = round_threads;
            pending.pool.threads_max = count;
            pending.pool.spawn(queue, SYNCER)?;
        }
        Ok(started)
    }
}

impl Drop for SyncThreads {
    fn drop(&mut self) {
        check_outside_scope();
        let shared = &self.queue.shared;
        let committers = {
            let mut queue = shared.queue.lock();
            queue.stopped = true;
            std::mem::take(&mut queue.committers)
        };
        shared.wake_commit.notify_all();
        committers.join();
        let pool = {
            let mut queue = shared.queue.lock();
            queue.committer_stopped = true;
            std::mem::take(&mut queue.pool)
        };
        shared.wake_files.notify_all();
        pool.join();
    }
}
