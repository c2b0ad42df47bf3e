//! Error messages for failed TLS handshakes, with the cause and the fix.

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use rustls_pki_types::UnixTime;
use x509_parser::prelude::ASN1Time;

use super::hosts;
use super::unsupported::Unsupported;

/// Describes a TLS error for an operator. The text has no final period.
pub fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => explain_certificate(error),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::NoCertificatesPresented => {
            "the peer sent no certificate, but ssl.client.auth=required. A client also withholds \
             a certificate whose key cannot be used: Ed448, DSA, or RSA-PSS before TLS 1.3"
                .into()
        }
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "the peers have no cipher suite in common. CBC cipher suites and RSA key exchange are not supported; \
             enable TLS 1.3, or ECDHE with AES-GCM or ChaCha20, on the client, and check that \
             ssl.cipher.suites matches the type of the broker's key"
                .into()
        }
        Error::PeerIncompatible(PeerIncompatible::NoKxGroupsInCommon) => {
            "the peers have no key exchange in common. RSA key exchange and finite-field DHE are not supported; \
             enable ECDHE with X25519, P-256, P-384 or P-521 on the client"
                .into()
        }
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            "the client offers no signature scheme for the broker's key. SHA-1 is not supported, and an RSA-PSS \
             key requires TLS 1.3; upgrade the client, or give the broker an RSA or P-256 key"
                .into()
        }
        Error::PeerIncompatible(
            PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            // Clients of TLS 1.1 and older do not send this extension.
            | PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => "the peers have no TLS version in common. TLS 1.0 and 1.1 are not supported; enable TLS 1.2 or \
              1.3 on both (ssl.enabled.protocols)"
            .into(),
        other => other.to_string(),
    }
}

fn explain_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("the peer's certificate expired on {}: renew it", format_time(*not_after))
        }
        CertificateError::NotValidYetContext { not_before, time } => format!(
            "the peer's certificate is not valid before {}, but the local time is {}: check the clocks",
            format_time(*not_before),
            format_time(*time),
        ),
        CertificateError::UnknownIssuer => {
            "the peer's certificate is issued by a CA that is not in ssl.truststore: add the CA there"
                .into()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let named = names(presented);
            let wanted = hosts::host_of(expected);
            format!(
                "the peer's certificate is for {named}, not {wanted}: create one with {wanted} as \
                 a subject alternative name, or connect to a name in the certificate"
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the extended key usage of the peer's certificate does not allow this use".into()
        }
        CertificateError::Revoked => {
            "a certificate in the peer's chain is revoked: issue a new one".into()
        }
        CertificateError::UnknownRevocationStatus => {
            "a CA in the peer's chain has no revocation list with a valid signature: add its list to \
             barnabas.ssl.crl.location"
                .into()
        }
        CertificateError::ExpiredRevocationList => {
            "the revocation list of a CA in the peer's chain has expired: update barnabas.ssl.crl.location".into()
        }
        CertificateError::BadSignature => {
            "the peer's certificate has an invalid signature, or the peer does not have its private key".into()
        }
        CertificateError::Other(other) if other.0.is::<Unsupported>() => other.to_string(),
        other => format!("the peer's certificate was rejected: {other}"),
    }
}

/// Formats the hostnames of a certificate.
pub(super) fn names(presented: &[String]) -> String {
    if presented.is_empty() { "no host".to_owned() } else { presented.join(", ") }
}

/// Describes an alert received from the peer.
fn explain_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::UnknownCA
        | AlertDescription::CertificateUnknown
        | AlertDescription::BadCertificate => {
            "the peer does not trust our certificate: its truststore lacks the CA, or the \
             certificate does not match the hostname"
                .into()
        }
        AlertDescription::CertificateExpired => {
            "the peer reports that our certificate has expired".into()
        }
        AlertDescription::CertificateRevoked => {
            "the peer reports that our certificate is revoked".into()
        }
        AlertDescription::CertificateRequired => {
            "the peer requires a client certificate, but none was sent (ssl.keystore)".into()
        }
        other => format!("the peer aborted the handshake with the alert {other:?}"),
    }
}

/// Formats a time in UTC, to the second.
pub(super) fn format_time(time: UnixTime) -> String {
    let seconds = i64::try_from(time.as_secs()).ok();
    let time = seconds.and_then(|seconds| ASN1Time::from_timestamp(seconds).ok());
    time.map_or_else(|| "an unknown date".to_owned(), |time| time.to_string())
}
