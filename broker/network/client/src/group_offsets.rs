//! Reads the committed offsets of a group, or the start offsets of a share group. No function retries its request.

use std::collections::BTreeMap;

use protocol_codec::messages::describe_share_group_offsets::{
    self, DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponseTopic,
};
use protocol_codec::messages::offset_fetch::{self, OffsetFetchRequestTopic};
use protocol_codec::{StrBytes, TopicPartition};

use crate::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};

/// The last OffsetFetch version for a single group. Kafka 2.8 has no later one.
const SINGLE_GROUP_VERSION: i16 = 7;

/// The offsets of a group by topic.
pub type Topics = BTreeMap<String, Vec<GroupOffset>>;

/// The position of a group in one partition.
#[derive(Debug, Default)]
pub struct GroupOffset {
    pub partition: i32,
    /// -1 if a share group has not read the partition yet.
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: StrBytes,
    /// The number of records that a share group has not completed, if the broker reports it.
    pub lag: Option<i64>,
    pub error_code: i16,
}

/// Returns the partitions that have an offset or an error code, out of those in `named`, or of all if that is empty.
///
/// With `require_stable`, a pending transactional commit yields an error code. If it is the first commit for its partition,
/// that partition must be named.
///
/// # Errors
/// The OffsetFetch request fails.
pub async fn committed(
    cluster: &Cluster,
    (coordinator, group): (SendTo<'_>, &str),
    named: BTreeMap<&str, Vec<i32>>,
    require_stable: bool,
) -> Result<Topics, ClusterError> {
    let topic = |(name, partition_indexes): (&str, _)| OffsetFetchRequestTopic {
        name: name.into(),
        partition_indexes,
    };
    let topics = (!named.is_empty()).then(|| named.into_iter().map(topic).collect());
    let group_id = group.into();
    let request = offset_fetch::Request { group_id, topics, require_stable, ..Default::default() };
    let response = cluster.send_up_to(SINGLE_GROUP_VERSION, coordinator, &request).await?;
    check(response.error_code, None)?;
    let mut topics = Topics::new();
    for topic in response.topics {
        let entries = topic.partitions.into_iter();
        for entry in entries.filter(|it| it.error_code != 0 || it.committed_offset >= 0) {
            topics.entry(topic.name.to_string()).or_default().push(GroupOffset {
                partition: entry.partition_index,
                offset: entry.committed_offset,
                leader_epoch: entry.committed_leader_epoch,
                metadata: entry.metadata.unwrap_or_default(),
                lag: None,
                error_code: entry.error_code,
            });
        }
    }
    Ok(topics)
}

/// Returns the offset and the metadata of each partition.
///
/// # Errors
/// A partition has an error code.
pub fn by_partition(
    topics: Topics,
) -> Result<BTreeMap<TopicPartition, (i64, StrBytes)>, ClusterError> {
    let mut offsets = BTreeMap::new();
    for (topic, entries) in topics {
        for entry in entries {
            check(entry.error_code, None)?;
            let partition = TopicPartition::new(topic.as_str(), entry.partition);
            offsets.insert(partition, (entry.offset, entry.metadata));
        }
    }
    Ok(offsets)
}

/// Returns the start offsets of a share group for all its topics. The error codes of the partitions are not checked.
///
/// # Errors
/// The DescribeShareGroupOffsets request fails.
pub async fn share_starts(
    cluster: &Cluster,
    (coordinator, group): (SendTo<'_>, &str),
) -> Result<Vec<DescribeShareGroupOffsetsResponseTopic>, ClusterError> {
    let groups =
        vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }];
    let request = describe_share_group_offsets::Request { groups };
    let entry = cluster.send(coordinator, &request).await?.groups.pop().unwrap_or_default();
    check(entry.error_code, entry.error_message.as_deref())?;
    Ok(entry.topics)
}

/// Returns the arguments that address `group` at its coordinator.
pub fn at_coordinator(group: &str) -> (SendTo<'_>, &str) {
    (SendTo::Coordinator(CoordinatorKeyType::Group, group), group)
}
