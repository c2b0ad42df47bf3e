//! Retention: selects the oldest segments by age, size or log start offset, and asks the log to delete them.
//!
//! A tiered log applies `local.retention.*` instead of `retention.*`, and only to uploaded segments. Its total
//! retention is decided by the leader and arrives as a new log start offset.
//!
//! If all disks of a partition are full, its followers cannot fetch the last records, so the high watermark never reaches
//! the end of their segment. Retention then selects the committed part of that segment.

mod arrival;

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};
use storage_types::LogConfig;

pub use self::arrival::{ArrivalLimits, age_start_ms};
use crate::clock_reading::ClockReading;
use crate::delay::Delay;
use crate::log::{Log, Maintenance};
use crate::log_segments::LogSegments;
use crate::segment::{Segment, SegmentError};
use crate::segment_change::{ChangeError, Deletion, ExpiredPrefix, SegmentChange};
use crate::tiering;
use crate::tiering::RemoteAgreement;

/// A future timestamp causes a warning only if it is this far ahead, because records can arrive after a retention check
/// has read the clock.
const FUTURE_WARNING_MS: i64 = 60_000;

/// The facts outside a log on which its retention depends. [`crate::LogManager::retention_inputs`] supplies them.
#[derive(Clone, Copy, Debug)]
pub struct RetentionInputs {
    /// The time against which `retention.ms` is measured.
    pub now: ClockReading,
    /// The time against which `local.retention.ms` is measured.
    pub local_now: ClockReading,
    /// Whether the bucket is known to have the uploaded records, so that their local copies may be deleted.
    pub has_uploads: bool,
    pub arrival_limits: ArrivalLimits,
}

/// Returns the inputs for an exact clock that shows `now_ms`, and an intact bucket.
impl From<i64> for RetentionInputs {
    fn from(now_ms: i64) -> Self {
        let now = now_ms.into();
        Self { now, local_now: now, has_uploads: true, arrival_limits: ArrivalLimits::default() }
    }
}

/// The rules that select the segments to delete.
#[derive(Debug)]
struct RetentionLimits {
    /// The size of the log that counts against `bytes`.
    size: u64,
    /// Segments that end at or before this offset are deleted.
    start_offset: Offset,
    /// `bytes` and `ms` apply only to segments that end at or before this offset.
    end_offset: Offset,
    /// The maximum size of the log, or -1.
    bytes: i64,
    /// The maximum age of a segment, or -1.
    ms: i64,
    is_tiered: bool,
    /// The time against which `ms` is measured.
    now: ClockReading,
    /// In a tiered log, the offset below which all records are uploaded or deleted.
    remote_end: Option<Offset>,
    arrival_limits: ArrivalLimits,
}

impl RetentionLimits {
    /// Returns whether the records of `segment`, which end at `end_offset`, exceed `ms`.
    fn has_expired(
        &self,
        log: &Log,
        segment: &Segment,
        end_offset: Offset,
    ) -> Result<bool, SegmentError> {
        if !is_too_old(log, segment, self.ms, self.is_tiered, self.now)? {
            return Ok(false);
        }
        // The bucket has these records, or the leader has deleted them.
        if self.is_tiered || end_offset <= self.start_offset || segment.size() == 0 {
            return Ok(true);
        }
        let arrival_ms = segment.modified_ms(log.fs())?;
        if self.now.age_ms(arrival_ms) > self.ms {
            return Ok(true);
        }
        // The largest timestamp would hide expired batches that follow a current one.
        let last_ms = last_timestamp(log, segment, end_offset).unwrap_or(arrival_ms);
        let limit_ms = self.arrival_limits.before(end_offset).unwrap_or(self.ms);
        Ok(self.now.age_ms(age_start_ms(last_ms, arrival_ms, limit_ms, self.now)) > self.ms)
    }
}

