//! The contents of DescribeConfigs responses: each key with its value, its source and its synonyms in precedence order.
//!
//! Sources and synonyms match Kafka exactly. For example, a topic key has no synonyms if its broker key is set only
//! through a synonym.

use std::collections::BTreeMap;

use controller::image::configs::{
    DEFAULT_DELETION_PROTECTION, DELETION_PROTECTION, DURABILITY, READ_ONLY, REPLICATION_TRANSPORT,
};
use controller::image::leader_racks::LEADER_RACKS;
use controller::state::schedule::SCHEDULE_TARGET;

use super::registry::VALIDATION_KEYS;
use super::settings::{Layers, Settings, broker_key};
use super::table::{self, ConfigKey, ConfigType, Scope, UpdateMode, broker_synonyms};
use super::value;
use super::{BrokerConfig, log_config, replica_fetchers, schedule};

/// One config of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if the config has no value or is sensitive.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub is_read_only: bool,
    pub is_sensitive: bool,
    /// `None` if the key is unknown.
    pub kind: Option<ConfigType>,
    pub synonyms: Vec<Synonym>,
    pub documentation: Option<&'static str>,
}

/// A candidate source of a value. [`ConfigEntry::synonyms`] lists them with the highest precedence first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// The source of a config value. The discriminants are the wire values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    DynamicBrokerLogger = 6,
    ClientMetrics = 7,
    Group = 8,
}

impl ConfigSource {
    /// Returns the `config_source` value for a DescribeConfigs response.
    pub fn wire_id(self) -> i8 {
        self as i8
    }
}

impl ConfigEntry {
    /// Returns the `config_type` value for a DescribeConfigs response. 0 means unknown.
    pub fn wire_type(&self) -> i8 {
        self.kind.map_or(0, ConfigType::wire_id)
    }

    /// Replaces the table's default, in the synonyms and in the value unless the config is set.
    pub(crate) fn set_default(&mut self, default: usize) {
        let synonyms = self.synonyms.iter_mut().map(|it| (it.source, &mut it.value));
        for (source, value) in synonyms.chain([(self.source, &mut self.value)]) {
            if source == ConfigSource::Default {
                *value = Some(default.to_string());
            }
        }
    }
}

/// The dynamic configs of one resource, by name.
pub type Overrides<'a> = BTreeMap<&'a str, &'a str>;

/// Describes the configs of this broker.
pub fn broker(config: &BrokerConfig) -> Vec<ConfigEntry> {
    let layers = config.layers();
    let shown = table::keys(Scope::Broker)
        .filter(|key| !key.internal)
        .map(|key| key.name)
        .chain([INTER_BROKER_PROTOCOL]);
    let given = [&layers.dynamic_broker, &layers.dynamic_default, &layers.static_configs];
    let given = given.into_iter().flat_map(|layer| layer.keys().map(String::as_str));
    let mut names: Vec<&str> = shown.chain(given).collect();
    names.sort_unstable();
    names.dedup();
    let entry = |name| {
        let mut entry = broker_entry(layers, name);
        if let Some(default) = config.memory_default(name) {
            entry.set_default(default);
        }
        entry
    };
    names.into_iter().map(entry).collect()
}

