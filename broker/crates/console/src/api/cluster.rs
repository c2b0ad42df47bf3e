//! `GET /api/cluster`: brokers, controllers, disks, lagging replicas and reassignments.

use std::collections::BTreeMap;

use axum::Json;
use broker_client::admin::placement;
use broker_client::admin::placement::Move;
use broker_client::admin::quorum;
use broker_client::admin::quorum::Quorum;
use broker_client::admin::replicas;
use broker_client::admin::replicas::Lacking;
use serde::Serialize;

use super::ApiError;
use super::nodes::{Node, nodes};
use super::overview::Health;
use crate::visitor::Visitor;

/// The maximum number of reassignments, and of lagging replicas, in a response.
const NAMED_MAX: usize = 50;

#[derive(Debug, Serialize)]
pub(super) struct ClusterView {
    brokers: Vec<Node>,
    /// `None` if the user is not authorized.
    quorum: Option<Quorum>,
    #[serde(flatten)]
    health: Health,
    /// Out-of-sync replicas.
    lacking: Vec<Lacking>,
    /// Ongoing reassignments. `None` if the user is not authorized.
    moves: Option<Vec<Move>>,
    moves_count: usize,
}

pub(super) async fn cluster(visitor: Visitor) -> Result<Json<ClusterView>, ApiError> {
    let cluster = &visitor.cluster;
    let said = cluster.persist(|| cluster.metadata(None)).await?;
    let (brokers, quorum, moves, lacking) = tokio::join!(
        nodes(cluster, &said),
        quorum::describe(cluster),
        placement::moves(cluster),
        replicas::lacking(cluster, &said, NAMED_MAX),
    );
    let moves = moves.ok();
    Ok(Json(ClusterView {
        brokers,
        quorum: quorum.ok(),
        health: Health::of(&said, moves.as_ref().unwrap_or(&BTreeMap::new())),
        lacking,
        moves_count: moves.as_ref().map_or(0, BTreeMap::len),
        moves: moves.map(|moves| moves.into_values().take(NAMED_MAX).collect()),
    }))
}
