//! Endpoints for Prometheus, load balancers and liveness probes.

use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use broker_common::prometheus::exposition;
use broker_server::broker::Broker;

pub(super) async fn metrics(State(broker): State<Arc<Broker>>) -> impl IntoResponse {
    let text = broker.metrics().scrape(Instant::now());
    ([(header::CONTENT_TYPE, exposition::CONTENT_TYPE)], text)
}

/// The liveness probe. It always succeeds, so that a node is not restarted while it waits for other nodes.
pub(super) async fn health() -> &'static str {
    "alive\n"
}

/// The readiness probe. A broker is ready when it serves clients, and a controller when its quorum has a leader.
pub(super) async fn readiness(State(broker): State<Arc<Broker>>) -> (StatusCode, &'static str) {
    let is_inactive = || match broker.image().brokers.get(broker.node_id()) {
        Some(registered) => !registered.is_active(),
        None => broker.config().roles.is_broker(),
    };
    if broker.controller().leader().is_none() {
        (StatusCode::SERVICE_UNAVAILABLE, "this node knows no active controller\n")
    } else if is_inactive() {
        (StatusCode::SERVICE_UNAVAILABLE, "this node is fenced or shutting down\n")
    } else {
        (StatusCode::OK, "ready\n")
    }
}
