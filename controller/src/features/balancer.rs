//! Applies the decisions of the balancer, and records the events that it must respect: new brokers and manual
//! assignments.
//!
//! The balancer decides on a committed image, which may be outdated by now. Each change therefore checks that it does
//! not interfere with a reassignment that another tool has started in the meantime.

use std::collections::BTreeSet;

use protocol_codec::{BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::features::balancer::image::{
    BalancerRecord, BrokerMark, ManualTopic, MoveReason, PartitionId, QueuedMove,
};
use crate::image::MetadataImage;
use crate::image::controllers::VoterOverride;
use crate::image::record::MetadataRecord;
use crate::state::brokers::RegisterBroker;
use crate::state::create_partitions::CreatePartitions;
use crate::state::create_topics::CreateTopics;
use crate::state::elections::{PartitionRef, set_maintenance};
use crate::state::reassignments::AlterPartitionReassignments;
use crate::state::{Decide, Decided, Decision, DecisionContext, Feature, Flags, reassignments};

pub mod image;
pub mod link;

/// One decision of the balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalancerChange {
    /// Marks a broker as new or draining. `None` removes the mark.
    Mark { broker_id: BrokerId, mark: Option<BrokerMark> },
    /// Pauses or resumes the balancer. Running reassignments continue while it is paused.
    Pause(bool),
    /// Sets whether an operator chose the replicas of a topic. An unknown topic is ignored.
    SetManual { topic_id: Uuid, is_manual: bool },
    /// Starts or ends the maintenance mode of a broker. It must be the only change of its command.
    Maintenance { broker_id: BrokerId, is_enabled: bool },
    /// Changes the move of one partition.
    Move(PartitionId, MoveChange),
}

/// A change to the move of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveChange {
    /// Sets the target. The partition must have no external reassignment, and the `expected` replicas if they are set.
    Queue { queued: QueuedMove, expected: Option<Vec<BrokerId>> },
    /// Starts the reassignment to these replicas, as one step towards the target. It can replace a step whose added
    /// replicas are in sync.
    Start(Vec<BrokerId>),
    /// Cancels the running step and keeps the target.
    Revert,
    /// Cancels the running step, if any, and removes the target.
    Remove,
    /// Like `Remove`, but also cancels an external reassignment. Only operators request this.
    Cancel,
}

/// Applies decisions of the balancer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Balance(pub Vec<BalancerChange>);

impl Decide for Balance {
    type Outcome = Vec<Result<(), ApiError>>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    /// Returns one result per change. A command must not contain two changes of the same partition.
    ///
    /// If one change violates a topic policy, all fail, because the operator has confirmed the plan as a whole.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self(changes) = self;
        let before = out.len();
        let mut results = Vec::with_capacity(changes.len());
        for change in changes {
            let record = match *change {
                BalancerChange::Mark { broker_id, mark } => {
                    Ok(Some(BalancerRecord::Broker { broker_id, mark }))
                }
                BalancerChange::Pause(is_paused) => Ok(Some(BalancerRecord::Paused(is_paused))),
                BalancerChange::SetManual { topic_id, is_manual } => {
                    let is_change = image.balancer.manual_topics.contains_key(&topic_id)
                        != is_manual
                        && image.topics.by_id(&topic_id).is_some();
                    let manual = is_manual.then(ManualTopic::default);
                    Ok(is_change.then_some(BalancerRecord::ManualTopic { topic_id, manual }))
                }
                BalancerChange::Maintenance { broker_id, is_enabled } => {
                    set_maintenance(image, broker_id, is_enabled, context, out).map(|()| None)
                }
                BalancerChange::Move(partition, ref change) => {
                    change_move(image, partition, change, context, out)
                }
            };
            if let Err(error) = &record
                && error.code == ErrorCode::PolicyViolation
            {
                out.truncate(before);
                return vec![Err(error.clone()); changes.len()];
            }
            results.push(record.map(|record| out.extend(record.map(MetadataRecord::Balancer))));
        }
        results
    }
}