/// Describes the cluster-wide dynamic defaults.
pub fn default_broker(config: &BrokerConfig) -> Vec<ConfigEntry> {
    let shared =
        Layers { dynamic_default: config.layers().dynamic_default.clone(), ..Layers::default() };
    let entry = |name: &String| {
        let mut entry = broker_entry(&shared, name);
        entry.synonyms.retain(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
        // Show the raw value, because it is not resolved for any specific broker.
        entry.value = entry.synonyms.first().and_then(|synonym| synonym.value.clone());
        entry
    };
    shared.dynamic_default.keys().map(entry).collect()
}

/// Describes the configs of a topic with the given `overrides`.
pub fn topic(config: &BrokerConfig, overrides: &Overrides<'_>) -> Vec<ConfigEntry> {
    topic_subset(config, overrides, &|_| true)
}

/// Like [`topic`], but describes only the configs whose name `is_requested` accepts.
pub fn topic_subset(
    config: &BrokerConfig,
    overrides: &Overrides<'_>,
    is_requested: &dyn Fn(&str) -> bool,
) -> Vec<ConfigEntry> {
    let entry = |key| resource_entry(config.layers(), key, overrides, ConfigSource::Topic);
    let keys = visible_keys(config.layers(), Scope::Topic, overrides);
    // An ordinary topic has exactly the keys that it has in Kafka.
    let has_validation = VALIDATION_KEYS.iter().any(|name| overrides.contains_key(*name));
    let has_protection = overrides.contains_key(DELETION_PROTECTION)
        || config.layers().get(DEFAULT_DELETION_PROTECTION).is_some();
    let has_durability =
        overrides.contains_key(DURABILITY) || config.layers().get(DURABILITY).is_some();
    let applies = |name| {
        (overrides.contains_key(SCHEDULE_TARGET) || !schedule::TOPIC_KEYS.contains(&name))
            && (has_validation || !VALIDATION_KEYS.contains(&name))
            && (has_protection || name != DELETION_PROTECTION)
            && (has_durability || name != DURABILITY)
            && (overrides.contains_key(name)
                || ![READ_ONLY, LEADER_RACKS, REPLICATION_TRANSPORT].contains(&name))
    };
    keys.filter(|key| is_requested(key.name) && applies(key.name)).map(entry).collect()
}

/// Describes the configs of a group with the given `overrides`.
pub fn group(config: &BrokerConfig, overrides: &Overrides<'_>) -> Vec<ConfigEntry> {
    let entry = |key: &'static ConfigKey| {
        let mut entry = resource_entry(config.layers(), key, overrides, ConfigSource::Group);
        if key.broker_defaults.is_empty() {
            entry.synonyms.extend(default_synonym(key));
        }
        entry
    };
    visible_keys(config.layers(), Scope::Group, overrides).map(entry).collect()
}

/// Describes the configs of a client metrics subscription with the given `overrides`.
pub fn client_metrics(overrides: &Overrides<'_>) -> Vec<ConfigEntry> {
    let none = Layers::default();
    let entry = |key| resource_entry(&none, key, overrides, ConfigSource::ClientMetrics);
    visible_keys(&none, Scope::ClientMetrics, overrides).map(entry).collect()
}

/// Describes log levels, given as pairs of logger name and level.
pub fn broker_loggers<'a>(
    levels: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Vec<ConfigEntry> {
    let entry = |(name, level): (&str, &str)| ConfigEntry {
        name: name.to_owned(),
        value: Some(level.to_owned()),
        source: ConfigSource::DynamicBrokerLogger,
        is_read_only: false,
        is_sensitive: false,
        kind: None,
        synonyms: Vec::new(),
        documentation: None,
    };
    levels.into_iter().map(entry).collect()
}

/// Kafka 4 removed this key, but tools such as kafka-ui read the broker version from it and otherwise assume 1.0.
const INTER_BROKER_PROTOCOL: &str = "inter.broker.protocol.version";
const INTER_BROKER_PROTOCOL_SHOWN: &str = "4.4-IV0";

fn broker_entry(layers: &Layers, name: &str) -> ConfigEntry {
    let key = broker_key(name);
    let is_sensitive = key.is_none_or(ConfigKey::is_sensitive);
    let mut names = broker_synonyms(name);
    if let Some(key) = key.filter(|key| key.name != name) {
        names.push(key.name);
    }
    let synonyms = synonyms(layers, name, &names, is_sensitive);
    let value = match key.filter(|_| !is_sensitive) {
        Some(key) => effective_value(layers, name, key),
        None => None,
    };
    let mut entry = ConfigEntry {
        name: name.to_owned(),
        value,
        source: synonyms.first().map_or(ConfigSource::Default, |synonym| synonym.source),
        // Kafka reports every listener-prefixed name as read-only, even if it can be altered.
        is_read_only: !name.starts_with(table::POLICY_PREFIX)
            && key.is_none_or(|key| key.name != name || key.update == UpdateMode::ReadOnly),
        is_sensitive,
        kind: key.map(|key| key.kind),
        synonyms,
        documentation: key.map(|key| key.doc),
    };
    if name == INTER_BROKER_PROTOCOL {
        entry.value = Some(INTER_BROKER_PROTOCOL_SHOWN.to_owned());
        entry.is_sensitive = false;
        entry.kind = Some(ConfigType::String);
        entry.source = ConfigSource::Default;
        entry.synonyms = Vec::new();
        entry.documentation = Some("The Kafka version this broker is compatible with.");
    }
    entry
}

