//! Exponential backoff with jitter for retry loops.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The delays between the attempts of one operation. They double from a minimum up to a maximum, with [`jitter`].
#[derive(Clone, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    /// The next delay, before jitter.
    next: Duration,
}

impl Backoff {
    /// Creates a backoff whose delays are between `min_ms` and `max_ms` milliseconds.
    pub const fn from_millis(min_ms: u64, max_ms: u64) -> Self {
        let min = Duration::from_millis(min_ms);
        Self { min, max: Duration::from_millis(max_ms), next: min }
    }

    /// Creates a backoff that always waits for exactly `delay`.
    pub const fn fixed(delay: Duration) -> Self {
        Self { min: delay, max: delay, next: delay }
    }

    /// Returns whether the next [`wait`](Self::wait) would end by `deadline`.
    pub fn ends_by(&self, deadline: Instant) -> bool {
        Instant::now() + self.next <= deadline
    }

    /// Sleeps for the next delay, and doubles the one after it.
    pub async fn wait(&mut self) {
        sleep(jitter(self.next, self.min)).await;
        self.next = self.next.saturating_mul(2).min(self.max);
    }
}

/// Shortens `delay` randomly by up to 20%, so that clients that failed together do not retry together. Only the part
/// above `min` is shortened.
pub fn jitter(delay: Duration, min: Duration) -> Duration {
    // Every `RandomState` has different keys.
    let permille = (RandomState::new().hash_one(()) % 1_000) as u32;
    delay - (delay / 5).min(delay.saturating_sub(min)) / 1_000 * permille
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    async fn wait_ms(backoff: &mut Backoff) -> u128 {
        let start = Instant::now();
        backoff.wait().await;
        start.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn delays_double_from_the_minimum_to_the_maximum() {
        let mut backoff = Backoff::from_millis(100, 500);
        for expected in [100..=100, 160..=200, 320..=400, 400..=500, 400..=500] {
            let waited = wait_ms(&mut backoff).await;
            assert!(expected.contains(&waited), "{waited} ms is not in {expected:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn fixed_backoff_repeats_until_the_deadline() {
        let mut backoff = Backoff::fixed(30 * MS);
        let deadline = Instant::now() + 110 * MS;
        let mut delays = Vec::new();
        while backoff.ends_by(deadline) {
            delays.push(wait_ms(&mut backoff).await);
        }
        assert_eq!(delays, [30, 30, 30]);
    }

    #[test]
    fn jitter_varies_within_its_bounds() {
        for (min, lowest) in [(0, 80), (95, 95)] {
            let delays: BTreeSet<Duration> = (0..200).map(|_| jitter(100 * MS, min * MS)).collect();
            assert!(delays.len() > 50);
            assert!(delays.iter().all(|delay| (lowest * MS..=100 * MS).contains(delay)));
        }
        assert_eq!(jitter(Duration::ZERO, 50 * MS), Duration::ZERO);
    }
}
