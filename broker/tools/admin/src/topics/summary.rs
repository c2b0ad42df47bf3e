//! The health, size and record count of topics, for the topic lists of the CLI and the web console.
//!
//! These lists matter most in an outage, so no function here waits long for a failed broker or retries a request to it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::list_offsets::{self, Isolation};
use broker_client::log_dirs;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use node_common::task::TaskSet;
use protocol_codec::TopicPartition;
use protocol_codec::codes::offset_spec::{EARLIEST, LATEST};
use protocol_codec::messages::metadata::{self, MetadataResponsePartition, MetadataResponseTopic};
use serde::Serialize;
use tokio::time::timeout;

use super::{PartitionDescription, TopicListing, existing, listing, rates};
use crate::{configs, placement, replicas};

/// How long [`usage`] waits for each broker.
const BROKER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long [`summaries`] waits for the reassignments, for which Kafka needs an active controller.
const REASSIGNMENTS_TIMEOUT: Duration = Duration::from_millis(300);

/// The state of a topic's worst partition. Worse states compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TopicHealth {
    Healthy,
    /// A replica is not in the ISR. Replicas that a reassignment is still adding do not count.
    UnderReplicated,
    /// An under-replicated partition has fewer in-sync replicas than `min.insync.replicas`, so `acks=all` writes fail.
    UnderMinIsr,
    /// A partition has no leader.
    Offline,
}

/// A topic with its health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TopicSummary {
    #[serde(flatten)]
    pub topic: TopicListing,
    pub health: TopicHealth,
    /// The number of partitions in the state `health`, or 0 if the topic is healthy.
    pub affected_partitions: usize,
}

/// The amount of data in a topic, and its cleanup policy. A field is `None` if the user is not authorized to see it or
/// no leader responded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TopicUsage {
    /// The size of the leaders' replicas, so without replication.
    pub size_bytes: Option<i64>,
    /// The number of offsets between the start and the end of each partition. Compacted records and transaction markers
    /// make this larger than the number of readable records.
    pub records: Option<i64>,
    pub cleanup_policy: Option<String>,
    /// A partition is offline or its leader did not respond, so the size and the record count are lower bounds.
    #[serde(rename = "partial")]
    pub is_partial: bool,
}

/// Returns the health of the named topics, or of all topics that the user may describe, sorted by name. Unknown topics
/// are omitted. A healthy cluster needs only one Metadata request.
///
/// # Errors
/// A Metadata or DescribeConfigs request fails.
pub async fn summaries(
    cluster: &Cluster,
    names: Option<&[&str]>,
) -> Result<Vec<TopicSummary>, ClusterError> {
    summaries_without(cluster, names, &BTreeSet::new()).await
}

/// Like [`summaries`], but treats the `unreachable` brokers as fenced. Without a quorum, the controller cannot fence a
/// failed broker, so the metadata still lists it as a leader and in the ISR.
///
/// # Errors
/// A Metadata or DescribeConfigs request fails.
pub async fn summaries_without(
    cluster: &Cluster,
    names: Option<&[&str]>,
    unreachable: &BTreeSet<i32>,
) -> Result<Vec<TopicSummary>, ClusterError> {
    let mut response = cluster.retry(|| cluster.metadata(names)).await?;
    response.brokers.retain(|broker| !unreachable.contains(&broker.node_id));
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.isr_nodes.retain(|id| !unreachable.contains(id));
    }
    let lacks_replica =
        |entry: &MetadataResponsePartition| entry.isr_nodes.len() < entry.replica_nodes.len();
    let degraded =
        response.topics.iter().filter(|topic| topic.partitions.iter().any(lacks_replica));
    let degraded: Vec<&str> = degraded.filter_map(|topic| topic.name.as_deref()).collect();
    let min_isr = configs::describe_for_topics(cluster, &degraded, "min.insync.replicas").await?;
    let mut reassignments = BTreeMap::new();
    if !degraded.is_empty() {
        // Without this list, for example without the permission, a replica that is being added counts as missing.
        let listed = timeout(REASSIGNMENTS_TIMEOUT, placement::list_reassignments(cluster)).await;
        reassignments = listed.ok().and_then(Result::ok).unwrap_or_default();
    }
    let unfenced = unfenced_brokers(&response);
    let summary = |entry: &MetadataResponseTopic| {
        let topic = listing(entry).filter(|topic| topic.partitions > 0)?;
        let min_isr = min_isr.get(&topic.name).and_then(|config| config.value.as_ref());
        let min_isr = min_isr.and_then(|value| value.parse().ok()).unwrap_or(1);
        let states = entry.partitions.iter().map(|partition| {
            let key = || TopicPartition::new(&*topic.name, partition.partition_index);
            let reassignment =
                lacks_replica(partition).then(|| reassignments.get(&key())).flatten();
            let adding = reassignment.map(|entry| entry.adding.as_slice()).unwrap_or_default();
            partition_health(partition, &unfenced, adding, min_isr)
        });
        let states: Vec<TopicHealth> = states.collect();
        let health = states.iter().copied().max()?;
        let is_affected =
            |state: &&TopicHealth| **state == health && health != TopicHealth::Healthy;
        let affected_partitions = states.iter().filter(is_affected).count();
        Some(TopicSummary { topic, health, affected_partitions })
    };
    let mut topics: Vec<TopicSummary> = response.topics.iter().filter_map(summary).collect();
    topics.order_by(|a, b| a.topic.name.cmp(&b.topic.name));
    Ok(topics)
}

