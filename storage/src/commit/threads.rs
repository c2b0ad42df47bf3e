//! The commit thread and the fsync threads of a sync queue.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, thread};

use super::policy::CommitSample;
use super::{CommitReport, PendingSyncs, SyncQueue};
use crate::lock::{MutexGuard, check_outside_scope, rank};

/// Delay before retrying a log that another thread was flushing or truncating.
const BUSY_RETRY: Duration = Duration::from_millis(1);

/// The threads that serve a queue. Dropping this drains the queue and stops them.
#[derive(Debug)]
pub struct SyncThreads {
    queue: SyncQueue,
    committer: Option<JoinHandle<()>>,
}

/// The threads that fsync files. They are started as they are needed, and run until the queue stops.
#[derive(Debug, Default)]
pub(crate) struct FsyncPool {
    threads: Vec<JoinHandle<()>>,
    threads_max: usize,
}

impl FsyncPool {
    fn spawn(&mut self, queue: &SyncQueue) -> io::Result<()> {
        let queue = queue.clone();
        let thread = thread::Builder::new().name(format!("log-sync-{}", self.threads.len()));
        self.threads.push(thread.spawn(move || queue.sync_until_stopped())?);
        Ok(())
    }
}

impl SyncQueue {
    /// Wakes or starts a thread for each of `tasks` new tasks, up to the limit.
    pub(super) fn wake_fsync_threads(&self, queue: &mut PendingSyncs, tasks: usize) {
        let pool = &mut queue.pool;
        for _ in 0..tasks {
            if !self.shared.wake_files.notify_one()
                && pool.threads.len() < pool.threads_max
                && let Err(error) = pool.spawn(self)
            {
                pool.threads_max = pool.threads.len();
                tracing::warn!(%error, threads = pool.threads_max, "Failed to start another fsync thread");
            }
        }
    }

    fn commit_until_stopped(&self) {
        let mut previous_end = Instant::now();
        let mut queue = self.shared.queue.lock();
        loop {
            self.delay_commit(&mut queue, previous_end);
            while queue.to_commit.is_empty() {
                if queue.stopped {
                    return;
                }
                self.shared.wake_commit.wait(&mut queue);
            }
            let group = queue.take_commit_group();
            let requests = std::mem::take(&mut queue.requests);
            let path = queue.policy.path();
            let flush_step = queue.policy.flush_step();
            drop(queue);
            let start = Instant::now();
            let report = self.commit(&group, false, path, flush_step);
            drop(group);
            queue = self.shared.queue.lock();
            let Some(CommitReport { summary, end, is_blocked, new_requests }) = report else {
                continue;
            };
            let duration = end - start;
            queue.policy.record_commit(CommitSample { summary, duration, requests, new_requests });
            queue.totals.add(summary, duration);
            previous_end = end;
            if is_blocked && queue.requests == 0 && !queue.stopped {
                self.shared.wake_commit.wait_for(&mut queue, BUSY_RETRY);
            }
        }
    }

    /// Waits for the requests that the policy expects, or for its timeout.
    fn delay_commit(
        &self,
        queue: &mut MutexGuard<'_, PendingSyncs, rank::CommitQueue>,
        previous_end: Instant,
    ) {
        let Some((requests, timeout)) = queue.policy.delay() else { return };
        let is_incomplete = |queue: &mut PendingSyncs| queue.requests < requests && !queue.stopped;
        queue.awaited_requests = requests;
        self.shared.wake_commit.wait_while_until(queue, is_incomplete, previous_end + timeout);
        queue.awaited_requests = 0;
    }

    fn sync_until_stopped(&self) {
        loop {
            let mut queue = self.shared.queue.lock();
            let work = loop {
                match queue.take_task() {
                    Some(work) => break work,
                    None if queue.committer_stopped => return,
                    None => self.shared.wake_files.wait(&mut queue),
                }
            };
            drop(queue);
            self.run_task(work);
        }
    }
}

impl SyncThreads {
    /// Starts up to `count` threads that fsync files, plus a commit thread if there is a journal. A `count` of 0 starts
    /// none. A log is never fsynced by two threads at once. A round of flushes starts up to `round_threads` more.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn start(queue: &SyncQueue, count: usize, round_threads: usize) -> io::Result<Self> {
        let mut started = Self { queue: queue.clone(), committer: None };
        if count > 0 && queue.journal().is_some() {
            let queue = queue.clone();
            let thread = thread::Builder::new().name("log-commit".to_owned());
            started.committer = Some(thread.spawn(move || queue.commit_until_stopped())?);
        }
        if count > 0 {
            let mut pending = queue.shared.queue.lock();
            pending.round_threads = round_threads;
            pending.pool.threads_max = count;
            pending.pool.spawn(queue)?;
        }
        Ok(started)
    }
}

impl Drop for SyncThreads {
    fn drop(&mut self) {
        check_outside_scope();
        let shared = &self.queue.shared;
        shared.queue.lock().stopped = true;
        shared.wake_commit.notify_all();
        // Each thread catches the panics of its work.
        if let Some(committer) = self.committer.take() {
            let _ = committer.join();
        }
        let pool = {
            let mut queue = shared.queue.lock();
            queue.committer_stopped = true;
            std::mem::take(&mut queue.pool)
        };
        shared.wake_files.notify_all();
        for thread in pool.threads {
            let _ = thread.join();
        }
    }
}
