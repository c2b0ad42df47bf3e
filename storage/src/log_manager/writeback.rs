//! Keeps the dirty pages of a log directory few and its recovery short, at the pace of the appends.
//!
//! One thread per directory writes the pages with one disk request at a time, so that commits get the disk in between.
//!
//! The busy logs divide [`SHARED_BYTES`] into equal shares. A log that has grown by its share drafts a
//! [checkpoint], which is saved after its next flush. The thread forces that flush only if the log
//! grows by another share.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::ManagedDir;
use super::timer::{IntervalTimer, TICK_INTERVAL};
use crate::checkpoint;
use crate::checkpoint::SAVE_BYTES_MIN;
use crate::commit::target::{DirtyPages, SyncTarget};
use crate::isolate::catch_panic;
use crate::log::Log;

/// The time between two checks for new bytes while the directory is busy.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// The appended bytes that start a pass.
const PASS_BYTES: u64 = 4 << 20;
/// A pass visits every log, so each log adds this much to [`PASS_BYTES`].
const PASS_BYTES_PER_LOG: u64 = 2 << 10;
/// The most writeback steps for one log in a pass, so that checkpoints continue on an overloaded disk.
const PASS_STEPS_MAX: usize = 32;
/// The busy logs divide these bytes among them. A log drafts a checkpoint after one share, and is flushed if it grows
/// by another share without a flush.
const SHARED_BYTES: u64 = 128 << 20;
/// The appended bytes after which the recovery points are written, so that recovery skips newly sealed segments.
const RECOVERY_POINT_BYTES: u64 = 256 << 20;

/// The state of the thread of one log directory.
#[derive(Debug)]
pub(super) struct Writeback {
    timer: IntervalTimer,
    /// The directory's count of appended bytes at the last call, the last pass and the last write of the recovery
    /// points.
    at_call: u64,
    at_pass: u64,
    at_recovery_points: u64,
    is_behind: bool,
}

impl Writeback {
    pub(super) fn new(dir: &ManagedDir) -> Self {
        let timer = IntervalTimer::new(dir.shared.config.recovery_point_checkpoint_interval_ms);
        Self { timer, at_call: 0, at_pass: 0, at_recovery_points: 0, is_behind: false }
    }

    /// Runs a pass if one is due, and returns the time until the next call.
    pub(super) fn run(&mut self, dir: &ManagedDir, now_ms: i64) -> Duration {
        let appended = dir.log_dir().appended_bytes();
        let is_periodic = self.timer.is_due(now_ms);
        let new_bytes = appended - self.at_pass;
        let count = dir.logs.read().counts[dir.index] as u64;
        let pass_bytes = PASS_BYTES + count * PASS_BYTES_PER_LOG;
        let is_due = is_periodic || self.is_behind || new_bytes >= pass_bytes;
        let is_growing =
            appended - std::mem::replace(&mut self.at_call, appended) >= SAVE_BYTES_MIN;
        if is_due {
            self.at_pass = appended;
            let logs = dir.logs_to_checkpoint();
            self.is_behind = dir.write_back(&logs);
            if is_periodic {
                dir.checkpoint_idle_logs(&logs);
            } else {
                // Equally busy logs become due together. The budget spreads them out, and still lets them catch up.
                let share = (SHARED_BYTES / logs.len().max(1) as u64).max(SAVE_BYTES_MIN);
                dir.checkpoint_some(&logs, share, share, new_bytes + new_bytes / 2);
            }
        }
        if is_periodic || appended - self.at_recovery_points >= RECOVERY_POINT_BYTES {
            self.at_recovery_points = appended;
            dir.write_progress();
        }
        match (self.is_behind, is_growing) {
            (true, _) => Duration::ZERO,
            (false, true) => BUSY_INTERVAL,
            (false, false) => TICK_INTERVAL,
        }
    }
}

impl ManagedDir {
    /// Checkpoints the `logs` that would take long to recover. A log that has become idle would never reach its share.
    pub(super) fn checkpoint_idle_logs(&self, logs: &[Arc<Log>]) {
        self.checkpoint_some(logs, SAVE_BYTES_MIN, 0, SHARED_BYTES);
    }

    fn is_in_service(&self) -> bool {
        !self.shared.is_closed() && self.is_online()
    }

    /// Returns the logs that have enough new bytes for a checkpoint, with the most bytes first.
    pub(super) fn logs_to_checkpoint(&self) -> Vec<Arc<Log>> {
        let table = self.logs.read();
        let large = table
            .logs_in(self.index)
            .filter(|log| checkpoint::bytes_since_checkpoint(log) >= SAVE_BYTES_MIN);
        let mut logs: Vec<_> = large.cloned().collect();
        drop(table);
        logs.sort_by_cached_key(|log| Reverse(checkpoint::bytes_since_checkpoint(log)));
        logs
    }

    /// Writes back the dirty pages of `logs` in turn. Returns whether more remain.
    fn write_back(&self, logs: &[Arc<Log>]) -> bool {
        let mut dirty: Vec<_> = logs.iter().collect();
        for _ in 0..PASS_STEPS_MAX {
            dirty.retain(|log| self.is_in_service() && log.write_back(DirtyPages::Step));
        }
        !dirty.is_empty()
    }

    /// Advances the checkpoints of `logs`. Flushes those that have grown by `overdue_bytes` since their draft, until
    /// the flushes have covered `budget_bytes`.
    fn checkpoint_some(
        &self,
        logs: &[Arc<Log>],
        interval_bytes: u64,
        overdue_bytes: u64,
        mut budget_bytes: u64,
    ) {
        let mut due = Vec::new();
        for log in logs.iter().take_while(|_| self.is_in_service()) {
            let task = format_args!("the checkpoint of {}", log.topic_partition());
            let waiting = catch_panic(task, || checkpoint::advance_checkpoint(log, interval_bytes));
            if waiting.flatten() >= Some(overdue_bytes) && budget_bytes > 0 {
                budget_bytes = budget_bytes.saturating_sub(checkpoint::bytes_since_checkpoint(log));
                due.push(log);
            }
        }
        let targets: Vec<_> = due.iter().map(|log| -> &dyn SyncTarget { &***log }).collect();
        // Each of these logs has enough records for a chunk.
        self.context.sync_queue.run_round(&targets, 1, &|index| {
            let log = due[index];
            if self.is_in_service()
                && let Err(error) = checkpoint::checkpoint(log)
            {
                tracing::debug!(log = %log.topic_partition(), %error, "Failed to checkpoint a log");
            }
        });
    }

    pub(super) fn write_progress(&self) {
        // A follower sets its first dirty offset without the cleaner when it fetches compacted records.
        if self.is_in_service() && self.write_recovery_points() {
            self.write_cleaner_offsets();
        }
    }
}
