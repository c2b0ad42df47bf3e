//! The TLS configs of one listener. `listener.name.L.ssl.KEY` overrides `ssl.KEY`.
//!
//! This module reads no files. It checks Kafka's rules for combining the keys. The store type configs are ignored and
//! the format is detected from the contents, because `ssl.keystore.type` is often left at JKS for PKCS#12 files.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use super::error::ConfigError;
use super::listener_keys::ListenerKeys;
use super::settings::Layers;
use super::settings::system_properties::{AlgorithmPolicy, SystemProperties};
use super::{BrokerConfig, SecurityProtocol};
use crate::secret::Secret;

/// The TLS configuration of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The listener name, for error messages.
    pub listener: String,
    /// The private key and certificate. It can be `None` only for outgoing connections.
    pub keystore: Option<StoreConfig>,
    /// The trusted CAs. `None` uses the system CAs.
    pub truststore: Option<StoreConfig>,
    /// The certificate revocation lists (`barnabas.ssl.crl.location`). `None` disables revocation checking.
    pub crl: Option<PathBuf>,
    pub client_auth: ClientAuth,
    /// Java's names: `TLSv1.2`, `TLSv1.3`.
    pub enabled_protocols: Vec<String>,
    /// Java's names. An empty list enables all supported suites.
    pub cipher_suites: Vec<String>,
    pub algorithms: AlgorithmPolicy,
    /// Whether a server's certificate must match its hostname (`ssl.endpoint.identification.algorithm`).
    pub verifies_hostname: bool,
    pub principal_mapping_rules: String,
    /// Whether a SPIFFE ID takes the place of the subject (`barnabas.ssl.principal.source`).
    pub uses_spiffe_id: bool,
    /// Whether a reloaded certificate may change its DN (`ssl.allow.dn.changes`) or drop SANs
    /// (`ssl.allow.san.changes`).
    pub allows_dn_changes: bool,
    pub allows_san_changes: bool,
}

/// A keystore or truststore and its passwords.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreConfig {
    pub source: StoreSource,
    /// The password of the store.
    pub password: Option<Secret>,
    /// The password of the private key, if it has a separate one.
    pub key_password: Option<Secret>,
}

/// The source of a keystore or truststore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreSource {
    File(PathBuf),
    /// Inline PEM text from the config named `key`.
    Text {
        key: String,
        pem: Secret,
    },
}

/// Whether clients must present a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// The unprefixed `ssl.client.auth` is set, but does not apply because this listener uses SASL.
    IgnoredForSasl,
    /// A client without a certificate is accepted as `User:ANONYMOUS`.
    Requested,
    Required,
}

impl TlsConfig {
    /// Returns a warning if `ssl.client.auth` is set but does not apply to this listener.
    pub(super) fn warning(&self) -> Option<String> {
        let listener = &self.listener;
        let prefix = self.listener.to_lowercase();
        (self.client_auth == ClientAuth::IgnoredForSasl).then(|| {
            format!(
                "ssl.client.auth applies only to SSL listeners, not to the SASL listener \
                 {listener}; to require client certificates there too, set \
                 listener.name.{prefix}.ssl.client.auth"
            )
        })
    }
}

impl BrokerConfig {
    /// Returns the names of all listeners on which this node accepts connections, including those for HTTP.
    pub fn served_listeners(&self) -> BTreeSet<&str> {
        let kafka = self.listeners.bound.iter().chain(&self.listeners.controller);
        let all = kafka.chain(self.http.endpoints()).chain(&self.registry.listeners);
        all.map(|endpoint| endpoint.name.as_str()).collect()
    }

    /// Checks that each listener that names its clients by their certificates has a truststore. Loading does not check this,
    /// because a node that ignored a stored `ssl.client.auth` as invalid would accept anonymous clients.
    ///
    /// # Errors
    /// A listener would trust the system's CAs.
    pub fn check_client_truststores(&self) -> Result<(), ConfigError> {
        for listener in self.served_listeners() {
            if self.listeners.protocol(listener) != SecurityProtocol::Ssl {
                continue;
            }
            let tls = self.tls(listener)?;
            if matches!(tls.client_auth, ClientAuth::Required | ClientAuth::Requested)
                && tls.truststore.is_none()
            {
                let keys = ListenerKeys { layers: self.layers(), listener, mechanism: None };
                let reason = format!(
                    "listener {listener} would accept the client certificates of every public CA; \
                     set ssl.truststore.location"
                );
                return Err(keys.rejected("ssl.client.auth", reason));
            }
        }
        Ok(())
    }
}

impl fmt::Display for StoreConfig {
    /// Writes the path or the config key, for error messages.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            StoreSource::File(path) => path.display().fmt(f),
            StoreSource::Text { key, .. } => f.write_str(key),
        }
    }
}

