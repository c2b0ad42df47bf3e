//! The JSON API of the web console. It exposes [`crate::admin`] with the permissions of the console user.
//!
//! The JSON format is a stable interface: fields may be added, but not renamed or removed.

mod cluster;
mod configs;
mod find;
mod groups;
mod login;
mod nodes;
mod overview;
mod records;
mod topics;
mod write;

use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response, map_response_with_state};
use axum::response::Response;
use axum::routing::{get, post};

use super::Site;
use super::connections::Ends;
use super::error::{ApiError, in_json};
use super::limits::small_body;

/// Returns the routes below `/api`. A layer applies to the routes above it, and the last layer runs first.
pub(super) fn routes(site: &Site) -> Router<Site> {
    let public = Router::new()
        .route("/session", get(login::session))
        .route("/login", post(login::log_in))
        .route("/logout", post(login::log_out))
        .route_layer(from_fn(small_body));
    // `write` limits the body itself, because the limit depends on the user's permissions.
    let records = get(records::page).post(write::write);
    Router::new()
        .route("/find", get(find::find))
        .route("/cluster", get(cluster::cluster))
        .route("/overview", get(overview::overview))
        .route("/topics", get(topics::list).post(topics::create))
        .route("/topics/{topic}", get(topics::describe))
        .route("/topics/{topic}/delete", post(topics::delete))
        .route("/topics/{topic}/configs", get(configs::of_topic).post(configs::alter_topic))
        .route("/topics/{topic}/records/{partition}/{offset}/{part}", get(records::part))
        .route("/brokers/{broker}/configs", get(configs::of_broker).post(configs::alter_broker))
        .route("/groups", get(groups::list))
        .route("/group", get(groups::describe))
        .route("/group/seek", post(groups::seek))
        .route_layer(from_fn(small_body))
        .route("/topics/{topic}/records", records.layer(DefaultBodyLimit::disable()))
        .route_layer(from_fn_with_state(site.clone(), authenticate))
        .merge(public)
        .fallback(async || ApiError::missing("unknown API path"))
        .layer(map_response(in_json))
        .layer(map_response_with_state(site.clone(), count_rejections))
}

/// Middleware that authenticates a request before its body is read, and passes the `Visitor` to the handler.
async fn authenticate(
    State(site): State<Site>,
    ends: Ends,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let (mut head, body) = request.into_parts();
    let visitor = site.visitors.admit(&head.headers, ends).await?;
    // Without logins, all clients are the same principal and only the connection limit applies.
    let user = visitor.user.as_deref();
    let _permit = user.map(|user| site.limits.requests.acquire(user, 1)).transpose()?;
    head.extensions.insert(visitor);
    Ok(next.run(Request::from_parts(head, body)).await)
}

async fn count_rejections(State(site): State<Site>, response: Response) -> Response {
    if matches!(response.status(), StatusCode::PAYLOAD_TOO_LARGE | StatusCode::TOO_MANY_REQUESTS) {
        site.broker.metrics().http_requests_rejected.fetch_add(1, Ordering::Relaxed);
    }
    response
}

fn number(text: &str) -> Result<i64, ApiError> {
    text.parse().map_err(|_| ApiError::bad(format!("{text:?} is not a number")))
}
