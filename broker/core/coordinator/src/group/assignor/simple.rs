//! The `simple` assignor of share groups (KIP-932). Partitions are shared only as far as needed to give every member
//! one.

use super::even::{Topics, distribute, partition_count};
use super::member_assignment::{MemberAssignment, current_assignments, into_assignment};
use super::{Assignment, GroupSpec};

pub(super) fn assign(group: &GroupSpec) -> Assignment {
    let mut assignments = current_assignments(group);
    if let Some(topics) = group.common_topics() {
        let all: Vec<_> = (0..assignments.len()).collect();
        share(&mut assignments, &all, &topics);
        return into_assignment(assignments);
    }
    // With different subscriptions, distribute each topic separately, least loaded members first.
    for (topic_id, topic) in &group.topics {
        let mut subscribers: Vec<_> = assignments
            .iter()
            .enumerate()
            .filter(|(_, assignment)| assignment.member.topics.contains(topic_id))
            .map(|(index, assignment)| (assignment.count(), index))
            .collect();
        subscribers.sort_unstable();
        let members: Vec<_> = subscribers.into_iter().map(|(_, index)| index).collect();
        share(&mut assignments, &members, &Topics::from([(*topic_id, topic)]));
    }
    into_assignment(assignments)
}

fn share(assignments: &mut [MemberAssignment<'_>], members: &[usize], topics: &Topics<'_>) {
    let sharing = members.len().div_ceil(partition_count(topics).max(1));
    distribute(assignments, members, topics, sharing);
}
