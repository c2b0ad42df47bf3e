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

use super::Topic;
use super::holder::Holder;

pub(super) type Topics<'a> = BTreeMap<Uuid, &'a Topic>;

/// Returns the number of assignable partitions.
pub(super) fn partition_count(topics: &Topics<'_>) -> usize {
    topics.values().map(|topic| topic.partitions().count()).sum()
}

/// Assigns each partition of `topics` to `sharing` members. `members` holds indexes into `assignments`.
pub(super) fn deal(
    holders: &mut [Holder<'_>],
    players: &[usize],
    topics: &Topics<'_>,
    sharing: usize,
) {
    if players.is_empty() {
        return;
    }
    let total = sharing * partition_count(topics);
    let mut table = Table {
        holders,
        topics,
        lacking: topics.iter().map(|(id, topic)| (*id, lacking(topic, sharing))).collect(),
        least: total / players.len(),
        extra: total % players.len(),
    };
    let counts: Vec<_> = players.iter().map(|player| (*player, table.keep(*player))).collect();
    table.fill(&counts);
}

struct Table<'a, 'h> {
    holders: &'a mut [Holder<'h>],
    topics: &'a Topics<'a>,
    /// How many members each partition still needs.
    lacking: BTreeMap<Uuid, Vec<usize>>,
    /// The minimum number of partitions per member.
    least: usize,
    /// The number of members that may get one extra partition.
    extra: usize,
}

fn lacking(topic: &Topic, sharing: usize) -> Vec<usize> {
    (0..topic.partition_count).map(|p| if topic.has(p) { sharing } else { 0 }).collect()
}

impl Table<'_, '_> {
    /// Keeps the member's partitions up to its quota and returns how many it keeps.
    fn keep(&mut self, player: usize) -> usize {
        let mut held = self.by_worth(player);
        // First revoke the partitions that already have enough members.
        held.retain(|&(.., topic_id, partition)| {
            let is_free = self.lacking(topic_id, partition).is_some_and(|lacking| *lacking > 0);
            if !is_free {
                self.holders[player].give_up(topic_id, partition);
            }
            is_free
        });
        let mut quota = self.least;
        if held.len() > quota && self.extra > 0 {
            self.extra -= 1;
            quota += 1;
        }
        for &(.., topic_id, partition) in held.iter().skip(quota) {
            self.holders[player].give_up(topic_id, partition);
        }
        held.truncate(quota);
        for &(.., topic_id, partition) in &held {
            if let Some(lacking) = self.lacking(topic_id, partition) {
                *lacking -= 1;
            }
        }
        held.len()
    }

    /// Returns the member's partitions, with those to revoke first at the end. Rack-local partitions come first, and
    /// topics are interleaved.
    fn by_worth(&self, player: usize) -> Vec<(bool, usize, Uuid, i32)> {
        let holder = &self.holders[player];
        let rack = holder.member.rack.as_ref();
        let mut held = Vec::new();
        for (topic_id, partitions) in holder.partitions() {
            let Some(topic) = self.topics.get(topic_id) else { continue };
            for (rank, &partition) in partitions.iter().enumerate() {
                let racks = topic.racks_of(partition);
                let is_far = rack.zip(racks).is_some_and(|(rack, racks)| !racks.contains(rack));
                held.push((is_far, rank, *topic_id, partition));
            }
        }
        held.sort_unstable();
        held
    }

    fn lacking(&mut self, topic_id: Uuid, partition: i32) -> Option<&mut usize> {
        self.lacking.get_mut(&topic_id)?.get_mut(usize::try_from(partition).ok()?)
    }

    /// Assigns the remaining partitions round-robin to members below quota. `counts` holds (member, partition count).
    fn fill(&mut self, counts: &[(usize, usize)]) {
        let mut open = Vec::new();
        for (topic_id, lacking) in &self.lacking {
            for (partition, times) in (0..).zip(lacking) {
                open.extend(std::iter::repeat_n((*topic_id, partition), *times));
            }
        }
        if open.is_empty() {
            return;
        }
        let needs =
            counts.iter().map(|(player, count)| (*player, self.least.saturating_sub(*count)));
        let mut room = Room::new(self.holders, needs, usize::MAX);
        self.hand_out(&mut open, &mut room);
        let others = counts.iter().filter(|(_, count)| *count <= self.least);
        let others = others.map(|(player, _)| (*player, 1));
        let mut room = Room::new(self.holders, others, self.extra);
        self.hand_out(&mut open, &mut room);
        debug_assert!(open.is_empty(), "the quotas cover all partitions");
    }

    fn hand_out(&mut self, open: &mut Vec<(Uuid, i32)>, room: &mut Room<'_>) {
        if self.topics.values().any(|topic| !topic.racks.is_empty()) {
            open.retain(|&(topic_id, partition)| {
                let racks = self.topics.get(&topic_id).and_then(|topic| topic.racks_of(partition));
                !racks.is_some_and(|racks| self.hand(room, Some(racks), topic_id, partition))
            });
        }
        open.retain(|&(topic_id, partition)| !self.hand(room, None, topic_id, partition));
    }

    /// Assigns a partition to the next member, restricted to `racks` if given. Returns whether one was available.
    fn hand(
        &mut self,
        room: &mut Room<'_>,
        racks: Option<&BTreeSet<StrBytes>>,
        topic_id: Uuid,
        partition: i32,
    ) -> bool {
        let player = room.next(racks, |player| self.holders[player].has(topic_id, partition));
        if let Some(player) = player {
            self.holders[player].take(topic_id, partition);
        }
        player.is_some()
    }
}

/// Per-rack round-robin queues of members and their remaining capacity.
struct Room<'a> {
    by_rack: BTreeMap<Option<&'a StrBytes>, VecDeque<(usize, usize)>>,
    /// The total remaining capacity.
    left: usize,
}

impl<'a> Room<'a> {
    fn new(
        holders: &[Holder<'a>],
        players: impl Iterator<Item = (usize, usize)>,
        left: usize,
    ) -> Self {
        let mut by_rack = BTreeMap::<_, VecDeque<_>>::new();
        for (player, room) in players.filter(|(_, room)| *room > 0) {
            let rack = holders[player].member.rack.as_ref();
            by_rack.entry(rack).or_default().push_back((player, room));
        }
        Self { by_rack, left }
    }

    /// Returns the next eligible member, preferring the rack with the longest queue.
    fn next(
        &mut self,
        racks: Option<&BTreeSet<StrBytes>>,
        refuses: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        if self.left == 0 {
            return None;
        }
        let is_near = |rack: &Option<&StrBytes>| {
            racks.is_none_or(|racks| rack.is_some_and(|rack| racks.contains(rack)))
        };
        let queues = self.by_rack.iter_mut().filter(|(rack, _)| is_near(rack));
        let mut queues: Vec<_> = queues.map(|(_, queue)| queue).collect();
        queues.sort_by_key(|queue| std::cmp::Reverse(queue.len()));
        for queue in queues {
            let Some(at) = queue.iter().position(|(player, _)| !refuses(*player)) else { continue };
            let (player, room) = queue.remove(at)?;
            if room > 1 {
                queue.push_back((player, room - 1));
            }
            self.left -= 1;
            return Some(player);
        }
        None
    }
}
