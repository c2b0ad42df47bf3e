//! The OAuth settings of one listener or client, merged from Kafka's configs, the JAAS options and Strimzi's variables.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::login::CredentialSource;
use crate::error::ConfigError;
use crate::jaas::LoginModules;
use crate::listener_keys::ListenerKeys;
use crate::secret::Secret;
use crate::settings::Origin;
use crate::table::{self, Scope};
use crate::tls::{StoreConfig, StoreSource};

const JAAS: &str = "sasl.jaas.config";

/// The connect and read timeouts of jose4j, with which Kafka fetches the JWKS.
const DEFAULT_TIMEOUT_MS: u32 = 20_000;

/// The settings that make a node open a URL or send a file to a server. If they were dynamic, the AlterConfigs
/// permission would allow reading any file of the node (CVE-2025-27817).
const STATIC_ONLY: [&str; 9] = [
    "oauth.access.token.location",
    "oauth.client.assertion.location",
    "oauth.refresh.token.location",
    "oauth.server.bearer.token.location",
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.private.key.file",
    "sasl.oauthbearer.assertion.template.file",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.token.endpoint.url",
];

/// An HTTP endpoint of an identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderEndpoint {
    pub url: String,
    /// The certificates that verify the provider. `None` uses the default CAs.
    pub truststore: Option<StoreConfig>,
    pub verifies_hostname: bool,
    pub connect_timeout: Duration,
    pub read_timeout: Duration,
    /// Whether requests have the header `Accept: application/json`, which the Kubernetes API server rejects.
    pub sends_accept_header: bool,
    /// The scheme and the credentials of the `Authorization` header.
    pub authorization: Option<(&'static str, CredentialSource)>,
}

/// A missing or invalid OAuth config or JAAS option. The message contains no secret.
#[derive(Debug, thiserror::Error)]
#[error("{name} {problem}")]
pub struct OptionError {
    name: String,
    problem: String,
}

impl OptionError {
    pub(super) fn new(name: &str, problem: impl Into<String>) -> Self {
        Self { name: name.to_owned(), problem: problem.into() }
    }

    /// Attributes the error to the config that holds the setting.
    pub(super) fn for_listener(&self, keys: ListenerKeys<'_>) -> ConfigError {
        keys.rejected(if self.name.starts_with("sasl.") { self.name.as_str() } else { JAAS }, self)
    }
}

/// Settings by name. Kafka's configs start with `sasl.`, and all other names are JAAS options.
pub(super) struct Options(BTreeMap<String, String>);

