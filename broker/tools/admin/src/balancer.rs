//! Controls the balancer, which runs on the active controller: plans, the queue of moves, drains and the status.
//!
//! These functions use the Balancer API, which only Barnabas serves. They fail with [`ClusterError::Unsupported`] on
//! Apache Kafka. `docs/operate/balancing.md` describes the behaviour.

use broker_client::cluster::{Cluster, ClusterError, SendTo};
use broker_client::json_api;
use serde::de::DeserializeOwned;

pub use broker_client::json_api::balancer::{
    Alert, AlertCode, Assignment, BalancerRequest, Blocked, BlockedPartition, BrokerEffect,
    DrainOptions, DrainStatus, MoveReason, MoveStatus, PartitionName, Plan, PlanGoal, PlanRequest,
    PlannedMove, Status,
};

/// Returns the moves, drains and alerts. Needs Describe on the cluster.
///
/// # Errors
/// The request fails, or there is no active controller.
pub async fn status(cluster: &Cluster) -> Result<Status, ClusterError> {
    call(cluster, &BalancerRequest::Status).await
}

/// Computes a plan from fresh partition sizes, without changing anything. This takes about one broker heartbeat
/// interval. Needs Describe on the cluster.
///
/// # Errors
/// The request names an unknown partition, or a target broker that is unknown, offline or draining.
pub async fn preview(cluster: &Cluster, request: PlanRequest) -> Result<Plan, ClusterError> {
    call(cluster, &BalancerRequest::Preview(request)).await
}

/// Adds the moves of a plan to the queue, replacing earlier targets of the same partitions. Needs Alter on the cluster.
///
/// # Errors
/// A partition or a target is invalid, or another tool is reassigning a partition. Nothing is queued then.
pub async fn submit(cluster: &Cluster, plan: &Plan) -> Result<(), ClusterError> {
    let assignment = |planned: &PlannedMove| Assignment {
        topic: planned.topic.clone(),
        partition: planned.partition,
        replicas: planned.new_replicas.clone(),
    };
    let moves = plan.moves.iter().map(assignment).collect();
    let is_manual = (plan.is_manual || plan.is_rebalance).then_some(plan.is_manual);
    call(cluster, &BalancerRequest::Submit { moves, is_manual }).await
}

/// Marks a broker as draining: it gets no new partitions, and the balancer moves all its replicas to other brokers.
/// Repeating the call replaces the options. Needs Alter on the cluster.
///
/// # Errors
/// The broker is unknown, or no other broker would remain.
pub async fn start_drain(
    cluster: &Cluster,
    broker: i32,
    options: DrainOptions,
) -> Result<(), ClusterError> {
    call(cluster, &BalancerRequest::StartDrain { broker, options }).await
}

/// Ends a drain and cancels its unfinished moves. Returns whether the broker was draining. Needs Alter on the cluster.
///
/// # Errors
/// The request fails.
pub async fn cancel_drain(cluster: &Cluster, broker: i32) -> Result<bool, ClusterError> {
    call(cluster, &BalancerRequest::CancelDrain { broker }).await
}

/// Cancels the queued and running moves of these partitions, or of all partitions, and returns their number. This
/// includes reassignments by other tools, but not the moves off a draining or lost broker. Needs Alter on the
/// cluster.
///
/// # Errors
/// The request fails, or reverting a partition would require an unclean leader election.
pub async fn cancel(
    cluster: &Cluster,
    partitions: Option<Vec<PartitionName>>,
) -> Result<usize, ClusterError> {
    call(cluster, &BalancerRequest::Cancel { partitions }).await
}

/// Starts or ends the maintenance mode of a broker, which moves its leaderships away or back. Needs Alter on the cluster.
///
/// # Errors
/// The broker is not registered, or the request fails.
pub async fn set_maintenance(
    cluster: &Cluster,
    broker: i32,
    is_enabled: bool,
) -> Result<(), ClusterError> {
    call(cluster, &BalancerRequest::SetMaintenance { broker, is_enabled }).await
}

/// Pauses or resumes the balancer. While it is paused, running moves finish and no others start. Needs Alter on the
/// cluster.
///
/// # Errors
/// The request fails.
pub async fn set_paused(cluster: &Cluster, paused: bool) -> Result<(), ClusterError> {
    call(cluster, &BalancerRequest::SetPaused(paused)).await
}

async fn call<T: DeserializeOwned>(
    cluster: &Cluster,
    request: &BalancerRequest,
) -> Result<T, ClusterError> {
    cluster.retry(|| json_api::call(cluster, SendTo::Any, request)).await
}
