//! The delivery status and the next pending records of a schedule topic.

use axum::Json;
use axum::extract::Path;
use broker_admin::schedule::{self, Pending, TopicStatus};

use crate::error::ApiError;
use crate::user::ConsoleUser;

const PENDING_RECORDS: usize = 100;

/// Returns `None` for a topic that is not a schedule topic.
pub(super) async fn status(
    user: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<Option<TopicStatus>>, ApiError> {
    Ok(Json(schedule::describe(&user.cluster, Some(name.as_str())).await?.pop()))
}

pub(super) async fn pending(
    user: ConsoleUser,
    Path(name): Path<String>,
) -> Result<Json<Pending>, ApiError> {
    Ok(Json(schedule::pending(&user.cluster, &name, PENDING_RECORDS).await?))
}
