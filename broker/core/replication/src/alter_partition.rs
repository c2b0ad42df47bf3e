//! Sends the ISR changes that local leaders propose to the controller (AlterPartition).
//!
//! Requests and the metadata thread only queue proposals. A separate task submits them in batches, one command at a
//! time. The new ISR takes effect when it arrives with the metadata.

use controller::ApiError;
use controller::command::{AlterPartition, InSyncReplica, IsrChange, IsrChangeResult};
use controller::{ControllerError, ControllerHandle, MetadataImage};
use node_common::broker_epoch::BrokerEpoch;
use protocol_codec::{BrokerId, ErrorCode};
use storage::catch_panic;

use crate::leader::ProposalResult;
use crate::partition::isr_changes::{IsrChangeQueue, QueuedProposal};

/// The maximum number of partitions per command, which keeps a metadata log entry below 1 MB.
const CHANGES_PER_COMMAND_MAX: usize = 2_000;

/// Submits queued proposals until the controller stops.
pub async fn run(
    queue: &IsrChangeQueue,
    controller: ControllerHandle,
    broker_id: BrokerId,
    epoch: BrokerEpoch,
) {
    loop {
        let proposed = queue.take(CHANGES_PER_COMMAND_MAX).await;
        let broker_epoch = epoch.get();
        let image = controller.image();
        let partitions = proposed.iter().map(|entry| isr_change(entry, &image)).collect();
        let command = AlterPartition { broker_id, broker_epoch, partitions };
        let outcome = controller.submit(command).await;
        let stopped = matches!(outcome, Err(ControllerError::Stopped(_)));
        let results = partition_results(outcome);
        for (index, entry) in proposed.into_iter().enumerate() {
            let alter_result = results.as_ref().and_then(|results| results.get(index));
            report(&entry, alter_result.copied().unwrap_or(ProposalResult::Lost));
        }
        if stopped {
            return;
        }
    }
}

/// Passes the result of a proposal to the leader state that has made it.
fn report(entry: &QueuedProposal, result: ProposalResult) {
    if entry.is_awaited {
        let activity = format_args!("an ISR change of {}", entry.partition.topic_partition());
        catch_panic(activity, || {
            entry.partition.on_proposal_result(entry.proposal.partition_epoch, result)
        });
    }
}

fn isr_change(entry: &QueuedProposal, image: &MetadataImage) -> IsrChange {
    let registered_epoch = |id| image.brokers.get(id).map_or(-1, |broker| broker.epoch);
    let isr = entry.proposal.isr.iter().map(|member| {
        // For an ISR member that has not fetched from this leader yet, use the epoch from the metadata.
        let is_known = member.broker_epoch >= 0;
        let broker_epoch =
            if is_known { member.broker_epoch } else { registered_epoch(member.broker_id) };
        InSyncReplica { broker_id: member.broker_id, broker_epoch }
    });
    IsrChange {
        topic_id: entry.partition.topic_id(),
        partition_id: entry.partition.topic_partition().partition,
        leader_epoch: entry.proposal.leader_epoch,
        partition_epoch: entry.proposal.partition_epoch,
        isr: isr.collect(),
        flushed: entry.proposal.flushed,
        resign: entry.proposal.resign,
        is_repeated: entry.proposal.is_repeated,
        incomplete: entry.proposal.incomplete.clone(),
        slow_replica: entry.proposal.slow_replica,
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
