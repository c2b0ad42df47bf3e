//! The commit thread and the fsync threads of a sync queue.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::SyncQueue;

/// Delay before retrying a log that another thread was flushing or truncating.
const BUSY_RETRY: Duration = Duration::from_millis(1);

/// The threads that serve a queue. Dropping this drains the queue and stops them.
#[derive(Debug)]
pub struct SyncThreads {
    queue: SyncQueue,
    committer: Option<JoinHandle<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl SyncQueue {
    fn commit_until_stopped(&self) {
        let mut is_busy = false;
        loop {
            let mut queue = self.shared.queue.lock();
            if is_busy && !queue.stopped {
                self.shared.wake_commit.wait_for(&mut queue, BUSY_RETRY);
            }
            while queue.to_commit.is_empty() {
                if queue.stopped {
                    return;
                }
                self.shared.wake_commit.wait(&mut queue);
            }
            let group = queue.take_commit_group();
            drop(queue);
            is_busy = self.commit(group, false);
        }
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
