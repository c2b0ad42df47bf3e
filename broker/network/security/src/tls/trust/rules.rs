//! The checks of single certificates that Java's PKIX validator makes and webpki omits. They apply to every chain.
//!
//! webpki does not report the path that it chose, so an intermediate CA that fails a check is removed before a path is
//! built. A peer can therefore still send certificates that its path does not need.

use std::net::IpAddr;

use rustls::{CertificateError, Error};
use rustls_pki_types::CertificateDer;
use x509_parser::extensions::{
    ExtendedKeyUsage, GeneralName, GeneralSubtree, NameConstraints, ParsedExtension, X509Extension,
};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

use super::PeerRole;
use crate::tls::unsupported;
use crate::tls::unsupported::Unsupported;

/// The DER content of the object identifier of anyPolicy, 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];

/// The number of the leaf's policies that are compared with those of the CAs. The peer chooses how many there are.
const LEAF_POLICIES_MAX: usize = 32;

/// Parses a certificate.
///
/// # Errors
/// Returns `BadEncoding` if `der` is not exactly one certificate.
pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(CertificateError::BadEncoding.into()),
    }
}

/// Checks the extensions of the peer's own certificate.
///
/// # Errors
/// Returns an error if an extension is not supported, or if it does not allow the peer's role.
pub(in crate::tls) fn check_leaf(peer: PeerRole, leaf: &X509Certificate<'_>) -> Result<(), Error> {
    check_extensions(leaf)?;
    if requires_explicit_policy(leaf) {
        return Err(Unsupported::PolicyConstraints.into());
    }
    check_extended_key_usage(peer, leaf)?;
    let key_usage = leaf.key_usage().map_err(|_| CertificateError::BadEncoding)?;
    if key_usage.is_some_and(|usage| !usage.value.digital_signature()) {
        return Err(Unsupported::KeyUsage.into());
    }
    let excludes_role = |extension: &X509Extension<'_>| match (extension.parsed_extension(), peer) {
        (ParsedExtension::NSCertType(kind), PeerRole::Client) => !kind.ssl_client(),
        (ParsedExtension::NSCertType(kind), PeerRole::Server) => !kind.ssl_server(),
        _ => false,
    };
    if leaf.extensions().iter().any(excludes_role) {
        return Err(Unsupported::NetscapeCertType.into());
    }
    Ok(())
}

/// Returns the intermediates that may be part of a path, and the reason why the first of the others may not.
pub(super) fn usable_intermediates<'a>(
    leaf: &X509Certificate<'_>,
    intermediates: &'a [CertificateDer<'_>],
) -> (Vec<CertificateDer<'a>>, Option<Error>) {
    let mut usable = Vec::new();
    let mut reason = None;
    // TLS sends each CA after the certificates that it issued.
    let mut issued: Vec<X509Certificate<'a>> = Vec::new();
    for der in intermediates {
        let Ok(ca) = parse(der) else { continue };
        match check_intermediate(&ca, leaf, &issued) {
            Ok(()) => {
                usable.push(CertificateDer::from(der.as_ref()));
                issued.push(ca);
            }
            // A root that the peer sends is either in the truststore or unknown. Its content does not matter.
            Err(_) if is_self_issued(&ca) => {}
            Err(error) => reason = reason.or(Some(error)),
        }
    }
    if !issued.iter().any(requires_explicit_policy) {
        return (usable, reason);
    }
    // Every path through the remaining CAs either has a common policy or does not require one.
    let common = policies(leaf)
        .into_iter()
        .take(LEAF_POLICIES_MAX)
        .find(|policy| issued.iter().all(|ca| is_self_issued(ca) || passes_policy(ca, policy)));
    let remaining = usable.into_iter().zip(&issued).filter(|(_, ca)| match common {
        Some(policy) => passes_policy(ca, policy),
        None => !requires_explicit_policy(ca),
    });
    let remaining: Vec<_> = remaining.map(|(der, _)| der).collect();
    if common.is_none() {
        reason = reason.or(Some(Unsupported::PolicyConstraints.into()));
    }
    (remaining, reason)
}

fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

fn requires_explicit_policy(certificate: &X509Certificate<'_>) -> bool {
    certificate.extensions().iter().any(|extension| {
        matches!(extension.parsed_extension(), ParsedExtension::PolicyConstraints(constraints)
            if constraints.require_explicit_policy.is_some())
    })
}

/// Returns the DER content of the identifier of each certificate policy.
fn policies<'a>(certificate: &'a X509Certificate<'_>) -> Vec<&'a [u8]> {
    for extension in certificate.extensions() {
        if let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension() {
            return policies.iter().map(|policy| policy.policy_id.as_bytes()).collect();
        }
    }
    Vec::new()
}

/// Returns whether `policy` is valid below `ca` if it is valid above it (RFC 5280, sections 6.1.3 and 6.1.4).
///
/// This is stricter than Java, because it does not follow policy mappings.
/// Java ignores inhibitAnyPolicy unless it is critical, and [`check_extension`] rejects it in that case.
fn passes_policy(ca: &X509Certificate<'_>, policy: &[u8]) -> bool {
    let is_mapped = ca.extensions().iter().any(|extension| {
        matches!(extension.parsed_extension(), ParsedExtension::PolicyMappings(mappings)
            if mappings.mappings.iter().any(|mapping| mapping.issuer_domain_policy.as_bytes() == policy))
    });
    let covers = |own: &[u8]| own == ANY_POLICY || own == policy;
    !is_mapped && policies(ca).into_iter().any(covers)
}

