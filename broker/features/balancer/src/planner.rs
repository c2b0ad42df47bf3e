//! Chooses the target replicas of partitions. One planner serves drains, submitted plans and healing.
//!
//! A plan starts from the placement that the queued moves will produce, so planning twice adds nothing. Every step puts
//! at most one replica of a partition on each broker, keeps the partition's rack diversity unless the caller allows
//! otherwise, and respects the disk limit of the destination. It prefers leaders in the topic's `barnabas.leader.racks`.

mod disks;
mod healing;
mod level;
pub(crate) mod model;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use broker_client::json_api::balancer::Blocked;
use controller::features::balancer::image::{DrainOptions, MoveReason};
use controller::image::leader_racks::order_replicas;

pub(crate) use self::disks::Disks;
use self::level::{Load, Role};
use self::model::{Model, Presence, Replicas, Slot};

/// A plan in progress. Partitions are indexes into [`Model::partitions`].
#[derive(Debug)]
pub(crate) struct Planner<'a> {
    model: &'a Model<'a>,
    /// The target of every partition.
    placement: Vec<Replicas>,
    /// The partitions whose target this planner has changed, with the first reason.
    changed: BTreeMap<usize, MoveReason>,
    /// The partitions that have to move and cannot.
    pub blocked: BTreeMap<usize, (MoveReason, Blocked)>,
    /// Whether each broker may be given replicas.
    is_candidate: Vec<bool>,
    replicas: Load,
    leaders: Load,
    disks: Disks,
    /// The directory of each replica that is planned and not yet being copied.
    reserved: HashMap<(usize, Slot), usize>,
}

