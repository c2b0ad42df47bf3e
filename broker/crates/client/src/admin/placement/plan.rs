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
pub struct BrokerInfo {
    pub id: i32,
    pub rack: Option<String>,
    /// A fenced broker gets no new replicas, but its rack counts for those that it keeps.
    pub is_fenced: bool,
}

/// The goal of a reassignment plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanGoal {
    /// Balance the partitions evenly across exactly these brokers.
    Spread(BTreeSet<i32>),
    /// Move all replicas off these brokers and leave the other replicas unchanged.
    Drain(BTreeSet<i32>),
}

/// The reason why no reassignment plan exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("broker {0} does not exist or is offline")]
    NoSuchBroker(i32),
    #[error(
        "{partition} needs {required} replicas, but only {available} can be placed on the available brokers"
    )]
    TooFewBrokers { partition: TopicPartition, required: usize, available: usize },
}

/// Computes new replicas for the `chosen` partitions. `replicas` overrides their replication factor. Unchanged
/// partitions are omitted from the result.
///
/// # Errors
/// A target broker is unknown or fenced, or there are too few brokers.
pub fn plan(
    brokers: &[BrokerInfo],
    current: &Replicas,
    chosen: &BTreeSet<TopicPartition>,
    goal: &PlanGoal,
    replicas: Option<usize>,
) -> Result<Replicas, PlanError> {
    let mut plan = Planner::new(brokers, current, goal)?;
    let mut changed = Vec::new();
    for partition in chosen.iter().filter(|partition| current.contains_key(partition)) {
        if plan.fit(partition, goal, replicas)? {
            changed.push(partition);
        }
    }
    if let PlanGoal::Spread(_) = goal {
        changed = chosen.iter().filter(|partition| current.contains_key(partition)).collect();
        changed.iter().for_each(|partition| plan.spread_across_racks(partition));
        plan.balance(&changed, BalanceRole::Replica);
    }
    plan.balance(&changed, BalanceRole::Leader);
    let mut planned = plan.replicas;
    planned.retain(|partition, replicas| current.get(partition) != Some(replicas));
    Ok(planned)
}

/// Returns the number of racks that a partition spans before and after a move from the replicas `old` to `new`, if
/// the move lowers it by more than a lower replication factor requires. Brokers without a known rack do not count.
pub fn lost_racks(brokers: &[BrokerInfo], old: &[i32], new: &[i32]) -> Option<(usize, usize)> {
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
enum BalanceScope {
    Topic,
    /// The total per broker, without unbalancing any topic.
    Total,
}

/// Whether replicas or preferred leaders are balanced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BalanceRole {
    Replica,
    /// Changing the preferred leader moves no data.
    Leader,
}

#[derive(Debug)]
struct Planner<'a> {
    /// The brokers that may receive replicas, with their racks.
    candidates: BTreeMap<i32, Option<&'a str>>,
    racks: HashMap<i32, Option<&'a str>>,
    /// The brokers that are not fenced.
    live: HashSet<i32>,
    replicas: Replicas,
    replica_load: Load<'a>,
    leader_load: Load<'a>,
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

impl<'a> Planner<'a> {
    fn new(
        brokers: &'a [BrokerInfo],
        current: &'a Replicas,
        goal: &PlanGoal,
    ) -> Result<Self, PlanError> {
        let racks: HashMap<i32, Option<&str>> =
            brokers.iter().map(|broker| (broker.id, broker.rack.as_deref())).collect();
        let live: HashSet<i32> =
            brokers.iter().filter(|broker| !broker.is_fenced).map(|other| other.id).collect();
        let candidates = match goal {
            PlanGoal::Spread(wanted) => {
                let known = |id: &i32| {
                    let rack = racks.get(id).filter(|_| live.contains(id));
                    rack.map(|rack| (*id, *rack)).ok_or(PlanError::NoSuchBroker(*id))
                };
                wanted.iter().map(known).collect::<Result<_, _>>()?
            }
            PlanGoal::Drain(drained) => {
                let stays =
                    racks.iter().filter(|(id, _)| live.contains(id) && !drained.contains(id));
                stays.map(|(id, rack)| (*id, *rack)).collect()
            }
        };
        let (mut held, mut led) = (Load::default(), Load::default());
        for (partition, replicas) in current {
            replicas.iter().for_each(|id| held.add(&partition.topic, *id));
            replicas.iter().take(1).for_each(|id| led.add(&partition.topic, *id));
        }
        Ok(Self {
            candidates,
            racks,
            live,
            replicas: current.clone(),
            replica_load: held,
            leader_load: led,
        })
    }

