//! ElectLeaders and the controller's periodic partition maintenance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::partition_update::{ElectionPolicy, PartitionUpdate, RecoveredLeader};
use super::{
    Decide, Decision, DecisionContext, Flags, internal_topics, leadership, unclean_recovery,
};
use crate::error::ApiError;
use crate::image::configs::{ConfigResource, ConfigResourceType};
use crate::image::leader_racks::{LEADER_RACKS, LeaderRacks, spread_replicas};
use crate::image::record::{MetadataRecord, PartitionChange};
use crate::image::topics::{PartitionRegistration, TopicImage};
use crate::image::{MetadataImage, apply};

/// The type of election in an ElectLeaders request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionType {
    /// Elects the first replica if it is in sync.
    Preferred,
    /// Elects any replica of a leaderless partition, which can lose records.
    Unclean,
}

/// Identifies a partition by topic name and index.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PartitionRef {
    pub topic: Arc<str>,
    pub partition_id: i32,
}

/// The result of an election or reassignment for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionResult {
    pub partition: PartitionRef,
    pub result: Result<(), ApiError>,
}

/// Elects leaders at the request of a client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ElectLeaders {
    pub election: ElectionType,
    /// `None` selects all partitions.
    pub partitions: Option<Vec<PartitionRef>>,
}

impl Decide for ElectLeaders {
    type Outcome = Vec<PartitionResult>;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    /// Elects leaders for the given partitions, or for all that need an election.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let election = self.election;
        let partitions = self.partitions.as_deref();
        let Some(partitions) = partitions else {
            return elect_all(image, election, context, out);
        };
        // A duplicate partition gets the same result without a second election.
        let mut results: BTreeMap<&PartitionRef, Result<(), ApiError>> = BTreeMap::new();
        for partition in partitions {
            results
                .entry(partition)
                .or_insert_with(|| elect_named(image, election, partition, context, out));
        }
        partitions
            .iter()
            .filter_map(|partition| {
                let result = results.get(partition)?.clone();
                Some(PartitionResult { partition: partition.clone(), result })
            })
            .collect()
    }
}

/// Runs periodic partition maintenance: elects leaders for partitions without a live one, and adds missing replicas
/// to internal topics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MaintainPartitions {
    /// Whether to also run preferred leader elections (`auto.leader.rebalance.enable`).
    pub prefer: bool,
}

impl Decide for MaintainPartitions {
    /// The number of partitions that changed.
    type Outcome = usize;

    fn flags(&self) -> Flags {
        Flags::PER_PARTITION
    }

    /// Elects a leader for every partition that has no active leader but an electable replica, and runs preferred leader
    /// elections if `prefer` is set. Returns the number of changed partitions.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { prefer } = *self;
        let election = if prefer { ElectionPolicy::Preferred } else { ElectionPolicy::IfNeeded };
        for (topic, partition_id, partition) in leadership::partitions(image) {
            let is_healthy = partition.leader.is_some_and(|id| image.brokers.is_active(id))
                && (!prefer || partition.replicas.first() == partition.leader.as_ref())
                && !partition.leader.is_some_and(|id| image.brokers.is_in_maintenance(id))
                // The ISR may now be large enough, if a node's static `min.insync.replicas` has changed.
                && !partition.has_elr();
            if !is_healthy {
                let change = election_change(image, topic, partition_id, election, None, context);
                out.extend(change.map(MetadataRecord::PartitionChange));
            }
        }
        if out.is_empty() {
            // Both steps may change the same partition, so they run in separate rounds.
            internal_topics::add_missing_replicas(image, context, out);
        }
        out.len()
    }
}

/// Updates the partitions that have an ELR after a change of `min.insync.replicas`. With a lower value, records are
/// committed without the ELR members, which then stop being eligible.
pub(crate) fn apply_min_isr_change(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) {
    let changed = out.iter().filter_map(|record| match record {
        MetadataRecord::Config { resource, name, .. } if &**name == "min.insync.replicas" => {
            Some(resource)
        }
        _ => None,
    });
    let changed: BTreeSet<&ConfigResource> = changed.collect();
    if changed.is_empty() {
        return;
    }
    // Any topic may inherit the value of the brokers.
    let topics: Vec<_> = if changed.iter().all(|it| it.kind == ConfigResourceType::Topic) {
        changed.iter().filter_map(|it| image.topics.by_name(&it.name)).collect()
    } else {
        image.topics.iter().collect()
    };
    let mut next = image.clone();
    for record in out.iter() {
        if let MetadataRecord::Config { resource, name, value } = record {
            next.configs.change(resource, name, value.as_ref());
        }
    }
    for topic in topics {
        for (partition_id, _) in topic.numbered_partitions().filter(|(_, it)| it.has_elr()) {
            let election = ElectionPolicy::IfNeeded;
            let change = election_change(&next, topic, partition_id, election, None, context);
            out.extend(change.map(MetadataRecord::PartitionChange));
        }
    }
}

