//! Session status, login and logout for the web console.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::IntoResponse;
use broker_server::broker::Broker;
use serde::{Deserialize, Serialize};

use super::ApiError;
use crate::connections::Ends;
use crate::visitor::{Standing, Visitors};

/// The response to the console's first request.
#[derive(Debug, Serialize)]
pub(super) struct Session {
    node_id: i32,
    cluster_id: Option<String>,
    version: &'static str,
    #[serde(flatten)]
    standing: Standing,
}

#[derive(Deserialize)]
pub(super) struct Login {
    /// Optional when the password is a token.
    #[serde(default)]
    user: String,
    password: String,
}

pub(super) async fn session(
    State(broker): State<Arc<Broker>>,
    State(visitors): State<Arc<Visitors>>,
    ends: Ends,
    headers: HeaderMap,
) -> Json<Session> {
    Json(Session {
        node_id: broker.node_id(),
        cluster_id: broker.identity().cluster_id().map(ToString::to_string),
        version: env!("CARGO_PKG_VERSION"),
        standing: visitors.standing(&headers, ends),
    })
}

pub(super) async fn log_in(
    State(visitors): State<Arc<Visitors>>,
    ends: Ends,
    Json(login): Json<Login>,
) -> Result<impl IntoResponse, ApiError> {
    let cookie = visitors.log_in(ends, login.user, login.password).await?;
    Ok(([(header::SET_COOKIE, cookie)], Json(())))
}

pub(super) async fn log_out(
    State(visitors): State<Arc<Visitors>>,
    ends: Ends,
    headers: HeaderMap,
) -> Json<()> {
    visitors.log_out(&headers, ends);
    Json(())
}
