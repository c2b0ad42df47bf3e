//! `GET /api/tiered-storage`: the data in the bucket, the upload lag and the last errors.

use axum::Json;
use broker_admin::tier::status::{self, TierStatus};
use broker_security::Operation;
use serde::Serialize;

use super::ApiError;
use super::permissions::on_cluster;
use crate::user::ConsoleUser;

#[derive(Debug, Serialize)]
pub(super) struct TieredStorage {
    /// `None` if no reachable broker has `barnabas.tier.url`.
    status: Option<TierStatus>,
}

pub(super) async fn status(user: ConsoleUser) -> Result<Json<TieredStorage>, ApiError> {
    let metadata = user.cluster.monitoring().metadata(Some(&[])).await?;
    let brokers: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
    let status = status::describe(&user.cluster, brokers).await;
    Ok(Json(TieredStorage { status: status.map_err(on_cluster(&user, Operation::Describe))? }))
}
