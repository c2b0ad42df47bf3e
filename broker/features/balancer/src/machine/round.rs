//! One round of the balancer: it schedules the queue, plans new moves in priority order, and records the status.

use std::collections::{BTreeMap, BTreeSet};

use controller::command::{BalancerChange, MoveChange};
use controller::features::balancer::image::{BrokerMark, MoveReason, PartitionId, QueuedMove};
use protocol_codec::BrokerId;

use super::progress::{self, Entry};
use super::scheduler::{self, Decision, Holds};
use super::{Balancer, COOLDOWN_MS};
use crate::planner::Planner;
use crate::planner::model::{Model, Presence, Slot};

/// How long only replicas of offline brokers move after an ISR has shrunk.
const ISR_HOLD_MS: i64 = 15_000;

/// The results of a round. Partitions are indexes into [`Model::partitions`].
#[derive(Default)]
struct Outcome {
    /// At most one change per partition, as the controller requires.
    changes: BTreeMap<usize, MoveChange>,
    marks: BTreeMap<BrokerId, Option<BrokerMark>>,
    entries: BTreeMap<usize, Entry>,
    completed: Vec<(PartitionId, MoveReason)>,
    /// The brokers that replicas are leaving.
    sources: BTreeSet<BrokerId>,
    /// The brokers that were considered for disk relief.
    relieved: Vec<BrokerId>,
}

impl Balancer {
    pub(super) fn run_round(&mut self) -> Vec<BalancerChange> {
        let mut progress = std::mem::take(&mut self.progress);
        let now_ms = self.now.ms;
        let model = self.model();
        progress.update(&model, now_ms);
        let holds = Holds {
            is_paused: self.history.image.balancer.is_paused,
            is_isr_shrinking: self
                .history
                .isr_shrunk_ms
                .values()
                .any(|ms| now_ms - ms < ISR_HOLD_MS),
        };
        let mut outcome = Outcome::default();
        for decision in scheduler::schedule(&model, holds, |partition| {
            progress.is_stalled(partition.id, now_ms)
        }) {
            outcome.add_decision(&model, decision);
        }
        self.plan(&model, &progress.stuck(now_ms), &mut outcome);

        let mut entries: Vec<Entry> = outcome.entries.into_values().collect();
        let moves = progress::summarize(&model, &progress, &mut entries);
        let mut blocked_drains = BTreeMap::new();
        for entry in entries.iter().filter(|entry| entry.blocked.is_some()) {
            let replicas = model.partitions[entry.index].state.replicas.iter();
            for id in replicas.filter(|id| model.broker(**id).drain.is_some()) {
                *blocked_drains.entry(*id).or_default() += 1;
            }
        }
        // The marks come last, so that a failover between two log entries cannot leave a broker half filled.
        let changes = outcome.changes.into_iter();
        let changes =
            changes.map(|(index, change)| BalancerChange::Move(model.partitions[index].id, change));
        let marks = outcome
            .marks
            .into_iter()
            .map(|(broker_id, mark)| BalancerChange::Mark { broker_id, mark });
        let changes = changes.chain(marks).collect();
        drop(model);

        self.moves = moves;
        self.blocked_drains = blocked_drains;
        self.progress = progress;
        self.relieved_ms.extend(outcome.relieved.into_iter().map(|id| (id, now_ms)));
        self.moved_ms.retain(|_, ms| now_ms - *ms < COOLDOWN_MS);
        for (id, reason) in outcome.completed {
            self.moved_ms.insert(id, now_ms);
            *self.completed.entry(reason).or_default() += 1;
        }
        changes
    }

