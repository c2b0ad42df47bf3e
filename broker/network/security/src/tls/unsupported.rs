//! Identifies the unsupported key or signature that made a verification fail.
//!
//! rustls and webpki report these as invalid signatures, which misleads the operator. The functions here only
//! choose an error message; they never accept a certificate.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};
use x509_parser::asn1_rs::Oid;
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::OID_PKCS1_RSAENCRYPTION;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::provider::{SIGNATURE_ALGORITHMS, key_algorithm, signature_algorithm};
use super::rsa_pss;

/// The sizes of RSA keys that aws-lc-rs supports.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// The longest object identifier that is logged. An unauthenticated peer chooses it.
const OID_BYTES_MAX: usize = 32;

/// Why a key is not supported. The text completes "the certificate has ...".
#[derive(Debug, thiserror::Error)]
pub(super) enum UnsupportedKey {
    #[error("a {0}-bit RSA key, but RSA keys must have 2048 to 8192 bits")]
    RsaSize(usize),
    #[error(
        "an RSA-PSS key with unsupported parameters (they must be absent, or name one SHA-2 hash for both the \
         digest and MGF1 and a salt as long as that hash)"
    )]
    PssParameters,
    #[error(
        "a key of an unsupported type or curve ({0}); RSA, RSA-PSS, P-256, P-384, P-521 and Ed25519 are supported"
    )]
    Type(String),
}

/// Why a peer's certificate is not supported, and how to fix it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unsupported {
    #[error("the peer's certificate has {0}; create a new key and certificate")]
    Key(UnsupportedKey),
    #[error(
        "a CA in the peer's certificate chain has {0}; reissue the certificate from a CA with a supported key"
    )]
    IssuerKey(UnsupportedKey),
    #[error(
        "a certificate in the peer's chain is signed with {0}, which is not supported; reissue it with SHA-256, \
         SHA-384 or SHA-512"
    )]
    Signature(String),
    #[error(
        "a certificate in the peer's chain is signed with SHA-1, which java.security.properties disables; reissue \
         it with SHA-256"
    )]
    Sha1Disabled,
    #[error(
        "a certificate in the peer's chain has an RSA-PSS signature with unsupported parameters; reissue it with \
         SHA-2 and a salt as long as the hash (openssl: -sigopt rsa_pss_saltlen:digest)"
    )]
    PssSignature,
    #[error(
        "a certificate in the peer's chain has critical certificate policies with qualifiers; reissue it without \
         the qualifiers, or mark the extension as not critical"
    )]
    PolicyQualifiers,
    #[error(
        "a certificate in the peer's chain has the unsupported critical extension {0}; reissue it without the \
         extension, or mark the extension as not critical"
    )]
    CriticalExtension(String),
    #[error(
        "a certificate in the peer's chain maps anyPolicy, or requires a policy that not all certificates have; \
         if it is a CA certificate, add it to the truststore"
    )]
    PolicyConstraints,
    #[error(
        "the key usage of the peer's certificate lacks digitalSignature; reissue it with that usage"
    )]
    KeyUsage,
    #[error(
        "the Netscape certificate type of the peer's certificate does not allow its TLS role; reissue it without \
         nsCertType"
    )]
    NetscapeCertType,
    #[error(
        "an issuer in the peer's chain is not a CA; it needs X.509 version 3, the basic constraint CA:TRUE and, if \
         it has a key usage, keyCertSign"
    )]
    NotCa,
    #[error(
        "the name constraints of a CA in the peer's chain do not permit the subject of a certificate below it; \
         reissue that certificate with a permitted subject alternative name"
    )]
    SubjectNotPermitted,
}

impl From<Unsupported> for Error {
    fn from(unsupported: Unsupported) -> Self {
        CertificateError::Other(OtherError(Arc::new(unsupported))).into()
    }
}

/// Returns why `key` is not supported, or `None` if it is.
pub(super) fn key(key: &SubjectPublicKeyInfo<'_>) -> Option<UnsupportedKey> {
    let oid = &key.algorithm.algorithm;
    let is_pss = oid.as_bytes() == rsa_pss::OID;
    if (is_pss || *oid == OID_PKCS1_RSAENCRYPTION)
        && let Some(bits) = rsa_bits(&key.subject_public_key.data)
        && !RSA_BITS.contains(&bits)
    {
        return Some(UnsupportedKey::RsaSize(bits));
    }
    let algorithm = key_algorithm(key)?;
    if SIGNATURE_ALGORITHMS.all.iter().any(|known| known.public_key_alg_id().as_ref() == algorithm)
    {
        return None;
    }
    Some(if is_pss { UnsupportedKey::PssParameters } else { UnsupportedKey::Type(name(oid)) })
}

/// Returns why the signature of `issuer` on `certificate` cannot be verified, or `None` if it is supported.
pub(super) fn signature(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> Option<Error> {
    if let Some(key) = key(issuer.public_key()) {
        return Some(Unsupported::IssuerKey(key).into());
    }
    let algorithm = signature_algorithm(certificate)?;
    if SIGNATURE_ALGORITHMS.all.iter().any(|known| known.signature_alg_id().as_ref() == algorithm) {
        return None;
    }
    let oid = &certificate.signature_algorithm.algorithm;
    let is_pss = oid.as_bytes() == rsa_pss::OID;
    let unsupported =
        if is_pss { Unsupported::PssSignature } else { Unsupported::Signature(name(oid)) };
    Some(unsupported.into())
}

fn rsa_bits(key: &[u8]) -> Option<usize> {
    let (_, key) = RSAPublicKey::from_der(key).ok()?;
    let mut significant = key.modulus.iter().skip_while(|byte| **byte == 0);
    let first_bits = 8 - significant.next()?.leading_zeros() as usize;
    Some(first_bits + 8 * significant.count())
}

/// Returns the short name of `oid`, or its dotted form if it is unknown.
pub(super) fn name(oid: &Oid<'_>) -> String {
    match oid2sn(oid, oid_registry()) {
        Ok(name) => name.to_owned(),
        Err(_) if oid.as_bytes().len() <= OID_BYTES_MAX => oid.to_id_string(),
        Err(_) => "an unknown identifier".to_owned(),
    }
}