/// Returns the largest timestamp of the last batch of `segment`, or `None` if that is unreadable.
fn last_timestamp(log: &Log, segment: &Segment, end_offset: Offset) -> Option<i64> {
    let position = segment.position_before(log.fs(), end_offset - 1).ok()?;
    let mut scan = segment.scan(log.fs(), position, segment.size()).ok()?;
    let mut last_ms = None;
    while let Some(batch) = scan.next().ok()? {
        last_ms = Some(batch.header.max_timestamp);
    }
    last_ms
}

/// Deletes the committed segments that exceed `retention.ms` or `retention.bytes`, or lie below the log start
/// offset. Returns their number. A tiered log also rolls its active segment if that is due for upload, and a
/// log with [`LogConfig::rolls_when_idle`] if it is older than `segment.ms`. On a full disk, it also deletes the
/// committed part of the first segment.
///
/// Tests and benchmarks call this. The log manager runs its two steps separately, to delete from several logs at a time.
///
/// # Errors
/// Fails on an I/O error or corruption, or if the log is not writable.
pub fn delete_old_segments(
    log: &Log,
    inputs: impl Into<RetentionInputs>,
) -> Result<usize, ChangeError> {
    let inputs: RetentionInputs = inputs.into();
    if prepare_retention(log, inputs)? { apply_retention(log, || inputs) } else { Ok(0) }
}

/// Runs the part of [`delete_old_segments`] that needs no fsync. Returns whether anything can be deleted.
pub(crate) fn prepare_retention(log: &Log, inputs: RetentionInputs) -> Result<bool, ChangeError> {
    let config = log.config();
    if config.remote_storage_enable && !config.remote_log_copy_disable {
        roll_for_upload(log, &config, inputs.now.wall_ms)?;
    }
    if config.rolls_when_idle {
        roll_for_cleaning(log, &config, inputs.now.wall_ms)?;
    }
    roll_for_expiry(log, &config, inputs.now.wall_ms)?;
    Ok(!deletable(log, inputs)?.segments.is_empty() || expired_prefix(log, inputs)?.is_some())
}

/// Runs the rest of [`delete_old_segments`]. `inputs` returns the current inputs.
pub(crate) fn apply_retention(
    log: &Log,
    inputs: impl Fn() -> RetentionInputs,
) -> Result<usize, ChangeError> {
    if deletable(log, inputs())?.segments.is_empty() {
        let Some(prefix) = expired_prefix(log, inputs())? else { return Ok(0) };
        return Maintenance::split_first_segment(log, &prefix).map(usize::from);
    }
    // A truncation, a compaction or new inputs could change the selection, so it is made again.
    let maintenance = Maintenance::begin(log)?;
    let deletion = deletable(log, inputs())?;
    maintenance.apply(SegmentChange::Delete(&deletion))?;
    let start = log.segment_list().first().map(|first| first.base_offset());
    Ok(deletion.segments.partition_point(|segment| Some(segment.base_offset()) < start))
}

/// Returns the epoch of the last deleted record. Returns `None` if `start` is not the log start offset, or if the
/// record was deleted before the log was opened.
pub fn epoch_before_start(log: &Log, start: Offset) -> Option<LeaderEpoch> {
    if start != log.log_start_offset() {
        return None;
    }
    log.snapshot().last_dropped.filter(|(last, _)| *last == start - 1).map(|(_, epoch)| epoch)
}

/// Rolls the active segment if it has exceeded the local retention or the maximum upload lag, because only sealed
/// segments are uploaded. Followers roll too, so that they can delete the uploaded records.
fn roll_for_upload(log: &Log, config: &LogConfig, now_ms: i64) -> Result<(), ChangeError> {
    let due = log.with_segments(|segments| -> Result<_, SegmentError> {
        let Some(active) = segments.list().last().filter(|last| last.size() > 0) else {
            return Ok(false);
        };
        // The creation time is lost in a restart, and the first timestamp may be missing or in the future.
        let first_ms = active.first_batch_timestamp(segments.fs())?.filter(|first| *first >= 0);
        let since_ms = active.created_ms(now_ms).min(first_ms.unwrap_or(i64::MAX));
        Ok((0..now_ms.saturating_sub(since_ms)).contains(&config.tier_max_lag_ms)
            || config.effective_local_retention_bytes() == 0
            || is_too_old(log, active, config.effective_local_retention_ms(), true, now_ms.into())?)
    })?;
    if due {
        log.roll()?;
    }
    Ok(())
}

