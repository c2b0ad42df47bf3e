//! Describes streams groups (KIP-1071). Each task reads the same partition number of several topics.

use std::collections::{BTreeMap, HashMap};

use protocol_codec::messages::streams_group_describe::{self, TaskIds, Topology};

use super::{GroupDescription, GroupKind, Member, about, host};
use crate::cluster::{Cluster, ClusterError, Coordinated, To, check};

/// The source topics of each subtopology.
type Sources = HashMap<String, Vec<String>>;

pub(super) async fn describe(
    cluster: &Cluster,
    group: &str,
) -> Result<GroupDescription, ClusterError> {
    let request =
        streams_group_describe::Request { group_ids: vec![group.into()], ..Default::default() };
    let answer = cluster.ask(To::Coordinator(Coordinated::Group, group), &request).await?;
    let said = answer.groups.into_iter().next().unwrap_or_default();
    check(said.error_code, said.error_message.as_deref()).map_err(|error| about(error, group))?;
    let sources = sources(said.topology.unwrap_or_default());
    let member = |said: streams_group_describe::Member| Member {
        member: said.member_id.to_string(),
        instance: said.instance_id.map(|id| id.to_string()),
        client_id: said.client_id.to_string(),
        host: host(&said.client_host),
        assigned: read(&said.assignment.active_tasks, &sources),
    };
    Ok(GroupDescription {
        group: group.to_owned(),
        kind: Some(GroupKind::Streams),
        state: said.group_state.to_string(),
        assignor: said.assignor_name.map(|name| name.to_string()).unwrap_or_default(),
        members: said.members.into_iter().map(member).collect(),
    })
}

fn sources(topology: Topology) -> Sources {
    let parts = topology.subtopologies.into_iter().flatten();
    let part = parts.map(|one| {
        let repartitioned = one.repartition_source_topics.into_iter().map(|topic| topic.name);
        let topics = one.source_topics.into_iter().chain(repartitioned);
        (one.subtopology_id.to_string(), topics.map(|name| name.to_string()).collect())
    });
    part.collect()
}

/// Returns the partitions that these tasks read.
fn read(tasks: &[TaskIds], sources: &Sources) -> BTreeMap<String, Vec<i32>> {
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
    fn a_task_reads_its_partition_of_all_topics_of_its_part() {
        let made = TopicInfo { name: "made".into(), ..Default::default() };
        let part = |id: &str, topics: &[&'static str], made| Subtopology {
            subtopology_id: id.into(),
            source_topics: topics.iter().map(|name| (*name).into()).collect(),
            repartition_source_topics: made,
            ..Default::default()
        };
        let parts = vec![part("0", &["a", "b"], vec![]), part("1", &[], vec![made])];
        let sources = sources(Topology { subtopologies: Some(parts), ..Default::default() });
        let task = |id: &str, partitions| TaskIds { subtopology_id: id.into(), partitions };
        let read = read(&[task("0", vec![3, 1]), task("1", vec![0])], &sources);
        let expected = [("a", vec![1, 3]), ("b", vec![1, 3]), ("made", vec![0])];
        assert_eq!(read, expected.map(|(topic, ids)| (topic.to_owned(), ids)).into());
    }
}
