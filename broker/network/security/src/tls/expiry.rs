//! Expiry warnings for this node's certificates.

use std::time::Duration;

use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate};

use super::explain::format_time;

/// Daily warnings start 30 days before expiry, or in the last fifth of a shorter lifetime. Automated renewal has
/// normally run by then.
const WARNING_PERIOD: Duration = DAY.saturating_mul(30);
const WARNING_DIVISOR: u32 = 5;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The expiry time of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    not_after: UnixTime,
    lifetime: Duration,
}

impl Expiry {
    /// Returns the earliest expiry in a certificate chain.
    pub(super) fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        let life = |der: &CertificateDer<'_>| {
            let (_, certificate) = X509Certificate::from_der(der).ok()?;
            let validity = certificate.validity();
            Some((seconds(validity.not_after), seconds(validity.not_before)))
        };
        let (to, from) = chain.iter().filter_map(life).min()?;
        Some(Self {
            not_after: UnixTime::since_unix_epoch(Duration::from_secs(to)),
            lifetime: Duration::from_secs(to.saturating_sub(from)),
        })
    }

    /// Returns the number of whole days until expiry, which is negative after it.
    pub fn days_left(self, now: UnixTime) -> i64 {
        let seconds = |time: UnixTime| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        seconds(self.not_after).saturating_sub(seconds(now)).div_euclid(DAY.as_secs().cast_signed())
    }

    /// Returns a warning if the certificate has expired or expires soon.
    pub fn warning(self, now: UnixTime) -> Option<String> {
        let days = self.days_left(now);
        let day = format_time(self.not_after);
        let before = WARNING_PERIOD.min(self.lifetime / WARNING_DIVISOR).as_secs();
        if days < 0 {
            return Some(format!(
                "The certificate expired on {day}, so clients cannot connect. Renew it"
            ));
        }
        (now.as_secs() + before >= self.not_after.as_secs()).then(|| {
            format!(
                "The certificate expires in {days} days, on {day}. Renew it: a changed file is \
                 reloaded without a restart"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_before_expiry() {
        let at = |days: u64| UnixTime::since_unix_epoch(DAY * u32::try_from(days).unwrap());
        let warns = |lifetime: u32, day| {
            let expiry = Expiry { not_after: at(1000), lifetime: DAY * lifetime };
            expiry.warning(at(day)).map(|text| text.contains("expires in"))
        };
        let one_year = [969, 970, 1000, 1001].map(|day| warns(365, day));
        assert_eq!(one_year, [None, Some(true), Some(true), Some(false)]);
        assert_eq!([981, 982].map(|day| warns(90, day)), [None, Some(true)]);
        let expiry = Expiry { not_after: at(1000), lifetime: DAY };
        assert_eq!([900, 1000, 1002].map(|day| expiry.days_left(at(day))), [100, 0, -2]);
    }
}
