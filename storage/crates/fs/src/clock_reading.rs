//! The time as the caller passes it to work that deletes data.

/// A monotonic time, and the bounds of the wall-clock time in milliseconds since the Unix epoch.
///
/// The bounds differ while the system clock is suspect. Data is stamped with the upper bound and expires by the lower
/// bound, so it does not expire early, whichever of them is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    /// Milliseconds since an arbitrary instant, for scheduling.
    pub monotonic_ms: i64,
    /// The time that decides whether data has expired.
    pub earliest_ms: i64,
    /// The time for new timestamps and deadlines.
    pub latest_ms: i64,
}

impl ClockReading {
    /// Returns the time from `earliest_ms` to a deadline that is `delay_ms` after `latest_ms`.
    pub fn extend(self, delay_ms: i64) -> i64 {
        delay_ms.saturating_add(self.latest_ms.saturating_sub(self.earliest_ms))
    }
}

impl From<i64> for ClockReading {
    /// Returns the reading of a clock that is exact and never jumps.
    fn from(now_ms: i64) -> Self {
        Self { monotonic_ms: now_ms, earliest_ms: now_ms, latest_ms: now_ms }
    }
}
