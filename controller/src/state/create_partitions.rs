//! CreatePartitions: increases the partition count of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use super::create_topics::{assigned_partition, new_partition};
use super::limits::MetadataUsage;
use super::random::SeededRandom;
use super::{
    Decide, Decision, DecisionContext, Flags, Proposal, RECORDS_PER_USER_OP_MAX, internal_topics,
    placement, schedule,
};
use crate::config_rules::{ConfigRules, TopicChange};
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::leader_racks::LeaderRacks;
use crate::image::record::MetadataRecord;
use crate::image::topics::{PartitionRegistration, TopicImage};

/// A request to add partitions to one topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NewPartitions {
    pub name: Arc<str>,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition. If `None`, the controller assigns them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// The result of adding partitions to one topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatePartitionsResult {
    pub name: Arc<str>,
    pub result: Result<(), ApiError>,
}

/// A CreatePartitions request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreatePartitions {
    pub topics: Vec<NewPartitions>,
    pub validate_only: bool,
}

impl Decide for CreatePartitions {
    type Outcome = Vec<CreatePartitionsResult>;

    fn flags(&self) -> Flags {
        Flags::CLIENT
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        false
    }

    /// Returns the results in request order. A duplicate topic gets a single error.
    fn decide(&self, Decision { image, context, out, budget }: Decision<'_>) -> Self::Outcome {
        let topics = &self.topics;
        let out = if self.validate_only { &mut Vec::new() } else { out };
        let mut random = SeededRandom::new(context.seed);
        let mut occurrences: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for topic in topics {
            *occurrences.entry(&topic.name).or_default() += 1;
        }
        if too_many_partitions(image, topics) {
            let error = ApiError::new(
                ErrorCode::PolicyViolation,
                "Excessively large number of additional partitions per request.",
            );
            let names = occurrences.into_keys().cloned();
            return names
                .map(|name| CreatePartitionsResult { name, result: Err(error.clone()) })
                .collect();
        }
        let mut results = Vec::with_capacity(topics.len());
        let mut usage = MetadataUsage::new(image, context);
        for topic in topics {
            let result = match occurrences.get(&topic.name) {
                Some(1) => {
                    let before = out.len();
                    let added = add_partitions(image, topic, context, &mut random, out);
                    let added = added.and_then(|()| usage.try_add(&out[before..]));
                    let charged = added.and_then(|()| budget.charge(out.len() - before));
                    if charged.is_err() {
                        out.truncate(before);
                    }
                    charged
                }
                Some(_) => {
                    occurrences.remove(&topic.name);
                    Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
                }
                None => continue,
            };
            results.push(CreatePartitionsResult { name: topic.name.clone(), result });
        }
        results
    }
}

/// Checks the per-request limit before any replicas are placed or memory is allocated.
fn too_many_partitions(image: &MetadataImage, topics: &[NewPartitions]) -> bool {
    let total: i64 = topics
        .iter()
        .filter_map(|topic| {
            let current = image.topics.by_name(&topic.name)?.partition_count();
            Some((i64::from(topic.count) - i64::from(current)).max(0))
        })
        .sum();
    usize::try_from(total).is_ok_and(|total| total > RECORDS_PER_USER_OP_MAX)
}

fn add_partitions(
    image: &MetadataImage,
    request: &NewPartitions,
    context: &DecisionContext<'_>,
    random: &mut SeededRandom,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let Some(topic) = image.topics.by_name(&request.name) else {
        return Err(ApiError::bare(ErrorCode::UnknownTopicOrPartition));
    };
    let additional = additional_partitions(request, topic)?;
    internal_topics::check_added_partitions(image, &topic.name)?;
    context.check(image, Proposal::AddedPartitions(topic))?;
    schedule::check_partition_count(image, &topic.name, request.count)?;
    let change = TopicChange::Partitions(topic.partitions().len() + additional);
    context.rules.check_policies(&image.configs, &topic.name, change)?;
    let replicas = topic.partition(0).map_or(0, |partition| partition.replicas.len());
    let added = match &request.assignments {
        Some(assignments) => (topic.partition_count()..)
            .zip(assignments)
            .map(|(id, brokers)| assigned_partition(image, id, brokers, Some(replicas)))
            .collect::<Result<Vec<_>, _>>()?,
        None => auto_assigned_partitions(image, &topic.name, additional, replicas, random)?,
    };
    for (partition_id, mut registration) in (topic.partition_count()..).zip(added) {
        registration.leader_epoch = image.tier.first_leader_epoch();
        out.push(MetadataRecord::Partition { topic_id: topic.id, partition_id, registration });
    }
    Ok(())
}

fn additional_partitions(request: &NewPartitions, topic: &TopicImage) -> Result<usize, ApiError> {
    let current = topic.partition_count();
    let invalid = |message| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    if request.count == current {
        return invalid(format!("Topic already has {current} partition(s)."));
    }
    let additional = match usize::try_from(i64::from(request.count) - i64::from(current)) {
        Ok(additional) => additional,
        Err(_) => {
            return invalid(format!(
                "The topic {} currently has {current} partition(s); {} would not be an increase.",
                request.name, request.count
            ));
        }
    };
    match &request.assignments {
        Some(assignments) if assignments.len() != additional => Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) \
                 were specified.",
                assignments.len()
            ),
        )),
        Some(_) | None => Ok(additional),
    }
}

pub(crate) fn auto_assigned_partitions(
    image: &MetadataImage,
    topic: &str,
    count: usize,
    replicas: usize,
    random: &mut SeededRandom,
) -> Result<Vec<PartitionRegistration>, ApiError> {
    let error = |message| ApiError::new(ErrorCode::InvalidReplicationFactor, message);
    let replication_factor = i16::try_from(replicas).unwrap_or(i16::MAX);
    let racks = LeaderRacks::of_topic(&image.configs, topic);
    placement::assign_replicas(&image.brokers, count, replication_factor, racks, random)
        .map_err(|reason| error(reason.to_string()))?
        .into_iter()
        .map(|brokers| {
            new_partition(image, brokers).ok_or_else(|| {
                error(format!(
                    "Unable to replicate the partition {replicas} time(s): All brokers are \
                     currently fenced or in controlled shutdown."
                ))
            })
        })
        .collect()
}
