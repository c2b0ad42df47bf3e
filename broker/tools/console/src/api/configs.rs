//! Describes and alters topic and broker configs, with their documentation.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use broker_admin::configs;
use broker_admin::configs::{AlterConfigOp, Config, ConfigTarget, ConfigValueSource, risks, units};
use broker_client::cluster::Cluster;
use broker_config::table;
use broker_config::table::Scope;
use controller::image::configs::{DELETION_PROTECTION, DURABILITY, REPLICATION_TRANSPORT};
use controller::image::leader_racks::LEADER_RACKS;
use serde::Serialize;

use super::ApiError;
use crate::user::{ConsoleUser, Editor};

#[derive(Debug, Serialize)]
pub(super) struct DocumentedConfig {
    #[serde(flatten)]
    config: Config,
    documentation: Option<&'static str>,
    /// The value with a unit, such as `7 days`.
    readable: Option<String>,
}

impl DocumentedConfig {
    pub(super) fn new(scope: Scope, config: Config) -> Self {
        Self {
            documentation: table::find(scope, &config.name).map(|key| key.doc),
            readable: config.value.as_ref().and_then(|value| units::readable(&config.name, value)),
            config,
        }
    }
}

/// The new value of each config, which may have a unit. `None` removes the override.
type ConfigUpdates = BTreeMap<String, Option<String>>;

pub(super) async fn describe_topic(
    user: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<Vec<DocumentedConfig>>, ApiError> {
    describe(&user.cluster, ConfigTarget::Topic(name), Scope::Topic).await
}

pub(super) async fn describe_broker(
    user: ConsoleUser,
    Path(id): Path<i32>,
) -> Result<Json<Vec<DocumentedConfig>>, ApiError> {
    describe(&user.cluster, ConfigTarget::Broker(id), Scope::Broker).await
}

pub(super) async fn alter_topic(
    Editor(cluster): Editor,
    Path(name): Path<String>,
    Json(updates): Json<ConfigUpdates>,
) -> Result<Json<()>, ApiError> {
    alter(&cluster, ConfigTarget::Topic(name), updates).await
}

pub(super) async fn alter_broker(
    Editor(cluster): Editor,
    Path(id): Path<i32>,
    Json(updates): Json<ConfigUpdates>,
) -> Result<Json<()>, ApiError> {
    alter(&cluster, ConfigTarget::Broker(id), updates).await
}

pub(super) async fn check_topic(
    Editor(cluster): Editor,
    Path(name): Path<String>,
    Json(updates): Json<ConfigUpdates>,
) -> Result<Json<Vec<String>>, ApiError> {
    Ok(Json(risks::warnings(&cluster, &ConfigTarget::Topic(name), &changes(updates)).await?))
}

pub(super) async fn check_broker(
    Editor(cluster): Editor,
    Path(id): Path<i32>,
    Json(updates): Json<ConfigUpdates>,
) -> Result<Json<Vec<String>>, ApiError> {
    Ok(Json(risks::warnings(&cluster, &ConfigTarget::Broker(id), &changes(updates)).await?))
}

async fn describe(
    cluster: &Cluster,
    resource: ConfigTarget,
    scope: Scope,
) -> Result<Json<Vec<DocumentedConfig>>, ApiError> {
    let mut configs = configs::describe(cluster, &resource).await?;
    // Brokers omit these keys while they are unset, but users need their rows to set them.
    for (name, default) in [
        (DELETION_PROTECTION, "false"),
        (DURABILITY, "fsync"),
        (LEADER_RACKS, ""),
        (REPLICATION_TRANSPORT, "direct"),
    ] {
        if scope == Scope::Topic
            && let Err(index) = configs.binary_search_by(|it| it.name.as_str().cmp(name))
        {
            let unset = Config {
                name: name.to_owned(),
                value: Some(default.to_owned()),
                source: ConfigValueSource::Default,
                is_sensitive: false,
                is_read_only: false,
            };
            configs.insert(index, unset);
        }
    }
    Ok(Json(configs.into_iter().map(|config| DocumentedConfig::new(scope, config)).collect()))
}

async fn alter(
    cluster: &Cluster,
    resource: ConfigTarget,
    updates: ConfigUpdates,
) -> Result<Json<()>, ApiError> {
    configs::alter(cluster, &resource, &changes(updates), false).await?;
    Ok(Json(()))
}

fn changes(updates: ConfigUpdates) -> Vec<AlterConfigOp> {
    let change = |(key, value): (String, Option<String>)| match value {
        Some(value) => {
            let value = units::to_plain(&key, &value);
            AlterConfigOp::Set(key, value)
        }
        None => AlterConfigOp::Unset(key),
    };
    updates.into_iter().map(change).collect()
}
