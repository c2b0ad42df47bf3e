//! Endpoints for Prometheus, load balancers and liveness probes.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Instant;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Router};
use broker_data_plane::broker::Broker;
use broker_http::Connection;
use bytes::Bytes;
use node_common::blocking;
use node_common::fair_semaphore::FairSemaphore;
use node_common::prometheus::exposition;
use parking_lot::Mutex;

use crate::caller::Caller;
use crate::{HttpState, guard, scraper};

/// The number of unsent responses that are kept regardless of their size, for a pair of Prometheus servers.
const UNSENT_MIN: usize = 2;

/// Limits the CPU time and the memory of `/metrics`, which may be public.
#[derive(Debug)]
pub(super) struct Scrapes {
    /// One response is built at a time, and the addresses of the clients take turns.
    turns: FairSemaphore<IpAddr>,
    /// Oldest first.
    unsent: Mutex<VecDeque<Weak<Scrape>>>,
}

#[derive(Debug)]
struct Scrape {
    text: String,
    connection: Connection,
}

/// The body of a response, which is dropped when it has been sent.
struct ScrapeBody(Arc<Scrape>);

impl AsRef<[u8]> for ScrapeBody {
    fn as_ref(&self) -> &[u8] {
        self.0.text.as_bytes()
    }
}

impl Scrapes {
    pub(super) fn new() -> Self {
        Self { turns: FairSemaphore::new(1, 0), unsent: Mutex::default() }
    }

    /// Returns the body for `scrape`, and closes the connections of the oldest unsent responses beyond `bytes_max`.
    fn track(&self, scrape: Scrape, bytes_max: usize) -> Bytes {
        let scrape = Arc::new(scrape);
        let mut unsent = self.unsent.lock();
        unsent.retain(|it| it.strong_count() > 0);
        unsent.push_back(Arc::downgrade(&scrape));
        let bytes = |it: &Weak<Scrape>| it.upgrade().map_or(0, |it| it.text.len());
        while unsent.len() > UNSENT_MIN && unsent.iter().map(bytes).sum::<usize>() > bytes_max {
            if let Some(oldest) = unsent.pop_front().and_then(|it| it.upgrade()) {
                oldest.connection.close();
            }
        }
        Bytes::from_owner(ScrapeBody(scrape))
    }
}

/// Returns the health checks, which every listener serves, and `/metrics` if `serves_metrics` is true.
pub(super) fn routes(state: &HttpState, serves_metrics: bool) -> Router<HttpState> {
    let ready =
        move |State(broker): State<Arc<Broker>>| async move { readiness(&broker, serves_metrics) };
    Router::new()
        .route("/metrics", if serves_metrics { get(metrics) } else { get(no_metrics) })
        .route("/readyz", get(ready))
        .route_layer(from_fn_with_state(state.clone(), guard::guard_monitoring))
        .route("/healthz", get(health))
}

async fn no_metrics() -> (StatusCode, &'static str) {
    (StatusCode::NOT_FOUND, "only the addresses in barnabas.http.metrics.listeners serve metrics\n")
}

async fn metrics(
    State(HttpState { broker, scrapes, users, .. }): State<HttpState>,
    Extension(connection): Extension<Connection>,
    caller: Caller,
) -> Response {
    let _request = match scraper::admit(&broker, &users, &caller, &connection).await {
        Ok(request) => request,
        Err(rejection) => return rejection.into_response(),
    };
    let _turn = scrapes.turns.acquire(caller.addrs.peer.ip()).await;
    let bytes_max = broker.config().http.metrics_max_bytes;
    let text = blocking::allow(|| broker.metrics().scrape(Instant::now(), bytes_max));
    let body = scrapes.track(Scrape { text, connection }, bytes_max);
    ([(header::CONTENT_TYPE, exposition::CONTENT_TYPE)], body).into_response()
}

/// The liveness probe. It always succeeds, so that a node is not restarted while it waits for other nodes.
async fn health() -> &'static str {
    "alive\n"
}

/// The readiness probe. The body of a 503 response states the reason. See [`Broker::check_ready`].
fn readiness(broker: &Broker, serves_metrics: bool) -> (StatusCode, String) {
    match broker.check_ready() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) if !serves_metrics || !scraper::is_public(&broker.config()) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))
        }
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", reason.with_example())),
    }
}
