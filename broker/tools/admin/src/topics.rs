//! Lists and describes topics.

mod changes;
mod internal;
mod rates;
mod summary;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use broker_client::cluster::{Cluster, ClusterError, check};
use broker_client::grouping::by_leader;
use broker_client::log_dirs;
use broker_config::hint::nearest;
use node_common::sort::{CollectBTree as _, OrderBy as _};
use protocol_codec::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use protocol_codec::{ErrorCode, TopicPartition, Uuid};
use serde::Serialize;

pub use self::changes::{CreatedTopic, NewTopic, add_partitions, create, delete, set_partitions};
pub use self::internal::protect_internal;
pub use self::summary::{
    TopicHealth, TopicSummary, TopicUsage, partition_states, summaries, summaries_without, usage,
};
use super::configs::{self, ConfigTarget};
use super::load::TrafficRate;
use super::tier::{REMOTE_STORAGE_ENABLE, is_true, status};
use broker_records::offsets::{self, OffsetSpec};

/// A topic in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TopicListing {
    pub name: String,
    /// Zero for brokers before Kafka 2.8.
    #[serde(skip)]
    pub id: Uuid,
    pub partitions: usize,
    /// The replication factor of partition 0. Other partitions can differ after a reassignment.
    pub replication_factor: usize,
    #[serde(rename = "internal")]
    pub is_internal: bool,
}

/// A topic's configs and partitions.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TopicDescription {
    pub name: String,
    /// `None` for brokers before Kafka 2.8.
    pub id: Option<String>,
    #[serde(rename = "internal")]
    pub is_internal: bool,
    /// The topic's config overrides. `None` if the user is not authorized to see them.
    pub configs: Option<BTreeMap<String, Option<String>>>,
    pub partitions: Vec<PartitionDescription>,
    /// The size of the records in the bucket, which may also have local copies. `None` if the topic is not tiered, a
    /// leader is unavailable or the user is not authorized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_size_bytes: Option<u64>,
}

/// A partition's replicas, offsets, size and traffic.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PartitionDescription {
    pub partition: i32,
    /// `None` if the partition is offline.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    /// Both offsets are `None` if the partition is offline.
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    /// The size on the leader. `None` if the partition is offline or the user is not authorized.
    pub size_bytes: Option<i64>,
    /// The traffic during the last 20 to 40 seconds. `None` if the leader does not respond or is a Kafka broker.
    pub rate: Option<TrafficRate>,
    /// Whether the partition receives at least 1 KiB/s, and three times the average bytes of the topic's other partitions.
    #[serde(rename = "hot")]
    pub is_hot: bool,
}

/// Lists all topics that the user may describe, sorted by name.
///
/// # Errors
/// The Metadata request fails.
pub async fn list(cluster: &Cluster) -> Result<Vec<TopicListing>, ClusterError> {
    let response = cluster.retry(|| cluster.metadata(None)).await?;
    let mut topics: Vec<TopicListing> = response.topics.iter().filter_map(listing).collect();
    topics.order_by(|a, b| a.name.cmp(&b.name));
    Ok(topics)
}

fn listing(topic: &MetadataResponseTopic) -> Option<TopicListing> {
    let first = topic.partitions.iter().find(|partition| partition.partition_index == 0);
    Some(TopicListing {
        name: topic.name.as_deref()?.to_owned(),
        id: topic.topic_id,
        partitions: topic.partitions.len(),
        replication_factor: first.map_or(0, |partition| partition.replica_nodes.len()),
        is_internal: topic.is_internal,
    })
}

/// Describes topics in the order given.
///
/// # Errors
/// A topic does not exist or the user is not authorized.
pub async fn describe(
    cluster: &Cluster,
    names: &[&str],
) -> Result<Vec<TopicDescription>, ClusterError> {
    let topics = existing(cluster, names).await?;
    let partitions = partitions_of(&topics);
    let (starts, ends, sizes) = tokio::try_join!(
        offsets::find(cluster, &partitions, OffsetSpec::Start),
        offsets::find(cluster, &partitions, OffsetSpec::End),
        sizes(cluster, &partitions),
    )?;
    let mut described = Vec::new();
    for topic in &topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let partition = |entry: &MetadataResponsePartition| {
            let partition = TopicPartition::new(name, entry.partition_index);
            PartitionDescription {
                partition: entry.partition_index,
                leader: Some(entry.leader_id).filter(|id| *id >= 0),
                replicas: entry.replica_nodes.clone(),
                in_sync: entry.isr_nodes.clone(),
                start_offset: starts.get(&partition).copied(),
                end_offset: ends.get(&partition).copied(),
                size_bytes: sizes.get(&partition).copied(),
                rate: None,
                is_hot: false,
            }
        };
        let mut partitions: Vec<_> = topic.partitions.iter().map(partition).collect();
        partitions.order_by_key(|item| item.partition);
        rates::add_rates(cluster, name, &mut partitions).await;
        described.push(TopicDescription {
            name: name.to_owned(),
            id: Some(topic.topic_id).filter(|id| !id.is_zero()).map(|id| id.to_string()),
            is_internal: topic.is_internal,
            configs: own_configs(cluster, name).await?,
            partitions,
            remote_size_bytes: None,
        });
    }
    add_remote_sizes(cluster, &mut described).await;
    Ok(described)
}

