//! Lists, describes, creates and deletes topics.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, Query};
use broker_client::admin::topics;
use broker_client::admin::topics::{CreatedTopic, NewTopic, TopicDescription, TopicListing};
use serde::{Deserialize, Serialize};

use super::ApiError;
use crate::visitor::{Editor, Visitor};

/// The page size of the topic list.
const TOPICS_MAX: usize = 200;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Which {
    search: String,
    internal: bool,
    from: usize,
}

#[derive(Debug, Serialize)]
pub(super) struct Topics {
    /// The matching topics, starting at index `from`.
    topics: Vec<TopicListing>,
    matching: usize,
    all: usize,
}

#[derive(Debug, Deserialize)]
pub(super) struct Wish {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

pub(super) async fn list(
    visitor: Visitor,
    Query(which): Query<Which>,
) -> Result<Json<Topics>, ApiError> {
    let mut topics = topics::list(&visitor.cluster).await?;
    topics.retain(|topic| which.internal || !topic.is_internal);
    let all = topics.len();
    let search = which.search.to_lowercase();
    topics.retain(|topic| topic.name.to_lowercase().contains(&search));
    let matching = topics.len();
    let topics = topics.into_iter().skip(which.from).take(TOPICS_MAX).collect();
    Ok(Json(Topics { topics, matching, all }))
}

pub(super) async fn describe(
    visitor: Visitor,
    Path(name): Path<String>,
) -> Result<Json<TopicDescription>, ApiError> {
    let described = topics::describe(&visitor.cluster, &[&name]).await?;
    let missing = || ApiError::missing(format!("topic {name} does not exist"));
    described.into_iter().next().map(Json).ok_or_else(missing)
}

pub(super) async fn create(
    Editor(cluster): Editor,
    Json(wish): Json<Wish>,
) -> Result<Json<CreatedTopic>, ApiError> {
    let Wish { name, partitions, replication_factor, configs } = wish;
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
