//! Validates certificate chains against a truststore, as Java does.
//!
//! - A certificate that is itself in the truststore is trusted, regardless of its contents.
//! - Only a CA can issue certificates. webpki would also let a trusted leaf certificate do so.
//! - Every other certificate must pass the checks in `rules.rs`, which Java makes and webpki omits.
//! - webpki then validates the chain. If it rejects a chain that has a [`LegacyFeature`], `chain.rs` validates it
//!   instead.
//! - With revocation lists, the chain must also be valid without the certificates that `crl.rs` rejects.
//!
//! `tests/tests/it/security/x509.rs` compares the results with Java's.

mod chain;
mod crl;
mod rules;

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::oid_registry::OID_PKCS1_SHA1WITHRSA;
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

use self::chain::LegacyFeature;
use super::name;
use super::unsupported::Unsupported;

pub(super) use self::chain::is_signed_by;
pub(super) use self::crl::RevocationLists;
pub(super) use self::rules::check_leaf;

/// The number of subjects with legacy certificates that are logged for one truststore.
const LOGGED_SUBJECTS_MAX: usize = 1000;

/// The system CA bundles of Debian, Red Hat, SUSE and Alpine.
const SYSTEM_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The TLS role of the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerRole {
    Client,
    Server,
}

/// The trust anchors of a truststore.
#[derive(Debug)]
pub(super) struct Trust {
    anchors: Vec<Anchor>,
    roots: Arc<RootCertStore>,
    /// webpki's client verifier. `None` if it can use none of the anchors.
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    provider: Arc<CryptoProvider>,
    logged_subjects: Mutex<HashSet<String>>,
    /// Whether only webpki may accept a chain.
    is_strict: bool,
    allows_sha1: bool,
    revocation_lists: Option<RevocationLists>,
}

#[derive(Debug)]
struct Anchor {
    /// DER-encoded.
    subject: Vec<u8>,
    certificate: CertificateDer<'static>,
    is_ca: bool,
}

impl Anchor {
    fn new(certificate: CertificateDer<'static>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(&certificate).ok()?;
        let subject = parsed.subject().as_raw().to_vec();
        let is_ca = match parsed.version() {
            X509Version::V3 => rules::is_valid_ca(&parsed),
            // Older versions have no basic constraints, so a self-signed certificate counts as a CA.
            _ => parsed.issuer().as_raw() == subject,
        };
        Some(Self { subject, certificate, is_ca })
    }
}

impl Trust {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Self {
        let anchors: Vec<Anchor> = certificates.into_iter().filter_map(Anchor::new).collect();
        let mut roots = RootCertStore::empty();
        let cas = anchors.iter().filter(|anchor| anchor.is_ca);
        roots.add_parsable_certificates(cas.map(|anchor| anchor.certificate.clone()));
        let roots = Arc::new(roots);
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let client_verifier = client_verifier.build().ok();
        let provider = provider.clone();
        Self {
            anchors,
            roots,
            client_verifier,
            provider,
            logged_subjects: Mutex::default(),
            is_strict: false,
            allows_sha1: true,
            revocation_lists: None,
        }
    }

    /// Like [`Self::new`], with revocation checking. A revoked certificate in the truststore is not trusted.
    pub(super) fn with_revocation_lists(
        mut certificates: Vec<CertificateDer<'static>>,
        lists: RevocationLists,
        provider: &Arc<CryptoProvider>,
    ) -> Self {
        certificates.retain(|der| !rules::parse(der).is_ok_and(|parsed| lists.contains(&parsed)));
        Self { revocation_lists: Some(lists), ..Self::new(certificates, provider) }
    }

