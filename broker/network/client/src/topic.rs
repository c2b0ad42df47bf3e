//! The metadata of one topic, for producers and consumers.

use std::collections::BTreeMap;
use std::time::Duration;

use node_common::sort::CollectBTree as _;
use protocol_codec::messages::metadata::{self, MetadataRequestTopic, MetadataResponseTopic};
use protocol_codec::{ErrorCode, StrBytes, Uuid};
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, ClusterError, SendTo, check};

/// How long to wait for auto-creation. Kafka returns the same error meanwhile as with
/// `auto.create.topics.enable=false`.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

const CREATION_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A topic's name, ID and partition leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: StrBytes,
    /// Zero if the cluster does not report topic IDs (before Kafka 2.8).
    pub id: Uuid,
    /// The leader of each partition, or `None` if the partition is offline.
    pub leaders: BTreeMap<i32, Option<i32>>,
}

impl Topic {
    /// Fetches the metadata of a topic.
    ///
    /// # Errors
    /// The topic does not exist, the user is not authorized, or the request failed.
    pub async fn find(cluster: &Cluster, name: &str) -> Result<Self, ClusterError> {
        let response = cluster.metadata(Some(&[name])).await?;
        Self::read(name, response.topics.first())
    }

    /// Like [`Self::find`], but auto-creates a missing topic if the cluster allows it.
    ///
    /// # Errors
    /// See [`Self::find`].
    pub async fn find_or_create(cluster: &Cluster, name: &str) -> Result<Self, ClusterError> {
        let missing = |found: &Result<Self, ClusterError>| matches!(found, Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition));
        let found = cluster.retry(|| Self::find(cluster, name)).await;
        if !missing(&found) {
            return found;
        }
        let named = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let request = metadata::Request {
            topics: Some(vec![named]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        cluster.send(SendTo::Any, &request).await?;
        let deadline = Instant::now() + CREATION_TIMEOUT;
        loop {
            let found = cluster.retry(|| Self::find(cluster, name)).await;
            if !missing(&found) || Instant::now() > deadline {
                return found;
            }
            sleep(CREATION_POLL_INTERVAL).await;
        }
    }

    /// Converts the entry for the topic `name` in a Metadata response.
    ///
    /// # Errors
    /// The entry is missing or has an error code.
    pub fn read(name: &str, entry: Option<&MetadataResponseTopic>) -> Result<Self, ClusterError> {
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let code = entry.map_or(unknown, |topic| topic.error_code);
        let message = match ErrorCode::from_code(code) {
            Some(ErrorCode::UnknownTopicOrPartition) => Some(format!("there is no topic {name}")),
            Some(ErrorCode::TopicAuthorizationFailed) => {
                Some(format!("not authorized to access topic {name}"))
            }
            Some(ErrorCode::InvalidTopicException) => Some(format!(
                "invalid topic name {name}: use at most 249 letters, digits, dots, _ and -"
            )),
            _ => None,
        };
        check(code, message.as_deref())?;
        let id = entry.map_or(Uuid::ZERO, |topic| topic.topic_id);
        let partitions = entry.into_iter().flat_map(|topic| &topic.partitions);
        let leader = |id: i32| (id >= 0).then_some(id);
        let leaders = partitions
            .map(|partition| (partition.partition_index, leader(partition.leader_id)))
            .collect_btree();
        Ok(Self { name: name.into(), id, leaders })
    }

    /// Returns whether `other` is a recreated topic with the same name but a different ID.
    pub fn is_replaced_by(&self, other: &Self) -> bool {
        self.id != other.id && ![self.id, other.id].contains(&Uuid::ZERO)
    }

    /// Returns the leader of a partition.
    ///
    /// # Errors
    /// `LeaderNotAvailable` if it has no leader, or `InvalidPartitions` if it does not exist.
    pub fn leader(&self, partition: i32) -> Result<i32, ClusterError> {
        let rejected = |code: ErrorCode, message: String| {
            Err(ClusterError::Rejected { code, message: Some(message) })
        };
        match self.leaders.get(&partition) {
            Some(Some(leader)) => Ok(*leader),
            Some(None) => {
                let message = format!("partition {partition} of {} has no leader", self.name);
                rejected(ErrorCode::LeaderNotAvailable, message)
            }
            None => {
                let existing = match self.leaders.last_key_value() {
                    Some((last, _)) if *last > 0 => format!("partitions 0 to {last}"),
                    _ => "partition 0 only".to_owned(),
                };
                let message =
                    format!("{} has no partition {partition}; it has {existing}", self.name);
                // Not `UnknownTopicOrPartition`, because callers may retry that.
                rejected(ErrorCode::InvalidPartitions, message)
            }
        }
    }
}