impl TlsConfig {
    /// Reads the TLS configs of a listener.
    ///
    /// # Errors
    /// The configs conflict.
    pub(super) fn for_listener(
        layers: &Layers,
        listener: &str,
        protocol: SecurityProtocol,
    ) -> Result<Self, ConfigError> {
        let keys = ListenerKeys { layers, listener, mechanism: None };
        let algorithms = layers.jvm.algorithms.clone();
        let suites = keys.list("ssl.cipher.suites")?;
        Ok(Self {
            listener: listener.to_owned(),
            keystore: keys.keystore()?,
            truststore: keys.truststore()?.or_else(|| layers.jvm.truststore()),
            crl: keys.text("barnabas.ssl.crl.location")?.map(PathBuf::from),
            client_auth: keys.client_auth(protocol)?,
            enabled_protocols: keys.list("ssl.enabled.protocols")?,
            cipher_suites: if suites.is_empty() {
                algorithms.cipher_suites.clone()
            } else {
                suites
            },
            algorithms,
            verifies_hostname: keys.text("ssl.endpoint.identification.algorithm")?.is_some(),
            principal_mapping_rules: keys.text("ssl.principal.mapping.rules")?.unwrap_or_default(),
            uses_spiffe_id: keys.text("barnabas.ssl.principal.source")?.as_deref()
                == Some("spiffe"),
            allows_dn_changes: keys.flag("ssl.allow.dn.changes")?,
            allows_san_changes: keys.flag("ssl.allow.san.changes")?,
        })
    }
}

impl SystemProperties {
    /// Returns the store that replaces the system CAs (`javax.net.ssl.trustStore`).
    pub fn truststore(&self) -> Option<StoreConfig> {
        let given = |name: &str| self.get(name).filter(|value| !value.is_empty());
        Some(StoreConfig {
            source: StoreSource::File(given("javax.net.ssl.trustStore")?.into()),
            password: given("javax.net.ssl.trustStorePassword").map(Secret::new),
            key_password: None,
        })
    }
}

impl ListenerKeys<'_> {
    /// As in Kafka, a SASL_SSL listener uses only the listener-prefixed key. A value meant for SSL listeners would
    /// otherwise lock out SASL clients.
    fn client_auth(&self, protocol: SecurityProtocol) -> Result<ClientAuth, ConfigError> {
        const KEY: &str = "ssl.client.auth";
        let is_general = self.name_of(KEY) == KEY;
        Ok(match self.text(KEY)?.as_deref() {
            Some("required" | "requested") if protocol.has_sasl() && is_general => {
                ClientAuth::IgnoredForSasl
            }
            Some("required") => ClientAuth::Required,
            Some("requested") => ClientAuth::Requested,
            _ => ClientAuth::None,
        })
    }

    fn keystore(&self) -> Result<Option<StoreConfig>, ConfigError> {
        let key_password = self.secret("ssl.key.password")?;
        let password = self.secret("ssl.keystore.password")?;
        let key = self.secret("ssl.keystore.key")?;
        let chain = self.secret("ssl.keystore.certificate.chain")?;
        let source = match (key, chain) {
            (Some(key), Some(chain)) => {
                let pem = Secret(format!("{}\n{}", without_certificates(&key.0), chain.0));
                StoreSource::Text { key: self.name_of("ssl.keystore.key"), pem }
            }
            (Some(_), None) => {
                let reason =
                    "the certificate for this key is missing; set ssl.keystore.certificate.chain";
                return Err(self.rejected("ssl.keystore.key", reason));
            }
            (None, Some(_)) => {
                let reason =
                    "the private key for this certificate is missing; set ssl.keystore.key";
                return Err(self.rejected("ssl.keystore.certificate.chain", reason));
            }
            (None, None) => match self.text("ssl.keystore.location")? {
                Some(path) => StoreSource::File(path.into()),
                None => return Ok(None),
            },
        };
        Ok(Some(StoreConfig { source, password, key_password }))
    }

    fn truststore(&self) -> Result<Option<StoreConfig>, ConfigError> {
        const TEXT: &str = "ssl.truststore.certificates";
        let source = match (self.secret(TEXT)?, self.text("ssl.truststore.location")?) {
            (Some(pem), None) => StoreSource::Text { key: self.name_of(TEXT), pem },
            (None, Some(path)) => StoreSource::File(path.into()),
            (None, None) => return Ok(None),
            (Some(_), Some(_)) => {
                let reason = "ssl.truststore.location is also set; set only one of them";
                return Err(self.rejected(TEXT, reason));
            }
        };
        let password = self.secret("ssl.truststore.password")?;
        Ok(Some(StoreConfig { source, password, key_password: None }))
    }
}

/// Removes the certificates from the PEM text of a private key. As in Kafka, they must not replace the configured chain.
fn without_certificates(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN ";
    pem.split(BEGIN)
        .filter(|block| !block.starts_with("CERTIFICATE"))
        .collect::<Vec<_>>()
        .join(BEGIN)
}
