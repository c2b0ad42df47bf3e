//! Distributes partitions evenly among members that subscribe to the same topics.
//!
//! Each partition gets one member, or a fixed number of members that share it. The result guarantees that:
//!
//! - the partition counts of two members differ by at most one
//! - as few partitions as possible move
//!
//! Within these rules, a member gets partitions with a replica in its rack and an even share of each topic, so that a
//! busy topic does not end up on one member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol_codec::{StrBytes, Uuid};

use super::TopicSpec;
use super::member_assignment::MemberAssignment;

pub(super) type Topics<'a> = BTreeMap<Uuid, &'a TopicSpec>;

/// Returns the number of assignable partitions.
pub(super) fn partition_count(topics: &Topics<'_>) -> usize {
    topics.values().map(|topic| topic.partitions().count()).sum()
}

/// Assigns each partition of `topics` to `sharing` members. `members` holds indexes into `assignments`.
pub(super) fn distribute(
    assignments: &mut [MemberAssignment<'_>],
    members: &[usize],
    topics: &Topics<'_>,
    sharing: usize,
) {
    if members.is_empty() {
        return;
    }
    let total = sharing * partition_count(topics);
    let mut distribution = Distribution {
        assignments,
        topics,
        vacancies: topics.iter().map(|(id, topic)| (*id, vacancies(topic, sharing))).collect(),
        min_quota: total / members.len(),
        extra: total % members.len(),
    };
    let counts: Vec<_> =
        members.iter().map(|member| (*member, distribution.keep(*member))).collect();
    distribution.fill(&counts);
}

struct Distribution<'a, 'h> {
    assignments: &'a mut [MemberAssignment<'h>],
    topics: &'a Topics<'a>,
    /// How many members each partition still needs.
    vacancies: BTreeMap<Uuid, Vec<usize>>,
    /// The minimum number of partitions per member.
    min_quota: usize,
    /// The number of members that may get one extra partition.
    extra: usize,
}

fn vacancies(topic: &TopicSpec, sharing: usize) -> Vec<usize> {
    (0..topic.partition_count).map(|p| if topic.is_assignable(p) { sharing } else { 0 }).collect()
}

impl Distribution<'_, '_> {
    /// Keeps the member's partitions up to its quota and returns how many it keeps.
    fn keep(&mut self, member: usize) -> usize {
        let mut held = self.by_preference(member);
        // First revoke the partitions that already have enough members.
        held.retain(|&(.., topic_id, partition)| {
            let is_free =
                self.vacancies(topic_id, partition).is_some_and(|vacancies| *vacancies > 0);
            if !is_free {
                self.assignments[member].revoke(topic_id, partition);
            }
            is_free
        });
        let mut quota = self.min_quota;
        if held.len() > quota && self.extra > 0 {
            self.extra -= 1;
            quota += 1;
        }
        for &(.., topic_id, partition) in held.iter().skip(quota) {
            self.assignments[member].revoke(topic_id, partition);
        }
        held.truncate(quota);
        for &(.., topic_id, partition) in &held {
            if let Some(vacancies) = self.vacancies(topic_id, partition) {
                *vacancies -= 1;
            }
        }
        held.len()
    }

    /// Returns the member's partitions, with those to revoke first at the end. Rack-local partitions come first, and
    /// topics are interleaved.
    fn by_preference(&self, member: usize) -> Vec<(bool, usize, Uuid, i32)> {
        let assignment = &self.assignments[member];
        let rack = assignment.member.rack.as_ref();
        let mut held = Vec::new();
        for (topic_id, partitions) in assignment.partitions() {
            let Some(topic) = self.topics.get(topic_id) else { continue };
            for (rank, &partition) in partitions.iter().enumerate() {
                let racks = topic.racks_of(partition);
                let is_remote = rack.zip(racks).is_some_and(|(rack, racks)| !racks.contains(rack));
                held.push((is_remote, rank, *topic_id, partition));
            }
        }
        held.sort_unstable();
        held
    }

    fn vacancies(&mut self, topic_id: Uuid, partition: i32) -> Option<&mut usize> {
        self.vacancies.get_mut(&topic_id)?.get_mut(usize::try_from(partition).ok()?)
    }

