//! Computes the cleanable range and dirty ratio of a log, and selects the dirtiest log.
//!
//! A log has a clean part, a cleanable dirty part and an uncleanable part. The last covers the active segment, records
//! beyond the last stable offset, records younger than `min.compaction.lag.ms` and, unlike in Kafka, records that are
//! not yet durable (see [`LogSummary::recovery_point`]).

use protocol_codec::Offset;

use crate::cleaner::log_summary::{LogSummary, SegmentSummary};
use crate::clock_reading::ClockReading;

/// The reason why a log's checkpointed first dirty offset is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvalidCheckpoint {
    BeforeStart,
    BeyondEnd,
}

/// The range of a log that may be compacted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct CleanableRange {
    pub(crate) first_dirty_offset: Offset,
    /// Always the base offset of a segment.
    pub(crate) first_uncleanable_offset: Offset,
    pub(crate) invalid_checkpoint: Option<InvalidCheckpoint>,
    pub(crate) clean_bytes: u64,
    pub(crate) cleanable_bytes: u64,
    /// The time by which `max.compaction.lag.ms` has been exceeded.
    pub(crate) delay_ms: i64,
}

impl CleanableRange {
    /// Returns the dirty ratio: cleanable bytes as a fraction of clean and cleanable bytes.
    pub(crate) fn ratio(&self) -> f64 {
        let total = self.clean_bytes + self.cleanable_bytes;
        if total == 0 { 0.0 } else { self.cleanable_bytes as f64 / total as f64 }
    }

    /// Returns whether the log is dirty enough, or has exceeded `max.compaction.lag.ms`.
    pub(crate) fn is_due(&self, min_ratio: f64) -> bool {
        self.ratio() > min_ratio || self.delay_ms > 0 && self.cleanable_bytes > 0
    }
}

/// Returns the cleanable range of a log at `now`.
pub(crate) fn cleanable(facts: &LogSummary, now: impl Into<ClockReading>) -> CleanableRange {
    let now: ClockReading = now.into();
    let start = facts.log_start_offset;
    let checkpoint = facts.checkpoint.unwrap_or(start);
    let (first_dirty_offset, invalid_checkpoint) = if checkpoint < start {
        (start, Some(InvalidCheckpoint::BeforeStart))
    } else if checkpoint > facts.log_end_offset {
        // A corrupt tail may have been truncated. Treat the whole log as dirty.
        (start, Some(InvalidCheckpoint::BeyondEnd))
    } else {
        (checkpoint, None)
    };
    let uncleanable = first_uncleanable(facts, first_dirty_offset, now).max(first_dirty_offset);
    let first_uncleanable_offset = segment_of(facts, uncleanable);
    let from = first_dirty_offset.min(first_uncleanable_offset);
    let cleanable = between(facts, from, first_uncleanable_offset);
    let clean = facts.segments.iter().filter(|segment| segment.base_offset < first_dirty_offset);
    CleanableRange {
        first_dirty_offset,
        first_uncleanable_offset,
        invalid_checkpoint,
        clean_bytes: clean.map(|segment| segment.bytes).sum(),
        cleanable_bytes: cleanable.iter().map(|segment| segment.bytes).sum(),
        delay_ms: delay_ms(facts, first_dirty_offset, now),
    }
}

/// Returns the index of the dirtiest log that is due.
pub(crate) fn dirtiest(logs: &[(CleanableRange, f64)]) -> Option<usize> {
    let due = logs.iter().enumerate().filter(|(_, (log, min_ratio))| log.is_due(*min_ratio));
    due.max_by(|(_, (a, _)), (_, (b, _))| a.ratio().total_cmp(&b.ratio())).map(|(at, _)| at)
}

fn first_uncleanable(facts: &LogSummary, first_dirty_offset: Offset, now: ClockReading) -> Offset {
    let active = active_base(facts);
    let bound = active.min(facts.last_stable_offset).min(facts.recovery_point);
    if facts.min_compaction_lag_ms <= 0 {
        return bound;
    }
    let is_young = |segment: &&SegmentSummary| {
        segment.largest_timestamp.is_some_and(|t| now.age_ms(t) < facts.min_compaction_lag_ms)
    };
    let young = inactive_from(facts, first_dirty_offset).iter().find(is_young);
    young.map_or(bound, |segment| bound.min(segment.base_offset))
}

fn delay_ms(facts: &LogSummary, first_dirty_offset: Offset, now: ClockReading) -> i64 {
    let times = inactive_from(facts, first_dirty_offset).iter().filter_map(|s| s.first_timestamp);
    let oldest_ms = times.filter(|ms| *ms > 0).map(|ms| now.age_ms(ms)).max().unwrap_or(0);
    oldest_ms.saturating_sub(facts.max_compaction_lag_ms.max(0)).max(0)
}

fn active_base(facts: &LogSummary) -> Offset {
    facts.segments.last().map_or(Offset::ZERO, |active| active.base_offset)
}

/// Returns the base offset of the inactive segment that holds `offset`, or else of the active segment.
fn segment_of(facts: &LogSummary, offset: Offset) -> Offset {
    inactive_from(facts, offset).first().map_or(active_base(facts), |segment| segment.base_offset)
}

fn inactive_from(facts: &LogSummary, offset: Offset) -> &[SegmentSummary] {
    let active = active_base(facts);
    if offset > active { &[] } else { between(facts, offset, active) }
}

