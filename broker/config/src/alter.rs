//! Validates dynamic config changes, with Kafka's checks and error messages.

mod broker;

use std::collections::BTreeMap;

use super::group_protocols::STREAMS_ASSIGNOR;
use super::settings::broker_key;
use super::table::{self, ConfigKey, ConfigType, Scope};
use super::value::{self, Value};
use super::{BrokerConfig, log_config, schedule};

/// Configs of one resource by name.
pub type Configs<'a> = BTreeMap<&'a str, &'a str>;

/// A rejected config change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AlterConfigError {
    /// Error code INVALID_CONFIG.
    #[error("{0}")]
    InvalidConfig(String),
    /// Error code INVALID_REQUEST.
    #[error("{0}")]
    InvalidRequest(String),
}

use AlterConfigError::{InvalidConfig, InvalidRequest};
use node_common::internal_topics::is_reserved;
use node_common::logging::AlterLevelError;
use node_common::pattern::Pattern;
use protocol_codec::BrokerId;

impl BrokerConfig {
    /// Validates the proposed configs of a topic. `was_tiered` is its current `remote.storage.enable`.
    ///
    /// # Errors
    /// A key is unknown, a value is invalid, or values contradict each other or the broker's.
    pub fn validate_topic_configs(
        &self,
        topic: &str,
        configs: &Configs<'_>,
        was_tiered: bool,
    ) -> Result<(), AlterConfigError> {
        for (name, text) in configs {
            let key = table::find(Scope::Topic, name)
                .ok_or_else(|| InvalidConfig(format!("Unknown topic config name: {name}")))?;
            value::parse(key, name, text).map_err(|invalid| InvalidConfig(invalid.message))?;
        }
        schedule::validate(configs).map_err(InvalidConfig)?;
        let log = self.log_config(configs.iter().map(|(name, text)| (*name, *text)));
        let min = log.min_compaction_lag_ms;
        let max = log.max_compaction_lag_ms;
        if min > max {
            return Err(InvalidConfig(format!(
                "conflict topic config setting min.compaction.lag.ms ({min}) > \
                 max.compaction.lag.ms ({max})"
            )));
        }
        self.validate_transport(topic, &log).map_err(InvalidConfig)?;
        self.validate_tiering(topic, &log, was_tiered).map_err(InvalidConfig)
    }

    /// Validates the proposed configs of a group.
    ///
    /// # Errors
    /// A key is unknown, or a value is invalid or outside the range that the broker configs allow.
    pub fn validate_group_configs(
        &self,
        group: &str,
        configs: &Configs<'_>,
    ) -> Result<(), AlterConfigError> {
        if group.is_empty() {
            return Err(InvalidRequest("Default group resources are not allowed.".to_owned()));
        }
        for name in configs.keys() {
            if table::find(Scope::Group, name).is_none() {
                return Err(InvalidConfig(format!("Unknown group config name: {name}")));
            }
        }
        for (name, text) in configs {
            let Some(key) = table::find(Scope::Group, name) else { continue };
            let value = value::parse(key, name, text);
            let value = value.map_err(|invalid| InvalidConfig(invalid.message))?;
            match &value {
                Value::Number(number) => self.within_group_range(name, *number)?,
                Value::Text(assignor)
                    if *name == "streams.assignor.name" && assignor != STREAMS_ASSIGNOR =>
                {
                    return Err(InvalidConfig(format!(
                        "{name} '{assignor}' is not a registered task assignor. Registered assignors are: \
                         [{STREAMS_ASSIGNOR}]."
                    )));
                }
                Value::Text(topic)
                    if *name == "errors.deadletterqueue.topic.name" && is_reserved(topic) =>
                {
                    let rule = if topic.starts_with("__") {
                        "start with '__'"
                    } else {
                        "be that of an internal topic"
                    };
                    return Err(InvalidConfig(format!("{name}: DLQ topic name must not {rule}")));
                }
                Value::List(_) if value::has_duplicates(text) => {
                    return Err(InvalidConfig(format!(
                        "{name} must not contain duplicate tag keys."
                    )));
                }
                _ => {}
            }
        }
        for protocol in ["consumer", "share", "streams"] {
            self.check_session_exceeds_heartbeat(protocol, configs)?;
        }
        Ok(())
    }

    /// Returns the minimum and maximum that the broker allows for a group config, where it has such bounds.
    pub(super) fn group_range(&self, name: &str) -> (Option<i64>, Option<i64>) {
        let [min, max] = table::group_bounds(name).map(|key| self.number(key?));
        (min, max)
    }

    fn within_group_range(&self, name: &str, number: i64) -> Result<(), AlterConfigError> {
        match self.group_range(name) {
            (Some(min), Some(max)) if !(min..=max).contains(&number) => {
                Err(InvalidConfig(format!("{name} must be in the range {min} to {max} inclusive.")))
            }
            (None, Some(max)) if number > max => {
                Err(InvalidConfig(format!("{name} must be less than or equal to {max}")))
            }
            (Some(min), None) if number < min => {
                Err(InvalidConfig(format!("{name} must be greater than or equal to {min}")))
            }
            _ => Ok(()),
        }
    }

