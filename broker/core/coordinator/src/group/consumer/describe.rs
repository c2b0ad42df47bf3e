//! ConsumerGroupDescribe and DescribeGroups for consumer groups.
//!
//! Older tools only know DescribeGroups. Kafka reports no such group to them, while Barnabas lists the members.

use controller::MetadataImage;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::messages::consumer_group_describe::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use protocol_codec::messages::describe_groups;
use protocol_codec::{StrBytes, Uuid};

use super::group::{ConsumerGroup, Member};
use crate::group::GroupConfig;
use crate::group::assignor::Partitions;
use crate::group::classic::group::CONSUMER_PROTOCOL_TYPE;
use crate::group::described::classic_member;
use crate::group::modern::reconciliation;

/// The `member_type` values of the classic protocol and the consumer protocol.
const MEMBER_TYPES: (i8, i8) = (0, 1);

impl ConsumerGroup {
    pub(crate) fn describe(&self, config: &GroupConfig, image: &MetadataImage) -> DescribedGroup {
        let assignor = self.preferred_assignor().unwrap_or(config.consumer.default_assignor());
        let members = self.members.iter();
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: StrBytes::from_static(self.state().name()),
            group_epoch: self.epochs.group,
            assignment_epoch: self.epochs.assignment,
            assignor_name: StrBytes::from_static(assignor.name()),
            members: members.map(|(id, member)| self.describe_member(id, member, image)).collect(),
            ..DescribedGroup::default()
        }
    }

    fn describe_member(
        &self,
        id: &StrBytes,
        member: &Member,
        image: &MetadataImage,
    ) -> DescribedMember {
        let metadata = &member.metadata;
        let (classic, modern) = MEMBER_TYPES;
        DescribedMember {
            member_id: id.clone(),
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            member_epoch: member.assignment.epochs.current,
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            subscribed_topic_names: metadata.topics.iter().cloned().collect(),
            // Older clients do not accept null.
            subscribed_topic_regex: Some(metadata.pattern.clone().unwrap_or_default()),
            // As in Kafka, this includes partitions that are pending revocation.
            assignment: assignment(&self.held_by(member), image),
            target_assignment: assignment(&self.target(id), image),
            member_type: if member.is_classic() { classic } else { modern },
        }
    }

    fn held_by(&self, member: &Member) -> Partitions {
        let mut held = reconciliation::without_epochs(&member.assignment.assigned);
        for (topic_id, partitions) in reconciliation::without_epochs(&member.assignment.revoking) {
            held.entry(topic_id).or_default().extend(partitions);
        }
        held
    }

    /// Describes the group in the DescribeGroups format.
    pub(crate) fn describe_as_classic(
        &self,
        config: &GroupConfig,
        image: &MetadataImage,
    ) -> describe_groups::DescribedGroup {
        let assignor = self.preferred_assignor().unwrap_or(config.consumer.default_assignor());
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let topics = self.topics_of(metadata).into_iter().cloned().collect();
            let held = self.held_by(member);
            let assigned = named(&held, image);
            let assigned =
                assigned.map(|(_, topic, partitions)| TopicPartition { topic, partitions });
            let client = (&metadata.client_id, &metadata.client_host);
            describe_groups::DescribedGroupMember {
                group_instance_id: metadata.instance_id.clone(),
                ..classic_member(id, client, topics, assigned.collect())
            }
        });
        describe_groups::DescribedGroup {
            group_id: self.id.clone(),
            group_state: StrBytes::from_static(self.state().as_classic().name()),
            protocol_type: StrBytes::from_static(CONSUMER_PROTOCOL_TYPE),
            protocol_data: StrBytes::from_static(assignor.name()),
            members: members.collect(),
            ..Default::default()
        }
    }
}

/// Resolves topic names, skipping deleted topics.
fn named<'a>(
    partitions: &'a Partitions,
    image: &'a MetadataImage,
) -> impl Iterator<Item = (Uuid, StrBytes, Vec<i32>)> {
    partitions.iter().filter_map(|(topic_id, partitions)| {
        let topic = image.topics.by_id(topic_id)?;
        Some((*topic_id, StrBytes::from(&*topic.name), partitions.iter().copied().collect()))
    })
}

fn assignment(partitions: &Partitions, image: &MetadataImage) -> Assignment {
    let topics = named(partitions, image).map(|(topic_id, topic_name, partitions)| {
        TopicPartitions { topic_id, topic_name, partitions }
    });
    Assignment { topic_partitions: topics.collect() }
}