fn unfenced_brokers(response: &metadata::Response) -> BTreeSet<i32> {
    response.brokers.iter().map(|broker| broker.node_id).collect_btree()
}

fn partition_health(
    partition: &MetadataResponsePartition,
    unfenced: &BTreeSet<i32>,
    adding: &[i32],
    min_isr: usize,
) -> TopicHealth {
    if !unfenced.contains(&partition.leader_id) {
        TopicHealth::Offline
    } else if replicas::missing(&partition.replica_nodes, &partition.isr_nodes, adding).count() == 0
    {
        TopicHealth::Healthy
    } else if partition.isr_nodes.len() < min_isr {
        TopicHealth::UnderMinIsr
    } else {
        TopicHealth::UnderReplicated
    }
}

/// Returns the size, record count and cleanup policy of topics, by name. Unknown topics are omitted. A leader that fails
/// or does not respond within three seconds makes its topics partial.
///
/// # Errors
/// A Metadata or DescribeConfigs request fails.
pub async fn usage(
    cluster: &Cluster,
    names: &[&str],
) -> Result<HashMap<String, TopicUsage>, ClusterError> {
    let response = cluster.retry(|| cluster.metadata(Some(names))).await?;
    let (partitions, policies) = tokio::join!(
        describe_partitions(cluster, &response.topics),
        configs::describe_for_topics(cluster, names, "cleanup.policy"),
    );
    let mut usage: HashMap<String, TopicUsage> = HashMap::new();
    for (partition, entry) in partitions {
        let range = entry.start_offset.zip(entry.end_offset);
        let records = range.map(|(start, end)| end.saturating_sub(start).max(0));
        let topic = usage.entry(partition.topic.to_string()).or_default();
        topic.size_bytes = add(topic.size_bytes, entry.size_bytes);
        topic.records = add(topic.records, records);
        topic.is_partial |= records.is_none();
    }
    let mut policies = policies?;
    for (name, topic) in &mut usage {
        topic.cleanup_policy = policies.remove(name).and_then(|config| config.value);
    }
    Ok(usage)
}

/// Adds the known values. Returns `None` if neither is known.
fn add(a: Option<i64>, b: Option<i64>) -> Option<i64> {
    a.into_iter().chain(b).reduce(i64::saturating_add)
}

/// Returns the partitions of a topic, sorted by index. Unlike in [`describe`](super::describe), a leader that fails or
/// does not respond within three seconds is not an error: its partitions have no offsets and no size.
///
/// # Errors
/// The topic does not exist or the user is not authorized.
pub async fn partition_states(
    cluster: &Cluster,
    name: &str,
) -> Result<Vec<PartitionDescription>, ClusterError> {
    let topics = existing(cluster, &[name]).await?;
    let mut partitions: Vec<_> =
        describe_partitions(cluster, &topics).await.into_values().collect();
    rates::add_rates(cluster, name, &mut partitions).await;
    Ok(partitions)
}

