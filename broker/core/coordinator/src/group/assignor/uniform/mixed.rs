//! Uniform assignment for members with different subscriptions.
//!
//! When it finishes, no chain of partition moves can shift load from one member to another that has at least two fewer
//! partitions. This minimizes the maximum load.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use protocol_codec::Uuid;

use crate::group::assignor::TopicSpec;
use crate::group::assignor::member_assignment::MemberAssignment;

/// Limits the subscriptions visited while searching for chains to a few tenths of a second of CPU time. Any remaining
/// imbalance is accepted.
const VISITS_MAX: usize = 50_000_000;

pub(super) fn distribute(
    assignments: &mut [MemberAssignment<'_>],
    topics: &BTreeMap<Uuid, TopicSpec>,
) {
    let mut balancer = Balancer::new(assignments, topics);
    let mut topics: Vec<_> = balancer.topics.keys().copied().collect();
    // Assign topics with few subscribers first, so that the other topics can compensate.
    topics.sort_by_key(|topic_id| balancer.topics[topic_id].subscribers.len());
    for topic_id in &topics {
        balancer.assign_free(*topic_id);
    }
    for topic_id in &topics {
        balancer.balance_topic(*topic_id);
    }
    balancer.balance_by_chains();
}

/// The state of the algorithm. Members are identified by their index in `assignments`.
struct Balancer<'a, 'h> {
    assignments: &'a mut [MemberAssignment<'h>],
    /// The number of partitions of each member.
    loads: Vec<usize>,
    topics: BTreeMap<Uuid, TopicState>,
}

struct TopicState {
    subscribers: Vec<usize>,
    /// Unassigned partitions.
    free: BTreeSet<i32>,
}

/// The move of one partition: source member, topic and target member.
type PartitionMove = (usize, Uuid, usize);

enum ChainSearch {
    /// The moves, from last to first.
    Chain(Vec<PartitionMove>),
    /// No chain exists from any of these members through these topics.
    None(Vec<usize>, BTreeSet<Uuid>),
}

