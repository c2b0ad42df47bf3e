//! Sends the ISR changes that local leaders propose to the controller (AlterPartition).
//!
//! Requests and the metadata thread only queue proposals. A separate task submits them in batches, one command at a
//! time. The new ISR takes effect when it arrives with the metadata.

use std::sync::Arc;

use broker_common::broker_epoch::BrokerEpoch;
use controller::command::{Command, InSyncReplica, IsrChange, Outcome};
use controller::{ControllerError, ControllerHandle, MetadataImage};
use parking_lot::Mutex;
use protocol_codec::ErrorCode;
use storage::attempt;
use tokio::sync::Notify;

use super::Partition;
use super::leader::{Answer, Proposal};

/// The maximum number of partitions per command, which keeps a metadata log entry below 1 MB.
const CHANGES_PER_COMMAND_MAX: usize = 2_000;

/// The queue of proposals, with at most one for each partition that this broker leads.
#[derive(Debug, Default)]
pub struct IsrChanges {
    pending: Mutex<Vec<Proposed>>,
    pushed: Notify,
}

#[derive(Debug)]
struct Proposed {
    partition: Arc<Partition>,
    proposal: Proposal,
}

impl IsrChanges {
    /// Queues a proposal without waiting.
    pub(super) fn push(&self, partition: Arc<Partition>, proposal: Proposal) {
        self.pending.lock().push(Proposed { partition, proposal });
        self.pushed.notify_one();
    }

    /// Submits queued proposals until the controller stops.
    pub async fn run(&self, controller: ControllerHandle, broker_id: i32, epoch: BrokerEpoch) {
        loop {
            let proposed = self.take();
            if proposed.is_empty() {
                self.pushed.notified().await;
                continue;
            }
            let broker_epoch = epoch.get();
            let image = controller.image();
            let partitions = proposed.iter().map(|one| one.change(&image)).collect();
            let command = Command::AlterPartition { broker_id, broker_epoch, partitions };
            let outcome = controller.submit(command).await;
            let stopped = matches!(outcome, Err(ControllerError::Stopped(_)));
            let answers = answers(outcome);
            for (number, one) in proposed.into_iter().enumerate() {
                let answer = answers.as_ref().and_then(|answers| answers.get(number));
                let answer = answer.copied().unwrap_or(Answer::Lost);
                let what = format_args!("an ISR change of {}", one.partition.topic_partition());
                attempt(what, || one.partition.isr_answered(one.proposal.partition_epoch, answer));
            }
            if stopped {
                return;
            }
        }
    }

    /// Drops the queued proposals, which would keep their partitions alive after a simulated crash.
    #[cfg(test)]
    pub(crate) fn abandon(&self) {
        self.pending.lock().clear();
    }

    /// Returns whether a proposal is queued.
    #[cfg(test)]
    pub(super) fn has_pending(&self) -> bool {
        !self.pending.lock().is_empty()
    }

    fn take(&self) -> Vec<Proposed> {
        let mut pending = self.pending.lock();
        let count = pending.len().min(CHANGES_PER_COMMAND_MAX);
        pending.drain(..count).collect()
    }
}

impl Proposed {
    fn change(&self, image: &MetadataImage) -> IsrChange {
        let known = |id| image.brokers.get(id).map_or(-1, |broker| broker.epoch);
        let isr = self.proposal.isr.iter().map(|member| {
            // For an ISR member that has not fetched from this leader yet, use the epoch from the metadata.
            let is_known = member.broker_epoch >= 0;
            let broker_epoch = if is_known { member.broker_epoch } else { known(member.broker_id) };
            InSyncReplica { broker_id: member.broker_id, broker_epoch }
        });
        IsrChange {
            topic_id: self.partition.topic_id(),
            partition_id: self.partition.topic_partition().partition,
            leader_epoch: self.proposal.leader_epoch,
            partition_epoch: self.proposal.partition_epoch,
            isr: isr.collect(),
            flushed: self.proposal.flushed,
        }
    }
}

/// Returns one result per change, in order, or `None` if the outcome is unknown.
fn answers(outcome: Result<Outcome, ControllerError>) -> Option<Vec<Answer>> {
    match outcome {
        Ok(Outcome::AlterPartition(Ok(results))) => {
            let answer = |result: Result<(), _>| result.map_or_else(refused, |()| Answer::Taken);
            Some(results.into_iter().map(|one| answer(one.result)).collect())
        }
        Ok(outcome) => {
            tracing::warn!(?outcome, "The controller rejected this broker's ISR changes");
            None
        }
        Err(error) => {
            tracing::warn!(%error, "Failed to send ISR changes to the controller");
            None
        }
    }
}

fn refused(error: controller::ApiError) -> Answer {
    match error.code {
        ErrorCode::IneligibleReplica | ErrorCode::InvalidRequest => Answer::Refused,
        ErrorCode::NotController => Answer::Lost,
        // The controller has a newer state. For NEW_LEADER_ELECTED, this change itself created it.
        _ => Answer::Outdated,
    }
}
