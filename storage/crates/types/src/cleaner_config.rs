//! The typed configs of the log cleaner.

/// The `log.cleaner.*` configs, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct CleanerConfig {
    pub enable: bool,
    pub threads: usize,
    /// Total offset map memory of all threads, in bytes.
    pub dedupe_buffer_size: u64,
    /// The fraction of the offset map that may be filled.
    pub io_buffer_load_factor: f64,
    /// Total I/O buffer memory of all threads, in bytes.
    pub io_buffer_size: usize,
    pub io_max_bytes_per_second: f64,
    /// How long a thread sleeps when there is no log to clean.
    pub backoff_ms: u64,
}

impl CleanerConfig {
    /// Returns the limit on the cleaner's I/O in bytes per second, or `u64::MAX` if the config is not positive.
    pub fn io_rate(&self) -> u64 {
        let rate = self.io_max_bytes_per_second;
        if rate > 0.0 { rate.ceil() as u64 } else { u64::MAX }
    }
}

impl Default for CleanerConfig {
    fn default() -> Self {
        Self {
            enable: true,
            threads: 1,
            dedupe_buffer_size: 128 << 20,
            io_buffer_load_factor: 0.9,
            io_buffer_size: 512 << 10,
            io_max_bytes_per_second: f64::MAX,
            backoff_ms: 15_000,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_rate_is_unlimited() {
        let io_rate =
            |rate| CleanerConfig { io_max_bytes_per_second: rate, ..Default::default() }.io_rate();
        assert_eq!([f64::MAX, f64::INFINITY, 0.0, -1.0, f64::NAN].map(io_rate), [u64::MAX; 5]);
        assert_eq!([0.5, 1000.0].map(io_rate), [1, 1000]);
    }
}
