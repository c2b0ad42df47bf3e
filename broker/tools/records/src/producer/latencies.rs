//! A compact latency histogram with a precision of 1 %.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Values are truncated to three significant digits.
const EXACT_BELOW: u64 = 1000;

/// A histogram of the times from `send` to acknowledgement.
#[derive(Debug, Default)]
pub struct Latencies {
    /// The number of samples by latency in microseconds.
    counts: Mutex<BTreeMap<u64, u64>>,
}

impl Latencies {
    /// Records one sample for each start time in `since`.
    pub fn record(&self, since: &[Instant], now: Instant) {
        let mut counts = self.counts.lock();
        for since in since {
            let took = now.saturating_duration_since(*since).as_micros();
            let took = rounded(u64::try_from(took).unwrap_or(u64::MAX));
            *counts.entry(took).or_default() += 1;
        }
    }

    /// Returns the quantile `per_mille` / 1000, or `None` if there are no samples.
    pub fn quantile(&self, per_mille: u64) -> Option<Duration> {
        let counts = self.counts.lock();
        let all: u64 = counts.values().sum();
        let wanted = (all.saturating_mul(per_mille)).div_ceil(1000).max(1);
        let mut seen = 0;
        let reached = counts.iter().find(|(_, count)| {
            seen += **count;
            seen >= wanted
        });
        reached.map(|(took, _)| Duration::from_micros(*took))
    }
}

/// Truncates a number to three significant digits.
fn rounded(number: u64) -> u64 {
    let mut unit = 1;
    while number / unit >= EXACT_BELOW {
        unit *= 10;
    }
    number / unit * unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_quantiles_and_truncates_large_values() {
        let start = Instant::now();
        let latencies = Latencies::default();
        assert_eq!(latencies.quantile(500), None);
        for ms in 1..=1000 {
            latencies.record(&[start], start + Duration::from_millis(ms));
        }
        let quantile = |per_mille| latencies.quantile(per_mille).map(|took| took.as_millis());
        assert_eq!(
            [quantile(0), quantile(500), quantile(990), quantile(999), quantile(1000)],
            [1, 500, 990, 999, 1000].map(Some)
        );
        assert_eq!([rounded(0), rounded(999), rounded(123_456)], [0, 999, 123_000]);
        assert_eq!(rounded(u64::MAX), 18_400_000_000_000_000_000);
    }
}
