//! TLS: keystores, certificate verification, and principals from client certificates.
//!
//! A listener has a [`ServerTls`] for incoming connections, and a [`ClientTls`] for connections to the same listener on
//! other nodes. Each new connection reads their current state, so reloaded certificates do not affect existing
//! connections.
//!
//! | file | contents |
//! |---|---|
//! | `node.rs` | the TLS state of all listeners, and reloading |
//! | `renewal.rs`, `expiry.rs` | validation of replacement certificates, and expiry warnings |
//! | `material.rs` | builds rustls configs from a listener's configs and files |
//! | `store.rs` | keystore and truststore formats |
//! | `identity.rs` | private keys with their certificate chains |
//! | `trust.rs` | certificate chain validation and revocation lists |
//! | `verify.rs` | the rustls verifier implementations |
//! | `hosts.rs` | hostname verification |
//! | `protocols.rs` | TLS versions and cipher suites |
//! | `provider.rs`, `rsa_pss.rs` | the cryptographic algorithms, including those that rustls lacks |
//! | `server_name.rs` | accepting server names (SNI) that rustls rejects |
//! | `unsupported.rs` | error messages for unsupported keys and signatures |
//! | `name.rs`, `mapping.rs` | mapping a certificate to a principal |
//! | `explain.rs` | error messages for failed handshakes |

mod expiry;
mod explain;
mod hosts;
mod identity;
pub(crate) mod mapping;
mod material;
mod name;
mod node;
mod protocols;
mod provider;
mod renewal;
mod rsa_pss;
mod server_name;
mod store;
mod trust;
mod unsupported;
mod verify;

use std::sync::Arc;

use arc_swap::ArcSwap;
use broker_config::jvm::SystemProperties;
use broker_config::tls::{StoreConfig, TlsConfig};
use node_common::principal::Principal;
use rustls::{CertificateError, ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, InvalidDnsNameError, ServerName, UnixTime};
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use self::mapping::{MappingError, MappingRules};
use self::material::TlsMaterial;
use self::trust::{PeerRole, Trust};

pub use self::expiry::Expiry;
pub use self::explain::explain;
pub use self::material::{TlsError, TlsSetupError, trusted_cas};
pub use self::node::NodeTls;
pub use self::server_name::{hide_invalid_server_name, restore as restore_server_name};

/// The TLS state of a listener for incoming connections.
#[derive(Debug)]
pub struct ServerTls(ArcSwap<ServerSide>);

#[derive(Debug)]
struct ServerSide {
    config: Arc<ServerConfig>,
    /// This node's certificate, followed by its issuers.
    chain: Vec<CertificateDer<'static>>,
    /// The chain that this node presents to other nodes. It differs only if the keystore has several keys.
    client_chain: Vec<CertificateDer<'static>>,
    /// `None` if the listener does not request client certificates.
    client_verifier: Option<Arc<verify::ClientVerifier>>,
    rules: MappingRules,
    uses_spiffe_id: bool,
    /// When the first revocation list expires, in seconds since the Unix epoch.
    crl_next_update: Option<i64>,
}

/// The TLS state for outgoing connections to a listener of another node.
#[derive(Debug)]
pub struct ClientTls(ArcSwap<ClientConfig>);

/// The reason why a client certificate cannot be mapped to a principal.
#[derive(Debug, thiserror::Error)]
pub enum PrincipalError {
    #[error("the client's certificate cannot be parsed")]
    Unreadable,
    #[error(
        "the client's certificate has a SPIFFE ID and another URI; reissue it with exactly one URI"
    )]
    SeveralUris,
    #[error(
        "the principal of the client's certificate is not valid UTF-8; reissue it with a UTF8String \
         subject, or omit the invalid attribute with ssl.principal.mapping.rules"
    )]
    InvalidUtf8,
    #[error(transparent)]
    Name(#[from] MappingError),
}

impl ServerSide {
    fn expiry(&self) -> Option<Expiry> {
        Expiry::of(&[self.chain.as_slice(), self.client_chain.as_slice()].concat())
    }
}

impl ServerTls {
    /// Loads the keys and certificates of one listener.
    ///
    /// # Errors
    /// Its files or configs are invalid.
    pub fn open(config: &TlsConfig) -> Result<Self, TlsError> {
        let built = TlsMaterial::read(config.clone()).and_then(|material| material.server());
        built.map(Self::new).map_err(|error| error.for_listener(config))
    }

    fn new(side: ServerSide) -> Self {
        Self(ArcSwap::from_pointee(side))
    }

