//! A delayed DeleteRecords. It waits until the ISR and the ELR have durably deleted the records, because a new leader could
//! otherwise bring them back. The log start offset of a tiered partition is in the metadata instead, so the request
//! waits until the controller has committed it.

use std::fmt::Display;
use std::sync::Arc;

use controller::ControllerHandle;
use controller::command::{AdvanceStartOffsets, StartAdvance, TIER_PARTITIONS_MAX};
use protocol_codec::{ErrorCode, LeaderEpoch, Offset};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::Partition;
use crate::error_mapping::ToErrorCode;

/// The deletion of all records of a partition before an offset.
#[derive(Debug)]
pub struct DelayedDeleteRecords {
    partition: Arc<Partition>,
    offset: Offset,
    /// For a tiered partition, the leader epoch in which `offset` was checked, and the result of the command.
    tiered: Option<(LeaderEpoch, ErrorCode)>,
}

impl DelayedDeleteRecords {
    /// Starts tracking the deletion of the records before `offset`.
    pub fn new(partition: Arc<Partition>, offset: Offset) -> Self {
        // Wake delayed follower fetches, so that they see the new log start offset immediately.
        partition.wake_waiters();
        partition.request_start_checkpoint();
        Self { partition, offset, tiered: None }
    }

    /// Creates the deletion for a tiered partition. It takes effect in [`commit_start_offsets`].
    pub fn tiered(partition: Arc<Partition>, offset: Offset, epoch: LeaderEpoch) -> Self {
        Self { partition, offset, tiered: Some((epoch, ErrorCode::RequestTimedOut)) }
    }

    fn start_advance(&self) -> Option<StartAdvance> {
        let partition = (self.partition.topic_id(), self.partition.topic_partition().partition);
        Some(StartAdvance { partition, leader_epoch: self.tiered?.0, start_offset: self.offset })
    }

    /// Returns the low watermark and the error code, which is `RequestTimedOut` until all replicas that could be
    /// elected have deleted the records.
    pub fn outcome(&self) -> (Option<Offset>, ErrorCode) {
        match self.partition.leader_log(None) {
            Err(error) => (None, error.error_code()),
            Ok((log, _)) => match self.tiered {
                Some((_, ErrorCode::None)) => (Some(log.log_start_offset()), ErrorCode::None),
                Some((_, error)) => (None, error),
                None => match self.partition.lowest_electable_start(log) {
                    low if low >= Some(self.offset) => (low, ErrorCode::None),
                    low => (low, ErrorCode::RequestTimedOut),
                },
            },
        }
    }
}

/// Commits the log start offsets of the tiered partitions. Those without a result by `deadline` time out.
pub async fn commit_start_offsets(
    deletions: &mut [&mut DelayedDeleteRecords],
    controller: &ControllerHandle,
    deadline: Instant,
) {
    let mut tiered: Vec<_> = deletions.iter_mut().filter(|item| item.tiered.is_some()).collect();
    for chunk in tiered.chunks_mut(TIER_PARTITIONS_MAX) {
        let advances = chunk.iter().filter_map(|deletion| deletion.start_advance()).collect();
        let results =
            match timeout_at(deadline, controller.submit(AdvanceStartOffsets(advances))).await {
                Ok(Ok(results)) => results,
                Ok(Err(error)) => return log_failure(&error),
                Err(_) => return log_failure(&"the controller did not respond within the timeout"),
            };
        for (deletion, result) in chunk.iter_mut().zip(results) {
            let code = match result.map_err(|error| error.code) {
                Ok(()) => ErrorCode::None,
                // The leader or the topic has just changed, so the client must refresh its metadata and retry.
                Err(
                    ErrorCode::FencedLeaderEpoch
                    | ErrorCode::InvalidConfig
                    | ErrorCode::UnknownTopicId,
                ) => ErrorCode::NotLeaderOrFollower,
                Err(code) => code,
            };
            deletion.tiered = deletion.tiered.map(|(epoch, _)| (epoch, code));
        }
    }
}

/// Logs the cause, because the response has only `REQUEST_TIMED_OUT`.
fn log_failure(cause: &dyn Display) {
    tracing::warn!(
        "DeleteRecords failed to advance the start offsets of tiered partitions: {cause}"
    );
}

/// Waits until all deletions have completed or failed, or until `deadline`.
pub async fn await_deletions(deletions: &[&mut DelayedDeleteRecords], deadline: Instant) {
    let waiter = Arc::new(Notify::new());
    deletions.iter().for_each(|deletion| deletion.partition.register(&waiter));
    let is_pending = |deletion: &&mut DelayedDeleteRecords| {
        deletion.tiered.is_none() && deletion.outcome().1 == ErrorCode::RequestTimedOut
    };
    while deletions.iter().any(is_pending) {
        if timeout_at(deadline, waiter.notified()).await.is_err() {
            return;
        }
    }
}