/// Returns the segments that overlap the offsets `from..to`.
fn between(facts: &LogSummary, from: Offset, to: Offset) -> &[SegmentSummary] {
    if from >= to {
        return &[];
    }
    let first = facts.segments.partition_point(|segment| segment.base_offset <= from);
    let after = facts.segments.partition_point(|segment| segment.base_offset < to);
    &facts.segments[first.saturating_sub(1)..after]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a log that ends at 35, with 100-byte segments at 0, 10, 20 and 30. The last is active.
    fn facts() -> LogSummary {
        let segment = |base_offset: i64| SegmentSummary {
            base_offset: Offset(base_offset),
            bytes: 100,
            largest_timestamp: Some(1000 + base_offset + 9),
            first_timestamp: Some(1000 + base_offset),
        };
        LogSummary {
            segments: [0, 10, 20, 30].map(segment).to_vec(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(35),
            last_stable_offset: Offset(35),
            recovery_point: Offset(35),
            checkpoint: None,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
        }
    }

    fn range(facts: &LogSummary) -> (i64, i64) {
        let found = cleanable(facts, 2000);
        (found.first_dirty_offset.0, found.first_uncleanable_offset.0)
    }

    #[test]
    fn all_but_the_active_segment_may_be_cleaned() {
        let found = cleanable(&facts(), 2000);
        assert_eq!((found.first_dirty_offset.0, found.first_uncleanable_offset.0), (0, 30));
        assert_eq!((found.clean_bytes, found.cleanable_bytes, found.delay_ms), (0, 300, 0));
        assert!(found.is_due(0.5) && !found.is_due(1.0));
    }

    #[test]
    fn clean_bytes_lower_the_dirty_ratio() {
        let found = cleanable(&LogSummary { checkpoint: Some(Offset(20)), ..facts() }, 2000);
        assert_eq!((found.clean_bytes, found.cleanable_bytes), (200, 100));
        assert!(!found.is_due(0.5) && found.is_due(0.3));
        // A segment that is half clean counts on both sides, as in Kafka.
        let found = cleanable(&LogSummary { checkpoint: Some(Offset(15)), ..facts() }, 2000);
        assert_eq!((found.clean_bytes, found.cleanable_bytes), (200, 200));
        let found = cleanable(&LogSummary { checkpoint: Some(Offset(30)), ..facts() }, 2000);
        assert_eq!((found.cleanable_bytes, found.ratio()), (0, 0.0));
        assert_eq!(range(&LogSummary { checkpoint: Some(Offset(33)), ..facts() }), (33, 30));
    }

    #[test]
    fn range_ends_at_segment_boundary_before_every_limit() {
        for (limit, end) in [(35, 30), (30, 30), (29, 20), (20, 20), (9, 0)] {
            assert_eq!(
                range(&LogSummary { last_stable_offset: Offset(limit), ..facts() }),
                (0, end)
            );
            assert_eq!(range(&LogSummary { recovery_point: Offset(limit), ..facts() }), (0, end));
        }
    }

    #[test]
    fn young_segments_are_uncleanable() {
        let young = |lag| range(&LogSummary { min_compaction_lag_ms: lag, ..facts() }).1;
        assert_eq!((young(971), young(972), young(981), young(982)), (30, 20, 20, 10));
        assert_eq!(young(i64::MAX), 0);
    }

    #[test]
    fn max_compaction_lag_overrides_dirty_ratio() {
        let old = |lag, checkpoint| {
            let facts = LogSummary { max_compaction_lag_ms: lag, checkpoint, ..facts() };
            cleanable(&facts, 2000)
        };
        assert_eq!((old(1000, None).delay_ms, old(999, None).delay_ms), (0, 1));
        assert_eq!(old(970, Some(Offset(20))).delay_ms, 10);
        assert!(old(970, Some(Offset(20))).is_due(0.9) && !old(980, Some(Offset(20))).is_due(0.9));
        // Nothing is cleanable.
        let none = LogSummary { recovery_point: Offset(0), max_compaction_lag_ms: 1, ..facts() };
        assert!(!cleanable(&none, 2000).is_due(0.0));
    }

    #[test]
    fn out_of_range_checkpoint_resets_to_log_start() {
        let facts = LogSummary { log_start_offset: Offset(12), ..facts() };
        let invalid = |checkpoint| {
            let found = cleanable(
                &LogSummary { checkpoint: Some(Offset(checkpoint)), ..facts.clone() },
                2000,
            );
            (found.first_dirty_offset.0, found.invalid_checkpoint)
        };
        assert_eq!(invalid(11), (12, Some(InvalidCheckpoint::BeforeStart)));
        assert_eq!(invalid(36), (12, Some(InvalidCheckpoint::BeyondEnd)));
        assert_eq!(invalid(12), (12, None));
        assert_eq!(invalid(35), (35, None));
    }

    #[test]
    fn selects_dirtiest_due_log() {
        let log = |clean_bytes, cleanable_bytes, delay_ms| CleanableRange {
            first_dirty_offset: Offset(0),
            first_uncleanable_offset: Offset(9),
            invalid_checkpoint: None,
            clean_bytes,
            cleanable_bytes,
            delay_ms,
        };
        let logs = [(log(60, 40, 0), 0.5), (log(30, 70, 0), 0.5), (log(10, 90, 0), 0.95)];
        assert_eq!(dirtiest(&logs), Some(1));
        assert_eq!(dirtiest(logs.get(..1).unwrap()), None);
        assert_eq!(dirtiest(&[(log(60, 40, 1), 0.5), (log(60, 0, 1), 0.5)]), Some(0));
        assert_eq!(dirtiest(&[]), None);
    }
}
