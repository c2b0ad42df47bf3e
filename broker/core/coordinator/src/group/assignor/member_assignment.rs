//! A member's partitions while an assignor runs, starting from the still valid part of its previous assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::{StrBytes, Uuid};

use super::{Assignment, GroupSpec, MemberSpec, Partitions};

pub(super) struct MemberAssignment<'a> {
    pub(super) id: &'a StrBytes,
    pub(super) member: &'a MemberSpec,
    /// Shared with the member's previous assignment until the first change.
    partitions: Arc<Partitions>,
}

/// Returns each member's previous assignment, without deleted, withheld or unsubscribed partitions.
pub(super) fn current_assignments(group: &GroupSpec) -> Vec<MemberAssignment<'_>> {
    group.members.iter().map(|(id, member)| MemberAssignment::new(group, id, member)).collect()
}

pub(super) fn into_assignment(assignments: Vec<MemberAssignment<'_>>) -> Assignment {
    assignments
        .into_iter()
        .map(|assignment| (assignment.id.clone(), assignment.partitions))
        .collect()
}

impl<'a> MemberAssignment<'a> {
    fn new(group: &GroupSpec, id: &'a StrBytes, member: &'a MemberSpec) -> Self {
        let mut assignment = Self { id, member, partitions: member.assigned.clone() };
        assignment.retain(|topic_id, partition| {
            let topic = group.topics.get(&topic_id);
            member.topics.contains(&topic_id)
                && topic.is_some_and(|topic| topic.is_assignable(partition))
        });
        assignment
    }

    /// Keeps the partitions that `may_stay` accepts. Calls it exactly once per partition.
    pub(super) fn retain(&mut self, mut may_stay: impl FnMut(Uuid, i32) -> bool) {
        let all = self.partitions.iter().flat_map(|(id, held)| held.iter().map(|p| (*id, *p)));
        let leaving: Vec<_> = all.filter(|(id, partition)| !may_stay(*id, *partition)).collect();
        for (topic_id, partition) in leaving {
            self.revoke(topic_id, partition);
        }
    }

    pub(super) fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    /// Returns the number of partitions.
    pub(super) fn count(&self) -> usize {
        self.partitions.values().map(BTreeSet::len).sum()
    }

    pub(super) fn has(&self, topic_id: Uuid, partition: i32) -> bool {
        self.partitions.get(&topic_id).is_some_and(|held| held.contains(&partition))
    }

    pub(super) fn assign(&mut self, topic_id: Uuid, partition: i32) {
        Arc::make_mut(&mut self.partitions).entry(topic_id).or_default().insert(partition);
    }

    pub(super) fn revoke(&mut self, topic_id: Uuid, partition: i32) {
        let partitions = Arc::make_mut(&mut self.partitions);
        let Some(held) = partitions.get_mut(&topic_id) else { return };
        held.remove(&partition);
        if held.is_empty() {
            partitions.remove(&topic_id);
        }
    }
}
