//! The log manager's periodic work and its background threads.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{io, mem};

use super::timer::{IntervalTimer, TICK_INTERVAL};
use super::writeback::Writeback;
use super::{LogManager, LogManagerConfig};
use crate::clock_reading::ClockReading;
use crate::idle_producers::evict_longest_idle;
use crate::isolate::catch_panic;
use crate::log::Log;
use crate::producer_state::eviction::CHECKS_PER_MIN_IDLE_TIME;
use crate::segment_change::ChangeError;
use crate::threads::{ThreadGroup, for_each};
use crate::{idle_producers, retention};

const SPACE_INTERVAL_MS: i64 = 10_000;
/// Maximum delay of the first retention check after startup, as in Kafka. Otherwise a node that restarts more often
/// than the check interval would never delete segments.
const FIRST_RETENTION_MS: i64 = 30_000;

/// Events from a tick that the broker must handle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TickReport {
    /// Directories that have gone offline since the last tick, with the reason.
    pub newly_offline: Vec<(PathBuf, String)>,
    /// All log directories are offline, so the process must exit.
    pub all_offline: bool,
}

/// The schedule of each periodic task.
#[derive(Debug)]
pub(super) struct TickSchedule {
    recovery_points: IntervalTimer,
    log_start_offsets: IntervalTimer,
    high_watermarks: IntervalTimer,
    retention: IntervalTimer,
    producers: IntervalTimer,
    idle_producers: IntervalTimer,
    space: IntervalTimer,
}

impl TickSchedule {
    pub(super) fn new(config: &LogManagerConfig) -> Self {
        Self {
            recovery_points: IntervalTimer::new(config.recovery_point_checkpoint_interval_ms),
            log_start_offsets: IntervalTimer::new(config.log_start_checkpoint_interval_ms),
            high_watermarks: IntervalTimer::new(config.high_watermark_checkpoint_interval_ms),
            retention: IntervalTimer::new(config.retention_check_interval_ms)
                .first_within(FIRST_RETENTION_MS),
            producers: IntervalTimer::new(config.producer_id_expiration_check_interval_ms),
            idle_producers: IntervalTimer::new(
                config.producer_id_min_idle_ms / i64::from(CHECKS_PER_MIN_IDLE_TIME),
            ),
            space: IntervalTimer::new(SPACE_INTERVAL_MS),
        }
    }
}

impl LogManager {
    /// Runs the periodic work that is due at `now`. This blocks on disk I/O, so do not call it from an async task;
    /// see [`LogManager::start_ticking`].
    pub fn tick(&self, now: impl Into<ClockReading>) -> TickReport {
        let now: ClockReading = now.into();
        if self.is_closed() {
            return TickReport::default();
        }
        let mut schedule = self.schedule.lock();
        let recovery_points = schedule.recovery_points.is_due(now.monotonic_ms);
        let log_starts = schedule.log_start_offsets.is_due(now.monotonic_ms);
        let high_watermarks = schedule.high_watermarks.is_due(now.monotonic_ms);
        let retention = schedule.retention.is_due(now.monotonic_ms);
        let producers = schedule.producers.is_due(now.monotonic_ms);
        let space = schedule.space.is_due(now.monotonic_ms);
        drop(schedule);
        self.dirs.iter().for_each(|dir| dir.log_dir().count_tick());
        let is_full = self.dirs.iter().any(|dir| dir.log_dir().is_full());
        let needs_space = || self.dirs.iter().any(|dir| dir.log_dir().needs_space());
        let changed = self.take_changed_logs();
        catch_panic("the eviction of idle producers", || self.evict_producers(&changed, now));
        let visits_all = producers || retention || needs_space();
        let mut logs = if visits_all { self.claimed_logs(|_| true) } else { changed };
        logs.retain(|log| {
            let task = format_args!("periodic maintenance of {}", log.topic_partition());
            catch_panic(task, || self.maintain_log(log, now, producers, retention)) == Some(true)
        });
        self.delete_segments(logs, now);
        catch_panic("eviction of open files", || self.open_files.evict_ahead());
        catch_panic("the removal of deleted logs", || {
            self.dirs.iter().for_each(|dir| dir.remove_due(now.wall_ms))
        });
        catch_panic("journal maintenance", || self.maintain_journals(recovery_points));
        if recovery_points {
            catch_panic("the recovery point checkpoint", || {
                self.dirs.iter().for_each(|dir| _ = dir.write_recovery_points())
            });
        }
        // On a full disk, DeleteRecords may have failed to write the checkpoint.
        if log_starts || is_full {
            catch_panic("the log start offset checkpoint", || self.checkpoint_log_start_offsets());
        }
        if high_watermarks {
            catch_panic("the high watermark checkpoint", || {
                self.dirs.iter().for_each(|dir| dir.update_high_watermarks())
            });
        }
        if space || needs_space() {
            catch_panic("the disk space check", || {
                self.dirs.iter().for_each(|dir| dir.check_disk_space())
            });
        }
        self.report()
    }

