//! The exceptions to the retention of each log, which the clock, tiered storage and earlier configs impose.
//!
//! Retention receives their effect as [`RetentionInputs`]. They end when the log is reopened, except that a clean shutdown
//! stores the [`ArrivalLimits`], because a restart is how a static retention changes. The body of the [`Envelope`] in
//! `barnabas-retention` has one line per limit: `TOPIC PARTITION TOPIC_ID END_OFFSET RETENTION_MS`. These facts stay true, so
//! an outdated file is harmless.

use std::ptr;
use std::sync::atomic::Ordering;

use protocol_codec::Offset;
use storage_types::LogConfig;

use super::{LogEntry, LogManager, LogTable, ManagedDir, SharedState};
use crate::TopicPartition;
use crate::clock_reading::ClockReading;
use crate::files::envelope::Envelope;
use crate::fs::replace_file;
use crate::log::Log;
use crate::retention::{ArrivalLimits, RetentionInputs};

const FILE: Envelope = Envelope { name: "barnabas-retention", version: 1, bytes_max: 256 << 20 };

/// The exceptions for one log. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RetentionExceptions {
    /// The [`ClockReading::jumped_to_ms`] that does not postpone `retention.ms`.
    accepted_jump_ms: Option<i64>,
    /// The same for `local.retention.ms`.
    accepted_local_jump_ms: Option<i64>,
    is_upload_missing: bool,
    arrival_limits: ArrivalLimits,
}

impl LogEntry {
    /// Records that the log's latest records have arrived under its current config, if that is its topic's config.
    fn record_arrival_limit(&mut self) {
        if self.is_claimed {
            let limit_ms = self.log.config().retention_ms;
            self.retention.arrival_limits.record(self.log.log_end_offset(), limit_ms);
        }
    }
}

/// Applies one line of [`FILE`], unless it is malformed or its log is gone.
fn load_line(logs: &mut LogTable, line: &str) -> Option<()> {
    let [topic, partition, topic_id, end, limit_ms] = line.split(' ').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    let entry = logs.by_partition.get_mut(&TopicPartition::new(topic, partition.parse().ok()?))?;
    (entry.topic_id? == topic_id.parse().ok()?).then_some(())?;
    let end_offset = Offset(end.parse().ok()?).min(entry.log.log_end_offset());
    entry.retention.arrival_limits.record(end_offset, limit_ms.parse().ok()?);
    Some(())
}

impl LogManager {
    /// Sets whether this broker knows that its bucket has the uploaded records. Until then, tiered logs delete only the
    /// records below their log start offset.
    pub fn set_bucket_verified(&self, is_verified: bool) {
        self.shared.is_bucket_verified.store(is_verified, Ordering::Relaxed);
    }

    /// Sets whether the bucket lacks the last upload of `partition`, whose log then keeps its copies of uploaded records.
    pub fn set_upload_missing(&self, partition: &TopicPartition, is_missing: bool) {
        if let Some(entry) = self.logs.write().by_partition.get_mut(partition) {
            entry.retention.is_upload_missing = is_missing;
        }
    }

    /// Remembers the `retention.ms` under which the records of `partition` have arrived. Call it before the log receives a
    /// new config.
    pub fn record_arrival_limit(&self, partition: &TopicPartition) {
        if let Some(entry) = self.logs.write().by_partition.get_mut(partition) {
            entry.record_arrival_limit();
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
        retention_inputs(&self.logs.read(), &self.shared, log, now)
    }
}

pub(super) fn retention_inputs(
    logs: &LogTable,
    shared: &SharedState,
    log: &Log,
    now: ClockReading,
) -> RetentionInputs {
    let entry = logs.by_partition.get(log.topic_partition()).filter(|it| ptr::eq(&*it.log, log));
    let exceptions = entry.map(|entry| entry.retention).unwrap_or_default();
    let after_accepting = |jump_ms| {
        let is_accepted = jump_ms == Some(now.jumped_to_ms);
        if is_accepted { ClockReading { earliest_ms: now.wall_ms, ..now } } else { now }
    };
    RetentionInputs {
        now: after_accepting(exceptions.accepted_jump_ms),
        local_now: after_accepting(exceptions.accepted_local_jump_ms),
        has_uploads: shared.is_bucket_verified.load(Ordering::Relaxed)
            && entry.is_some_and(|entry| !entry.retention.is_upload_missing),
        arrival_limits: exceptions.arrival_limits,
    }
}

impl ManagedDir {
    /// Reads the [`ArrivalLimits`] of the logs. Without them, a lower retention can only take effect later.
    pub(super) fn load_arrival_limits(&self) {
        if self.is_online()
            && let Ok(Some(text)) = FILE.read(self.fs(), &self.path().join(FILE.name))
        {
            let mut logs = self.logs.write();
            text.lines().for_each(|line| _ = load_line(&mut logs, line));
        }
    }

    /// Writes the [`ArrivalLimits`] of the logs. A failure is only logged, because the disk may be full.
    pub(super) fn store_arrival_limits(&self) {
        let mut text = String::new();
        for entry in self.logs.write().by_partition.values_mut().filter(|it| it.dir == self.index) {
            entry.record_arrival_limit();
            let TopicPartition { topic, partition } = entry.log.topic_partition();
            let Some(id) = entry.topic_id else { continue };
            let line = |(end, limit_ms)| format!("{topic} {partition} {id} {end} {limit_ms}\n");
            text.extend(entry.retention.arrival_limits.iter().map(line));
        }
        let path = self.path().join(FILE.name);
        if !text.is_empty()
            && let Err(error) = replace_file(self.fs(), &path, &FILE.wrap(text))
        {
            tracing::warn!(path = %path.display(), %error, "Failed to store the retention of the logs");
        }
    }
}
