//! Listener configs: the endpoints that the broker binds and advertises, and their security protocols.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use super::ProcessRoles;
use super::error::{ConfigError, OriginPrefix};
use super::settings::{Layers, Setting};
use super::value::split_list;

/// One `NAME://host:port` entry of `listeners` or `advertised.listeners`. The name is uppercased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub name: String,
    /// If empty, the broker binds the wildcard address and advertises its hostname.
    pub host: String,
    /// 0 selects any free port (for tests).
    pub port: u16,
}

/// Kafka's `SecurityProtocol`. The discriminants are the wire values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    #[default]
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

/// The validated listeners of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listeners {
    /// Listeners for clients and brokers.
    pub bound: Vec<Endpoint>,
    /// The endpoints for Metadata responses. Prefer [`Listeners::advertised_as_bound`], which resolves port 0.
    pub advertised: Vec<Endpoint>,
    /// Controller listeners, used by other controllers and by broker-only nodes.
    pub controller: Vec<Endpoint>,
    /// The advertised endpoint of the first controller listener.
    pub advertised_controller: Option<Endpoint>,
    /// The name of the inter-broker listener. It may be empty on a controller-only node.
    pub inter_broker: String,
    /// A second listener that accepts brokers while a rolling restart changes the inter-broker listener.
    alternate: Option<String>,
    /// The first of `controller.listener.names`. It determines how this node connects to controllers, even if the node
    /// is broker-only and has no such listener.
    pub to_controllers: Option<String>,
    protocols: BTreeMap<String, SecurityProtocol>,
}

/// The listener name under which the web console's HTTPS endpoints get their TLS configs.
pub const HTTPS: &str = "HTTPS";

/// The listener name under which the HTTPS endpoints of `barnabas.http.metrics.listeners` get their TLS configs.
pub const METRICS: &str = "METRICS";

/// The name of the endpoints that serve HTTP without TLS.
pub const HTTP: &str = "HTTP";

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Returns the name used in configs, such as `SASL_SSL`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Returns the wire value used in broker registrations.
    pub fn code(self) -> i16 {
        self as i16
    }

    /// Whether connections begin with a TLS handshake.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether clients must authenticate with SASL first.
    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Returns the protocol with this uppercase name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name() == name)
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Listeners {
    /// Returns the names that this node uses or maps to a protocol. A name may repeat.
    pub(super) fn known_names(&self) -> impl Iterator<Item = &String> {
        let own = self.bound.iter().chain(&self.controller).map(|endpoint| &endpoint.name);
        own.chain(&self.to_controllers).chain(self.protocols.keys())
    }

    /// Returns whether other brokers may use `listener` as their inter-broker listener.
    pub fn accepts_brokers(&self, listener: &str) -> bool {
        self.inter_broker == listener || self.alternate.as_deref() == Some(listener)
    }

    /// Returns the security protocol of a listener. All listeners of this node and all controller listeners have one.
    pub fn protocol(&self, listener: &str) -> SecurityProtocol {
        self.protocols.get(listener).copied().unwrap_or_default()
    }

    /// Returns the advertised endpoints, with port 0 replaced by the port that `bound_port` returns for the listener
    /// name.
    pub fn advertised_as_bound(&self, bound_port: impl Fn(&str) -> Option<u16>) -> Vec<Endpoint> {
        let resolve = |endpoint: &Endpoint| {
            let port = match endpoint.port {
                0 => bound_port(&endpoint.name).unwrap_or(0),
                port => port,
            };
            Endpoint { port, ..endpoint.clone() }
        };
        self.advertised.iter().map(resolve).collect()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, host, port } = self;
        if host.contains(':') {
            write!(f, "{name}://[{host}]:{port}")
        } else {
            write!(f, "{name}://{host}:{port}")
        }
    }
}

/// The reason why a text is not an [`Endpoint`].
#[derive(Debug, thiserror::Error)]
pub enum ParseEndpointError {
    #[error("{0:?} is not a valid listener; expected NAME://host:port")]
    Malformed(String),
    #[error("{text:?}: {port:?} is not a valid port (0 to 65535)")]
    Port { text: String, port: String },
}

pub(super) fn is_loopback(host: &str) -> bool {
    host.parse().map_or(host == "localhost", |ip: IpAddr| ip.is_loopback())
}

