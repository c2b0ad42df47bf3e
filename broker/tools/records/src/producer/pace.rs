//! Limits the produce rate for `--rate`.

use std::time::Duration;

use storage::RateLimiter;
use tokio::time::{Instant, sleep_until};

/// The maximum backlog to catch up on, so that a pause is not followed by a burst.
const BACKLOG_MAX: Duration = Duration::from_millis(100);

/// Spaces records evenly.
#[derive(Debug)]
pub struct Pace {
    limiter: RateLimiter,
    started: Instant,
}

impl Pace {
    /// Creates a pace of `per_second` records per second, and at least one.
    pub fn new(per_second: u32) -> Self {
        let limiter = RateLimiter::new(per_second.max(1).into(), BACKLOG_MAX);
        Self { limiter, started: Instant::now() }
    }

    /// Waits until the next record may be sent.
    pub async fn wait(&mut self) {
        let now_ms = self.started.elapsed().as_millis() as i64;
        let delay = self.limiter.delay(now_ms);
        self.limiter.record(1, now_ms);
        // Tokio rounds a deadline up to its next tick, so even one that has just passed can take a millisecond.
        if !delay.is_zero() {
            sleep_until(self.started + Duration::from_millis(now_ms as u64) + delay).await;
        }
    }
}