    /// Assigns the remaining partitions round-robin to members below quota. `counts` holds (member, partition count).
    fn fill(&mut self, counts: &[(usize, usize)]) {
        let mut unassigned = Vec::new();
        for (topic_id, vacancies) in &self.vacancies {
            for (partition, times) in (0..).zip(vacancies) {
                unassigned.extend(std::iter::repeat_n((*topic_id, partition), *times));
            }
        }
        if unassigned.is_empty() {
            return;
        }
        let needs =
            counts.iter().map(|(member, count)| (*member, self.min_quota.saturating_sub(*count)));
        let mut capacity = CapacityQueues::new(self.assignments, needs, usize::MAX);
        self.assign_all(&mut unassigned, &mut capacity);
        let others = counts.iter().filter(|(_, count)| *count <= self.min_quota);
        let others = others.map(|(member, _)| (*member, 1));
        let mut capacity = CapacityQueues::new(self.assignments, others, self.extra);
        self.assign_all(&mut unassigned, &mut capacity);
        debug_assert!(unassigned.is_empty(), "the quotas cover all partitions");
    }

    fn assign_all(&mut self, unassigned: &mut Vec<(Uuid, i32)>, capacity: &mut CapacityQueues<'_>) {
        if self.topics.values().any(|topic| !topic.racks.is_empty()) {
            unassigned.retain(|&(topic_id, partition)| {
                let racks = self.topics.get(&topic_id).and_then(|topic| topic.racks_of(partition));
                !racks.is_some_and(|racks| {
                    self.try_assign(capacity, Some(racks), topic_id, partition)
                })
            });
        }
        unassigned
            .retain(|&(topic_id, partition)| !self.try_assign(capacity, None, topic_id, partition));
    }

    /// Assigns a partition to the next member, restricted to `racks` if given. Returns whether one was available.
    fn try_assign(
        &mut self,
        capacity: &mut CapacityQueues<'_>,
        racks: Option<&BTreeSet<StrBytes>>,
        topic_id: Uuid,
        partition: i32,
    ) -> bool {
        let member =
            capacity.next(racks, |member| self.assignments[member].has(topic_id, partition));
        if let Some(member) = member {
            self.assignments[member].assign(topic_id, partition);
        }
        member.is_some()
    }
}

/// Per-rack round-robin queues of members and their remaining capacity.
struct CapacityQueues<'a> {
    by_rack: BTreeMap<Option<&'a StrBytes>, VecDeque<(usize, usize)>>,
    /// The total remaining capacity.
    left: usize,
}

impl<'a> CapacityQueues<'a> {
    fn new(
        assignments: &[MemberAssignment<'a>],
        members: impl Iterator<Item = (usize, usize)>,
        left: usize,
    ) -> Self {
        let mut by_rack = BTreeMap::<_, VecDeque<_>>::new();
        for (member, capacity) in members.filter(|(_, capacity)| *capacity > 0) {
            let rack = assignments[member].member.rack.as_ref();
            by_rack.entry(rack).or_default().push_back((member, capacity));
        }
        Self { by_rack, left }
    }

    /// Returns the next eligible member, preferring the rack with the longest queue.
    fn next(
        &mut self,
        racks: Option<&BTreeSet<StrBytes>>,
        is_excluded: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        if self.left == 0 {
            return None;
        }
        let is_local = |rack: &Option<&StrBytes>| {
            racks.is_none_or(|racks| rack.is_some_and(|rack| racks.contains(rack)))
        };
        let queues = self.by_rack.iter_mut().filter(|(rack, _)| is_local(rack));
        let mut queues: Vec<_> = queues.map(|(_, queue)| queue).collect();
        queues.sort_by_key(|queue| std::cmp::Reverse(queue.len()));
        for queue in queues {
            let Some(at) = queue.iter().position(|(member, _)| !is_excluded(*member)) else {
                continue;
            };
            let (member, capacity) = queue.remove(at)?;
            if capacity > 1 {
                queue.push_back((member, capacity - 1));
            }
            self.left -= 1;
            return Some(member);
        }
        None
    }
}
