//! Truncates many logs at once, for a broker that follows a new leader in thousands of partitions.
//!
//! The writes that must be durable before a truncation are batched into one recovery point checkpoint and one journal
//! frame per log directory. The logs are then truncated in parallel. [`Log::truncate_to`] repeats those writes only if
//! a log has changed in between.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::LogManager;
use super::parallel::for_each;
use crate::log::Log;
use crate::log::truncate::TruncateError;

/// Number of logs that are truncated concurrently. The threads mostly wait for the disk.
const TRUNCATE_THREADS: usize = 8;

/// A request to truncate a log; see [`Log::truncate_to`].
#[derive(Clone, Debug)]
pub struct Truncation {
    pub log: Arc<Log>,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl LogManager {
    /// Truncates many logs. Returns, in no particular order, whether each log had anything to remove. Blocks on disk
    /// I/O.
    pub fn truncate_many(
        &self,
        truncations: Vec<Truncation>,
    ) -> Vec<(Arc<Log>, Result<bool, TruncateError>)> {
        for dir in &self.dirs {
            let in_dir = truncations
                .iter()
                .filter(|truncation| Arc::ptr_eq(truncation.log.dir(), dir.log_dir()));
            let in_dir: Vec<_> = in_dir
                .filter(|truncation| truncation.offset < truncation.log.log_end_offset())
                .collect();
            if in_dir.len() < 2 {
                continue;
            }
            let ends = in_dir
                .iter()
                .map(|truncation| truncation.log.prepare_truncation(truncation.offset))
                .collect::<Vec<_>>();
            // After a failure here, each log retries the write and reports the error itself.
            if !dir.log_dir().lower_recovery_points(dir.fs(), &ends) {
                continue;
            }
            let Some(journal) = dir.context.sync_queue.journal() else { continue };
            let keys: Vec<_> =
                in_dir.iter().filter_map(|truncation| truncation.log.journal_key()).collect();
            if let Err(error) = journal.invalidate_many(&keys) {
                tracing::debug!(%error, "Failed to invalidate the journal entries of several logs at once");
            }
        }
        for_each(truncations, TRUNCATE_THREADS, |Truncation { log, offset, leader_epoch }| {
            let result = log.truncate_to(offset, leader_epoch);
            (log, result)
        })
    }
}