/// Reorders the replicas of the topics whose `barnabas.leader.racks` are set in `out`, and elects the new first ones.
pub(crate) fn apply_leader_racks(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) {
    let changed = out.iter().filter_map(|record| match record {
        MetadataRecord::Config { resource, name, value: Some(_) } if &**name == LEADER_RACKS => {
            Some(resource.name.clone())
        }
        _ => None,
    });
    let changed: Vec<Arc<str>> = changed.collect();
    if changed.is_empty() {
        return;
    }
    let Ok(image) = &apply(image, image.last_applied, out) else { return };
    for topic in changed.iter().filter_map(|name| image.topics.by_name(name)) {
        let racks = LeaderRacks::of_topic(&image.configs, &topic.name);
        let is_in_racks = |id| racks.has_broker(&image.brokers, id);
        let config = context.rules.election(&image.configs, &topic.name);
        for (index, (partition_id, partition)) in topic.numbered_partitions().enumerate() {
            if partition.is_reassigning() || !partition.replicas.iter().any(|id| is_in_racks(*id)) {
                continue;
            }
            let may_lead = |id| leadership::may_lead(image, partition, id, None);
            let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
            update.election = ElectionPolicy::Preferred;
            spread_replicas(&mut update.replicas, index, &is_in_racks);
            let change = update.build(topic.id, partition_id).ok().flatten();
            out.extend(change.map(MetadataRecord::PartitionChange));
        }
    }
}

/// Starts or ends the maintenance mode of a broker, and moves its leaderships away or back.
pub(crate) fn set_maintenance(
    image: &MetadataImage,
    broker_id: BrokerId,
    is_enabled: bool,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    if image.brokers.get(broker_id).is_none() {
        let message = format!(
            "broker {broker_id} does not exist; run barnabas cluster status to list the brokers"
        );
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    }
    let record = MetadataRecord::BrokerMaintenance { broker_id, is_enabled };
    let image = &apply(image, image.last_applied, std::slice::from_ref(&record))
        .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))?;
    out.push(record);
    for (topic, partition_id, partition) in leadership::partitions(image) {
        let affected =
            if is_enabled { partition.leader.as_ref() } else { partition.replicas.first() };
        if affected == Some(&broker_id) {
            let election = ElectionPolicy::Preferred;
            let change = election_change(image, topic, partition_id, election, None, context);
            out.extend(change.map(MetadataRecord::PartitionChange));
        }
    }
    Ok(())
}

fn elect_all(
    image: &MetadataImage,
    election: ElectionType,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Vec<PartitionResult> {
    let mut results = Vec::new();
    for (topic, partition_id, partition) in leadership::partitions(image) {
        if is_needed(election, partition) {
            let result = elect_one(image, election, topic, partition_id, context, out);
            let partition = PartitionRef { topic: topic.name.clone(), partition_id };
            results.push(PartitionResult { partition, result });
        }
    }
    results
}

fn elect_named(
    image: &MetadataImage,
    election: ElectionType,
    requested: &PartitionRef,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let PartitionRef { topic: name, partition_id } = requested;
    let unknown = |message| Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
    let Some(topic) = image.topics.by_name(name) else {
        return unknown(format!("No such topic as {name}"));
    };
    let Some(partition) = topic.partition(*partition_id) else {
        return unknown(format!("No such partition as {name}-{partition_id}"));
    };
    if !is_needed(election, partition) {
        return Err(ApiError::new(
            ErrorCode::ElectionNotNeeded,
            "Leader election not needed for topic partition.",
        ));
    }
    elect_one(image, election, topic, *partition_id, context, out)
}

fn is_needed(election: ElectionType, partition: &PartitionRegistration) -> bool {
    match election {
        ElectionType::Preferred => {
            partition.leader.is_none_or(|id| partition.replicas.first() != Some(&id))
        }
        ElectionType::Unclean => partition.leader.is_none(),
    }
}

fn elect_one(
    image: &MetadataImage,
    election: ElectionType,
    topic: &TopicImage,
    partition_id: i32,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let (election, recovery, code, message) = match election {
        ElectionType::Preferred => (
            ElectionPolicy::Preferred,
            None,
            ErrorCode::PreferredLeaderNotAvailable,
            "The preferred leader was not available.",
        ),
        ElectionType::Unclean => (
            ElectionPolicy::IfNeeded,
            unclean_recovery::choose(image, topic, partition_id, true, context),
            ErrorCode::EligibleLeadersNotAvailable,
            "Eligible topic partition leaders are not available.",
        ),
    };
    let change = election_change(image, topic, partition_id, election, recovery, context);
    match change.filter(|change| change.leader.is_some()) {
        Some(change) => out.push(MetadataRecord::PartitionChange(change)),
        None => return Err(ApiError::new(code, message)),
    }
    Ok(())
}

fn election_change(
    image: &MetadataImage,
    topic: &TopicImage,
    partition_id: i32,
    election: ElectionPolicy,
    recovery: Option<RecoveredLeader>,
    context: &DecisionContext<'_>,
) -> Option<PartitionChange> {
    let partition = topic.partition(partition_id)?;
    let may_lead = |id| leadership::may_lead(image, partition, id, None);
    let config = context.rules.election(&image.configs, &topic.name);
    let mut update = PartitionUpdate::new(partition, config, &image.brokers, &may_lead);
    update.election = election;
    update.recovery = recovery;
    update.build(topic.id, partition_id).ok()?
}
