//! The rebalance protocols that this broker serves, and the assignors of share and streams groups.

use super::error::ConfigError;
use super::reader::Reader;

const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";

/// The only assignor of streams groups.
pub(super) const STREAMS_ASSIGNOR: &str = "sticky";

/// Each key that lists assignors, with the name of the built-in assignor and its class in Kafka.
const ASSIGNORS: [(&str, &str, &str); 2] = [
    (
        "group.share.assignors",
        "simple",
        "org.apache.kafka.coordinator.group.assignor.SimpleAssignor",
    ),
    (
        "group.streams.assignors",
        STREAMS_ASSIGNOR,
        "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor",
    ),
];

/// The protocols that `group.coordinator.rebalance.protocols` enables.
///
/// As in Kafka, the classic protocol cannot be disabled, and share groups depend only on the feature `share.version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupProtocols {
    pub consumer: bool,
    pub streams: bool,
}

impl GroupProtocols {
    /// # Errors
    /// The classic protocol is disabled, or a configured assignor is not built in.
    pub(super) fn read(read: &Reader<'_>) -> Result<Self, ConfigError> {
        for (key, name, class) in ASSIGNORS {
            let assignors = read.list(key).unwrap_or_default();
            if let Some(other) =
                assignors.iter().find(|assignor| *assignor != name && *assignor != class)
            {
                let reason = format!(
                    "the assignor {other} is not built in, and Barnabas cannot load Java classes; use {name}"
                );
                return Err(read.rejected(key, reason));
            }
        }
        let protocols = read.list(PROTOCOLS).unwrap_or_default();
        let has = |name: &str| protocols.iter().any(|protocol| protocol == name);
        if !has("classic") {
            let reason = "the classic protocol cannot be disabled; add classic to the list";
            return Err(read.rejected(PROTOCOLS, reason));
        }
        Ok(Self { consumer: has("consumer"), streams: has("streams") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alter::Configs;
    use crate::{BrokerConfig, Sources};

    fn load(setting: &str) -> Result<BrokerConfig, String> {
        let sources = Sources { overrides: vec![setting.to_owned()], ..Sources::default() };
        BrokerConfig::load(&sources).map(|loaded| loaded.config).map_err(|error| error.to_string())
    }

    #[test]
    fn the_classic_protocol_cannot_be_disabled() {
        let error = load(&format!("{PROTOCOLS}=consumer,streams")).unwrap_err();
        assert!(error.ends_with("add classic to the list"), "{error}");
    }

    #[test]
    fn only_built_in_assignors_are_accepted() {
        for (key, name, class) in ASSIGNORS {
            assert!(load(&format!("{key}={name}")).is_ok());
            let error = load(&format!("{key}={name},com.example.Custom")).unwrap_err();
            assert!(error.contains("the assignor com.example.Custom is not built in"), "{error}");

            let config = load(&format!("{key}={class}")).unwrap();
            let select = |name| {
                config
                    .validate_group_configs("g", &Configs::from([("streams.assignor.name", name)]))
            };
            assert_eq!(select("sticky"), Ok(()));
            assert!(select("simple").is_err());
        }
    }
}
