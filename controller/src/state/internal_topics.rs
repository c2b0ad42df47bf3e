//! The rules for internal topics: the changes that no client may make, and the replicas that are added as brokers join.
//!
//! As in Kafka, an administrator may create, reconfigure and delete the topics of the coordinators. The schemas of the
//! registry cannot be recreated, so its topic has stricter rules.

use std::collections::BTreeMap;

use node_common::internal_topics::{self, Owner, SCHEMAS_TOPIC};
use node_common::java_text;
use protocol_codec::{BrokerId, ErrorCode};

use super::{DecisionContext, default_replicas, reassignments};
use crate::config_rules::ConfigMap;
use crate::error::ApiError;
use crate::image::MetadataImage;
use crate::image::brokers::BrokerRegistration;
use crate::image::configs::{ConfigResource, SCHEDULE_TARGET};
use crate::image::leader_racks::{LeaderRacks, order_replicas};
use crate::image::record::MetadataRecord;
use crate::image::topics::{PartitionRegistration, TopicImage};

/// Checks an action that would lose records, such as "deleted", on the topic `name`.
///
/// # Errors
/// `POLICY_VIOLATION` if the schema registry uses the topic.
pub fn protect_records(image: &MetadataImage, name: &str, action: &str) -> Result<(), ApiError> {
    if image.internal_topic(name).is_none_or(|topic| topic.owner != Owner::Registry) {
        return Ok(());
    }
    let message = format!(
        "The topic {name} cannot be {action} while the schema registry uses it. Remove \
         barnabas.registry.listeners from all brokers first."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

/// Checks a topic that a client creates.
pub(super) fn check_creation(
    image: &MetadataImage,
    name: &str,
    partitions: usize,
    configs: &ConfigMap,
) -> Result<(), ApiError> {
    if partitions == 1 && lossy_configs(configs).next().is_none() {
        return Ok(());
    }
    let action = "created with several partitions, with tiering or without cleanup.policy=compact";
    protect_records(image, name, action)
}

/// Checks the configs that a client proposes for a topic. Existing values do not block other changes.
pub(super) fn check_alteration(
    image: &MetadataImage,
    topic: &ConfigResource,
    proposed: &ConfigMap,
) -> Result<(), ApiError> {
    if lossy_configs(proposed).all(|key| proposed.get(key) == image.configs.value(topic, key)) {
        return Ok(());
    }
    protect_records(image, &topic.name, "tiered or given a cleanup.policy other than compact")
}

/// Returns the keys whose values would let the latest record of a key leave the local log.
fn lossy_configs(configs: &ConfigMap) -> impl Iterator<Item = &'static str> {
    let is = |key: &str, expected: &str| {
        configs.get(key).is_some_and(|value| java_text::trim(value).eq_ignore_ascii_case(expected))
    };
    let policy = "cleanup.policy";
    let tiering = "remote.storage.enable";
    let deletes = (!is(policy, "compact")).then_some(policy);
    deletes.into_iter().chain(is(tiering, "true").then_some(tiering))
}

/// Rejects further partitions for the topic `name`, which would change the partition of each key.
pub(super) fn check_added_partitions(image: &MetadataImage, name: &str) -> Result<(), ApiError> {
    let Some(topic) = image.internal_topic(name) else { return Ok(()) };
    let message = format!(
        "The partition count of this internal topic cannot change, because that would lose {}.",
        topic.contents
    );
    Err(ApiError::new(ErrorCode::InvalidPartitions, message))
}

/// Rejects the configs of a new schedule topic if it or its target is internal. This also applies while the owner is
/// disabled, because a schedule topic cannot be changed afterwards.
pub(super) fn check_schedule(name: &str, configs: &ConfigMap) -> Result<(), ApiError> {
    let Some(target) = configs.get(SCHEDULE_TARGET) else { return Ok(()) };
    let Some(topic) = internal_topics::find(name).or_else(|| internal_topics::find(target)) else {
        return Ok(());
    };
    let message = format!(
        "The internal topic {} cannot be a schedule topic or the target of one.",
        topic.name
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Returns the replication factor to which an internal topic grows, or `None` for other topics. It is a broker config,
/// so a dedicated controller uses the highest value that a broker has registered.
fn target_factor(
    image: &MetadataImage,
    topic: &str,
    context: &DecisionContext<'_>,
) -> Option<usize> {
    if topic == SCHEMAS_TOPIC {
        // Only the brokers that enable the schema registry register a factor.
        return registered_replication_factor(image, topic);
    }
    let own = context.rules.internal_replication_factor(topic)?;
    if image.brokers.get(context.node_id).is_some() {
        return Some(own);
    }
    Some(registered_replication_factor(image, topic).unwrap_or(own))
}

/// Returns the highest replication factor that a broker has registered for `topic`.
fn registered_replication_factor(image: &MetadataImage, topic: &str) -> Option<usize> {
    image
        .brokers
        .iter()
        .filter_map(|broker| broker.settings.replication_factors.get(topic).copied())
        .max()
}

/// Starts reassignments that add the missing replicas to the internal topics, and those with [`default_replicas`], that were
/// created while the cluster was small.
pub(super) fn add_missing_replicas(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) {
    let brokers: Vec<&BrokerRegistration> = image
        .brokers
        .iter()
        .map(AsRef::as_ref)
        .filter(|broker| broker.is_active() && image.brokers.accepts_replicas(broker.id))
        .collect();
    for topic in image.topics.iter() {
        let factor = target_factor(image, &topic.name, context)
            .or_else(|| default_replicas::grow(image, topic, brokers.len(), context, out));
        let Some(factor) = factor else { continue };
        let replicas = factor.min(brokers.len());
        let mut load = ReplicaLoad::of(topic);
        let racks = LeaderRacks::of_topic(&image.configs, &topic.name);
        for (index, (partition_id, partition)) in topic.numbered_partitions().enumerate() {
            if partition.replicas.len() < replicas
                && default_replicas::can_gain_replicas(image, topic, partition_id)
            {
                let mut target = load.extend(image, partition, replicas, &brokers);
                order_replicas(&mut target, index, &|id| racks.has_broker(&image.brokers, id));
                let change = reassignments::reassign(
                    image,
                    topic,
                    partition_id,
                    partition,
                    &target,
                    context,
                );
                out.extend(change.unwrap_or_default());
            }
        }
    }
}

/// The number of replicas and preferred leaderships that each broker has in one topic.
struct ReplicaLoad {
    replicas: BTreeMap<BrokerId, usize>,
    preferred: BTreeMap<BrokerId, usize>,
}

impl ReplicaLoad {
    fn of(topic: &TopicImage) -> Self {
        let mut load = ReplicaLoad { replicas: BTreeMap::new(), preferred: BTreeMap::new() };
        for partition in topic.partitions() {
            for id in &partition.replicas {
                *load.replicas.entry(*id).or_default() += 1;
            }
            if let Some(id) = partition.replicas.first() {
                *load.preferred.entry(*id).or_default() += 1;
            }
        }
        load
    }

    /// Returns the partition's replicas extended to `replicas`. It prefers unused racks, then the least loaded brokers.
    /// The replica with the fewest preferred leaderships comes first.
    fn extend(
        &mut self,
        image: &MetadataImage,
        partition: &PartitionRegistration,
        replicas: usize,
        brokers: &[&BrokerRegistration],
    ) -> Vec<BrokerId> {
        let mut target = partition.replicas.clone();
        while target.len() < replicas {
            // The rack of a fenced replica counts too.
            let has_rack = |rack| {
                image.brokers.iter().any(|other| target.contains(&other.id) && other.rack == rack)
            };
            let replica_count = |id: BrokerId| self.replicas.get(&id).copied().unwrap_or(0);
            let free = brokers.iter().filter(|broker| !target.contains(&broker.id));
            let next = free.min_by_key(|broker| {
                (has_rack(broker.rack.clone()), replica_count(broker.id), broker.id)
            });
            let Some(next) = next else { break };
            *self.replicas.entry(next.id).or_default() += 1;
            target.push(next.id);
        }
        self.choose_preferred_leader(partition, &mut target);
        target
    }

    fn choose_preferred_leader(
        &mut self,
        partition: &PartitionRegistration,
        target: &mut [BrokerId],
    ) {
        if let Some(id) = partition.replicas.first() {
            self.preferred.entry(*id).and_modify(|count| *count = count.saturating_sub(1));
        }
        let preferred = |index: &usize| {
            target.get(*index).and_then(|id| self.preferred.get(id)).copied().unwrap_or(0)
        };
        let first = (0..target.len()).min_by_key(preferred).unwrap_or(0);
        target[..=first].rotate_right(1);
        if let Some(id) = target.first() {
            *self.preferred.entry(*id).or_default() += 1;
        }
    }
}
