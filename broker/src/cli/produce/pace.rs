//! Limits the produce rate for `--rate`.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The maximum backlog to catch up on, so that a pause is not followed by a burst.
const BEHIND_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(in crate::cli) struct Pace {
    between: Duration,
    next: Instant,
}

impl Pace {
    pub(in crate::cli) fn new(per_second: u32) -> Self {
        Self { between: Duration::from_secs(1) / per_second.max(1), next: Instant::now() }
    }

    /// Waits until the next record may be sent.
    pub(in crate::cli) async fn wait(&mut self) {
        let now = Instant::now();
        sleep_until(self.due(now)).await;
    }

    fn due(&mut self, now: Instant) -> Instant {
        let earliest = now.checked_sub(BEHIND_MAX).unwrap_or(now);
        let due = self.next.max(earliest);
        self.next = due + self.between;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_spread_over_the_second_and_a_pause_is_not_made_good() {
        let start = Instant::now();
        let mut pace = Pace { between: Duration::from_millis(10), next: start };
        let due: Vec<u128> = (0..3).map(|_| (pace.due(start) - start).as_millis()).collect();
        assert_eq!(due, [0, 10, 20]);
        let later = start + Duration::from_secs(5);
        assert_eq!(later - pace.due(later), BEHIND_MAX);
    }
}
