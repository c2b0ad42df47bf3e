//! Rolling a new segment, by Kafka's rules.
//!
//! The partitions of a topic reach `segment.ms` together, and each roll needs several fsyncs. Unlike in Kafka, a long
//! `segment.ms` therefore has a jitter by default.
//!
//! Another rule differs for copied batches. A replica can copy years of a compacted log in a second, and rolling by
//! their timestamps would give each batch its own segment. Such batches therefore do not roll a segment that is small and
//! new, unless they would delay the expiry of its records.

use std::hash::{DefaultHasher, Hash, Hasher};

use protocol_codec::{Offset, TopicPartition};
use storage_types::LogConfig;

use crate::segment::{BatchInfo, Segment, relative};

/// A segment is small below `segment.bytes` divided by this, which bounds the segments of a copy by its size.
const SMALL_SEGMENT_DIVISOR: u64 = 16;

/// A copy may delay the expiry of a record by `retention.ms` divided by this, or by `segment.ms` if that is longer.
const RETENTION_DIVISOR: i64 = 16;

/// The default jitter is the segment's time limit divided by this, if that limit is at least [`JITTERED_MS_MIN`].
const JITTER_DIVISOR: i64 = 16;
const JITTERED_MS_MIN: i64 = 10 * 60 * 1000;

/// The way in which a batch reaches the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Producer,
    /// A follower or a copying leader has fetched it.
    Copy,
}

/// The limits for the segments of one partition.
pub(crate) struct RollPolicy<'a> {
    pub(crate) partition: &'a TopicPartition,
    pub(crate) config: &'a LogConfig,
}

impl RollPolicy<'_> {
    /// Returns whether `batch` must not go into the `active` segment.
    #[inline]
    pub(crate) fn is_due(
        &self,
        active: &Segment,
        batch: &BatchInfo,
        origin: Origin,
        now_ms: i64,
    ) -> bool {
        let size = active.size();
        let size_max = u64::try_from(self.config.segment_bytes).unwrap_or(0);
        if size > size_max.saturating_sub(batch.size)
            || relative(active.base_offset(), batch.last_offset).is_none()
        {
            return true;
        }
        // If the records have no timestamps, use the wall clock.
        let created_ms = active.created_ms(now_ms);
        let waited_ms = match active.first_timestamp() {
            Some(first) if first >= 0 => batch.max_timestamp.saturating_sub(first),
            _ => now_ms.saturating_sub(created_ms),
        };
        size > 0
            && self.exceeds_span(active, waited_ms)
            && (origin == Origin::Producer
                || self.delays_expiry(waited_ms)
                || self.may_copy_roll(active, size, batch, now_ms))
            || active.is_index_full(self.config.segment_index_bytes)
    }

    /// Returns whether the timestamp of a copied `batch` may roll the `active` segment when that has `size` bytes.
    /// A current batch always may, so that a follower that keeps up rolls with its leader, also after a restart.
    fn may_copy_roll(&self, active: &Segment, size: u64, batch: &BatchInfo, now_ms: i64) -> bool {
        let span_ms = self.max_span_ms(active);
        let size_max = u64::try_from(self.config.segment_bytes).unwrap_or(0);
        size >= size_max / SMALL_SEGMENT_DIVISOR
            || now_ms.saturating_sub(active.created_ms(now_ms)) > span_ms
            || now_ms.saturating_sub(batch.max_timestamp).saturating_abs() <= span_ms
    }

    /// Returns whether a segment that spans `span_ms` keeps its first records too long, because it expires as a whole.
    fn delays_expiry(&self, span_ms: i64) -> bool {
        let retention_ms = self.config.retention_ms;
        self.config.cleanup_policy.delete
            && retention_ms >= 0
            && span_ms > retention_ms / RETENTION_DIVISOR
    }

    /// Returns whether `span_ms` exceeds [`Self::max_span_ms`]. Most appends are too early to need the hash.
    #[inline]
    fn exceeds_span(&self, active: &Segment, span_ms: i64) -> bool {
        span_ms > segment_ms(self.config).saturating_sub(jitter_max_ms(self.config))
            && span_ms > self.max_span_ms(active)
    }

    /// Returns the maximum time between a segment's first and last batch, after jitter.
    fn max_span_ms(&self, active: &Segment) -> i64 {
        segment_ms(self.config).saturating_sub(self.jitter_ms(active.base_offset()))
    }

    /// Returns how many of the copied batches after `first` fit into the active segment without a roll.
    pub(crate) fn count_fitting_after(
        &self,
        first: &BatchInfo,
        active: &Segment,
        batches: impl Iterator<Item = BatchInfo>,
        now_ms: i64,
    ) -> usize {
        let mut size = active.size() + first.size;
        let size_max = u64::try_from(self.config.segment_bytes).unwrap_or(0);
        let begin = active.first_timestamp().unwrap_or(first.max_timestamp);
        // The age of a segment that has just been rolled starts with this call.
        active.created_ms(now_ms);
        let fits = |batch: &BatchInfo| {
            let span_ms = batch.max_timestamp.saturating_sub(begin);
            let is_late = begin >= 0
                && self.exceeds_span(active, span_ms)
                && (self.delays_expiry(span_ms) || self.may_copy_roll(active, size, batch, now_ms));
            size += batch.size;
            size <= size_max
                && relative(active.base_offset(), batch.last_offset).is_some()
                && !is_late
        };
        batches.take_while(fits).count()
    }

    /// Returns the segment's jitter: a deterministic pseudorandom value below [`jitter_max_ms`].
    pub(crate) fn jitter_ms(&self, base_offset: Offset) -> i64 {
        let range = jitter_max_ms(self.config);
        if range <= 0 {
            return 0;
        }
        let mut hasher = DefaultHasher::new();
        (self.partition, base_offset).hash(&mut hasher);
        (hasher.finish() % range.unsigned_abs()) as i64
    }
}

/// Returns `segment.jitter.ms`, capped at `segment.ms`, or the default if it is not set.
fn jitter_max_ms(config: &LogConfig) -> i64 {
    match (config.segment_jitter_ms, segment_ms(config)) {
        (Some(jitter_ms), _) => jitter_ms.min(config.segment_ms),
        (None, limit_ms @ JITTERED_MS_MIN..) => limit_ms / JITTER_DIVISOR,
        (None, _) => 0,
    }
}

/// Returns `segment.ms`, capped at `max.compaction.lag.ms` for a compacted log.
fn segment_ms(config: &LogConfig) -> i64 {
    if config.cleanup_policy.compact {
        config.max_compaction_lag_ms.min(config.segment_ms)
    } else {
        config.segment_ms
    }
}
