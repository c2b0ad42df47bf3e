//! Session status, login and logout for the web console.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use broker_data_plane::broker::Broker;
use serde::{Deserialize, Serialize};

use super::ApiError;
use crate::caller::Caller;
use crate::user::{ConsoleUsers, LoginStatus};

/// The response to the console's first request.
#[derive(Debug, Serialize)]
pub(super) struct SessionResponse {
    node_id: i32,
    cluster_id: Option<String>,
    cluster_name: Option<String>,
    version: &'static str,
    #[serde(flatten)]
    status: LoginStatus,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LoginRequest {
    /// Optional when the password is a token.
    #[serde(default)]
    user: String,
    password: String,
}

pub(super) async fn session(
    State(broker): State<Arc<Broker>>,
    State(users): State<Arc<ConsoleUsers>>,
    caller: Caller,
) -> Json<SessionResponse> {
    let status = users.login_status(&caller).await;
    Json(SessionResponse {
        node_id: broker.node_id().0,
        cluster_id: broker.identity().cluster_id().map(ToString::to_string),
        cluster_name: broker.config().http.cluster_name.clone(),
        version: env!("CARGO_PKG_VERSION"),
        status,
    })
}

pub(super) async fn log_in(
    State(users): State<Arc<ConsoleUsers>>,
    caller: Caller,
    Json(login): Json<LoginRequest>,
) -> Result<impl IntoResponse, ApiError> {
    let cookie = users.log_in(&caller, &login.user, &login.password).await?;
    Ok(([(header::SET_COOKIE, cookie)], Json(())))
}

pub(super) async fn log_out(
    State(users): State<Arc<ConsoleUsers>>,
    caller: Caller,
) -> impl IntoResponse {
    let cookie = format!("{}=; Max-Age=0", users.cookie_name());
    ([(header::SET_COOKIE, cookie)], users.log_out(&caller).await.map(Json))
}
