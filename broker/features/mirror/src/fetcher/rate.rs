//! Limits and measures the rate of copying.

use std::time::Duration;

use storage::RateLimiter;
use tokio::time::Instant;

/// The unused time that a rate limit credits, so that round trips do not lower the rate. A response has at most this
/// much time's worth of records.
const BURST: Duration = Duration::from_millis(250);

/// The time constant of the moving average of [`Throughput`], in seconds.
const AVERAGE_SECONDS: f64 = 5.0;

/// Sets this broker's share of the rate limit of a mirror. A change ends the delay that the old limit has caused.
pub(super) fn set_limit(limiter: &mut RateLimiter, bytes_per_second: Option<u64>) {
    let rate = bytes_per_second.unwrap_or(u64::MAX).max(1);
    if limiter.rate() != rate {
        *limiter = RateLimiter::new(rate, BURST);
    }
}

/// Returns the size limit of one response.
pub(super) fn response_bytes_max(limiter: &RateLimiter) -> i32 {
    ((limiter.rate() as f64 * BURST.as_secs_f64()) as i32).max(1)
}

/// The exponential moving average of the bytes that one partition copies.
#[derive(Debug, Default)]
pub(super) struct Throughput {
    updated_at: Option<Instant>,
    bytes: f64,
    offsets: f64,
}

impl Throughput {
    pub(super) fn record(&mut self, bytes: usize, offsets: i64, now: Instant) {
        let weight = self.weight(now);
        self.bytes = self.bytes * weight + bytes as f64;
        self.offsets = self.offsets * weight + offsets as f64;
        self.updated_at = Some(now);
    }

    pub(super) fn bytes_per_second(&self, now: Instant) -> u64 {
        (self.bytes * self.weight(now) / AVERAGE_SECONDS) as u64
    }

    /// Estimates the size of a range of `offsets`. Returns 0 before the first copy.
    pub(super) fn estimate_bytes(&self, offsets: i64) -> u64 {
        (offsets as f64 * self.bytes / self.offsets.max(1.0)) as u64
    }

    fn weight(&self, now: Instant) -> f64 {
        let age = now.saturating_duration_since(self.updated_at.unwrap_or(now));
        (-age.as_secs_f64() / AVERAGE_SECONDS).exp()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn limit_accumulates_delays_but_not_idle_time() {
        let mut limiter = RateLimiter::default();
        set_limit(&mut limiter, Some(1000));
        limiter.record(1000, 0);
        limiter.record(2000, 0);
        set_limit(&mut limiter, Some(1000));
        assert_eq!((limiter.delay(0), response_bytes_max(&limiter)), (3 * SECOND, 250));
        limiter.record(1000, 60_000);
        assert_eq!(limiter.delay(60_000), SECOND - BURST);
        set_limit(&mut limiter, None);
        assert_eq!(
            (limiter.delay(60_000), response_bytes_max(&limiter)),
            (Duration::ZERO, i32::MAX)
        );
    }

    #[test]
    fn throughput_converges_and_decays() {
        let (mut throughput, start) = (Throughput::default(), Instant::now());
        for tenth in 0..=600 {
            throughput.record(128, 2, start + SECOND / 10 * tenth);
        }
        assert!((1260..1300).contains(&throughput.bytes_per_second(start + 60 * SECOND)));
        assert_eq!(throughput.bytes_per_second(start + 120 * SECOND), 0);
        assert_eq!(throughput.estimate_bytes(4), 256);
    }
}
