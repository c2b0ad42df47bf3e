//! Binds and opens the listeners of a starting node.

use std::sync::Arc;
use std::time::Instant;

use broker_config::{BrokerConfig, Endpoint, HttpConfig, LiveConfig, SecurityProtocol};
use broker_security::authenticator::Authenticator;
use broker_security::context::ListenerKind;
use broker_security::metrics::LoginMetrics;
use broker_security::tls::NodeTls;
use controller::image::brokers::BrokerEndpoint;
use storage::RecoveryReport;
use tokio::task::JoinHandle;

use super::super::settings;
use crate::run::StartError;
use broker_data_plane::broker::Broker;
use broker_data_plane::connection::acceptor::spawn_acceptors;
use broker_data_plane::net::NetContext;
use broker_data_plane::net::listener::{BoundListener, IpStack, Listener};
use broker_data_plane::net::open_connections::OpenConnections;

/// The bound listeners of a node that is not serving yet.
#[derive(Debug)]
pub(super) struct StartupListeners {
    /// The advertised endpoints of this broker.
    pub(super) endpoints: Vec<BrokerEndpoint>,
    /// Client listeners that are bound but refuse connections until the node serves.
    bound: Vec<BoundListener>,
    /// The client listeners of a broker-only node. They accept connections early, for health checks.
    early: Vec<Listener>,
    controller: Vec<Listener>,
    authenticator: Arc<Authenticator>,
    logins: Arc<LoginMetrics>,
}

impl StartupListeners {
    pub(super) fn bind(
        config: &BrokerConfig,
        tls: &NodeTls,
        authenticator: &Arc<Authenticator>,
        logins: &Arc<LoginMetrics>,
    ) -> Result<Self, StartError> {
        let mut bound = bind_all(config, tls, ListenerKind::Broker, &config.listeners.bound)?;
        let endpoints = endpoints(config, &bound);
        let mut early = Vec::new();
        if !config.roles.is_controller() {
            early = open(std::mem::take(&mut bound), authenticator, logins)?;
        }
        let controller = &config.listeners.controller;
        let controller_listeners = bind_all(config, tls, ListenerKind::Controller, controller)?;
        let controller_listeners = open(controller_listeners, authenticator, logins)?;
        let authenticator = authenticator.clone();
        let logins = logins.clone();
        Ok(Self {
            endpoints,
            bound,
            early,
            controller: controller_listeners,
            authenticator,
            logins,
        })
    }

    /// Returns the listeners that respond to health checks and handshakes during startup.
    pub(super) fn startup_responders(&self) -> &[Listener] {
        if self.early.is_empty() { &self.controller } else { &self.early }
    }

    /// Starts serving the controller listeners.
    pub(super) fn serve_quorum(&mut self, broker: &Arc<Broker>) -> Vec<JoinHandle<()>> {
        std::mem::take(&mut self.controller)
            .into_iter()
            .flat_map(|listener| spawn_acceptors(listener, broker))
            .collect()
    }

    /// Starts accepting client connections. They wait until the returned listeners are served.
    pub(super) fn open(&mut self) -> Result<Vec<Listener>, StartError> {
        let mut opened = std::mem::take(&mut self.early);
        let bound = std::mem::take(&mut self.bound);
        opened.extend(open(bound, &self.authenticator, &self.logins)?);
        Ok(opened)
    }
}

fn open(
    bound: Vec<BoundListener>,
    authenticator: &Arc<Authenticator>,
    logins: &Arc<LoginMetrics>,
) -> Result<Vec<Listener>, StartError> {
    Ok(bound
        .into_iter()
        .map(|listener| listener.open(authenticator, logins))
        .collect::<Result<_, _>>()?)
}

