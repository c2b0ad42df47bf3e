//! Describes share groups (KIP-932), and reads and alters their start offsets.

use protocol_codec::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol_codec::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use protocol_codec::messages::{
    alter_share_group_offsets, describe_share_group_offsets, share_group_describe,
};
use storage::TopicPartition;

use super::{GroupDescription, GroupKind, Member, about, host};
use crate::admin::asking::by_topic;
use crate::admin::offsets::Offsets;
use crate::cluster::{Cluster, ClusterError, Coordinated, To, check};

/// A group's position in each partition.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) starts: Offsets,
    /// The lag, where the broker reports it. Some records after the start offset may already be acknowledged.
    pub(super) left: Offsets,
}

pub(super) async fn describe(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let request =
        share_group_describe::Request { group_ids: vec![group.into()], ..Default::default() };
    let answer = cluster.ask(To::Coordinator(Coordinated::Group, group), &request).await?;
    let said = answer.groups.into_iter().next().unwrap_or_default();
    check(said.error_code, said.error_message.as_deref()).map_err(|error| about(error, group))?;
    let member = |said: share_group_describe::Member| Member {
        member: said.member_id.to_string(),
        instance: None,
        client_id: said.client_id.to_string(),
        host: host(&said.client_host),
        assigned: (said.assignment.topic_partitions.into_iter())
            .map(|one| (one.topic_name.to_string(), one.partitions))
            .collect(),
    };
    Ok(GroupDescription {
        group: group.to_owned(),
        kind: Some(GroupKind::Share),
        state: said.group_state.to_string(),
        assignor: said.assignor_name.to_string(),
        members: said.members.into_iter().map(member).collect(),
    })
}

pub(super) async fn progress(cluster: &Cluster, group: &str) -> Result<Progress, ClusterError> {
    let asked = DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None };
    let request = describe_share_group_offsets::Request { groups: vec![asked] };
    let ask = || async {
        let answer = cluster.ask(To::Coordinator(Coordinated::Group, group), &request).await?;
        let said = answer.groups.into_iter().next().unwrap_or_default();
        check(said.error_code, said.error_message.as_deref()).map_err(|e| about(e, group))?;
        let mut progress = Progress::default();
        for topic in said.topics {
            for one in topic.partitions {
                check(one.error_code, one.error_message.as_deref()).map_err(|e| about(e, group))?;
                let partition = TopicPartition::new(&*topic.topic_name, one.partition_index);
                if one.lag >= 0 {
                    progress.left.insert(partition.clone(), one.lag);
                }
                if one.start_offset >= 0 {
                    progress.starts.insert(partition, one.start_offset);
                }
            }
        }
        Ok(progress)
    };
    cluster.persist(ask).await
}

/// Sets the start offsets of a share group.
pub(super) async fn begin(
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
    let ask = || async {
        let answer = cluster.ask(To::Coordinator(Coordinated::Group, group), &request).await?;
        check(answer.error_code, answer.error_message.as_deref()).map_err(|e| about(e, group))?;
        let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|one| {
            check(one.error_code, one.error_message.as_deref()).map_err(|e| about(e, group))
        })
    };
    cluster.persist(ask).await
}
