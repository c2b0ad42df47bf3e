//! This node's private keys and certificate chains, used as both TLS server and client.
//!
//! The rustls loader rejects X.509 v1 certificates, which the simplest `openssl` commands produce and Java accepts.
//! This module therefore pairs keys and certificates itself.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

use super::store::{KeyEntry, Store};
use super::trust::is_signed_by;
use super::{renewal, rsa_pss, unsupported};

/// One or more private keys, each with its certificate chain.
#[derive(Debug)]
pub(super) struct Identity(Vec<Arc<CertifiedKey>>);

/// The reason why a keystore has no usable key and certificate.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum IdentityError {
    #[error("it contains no private key")]
    NoKey,
    #[error("it contains a private key but no certificate")]
    NoCertificate,
    #[error("its private key cannot be used: {0}")]
    UnusableKey(String),
    #[error("its certificate does not match its private key")]
    KeyMismatch,
}

impl Identity {
    pub(super) fn from_store(
        store: Store,
        provider: &CryptoProvider,
    ) -> Result<Self, IdentityError> {
        if store.keys.is_empty() {
            return Err(IdentityError::NoKey);
        }
        if store.certificates.is_empty() {
            return Err(IdentityError::NoCertificate);
        }
        let mut identities = Vec::new();
        for KeyEntry { key, certificates } in store.keys {
            let key = provider.key_provider.load_private_key(rsa_pss::loadable(key));
            let key = key.map_err(|error| {
                // rustls does not report why it rejects a key, but the key's certificate may show it.
                unsupported_key(&store.certificates)
                    .unwrap_or_else(|| IdentityError::UnusableKey(error.to_string()))
            })?;
            let Some(chain) = chain(&*key, &certificates, &store.certificates) else { continue };
            if let Some(error) = unsupported_key(&chain) {
                return Err(error);
            }
            let key = {
                let own = renewal::leaf(&chain).ok_or(IdentityError::KeyMismatch)?;
                rsa_pss::restrict(key, own.public_key())
            };
            identities.push(Arc::new(CertifiedKey::new(chain, key)));
        }
        if identities.is_empty() { Err(IdentityError::KeyMismatch) } else { Ok(Self(identities)) }
    }

    /// Returns the certificate chain of the first key, leaf first.
    pub(super) fn chain(&self) -> &[CertificateDer<'static>] {
        self.0.first().map_or(&[], |first| &first.cert)
    }

    /// Returns the first key that supports one of the peer's signature schemes.
    fn choose(&self, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let fits = |certified: &&Arc<CertifiedKey>| certified.key.choose_scheme(schemes).is_some();
        self.0.iter().find(fits).cloned()
    }
}

/// Returns an error if the key of the first certificate is not supported.
fn unsupported_key(certificates: &[CertificateDer<'_>]) -> Option<IdentityError> {
    let key = unsupported::key(renewal::leaf(certificates)?.public_key())?;
    Some(IdentityError::UnusableKey(format!("the certificate has {key}")))
}

/// Returns the certificate of `key`, followed by those of its issuers that are available.
///
/// After a CA has been renewed, a store may have several certificates with its subject.
fn chain(
    key: &dyn SigningKey,
    preferred: &[CertificateDer<'static>],
    certificates: &[CertificateDer<'static>],
) -> Option<Vec<CertificateDer<'static>>> {
    let public_key = key.public_key()?;
    // Only the key bits are compared, because an RSA-PSS key was loaded as an ordinary RSA key.
    let (_, public_key) = SubjectPublicKeyInfo::from_der(public_key.as_ref()).ok()?;
    let bits: &[u8] = &public_key.subject_public_key.data;
    let parse = |der| X509Certificate::from_der(der).map(|(_, parsed)| parsed).ok();
    let mut remaining: Vec<_> = preferred
        .iter()
        .chain(certificates)
        .filter_map(|der| Some((der, parse(der.as_ref())?)))
        .collect();
    let own =
        remaining.iter().position(|(_, own)| *own.public_key().subject_public_key.data == *bits)?;
    let (own, mut last) = remaining.remove(own);
    let mut chain = vec![own.clone()];
    while last.issuer().as_raw() != last.subject().as_raw() {
        let best = remaining
            .iter()
            .enumerate()
            .filter(|(_, (der, ca))| {
                ca.subject().as_raw() == last.issuer().as_raw() && !chain.contains(*der)
            })
            .min_by_key(|(_, (der, ca))| {
                (!is_signed_by(&last, ca), !preferred.contains(*der), !ca.validity().is_valid())
            });
        let Some((issuer, _)) = best else { break };
        let (der, issuer) = remaining.remove(issuer);
        chain.push(der.clone());
        last = issuer;
    }
    Some(chain)
}

impl ResolvesServerCert for Identity {
    fn resolve(&self, client_hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // If no key fits, rustls reports the real reason, such as no common cipher suite, only if it gets a key.
        self.choose(client_hello.signature_schemes()).or_else(|| self.0.first().cloned())
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(
        &self,
        _root_hint_subjects: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        self.choose(schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
