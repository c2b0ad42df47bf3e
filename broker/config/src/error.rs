//! Config errors. Each message names the origin, the key, the value and the allowed values. A config error ends the
//! process with exit code 1.

use std::fmt;
use std::path::PathBuf;

use super::properties::MalformedEscape;
use super::settings::{Origin, Setting, redacted};
use super::value::InvalidValue;

/// The reason why a configuration is rejected.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{}, {source}", path.display())]
    Syntax { path: PathBuf, source: MalformedEscape },
    #[error("--override {given}: expected key=value")]
    Override { given: String },
    #[error("{at}{name}={shown} is not valid: expected {allowed}")]
    Value { at: OriginPrefix, name: String, shown: String, allowed: String },
    /// Configs that conflict with each other or that this release does not support.
    #[error("{at}{message}")]
    Rejected { at: OriginPrefix, message: String },
}

/// The prefix of an error message that locates a config, such as `server.properties:12: `. Empty if there is no origin.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OriginPrefix(Option<Origin>);

impl From<Option<&Setting>> for OriginPrefix {
    fn from(setting: Option<&Setting>) -> Self {
        Self(setting.map(|setting| setting.origin.clone()))
    }
}

impl fmt::Display for OriginPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(origin) => write!(f, "{origin}: "),
            None => Ok(()),
        }
    }
}

impl ConfigError {
    pub(super) fn value(name: &str, setting: Option<&Setting>, invalid: InvalidValue) -> Self {
        let InvalidValue { shown, allowed, .. } = invalid;
        Self::Value { at: setting.into(), name: name.to_owned(), shown, allowed }
    }

    /// Creates an error with the message `name=value: reason`.
    pub(super) fn rejected(
        name: &str,
        setting: Option<&Setting>,
        reason: impl fmt::Display,
    ) -> Self {
        let value = setting.map_or(String::new(), |setting| redacted(name, &setting.value));
        Self::Rejected { at: setting.into(), message: format!("{name}={value}: {reason}") }
    }
}
