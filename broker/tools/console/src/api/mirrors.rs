//! `GET /api/mirrors`: the lag, the remaining time, the problems and the clients of each mirror.

use axum::Json;
use broker_admin::mirror;
use broker_client::json_api::mirror::MirrorStatus;
use broker_security::Operation;
use serde::Serialize;

use super::ApiError;
use super::permissions::on_cluster;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct Mirrors {
    mirrors: Vec<MirrorStatus>,
}

pub(super) async fn list(user: ConsoleUser) -> Result<Json<Mirrors>, ApiError> {
    let mirrors = mirror::list(&user.cluster).await;
    let mut mirrors = mirrors.map_err(on_cluster(&user, Operation::Describe))?;
    // The page is refreshed often, and shows no partitions.
    for topic in mirrors.iter_mut().flat_map(|mirror| &mut mirror.topics) {
        topic.partitions.clear();
        topic.cutover.clear();
    }
    Ok(Json(Mirrors { mirrors }))
}
