//! Maps user endpoints to partitions, so that interactive queries can locate the state of a key.
//!
//! Each thread of an application instance is a member, and they share an endpoint. Their partitions are merged into one
//! entry, because clients up to 4.3 keep only the last entry for an endpoint.

use std::collections::{BTreeMap, BTreeSet};

use controller::MetadataImage;
use protocol_codec::StrBytes;
use protocol_codec::messages::streams_group_heartbeat::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::group::{Member, StreamsGroup};
use super::topology::Topology;
use crate::group::task_assignor::TaskRole;

/// Partitions by topic name.
type Partitions = BTreeMap<StrBytes, BTreeSet<i32>>;

pub(super) fn of(group: &StreamsGroup, image: &MetadataImage) -> Vec<EndpointToPartitions> {
    let Some(topology) = &group.specific.topology else { return Vec::new() };
    let mut endpoints: BTreeMap<&(StrBytes, u16), (Partitions, Partitions)> = BTreeMap::new();
    for member in group.members.values() {
        let Some(endpoint) = &member.metadata.endpoint else { continue };
        let (active, standby) = endpoints.entry(endpoint).or_default();
        add_partitions(active, topology, member, TaskRole::Active, image);
        add_partitions(standby, topology, member, TaskRole::Standby, image);
    }
    let entry = |((host, port), (active, standby)): (&(StrBytes, u16), _)| EndpointToPartitions {
        user_endpoint: Endpoint { host: host.clone(), port: *port },
        active_partitions: listed(active),
        standby_partitions: listed(standby),
    };
    endpoints.into_iter().map(entry).collect()
}

fn listed(partitions: Partitions) -> Vec<TopicPartition> {
    let topics = partitions.into_iter();
    topics
        .map(|(topic, numbers)| TopicPartition { topic, partitions: Vec::from_iter(numbers) })
        .collect()
}

/// Adds the input partitions of the member's tasks in this role.
fn add_partitions(
    partitions: &mut Partitions,
    topology: &Topology,
    member: &Member,
    role: TaskRole,
    image: &MetadataImage,
) {
    for part in &topology.subtopologies {
        let tasks = member.assignment.assigned.get(&(role, part.subtopology_id.clone()));
        let Some(tasks) = tasks else { continue };
        let internal = part.repartition_source_topics.iter().map(|topic| &topic.name);
        for topic in part.source_topics.iter().chain(internal) {
            let count = image.topics.by_name(topic).map_or(0, |topic| topic.partition_count());
            // A topic may have fewer partitions than there are tasks.
            let mut read = tasks.keys().copied().filter(|task| *task < count).peekable();
            if read.peek().is_some() {
                partitions.entry(topic.clone()).or_default().extend(read);
            }
        }
    }
}
