//! Plans partition reassignments.
//!
//! Every plan puts at most one replica of a partition on each broker, spreads each partition over as many racks as the
//! available brokers allow, and avoids unnecessary moves.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use storage::TopicPartition;

use super::Replicas;

/// A broker as the planner sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    /// A fenced broker gets no new replicas, but its rack counts for those that it keeps.
    pub is_fenced: bool,
}

/// The goal of a reassignment plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Balance the partitions evenly across exactly these brokers.
    Spread(BTreeSet<i32>),
    /// Move all replicas off these brokers and leave the other replicas unchanged.
    Leave(BTreeSet<i32>),
}

/// The reason why no reassignment plan exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("broker {0} does not exist or is offline")]
    NoSuchBroker(i32),
    #[error(
        "{partition} needs {wanted} replicas, but only {there} can be placed on the available brokers"
    )]
    TooFewBrokers { partition: TopicPartition, wanted: usize, there: usize },
}

/// Computes new replicas for the `chosen` partitions. `replicas` overrides their replication factor. Unchanged
/// partitions are omitted from the result.
///
/// # Errors
/// A target broker is unknown or fenced, or there are too few brokers.
pub fn plan(
    brokers: &[Broker],
    now: &Replicas,
    chosen: &BTreeSet<TopicPartition>,
    goal: &Goal,
    replicas: Option<usize>,
) -> Result<Replicas, PlanError> {
    let mut plan = Plan::new(brokers, now, goal)?;
    let mut changed = Vec::new();
    for partition in chosen.iter().filter(|one| now.contains_key(one)) {
        if plan.fit(partition, goal, replicas)? {
            changed.push(partition);
        }
    }
    if let Goal::Spread(_) = goal {
        changed = chosen.iter().filter(|one| now.contains_key(one)).collect();
        changed.iter().for_each(|partition| plan.part_racks(partition));
        plan.even_out(&changed, Part::Replica);
    }
    plan.even_out(&changed, Part::Leader);
    let mut planned = plan.replicas;
    planned.retain(|partition, replicas| now.get(partition) != Some(replicas));
    Ok(planned)
}

/// Returns the number of racks that a partition spans before and after a move from the replicas `old` to `new`, if
/// the move lowers it by more than a lower replication factor requires. Brokers without a known rack do not count.
pub fn lost_racks(brokers: &[Broker], old: &[i32], new: &[i32]) -> Option<(usize, usize)> {
    let count = |replicas: &[i32]| {
        let holders = brokers.iter().filter(|broker| replicas.contains(&broker.id));
        holders.filter_map(|broker| broker.rack.as_deref()).collect::<HashSet<_>>().len()
    };
    let (before, after) = (count(old), count(new));
    (after < before.min(new.len())).then_some((before, after))
}

/// The count per broker, for each topic and in total.
#[derive(Debug, Default)]
struct Load<'a> {
    topics: HashMap<(&'a str, i32), i64>,
    total: HashMap<i32, i64>,
}

/// The count to balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Topic,
    /// The total per broker, without unbalancing any topic.
    Total,
}

/// Whether replicas or preferred leaders are balanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Replica,
    /// Changing the preferred leader moves no data.
    Leader,
}

#[derive(Debug)]
struct Plan<'a> {
    /// The brokers that may receive replicas, with their racks.
    takers: BTreeMap<i32, Option<&'a str>>,
    racks: HashMap<i32, Option<&'a str>>,
    /// The brokers that are not fenced.
    live: HashSet<i32>,
    replicas: Replicas,
    held: Load<'a>,
    led: Load<'a>,
}

impl Load<'_> {
    /// Returns the topic's count and the total, in that order, because traffic tends to concentrate in one topic.
    fn of(&self, topic: &str, broker: i32) -> (i64, i64) {
        let of_topic = self.topics.get(&(topic, broker)).copied().unwrap_or(0);
        (of_topic, self.total.get(&broker).copied().unwrap_or(0))
    }
}

impl<'a> Load<'a> {
    fn add(&mut self, topic: &'a str, broker: i32) {
        *self.topics.entry((topic, broker)).or_default() += 1;
        *self.total.entry(broker).or_default() += 1;
    }