    fn replicas_of(&self, partition: &TopicPartition) -> &[i32] {
        self.replicas.get(partition).map_or(&[], Vec::as_slice)
    }

    fn set(&mut self, partition: &'a TopicPartition, replicas: Vec<i32>) {
        let topic: &'a str = &partition.topic;
        let before = self.replicas.insert(partition.clone(), replicas.clone()).unwrap_or_default();
        before.iter().for_each(|id| self.replica_load.remove(topic, *id));
        before.iter().take(1).for_each(|id| self.leader_load.remove(topic, *id));
        replicas.iter().for_each(|id| self.replica_load.add(topic, *id));
        replicas.iter().take(1).for_each(|id| self.leader_load.add(topic, *id));
    }

    /// Counts the racks of these brokers. Brokers without a rack count as one rack.
    fn rack_count(&self, replicas: impl IntoIterator<Item = i32>) -> usize {
        let rack = |id| self.racks.get(&id).copied().flatten();
        replicas.into_iter().map(rack).collect::<HashSet<_>>().len()
    }

    /// Picks the next replica, preferring an unused rack and then the least loaded broker.
    fn best(&self, topic: &str, others: &[i32]) -> Option<i32> {
        let free = self.candidates.keys().copied().filter(|id| !others.contains(id));
        free.min_by_key(|id| {
            let racks = self.rack_count(others.iter().copied().chain([*id]));
            (Reverse(racks), self.replica_load.of(topic, *id), *id)
        })
    }

    /// Removes a partition from excluded brokers and applies the replication factor. Returns whether its replicas
    /// changed.
    fn fit(
        &mut self,
        partition: &'a TopicPartition,
        goal: &PlanGoal,
        wanted: Option<usize>,
    ) -> Result<bool, PlanError> {
        let topic = &*partition.topic;
        let mut replicas = self.replicas_of(partition).to_vec();
        let wanted = wanted.unwrap_or(replicas.len());
        let before = replicas.clone();
        // Surviving replicas stay in front: they already have the data, so they make better leaders than new ones.
        replicas.retain(|id| match goal {
            PlanGoal::Spread(_) => self.candidates.contains_key(id),
            PlanGoal::Drain(drained) => !drained.contains(id),
        });
        let is_offline = |id: &i32| !self.live.contains(id);
        if replicas.len() > wanted.max(1) {
            // Drop offline replicas first, because they may be behind and may never return.
            replicas.sort_by_key(is_offline);
        }
        while replicas.len() > wanted.max(1) {
            let without = |id: i32| replicas.iter().copied().filter(move |other| *other != id);
            let spare = replicas.iter().copied().skip(1);
            let spare = spare.max_by_key(|id| {
                (is_offline(id), self.rack_count(without(*id)), self.replica_load.of(topic, *id))
            });
            replicas.retain(|id| Some(*id) != spare);
        }
        while replicas.len() < wanted {
            let there = replicas.len();
            let too_few = || PlanError::TooFewBrokers {
                partition: partition.clone(),
                required: wanted,
                available: there,
            };
            replicas.push(self.best(topic, &replicas).ok_or_else(too_few)?);
        }
        let is_changed = replicas != before;
        self.set(partition, replicas);
        Ok(is_changed)
    }

