//! The goals that the balancer pursues without a submitted plan. The caller runs them in priority order, and a later
//! goal leaves the partitions of an earlier one alone.

use std::cmp::Reverse;

use broker_client::json_api::balancer::Blocked;
use controller::features::balancer::image::{DrainOptions, MoveReason};

use super::Planner;
use super::level::Role;
use super::model::{Partition, Presence, Slot};

impl Planner<'_> {
    /// Replaces the replicas of lost brokers, and then those of draining brokers.
    pub(crate) fn evacuate(&mut self) {
        let model = self.model;
        // Partitions with the fewest in-sync replicas choose their destinations first.
        let mut affected: Vec<usize> = (0..model.partitions.len()).collect();
        affected
            .retain(|index| self.placement[*index].iter().any(|slot| !self.is_candidate[*slot]));
        affected.sort_by_key(|index| model.partitions[*index].state.isr.len());
        for reason in [MoveReason::LostBroker, MoveReason::Drain] {
            for &index in &affected {
                let partition = &model.partitions[index];
                for slot in self.placement[index].clone() {
                    let broker = &model.brokers[slot];
                    let options = if reason == MoveReason::Drain {
                        broker.drain
                    } else {
                        // A replica in a rack that already has one is better than a missing replica.
                        let options =
                            DrainOptions { allow_fewer_racks: true, allow_fewer_replicas: false };
                        let is_excluded = model.topics[partition.topic].is_excluded;
                        (broker.presence == Presence::Lost && !is_excluded).then_some(options)
                    };
                    let Some(options) = options else { continue };
                    let fitted = if partition.is_external() {
                        Err(Blocked::ExternalReassignment)
                    } else {
                        self.fit(index, |other| other == slot, self.placement[index].len(), options)
                    };
                    self.apply(index, reason, fitted);
                }
            }
        }
    }

    /// Chooses another destination, if there is one, for a running move off a lost or draining broker.
    pub(crate) fn redirect(&mut self, index: usize) {
        let model = self.model;
        let partition = &self.model.partitions[index];
        let reason = partition.queued.map(|queued| queued.reason);
        let Some(reason @ (MoveReason::LostBroker | MoveReason::Drain)) = reason else { return };
        let state = partition.state;
        for id in state.adding_replicas.iter().filter(|id| !state.isr.contains(id)) {
            self.move_off(index, model.slot(*id), model.config.disk_limit_percent(), reason);
        }
    }

    /// Returns the partitions that optional goals may move: those that are healthy, idle and placed automatically.
    pub(crate) fn movable(&self, is_cooling_down: impl Fn(usize) -> bool) -> Vec<usize> {
        let is_movable = |index: &usize| {
            let partition = &self.model.partitions[*index];
            let topic = &self.model.topics[partition.topic];
            let state = partition.state;
            let is_busy = partition.queued.is_some()
                || state.is_reassigning()
                || self.changed.contains_key(index);
            let is_fixed = topic.is_manual || topic.is_excluded || self.blocked.contains_key(index);
            !is_busy && !is_fixed && self.is_healthy(partition) && !is_cooling_down(*index)
        };
        (0..self.placement.len()).filter(is_movable).collect()
    }

    /// Returns whether the partition has a leader, and each replica is in sync or on a full disk. A full disk takes its
    /// replicas out of the ISR, and they cannot return until some of them have moved.
    fn is_healthy(&self, partition: &Partition<'_>) -> bool {
        let model = self.model;
        let state = partition.state;
        let is_on_full_disk = |slot: Slot| {
            model.brokers[slot].presence == Presence::Online
                && partition.log(slot).is_some_and(|log| {
                    model.disks.space(slot, log.dir).excess(model.config.disk_percent) > 0
                })
        };
        let mut out_of_sync = state.replicas.iter().filter(|id| !state.isr.contains(id));
        state.leader.is_some() && out_of_sync.all(|id| is_on_full_disk(model.slot(*id)))
    }

    /// Moves replicas off the broker's directories that are above the disk threshold, until they reach the target
    /// usage. No destination exceeds the target usage, so the replicas do not move again.
    pub(crate) fn relieve(&mut self, slot: Slot, movable: &[usize]) {
        let model = self.model;
        let reason = MoveReason::FullDisk;
        let threshold = model.config.disk_percent;
        let target = model.config.disk_target_percent();
        for (dir, usage) in
            model.brokers[slot].report.iter().flat_map(|report| &report.dirs).enumerate()
        {
            let size = |index: usize| {
                model.partitions[index]
                    .log(slot)
                    .filter(|log| log.dir == dir)
                    .map_or(0, |log| log.size)
            };
            let leaving =
                (0..self.placement.len()).filter(|index| !self.placement[*index].contains(&slot));
            let mut space = usage.space;
            space.used = space.used.saturating_sub(leaving.map(size).sum());
            if space.excess(threshold) == 0 {
                continue;
            }
            let mut candidates = movable.to_vec();
            candidates.retain(|index| size(*index) > 0);
            candidates.sort_by_key(|index| Reverse(size(*index)));
            for &index in &candidates {
                if size(index) <= space.excess(target) && self.move_off(index, slot, target, reason)
                {
                    space.used -= size(index);
                }
            }
            // The remaining partitions are larger than necessary, so one moves only if the disk is still too full.
            for &index in candidates.iter().rev() {
                if space.excess(threshold) > 0 && self.move_off(index, slot, target, reason) {
                    space.used = space.used.saturating_sub(size(index));
                }
            }
        }
    }

    fn move_off(&mut self, index: usize, from: Slot, limit: u8, reason: MoveReason) -> bool {
        if self.changed.contains_key(&index) || !self.placement[index].contains(&from) {
            return false;
        }
        let mut others = self.placement[index].clone();
        others.retain(|slot| *slot != from);
        let needs_rack = self.model.adds_rack(&others, from);
        let was_candidate = std::mem::replace(&mut self.is_candidate[from], false);
        let chosen = self.choose(index, &others, needs_rack, limit);
        self.is_candidate[from] = was_candidate;
        chosen.map(|to| self.replace(index, from, to, reason)).is_ok()
    }

    /// Restores rack diversity, and gives the `new` brokers their share of the replicas.
    pub(crate) fn fill(&mut self, new: &[Slot], movable: &[usize]) {
        let limit = self.model.config.disk_percent;
        self.repair_racks(movable, limit, MoveReason::RackRepair);
        self.level(movable, Role::Fill { limit }, new, MoveReason::NewBroker);
    }
}
