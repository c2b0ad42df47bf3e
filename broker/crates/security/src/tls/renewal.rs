//! When changed keys and certificates are taken.
//!
//! A renewal changes several files, one after the other, and one file while it is being written: so what has
//! changed on disk is taken when it has stayed the same from one look to the next, and if it fits. Until then
//! what was there stays in force. Changed settings come all at once and are taken at once.

use broker_config::tls::TlsConfig;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate};

use super::hosts;
use super::material::{Material, Problem};
use super::name::rfc2253;

/// What is known of the material of one listener.
#[derive(Debug)]
pub(super) struct Renewal {
    in_force: Material,
    change: Option<Change>,
}

/// Something else than what is in force.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    /// Seen at the last look.
    Seen(Material),
    /// Looked into, and of no use.
    Refused(Material),
    /// It will be of use later. That has been said.
    Early(Material),
    /// There is a file that cannot be read, which has been said.
    Unreadable(String),
}

impl Renewal {
    pub(super) fn new(in_force: Material) -> Self {
        Self { in_force, change: None }
    }

    /// Whether what is there now is to be taken.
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

    /// What is there now cannot be taken. Returns whether that is news.
    pub(super) fn refused(&mut self, now: Material, problem: &Problem) -> bool {
        let is_early = matches!(problem, Problem::Early { .. });
        self.note(if is_early { Change::Early(now) } else { Change::Refused(now) })
    }

    /// A file cannot be read. Returns whether that is news.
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

/// Whether a certificate is worth showing at this time.
///
/// # Errors
/// It has expired, or is not valid yet: nobody would connect any more.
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

/// Whether a new certificate may take the place of the old one without a restart: clients and other nodes
/// know this node by its names (`ssl.allow.dn.changes`, `ssl.allow.san.changes`). One that has expired, or that names
/// none of the `hosts` to which they are sent, helps nobody: whatever is valid takes its place.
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

/// The first of a chain.
pub(super) fn own<'a>(shown: &'a [CertificateDer<'_>]) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(shown.first()?).ok().map(|(_, own)| own)
}

fn asn1(time: UnixTime) -> Option<ASN1Time> {
    ASN1Time::from_timestamp(i64::try_from(time.as_secs()).ok()?).ok()
}
