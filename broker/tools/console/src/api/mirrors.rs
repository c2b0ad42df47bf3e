//! `GET /api/mirrors`: the lag, the remaining time and the problems of each mirror.

use axum::Json;
use broker_admin::mirror::{self, Summary};
use broker_security::Operation;
use serde::Serialize;

use super::ApiError;
use super::permissions::on_cluster;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct Mirrors {
    mirrors: Vec<Summary>,
}

pub(super) async fn list(user: ConsoleUser) -> Result<Json<Mirrors>, ApiError> {
    let mirrors = mirror::list(&user.cluster).await;
    let mirrors = mirrors.map_err(on_cluster(&user, Operation::Describe))?;
    Ok(Json(Mirrors { mirrors: mirrors.iter().map(Summary::of).collect() }))
}
