//! `GET /api/load` and `GET /api/doctor`: the charts of all views, and the rankings and findings of the overview.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use broker_admin::doctor::{self, Report};
use broker_admin::load::{self, ClusterLoad, Subject};
use broker_data_plane::broker::Broker;
use serde::Deserialize;

use super::{ApiError, nodes};
use crate::HttpState;
use crate::user::ConsoleUser;

/// The number of topics, and of groups, in the rankings.
const RANKED: u8 = 5;

/// The limit for each of the two phases of the checks.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Deserialize)]
pub(super) struct LoadQuery {
    broker: Option<i32>,
    topic: Option<String>,
    group: Option<String>,
}

pub(super) async fn load(
    user: ConsoleUser,
    State(broker): State<Arc<Broker>>,
    Query(query): Query<LoadQuery>,
) -> Result<Json<ClusterLoad>, ApiError> {
    let subject = match (&query.topic, &query.group) {
        (None, None) => Subject::Brokers,
        (Some(topic), None) => Subject::Topic(topic),
        (None, Some(group)) => Subject::Group(group),
        _ => return Err(ApiError::bad_request("pass either topic or group, but not both")),
    };
    let cluster = user.cluster.monitoring();
    let (mut online, mut fenced) = nodes::online_and_fenced(cluster, &broker).await?;
    if let Some(id) = query.broker {
        online.retain(|other| *other == id);
        fenced.retain(|other| *other == id);
    }
    let mut load = load::describe(cluster, &online, subject, RANKED).await;
    load.unreachable_brokers.extend(fenced);
    Ok(Json(load))
}

pub(super) async fn doctor(
    user: ConsoleUser,
    State(state): State<HttpState>,
) -> Result<Json<Report>, ApiError> {
    let _turn = state.limits.diagnoses.acquire(user.user.clone()).await;
    // In an outage, some checks wait for the controller, which would block the connections of the other views.
    let cluster = user.cluster.with_new_connections();
    cluster.metadata(Some(&[])).await?;
    Ok(Json(doctor::run(&cluster, DOCTOR_TIMEOUT).await))
}
