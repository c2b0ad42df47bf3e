//! Describes and alters topic and broker configs, with their documentation.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use broker_client::admin::configs;
use broker_client::admin::configs::{Change, Config, Resource};
use broker_client::cluster::Cluster;
use broker_config::table;
use broker_config::table::Scope;
use serde::Serialize;

use super::ApiError;
use crate::visitor::{Editor, Visitor};

#[derive(Debug, Serialize)]
pub(super) struct Explained {
    #[serde(flatten)]
    config: Config,
    documentation: Option<&'static str>,
}

/// The new value of each config. `None` removes the override.
type Wanted = BTreeMap<String, Option<String>>;

pub(super) async fn of_topic(
    visitor: Visitor,
    Path(name): Path<String>,
) -> Result<Json<Vec<Explained>>, ApiError> {
    describe(&visitor.cluster, Resource::Topic(name), Scope::Topic).await
}

pub(super) async fn of_broker(
    visitor: Visitor,
    Path(id): Path<i32>,
) -> Result<Json<Vec<Explained>>, ApiError> {
    describe(&visitor.cluster, Resource::Broker(id), Scope::Broker).await
}

pub(super) async fn alter_topic(
    Editor(cluster): Editor,
    Path(name): Path<String>,
    Json(wanted): Json<Wanted>,
) -> Result<Json<()>, ApiError> {
    alter(&cluster, Resource::Topic(name), wanted).await
}

pub(super) async fn alter_broker(
    Editor(cluster): Editor,
    Path(id): Path<i32>,
    Json(wanted): Json<Wanted>,
) -> Result<Json<()>, ApiError> {
    alter(&cluster, Resource::Broker(id), wanted).await
}

async fn describe(
    cluster: &Cluster,
    resource: Resource,
    scope: Scope,
) -> Result<Json<Vec<Explained>>, ApiError> {
    let configs = configs::describe(cluster, &resource).await?;
    let explain = |config: Config| Explained {
        documentation: table::find(scope, &config.name).map(|key| key.doc),
        config,
    };
    Ok(Json(configs.into_iter().map(explain).collect()))
}

async fn alter(
    cluster: &Cluster,
    resource: Resource,
    wanted: Wanted,
) -> Result<Json<()>, ApiError> {
    let change = |(key, value): (String, Option<String>)| match value {
        Some(value) => Change::Set(key, value),
        None => Change::Unset(key),
    };
    let changes: Vec<Change> = wanted.into_iter().map(change).collect();
    configs::alter(cluster, &resource, &changes, false).await?;
    Ok(Json(()))
}
