//! A DeleteRecords that waits for the followers: until all in-sync replicas have deleted too, a new
//! leader could bring the records back.

use std::sync::Arc;
use std::time::Duration;

use protocol_codec::ErrorCode;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::Partition;
use crate::error_mapping::ToErrorCode;

/// A partition of which the leader has deleted everything before an offset.
#[derive(Debug)]
pub struct Deletion {
    partition: Arc<Partition>,
    offset: i64,
}

impl Deletion {
    pub fn new(partition: Arc<Partition>, offset: i64) -> Self {
        // Followers are told at once.
        partition.wake_waiters();
        Self { partition, offset }
    }

    /// Where the partition begins on all in-sync replicas, and whether all have deleted.
    pub fn outcome(&self) -> (i64, ErrorCode) {
        match self.partition.leader_log(-1) {
            Err(error) => (-1, error.error_code()),
            Ok((log, _)) => match self.partition.low_watermark(log) {
                low if low >= self.offset => (low, ErrorCode::None),
                low => (low, ErrorCode::RequestTimedOut),
            },
        }
    }
}

/// Waits until nothing is to be waited for, at most so long.
pub async fn until_followed(deletions: &[&Deletion], max_wait: Duration) {
    let deadline = Instant::now() + max_wait;
    let waiter = Arc::new(Notify::new());
    deletions.iter().for_each(|deletion| deletion.partition.register(&waiter));
    let is_open = |deletion: &&Deletion| deletion.outcome().1 == ErrorCode::RequestTimedOut;
    while deletions.iter().any(is_open) {
        if timeout_at(deadline, waiter.notified()).await.is_err() {
            return;
        }
    }
}
