//! The log cleaner threads. Each compacts one log at a time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fmt, io};

use parking_lot::{Condvar, Mutex};

use crate::clock_reading::ClockReading;
use crate::log_manager::LogManager;

/// The time source of the log cleaner, and of the throttle for moves between log directories.
pub trait CleanerClock: Send + Sync + 'static {
    /// Returns milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;
    /// Returns monotonic milliseconds since an arbitrary instant.
    fn monotonic_ms(&self) -> i64;
    /// Returns the bounds of the time. The default is for a clock that is always exact.
    fn read(&self) -> ClockReading {
        self.wall_ms().into()
    }
}

/// Signals the cleaner threads to stop, and interrupts their waits.
#[derive(Default)]
pub(crate) struct StopSignal {
    stopped: AtomicBool,
    lock: Mutex<()>,
    wake: Condvar,
}

impl StopSignal {
    pub(crate) fn is_set(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Waits for `timeout` or until the signal is set. Returns `false` if the thread must stop.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let mut lock = self.lock.lock();
        if !self.is_set() && !timeout.is_zero() {
            self.wake.wait_for(&mut lock, timeout);
        }
        !self.is_set()
    }

    pub(super) fn set(&self) {
        let _lock = self.lock.lock();
        self.stopped.store(true, Ordering::Release);
        self.wake.notify_all();
    }
}

/// The running cleaner threads. Dropping this value stops and joins them.
pub(crate) struct CleanerThreads {
    stop: Arc<StopSignal>,
    threads: Vec<JoinHandle<()>>,
}

impl CleanerThreads {
    pub(crate) fn start(
        manager: &Arc<LogManager>,
        count: usize,
        clock: &Arc<dyn CleanerClock>,
    ) -> io::Result<Self> {
        let mut started = Self { stop: Arc::default(), threads: Vec::new() };
        for number in 0..count {
            let (manager, stop) = (Arc::downgrade(manager), Arc::clone(&started.stop));
            let clock = Arc::clone(clock);
            let name = format!("kafka-log-cleaner-thread-{number}");
            let run = move || run_cleaner(&manager, number, &stop, &*clock);
            started.threads.push(thread::Builder::new().name(name).spawn(run)?);
        }
        Ok(started)
    }

    /// Returns the number of threads that have exited unexpectedly.
    pub(crate) fn dead_count(&self) -> usize {
        self.threads.iter().filter(|thread| thread.is_finished()).count()
    }
}

fn run_cleaner(
    manager: &Weak<LogManager>,
    number: usize,
    stop: &StopSignal,
    clock: &dyn CleanerClock,
) {
    while !stop.is_set() {
        let backoff = match manager.upgrade() {
            Some(manager) if manager.clean_dirtiest(number, stop, clock) => Duration::ZERO,
            Some(manager) => Duration::from_millis(manager.cleaner_config().backoff_ms),
            None => return,
        };
        if !backoff.is_zero() {
            stop.wait(backoff);
        }
    }
}

impl Drop for CleanerThreads {
    fn drop(&mut self) {
        self.stop.set();
        for thread in self.threads.drain(..) {
            // A cleaner thread may drop the last reference to the manager, and must not join itself.
            if thread.thread().id() != thread::current().id() {
                // The thread catches the panics of its work.
                let _ = thread.join();
            }
        }
    }
}

impl fmt::Debug for CleanerThreads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CleanerThreads").field("count", &self.threads.len()).finish()
    }
}
