//! Certificate revocation lists (CRLs, RFC 5280, section 5).
//!
//! As in Java, a certificate is rejected unless a current list from its issuer covers it. webpki's implementation does
//! not fit, because it cannot check legacy chains and rejects the version 1 lists that `openssl ca` writes.

use std::collections::HashSet;
use std::sync::OnceLock;

use rustls::{CertificateError, Error};
use rustls_pki_types::UnixTime;
use x509_parser::extensions::{DistributionPointName, ParsedExtension};
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::tls::provider::{SIGNATURE_ALGORITHMS, key_algorithm};
use crate::tls::store::{self, StoreError};

/// How long a list is accepted after its next update is due. Java allows the same clock skew.
const CLOCK_SKEW_SECONDS: i64 = 15 * 60;

/// The lists of one file.
#[derive(Debug)]
pub(in crate::tls) struct RevocationLists(Vec<List>);

#[derive(Debug, Default)]
struct List {
    der: Vec<u8>,
    issuer: Vec<u8>,
    serials: HashSet<Vec<u8>>,
    /// In seconds since the Unix epoch.
    next_update: Option<i64>,
    /// If the CA partitions its lists, the names of this partition.
    distribution_points: Vec<String>,
    omits_cas: bool,
    omits_leaves: bool,
    /// A key that has verified the signature. The issuer may be known only from a peer's chain.
    signer: OnceLock<Vec<u8>>,
}

impl RevocationLists {
    /// Parses a PEM or DER file.
    pub(in crate::tls) fn parse(bytes: &[u8]) -> Result<Self, StoreError> {
        let mut lists = Vec::new();
        for der in store::revocation_lists(bytes)? {
            lists.push(List::parse(&der)?);
        }
        if lists.is_empty() { Err(StoreError::NoRevocationList) } else { Ok(Self(lists)) }
    }

    /// Returns when the first list expires, in seconds since the Unix epoch.
    pub(in crate::tls) fn next_update(&self) -> Option<i64> {
        self.0.iter().filter_map(|list| list.next_update).min()
    }

    /// Returns whether any list names the certificate.
    pub(super) fn contains(&self, certificate: &X509Certificate<'_>) -> bool {
        let issuer = certificate.issuer().as_raw();
        let serial = certificate.serial.to_bytes_be();
        self.0.iter().any(|list| list.issuer == issuer && list.serials.contains(&serial))
    }

    /// Checks that the certificate, which `key` has signed, is known not to be revoked.
    pub(super) fn check(
        &self,
        certificate: &X509Certificate<'_>,
        key: &SubjectPublicKeyInfo<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.contains(certificate) {
            return Err(CertificateError::Revoked.into());
        }
        let oldest = now.as_secs().cast_signed() - CLOCK_SKEW_SECONDS;
        let (current, expired): (Vec<&List>, Vec<&List>) = self
            .0
            .iter()
            .filter(|list| list.covers(certificate))
            .partition(|list| list.next_update.is_none_or(|due| due >= oldest));
        if current
            .iter()
            .any(|list| list.signer.get().is_some_and(|signer| signer.as_slice() == key.raw))
            || current.iter().any(|list| list.verify_signature(key))
        {
            Ok(())
        } else if expired.is_empty() {
            Err(CertificateError::UnknownRevocationStatus.into())
        } else {
            Err(CertificateError::ExpiredRevocationList.into())
        }
    }
}

impl List {
    fn parse(der: &[u8]) -> Result<Self, StoreError> {
        let Ok(([], crl)) = CertificateRevocationList::from_der(der) else {
            return Err(StoreError::NoRevocationList);
        };
        let mut list = Self {
            der: der.to_vec(),
            issuer: crl.issuer().as_raw().to_vec(),
            serials: crl
                .iter_revoked_certificates()
                .map(|entry| entry.serial().to_bytes_be())
                .collect(),
            next_update: crl.next_update().map(|time| time.timestamp()),
            ..Self::default()
        };
        for extension in crl.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(scope) => {
                    if scope.indirect_crl
                        || scope.only_some_reasons.is_some()
                        || scope.only_contains_attribute_certs
                    {
                        return Err(StoreError::PartialRevocationList);
                    }
                    list.distribution_points = names(scope.distribution_point.as_ref());
                    list.omits_cas = scope.only_contains_user_certs;
                    list.omits_leaves = scope.only_contains_ca_certs;
                }
                _ if extension.critical => return Err(StoreError::PartialRevocationList),
                _ => {}
            }
        }
        Ok(list)
    }

    /// Returns whether this list would name the certificate if it were revoked.
    fn covers(&self, certificate: &X509Certificate<'_>) -> bool {
        let is_omitted = if certificate.is_ca() { self.omits_cas } else { self.omits_leaves };
        if is_omitted || self.issuer != certificate.issuer().as_raw() {
            return false;
        }
        let mut own: Vec<String> = Vec::new();
        for extension in certificate.extensions() {
            if let ParsedExtension::CRLDistributionPoints(all) = extension.parsed_extension() {
                own.extend(
                    all.points.iter().flat_map(|point| names(point.distribution_point.as_ref())),
                );
            }
        }
        self.distribution_points.is_empty()
            || own.iter().any(|name| self.distribution_points.contains(name))
    }

    fn verify_signature(&self, key: &SubjectPublicKeyInfo<'_>) -> bool {
        let Ok((_, crl)) = CertificateRevocationList::from_der(&self.der) else { return false };
        let message: &[u8] = crl.tbs_cert_list.as_ref();
        // The parser supports SHA-1, but lacks P-521 and some combinations of curves and hashes.
        let is_valid = crl.verify_signature(key).is_ok()
            || SIGNATURE_ALGORITHMS.all.iter().any(|algorithm| {
                key_algorithm(key).is_some_and(|id| algorithm.public_key_alg_id().as_ref() == id)
                    && algorithm
                        .verify_signature(
                            &key.subject_public_key.data,
                            message,
                            &crl.signature_value.data,
                        )
                        .is_ok()
            });
        if is_valid {
            self.signer.get_or_init(|| key.raw.to_vec());
        }
        is_valid
    }
}

/// Returns the names of a distribution point in a form that can be compared.
fn names(point: Option<&DistributionPointName<'_>>) -> Vec<String> {
    match point {
        Some(DistributionPointName::FullName(names)) => {
            names.iter().map(|name| format!("{name:?}")).collect()
        }
        Some(relative) => vec![format!("{relative:?}")],
        None => Vec::new(),
    }
}
