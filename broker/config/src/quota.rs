//! The sample windows of client quotas (`quota.window.*`).

/// The number and duration of the samples over which a rate is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    pub samples: usize,
    pub sample_ms: i64,
}

impl Windows {
    /// Returns the total duration of the samples. An idle rate resets after this long.
    pub fn span_ms(self) -> i64 {
        i64::try_from(self.samples).unwrap_or(i64::MAX).saturating_mul(self.sample_ms)
    }

    /// Returns the largest single amount that does not exceed a quota of `per_second`.
    pub fn max_burst(self, per_second: f64) -> f64 {
        per_second * (self.samples.saturating_sub(1) as f64) * (self.sample_ms as f64) / 1000.0
    }
}