/// Rolls the active segment if it is older than `segment.ms`, because the cleaner reads only sealed segments.
fn roll_for_cleaning(log: &Log, config: &LogConfig, now_ms: i64) -> Result<(), ChangeError> {
    let first_ms = log.with_segments(|segments| match segments.list().last() {
        Some(active) if active.size() > 0 => active.first_batch_timestamp(segments.fs()),
        _ => Ok(None),
    })?;
    if first_ms.is_some_and(|first_ms| now_ms.saturating_sub(first_ms) > config.segment_ms) {
        log.roll()?;
    }
    Ok(())
}

/// Applies `segment.ms` by the clock if the records had expired when they arrived. Timestamps in seconds would roll the
/// active segment a thousand times later, and each append postpones its expiry.
fn roll_for_expiry(log: &Log, config: &LogConfig, now_ms: i64) -> Result<(), ChangeError> {
    let is_due = |active: &Arc<Segment>| {
        active.first_timestamp().is_some_and(|first_ms| {
            let created_ms = active.created_ms(now_ms);
            created_ms.saturating_sub(first_ms) > config.retention_ms
                && now_ms.saturating_sub(created_ms) > config.segment_ms
        })
    };
    let expires = config.cleanup_policy.delete && config.retention_ms >= 0;
    if expires && log.segment_list().last().is_some_and(is_due) {
        log.roll()?;
    }
    Ok(())
}

/// Selects the oldest segments that may be deleted. Kafka checks start offset, size and age in separate passes, with the
/// same result.
pub(crate) fn deletable(log: &Log, inputs: RetentionInputs) -> Result<Deletion, SegmentError> {
    let config = log.config();
    let limits = retention_limits(log, &config, inputs)?;
    let delay = Delay::new(inputs.now.wall_ms, config.file_delete_delay_ms);
    log.with_segments(|segments| deletable_of(log, segments, &limits, delay))
}

fn deletable_of(
    log: &Log,
    segments: LogSegments<'_>,
    limits: &RetentionLimits,
    delay: Delay,
) -> Result<Deletion, SegmentError> {
    let end = segments.end();
    let high_watermark = log.high_watermark();
    let limit = u64::try_from(limits.bytes).ok();
    let mut excess = limit.and_then(|limit| limits.size.checked_sub(limit));
    let mut deletable = Deletion {
        segments: Vec::new(),
        end_offset: Offset::ZERO,
        remote_end: limits.remote_end,
        delay,
    };
    for (segment, next_base) in segments.iter_from(0) {
        let end_offset = next_base.unwrap_or(end.offset);
        let is_empty_active = next_base.is_none() && segment.size() == 0;
        if end_offset > high_watermark || is_empty_active {
            break;
        }
        // The total retention of a tiered log expires the active segment through the start offset. On a full
        // disk, no append would ever roll that segment.
        let before_start = (next_base.is_some() || limits.is_tiered || log.dir().is_full())
            && end_offset <= limits.start_offset;
        let left = excess.and_then(|excess| excess.checked_sub(segment.size()));
        let is_deletable = before_start
            || end_offset <= limits.end_offset
                && (left.is_some() || limits.has_expired(log, segment, end_offset)?);
        if !is_deletable {
            break;
        }
        excess = left;
        deletable.end_offset = end_offset;
        deletable.segments.push(Arc::clone(segment));
    }
    Ok(deletable)
}

