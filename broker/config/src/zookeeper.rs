//! Configs that were written for Kafka with ZooKeeper, as in most Compose files.
//!
//! A single broker needs nothing from ZooKeeper, so it runs unchanged. Several brokers find each other only through
//! ZooKeeper, so each would become a separate cluster. A broker cannot see the other services of its Compose file. It
//! therefore starts only with configs that a second broker of the same file cannot have.

use super::error::ConfigError;
use super::quorum::{SERVERS, VOTERS};
use super::settings::{Origin, Setting, Settings};
use super::{BrokerConfig, Endpoint};

const CONNECT: &str = "zookeeper.connect";

/// The keys that require several brokers if their value is above 1. `transaction.state.log.min.isr` is omitted, because
/// 2 is its default and it has no effect beyond the replication factor.
const REPLICATION_KEYS: [&str; 4] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "min.insync.replicas",
];

/// The hosts of [`ONLY_PORT`] in files that have one broker without an ID.
const ONLY_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "kafka"];
const ONLY_PORT: u16 = 9092;

/// The port to suggest for the controller listener. Multi-broker files often use the customary 9093 for a broker.
const CONTROLLER_PORT: u16 = 9190;

fn non_empty<'a>(settings: &'a Settings, key: &str) -> Option<&'a Setting> {
    settings.get(key).filter(|setting| !setting.value.trim().is_empty())
}

/// Replaces `broker.id=-1` and the host and port keys that Kafka 3.0 removed with their current equivalents. As in Kafka
/// 2, `listeners` and `advertised.listeners` take precedence.
///
/// # Errors
/// A port is invalid.
pub(super) fn translate(settings: &mut Settings) -> Result<(), ConfigError> {
    let has_zookeeper = non_empty(settings, CONNECT).is_some();
    if has_zookeeper && non_empty(settings, "broker.id").is_some_and(|id| id.value.trim() == "-1") {
        settings.remove("broker.id");
    }
    // Applications also use `KAFKA_PORT`, so it must not open a public listener on its own.
    let is_advertised = non_empty(settings, "advertised.host.name").is_some();
    if !has_zookeeper && !is_advertised {
        return Ok(());
    }
    if !settings.contains_key("listeners") {
        match take_endpoint(settings, "host.name", "port", 9092)? {
            Some(listener) => drop(settings.insert("listeners".to_owned(), listener)),
            // The built-in listener of a node without a config file is not reachable under another host name.
            None if is_advertised => {
                let value = "PLAINTEXT://:9092".to_owned();
                settings.insert("listeners".to_owned(), Setting { value, origin: Origin::BuiltIn });
            }
            None => {}
        }
    }
    if !settings.contains_key("advertised.listeners") {
        let listeners = settings.get("listeners").map_or("", |setting| &setting.value);
        let mut bound = listeners.split(',').filter_map(|text| Endpoint::parse(text.trim()).ok());
        let port = bound.find(|bound| bound.name == "PLAINTEXT").map_or(9092, |bound| bound.port);
        let advertised = take_endpoint(settings, "advertised.host.name", "advertised.port", port)?;
        settings.extend(advertised.map(|setting| ("advertised.listeners".to_owned(), setting)));
    }
    Ok(())
}

/// Removes a host key and a port key, and returns them as a PLAINTEXT listener if at least one was set.
fn take_endpoint(
    settings: &mut Settings,
    host_key: &str,
    port_key: &str,
    default_port: u16,
) -> Result<Option<Setting>, ConfigError> {
    let mut take = |key| settings.remove(key).filter(|setting| !setting.value.trim().is_empty());
    let host = take(host_key);
    let port = take(port_key);
    let Some(origin) = host.as_ref().or(port.as_ref()).map(|setting| setting.origin.clone()) else {
        return Ok(None);
    };
    let port = match &port {
        None => default_port,
        Some(setting) => setting.value.trim().parse().map_err(|_| ConfigError::Value {
            at: Some(setting).into(),
            name: port_key.to_owned(),
            shown: setting.value.clone(),
            allowed: "a port from 0 to 65535".to_owned(),
        })?,
    };
    let host = host.as_ref().map_or("", |setting| setting.value.trim().trim_matches(['[', ']']));
    let endpoint = Endpoint { name: "PLAINTEXT".to_owned(), host: host.to_owned(), port };
    Ok(Some(Setting { value: endpoint.to_string(), origin }))
}

impl BrokerConfig {
    /// Returns whether `zookeeper.connect` is set. Scripts then expect the log output of Kafka in ZooKeeper mode.
    pub fn has_zookeeper_connect(&self) -> bool {
        non_empty(&self.layers.static_configs, CONNECT).is_some()
    }
}