/// Returns the effective value of a broker config, formatted for display.
fn effective_value(layers: &Layers, name: &str, key: &ConfigKey) -> Option<String> {
    let text = match layers.get(name) {
        Some(setting) => setting.value.clone(),
        None => default_text(key)?,
    };
    Some(if key.name == name { format_value(key, &text) } else { text })
}

/// Returns the default of a key on this node.
fn default_text(key: &ConfigKey) -> Option<String> {
    if key.name == replica_fetchers::KEY {
        return Some(replica_fetchers::default_count().to_string());
    }
    key.default.map(str::to_owned)
}

/// Normalizes a value according to its type. Values of internal keys are returned unchanged.
fn format_value(key: &ConfigKey, text: &str) -> String {
    if key.internal {
        return text.to_owned();
    }
    value::parse(key, key.name, text).map_or_else(|_| text.to_owned(), |value| value.to_string())
}

/// Returns the synonyms of the broker config `name`. It looks up all `names` in the per-broker dynamic configs, the
/// cluster-wide dynamic defaults, the static configs and the defaults, in that order. As in Kafka, entries before the
/// first one called `name` are dropped.
fn synonyms(layers: &Layers, name: &str, names: &[&str], is_sensitive: bool) -> Vec<Synonym> {
    let from = |layer: &Settings, source| {
        let given = names.iter().filter_map(|name| Some((*name, layer.get(*name)?)));
        let synonym = |(name, setting): (&str, &super::settings::Setting)| Synonym {
            name: name.to_owned(),
            value: (!is_sensitive).then(|| setting.value.clone()),
            source,
        };
        given.map(synonym).collect::<Vec<_>>()
    };
    let mut all = from(&layers.dynamic_broker, ConfigSource::DynamicBroker);
    all.extend(from(&layers.dynamic_default, ConfigSource::DynamicDefaultBroker));
    all.extend(from(&layers.static_configs, ConfigSource::StaticBroker));
    let keys = names.iter().filter_map(|name| table::find(Scope::Broker, name));
    all.extend(keys.filter_map(default_synonym));
    let skipped = all.iter().position(|synonym| synonym.name == name).unwrap_or(all.len());
    all.split_off(skipped)
}

fn default_synonym(key: &'static ConfigKey) -> Option<Synonym> {
    let value = (!key.is_sensitive()).then_some(default_text(key)?);
    Some(Synonym { name: key.name.to_owned(), value, source: ConfigSource::Default })
}

/// Returns the keys to describe for a resource. Internal keys are included only if they or their broker default are
/// set.
fn visible_keys(
    layers: &Layers,
    scope: Scope,
    overrides: &Overrides<'_>,
) -> impl Iterator<Item = &'static ConfigKey> {
    let is_set = |key: &ConfigKey| {
        overrides.contains_key(key.name)
            || key.broker_defaults.iter().any(|name| layers.get(name).is_some())
    };
    table::keys(scope).filter(move |key| !key.internal || is_set(key))
}

fn resource_entry(
    layers: &Layers,
    key: &'static ConfigKey,
    overrides: &Overrides<'_>,
    own_source: ConfigSource,
) -> ConfigEntry {
    let mut all = match key.broker_defaults.first() {
        Some(name) => synonyms(layers, name, &broker_synonyms(name), key.is_sensitive()),
        None => Vec::new(),
    };
    let own = overrides.get(key.name).map(|text| format_value(key, text));
    if let Some(value) = &own {
        let synonym =
            Synonym { name: key.name.to_owned(), value: Some(value.clone()), source: own_source };
        all.insert(0, synonym);
    }
    let default = || log_config::default_value(layers, key).map(|value| value.to_string());
    ConfigEntry {
        name: key.name.to_owned(),
        value: own.or_else(default),
        source: all.first().map_or(ConfigSource::Default, |synonym| synonym.source),
        is_read_only: schedule::IMMUTABLE_TOPIC_KEYS.contains(&key.name),
        is_sensitive: key.is_sensitive(),
        kind: Some(key.kind),
        synonyms: all,
        documentation: Some(key.doc),
    }
}

#[cfg(test)]
mod tests;
