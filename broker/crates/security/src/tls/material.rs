//! The TLS material of one listener (its configs and the contents of its stores), and the rustls configs built from it.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, fs};

use broker_config::ConfigError;
use broker_config::secret::Secret;
use broker_config::tls::{ClientAuth, StoreConfig, StorePlace, TlsConfig};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, Error, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::ServerSide;
use super::identity::{Identity, IdentityError};
use super::mapping::{MappingRules, RuleError};
use super::protocols::{NothingSpoken, Spoken};
use super::provider::provider;
use super::store::{Passwords, Purpose, Store, StoreError};
use super::trust::{PeerRole, Trust};
use super::verify;

/// A snapshot of a listener's TLS configs and store contents.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Material {
    pub(super) config: TlsConfig,
    keystore: Option<Contents>,
    truststore: Option<Contents>,
}

#[derive(Clone, PartialEq, Eq)]
struct Contents {
    of: StoreConfig,
    bytes: Vec<u8>,
}

/// The reason why TLS cannot be set up for a listener.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("listener {listener}: {problem}")]
    Listener { listener: String, problem: Problem },
}

/// An error in the TLS configs or files of a listener. The message includes the fix.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{place} cannot be used: {source}")]
    Store { place: String, source: StoreError },
    #[error("{place} cannot be used: {source}")]
    Identity { place: String, source: IdentityError },
    #[error("{place} holds no certificate to trust")]
    NobodyTrusted { place: String },
    #[error("it has no certificate; set ssl.keystore.location and ssl.keystore.password")]
    NoKeystore,
    #[error("no trusted CAs were found; set ssl.truststore.location")]
    NoTruststore,
    #[error(transparent)]
    Spoken(#[from] NothingSpoken),
    #[error("ssl.principal.mapping.rules: {0}")]
    Rules(#[from] RuleError),
    #[error(
        "the certificate is for {is} and was for {was}; allow that with ssl.allow.dn.changes=true, or restart"
    )]
    OtherName { was: String, is: String },
    #[error(
        "the new certificate lacks the names {lost}; set ssl.allow.san.changes=true, or restart the node"
    )]
    LostNames { lost: String },
    #[error("the certificate expired on {day}")]
    Expired { day: String },
    #[error(
        "the certificate is not valid before {day} and will be loaded then; if that is unexpected, check the clock"
    )]
    Early { day: String },
    #[error(
        "the truststore lacks the CA of this node's certificate, so other nodes will reject it; \
         add that CA to ssl.truststore"
    )]
    StrangeToOthers,
    #[error(transparent)]
    Rustls(#[from] Error),
}

impl fmt::Debug for Material {
    /// Omits the store contents.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Material").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Problem {
    pub(super) fn of(self, config: &TlsConfig) -> TlsError {
        TlsError::Listener { listener: config.listener.clone(), problem: self }
    }
}

/// Loads the CA certificates of `truststore`, or the system CAs.
///
/// # Errors
/// The store is missing or cannot be read.
pub fn authorities(
    truststore: Option<&StoreConfig>,
) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let truststore = truststore.cloned().or_else(store_of_machine).ok_or(Problem::NoTruststore)?;
    Ok(Contents::read(truststore)?.open(Purpose::Trust)?.trusted)
}

fn store_of_machine() -> Option<StoreConfig> {
    let path = Trust::file_of_machine()?.to_owned();
    Some(StoreConfig { place: StorePlace::File(path), password: None, key_password: None })
}

impl Material {
    /// Reads the keystore and the truststore.
    pub(super) fn read(config: TlsConfig) -> Result<Self, Problem> {
        let read = |store: &StoreConfig| Contents::read(store.clone());
        let keystore = config.keystore.as_ref().map(read).transpose()?;
        let truststore = config.truststore.clone().or_else(store_of_machine);
        let truststore = truststore.map(Contents::read).transpose()?;
        Ok(Self { config, keystore, truststore })
    }

