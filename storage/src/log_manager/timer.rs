//! The timers of the periodic work. They read no clock.

use std::time::Duration;

/// Interval between ticks of the background thread. This is also the precision of `flush.ms`.
pub(super) const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// A timer that is due `first_after_ms` after startup, and then every `interval_ms`.
#[derive(Debug)]
pub(super) struct IntervalTimer {
    interval_ms: i64,
    first_after_ms: i64,
    last_ms: Option<i64>,
}

impl IntervalTimer {
    pub(super) fn new(interval_ms: i64) -> Self {
        Self { interval_ms, first_after_ms: interval_ms, last_ms: None }
    }

    /// Limits the initial delay to `max_ms`.
    pub(super) fn first_within(self, max_ms: i64) -> Self {
        Self { first_after_ms: self.interval_ms.min(max_ms), ..self }
    }

    pub(super) fn is_due(&mut self, now_ms: i64) -> bool {
        let ahead_ms = self.interval_ms.saturating_sub(self.first_after_ms);
        let last_ms = *self.last_ms.get_or_insert(now_ms.saturating_sub(ahead_ms));
        // If the clock went backwards, run now instead of waiting for it to catch up.
        let due = now_ms < last_ms || now_ms.saturating_sub(last_ms) >= self.interval_ms;
        if due {
            self.last_ms = Some(now_ms);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timer_is_due_once_per_interval_even_if_clock_goes_back() {
        let mut timer = IntervalTimer::new(10);
        assert!(!timer.is_due(100) && !timer.is_due(109));
        assert!(timer.is_due(110) && !timer.is_due(119) && timer.is_due(130));
        assert!(timer.is_due(50) && !timer.is_due(59) && timer.is_due(60));
        assert!(timer.is_due(i64::MAX) && !IntervalTimer::new(i64::MAX).is_due(0));
    }

    #[test]
    fn long_interval_does_not_delay_first_run() {
        let mut daily = IntervalTimer::new(86_400_000).first_within(30_000);
        assert!(!daily.is_due(5) && !daily.is_due(30_004) && daily.is_due(30_005));
        assert!(!daily.is_due(86_430_004) && daily.is_due(86_430_005));
        let mut often = IntervalTimer::new(10).first_within(30_000);
        assert!(!often.is_due(5) && often.is_due(15) && often.is_due(25));
    }
}
