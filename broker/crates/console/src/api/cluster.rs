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
    lagging_replicas: Vec<LaggingReplica>,
    /// Ongoing reassignments. `None` if the user is not authorized.
    reassignments: Option<Vec<Reassignment>>,
    reassignment_count: usize,
}

pub(super) async fn cluster(user: ConsoleUser) -> Result<Json<ClusterView>, ApiError> {
    let cluster = &user.cluster;
    let metadata = cluster.retry(|| cluster.metadata(None)).await?;
    let (brokers, quorum, reassignments, lagging_replicas) = tokio::join!(
        nodes(cluster, &metadata),
        quorum::describe(cluster),
        placement::list_reassignments(cluster),
        replicas::lagging(cluster, &metadata, LISTED_MAX),
    );
    let reassignments = reassignments.ok();
    Ok(Json(ClusterView {
        brokers,
        quorum: quorum.ok(),
        health: PartitionHealth::of(&metadata, reassignments.as_ref().unwrap_or(&BTreeMap::new())),
        lagging_replicas,
        reassignment_count: reassignments.as_ref().map_or(0, BTreeMap::len),
        reassignments: reassignments.map(|all| all.into_values().take(LISTED_MAX).collect()),
    }))
}
