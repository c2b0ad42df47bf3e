//! The cleaner's I/O throttle (`log.cleaner.io.max.bytes.per.second`).

/// A rate limiter shared by all cleaner threads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Throttle {
    bytes_per_second: f64,
    /// The time at which the I/O so far would finish at exactly the allowed rate.
    done_ms: f64,
}

impl Throttle {
    pub(crate) fn new(bytes_per_second: f64) -> Self {
        Self { bytes_per_second, done_ms: 0.0 }
    }

    /// Records `bytes` of I/O and returns the number of milliseconds to wait.
    pub(crate) fn record(&mut self, bytes: u64, now_ms: i64) -> u64 {
        // An invalid or impossibly high rate means no limit.
        if !(f64::MIN_POSITIVE..1e15).contains(&self.bytes_per_second) {
            return 0;
        }
        let now_ms = now_ms as f64;
        self.done_ms = self.done_ms.max(now_ms) + bytes as f64 * 1000.0 / self.bytes_per_second;
        (self.done_ms - now_ms) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enforces_rate() {
        let mut throttle = Throttle::new(1000.0);
        assert_eq!(throttle.record(100, 5000), 100);
        assert_eq!(throttle.record(100, 5000), 200, "another thread has used up the time");
        assert_eq!(throttle.record(50, 5200), 50);
        // Idle time does not build up credit.
        assert_eq!(throttle.record(10, 9000), 10);
    }

    #[test]
    fn unlimited_rate_never_waits() {
        for rate in [f64::MAX, f64::INFINITY, 0.0, -1.0, f64::NAN] {
            assert_eq!(Throttle::new(rate).record(u64::MAX, 1), 0);
        }
    }
}