fn check_intermediate(
    ca: &X509Certificate<'_>,
    leaf: &X509Certificate<'_>,
    issued: &[X509Certificate<'_>],
) -> Result<(), Error> {
    check_extensions(ca)?;
    if !is_valid_ca(ca) {
        return Err(Unsupported::NotCa.into());
    }
    let constraints = ca.name_constraints().map_err(|_| CertificateError::BadEncoding)?;
    let Some(constraints) = constraints.map(|extension| extension.value) else { return Ok(()) };
    if permits_subject(constraints, leaf)
        && issued.iter().all(|ca| permits_subject(constraints, ca))
    {
        return Ok(());
    }
    Err(Unsupported::SubjectNotPermitted.into())
}

/// Returns whether `certificate` is a version 3 CA certificate that may sign other certificates.
pub(super) fn is_valid_ca(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V3
        && certificate.is_ca()
        && matches!(certificate.key_usage(), Ok(usage)
            if usage.as_ref().is_none_or(|usage| usage.value.key_cert_sign()))
}

/// Checks that the extended key usage, if there is one, allows the peer's role.
///
/// # Errors
/// Returns `InvalidPurpose` if it does not.
fn check_extended_key_usage(
    peer: PeerRole,
    certificate: &X509Certificate<'_>,
) -> Result<(), Error> {
    let usage = certificate.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    if usage.is_some_and(|usage| !usage.value.any && !lists_role(usage.value, peer)) {
        return Err(CertificateError::InvalidPurpose.into());
    }
    Ok(())
}

/// Returns whether `usage` names the peer's role explicitly.
pub(super) fn lists_role(usage: &ExtendedKeyUsage<'_>, peer: PeerRole) -> bool {
    match peer {
        PeerRole::Client => usage.client_auth,
        PeerRole::Server => usage.server_auth,
    }
}

fn check_extensions(certificate: &X509Certificate<'_>) -> Result<(), Error> {
    let version_fits = certificate.version() == X509Version::V3
        || (certificate.version() == X509Version::V1 && certificate.extensions().is_empty());
    let alternatives = certificate.subject_alternative_name().ok().flatten();
    // RFC 5280, section 4.2.1.6.
    let has_name = certificate.subject().iter_rdn().next().is_some()
        || alternatives.is_some_and(|extension| extension.critical);
    if !version_fits || !has_name || certificate.extensions_map().is_err() {
        return Err(CertificateError::BadEncoding.into());
    }
    Ok(certificate.extensions().iter().try_for_each(check_extension)?)
}

fn check_extension(extension: &X509Extension<'_>) -> Result<(), Unsupported> {
    match extension.parsed_extension() {
        // RFC 5280, section 6.1.4 (a).
        ParsedExtension::PolicyMappings(mappings)
            if mappings.mappings.iter().any(|mapping| {
                mapping.issuer_domain_policy.as_bytes() == ANY_POLICY
                    || mapping.subject_domain_policy.as_bytes() == ANY_POLICY
            }) =>
        {
            Err(Unsupported::PolicyConstraints)
        }
        _ if !extension.critical => Ok(()),
        ParsedExtension::BasicConstraints(_)
        | ParsedExtension::KeyUsage(_)
        | ParsedExtension::ExtendedKeyUsage(_)
        | ParsedExtension::SubjectAlternativeName(_)
        | ParsedExtension::NameConstraints(_) => Ok(()),
        // The broker requires no particular policy, so every policy is acceptable (RFC 5280, section 6.1). It does not
        // interpret qualifiers, so it must reject them in a critical extension (section 4.2.1.4).
        ParsedExtension::CertificatePolicies(policies) if !policies.is_empty() => {
            let has_qualifiers = policies.iter().any(|policy| policy.policy_qualifiers.is_some());
            if has_qualifiers { Err(Unsupported::PolicyQualifiers) } else { Ok(()) }
        }
        _ => Err(Unsupported::CriticalExtension(unsupported::name(&extension.oid))),
    }
}

/// Applies name constraints to the subject of `certificate` where it has no alternative name of the same type, as Java
/// does. webpki checks only alternative names, but hostname verification falls back to the common name.
///
/// IP addresses and email addresses are not compared: any constraint of their type rejects them.
fn permits_subject(constraints: &NameConstraints<'_>, certificate: &X509Certificate<'_>) -> bool {
    let permitted = constraints.permitted_subtrees.as_deref().unwrap_or_default();
    let excluded = constraints.excluded_subtrees.as_deref().unwrap_or_default();
    let constrains = |is_type: fn(&GeneralName<'_>) -> bool| {
        permitted.iter().chain(excluded).any(|subtree| is_type(&subtree.base))
    };
    let alternatives = certificate.subject_alternative_name().ok().flatten();
    let alternatives = alternatives.map_or([].as_slice(), |names| &names.value.general_names);
    let subject = certificate.subject();
    if alternatives.is_empty()
        && subject.iter_email().next().is_some()
        && constrains(|name| matches!(name, GeneralName::RFC822Name(_)))
    {
        return false;
    }
    let is_ip: fn(&GeneralName<'_>) -> bool = |name| matches!(name, GeneralName::IPAddress(_));
    let is_dns: fn(&GeneralName<'_>) -> bool = |name| matches!(name, GeneralName::DNSName(_));
    let is_host_char = |c: char| c.is_ascii_alphanumeric() || "-.*".contains(c);
    let Some(common_name) = subject.iter_common_name().last() else { return true };
    match common_name.as_str() {
        Ok(name) if name.parse::<IpAddr>().is_ok() => {
            alternatives.iter().any(is_ip) || !constrains(is_ip)
        }
        _ if alternatives.iter().any(is_dns) || !constrains(is_dns) => true,
        Ok(name) if name.chars().all(is_host_char) => {
            let contains = |subtree: &GeneralSubtree<'_>| contains_host(subtree, name);
            let is_restricted = permitted.iter().any(|subtree| is_dns(&subtree.base));
            (!is_restricted || permitted.iter().any(contains)) && !excluded.iter().any(contains)
        }
        Ok(_) => true,
        Err(_) => false,
    }
}

/// Returns whether `subtree` is a DNS name that equals `host` or is one of its parent domains.
fn contains_host(subtree: &GeneralSubtree<'_>, host: &str) -> bool {
    let GeneralName::DNSName(domain) = subtree.base else { return false };
    let host = host.to_ascii_lowercase();
    let domain = domain.to_ascii_lowercase();
    host.strip_suffix(&domain).is_some_and(|labels| {
        labels.is_empty() || labels.ends_with('.') || domain.is_empty() || domain.starts_with('.')
    })
}
