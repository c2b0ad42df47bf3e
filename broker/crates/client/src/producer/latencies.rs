//! How long something took, many times over: exact to a hundredth, in little memory however often it happens.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// More digits than these are not kept.
const EXACT_BELOW: u64 = 1000;

#[derive(Debug, Default)]
pub struct Latencies {
    /// How often each was seen, in microseconds.
    counts: Mutex<BTreeMap<u64, u64>>,
}

impl Latencies {
    /// All of these have ended now.
    pub fn end(&self, since: &[Instant], now: Instant) {
        let mut counts = self.counts.lock();
        for since in since {
            let took = now.saturating_duration_since(*since).as_micros();
            let took = rounded(u64::try_from(took).unwrap_or(u64::MAX));
            *counts.entry(took).or_default() += 1;
        }
    }

    /// What so many of a thousand took at most. None: there was nothing.
    pub fn of_thousand(&self, share: u64) -> Option<Duration> {
        let counts = self.counts.lock();
        let all: u64 = counts.values().sum();
        let wanted = (all.saturating_mul(share)).div_ceil(1000).max(1);
        let mut seen = 0;
        let reached = counts.iter().find(|(_, count)| {
            seen += **count;
            seen >= wanted
        });
        reached.map(|(took, _)| Duration::from_micros(*took))
    }
}

/// The first three digits, and zeros.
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
    fn shares_are_found_and_long_ones_rounded() {
        let start = Instant::now();
        let latencies = Latencies::default();
        assert_eq!(latencies.of_thousand(500), None);
        for ms in 1..=1000 {
            latencies.end(&[start], start + Duration::from_millis(ms));
        }
        let of = |share| latencies.of_thousand(share).map(|took| took.as_millis());
        assert_eq!(
            [of(0), of(500), of(990), of(999), of(1000)],
            [1, 500, 990, 999, 1000].map(Some)
        );
        assert_eq!([rounded(0), rounded(999), rounded(123_456)], [0, 999, 123_000]);
        assert_eq!(rounded(u64::MAX), 18_400_000_000_000_000_000);
    }
}
