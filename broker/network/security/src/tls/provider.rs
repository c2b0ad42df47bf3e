//! The cryptographic algorithms of TLS connections: rustls' defaults, plus those that Kafka accepts and that are
//! still secure. These are RSA-PSS keys (`rsa_pss.rs`) and key exchange on the P-521 curve.

use std::sync::LazyLock;

use aws_lc_rs::agreement::{self, ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey};
use aws_lc_rs::rand::SystemRandom;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms,
};
use rustls::{Error, NamedGroup, PeerMisbehaved};
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::prelude::X509Certificate;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::{rsa_pss, server_name};

/// The first byte of an uncompressed curve point, the only form that TLS allows (RFC 8446, section 4.2.8.2).
const UNCOMPRESSED_POINT: u8 = 4;

/// The algorithms that verify the signatures of certificates and handshakes.
pub(super) static SIGNATURE_ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let defaults = default_provider().signature_verification_algorithms;
    let mut all = defaults.all.to_vec();
    let mut mapping = defaults.mapping.to_vec();
    for scheme in &rsa_pss::SCHEMES {
        let algorithms: &'static [_] = scheme.algorithms().leak();
        all.extend_from_slice(algorithms);
        mapping.push((scheme.pss, algorithms));
    }
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

/// Returns the provider for all listeners and for connections to other nodes.
pub(super) fn provider() -> CryptoProvider {
    let mut provider = default_provider();
    provider.cipher_suites.clone_from(&server_name::CIPHER_SUITES);
    provider.kx_groups.push(&Secp521r1);
    provider.signature_verification_algorithms = *SIGNATURE_ALGORITHMS;
    provider
}

/// Returns the algorithm identifier of a key as rustls compares it: DER without the outer tag and length.
pub(super) fn key_algorithm<'a>(key: &SubjectPublicKeyInfo<'a>) -> Option<&'a [u8]> {
    let (_, content) = Any::from_der(key.raw).ok()?;
    let (_, algorithm) = Any::from_der(content.data).ok()?;
    Some(algorithm.data)
}

/// Returns the algorithm identifier of a certificate's signature, in the same form as [`key_algorithm`].
pub(super) fn signature_algorithm<'a>(certificate: &X509Certificate<'a>) -> Option<&'a [u8]> {
    let (_, content) = Any::from_der(certificate.as_raw()).ok()?;
    let (rest, _signed_part) = Any::from_der(content.data).ok()?;
    let (_, algorithm) = Any::from_der(rest).ok()?;
    Some(algorithm.data)
}

/// Ephemeral Diffie-Hellman on the P-521 curve.
#[derive(Debug)]
struct Secp521r1;

struct Secp521r1Exchange {
    private_key: EphemeralPrivateKey,
    public_key: PublicKey,
}

impl SupportedKxGroup for Secp521r1 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let private_key = EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new())
            .map_err(|_| Error::FailedToGetRandomBytes)?;
        let public_key =
            private_key.compute_public_key().map_err(|_| Error::FailedToGetRandomBytes)?;
        Ok(Box::new(Secp521r1Exchange { private_key, public_key }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for Secp521r1Exchange {
    fn complete(self: Box<Self>, peer_key: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        if peer_key.first() != Some(&UNCOMPRESSED_POINT) {
            return Err(invalid);
        }
        let peer_key = UnparsedPublicKey::new(&ECDH_P521, peer_key);
        agreement::agree_ephemeral(self.private_key, peer_key, invalid, |secret| {
            Ok(SharedSecret::from(secret))
        })
    }

    fn pub_key(&self) -> &[u8] {
        self.public_key.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
