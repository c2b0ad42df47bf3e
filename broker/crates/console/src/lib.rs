//! The HTTP server (`barnabas.http.listeners`): metrics, health checks and the web console.
//!
//! | file | contents |
//! |---|---|
//! | `connections.rs`, `tls.rs` | connection limits, timeouts and eviction; TLS |
//! | `probes.rs` | the unauthenticated `/metrics`, `/healthz` and `/readyz` endpoints |
//! | `guard.rs` | host and origin checks for the web console and its API |
//! | `auth.rs`, `user.rs`, `sessions.rs` | authentication of console users against a Kafka listener |
//! | `limits.rs` | limits on request bodies and on each user's requests in progress |
//! | `schemas.rs` | conversion of schema-encoded records to JSON |
//! | `record_memory.rs` | the memory limits for requests that read records |
//! | `error.rs` | error responses |
//! | `api.rs` and below | the JSON API, built on `crate::admin` |
//! | `page.rs` and below | the static files of the web console, which uses only the JSON API |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod api;
mod connections;
mod encrypted;
mod entrance;
mod error;
mod guard;
mod limits;
pub mod listeners;
mod page;
mod probes;
mod record_memory;
mod schemas;
mod sessions;
mod visitor;

use std::sync::Arc;

use axum::Router;
use axum::extract::FromRef;
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use broker_security::tls::ServerTls;
use broker_server::broker::Broker;
use broker_server::run::StartError;
use controller::BoxFuture;
use tokio::net::TcpListener;

use self::limits::Limits;
use self::record_memory::RecordMemory;
use self::schemas::Schemas;
use self::visitor::Visitors;

/// The state shared by all HTTP listeners of a node, so that a session is valid on all of them.
#[derive(Clone, Debug)]
pub struct Site {
    broker: Arc<Broker>,
    visitors: Arc<Visitors>,
    schemas: Arc<Schemas>,
    limits: Arc<Limits>,
    record_memory: Arc<RecordMemory>,
}

impl Site {
    /// Creates the HTTP state for a node.
    pub fn new(broker: Arc<Broker>) -> Self {
        let schemas = Schemas::new(broker.config().http.registry.as_ref());
        let visitors = Visitors::new(broker.clone());
        let limits = Arc::new(Limits::new());
        let record_memory = Arc::new(RecordMemory::new());
        Self {
            visitors: Arc::new(visitors),
            schemas: Arc::new(schemas),
            limits,
            record_memory,
            broker,
        }
    }
}

/// Serves HTTP on `listener` forever, or HTTPS if `tls` is set.
pub async fn serve(listener: TcpListener, tls: Option<Arc<ServerTls>>, site: Site) {
    connections::serve(listener, tls, router(site)).await;
}

fn router(site: Site) -> Router {
    let is_broker = site.broker.config().roles.is_broker();
    let for_people =
        if is_broker { page::routes().nest("/api", api::routes(&site)) } else { Router::new() };
    let guarded = for_people.layer(from_fn_with_state(site.clone(), guard::guard));
    Router::new()
        .route("/metrics", get(probes::metrics))
        .route("/healthz", get(probes::health))
        .route("/readyz", get(probes::readiness))
        .merge(guarded)
        .with_state(site)
}

impl FromRef<Site> for Arc<Broker> {
    fn from_ref(site: &Site) -> Self {
        site.broker.clone()
    }
}

impl FromRef<Site> for Arc<Visitors> {
    fn from_ref(site: &Site) -> Self {
        site.visitors.clone()
    }
}

impl FromRef<Site> for Arc<RecordMemory> {
    fn from_ref(site: &Site) -> Self {
        site.record_memory.clone()
    }
}

impl FromRef<Site> for Arc<Schemas> {
    fn from_ref(site: &Site) -> Self {
        site.schemas.clone()
    }
}

/// Starts the HTTP listeners of `broker`. This is the [`HttpServer`](broker_server::run::HttpServer) of the binary.
pub fn start(broker: Arc<Broker>) -> BoxFuture<Result<Vec<String>, StartError>> {
    Box::pin(async move { listeners::serve_http(&broker).await })
}
