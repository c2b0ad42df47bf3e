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

/// The response to the console's first request. The IDs and the version are `None` until the client has access.
#[derive(Debug, Serialize)]
pub(super) struct SessionResponse {
    node_id: Option<i32>,
    cluster_id: Option<String>,
    cluster_name: Option<String>,
    version: Option<&'static str>,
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
    let has_access = status.has_access();
    Json(SessionResponse {
        node_id: has_access.then(|| broker.node_id().0),
        cluster_id: broker.identity().cluster_id().filter(|_| has_access).map(ToString::to_string),
        cluster_name: broker.config().http.cluster_name.clone(),
        version: has_access.then_some(env!("CARGO_PKG_VERSION")),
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
    // The name contains the cluster ID, so only a client that knows it gets it back.
    let name = users.cookie_name();
    let cookie =
        caller.cookie(&name).map(|_| [(header::SET_COOKIE, format!("{name}=; Max-Age=0"))]);
    (cookie, users.log_out(&caller).await.map(Json))
}
