//! Decides when changed keys and certificates are reloaded.
//!
//! A renewal may write several files, and a file may be read while it is half written. A change on disk is therefore
//! applied only if it is the same in two consecutive polls and is valid. Config changes are atomic and apply
//! immediately.

use broker_config::tls::TlsConfig;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate};

use super::hosts;
use super::material::{Material, Problem};
use super::name::rfc2253;

/// The reload state of one listener.
#[derive(Debug)]
pub(super) struct Renewal {
    in_force: Material,
    change: Option<Change>,
}

/// A change that has not been applied.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    /// First seen in the last poll.
    Seen(Material),
    /// Validated and rejected.
    Refused(Material),
    /// The certificate is not valid yet, which has been logged.
    Early(Material),
    /// A file cannot be read, which has been logged.
    Unreadable(String),
}

impl Renewal {
    pub(super) fn new(in_force: Material) -> Self {
        Self { in_force, change: None }
    }

    /// Records the result of a poll and returns whether to try applying it.
    pub(super) fn look(&mut self, now: &Material) -> bool {
        if *now == self.in_force {
            self.change = None;
            return false;
        }
        match &self.change {
            Some(Change::Refused(refused)) if refused == now => return false,
            Some(Change::Seen(seen) | Change::Early(seen)) if seen == now => return true,
            _ => {}
        }
        self.change = Some(Change::Seen(now.clone()));
        now.config != self.in_force.config
    }

    pub(super) fn in_force(&self) -> &Material {
        &self.in_force
    }

    pub(super) fn taken(&mut self, now: Material) {
        *self = Self::new(now);
    }

    /// Records that the material was rejected. Returns whether this still needs to be logged.
    pub(super) fn refused(&mut self, now: Material, problem: &Problem) -> bool {
        let is_early = matches!(problem, Problem::Early { .. });
        self.note(if is_early { Change::Early(now) } else { Change::Refused(now) })
    }

    /// Records that a file cannot be read. Returns whether this still needs to be logged.
    pub(super) fn unreadable(&mut self, problem: &Problem) -> bool {
        self.note(Change::Unreadable(problem.to_string()))
    }

    fn note(&mut self, change: Change) -> bool {
        let change = Some(change);
        let is_news = self.change != change;
        self.change = change;
        is_news
    }
}

/// Checks the validity period of the leaf certificate.
///
/// # Errors
/// It has expired or is not valid yet.
pub(super) fn check_time(shown: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Problem> {
    let (Some(own), Some(now)) = (own(shown), asn1(now)) else { return Ok(()) };
    let validity = own.validity();
    if validity.not_after < now {
        return Err(Problem::Expired { day: validity.not_after.to_string() });
    }
    if now < validity.not_before {
        return Err(Problem::Early { day: validity.not_before.to_string() });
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
) -> Result<(), Problem> {
    let (Some(old), Some(new)) = (own(old), own(new)) else { return Ok(()) };
    let is_expired = asn1(UnixTime::now()).is_some_and(|now| old.validity().not_after < now);
    let names_none = config.identifies_endpoints
        && !hosts.is_empty()
        && hosts.iter().all(|host| hosts::check(&old, host).is_err());
    if is_expired || names_none {
        return Ok(());
    }
    let (was, is) = (rfc2253(old.subject()), rfc2253(new.subject()));
    if !config.allows_dn_changes && !was.eq_ignore_ascii_case(&is) {
        return Err(Problem::OtherName { was, is });
    }
    let (was, is) = (hosts::alternatives(&old), hosts::alternatives(&new));
    let lost: Vec<String> = was.into_iter().filter(|name| !is.contains(name)).collect();
    if !config.allows_san_changes && !lost.is_empty() {
        return Err(Problem::LostNames { lost: lost.join(", ") });
    }
    Ok(())
}

/// Parses the first certificate of a chain.
pub(super) fn own<'a>(shown: &'a [CertificateDer<'_>]) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(shown.first()?).ok().map(|(_, own)| own)
}

fn asn1(time: UnixTime) -> Option<ASN1Time> {
    ASN1Time::from_timestamp(i64::try_from(time.as_secs()).ok()?).ok()
}
