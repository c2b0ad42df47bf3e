//! Lists, sets and removes client quotas.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Query;
use broker_admin::quotas::{self, Entity, Quota};
use broker_security::Operation;
use node_common::sort::OrderBy as _;
use serde::{Deserialize, Serialize};

use super::ApiError;
use super::paging::{Counts, PageQuery};
use super::permissions::on_cluster;
use crate::user::{ConsoleUser, Editor};

/// The page size.
const QUOTAS_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub(super) struct QuotaList {
    quotas: Vec<Quota>,
    #[serde(flatten)]
    counts: Counts,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AlterRequest {
    entity: Entity,
    /// The new values by quota key. `null` removes a quota, and other keys are unchanged.
    values: BTreeMap<String, Option<f64>>,
}

pub(super) async fn list(
    user: ConsoleUser,
    Query(query): Query<PageQuery>,
) -> Result<Json<QuotaList>, ApiError> {
    let all = quotas::find(&user.cluster, &[], false).await;
    let mut all = all.map_err(on_cluster(&user, Operation::DescribeConfigs))?;
    all.order_by(|a, b| a.entity.cmp(&b.entity));
    let (quotas, counts) = query.page(all, QUOTAS_MAX, |quota| {
        let names = quota.entity.values().map(|name| quotas::display_name(name.as_deref()));
        names.collect::<Vec<_>>().join(" ")
    });
    Ok(Json(QuotaList { quotas, counts }))
}

pub(super) async fn alter(
    Editor(cluster): Editor,
    user: ConsoleUser,
    Json(AlterRequest { entity, values }): Json<AlterRequest>,
) -> Result<Json<()>, ApiError> {
    if entity.is_empty() || values.is_empty() {
        let message = "specify a user, a client ID or an IP address, and at least one limit";
        return Err(ApiError::bad_request(message));
    }
    let altered = quotas::alter(&cluster, &entity, &Vec::from_iter(values), false).await;
    altered.map(Json).map_err(on_cluster(&user, Operation::AlterConfigs))
}
