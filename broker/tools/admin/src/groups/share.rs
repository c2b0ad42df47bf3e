//! Describes share groups (KIP-932), and reads and alters their start offsets.

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use broker_client::group_offsets::{self, at_coordinator};
use node_common::sort::CollectBTree as _;
use protocol_codec::TopicPartition;
use protocol_codec::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol_codec::messages::{alter_share_group_offsets, share_group_describe};

use super::{GroupDescription, GroupKind, MemberDescription, host, with_group_context};
use broker_client::grouping::by_topic;
use broker_records::offsets::Offsets;

/// A group's position in each partition.
#[derive(Debug, Default)]
pub(super) struct GroupOffsets {
    pub(super) starts: Offsets,
    /// The lag, where the broker reports it. Some records after the start offset may already be acknowledged.
    pub(super) lag: Offsets,
}

pub(super) async fn describe(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let request =
        share_group_describe::Request { group_ids: vec![group.into()], ..Default::default() };
    let response =
        cluster.send(SendTo::Coordinator(CoordinatorKeyType::Group, group), &request).await?;
    let described = response.groups.into_iter().next().unwrap_or_default();
    check(described.error_code, described.error_message.as_deref())
        .map_err(|error| with_group_context(error, group))?;
    let member = |entry: share_group_describe::Member| MemberDescription {
        member: entry.member_id.to_string(),
        instance: None,
        client_id: entry.client_id.to_string(),
        host: host(&entry.client_host),
        assigned: (entry.assignment.topic_partitions.into_iter())
            .map(|item| (item.topic_name.to_string(), item.partitions))
            .collect_btree(),
    };
    Ok(GroupDescription {
        group: group.to_owned(),
        kind: Some(GroupKind::Share),
        state: described.group_state.to_string(),
        assignor: described.assignor_name.to_string(),
        members: described.members.into_iter().map(member).collect(),
    })
}

pub(super) async fn fetch_offsets(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupOffsets, ClusterError> {
    let attempt = || async {
        let topics = group_offsets::share_starts(cluster, at_coordinator(group)).await;
        let mut offsets = GroupOffsets::default();
        for topic in topics.map_err(|e| with_group_context(e, group))? {
            for item in topic.partitions {
                check(item.error_code, item.error_message.as_deref())
                    .map_err(|e| with_group_context(e, group))?;
                let partition = TopicPartition::new(&*topic.topic_name, item.partition_index);
                if item.lag >= 0 {
                    offsets.lag.insert(partition.clone(), item.lag);
                }
                if item.start_offset >= 0 {
                    offsets.starts.insert(partition, item.start_offset);
                }
            }
        }
        Ok(offsets)
    };
    cluster.retry(attempt).await
}

/// Sets the start offsets of a share group.
pub(super) async fn alter_offsets(
    cluster: &Cluster,
    group: &str,
    offsets: &Offsets,
) -> Result<(), ClusterError> {
    let topic = |(name, partitions): (&str, Vec<i32>)| AlterShareGroupOffsetsRequestTopic {
        topic_name: name.into(),
        partitions: (partitions.into_iter())
            .filter_map(|partition_index| {
                let start_offset = *offsets.get(&TopicPartition::new(name, partition_index))?;
                Some(AlterShareGroupOffsetsRequestPartition { partition_index, start_offset })
            })
            .collect(),
    };
    let request = alter_share_group_offsets::Request {
        group_id: group.into(),
        topics: by_topic(offsets.keys()).into_iter().map(topic).collect(),
    };
    let attempt = || async {
        let response =
            cluster.send(SendTo::Coordinator(CoordinatorKeyType::Group, group), &request).await?;
        check(response.error_code, response.error_message.as_deref())
            .map_err(|e| with_group_context(e, group))?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|item| {
            check(item.error_code, item.error_message.as_deref())
                .map_err(|e| with_group_context(e, group))
        })
    };
    cluster.retry(attempt).await
}
