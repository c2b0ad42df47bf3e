//! A limit on the bytes per second that a broker transfers to or from the bucket (KIP-956).

use std::time::Duration;

use storage::RateLimiter;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// The unused quota of this period may be used at once. It is also the interval at which a waiter rereads the rate.
const BURST: Duration = Duration::from_secs(1);

/// A rate limit that serves its callers in order.
#[derive(Debug)]
pub(crate) struct Quota {
    limiter: Mutex<RateLimiter>,
    created: Instant,
}

impl Default for Quota {
    fn default() -> Self {
        Self { limiter: Mutex::new(RateLimiter::full(0, BURST)), created: Instant::now() }
    }
}

impl Quota {
    /// Waits until earlier transfers are within the limit, charges `bytes`, and returns the time spent waiting.
    /// `rate` returns the current limit in bytes per second.
    pub(crate) async fn acquire(&self, bytes: u64, rate: impl Fn() -> u64) -> Duration {
        let started = Instant::now();
        let (mut limiter, mut is_throttled) = match self.limiter.try_lock() {
            Ok(limiter) => (limiter, false),
            Err(_) => (self.limiter.lock().await, true),
        };
        loop {
            let now_ms = self.created.elapsed().as_millis() as i64;
            limiter.set_rate(rate().max(1));
            let delay = limiter.delay(now_ms);
            if delay.is_zero() {
                limiter.record(bytes, now_ms);
                return if is_throttled { started.elapsed() } else { Duration::ZERO };
            }
            is_throttled = true;
            sleep(delay.clamp(Duration::from_millis(1), BURST)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_waits_for_the_excess_of_the_previous_one() {
        let limiter = Quota::default();
        let mut waited = Vec::new();
        for bytes in [500, 3_500, 2_000, 1] {
            waited.push(limiter.acquire(bytes, || 1_000).await.as_secs());
        }
        assert_eq!(waited, [0, 0, 3, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_raised_rate_releases_a_waiter() {
        let limiter = Quota::default();
        let started = Instant::now();
        let rate = || if started.elapsed().as_secs() < 5 { 1 } else { u64::MAX };
        limiter.acquire(1 << 30, rate).await;
        assert_eq!(limiter.acquire(1, rate).await.as_secs(), 5);
    }
}