    /// Returns the rustls config for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.load().config.clone()
    }

    /// Returns the names in the certificate if it does not match `host`, in which case hostname verification would
    /// fail.
    pub fn hostname_mismatch(&self, host: &str) -> Option<String> {
        let chain = &self.0.load().chain;
        let host = hosts::server_name(host).ok()?;
        match hosts::check(&renewal::leaf(chain)?, &host) {
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                presented,
                ..
            })) => Some(explain::names(&presented)),
            _ => None,
        }
    }

    /// Returns whether this listener requests client certificates, and would now accept this chain, leaf first.
    pub fn accepts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let side = self.0.load();
        let (Some(verifier), [leaf, issuers @ ..]) = (&side.client_verifier, chain) else {
            return false;
        };
        verifier.trust.verify(PeerRole::Client, leaf, issuers, UnixTime::now()).is_ok()
    }

    /// Returns the principal for a client's certificate chain, leaf first. An empty chain is `User:ANONYMOUS`.
    ///
    /// # Errors
    /// The certificate cannot be parsed, no mapping rule matches it, or the principal is not valid UTF-8.
    pub fn principal(&self, chain: &[CertificateDer<'_>]) -> Result<Principal, PrincipalError> {
        let Some(leaf) = chain.first() else { return Ok(Principal::anonymous()) };
        let (_, leaf) = X509Certificate::from_der(leaf).map_err(|_| PrincipalError::Unreadable)?;
        if !name::is_well_formed(leaf.subject()) {
            return Err(PrincipalError::Unreadable);
        }
        let side = self.0.load();
        let id = if side.uses_spiffe_id { spiffe_id(&leaf)? } else { None };
        let name = side.rules.apply(&id.unwrap_or_else(|| name::rfc2253(leaf.subject())))?;
        // All invalid bytes become this character, so different subjects would share the principal.
        if name.contains(char::REPLACEMENT_CHARACTER) {
            return Err(PrincipalError::InvalidUtf8);
        }
        Ok(Principal::user(&name))
    }

    /// Returns the principal that this listener's own certificate maps to.
    ///
    /// # Errors
    /// As [`Self::principal`].
    pub fn own_principal(&self) -> Result<Principal, PrincipalError> {
        self.principal(&self.0.load().client_chain)
    }
}

/// Returns the SPIFFE ID of a certificate. It must be the only URI (X509-SVID specification, section 2).
fn spiffe_id(leaf: &X509Certificate<'_>) -> Result<Option<String>, PrincipalError> {
    let names = leaf.subject_alternative_name().map_err(|_| PrincipalError::Unreadable)?;
    let Some(names) = names else { return Ok(None) };
    let uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let uris: Vec<&str> = uris.collect();
    match uris.iter().find(|uri| uri.starts_with("spiffe://")) {
        Some(_) if uris.len() > 1 => Err(PrincipalError::SeveralUris),
        id => Ok(id.map(|id| (*id).to_owned())),
    }
}

impl ClientTls {
    /// Loads the keys and certificates of one listener.
    ///
    /// # Errors
    /// Its files or configs are invalid.
    pub fn open(config: &TlsConfig) -> Result<Self, TlsError> {
        let built = TlsMaterial::read(config.clone()).and_then(|material| material.client());
        built.map(Self::new).map_err(|error| error.for_listener(config))
    }

    /// Like [`Self::open`], but does not verify the server. This is for health checks of the local node, which send no
    /// secrets. The node's truststore may lack the CA of its own certificate.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_unverified(config: &TlsConfig) -> Result<Self, TlsError> {
        let read = TlsMaterial::read(config.clone());
        let built = read.and_then(|material| material.unverified_client());
        built.map(Self::new).map_err(|error| error.for_listener(config))
    }

    fn new(config: ClientConfig) -> Self {
        Self(ArcSwap::from_pointee(config))
    }

    /// Returns the configuration for a new connection to `host`, and the name to connect with.
    ///
    /// # Errors
    /// `host` is neither a host name nor an IP address.
    pub fn for_host(
        &self,
        host: &str,
    ) -> Result<(Arc<ClientConfig>, ServerName<'static>), InvalidDnsNameError> {
        let mut config = self.0.load_full();
        let name = hosts::server_name(host)?;
        if ServerName::try_from(host).is_err() {
            // The name is a placeholder, which the server must not see.
            Arc::make_mut(&mut config).enable_sni = false;
        }
        Ok((config, name))
    }
}

/// Returns the config for requests to `url`. Like Java, it trusts every certificate in `truststore`, including a
/// server's own. Without a truststore, it trusts the default CAs.
pub(crate) fn https_config(
    url: &str,
    truststore: Option<&StoreConfig>,
    verifies_hostname: bool,
) -> Result<ClientConfig, TlsSetupError> {
    let default = SystemProperties::of_process().truststore();
    let truststore = truststore.or(default.as_ref());
    let trusted = if url.starts_with("https:") { trusted_cas(truststore)? } else { Vec::new() };
    let provider = Arc::new(provider::provider());
    let trust = Trust::new(trusted, &provider);
    let trust = if truststore.is_some() { trust } else { trust.strict() };
    let verifier = verify::ServerVerifier::new(Some(trust), verifies_hostname, &provider);
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

/// Validates a client's certificate chain as a listener does, and returns its subject if the chain is trusted.
///
/// Tests and fuzz targets use this function to skip the TLS handshake.
pub fn verify_client_chain(
    trusted: Vec<CertificateDer<'static>>,
    chain: &[CertificateDer<'_>],
    now: UnixTime,
) -> Option<String> {
    let (leaf, intermediates) = chain.split_first()?;
    let provider = Arc::new(provider::provider());
    let trust = Trust::new(trusted, &provider);
    trust.verify(PeerRole::Client, leaf, intermediates, now).ok()?;
    let (_, leaf) = X509Certificate::from_der(leaf).ok()?;
    Some(name::rfc2253(leaf.subject()))
}

#[cfg(test)]
mod tests;