/// On a full disk, selects the committed part of the first segment if it may be deleted and the rest is uncommitted.
fn expired_prefix(
    log: &Log,
    inputs: RetentionInputs,
) -> Result<Option<ExpiredPrefix>, SegmentError> {
    if !log.dir().is_full() || log.high_watermark() == log.log_end_offset() {
        return Ok(None);
    }
    let truncations = log.snapshot().truncations;
    let high_watermark = log.high_watermark();
    let limits = retention_limits(log, &log.config(), inputs)?;
    log.with_segments(|segments| {
        let Some(segment) = segments.list().first().filter(|first| first.size() > 0) else {
            return Ok(None);
        };
        let kept = segment.find_offset(segments.fs(), high_watermark, segment.size())?;
        let Some(kept) = kept.filter(|batch| batch.position > 0) else { return Ok(None) };
        let end_offset = high_watermark.min(Offset(kept.header.base_offset));
        let is_excess = u64::try_from(limits.bytes)
            .is_ok_and(|limit| limits.size.saturating_sub(limit) >= kept.position);
        let is_deletable = end_offset <= limits.start_offset
            || end_offset <= limits.end_offset
                && (is_excess || limits.has_expired(log, segment, end_offset)?);
        let segment = Arc::clone(segment);
        Ok(is_deletable.then_some(ExpiredPrefix {
            segment,
            end_offset,
            position: kept.position,
            truncations,
            remote_end: limits.remote_end,
        }))
    })
}

fn retention_limits(
    log: &Log,
    config: &LogConfig,
    inputs: RetentionInputs,
) -> Result<RetentionLimits, SegmentError> {
    let remote = log.remote().filter(|range| range.has_records());
    if !config.remote_storage_enable && remote.is_none() {
        let limit = |limit| if config.cleanup_policy.delete { limit } else { -1 };
        return Ok(RetentionLimits {
            size: log.size(),
            start_offset: log.log_start_offset(),
            end_offset: Offset::MAX,
            bytes: limit(config.retention_bytes),
            ms: limit(config.retention_ms),
            is_tiered: false,
            now: inputs.now,
            remote_end: None,
            arrival_limits: inputs.arrival_limits,
        });
    }
    let log_start = log.log_start_offset();
    let mut limits = RetentionLimits {
        size: log.size(),
        start_offset: log_start,
        end_offset: Offset::ZERO,
        bytes: config.effective_local_retention_bytes(),
        ms: config.effective_local_retention_ms(),
        is_tiered: true,
        now: inputs.local_now,
        remote_end: Some(remote.map_or(log_start, |range| range.end_offset)),
        arrival_limits: inputs.arrival_limits,
    };
    if let Some(range) = remote
        && inputs.has_uploads
        && tiering::check_remote(log, &range)? == RemoteAgreement::Agrees
    {
        limits.start_offset = limits.start_offset.max(log.start_offsets().min_local_offset(&range));
        limits.end_offset = range.end_offset;
    }
    Ok(limits)
}

/// Compares the largest record timestamp with `limit_ms`. A future timestamp delays the deletion, except in a tiered
/// log, where the age of the file counts instead.
fn is_too_old(
    log: &Log,
    segment: &Segment,
    limit_ms: i64,
    is_tiered: bool,
    now: ClockReading,
) -> Result<bool, SegmentError> {
    if limit_ms < 0 {
        return Ok(false);
    }
    let fs = log.fs();
    let mut newest_ms = match segment.largest_timestamp(fs) {
        // No other replica will repair the segment, which would otherwise retain all later ones.
        Err(SegmentError::Corrupt { .. }) if !log.view().is_replicated => {
            segment.modified_ms(fs)?
        }
        newest_ms => newest_ms?,
    };
    if newest_ms > now.wall_ms && is_tiered {
        newest_ms = segment.modified_ms(fs)?;
    } else if newest_ms > now.wall_ms.saturating_add(FUTURE_WARNING_MS) {
        tracing::warn!(
            log = %log.topic_partition(),
            %segment,
            newest_ms,
            "Segment has timestamps in the future, which delay its deletion"
        );
    }
    Ok(now.age_ms(newest_ms) > limit_ms)
}
