//! Raw config values with their origins, and the precedence of dynamic and static layers.
//!
//! The origin lets an error name the file and line, and lets DescribeConfigs report the source.

pub(crate) mod system_properties;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use self::system_properties::SystemProperties;
use super::jaas::JaasFile;
use super::table::{self, ConfigKey, Scope};
use super::value::{self, HIDDEN, InvalidValue, Value};

/// Where a config was set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    File {
        path: Arc<str>,
        line: usize,
    },
    /// An environment variable, by its name.
    Env(String),
    /// `--override` on the command line.
    Override,
    /// A built-in value for a key that Kafka requires or that its example file sets.
    BuiltIn,
    /// Set at runtime through the Admin API.
    Dynamic,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, line } => write!(f, "{path}:{line}"),
            Self::Env(name) => write!(f, "environment variable {name}"),
            Self::Override => f.write_str("--override"),
            Self::BuiltIn => f.write_str("built-in config"),
            Self::Dynamic => f.write_str("dynamic config"),
        }
    }
}

/// One configured value and its origin.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub value: String,
    pub origin: Origin,
}

/// Omits the value, because only the key shows whether it is a password.
impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("origin", &self.origin).finish_non_exhaustive()
    }
}

/// Configured values by key.
pub type Settings = BTreeMap<String, Setting>;

/// Returns the table row for a broker config name, which may have a listener prefix.
pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    if name.starts_with(table::POLICY_PREFIX) {
        return Some(&table::POLICY_KEY);
    }
    table::find(Scope::Broker, name)
        .or_else(|| table::find(Scope::Broker, table::strip_listener_prefix(name)?))
}

/// Returns whether a URL may have user information or a query, such as a SAS token.
pub(crate) fn may_hold_credentials(url: &str) -> bool {
    url.contains(['@', '?'])
}

/// Returns a value for logs and errors, redacted if it may be sensitive.
pub fn redacted(name: &str, value: &str) -> String {
    let is_url = matches!(name, "barnabas.tier.url" | "barnabas.tier.endpoint");
    let has_credentials = is_url && may_hold_credentials(value);
    // An unknown key may hold a plugin's secret.
    match broker_key(name) {
        Some(key) if !key.is_sensitive() && !has_credentials => value.to_owned(),
        _ => HIDDEN.to_owned(),
    }
}

/// A snapshot of one broker's config layers, highest precedence first.
#[derive(Debug, Clone, Default)]
pub struct Layers {
    pub dynamic_broker: Arc<Settings>,
    pub dynamic_default: Arc<Settings>,
    /// The static configs: built-in values, file, environment and command line, already merged.
    pub static_configs: Arc<Settings>,
    /// The JVM system properties from `KAFKA_OPTS` and similar variables.
    pub jvm: Arc<SystemProperties>,
    /// The `oauth.*` options of Strimzi from system properties and environment variables.
    pub(super) strimzi: Arc<Settings>,
    /// The contents of `barnabas.jaas.file`. It is read once, so that validating a change does no file I/O.
    pub(super) jaas_file: Arc<JaasFile>,
    /// Whether the process runs in the container image.
    pub(super) in_image: bool,
    /// Whether the SASL configs are left unread, because no node is started.
    pub(super) skips_sasl: bool,
}

impl Layers {
    /// Returns the effective config with exactly this name, if any layer sets it.
    pub fn get(&self, name: &str) -> Option<&Setting> {
        let layers = [&self.dynamic_broker, &self.dynamic_default, &self.static_configs];
        layers.into_iter().find_map(|layer| layer.get(name))
    }

    /// Returns the first valid value among `texts` and the static config.
    pub(super) fn first_valid_value<'a>(
        &'a self,
        name: &str,
        texts: impl Iterator<Item = &'a str>,
    ) -> Option<Value> {
        let key = table::find(Scope::Broker, name)?;
        let fixed = self.static_configs.get(name).map(|setting| setting.value.as_str());
        let mut texts = texts.chain(fixed);
        texts.find_map(|text| value::parse(key, name, text).ok())
    }

    /// Returns the config of `key` for one listener, and its full name. `listener.name.<lowercase name>.KEY` overrides
    /// `KEY`.
    pub fn get_for(&self, listener: &str, key: &str) -> Option<(String, &Setting)> {
        let own = format!("listener.name.{}.{key}", listener.to_lowercase());
        let all = || self.get(key).map(|setting| (key.to_owned(), setting));
        self.get(&own).map(|setting| (own.clone(), setting)).or_else(all)
    }

    /// Returns the parsed value of `key` for one listener, or the default.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn value_for(&self, listener: &str, key: &str) -> Result<Option<Value>, InvalidValue> {
        let Some(row) = table::find(Scope::Broker, key) else { return Ok(None) };
        match self.get_for(listener, key) {
            Some((name, setting)) => value::parse(row, &name, &setting.value).map(Some),
            None => self.value(key),
        }
    }

    /// Returns the parsed effective value, or the default. `None` is Kafka's null.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn value(&self, name: &str) -> Result<Option<Value>, InvalidValue> {
        let Some(key) = table::find(Scope::Broker, name) else { return Ok(None) };
        let text = match self.get(name) {
            Some(setting) => Some(setting.value.as_str()),
            None => key.default,
        };
        text.map(|text| value::parse(key, name, text)).transpose()
    }
}
