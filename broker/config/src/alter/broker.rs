//! Validates dynamic broker configs: which keys can change at runtime, at which level, and whether the resulting
//! configuration is consistent.

use super::{AlterConfigError, Configs, InvalidRequest};
use crate::check::{CORDONED_KEY, cordoned_dirs};
use crate::live::{LISTENER_KEYS, can_change};
use crate::policy::{Policies, is_cluster_default_only};
use crate::replica_fetchers;
use crate::settings::{Origin, Setting, Settings, broker_key};
use crate::table;
use crate::table::{ConfigKey, ConfigType, UpdateMode};
use crate::value;
use crate::value::has_duplicates;
use crate::{BrokerConfig, ConfigError};

impl BrokerConfig {
    /// Validates the proposed dynamic configs of this broker, or the cluster-wide defaults if `per_broker` is false.
    ///
    /// # Errors
    /// A key cannot change at runtime or at that level, a value is invalid, or values contradict each other.
    pub fn validate_broker_configs(
        &self,
        per_broker: bool,
        configs: &Configs<'_>,
    ) -> Result<(), AlterConfigError> {
        let merged = self.validate_merged(per_broker, configs)?;
        for name in THREADS {
            if let (Some(current), Some(requested)) = (self.number(name), merged.number(name)) {
                let as_in_kafka = check_threads(name, current, requested);
                if as_in_kafka.is_err() && name == replica_fetchers::KEY {
                    // The table has Kafka's default, but the operator may start from that of this node.
                    let count =
                        |config: &Self| config.replication.num_replica_fetchers.cast_signed();
                    check_threads(name, count(self), count(&merged))?;
                } else {
                    as_in_kafka?;
                }
            }
        }
        Ok(())
    }

    /// Performs the checks that do not depend on the static configs of any node.
    pub(crate) fn validate_broker_keys(
        per_broker: bool,
        configs: &Configs<'_>,
    ) -> Result<(), AlterConfigError> {
        let read_only =
            |name: &&str| broker_key(name).is_some_and(|key| key.update == UpdateMode::ReadOnly);
        reject_matching(configs, read_only, "Cannot update these configs dynamically")?;
        reject_matching(
            configs,
            |name| needs_listener_prefix(name),
            "These security configs can be dynamically updated only per-listener using the \
             listener prefix",
        )?;
        for (name, text) in configs {
            if let Some(key) = broker_key(name) {
                check_value(key, name, text)?;
            }
        }
        if let Some(error) = Policies::parse(configs).errors.pop() {
            return Err(AlterConfigError::InvalidConfig(error));
        }
        if per_broker {
            reject_matching(
                configs,
                |name| is_cluster_default_only(name),
                "These configs can be set only for all brokers, so omit the broker ID",
            )?;
        } else {
            reject_matching(
                configs,
                |name| is_per_broker(name),
                "Cannot update these configs at default cluster level, broker id must be specified",
            )?;
        }
        reject_matching(
            configs,
            |name| LISTENER_KEYS.contains(name),
            "Changing listeners requires a restart in this release",
        )
    }

    /// Validates a new value, or appended entries, of a per-broker config against the log directories of this node. The
    /// controller cannot do this, because it does not know the `log.dirs` of other nodes.
    ///
    /// # Errors
    /// The config is `cordoned.log.dirs`, and an entry is not in `log.dirs`.
    pub fn validate_local_dirs(&self, name: &str, value: &str) -> Result<(), AlterConfigError> {
        if name != CORDONED_KEY {
            return Ok(());
        }
        cordoned_dirs(&self.layers, value).map_err(InvalidRequest)
    }

    /// Returns the configuration after a change of this broker's dynamic configs. With `replaces`, `changes` replaces
    /// all of them. Otherwise each one is set, or removed if it has no value.
    ///
    /// # Errors
    /// [`ConfigError`] if the resulting configs contradict each other.
    pub fn with_broker_changes<'a>(
        &self,
        replaces: bool,
        changes: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, ConfigError> {
        let mut settings =
            if replaces { Settings::new() } else { (*self.layers.dynamic_broker).clone() };
        for (name, value) in changes {
            match value {
                Some(value) => {
                    let setting = Setting { value: value.to_owned(), origin: Origin::Dynamic };
                    settings.insert(name.to_owned(), setting);
                }
                None => drop(settings.remove(name)),
            }
        }
        settings.retain(|name, _| broker_key(name).is_none_or(can_change));
        self.with_dynamic((*self.layers.dynamic_default).clone(), settings)
    }

