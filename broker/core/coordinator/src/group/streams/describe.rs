//! StreamsGroupDescribe for streams groups, and DescribeGroups for older tools.

use std::collections::BTreeMap;

use controller::MetadataImage;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::streams_group_topology as record_of;
use protocol_codec::data::consumer_protocol_assignment::TopicPartition;
use protocol_codec::messages::describe_groups;
use protocol_codec::messages::streams_group_describe::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology,
    TaskIds, TopicInfo, Topology as DescribedTopology,
};

use super::group::{Member, StreamsGroup};
use super::topology::Topology;
use crate::group::described::classic_member;
use crate::group::modern::reconciliation;
use crate::group::task_assignor::{TaskRole, Tasks};

/// The only streams assignor.
const ASSIGNOR: &str = "sticky";

/// The protocol type that ListGroups reports.
pub(crate) const PROTOCOL_TYPE: &str = "streams";

impl StreamsGroup {
    pub(crate) fn describe(&self) -> DescribedGroup {
        let members = self.members.iter();
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: StrBytes::from_static(self.state().name()),
            group_epoch: self.epochs.group,
            assignment_epoch: self.epochs.assignment,
            topology: self
                .specific
                .topology
                .as_ref()
                .map(|topology| self.describe_topology(topology)),
            members: members.map(|(id, member)| self.describe_member(id, member)).collect(),
            assignor_name: Some(StrBytes::from_static(ASSIGNOR)),
            ..DescribedGroup::default()
        }
    }

    /// Describes the topology, with the partition counts of internal topics if they are known.
    fn describe_topology(&self, topology: &Topology) -> DescribedTopology {
        let configured = self.live.specific.configured.as_ref().and_then(|item| item.as_ref().ok());
        let topic = |topic: &record_of::TopicInfo| {
            let count = configured.and_then(|configured| configured.counts.get(&topic.name));
            let configs = topic.topic_configs.iter();
            TopicInfo {
                name: topic.name.clone(),
                partitions: count.copied().unwrap_or(topic.partitions),
                replication_factor: topic.replication_factor,
                topic_configs: configs
                    .map(|item| KeyValue { key: item.key.clone(), value: item.value.clone() })
                    .collect(),
            }
        };
        let parts = topology.subtopologies.iter().map(|part| Subtopology {
            subtopology_id: part.subtopology_id.clone(),
            source_topics: part.source_topics.clone(),
            repartition_sink_topics: part.repartition_sink_topics.clone(),
            state_changelog_topics: part.state_changelog_topics.iter().map(topic).collect(),
            repartition_source_topics: part.repartition_source_topics.iter().map(topic).collect(),
        });
        DescribedTopology { epoch: topology.epoch, subtopologies: Some(parts.collect()) }
    }

    fn describe_member(&self, id: &StrBytes, member: &Member) -> DescribedMember {
        let metadata = &member.metadata;
        let endpoint = metadata.endpoint.clone();
        let tags = metadata.tags.iter();
        DescribedMember {
            member_id: id.clone(),
            member_epoch: member.assignment.epochs.current,
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id.clone(),
            user_endpoint: endpoint.map(|(host, port)| Endpoint { host, port }),
            client_tags: tags
                .map(|(key, value)| KeyValue { key: key.clone(), value: value.clone() })
                .collect(),
            assignment: assignment(&reconciliation::without_epochs(&member.assignment.assigned)),
            target_assignment: assignment(&self.target(id)),
            ..DescribedMember::default()
        }
    }

    /// Describes the group in the DescribeGroups format, with the input partitions of each member's active tasks.
    pub(crate) fn describe_as_classic(
        &self,
        image: &MetadataImage,
    ) -> describe_groups::DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let read = self.read_by(member, image);
            let topics = read.iter().map(|item| item.topic.clone()).collect();
            let client = (&metadata.client_id, &metadata.client_host);
            describe_groups::DescribedGroupMember {
                group_instance_id: metadata.instance_id.clone(),
                ..classic_member(id, client, topics, read)
            }
        });
        describe_groups::DescribedGroup {
            group_id: self.id.clone(),
            group_state: StrBytes::from_static(self.state().as_classic().name()),
            protocol_type: StrBytes::from_static(PROTOCOL_TYPE),
            protocol_data: StrBytes::from_static(ASSIGNOR),
            members: members.collect(),
            ..Default::default()
        }
    }

    fn read_by(&self, member: &Member, image: &MetadataImage) -> Vec<TopicPartition> {
        let mut read: BTreeMap<&StrBytes, Vec<i32>> = BTreeMap::new();
        for part in self.specific.topology.iter().flat_map(|topology| &topology.subtopologies) {
            let key = (TaskRole::Active, part.subtopology_id.clone());
            let Some(tasks) = member.assignment.assigned.get(&key) else { continue };
            let internal = part.repartition_source_topics.iter().map(|topic| &topic.name);
            for name in part.source_topics.iter().chain(internal) {
                let Some(topic) = image.topics.by_name(name) else { continue };
                // Another topic of the subtopology may have more partitions.
                let exists = |number: &i32| topic.partition(*number).is_some();
                read.entry(name).or_default().extend(tasks.keys().copied().filter(exists));
            }
        }
        let read = read.into_iter().filter(|(_, partitions)| !partitions.is_empty());
        read.map(|(topic, partitions)| TopicPartition { topic: topic.clone(), partitions })
            .collect()
    }
}

fn assignment(tasks: &Tasks) -> Assignment {
    let of = |role| {
        let tasks = tasks.iter().filter(|((item, _), _)| *item == role);
        let tasks = tasks.map(|((_, part), numbers)| TaskIds {
            subtopology_id: part.clone(),
            partitions: numbers.iter().copied().collect(),
        });
        tasks.collect()
    };
    Assignment {
        active_tasks: of(TaskRole::Active),
        standby_tasks: of(TaskRole::Standby),
        warmup_tasks: of(TaskRole::Warmup),
    }
}