/// Appends the change to the partition, if any, and returns the change to the queue, which must follow it.
fn change_move(
    image: &MetadataImage,
    id: PartitionId,
    change: &MoveChange,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<Option<BalancerRecord>, ApiError> {
    let (topic_id, partition_id) = id;
    let unknown = || ApiError::bare(ErrorCode::UnknownTopicOrPartition);
    let topic = image.topics.by_id(&topic_id).ok_or_else(unknown)?;
    let partition = topic.partition(partition_id).ok_or_else(unknown)?;
    let is_queued = image.balancer.moves.contains_key(&id);
    let is_external = partition.is_reassigning() && !is_queued;
    let conflict = || {
        let message = format!("The replicas of {}-{partition_id} have just changed.", topic.name);
        ApiError::new(ErrorCode::ReassignmentInProgress, message)
    };
    match change {
        MoveChange::Queue { queued, expected } => {
            if is_external || expected.as_ref().is_some_and(|ids| *ids != partition.replicas) {
                return Err(conflict());
            }
            // A drain that changes the target of a requested move keeps its reason, but sets `expected`.
            if queued.reason == MoveReason::Requested && expected.is_none() {
                reassignments::check_policies(
                    image,
                    topic,
                    partition,
                    queued.target.len(),
                    context,
                )?;
            }
            Ok(Some(BalancerRecord::Move { partition: id, queued: Some(queued.clone()) }))
        }
        MoveChange::Start(replicas) => {
            if !is_queued || partition.awaits_added_replica() {
                return Err(conflict());
            }
            if let Some(id) = replicas
                .iter()
                .find(|id| !partition.has_replica(**id) && !is_destination(image, **id))
            {
                let message = format!("Broker {id} is offline, draining or cordoned.");
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
            }
            out.extend(reassignments::reassign(
                image,
                topic,
                partition_id,
                partition,
                replicas,
                context,
            )?);
            Ok(None)
        }
        MoveChange::Revert | MoveChange::Remove | MoveChange::Cancel => {
            if is_external && *change != MoveChange::Cancel {
                return Err(conflict());
            }
            if partition.is_reassigning() {
                let name = PartitionRef { topic: topic.name.clone(), partition_id };
                out.extend(reassignments::cancel(image, topic, &name, partition, context)?);
            }
            let removes = is_queued && *change != MoveChange::Revert;
            Ok(removes.then_some(BalancerRecord::Move { partition: id, queued: None }))
        }
    }
}

fn is_destination(image: &MetadataImage, id: BrokerId) -> bool {
    image.brokers.is_active(id) && image.brokers.accepts_replicas(id)
}

/// Marks new brokers, and the topics whose replicas an operator has chosen.
pub(crate) struct Balancing;

impl Feature for Balancing {
    fn observe(&self, image: &MetadataImage, decided: Decided<'_>, out: &mut Vec<MetadataRecord>) {
        let mut records = Vec::new();
        if let Some((request, Ok(_))) = decided.get::<RegisterBroker>()
            && is_new(image, request.broker_id)
        {
            let mark = Some(BrokerMark::New);
            records.push(BalancerRecord::Broker { broker_id: request.broker_id, mark });
        }
        if let Some((request, results)) = decided.get::<CreateTopics>()
            && !request.validate_only
        {
            let assigned = request.topics.iter().filter(|topic| !topic.assignments.is_empty());
            let assigned: BTreeSet<_> = assigned.map(|topic| &topic.name).collect();
            let results = results.iter().filter(|topic| assigned.contains(&topic.name));
            let created = results.filter_map(|topic| topic.result.as_ref().ok());
            records.extend(created.map(|topic| manual(topic.topic_id, None)));
        }
        if let Some((request, results)) = decided.get::<CreatePartitions>()
            && !request.validate_only
        {
            let assigned = request.topics.iter().filter(|topic| topic.assignments.is_some());
            let assigned: BTreeSet<_> = assigned.map(|topic| &topic.name).collect();
            let extended = results
                .iter()
                .filter(|topic| topic.result.is_ok() && assigned.contains(&topic.name));
            let ids = extended.filter_map(|topic| Some(image.topics.by_name(&topic.name)?.id));
            let ids = ids.filter(|id| !image.balancer.manual_topics.contains_key(id));
            records.extend(ids.map(|id| manual(id, None)));
        }
        if let Some((request, results)) = decided.get::<AlterPartitionReassignments>() {
            let mut reassigned = BTreeSet::new();
            let both = request.reassignments.iter().zip(results);
            for (requested, _) in both.filter(|(_, result)| result.result.is_ok()) {
                let Some(topic) = image.topics.by_name(&requested.partition.topic) else {
                    continue;
                };
                // The other tool takes the partition over from the balancer.
                let partition = (topic.id, requested.partition.partition_id);
                if image.balancer.moves.contains_key(&partition) {
                    records.push(BalancerRecord::Move { partition, queued: None });
                }
                reassigned.extend(requested.replicas.as_ref().map(|_| topic.id));
            }
            records.extend(reassigned.into_iter().map(|id| manual(id, Some(decided.now_ms))));
        }
        out.extend(records.into_iter().map(MetadataRecord::Balancer));
    }
}

fn manual(topic_id: Uuid, reassigned_ms: Option<i64>) -> BalancerRecord {
    BalancerRecord::ManualTopic { topic_id, manual: Some(ManualTopic { reassigned_ms }) }
}

/// Returns whether a registering broker joins a cluster that already has partitions. The initial controllers belong to
/// the cluster from its bootstrap, even if they start late.
fn is_new(image: &MetadataImage, id: BrokerId) -> bool {
    let is_initial = image.voters.voters.iter().any(|voter| voter.node_id == id)
        && image.controllers.voter_override(id) == VoterOverride::AsConfigured;
    image.brokers.get(id).is_none() && !image.topics.is_empty() && !is_initial
}
