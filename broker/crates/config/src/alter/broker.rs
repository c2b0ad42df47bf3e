//! Validates dynamic broker configs: which keys can change at runtime, at which level, and whether the resulting
//! configuration is consistent.

use super::{AlterError, Configs, InvalidRequest};
use crate::live::{LISTENER_KEYS, can_change};
use crate::settings::{Origin, Setting, Settings, broker_key};
use crate::table;
use crate::table::{ConfigKey, Kind, UpdateMode};
use crate::value;
use crate::value::names_one_twice;
use crate::{BrokerConfig, ConfigError};

impl BrokerConfig {
    /// Validates the proposed dynamic configs of this broker, or the cluster-wide defaults if `per_broker` is false.
    ///
    /// # Errors
    /// A key cannot change at runtime or at that level, a value is invalid, or values contradict each other.
    pub fn validate_broker_configs(
        &self,
        one_broker: bool,
        configs: &Configs<'_>,
    ) -> Result<(), AlterError> {
        let read_only =
            |name: &&str| broker_key(name).is_some_and(|key| key.update == UpdateMode::ReadOnly);
        none_of(configs, read_only, "Cannot update these configs dynamically")?;
        none_of(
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
        if !one_broker {
            none_of(
                configs,
                |name| is_per_broker(name),
                "Cannot update these configs at default cluster level, broker id must be specified",
            )?;
        }
        none_of(
            configs,
            |name| LISTENER_KEYS.contains(name),
            "Changing listeners requires a restart in this release",
        )?;
        self.still_sound(one_broker, configs)
    }

    /// Returns the configuration after a change of this broker's dynamic configs. With `replaces`, `changes` replaces
    /// all of them. Otherwise each one is set, or removed if it has no value.
    ///
    /// # Errors
    /// [`ConfigError`] if the resulting configs contradict each other.
    pub fn changed<'a>(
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

    /// Checks that the whole configuration would still be valid after the change.
    fn still_sound(&self, one_broker: bool, configs: &Configs<'_>) -> Result<(), AlterError> {
        let setting = |text: &str| Setting { value: text.to_owned(), origin: Origin::Dynamic };
        let changed: Settings = configs
            .iter()
            .filter(|(name, _)| broker_key(name).is_none_or(can_change))
            .map(|(name, text)| ((*name).to_owned(), setting(text)))
            .collect();
        let (default, broker) = if one_broker {
            ((*self.layers.dynamic_default).clone(), changed)
        } else {
            (changed, (*self.layers.dynamic_broker).clone())
        };
        let sound = self.with_dynamic(default, broker);
        let sound = sound
            .map_err(|error| InvalidRequest(error.to_string().replace("dynamic config: ", "")))?;
        for name in ["max.connections", "max.connection.creation.rate"] {
            if sound.number(name) == Some(0) {
                return Err(cannot_follow(&format!("Invalid {name} 0")));
            }
        }
        let reporters = configs.get(REPORTERS).map(|text| value::split_list(text));
        if reporters.is_some_and(|classes| classes.iter().any(|class| class != JMX_REPORTER)) {
            return Err(cannot_follow(
                "Validation of dynamic config update of Set(metric.reporters) failed with class \
                 class kafka.server.DynamicMetricsReporters",
            ));
        }
        for name in THREADS {
            if let (Some(now), Some(wanted)) = (self.number(name), sound.number(name)) {
                check_threads(name, now, wanted)?;
            }
        }
        Ok(())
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
    "num.replica.fetchers",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

/// Checks that a thread count is at least half and at most double its current value, as Kafka does.
fn check_threads(name: &str, now: i64, wanted: i64) -> Result<(), AlterError> {
    let is_cleaner = name == "log.cleaner.threads";
    let (fewer, more) = (wanted < now / 2, wanted > now.saturating_mul(2));
    let (cleaners, others) = match wanted {
        _ if wanted == now => return Ok(()),
        0 if is_cleaner => {
            return Err(InvalidRequest("Log cleaner threads should be at least 1".to_owned()));
        }
        _ if fewer => ("reduced to less than half", "be at least half"),
        _ if more => ("increased to more than double", "not be greater than double"),
        _ => return Ok(()),
    };
    Err(cannot_follow(&if is_cleaner {
        format!("Log cleaner threads cannot be {cleaners} the current value {now}")
    } else {
        format!(
            "Dynamic thread count update validation failed for {name}={wanted}, value should \
             {others} the current value {now}"
        )
    }))
}

/// Wraps a reconfiguration failure in the text of Kafka's `ConfigException`.
fn cannot_follow(why: &str) -> AlterError {
    InvalidRequest(format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {why} for configuration \
         Invalid dynamic configuration"
    ))
}

/// Validates one value in isolation.
fn check_value(key: &ConfigKey, name: &str, text: &str) -> Result<(), AlterError> {
    // Kafka allows duplicate list elements in a file but not in a request, except for `config.providers`.
    if key.kind == Kind::List && key.name != "config.providers" && names_one_twice(text) {
        let sentence = format!("Configuration '{}' values must not be duplicated.", key.name);
        return Err(InvalidRequest(sentence));
    }
    // Kafka's message names the key without its listener prefix.
    let value = value::parse(key, key.name, text);
    let value = value.map_err(|invalid| InvalidRequest(invalid.sentence))?;
    let changed = Some(value.to_string().as_str()) != key.default;
    if key.kind == Kind::Class && changed {
        let (name, why) = (key.name, format!("Class {text} could not be found."));
        return Err(InvalidRequest(format!(
            "Invalid value {text} for configuration {name}: {why}"
        )));
    }
    if key.is_unsupported_protection(&value.to_string()) {
        let why = "this security config is not supported yet";
        return Err(InvalidRequest(format!("{name}: {why}")));
    }
    Ok(())
}

/// Rejects the configs whose names match `forbidden`.
fn none_of(
    configs: &Configs<'_>,
    forbidden: impl Fn(&&str) -> bool,
    why: &str,
) -> Result<(), AlterError> {
    let names: Vec<&str> = configs.keys().copied().filter(|name| forbidden(name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(InvalidRequest(format!("{why}: [{}]", names.join(", "))))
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
