//! Finds the conditions in Kafka's metadata that prevent an import into a single node.

use std::sync::Arc;

use super::{Takeover, TakeoverError};
use crate::image::configs::ConfigResource;
use crate::image::features::METADATA_VERSION;
use crate::image::topics::PartitionRegistration;
use crate::state::features::{METADATA_VERSION_LATEST, METADATA_VERSION_MIN};

/// The states of a ZooKeeper migration in progress. 0 means not started, and 3 or above means finished.
const ZK_MIGRATION_UNDER_WAY: std::ops::RangeInclusive<i8> = 1..=2;

/// A condition that prevents an import. Each message includes the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error(
        "metadata.version {level} is newer than {METADATA_VERSION_LATEST} (4.4), the newest that \
         this release supports: downgrade it with kafka-features.sh, or use a newer Barnabas"
    )]
    NewerMetadataVersion { level: i16 },
    #[error(
        "metadata.version {level} is older than {METADATA_VERSION_MIN} (3.3), the oldest that \
         Kafka 4 supports: upgrade it with kafka-features.sh first"
    )]
    OlderMetadataVersion { level: i16 },
    #[error(
        "the migration from ZooKeeper is not complete: finish it with Kafka 3.9, then upgrade to Kafka 4"
    )]
    ZkMigration,
    #[error(
        "the metadata quorum has the voters {voters:?}, but node {node_id} must be the only voter \
         to know which records are committed: remove the other controllers \
         (kafka-metadata-quorum.sh remove-controller)"
    )]
    OtherVoters { node_id: i32, voters: Vec<i32> },
    #[error(
        "the remaining metadata log does not list the voters: start Kafka and shut it down \
         cleanly, so that it records them"
    )]
    UnknownVoters,
    #[error(
        "the directory was formatted for a quorum with other controllers (--initial-controllers, \
         --no-initial-controllers), but node {0} runs alone: reformat it with kafka-storage.sh \
         format --standalone, or start with an empty directory"
    )]
    FormattedForOthers(i32),
    #[error(
        "node {0} never registered as a broker: this directory belongs to a controller-only node"
    )]
    NotABroker(i32),
    #[error(
        "broker {broker_id} is registered in addition to node {node_id}: reassign its partitions \
         (kafka-reassign-partitions.sh), stop it, and remove it with kafka-cluster.sh unregister"
    )]
    OtherBroker { node_id: i32, broker_id: i32 },
    #[error(
        "{topic}-{partition} has replicas on {replicas:?}, but node {node_id} must be the only \
         replica: reassign it with kafka-reassign-partitions.sh, or delete the topic"
    )]
    OtherReplicas { topic: Arc<str>, partition: i32, replicas: Vec<i32>, node_id: i32 },
    #[error(
        "{topic}-{partition} is being reassigned: wait for the reassignment to finish, or cancel \
         it with kafka-reassign-partitions.sh"
    )]
    Reassignment { topic: Arc<str>, partition: i32 },
    #[error(
        "{topic}-{partition} has no in-sync replica: start Kafka, check that the partition has a \
         leader, and shut Kafka down cleanly"
    )]
    NotInSync { topic: Arc<str>, partition: i32 },
    #[error(
        "topic {topic} is tiered (remote.storage.enable=true), and Barnabas cannot read remote \
         storage: copy the records that you need, then disable it with \
         remote.log.delete.on.disable=true"
    )]
    Tiered { topic: Arc<str> },
    #[error(transparent)]
    Contradiction(TakeoverError),
}

/// Returns all import blockers in a stable order.
pub(super) fn find(takeover: &Takeover, node_id: i32, is_unused: bool) -> Vec<Obstacle> {
    let mut found = Vec::new();
    features(takeover, &mut found);
    if is_unused {
        let voters = &takeover.voters;
        let is_alone = if takeover.has_dynamic_voters {
            voters.iter().eq([&node_id])
        } else {
            // A static quorum lists its voters in the configuration.
            voters.is_empty()
        };
        found.extend((!is_alone).then_some(Obstacle::FormattedForOthers(node_id)));
        return found;
    }
    cluster(takeover, node_id, &mut found);
    for topic in takeover.image.topics.iter() {
        let remote = takeover
            .image
            .configs
            .value(&ConfigResource::topic(topic.name.clone()), "remote.storage.enable");
        if remote.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            found.push(Obstacle::Tiered { topic: topic.name.clone() });
        }
        for (partition, registration) in topic.numbered_partitions() {
            found.extend(replicas(&topic.name, partition, registration, node_id));
        }
    }
    found
}

fn features(takeover: &Takeover, found: &mut Vec<Obstacle>) {
    match takeover.image.features.level(METADATA_VERSION) {
        level if level > METADATA_VERSION_LATEST => {
            found.push(Obstacle::NewerMetadataVersion { level });
        }
        level if level < METADATA_VERSION_MIN => {
            found.push(Obstacle::OlderMetadataVersion { level });
        }
        _ => {}
    }
}

fn cluster(takeover: &Takeover, node_id: i32, found: &mut Vec<Obstacle>) {
    if ZK_MIGRATION_UNDER_WAY.contains(&takeover.zk_migration_state) {
        found.push(Obstacle::ZkMigration);
    }
    // The record that lists the voters may have been deleted with the segments that a snapshot covers.
    let known = if takeover.voters.is_empty() { &takeover.controllers } else { &takeover.voters };
    let voters: Vec<i32> = known.iter().copied().collect();
    if voters.is_empty() {
        found.push(Obstacle::UnknownVoters);
    } else if voters != [node_id] {
        found.push(Obstacle::OtherVoters { node_id, voters });
    }
    if takeover.image.brokers.get(node_id).is_none() {
        found.push(Obstacle::NotABroker(node_id));
    }
    for broker in takeover.image.brokers.iter().filter(|broker| broker.id != node_id) {
        found.push(Obstacle::OtherBroker { node_id, broker_id: broker.id });
    }
}

fn replicas(
    topic: &Arc<str>,
    partition: i32,
    registration: &PartitionRegistration,
    node_id: i32,
) -> Option<Obstacle> {
    let topic = topic.clone();
    if registration.replicas != [node_id] {
        let replicas = registration.replicas.clone();
        return Some(Obstacle::OtherReplicas { topic, partition, replicas, node_id });
    }
    if !registration.adding_replicas.is_empty() || !registration.removing_replicas.is_empty() {
        return Some(Obstacle::Reassignment { topic, partition });
    }
    (registration.isr != [node_id]).then_some(Obstacle::NotInSync { topic, partition })
}
