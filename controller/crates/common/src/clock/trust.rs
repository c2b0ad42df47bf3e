//! Decides whether the system clock can be trusted. This module reads no clock.
//!
//! A broker keeps a *trusted time*, which advances with the boot clock and therefore ignores a jump of the system clock.
//! After a restart, it continues from the last saved value. It moves only to a time that the system clocks of a majority
//! of the brokers show, so no single clock of a cluster can move it. A large move also needs a waiting period, because all
//! clocks may follow the same faulty time server.
//!
//! A clock is represented by its *offset*: its time minus that of the local boot clock, in milliseconds.

use std::iter;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};

/// Clocks that differ by at most this much agree.
const TOLERANCE_MS: i64 = 60_000;

/// The longest apparent downtime that needs no waiting period. Downtime looks the same as a clock that is ahead.
const DOWNTIME_MS_MAX: i64 = 3_600_000;

/// Returns whether two times, or two offsets, are close enough to count as equal.
pub fn agree(a: i64, b: i64) -> bool {
    a.abs_diff(b) <= TOLERANCE_MS.unsigned_abs()
}

/// The state against which a broker checks its system clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// If this is false, the system clock is used unchecked.
    pub is_enabled: bool,
    /// The offset of the trusted time, or `None` on a new broker.
    pub trusted: Option<i64>,
    /// A majority has confirmed the trusted time since startup. Until then, it is behind by the downtime.
    pub is_confirmed: bool,
    /// The offset of other brokers' clocks, if they overrule the system clock.
    pub overruled_by: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) earliest_ms: i64,
    pub(super) estimate_ms: i64,
    pub(super) latest_ms: i64,
}

impl Trust {
    pub(super) fn bounds(self, system_ms: i64, boot_ms: i64) -> Bounds {
        let shown_ms = self.overruled_by.map_or(system_ms, |offset| offset.saturating_add(boot_ms));
        let trusted_ms = self.trusted_ms(boot_ms).unwrap_or(0);
        // Records without a timestamp age by the time of their file, which comes from the system clock even if it is overruled.
        let earliest_ms = shown_ms.min(system_ms);
        if !self.is_enabled || agree(shown_ms, trusted_ms) {
            return Bounds { earliest_ms, estimate_ms: shown_ms, latest_ms: shown_ms };
        }
        let latest_ms = shown_ms.max(trusted_ms);
        let estimate_ms = if self.is_confirmed { trusted_ms } else { latest_ms };
        Bounds { earliest_ms: earliest_ms.min(trusted_ms), estimate_ms, latest_ms }
    }

    /// Returns the trusted time in milliseconds since the Unix epoch, if there is one.
    pub fn trusted_ms(self, boot_ms: i64) -> Option<i64> {
        self.trusted.map(|offset| offset.saturating_add(boot_ms))
    }

    pub(super) fn problem(self, system_ms: i64, boot_ms: i64) -> Option<String> {
        if !self.is_enabled {
            return None;
        }
        let (offset, reference) = match (self.overruled_by, self.trusted) {
            (Some(offset), _) => (offset, "the clocks of other brokers"),
            (None, Some(offset)) if self.is_confirmed => (offset, "the last confirmed time"),
            (None, Some(offset)) => (offset, "the time at which the broker last ran"),
            (None, None) => return Some("no majority of the brokers has confirmed it".to_owned()),
        };
        let expected_ms = offset.saturating_add(boot_ms);
        let side = if system_ms > expected_ms { "ahead of" } else { "behind" };
        (!agree(system_ms, expected_ms)).then(|| {
            format!("it is {} s {side} {reference}", system_ms.abs_diff(expected_ms) / 1_000)
        })
    }
}

/// A [`Trust`] that Produce requests read without a lock. A reader may combine the fields of two consecutive values. The
/// trusted time of either one limits expiry safely.
#[derive(Debug, Default)]
pub(super) struct SharedTrust {
    is_enabled: AtomicBool,
    trusted: AtomicI64,
    is_confirmed: AtomicBool,
    overruled_by: AtomicI64,
}

impl SharedTrust {
    const NONE: i64 = i64::MIN;

    pub(super) fn store(&self, trust: Trust) {
        self.overruled_by.store(trust.overruled_by.unwrap_or(Self::NONE), SeqCst);
        self.trusted.store(trust.trusted.unwrap_or(Self::NONE), SeqCst);
        self.is_confirmed.store(trust.is_confirmed, SeqCst);
        self.is_enabled.store(trust.is_enabled, SeqCst);
    }

    pub(super) fn load(&self) -> Trust {
        let offset = |field: &AtomicI64| Some(field.load(SeqCst)).filter(|it| *it != Self::NONE);
        Trust {
            is_enabled: self.is_enabled.load(SeqCst),
            is_confirmed: self.is_confirmed.load(SeqCst),
            trusted: offset(&self.trusted),
            overruled_by: offset(&self.overruled_by),
        }
    }
}

/// The offsets of another broker's times.
#[derive(Clone, Copy, Debug)]
pub struct PeerClock {
    pub system: i64,
    pub trusted: Option<i64>,
}

