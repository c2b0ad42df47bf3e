//! The periodic work of one log directory: retention, checkpoints, removals and the check of its free space.
//!
//! A tick accesses only the disk and the logs of its own directory, so that a hung disk stops no other tick.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::retention::retention_inputs;
use super::timer::IntervalTimer;
use super::{LogManagerConfig, ManagedDir};
use crate::clock_reading::ClockReading;
use crate::isolate::catch_panic;
use crate::log::Log;
use crate::producer_state::eviction::CHECKS_PER_MIN_IDLE_TIME;
use crate::retention::RetentionInputs;
use crate::segment_change::ChangeError;
use crate::threads::for_each;
use crate::{idle_producers, retention};

const SPACE_INTERVAL_MS: i64 = 10_000;
/// Maximum delay of the first retention check after startup, as in Kafka. Otherwise a node that restarts more often
/// than the check interval would never delete segments.
const FIRST_RETENTION_MS: i64 = 30_000;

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

impl ManagedDir {
    /// Runs the work that is due at `now`. `is_space_short` tells whether any directory needs space. This one may be on the
    /// same file system, and must then notice that it is full to free its deleted files.
    pub(super) fn tick(&self, now: ClockReading, is_space_short: bool) {
        if catch_panic("the replay of the journal", || self.finish_replay()) != Some(true) {
            return;
        }
        let mut schedule = self.schedule.lock();
        let recovery_points = schedule.recovery_points.is_due(now.monotonic_ms);
        let log_starts = schedule.log_start_offsets.is_due(now.monotonic_ms);
        let high_watermarks = schedule.high_watermarks.is_due(now.monotonic_ms);
        let retention = schedule.retention.is_due(now.monotonic_ms);
        let producers = schedule.producers.is_due(now.monotonic_ms);
        let idle_check = schedule.idle_producers.is_due(now.monotonic_ms);
        let space = schedule.space.is_due(now.monotonic_ms);
        drop(schedule);
        let is_full = self.log_dir().is_full();
        let changed = self.take_changed_logs();
        catch_panic("the check of idle producers", || self.check_producers(&changed, idle_check));
        let visits_all = producers || retention || self.log_dir().needs_space();
        let mut logs = if visits_all { self.claimed_logs() } else { changed };
        logs.retain(|log| {
            let task = format_args!("periodic maintenance of {}", log.topic_partition());
            catch_panic(task, || self.maintain_log(log, now, producers, retention)) == Some(true)
        });
        self.delete_segments(logs, now);
        catch_panic("the removal of deleted logs", || self.remove_due(now.wall_ms));
        catch_panic("the closing of deleted files", || {
            self.log_dir().retired().revoke_due(now.wall_ms, self.log_dir().needs_space())
        });
        catch_panic("the upgrade of the format", || self.upgrade_format());
        catch_panic("journal maintenance", || self.maintain_journal(recovery_points));
        catch_panic("the purge of earlier logs", || self.retry_purges());
        if recovery_points {
            catch_panic("the recovery point checkpoint", || self.write_recovery_points());
        }
        // On a full disk, DeleteRecords may have failed to write the checkpoint.
        if self.has_postponed_starts.swap(false, Ordering::SeqCst) || log_starts || is_full {
            catch_panic("the log start offset checkpoint", || self.write_log_start_offsets());
        }
        if high_watermarks {
            catch_panic("the high watermark checkpoint", || self.update_high_watermarks());
        }
        if space || is_space_short || self.log_dir().needs_space() {
            catch_panic("the disk space check", || self.check_disk_space());
        }
    }

    /// Returns the claimed logs that have changed or were claimed since the last call, or that have a deadline.
    pub(super) fn take_changed_logs(&self) -> Vec<Arc<Log>> {
        let changed = mem::take(&mut *self.log_dir().changed_logs().lock());
        let mut claimed = Vec::new();
        let logs = self.logs.read();
        let entries = changed.iter().filter_map(|partition| logs.by_partition.get(partition));
        for entry in entries.filter(|entry| entry.dir == self.index) {
            entry.log.set_changed(false);
            if entry.is_claimed {
                claimed.push(Arc::clone(&entry.log));
            }
        }
        drop(logs);
        if let Some(stale) = &mut *self.stale_high_watermarks.lock() {
            stale.extend(changed);
        }
        claimed
    }

    fn claimed_logs(&self) -> Vec<Arc<Log>> {
        self.logs.read().claimed_logs(|entry| entry.dir == self.index)
    }

    /// Runs the idle check if it is due, and evicts idle producers beyond the limit of a partition.
    fn check_producers(&self, changed: &[Arc<Log>], is_check_due: bool) {
        changed.iter().for_each(idle_producers::limit_producers);
        if is_check_due && self.context.producer_count.get() > 0 {
            for log in &self.claimed_logs() {
                idle_producers::check_idle_producers(log);
                idle_producers::limit_producers(log);
            }
        }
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

    fn retention_inputs(&self, log: &Log, now: ClockReading) -> RetentionInputs {
        retention_inputs(&self.logs.read(), &self.shared, log, now)
    }

    /// Writes the journal's pending entries. With `flush`, starts to fsync the segment files of journaled data, so
    /// that the recovery points advance.
    fn maintain_journal(&self, flush: bool) {
        if !self.is_online() {
            return;
        }
        let queue = &self.context.sync_queue;
        if flush {
            queue.expire_dirty();
        }
        // On a full disk, the journal must not grow, and a replay might find no space for the journaled bytes.
        if self.log_dir().is_full() {
            queue.flush_all_dirty();
        } else {
            queue.flush_expired();
            queue.write_durable_ends();
        }
    }
}

fn warn_of(log: &Log, error: &ChangeError) {
    tracing::warn!(log = %log.topic_partition(), %error, "Failed to delete old segments");
}
