//! Work on a log directory that its caller must not wait for while the directory is hung.
//!
//! Jobs run in order on one helper thread, which exists only while there are jobs.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, channel};

use parking_lot::MutexGuard;

use super::{HUNG_CHECK_INTERVAL, IoWatch, Latency, run_blocking};
use crate::detached::spawn_detached;
use crate::isolate::catch_panic;

type Job = Box<dyn FnOnce() + Send>;

/// The queue is bounded by the metadata changes that occur during one hang.
#[derive(Default)]
pub(super) struct Jobs {
    queue: VecDeque<Job>,
    is_running: bool,
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Jobs({})", self.queue.len())
    }
}

impl IoWatch {
    /// Runs `work` on a helper thread and waits for its result. Returns `None` if `work` panics, or as soon as the
    /// directory is hung. In the second case `work` still runs, before the directory resumes.
    /// Without a monitor, `work` runs on the current thread.
    pub fn run_job<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.run_with(work, &|job| self.push(self.jobs.lock(), job))
    }

    /// Like [`IoWatch::run_job`], but on a thread of its own, so that `work` does not wait for earlier jobs. It is dropped
    /// if the directory is hung already or no thread can start. The caller must therefore repeat it after `None`.
    pub fn run_unordered<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        // Callers keep arriving during a hang, and each would leave a thread behind.
        if self.is_hung() {
            return None;
        }
        self.run_with(work, &|job| {
            let run = move || _ = catch_panic("a job of a log directory", job);
            if let Err(error) = spawn_detached("log-dir-jobs", run) {
                tracing::warn!(%error, "Cannot start a thread for disk I/O, so that work is postponed");
            }
        })
    }

    /// Passes `work` to `start`, and waits for its result until the directory is hung.
    fn run_with<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
        start: &dyn Fn(Job),
    ) -> Option<T> {
        if self.monitor.get().is_none() {
            return catch_panic("a job of a log directory", work);
        }
        let (sender, result) = channel();
        // The caller no longer listens if the directory has hung.
        start(Box::new(move || drop(sender.send(work()))));
        run_blocking(Latency::Long, || {
            while !self.is_hung() {
                match result.recv_timeout(HUNG_CHECK_INTERVAL) {
                    Err(RecvTimeoutError::Timeout) => {}
                    finished => return finished.ok(),
                }
            }
            None
        })
    }

    /// Queues `work` to run before the directory resumes, and never waits for it. Returns `false`, and drops `work`, if
    /// the directory is not hung.
    pub fn defer_if_hung(self: &Arc<Self>, work: impl FnOnce() + Send + 'static) -> bool {
        let jobs = self.jobs.lock();
        let is_hung = self.is_hung();
        if is_hung {
            self.push(jobs, Box::new(work));
        }
        is_hung
    }

    /// Clears the hung mark, unless jobs have yet to finish. Returns whether the mark is cleared.
    pub(super) fn try_resume(&self) -> bool {
        let jobs = self.jobs.lock();
        if !jobs.is_running {
            self.is_hung.store(false, Ordering::Release);
        }
        !jobs.is_running
    }

    fn push(self: &Arc<Self>, mut jobs: MutexGuard<'_, Jobs>, job: Job) {
        jobs.queue.push_back(job);
        if std::mem::replace(&mut jobs.is_running, true) {
            return;
        }
        drop(jobs);
        let watch = Arc::clone(self);
        if let Err(error) = spawn_detached("log-dir-jobs", move || watch.run_jobs()) {
            tracing::warn!(%error, "Cannot start a thread for disk I/O, so the caller performs it");
            self.run_jobs();
        }
    }

    fn run_jobs(&self) {
        loop {
            let mut jobs = self.jobs.lock();
            let Some(job) = jobs.queue.pop_front() else {
                jobs.is_running = false;
                return;
            };
            drop(jobs);
            catch_panic("a job of a log directory", job);
        }
    }
}
