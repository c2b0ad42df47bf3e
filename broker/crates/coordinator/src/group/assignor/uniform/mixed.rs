//! Uniform assignment for members with different subscriptions.
//!
//! When it finishes, no chain of partition moves can shift load from one member to another that has at least two fewer
//! partitions. This minimizes the maximum load.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use protocol_codec::Uuid;

use crate::group::assignor::Topic;
use crate::group::assignor::holder::Holder;

/// Limits the subscriptions visited while searching for chains to a few tenths of a second of CPU time. Any remaining
/// imbalance is accepted.
const LOOKS_MAX: usize = 50_000_000;

pub(super) fn deal(holders: &mut [Holder<'_>], topics: &BTreeMap<Uuid, Topic>) {
    let mut table = Table::new(holders, topics);
    let mut topics: Vec<_> = table.topics.keys().copied().collect();
    // Assign topics with few subscribers first, so that the other topics can compensate.
    topics.sort_by_key(|topic_id| table.topics[topic_id].subscribers.len());
    for topic_id in &topics {
        table.hand_out(*topic_id);
    }
    for topic_id in &topics {
        table.even_out(*topic_id);
    }
    table.pass_on();
}

/// The state of the algorithm. Members are identified by their index in `assignments`.
struct Table<'a, 'h> {
    holders: &'a mut [Holder<'h>],
    /// The number of partitions of each member.
    loads: Vec<usize>,
    topics: BTreeMap<Uuid, Seats>,
}

struct Seats {
    subscribers: Vec<usize>,
    /// Unassigned partitions.
    free: BTreeSet<i32>,
}

/// The move of one partition: source member, topic and target member.
type Step = (usize, Uuid, usize);

enum Search {
    /// The moves, from last to first.
    Chain(Vec<Step>),
    /// No chain exists from any of these members through these topics.
    None(Vec<usize>, BTreeSet<Uuid>),
}

