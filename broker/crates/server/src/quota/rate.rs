//! How fast something goes, measured over windows as Kafka measures it (`SampledStat` and `Rate` of its
//! metrics): so clients are throttled for the same times.
//!
//! Pure: the time is a parameter, in milliseconds of a clock that never goes back.

use broker_config::quota::Windows;

/// What has gone by in the last windows.
#[derive(Clone, Debug, Default)]
pub struct Rate {
    samples: Vec<Sample>,
    /// The place of the newest sample.
    current: usize,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    began_ms: i64,
    last_ms: i64,
    sum: f64,
    count: f64,
}

/// A rate at one moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured {
    pub per_second: f64,
    pub window_ms: i64,
}

impl Sample {
    fn new(now_ms: i64) -> Self {
        Self { began_ms: now_ms, last_ms: now_ms, sum: 0.0, count: 0.0 }
    }
}

impl Rate {
    /// Notes an amount; a negative one takes back what was noted before.
    pub fn record(&mut self, amount: f64, windows: Windows, now_ms: i64) {
        if self.samples.is_empty() {
            self.samples.push(Sample::new(now_ms));
        }
        let is_full = self
            .samples
            .get(self.current)
            .is_some_and(|sample| now_ms - sample.began_ms >= windows.sample_ms);
        if is_full {
            // One more than the windows: the oldest may lie within them by a part.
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

    pub fn measure(&mut self, windows: Windows, now_ms: i64) -> Measured {
        self.forget(windows, now_ms);
        let sum: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        let oldest = self.samples.iter().map(|sample| sample.began_ms).min().unwrap_or(now_ms);
        let elapsed_ms = now_ms - oldest;
        // A client that has just begun is measured as if it had been silent before.
        let whole = elapsed_ms / windows.sample_ms;
        let wanted = i64::try_from(windows.samples).unwrap_or(i64::MAX) - 1;
        let missing = (wanted - whole).max(0);
        let window_ms = (elapsed_ms + missing * windows.sample_ms).max(1);
        Measured { per_second: sum / (window_ms as f64 / 1000.0), window_ms }
    }

    /// The average of what was recorded, `None` where nothing was lately.
    pub fn average(&mut self, windows: Windows, now_ms: i64) -> Option<f64> {
        self.forget(windows, now_ms);
        let count: f64 = self.samples.iter().map(|sample| sample.count).sum();
        let sum: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        (count > 0.0).then(|| sum / count)
    }

    fn forget(&mut self, windows: Windows, now_ms: i64) {
        for sample in &mut self.samples {
            if now_ms - sample.last_ms >= windows.memory_ms() {
                *sample = Sample::new(now_ms);
            }
        }
    }
}

impl Measured {
    /// For how long nothing may be added until the rate is down at the limit; `None` if it is not above.
    pub fn excess_ms(self, limit: f64) -> Option<i64> {
        let excess = (self.per_second - limit) / limit * self.window_ms as f64;
        // Java's Math.round, which goes up from the middle.
        (self.per_second > limit).then(|| (excess + 0.5).floor() as i64)
    }
}