/// Gets the remote sizes of the tiered topics from their leaders.
async fn add_remote_sizes(cluster: &Cluster, topics: &mut [TopicDescription]) {
    let is_tiered = |topic: &&TopicDescription| {
        let value = topic.configs.as_ref().and_then(|configs| configs.get(REMOTE_STORAGE_ENABLE));
        value.and_then(Option::as_deref).is_some_and(is_true)
    };
    let partitions = topics.iter().filter(is_tiered).flat_map(|topic| &topic.partitions);
    let leaders: BTreeSet<i32> =
        partitions.filter_map(|partition| partition.leader).collect_btree();
    // The only error is a missing cluster permission, which most users lack.
    let Ok(Some(status)) = status::describe(cluster, leaders).await else { return };
    for topic in topics {
        let usage = status.topics.get(&topic.name);
        let complete = usage.filter(|usage| usage.partitions == topic.partitions.len() as u64);
        topic.remote_size_bytes = complete.map(|usage| usage.remote_bytes);
    }
}

/// Returns the partitions of these topics.
///
/// # Errors
/// A topic does not exist or the user is not authorized.
pub async fn partitions(
    cluster: &Cluster,
    names: &[&str],
) -> Result<Vec<TopicPartition>, ClusterError> {
    Ok(partitions_of(&existing(cluster, names).await?))
}

async fn partitions_once(
    cluster: &Cluster,
    names: &[&str],
) -> Result<Vec<TopicPartition>, ClusterError> {
    Ok(partitions_of(&metadata(cluster, names).await?))
}

fn partitions_of(topics: &[MetadataResponseTopic]) -> Vec<TopicPartition> {
    let of = |topic: &MetadataResponseTopic| {
        let name = topic.name.as_deref().unwrap_or_default().to_owned();
        let numbers = topic.partitions.iter().map(|item| item.partition_index);
        numbers.map(move |number| TopicPartition::new(&*name, number)).collect::<Vec<_>>()
    };
    let mut partitions: Vec<TopicPartition> = topics.iter().flat_map(of).collect();
    partitions.order_by(Ord::cmp);
    partitions
}

/// Returns the metadata of topics that must exist. The error for an unknown topic suggests a similar name.
async fn existing(
    cluster: &Cluster,
    names: &[&str],
) -> Result<Vec<MetadataResponseTopic>, ClusterError> {
    let error = match cluster.retry(|| metadata(cluster, names)).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => error,
        result => return result,
    };
    Err(with_suggestion(cluster, names, error).await?)
}

/// Adds a spelling suggestion to an unknown-topic error, if a similar topic exists.
///
/// # Errors
/// Listing the topics fails.
pub async fn with_suggestion(
    cluster: &Cluster,
    names: &[&str],
    error: ClusterError,
) -> Result<ClusterError, ClusterError> {
    let all = list(cluster).await?;
    let known = || all.iter().map(|topic| topic.name.as_str());
    let missing = names.iter().find(|name| known().all(|known| known != **name));
    let suggestion = missing.and_then(|name| Some((name, nearest(name, known())?)));
    Ok(match (suggestion, error) {
        (Some((name, near)), ClusterError::Rejected { code, .. }) => {
            let message = Some(format!("topic {name} does not exist; did you mean {near}?"));
            ClusterError::Rejected { code, message }
        }
        (_, error) => error,
    })
}

/// Returns an existing topic whose name is close to `name`.
///
/// # Errors
/// Listing the topics fails.
pub async fn similar(cluster: &Cluster, name: &str) -> Result<Option<String>, ClusterError> {
    let all = list(cluster).await?;
    Ok(nearest(name, all.iter().map(|topic| topic.name.as_str())).map(str::to_owned))
}

async fn metadata(
    cluster: &Cluster,
    names: &[&str],
) -> Result<Vec<MetadataResponseTopic>, ClusterError> {
    let mut topics = cluster.metadata(Some(names)).await?.topics;
    for topic in &topics {
        let name = topic.name.as_deref().unwrap_or_default();
        check(topic.error_code, None)
            .map_err(|error| error.with_context(&format!("topic {name}")))?;
    }
    let position = |topic: &MetadataResponseTopic| {
        names.iter().position(|name| topic.name.as_deref() == Some(name))
    };
    topics.order_by_key(position);
    Ok(topics)
}

/// Returns a topic's config overrides, or `None` if the user is not authorized.
async fn own_configs(
    cluster: &Cluster,
    name: &str,
) -> Result<Option<BTreeMap<String, Option<String>>>, ClusterError> {
    let topic = ConfigTarget::Topic(name.to_owned());
    match configs::describe(cluster, &topic).await {
        Ok(all) => {
            let own = all.into_iter().filter(|item| item.source.is_own(&topic));
            Ok(Some(own.map(|item| (item.name, item.value)).collect_btree()))
        }
        Err(error) if is_forbidden(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the size in bytes of each partition on its leader. Sizes are omitted if the broker does not respond or the
/// user lacks the required cluster permission, as most do.
///
/// # Errors
/// The Metadata request fails.
pub async fn sizes(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<HashMap<TopicPartition, i64>, ClusterError> {
    let leaders = by_leader(cluster, partitions).await?;
    let requests = leaders.iter().map(|(leader, led)| (*leader, log_dirs::request(led))).collect();
    let responses = cluster.send_to_each(requests).await.into_iter();
    Ok(responses.flat_map(|(_, it)| it.and_then(log_dirs::sizes).unwrap_or_default()).collect())
}

fn is_forbidden(error: &ClusterError) -> bool {
    matches!(error.code(), Some(ErrorCode::TopicAuthorizationFailed))
}