impl<'a, 'h> Table<'a, 'h> {
    fn new(holders: &'a mut [Holder<'h>], topics: &BTreeMap<Uuid, Topic>) -> Self {
        let seats =
            |topic: &Topic| Seats { subscribers: vec![], free: topic.partitions().collect() };
        let mut topics: BTreeMap<_, _> = topics.iter().map(|(id, t)| (*id, seats(t))).collect();
        for (at, holder) in holders.iter_mut().enumerate() {
            for topic_id in holder.member.topics.iter() {
                if let Some(seats) = topics.get_mut(topic_id) {
                    seats.subscribers.push(at);
                }
            }
            // If two members own the same partition, the first keeps it.
            holder.retain(|topic_id, partition| {
                topics.get_mut(&topic_id).is_some_and(|seats| seats.free.remove(&partition))
            });
        }
        let loads = holders.iter().map(Holder::count).collect();
        Self { holders, loads, topics }
    }

    /// Assigns a topic's unassigned partitions to its least loaded subscribers.
    fn hand_out(&mut self, topic_id: Uuid) {
        let seats =
            self.topics.get_mut(&topic_id).map(|seats| (&seats.subscribers, &mut seats.free));
        let Some((subscribers, free)) = seats.filter(|(_, free)| !free.is_empty()) else { return };
        let by_load = subscribers.iter().map(|taker| Reverse((self.loads[*taker], *taker)));
        let mut by_load: BinaryHeap<_> = by_load.collect();
        while let Some(Reverse((load, taker))) = by_load.pop()
            && let Some(partition) = free.pop_first()
        {
            self.holders[taker].take(topic_id, partition);
            self.loads[taker] = load + 1;
            by_load.push(Reverse((load + 1, taker)));
        }
    }

    /// Moves partitions of one topic from the most loaded to the least loaded subscribers.
    fn even_out(&mut self, topic_id: Uuid) {
        let subscribers = &self.topics[&topic_id].subscribers;
        let gives = |at: &usize| self.holders[*at].partitions().contains_key(&topic_id);
        let loads = |at: &usize| self.loads[*at];
        let most = subscribers.iter().filter(|at| gives(at)).map(loads).max();
        let least = subscribers.iter().map(loads).min();
        if most.zip(least).is_none_or(|(most, least)| most < least + 2) {
            return;
        }
        let with_load = |at: &usize| (self.loads[*at], *at);
        let mut takers: BTreeSet<_> = subscribers.iter().map(with_load).collect();
        let mut givers: BTreeSet<_> =
            subscribers.iter().filter(|at| gives(at)).map(with_load).collect();
        while let Some((most, giver)) = givers.pop_last()
            && let Some((least, taker)) = takers.pop_first()
            && most >= least + 2
        {
            self.pass((giver, topic_id, taker));
            takers.remove(&(most, giver));
            takers.extend([(most - 1, giver), (least + 1, taker)]);
            givers.remove(&(least, taker));
            givers.insert((least + 1, taker));
            if self.holders[giver].partitions().contains_key(&topic_id) {
                givers.insert((most - 1, giver));
            }
        }
    }

    /// Applies chains of moves until none improves the balance.
    fn pass_on(&mut self) {
        let by_load = self.loads.iter().enumerate().map(|(at, load)| (*load, at));
        let mut open: BTreeSet<_> = by_load.collect();
        let mut looks = 0;
        while let Some((most, giver)) = open.last().copied()
            && let Some((least, _)) = open.first()
            && most >= least + 2
            && looks < LOOKS_MAX
        {
            match self.search(giver, &open, &mut looks) {
                Search::Chain(steps) => {
                    let taker = steps.first().map_or(giver, |(.., taker)| *taker);
                    open.remove(&(most, giver));
                    open.remove(&(self.loads[taker], taker));
                    steps.into_iter().for_each(|step| self.pass(step));
                    open.extend([(self.loads[giver], giver), (self.loads[taker], taker)]);
                }
                // These members have more than `most - 2` partitions and can only reach each other. No remaining member
                // has more than `most`, so no later chain can use them.
                Search::None(members, topics) => {
                    for member in members {
                        open.remove(&(self.loads[member], member));
                    }
                    self.topics.retain(|topic_id, _| !topics.contains(topic_id));
                }
            }
        }
    }

    /// Finds the shortest chain to a member with at least two fewer partitions than `first`, preferring the least
    /// loaded.
    fn search(&self, first: usize, open: &BTreeSet<(usize, usize)>, looks: &mut usize) -> Search {
        let mut from = vec![None; self.holders.len()];
        let mut topics = BTreeSet::new();
        let mut reached = vec![first];
        let mut layer = 0..1;
        while !layer.is_empty() {
            for at in layer.clone() {
                let giver = reached[at];
                for topic_id in self.holders[giver].partitions().keys() {
                    let Some(seats) = self.topics.get(topic_id) else { continue };
                    if !topics.insert(*topic_id) {
                        continue;
                    }
                    *looks += seats.subscribers.len();
                    for &taker in &seats.subscribers {
                        let is_new = taker != first && from[taker].is_none();
                        if is_new && open.contains(&(self.loads[taker], taker)) {
                            from[taker] = Some((giver, *topic_id));
                            reached.push(taker);
                        }
                    }
                }
            }
            layer = layer.end..reached.len();
            let last =
                reached[layer.clone()].iter().copied().min_by_key(|at| (self.loads[*at], *at));
            if let Some(last) = last.filter(|last| self.loads[*last] + 2 <= self.loads[first]) {
                let step = |taker: usize| from[taker].map(|(giver, topic)| (giver, topic, taker));
                let steps = std::iter::successors(step(last), |(giver, ..)| step(*giver));
                return Search::Chain(steps.collect());
            }
        }
        Search::None(reached, topics)
    }

    /// Moves one partition, preferring one that the source did not own before this assignment.
    fn pass(&mut self, (giver, topic_id, taker): Step) {
        let Some(held) = self.holders[giver].partitions().get(&topic_id) else { return };
        let before = self.holders[giver].member.assigned.get(&topic_id);
        let is_new = |partition: &&i32| before.is_none_or(|before| !before.contains(partition));
        let Some(&partition) = held.iter().find(is_new).or(held.last()) else { return };
        self.holders[giver].give_up(topic_id, partition);
        self.holders[taker].take(topic_id, partition);
        self.loads[giver] -= 1;
        self.loads[taker] += 1;
    }
}