    fn remove(&mut self, topic: &'a str, broker: i32) {
        *self.topics.entry((topic, broker)).or_default() -= 1;
        *self.total.entry(broker).or_default() -= 1;
    }
}

impl<'a> Plan<'a> {
    fn new(brokers: &'a [Broker], now: &'a Replicas, goal: &Goal) -> Result<Self, PlanError> {
        let racks: HashMap<i32, Option<&str>> =
            brokers.iter().map(|one| (one.id, one.rack.as_deref())).collect();
        let live: HashSet<i32> =
            brokers.iter().filter(|one| !one.is_fenced).map(|one| one.id).collect();
        let takers = match goal {
            Goal::Spread(wanted) => {
                let known = |id: &i32| {
                    let rack = racks.get(id).filter(|_| live.contains(id));
                    rack.map(|rack| (*id, *rack)).ok_or(PlanError::NoSuchBroker(*id))
                };
                wanted.iter().map(known).collect::<Result<_, _>>()?
            }
            Goal::Leave(left) => {
                let stays = racks.iter().filter(|(id, _)| live.contains(id) && !left.contains(id));
                stays.map(|(id, rack)| (*id, *rack)).collect()
            }
        };
        let (mut held, mut led) = (Load::default(), Load::default());
        for (partition, replicas) in now {
            replicas.iter().for_each(|id| held.add(&partition.topic, *id));
            replicas.iter().take(1).for_each(|id| led.add(&partition.topic, *id));
        }
        Ok(Self { takers, racks, live, replicas: now.clone(), held, led })
    }

    fn of(&self, partition: &TopicPartition) -> &[i32] {
        self.replicas.get(partition).map_or(&[], Vec::as_slice)
    }

    fn set(&mut self, partition: &'a TopicPartition, replicas: Vec<i32>) {
        let topic: &'a str = &partition.topic;
        let before = self.replicas.insert(partition.clone(), replicas.clone()).unwrap_or_default();
        before.iter().for_each(|id| self.held.remove(topic, *id));
        before.iter().take(1).for_each(|id| self.led.remove(topic, *id));
        replicas.iter().for_each(|id| self.held.add(topic, *id));
        replicas.iter().take(1).for_each(|id| self.led.add(topic, *id));
    }

    /// Counts the racks of these brokers. Brokers without a rack count as one rack.
    fn spread(&self, replicas: impl IntoIterator<Item = i32>) -> usize {
        let rack = |id| self.racks.get(&id).copied().flatten();
        replicas.into_iter().map(rack).collect::<HashSet<_>>().len()
    }

    /// Picks the next replica, preferring an unused rack and then the least loaded broker.
    fn best(&self, topic: &str, others: &[i32]) -> Option<i32> {
        let free = self.takers.keys().copied().filter(|id| !others.contains(id));
        free.min_by_key(|id| {
            let racks = self.spread(others.iter().copied().chain([*id]));
            (Reverse(racks), self.held.of(topic, *id), *id)
        })
    }

    /// Removes a partition from excluded brokers and applies the replication factor. Returns whether its replicas
    /// changed.
    fn fit(
        &mut self,
        partition: &'a TopicPartition,
        goal: &Goal,
        wanted: Option<usize>,
    ) -> Result<bool, PlanError> {
        let topic = &*partition.topic;
        let mut replicas = self.of(partition).to_vec();
        let wanted = wanted.unwrap_or(replicas.len());
        let before = replicas.clone();
        // Surviving replicas stay in front: they already have the data, so they make better leaders than new ones.
        replicas.retain(|id| match goal {
            Goal::Spread(_) => self.takers.contains_key(id),
            Goal::Leave(left) => !left.contains(id),
        });
        let is_away = |id: &i32| !self.live.contains(id);
        if replicas.len() > wanted.max(1) {
            // Drop offline replicas first, because they may be behind and may never return.
            replicas.sort_by_key(is_away);
        }
        while replicas.len() > wanted.max(1) {
            let without = |id: i32| replicas.iter().copied().filter(move |one| *one != id);
            let spare = replicas.iter().copied().skip(1);
            let spare = spare.max_by_key(|id| {
                (is_away(id), self.spread(without(*id)), self.held.of(topic, *id))
            });
            replicas.retain(|id| Some(*id) != spare);
        }
        while replicas.len() < wanted {
            let there = replicas.len();
            let too_few =
                || PlanError::TooFewBrokers { partition: partition.clone(), wanted, there };
            replicas.push(self.best(topic, &replicas).ok_or_else(too_few)?);
        }
        let is_changed = replicas != before;
        self.set(partition, replicas);
        Ok(is_changed)
    }

