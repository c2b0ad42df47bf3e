//! Log compaction (`cleanup.policy=compact`), which keeps only the latest record of each key.
//!
//! The rules and file format are those of Kafka 4.4.0. Cleaner threads select the dirtiest log, map each key in its
//! dirty range to its latest offset (see `offset_map.rs`), and rewrite all segments up to the end of that range without
//! the superseded records. The new segment replaces the old ones in crash-safe steps (`partition_dir/swap.rs`). A segment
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
//! | `obsolete.rs` | keyless and obsolete records of a log with a compaction filter | |
//! | `group.rs` | grouping segments to merge | |
//! | `status.rs` | metrics | |
//! | `run.rs` | the inputs, the state and the errors of compacting one log | |
//! | `clean.rs`: `mapping.rs`, then `rewrite.rs` | compacting one log in two passes | yes |
//! | `offsets.rs` | verifying the offsets of the batches | yes |
//! | `stream.rs` | the same two passes over the bytes of remote segments, for tiered logs | |
//!
//! Scheduling and checkpoints are in `log_manager/cleaning.rs`, and the threads in `log_manager/cleaner_threads.rs`.

pub(crate) mod choose;
mod clean;
pub(crate) mod filter;
pub(crate) mod group;
pub(crate) mod key_hash;
pub(crate) mod latest_bitmap;
pub(crate) mod log_summary;
mod mapping;
mod obsolete;
pub(crate) mod offset_map;
mod offsets;
mod rewrite;
pub(crate) mod run;
pub(crate) mod status;
pub(crate) mod stream;
pub(crate) mod transactions;

use storage_types::CleanerConfig;

use crate::log::{Log, LogRules};
use crate::log_segments::verify::BatchRules as _;

pub(crate) use rewrite::SPACE_RESERVE_BYTES;
pub use status::CleanerStatus;

/// Returns the number of logs that are compacted concurrently. It is 0 if the cleaner is disabled, or if the offset map
/// holds fewer than two keys.
pub fn usable_cleaner_threads(config: &CleanerConfig) -> usize {
    let limits = thread_limits(config);
    let is_too_small = offset_map::OffsetMap::is_too_small(limits.map_bytes, limits.load_factor);
    if config.enable && !is_too_small { config.threads } else { 0 }
}

/// Returns whether the log is compacted, or whether it or another replica may have been in the past.
pub fn may_be_compacted(log: &Log) -> bool {
    LogRules(log).allows_gaps()
}

/// Returns one thread's share of the buffers.
pub(crate) fn thread_limits(config: &CleanerConfig) -> run::CleanerLimits {
    let threads = config.threads.max(1);
    run::CleanerLimits {
        // Kafka's buffer is a Java array, which limits its size.
        map_bytes: (config.dedupe_buffer_size / threads as u64).min(i32::MAX as u64),
        load_factor: config.io_buffer_load_factor,
        buffer_bytes: config.io_buffer_size / threads / 2,
    }
}
