//! The `range` assignor: splits each topic into one contiguous range per subscriber, in a fixed member order.
//!
//! Topics with the same partition count and subscribers are co-partitioned, which joins require. Static members come
//! first, sorted by instance ID, so a new member ID after a restart moves no partitions.

use std::collections::{BTreeMap, BTreeSet};

use protocol_codec::{StrBytes, Uuid};

use super::{Assignment, Group, Member, Partitions, keep};

pub(super) fn assign(group: &Group) -> Assignment {
    let mut pieces = pieces(group);
    let mut assignment = Assignment::new();
    for (member_id, member) in in_order(group) {
        let mut partitions = Partitions::new();
        for topic_id in member.topics.iter() {
            let piece = pieces.get_mut(topic_id).map(Pieces::next).unwrap_or_default();
            if !piece.is_empty() {
                partitions.insert(*topic_id, piece);
            }
        }
        assignment.insert(member_id.clone(), keep(member, partitions));
    }
    assignment
}

fn in_order(group: &Group) -> Vec<(&StrBytes, &Member)> {
    let mut members: Vec<_> = group.members.iter().collect();
    // Sort dynamic members last, although `None` orders before `Some`.
    members.sort_by_key(|(id, member)| (member.instance_id.is_none(), &member.instance_id, *id));
    members
}

/// A topic's unassigned partitions and the number of subscribers that still need a range.
struct Pieces {
    partitions: Vec<i32>,
    given: usize,
    subscribers_left: usize,
}

fn pieces(group: &Group) -> BTreeMap<Uuid, Pieces> {
    let mut pieces = BTreeMap::new();
    for topic_id in group.members.values().flat_map(|member| member.topics.iter()) {
        let Some(topic) = group.topics.get(topic_id) else { continue };
        let of_topic = pieces.entry(*topic_id).or_insert_with(|| Pieces {
            partitions: topic.partitions().collect(),
            given: 0,
            subscribers_left: 0,
        });
        of_topic.subscribers_left += 1;
    }
    pieces
}

impl Pieces {
    /// Returns the next range: an equal share of the remainder, rounded up, so larger ranges come first.
    fn next(&mut self) -> BTreeSet<i32> {
        let rest = self.partitions.get(self.given..).unwrap_or_default();
        let length = rest.len().div_ceil(self.subscribers_left.max(1));
        self.given += length;
        self.subscribers_left = self.subscribers_left.saturating_sub(1);
        rest.iter().take(length).copied().collect()
    }
}
