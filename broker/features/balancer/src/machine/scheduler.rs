//! Carries out the queue: starts, cancels and retires moves.
//!
//! A move reaches its target in steps. Each step is an ordinary reassignment that adds at most one replica. A blocked
//! move keeps its place in the queue but occupies no capacity, so it does not delay other moves.

use broker_client::json_api::balancer::Blocked;
use controller::command::MoveChange;
use controller::features::balancer::image::MoveReason;

use crate::planner::Disks;
use crate::planner::model::{Model, Partition, Presence, Replicas, Slot};

/// The share of `barnabas.balance.moves.per.broker` that one step occupies, in tenths.
const WEIGHT: usize = 10;
const EMPTY_WEIGHT: usize = 1;
/// A stalled step counts only for its destination, so that an overloaded broker does not get more and more steps. It
/// must not hold back the steps from its leader to other brokers.
const STALLED_WEIGHT: usize = 5;

/// The conditions that apply to all moves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holds {
    pub is_paused: bool,
    pub is_isr_shrinking: bool,
}

/// The decision about one partition that is queued or being reassigned.
#[derive(Debug)]
pub(super) struct Decision {
    /// An index into [`Model::partitions`].
    pub index: usize,
    pub change: Option<MoveChange>,
    pub blocked: Option<Blocked>,
    pub is_complete: bool,
}

struct Scheduler<'a> {
    model: &'a Model<'a>,
    holds: Holds,
    disks: Disks,
    /// The weight of the steps that each broker sends as a leader, and receives.
    sending: Vec<usize>,
    receiving: Vec<usize>,
}

/// Decides about every partition that is queued or being reassigned, running ones first and then in priority order.
pub(super) fn schedule(
    model: &Model<'_>,
    holds: Holds,
    is_stalled: impl Fn(&Partition<'_>) -> bool,
) -> Vec<Decision> {
    let is_moving =
        |partition: &Partition<'_>| partition.queued.is_some() || partition.state.is_reassigning();
    let mut order: Vec<usize> =
        (0..model.partitions.len()).filter(|index| is_moving(&model.partitions[*index])).collect();
    order.sort_by_cached_key(|index| {
        let partition = &model.partitions[*index];
        let reason = partition.queued.map(|queued| queued.reason);
        (
            !partition.state.is_reassigning(),
            !is_repair(model, partition),
            reason,
            partition.state.isr.len(),
        )
    });
    let idle = vec![0; model.brokers.len()];
    let disks = model.disks.clone();
    let mut scheduler = Scheduler { model, holds, disks, sending: idle.clone(), receiving: idle };
    let decide = |index| scheduler.decide(index, is_stalled(&model.partitions[index]));
    order.into_iter().map(decide).collect()
}

/// Returns the replicas that the target does not include.
fn surplus<'a>(
    partition: &'a Partition<'_>,
) -> impl Iterator<Item = protocol_codec::BrokerId> + 'a {
    partition.established().filter(|id| partition.target().all(|other| other != *id))
}

/// Returns whether the move replaces a replica on an offline broker.
fn is_repair(model: &Model<'_>, partition: &Partition<'_>) -> bool {
    surplus(partition).any(|id| model.broker(id).presence != Presence::Online)
}

/// Returns whether the replicas that the move removes are in directories that have reached the target usage.
fn is_relieved(model: &Model<'_>, partition: &Partition<'_>) -> bool {
    let target = model.config.disk_target_percent();
    surplus(partition).all(|id| {
        let log = partition.log(model.slot(id));
        log.is_some_and(|log| model.disks.space(log.slot, log.dir).excess(target) == 0)
    })
}

/// Returns the replicas that remain after the running step, if any.
fn remaining<'a>(
    partition: &'a Partition<'_>,
) -> impl Iterator<Item = protocol_codec::BrokerId> + 'a {
    let state = partition.state;
    state.replicas.iter().copied().filter(move |id| !state.removing_replicas.contains(id))
}

