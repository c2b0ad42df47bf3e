//! The HTTP server (`barnabas.http.*`): metrics, health checks and the web console.
//!
//! | file | contents |
//! |---|---|
//! | `probes.rs` | the `/metrics`, `/healthz` and `/readyz` endpoints |
//! | `scraper.rs` | authentication and authorization for `/metrics` |
//! | `guard.rs` | host and origin checks for the web console and its API |
//! | `caller.rs`, `user.rs`, `sessions.rs`, `per_user.rs` | authentication and sessions of console users |
//! | `auth.rs`, `assume.rs` | the Kafka connections to an open listener, and with a user's identity |
//! | `oidc.rs` | single sign-on |
//! | `limits.rs` | limits on request bodies and on each user's requests in progress |
//! | `schemas.rs` | conversion of schema-encoded records to JSON |
//! | `record_memory.rs` | the memory limits for requests that read records, and for unsent responses |
//! | `sampler.rs` | the samples of this broker's load, for the charts |
//! | `error.rs` | error responses |
//! | `api.rs` and below | the JSON API, built on [`broker_admin`] |
//! | `assets.rs` and `assets/` | the static files of the web console, which uses only the JSON API |
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

mod api;
mod assets;
mod assume;
mod auth;
mod caller;
mod error;
mod guard;
mod limits;
mod listeners;
mod oidc;
mod per_user;
mod probes;
mod record_memory;
mod sampler;
mod schemas;
mod scraper;
mod sessions;
mod user;

use std::sync::Arc;

use axum::Router;
use axum::extract::FromRef;
use axum::middleware::from_fn_with_state;
use broker_data_plane::broker::Broker;
use broker_server::run::StartError;
use controller::BoxFuture;

use self::limits::Limits;
use self::probes::Scrapes;
use self::record_memory::RecordMemory;
use self::schemas::SchemaCache;
use self::user::ConsoleUsers;

/// The state shared by all HTTP listeners of a node, so that a session is valid on all of them.
#[derive(Clone, Debug)]
pub struct HttpState {
    broker: Arc<Broker>,
    users: Arc<ConsoleUsers>,
    schemas: Arc<SchemaCache>,
    limits: Arc<Limits>,
    record_memory: Arc<RecordMemory>,
    scrapes: Arc<Scrapes>,
}

impl HttpState {
    /// Creates the HTTP state for a node.
    pub fn new(broker: Arc<Broker>) -> Self {
        let schemas = SchemaCache::new(&broker);
        let users = ConsoleUsers::new(broker.clone());
        let limits = Arc::new(Limits::new());
        let record_memory = Arc::new(RecordMemory::new());
        Self {
            users: Arc::new(users),
            schemas: Arc::new(schemas),
            limits,
            record_memory,
            scrapes: Arc::new(Scrapes::new()),
            broker,
        }
    }
}

/// Returns the routes of `barnabas.http.listeners`.
fn console_router(state: HttpState) -> Router {
    let config = Arc::clone(&state.broker.config());
    let console = if config.roles.is_broker() {
        assets::routes().merge(oidc::routes(&state.broker)).nest("/api", api::routes(&state))
    } else {
        Router::new()
    };
    let guarded = console.layer(from_fn_with_state(state.clone(), guard::guard));
    probes::routes(&state, config.http.metrics_listeners.is_none()).merge(guarded).with_state(state)
}

/// Returns the routes of `barnabas.http.metrics.listeners`.
fn metrics_router(state: HttpState) -> Router {
    probes::routes(&state, true).with_state(state)
}

impl FromRef<HttpState> for Arc<Broker> {
    fn from_ref(state: &HttpState) -> Self {
        state.broker.clone()
    }
}

impl FromRef<HttpState> for Arc<ConsoleUsers> {
    fn from_ref(state: &HttpState) -> Self {
        state.users.clone()
    }
}

impl FromRef<HttpState> for Arc<RecordMemory> {
    fn from_ref(state: &HttpState) -> Self {
        state.record_memory.clone()
    }
}

impl FromRef<HttpState> for Arc<SchemaCache> {
    fn from_ref(state: &HttpState) -> Self {
        state.schemas.clone()
    }
}

/// Starts the HTTP listeners of `broker`. This is the [`HttpServer`](broker_server::run::HttpServer) of the binary.
pub fn start(broker: Arc<Broker>) -> BoxFuture<Result<Vec<String>, StartError>> {
    Box::pin(async move { listeners::serve_http(&broker).await })
}
