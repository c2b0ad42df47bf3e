//! Resolves timestamps to offsets with ListOffsets.

use std::collections::BTreeMap;

use protocol_codec::TopicPartition;
use protocol_codec::codes::replica::CONSUMER;
use protocol_codec::messages::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};

use super::cluster::{Cluster, ClusterError, check};

/// The partitions and timestamps to look up, grouped by leader ID.
pub type OffsetQueries = BTreeMap<i32, Vec<(TopicPartition, i64)>>;

/// Returns the offset for each timestamp, or -1 if all records are older.
///
/// # Errors
/// The first broker or partition error.
pub async fn list(
    cluster: &Cluster,
    queries: &OffsetQueries,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, ClusterError> {
    let requests = queries.iter().map(|(leader, led)| (*leader, request(led, isolation))).collect();
    let mut offsets = BTreeMap::new();
    for (_, response) in cluster.send_to_each(requests).await {
        for topic in response?.topics {
            for entry in topic.partitions {
                let partition = TopicPartition::new(&*topic.name, entry.partition_index);
                check(entry.error_code, None).map_err(|error| error.with_context(&partition))?;
                offsets.insert(partition, entry.offset);
            }
        }
    }
    Ok(offsets)
}

/// Builds the request for one leader.
pub fn request(led: &[(TopicPartition, i64)], isolation: Isolation) -> list_offsets::Request {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (partition, timestamp) in led {
        let partition_index = partition.partition;
        let timestamp = *timestamp;
        let entry = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
        topics.entry(&partition.topic).or_default().push(entry);
    }
    let topic = |(name, partitions): (&str, _)| ListOffsetsTopic { name: name.into(), partitions };
    list_offsets::Request {
        replica_id: CONSUMER,
        isolation_level: isolation.level(),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// The consumer's `isolation.level`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Returns only committed records, up to the last stable offset.
    #[default]
    ReadCommitted,
    ReadUncommitted,
}

impl Isolation {
    /// Returns the value of `isolation_level` in requests.
    pub fn level(self) -> i8 {
        match self {
            Self::ReadUncommitted => 0,
            Self::ReadCommitted => 1,
        }
    }
}
