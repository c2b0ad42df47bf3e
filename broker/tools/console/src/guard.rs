//! Protects the web console against cross-site request forgery and DNS rebinding.
//!
//! Another site cannot read responses, but it could make a user's browser send requests, or point its own DNS name at
//! this address to appear same-origin. A request must therefore come from the console and use one of this node's host
//! names. Non-browser clients send no origin headers and do not need to.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use broker_data_plane::broker::Broker;
use broker_http::guard::{is_browser, rejection};

use super::error::ApiError;

/// The console loads resources only from its own origin and cannot be framed.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
     img-src 'self' data:; connect-src 'self'; form-action 'none'; frame-ancestors 'none'; \
     base-uri 'none'";

pub(super) async fn guard(
    State(broker): State<Arc<Broker>>,
    request: Request,
    next: Next,
) -> Response {
    let rejected = rejection(request.headers(), &broker.config());
    let mut response = match rejected {
        Some(reason) => ApiError::new(StatusCode::FORBIDDEN, reason).into_response(),
        None => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, header::HeaderValue::from_static(value));
    }
    response
}

/// Applies [`guard`] to the monitoring endpoints, which name topics and users. If their listeners are configured, it
/// applies only to browsers, so that Prometheus and load balancers may use any name of the node.
pub(super) async fn guard_monitoring(
    State(broker): State<Arc<Broker>>,
    request: Request,
    next: Next,
) -> Response {
    let config = Arc::clone(&broker.config());
    let is_explicit = config.http.is_explicit || config.http.metrics_listeners.is_some();
    let is_exempt = is_explicit && !is_browser(request.headers());
    if is_exempt { next.run(request).await } else { guard(State(broker), request, next).await }
}
