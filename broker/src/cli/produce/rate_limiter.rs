//! Limits the produce rate for `--rate`.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The maximum backlog to catch up on, so that a pause is not followed by a burst.
const BACKLOG_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(in crate::cli) struct RateLimiter {
    interval: Duration,
    next: Instant,
}

impl RateLimiter {
    pub(in crate::cli) fn new(per_second: u32) -> Self {
        Self { interval: Duration::from_secs(1) / per_second.max(1), next: Instant::now() }
    }

    /// Waits until the next record may be sent.
    pub(in crate::cli) async fn wait(&mut self) {
        let now = Instant::now();
        sleep_until(self.due(now)).await;
    }

    fn due(&mut self, now: Instant) -> Instant {
        let earliest = now.checked_sub(BACKLOG_MAX).unwrap_or(now);
        let due = self.next.max(earliest);
        self.next = due + self.interval;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_records_evenly_without_burst_after_pause() {
        let start = Instant::now();
        let mut pace = RateLimiter { interval: Duration::from_millis(10), next: start };
        let due: Vec<u128> = (0..3).map(|_| (pace.due(start) - start).as_millis()).collect();
        assert_eq!(due, [0, 10, 20]);
        let later = start + Duration::from_secs(5);
        assert_eq!(later - pace.due(later), BACKLOG_MAX);
    }
}
