//! Adds replicas to internal topics as brokers join, up to the configured replication factor. This applies to topics
//! created while the cluster was small, and uses ordinary reassignments.

use std::collections::BTreeMap;

use node_common::internal_topics::SCHEMAS_TOPIC;
use protocol_codec::BrokerId;

use super::{DecisionContext, reassignments};
use crate::image::MetadataImage;
use crate::image::brokers::BrokerRegistration;
use crate::image::record::MetadataRecord;
use crate::image::topics::{PartitionRegistration, TopicImage};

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

/// Starts reassignments that add the missing replicas. `joining` is a broker that is about to be unfenced.
pub(super) fn add_missing_replicas(
    image: &MetadataImage,
    joining: Option<BrokerId>,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) {
    let brokers: Vec<&BrokerRegistration> = image
        .brokers
        .iter()
        .map(AsRef::as_ref)
        .filter(|broker| broker.is_active() || joining == Some(broker.id))
        .filter(|broker| image.brokers.accepts_replicas(broker.id))
        .collect();
    for topic in image.topics.iter() {
        let Some(factor) = target_factor(image, &topic.name, context) else { continue };
        let replicas = factor.min(brokers.len());
        let mut load = ReplicaLoad::of(topic);
        for (partition_id, partition) in topic.numbered_partitions() {
            // Skip partitions that have no leader or are being reassigned to other brokers.
            let is_stable = partition.leader.is_some()
                && partition.removing_replicas.is_empty()
                && !image.balancer.moves.contains_key(&(topic.id, partition_id));
            if is_stable && partition.replicas.len() < replicas {
                let target = load.extend(image, partition, replicas, &brokers);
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