    fn check_session_exceeds_heartbeat(
        &self,
        protocol: &str,
        configs: &Configs<'_>,
    ) -> Result<(), AlterConfigError> {
        let effective = |name: &str| {
            let key = table::find(Scope::Group, name)?;
            let value = match configs.get(name) {
                Some(text) => value::parse(key, name, text).ok(),
                None => log_config::default_value(&self.layers, key),
            };
            if let Some(Value::Number(number)) = value { Some(number) } else { None }
        };
        let session = format!("{protocol}.session.timeout.ms");
        let heartbeat = format!("{protocol}.heartbeat.interval.ms");
        match (effective(&session), effective(&heartbeat)) {
            (Some(s), Some(h)) if s <= h => {
                Err(InvalidConfig(format!("{session} must be greater than {heartbeat}.")))
            }
            _ => Ok(()),
        }
    }

    fn number(&self, name: &str) -> Option<i64> {
        match self.layers.value(name) {
            Ok(Some(Value::Number(number))) => Some(number),
            _ => None,
        }
    }
}

/// Validates the proposed configs of a client metrics subscription (KIP-714).
///
/// # Errors
/// The subscription name is empty, a key is unknown or a value is invalid.
pub fn validate_client_metrics_configs(
    subscription: &str,
    configs: &Configs<'_>,
) -> Result<(), AlterConfigError> {
    if subscription.is_empty() {
        return Err(InvalidRequest("Subscription name can't be empty".to_owned()));
    }
    for (name, text) in configs {
        let key = table::find(Scope::ClientMetrics, name).ok_or_else(|| {
            InvalidRequest(format!("Unknown client metrics configuration: {name}"))
        })?;
        let value = value::parse(key, name, text);
        match value.map_err(|invalid| InvalidConfig(invalid.message))? {
            Value::Number(ms) if !(100..=3_600_000).contains(&ms) => {
                return Err(InvalidRequest(format!(
                    "Invalid value {ms} for interval.ms, interval must be between 100 and 3600000 \
                     (1 hour)"
                )));
            }
            Value::List(patterns) if *name == "match" => {
                for pattern in &patterns {
                    client_match(pattern)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn client_match(pattern: &str) -> Result<(), AlterConfigError> {
    const SELECTORS: [&str; 6] = [
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    ];
    if let Some((selector, expression)) = pattern.split_once('=')
        && SELECTORS.contains(&selector.trim())
        && Pattern::new(expression.trim()).is_ok()
    {
        return Ok(());
    }
    Err(InvalidConfig(format!("Illegal client matching pattern: {pattern}")))
}

/// Returns whether the config is a list, which supports APPEND and SUBTRACT.
pub fn is_list(scope: Scope, name: &str) -> bool {
    find_key(scope, name).is_some_and(|key| key.kind == ConfigType::List)
}

/// Returns [`ConfigKey::relieves_disks`], or `false` for an unknown key.
pub fn relieves_disks(scope: Scope, name: &str) -> bool {
    find_key(scope, name).is_some_and(|key| key.relieves_disks)
}

fn find_key(scope: Scope, name: &str) -> Option<&'static ConfigKey> {
    if scope == Scope::Broker { broker_key(name) } else { table::find(scope, name) }
}

/// Returns the default of a list config, which is the starting point for APPEND on an unset list.
pub fn list_default(scope: Scope, name: &str) -> Option<&'static str> {
    find_key(scope, name)?.default
}

/// The prefix of Kafka's error for a config change that is addressed to another broker.
pub const WRONG_BROKER_FOR_CONFIGS: &str = "Unexpected broker id, expected";
/// The prefix of Kafka's error for a logger change that is addressed to another broker.
pub const WRONG_BROKER_FOR_LOGGERS: &str = "Unexpected node id. Expected";

/// Checks that a resource name is this broker's ID. Requests about another broker must be sent to that broker.
///
/// # Errors
/// The name is not an integer, or it is another broker's ID, in which case the message starts with `error_prefix`.
pub fn check_is_local_broker(
    resource_name: &str,
    node_id: BrokerId,
    error_prefix: &str,
) -> Result<(), AlterConfigError> {
    match resource_name.parse::<BrokerId>() {
        Err(_) => {
            Err(InvalidRequest(format!("Node id must be an integer, but it is: {resource_name}")))
        }
        Ok(id) if id != node_id => {
            Err(InvalidRequest(format!("{error_prefix} {node_id}, but received {resource_name}")))
        }
        Ok(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests;

impl From<AlterLevelError> for AlterConfigError {
    fn from(error: AlterLevelError) -> Self {
        match error {
            AlterLevelError::InvalidConfig(message) => Self::InvalidConfig(message),
            AlterLevelError::InvalidRequest(message) => Self::InvalidRequest(message),
        }
    }
}
