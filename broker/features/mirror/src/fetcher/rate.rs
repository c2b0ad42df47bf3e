//! Limits and measures the rate of copying.

use std::time::Duration;

use storage::RateLimiter;
use tokio::time::Instant;

/// The unused time that a rate limit credits, so that round trips do not lower the rate. A response has at most this
/// much time's worth of records.
const BURST: Duration = Duration::from_millis(250);

/// The time constant of the moving average of [`Throughput`], in seconds.
const AVERAGE_SECONDS: f64 = 5.0;

/// The time's worth of records that one step appends, and its smallest size. A local producer can wait for the fsync of
/// one step.
const STEP: Duration = Duration::from_millis(2);
const STEP_BYTES_MIN: usize = 64 << 10;

/// The unused time that appends are credited, because a timer fires a few milliseconds late.
const STEP_BURST: Duration = Duration::from_millis(5);

/// This broker's share of the rate limit of a mirror.
///
/// Responses are large, so that a distant source reaches the limit. Their records are appended in small, even steps, so
/// that the disk and the followers see no bursts.
#[derive(Debug)]
pub(super) struct Limit {
    fetches: RateLimiter,
    /// It is a quarter faster, so that only `fetches` determines the throughput.
    appends: RateLimiter,
}

impl Default for Limit {
    fn default() -> Self {
        Self::new(u64::MAX)
    }
}

impl Limit {
    fn new(rate: u64) -> Self {
        let appends = RateLimiter::new(rate.saturating_add(rate / 4), STEP_BURST);
        Self { fetches: RateLimiter::new(rate, BURST), appends }
    }

    /// Sets the rate. A change ends the delay that the old rate has caused.
    pub(super) fn set(&mut self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.unwrap_or(u64::MAX).max(1);
        if self.fetches.rate() != rate {
            *self = Self::new(rate);
        }
    }

    /// Returns the size limit of one response.
    pub(super) fn response_bytes_max(&self) -> i32 {
        ((self.fetches.rate() as f64 * BURST.as_secs_f64()) as i32).max(1)
    }

    pub(super) fn record_response(&mut self, bytes: usize, now_ms: i64) {
        self.fetches.record(bytes as u64, now_ms);
    }

    /// Returns the time until the next request may be sent.
    pub(super) fn request_delay(&mut self, now_ms: i64) -> Duration {
        self.fetches.delay(now_ms)
    }

    /// Returns the size at which a step is complete.
    pub(super) fn step_bytes(&self) -> usize {
        ((self.fetches.rate() as f64 * STEP.as_secs_f64()) as usize).max(STEP_BYTES_MIN)
    }

    /// Charges a step, and returns the time for which it must wait for the earlier ones. The result is bounded, because
    /// the task handles nothing else in the meantime.
    pub(super) fn schedule_step(&mut self, bytes: usize, now_ms: i64) -> Duration {
        let delay = self.appends.delay(now_ms);
        self.appends.record(bytes as u64, now_ms);
        delay.min(BURST)
    }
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
        let mut limit = Limit::default();
        limit.set(Some(1000));
        limit.record_response(1000, 0);
        limit.record_response(2000, 0);
        limit.set(Some(1000));
        assert_eq!((limit.request_delay(0), limit.response_bytes_max()), (3 * SECOND, 250));
        limit.record_response(1000, 60_000);
        assert_eq!(limit.request_delay(60_000), SECOND - BURST);
        limit.set(None);
        assert_eq!(
            (limit.request_delay(60_000), limit.response_bytes_max()),
            (Duration::ZERO, i32::MAX)
        );
    }

    #[test]
    fn steps_are_spread_evenly_even_after_an_idle_time() {
        let mut limit = Limit::new(40_000_000);
        assert_eq!(limit.step_bytes(), 80_000);
        let mut delays =
            |now_ms| [(); 5].map(|()| limit.schedule_step(100_000, now_ms).as_millis());
        assert_eq!(delays(0), [0, 2, 4, 6, 8]);
        assert_eq!(delays(60_000), [0, 0, 0, 1, 3]);

        let mut unlimited = Limit::default();
        assert!(unlimited.step_bytes() > 1 << 30);
        assert_eq!([(); 2].map(|()| unlimited.schedule_step(4 << 20, 0)), [Duration::ZERO; 2]);
    }

    #[test]
    fn throughput_converges_and_decays() {
        let mut throughput = Throughput::default();
        let start = Instant::now();
        for tenth in 0..=600 {
            throughput.record(128, 2, start + SECOND / 10 * tenth);
        }
        assert!((1260..1300).contains(&throughput.bytes_per_second(start + 60 * SECOND)));
        assert_eq!(throughput.bytes_per_second(start + 120 * SECOND), 0);
        assert_eq!(throughput.estimate_bytes(4), 256);
    }
}
