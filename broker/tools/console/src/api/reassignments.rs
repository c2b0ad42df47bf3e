//! Plans, starts, watches and cancels reassignments and drains, and pauses the balancer.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::http::StatusCode;
use broker_admin::balancer::{
    self, Alert, Assignment, Blocked, BlockedPartition, BrokerEffect, DrainOptions, DrainStatus,
    MoveStatus, PartitionName, Plan, PlanGoal, PlanRequest, PlannedMove,
};
use broker_admin::placement;
use broker_security::Operation;
use node_common::sort::CollectBTree as _;
use serde::{Deserialize, Serialize};

use super::deadline::within;
use super::permissions::on_cluster;
use super::{ApiError, selection};
use crate::user::{ConsoleUser, Editor};

/// The maximum number of moves in a plan summary.
const PLANNED_MOVES_MAX: usize = 200;

/// Partitions grow between the preview and the confirmation. A plan may copy a tenth more, plus this many bytes.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

/// A [`balancer::Status`] with a description of each move.
#[derive(Debug, Serialize)]
pub(super) struct BalancerStatus {
    mode: String,
    paused: bool,
    running: usize,
    queued: usize,
    blocked: usize,
    remaining_bytes: u64,
    remaining_ms: Option<u64>,
    moves: Vec<Move>,
    drains: Vec<DrainStatus>,
    alerts: Vec<Alert>,
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Move {
    #[serde(flatten)]
    status: MoveStatus,
    reason_message: String,
    blocked_message: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReassignRequest {
    goal: Goal,
    /// Defaults to all topics.
    topic: Option<String>,
    /// Defaults to all partitions of `topic`.
    #[serde(default)]
    partitions: Vec<i32>,
    #[serde(default)]
    allow_fewer_racks: bool,
    /// The totals of the preview. Without them, the request only computes the plan.
    confirmed: Option<Totals>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Goal {
    /// Balances the replicas across these brokers. An empty set selects the online brokers that are not draining.
    Spread(BTreeSet<i32>),
    /// Gives each partition these replicas, preferred leader first.
    Assign(Vec<i32>),
    ReplicationFactor(usize),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DrainRequest {
    broker: i32,
    #[serde(default)]
    allow_fewer_replicas: bool,
    #[serde(default)]
    allow_fewer_racks: bool,
    /// As in [`ReassignRequest`].
    confirmed: Option<Totals>,
}

/// The effect of a plan that the user confirms.
#[derive(Debug, Serialize, Deserialize)]
struct Totals {
    partitions: usize,
    copied_bytes: u64,
    /// The number of partitions that end up with fewer replicas.
    shrinking: usize,
    /// The brokers that receive replicas.
    targets: BTreeSet<i32>,
    /// The brokers that lose replicas.
    sources: BTreeSet<i32>,
}

#[derive(Debug, Serialize)]
pub(super) struct PlanSummary {
    totals: Totals,
    /// The first moves.
    moves: Vec<PlannedMove>,
    /// The partitions that cannot move, grouped by the reason.
    blocked: Vec<BlockedGroup>,
    brokers: Vec<BrokerEffect>,
}

#[derive(Debug, Serialize)]
struct BlockedGroup {
    message: String,
    partitions: usize,
    /// The first of these partitions.
    example: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CancelRequest {
    /// Defaults to all partitions.
    partitions: Option<Vec<PartitionName>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CancelDrainRequest {
    broker: i32,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PauseRequest {
    paused: bool,
}

pub(super) async fn status(user: ConsoleUser) -> Result<Json<BalancerStatus>, ApiError> {
    let unavailable = || {
        let message = "no active controller responds, so the state of the reassignments is \
                       unknown; they continue when a majority of the controllers is online";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    };
    // A request that waits for a controller would delay this user's other requests on the same connection.
    if user.cluster.monitoring().metadata(Some(&[])).await?.controller_id < 0 {
        return Err(unavailable());
    }
    let status = within(balancer::status(&user.cluster)).await.ok_or_else(unavailable)?;
    let status = status.map_err(on_cluster(&user, Operation::Describe))?;
    let describe = |status: MoveStatus| Move {
        reason_message: status.reason.to_string(),
        blocked_message: status.blocked.map(|blocked| blocked.to_string()),
        status,
    };
    Ok(Json(BalancerStatus {
        mode: status.mode,
        paused: status.paused,
        running: status.running,
        queued: status.queued,
        blocked: status.blocked,
        remaining_bytes: status.remaining_bytes,
        remaining_ms: status.remaining_ms,
        moves: status.moves.into_iter().map(describe).collect(),
        drains: status.drains,
        alerts: status.alerts,
        notes: status.notes,
    }))
}

pub(super) async fn reassign(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(request): Json<ReassignRequest>,
) -> Result<Json<PlanSummary>, ApiError> {
    let selected =
        selection::partitions(&cluster, request.topic.as_deref(), &request.partitions).await?;
    let partitions: Option<BTreeSet<PartitionName>> =
        selected.map(|all| all.iter().map(PartitionName::from).collect_btree());
    let (goal, replication_factor) = match request.goal {
        Goal::Spread(brokers) if brokers.is_empty() => {
            let status = balancer::status(&cluster).await;
            let drains = status.map_err(on_cluster(&user, Operation::Describe))?.drains;
            let brokers = placement::available_brokers(&cluster, &drains, partitions.as_ref());
            (PlanGoal::Spread(brokers.await?), None)
        }
        Goal::Spread(brokers) => (PlanGoal::Spread(brokers), None),
        Goal::ReplicationFactor(factor) => (PlanGoal::Drain(BTreeSet::new()), Some(factor)),
        Goal::Assign(replicas) => (assign(partitions.as_ref(), &replicas)?, None),
    };
    let options =
        DrainOptions { allow_fewer_replicas: false, allow_fewer_racks: request.allow_fewer_racks };
    let partitions = partitions.map(Vec::from_iter);
    let plan_request = PlanRequest { goal, partitions, replication_factor, options };
    let plan = plan(&user, plan_request, request.confirmed.as_ref()).await?;
    if request.confirmed.is_some() {
        balancer::submit(&cluster, &plan).await.map_err(on_cluster(&user, Operation::Alter))?;
    }
    Ok(Json(PlanSummary::from(plan)))
}

pub(super) async fn drain(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(request): Json<DrainRequest>,
) -> Result<Json<PlanSummary>, ApiError> {
    let DrainRequest { broker, allow_fewer_replicas, allow_fewer_racks, confirmed } = request;
    let options = DrainOptions { allow_fewer_replicas, allow_fewer_racks };
    let goal = PlanGoal::Drain(BTreeSet::from([broker]));
    let plan_request = PlanRequest { goal, partitions: None, replication_factor: None, options };
    let plan = plan(&user, plan_request, confirmed.as_ref()).await?;
    if confirmed.is_some() {
        let started = balancer::start_drain(&cluster, broker, options).await;
        started.map_err(on_cluster(&user, Operation::Alter))?;
    }
    Ok(Json(PlanSummary::from(plan)))
}

/// Returns the number of cancelled moves.
pub(super) async fn cancel(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(CancelRequest { partitions }): Json<CancelRequest>,
) -> Result<Json<usize>, ApiError> {
    let cancelled = balancer::cancel(&cluster, partitions).await;
    cancelled.map(Json).map_err(on_cluster(&user, Operation::Alter))
}

pub(super) async fn cancel_drain(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(CancelDrainRequest { broker }): Json<CancelDrainRequest>,
) -> Result<Json<()>, ApiError> {
    let cancelled = balancer::cancel_drain(&cluster, broker).await;
    if !cancelled.map_err(on_cluster(&user, Operation::Alter))? {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("broker {broker} is not draining"),
        ));
    }
    Ok(Json(()))
}

pub(super) async fn pause(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(PauseRequest { paused }): Json<PauseRequest>,
) -> Result<Json<()>, ApiError> {
    let changed = balancer::set_paused(&cluster, paused).await;
    changed.map(Json).map_err(on_cluster(&user, Operation::Alter))
}

/// Computes a plan, and fails if it differs from the one that the user has confirmed.
///
/// The plan is computed again because it can be too large for a request body, and its disk space check can be outdated.
async fn plan(
    user: &ConsoleUser,
    request: PlanRequest,
    confirmed: Option<&Totals>,
) -> Result<Plan, ApiError> {
    let plan = balancer::preview(&user.cluster, request).await;
    let plan = plan.map_err(on_cluster(user, Operation::Describe))?;
    check_redundancy(&plan)?;
    if let Some(change) = confirmed.and_then(|confirmed| Totals::of(&plan).change_from(confirmed)) {
        let message =
            format!("the plan has changed: {change}; nothing was started, so preview it again");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    Ok(plan)
}

/// Fails if a partition can only move by losing a replica or a rack, and the user has not allowed that.
fn check_redundancy(plan: &Plan) -> Result<(), ApiError> {
    for (blocked, alternative) in [
        (Blocked::TooFewBrokers, "lower the replication factor"),
        (Blocked::NoEligibleRack, "allow fewer racks"),
    ] {
        if let Some(first) = plan.blocked.iter().find(|entry| entry.blocked == blocked) {
            let BlockedPartition { topic, partition, .. } = first;
            let message =
                format!("cannot reassign {topic}-{partition}: {blocked}, or {alternative}");
            return Err(ApiError::new(StatusCode::CONFLICT, message));
        }
    }
    Ok(())
}

fn assign(
    partitions: Option<&BTreeSet<PartitionName>>,
    replicas: &[i32],
) -> Result<PlanGoal, ApiError> {
    let partitions = partitions
        .ok_or_else(|| ApiError::bad_request("specify the topic that gets these replicas"))?;
    let assignment = |name: &PartitionName| Assignment {
        topic: name.topic.clone(),
        partition: name.partition,
        replicas: replicas.to_vec(),
    };
    Ok(PlanGoal::Assign(partitions.iter().map(assignment).collect()))
}

impl Totals {
    fn of(plan: &Plan) -> Self {
        let mut targets = BTreeSet::new();
        let mut sources = BTreeSet::new();
        for PlannedMove { replicas, new_replicas, .. } in &plan.moves {
            targets.extend(new_replicas.iter().copied().filter(|id| !replicas.contains(id)));
            sources.extend(replicas.iter().copied().filter(|id| !new_replicas.contains(id)));
        }
        let partitions = plan.moves.len();
        let copied_bytes = plan.copied_bytes;
        Self { partitions, copied_bytes, shrinking: plan.shrinking(), targets, sources }
    }

    /// Describes the first effect that the user has not confirmed, if there is one.
    fn change_from(&self, confirmed: &Self) -> Option<String> {
        let Self { partitions, copied_bytes, shrinking, targets, sources } = confirmed;
        let bytes_max = copied_bytes.saturating_add(copied_bytes / 10 + GROWTH_BYTES_MAX);
        Some(if self.partitions != *partitions {
            format!("it reassigns {} partitions instead of {partitions}", self.partitions)
        } else if self.copied_bytes > bytes_max {
            format!("it copies {} bytes instead of {copied_bytes}", self.copied_bytes)
        } else if self.shrinking > *shrinking {
            format!("{} partitions lose a replica instead of {shrinking}", self.shrinking)
        } else if let Some(id) = self.targets.difference(targets).next() {
            format!("it also moves replicas to broker {id}")
        } else {
            format!(
                "it also moves replicas off broker {}",
                self.sources.difference(sources).next()?
            )
        })
    }
}

impl From<Plan> for PlanSummary {
    fn from(plan: Plan) -> Self {
        let totals = Totals::of(&plan);
        let Plan { mut moves, blocked, brokers, .. } = plan;
        let mut groups: BTreeMap<String, BlockedGroup> = BTreeMap::new();
        for entry in blocked {
            let group = groups.entry(entry.blocked.to_string()).or_insert_with_key(|message| {
                let example = format!("{}-{}", entry.topic, entry.partition);
                BlockedGroup { message: message.clone(), partitions: 0, example }
            });
            group.partitions += 1;
        }
        moves.truncate(PLANNED_MOVES_MAX);
        Self { totals, moves, blocked: groups.into_values().collect(), brokers }
    }
}