    /// Moves replicas that share a rack to unused racks, where possible.
    fn spread_across_racks(&mut self, partition: &'a TopicPartition) {
        for index in 0..self.replicas_of(partition).len() {
            let replicas = self.replicas_of(partition);
            let Some(id) = replicas.get(index).copied() else { break };
            let others: Vec<i32> = replicas.iter().copied().filter(|other| *other != id).collect();
            let racks = self.rack_count(replicas.iter().copied());
            let next = self.best(&partition.topic, &others);
            let next =
                next.filter(|next| self.rack_count(others.iter().copied().chain([*next])) > racks);
            if let Some(next) = next {
                self.transfer(partition, id, next, BalanceRole::Replica);
            }
        }
    }

    /// Moves load from the fullest to the emptiest brokers until no allowed move closes a gap of two or more.
    ///
    /// This terminates because each step improves either a topic's balance, or the total without harming any topic.
    fn balance(&mut self, partitions: &[&'a TopicPartition], role: BalanceRole) {
        loop {
            for of_topic in partitions.chunk_by(|first, other| first.topic == other.topic) {
                self.balance_by(of_topic, BalanceScope::Topic, role);
            }
            // Balancing the total can enable further moves within a topic.
            if !self.balance_by(partitions, BalanceScope::Total, role) {
                return;
            }
        }
    }

    /// Returns whether anything moved.
    fn balance_by(
        &mut self,
        partitions: &[&'a TopicPartition],
        measure: BalanceScope,
        role: BalanceRole,
    ) -> bool {
        let candidates: Vec<i32> = self.candidates.keys().copied().collect();
        let Some(first) = partitions.first() else { return false };
        let mut has_moved = false;
        loop {
            let load = |id: i32| {
                let (of_topic, total) = self.load(role).of(&first.topic, id);
                if measure == BalanceScope::Topic { (of_topic, total) } else { (total, 0) }
            };
            let pairs =
                candidates.iter().flat_map(|from| candidates.iter().map(move |to| (*from, *to)));
            let mut pairs: Vec<_> =
                pairs.filter(|(from, to)| load(*from).0 >= load(*to).0 + 2).collect();
            pairs.sort_by_key(|(from, to)| {
                let (from, to) = (load(*from), load(*to));
                Reverse((from.0 - to.0, from.1 - to.1))
            });
            let step = pairs.into_iter().find_map(|(from, to)| {
                let fits =
                    |partition: &&&'a TopicPartition| self.can_transfer(partition, from, to, role);
                partitions.iter().find(fits).map(|partition| (*partition, from, to))
            });
            let Some((partition, from, to)) = step else { return has_moved };
            self.transfer(partition, from, to, role);
            has_moved = true;
        }
    }

    fn load(&self, role: BalanceRole) -> &Load<'a> {
        match role {
            BalanceRole::Replica => &self.replica_load,
            BalanceRole::Leader => &self.leader_load,
        }
    }

    /// Returns whether a transfer preserves the topic's balance and the partition's rack spread.
    fn can_transfer(
        &self,
        partition: &TopicPartition,
        from: i32,
        to: i32,
        role: BalanceRole,
    ) -> bool {
        let replicas = self.replicas_of(partition);
        let of_topic = |id| self.load(role).of(&partition.topic, id).0;
        if of_topic(from) <= of_topic(to) {
            return false;
        }
        match role {
            BalanceRole::Leader => replicas.first() == Some(&from) && replicas.contains(&to),
            BalanceRole::Replica => {
                let after = replicas.iter().map(|id| if *id == from { to } else { *id });
                let (has_it, takes_it) = (replicas.contains(&from), !replicas.contains(&to));
                has_it
                    && takes_it
                    && self.rack_count(after) >= self.rack_count(replicas.iter().copied())
            }
        }
    }

    /// Replaces `from` with `to` in the partition's replica list.
    fn transfer(&mut self, partition: &'a TopicPartition, from: i32, to: i32, role: BalanceRole) {
        let swap = |id: &i32| match *id {
            id if id == from => to,
            id if id == to && role == BalanceRole::Leader => from,
            id => id,
        };
        let replicas = self.replicas_of(partition).iter().map(swap).collect();
        self.set(partition, replicas);
    }
}

#[cfg(test)]
mod tests;
