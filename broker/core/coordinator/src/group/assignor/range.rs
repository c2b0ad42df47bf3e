//! The `range` assignor: splits each topic into one contiguous range per subscriber, in a fixed member order.
//!
//! Topics with the same partition count and subscribers are co-partitioned, which joins require. Static members come
//! first, sorted by instance ID, so a new member ID after a restart moves no partitions.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::{StrBytes, Uuid};

use super::{Assignment, GroupSpec, MemberSpec, Partitions, reuse_if_unchanged};

pub(super) fn assign(group: &GroupSpec) -> Assignment {
    let mut ranges = ranges_by_topic(group);
    let mut assignment = Assignment::new();
    for (member_id, member) in sorted_members(group) {
        let mut partitions = Partitions::new();
        for topic_id in member.topics.iter() {
            let range = ranges.get_mut(topic_id).map(TopicRanges::next).unwrap_or_default();
            if !range.is_empty() {
                partitions.insert(*topic_id, range);
            }
        }
        assignment.insert(member_id.clone(), reuse_if_unchanged(member, partitions));
    }
    assignment
}

fn sorted_members(group: &GroupSpec) -> Vec<(&StrBytes, &MemberSpec)> {
    let mut members: Vec<_> = group.members.iter().collect();
    // Sort dynamic members last, although `None` orders before `Some`.
    members.sort_by_key(|(id, member)| (member.instance_id.is_none(), &member.instance_id, *id));
    members
}

/// A topic's unassigned partitions and the number of subscribers that still need a range.
struct TopicRanges {
    partitions: Vec<i32>,
    assigned: usize,
    subscribers_left: usize,
}

fn ranges_by_topic(group: &GroupSpec) -> BTreeMap<Uuid, TopicRanges> {
    let mut ranges = BTreeMap::new();
    for topic_id in group.members.values().flat_map(|member| member.topics.iter()) {
        let Some(topic) = group.topics.get(topic_id) else { continue };
        let topic_ranges = ranges.entry(*topic_id).or_insert_with(|| TopicRanges {
            partitions: topic.partitions().collect(),
            assigned: 0,
            subscribers_left: 0,
        });
        topic_ranges.subscribers_left += 1;
    }
    ranges
}

impl TopicRanges {
    /// Returns the next range: an equal share of the remainder, rounded up, so larger ranges come first.
    fn next(&mut self) -> BTreeSet<i32> {
        let rest = &self.partitions[self.assigned..];
        let length = rest.len().div_ceil(self.subscribers_left.max(1));
        self.assigned += length;
        self.subscribers_left = self.subscribers_left.saturating_sub(1);
        rest.iter().take(length).copied().collect()
    }
}
