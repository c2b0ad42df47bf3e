//! Commits offsets for inactive groups and deletes groups and their offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use broker_client::json_api::call;
use broker_client::json_api::mirror::groups::GroupStatus;
use broker_client::json_api::mirror::{MirrorRequest, MirrorStatus};
use protocol_codec::messages::delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic;
use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_codec::messages::offset_delete::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol_codec::messages::{
    delete_groups, delete_share_group_offsets, offset_commit, offset_delete,
};
use protocol_codec::{ErrorCode, StrBytes, TopicPartition};
use tokio::time::timeout;

use super::{GroupDescription, GroupKind, committed, share, with_group_context};
use crate::configs::{self, ConfigTarget, ConfigValueSource};
use broker_client::grouping::by_topic;
use broker_records::offsets::Offsets;

/// Limits the wait for the source of a mirror, which may be gone after a cutover.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(3);

/// Marks a group that does not exist yet as a share group if a `share.*` config is set for it, or if a mirror's source has a
/// share group of that name. [`commit`] would otherwise create a classic group, which no share consumer can join. Configs
/// and mirrors that the user may not describe are ignored.
pub async fn infer_kind(cluster: &Cluster, group: &mut GroupDescription) {
    if group.kind.is_some() {
        return;
    }
    let target = ConfigTarget::Group(group.group.clone());
    let configs = configs::describe(cluster, &target).await.unwrap_or_default();
    if configs
        .iter()
        .any(|it| it.source == ConfigValueSource::Group && it.name.starts_with("share."))
        || is_mirrored_share_group(cluster, &group.group).await
    {
        group.kind = Some(GroupKind::Share);
    }
}

/// Also reads the source of each mirror that has not synced the group yet, for example because it is paused.
async fn is_mirrored_share_group(cluster: &Cluster, group: &str) -> bool {
    let request = MirrorRequest::Describe { mirror: None };
    let mirrors: Vec<MirrorStatus> = call(cluster, SendTo::Any, &request).await.unwrap_or_default();
    for MirrorStatus { mirror, sync, .. } in mirrors {
        let listed = sync.map(|it| it.offsets.listed).unwrap_or_default();
        let mut status = listed.into_iter().find(|it| it.group == group);
        if status.is_none() {
            let request = MirrorRequest::CompareGroup { mirror, group: group.to_owned() };
            // An abandoned request would delay the later ones on its connection.
            let cluster = cluster.with_new_connections();
            let compared = call::<Option<GroupStatus>, _>(&cluster, SendTo::Any, &request);
            status = timeout(SOURCE_TIMEOUT, compared).await.ok().and_then(Result::ok).flatten();
        }
        if status.is_some_and(|it| it.is_share_group) {
            return true;
        }
    }
    false
}

/// Sets the offsets from which an inactive group resumes.
///
/// # Errors
/// The group has active members, or the coordinator rejects the commit.
pub async fn commit(
    cluster: &Cluster,
    group: &GroupDescription,
    offsets: &Offsets,
) -> Result<(), ClusterError> {
    let commits = offsets.iter().map(|(id, offset)| (id.clone(), (*offset, StrBytes::new())));
    commit_with_metadata(cluster, group, &commits.collect()).await
}

/// Like [`commit`], with the metadata of each offset. A share group has none.
pub(crate) async fn commit_with_metadata(
    cluster: &Cluster,
    group: &GroupDescription,
    offsets: &BTreeMap<TopicPartition, (i64, StrBytes)>,
) -> Result<(), ClusterError> {
    let kind = group.kind;
    let group = &*group.group;
    if kind == Some(GroupKind::Share) {
        let starts = offsets.iter().map(|(id, (offset, _))| (id.clone(), *offset));
        return share::alter_offsets(cluster, group, &starts.collect()).await;
    }
    /// The last version that identifies topics by name.
    const BY_NAME: i16 = 9;
    /// The generation that marks a commit from outside the group.
    const NO_GENERATION: i32 = -1;
    let topic = |(name, partitions): (&str, Vec<i32>)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: (partitions.into_iter())
            .filter_map(|partition_index| {
                let (offset, metadata) =
                    offsets.get(&TopicPartition::new(name, partition_index))?;
                Some(OffsetCommitRequestPartition {
                    partition_index,
                    committed_offset: *offset,
                    committed_metadata: Some(metadata.clone()),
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

/// Deletes a group's offsets for one topic.
///
/// # Errors
/// The group has no offsets for the topic, is subscribed to it or is an active share group, or the request fails.
pub async fn delete_offsets(
    cluster: &Cluster,
    group: &GroupDescription,
    topic: &str,
) -> Result<(), ClusterError> {
    let offsets = committed(cluster, group).await?;
    let kind = group.kind;
    let group = &*group.group;
    let partitions: Vec<_> = offsets.into_keys().filter(|entry| *entry.topic == *topic).collect();
    if partitions.is_empty() {
        let message = Some(format!("group {group} has no offsets for topic {topic}"));
        return Err(ClusterError::Rejected { code: ErrorCode::UnknownTopicOrPartition, message });
    }
    let mut codes = Vec::new();
    if kind == Some(GroupKind::Share) {
        let coordinator = SendTo::Coordinator(CoordinatorKeyType::Group, group);
        let topics = vec![DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into() }];
        let request = delete_share_group_offsets::Request { group_id: group.into(), topics };
        let response = cluster.send(coordinator, &request).await?;
        codes.push(response.error_code);
        codes.extend(response.responses.iter().map(|result| result.error_code));
    } else {
        codes.extend(delete_partition_offsets(cluster, group, &partitions).await?.into_values());
    }
    codes.into_iter().try_for_each(|code| {
        let message = (code == ErrorCode::GroupSubscribedToTopic.code())
            .then(|| format!("members are subscribed to topic {topic}; stop them first"));
        check(code, message.as_deref()).map_err(|error| with_group_context(error, group))
    })
}

/// Deletes committed offsets of a consumer, classic or streams group, and returns the error code of each partition.
///
/// # Errors
/// The OffsetDelete request fails as a whole, for example because the group does not exist.
pub async fn delete_partition_offsets(
    cluster: &Cluster,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, i16>, ClusterError> {
    let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
    let topic = |(name, numbers): (&str, Vec<i32>)| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: numbers.into_iter().map(partition).collect(),
    };
    let topics = by_topic(partitions).into_iter().map(topic).collect();
    let request = offset_delete::Request { group_id: group.into(), topics };
    let attempt = || async {
        let coordinator = SendTo::Coordinator(CoordinatorKeyType::Group, group);
        let response = cluster.send(coordinator, &request).await?;
        check(response.error_code, None).map_err(|error| with_group_context(error, group))?;
        Ok(response.topics)
    };
    let mut codes = BTreeMap::new();
    for topic in cluster.retry(attempt).await? {
        for entry in &topic.partitions {
            let partition = TopicPartition::new(&*topic.name, entry.partition_index);
            codes.insert(partition, entry.error_code);
        }
    }
    Ok(codes)
}
