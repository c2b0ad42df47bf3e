//! Commits offsets for inactive groups and deletes groups.

use protocol_codec::StrBytes;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::{delete_groups, offset_commit};

use super::{GroupDescription, GroupKind, about, share};
use crate::admin::asking::by_topic;
use crate::admin::offsets::Offsets;
use crate::cluster::{Cluster, ClusterError, Coordinated, To, check};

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
        return share::begin(cluster, group, offsets).await;
    }
    /// The last version that identifies topics by name.
    const BY_NAME: i16 = 9;
    /// The generation that marks a commit from outside the group.
    const NOBODY: i32 = -1;
    let topic = |(name, partitions): (&str, Vec<i32>)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: (partitions.into_iter())
            .filter_map(|partition_index| {
                let partition = storage::TopicPartition::new(name, partition_index);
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
        generation_id_or_member_epoch: NOBODY,
        topics: by_topic(offsets.keys()).into_iter().map(topic).collect(),
        ..Default::default()
    };
    let ask = || async {
        let coordinator = To::Coordinator(Coordinated::Group, group);
        let answer = cluster.ask_up_to(BY_NAME, coordinator, &request).await?;
        let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|one| check(one.error_code, None).map_err(|e| about(e, group)))
    };
    cluster.persist(ask).await
}

/// Deletes an inactive group and its offsets.
///
/// # Errors
/// The group has members or does not exist, or the request fails.
pub async fn delete(cluster: &Cluster, group: &str) -> Result<(), ClusterError> {
    let request = delete_groups::Request { groups_names: vec![group.into()] };
    let coordinator = To::Coordinator(Coordinated::Group, group);
    let answer = cluster.ask(coordinator, &request).await?;
    answer.results.iter().try_for_each(|one| {
        check(one.error_code, one.error_message.as_deref()).map_err(|error| about(error, group))
    })
}
