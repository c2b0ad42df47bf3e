//! Computes the plan for an operator's goal, and its effect on each broker.

use broker_client::json_api::balancer::{
    BlockedPartition, BrokerEffect, Plan, PlanGoal, PlanRequest, PlannedMove,
};
use controller::ApiError;
use controller::features::balancer::image::MoveReason;
use protocol_codec::BrokerId;

use super::Balancer;
use super::requests::invalid;
use crate::planner::Planner;
use crate::planner::model::Model;

impl Balancer {
    pub(crate) fn preview(&self, request: &PlanRequest) -> Result<Plan, ApiError> {
        let PlanRequest { replication_factor: factor, options, .. } = *request;
        if factor == Some(0) {
            return Err(invalid("the replication factor must be at least 1".to_owned()));
        }
        let model = self.model();
        let mut planner = Planner::new(&model);
        let chosen = self.chosen(&model, request)?;
        let mut is_manual = false;
        let mut is_rebalance = false;
        match &request.goal {
            PlanGoal::Spread(ids) => {
                let ids = || ids.iter().copied().map(BrokerId);
                ids().try_for_each(|id| self.check_destination(id))?;
                planner.spread(&chosen, &model.slots(ids()), factor, options);
                let brokers = &self.history.image.brokers;
                let mut usable =
                    self.history.online().filter(|(id, _)| brokers.accepts_replicas(*id));
                is_rebalance = usable.all(|(id, _)| ids().any(|listed| listed == id));
                is_manual = !is_rebalance;
            }
            PlanGoal::Drain(ids) => {
                let ids = ids
                    .iter()
                    .copied()
                    .map(BrokerId)
                    .filter(|id| self.history.brokers.contains_key(id));
                planner.drain(&chosen, &model.slots(ids), factor, options);
            }
            PlanGoal::Assign(assignments) => {
                for (id, target) in self.check_assignments(assignments)? {
                    model.find(id).into_iter().for_each(|index| {
                        planner.assign(index, model.slots(target.iter().copied()))
                    });
                }
                is_manual = true;
            }
        }
        Ok(Plan { is_manual, is_rebalance, ..describe(&model, &planner) })
    }

    /// Returns the partitions that the request selects, sorted and without duplicates.
    fn chosen(&self, model: &Model<'_>, request: &PlanRequest) -> Result<Vec<usize>, ApiError> {
        let Some(names) = &request.partitions else {
            return Ok((0..model.partitions.len()).collect());
        };
        let mut chosen = Vec::with_capacity(names.len());
        for name in names {
            chosen.extend(model.find(self.resolve(&name.topic, name.partition)?));
        }
        chosen.sort_unstable();
        chosen.dedup();
        Ok(chosen)
    }
}

fn describe(model: &Model<'_>, planner: &Planner<'_>) -> Plan {
    let name = |index: usize| {
        let partition = &model.partitions[index];
        let topic = model.topics[partition.topic].image.name.to_string();
        (topic, partition.id.1, partition.established().map(|id| id.0).collect::<Vec<_>>())
    };
    let mut plan = Plan { brokers: effects(model, planner), ..Plan::default() };
    for (index, _, target) in planner.moves() {
        let (topic, partition, replicas) = name(index);
        let new_replicas: Vec<i32> = target.iter().map(|slot| model.brokers[*slot].id.0).collect();
        let copies = new_replicas.iter().filter(|id| !replicas.contains(id)).count() as u64;
        let copied_bytes = copies * model.partitions[index].size.unwrap_or(0);
        plan.copied_bytes += copied_bytes;
        plan.moves.push(PlannedMove { topic, partition, replicas, new_replicas, copied_bytes });
    }
    for (&index, &(_, blocked)) in &planner.blocked {
        let (topic, partition, replicas) = name(index);
        plan.blocked.push(BlockedPartition {
            topic,
            partition,
            replicas,
            reason: MoveReason::Requested,
            blocked,
        });
    }
    plan
}

fn effects(model: &Model<'_>, planner: &Planner<'_>) -> Vec<BrokerEffect> {
    let mut effects = vec![BrokerEffect::default(); model.brokers.len()];
    for (index, partition) in model.partitions.iter().enumerate() {
        let before = model.slots(partition.established());
        let after = planner.target(index);
        let size = partition.size.unwrap_or(0);
        for slot in &before {
            effects[*slot].replicas_before += 1;
            effects[*slot].outgoing_bytes += if after.contains(slot) { 0 } else { size };
        }
        for slot in after {
            effects[*slot].replicas_after += 1;
            effects[*slot].incoming_bytes += if before.contains(slot) { 0 } else { size };
        }
    }
    for (effect, broker) in effects.iter_mut().zip(&model.brokers) {
        effect.broker = broker.id.0;
        let Some(report) = broker.report else { continue };
        let used: u64 = report.dirs.iter().map(|dir| dir.space.used).sum();
        effect.total_bytes = Some(report.dirs.iter().map(|dir| dir.space.total).sum());
        effect.used_bytes_before = Some(used);
        effect.used_bytes_after =
            Some((used + effect.incoming_bytes).saturating_sub(effect.outgoing_bytes));
    }
    effects
}