/// Checks that a broker that relies on ZooKeeper is the only one of its cluster.
///
/// # Errors
/// There may be other brokers. The message lists the configs that form a cluster, and those of a single broker.
pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    let settings = &*config.layers.static_configs;
    let has_quorum = [VOTERS, SERVERS].iter().any(|key| non_empty(settings, key).is_some());
    let Some(connect) = non_empty(settings, CONNECT).filter(|_| !has_quorum) else {
        return Ok(());
    };
    let Some((evidence, fix)) = other_brokers(config, connect) else { return Ok(()) };
    let message = format!(
        "this broker may be one of several ({evidence}), but Barnabas does not use ZooKeeper, so \
         each broker would run as a separate cluster. To form one cluster, give each broker its own \
         {}, set the following on this broker, and the equivalent on the others:\n\n  {}\n\nReplace \
         ID@HOST with the ID and the host name (the Compose service name) of each broker, and use the \
         same list on all brokers. If this is the only broker, {fix}.",
        spelled_like(connect, "broker.id"),
        cluster_configs(config, connect).join("\n  "),
    );
    Err(ConfigError::Rejected { at: Some(connect).into(), message })
}

/// Returns the evidence of other brokers, and the change that a single broker needs. The brokers of a file differ in their
/// IDs, or in their addresses if ZooKeeper generates the IDs. Only one value of each is accepted.
fn other_brokers(config: &BrokerConfig, connect: &Setting) -> Option<(String, String)> {
    let settings = &*config.layers.static_configs;
    let id_key = spelled_like(connect, "broker.id");
    let above_one = |key: &&str| {
        let value: i64 = settings.get(*key)?.value.trim().parse().ok()?;
        (value > 1).then(|| format!("{}={value}", spelled_like(connect, key)))
    };
    let mut evidence: Vec<String> = REPLICATION_KEYS.iter().filter_map(above_one).collect();
    let mut fixes = Vec::from_iter(
        (!evidence.is_empty()).then(|| "lower those replication configs to 1".to_owned()),
    );
    let has_id = settings.get("node.id").is_some_and(|id| id.origin != Origin::BuiltIn);
    let advertised = &config.listeners.advertised;
    let is_only = |it: &Endpoint| it.port == ONLY_PORT && ONLY_HOSTS.contains(&it.host.as_str());
    if config.node_id.0 != 1 {
        evidence.push(format!("{id_key}={}", config.node_id));
        // Another ID would not match the data that the broker already has.
        fixes.push(format!("remove {}", spelled_like(connect, CONNECT)));
    } else if !has_id && !advertised.iter().any(is_only) {
        evidence.push(format!("it has no ID, and advertises {}", comma_list(advertised)));
        fixes.push(format!("set {id_key}=1"));
    }
    (!evidence.is_empty()).then(|| (evidence.join(", "), fixes.join(" and ")))
}

/// Returns the `KEY=value` lines that make this broker a member of a metadata quorum.
fn cluster_configs(config: &BrokerConfig, connect: &Setting) -> Vec<String> {
    let listeners = &config.listeners;
    let is_free = |port: &u16| listeners.bound.iter().all(|bound| bound.port != *port);
    let port = (CONTROLLER_PORT..u16::MAX).find(is_free).unwrap_or(CONTROLLER_PORT);
    let controller = Endpoint { name: "CONTROLLER".to_owned(), host: String::new(), port };
    let mut bound = listeners.bound.clone();
    // The built-in listener may bind only the loopback address, which other brokers cannot reach.
    if config.layers.get("listeners").is_some_and(|setting| setting.origin == Origin::BuiltIn) {
        bound.iter_mut().for_each(|endpoint| endpoint.host.clear());
    }
    let all: Vec<&Endpoint> = bound.iter().chain([&controller]).collect();
    // Whoever can use the controller listener controls the cluster, so it is as secure as the inter-broker listener.
    let of_nodes = listeners.protocol(&listeners.inter_broker);
    let protocol = |endpoint: &&Endpoint| match &*endpoint.name {
        "CONTROLLER" => format!("CONTROLLER:{of_nodes}"),
        name => format!("{name}:{}", listeners.protocol(name)),
    };
    let mut configs = vec![
        ("listeners", comma_list(&all)),
        ("listener.security.protocol.map", comma_list(all.iter().map(protocol))),
        ("controller.listener.names", controller.name.clone()),
        (VOTERS, format!("ID@HOST:{port},ID@HOST:{port},...")),
    ];
    if let Some(login) = &config.sasl.to_brokers {
        configs.push(("sasl.mechanism.controller.protocol", login.mechanism.to_string()));
    }
    // Setting `listeners` disables the built-in advertised listener.
    let advertised = config.layers.get("advertised.listeners");
    if advertised.is_some_and(|setting| setting.origin == Origin::BuiltIn) {
        configs.push(("advertised.listeners", comma_list(&listeners.advertised)));
    }
    configs.iter().map(|(key, value)| format!("{}={value}", spelled_like(connect, key))).collect()
}

fn comma_list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Returns `key` as an environment variable if `example` came from one, with the same prefix.
fn spelled_like(example: &Setting, key: &str) -> String {
    let Origin::Env(variable) = &example.origin else { return key.to_owned() };
    let prefix = if variable.starts_with("KAFKA_CFG_") { "KAFKA_CFG_" } else { "KAFKA_" };
    format!("{prefix}{}", key.to_uppercase().replace('.', "_"))
}
