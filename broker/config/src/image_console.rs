//! Chooses the default address of the web console in the container image.
//!
//! A published port does not reach the container's loopback address, so the console must bind all interfaces. That is
//! the default only if the Kafka API is already open to everyone there. The console's login is not enough for other
//! nodes: passwords and records would travel unencrypted, and rules for client addresses would see the node's own address.

use super::settings::{Origin, Setting};
use super::{BrokerConfig, Endpoint, SecurityProtocol};

pub(super) const KEY: &str = "barnabas.http.listeners";

/// Returns the built-in value of [`KEY`], or `None` if the configured value or the loopback default applies.
pub(super) fn built_in(config: &BrokerConfig) -> Option<Setting> {
    let listeners = &config.listeners;
    let is_plaintext =
        |endpoint: &Endpoint| listeners.protocol(&endpoint.name) == SecurityProtocol::Plaintext;
    // A limit of 0, as the default or as an override, rejects clients by their address.
    let overrides = config.layers().get("max.connections.per.ip.overrides");
    let is_open = listeners.bound.iter().all(is_plaintext)
        && config.authorizer.is_none()
        && overrides.is_none_or(|setting| setting.value.is_empty());
    if !config.http.in_image || config.http.is_explicit || !is_open {
        return None;
    }
    if !listeners.bound.iter().any(Endpoint::is_wildcard) {
        return None;
    }
    // The console does not serve IPv6 if the Kafka listener does not.
    let host = if config.jvm().is_true("java.net.preferIPv4Stack") { "0.0.0.0" } else { "" };
    let port = config.http.listeners.first()?.port;
    Some(Setting { value: format!("http://{host}:{port}"), origin: Origin::BuiltIn })
}

#[cfg(test)]
mod tests {
    use crate::{BrokerConfig, Sources};

    /// Returns the HTTP listeners in the image with this mounted file, and whether startup depends on them.
    fn http(properties: &str) -> (String, bool) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), properties.replace(' ', "\n")).unwrap();
        let image = ("BARNABAS_MOUNTED_CONFIG".to_owned(), file.path().display().to_string());
        let sources = Sources { environment: vec![image], ..Sources::default() };
        let http = BrokerConfig::load(&sources).unwrap().config.http;
        (http.listeners.iter().map(ToString::to_string).collect(), http.is_explicit)
    }

    #[test]
    fn an_open_broker_serves_the_console_on_all_interfaces() {
        assert_eq!(http(""), ("HTTP://:9644".to_owned(), false));
        let any = "listeners=PLAINTEXT://0.0.0.0:1 advertised.listeners=PLAINTEXT://kafka:1";
        assert_eq!(http(any), ("HTTP://:9644".to_owned(), false));
    }

    #[test]
    fn a_restricted_broker_keeps_the_console_on_loopback() {
        for properties in [
            "listeners=PLAINTEXT://localhost:1",
            "listeners=PLAINTEXT://10.0.0.1:1",
            "listeners=SSL://:1 security.inter.broker.protocol=SSL",
            "listeners=SSL://:1 security.inter.broker.protocol=SSL ssl.client.auth=required",
            "listeners=PLAINTEXT://:1,SASL_PLAINTEXT://:2 sasl.enabled.mechanisms=SCRAM-SHA-512",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "max.connections.per.ip=0 max.connections.per.ip.overrides=10.0.0.1:5",
            "process.roles=controller listeners=CONTROLLER://:1 controller.listener.names=CONTROLLER \
             controller.quorum.voters=1@localhost:1",
        ] {
            assert_eq!(
                http(properties),
                ("HTTP://127.0.0.1:9644".to_owned(), false),
                "{properties}"
            );
        }
    }

    #[test]
    fn a_configured_address_is_kept() {
        assert_eq!(http("barnabas.http.listeners="), (String::new(), true));
        let loopback = http("barnabas.http.listeners=http://127.0.0.1:9644");
        assert_eq!(loopback, ("HTTP://127.0.0.1:9644".to_owned(), true));
    }

    #[test]
    fn the_default_outside_the_image_is_loopback() {
        let overrides = vec!["listeners=PLAINTEXT://:9092".to_owned()];
        let loaded = BrokerConfig::load(&Sources { overrides, ..Sources::default() }).unwrap();
        assert_eq!(loaded.config.http.listeners[0].host, "127.0.0.1");
    }
}
