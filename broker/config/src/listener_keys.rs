//! Per-listener config lookup. `listener.name.LISTENER.MECHANISM.KEY` overrides `listener.name.LISTENER.KEY`, which
//! overrides `KEY`. Errors use the name under which the config was set.

use std::fmt::Display;

use node_common::sasl_mechanism::SaslMechanism;

use super::error::ConfigError;
use super::secret::Secret;
use super::settings::{Layers, Setting};
use super::table::{self, Scope};
use super::value::{self, Value};

#[derive(Clone, Copy)]
pub(super) struct ListenerKeys<'a> {
    pub(super) layers: &'a Layers,
    pub(super) listener: &'a str,
    /// `None` ignores mechanism-specific configs.
    pub(super) mechanism: Option<SaslMechanism>,
}

impl<'a> ListenerKeys<'a> {
    /// Returns the most specific name of `key` for this listener.
    pub(super) fn prefixed_name(&self, key: &str) -> String {
        let listener = self.listener.to_lowercase();
        match self.mechanism {
            Some(mechanism) => {
                format!("listener.name.{listener}.{}.{key}", mechanism.name().to_lowercase())
            }
            None => format!("listener.name.{listener}.{key}"),
        }
    }

    /// Returns the effective config and the name under which it was set.
    pub(super) fn given(&self, key: &str) -> Option<(String, &'a Setting)> {
        let prefixed = self.prefixed_name(key);
        match self.layers.get(&prefixed) {
            Some(setting) => Some((prefixed, setting)),
            None => self.layers.get_for(self.listener, key),
        }
    }

    /// Returns the name under which `key` was set, or `key` itself if it is unset.
    pub(super) fn name_of(&self, key: &str) -> String {
        self.given(key).map_or(key.to_owned(), |(name, _)| name)
    }

    pub(super) fn rejected(&self, key: &str, reason: impl Display) -> ConfigError {
        let setting = self.given(key).map(|(_, setting)| setting);
        ConfigError::rejected(&self.name_of(key), setting, reason)
    }

    /// Returns the configured value or the default.
    pub(super) fn value(&self, key: &str) -> Result<Option<Value>, ConfigError> {
        let Some(row) = table::find(Scope::Broker, key) else { return Ok(None) };
        let (name, setting) = self.given(key).unzip();
        let name = name.as_deref().unwrap_or(key);
        let text = setting.map(|setting| &*setting.value).or(row.default);
        let parsed = text.map(|text| value::parse(row, name, text)).transpose();
        parsed.map_err(|invalid| ConfigError::value(name, setting, invalid))
    }

    /// Returns a string value, or `None` if it is empty.
    pub(super) fn text(&self, key: &str) -> Result<Option<String>, ConfigError> {
        match self.value(key)? {
            Some(Value::Text(text)) if !text.is_empty() => Ok(Some(text)),
            _ => Ok(None),
        }
    }

    /// Returns a secret value, or `None` if it is empty.
    pub(super) fn secret(&self, key: &str) -> Result<Option<Secret>, ConfigError> {
        match self.value(key)? {
            Some(Value::Secret(text)) if !text.is_empty() => Ok(Some(Secret::new(text))),
            _ => Ok(None),
        }
    }

    pub(super) fn list(&self, key: &str) -> Result<Vec<String>, ConfigError> {
        match self.value(key)? {
            Some(Value::List(list)) => Ok(list),
            _ => Ok(Vec::new()),
        }
    }

    pub(super) fn flag(&self, key: &str) -> Result<bool, ConfigError> {
        Ok(self.value(key)? == Some(Value::Boolean(true)))
    }

    /// Returns a numeric value, or 0 if it is unset or negative.
    pub(super) fn number(&self, key: &str) -> Result<u64, ConfigError> {
        match self.value(key)? {
            Some(Value::Number(number)) => Ok(u64::try_from(number).unwrap_or(0)),
            _ => Ok(0),
        }
    }
}
