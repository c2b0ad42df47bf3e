//! Partitions dealt out evenly among members of whom each may have every one of them.
//!
//! A partition has one member, or several that share it. What holds then:
//!
//! - the numbers of partitions of two members differ by one at most
//! - no fewer partitions stay where they were than that allows
//!
//! As far as these leave a choice, a member gets partitions with a replica in its rack, and of every
//! topic about as many as the others: a busy topic is nobody's alone.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol_codec::{StrBytes, Uuid};

use super::Topic;
use super::holder::Holder;

pub(super) type Topics<'a> = BTreeMap<Uuid, &'a Topic>;

/// How many partitions there are to deal out.
pub(super) fn partition_count(topics: &Topics<'_>) -> usize {
    topics.values().map(|topic| topic.partitions().count()).sum()
}

/// Deals `topics` out among those of `holders` whose places are in `players`, each partition to
/// `sharing` of them.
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
    /// What every member gets.
    least: usize,
    /// How many may have one more.
    extra: usize,
}

fn lacking(topic: &Topic, sharing: usize) -> Vec<usize> {
    (0..topic.partition_count).map(|p| if topic.has(p) { sharing } else { 0 }).collect()
}

impl Table<'_, '_> {
    /// Leaves a member as much of what it has as it may keep; how many partitions that is.
    fn keep(&mut self, player: usize) -> usize {
        let mut held = self.by_worth(player);
        // What enough others have already goes first.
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

    /// What a member has of these topics: first what lies in its rack; one of each topic, then the second
    /// of each. The last are those to give up.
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

    /// Gives what lacks members to those with the fewest, in turn. `counts` is what each has.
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

    /// Whether somebody takes it: in one of these racks, if any are given.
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

/// Who may take how many more, in turn, by rack.
struct Room<'a> {
    by_rack: BTreeMap<Option<&'a StrBytes>, VecDeque<(usize, usize)>>,
    /// How many all of them together may take.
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

    /// Whose turn it is, out of the rack where most wait.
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
