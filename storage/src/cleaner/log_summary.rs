//! The facts about a log that the cleaner uses to select it, and the changes that precede and follow a compaction.

use std::collections::HashMap;
use std::sync::Arc;

use protocol_codec::{Offset, ProducerId};

use crate::clock_reading::ClockReading;
use crate::log::{Log, Maintenance};
use crate::log_segments::with_next_base;
use crate::producer_state::ProducerStateEntry;
use crate::producers;
use crate::retention::age_start_ms;
use crate::segment::{Segment, SegmentError};
use crate::segment_change::{ChangeError, SegmentChange, StateChange};

/// The cleaner's view of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSummary {
    pub(crate) base_offset: Offset,
    pub(crate) bytes: u64,
    /// Looked up only if `min.compaction.lag.ms` needs it.
    pub(crate) largest_timestamp: Option<i64>,
    /// The first batch's timestamp. Looked up only if `max.compaction.lag.ms` needs it.
    pub(crate) first_timestamp: Option<i64>,
}

/// The state of a log that the cleaner uses to select a log and range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSummary {
    /// All segments; the last one is active.
    pub(crate) segments: Vec<SegmentSummary>,
    pub(crate) log_start_offset: Offset,
    pub(crate) log_end_offset: Offset,
    pub(crate) last_stable_offset: Offset,
    /// Records below this offset are durable in the log's own files, and only they are cleaned. Otherwise recovery or
    /// journal replay would find different bytes than were written.
    pub(crate) recovery_point: Offset,
    /// From `cleaner-offset-checkpoint`.
    pub(crate) checkpoint: Option<Offset>,
    pub(crate) min_compaction_lag_ms: i64,
    pub(crate) max_compaction_lag_ms: i64,
}

/// A producer's last data offset and epoch, like Kafka's `LastRecord`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastRecord {
    /// `None` if the producer has only a transaction marker.
    pub(crate) last_data_offset: Option<Offset>,
    /// The base offset of the oldest batch whose retry is recognized as a duplicate, if any.
    pub(crate) retriable_from: Option<Offset>,
    pub(crate) producer_epoch: i16,
}

/// Returns the state that the cleaner needs to select a log.
pub(crate) fn cleaner_summary(log: &Log, now_ms: i64) -> Result<LogSummary, SegmentError> {
    log.with_segments(|segments| summary_of(log, segments.list(), now_ms))
}

fn summary_of(
    log: &Log,
    segments: &[Arc<Segment>],
    now_ms: i64,
) -> Result<LogSummary, SegmentError> {
    let config = log.config();
    // An fsync that races with a roll can advance the recovery point to the end of a segment whose indexes are not
    // written yet. That segment must not be replaced, because they are written by file name.
    let first_unsealed = log.snapshot().first_unsealed;
    let mut summary = LogSummary {
        segments: Vec::with_capacity(segments.len()),
        log_start_offset: log.stored_start_offset(),
        log_end_offset: log.log_end_offset(),
        last_stable_offset: log.last_stable_offset(),
        recovery_point: first_unsealed.min(log.recovery_point()),
        checkpoint: log.first_dirty_offset(),
        min_compaction_lag_ms: config.min_compaction_lag_ms,
        max_compaction_lag_ms: config.max_compaction_lag_ms,
    };
    let dirty = summary.checkpoint.unwrap_or(summary.log_start_offset);
    for (segment, next_base) in with_next_base(segments, 0) {
        let is_dirty = next_base.is_some_and(|next| next > dirty);
        let mut segment_summary = SegmentSummary {
            base_offset: segment.base_offset(),
            bytes: segment.size(),
            largest_timestamp: None,
            first_timestamp: None,
        };
        if is_dirty && config.min_compaction_lag_ms > 0 {
            segment_summary.largest_timestamp = Some(segment.largest_timestamp(log.fs())?);
        }
        if is_dirty && config.max_compaction_lag_ms < now_ms {
            segment_summary.first_timestamp = match segment.first_batch_timestamp(log.fs())? {
                Some(..=0) => Some(segment.modified_ms(log.fs())?),
                first_ms => first_ms,
            };
        }
        summary.segments.push(segment_summary);
    }
    Ok(summary)
}

/// Rolls the active segment if its first record has exceeded `max.compaction.lag.ms`. Only an append would roll it otherwise.
/// Timestamps that were overdue on arrival do not count, or each append would cause a compaction.
pub(crate) fn roll_if_overdue(log: &Log, now: ClockReading) -> Result<(), ChangeError> {
    let lag_ms = log.config().max_compaction_lag_ms;
    let is_overdue = log.with_segments(|segments| -> Result<_, SegmentError> {
        let Some(active) = segments.list().last().filter(|last| last.size() > 0) else {
            return Ok(false);
        };
        let first_ms = active.first_batch_timestamp(segments.fs())?.unwrap_or(i64::MAX);
        let start_ms = age_start_ms(first_ms, active.modified_ms(segments.fs())?, lag_ms, now);
        // The creation time is lost in a restart, and the timestamp may be in the future.
        Ok(now.wall_ms.saturating_sub(start_ms.min(active.created_ms(now.wall_ms))) > lag_ms)
    })?;
    if is_overdue {
        log.roll()?;
    }
    Ok(())
}

/// Returns the last record of each producer, by producer ID.
pub(crate) fn last_records(log: &Log) -> HashMap<ProducerId, LastRecord> {
    let last = |entry: &ProducerStateEntry| {
        let last_data_offset = entry.last_data_offset();
        let producer_epoch = entry.producer_epoch();
        let retriable_from = entry.batches().first().map(|batch| batch.base_offset());
        (entry.producer_id(), LastRecord { last_data_offset, retriable_from, producer_epoch })
    };
    log.with_producers(move |producers| producers.active_producers().map(last).collect())
}

/// Makes the producer snapshot at the start of `next` durable; `before` are the preceding segments. Recovery from
/// an older snapshot would miss any transaction marker that compaction removes in between.
pub(crate) fn persist_producer_snapshot(
    log: &Log,
    before: &[Arc<Segment>],
    next: &Segment,
) -> Result<(), ChangeError> {
    let maintenance = Maintenance::begin(log)?;
    if maintenance.snapshot()?.producers == 0 {
        return Ok(());
    }
    let offset = next.base_offset();
    let state = producers::missing_snapshot(log.fs(), log.path(), before, offset)?;
    maintenance
        .apply(SegmentChange::State(StateChange::PersistProducers {
            offset,
            state: state.as_ref(),
        }))
        .map(drop)
}

/// Fsyncs the partition directory, so that deleted files do not reappear. Returns `false` if that fails or the log is not
/// writable.
pub(crate) fn sync_partition_dir(log: &Log) -> bool {
    Maintenance::begin(log)
        .is_ok_and(|it| it.apply(SegmentChange::State(StateChange::SyncNames)).is_ok())
}

/// Raises the compacted offset before the first dirty offset advances to `offset`. This covers the gaps that the log
/// has copied from its leader. It also creates the file, without which a startup would use the first dirty offset as
/// the removal offset. A lagging follower would then discard its log, and a lagging mirror would fail.
pub(crate) fn store_compacted_offset(log: &Log, offset: Offset) {
    // An error has been logged, or has marked the disk as full.
    let _failed = Maintenance::begin(log)
        .map(|it| it.apply(SegmentChange::State(StateChange::RaiseCompactedOffset(offset))));
}
