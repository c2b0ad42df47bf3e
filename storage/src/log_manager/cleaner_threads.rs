//! The log cleaner threads. Each compacts one log at a time.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::clock_reading::ClockReading;
use crate::log_manager::LogManager;
use crate::threads::{StopSignal, ThreadGroup};

/// The time source of the log cleaner, and of the throttle for moves between log directories.
pub trait CleanerClock: Send + Sync + 'static {
    /// Returns milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;
    /// Returns monotonic milliseconds since an arbitrary instant.
    fn monotonic_ms(&self) -> i64;
    /// Returns the times that decide whether data has expired. The default is for a clock that is always exact.
    fn read(&self) -> ClockReading {
        self.wall_ms().into()
    }
}

/// Starts `count` cleaner threads.
pub(super) fn start(
    manager: &Arc<LogManager>,
    count: usize,
    clock: &Arc<dyn CleanerClock>,
) -> io::Result<ThreadGroup> {
    let mut threads = ThreadGroup::default();
    for number in 0..count {
        let manager = Arc::downgrade(manager);
        let clock = Arc::clone(clock);
        let name = format!("kafka-log-cleaner-thread-{number}");
        threads.spawn(&name, move |stop| run_cleaner(&manager, number, &stop, &*clock))?;
    }
    Ok(threads)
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
