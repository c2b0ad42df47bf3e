//! A limit on the bytes per second that a broker transfers to or from the bucket (KIP-956).

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// The unused quota of this period may be used at once. It is also the interval at which a waiter rereads the rate.
const BURST: Duration = Duration::from_secs(1);

/// A token bucket that serves its callers in order. A transfer may exceed the balance, and the next one waits longer.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    /// The available bytes, which may be negative, and the time at which they were computed.
    balance: Mutex<Option<(f64, Instant)>>,
}

impl RateLimiter {
    /// Waits until earlier transfers are within the limit, charges `bytes`, and returns the time spent waiting.
    /// `rate` returns the current limit in bytes per second.
    pub(crate) async fn acquire(&self, bytes: u64, rate: impl Fn() -> u64) -> Duration {
        let (started, mut is_throttled) = (Instant::now(), false);
        let mut state = match self.balance.try_lock() {
            Ok(state) => state,
            Err(_) => {
                is_throttled = true;
                self.balance.lock().await
            }
        };
        loop {
            let (per_second, now) = (rate().max(1) as f64, Instant::now());
            let burst = per_second * BURST.as_secs_f64();
            let refill = |(balance, at): (f64, Instant)| {
                (balance + per_second * (now - at).as_secs_f64()).min(burst)
            };
            let balance = state.map_or(burst, refill);
            if balance >= 0.0 {
                *state = Some((balance - bytes as f64, now));
                return if is_throttled { now - started } else { Duration::ZERO };
            }
            *state = Some((balance, now));
            is_throttled = true;
            let wait = (-balance / per_second).clamp(0.001, BURST.as_secs_f64());
            sleep(Duration::from_secs_f64(wait)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_waits_for_the_excess_of_the_previous_one() {
        let limiter = RateLimiter::default();
        let mut waited = Vec::new();
        for bytes in [500, 3_500, 2_000, 1] {
            waited.push(limiter.acquire(bytes, || 1_000).await.as_secs());
        }
        assert_eq!(waited, [0, 0, 3, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_raised_rate_releases_a_waiter() {
        let (limiter, started) = (RateLimiter::default(), Instant::now());
        let rate = || if started.elapsed().as_secs() < 5 { 1 } else { u64::MAX };
        limiter.acquire(1 << 30, rate).await;
        assert_eq!(limiter.acquire(1, rate).await.as_secs(), 5);
    }
}
