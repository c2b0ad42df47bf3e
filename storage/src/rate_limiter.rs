//! The rate limiter of all background transfers, such as compaction, moves, uploads and mirroring.

use std::time::Duration;

/// A token bucket for bytes or records. It reads no clock and never waits: the caller passes a monotonic time in
/// milliseconds, and waits for the [`delay`](Self::delay).
///
/// A transfer may exceed the balance, so no transfer is too large for a rate. The next one then waits for the excess.
#[derive(Clone, Debug, Default)]
pub struct RateLimiter {
    per_second: u64,
    burst: Duration,
    /// The unused amount, which is negative after an excess.
    balance: f64,
    /// The time of the last refill, or `None` before the first use.
    refilled_ms: Option<i64>,
}

impl RateLimiter {
    /// Creates a limiter that saves unused capacity for at most `burst`, beginning with its first use.
    ///
    /// A rate of 0 never pays off an excess, and `u64::MAX` is unlimited in practice.
    pub fn new(per_second: u64, burst: Duration) -> Self {
        Self { per_second, burst, balance: 0.0, refilled_ms: None }
    }

    /// Creates a limiter that allows a whole burst at its first use.
    pub fn full(per_second: u64, burst: Duration) -> Self {
        Self { balance: f64::MAX, ..Self::new(per_second, burst) }
    }

    /// Returns the amount per second.
    pub fn rate(&self) -> u64 {
        self.per_second
    }

    /// Changes the amount per second. The new rate also applies to the time since the last use, and to any excess.
    pub fn set_rate(&mut self, per_second: u64) {
        self.per_second = per_second;
    }

    /// Charges a transfer.
    pub fn record(&mut self, amount: u64, now_ms: i64) {
        self.refill(now_ms);
        self.balance -= amount as f64;
    }

    /// Returns the time until the recorded transfers are within the rate, which is `Duration::MAX` if they never will be.
    pub fn delay(&mut self, now_ms: i64) -> Duration {
        self.refill(now_ms);
        if self.balance >= 0.0 {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64(-self.balance / self.per_second as f64).unwrap_or(Duration::MAX)
    }

    /// Returns the amount that can be transferred now. It is rounded up, so that a low rate still makes progress.
    pub fn available(&mut self, now_ms: i64) -> u64 {
        self.refill(now_ms);
        self.balance.ceil() as u64
    }

    fn refill(&mut self, now_ms: i64) {
        let refilled_ms = self.refilled_ms.unwrap_or(now_ms);
        // Threads that share a limiter can read the clock in one order and lock the limiter in another.
        let now_ms = now_ms.max(refilled_ms);
        let rate = self.per_second as f64;
        let earned = rate * (now_ms - refilled_ms) as f64 / 1000.0;
        self.balance = (self.balance + earned).min(rate * self.burst.as_secs_f64());
        self.refilled_ms = Some(now_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[test]
    fn delays_accumulate_but_idle_time_does_not() {
        let mut limiter = RateLimiter::new(1000, Duration::ZERO);
        for (amount, now_ms, delay_ms) in
            [(100, 5000, 100), (100, 5000, 200), (50, 5200, 50), (50, 5190, 100), (10, 9000, 10)]
        {
            limiter.record(amount, now_ms);
            assert_eq!(limiter.delay(now_ms), delay_ms * MILLISECOND, "at {now_ms} ms");
        }
    }

    #[test]
    fn unused_capacity_is_limited_to_the_burst() {
        let mut limiter = RateLimiter::new(1000, 200 * MILLISECOND);
        assert_eq!((limiter.available(5000), limiter.available(5100)), (0, 100));
        limiter.record(150, 5100);
        assert_eq!((limiter.available(5140), limiter.available(5160)), (0, 10));
        assert_eq!(limiter.available(60_000), 200);
        assert_eq!(RateLimiter::full(1000, 200 * MILLISECOND).available(0), 200);
    }

    #[test]
    fn an_excess_is_paid_at_the_current_rate() {
        let mut limiter = RateLimiter::default();
        assert_eq!(limiter.delay(5), Duration::ZERO);
        limiter.record(1000, 5);
        for (rate, now_ms, delay) in [
            (2000, 5, 500 * MILLISECOND),
            (2000, 255, 250 * MILLISECOND),
            (0, 1_000_000, Duration::MAX),
            (5000, 1_000_000, 100 * MILLISECOND),
            (5000, 1_000_100, Duration::ZERO),
        ] {
            limiter.set_rate(rate);
            assert_eq!(limiter.delay(now_ms), delay, "at {now_ms} ms");
        }
    }

    #[test]
    fn the_lowest_and_the_highest_rate_make_progress() {
        let mut lowest = RateLimiter::new(1, 200 * MILLISECOND);
        assert_eq!((lowest.available(0), lowest.available(1000)), (0, 1));
        let mut highest = RateLimiter::new(u64::MAX, Duration::ZERO);
        highest.record(1 << 30, 0);
        assert_eq!(highest.delay(0), Duration::ZERO);
    }

    #[test]
    fn transfers_match_the_rate() {
        const RATE: u64 = 1_000_000;
        const TRANSFER_BYTES: u64 = 300_000;
        let mut limiter = RateLimiter::new(RATE, Duration::ZERO);
        let mut sent = 0;
        for now_ms in 0..10_000 {
            if limiter.delay(now_ms).is_zero() {
                limiter.record(TRANSFER_BYTES, now_ms);
                sent += TRANSFER_BYTES;
            }
        }
        assert!((10 * RATE..=10 * RATE + TRANSFER_BYTES).contains(&sent), "{sent}");
    }
}
