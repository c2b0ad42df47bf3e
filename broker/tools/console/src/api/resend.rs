//! Sends selected records, such as dead letters, back to their topic.

use std::sync::atomic::AtomicBool;

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use broker_admin::resend::{self, Destination, Outcome, Plan, Selection};
use serde::{Deserialize, Serialize};

use super::ApiError;
use super::write::PRODUCE_TIMEOUT;
use crate::HttpState;
use crate::user::{ConsoleUser, Editor};

/// The offsets of this many records always fit into a request body.
const RECORDS_MAX: usize = 1000;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResendRequest {
    /// Such as `0:5,0:7-9`.
    offsets: String,
    /// The topic for all records.
    to: Option<String>,
    /// The topics to which dead letters may return.
    #[serde(default)]
    return_to: Vec<String>,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct ResendResponse {
    #[serde(flatten)]
    plan: Plan,
    /// `None` for a dry run.
    outcome: Option<Outcome>,
}

pub(super) async fn resend(
    State(state): State<HttpState>,
    Editor(cluster): Editor,
    user: ConsoleUser,
    Path(topic): Path<String>,
    Json(request): Json<ResendRequest>,
) -> Result<Json<ResendResponse>, ApiError> {
    let selection = Selection::parse(&request.offsets, RECORDS_MAX)
        .map_err(|error| ApiError::bad_request(error.to_string()))?;
    let to = match (&request.to, &request.return_to[..]) {
        (Some(topic), []) => Destination::Topic(topic),
        (None, topics) if request.dry_run || !topics.is_empty() => Destination::Origins(topics),
        _ => {
            return Err(ApiError::bad_request(
                "name the target topics with either to or return_to",
            ));
        }
    };
    let permit = state.record_memory.admit(user.user.clone()).await;
    let plan = resend::plan(&cluster, &topic, &selection, to, user.user.as_deref()).await?;
    if request.dry_run {
        return Ok(Json(ResendResponse { plan, outcome: None }));
    }
    // The task finishes even if the client disconnects, which would otherwise leave an unknown part unsent.
    let sending = tokio::spawn(async move {
        let _permit = permit;
        let outcome = plan.send(&cluster, PRODUCE_TIMEOUT, &AtomicBool::new(false)).await;
        ResendResponse { plan, outcome: Some(outcome) }
    });
    let response = sending.await;
    response
        .map(Json)
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}