impl<'a, 'h> Balancer<'a, 'h> {
    fn new(
        assignments: &'a mut [MemberAssignment<'h>],
        topics: &BTreeMap<Uuid, TopicSpec>,
    ) -> Self {
        let state = |topic: &TopicSpec| TopicState {
            subscribers: vec![],
            free: topic.partitions().collect(),
        };
        let mut topics: BTreeMap<_, _> = topics.iter().map(|(id, t)| (*id, state(t))).collect();
        for (index, assignment) in assignments.iter_mut().enumerate() {
            for topic_id in assignment.member.topics.iter() {
                if let Some(state) = topics.get_mut(topic_id) {
                    state.subscribers.push(index);
                }
            }
            // If two members own the same partition, the first keeps it.
            assignment.retain(|topic_id, partition| {
                topics.get_mut(&topic_id).is_some_and(|state| state.free.remove(&partition))
            });
        }
        let loads = assignments.iter().map(MemberAssignment::count).collect();
        Self { assignments, loads, topics }
    }

    /// Assigns a topic's unassigned partitions to its least loaded subscribers.
    fn assign_free(&mut self, topic_id: Uuid) {
        let state =
            self.topics.get_mut(&topic_id).map(|state| (&state.subscribers, &mut state.free));
        let Some((subscribers, free)) = state.filter(|(_, free)| !free.is_empty()) else { return };
        let by_load = subscribers.iter().map(|target| Reverse((self.loads[*target], *target)));
        let mut by_load: BinaryHeap<_> = by_load.collect();
        while let Some(Reverse((load, target))) = by_load.pop()
            && let Some(partition) = free.pop_first()
        {
            self.assignments[target].assign(topic_id, partition);
            self.loads[target] = load + 1;
            by_load.push(Reverse((load + 1, target)));
        }
    }

    /// Moves partitions of one topic from the most loaded to the least loaded subscribers.
    fn balance_topic(&mut self, topic_id: Uuid) {
        let subscribers = &self.topics[&topic_id].subscribers;
        let owns_topic =
            |index: &usize| self.assignments[*index].partitions().contains_key(&topic_id);
        let loads = |index: &usize| self.loads[*index];
        let most = subscribers.iter().filter(|index| owns_topic(index)).map(loads).max();
        let least = subscribers.iter().map(loads).min();
        if most.zip(least).is_none_or(|(most, least)| most < least + 2) {
            return;
        }
        let with_load = |index: &usize| (self.loads[*index], *index);
        let mut targets: BTreeSet<_> = subscribers.iter().map(with_load).collect();
        let mut sources: BTreeSet<_> =
            subscribers.iter().filter(|index| owns_topic(index)).map(with_load).collect();
        while let Some((most, source)) = sources.pop_last()
            && let Some((least, target)) = targets.pop_first()
            && most >= least + 2
        {
            self.apply_move((source, topic_id, target));
            targets.remove(&(most, source));
            targets.extend([(most - 1, source), (least + 1, target)]);
            sources.remove(&(least, target));
            sources.insert((least + 1, target));
            if self.assignments[source].partitions().contains_key(&topic_id) {
                sources.insert((most - 1, source));
            }
        }
    }

    /// Applies chains of moves until none improves the balance.
    fn balance_by_chains(&mut self) {
        let by_load = self.loads.iter().enumerate().map(|(index, load)| (*load, index));
        let mut open: BTreeSet<_> = by_load.collect();
        let mut visits = 0;
        while let Some((most, source)) = open.last().copied()
            && let Some((least, _)) = open.first()
            && most >= least + 2
            && visits < VISITS_MAX
        {
            match self.search(source, &open, &mut visits) {
                ChainSearch::Chain(steps) => {
                    let target = steps.first().map_or(source, |(.., target)| *target);
                    open.remove(&(most, source));
                    open.remove(&(self.loads[target], target));
                    steps.into_iter().for_each(|step| self.apply_move(step));
                    open.extend([(self.loads[source], source), (self.loads[target], target)]);
                }
                // These members have more than `most - 2` partitions and can only reach each other. No remaining member
                // has more than `most`, so no later chain can use them.
                ChainSearch::None(members, topics) => {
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
    fn search(
        &self,
        first: usize,
        open: &BTreeSet<(usize, usize)>,
        visits: &mut usize,
    ) -> ChainSearch {
        let mut from = vec![None; self.assignments.len()];
        let mut topics = BTreeSet::new();
        let mut reached = vec![first];
        let mut layer = 0..1;
        while !layer.is_empty() {
            for index in layer.clone() {
                let source = reached[index];
                for topic_id in self.assignments[source].partitions().keys() {
                    let Some(state) = self.topics.get(topic_id) else { continue };
                    if !topics.insert(*topic_id) {
                        continue;
                    }
                    *visits += state.subscribers.len();
                    for &target in &state.subscribers {
                        let is_new = target != first && from[target].is_none();
                        if is_new && open.contains(&(self.loads[target], target)) {
                            from[target] = Some((source, *topic_id));
                            reached.push(target);
                        }
                    }
                }
            }
            layer = layer.end..reached.len();
            let last = reached[layer.clone()]
                .iter()
                .copied()
                .min_by_key(|index| (self.loads[*index], *index));
            if let Some(last) = last.filter(|last| self.loads[*last] + 2 <= self.loads[first]) {
                let step =
                    |target: usize| from[target].map(|(source, topic)| (source, topic, target));
                let steps = std::iter::successors(step(last), |(source, ..)| step(*source));
                return ChainSearch::Chain(steps.collect());
            }
        }
        ChainSearch::None(reached, topics)
    }

    /// Moves one partition, preferring one that the source did not own before this assignment.
    fn apply_move(&mut self, (source, topic_id, target): PartitionMove) {
        let Some(held) = self.assignments[source].partitions().get(&topic_id) else { return };
        let before = self.assignments[source].member.assigned.get(&topic_id);
        let is_new = |partition: &&i32| before.is_none_or(|before| !before.contains(partition));
        let Some(&partition) = held.iter().find(is_new).or(held.last()) else { return };
        self.assignments[source].revoke(topic_id, partition);
        self.assignments[target].assign(topic_id, partition);
        self.loads[source] -= 1;
        self.loads[target] += 1;
    }
}
