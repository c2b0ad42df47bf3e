//! Lists, describes, creates and deletes topics.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, Query};
use broker_client::admin::topics;
use broker_client::admin::topics::{CreatedTopic, NewTopic, TopicDescription, TopicListing};
use serde::{Deserialize, Serialize};

use super::ApiError;
use crate::user::{ConsoleUser, Editor};

/// The page size of the topic list.
const TOPICS_MAX: usize = 200;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct TopicListQuery {
    search: String,
    internal: bool,
    from: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct TopicList {
    /// The matching topics, starting at index `from`.
    topics: Vec<TopicListing>,
    matching: usize,
    total: usize,
}

#[derive(Debug, Deserialize)]
pub(super) struct CreateTopicRequest {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

pub(super) async fn list(
    user: ConsoleUser,
    Query(query): Query<TopicListQuery>,
) -> Result<Json<TopicList>, ApiError> {
    let mut topics = topics::list(&user.cluster).await?;
    topics.retain(|topic| query.internal || !topic.is_internal);
    let total = topics.len();
    let search = query.search.to_lowercase();
    topics.retain(|topic| topic.name.to_lowercase().contains(&search));
    let matching = topics.len();
    let topics = topics.into_iter().skip(query.from).take(TOPICS_MAX).collect();
    Ok(Json(TopicList { topics, matching, total }))
}

pub(super) async fn describe(
    user: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<TopicDescription>, ApiError> {
    let described = topics::describe(&user.cluster, &[&name]).await?;
    let missing = || ApiError::not_found(format!("topic {name} does not exist"));
    described.into_iter().next().map(Json).ok_or_else(missing)
}

pub(super) async fn create(
    Editor(cluster): Editor,
    Json(request): Json<CreateTopicRequest>,
) -> Result<Json<CreatedTopic>, ApiError> {
    let CreateTopicRequest { name, partitions, replication_factor, configs } = request;
    let topic = NewTopic { name, partitions, replication_factor, configs };
    Ok(Json(topics::create(&cluster, &topic, false).await?))
}

pub(super) async fn delete(
    Editor(cluster): Editor,
    Path(name): Path<String>,
    Json(()): Json<()>,
) -> Result<Json<()>, ApiError> {
    topics::delete(&cluster, &name).await?;
    Ok(Json(()))
}
