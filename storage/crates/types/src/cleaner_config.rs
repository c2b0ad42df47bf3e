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
