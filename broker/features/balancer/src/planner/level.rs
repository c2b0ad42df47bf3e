//! Evens out the number of replicas or preferred leaders per broker: first within each topic, then in total.
//!
//! Every step goes from the fullest broker that has a suitable partition to the emptiest, so no broker both gives and
//! receives without need. It takes the smallest suitable partition, which copies the fewest bytes.

use broker_client::json_api::balancer::Blocked;
use controller::features::balancer::image::MoveReason;

use super::Planner;
use super::model::{Model, Slot};

/// The count per broker, for each topic and in total.
#[derive(Debug)]
pub(super) struct Load {
    /// One row per topic, with one column per broker.
    by_topic: Vec<i32>,
    total: Vec<i32>,
}

impl Load {
    pub(super) fn new(model: &Model<'_>) -> Self {
        let brokers = model.brokers.len();
        Self { by_topic: vec![0; model.topics.len() * brokers], total: vec![0; brokers] }
    }

    /// Returns the topic's count and the total, in that order, because traffic tends to concentrate in one topic.
    pub(super) fn of(&self, topic: usize, slot: Slot) -> (i32, i32) {
        (self.by_topic[topic * self.total.len() + slot], self.total[slot])
    }

    pub(super) fn add(&mut self, topic: usize, slot: Slot, count: i32) {
        self.by_topic[topic * self.total.len() + slot] += count;
        self.total[slot] += count;
    }
}

/// The count to even out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// No destination may exceed `limit` percent of a disk.
    Replica { limit: u8 },
    /// Like `Replica`, and no destination gets more than the average number of replicas.
    Fill { limit: u8 },
    /// Changing the preferred leader copies no data.
    Leader,
}

/// The brokers and the rules of one call to [`Planner::level`].
struct Pool<'a> {
    role: Role,
    reason: MoveReason,
    sources: Vec<Slot>,
    receivers: &'a [Slot],
    /// The total at which a receiver gets no more.
    total_max: i32,
}

