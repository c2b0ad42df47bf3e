//! Checks the offset delta, key and timestamp of each record in a produced batch.

use super::plain::RecordsSummary;
use super::{ProduceRules, RecordError, RecordScan, RejectedRecord, RejectionReason};
use crate::records::header::{BatchHeader, Compression, NO_TIMESTAMP, TimestampType};
use crate::records::stream::PayloadSizes;

/// Maximum number of rejected records that the response lists. The rest are only counted.
const MAX_LISTED: usize = 1000;

/// Accumulates the results of checking each record.
pub(super) struct RecordCheck {
    index: i32,
    can_renumber: bool,
    is_sequential: bool,
    base_timestamp: i64,
    // The timestamp of all records, if the producer set `LogAppendTime`.
    batch_timestamp: Option<i64>,
    // Unbounded if the broker sets the timestamps.
    earliest: i64,
    latest: i64,
    create_time: bool,
    needs_key: bool,
    max_timestamp: i64,
    max_timestamp_delta: i32,
    rejected: RejectedRecords,
}

#[derive(Default)]
struct RejectedRecords {
    timestamp: bool,
    total: usize,
    records: Vec<RejectedRecord>,
}

impl RecordCheck {
    pub(super) fn new(header: &BatchHeader, rules: &ProduceRules, now_ms: i64) -> Self {
        let append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
        let create_time = rules.timestamp_type == TimestampType::CreateTime;
        let (before, after) = if create_time {
            (rules.timestamp_before_max_ms, rules.timestamp_after_max_ms)
        } else {
            (i64::MAX, i64::MAX)
        };
        Self {
            index: 0,
            can_renumber: can_renumber(header, rules),
            is_sequential: true,
            base_timestamp: header.base_timestamp,
            batch_timestamp: append_time.then_some(header.max_timestamp),
            earliest: now_ms.saturating_sub(before),
            latest: now_ms.saturating_add(after),
            create_time,
            needs_key: rules.compacted,
            max_timestamp: NO_TIMESTAMP,
            max_timestamp_delta: header.last_offset_delta,
            rejected: RejectedRecords::default(),
        }
    }

    /// Accepts all records at once if the summary shows no problem. Returns whether it did.
    pub(super) fn accept(&mut self, sum: &RecordsSummary) -> bool {
        let (Some(min), Some(max)) = (
            self.base_timestamp.checked_add(sum.min_timestamp_delta),
            self.base_timestamp.checked_add(sum.max_timestamp_delta),
        ) else {
            return false;
        };
        let is_valid = self.batch_timestamp.is_none()
            && (sum.all_have_keys || !self.needs_key)
            && min >= self.earliest
            && max <= self.latest
            && max > NO_TIMESTAMP;
        if is_valid {
            self.max_timestamp = max;
            self.max_timestamp_delta = sum.index_of_max;
        }
        is_valid
    }

    /// Checks the next record.
    #[inline]
    pub(super) fn record(
        &mut self,
        timestamp_delta: i64,
        offset_delta: i32,
        has_key: bool,
    ) -> Result<(), RecordError> {
        let index = self.index;
        self.index += 1;
        if offset_delta != index {
            self.is_sequential = false;
            if !self.can_renumber {
                return Err(RecordError::OffsetDelta { index, found: offset_delta });
            }
        }
        let timestamp = match self.batch_timestamp {
            Some(timestamp) => timestamp,
            None => self.base_timestamp.wrapping_add(timestamp_delta),
        };
        let is_valid = (self.earliest..=self.latest).contains(&timestamp)
            && self.batch_timestamp.is_none()
            && (has_key || !self.needs_key);
        if !is_valid {
            self.check_slow(index, timestamp, has_key);
        }
        if timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
            self.max_timestamp_delta = index;
        }
        Ok(())
    }

    /// Checks only the header's timestamps, for a batch whose records are not read.
    pub(super) fn header_only(&mut self, header: &BatchHeader) {
        self.check_slow(0, header.base_timestamp, true);
        self.check_slow(header.last_offset_delta, header.max_timestamp, true);
        self.max_timestamp = header.max_timestamp;
    }

    /// Returns the scan result, or the rejected records.
    pub(super) fn finish(self, sizes: PayloadSizes) -> Result<RecordScan, RecordError> {
        if self.rejected.total == 0 {
            let Self { max_timestamp, max_timestamp_delta, is_sequential, .. } = self;
            return Ok(RecordScan { max_timestamp, max_timestamp_delta, is_sequential, sizes });
        }
        let RejectedRecords { timestamp, total, records } = self.rejected;
        Err(RecordError::Rejected { timestamp, total, records })
    }

    #[cold]
    fn check_slow(&mut self, index: i32, timestamp: i64, has_key: bool) {
        let earliest = self.earliest;
        let latest = self.latest;
        if self.needs_key && !has_key {
            self.rejected.add(index, RejectionReason::NoKey);
        } else if self.create_time && timestamp != NO_TIMESTAMP {
            if !(earliest..=latest).contains(&timestamp) {
                self.rejected
                    .add(index, RejectionReason::Timestamp { timestamp, earliest, latest });
            }
        } else if self.batch_timestamp.is_some() {
            self.rejected.add(index, RejectionReason::AppendTime);
        }
    }
}

/// Returns whether wrong offset deltas can be replaced: the batch is uncompressed, or is recompressed anyway.
/// Kafka fails on wrong offset deltas in all other batches too.
fn can_renumber(header: &BatchHeader, rules: &ProduceRules) -> bool {
    let from = header.attributes.compression();
    from == Ok(Compression::None) || rules.compression.is_some_and(|(to, _)| from != Ok(to))
}

impl RejectedRecords {
    fn add(&mut self, batch_index: i32, reason: RejectionReason) {
        self.timestamp |= reason != RejectionReason::NoKey;
        self.total += 1;
        if self.records.len() < MAX_LISTED {
            self.records.push(RejectedRecord { batch_index, reason });
        }
    }
}
