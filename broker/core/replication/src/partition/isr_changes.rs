//! Sends the ISR changes that local leaders propose to the controller (AlterPartition).
//!
//! Requests and the metadata thread only queue proposals. A separate task submits them in batches, one command at a
//! time. The new ISR takes effect when it arrives with the metadata.

use std::sync::Arc;

use controller::ApiError;
use controller::command::{AlterPartition, InSyncReplica, IsrChange, IsrChangeResult};
use controller::{ControllerError, ControllerHandle, MetadataImage};
use node_common::broker_epoch::BrokerEpoch;
use parking_lot::Mutex;
use protocol_codec::{BrokerId, ErrorCode};
use storage::catch_panic;
use tokio::sync::Notify;

use crate::Partition;
use crate::leader::{IsrProposal, ProposalResult};

/// The maximum number of partitions per command, which keeps a metadata log entry below 1 MB.
const CHANGES_PER_COMMAND_MAX: usize = 2_000;

/// The queue of proposals, with at most one for each partition that this broker leads.
#[derive(Debug, Default)]
pub struct IsrChangeQueue {
    pending: Mutex<Vec<QueuedProposal>>,
    pushed: Notify,
}

#[derive(Debug)]
struct QueuedProposal {
    partition: Arc<Partition>,
    proposal: IsrProposal,
}

impl IsrChangeQueue {
    /// Queues a proposal without waiting.
    pub(crate) fn push(&self, partition: Arc<Partition>, proposal: IsrProposal) {
        self.pending.lock().push(QueuedProposal { partition, proposal });
        self.pushed.notify_one();
    }

    /// Submits queued proposals until the controller stops.
    pub async fn run(&self, controller: ControllerHandle, broker_id: BrokerId, epoch: BrokerEpoch) {
        loop {
            let proposed = self.take();
            if proposed.is_empty() {
                self.pushed.notified().await;
                continue;
            }
            let broker_epoch = epoch.get();
            let image = controller.image();
            let partitions = proposed.iter().map(|entry| entry.change(&image)).collect();
            let command = AlterPartition { broker_id, broker_epoch, partitions };
            let outcome = controller.submit(command).await;
            let stopped = matches!(outcome, Err(ControllerError::Stopped(_)));
            let results = partition_results(outcome);
            for (index, entry) in proposed.into_iter().enumerate() {
                let alter_result = results.as_ref().and_then(|results| results.get(index));
                let alter_result = alter_result.copied().unwrap_or(ProposalResult::Lost);
                let activity =
                    format_args!("an ISR change of {}", entry.partition.topic_partition());
                catch_panic(activity, || {
                    entry.partition.on_proposal_result(entry.proposal.partition_epoch, alter_result)
                });
            }
            if stopped {
                return;
            }
        }
    }

    /// Returns whether a proposal is queued.
    #[cfg(test)]
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.lock().is_empty()
    }

    fn take(&self) -> Vec<QueuedProposal> {
        let mut pending = self.pending.lock();
        let count = pending.len().min(CHANGES_PER_COMMAND_MAX);
        pending.drain(..count).collect()
    }
}

impl QueuedProposal {
    fn change(&self, image: &MetadataImage) -> IsrChange {
        let registered_epoch = |id| image.brokers.get(id).map_or(-1, |broker| broker.epoch);
        let isr = self.proposal.isr.iter().map(|member| {
            // For an ISR member that has not fetched from this leader yet, use the epoch from the metadata.
            let is_known = member.broker_epoch >= 0;
            let broker_epoch =
                if is_known { member.broker_epoch } else { registered_epoch(member.broker_id) };
            InSyncReplica { broker_id: member.broker_id, broker_epoch }
        });
        IsrChange {
            topic_id: self.partition.topic_id(),
            partition_id: self.partition.topic_partition().partition,
            leader_epoch: self.proposal.leader_epoch,
            partition_epoch: self.proposal.partition_epoch,
            isr: isr.collect(),
            flushed: self.proposal.flushed,
            resign: self.proposal.resign,
            is_repeated: self.proposal.is_repeated,
            incomplete: self.proposal.incomplete.clone(),
        }
    }
}

/// Returns one result per change, in order, or `None` if the outcome is unknown.
fn partition_results(
    outcome: Result<Result<Vec<IsrChangeResult>, ApiError>, ControllerError>,
) -> Option<Vec<ProposalResult>> {
    match outcome {
        Ok(Ok(results)) => {
            let convert = |result: Result<(), _>| {
                result.map_or_else(classify_error, |()| ProposalResult::Accepted)
            };
            Some(results.into_iter().map(|entry| convert(entry.result)).collect())
        }
        Ok(Err(error)) => {
            tracing::warn!(%error, "The controller rejected this broker's ISR changes");
            None
        }
        Err(error) => {
            tracing::warn!(%error, "Failed to send ISR changes to the controller");
            None
        }
    }
}

fn classify_error(error: ApiError) -> ProposalResult {
    match error.code {
        ErrorCode::IneligibleReplica | ErrorCode::InvalidRequest => ProposalResult::Rejected,
        ErrorCode::NotController => ProposalResult::Lost,
        // The controller has a newer state. For NEW_LEADER_ELECTED, this change itself created it.
        _ => ProposalResult::Outdated,
    }
}

#[cfg(test)]
mod tests;