    fn plan(&self, model: &Model<'_>, stuck: &BTreeSet<PartitionId>, outcome: &mut Outcome) {
        let mut planner = Planner::new(model);
        planner.evacuate();
        stuck.iter().filter_map(|id| model.find(*id)).for_each(|index| planner.redirect(index));
        let full: Vec<BrokerId> = self.relievable().collect();
        let mut new: Vec<Slot> = self.new_brokers().map(|id| model.slot(id)).collect();
        new.retain(|slot| model.brokers[*slot].report.is_some());
        let fills = !new.is_empty() && self.fill_hold().is_none();
        if !full.is_empty() {
            let movable = planner.movable(|index| {
                let moved_ms = self.moved_ms.get(&model.partitions[index].id);
                moved_ms.is_some_and(|ms| self.now.ms - ms < COOLDOWN_MS)
            });
            full.iter().for_each(|id| planner.relieve(model.slot(*id), &movable));
            outcome.relieved = full;
        }
        if fills {
            // A fill happens once, so it cannot oscillate, and a partition that it skipped would never be repaired.
            let movable = planner.movable(|_| false);
            planner.fill(&new, &movable);
            outcome.marks.extend(new.iter().map(|slot| (model.brokers[*slot].id, None)));
        }
        planner.level_changed_leaders();
        for (&index, &(reason, blocked)) in &planner.blocked {
            let entry =
                Entry { index, target: Vec::new(), reason, is_started: false, blocked: None };
            let entry = outcome.entries.entry(index).or_insert(entry);
            // A running step is progress, even if another replica of the partition cannot move.
            if !entry.is_started || entry.reason == MoveReason::External {
                entry.blocked = Some(blocked);
            }
        }
        for (index, reason, target) in planner.moves() {
            outcome.add_move(model, index, reason, model.ids(target));
        }
        // A broker that returns after its replicas were replaced is as empty as a new one.
        let marks = self.history.image.brokers.marks();
        for broker in model.brokers.iter().filter(|broker| broker.presence == Presence::Lost) {
            if outcome.sources.contains(&broker.id) {
                outcome.marks.insert(broker.id, Some(BrokerMark::New));
            }
        }
        outcome
            .marks
            .retain(|id, mark| marks.get(id) != mark.as_ref() && model.broker(*id).drain.is_none());
    }
}

impl Outcome {
    fn add_decision(&mut self, model: &Model<'_>, decision: Decision) {
        let Decision { index, change, blocked, is_complete } = decision;
        let partition = &model.partitions[index];
        let reason = partition.queued.map_or(MoveReason::External, |queued| queued.reason);
        self.sources.extend(&partition.state.removing_replicas);
        if is_complete {
            self.completed.push((partition.id, reason));
        } else {
            let is_started = match change {
                Some(MoveChange::Start(_)) => true,
                Some(_) => false,
                None => partition.state.is_reassigning(),
            };
            let target = partition.target().collect();
            self.entries.insert(index, Entry { index, target, reason, is_started, blocked });
        }
        match &change {
            Some(MoveChange::Start(step)) => {
                self.sources.extend(partition.established().filter(|id| !step.contains(id)));
            }
            // A new broker that went offline gets the rest of its share when it returns.
            Some(MoveChange::Remove) if reason == MoveReason::NewBroker && !is_complete => {
                let absent =
                    partition.target().filter(|id| model.broker(*id).presence >= Presence::Absent);
                self.marks.extend(
                    absent
                        .filter(|id| !partition.is_established(*id))
                        .map(|id| (id, Some(BrokerMark::New))),
                );
            }
            Some(_) | None => {}
        }
        self.changes.extend(change.map(|change| (index, change)));
    }

    fn add_move(
        &mut self,
        model: &Model<'_>,
        index: usize,
        reason: MoveReason,
        target: Vec<BrokerId>,
    ) {
        // A move that is removed in this round is planned from its actual replicas in the next one.
        if self.changes.get(&index) == Some(&MoveChange::Remove) {
            let entry = Entry { index, target, reason, is_started: false, blocked: None };
            self.entries.entry(index).or_insert(entry);
            return;
        }
        let partition = &model.partitions[index];
        // An operator's move stays one, so that it survives the end of the drain that changes its target.
        let was_requested =
            partition.queued.is_some_and(|queued| queued.reason == MoveReason::Requested);
        let reason = if was_requested { MoveReason::Requested } else { reason };
        let queued = QueuedMove { target: target.clone(), reason };
        let expected = Some(partition.state.replicas.clone());
        self.changes.insert(index, MoveChange::Queue { queued, expected });
        self.entries
            .insert(index, Entry { index, target, reason, is_started: false, blocked: None });
    }
}
