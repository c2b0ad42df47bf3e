//! Decides when changed keys and certificates are reloaded.
//!
//! A renewal may write several files, and a file may be read while it is half written. A change on disk is therefore
//! applied only if it is the same in two consecutive polls and is valid. Config changes are atomic and apply
//! immediately.

use broker_config::tls::TlsConfig;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate};

use super::hosts;
use super::material::{TlsMaterial, TlsSetupError};
use super::name::rfc2253;

/// The reload state of one listener.
#[derive(Debug)]
pub(super) struct Renewal {
    current: TlsMaterial,
    change: Option<PendingChange>,
}

/// A change that has not been applied.
#[derive(Debug, PartialEq, Eq)]
enum PendingChange {
    /// First seen in the last poll.
    Seen(TlsMaterial),
    /// Validated and rejected.
    Rejected(TlsMaterial),
    /// The certificate is not valid yet, which has been logged.
    NotYetValid(TlsMaterial),
    /// A file cannot be read, which has been logged.
    Unreadable(String),
}

impl Renewal {
    pub(super) fn new(current: TlsMaterial) -> Self {
        Self { current, change: None }
    }

    /// Records the result of a poll and returns whether to try applying it.
    pub(super) fn observe(&mut self, now: &TlsMaterial) -> bool {
        if *now == self.current {
            self.change = None;
            return false;
        }
        match &self.change {
            Some(PendingChange::Rejected(rejected)) if rejected == now => return false,
            Some(PendingChange::Seen(seen) | PendingChange::NotYetValid(seen)) if seen == now => {
                return true;
            }
            _ => {}
        }
        self.change = Some(PendingChange::Seen(now.clone()));
        now.config != self.current.config
    }

    pub(super) fn current(&self) -> &TlsMaterial {
        &self.current
    }

    pub(super) fn applied(&mut self, now: TlsMaterial) {
        *self = Self::new(now);
    }

    /// Records that the material was rejected. Returns whether this still needs to be logged.
    pub(super) fn rejected(&mut self, now: TlsMaterial, problem: &TlsSetupError) -> bool {
        let is_early = matches!(problem, TlsSetupError::NotYetValid { .. });
        self.record(if is_early {
            PendingChange::NotYetValid(now)
        } else {
            PendingChange::Rejected(now)
        })
    }

    /// Records that a file cannot be read. Returns whether this still needs to be logged.
    pub(super) fn unreadable(&mut self, problem: &TlsSetupError) -> bool {
        self.record(PendingChange::Unreadable(problem.to_string()))
    }

    fn record(&mut self, change: PendingChange) -> bool {
        let change = Some(change);
        let is_new = self.change != change;
        self.change = change;
        is_new
    }
}

/// Checks the validity period of the leaf certificate.
///
/// # Errors
/// It has expired or is not valid yet.
pub(super) fn check_time(chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), TlsSetupError> {
    let (Some(leaf), Some(now)) = (leaf(chain), asn1(now)) else { return Ok(()) };
    let validity = leaf.validity();
    if validity.not_after < now {
        return Err(TlsSetupError::Expired { day: validity.not_after.to_string() });
    }
    if now < validity.not_before {
        return Err(TlsSetupError::NotYetValid { day: validity.not_before.to_string() });
    }
    Ok(())
}

/// Checks that a new certificate keeps the DN and SANs of the old one, unless `ssl.allow.dn.changes` or
/// `ssl.allow.san.changes` is set. Any certificate may replace one that has expired or matches none of the advertised
/// `hosts`.
pub(super) fn may_replace(
    old: &[CertificateDer<'_>],
    new: &[CertificateDer<'_>],
    config: &TlsConfig,
    hosts: &[ServerName<'_>],
) -> Result<(), TlsSetupError> {
    let (Some(old), Some(new)) = (leaf(old), leaf(new)) else { return Ok(()) };
    let is_expired = asn1(UnixTime::now()).is_some_and(|now| old.validity().not_after < now);
    let matches_no_host = config.verifies_hostname
        && !hosts.is_empty()
        && hosts.iter().all(|host| hosts::check(&old, host).is_err());
    if is_expired || matches_no_host {
        return Ok(());
    }
    let old_names = rfc2253(old.subject());
    let new_names = rfc2253(new.subject());
    if !config.allows_dn_changes && !old_names.eq_ignore_ascii_case(&new_names) {
        return Err(TlsSetupError::DnChanged { old: old_names, new: new_names });
    }
    let old_names = hosts::alternatives(&old);
    let new_names = hosts::alternatives(&new);
    let lost: Vec<String> =
        old_names.into_iter().filter(|name| !new_names.contains(name)).collect();
    if !config.allows_san_changes && !lost.is_empty() {
        return Err(TlsSetupError::SansRemoved { lost: lost.join(", ") });
    }
    Ok(())
}

/// Parses the first certificate of a chain.
pub(super) fn leaf<'a>(chain: &'a [CertificateDer<'_>]) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(chain.first()?).ok().map(|(_, leaf)| leaf)
}

fn asn1(time: UnixTime) -> Option<ASN1Time> {
    ASN1Time::from_timestamp(i64::try_from(time.as_secs()).ok()?).ok()
}
