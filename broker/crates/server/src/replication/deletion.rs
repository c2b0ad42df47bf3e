//! A delayed DeleteRecords. It waits until all in-sync replicas have deleted the records, because a new leader could
//! otherwise bring them back.

use std::sync::Arc;
use std::time::Duration;

use protocol_codec::{ErrorCode, Offset};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Partition;
use crate::error_mapping::ToErrorCode;

/// A partition whose leader has deleted all records before an offset.
#[derive(Debug)]
pub(crate) struct DelayedDeleteRecords {
    partition: Arc<Partition>,
    offset: Offset,
}

impl DelayedDeleteRecords {
    /// Starts tracking the deletion of the records before `offset`.
    pub(crate) fn new(partition: Arc<Partition>, offset: Offset) -> Self {
        // Wake delayed follower fetches, so that they see the new log start offset immediately.
        partition.wake_waiters();
        Self { partition, offset }
    }

    /// Returns the low watermark and the error code, which is `RequestTimedOut` until all in-sync replicas have
    /// deleted.
    pub(crate) fn outcome(&self) -> (Option<Offset>, ErrorCode) {
        match self.partition.leader_log(None) {
            Err(error) => (None, error.error_code()),
            Ok((log, _)) => match self.partition.low_watermark(log) {
                low if low >= Some(self.offset) => (low, ErrorCode::None),
                low => (low, ErrorCode::RequestTimedOut),
            },
        }
    }
}

/// Waits until all deletions have completed or failed, for at most `max_wait`.
pub(crate) async fn await_deletions(deletions: &[&DelayedDeleteRecords], max_wait: Duration) {
    let deadline = Instant::now() + max_wait;
    let waiter = Arc::new(Notify::new());
    deletions.iter().for_each(|deletion| deletion.partition.register(&waiter));
    let is_pending =
        |deletion: &&DelayedDeleteRecords| deletion.outcome().1 == ErrorCode::RequestTimedOut;
    while deletions.iter().any(is_pending) {
        if timeout_at(deadline, waiter.notified()).await.is_err() {
            return;
        }
    }
}