    /// Moves replicas that share a rack to unused racks, where possible.
    fn part_racks(&mut self, partition: &'a TopicPartition) {
        for at in 0..self.of(partition).len() {
            let replicas = self.of(partition);
            let Some(id) = replicas.get(at).copied() else { break };
            let others: Vec<i32> = replicas.iter().copied().filter(|one| *one != id).collect();
            let racks = self.spread(replicas.iter().copied());
            let next = self.best(&partition.topic, &others);
            let next =
                next.filter(|next| self.spread(others.iter().copied().chain([*next])) > racks);
            if let Some(next) = next {
                self.hand_over(partition, id, next, Part::Replica);
            }
        }
    }

    /// Moves load from the fullest to the emptiest brokers until no allowed move closes a gap of two or more.
    ///
    /// This terminates because each step improves either a topic's balance, or the total without harming any topic.
    fn even_out(&mut self, partitions: &[&'a TopicPartition], part: Part) {
        loop {
            for of_topic in partitions.chunk_by(|one, other| one.topic == other.topic) {
                self.even_out_by(of_topic, Measure::Topic, part);
            }
            // Balancing the total can enable further moves within a topic.
            if !self.even_out_by(partitions, Measure::Total, part) {
                return;
            }
        }
    }

    /// Returns whether anything moved.
    fn even_out_by(
        &mut self,
        partitions: &[&'a TopicPartition],
        measure: Measure,
        part: Part,
    ) -> bool {
        let takers: Vec<i32> = self.takers.keys().copied().collect();
        let Some(first) = partitions.first() else { return false };
        let mut has_moved = false;
        loop {
            let load = |id: i32| {
                let (of_topic, total) = self.load(part).of(&first.topic, id);
                if measure == Measure::Topic { (of_topic, total) } else { (total, 0) }
            };
            let pairs = takers.iter().flat_map(|from| takers.iter().map(move |to| (*from, *to)));
            let mut pairs: Vec<_> =
                pairs.filter(|(from, to)| load(*from).0 >= load(*to).0 + 2).collect();
            pairs.sort_by_key(|(from, to)| {
                let (from, to) = (load(*from), load(*to));
                Reverse((from.0 - to.0, from.1 - to.1))
            });
            let step = pairs.into_iter().find_map(|(from, to)| {
                let fits = |one: &&&'a TopicPartition| self.may_hand_over(one, from, to, part);
                partitions.iter().find(fits).map(|partition| (*partition, from, to))
            });
            let Some((partition, from, to)) = step else { return has_moved };
            self.hand_over(partition, from, to, part);
            has_moved = true;
        }
    }

    fn load(&self, part: Part) -> &Load<'a> {
        match part {
            Part::Replica => &self.held,
            Part::Leader => &self.led,
        }
    }

    /// Returns whether a transfer preserves the topic's balance and the partition's rack spread.
    fn may_hand_over(&self, partition: &TopicPartition, from: i32, to: i32, part: Part) -> bool {
        let replicas = self.of(partition);
        let of_topic = |id| self.load(part).of(&partition.topic, id).0;
        if of_topic(from) <= of_topic(to) {
            return false;
        }
        match part {
            Part::Leader => replicas.first() == Some(&from) && replicas.contains(&to),
            Part::Replica => {
                let after = replicas.iter().map(|id| if *id == from { to } else { *id });
                let (has_it, takes_it) = (replicas.contains(&from), !replicas.contains(&to));
                has_it && takes_it && self.spread(after) >= self.spread(replicas.iter().copied())
            }
        }
    }

    /// Replaces `from` with `to` in the partition's replica list.
    fn hand_over(&mut self, partition: &'a TopicPartition, from: i32, to: i32, part: Part) {
        let swap = |id: &i32| match *id {
            id if id == from => to,
            id if id == to && part == Part::Leader => from,
            id => id,
        };
        let replicas = self.of(partition).iter().map(swap).collect();
        self.set(partition, replicas);
    }
}

#[cfg(test)]
mod tests;
