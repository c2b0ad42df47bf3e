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
use super::trust::{PeerRole, check_leaf, is_signed_by};
use super::{hosts, renewal, rsa_pss, unsupported};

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

    /// Returns the chain, leaf first, that this node presents in `role` to a peer that accepts the CAs in `issuers`.
    pub(super) fn chain(&self, role: PeerRole, issuers: &[&[u8]]) -> &[CertificateDer<'static>] {
        let wanted = Wanted { role, issuers, schemes: &[], host: None };
        self.choose(&wanted).map_or(&[], |chosen| &chosen.cert)
    }

    /// Returns the first of the keys that fit best.
    fn choose(&self, wanted: &Wanted<'_>) -> Option<&Arc<CertifiedKey>> {
        match self.0.as_slice() {
            [only] => Some(only),
            all => all.iter().min_by_key(|certified| wanted.rank(certified)),
        }
    }
}

/// The requirements of a handshake for this node's certificate.
struct Wanted<'a> {
    role: PeerRole,
    /// The subjects of the CAs that the peer accepts. Empty if it names none.
    issuers: &'a [&'a [u8]],
    /// In the peer's order of preference.
    schemes: &'a [SignatureScheme],
    /// The server name (SNI).
    host: Option<&'a str>,
}

impl Wanted<'_> {
    /// Ranks a key by the criteria of Java's PKIX key manager, most important first. A lower rank is better.
    fn rank(&self, certified: &CertifiedKey) -> ([bool; 5], Option<usize>) {
        let Some(leaf) = renewal::leaf(&certified.cert) else { return ([true; 5], None) };
        let scheme = self
            .schemes
            .iter()
            .position(|scheme| certified.key.choose_scheme(&[*scheme]).is_some());
        let has_issuer = certified.cert.iter().any(|der| {
            X509Certificate::from_der(der)
                .is_ok_and(|(_, link)| self.issuers.contains(&link.issuer().as_raw()))
        });
        let host = self.host.and_then(|host| hosts::server_name(host).ok());
        let mismatches = [
            scheme.is_none(),
            !has_issuer,
            check_leaf(self.role, &leaf).is_err(),
            !leaf.validity().is_valid(),
            host.is_some_and(|host| hosts::check(&leaf, &host).is_err()),
        ];
        (mismatches, scheme)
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
        let issuers = client_hello.certificate_authorities().unwrap_or_default();
        let issuers: Vec<&[u8]> = issuers.iter().map(|name| name.as_ref()).collect();
        let schemes = client_hello.signature_schemes();
        let host = client_hello.server_name();
        // If no key fits, rustls reports the real reason, such as no common cipher suite, only if it gets a key.
        self.choose(&Wanted { role: PeerRole::Server, issuers: &issuers, schemes, host }).cloned()
    }
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let chosen = self.choose(&Wanted { role: PeerRole::Client, issuers, schemes, host: None });
        chosen.filter(|chosen| chosen.key.choose_scheme(schemes).is_some()).cloned()
    }

    fn has_certs(&self) -> bool {
        true
    }
}
