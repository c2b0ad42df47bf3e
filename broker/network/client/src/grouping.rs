//! Groups partitions by leader or by topic, for building requests.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use node_common::sort::CollectBTree as _;
use protocol_codec::TopicPartition;

use crate::cluster::{Cluster, ClusterFuture};

/// Groups partitions by leader ID. Offline and unknown partitions are omitted.
pub fn by_leader<'a>(
    cluster: &'a Cluster,
    partitions: &'a [TopicPartition],
) -> ClusterFuture<'a, BTreeMap<i32, Vec<TopicPartition>>> {
    Box::pin(async move {
        let topics: BTreeSet<&str> = partitions.iter().map(|entry| &*entry.topic).collect_btree();
        let metadata = cluster.metadata(Some(&Vec::from_iter(topics))).await?;
        let mut leaders: HashMap<(&str, i32), i32> = HashMap::new();
        for topic in &metadata.topics {
            let led = topic.partitions.iter().filter(|entry| entry.leader_id >= 0);
            let name = topic.name.as_deref().unwrap_or_default();
            leaders.extend(led.map(|entry| ((name, entry.partition_index), entry.leader_id)));
        }
        let mut grouped: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            if let Some(leader) = leaders.get(&(&*partition.topic, partition.partition)) {
                grouped.entry(*leader).or_default().push(partition.clone());
            }
        }
        Ok(grouped)
    })
}

/// Groups partition indexes by topic, as most requests expect them.
pub fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<&'a str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for entry in partitions {
        topics.entry(&entry.topic).or_default().push(entry.partition);
    }
    topics
}