    /// Returns the claimed logs that have changed or were claimed since the last call, or that have a deadline.
    pub(super) fn take_changed_logs(&self) -> Vec<Arc<Log>> {
        let mut claimed = Vec::new();
        for dir in &self.dirs {
            let changed = mem::take(&mut *dir.log_dir().changed_logs().lock());
            let logs = self.logs.read();
            for entry in changed.iter().filter_map(|partition| logs.by_partition.get(partition)) {
                entry.log.set_changed(false);
                if entry.is_claimed {
                    claimed.push(Arc::clone(&entry.log));
                }
            }
            drop(logs);
            if let Some(stale) = &mut *dir.stale_high_watermarks.lock() {
                stale.extend(changed);
            }
        }
        claimed
    }

    /// Runs the idle check if it is due, and evicts idle producers beyond the limits of a partition and of the broker.
    fn evict_producers(&self, changed: &[Arc<Log>], now: ClockReading) {
        let is_check_due = self.schedule.lock().idle_producers.is_due(now.monotonic_ms);
        changed.iter().for_each(idle_producers::limit_producers);
        let count = &self.producer_count;
        let has_work = count.get() > if is_check_due { 0 } else { count.target() };
        let logs = if has_work { self.claimed_logs(|_| true) } else { Vec::new() };
        for log in logs.iter().filter(|_| is_check_due) {
            idle_producers::check_idle_producers(log);
            idle_producers::limit_producers(log);
        }
        evict_longest_idle(&logs, count.get(), count.target());
        if count.exceeds_max(0) {
            logs.iter().for_each(|log| idle_producers::evict_stale_producers(log, now));
        }
        count.finish_eviction();
    }

    /// Returns whether the log has segments to delete.
    fn maintain_log(
        &self,
        log: &Arc<Log>,
        now: ClockReading,
        producers: bool,
        retention: bool,
    ) -> bool {
        log.tick(now.wall_ms);
        if producers {
            let expiration_ms = self.shared.producer_id_expiration_ms.load(Ordering::Relaxed);
            idle_producers::remove_expired_producers(log, now, expiration_ms);
        }
        (retention || log.dir().needs_space())
            && !log.dir().is_offline()
            && retention::prepare_retention(log, self.retention_inputs(log, now))
                .inspect_err(|error| warn_of(log, error))
                .unwrap_or(false)
    }

    /// Each deletion waits for several fsyncs. It gets as many threads as the commits, because on a saturated volume a
    /// single one would free space more slowly than those fill it.
    fn delete_segments(&self, logs: Vec<Arc<Log>>, now: ClockReading) {
        for_each(logs, self.shared.config.sync_threads_per_data_dir, |log| {
            catch_panic(format_args!("retention of {}", log.topic_partition()), || {
                if let Err(error) =
                    retention::apply_retention(&log, || self.retention_inputs(&log, now))
                {
                    warn_of(&log, &error);
                }
                // Files without a delay must not wait for the next pass.
                log.tick(now.wall_ms);
            });
        });
    }

    /// Writes the journals' pending entries. With `flush`, starts to fsync the segment files of journaled data, so
    /// that the recovery points advance.
    fn maintain_journals(&self, flush: bool) {
        for dir in self.dirs.iter().filter(|dir| dir.is_online()) {
            let queue = &dir.context.sync_queue;
            if flush {
                queue.expire_dirty();
            }
            // On a full disk, the journal must not grow, and a replay might find no space for the journaled bytes.
            if dir.log_dir().is_full() {
                queue.flush_all_dirty();
            } else {
                queue.flush_expired();
                queue.write_durable_ends();
            }
        }
    }

    /// Returns the claimed logs that match `filter`. It runs under the lock of the map, so it must not block.
    pub(super) fn claimed_logs(&self, filter: impl Fn(&Log) -> bool) -> Vec<Arc<Log>> {
        let logs = self.logs.read();
        let claimed =
            logs.by_partition.values().filter(|entry| entry.is_claimed && filter(&entry.log));
        claimed.map(|entry| Arc::clone(&entry.log)).collect()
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

    /// Starts a thread that calls `tick` about once a second until the manager is closed or dropped. One more thread
    /// per log directory writes back and checkpoints its logs, because that can block on the disk for long.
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
        let flush_clock = clock.clone();
        let flushing = self.flush_timer.start(move || flush_clock().wall_ms)?;
        let mut ticker = ThreadGroup::default();
        for index in 0..self.dirs.len() {
            let clock = clock.clone();
            let mut writeback = Writeback::new(&self.dirs[index]);
            spawn_periodic(&mut ticker, "log-writeback", self, move |manager| {
                writeback.run(&manager.dirs[index], clock().monotonic_ms)
            })?;
        }
        spawn_periodic(&mut ticker, "log-manager", self, move |manager| {
            let report = manager.tick(clock());
            if report.all_offline || !report.newly_offline.is_empty() {
                on_report(report);
            }
            TICK_INTERVAL
        })?;
        *self.ticker.lock() = Some((ticker, flushing));
        Ok(())
    }
}

fn warn_of(log: &Log, error: &ChangeError) {
    tracing::warn!(log = %log.topic_partition(), %error, "Failed to delete old segments");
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
