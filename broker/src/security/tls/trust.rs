//! Whom we believe: the certificates of a truststore, and what follows from them, as in Java.
//!
//! - A certificate that lies itself in the truststore is believed, whatever else it says.
//! - Only authorities vouch for others. Who lies in the truststore for himself does not: webpki would let him.
//! - webpki validates the other certificates. Unlike Java, it rejects X.509 version 1, a CA certificate used as a
//!   leaf, SHA-1, and critical certificate policies. `chain.rs` validates a rejected chain again.

mod chain;

use std::path::Path;
use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

/// Where systems keep the authorities that they believe: Debian, Red Hat, SUSE, Alpine.
const OF_MACHINE: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// What the peer wants to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerRole {
    Client,
    Server,
}

/// The certificates that we believe.
#[derive(Debug)]
pub(super) struct Trust {
    anchors: Vec<Anchor>,
    roots: Arc<RootCertStore>,
    /// webpki's judge of clients. None: it can use no certificate of the truststore.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    provider: Arc<CryptoProvider>,
}

#[derive(Debug)]
struct Anchor {
    /// In DER.
    subject: Vec<u8>,
    certificate: CertificateDer<'static>,
    is_authority: bool,
}

impl Anchor {
    fn new(certificate: CertificateDer<'static>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(&certificate).ok()?;
        let subject = parsed.subject().as_raw().to_vec();
        let is_authority = match parsed.version() {
            X509Version::V3 => chain::is_authority(&parsed),
            // Older ones do not say. An authority has signed itself.
            _ => parsed.issuer().as_raw() == subject,
        };
        Some(Self { subject, certificate, is_authority })
    }
}

impl Trust {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Self {
        let anchors: Vec<Anchor> = certificates.into_iter().filter_map(Anchor::new).collect();
        let mut roots = RootCertStore::empty();
        let authorities = anchors.iter().filter(|anchor| anchor.is_authority);
        roots.add_parsable_certificates(authorities.map(|anchor| anchor.certificate.clone()));
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        Self { anchors, roots, clients: clients.build().ok(), provider: provider.clone() }
    }

    /// The file with the authorities that this machine believes.
    pub(super) fn file_of_machine() -> Option<&'static Path> {
        OF_MACHINE.iter().map(Path::new).find(|path| path.exists())
    }

    /// Leaves the judgement to webpki alone. The authorities that a machine believes make no certificates of old
    /// forms any more, and nobody should.
    pub(super) fn strict(self) -> Self {
        Self { anchors: Vec::new(), ..self }
    }

    /// The names that clients choose their certificate by.
    pub(super) fn subjects(&self) -> Vec<DistinguishedName> {
        self.anchors.iter().map(|anchor| anchor.subject.clone().into()).collect()
    }

    /// Whether we believe that the peer is who its certificate says.
    pub(super) fn judge(
        &self,
        peer: PeerRole,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.anchors.iter().any(|anchor| anchor.certificate == *certificate) {
            return Ok(());
        }
        let webpkis = match peer {
            PeerRole::Client => self.judge_client(certificate, intermediates, now),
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
        };
        webpkis.or_else(|error| {
            let javas = chain::judge(&self.anchors, peer, certificate, intermediates, now);
            javas.map_err(|own| own.unwrap_or(error))
        })
    }

    fn judge_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(judge) = &self.clients else {
            return Err(CertificateError::UnknownIssuer.into());
        };
        judge.verify_client_cert(certificate, intermediates, now).map(|_verified| ())
    }
}
