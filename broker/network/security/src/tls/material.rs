//! The TLS material of one listener (its configs and the contents of its stores), and the rustls configs built from it.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use broker_config::ConfigError;
use broker_config::secret::Secret;
use broker_config::tls::{ClientAuth, StoreConfig, StoreSource, TlsConfig};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, Error, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::ServerSide;
use super::identity::{Identity, IdentityError};
use super::mapping::{MappingRules, RuleError};
use super::protocols::{EnabledProtocols, ProtocolConfigError};
use super::provider::provider;
use super::store::{Passwords, Store, StoreError, StoreUsage};
use super::trust::{PeerRole, RevocationLists, Trust};
use super::verify;

/// A snapshot of a listener's TLS configs and store contents.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct TlsMaterial {
    pub(super) config: TlsConfig,
    keystore: Option<StoreContents>,
    truststore: Option<StoreContents>,
    crl: Option<StoreContents>,
}

#[derive(Clone, PartialEq, Eq)]
struct StoreContents {
    config: StoreConfig,
    bytes: Vec<u8>,
}

/// The reason why TLS cannot be set up for a listener.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("listener {listener}: {problem}")]
    Listener { listener: String, problem: TlsSetupError },
}

/// An error in the TLS configs or files of a listener. The message includes the fix.
#[derive(Debug, thiserror::Error)]
pub enum TlsSetupError {
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{store} cannot be used: {source}")]
    Store { store: String, source: StoreError },
    #[error("{store} cannot be used: {source}")]
    Identity { store: String, source: IdentityError },
    #[error("{store} contains no trusted certificate")]
    EmptyTruststore { store: String },
    #[error("it has no certificate; set ssl.keystore.location and ssl.keystore.password")]
    NoKeystore,
    #[error("no trusted CAs were found; set ssl.truststore.location")]
    NoTruststore,
    #[error(transparent)]
    Protocols(#[from] ProtocolConfigError),
    #[error("ssl.principal.mapping.rules: {0}")]
    Rules(#[from] RuleError),
    #[error(
        "the certificate's DN changed from {old} to {new}; set ssl.allow.dn.changes=true, or restart the node"
    )]
    DnChanged { old: String, new: String },
    #[error(
        "the new certificate lacks the names {lost}; set ssl.allow.san.changes=true, or restart the node"
    )]
    SansRemoved { lost: String },
    #[error("the certificate expired on {day}")]
    Expired { day: String },
    #[error(
        "the certificate is not valid before {day} and will be loaded then; if that is unexpected, check the clock"
    )]
    NotYetValid { day: String },
    #[error(
        "the truststore lacks the CA of this node's certificate, so other nodes will reject it; \
         add that CA to ssl.truststore"
    )]
    OwnCaUntrusted,
    #[error(transparent)]
    Rustls(#[from] Error),
}

impl fmt::Debug for TlsMaterial {
    /// Omits the store contents.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Material").field("config", &self.config).finish_non_exhaustive()
    }
}

impl TlsSetupError {
    pub(super) fn for_listener(self, config: &TlsConfig) -> TlsError {
        TlsError::Listener { listener: config.listener.clone(), problem: self }
    }
}

/// Loads the CA certificates of `truststore`, or the system CAs.
///
/// # Errors
/// The store is missing or cannot be read.
pub fn trusted_cas(
    truststore: Option<&StoreConfig>,
) -> Result<Vec<CertificateDer<'static>>, TlsSetupError> {
    let truststore =
        truststore.cloned().or_else(system_truststore).ok_or(TlsSetupError::NoTruststore)?;
    Ok(StoreContents::read(truststore)?.open(StoreUsage::Trust)?.trusted)
}

fn system_truststore() -> Option<StoreConfig> {
    let path = Trust::system_bundle()?.to_owned();
    Some(StoreConfig { source: StoreSource::File(path), password: None, key_password: None })
}