impl Endpoint {
    /// Returns whether the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        is_loopback(&self.host)
    }

    /// Returns whether the endpoint binds all interfaces.
    pub fn is_wildcard(&self) -> bool {
        matches!(self.host.as_str(), "" | "0.0.0.0" | "::")
    }

    /// Parses `NAME://host:port`. The host may be empty or an IPv6 address in brackets.
    ///
    /// # Errors
    /// The text is malformed or the port is out of range.
    pub fn parse(text: &str) -> Result<Self, ParseEndpointError> {
        let malformed = || ParseEndpointError::Malformed(text.to_owned());
        let (name, address) = text.split_once("://").ok_or_else(malformed)?;
        let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
        let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
        let allowed =
            |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '%' | '.' | '_' | ':');
        if name.is_empty() || !host.chars().all(allowed) {
            return Err(malformed());
        }
        let port = port.parse().map_err(|_| ParseEndpointError::Port {
            text: text.to_owned(),
            port: port.to_owned(),
        })?;
        Ok(Self { name: name.to_uppercase(), host: host.to_owned(), port })
    }
}

/// Builds the listeners from the config. `host_name` is advertised for listeners without a host. `has_quorum` is true
/// if there are other controllers.
pub(super) fn build(
    layers: &Layers,
    host_name: &str,
    roles: ProcessRoles,
    has_quorum: bool,
) -> Result<Listeners, ConfigError> {
    let listeners = endpoints(layers, "listeners")?;
    validate_unique(layers, &listeners)?;
    let controller_names = controller_names(layers, &listeners);
    let mut protocols = protocol_map(layers, &controller_names, &listeners)?;
    let (controller, bound): (Vec<_>, Vec<_>) =
        listeners.into_iter().partition(|endpoint| controller_names.contains(&endpoint.name));
    for endpoint in &bound {
        require_protocol(layers, "listeners", &endpoint.name, &protocols)?;
    }
    for name in &controller_names {
        let is_own = controller.iter().any(|endpoint| endpoint.name == *name);
        let key = if is_own { "listeners" } else { "controller.listener.names" };
        require_protocol(layers, key, name, &protocols)?;
    }
    validate_roles(roles, has_quorum, &bound, &controller)
        .map_err(|reason| ConfigError::rejected("listeners", layers.get("listeners"), reason))?;
    let advertised_controller =
        advertised_controller(layers, &controller, &controller_names, host_name)?;
    let to_controllers = controller_names.first().cloned();
    // As on SASL_SSL listeners, only the listener-prefixed `ssl.client.auth` enables client certificates.
    for name in [HTTPS, METRICS] {
        protocols.entry(name.to_owned()).or_insert(SecurityProtocol::SaslSsl);
    }
    let quorum_listeners = Listeners {
        controller,
        advertised_controller,
        to_controllers,
        protocols,
        ..Listeners::default()
    };
    if !roles.is_broker() {
        return Ok(Listeners {
            inter_broker: inter_broker_on_controller(layers),
            ..quorum_listeners
        });
    }
    let advertised = advertised(layers, &bound, &controller_names, host_name)?;
    let inter_broker = inter_broker(layers, &advertised)?;
    let alternate = alternate(layers, &advertised)?;
    Ok(Listeners { bound, advertised, inter_broker, alternate, ..quorum_listeners })
}

fn alternate(layers: &Layers, advertised: &[Endpoint]) -> Result<Option<String>, ConfigError> {
    const KEY: &str = "barnabas.inter.broker.alternate.listener.name";
    let setting = layers.get(KEY);
    let name = setting.map(|setting| setting.value.trim().to_uppercase());
    let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(None) };
    if advertised.iter().any(|endpoint| endpoint.name == name) {
        return Ok(Some(name));
    }
    let reason = format!("must be one of the advertised listeners: {}", names_of(advertised));
    Err(ConfigError::rejected(KEY, setting, reason))
}

/// Checks that the node has listeners for each of its roles and for no other role.
fn validate_roles(
    roles: ProcessRoles,
    has_quorum: bool,
    bound: &[Endpoint],
    controller: &[Endpoint],
) -> Result<(), &'static str> {
    if !roles.is_controller() && !controller.is_empty() {
        return Err(
            "must not contain a listener of controller.listener.names when process.roles=broker",
        );
    }
    if !roles.is_broker() && !bound.is_empty() {
        return Err("must only contain listeners of controller.listener.names when \
                    process.roles=controller");
    }
    if roles.is_broker() && bound.is_empty() {
        return Err("no client listener is configured");
    }
    if controller.is_empty() && (has_quorum && roles.is_controller() || !roles.is_broker()) {
        return Err(
            "a member of the metadata quorum needs a controller listener: add CONTROLLER://:9093 \
             and controller.listener.names=CONTROLLER, or set process.roles=broker",
        );
    }
    Ok(())
}

