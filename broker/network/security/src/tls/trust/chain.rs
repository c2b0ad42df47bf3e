//! The fallback validator for chains that Java accepts and that webpki rejects because of a [`LegacyFeature`].
//!
//! It accepts no chain without such a feature. The caller has applied `rules.rs` to every certificate. This file repeats
//! webpki's part: signatures, validity periods and path lengths. It does not implement name constraints, so it rejects
//! every chain that has them.

use std::fmt;

use rustls::{CertificateError, Error};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::oid_registry::{
    OID_PKCS1_RSAENCRYPTION, OID_PKCS1_SHA1WITHRSA, OID_X509_EXT_CERTIFICATE_POLICIES,
};
use x509_parser::prelude::{ASN1Time, X509Certificate, X509Version};

use super::{Anchor, PeerRole, rules};
use crate::tls::provider::{SIGNATURE_ALGORITHMS, key_algorithm, signature_algorithm};
use crate::tls::unsupported;

/// The maximum number of intermediate CAs, which bounds the number of signature checks.
pub(super) const INTERMEDIATES_MAX: usize = 6;

/// A property of a certificate that Java accepts and webpki rejects.
#[derive(Clone, Copy, Debug)]
pub(super) enum LegacyFeature {
    Version1,
    CaAsLeaf,
    Sha1Signature,
    CriticalPolicies,
    AnyExtendedKeyUsage,
    /// RFC 5280 defines the extended key usage for leaves only, and Java ignores it in a CA certificate.
    CaExtendedKeyUsage,
}

impl LegacyFeature {
    fn of(certificate: &X509Certificate<'_>, peer: PeerRole, is_leaf: bool) -> Option<Self> {
        let policies = certificate.get_extension_unique(&OID_X509_EXT_CERTIFICATE_POLICIES);
        let usage = certificate.extended_key_usage().ok().flatten();
        let omits_role = usage.is_some_and(|usage| !rules::lists_role(usage.value, peer));
        if is_leaf && certificate.version() == X509Version::V1 {
            Some(Self::Version1)
        } else if is_leaf && certificate.is_ca() {
            Some(Self::CaAsLeaf)
        } else if certificate.signature_algorithm.algorithm == OID_PKCS1_SHA1WITHRSA {
            Some(Self::Sha1Signature)
        } else if policies.ok().flatten().is_some_and(|policies| policies.critical) {
            Some(Self::CriticalPolicies)
        } else if omits_role && is_leaf {
            // `rules::check_leaf` has rejected a leaf that lacks anyExtendedKeyUsage too.
            Some(Self::AnyExtendedKeyUsage)
        } else if omits_role {
            Some(Self::CaExtendedKeyUsage)
        } else {
            None
        }
    }
}

impl fmt::Display for LegacyFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Version1 => "an X.509 version 1 certificate",
            Self::CaAsLeaf => "a CA certificate as its leaf",
            Self::Sha1Signature => "a SHA-1 signature",
            Self::CriticalPolicies => "critical certificate policies",
            Self::AnyExtendedKeyUsage => "anyExtendedKeyUsage instead of clientAuth or serverAuth",
            Self::CaExtendedKeyUsage => "a CA whose extended key usage omits the peer's TLS role",
        })
    }
}

/// Validates a chain that webpki has rejected, and returns its first legacy feature.
///
/// # Errors
/// Returns the reason for the rejection, or `None` if the caller should report webpki's error.
pub(super) fn validate_legacy(
    anchors: &[Anchor],
    peer: PeerRole,
    leaf: &X509Certificate<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<LegacyFeature, Option<Error>> {
    let candidates = intermediates.iter().take(INTERMEDIATES_MAX);
    let candidates: Vec<_> = candidates.filter_map(|der| rules::parse(der).ok()).collect();
    let mut link = leaf;
    let mut feature = None;
    for below in 0..=INTERMEDIATES_MAX {
        check_validity(link, now)?;
        feature = feature.or(LegacyFeature::of(link, peer, below == 0));
        let issuer = link.issuer().as_raw();
        let named = anchors.iter().filter(|anchor| anchor.is_ca && anchor.subject == issuer);
        let named: Vec<_> =
            named.filter_map(|anchor| rules::parse(&anchor.certificate).ok()).collect();
        if named.iter().any(|anchor| is_unconstrained(anchor) && is_signed_by(link, anchor)) {
            return feature.ok_or(None);
        }
        let Some(above) = candidates.iter().find(|above| above.subject().as_raw() == issuer) else {
            return Err(match named.first() {
                Some(anchor) => unsupported::signature(link, anchor),
                None => Some(CertificateError::UnknownIssuer.into()),
            });
        };
        let is_deep_enough = path_length(above).is_none_or(|length| below <= length as usize);
        if !is_unconstrained(above) || !is_deep_enough {
            return Err(None);
        }
        if !is_signed_by(link, above) {
            return Err(unsupported::signature(link, above));
        }
        link = above;
    }
    Err(None)
}

fn check_validity(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Option<Error>> {
    let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
    let unix_time = |time| UnixTime::since_unix_epoch(std::time::Duration::from_secs(time));
    let validity = certificate.validity();
    let from = seconds(validity.not_before);
    let to = seconds(validity.not_after);
    let error = match now.as_secs() {
        time if time < from => {
            CertificateError::NotValidYetContext { time: now, not_before: unix_time(from) }
        }
        time if time > to => {
            CertificateError::ExpiredContext { time: now, not_after: unix_time(to) }
        }
        _ => return Ok(()),
    };
    Err(Some(error.into()))
}

/// Returns the number of intermediate CAs allowed below this one.
fn path_length(certificate: &X509Certificate<'_>) -> Option<u32> {
    certificate.basic_constraints().ok()??.value.path_len_constraint
}

/// Returns whether the key of `issuer` verifies the signature of `certificate`.
pub(in crate::tls) fn is_signed_by(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> bool {
    let key = issuer.public_key();
    // The unsigned signature algorithm must equal the signed one.
    if certificate.signature_algorithm != certificate.signature || unsupported::key(key).is_some() {
        return false;
    }
    if certificate.signature_algorithm.algorithm == OID_PKCS1_SHA1WITHRSA {
        return key.algorithm.algorithm == OID_PKCS1_RSAENCRYPTION
            && certificate.verify_signature(Some(key)).is_ok();
    }
    is_signed_with_webpki_algorithm(certificate, issuer)
}

/// Verifies the signature with the algorithms that webpki uses.
fn is_signed_with_webpki_algorithm(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> bool {
    let key = issuer.public_key();
    let (Some(key_id), Some(signature_id)) = (key_algorithm(key), signature_algorithm(certificate))
    else {
        return false;
    };
    let message = certificate.tbs_certificate.as_ref();
    let signature = &certificate.signature_value;
    SIGNATURE_ALGORITHMS.all.iter().any(|algorithm| {
        algorithm.public_key_alg_id().as_ref() == key_id
            && algorithm.signature_alg_id().as_ref() == signature_id
            && algorithm
                .verify_signature(&key.subject_public_key.data, message, &signature.data)
                .is_ok()
    })
}

fn is_unconstrained(ca: &X509Certificate<'_>) -> bool {
    matches!(ca.name_constraints(), Ok(None))
}
