//! `GET /api/load` and `GET /api/doctor`: the charts, rankings and findings of the overview.

use std::time::Duration;

use axum::Json;
use broker_admin::doctor::{self, Report};
use broker_admin::load::{self, ClusterLoad};

use super::ApiError;
use crate::user::ConsoleUser;

/// The number of topics, and of groups, in the rankings.
const RANKED: u8 = 5;

/// The limit for each of the two phases of the checks.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn load(user: ConsoleUser) -> Result<Json<ClusterLoad>, ApiError> {
    let cluster = user.cluster.monitoring();
    let metadata = cluster.metadata(Some(&[])).await?;
    Ok(Json(load::describe(cluster, &metadata, RANKED).await))
}

pub(super) async fn doctor(user: ConsoleUser) -> Result<Json<Report>, ApiError> {
    // In an outage, some checks wait for the controller, which would block the connections of the other views.
    let cluster = user.cluster.with_new_connections();
    cluster.metadata(Some(&[])).await?;
    Ok(Json(doctor::run(&cluster, DOCTOR_TIMEOUT).await))
}
