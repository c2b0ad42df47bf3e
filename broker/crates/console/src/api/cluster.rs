//! `GET /api/cluster`: brokers, controllers, disks, lagging replicas and reassignments.

use std::collections::BTreeMap;

use axum::Json;
use broker_client::admin::placement;
use broker_client::admin::placement::Reassignment;
use broker_client::admin::quorum;
use broker_client::admin::quorum::Quorum;
use broker_client::admin::replicas;
use broker_client::admin::replicas::LaggingReplica;
use serde::Serialize;

use super::ApiError;
use super::nodes::{BrokerSummary, nodes};
use super::overview::PartitionHealth;
use crate::user::ConsoleUser;

/// The maximum number of reassignments, and of lagging replicas, in a response.
const LISTED_MAX: usize = 50;

#[derive(Debug, Serialize)]
pub(super) struct ClusterView {
    brokers: Vec<BrokerSummary>,
    /// `None` if the user is not authorized.
    quorum: Option<Quorum>,
    #[serde(flatten)]
    health: PartitionHealth,
    /// Out-of-sync replicas.
    lacking: Vec<LaggingReplica>,
    /// Ongoing reassignments. `None` if the user is not authorized.
    moves: Option<Vec<Reassignment>>,
    moves_count: usize,
}

pub(super) async fn cluster(user: ConsoleUser) -> Result<Json<ClusterView>, ApiError> {
    let cluster = &user.cluster;
    let metadata = cluster.retry(|| cluster.metadata(None)).await?;
    let (brokers, quorum, moves, lacking) = tokio::join!(
        nodes(cluster, &metadata),
        quorum::describe(cluster),
        placement::list_reassignments(cluster),
        replicas::lagging(cluster, &metadata, LISTED_MAX),
    );
    let moves = moves.ok();
    Ok(Json(ClusterView {
        brokers,
        quorum: quorum.ok(),
        health: PartitionHealth::of(&metadata, moves.as_ref().unwrap_or(&BTreeMap::new())),
        lacking,
        moves_count: moves.as_ref().map_or(0, BTreeMap::len),
        moves: moves.map(|moves| moves.into_values().take(LISTED_MAX).collect()),
    }))
}