impl Options {
    /// Merges the JAAS options with the configs that `value` returns, and their defaults.
    pub(super) fn new<'a>(value: impl Fn(&str) -> Option<&'a str>, jaas: &LoginModules) -> Self {
        let names = jaas.option_names().filter(|name| !name.starts_with("sasl."));
        let options = names.filter_map(|name| Some((name, jaas.option(name)?)));
        let mut all: BTreeMap<String, String> =
            options.map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
        for key in table::keys(Scope::Broker).filter(|key| key.name.starts_with("sasl.")) {
            if let Some(text) = value(key.name).or(key.default) {
                all.insert(key.name.to_owned(), text.trim().to_owned());
            }
        }
        Self(all)
    }

    /// Returns the settings of a listener. As in Strimzi, the global options override the JAAS options.
    pub(super) fn for_listener(
        keys: ListenerKeys<'_>,
        jaas: &LoginModules,
    ) -> Result<Self, ConfigError> {
        let is_dynamic = |key: &str| {
            keys.given(key).is_some_and(|(_, setting)| setting.origin == Origin::Dynamic)
        };
        for name in STATIC_ONLY {
            if is_dynamic(name) || (is_dynamic(JAAS) && jaas.option(name).is_some()) {
                let problem = "cannot be set dynamically; set it in server.properties";
                return Err(OptionError::new(name, problem).for_listener(keys));
            }
        }
        let mut options = Self::new(|key| Some(keys.given(key)?.1.value.as_str()), jaas);
        for (name, setting) in keys.layers.strimzi.iter() {
            options.0.insert(name.clone(), setting.value.clone());
        }
        Ok(options)
    }

    /// Returns a value, or `None` if it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns a class name without its package, because Kafka has moved its classes between releases.
    pub(super) fn class(&self, name: &str) -> Option<&str> {
        self.get(name)?.rsplit('.').next()
    }

    pub(super) fn required(&self, name: &str, purpose: &str) -> Result<&str, OptionError> {
        self.get(name).ok_or_else(|| OptionError::new(name, format!("is required {purpose}")))
    }

    /// Returns the settings whose names start with `prefix`, without that prefix.
    pub(super) fn with_prefix(&self, prefix: &str) -> Vec<(String, String)> {
        let settings = self.0.iter();
        settings
            .filter_map(|(name, value)| {
                Some((name.strip_prefix(prefix)?.to_owned(), value.clone()))
            })
            .collect()
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, OptionError> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let invalid =
            || OptionError::new(name, format!("is {text}; expected a non-negative number"));
        text.trim().parse::<T>().map(Some).map_err(|_| invalid())
    }

    pub(super) fn seconds(&self, name: &str, default: u32) -> Result<Duration, OptionError> {
        Ok(Duration::from_secs(self.number::<u32>(name)?.unwrap_or(default).into()))
    }

    pub(super) fn flag(&self, name: &str, default: bool) -> Result<bool, OptionError> {
        match self.get(name).map(str::to_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "yes" | "y" | "1") => Ok(true),
            Some("false" | "no" | "n" | "0") => Ok(false),
            Some(text) => Err(OptionError::new(name, format!("is {text}; expected true or false"))),
        }
    }

    /// Returns the credential in the file `NAME.location`, or else in the option `NAME`.
    pub(super) fn credential(&self, name: &str) -> Option<CredentialSource> {
        let file = self.get(&format!("{name}.location"));
        file.map(|path| CredentialSource::File(path.into()))
            .or_else(|| self.get(name).map(CredentialSource::text))
    }

    /// Returns the endpoint whose URL is the setting `name`, without credentials. A URL in one of Strimzi's options
    /// selects Strimzi's other options.
    pub(super) fn endpoint(&self, name: &str) -> Result<ProviderEndpoint, OptionError> {
        let url = self.get(name).unwrap_or_default();
        if !url.starts_with("https://") && !url.starts_with("http://") {
            return Err(OptionError::new(name, "must be an https:// or http:// URL"));
        }
        let is_strimzi = name.starts_with("oauth.");
        let ssl = if is_strimzi { "oauth.ssl" } else { "ssl" };
        let timeout = |step: &str| -> Result<Duration, OptionError> {
            let ms = if is_strimzi {
                let seconds = self.number::<i32>(&format!("oauth.{step}.timeout.seconds"))?;
                Some(
                    seconds
                        .filter(|seconds| *seconds > 0)
                        .map_or(60, i32::unsigned_abs)
                        .saturating_mul(1000),
                )
            } else {
                self.number::<u32>(&format!("sasl.login.{step}.timeout.ms"))?
            };
            Ok(Duration::from_millis(ms.filter(|ms| *ms > 0).unwrap_or(DEFAULT_TIMEOUT_MS).into()))
        };
        // Kafka always verifies the host name of an identity provider.
        let algorithm = self.0.get("oauth.ssl.endpoint.identification.algorithm");
        Ok(ProviderEndpoint {
            url: url.to_owned(),
            truststore: self.truststore(ssl),
            verifies_hostname: !is_strimzi || algorithm.is_none_or(|name| !name.is_empty()),
            connect_timeout: timeout("connect")?,
            read_timeout: timeout("read")?,
            sends_accept_header: !is_strimzi || self.flag("oauth.include.accept.header", true)?,
            authorization: None,
        })
    }

    fn truststore(&self, prefix: &str) -> Option<StoreConfig> {
        let key = format!("{prefix}.truststore.certificates");
        let source = match self.get(&key) {
            Some(pem) => StoreSource::Text { key, pem: Secret::new(pem) },
            None => StoreSource::File(self.get(&format!("{prefix}.truststore.location"))?.into()),
        };
        let password = self.0.get(&format!("{prefix}.truststore.password")).map(Secret::new);
        Some(StoreConfig { source, password, key_password: None })
    }
}

/// Returns the path of a `file:` URL. Java accepts both `file:///path` and `file:/path`.
pub(super) fn file_path(url: &str) -> Option<PathBuf> {
    let path = url.strip_prefix("file:")?;
    Some(path.strip_prefix("//").unwrap_or(path).into())
}

/// Returns the credentials for HTTP Basic authentication (RFC 7617).
pub(super) fn basic(id: &str, secret: &str) -> (&'static str, CredentialSource) {
    ("Basic", CredentialSource::text(&BASE64_STANDARD.encode(format!("{id}:{secret}"))))
}
