//! The second look at a certificate that webpki refuses: the same questions, with Java's answers to those of
//! form.
//!
//! Every certificate is in its time, signed by the next one, and the last by one of the truststore. What
//! signs others is an authority of X.509 version 3 that may do so. Anything critical that is not understood
//! here refuses: a name constraint, for example, which is webpki's business alone.

use rustls::{CertificateError, Error};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::extensions::{ParsedExtension, PolicyInformation};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate, X509Version};

use super::{Anchor, PeerRole};
use crate::security::tls::provider::{SIGNATURE_ALGORITHMS, key_algorithm, signature_algorithm};
use crate::security::tls::unsupported::{self, Unsupported};

/// Certificates between the peer's and that of the truststore. What costs time here is the signatures.
const INTERMEDIATES_MAX: usize = 6;

/// # Errors
/// Why not, if this look says more than webpki's.
pub(super) fn judge(
    anchors: &[Anchor],
    peer: PeerRole,
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Option<Error>> {
    let parse = |der| X509Certificate::from_der(der).map(|(_, parsed)| parsed).ok();
    let mut link = parse(certificate.as_ref()).ok_or(None)?;
    is_for(peer, &link)?;
    for below in 0..=INTERMEDIATES_MAX {
        in_time(&link, now)?;
        only_known(&link)?;
        let issuer = link.issuer().as_raw();
        let named = anchors.iter().filter(|one| one.is_authority && one.subject == issuer);
        let named: Vec<_> = named.filter_map(|one| parse(one.certificate.as_ref())).collect();
        if named.iter().any(|anchor| limits_no_names(anchor) && is_signed_by(&link, anchor)) {
            return Ok(());
        }
        let unknown = match named.first() {
            Some(anchor) => unsupported::signature(&link, anchor),
            None => Some(CertificateError::UnknownIssuer.into()),
        };
        let issues = |above: &X509Certificate<'_>| above.subject().as_raw() == issuer;
        let mut above = intermediates.iter().take(INTERMEDIATES_MAX);
        let above = above.find_map(|der| parse(der.as_ref()).filter(issues)).ok_or(unknown)?;
        // One that limits names is webpki's business.
        let may_sign = is_authority(&above) && limits_no_names(&above);
        let is_deep_enough = path_length(&above).is_none_or(|length| below <= length as usize);
        if !may_sign || !is_deep_enough {
            return Err(None);
        }
        if !is_signed_by(&link, &above) {
            return Err(unsupported::signature(&link, &above));
        }
        link = above;
    }
    Err(None)
}

fn in_time(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Option<Error>> {
    let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
    let moment = |time| UnixTime::since_unix_epoch(std::time::Duration::from_secs(time));
    let validity = certificate.validity();
    let (from, to) = (seconds(validity.not_before), seconds(validity.not_after));
    let error = match now.as_secs() {
        time if time < from => {
            CertificateError::NotValidYetContext { time: now, not_before: moment(from) }
        }
        time if time > to => CertificateError::ExpiredContext { time: now, not_after: moment(to) },
        _ => return Ok(()),
    };
    Err(Some(error.into()))
}

/// Whether a certificate may be used for what its owner does with it.
fn is_for(peer: PeerRole, certificate: &X509Certificate<'_>) -> Result<(), Option<Error>> {
    let uses = certificate.extended_key_usage().map_err(|_| None)?;
    let may = uses.is_none_or(|uses| {
        uses.value.any
            || match peer {
                PeerRole::Client => uses.value.client_auth,
                PeerRole::Server => uses.value.server_auth,
            }
    });
    let key = certificate.key_usage().map_err(|_| None)?;
    if may && key.is_none_or(|key| key.value.digital_signature()) {
        return Ok(());
    }
    Err(Some(CertificateError::InvalidPurpose.into()))
}

/// Whether a certificate of version 3 may vouch for others.
pub(super) fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V3
        && certificate.is_ca()
        && matches!(certificate.key_usage(), Ok(usage)
            if usage.as_ref().is_none_or(|usage| usage.value.key_cert_sign()))
}

/// How many authorities may stand between this one and the peer.
fn path_length(certificate: &X509Certificate<'_>) -> Option<u32> {
    certificate.basic_constraints().ok()??.value.path_len_constraint
}

fn is_signed_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    // What it says outside of what is signed must be what it says inside.
    certificate.signature_algorithm == certificate.signature
        && unsupported::key(issuer.public_key()).is_none()
        && (certificate.verify_signature(Some(issuer.public_key())).is_ok()
            || is_signed_with_webpki_algorithm(certificate, issuer))
}

/// Verifies the signature with the algorithms that webpki uses. Unlike those of x509-parser, they include P-521
/// and ECDSA with SHA-512.
fn is_signed_with_webpki_algorithm(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> bool {
    let key = issuer.public_key();
    let (Some(key_id), Some(signature_id)) = (key_algorithm(key), signature_algorithm(certificate))
    else {
        return false;
    };
    let (message, signature) = (certificate.tbs_certificate.as_ref(), &certificate.signature_value);
    SIGNATURE_ALGORITHMS.all.iter().any(|algorithm| {
        algorithm.public_key_alg_id().as_ref() == key_id
            && algorithm.signature_alg_id().as_ref() == signature_id
            && algorithm
                .verify_signature(&key.subject_public_key.data, message, &signature.data)
                .is_ok()
    })
}

fn limits_no_names(authority: &X509Certificate<'_>) -> bool {
    matches!(authority.name_constraints(), Ok(None))
}

/// Refuses what is critical and not looked at here.
fn only_known(certificate: &X509Certificate<'_>) -> Result<(), Option<Error>> {
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            // The policies of a chain are not compared, so a CA that requires a common policy cannot be satisfied.
            ParsedExtension::PolicyConstraints(constraints)
                if constraints.require_explicit_policy.is_some() =>
            {
                return Err(None);
            }
            _ if !extension.critical => {}
            ParsedExtension::BasicConstraints(_)
            | ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::SubjectAlternativeName(_) => {}
            ParsedExtension::CertificatePolicies(policies) => check_critical_policies(policies)?,
            _ => return Err(None),
        }
    }
    Ok(())
}

/// Accepts critical certificate policies that have no qualifiers, as Java does.
///
/// The broker requires no particular policy, so every policy is acceptable (RFC 5280, section 6.1). It does not
/// interpret qualifiers, so it must reject them in a critical extension (section 4.2.1.4).
fn check_critical_policies(policies: &[PolicyInformation<'_>]) -> Result<(), Option<Error>> {
    if policies.is_empty() {
        return Err(None);
    }
    if policies.iter().any(|policy| policy.policy_qualifiers.is_some()) {
        return Err(Some(Unsupported::PolicyQualifiers.into()));
    }
    Ok(())
}
