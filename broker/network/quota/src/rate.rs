//! Windowed rates, computed like Kafka's `SampledStat` and `Rate` so that clients get the same throttle times.
//!
//! All times are parameters, in milliseconds of a monotonic clock.

use broker_config::quota::Windows;

/// The recent samples of one rate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rate {
    samples: Vec<Sample>,
    /// The index of the newest sample.
    current: usize,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    start_ms: i64,
    last_ms: i64,
    sum: f64,
    count: f64,
}

/// A rate at one point in time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct MeasuredRate {
    pub per_second: f64,
    pub window_ms: i64,
}

impl Sample {
    fn new(now_ms: i64) -> Self {
        Self { start_ms: now_ms, last_ms: now_ms, sum: 0.0, count: 0.0 }
    }
}

impl Rate {
    /// Records an amount. A negative amount undoes an earlier one.
    pub(crate) fn record(&mut self, amount: f64, windows: Windows, now_ms: i64) {
        if self.samples.is_empty() {
            self.samples.push(Sample::new(now_ms));
        }
        let is_full = self
            .samples
            .get(self.current)
            .is_some_and(|sample| now_ms - sample.start_ms >= windows.sample_ms);
        if is_full {
            // Keep one extra sample, because the oldest may still overlap the window.
            self.current = (self.current + 1) % (windows.samples + 1);
            match self.samples.get_mut(self.current) {
                Some(oldest) => *oldest = Sample::new(now_ms),
                None => self.samples.push(Sample::new(now_ms)),
            }
        }
        if let Some(sample) = self.samples.get_mut(self.current) {
            sample.sum += amount;
            sample.count += 1.0;
            sample.last_ms = now_ms;
        }
    }

    /// Returns the current rate.
    pub(crate) fn measure(&mut self, windows: Windows, now_ms: i64) -> MeasuredRate {
        self.purge_expired(windows, now_ms);
        let sum: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        let oldest = self.samples.iter().map(|sample| sample.start_ms).min().unwrap_or(now_ms);
        let elapsed_ms = now_ms - oldest;
        // Pad the window of a new client, as if it had been idle before.
        let whole = elapsed_ms / windows.sample_ms;
        let wanted = i64::try_from(windows.samples).unwrap_or(i64::MAX) - 1;
        let missing = (wanted - whole).max(0);
        let window_ms = (elapsed_ms + missing * windows.sample_ms).max(1);
        MeasuredRate { per_second: sum / (window_ms as f64 / 1000.0), window_ms }
    }

    /// Returns the average of the recent amounts, or `None` if there are none.
    pub(crate) fn average(&mut self, windows: Windows, now_ms: i64) -> Option<f64> {
        self.purge_expired(windows, now_ms);
        let count: f64 = self.samples.iter().map(|sample| sample.count).sum();
        let sum: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        (count > 0.0).then(|| sum / count)
    }

    fn purge_expired(&mut self, windows: Windows, now_ms: i64) {
        for sample in &mut self.samples {
            if now_ms - sample.last_ms >= windows.span_ms() {
                *sample = Sample::new(now_ms);
            }
        }
    }
}

impl MeasuredRate {
    /// Returns the time until the rate falls to `limit`, or `None` if it does not exceed it.
    pub(crate) fn excess_ms(self, limit: f64) -> Option<i64> {
        let excess = (self.per_second - limit) / limit * self.window_ms as f64;
        // Round half up, like Java's `Math.round`.
        (self.per_second > limit).then(|| (excess + 0.5).floor() as i64)
    }
}
