//! Listeners: where the broker binds, and what it tells clients to connect to.

use std::collections::BTreeMap;
use std::fmt;

use super::ProcessRoles;
use super::error::{ConfigError, Place};
use super::settings::{Layers, Setting};
use super::value::split_list;

/// `NAME://host:port` of one of the listener keys. The name is upper case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub name: String,
    /// Empty when none was given: bind to every address, advertise this machine's name.
    pub host: String,
    /// 0: any free port (for tests).
    pub port: u16,
}

/// How a listener speaks: Kafka's `SecurityProtocol`, with its numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    #[default]
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

/// The listeners of one node, cross-checked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listeners {
    /// Listeners for clients and brokers.
    pub bound: Vec<Endpoint>,
    /// What Metadata says, one for each listener that is advertised. Use
    /// [`Listeners::advertised_as_bound`], which knows the ports that were picked.
    pub advertised: Vec<Endpoint>,
    /// Listeners of the metadata quorum: for other controllers, and for brokers that are none.
    pub controller: Vec<Endpoint>,
    /// Where other nodes and operators reach the first of these.
    pub advertised_controller: Option<Endpoint>,
    /// The listener that brokers use among themselves. Who is only a controller may not know it: empty.
    pub inter_broker: String,
    /// The first of `controller.listener.names`: how controllers are spoken to, also by a broker that
    /// is none and has no such listener itself.
    pub to_controllers: Option<String>,
    protocols: BTreeMap<String, SecurityProtocol>,
}

/// The page's listeners with TLS, among those that have keys and certificates.
pub const HTTPS: &str = "HTTPS";

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The number that a registration carries.
    pub fn code(self) -> i16 {
        self as i16
    }

    /// Whether connections begin with a TLS handshake.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether whoever connects says who he is by SASL before anything else.
    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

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
    /// How the listener of this name speaks. Each of this node's own is in the map, and so are the
    /// controllers'.
    pub fn protocol(&self, listener: &str) -> SecurityProtocol {
        self.protocols.get(listener).copied().unwrap_or_default()
    }

    /// The advertised endpoints, where port 0 is replaced by the port that `bound_port` says the
    /// listener of that name got.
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

impl Endpoint {
    /// Parses `NAME://host:port`; the host may be missing or an IPv6 address in brackets.
    pub fn parse(text: &str) -> Result<Self, String> {
        let malformed = || format!("{text:?} is not a valid listener; expected NAME://host:port");
        let (name, address) = text.split_once("://").ok_or_else(malformed)?;
        let (host, port) = address.rsplit_once(':').ok_or_else(malformed)?;
        let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
        let allowed =
            |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '%' | '.' | '_' | ':');
        if name.is_empty() || !host.chars().all(allowed) {
            return Err(malformed());
        }
        let port = port
            .parse()
            .map_err(|_| format!("{text:?}: {port:?} is not a valid port (0 to 65535)"))?;
        Ok(Self { name: name.to_uppercase(), host: host.to_owned(), port })
    }
}

/// Builds the listeners from the listener keys. `host_name` is this machine's name, which is
/// advertised for a listener without a host. `has_quorum`: there are other controllers.
pub(super) fn build(
    layers: &Layers,
    host_name: &str,
    roles: ProcessRoles,
    has_quorum: bool,
) -> Result<Listeners, ConfigError> {
    let listeners = endpoints(layers, "listeners")?;
    distinct(layers, &listeners)?;
    let controller_names = controller_names(layers, &listeners);
    let mut protocols = protocol_map(layers, &controller_names, &listeners)?;
    let (controller, bound): (Vec<_>, Vec<_>) =
        listeners.into_iter().partition(|endpoint| controller_names.contains(&endpoint.name));
    for endpoint in &bound {
        has_protocol(layers, "listeners", &endpoint.name, &protocols)?;
    }
    for name in &controller_names {
        let is_own = controller.iter().any(|endpoint| endpoint.name == *name);
        let key = if is_own { "listeners" } else { "controller.listener.names" };
        has_protocol(layers, key, name, &protocols)?;
    }
    go_with_roles(roles, has_quorum, &bound, &controller)
        .map_err(|why| ConfigError::refused("listeners", layers.given("listeners"), why))?;
    let advertised_controller =
        advertised_controller(layers, &controller, &controller_names, host_name)?;
    let to_controllers = controller_names.first().cloned();
    // As where people log in by SASL: a certificate of theirs is asked for only by a key of this very listener.
    protocols.entry(HTTPS.to_owned()).or_insert(SecurityProtocol::SaslSsl);
    let of_quorum = Listeners {
        controller,
        advertised_controller,
        to_controllers,
        protocols,
        ..Listeners::default()
    };
    if !roles.is_broker() {
        return Ok(Listeners { inter_broker: inter_broker_of_others(layers), ..of_quorum });
    }
    let advertised = advertised(layers, &bound, &controller_names, host_name)?;
    let inter_broker = inter_broker(layers, &advertised)?;
    Ok(Listeners { bound, advertised, inter_broker, ..of_quorum })
}

