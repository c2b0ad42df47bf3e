//! Describes, creates, extends and deletes topics.

mod consumers;
mod delete_records;
mod list;
mod producers;
mod schedule;

use std::collections::BTreeMap;

use axum::extract::Path;
use axum::{Json, Router};
use broker_admin::configs::units;
use broker_admin::topics;
use broker_admin::topics::{CreatedTopic, NewTopic, PartitionDescription, TopicDescription};
use serde::Deserialize;

use super::ApiError;
use super::routing::{get, post};
use crate::HttpState;
use crate::user::{ConsoleUser, Editor};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateTopicRequest {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    /// Durations and sizes may have a unit.
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AddPartitionsRequest {
    /// The new total.
    count: i32,
    #[serde(default)]
    dry_run: bool,
}

/// Returns the routes for topics, except those for their configs and records.
pub(super) fn routes() -> Router<HttpState> {
    Router::new()
        .route("/topics", get(list::list).merge(post(create)))
        .route("/topics/{topic}", get(describe))
        .route("/topics/{topic}/summary", get(list::summary))
        .route("/topics/{topic}/consumers", get(consumers::consumers))
        .route("/topics/{topic}/producers", get(producers::producers))
        .route("/topics/{topic}/schedule", get(schedule::status))
        .route("/topics/{topic}/schedule/pending", get(schedule::pending))
        .route("/topics/{topic}/partitions", get(partitions).merge(post(add_partitions)))
        .route(
            "/topics/{topic}/delete-records",
            get(delete_records::preview).merge(post(delete_records::delete)),
        )
        .route("/topics/{topic}/delete", post(delete))
}

async fn partitions(
    user: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<Vec<PartitionDescription>>, ApiError> {
    Ok(Json(topics::partition_states(&user.cluster, &name).await?))
}

async fn add_partitions(
    Editor(cluster): Editor,
    Path(name): Path<String>,
    Json(request): Json<AddPartitionsRequest>,
) -> Result<Json<()>, ApiError> {
    topics::protect_internal(&name)?;
    topics::set_partitions(&cluster, &name, request.count, request.dry_run).await?;
    Ok(Json(()))
}

async fn describe(
    user: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<TopicDescription>, ApiError> {
    let described = topics::describe(&user.cluster, &[&name]).await?;
    let missing = || ApiError::not_found(format!("topic {name} does not exist"));
    described.into_iter().next().map(Json).ok_or_else(missing)
}

async fn create(
    Editor(cluster): Editor,
    Json(request): Json<CreateTopicRequest>,
) -> Result<Json<CreatedTopic>, ApiError> {
    let CreateTopicRequest { name, partitions, replication_factor, mut configs } = request;
    for (key, value) in &mut configs {
        *value = units::to_plain(key, value);
    }
    let topic = NewTopic { name, partitions, replication_factor, configs, assignment: Vec::new() };
    Ok(Json(topics::create(&cluster, &topic, false).await?))
}

async fn delete(
    Editor(cluster): Editor,
    Path(name): Path<String>,
    Json(()): Json<()>,
) -> Result<Json<()>, ApiError> {
    topics::protect_internal(&name)?;
    topics::delete(&cluster, &name).await?;
    Ok(Json(()))
}
