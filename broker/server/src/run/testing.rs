//! Runs a node inside the test process.
#![allow(clippy::unwrap_used, reason = "this module is compiled only for tests")]

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use broker_config::{BrokerConfig, Sources};
use node_common::logging::{self, LogLevels};
use tempfile::TempDir;

use super::shutdown;
use super::startup::{self, Node};
use super::{HttpServer, NO_HTTP, RealHost};
use broker_data_plane::broker::{Broker, RequestGuards};
use broker_data_plane::net::NetContext;

/// A node on a free port of 127.0.0.1, with its data in a temporary directory.
#[derive(Debug)]
pub struct TestNode {
    node: Node,
    address: SocketAddr,
    _data: TempDir,
}

impl TestNode {
    /// Starts a node. Each of `overrides` is `key=value`.
    pub async fn start(overrides: &[&str]) -> Self {
        Self::launch(overrides, RequestGuards::from_config, NO_HTTP).await
    }

    /// Like [`TestNode::start`], with custom guards.
    pub async fn start_guarded(overrides: &[&str], guards: RequestGuards) -> Self {
        Self::launch(overrides, |_| guards, NO_HTTP).await
    }

    /// Starts a node whose HTTP listeners are served by `http`.
    pub async fn start_with_http(overrides: &[&str], http: HttpServer) -> Self {
        Self::launch(overrides, RequestGuards::from_config, http).await
    }

    async fn launch(
        overrides: &[&str],
        guards: impl FnOnce(&BrokerConfig) -> RequestGuards,
        http: HttpServer,
    ) -> Self {
        let data = tempfile::tempdir().unwrap();
        let own = [
            "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
            format!("log.dirs={}", data.path().join("data").display()),
        ];
        let overrides = own.into_iter().chain(overrides.iter().map(|o| (*o).to_owned())).collect();
        let sources = Sources { overrides, ..Sources::default() };
        let config = BrokerConfig::load(&sources).unwrap().config;
        // The test harness does not capture direct writes to stdout.
        logging::disable_announcements();
        let levels = LogLevels::detached("info");
        let guards = guards(&config);
        let mut node =
            startup::start(config, levels, guards, http, Arc::new(RealHost)).await.unwrap();
        node.join(Instant::now()).await.unwrap();
        let endpoint = node.broker.endpoint(node.broker.node_id(), "PLAINTEXT").unwrap();
        let address = format!("{}:{}", endpoint.host, endpoint.port).parse().unwrap();
        Self { node, address, _data: data }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn broker(&self) -> &Broker {
        &self.node.broker
    }

    pub fn net(&self) -> &NetContext {
        self.node.broker.net()
    }

    pub async fn stop(self) {
        shutdown::stop(self.node).await;
    }
}