impl<'a> Planner<'a> {
    /// Starts a plan in which all brokers that are neither draining nor lost may be given replicas.
    pub(crate) fn new(model: &'a Model<'a>) -> Self {
        let stays = |broker: &model::Broker<'_>| {
            broker.drain.is_none() && broker.presence != Presence::Lost
        };
        let mut planner = Self {
            model,
            placement: vec![Replicas::new(); model.partitions.len()],
            changed: BTreeMap::new(),
            blocked: BTreeMap::new(),
            is_candidate: model.brokers.iter().map(stays).collect(),
            replicas: Load::new(model),
            leaders: Load::new(model),
            disks: model.disks.clone(),
            reserved: HashMap::new(),
        };
        for (index, partition) in model.partitions.iter().enumerate() {
            planner.set_target(index, model.slots(partition.target()));
        }
        planner
    }

    /// Returns the partitions whose target differs from the one that they had before this plan.
    pub(crate) fn moves(&self) -> impl Iterator<Item = (usize, MoveReason, &[Slot])> {
        let changed =
            self.changed.iter().map(|(index, reason)| (*index, *reason, self.target(*index)));
        changed.filter(|(index, _, target)| {
            *self.model.slots(self.model.partitions[*index].target()) != **target
        })
    }

    pub(crate) fn target(&self, index: usize) -> &[Slot] {
        &self.placement[index]
    }

    /// Uses exactly these replicas, if the new ones have enough space.
    pub(crate) fn assign(&mut self, index: usize, replicas: Replicas) {
        let limit = self.model.config.disk_limit_percent();
        let checked = replicas.iter().try_for_each(|slot| self.check_receiver(index, *slot, limit));
        self.apply(index, MoveReason::Requested, checked.map(|()| replicas));
    }

    /// Balances the `chosen` partitions across exactly the brokers in `slots`. `factor` overrides their replication
    /// factor.
    pub(crate) fn spread(
        &mut self,
        chosen: &[usize],
        slots: &[Slot],
        factor: Option<usize>,
        options: DrainOptions,
    ) {
        self.is_candidate =
            (0..self.model.brokers.len()).map(|slot| slots.contains(&slot)).collect();
        let is_leaving: Vec<bool> = self.is_candidate.iter().map(|stays| !stays).collect();
        self.fit_all(chosen, &is_leaving, factor, options);
        let mut placed = chosen.to_vec();
        placed.retain(|index| {
            !self.blocked.contains_key(index) && !self.model.partitions[*index].is_external()
        });
        let limit = self.model.config.disk_limit_percent();
        self.repair_racks(&placed, limit, MoveReason::Requested);
        self.level(&placed, Role::Replica { limit }, slots, MoveReason::Requested);
        self.level(&placed, Role::Leader, slots, MoveReason::Requested);
        self.report_full_receivers(&placed, slots, limit);
    }

    /// Moves the replicas of the `chosen` partitions off the brokers in `slots`. `factor` overrides their replication
    /// factor.
    pub(crate) fn drain(
        &mut self,
        chosen: &[usize],
        slots: &[Slot],
        factor: Option<usize>,
        options: DrainOptions,
    ) {
        let is_leaving: Vec<bool> =
            (0..self.model.brokers.len()).map(|slot| slots.contains(&slot)).collect();
        slots.iter().for_each(|slot| self.is_candidate[*slot] = false);
        self.fit_all(chosen, &is_leaving, factor, options);
        self.level_changed_leaders();
    }

    fn fit_all(
        &mut self,
        chosen: &[usize],
        is_leaving: &[bool],
        factor: Option<usize>,
        options: DrainOptions,
    ) {
        for &index in chosen {
            let wanted = factor.unwrap_or(self.placement[index].len());
            let fitted = self.fit(index, |slot| is_leaving[slot], wanted, options);
            self.apply(index, MoveReason::Requested, fitted);
        }
    }

    /// Balances the preferred leaders among the partitions that move anyway.
    pub(crate) fn level_changed_leaders(&mut self) {
        let changed: Vec<usize> = self.changed.keys().copied().collect();
        self.level(&changed, Role::Leader, &self.online_candidates(), MoveReason::Requested);
    }

    fn online_candidates(&self) -> Vec<Slot> {
        let is_online = |slot: &Slot| self.model.brokers[*slot].presence == Presence::Online;
        (0..self.is_candidate.len())
            .filter(|slot| self.is_candidate[*slot])
            .filter(is_online)
            .collect()
    }

    /// Returns `wanted` replicas for a partition, without the leaving brokers and with as few new ones as possible.
    fn fit(
        &self,
        index: usize,
        is_leaving: impl Fn(Slot) -> bool,
        wanted: usize,
        options: DrainOptions,
    ) -> Result<Replicas, Blocked> {
        let model = self.model;
        let before = &self.placement[index];
        // Surviving replicas stay in front: they already have the data, so they make better leaders than new ones.
        let mut replicas: Replicas =
            before.iter().copied().filter(|slot| !is_leaving(*slot)).collect();
        if replicas.len() == before.len() && replicas.len() == wanted {
            return Ok(replicas);
        }
        let racks =
            if options.allow_fewer_racks { 0 } else { model.rack_count(before).min(wanted) };
        self.shrink(index, &mut replicas, wanted);
        while replicas.len() < wanted {
            let needs_rack = model.rack_count(&replicas) + (wanted - replicas.len()) <= racks;
            match self.choose(index, &replicas, needs_rack, model.config.disk_limit_percent()) {
                Ok(slot) => replicas.push(slot),
                Err(Blocked::TooFewBrokers) if options.allow_fewer_replicas => {
                    self.check_survivors(&replicas)?;
                    break;
                }
                Err(blocked) => return Err(blocked),
            }
        }
        self.order(index, &mut replicas);
        let keeps_racks = model.rack_count(&replicas) >= racks.min(replicas.len());
        keeps_racks.then_some(replicas).ok_or(Blocked::NoEligibleRack)
    }

    /// Drops replicas until `wanted` are left: offline ones first, then those that add no rack, then the most loaded.
    fn shrink(&self, index: usize, replicas: &mut Replicas, wanted: usize) {
        let topic = self.model.partitions[index].topic;
        while replicas.len() > wanted {
            let spare = (0..replicas.len()).max_by_key(|at| {
                let mut others = replicas.clone();
                let slot = others.remove(*at);
                let is_offline = self.model.brokers[slot].presence != Presence::Online;
                (
                    is_offline,
                    !self.adds_leader_rack(index, &others, slot),
                    !self.model.adds_rack(&others, slot),
                    *at > 0,
                    self.replicas.of(topic, slot),
                )
            });
            replicas.remove(spare.unwrap_or(0));
        }
    }

    /// Checks that a lower replication factor leaves the partition on online brokers only.
    fn check_survivors(&self, replicas: &[Slot]) -> Result<(), Blocked> {
        let brokers = replicas.iter().map(|slot| &self.model.brokers[*slot]);
        let mut staying = brokers.filter(|broker| broker.drain.is_none()).peekable();
        staying.peek().ok_or(Blocked::TooFewBrokers)?;
        let offline = staying.find(|broker| broker.presence != Presence::Online);
        offline.map_or(Ok(()), |broker| Err(Blocked::BrokerOffline { broker: broker.id.0 }))
    }

    /// Picks the broker for one more replica besides `others`: in an unused rack if possible, and the least loaded.
    fn choose(
        &self,
        index: usize,
        others: &[Slot],
        needs_rack: bool,
        limit: u8,
    ) -> Result<Slot, Blocked> {
        let topic = self.model.partitions[index].topic;
        let mut best = None;
        let mut blocked = Blocked::TooFewBrokers;
        let mut lacks_rack = false;
        let free = (0..self.is_candidate.len())
            .filter(|slot| self.is_candidate[*slot] && !others.contains(slot));
        for slot in free {
            let adds_rack = self.model.adds_rack(others, slot);
            if needs_rack && !adds_rack {
                lacks_rack = true;
                continue;
            }
            let gain = (adds_rack, self.adds_leader_rack(index, others, slot));
            let rank = (Reverse(gain), self.replicas.of(topic, slot), slot);
            if best.is_none_or(|best| rank < best) {
                match self.check_receiver(index, slot, limit) {
                    Ok(()) => best = Some(rank),
                    Err(reason) => blocked = reason,
                }
            }
        }
        if lacks_rack && matches!(blocked, Blocked::TooFewBrokers | Blocked::BrokerOffline { .. }) {
            blocked = Blocked::NoEligibleRack;
        }
        best.map(|(_, _, slot)| slot).ok_or(blocked)
    }

    /// Returns whether `slot` is in the partition's leader racks, and none of `others` is.
    fn adds_leader_rack(&self, index: usize, others: &[Slot], slot: Slot) -> bool {
        let is_in_racks = |slot: &Slot| self.model.is_leader_rack(index, *slot);
        is_in_racks(&slot) && !others.iter().any(is_in_racks)
    }

    /// Moves the replicas in the partition's leader racks to the front.
    fn order(&self, index: usize, replicas: &mut Replicas) {
        order_replicas(replicas, index, &|slot| self.model.is_leader_rack(index, slot));
    }

    /// Gives the partition a first replica in its leader racks, where possible.
    fn repair_leader_rack(&mut self, index: usize, limit: u8, reason: MoveReason) {
        let mut replicas = self.placement[index].clone();
        if self.model.topics[self.model.partitions[index].topic].leader_racks.is_empty() {
            return;
        }
        if let Some((last, others)) = replicas.split_last_mut()
            && !self.model.is_leader_rack(index, *last)
            && let Ok(to) = self.choose(index, others, false, limit)
            && self.adds_leader_rack(index, others, to)
        {
            *last = to;
        }
        self.order(index, &mut replicas);
        self.apply(index, reason, Ok(replicas));
    }

    /// Checks that a broker already has the partition, or can receive it within `limit` percent of a disk.
    fn check_receiver(&self, index: usize, slot: Slot, limit: u8) -> Result<(), Blocked> {
        let partition = &self.model.partitions[index];
        if partition.state.has_replica(self.model.brokers[slot].id)
            || self.placement[index].contains(&slot)
        {
            return Ok(());
        }
        self.model.check_space(&self.disks, slot, partition.copyable_size()?, limit)
    }

    /// Moves replicas that share a rack to unused racks, where possible.
    fn repair_racks(&mut self, partitions: &[usize], limit: u8, reason: MoveReason) {
        let available = self.model.rack_count(&self.online_candidates());
        for &index in partitions {
            // Followers move before the preferred leader.
            for at in (0..self.placement[index].len()).rev() {
                if self.model.rack_count(&self.placement[index]) >= available {
                    break;
                }
                let mut others = self.placement[index].clone();
                let from = others.remove(at);
                if !self.model.adds_rack(&others, from)
                    && let Ok(to) = self.choose(index, &others, true, limit)
                {
                    self.replace(index, from, to, reason);
                }
            }
            self.repair_leader_rack(index, limit, reason);
        }
    }

    fn apply(&mut self, index: usize, reason: MoveReason, result: Result<Replicas, Blocked>) {
        match result {
            Ok(replicas) if replicas == self.placement[index] => {}
            // A new target would cancel the other tool's reassignment.
            Ok(_) if self.model.partitions[index].is_external() => {
                self.blocked.entry(index).or_insert((reason, Blocked::ExternalReassignment));
            }
            Ok(replicas) => {
                self.changed.entry(index).or_insert(reason);
                self.set_target(index, replicas);
            }
            Err(blocked) => {
                self.blocked.entry(index).or_insert((reason, blocked));
            }
        }
    }

    /// Puts `to` in the position of `from`. If `to` is a replica already, the two swap positions.
    fn replace(&mut self, index: usize, from: Slot, to: Slot, reason: MoveReason) {
        let swap = |slot: &Slot| match *slot {
            slot if slot == from => to,
            slot if slot == to => from,
            slot => slot,
        };
        let mut replicas = self.placement[index].iter().map(swap).collect();
        self.order(index, &mut replicas);
        self.apply(index, reason, Ok(replicas));
    }

    /// Sets the target of a partition, and updates the counts and the reserved space.
    fn set_target(&mut self, index: usize, replicas: Replicas) {
        let partition = &self.model.partitions[index];
        let topic = partition.topic;
        let size = partition.size.unwrap_or(0);
        let before = std::mem::take(&mut self.placement[index]);
        for &slot in before.iter().filter(|slot| !replicas.contains(slot)) {
            self.replicas.add(topic, slot, -1);
            if let Some(dir) = self.reserved.remove(&(index, slot)) {
                self.disks.release(slot, dir, size);
            }
        }
        for &slot in replicas.iter().filter(|slot| !before.contains(slot)) {
            self.replicas.add(topic, slot, 1);
            if !partition.state.has_replica(self.model.brokers[slot].id)
                && let Some(dir) = self.disks.reserve(slot, size)
            {
                self.reserved.insert((index, slot), dir);
            }
        }
        before.iter().take(1).for_each(|slot| self.leaders.add(topic, *slot, -1));
        replicas.iter().take(1).for_each(|slot| self.leaders.add(topic, *slot, 1));
        self.placement[index] = replicas;
    }
}