/// Each role has its listeners, and there are none for a role that the node does not have.
fn go_with_roles(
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
             and controller.listener.names=CONTROLLER",
        );
    }
    Ok(())
}

fn endpoints(layers: &Layers, key: &str) -> Result<Vec<Endpoint>, ConfigError> {
    let setting = layers.given(key);
    let text = setting.map_or("PLAINTEXT://:9092", |setting| setting.value.as_str());
    let parse = |text: &String| Endpoint::parse(text);
    let parsed: Result<Vec<_>, String> = split_list(text).iter().map(parse).collect();
    parsed.map_err(|why| ConfigError::refused(key, setting, why))
}

/// Kafka wants every listener to have its own name and its own port.
fn distinct(layers: &Layers, listeners: &[Endpoint]) -> Result<(), ConfigError> {
    for (at, endpoint) in listeners.iter().enumerate() {
        for earlier in &listeners[..at] {
            let same = if earlier.name == endpoint.name {
                "Each listener must have a different name"
            } else if earlier.port == endpoint.port
                && endpoint.port != 0
                && !v4_and_v6(earlier, endpoint)
            {
                "Each listener must have a different port"
            } else {
                continue;
            };
            return Err(ConfigError::refused("listeners", layers.given("listeners"), same));
        }
    }
    Ok(())
}

/// One port may serve IPv4 and IPv6 by two listeners.
fn v4_and_v6(a: &Endpoint, b: &Endpoint) -> bool {
    a.host.contains(':') != b.host.contains(':') && !a.host.is_empty() && !b.host.is_empty()
}

/// Listener name -> security protocol.
fn protocol_map(
    layers: &Layers,
    controller_names: &[String],
    listeners: &[Endpoint],
) -> Result<BTreeMap<String, SecurityProtocol>, ConfigError> {
    const KEY: &str = "listener.security.protocol.map";
    let setting = layers.given(KEY);
    let Some(given) = setting else {
        return Ok(default_protocols(controller_names, listeners));
    };
    let entry = |text: &String| {
        let (name, protocol) =
            text.split_once(':').ok_or_else(|| format!("{text:?} has no colon"))?;
        let protocol = protocol.trim().to_uppercase();
        let Some(known) = SecurityProtocol::from_name(&protocol) else {
            let names = SecurityProtocol::ALL.map(SecurityProtocol::name);
            return Err(format!("{protocol} is not one of {}", names.join(", ")));
        };
        Ok((name.trim().to_uppercase(), known))
    };
    let parsed: Result<BTreeMap<_, _>, String> =
        split_list(&given.value).iter().map(entry).collect();
    parsed.map_err(|why| {
        let why = format!("{why}; expected NAME:PROTOCOL,NAME:PROTOCOL");
        ConfigError::refused(KEY, setting, why)
    })
}

/// Each protocol has a listener of its name. Those of controllers have PLAINTEXT, as in many files, unless
/// another listener is secured: who secures one does not mean to leave the quorum open.
fn default_protocols(
    controller_names: &[String],
    listeners: &[Endpoint],
) -> BTreeMap<String, SecurityProtocol> {
    let own = |protocol: SecurityProtocol| (protocol.name().to_owned(), protocol);
    let mut protocols = BTreeMap::from(SecurityProtocol::ALL.map(own));
    let mut used = listeners.iter().map(|endpoint| &endpoint.name).chain(controller_names);
    let is_secured =
        |name: &String| protocols.get(name).is_some_and(|one| *one != SecurityProtocol::Plaintext);
    if !used.any(is_secured) {
        let open = controller_names.iter().map(|name| (name.clone(), SecurityProtocol::Plaintext));
        protocols.extend(open);
    }
    protocols
}

