//! Groups partitions by leader or by topic, for building requests.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use storage::TopicPartition;

use crate::cluster::{Cluster, ClusterError};

/// Groups partitions by leader ID. Offline and unknown partitions are omitted.
pub(super) async fn by_leader(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<i32, Vec<TopicPartition>>, ClusterError> {
    let topics: BTreeSet<&str> = partitions.iter().map(|one| &*one.topic).collect();
    let said = cluster.metadata(Some(&Vec::from_iter(topics))).await?;
    let mut leaders: HashMap<(&str, i32), i32> = HashMap::new();
    for topic in &said.topics {
        let led = topic.partitions.iter().filter(|one| one.leader_id >= 0);
        let name = topic.name.as_deref().unwrap_or_default();
        leaders.extend(led.map(|one| ((name, one.partition_index), one.leader_id)));
    }
    let mut found: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for partition in partitions {
        if let Some(leader) = leaders.get(&(&*partition.topic, partition.partition)) {
            found.entry(*leader).or_default().push(partition.clone());
        }
    }
    Ok(found)
}

/// Groups partition indexes by topic, as most requests expect them.
pub(super) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<&'a str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for one in partitions {
        topics.entry(&one.topic).or_default().push(one.partition);
    }
    topics
}
