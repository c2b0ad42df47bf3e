//! ShareGroupDescribe for share groups, and DescribeGroups for older tools.

use broker_config::groups::Assignor;
use controller::MetadataImage;
use protocol_codec::StrBytes;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::messages::describe_groups;
use protocol_codec::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};

use super::group::{Share, ShareGroup};
use crate::group::assignor::Partitions;
use crate::group::described::classic_member;
use crate::group::modern::group::Protocol as _;
use crate::group::modern::reconciliation;

impl ShareGroup {
    pub(crate) fn describe(&self, image: &MetadataImage) -> DescribedGroup {
        let members = self.members.iter().map(|(id, member)| Member {
            member_id: id.clone(),
            rack_id: member.metadata.rack_id.clone(),
            member_epoch: member.assignment.epochs.current,
            client_id: member.metadata.client_id.clone(),
            client_host: member.metadata.client_host.clone(),
            subscribed_topic_names: member.metadata.topics.iter().cloned().collect(),
            assignment: assignment(
                &reconciliation::without_epochs(&member.assignment.assigned),
                image,
            ),
        });
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: StrBytes::from_static(self.state().name()),
            group_epoch: self.epochs.group,
            assignment_epoch: self.epochs.assignment,
            assignor_name: StrBytes::from_static(Assignor::Simple.name()),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }

    /// Describes the group in the DescribeGroups format. Several members may have the same partition.
    pub(crate) fn describe_as_classic(
        &self,
        image: &MetadataImage,
    ) -> describe_groups::DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let assigned =
                assignment(&reconciliation::without_epochs(&member.assignment.assigned), image);
            let assigned = assigned.topic_partitions.into_iter().map(|topic| TopicPartition {
                topic: topic.topic_name,
                partitions: topic.partitions,
            });
            let topics = metadata.topics.iter().cloned().collect();
            let client = (&metadata.client_id, &metadata.client_host);
            classic_member(id, client, topics, assigned.collect())
        });
        describe_groups::DescribedGroup {
            group_id: self.id.clone(),
            group_state: StrBytes::from_static(self.state().as_classic().name()),
            protocol_type: StrBytes::from_static(Share::NAME),
            protocol_data: StrBytes::from_static(Assignor::Simple.name()),
            members: members.collect(),
            ..Default::default()
        }
    }
}

/// Resolves topic names, skipping deleted topics.
fn assignment(partitions: &Partitions, image: &MetadataImage) -> Assignment {
    let topics = partitions.iter().filter_map(|(topic_id, partitions)| {
        let topic_name = StrBytes::from(&*image.topics.by_id(topic_id)?.name);
        let partitions = partitions.iter().copied().collect();
        Some(TopicPartitions { topic_id: *topic_id, topic_name, partitions })
    });
    Assignment { topic_partitions: topics.collect() }
}
