//! Cutting the ends of many logs at once: what a broker does that follows a new leader in thousands of
//! partitions.
//!
//! What has to be durable before a log is cut is said for all of them together: one write of the
//! recovery points and one frame of the journal for each directory. Then the files are cut, several
//! logs at a time. [`Log::truncate_to`] finds nothing left to say then; where something has come
//! between, it says it again.

use std::sync::Arc;

use super::LogManager;
use super::parallel::for_each;
use crate::log::Log;
use crate::log::truncate::TruncateError;

/// Logs that are cut at the same time: they wait for the disk most of the time.
const TRUNCATE_THREADS: usize = 8;

/// A log that is to be cut, see [`Log::truncate_to`].
#[derive(Clone, Debug)]
pub struct Truncation {
    pub log: Arc<Log>,
    pub offset: i64,
    pub leader_epoch: i32,
}

impl LogManager {
    /// Cuts the ends of many logs. Returns, in no particular order, for each log whether there was
    /// anything to cut off. It waits for the disks.
    pub fn truncate_many(
        &self,
        truncations: Vec<Truncation>,
    ) -> Vec<(Arc<Log>, Result<bool, TruncateError>)> {
        for dir in &self.dirs {
            let here = truncations.iter().filter(|cut| Arc::ptr_eq(cut.log.dir(), dir.log_dir()));
            let here: Vec<_> = here.filter(|cut| cut.offset < cut.log.log_end_offset()).collect();
            if here.len() < 2 {
                continue;
            }
            let ends = here.iter().map(|cut| cut.log.announce_cut(cut.offset)).collect::<Vec<_>>();
            // What fails here is tried again, and told, by each log.
            if !dir.log_dir().lower_recovery_points(dir.fs(), &ends) {
                continue;
            }
            let Some(journal) = dir.context.sync_queue.journal() else { continue };
            let keys: Vec<_> = here.iter().filter_map(|cut| cut.log.journal_key()).collect();
            if let Err(error) = journal.forget_many(&keys) {
                tracing::debug!(%error, "Failed to invalidate the journal entries of several logs at once");
            }
        }
        for_each(truncations, TRUNCATE_THREADS, |Truncation { log, offset, leader_epoch }| {
            let cut = log.truncate_to(offset, leader_epoch);
            (log, cut)
        })
    }
}
