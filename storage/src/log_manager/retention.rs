//! The exceptions to the retention of each log, which the clock and tiered storage impose.
//!
//! They are not stored, and end when the log is reopened. Retention receives their effect as [`RetentionInputs`].

use std::ptr;
use std::sync::atomic::Ordering;

use storage_types::LogConfig;

use super::LogManager;
use crate::TopicPartition;
use crate::clock_reading::ClockReading;
use crate::log::Log;
use crate::retention::RetentionInputs;

/// The exceptions for one log. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RetentionExceptions {
    /// The [`ClockReading::jumped_to_ms`] that does not postpone `retention.ms`.
    accepted_jump_ms: Option<i64>,
    /// The same for `local.retention.ms`.
    accepted_local_jump_ms: Option<i64>,
    is_upload_missing: bool,
}

impl LogManager {
    /// Sets whether this broker knows that its bucket has the uploaded records. Until then, tiered logs delete only the
    /// records below their log start offset.
    pub fn set_bucket_verified(&self, is_verified: bool) {
        self.is_bucket_verified.store(is_verified, Ordering::Relaxed);
    }

    /// Sets whether the bucket lacks the last upload of `partition`, whose log then keeps its copies of uploaded records.
    pub fn set_upload_missing(&self, partition: &TopicPartition, is_missing: bool) {
        if let Some(entry) = self.logs.write().by_partition.get_mut(partition) {
            entry.retention.is_upload_missing = is_missing;
        }
    }

    /// Accepts a jump of the clock, which otherwise postpones retention, for each time limit of `partition` that `next`
    /// lowers, because the operator wants that data deleted. Call it before the log receives `next`.
    ///
    /// `jump_ms` is the current [`ClockReading::jumped_to_ms`], so a later jump postpones the deletion again.
    pub fn accept_jump_for_lower_retention(
        &self,
        partition: &TopicPartition,
        next: &LogConfig,
        jump_ms: i64,
    ) {
        let mut logs = self.logs.write();
        let Some(entry) = logs.by_partition.get_mut(partition) else { return };
        let config = entry.log.config();
        // As an unsigned number, -1 is the highest limit.
        let is_lower = |limit: fn(&LogConfig) -> i64| {
            limit(next).cast_unsigned() < limit(&config).cast_unsigned()
        };
        if is_lower(|it| it.retention_ms) {
            entry.retention.accepted_jump_ms = Some(jump_ms);
        }
        if is_lower(LogConfig::effective_local_retention_ms) {
            entry.retention.accepted_local_jump_ms = Some(jump_ms);
        }
    }

    /// Returns the inputs for a retention check of `log` at `now`.
    pub fn retention_inputs(&self, log: &Log, now: ClockReading) -> RetentionInputs {
        let logs = self.logs.read();
        let entry =
            logs.by_partition.get(log.topic_partition()).filter(|it| ptr::eq(&*it.log, log));
        let exceptions = entry.map(|entry| entry.retention).unwrap_or_default();
        let after_accepting = |jump_ms| {
            let is_accepted = jump_ms == Some(now.jumped_to_ms);
            if is_accepted { ClockReading { earliest_ms: now.wall_ms, ..now } } else { now }
        };
        RetentionInputs {
            now: after_accepting(exceptions.accepted_jump_ms),
            local_now: after_accepting(exceptions.accepted_local_jump_ms),
            has_uploads: self.is_bucket_verified.load(Ordering::Relaxed)
                && entry.is_some_and(|entry| !entry.retention.is_upload_missing),
        }
    }
}