/// Returns whether the running step has finished its copy, and waits for a replica that the target does not include.
/// That replica may never return, so the next step replaces this one.
fn awaits_surplus(partition: &Partition<'_>) -> bool {
    !partition.state.awaits_added_replica()
        && remaining(partition).any(|id| {
            !partition.state.isr.contains(&id) && partition.target().all(|other| other != id)
        })
}

impl Scheduler<'_> {
    fn decide(&mut self, index: usize, is_stalled: bool) -> Decision {
        let partition = &self.model.partitions[index];
        let state = partition.state;
        let mut decision = Decision { index, change: None, blocked: None, is_complete: false };
        if let Some(queued) = partition.queued {
            decision.is_complete = !state.is_reassigning() && state.replicas == queued.target;
            let error = self.check_destinations(partition).err();
            let is_replanned = if queued.reason == MoveReason::Requested {
                error.is_some() && self.needs_healing(partition)
            } else {
                error.is_some() || self.is_obsolete(partition, queued.reason)
            };
            if decision.is_complete || is_replanned {
                return Decision { change: Some(MoveChange::Remove), ..decision };
            }
            let is_off_course = state.adding_replicas.iter().any(|id| !queued.target.contains(id))
                || state.removing_replicas.iter().any(|id| queued.target.contains(id));
            // An offline destination can resume its copy later, but a full one has to stop.
            let is_full = matches!(error, Some(Blocked::NoDiskSpace { .. }));
            if state.is_reassigning() && (is_off_course || is_full) {
                return Decision { change: Some(MoveChange::Revert), blocked: error, ..decision };
            }
        }
        if state.is_reassigning() && !awaits_surplus(partition) {
            decision.blocked = self.continue_step(partition, is_stalled).err();
        } else {
            match self.start_step(partition) {
                Ok(step) => {
                    decision.change = step.map(|step| MoveChange::Start(self.model.ids(&step)))
                }
                Err(blocked) => decision.blocked = Some(blocked),
            }
        }
        decision
    }

    /// Returns whether healing has to replace a replica, which takes priority over an operator's blocked move.
    fn needs_healing(&self, partition: &Partition<'_>) -> bool {
        !self.model.topics[partition.topic].is_excluded
            && partition.established().any(|id| self.model.broker(id).presence == Presence::Lost)
    }

    /// Returns whether the reason for an automatic move has disappeared.
    fn is_obsolete(&self, partition: &Partition<'_>, reason: MoveReason) -> bool {
        let model = self.model;
        let is_draining = |id| model.broker(id).drain.is_some();
        if surplus(partition).any(is_draining) {
            return false;
        }
        let is_unwanted = !model.config.heals || model.topics[partition.topic].is_excluded;
        is_unwanted
            || reason == MoveReason::Drain
            || reason == MoveReason::LostBroker && !is_repair(model, partition)
            || reason == MoveReason::FullDisk && is_relieved(model, partition)
    }

    /// Checks for destinations that are absent, cordoned, draining or too full to take the partition.
    fn check_destinations(&self, partition: &Partition<'_>) -> Result<(), Blocked> {
        let model = self.model;
        let limit_percent = self.model.config.disk_limit_percent();
        for id in partition.target().filter(|id| !partition.is_established(*id)) {
            let slot = model.slot(id);
            if model.brokers[slot].presence >= Presence::Absent {
                return Err(Blocked::BrokerOffline { broker: id.0 });
            }
            let no_space = Blocked::NoDiskSpace { broker: id.0, limit_percent };
            let checked = match partition.log(slot) {
                // The model has already reserved the space of a running step, and later reports name its directory.
                None if partition.state.has_replica(id) => Ok(()),
                Some(log) if partition.state.has_replica(id) => {
                    let fits = model.disks.space(slot, log.dir).excess(limit_percent) == 0;
                    fits.then_some(()).ok_or(no_space)
                }
                Some(_) | None => model.check_space(
                    &model.disks,
                    slot,
                    partition.size.unwrap_or(0),
                    limit_percent,
                ),
            };
            match checked {
                Ok(()) | Err(Blocked::BrokerOffline { .. } | Blocked::NoStatistics { .. }) => {}
                Err(blocked) => return Err(blocked),
            }
        }
        Ok(())
    }

    /// Accounts for a running step, or returns the reason why it cannot complete.
    fn continue_step(
        &mut self,
        partition: &Partition<'_>,
        is_stalled: bool,
    ) -> Result<(), Blocked> {
        let model = self.model;
        let state = partition.state;
        state.leader.ok_or(Blocked::NoLeader)?;
        let is_missing = |id: &_| !state.isr.contains(id) && !state.removing_replicas.contains(id);
        // A step that adds no missing replica waits for the replicas that stay.
        let awaited =
            if state.awaits_added_replica() { &state.adding_replicas } else { &state.replicas };
        let awaited = model.slots(awaited.iter().copied().filter(is_missing));
        let brokers = || awaited.iter().map(|slot| &model.brokers[*slot]);
        if let Some(offline) = brokers().find(|broker| broker.presence != Presence::Online) {
            return Err(Blocked::BrokerOffline { broker: offline.id.0 });
        }
        awaited.iter().for_each(|slot| self.occupy(partition, *slot, is_stalled));
        let stalled = brokers().next().filter(|_| is_stalled);
        stalled.map_or(Ok(()), |broker| Err(Blocked::NotCatchingUp { broker: broker.id.0 }))
    }

    /// Returns the next step of a queued move, or `None` if it has to wait for other moves.
    fn start_step(&mut self, partition: &Partition<'_>) -> Result<Option<Replicas>, Blocked> {
        let model = self.model;
        if self.holds.is_paused {
            return Err(Blocked::Paused);
        }
        let leader = model.slot(partition.state.leader.ok_or(Blocked::NoLeader)?);
        let current = model.slots(remaining(partition));
        let target = model.slots(partition.target());
        let missing: Replicas =
            target.iter().copied().filter(|slot| !current.contains(slot)).collect();
        if missing.is_empty() {
            return Ok(Some(target));
        }
        if self.holds.is_isr_shrinking && !is_repair(model, partition) {
            return Err(Blocked::IsrShrinking);
        }
        let size = partition.copyable_size()?;
        let limit = model.config.disk_limit_percent();
        missing.iter().try_for_each(|slot| model.check_space(&model.disks, *slot, size, limit))?;
        let (added, step) = next_step(model, &current, &target, &missing);
        let capacity = model.config.moves_per_broker * WEIGHT;
        if self.sending[leader] >= capacity
            || self.receiving[added] >= capacity
            || model.check_space(&self.disks, added, size, limit).is_err()
        {
            return Ok(None);
        }
        self.occupy(partition, added, false);
        self.disks.reserve(added, size);
        Ok(Some(step))
    }

    fn occupy(&mut self, partition: &Partition<'_>, destination: Slot, is_stalled: bool) {
        // Another tool may keep more reassignments running than the limit allows, which would stop healing.
        if partition.is_external() {
            return;
        }
        let weight = match partition.size {
            Some(0) => EMPTY_WEIGHT,
            _ if is_stalled => STALLED_WEIGHT,
            _ => WEIGHT,
        };
        self.receiving[destination] += weight;
        if let Some(leader) = partition.state.leader.filter(|_| !is_stalled) {
            self.sending[self.model.slot(leader)] += weight;
        }
    }
}

/// Returns the replica that the next step adds, and the replicas after that step. An intermediate step replaces an
/// offline replica first, and otherwise keeps as many racks as possible.
fn next_step(
    model: &Model<'_>,
    current: &Replicas,
    target: &Replicas,
    missing: &[Slot],
) -> (Slot, Replicas) {
    if let [only] = missing {
        return (*only, target.clone());
    }
    let mut best = None;
    for &added in missing {
        let surplus = current.iter().enumerate().filter(|(_, slot)| !target.contains(slot));
        for replaced in surplus.map(Some).chain([None]) {
            let mut step = current.clone();
            match replaced {
                Some((at, _)) => step[at] = added,
                None => step.push(added),
            }
            let is_offline =
                replaced.map(|(_, slot)| model.brokers[*slot].presence != Presence::Online);
            best = best.max(Some((is_offline, model.rack_count(&step), added, step)));
        }
    }
    best.map(|(_, _, added, step)| (added, step)).unwrap_or_default()
}
