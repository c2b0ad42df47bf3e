//! Selects TLS versions and cipher suites by their Java names.
//!
//! Unsupported entries are skipped with a warning if at least one supported entry remains, because existing configs
//! often list old versions and CBC suites next to modern ones.

use broker_config::tls::TlsConfig;
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::provider::provider;

/// The enabled TLS versions and cipher suites of a listener, with warnings about unsupported ones.
#[derive(Debug)]
pub(super) struct EnabledProtocols {
    pub(super) provider: CryptoProvider,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) warnings: Vec<String>,
}

/// None of the configured TLS versions or cipher suites is supported.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ProtocolConfigError {
    #[error("ssl.enabled.protocols={0}: only TLSv1.2 and TLSv1.3 are supported")]
    Protocol(String),
    #[error(
        "ssl.cipher.suites={configured}: none is supported for {protocols}; use one of {supported}"
    )]
    Suite { configured: String, protocols: String, supported: String },
    #[error(
        "jdk.tls.disabledAlgorithms and jdk.tls.namedGroups leave no TLS version, cipher suite or key exchange \
         group; allow TLS 1.2 or 1.3 with AES-GCM or ChaCha20, and x25519 or a secp curve"
    )]
    AllDisabled,
}

impl EnabledProtocols {
    /// Applies a listener's configs and the restrictions in JVM options.
    pub(super) fn of(config: &TlsConfig) -> Result<Self, ProtocolConfigError> {
        let Self { mut provider, mut versions, warnings } =
            Self::new(&config.enabled_protocols, &config.cipher_suites)?;
        let policy = &config.algorithms;
        provider.cipher_suites.retain(|suite| {
            let version = if suite.tls13().is_some() { "TLSv1.3" } else { "TLSv1.2" };
            policy.allows(version) && policy.allows(&java_name(suite))
        });
        provider.kx_groups.retain(|group| policy.allows_group(&format!("{:?}", group.name())));
        versions.retain(|version| {
            provider.cipher_suites.iter().any(|suite| suite.version() == *version)
        });
        if versions.is_empty() || provider.kx_groups.is_empty() {
            return Err(ProtocolConfigError::AllDisabled);
        }
        Ok(Self { provider, versions, warnings })
    }

    /// Applies `ssl.enabled.protocols` and `ssl.cipher.suites`. An empty `suites` enables all.
    fn new(protocols: &[String], suites: &[String]) -> Result<Self, ProtocolConfigError> {
        let mut warnings = Vec::new();
        let mut versions = Vec::new();
        for protocol in protocols {
            match protocol.as_str() {
                "TLSv1.2" => versions.push(&TLS12),
                "TLSv1.3" => versions.push(&TLS13),
                old => warnings.push(format!("ssl.enabled.protocols: {old} is not supported")),
            }
        }
        if versions.is_empty() {
            return Err(ProtocolConfigError::Protocol(protocols.join(",")));
        }
        let mut provider = provider();
        let is_enabled = |suite: &SupportedCipherSuite| versions.contains(&suite.version());
        provider.cipher_suites.retain(is_enabled);
        if !suites.is_empty() {
            let supported: Vec<String> = provider.cipher_suites.iter().map(java_name).collect();
            provider.cipher_suites.retain(|suite| suites.contains(&java_name(suite)));
            let missing = suites.iter().filter(|suite| !supported.contains(suite));
            warnings.extend(
                missing.map(|suite| format!("ssl.cipher.suites: {suite} is not supported")),
            );
            if provider.cipher_suites.is_empty() {
                return Err(ProtocolConfigError::Suite {
                    configured: suites.join(","),
                    protocols: protocols.join(","),
                    supported: supported.join(", "),
                });
            }
        }
        // A version without a suite would be offered and then fail.
        versions.retain(|version| {
            provider.cipher_suites.iter().any(|suite| suite.version() == *version)
        });
        Ok(Self { provider, versions, warnings })
    }
}

/// Returns Java's name of a suite. rustls uses the prefix `TLS13_` where Java uses `TLS_`.
fn java_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replacen("TLS13_", "TLS_", 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(protocols: &str, suites: &str) -> Result<(usize, usize, usize), String> {
        let list = |text: &str| text.split_terminator(',').map(str::to_owned).collect::<Vec<_>>();
        let enabled =
            EnabledProtocols::new(&list(protocols), &list(suites)).map_err(|e| e.to_string())?;
        Ok((enabled.versions.len(), enabled.provider.cipher_suites.len(), enabled.warnings.len()))
    }

    #[test]
    fn selects_by_java_name_and_warns_about_unsupported() {
        const OLD: &str = "TLS_RSA_WITH_AES_128_CBC_SHA";
        assert_eq!(counts("TLSv1.2,TLSv1.3", ""), Ok((2, 9, 0)));
        assert_eq!(counts("TLSv1.1,TLSv1.2", ""), Ok((1, 6, 1)));
        let suites = format!("TLS_AES_256_GCM_SHA384,{OLD}");
        assert_eq!(counts("TLSv1.2,TLSv1.3", &suites), Ok((1, 1, 1)));
        assert!(counts("TLSv1", "").unwrap_err().contains("only TLSv1.2 and TLSv1.3"));
        assert!(counts("TLSv1.3", OLD).unwrap_err().contains("use one of TLS_AES_256_GCM_SHA384"));
    }
}