async fn describe_partitions(
    cluster: &Cluster,
    topics: &[MetadataResponseTopic],
) -> BTreeMap<TopicPartition, PartitionDescription> {
    let mut described = BTreeMap::new();
    let mut leaders: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for topic in topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for entry in &topic.partitions {
            let partition = TopicPartition::new(name, entry.partition_index);
            let leader = Some(entry.leader_id).filter(|id| *id >= 0);
            if let Some(leader) = leader {
                leaders.entry(leader).or_default().push(partition.clone());
            }
            let description = PartitionDescription {
                partition: entry.partition_index,
                leader,
                replicas: entry.replica_nodes.clone(),
                in_sync: entry.isr_nodes.clone(),
                start_offset: None,
                end_offset: None,
                size_bytes: None,
                rate: None,
                is_hot: false,
            };
            described.insert(partition, description);
        }
    }
    let mut tasks = TaskSet::default();
    for (leader, led) in leaders {
        let cluster = cluster.clone();
        tasks.spawn(async move {
            let requests = async {
                tokio::join!(
                    leader_sizes(&cluster, leader, &led),
                    leader_offsets(&cluster, leader, &led, EARLIEST),
                    leader_offsets(&cluster, leader, &led, LATEST),
                )
            };
            let responses = timeout(BROKER_TIMEOUT, requests).await.unwrap_or_default();
            (led, responses)
        });
    }
    for (led, (sizes, starts, ends)) in tasks.join_all().await {
        for partition in &led {
            let Some(entry) = described.get_mut(partition) else { continue };
            entry.size_bytes = sizes.get(partition).copied();
            entry.start_offset = starts.get(partition).copied();
            entry.end_offset = ends.get(partition).copied();
        }
    }
    described
}

/// Returns the sizes of partitions on one broker. The result is empty if the request fails or is not authorized.
async fn leader_sizes(
    cluster: &Cluster,
    leader: i32,
    partitions: &[TopicPartition],
) -> HashMap<TopicPartition, i64> {
    let response = cluster.send(SendTo::Broker(leader), &log_dirs::request(partitions)).await;
    response.and_then(log_dirs::sizes).unwrap_or_default().into_iter().collect()
}

/// Returns the offsets at `timestamp` of the partitions for which the leader reports no error.
async fn leader_offsets(
    cluster: &Cluster,
    leader: i32,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> HashMap<TopicPartition, i64> {
    let queries: Vec<_> = partitions.iter().map(|entry| (entry.clone(), timestamp)).collect();
    let request = list_offsets::request(&queries, Isolation::ReadUncommitted);
    let response = cluster.send(SendTo::Broker(leader), &request).await;
    let mut offsets = HashMap::new();
    for topic in response.into_iter().flat_map(|response| response.topics) {
        for entry in topic.partitions.iter().filter(|entry| entry.error_code == 0) {
            offsets.insert(TopicPartition::new(&*topic.name, entry.partition_index), entry.offset);
        }
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_partitions() {
        let health = |leader_id, isr: &[i32], adding: &[i32], min_isr| {
            let partition = MetadataResponsePartition {
                leader_id,
                replica_nodes: vec![1, 2, 3],
                isr_nodes: isr.to_vec(),
                ..Default::default()
            };
            partition_health(&partition, &BTreeSet::from([1, 2]), adding, min_isr)
        };
        assert_eq!(health(1, &[1, 2, 3], &[], 2), TopicHealth::Healthy);
        assert_eq!(health(1, &[1, 2], &[3], 2), TopicHealth::Healthy);
        assert_eq!(health(1, &[1, 2], &[], 2), TopicHealth::UnderReplicated);
        assert_eq!(health(1, &[1], &[], 2), TopicHealth::UnderMinIsr);
        assert_eq!(health(-1, &[], &[], 2), TopicHealth::Offline);
        assert_eq!(health(3, &[3], &[], 1), TopicHealth::Offline);
    }
}