fn endpoints(layers: &Layers, key: &str) -> Result<Vec<Endpoint>, ConfigError> {
    let setting = layers.get(key);
    let text = setting.map_or("PLAINTEXT://:9092", |setting| setting.value.as_str());
    let parse = |text: &String| Endpoint::parse(text);
    let parsed: Result<Vec<_>, _> = split_list(text).iter().map(parse).collect();
    parsed.map_err(|reason| ConfigError::rejected(key, setting, reason))
}

/// Checks that listener names and ports are unique, as Kafka requires.
fn validate_unique(layers: &Layers, listeners: &[Endpoint]) -> Result<(), ConfigError> {
    for (at, endpoint) in listeners.iter().enumerate() {
        for earlier in &listeners[..at] {
            let reason = if earlier.name == endpoint.name {
                "Each listener must have a different name"
            } else if earlier.port == endpoint.port
                && endpoint.port != 0
                && !v4_and_v6(earlier, endpoint)
            {
                "Each listener must have a different port"
            } else {
                continue;
            };
            return Err(ConfigError::rejected("listeners", layers.get("listeners"), reason));
        }
    }
    Ok(())
}

/// Returns whether one endpoint is IPv4 and the other IPv6, in which case they may share a port.
fn v4_and_v6(a: &Endpoint, b: &Endpoint) -> bool {
    a.host.contains(':') != b.host.contains(':') && !a.host.is_empty() && !b.host.is_empty()
}

/// Returns the security protocol of each listener name.
fn protocol_map(
    layers: &Layers,
    controller_names: &[String],
    listeners: &[Endpoint],
) -> Result<BTreeMap<String, SecurityProtocol>, ConfigError> {
    const KEY: &str = "listener.security.protocol.map";
    let setting = layers.get(KEY);
    let Some(given) = setting else {
        return Ok(default_protocols(controller_names, listeners));
    };
    let invalid = |reason: String| {
        let reason = format!("{reason}; expected NAME:PROTOCOL,NAME:PROTOCOL");
        ConfigError::rejected(KEY, setting, reason)
    };
    let entry = |text: &String| {
        let (name, protocol) =
            text.split_once(':').ok_or_else(|| invalid(format!("{text:?} has no colon")))?;
        let protocol = protocol.trim().to_uppercase();
        let Some(parsed_protocol) = SecurityProtocol::from_name(&protocol) else {
            let names = SecurityProtocol::ALL.map(SecurityProtocol::name);
            return Err(invalid(format!("{protocol} is not one of {}", names.join(", "))));
        };
        Ok((name.trim().to_uppercase(), parsed_protocol))
    };
    split_list(&given.value).iter().map(entry).collect()
}

/// Returns the default map, in which each protocol name maps to itself. Controller listeners default to PLAINTEXT only
/// if no listener is secured, so that the quorum is not left open by accident.
fn default_protocols(
    controller_names: &[String],
    listeners: &[Endpoint],
) -> BTreeMap<String, SecurityProtocol> {
    let own = |protocol: SecurityProtocol| (protocol.name().to_owned(), protocol);
    let mut protocols = BTreeMap::from(SecurityProtocol::ALL.map(own));
    let mut used = listeners.iter().map(|endpoint| &endpoint.name).chain(controller_names);
    let is_secured = |name: &String| {
        protocols.get(name).is_some_and(|protocol| *protocol != SecurityProtocol::Plaintext)
    };
    if !used.any(is_secured) {
        let open = controller_names.iter().map(|name| (name.clone(), SecurityProtocol::Plaintext));
        protocols.extend(open);
    }
    protocols
}

/// Returns the names of the controller listeners. If the key is unset, a listener named CONTROLLER is used, as in
/// Kafka's example configs.
fn controller_names(layers: &Layers, listeners: &[Endpoint]) -> Vec<String> {
    match layers.get("controller.listener.names") {
        Some(setting) => split_list(&setting.value.to_uppercase()),
        None => {
            let named = listeners.iter().filter(|endpoint| endpoint.name == "CONTROLLER");
            named.map(|endpoint| endpoint.name.clone()).collect()
        }
    }
}

