//! The cleaner threads, which all log directories share.
//!
//! A thread that is stuck in a hung directory is *retired*, and a new one takes its place. The retired thread keeps its
//! buffers until the disk responds, and then aborts its compaction and exits. No thread enters a hung directory, so each
//! of those holds at most `log.cleaner.threads` retired threads.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::Duration;
use std::{fmt, io, mem};

use crate::data_dirs::log_dir::LogDir;
use crate::lock::{Mutex, rank};
use crate::log::Log;
use crate::threads::{StopSignal, ThreadGroup};

/// The interval at which a restart checks whether the previous threads have exited.
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The body of the thread with the given number. It must return soon after the signal is set.
pub(super) type CleanerLoop = Arc<dyn Fn(usize, &StopSignal) + Send + Sync>;

/// The log on which a thread works, and the directory in which that work began.
type Visit = (Arc<Log>, Arc<LogDir>);

#[derive(Debug, Default)]
pub(super) struct CleanerThreads {
    pool: Mutex<Pool, rank::Threads>,
    visits: Mutex<HashMap<ThreadId, Visit>>,
}

/// Each group has one thread, which can thus be stopped alone.
#[derive(Default)]
struct Pool {
    run: Option<CleanerLoop>,
    /// The threads by their number.
    active: Vec<ThreadGroup>,
    retired: Vec<ThreadGroup>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pool({} active, {} retired)", self.active.len(), self.retired.len())
    }
}

impl Pool {
    fn retire_all(&mut self) {
        self.active.iter().for_each(ThreadGroup::stop);
        self.retired.append(&mut self.active);
        self.run = None;
    }

    fn remove_exited(&mut self) {
        self.retired.retain(|thread| thread.dead_count() == 0);
    }
}

impl CleanerThreads {
    /// Starts `count` threads. The previous ones must have been retired.
    pub(super) fn start(&self, count: usize, run: CleanerLoop) -> io::Result<()> {
        let threads = (0..count).map(|number| spawn(number, &run)).collect::<io::Result<_>>()?;
        let mut pool = self.pool.lock();
        pool.active = threads;
        pool.run = (count > 0).then_some(run);
        Ok(())
    }

    /// Stops all threads, and waits for those that are not stuck, so that their buffers are free for the next ones.
    pub(super) fn retire_all(&self) {
        self.pool.lock().retire_all();
        loop {
            let mut pool = self.pool.lock();
            pool.remove_exited();
            if pool.retired.iter().all(|thread| self.is_stuck(thread)) {
                return;
            }
            drop(pool);
            thread::sleep(EXIT_CHECK_INTERVAL);
        }
    }

    /// Stops all threads and waits for them, even if they are stuck.
    pub(super) fn join_all(&self) {
        let mut pool = mem::take(&mut *self.pool.lock());
        pool.retire_all();
    }

    /// Replaces the threads that are stuck in a hung directory.
    pub(super) fn replace_stuck(&self) -> io::Result<()> {
        let mut pool = self.pool.lock();
        pool.remove_exited();
        let Pool { run: Some(run), active, retired } = &mut *pool else { return Ok(()) };
        for (number, thread) in active.iter_mut().enumerate() {
            if self.is_stuck(thread) {
                let stuck = mem::replace(thread, spawn(number, run)?);
                stuck.stop();
                retired.push(stuck);
                tracing::warn!(
                    "Replaced log cleaner thread {number}, because it waits for a hung log directory"
                );
            }
        }
        Ok(())
    }

    /// Runs `work`, which may block on the disk of `log` and must not panic. Calls must not be nested.
    pub(super) fn visit<T>(&self, log: &Arc<Log>, work: impl FnOnce() -> T) -> T {
        let id = thread::current().id();
        self.visits.lock().insert(id, (Arc::clone(log), Arc::clone(log.dir())));
        let result = work();
        self.visits.lock().remove(&id);
        result
    }

    fn is_stuck(&self, thread: &ThreadGroup) -> bool {
        let visits = self.visits.lock();
        // A log that moves can block on either of its directories.
        thread
            .ids()
            .filter_map(|id| visits.get(&id))
            .any(|(log, dir)| log.is_hung() || dir.is_hung())
    }

    /// Returns the number of threads that have exited unexpectedly.
    pub(super) fn dead_count(&self) -> usize {
        self.pool.lock().active.iter().map(ThreadGroup::dead_count).sum()
    }
}

fn spawn(number: usize, run: &CleanerLoop) -> io::Result<ThreadGroup> {
    let run = Arc::clone(run);
    let mut thread = ThreadGroup::default();
    thread.spawn(&format!("kafka-log-cleaner-thread-{number}"), move |stop| run(number, &stop))?;
    Ok(thread)
}
