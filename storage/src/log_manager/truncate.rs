//! Truncates many logs at once, for a broker that follows a new leader in thousands of partitions.
//!
//! The writes that must be durable before a truncation are batched into one recovery point checkpoint and one journal
//! frame per log directory. The logs are then truncated in parallel. `truncate_to` repeats those writes only if
//! a log has changed in between.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::{LogManager, ManagedDir};
use crate::journal::CommitError;
use crate::log::{Log, LogJob, Maintenance};
use crate::segment_change::ChangeError;
use crate::threads::for_each;
use crate::truncation;

/// Number of logs that are truncated concurrently. The threads mostly wait for the disk.
const TRUNCATE_THREADS: usize = 8;

/// A request to truncate a log; see [`truncation::truncate_to`].
#[derive(Clone, Debug)]
pub struct Truncation {
    pub log: Arc<Log>,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl LogManager {
    /// Truncates many logs, with one job for each log directory (see [`Log::run_job`]). A job does nothing if
    /// `is_stale` returns `true` when it starts.
    ///
    /// Returns, in no particular order, whether each log had anything to remove. The logs of a stale job or a hung
    /// directory are omitted.
    pub fn truncate_many(
        self: &Arc<Self>,
        mut truncations: Vec<Truncation>,
        is_stale: impl Fn() -> bool + Clone + Send + 'static,
    ) -> Vec<(Arc<Log>, Result<bool, ChangeError>)> {
        let mut results = Vec::new();
        while let Some(dir) = truncations.first().map(|first| Arc::clone(first.log.job_dir())) {
            let is_in_dir = |item: &mut Truncation| Arc::ptr_eq(item.log.job_dir(), &dir);
            let in_dir: Vec<_> = truncations.extract_if(.., is_in_dir).collect();
            let manager = Arc::clone(self);
            let is_stale = is_stale.clone();
            let job = move || if is_stale() { Vec::new() } else { manager.truncate_all(in_dir) };
            results.extend(dir.io().run_job(job).into_iter().flatten());
        }
        results
    }

    fn truncate_all(
        &self,
        truncations: Vec<Truncation>,
    ) -> Vec<(Arc<Log>, Result<bool, ChangeError>)> {
        // A log may have moved to another directory while the job was queued.
        self.dirs.iter().for_each(|dir| dir.prepare_truncations(&truncations));
        for_each(truncations, TRUNCATE_THREADS, |Truncation { log, offset, leader_epoch }| {
            let result = truncation::truncate_to(LogJob(&log), offset, leader_epoch);
            (log, result)
        })
    }
}

impl ManagedDir {
    /// Lowers the recovery points and invalidates the journal entries of the logs that are in this directory.
    fn prepare_truncations(&self, truncations: &[Truncation]) {
        let in_dir: Vec<_> = truncations
            .iter()
            .filter(|truncation| Arc::ptr_eq(truncation.log.dir(), self.log_dir()))
            .filter(|truncation| truncation.offset < truncation.log.log_end_offset())
            .collect();
        if in_dir.len() < 2 {
            return;
        }
        let ends = in_dir
            .iter()
            .map(|Truncation { log, offset, .. }| {
                (log.topic_partition().clone(), Maintenance::prepare_truncation(log, *offset))
            })
            .collect::<Vec<_>>();
        // After a failure here, each log retries the write and reports the error itself.
        if !self.log_dir().lower_recovery_points(self.fs(), &ends) {
            return;
        }
        let Some(journal) = self.context.sync_queue.journal() else { return };
        let keys: Vec<_> = in_dir
            .iter()
            .filter_map(|Truncation { log, .. }| {
                Some((log.journal()?.1, Arc::clone(&log.topic_partition().topic)))
            })
            .collect();
        match journal.invalidate_many(&keys) {
            // Each log frees space in a full journal, and repeats its invalidation.
            Ok(()) | Err(CommitError::Full) => {}
            Err(error) => self.log_dir().take_offline(&error.to_string()),
        }
    }
}