/// Checks that a listener has a security protocol, which is never guessed. `key` is the config that names the listener.
fn require_protocol(
    layers: &Layers,
    key: &str,
    name: &str,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<(), ConfigError> {
    if protocols.contains_key(name) {
        return Ok(());
    }
    let reason = format!(
        "listener.security.protocol.map has no entry for listener {name}; add {name}:PLAINTEXT, \
         {name}:SSL, {name}:SASL_PLAINTEXT or {name}:SASL_SSL"
    );
    Err(ConfigError::rejected(key, layers.get(key), reason))
}

fn advertised(
    layers: &Layers,
    bound: &[Endpoint],
    controller_names: &[String],
    host_name: &str,
) -> Result<Vec<Endpoint>, ConfigError> {
    // If `advertised.listeners` is unset, it defaults to `listeners`, so errors name that key.
    let key = match layers.get("advertised.listeners") {
        Some(_) => "advertised.listeners",
        None => "listeners",
    };
    let setting = layers.get(key);
    let mut advertised = endpoints(layers, key)?;
    advertised.retain(|endpoint| !controller_names.contains(&endpoint.name));
    let reject = |reason: String| Err(ConfigError::rejected(key, setting, reason));
    for endpoint in &mut advertised {
        if !bound.iter().any(|bound| bound.name == endpoint.name) {
            let names = names_of(bound);
            return reject(format!("listener {} is not in listeners ({names})", endpoint.name));
        }
        if endpoint.host.is_empty() {
            host_name.clone_into(&mut endpoint.host);
        }
        if matches!(endpoint.host.as_str(), "0.0.0.0" | "::") {
            let fix = Endpoint { host: host_name.to_owned(), ..endpoint.clone() };
            return reject(format!(
                "advertised.listeners cannot use the nonroutable meta-address {}; set the address \
                 that clients connect to, for example advertised.listeners={fix}",
                endpoint.host
            ));
        }
    }
    if advertised.is_empty() {
        return reject("no client listener is configured".to_owned());
    }
    Ok(advertised)
}

fn advertised_controller(
    layers: &Layers,
    controller: &[Endpoint],
    controller_names: &[String],
    host_name: &str,
) -> Result<Option<Endpoint>, ConfigError> {
    let mut configured = match layers.get("advertised.listeners") {
        Some(_) if !controller.is_empty() => endpoints(layers, "advertised.listeners")?,
        Some(_) | None => Vec::new(),
    };
    configured.retain(|endpoint| controller_names.contains(&endpoint.name));
    let mut endpoint = configured.into_iter().next().or_else(|| controller.first().cloned());
    if let Some(endpoint) = &mut endpoint
        && endpoint.is_wildcard()
    {
        host_name.clone_into(&mut endpoint.host);
    }
    Ok(endpoint)
}

fn names_of(endpoints: &[Endpoint]) -> String {
    endpoints.iter().map(|endpoint| endpoint.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Returns the inter-broker listener name configured on a controller-only node, or an empty string.
fn inter_broker_on_controller(layers: &Layers) -> String {
    let keys = ["inter.broker.listener.name", "security.inter.broker.protocol"];
    let configured = keys.into_iter().find_map(|key| layers.get(key));
    configured.map(|setting| setting.value.trim().to_uppercase()).unwrap_or_default()
}

fn inter_broker(layers: &Layers, advertised: &[Endpoint]) -> Result<String, ConfigError> {
    let by_name = layers.get("inter.broker.listener.name");
    let by_protocol = layers.get("security.inter.broker.protocol");
    let (key, setting): (&str, Option<&Setting>) = match (by_name, by_protocol) {
        (Some(_), Some(_)) => {
            let message = "Only one of inter.broker.listener.name and \
                            security.inter.broker.protocol should be set"
                .to_owned();
            return Err(ConfigError::Rejected { at: OriginPrefix::from(by_name), message });
        }
        (Some(_), None) => ("inter.broker.listener.name", by_name),
        (None, _) => ("security.inter.broker.protocol", by_protocol),
    };
    let name = setting.map_or("PLAINTEXT", |setting| setting.value.trim()).to_uppercase();
    if advertised.iter().any(|endpoint| endpoint.name == name) {
        return Ok(name);
    }
    if let (None, [only]) = (setting, advertised) {
        return Ok(only.name.clone());
    }
    let reason = format!("must name one of the advertised listeners: {}", names_of(advertised));
    Err(match setting {
        Some(_) => ConfigError::rejected(key, setting, reason),
        None => ConfigError::Rejected {
            at: OriginPrefix::default(),
            message: format!("inter.broker.listener.name {reason}"),
        },
    })
}
