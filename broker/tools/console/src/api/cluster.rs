//! `GET /api/cluster`: brokers, controllers, disks, lagging replicas and reassignments.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use broker_admin::placement::{self, Reassignment};
use broker_admin::quorum::{self, Quorum};
use broker_admin::replicas::{self, LaggingReplica};
use broker_data_plane::broker::Broker;
use broker_security::Operation;
use protocol_codec::BrokerId;
use serde::Serialize;

use super::ApiError;
use super::deadline::within;
use super::nodes::{self, BrokerSummary, Brokers};
use super::overview::PartitionHealth;
use super::permissions::missing_on_cluster;
use crate::user::ConsoleUser;

/// The maximum number of reassignments, and of lagging replicas, in a response.
const LISTED_MAX: usize = 50;

const NO_ACTIVE_CONTROLLER: &str = "No active controller responds. Topics, configs and partition \
     leaders cannot change until a majority of the controllers is online.";

#[derive(Debug, Serialize)]
pub(super) struct ClusterView {
    brokers: Vec<BrokerSummary>,
    /// Without Describe permission on the cluster, the brokers have no disks.
    may_describe_cluster: bool,
    /// The IDs of the draining brokers. Empty if the user is not authorized.
    draining: Vec<i32>,
    quorum: Option<Quorum>,
    /// The reason why `quorum` is `None`.
    quorum_error: Option<String>,
    #[serde(flatten)]
    health: PartitionHealth,
    /// Out-of-sync replicas.
    lagging_replicas: Vec<LaggingReplica>,
    /// Ongoing reassignments. `None` if the user is not authorized.
    reassignments: Option<Vec<Reassignment>>,
    reassignment_count: usize,
}

pub(super) async fn cluster(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
) -> Result<Json<ClusterView>, ApiError> {
    let cluster = &user.cluster;
    let metadata = cluster.monitoring().metadata(None).await?;
    let Brokers { summaries: brokers, may_describe_cluster } =
        nodes::describe(cluster, &metadata).await?;
    // The view polls, so requests that are certain to be denied would flood the audit log.
    let (quorum, reassignments, lagging_replicas) = if may_describe_cluster {
        let (quorum, reassignments, lagging) = tokio::join!(
            within(quorum::describe(cluster)),
            within(placement::list_reassignments(cluster)),
            within(replicas::lagging(cluster, &metadata, LISTED_MAX)),
        );
        let quorum = quorum.ok_or_else(|| NO_ACTIVE_CONTROLLER.to_owned());
        let quorum = quorum.and_then(|result| result.map_err(|error| error.to_string()));
        (quorum, reassignments.and_then(Result::ok), lagging.unwrap_or_default())
    } else {
        (Err(missing_on_cluster(&user, Operation::Describe)), None, Vec::new())
    };
    // This node's metadata also has the drains while no controller is active.
    let image = broker.image();
    let is_draining =
        |id: &i32| may_describe_cluster && image.brokers.drain(BrokerId(*id)).is_some();
    Ok(Json(ClusterView {
        draining: brokers.iter().map(|broker| broker.id).filter(is_draining).collect(),
        brokers,
        may_describe_cluster,
        quorum_error: quorum.as_ref().err().cloned(),
        quorum: quorum.ok(),
        health: PartitionHealth::of(&metadata, reassignments.as_ref().unwrap_or(&BTreeMap::new())),
        lagging_replicas,
        reassignment_count: reassignments.as_ref().map_or(0, BTreeMap::len),
        reassignments: reassignments.map(|all| all.into_values().take(LISTED_MAX).collect()),
    }))
}
