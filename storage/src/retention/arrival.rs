//! Ages the records that had already expired when they arrived, such as those with timestamps in seconds, from their arrival.
//!
//! The modification time of a segment is the arrival of its last batch. That time is also recent on a replica that has just
//! copied old records, and a lower retention must delete those at once. A timestamp is therefore compared with the
//! `retention.ms` under which its record arrived. If that limit is unknown, the current one takes its place.

use protocol_codec::Offset;

use crate::clock_reading::{ClockReading, TOLERANCE_MS};

/// The number of limits that a log remembers.
const LIMITS_MAX: usize = 4;

/// The values of `retention.ms` under which the records of a log arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ArrivalLimits([(Offset, i64); LIMITS_MAX]);

impl ArrivalLimits {
    /// Records that the remaining records below `end_offset` have arrived under `limit_ms`.
    pub(crate) fn record(&mut self, end_offset: Offset, limit_ms: i64) {
        // The log may have been truncated.
        self.0.iter_mut().for_each(|(end, _)| *end = end_offset.min(*end));
        let [oldest, second, .., newest] = &mut self.0;
        if newest.1 == limit_ms {
            newest.0 = end_offset;
        } else if newest.0 < end_offset {
            // A lower limit can only delay a deletion. As an unsigned number, -1 is the highest.
            if oldest.0 > Offset::ZERO && oldest.1.cast_unsigned() < second.1.cast_unsigned() {
                second.1 = oldest.1;
            }
            *oldest = (end_offset, limit_ms);
            self.0.rotate_left(1);
        }
    }

    /// Returns each limit with the end offset of its records, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Offset, i64)> {
        self.0.iter().copied().filter(|(end, _)| *end > Offset::ZERO)
    }

    /// Returns the limit under which the record before `end_offset` arrived, if it is known.
    pub fn before(&self, end_offset: Offset) -> Option<i64> {
        self.iter().find(|(end, _)| *end >= end_offset).map(|(_, limit_ms)| limit_ms)
    }
}

/// Returns the time from which a record ages: its arrival if it was older than `limit_ms` then, and otherwise its timestamp.
/// An arrival in the future comes from a wrong clock, and must not keep an operator from freeing space.
pub fn age_start_ms(timestamp_ms: i64, arrival_ms: i64, limit_ms: i64, now: ClockReading) -> i64 {
    let had_expired = limit_ms >= 0 && arrival_ms.saturating_sub(timestamp_ms) > limit_ms;
    let is_past = arrival_ms <= now.latest_ms.saturating_add(TOLERANCE_MS);
    if had_expired && is_past { arrival_ms } else { timestamp_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_record_that_had_expired_ages_from_its_arrival() {
        let start = |arrival_ms, limit_ms| age_start_ms(100, arrival_ms, limit_ms, 1_000.into());
        assert_eq!([start(500, 399), start(500, 400), start(500, -1)], [500, 100, 100]);
        assert_eq!(start(1_001 + TOLERANCE_MS, 399), 100);
    }

    #[test]
    fn each_record_keeps_the_limit_of_its_arrival_or_a_lower_one() {
        let mut limits = ArrivalLimits::default();
        let at = |limits: &ArrivalLimits| [10, 20, 21, 51].map(|end| limits.before(Offset(end)));
        // No record arrives under the limit 1.
        for (end, limit_ms) in [(5, 7), (10, 7), (10, 1), (20, -1)] {
            limits.record(Offset(end), limit_ms);
        }
        assert_eq!(at(&limits), [Some(7), Some(-1), None, None]);
        for (end, limit_ms) in [(30, 3), (40, 4), (50, 5)] {
            limits.record(Offset(end), limit_ms);
        }
        assert_eq!(at(&limits), [Some(7), Some(7), Some(3), None]);
        limits.record(Offset(15), 5);
        assert_eq!(at(&limits), [Some(7), None, None, None]);
    }
}