    /// Returns the path of the system CA bundle.
    pub(super) fn system_bundle() -> Option<&'static Path> {
        SYSTEM_BUNDLES.iter().map(Path::new).find(|path| path.exists())
    }

    /// Disables the legacy validator, for the system CAs. Public CAs no longer issue legacy certificates.
    pub(super) fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }

    /// Rejects the chains that depend on a SHA-1 signature.
    pub(super) fn without_sha1(self) -> Self {
        Self { allows_sha1: false, ..self }
    }

    /// Returns the anchors of a configured truststore, and none for the system CAs.
    fn configured_anchors(&self) -> &[Anchor] {
        if self.is_strict { &[] } else { &self.anchors }
    }

    /// Returns the subjects of the anchors, which clients use to select a certificate.
    pub(super) fn subjects(&self) -> Vec<DistinguishedName> {
        self.configured_anchors().iter().map(|anchor| anchor.subject.clone().into()).collect()
    }

    /// Returns whether a revocation list names the certificate.
    pub(super) fn is_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        let lists = self.revocation_lists.as_ref();
        lists.is_some_and(|lists| rules::parse(certificate).is_ok_and(|it| lists.contains(&it)))
    }

    /// Validates the peer's certificate chain.
    pub(super) fn verify(
        &self,
        peer: PeerRole,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.configured_anchors().iter().any(|anchor| anchor.certificate == *certificate) {
            return Ok(());
        }
        self.verify_path(peer, certificate, intermediates, now)?;
        if self.revocation_lists.is_none() && self.allows_sha1 {
            return Ok(());
        }
        // The validators do not report their path, so the chain is validated again without the rejected CAs.
        let candidates = intermediates.get(..chain::INTERMEDIATES_MAX).unwrap_or(intermediates);
        self.check_restrictions(certificate, candidates, now)?;
        let mut allowed = Vec::new();
        let mut reason = None;
        for ca in candidates {
            match self.check_restrictions(ca, candidates, now) {
                Ok(()) => allowed.push(ca.clone()),
                Err(error) => reason = reason.or(Some(error)),
            }
        }
        if allowed.len() == intermediates.len() {
            return Ok(());
        }
        self.verify_path(peer, certificate, &allowed, now).map_err(|error| reason.unwrap_or(error))
    }

    /// Applies the operator's restrictions to one certificate of a chain.
    fn check_restrictions(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let certificate = rules::parse(certificate)?;
        if !self.allows_sha1 && certificate.signature_algorithm.algorithm == OID_PKCS1_SHA1WITHRSA {
            return Err(Unsupported::Sha1Disabled.into());
        }
        let Some(lists) = &self.revocation_lists else { return Ok(()) };
        let name = certificate.issuer().as_raw();
        let anchors = self.anchors.iter().filter(|anchor| anchor.subject == name);
        let issuer = anchors
            .filter_map(|anchor| rules::parse(&anchor.certificate).ok())
            .chain(intermediates.iter().filter_map(|der| rules::parse(der).ok()))
            .find(|ca| ca.subject().as_raw() == name && is_signed_by(&certificate, ca))
            .ok_or(CertificateError::UnknownIssuer)?;
        lists.check(&certificate, issuer.public_key(), now)
    }

    fn verify_path(
        &self,
        peer: PeerRole,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = rules::parse(certificate)?;
        check_leaf(peer, &leaf)?;
        let (intermediates, unusable) = rules::usable_intermediates(&leaf, intermediates);
        let Err(error) = self.verify_with_webpki(peer, certificate, &intermediates, now) else {
            return Ok(());
        };
        match chain::validate_legacy(self.configured_anchors(), peer, &leaf, &intermediates, now) {
            Ok(feature) => {
                self.log_legacy_use(&leaf, feature);
                Ok(())
            }
            Err(reason) => Err(match (reason.unwrap_or(error), unusable) {
                (Error::InvalidCertificate(CertificateError::UnknownIssuer), Some(cause)) => cause,
                (error, _) => error,
            }),
        }
    }

    /// Logs a warning the first time that a subject is accepted with a legacy chain.
    fn log_legacy_use(&self, leaf: &X509Certificate<'_>, feature: LegacyFeature) {
        let subject = format!("{:.200}", name::rfc2253(leaf.subject()));
        let mut logged = self.logged_subjects.lock();
        if logged.len() < LOGGED_SUBJECTS_MAX && logged.insert(subject.clone()) {
            drop(logged);
            tracing::warn!(
                "Accepted the certificate of {subject:?} with the legacy X.509 validator because its chain has \
                 {feature}. Reissue the affected certificate so that the standard validator accepts it."
            );
        }
    }

    fn verify_with_webpki(
        &self,
        peer: PeerRole,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        match peer {
            PeerRole::Client => self.verify_client(certificate, intermediates, now),
            PeerRole::Server => ParsedCertificate::try_from(certificate).and_then(|parsed| {
                let algorithms = self.provider.signature_verification_algorithms.all;
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &self.roots,
                    intermediates,
                    now,
                    algorithms,
                )
            }),
        }
    }

    fn verify_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(verifier) = &self.client_verifier else {
            return Err(CertificateError::UnknownIssuer.into());
        };
        verifier.verify_client_cert(certificate, intermediates, now).map(|_verified| ())
    }
}
