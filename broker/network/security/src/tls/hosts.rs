//! Hostname verification (`ssl.endpoint.identification.algorithm`) by Java's rules. An IP address or DNS name must be a
//! subject alternative name (SAN). If the certificate has no DNS SANs, its common name is used, which webpki no longer
//! supports.

use std::net::IpAddr;

use rustls::{CertificateError, Error};
use rustls_pki_types::{InvalidDnsNameError, ServerName};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::X509Certificate;

/// A top-level domain that never resolves (RFC 6761), so no real host ends in it.
const PLACEHOLDER_SUFFIX: &str = ".invalid";

/// Converts a host to the name that rustls passes to [`check`].
///
/// rustls cannot represent a name that ends in a number, such as `kafka.1`. Such a name gets a placeholder suffix,
/// which [`host_of`] removes again.
pub(super) fn server_name(host: &str) -> Result<ServerName<'static>, InvalidDnsNameError> {
    match ServerName::try_from(host.to_owned()) {
        // Without a letter, the host is a malformed IP address and must not match a DNS name.
        Err(_) if host.contains(char::is_alphabetic) => {
            ServerName::try_from(format!("{host}{PLACEHOLDER_SUFFIX}"))
        }
        name => name,
    }
}

/// Returns the host from which [`server_name`] made `name`.
pub(super) fn host_of(name: &ServerName<'_>) -> String {
    let name = name.to_str();
    match name.strip_suffix(PLACEHOLDER_SUFFIX) {
        Some(host) if ServerName::try_from(host).is_err() => host.to_owned(),
        _ => name.to_string(),
    }
}

pub(super) fn check(certificate: &X509Certificate<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    let alternatives = certificate.subject_alternative_name();
    let alternatives = alternatives.map_err(|_| CertificateError::BadEncoding)?;
    let alternatives = alternatives.map_or([].as_slice(), |names| &names.value.general_names);
    let mut names: Vec<String> = alternatives.iter().filter_map(host_name).collect();
    let addresses: Vec<IpAddr> = alternatives.iter().filter_map(address).collect();
    if names.is_empty() {
        let common = certificate.subject().iter_common_name().last();
        names.extend(common.and_then(|name| name.as_str().ok()).map(str::to_owned));
    }
    let is_named = match host {
        ServerName::IpAddress(expected) => addresses.contains(&IpAddr::from(*expected)),
        host => names.iter().any(|name| matches(name, &host_of(host))),
    };
    if is_named {
        return Ok(());
    }
    let presented = names.into_iter().chain(addresses.iter().map(IpAddr::to_string)).collect();
    Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented }.into())
}

/// Returns all subject alternative names of a certificate as strings.
pub(super) fn alternatives(certificate: &X509Certificate<'_>) -> Vec<String> {
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.into_iter().flat_map(|names| &names.value.general_names);
    let text = |name: &GeneralName<'_>| {
        host_name(name)
            .or_else(|| address(name).map(|address| address.to_string()))
            .unwrap_or_else(|| name.to_string())
    };
    names.map(text).collect()
}

fn host_name(name: &GeneralName<'_>) -> Option<String> {
    if let GeneralName::DNSName(name) = name { Some((*name).to_owned()) } else { None }
}

fn address(name: &GeneralName<'_>) -> Option<IpAddr> {
    let GeneralName::IPAddress(bytes) = name else { return None };
    let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from)).ok()
}

/// Returns whether a name with wildcards matches `host`. A `*` matches within one label, and is not allowed in the
/// last.
fn matches(name: &str, host: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let host = host.to_ascii_lowercase();
    let name = name.trim_end_matches('.');
    let host = host.trim_end_matches('.');
    let parts: Vec<_> = name.split('.').collect();
    let expected: Vec<_> = host.split('.').collect();
    parts.len() == expected.len()
        && parts.last().is_some_and(|last| !last.contains('*'))
        && parts.iter().zip(expected).all(|(part, expected)| part_matches(part, expected))
}

fn part_matches(part: &str, expected: &str) -> bool {
    let Some((prefix, rest)) = part.split_once('*') else { return part == expected };
    let Some(mut left) = expected.strip_prefix(prefix) else { return false };
    let mut pieces: Vec<&str> = rest.split('*').collect();
    let end = pieces.pop().unwrap_or_default();
    for piece in pieces {
        let Some((_, after)) = left.split_once(piece) else { return false };
        left = after;
    }
    left.ends_with(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_within_one_label() {
        for (name, host) in [
            ("kafka-1", "kafka-1"),
            ("Kafka-1.Example.com", "kafka-1.example.COM"),
            ("*.example.com", "kafka-1.example.com"),
            ("kafka-*.example.com", "kafka-1.example.com"),
            ("k*-*.example.com", "kafka-1.example.com"),
            ("example.com.", "example.com"),
        ] {
            assert!(matches(name, host), "{name} {host}");
        }
        for (name, host) in [
            ("*", "kafka-1"),
            ("*.example.com", "example.com"),
            ("*.example.com", "a.kafka.example.com"),
            ("example.*", "example.com"),
            ("kafka-*.example.com", "kafka.example.com"),
            ("a*a.example.com", "a.example.com"),
        ] {
            assert!(!matches(name, host), "{name} {host}");
        }
    }
}
