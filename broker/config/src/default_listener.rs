//! Chooses the listener of a config file that has no `listeners`. Kafka binds all interfaces, without authentication.

use super::error::ConfigError;
use super::listeners::Endpoint;
use super::settings::{Origin, Setting, Settings};
use super::value::split_list;

const LISTENERS: &str = "listeners";

/// What a node binds without `listeners`. The table has Kafka's default, which applies if another host is advertised.
pub const DEFAULT_LISTENER: &str = "PLAINTEXT://localhost:9092";

/// The keys that name the controllers of a broker.
const QUORUM_KEYS: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];

/// Binds the loopback address, unless the node advertises another one.
///
/// # Errors
/// The node is a broker of a cluster, whose other brokers could not reach that address.
pub(super) fn add(settings: &mut Settings) -> Result<(), ConfigError> {
    let value = |key: &str| settings.get(key).map_or("", |setting| setting.value.trim());
    let advertised = split_list(value("advertised.listeners"));
    let is_local = |text: &String| Endpoint::parse(text).is_ok_and(|it| it.is_loopback());
    if settings.contains_key(LISTENERS) || !advertised.iter().all(is_local) {
        return Ok(());
    }
    let has_quorum = QUORUM_KEYS.iter().any(|key| !value(key).is_empty());
    if advertised.is_empty() && has_quorum && value("process.roles") == "broker" {
        let reason = "a broker of a cluster must name its address; to accept connections from all \
                      machines, set listeners=PLAINTEXT://:9092";
        return Err(ConfigError::rejected(LISTENERS, None, reason));
    }
    let value = DEFAULT_LISTENER.to_owned();
    settings.insert(LISTENERS.to_owned(), Setting { value, origin: Origin::BuiltIn });
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{BrokerConfig, Sources};

    fn bound(properties: &str) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), properties.replace(' ', "\n")).unwrap();
        let sources = Sources { file: Some(file.path().into()), ..Sources::default() };
        let loaded = BrokerConfig::load(&sources).map_err(|error| error.to_string())?;
        Ok(loaded.config.listeners.bound[0].to_string())
    }

    #[test]
    fn only_a_file_that_names_another_host_binds_all_interfaces() {
        for (properties, host) in [
            ("node.id=1", "localhost"),
            ("advertised.listeners=PLAINTEXT://127.0.0.1:9092", "localhost"),
            ("advertised.listeners=PLAINTEXT://kafka:9092", ""),
            ("listeners=PLAINTEXT://:9092", ""),
        ] {
            assert_eq!(bound(properties).unwrap(), format!("PLAINTEXT://{host}:9092"));
        }
        let broker = "process.roles=broker node.id=2 controller.quorum.voters=1@a:9093";
        assert!(bound(broker).unwrap_err().contains("set listeners=PLAINTEXT://:9092"));
    }
}
