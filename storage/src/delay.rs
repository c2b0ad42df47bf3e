//! A delay that tolerates changes of the wall clock.

/// A delay measured from a wall-clock time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delay {
    since_ms: i64,
    delay_ms: i64,
}

impl Delay {
    pub(crate) const NONE: Self = Self::from_first_check(0);

    /// Returns a delay that starts with the first [`Delay::has_elapsed`], for callers that do not know the time.
    pub(crate) const fn from_first_check(delay_ms: i64) -> Self {
        Self { since_ms: i64::MAX, delay_ms }
    }

    pub(crate) fn new(now_ms: i64, delay_ms: i64) -> Self {
        Self { since_ms: now_ms, delay_ms }
    }

    /// Returns whether the delay has elapsed. If the clock was set back, the delay restarts instead of waiting for the
    /// clock to catch up.
    pub(crate) fn has_elapsed(&mut self, now_ms: i64) -> bool {
        self.since_ms = self.since_ms.min(now_ms);
        now_ms.saturating_sub(self.since_ms) >= self.delay_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapses_despite_clock_jumps() {
        let mut delay = Delay::new(1_000, 60);
        assert!(!delay.has_elapsed(1_059) && delay.has_elapsed(1_060));
        let mut delay = Delay::new(1_000_000, 60);
        assert!(!delay.has_elapsed(1_000_059) && !delay.has_elapsed(7) && !delay.has_elapsed(66));
        assert!(delay.has_elapsed(67));
        let mut delay = Delay::new(i64::MAX, 60);
        assert!(!delay.has_elapsed(i64::MIN) && delay.has_elapsed(i64::MAX));
    }
}
