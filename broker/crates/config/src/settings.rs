//! Raw settings: what was given for each key, and where. Layers of them, and which one wins.
//!
//! Every value remembers its origin, so that a refusal can name the file and line, and
//! `DescribeConfigs` can name the source.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::jaas::JaasFile;
use super::table::{self, ConfigKey, Scope};
use super::value::{self, HIDDEN, InvalidValue, Value};

/// Where a setting was given.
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
    /// Stands in where Kafka would demand a value or a file would give one.
    BuiltIn,
    /// Set at run time through the Admin API.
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

/// One given value.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    pub value: String,
    pub origin: Origin,
}

/// Without the value: it may be a password, and only its key says so.
impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("origin", &self.origin).finish_non_exhaustive()
    }
}

/// Given values by key.
pub type Settings = BTreeMap<String, Setting>;

/// The row behind a broker setting's name, which may carry a listener prefix.
pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    table::find(Scope::Broker, name)
        .or_else(|| table::find(Scope::Broker, table::strip_listener_prefix(name)?))
}

/// A value as it may be shown in a log line or an error.
pub fn shown(name: &str, value: &str) -> String {
    // What has an unknown name may be a secret of some plug-in.
    match broker_key(name) {
        Some(key) if !key.is_sensitive() => value.to_owned(),
        _ => HIDDEN.to_owned(),
    }
}

/// The settings of one broker in force at one moment, strongest layer first.
#[derive(Debug, Clone, Default)]
pub struct Layers {
    pub dynamic_broker: Arc<Settings>,
    pub dynamic_default: Arc<Settings>,
    /// File, environment and command line, already merged, over the built-in settings.
    pub fixed: Arc<Settings>,
    /// What `barnabas.jaas.file` names, read once: whoever judges a change opens no files.
    pub(super) jaas_file: Arc<JaasFile>,
}

impl Layers {
    /// The setting of exactly this name that is in force, if any was given.
    pub fn given(&self, name: &str) -> Option<&Setting> {
        let layers = [&self.dynamic_broker, &self.dynamic_default, &self.fixed];
        layers.into_iter().find_map(|layer| layer.get(name))
    }

    /// The first of these texts that is a value of the key, else what the file says, else the default.
    pub(super) fn fixed_value_or<'a>(
        &'a self,
        name: &str,
        texts: impl Iterator<Item = &'a str>,
    ) -> Option<Value> {
        let key = table::find(Scope::Broker, name)?;
        let fixed = self.fixed.get(name).map(|setting| setting.value.as_str());
        let mut texts = texts.chain(fixed).chain(key.default);
        texts.find_map(|text| value::parse(key, name, text).ok())
    }

    /// The setting of a key for one listener, and its name: that of the listener (`listener.name.L.KEY`,
    /// in lower case), or that of all.
    pub fn given_for(&self, listener: &str, key: &str) -> Option<(String, &Setting)> {
        let own = format!("listener.name.{}.{key}", listener.to_lowercase());
        let all = || self.given(key).map(|setting| (key.to_owned(), setting));
        self.given(&own).map(|setting| (own.clone(), setting)).or_else(all)
    }

    /// The parsed value of a key for one listener, or the default.
    pub fn value_for(&self, listener: &str, key: &str) -> Result<Option<Value>, InvalidValue> {
        let Some(row) = table::find(Scope::Broker, key) else { return Ok(None) };
        match self.given_for(listener, key) {
            Some((name, setting)) => value::parse(row, &name, &setting.value).map(Some),
            None => self.value(key),
        }
    }

    /// The parsed value in force, or the default; None when neither exists (Kafka's null).
    pub fn value(&self, name: &str) -> Result<Option<Value>, InvalidValue> {
        let Some(key) = table::find(Scope::Broker, name) else { return Ok(None) };
        let text = match self.given(name) {
            Some(setting) => Some(setting.value.as_str()),
            None => key.default,
        };
        text.map(|text| value::parse(key, name, text)).transpose()
    }
}
