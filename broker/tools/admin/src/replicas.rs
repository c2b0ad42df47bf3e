//! Finds out-of-sync replicas and their sizes.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::cluster::Cluster;
use broker_client::log_dirs;
use node_common::sort::OrderBy as _;
use protocol_codec::TopicPartition;
use protocol_codec::messages::metadata;
use serde::Serialize;

/// An out-of-sync replica on an unfenced broker, which should be catching up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LaggingReplica {
    pub topic: String,
    pub partition: i32,
    pub broker: i32,
    /// The replica's size. `None` if the broker did not respond or the user is not authorized.
    pub bytes: Option<i64>,
    /// The size of the leader's replica.
    pub leader_bytes: Option<i64>,
}

/// Returns the replicas that are missing from the ISR, except those that a reassignment is still adding.
pub fn missing<'a>(
    replicas: &'a [i32],
    in_sync: &'a [i32],
    adding: &'a [i32],
) -> impl Iterator<Item = i32> + 'a {
    let is_missing = |id: &&i32| !in_sync.contains(id) && !adding.contains(id);
    replicas.iter().filter(is_missing).copied()
}

/// Returns up to `limit` out-of-sync replicas from a Metadata response, sorted by partition.
pub async fn lagging(
    cluster: &Cluster,
    metadata: &metadata::Response,
    limit: usize,
) -> Vec<LaggingReplica> {
    let is_unfenced = |id: &&i32| metadata.brokers.iter().any(|entry| entry.node_id == **id);
    let mut replicas = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for entry in &topic.partitions {
            let partition = TopicPartition::new(name, entry.partition_index);
            let missing = entry.replica_nodes.iter().filter(|id| !entry.isr_nodes.contains(id));
            let missing = missing.filter(is_unfenced);
            replicas.extend(missing.map(|id| (partition.clone(), *id, entry.leader_id)));
        }
    }
    replicas.order_by(Ord::cmp);
    replicas.truncate(limit);
    let sizes = sizes(cluster, &replicas).await;
    let size =
        |broker: i32, partition: &TopicPartition| sizes.get(&(broker, partition.clone())).copied();
    let lagging = replicas.into_iter().map(|(partition, broker, leader)| LaggingReplica {
        bytes: size(broker, &partition),
        leader_bytes: size(leader, &partition),
        topic: partition.topic.to_string(),
        partition: partition.partition,
        broker,
    });
    lagging.collect()
}

/// Returns replica sizes by broker and partition. Brokers that fail to respond are omitted.
async fn sizes(
    cluster: &Cluster,
    replicas: &[(TopicPartition, i32, i32)],
) -> BTreeMap<(i32, TopicPartition), i64> {
    let mut wanted: BTreeMap<i32, BTreeSet<&TopicPartition>> = BTreeMap::new();
    for (partition, follower, leader) in replicas {
        for broker in [follower, leader].into_iter().filter(|id| **id >= 0) {
            wanted.entry(*broker).or_default().insert(partition);
        }
    }
    let requests = wanted.into_iter().map(|(id, it)| (id, log_dirs::request(it))).collect();
    let mut sizes = BTreeMap::new();
    for (broker, response) in cluster.send_to_each(requests).await {
        let found = response.and_then(log_dirs::sizes).unwrap_or_default();
        sizes.extend(found.into_iter().map(|(partition, size)| ((broker, partition), size)));
    }
    sizes
}
