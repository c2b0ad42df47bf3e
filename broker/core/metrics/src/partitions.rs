//! The recent traffic of one partition on this broker.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The rates of partitions and clients are averages over the current interval of this length and the one before it.
pub const RATE_INTERVAL: Duration = Duration::from_secs(20);

/// The traffic of a partition per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PartitionRates {
    pub records_in: f64,
    pub bytes_in: f64,
    /// Excludes replication.
    pub bytes_out: f64,
}

/// The counts of records in, bytes in and bytes out in two intervals. All times are monotonic, in milliseconds.
#[derive(Debug)]
pub struct PartitionTraffic {
    current: [AtomicU64; 3],
    previous: [AtomicU64; 3],
    rotated_ms: AtomicI64,
}

impl PartitionTraffic {
    /// Creates counters whose first interval starts at `now_ms`.
    pub fn new(now_ms: i64) -> Self {
        Self {
            current: Default::default(),
            previous: Default::default(),
            rotated_ms: now_ms.into(),
        }
    }

    /// Counts a batch that a producer appended.
    #[inline]
    pub fn produced(&self, records: u64, bytes: u64) {
        self.current[0].fetch_add(records, Relaxed);
        self.current[1].fetch_add(bytes, Relaxed);
    }

    /// Counts the bytes of records in a response to a consumer.
    #[inline]
    pub fn fetched(&self, bytes: u64) {
        self.current[2].fetch_add(bytes, Relaxed);
    }

    /// Starts a new interval, and discards the one before the last. It must be called once per [`RATE_INTERVAL`].
    pub fn rotate(&self, now_ms: i64) {
        for (previous, current) in self.previous.iter().zip(&self.current) {
            previous.store(current.swap(0, Relaxed), Relaxed);
        }
        self.rotated_ms.store(now_ms, Relaxed);
    }

    /// Returns the average rates during both intervals.
    pub fn rates(&self, now_ms: i64) -> PartitionRates {
        let elapsed_ms = (now_ms - self.rotated_ms.load(Relaxed)).max(0);
        let seconds = RATE_INTERVAL.as_secs_f64() + elapsed_ms as f64 / 1000.0;
        let [records_in, bytes_in, bytes_out] = std::array::from_fn(|at| {
            (self.previous[at].load(Relaxed) + self.current[at].load(Relaxed)) as f64 / seconds
        });
        PartitionRates { records_in, bytes_in, bytes_out }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_two_intervals() {
        let traffic = PartitionTraffic::new(0);
        traffic.produced(40, 400);
        traffic.rotate(20_000);
        traffic.fetched(80);
        let expected = PartitionRates { records_in: 1.0, bytes_in: 10.0, bytes_out: 2.0 };
        assert_eq!(traffic.rates(40_000), expected);
        traffic.rotate(40_000);
        let expected = PartitionRates { bytes_out: 4.0, ..PartitionRates::default() };
        assert_eq!(traffic.rates(40_000), expected);
    }
}
