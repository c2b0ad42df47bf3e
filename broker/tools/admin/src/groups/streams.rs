//! Describes streams groups (KIP-1071). Each task reads the same partition number of several topics.

use std::collections::{BTreeMap, HashMap};

use broker_client::cluster::{Cluster, ClusterError, CoordinatorKeyType, SendTo, check};
use protocol_codec::messages::streams_group_describe::{self, TaskIds, Topology};

use super::{GroupDescription, GroupKind, MemberDescription, host, with_group_context};

/// The source topics of each subtopology.
type SourceTopics = HashMap<String, Vec<String>>;

pub(super) async fn describe(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let request =
        streams_group_describe::Request { group_ids: vec![group.into()], ..Default::default() };
    let response =
        cluster.send(SendTo::Coordinator(CoordinatorKeyType::Group, group), &request).await?;
    let described = response.groups.into_iter().next().unwrap_or_default();
    check(described.error_code, described.error_message.as_deref())
        .map_err(|error| with_group_context(error, group))?;
    let sources = sources(described.topology.unwrap_or_default());
    let member = |entry: streams_group_describe::Member| MemberDescription {
        member: entry.member_id.to_string(),
        instance: entry.instance_id.map(|id| id.to_string()),
        client_id: entry.client_id.to_string(),
        host: host(&entry.client_host),
        assigned: task_partitions(&entry.assignment.active_tasks, &sources),
    };
    Ok(GroupDescription {
        group: group.to_owned(),
        kind: Some(GroupKind::Streams),
        state: described.group_state.to_string(),
        assignor: described.assignor_name.map(|name| name.to_string()).unwrap_or_default(),
        members: described.members.into_iter().map(member).collect(),
    })
}

fn sources(topology: Topology) -> SourceTopics {
    let parts = topology.subtopologies.into_iter().flatten();
    let part = parts.map(|subtopology| {
        let repartitioned =
            subtopology.repartition_source_topics.into_iter().map(|topic| topic.name);
        let topics = subtopology.source_topics.into_iter().chain(repartitioned);
        (subtopology.subtopology_id.to_string(), topics.map(|name| name.to_string()).collect())
    });
    part.collect()
}

/// Returns the partitions that these tasks read.
fn task_partitions(tasks: &[TaskIds], sources: &SourceTopics) -> BTreeMap<String, Vec<i32>> {
    let mut read: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for task in tasks {
        for topic in sources.get(&*task.subtopology_id).into_iter().flatten() {
            read.entry(topic.clone()).or_default().extend(&task.partitions);
        }
    }
    read.values_mut().for_each(|partitions| partitions.sort_unstable());
    read
}

#[cfg(test)]
mod tests {
    use protocol_codec::messages::streams_group_describe::{Subtopology, TopicInfo};

    use super::*;

    #[test]
    fn task_reads_all_source_topics_of_its_subtopology() {
        let repartition = TopicInfo { name: "made".into(), ..Default::default() };
        let part = |id: &str, topics: &[&'static str], repartition| Subtopology {
            subtopology_id: id.into(),
            source_topics: topics.iter().map(|name| (*name).into()).collect(),
            repartition_source_topics: repartition,
            ..Default::default()
        };
        let parts = vec![part("0", &["a", "b"], vec![]), part("1", &[], vec![repartition])];
        let sources = sources(Topology { subtopologies: Some(parts), ..Default::default() });
        let task = |id: &str, partitions| TaskIds { subtopology_id: id.into(), partitions };
        let read = task_partitions(&[task("0", vec![3, 1]), task("1", vec![0])], &sources);
        let expected = [("a", vec![1, 3]), ("b", vec![1, 3]), ("made", vec![0])];
        assert_eq!(read, expected.map(|(topic, ids)| (topic.to_owned(), ids)).into());
    }
}
