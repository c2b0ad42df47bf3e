//! The sample windows of client quotas (`quota.window.*`).

/// Over how long a rate is measured: so many samples of so many milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    pub samples: usize,
    pub sample_ms: i64,
}

impl Windows {
    /// After so long a time without use a rate is as if it were new.
    pub fn memory_ms(self) -> i64 {
        i64::try_from(self.samples).unwrap_or(i64::MAX).saturating_mul(self.sample_ms)
    }

    /// The largest amount at a time that does not exceed a quota by itself.
    pub fn most_at_once(self, per_second: f64) -> f64 {
        per_second * (self.samples.saturating_sub(1) as f64) * (self.sample_ms as f64) / 1000.0
    }
}
