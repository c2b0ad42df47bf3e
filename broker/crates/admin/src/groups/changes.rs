//! Commits offsets for inactive groups and deletes groups.

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use protocol_codec::StrBytes;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::{delete_groups, offset_commit};

use super::{GroupDescription, GroupKind, share, with_group_context};
use crate::grouping::by_topic;
use crate::offsets::Offsets;

/// Sets the offsets from which an inactive group resumes.
///
/// # Errors
/// The group has active members, or the coordinator rejects the commit.
pub async fn commit(
    cluster: &Cluster,
    group: &GroupDescription,
    offsets: &Offsets,
) -> Result<(), ClusterError> {
    let (kind, group) = (group.kind, &*group.group);
    if kind == Some(GroupKind::Share) {
        return share::alter_offsets(cluster, group, offsets).await;
    }
    /// The last version that identifies topics by name.
    const BY_NAME: i16 = 9;
    /// The generation that marks a commit from outside the group.
    const NO_GENERATION: i32 = -1;
    let topic = |(name, partitions): (&str, Vec<i32>)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: (partitions.into_iter())
            .filter_map(|partition_index| {
                let partition = protocol_codec::TopicPartition::new(name, partition_index);
                Some(OffsetCommitRequestPartition {
                    partition_index,
                    committed_offset: *offsets.get(&partition)?,
                    committed_metadata: Some(StrBytes::new()),
                    ..Default::default()
                })
            })
            .collect(),
        ..Default::default()
    };
    let request = offset_commit::Request {
        group_id: group.into(),
        generation_id_or_member_epoch: NO_GENERATION,
        topics: by_topic(offsets.keys()).into_iter().map(topic).collect(),
        ..Default::default()
    };
    let attempt = || async {
        let coordinator = SendTo::Coordinator(CoordinatorKeyType::Group, group);
        let response = cluster.send_up_to(BY_NAME, coordinator, &request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|result| {
            check(result.error_code, None).map_err(|e| with_group_context(e, group))
        })
    };
    cluster.retry(attempt).await
}

/// Deletes an inactive group and its offsets.
///
/// # Errors
/// The group has members or does not exist, or the request fails.
pub async fn delete(cluster: &Cluster, group: &str) -> Result<(), ClusterError> {
    let request = delete_groups::Request { groups_names: vec![group.into()] };
    let coordinator = SendTo::Coordinator(CoordinatorKeyType::Group, group);
    let response = cluster.send(coordinator, &request).await?;
    response.results.iter().try_for_each(|result| {
        check(result.error_code, result.error_message.as_deref())
            .map_err(|error| with_group_context(error, group))
    })
}
