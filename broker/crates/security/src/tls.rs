//! TLS: who we are, whom we believe, and who somebody is by his certificate.
//!
//! A listener has a [`ServerTls`] for those who connect to it, and a [`ClientTls`] with which this node
//! connects to the same listener of others. Both are asked anew for each connection, since what they were
//! made of may have changed; connections that are there go on.
//!
//! | file | holds |
//! |---|---|
//! | `node.rs` | all listeners of a node, and that they follow settings and files |
//! | `renewal.rs`, `expiry.rs` | when changed certificates are taken, when they expire |
//! | `material.rs` | settings and files of one listener, and what is made of them |
//! | `store.rs` | keystores and truststores in all their formats |
//! | `identity.rs` | private keys with their certificates |
//! | `trust.rs` | whether a certificate is believed |
//! | `verify.rs` | the same as rustls asks it |
//! | `hosts.rs` | whether it names the host |
//! | `protocols.rs` | TLS versions and cipher suites |
//! | `provider.rs`, `rsa_pss.rs` | the cryptographic algorithms, including those that rustls lacks |
//! | `server_name.rs` | accepting server names (SNI) that rustls rejects |
//! | `unsupported.rs` | error messages for unsupported keys and signatures |
//! | `name.rs`, `mapping.rs` | from a certificate to a principal |
//! | `explain.rs` | failed handshakes in words |

mod expiry;
mod explain;
mod hosts;
mod identity;
mod mapping;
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
use broker_common::principal::Principal;
use broker_config::tls::TlsConfig;
use rustls::{CertificateError, ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, InvalidDnsNameError, ServerName};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use self::mapping::{MappingRules, NoName};
use self::material::Material;

pub use self::expiry::Expiry;
pub use self::explain::explain;
pub use self::material::{TlsError, authorities};
pub use self::node::NodeTls;
pub use self::server_name::hide_invalid_server_name;

/// How a listener speaks TLS with those who connect.
#[derive(Debug)]
pub struct ServerTls(ArcSwap<ServerSide>);

#[derive(Debug)]
struct ServerSide {
    config: Arc<ServerConfig>,
    /// Our own certificate and those of its issuers.
    shown: Vec<CertificateDer<'static>>,
    rules: MappingRules,
}

/// How this node speaks TLS when it connects to a listener of another one.
#[derive(Debug)]
pub struct ClientTls(ArcSwap<ClientConfig>);

/// Why a certificate gives no principal.
#[derive(Debug, thiserror::Error)]
pub enum NoPrincipal {
    #[error("the client's certificate cannot be parsed")]
    Unreadable,
    #[error(transparent)]
    Name(#[from] NoName),
}

impl ServerTls {
    /// Reads keys and certificates of one listener.
    ///
    /// # Errors
    /// What is wrong with its files or settings, and what to do.
    pub fn open(config: &TlsConfig) -> Result<Self, TlsError> {
        let made = Material::read(config.clone()).and_then(|material| material.server());
        made.map(Self::new).map_err(|problem| problem.of(config))
    }

    fn new(side: ServerSide) -> Self {
        Self(ArcSwap::from_pointee(side))
    }

    /// What the next connection is spoken to with.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.0.load().config.clone()
    }

    /// The names that the certificate has, if it does not have that of this host: who is sent there and looks, goes.
    pub fn names_instead_of(&self, host: &str) -> Option<String> {
        let (shown, host) = (&self.0.load().shown, hosts::server_name(host).ok()?);
        match hosts::check(&renewal::own(shown)?, &host) {
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                presented,
                ..
            })) => Some(explain::names(&presented)),
            _ => None,
        }
    }

    /// Who a client is by the certificates that it has shown, its own first. Without any it is anonymous.
    ///
    /// # Errors
    /// A certificate for which no rule has a name: it gets in nowhere.
    pub fn principal(&self, shown: &[CertificateDer<'_>]) -> Result<Principal, NoPrincipal> {
        let Some(own) = shown.first() else { return Ok(Principal::anonymous()) };
        let (_, own) = X509Certificate::from_der(own).map_err(|_| NoPrincipal::Unreadable)?;
        if !name::is_well_formed(own.subject()) {
            return Err(NoPrincipal::Unreadable);
        }
        let name = self.0.load().rules.apply(&name::rfc2253(own.subject()))?;
        Ok(Principal::user(&name))
    }

    /// Returns the principal that this listener's own certificate maps to.
    ///
    /// # Errors
    /// As [`Self::principal`].
    pub fn own_principal(&self) -> Result<Principal, NoPrincipal> {
        self.principal(&self.0.load().shown)
    }
}

impl ClientTls {
    /// Reads keys and certificates of one listener.
    ///
    /// # Errors
    /// What is wrong with its files or settings, and what to do.
    pub fn open(config: &TlsConfig) -> Result<Self, TlsError> {
        let made = Material::read(config.clone()).and_then(|material| material.client());
        made.map(Self::new).map_err(|problem| problem.of(config))
    }

    /// Reads what he needs who asks the node on this machine how it is: he tells no secret, so that it does not matter who
    /// answers, and the node's own truststore need not have its own authority.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn of_anybody(config: &TlsConfig) -> Result<Self, TlsError> {
        let read = Material::read(config.clone());
        let made = read.and_then(|material| material.client_of_anybody());
        made.map(Self::new).map_err(|problem| problem.of(config))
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
        let (mut config, name) = (self.0.load_full(), hosts::server_name(host)?);
        if ServerName::try_from(host).is_err() {
            // The name is a placeholder, which the server must not see.
            Arc::make_mut(&mut config).enable_sni = false;
        }
        Ok((config, name))
    }
}

/// Validates a client's certificate chain as a listener does, and returns its subject if the chain is trusted.
///
/// Tests and fuzz targets use this function to skip the TLS handshake.
pub fn examine(
    trusted: Vec<CertificateDer<'static>>,
    shown: &[CertificateDer<'_>],
    now: rustls_pki_types::UnixTime,
) -> Option<String> {
    use self::trust::{PeerRole, Trust};

    let (own, intermediates) = shown.split_first()?;
    let provider = Arc::new(provider::provider());
    let trust = Trust::new(trusted, &provider);
    trust.judge(PeerRole::Client, own, intermediates, now).ok()?;
    let (_, own) = X509Certificate::from_der(own).ok()?;
    Some(name::rfc2253(own.subject()))
}

#[cfg(test)]
mod tests;
