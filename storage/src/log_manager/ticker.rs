//! The threads of the periodic work, and the part of that work that concerns the whole node.
//!
//! A thread that accesses a disk can block for as long as that disk hangs, so each directory has its own.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::LogManager;
use super::timer::TICK_INTERVAL;
use super::writeback::Writeback;
use crate::clock_reading::ClockReading;
use crate::idle_producers::{evict_longest_idle, evict_stale_producers};
use crate::isolate::catch_panic;
use crate::threads::ThreadGroup;

/// Events from a tick that the broker must handle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TickReport {
    /// Directories that have gone offline since the last tick, with the reason.
    pub newly_offline: Vec<(PathBuf, String)>,
    /// All log directories are offline, so the process must exit.
    pub all_offline: bool,
}

impl LogManager {
    /// Runs the periodic work that is due at `now` on the calling thread, for one directory after the other. It is for
    /// callers that control the time, and blocks on disk I/O. A broker calls [`LogManager::start_ticking`].
    pub fn tick(&self, now: impl Into<ClockReading>) -> TickReport {
        let now: ClockReading = now.into();
        if self.is_closed() {
            return TickReport::default();
        }
        (0..self.dirs.len()).for_each(|index| self.tick_dir(index, now));
        catch_panic("eviction of open files", || self.open_files.evict_ahead());
        self.tick_node(now)
    }

    fn tick_dir(&self, index: usize, now: ClockReading) {
        self.dirs[index].tick(now, self.log_dirs().any(|dir| dir.needs_space()));
    }

    /// Runs the work that must continue in spite of a hung disk. It waits for a log only until that counts as hung.
    fn tick_node(&self, now: ClockReading) -> TickReport {
        self.log_dirs().for_each(|dir| dir.count_tick());
        catch_panic("the eviction of idle producers", || self.evict_producers(now));
        self.replace_stuck_cleaners();
        self.report()
    }

    /// Evicts idle producers beyond the limit of the broker.
    fn evict_producers(&self, now: ClockReading) {
        let count = &self.producer_count;
        if count.get() > count.target() {
            let logs = self.logs.read().claimed_logs(|_| true);
            evict_longest_idle(&logs, count.get(), count.target());
            if count.exceeds_max(0) {
                logs.iter().for_each(|log| evict_stale_producers(log, now));
            }
        }
        count.finish_eviction();
    }

    fn report(&self) -> TickReport {
        let mut newly_offline = Vec::new();
        for dir in &self.dirs {
            if let Some(reason) = dir.log_dir().offline_reason()
                && !dir.offline_reported.swap(true, Ordering::Relaxed)
            {
                newly_offline.push((dir.path().to_owned(), reason));
            }
        }
        TickReport { all_offline: self.all_offline(), newly_offline }
    }

    /// Starts threads that do the work of [`LogManager::tick`] about once a second, until the manager is closed or dropped.
    /// One more thread per log directory writes back and checkpoints its logs, because that can keep the disk busy for long.
    ///
    /// Call this only once. `on_report` receives every non-empty report.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn start_ticking<T: Into<ClockReading> + 'static>(
        self: &Arc<Self>,
        clock: impl Fn() -> T + Clone + Send + 'static,
        on_report: impl Fn(TickReport) + Send + 'static,
    ) -> io::Result<()> {
        let clock = move || -> ClockReading { clock().into() };
        let mut flushing = Vec::new();
        let mut ticker = ThreadGroup::default();
        for (index, dir) in self.dirs.iter().enumerate() {
            let flush_clock = clock.clone();
            flushing.push(dir.context.sync_queue.timer().start(move || flush_clock().wall_ms)?);
            let writeback_clock = clock.clone();
            let mut writeback = Writeback::new(dir);
            spawn_periodic(&mut ticker, "log-writeback", self, move |manager| {
                writeback.run(&manager.dirs[index], writeback_clock().monotonic_ms)
            })?;
            let clock = clock.clone();
            spawn_periodic(&mut ticker, "log-dir-tick", self, move |manager| {
                manager.tick_dir(index, clock());
                TICK_INTERVAL
            })?;
        }
        // All directories share the cache, and an eviction may have to fsync a file in any of them.
        spawn_periodic(&mut ticker, "log-open-files", self, |manager| {
            manager.open_files.evict_ahead();
            TICK_INTERVAL
        })?;
        spawn_periodic(&mut ticker, "log-manager", self, move |manager| {
            let report = manager.tick_node(clock());
            if report.all_offline || !report.newly_offline.is_empty() {
                on_report(report);
            }
            TICK_INTERVAL
        })?;
        *self.ticker.lock() = Some((ticker, flushing));
        Ok(())
    }
}

/// Starts a thread that runs `work` repeatedly. `work` returns the time until its next run.
fn spawn_periodic(
    threads: &mut ThreadGroup,
    name: &str,
    manager: &Arc<LogManager>,
    mut work: impl FnMut(&LogManager) -> Duration + Send + 'static,
) -> io::Result<()> {
    let manager = Arc::downgrade(manager);
    threads.spawn(name, move |stop| {
        let mut delay = TICK_INTERVAL;
        while stop.wait(delay) {
            let Some(manager) = manager.upgrade() else { return };
            delay = catch_panic("the log manager's periodic work", || work(&manager))
                .unwrap_or(TICK_INTERVAL);
        }
    })
}
