//! The contents of the built-in schema registry, and the schema that a record identifies.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use broker_admin::schemas::{self, SubjectVersion};
use broker_client::topic::Topic;
use broker_schema::{Registration, SchemaRef};
use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use super::ApiError;
use super::paging::{Counts, PageQuery};
use crate::schemas::SchemaCache;
use crate::user::ConsoleUser;

const PAGE_SIZE: usize = 100;

#[derive(Debug, Serialize)]
pub(super) struct Subjects {
    enabled: bool,
    subjects: Vec<Subject>,
    #[serde(flatten)]
    counts: Counts,
}

#[derive(Debug, Serialize)]
struct Subject {
    subject: String,
}

#[derive(Debug, Deserialize)]
pub(super) struct VersionQuery {
    name: String,
    version: Option<i32>,
}

#[derive(Debug, Deserialize)]
pub(super) struct SchemaQuery {
    id: String,
    #[serde(default)]
    topic: String,
}

#[derive(Debug, Serialize)]
pub(super) struct RecordSchema {
    #[serde(flatten)]
    registration: Registration,
    /// Whether `GET /api/subject` can return its versions.
    built_in: bool,
}

pub(super) async fn schema(
    user: ConsoleUser,
    State(cache): State<Arc<SchemaCache>>,
    Query(SchemaQuery { id, topic }): Query<SchemaQuery>,
) -> Result<Json<RecordSchema>, ApiError> {
    let schema = SchemaRef::try_from(serde_json::Value::String(id))
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    let mut registration = cache.for_user(&user).registration(schema, topic.clone()).await?;
    // An external registry does not know the user, and its subjects would reveal the names of all topics.
    if !cache.is_built_in() {
        Topic::find(&user.cluster, &topic).await?;
        registration.retain_topic(&topic);
    }
    Ok(Json(RecordSchema { registration, built_in: cache.is_built_in() }))
}

pub(super) async fn list(
    user: ConsoleUser,
    Query(query): Query<PageQuery>,
) -> Result<Json<Subjects>, ApiError> {
    let (enabled, names) = match schemas::subjects(&user.cluster, false).await {
        Err(error) if schemas::is_disabled(&error) => (false, Vec::new()),
        other => (true, other?),
    };
    let (names, counts) = query.page(names, PAGE_SIZE, String::clone);
    let subjects = names.into_iter().map(|subject| Subject { subject }).collect();
    Ok(Json(Subjects { enabled, subjects, counts }))
}

pub(super) async fn describe(
    user: ConsoleUser,
    Query(query): Query<VersionQuery>,
) -> Result<Json<SubjectVersion>, ApiError> {
    match schemas::describe(&user.cluster, &query.name, query.version).await {
        Err(error) if schemas::is_disabled(&error) => Err(ApiError::not_found(
            "the schema registry is disabled; set barnabas.registry.listeners",
        )),
        Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {
            Err(ApiError::not_found(error.to_string()))
        }
        other => Ok(Json(other?)),
    }
}