impl Planner<'_> {
    /// Moves load to `receivers` from all online candidates, until no allowed step closes a gap of two or more.
    /// `partitions` must be sorted.
    ///
    /// This terminates because each step improves either a topic's balance, or the total without harming any topic.
    pub(super) fn level(
        &mut self,
        partitions: &[usize],
        role: Role,
        receivers: &[Slot],
        reason: MoveReason,
    ) {
        let sources = self.online_candidates();
        let sum: i32 = sources.iter().map(|slot| self.replicas.total[*slot]).sum();
        let count = i32::try_from(sources.len()).unwrap_or(i32::MAX).max(1);
        let total_max =
            if let Role::Fill { .. } = role { (sum + count - 1) / count } else { i32::MAX };
        let pool = Pool { role, reason, sources, receivers, total_max };
        let model = self.model;
        let topic = |index: &usize| model.partitions[*index].topic;
        loop {
            let mut has_moved = false;
            for of_topic in partitions.chunk_by(|a, b| topic(a) == topic(b)) {
                has_moved |= self.level_once(of_topic, of_topic.first().map(topic), &pool);
            }
            if !(self.level_once(partitions, None, &pool) || has_moved) {
                return;
            }
        }
    }

    /// Blocks one partition for each broker in `slots` that lacks the disk space for its share of the replicas.
    /// Otherwise the plan would look balanced.
    pub(super) fn report_full_receivers(
        &mut self,
        partitions: &[usize],
        slots: &[Slot],
        limit: u8,
    ) {
        let totals = &self.replicas.total;
        let most = slots.iter().map(|slot| totals[*slot]).max().unwrap_or(0);
        for &to in slots.iter().filter(|slot| totals[**slot] + 2 <= most) {
            let lacks_space = |&index: &usize| {
                let replicas = &self.placement[index];
                let topic = self.model.partitions[index].topic;
                let is_source = |from: &Slot| {
                    totals[*from] >= totals[to] + 2
                        && self.replicas.of(topic, *from).0 > self.replicas.of(topic, to).0
                        && self.model.keeps_racks(replicas, *from, to)
                };
                if !replicas.iter().any(is_source) || self.blocked.contains_key(&index) {
                    return None;
                }
                let blocked = self.check_receiver(index, to, limit).err()?;
                matches!(blocked, Blocked::NoDiskSpace { .. }).then_some((index, blocked))
            };
            if let Some((index, blocked)) = partitions.iter().find_map(lacks_space) {
                self.blocked.insert(index, (MoveReason::Requested, blocked));
            }
        }
    }

    /// Evens out the counts of one topic, or the totals. Each pair of brokers considers a partition once. Returns
    /// whether anything moved.
    fn level_once(&mut self, partitions: &[usize], topic: Option<usize>, pool: &Pool<'_>) -> bool {
        let most = pool.sources.iter().map(|slot| self.count(pool.role, topic, *slot).0).max();
        let least = pool.receivers.iter().map(|slot| self.count(pool.role, topic, *slot).0).min();
        if partitions.is_empty() || most.zip(least).is_none_or(|(most, least)| most < least + 2) {
            return false;
        }
        let brokers = self.model.brokers.len();
        let held = self.held_by_size(partitions, pool.role);
        let mut cursors = vec![0; brokers * brokers];
        let mut sources = pool.sources.clone();
        let mut receivers = pool.receivers.to_vec();
        let mut has_moved = false;
        'steps: loop {
            sources.sort_by_key(|slot| self.count(pool.role, topic, *slot));
            receivers.sort_by_key(|slot| self.count(pool.role, topic, *slot));
            for &from in sources.iter().rev() {
                for &to in &receivers {
                    if self.count(pool.role, topic, from).0 < self.count(pool.role, topic, to).0 + 2
                    {
                        break;
                    }
                    let cursor = &mut cursors[from * brokers + to];
                    while let Some(&index) = held[from].get(*cursor) {
                        *cursor += 1;
                        if self.can_transfer(index, from, to, pool) {
                            self.replace(index, from, to, pool.reason);
                            has_moved = true;
                            continue 'steps;
                        }
                    }
                }
            }
            return has_moved;
        }
    }

    /// Returns the partitions that each broker holds or leads, smallest first.
    fn held_by_size(&self, partitions: &[usize], role: Role) -> Vec<Vec<usize>> {
        let mut sorted = partitions.to_vec();
        sorted.sort_by_key(|index| self.model.partitions[*index].size);
        let mut held = vec![Vec::new(); self.model.brokers.len()];
        let counted = if role == Role::Leader { 1 } else { usize::MAX };
        for index in sorted {
            self.placement[index].iter().take(counted).for_each(|slot| held[*slot].push(index));
        }
        held
    }

    fn count(&self, role: Role, topic: Option<usize>, slot: Slot) -> (i32, i32) {
        let load = if role == Role::Leader { &self.leaders } else { &self.replicas };
        topic.map_or((load.total[slot], 0), |topic| load.of(topic, slot))
    }

    /// Returns whether a transfer preserves the topic's balance and the partition's racks, and fits on the disk.
    fn can_transfer(&self, index: usize, from: Slot, to: Slot, pool: &Pool<'_>) -> bool {
        let replicas = &self.placement[index];
        let topic = Some(self.model.partitions[index].topic);
        if self.count(pool.role, topic, from).0 <= self.count(pool.role, topic, to).0 {
            return false;
        }
        if self.model.is_leader_rack(index, from) && !self.model.is_leader_rack(index, to) {
            return false;
        }
        let (Role::Replica { limit } | Role::Fill { limit }) = pool.role else {
            return replicas.first() == Some(&from) && replicas.contains(&to);
        };
        if !replicas.contains(&from)
            || replicas.contains(&to)
            || self.replicas.total[to] >= pool.total_max
        {
            return false;
        }
        self.model.keeps_racks(replicas, from, to) && self.check_receiver(index, to, limit).is_ok()
    }
}
