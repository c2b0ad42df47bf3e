//! Log compaction (`cleanup.policy=compact`), which keeps only the latest record of each key.
//!
//! The rules and file format are those of Kafka 4.4.0. Cleaner threads select the dirtiest log, map each key in its
//! dirty range to its latest offset (see `offset_map.rs`), and rewrite all segments up to the end of that range without
//! the superseded records. The new segment replaces the old ones in crash-safe steps (see `log/replace.rs`). A segment
//! that loses no record is not rewritten, so the cost depends on how much changes.
//!
//! Guarantees:
//!
//! - The latest record of each key in the cleaned range is kept at its offset. So are all later records, tombstones
//!   for `delete.retention.ms`, and the batches needed to restore producer state.
//! - Only segments that are inactive, stable (no open transaction), old enough and durable are cleaned. The markers
//!   and later producer batches that compaction relies on are fsynced first.
//! - A corrupt batch never gets a new checksum. Its partition is marked uncleanable, logged once, shown in the metrics
//!   and skipped until the next startup.
//! - Memory use is bounded by the configured buffers, plus one batch and its decompressed records.
//!
//! | file | contents | I/O |
//! |---|---|---|
//! | `choose.rs` | the cleanable range of a log, and selecting the dirtiest log | |
//! | `offset_map.rs`, `key_hash.rs` | the latest offset of each key | |
//! | `latest_bitmap.rs` | per-offset results of the first pass, for the second | |
//! | `transactions.rs` | aborted data and removable markers | |
//! | `filter.rs` | filtering the records of a batch and rebuilding it | |
//! | `schedule.rs` | keyless and delivered records of a schedule topic | |
//! | `group.rs` | grouping segments to merge | |
//! | `throttle.rs`, `status.rs` | I/O throttling and metrics | |
//! | `clean.rs`: `mapping.rs`, then `rewrite.rs`; `reader.rs` | compacting one log in two passes | yes |
//! | `stream.rs` | the same two passes over the bytes of remote segments, for tiered logs | |
//!
//! Scheduling, checkpoints and threads are in `log_manager/cleaning.rs`.

pub(crate) mod choose;
pub(crate) mod clean;
pub(crate) mod filter;
pub(crate) mod group;
pub(crate) mod key_hash;
pub(crate) mod latest_bitmap;
mod mapping;
pub(crate) mod offset_map;
pub(crate) mod reader;
mod rewrite;
mod schedule;
pub(crate) mod status;
pub(crate) mod stream;
pub(crate) mod throttle;
pub(crate) mod transactions;

pub use status::CleanerStatus;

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

impl CleanerConfig {
    /// Returns the number of logs that are compacted concurrently. It is 0 if the cleaner is disabled, or if the offset
    /// map holds fewer than two keys.
    pub fn usable_threads(&self) -> usize {
        let limits = self.limits();
        let is_too_small =
            offset_map::OffsetMap::is_too_small(limits.map_bytes, limits.load_factor);
        if self.enable && !is_too_small { self.threads } else { 0 }
    }

    /// Returns one thread's share of the buffers.
    pub(crate) fn limits(&self) -> clean::CleanerLimits {
        let threads = self.threads.max(1);
        clean::CleanerLimits {
            // Kafka's buffer is a Java array, which limits its size.
            map_bytes: (self.dedupe_buffer_size / threads as u64).min(i32::MAX as u64),
            load_factor: self.io_buffer_load_factor,
            buffer_bytes: self.io_buffer_size / threads / 2,
        }
    }
}