impl TlsMaterial {
    /// Reads the keystore, the truststore and the revocation lists.
    pub(super) fn read(config: TlsConfig) -> Result<Self, TlsSetupError> {
        let read = |store: &StoreConfig| StoreContents::read(store.clone());
        let keystore = config.keystore.as_ref().map(read).transpose()?;
        let truststore = config.truststore.clone().or_else(system_truststore);
        let truststore = truststore.map(StoreContents::read).transpose()?;
        let crl = config.crl.clone().map(|path| StoreConfig {
            source: StoreSource::File(path),
            password: None,
            key_password: None,
        });
        let crl = crl.map(StoreContents::read).transpose()?;
        Ok(Self { config, keystore, truststore, crl })
    }

    /// Builds the config for incoming connections.
    pub(super) fn server(&self) -> Result<ServerSide, TlsSetupError> {
        let config = &self.config;
        let EnabledProtocols { provider, versions, warnings } = EnabledProtocols::of(config)?;
        for warning in warnings {
            tracing::warn!(listener = %config.listener, "{warning}");
        }
        let provider = Arc::new(provider);
        let identity = self.identity(&provider)?.ok_or(TlsSetupError::NoKeystore)?;
        let client_verifier = match config.client_auth {
            ClientAuth::None | ClientAuth::IgnoredForSasl => None,
            auth => {
                Some(Arc::new(verify::ClientVerifier::new(self.trust(&provider)?, auth, &provider)))
            }
        };
        let verifier: Arc<dyn ClientCertVerifier> = match client_verifier.clone() {
            Some(verifier) => verifier,
            None => WebPkiClientVerifier::no_client_auth(),
        };
        // rustls panics if a verifier that requests no certificate is asked for its CAs.
        let issuers: Vec<&[u8]> = if verifier.offer_client_auth() {
            verifier.root_hint_subjects().iter().map(|name| name.as_ref()).collect()
        } else {
            Vec::new()
        };
        let client_chain = identity.chain(PeerRole::Client, &issuers).to_vec();
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)?
            .with_client_cert_verifier(verifier);
        let chain = identity.chain(PeerRole::Server, &[]).to_vec();
        let mut server = builder.with_cert_resolver(Arc::new(identity));
        match config.client_auth {
            // Session tickets let a returning client skip the expensive part of the handshake without server-side
            // state.
            ClientAuth::None | ClientAuth::IgnoredForSasl => {
                server.ticketer = aws_lc_rs::Ticketer::new()?;
            }
            // Disable resumption, so that every connection presents its certificate, which may have expired.
            ClientAuth::Requested | ClientAuth::Required => {
                server.session_storage = Arc::new(NoServerSessionStorage {});
            }
        }
        Ok(ServerSide {
            chain,
            client_chain,
            client_verifier,
            crl_next_update: self.revocation_lists()?.and_then(|lists| lists.next_update()),
            uses_spiffe_id: config.uses_spiffe_id,
            config: Arc::new(server),
            rules: MappingRules::parse(&config.principal_mapping_rules)?,
        })
    }

    /// Builds the config for outgoing connections.
    pub(super) fn client(&self) -> Result<ClientConfig, TlsSetupError> {
        self.client_with(|provider| match self.trust(provider) {
            // A single node does not connect to other nodes.
            Err(TlsSetupError::NoTruststore) => Ok(Some(Trust::new(Vec::new(), provider))),
            trust => trust.map(Some),
        })
    }

    /// Builds a config for outgoing connections that does not verify the server. It must not be used to send secrets.
    pub(super) fn unverified_client(&self) -> Result<ClientConfig, TlsSetupError> {
        self.client_with(|_| Ok(None))
    }

    fn client_with(
        &self,
        load_trust: impl FnOnce(&Arc<CryptoProvider>) -> Result<Option<Trust>, TlsSetupError>,
    ) -> Result<ClientConfig, TlsSetupError> {
        let config = &self.config;
        let EnabledProtocols { provider, versions, .. } = EnabledProtocols::of(config)?;
        let provider = Arc::new(provider);
        let trust = load_trust(&provider)?;
        let verifier = verify::ServerVerifier::new(trust, config.verifies_hostname, &provider);
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Ok(match self.identity(&provider)? {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
            None => builder.with_no_client_auth(),
        })
    }

    /// Checks that this node's truststore accepts its own certificate. Other nodes are assumed to have the same
    /// truststore.
    pub(super) fn trusts_itself(&self) -> Result<(), TlsSetupError> {
        let provider = Arc::new(provider());
        let Some(identity) = self.identity(&provider)? else { return Ok(()) };
        let Some((leaf, issuers)) = identity.chain(PeerRole::Server, &[]).split_first() else {
            return Ok(());
        };
        let result =
            self.trust(&provider)?.verify(PeerRole::Server, leaf, issuers, UnixTime::now());
        match result {
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                Err(TlsSetupError::OwnCaUntrusted)
            }
            // Other errors, such as expiry, are reported elsewhere.
            _ => Ok(()),
        }
    }

    /// Returns this node's certificate chain, which is empty without a keystore.
    pub(super) fn chain(&self) -> Result<Vec<CertificateDer<'static>>, TlsSetupError> {
        let identity = self.identity(&provider())?;
        Ok(identity
            .map_or_else(Vec::new, |identity| identity.chain(PeerRole::Server, &[]).to_vec()))
    }

    fn identity(&self, provider: &CryptoProvider) -> Result<Option<Identity>, TlsSetupError> {
        let Some(keystore) = &self.keystore else { return Ok(None) };
        let identity = Identity::from_store(keystore.open(StoreUsage::Identity)?, provider);
        let store = || keystore.config.to_string();
        identity.map(Some).map_err(|source| TlsSetupError::Identity { store: store(), source })
    }

    fn revocation_lists(&self) -> Result<Option<RevocationLists>, TlsSetupError> {
        let Some(file) = &self.crl else { return Ok(None) };
        let lists = RevocationLists::parse(&file.bytes).map(Some);
        lists.map_err(|source| TlsSetupError::Store { store: file.config.to_string(), source })
    }

    fn trust(&self, provider: &Arc<CryptoProvider>) -> Result<Trust, TlsSetupError> {
        let truststore = self.truststore.as_ref().ok_or(TlsSetupError::NoTruststore)?;
        let trusted = truststore.open(StoreUsage::Trust)?.trusted;
        if trusted.is_empty() {
            return Err(TlsSetupError::EmptyTruststore { store: truststore.config.to_string() });
        }
        let trust = match self.revocation_lists()? {
            Some(lists) => Trust::with_revocation_lists(trusted, lists, provider),
            None => Trust::new(trusted, provider),
        };
        let trust = if self.config.algorithms.allows_sha1() { trust } else { trust.without_sha1() };
        Ok(if self.config.truststore.is_some() { trust } else { trust.strict() })
    }
}

impl StoreContents {
    fn read(config: StoreConfig) -> Result<Self, TlsSetupError> {
        let bytes = match &config.source {
            StoreSource::File(path) => node_common::bounded_file::read(path)
                .map_err(|source| TlsSetupError::Unreadable { path: path.clone(), source })?,
            StoreSource::Text { pem, .. } => pem.reveal().as_bytes().to_vec(),
        };
        Ok(Self { config, bytes })
    }

    fn open(&self, purpose: StoreUsage) -> Result<Store, TlsSetupError> {
        let passwords = Passwords {
            store: self.config.password.as_ref().map(Secret::reveal),
            key: self.config.key_password.as_ref().map(Secret::reveal),
        };
        let store = Store::read(&self.bytes, passwords, purpose);
        store.map_err(|source| TlsSetupError::Store { store: self.config.to_string(), source })
    }
}
