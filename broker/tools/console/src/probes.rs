//! Endpoints for Prometheus, load balancers and liveness probes.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use broker_server::broker::Broker;
use node_common::prometheus::exposition;

pub(super) async fn metrics(State(broker): State<Arc<Broker>>) -> Response {
    if !broker.config().http.serves_metrics {
        let message = "metrics are disabled; set barnabas.http.metrics.enable=true to serve them\n";
        return (StatusCode::NOT_FOUND, message).into_response();
    }
    let text = broker.metrics().scrape(Instant::now());
    ([(header::CONTENT_TYPE, exposition::CONTENT_TYPE)], text).into_response()
}

/// The liveness probe. It always succeeds, so that a node is not restarted while it waits for other nodes.
pub(super) async fn health() -> &'static str {
    "alive\n"
}

/// The readiness probe. The body of a 503 response states the reason. See [`Broker::check_ready`].
pub(super) async fn readiness(State(broker): State<Arc<Broker>>) -> (StatusCode, String) {
    match broker.check_ready() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) if !broker.config().http.serves_metrics => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))
        }
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", reason.with_example())),
    }
}
