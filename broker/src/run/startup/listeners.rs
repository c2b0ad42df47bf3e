//! The sockets of a starting node.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use controller::image::brokers::BrokerEndpoint;
use storage::RecoveryReport;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::super::gauges::BrokerGauges;
use super::super::settings;
use super::StartError;
use crate::broker::Broker;
use crate::config::listeners::HTTPS;
use crate::config::{BrokerConfig, Endpoint, HttpConfig, LiveConfig, SecurityProtocol};
use crate::context::ListenerKind;
use crate::http::{self, Site};
use crate::metrics::LoginMetrics;
use crate::net::NetContext;
use crate::net::listener::{BoundListener, Listener};
use crate::net::open_connections::OpenConnections;
use crate::security::sasl::Authenticator;
use crate::security::tls::NodeTls;

/// The sockets of a node that does not serve yet.
#[derive(Debug)]
pub(super) struct Sockets {
    /// Where clients find this broker.
    pub(super) endpoints: Vec<BrokerEndpoint>,
    /// For clients, who are refused until this node serves.
    refusing: Vec<BoundListener>,
    /// The same of a broker that is no controller: it says there that it lives.
    waiting: Vec<Listener>,
    of_quorum: Vec<Listener>,
    authenticator: Arc<Authenticator>,
    logins: Arc<LoginMetrics>,
}

impl Sockets {
    pub(super) fn bind(
        config: &BrokerConfig,
        tls: &NodeTls,
        authenticator: &Arc<Authenticator>,
        logins: &Arc<LoginMetrics>,
    ) -> Result<Self, StartError> {
        let mut refusing = bind_all(config, tls, ListenerKind::Broker, &config.listeners.bound)?;
        let endpoints = endpoints(config, &refusing);
        let mut waiting = Vec::new();
        if !config.roles.is_controller() {
            waiting = open(std::mem::take(&mut refusing), authenticator, logins)?;
        }
        let controller = &config.listeners.controller;
        let of_quorum = bind_all(config, tls, ListenerKind::Controller, controller)?;
        let of_quorum = open(of_quorum, authenticator, logins)?;
        let (authenticator, logins) = (authenticator.clone(), logins.clone());
        Ok(Self { endpoints, refusing, waiting, of_quorum, authenticator, logins })
    }

    /// Where this node says that it lives before it serves.
    pub(super) fn answering(&self) -> &[Listener] {
        if self.waiting.is_empty() { &self.of_quorum } else { &self.waiting }
    }

    /// Lets the other nodes of the quorum in.
    pub(super) fn serve_quorum(&mut self, broker: &Arc<Broker>) -> Vec<JoinHandle<()>> {
        std::mem::take(&mut self.of_quorum).into_iter().flat_map(|one| one.serve(broker)).collect()
    }

    /// Lets clients connect from now on; they wait until the listeners are served.
    pub(super) fn open(&mut self) -> Result<Vec<Listener>, StartError> {
        let mut opened = std::mem::take(&mut self.waiting);
        let refusing = std::mem::take(&mut self.refusing);
        opened.extend(open(refusing, &self.authenticator, &self.logins)?);
        Ok(opened)
    }
}

fn open(
    bound: Vec<BoundListener>,
    authenticator: &Arc<Authenticator>,
    logins: &Arc<LoginMetrics>,
) -> Result<Vec<Listener>, StartError> {
    Ok(bound.into_iter().map(|one| one.open(authenticator, logins)).collect::<Result<_, _>>()?)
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
        let listener = BoundListener::bind(kind, protocol, tls, endpoint, backlog)?;
        let is_local = listener.addresses().iter().all(|address| address.ip().is_loopback());
        if !is_local && protocol == SecurityProtocol::Plaintext {
            let danger = match kind {
                ListenerKind::Controller => "change all metadata and end this node",
                ListenerKind::Broker => "read and write everything",
            };
            tracing::warn!(
                listener = %endpoint,
                "This listener is PLAINTEXT and open to other machines: anybody who reaches it can \
                 {danger}"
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

/// Opens the listeners for metrics and the page, and returns where they are. The default one may be taken by
/// another node on this machine: then this one has none.
pub(super) async fn serve_http(broker: &Arc<Broker>) -> Result<Vec<String>, StartError> {
    broker.metrics().register(Arc::new(BrokerGauges::new(broker)));
    let HttpConfig { listeners, is_asked_for, .. } = broker.config().http.clone();
    let site = Site::new(broker.clone());
    let mut addresses = Vec::new();
    for Endpoint { name, host, port } in listeners {
        let bound = if host.is_empty() {
            // Every address: of IPv6 and IPv4 or, where IPv6 is switched off, of IPv4.
            let any = [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
            TcpListener::bind(&any[..] as &[SocketAddr]).await
        } else {
            TcpListener::bind((host.as_str(), port)).await
        };
        let scheme = name.to_lowercase();
        let address = format!("{scheme}://{host}:{port}");
        let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
        match bound {
            Ok((bound_at, listener)) => {
                // Where it is reached by every address, this is the one that works here.
                let local = format!("localhost:{}", bound_at.port());
                let is_any = bound_at.ip().is_unspecified();
                let place = if is_any { local } else { bound_at.to_string() };
                addresses.push(format!("{scheme}://{place}"));
                let tls = (name == HTTPS).then(|| broker.tls().server(&name).cloned()).flatten();
                tokio::spawn(http::serve(listener, tls, site.clone()));
            }
            Err(error) if is_asked_for => return Err(StartError::Http { address, error }),
            Err(error) => tracing::info!(
                "No page and no metrics of this node: cannot listen on {address} ({error}). \
                 barnabas.http.listeners=http://host:port puts them elsewhere"
            ),
        }
    }
    Ok(addresses)
}

/// The last line of a start.
pub(super) fn say_ready(
    broker: &Broker,
    report: &RecoveryReport,
    page: &[String],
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
    if let Some(address) = page.first() {
        tracing::info!("In a browser: {address}");
    }
}