    /// Builds the config for incoming connections.
    pub(super) fn server(&self) -> Result<ServerSide, Problem> {
        let config = &self.config;
        let Spoken { provider, versions, warnings } =
            Spoken::new(&config.enabled_protocols, &config.cipher_suites)?;
        for warning in warnings {
            tracing::warn!(listener = %config.listener, "{warning}");
        }
        let provider = Arc::new(provider);
        let identity = self.identity(&provider)?.ok_or(Problem::NoKeystore)?;
        let clients = match config.client_auth {
            ClientAuth::None | ClientAuth::OnlyOfSsl => WebPkiClientVerifier::no_client_auth(),
            auth => Arc::new(verify::Clients::new(self.trust(&provider)?, auth, &provider)),
        };
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)?
            .with_client_cert_verifier(clients);
        let shown = identity.shown().to_vec();
        let mut server = builder.with_cert_resolver(Arc::new(identity));
        match config.client_auth {
            // Session tickets let a returning client skip the expensive part of the handshake without server-side
            // state.
            ClientAuth::None | ClientAuth::OnlyOfSsl => {
                server.ticketer = aws_lc_rs::Ticketer::new()?;
            }
            // Disable resumption, so that every connection presents its certificate, which may have expired.
            ClientAuth::Requested | ClientAuth::Required => {
                server.session_storage = Arc::new(NoServerSessionStorage {});
            }
        }
        Ok(ServerSide {
            shown,
            config: Arc::new(server),
            rules: MappingRules::parse(&config.principal_mapping_rules)?,
        })
    }

    /// Builds the config for outgoing connections.
    pub(super) fn client(&self) -> Result<ClientConfig, Problem> {
        self.client_with(|provider| match self.trust(provider) {
            // A single node does not connect to other nodes.
            Err(Problem::NoTruststore) => Ok(Some(Trust::new(Vec::new(), provider))),
            trust => trust.map(Some),
        })
    }

    /// Builds a config for outgoing connections that does not verify the server. It must not be used to send secrets.
    pub(super) fn client_of_anybody(&self) -> Result<ClientConfig, Problem> {
        self.client_with(|_| Ok(None))
    }

    fn client_with(
        &self,
        trusts: impl FnOnce(&Arc<CryptoProvider>) -> Result<Option<Trust>, Problem>,
    ) -> Result<ClientConfig, Problem> {
        let config = &self.config;
        let Spoken { provider, versions, .. } =
            Spoken::new(&config.enabled_protocols, &config.cipher_suites)?;
        let provider = Arc::new(provider);
        let trust = trusts(&provider)?;
        let servers = verify::Servers::new(trust, config.identifies_endpoints, &provider);
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(servers));
        Ok(match self.identity(&provider)? {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
            None => builder.with_no_client_auth(),
        })
    }

    /// Checks that this node's truststore accepts its own certificate. Other nodes are assumed to have the same
    /// truststore.
    pub(super) fn trusts_itself(&self) -> Result<(), Problem> {
        let provider = Arc::new(provider());
        let Some(identity) = self.identity(&provider)? else { return Ok(()) };
        let Some((own, issuers)) = identity.shown().split_first() else { return Ok(()) };
        let judged = self.trust(&provider)?.judge(PeerRole::Server, own, issuers, UnixTime::now());
        match judged {
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                Err(Problem::StrangeToOthers)
            }
            // Other errors, such as expiry, are reported elsewhere.
            _ => Ok(()),
        }
    }

    /// Returns this node's certificate chain, which is empty without a keystore.
    pub(super) fn shown(&self) -> Result<Vec<CertificateDer<'static>>, Problem> {
        let identity = self.identity(&provider())?;
        Ok(identity.map_or_else(Vec::new, |identity| identity.shown().to_vec()))
    }

    fn identity(&self, provider: &CryptoProvider) -> Result<Option<Identity>, Problem> {
        let Some(keystore) = &self.keystore else { return Ok(None) };
        let identity = Identity::of(keystore.open(Purpose::Identity)?, provider);
        let place = || keystore.of.to_string();
        identity.map(Some).map_err(|source| Problem::Identity { place: place(), source })
    }

    fn trust(&self, provider: &Arc<CryptoProvider>) -> Result<Trust, Problem> {
        let truststore = self.truststore.as_ref().ok_or(Problem::NoTruststore)?;
        let trusted = truststore.open(Purpose::Trust)?.trusted;
        if trusted.is_empty() {
            return Err(Problem::NobodyTrusted { place: truststore.of.to_string() });
        }
        let trust = Trust::new(trusted, provider);
        Ok(if self.config.truststore.is_some() { trust } else { trust.strict() })
    }
}

impl Contents {
    fn read(of: StoreConfig) -> Result<Self, Problem> {
        let bytes = match &of.place {
            StorePlace::File(path) => fs::read(path)
                .map_err(|source| Problem::Unreadable { path: path.clone(), source })?,
            StorePlace::Text { pem, .. } => pem.reveal().as_bytes().to_vec(),
        };
        Ok(Self { of, bytes })
    }

    fn open(&self, purpose: Purpose) -> Result<Store, Problem> {
        let passwords = Passwords {
            store: self.of.password.as_ref().map(Secret::reveal),
            key: self.of.key_password.as_ref().map(Secret::reveal),
        };
        let store = Store::read(&self.bytes, passwords, purpose);
        store.map_err(|source| Problem::Store { place: self.of.to_string(), source })
    }
}
