//! AlterPartitionReassignments: starts and cancels partition reassignments (KIP-455).
//!
//! The new replicas are added first, and the old ones are removed once all new ones are in sync.
//! [`super::partition_update`] completes the reassignment as part of the change that satisfies this. Until then it can
//! be cancelled.

use std::collections::BTreeMap;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::create_topics::{check_assignment, check_uncordoned};
use super::elections::{PartitionRef, PartitionResult};
use super::partition_update::PartitionUpdate;
use super::{Decide, Decision, DecisionContext, Flags, leadership};
use crate::config_rules::TopicChange;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::record::MetadataRecord;
use crate::image::topics::{PartitionRegistration, TopicImage};

/// The target replicas of a partition. The first one is the preferred leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: PartitionRef,
    /// `None` cancels the ongoing reassignment.
    pub replicas: Option<Vec<BrokerId>>,
}

/// An AlterPartitionReassignments request (KIP-455).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterPartitionReassignments {
    pub reassignments: Vec<Reassignment>,
    /// If false, the number of replicas of a partition must not change.
    pub allow_replication_factor_change: bool,
}

impl Decide for AlterPartitionReassignments {
    type Outcome = Vec<PartitionResult>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    /// Returns the results in request order. Each partition succeeds or fails independently.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let mut occurrences: BTreeMap<&PartitionRef, usize> = BTreeMap::new();
        for reassignment in &self.reassignments {
            *occurrences.entry(&reassignment.partition).or_default() += 1;
        }
        let mut results = Vec::with_capacity(self.reassignments.len());
        for Reassignment { partition, replicas } in &self.reassignments {
            let result = if occurrences.get(partition).is_some_and(|occurrences| *occurrences > 1) {
                Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate partition."))
            } else {
                let change = find(image, partition).and_then(|(topic, current)| match replicas {
                    None => cancel(image, topic, partition, current, context),
                    Some(replicas) => {
                        check_assignment(image, replicas, None)?;
                        check_uncordoned(image, replicas, &current.replicas)?;
                        if !self.allow_replication_factor_change {
                            check_replication_factor(current, replicas.len())?;
                        }
                        check_policies(image, topic, current, replicas.len(), context)?;
                        reassign(image, topic, partition.partition_id, current, replicas, context)
                    }
                });
                change.map(|change| out.extend(change))
            };
            results.push(PartitionResult { partition: partition.clone(), result });
        }
        results
    }
}

fn find<'a>(
    image: &'a MetadataImage,
    requested: &PartitionRef,
) -> Result<(&'a TopicImage, &'a PartitionRegistration), ApiError> {
    let PartitionRef { topic: name, partition_id } = requested;
    let unknown = |message| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = image
        .topics
        .by_name(name)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let partition = topic
        .partition(*partition_id)
        .ok_or_else(|| unknown(format!("Unable to find partition {name}:{partition_id}.")))?;
    Ok((topic, partition))
}

/// Compares `replicas` with the replication factor that the partition has after any ongoing reassignment.
fn check_replication_factor(
    partition: &PartitionRegistration,
    replicas: usize,
) -> Result<(), ApiError> {
    let stays = |id: &&BrokerId| !partition.removing_replicas.contains(id);
    let current = partition.replicas.iter().filter(stays).count();
    if current == replicas {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::InvalidReplicationFactor,
        format!("The replication factor is changed from {current} to {replicas}"),
    ))
}

/// Checks a requested number of replicas against the topic policies, unless the partition already has it.
pub(crate) fn check_policies(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: &PartitionRegistration,
    replicas: usize,
    context: &DecisionContext<'_>,
) -> Result<(), ApiError> {
    if check_replication_factor(partition, replicas).is_ok() {
        return Ok(());
    }
    context.rules.check_policies(
        &image.configs,
        &topic.name,
        TopicChange::ReplicationFactor(replicas),
    )
}

/// Returns the change that starts a reassignment to `target`, or `None` if nothing changes.
pub(crate) fn reassign(
    image: &MetadataImage,
    topic: &TopicImage,
    partition_id: i32,
    partition: &PartitionRegistration,
    target: &[BrokerId],
    context: &DecisionContext<'_>,
) -> Result<Option<MetadataRecord>, ApiError> {
    // A replica that an earlier reassignment was adding counts only once it has been in sync.
    let is_established = |id: &BrokerId| {
        let joins = partition.adding_replicas.contains(id) && !partition.is_holder(*id);
        partition.replicas.contains(id) && !joins
    };
    let may_lead = |id| leadership::may_lead(image, partition, id, None);
    let config = context.rules.election(&image.configs, &topic.name);
    let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
    update.adding = target.iter().copied().filter(|id| !is_established(id)).collect();
    update.removing = partition.replicas.clone();
    update.removing.retain(|id| is_established(id) && !target.contains(id));
    update.replicas = [target, &update.removing].concat();
    Ok(update.build(topic.id, partition_id)?.map(MetadataRecord::PartitionChange))
}

/// Cancels a reassignment: drops the replicas being added and keeps those being removed. If an added replica holds the
/// second copy of the newest records, a reassignment to the original replicas removes it safely.
pub(crate) fn cancel(
    image: &MetadataImage,
    topic: &TopicImage,
    requested: &PartitionRef,
    partition: &PartitionRegistration,
    context: &DecisionContext<'_>,
) -> Result<Option<MetadataRecord>, ApiError> {
    let adding = &partition.adding_replicas;
    if adding.is_empty() && partition.removing_replicas.is_empty() {
        return Err(ApiError::bare(ErrorCode::NoReassignmentInProgress));
    }
    let config = context.rules.election(&image.configs, &topic.name);
    let stays = |id: &BrokerId| !adding.contains(id);
    let drops_holder = adding.iter().any(|id| partition.is_holder(*id));
    let is_unclean = drops_holder
        && (partition.leader.is_none()
            || !partition.replicas.iter().any(|id| stays(id) && partition.is_in_isr_or_elr(*id)));
    if is_unclean && !config.unclean {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Unable to revert partition assignment for {}:{} because it would require an \
                 unclean leader election.",
                requested.topic, requested.partition_id
            ),
        ));
    }
    let copies = partition.isr.iter().filter(|id| stays(id) && !partition.is_slow(**id)).count();
    if drops_holder && !is_unclean && copies < 2 {
        let original: Vec<BrokerId> = partition.replicas.iter().copied().filter(stays).collect();
        return reassign(image, topic, requested.partition_id, partition, &original, context);
    }
    let may_lead = |id| leadership::may_lead(image, partition, id, None);
    let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
    update.replicas.retain(stays);
    update.isr.retain(stays);
    update.adding.clear();
    update.removing.clear();
    let change = update.build(topic.id, requested.partition_id)?;
    Ok(change.map(MetadataRecord::PartitionChange))
}