fn bind_all(
    config: &BrokerConfig,
    tls: &NodeTls,
    kind: ListenerKind,
    endpoints: &[Endpoint],
) -> Result<Vec<BoundListener>, StartError> {
    let backlog = config.network.socket_listen_backlog_size;
    let mut listeners = Vec::new();
    for endpoint in endpoints {
        let protocol = config.listeners.protocol(&endpoint.name);
        let tls = tls.server(&endpoint.name).cloned();
        // An IPv4 and an IPv6 listener may share a port (KIP-797), which a dual-stack socket would prevent.
        let mut all = config.listeners.bound.iter().chain(&config.listeners.controller);
        let shares_port = endpoint.host == "0.0.0.0"
            && all.any(|other| other.port == endpoint.port && other.host.contains(':'));
        let stack = if shares_port { IpStack::V4Only } else { IpStack::of(config.jvm()) };
        let listener = BoundListener::bind(kind, protocol, tls, endpoint, backlog, stack)?;
        let is_local = listener.addresses().iter().all(|address| address.ip().is_loopback());
        if !is_local && protocol == SecurityProtocol::Plaintext {
            let danger = match kind {
                ListenerKind::Controller => "change all metadata and shut down this node",
                ListenerKind::Broker => "read and write all data",
            };
            tracing::warn!(
                listener = %endpoint,
                "This listener is PLAINTEXT and open to other machines: any client that reaches it can {danger}"
            );
        }
        listeners.push(listener);
    }
    Ok(listeners)
}

fn endpoints(config: &BrokerConfig, listeners: &[BoundListener]) -> Vec<BrokerEndpoint> {
    let port = |name: &str| listeners.iter().find(|l| *l.info.name == *name).map(|l| l.port);
    let advertised = config.listeners.advertised_as_bound(port);
    let endpoint = |endpoint: Endpoint| BrokerEndpoint {
        security_protocol: config.listeners.protocol(&endpoint.name).code(),
        name: endpoint.name.into(),
        host: endpoint.host.into(),
        port: endpoint.port,
    };
    advertised.into_iter().map(endpoint).collect()
}

pub(super) fn net_context(config: &LiveConfig) -> NetContext {
    let config = config.load();
    let open_connections = OpenConnections::new(settings::connection_limits(&config));
    NetContext::new(settings::net(&config), settings::budget(&config), open_connections)
}

/// Logs the final message of startup.
pub(super) fn log_ready(
    broker: &Broker,
    report: &RecoveryReport,
    http_urls: &[String],
    started: Instant,
) {
    let config = broker.config();
    let took = started.elapsed().as_millis();
    if !config.roles.is_broker() {
        let listeners: Vec<String> =
            config.listeners.controller.iter().map(ToString::to_string).collect();
        let dir = config.controller.metadata_log_dir.display();
        let listeners = listeners.join(", ");
        tracing::info!("Ready in {took} ms: a controller on {listeners}, metadata in {dir}");
        return;
    }
    let image = broker.image();
    let registered = image.brokers.get(broker.node_id());
    let endpoints = registered.map_or(&[][..], |registered| &registered.endpoints);
    let at = |e: &BrokerEndpoint| format!("{}:{}", e.host, e.port);
    let addresses: Vec<String> = endpoints.iter().map(at).collect();
    let dirs: Vec<String> =
        config.storage.log_dirs.iter().map(|dir| dir.display().to_string()).collect();
    let bootstrap = addresses.first().cloned().unwrap_or_default();
    let is_open =
        |e: &BrokerEndpoint| config.listeners.protocol(&e.name) == SecurityProtocol::Plaintext;
    let access = match endpoints.first() {
        Some(first) if !is_open(first) => " --command-config client.properties",
        _ => "",
    };
    tracing::info!(
        "Ready in {took} ms: listening on {}, data in {} ({} logs). Try: \
         echo hello | barnabas produce greetings -b {bootstrap}{access}",
        addresses.join(", "),
        dirs.join(", "),
        report.logs,
    );
    if let Some(address) = http_urls.first() {
        tracing::info!("Web console: {address}{}", container_hint(&config.http));
    }
}

/// Returns the condition under which the console's URL works, because a container cannot see its published ports.
fn container_hint(http: &HttpConfig) -> &'static str {
    if !http.in_image {
        ""
    } else if !http.listeners.iter().all(Endpoint::is_loopback) {
        " (if this port of the container is published under the same number)"
    } else if http.is_explicit {
        " (only inside the container, because barnabas.http.listeners is a loopback address)"
    } else {
        " (only inside the container, because this node restricts its Kafka clients; to publish \
         the port, set BARNABAS_HTTP_LISTENERS=http://:9644 or https://:9644)"
    }
}