/// Names of the controller listeners; a listener called CONTROLLER is one even if the key is not
/// set, as in the files of every Kafka example.
fn controller_names(layers: &Layers, listeners: &[Endpoint]) -> Vec<String> {
    match layers.given("controller.listener.names") {
        Some(setting) => split_list(&setting.value.to_uppercase()),
        None => {
            let named = listeners.iter().filter(|endpoint| endpoint.name == "CONTROLLER");
            named.map(|endpoint| endpoint.name.clone()).collect()
        }
    }
}

/// Nobody guesses whether a listener of a name of its own encrypts. `key` is where it is named.
fn has_protocol(
    layers: &Layers,
    key: &str,
    name: &str,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<(), ConfigError> {
    if protocols.contains_key(name) {
        return Ok(());
    }
    let why = format!(
        "listener.security.protocol.map has no entry for listener {name}; add {name}:PLAINTEXT, \
         {name}:SSL, {name}:SASL_PLAINTEXT or {name}:SASL_SSL"
    );
    Err(ConfigError::refused(key, layers.given(key), why))
}

fn advertised(
    layers: &Layers,
    bound: &[Endpoint],
    controller_names: &[String],
    host_name: &str,
) -> Result<Vec<Endpoint>, ConfigError> {
    // Where nothing is said of them, what is said of `listeners` is to blame.
    let key = match layers.given("advertised.listeners") {
        Some(_) => "advertised.listeners",
        None => "listeners",
    };
    let setting = layers.given(key);
    let mut advertised = endpoints(layers, key)?;
    advertised.retain(|endpoint| !controller_names.contains(&endpoint.name));
    let refuse = |why: String| Err(ConfigError::refused(key, setting, why));
    for endpoint in &mut advertised {
        if !bound.iter().any(|bound| bound.name == endpoint.name) {
            let names = names_of(bound);
            return refuse(format!("listener {} is not in listeners ({names})", endpoint.name));
        }
        if endpoint.host.is_empty() {
            host_name.clone_into(&mut endpoint.host);
        }
        if matches!(endpoint.host.as_str(), "0.0.0.0" | "::") {
            let fix = Endpoint { host: host_name.to_owned(), ..endpoint.clone() };
            return refuse(format!(
                "advertised.listeners cannot use the nonroutable meta-address {}; set the address \
                 that clients connect to, for example advertised.listeners={fix}",
                endpoint.host
            ));
        }
    }
    if advertised.is_empty() {
        return refuse("no client listener is configured".to_owned());
    }
    Ok(advertised)
}

fn advertised_controller(
    layers: &Layers,
    controller: &[Endpoint],
    controller_names: &[String],
    host_name: &str,
) -> Result<Option<Endpoint>, ConfigError> {
    let mut said = match layers.given("advertised.listeners") {
        Some(_) if !controller.is_empty() => endpoints(layers, "advertised.listeners")?,
        Some(_) | None => Vec::new(),
    };
    said.retain(|endpoint| controller_names.contains(&endpoint.name));
    let mut endpoint = said.into_iter().next().or_else(|| controller.first().cloned());
    if let Some(endpoint) = &mut endpoint
        && matches!(endpoint.host.as_str(), "" | "0.0.0.0" | "::")
    {
        host_name.clone_into(&mut endpoint.host);
    }
    Ok(endpoint)
}

fn names_of(endpoints: &[Endpoint]) -> String {
    endpoints.iter().map(|endpoint| endpoint.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// What who is only a controller is told of the listener by which brokers reach each other.
fn inter_broker_of_others(layers: &Layers) -> String {
    let keys = ["inter.broker.listener.name", "security.inter.broker.protocol"];
    let said = keys.into_iter().find_map(|key| layers.given(key));
    said.map(|setting| setting.value.trim().to_uppercase()).unwrap_or_default()
}

fn inter_broker(layers: &Layers, advertised: &[Endpoint]) -> Result<String, ConfigError> {
    let by_name = layers.given("inter.broker.listener.name");
    let by_protocol = layers.given("security.inter.broker.protocol");
    let (key, setting): (&str, Option<&Setting>) = match (by_name, by_protocol) {
        (Some(_), Some(_)) => {
            let sentence = "Only one of inter.broker.listener.name and \
                            security.inter.broker.protocol should be set"
                .to_owned();
            return Err(ConfigError::Refused { at: Place::from(by_name), sentence });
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
    let why = format!("must name one of the advertised listeners: {}", names_of(advertised));
    Err(match setting {
        Some(_) => ConfigError::refused(key, setting, why),
        None => ConfigError::Refused {
            at: Place::default(),
            sentence: format!("inter.broker.listener.name {why}"),
        },
    })
}
