//! `GET /api/subjects` and `GET /api/subject`: the contents of the built-in schema registry.

use axum::Json;
use axum::extract::Query;
use broker_admin::schemas::{self, SubjectVersion};
use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use super::ApiError;
use super::paging::{Counts, PageQuery};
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
