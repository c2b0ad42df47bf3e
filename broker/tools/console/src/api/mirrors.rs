//! `GET /api/mirrors`: the lag, the remaining time, the problems and the clients of each mirror.

use axum::Json;
use broker_admin::mirror::{self, IDLE_DEFAULT_MS, Readiness, Summary};
use broker_security::Operation;
use serde::Serialize;

use super::ApiError;
use super::permissions::on_cluster;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct Mirrors {
    mirrors: Vec<Mirror>,
}

#[derive(Debug, Serialize)]
struct Mirror {
    #[serde(flatten)]
    summary: Summary,
    readiness: Readiness,
}

pub(super) async fn list(user: ConsoleUser) -> Result<Json<Mirrors>, ApiError> {
    let mirrors = mirror::list(&user.cluster).await;
    let mirrors = mirrors.map_err(on_cluster(&user, Operation::Describe))?;
    let mirrors = mirrors.iter().map(|status| Mirror {
        summary: Summary::of(status),
        readiness: Readiness::of(status, IDLE_DEFAULT_MS, &|_| true),
    });
    Ok(Json(Mirrors { mirrors: mirrors.collect() }))
}