    /// Checks that the whole configuration would still be valid after the change, and returns it.
    pub(crate) fn validate_merged(
        &self,
        per_broker: bool,
        configs: &Configs<'_>,
    ) -> Result<Self, AlterConfigError> {
        Self::validate_broker_keys(per_broker, configs)?;
        let setting = |text: &str| Setting { value: text.to_owned(), origin: Origin::Dynamic };
        let changed: Settings = configs
            .iter()
            .filter(|(name, _)| broker_key(name).is_none_or(can_change))
            .map(|(name, text)| ((*name).to_owned(), setting(text)))
            .collect();
        let (default, broker) = if per_broker {
            ((*self.layers.dynamic_default).clone(), changed)
        } else {
            (changed, (*self.layers.dynamic_broker).clone())
        };
        let merged = self.with_dynamic(default, broker);
        let merged = merged
            .map_err(|error| InvalidRequest(error.to_string().replace("dynamic config: ", "")))?;
        for name in ["max.connections", "max.connection.creation.rate"] {
            if merged.number(name) == Some(0) {
                return Err(reconfiguration_error(&format!("Invalid {name} 0")));
            }
        }
        let reporters = configs.get(REPORTERS).map(|text| value::split_list(text));
        if reporters.is_some_and(|classes| classes.iter().any(|class| class != JMX_REPORTER)) {
            return Err(reconfiguration_error(
                "Validation of dynamic config update of Set(metric.reporters) failed with class \
                 class kafka.server.DynamicMetricsReporters",
            ));
        }
        Ok(merged)
    }
}

/// A list of Java classes, which cannot be loaded here. Kafka rejects classes that it cannot load, so only its built-in
/// JMX reporter is accepted.
const REPORTERS: &str = "metric.reporters";
const JMX_REPORTER: &str = "org.apache.kafka.common.metrics.JmxReporter";

/// Thread count configs. Most have no effect here, but their values are validated as in Kafka.
const THREADS: [&str; 10] = [
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    replica_fetchers::KEY,
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// Checks that a thread count is at least half and at most double its current value, as Kafka does.
fn check_threads(name: &str, current: i64, requested: i64) -> Result<(), AlterConfigError> {
    let is_cleaner = name == "log.cleaner.threads";
    let fewer = requested < current / 2;
    let more = requested > current.saturating_mul(2);
    let (cleaners, others) = match requested {
        _ if requested == current => return Ok(()),
        0 if is_cleaner => {
            return Err(InvalidRequest("Log cleaner threads should be at least 1".to_owned()));
        }
        _ if fewer => ("reduced to less than half", "be at least half"),
        _ if more => ("increased to more than double", "not be greater than double"),
        _ => return Ok(()),
    };
    Err(reconfiguration_error(&if is_cleaner {
        format!("Log cleaner threads cannot be {cleaners} the current value {current}")
    } else {
        format!(
            "Dynamic thread count update validation failed for {name}={requested}, value should \
             {others} the current value {current}"
        )
    }))
}

/// Wraps a reconfiguration failure in the text of Kafka's `ConfigException`.
fn reconfiguration_error(reason: &str) -> AlterConfigError {
    InvalidRequest(format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {reason} for configuration \
         Invalid dynamic configuration"
    ))
}

/// Validates one value in isolation.
fn check_value(key: &ConfigKey, name: &str, text: &str) -> Result<(), AlterConfigError> {
    // Kafka allows duplicate list elements in a file but not in a request, except for `config.providers`.
    if key.kind == ConfigType::List && key.name != "config.providers" && has_duplicates(text) {
        let message = format!("Configuration '{}' values must not be duplicated.", key.name);
        return Err(InvalidRequest(message));
    }
    // Kafka's message names the key without its listener prefix.
    let value = value::parse(key, key.name, text);
    let value = value.map_err(|invalid| InvalidRequest(invalid.message))?;
    let changed = Some(value.to_string().as_str()) != key.default;
    if key.kind == ConfigType::Class && changed {
        let name = key.name;
        let reason = format!("Class {text} could not be found.");
        return Err(InvalidRequest(format!(
            "Invalid value {text} for configuration {name}: {reason}"
        )));
    }
    if key.is_unsupported_protection(&value.to_string()) {
        let reason = "this security config is not supported yet";
        return Err(InvalidRequest(format!("{name}: {reason}")));
    }
    Ok(())
}

/// Rejects the configs whose names match `forbidden`.
fn reject_matching(
    configs: &Configs<'_>,
    forbidden: impl Fn(&&str) -> bool,
    reason: &str,
) -> Result<(), AlterConfigError> {
    let names: Vec<&str> = configs.keys().copied().filter(|name| forbidden(name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(InvalidRequest(format!("{reason}: [{}]", names.join(", "))))
}

/// Returns whether the key configures a key store or trust store, which must be set per listener.
fn needs_listener_prefix(name: &str) -> bool {
    name == "ssl.key.password"
        || name.starts_with("ssl.keystore.")
        || name.starts_with("ssl.truststore.")
}

fn is_per_broker(name: &str) -> bool {
    const FOR_ALL: [&str; 3] =
        ["max.connections", "max.connection.creation.rate", "num.network.threads"];
    match table::strip_listener_prefix(name) {
        Some(base) => !FOR_ALL.contains(&base),
        None => broker_key(name).is_some_and(|key| key.update == UpdateMode::PerBroker),
    }
}