/// One comparison of the clocks of all brokers.
#[derive(Clone, Debug)]
pub struct Survey {
    pub boot_ms: i64,
    /// The offset of this broker's system clock.
    pub system: i64,
    /// The other registered brokers. An entry is `None` if the broker did not respond.
    pub peers: Vec<Option<PeerClock>>,
}

impl Survey {
    /// Returns an offset with which more than half of the system clocks agree, preferably the local one.
    pub fn majority(&self) -> Option<i64> {
        let all = || iter::once(self.system).chain(self.responses().map(|peer| peer.system));
        all().find(|one| {
            2 * all().filter(|other| agree(*one, *other)).count() > self.peers.len() + 1
        })
    }

    fn responses(&self) -> impl Iterator<Item = &PeerClock> {
        self.peers.iter().flatten()
    }

    /// Returns whether the trusted times of more than half of the other brokers agree with `offset`.
    fn is_trusted_by_peers(&self, offset: i64) -> bool {
        2 * self.trusted_offsets().filter(|it| agree(*it, offset)).count() > self.peers.len()
    }

    fn trusted_offsets(&self) -> impl Iterator<Item = i64> {
        self.responses().filter_map(|peer| peer.trusted)
    }

    /// Returns the earliest clock that is behind the local one, unless its own broker knows that it has jumped.
    fn slowest_dissent(&self) -> Option<i64> {
        let latest = |peer: &PeerClock| peer.system.max(peer.trusted.unwrap_or(i64::MIN));
        self.responses().map(latest).min().filter(|offset| *offset < self.system)
    }
}

/// Updates a broker's [`Trust`] from surveys.
#[derive(Debug, Default)]
pub struct Confirmation {
    /// The offset that is in its waiting period, and the boot time at which the period began.
    pending: Option<(i64, i64)>,
    /// The same for a period that began before the restart. Its time excludes all downtime since then, so a clock that
    /// has jumped in between gains nothing from the earlier wait.
    resumed: Option<(i64, i64)>,
}

/// An unfinished waiting period, in a form that is valid after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// The unconfirmed time, in milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The milliseconds of the period that have passed.
    pub waited_ms: i64,
}

impl Confirmation {
    /// Continues a waiting period, so that data also expires on a broker that never runs for a whole one.
    pub fn resume(waiting: Option<Waiting>, boot_ms: i64) -> Self {
        let resumed = waiting
            .map(|it| (it.time_ms.saturating_sub(boot_ms), boot_ms.saturating_sub(it.waited_ms)));
        Self { pending: None, resumed }
    }

    /// Returns the oldest unfinished waiting period, if there is one.
    pub fn waiting(&self, boot_ms: i64) -> Option<Waiting> {
        let (offset, since_ms) = self.resumed.or(self.pending)?;
        Some(Waiting {
            time_ms: offset.saturating_add(boot_ms),
            waited_ms: boot_ms.saturating_sub(since_ms),
        })
    }

    /// Returns the state after `survey`. `confirm_ms` is `barnabas.clock.confirm.ms`.
    pub fn update(&mut self, before: Trust, survey: &Survey, confirm_ms: i64) -> Trust {
        let is_enabled = confirm_ms > 0;
        let majority = if is_enabled { survey.majority() } else { Some(survey.system) };
        let others = majority.or_else(|| survey.slowest_dissent());
        let overruled_by = others.filter(|offset| !agree(*offset, survey.system));
        let after = Trust { is_enabled, overruled_by, ..before };
        let (pending, resumed) = (self.pending.take(), self.resumed.take());
        let Some(offset) = majority else { return after };
        let (first, since_ms) =
            pending.filter(|(first, _)| agree(*first, offset)).unwrap_or((offset, survey.boot_ms));
        // A small correction can do little harm, so it waits no longer than its own size.
        let size_ms =
            before.trusted.map_or(i64::MAX, |it| offset.saturating_sub(it).saturating_abs());
        if is_expected(before, survey, offset)
            || survey.boot_ms - since_ms >= confirm_ms.min(size_ms)
        {
            return Trust { trusted: Some(offset), is_confirmed: true, ..after };
        }
        self.pending = Some((first, since_ms));
        self.resumed = resumed
            .filter(|(it, _)| before.trusted < Some(*it) && (*it <= offset || agree(*it, offset)));
        let finished = self
            .resumed
            .take_if(|(_, since_ms)| survey.boot_ms.saturating_sub(*since_ms) >= confirm_ms);
        // After a backward jump, a new broker would otherwise write timestamps that expire when the clocks are corrected.
        let inherited =
            survey.trusted_offsets().find(|it| *it > offset && survey.is_trusted_by_peers(*it));
        Trust { trusted: finished.map(|(it, _)| it).or(after.trusted).or(inherited), ..after }
    }
}

/// Returns whether the majority's `offset` needs no waiting period.
fn is_expected(trust: Trust, survey: &Survey, offset: i64) -> bool {
    let is_restart =
        |trusted: i64| (-TOLERANCE_MS..=DOWNTIME_MS_MAX).contains(&offset.saturating_sub(trusted));
    let is_continuous = match trust.trusted {
        Some(trusted) if trust.is_confirmed => agree(trusted, offset),
        Some(trusted) => is_restart(trusted),
        None => survey.trusted_offsets().all(is_restart),
    };
    is_continuous || survey.is_trusted_by_peers(offset)
}

#[cfg(test)]
mod tests;
