//! Decides how long a broker doubts its system clock. This module reads no clock.
//!
//! After a jump, the broker remembers the time that its clock would otherwise show, and older data keeps aging by it
//! ([`ClockReading::age_ms`]). Downtime looks like a jump, and is treated as one. The broker forgets that time after a
//! period of its own uptime, so it needs no other broker. Those that are online can only shorten the period by agreeing
//! with the new time, or renew it by showing another one.
//!
//! A clock is represented by its *offset*: its time minus that of the local boot clock, in milliseconds.

use storage_fs::clock_reading::{ClockReading, TOLERANCE_MS};

/// How long a backward jump is doubted. It is short, because state that is written meanwhile expires late.
const SET_BACK_MS: i64 = 60_000;

/// Returns whether two times, or two offsets, are close enough to count as equal.
pub fn agree(a: i64, b: i64) -> bool {
    a.abs_diff(b) <= TOLERANCE_MS.unsigned_abs()
}

/// Simultaneous values of the system clock and the boot clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    pub system_ms: i64,
    pub boot_ms: i64,
}

impl Sample {
    fn offset(self) -> i64 {
        self.system_ms - self.boot_ms
    }
}

/// The offsets of another broker's times.
#[derive(Clone, Copy, Debug)]
pub struct PeerClock {
    pub system: i64,
    /// The offset of [`ClockReading::earliest_ms`], or `None` if that broker is new.
    pub earliest: Option<i64>,
}

/// A clock that may be correct instead of the system clock.
#[derive(Clone, Copy, Debug)]
struct Alternative {
    offset: i64,
    /// The boot time at which the doubt began, or was last renewed.
    since_ms: i64,
}

/// A [`Trust`] in a form that is valid after a restart: the system time, the time after the last jump, and for each of
/// three alternatives its distance from the system time (0 if there is none) and its age.
pub type Saved = [i64; 8];

/// The state against which a broker checks its system clock.
#[derive(Debug, Default)]
pub struct Trust {
    /// `barnabas.clock.confirm.ms`. With 0, the clock is never doubted.
    confirm_ms: i64,
    now: Sample,
    jumped_to_ms: i64,
    /// At most two clocks that are behind. Further jumps renew only the second, so none of them prolongs the first.
    earlier: Vec<Alternative>,
    later: Option<Alternative>,
    /// The offset of the other brokers' clocks, if they contradicted the system clock in the last survey.
    outvoted_by: Option<i64>,
    /// The broker has no saved time, and does not know yet whether the clocks of the cluster have jumped.
    is_new: bool,
    /// The broker has started or its clock has jumped since the last survey.
    awaits_survey: bool,
}

impl Trust {
    /// Returns the state at startup. `confirm_ms` is `barnabas.clock.confirm.ms`.
    pub fn start(saved: Option<Saved>, now: Sample, confirm_ms: i64) -> Self {
        let is_new = saved.is_none() && confirm_ms > 0;
        let mut trust =
            Self { confirm_ms, now, jumped_to_ms: now.system_ms, is_new, ..Self::default() };
        trust.awaits_survey = confirm_ms > 0;
        if let Some([system_ms, jumped_to_ms, a, a_ms, b, b_ms, later, later_ms]) = saved {
            // A short downtime counts as uptime, so that the period also ends on a broker that keeps restarting.
            let down_ms = Some(now.system_ms - system_ms).filter(|ms| agree(*ms, 0)).unwrap_or(0);
            let then = Sample { system_ms, boot_ms: now.boot_ms - down_ms.max(0) };
            let restore = |(distance_ms, age_ms): (i64, i64)| {
                (distance_ms != 0).then(|| Alternative {
                    offset: then.offset() + distance_ms,
                    since_ms: then.boot_ms - age_ms,
                })
            };
            trust.now = then;
            trust.jumped_to_ms = jumped_to_ms;
            trust.earlier = [(a, a_ms), (b, b_ms)].into_iter().filter_map(restore).collect();
            trust.later = restore((later, later_ms));
            trust.observe(now);
        }
        trust
    }

    /// Returns the state for the next startup, or `None` while the broker is new.
    pub fn saved(&self) -> Option<Saved> {
        let save = |it: Option<&Alternative>| {
            it.map_or((0, 0), |it| (it.offset - self.now.offset(), self.now.boot_ms - it.since_ms))
        };
        let [(a, a_ms), (b, b_ms), (later, later_ms)] =
            [self.earlier.first(), self.earlier.get(1), self.later.as_ref()].map(save);
        let saved = [self.now.system_ms, self.jumped_to_ms, a, a_ms, b, b_ms, later, later_ms];
        (!self.is_new).then_some(saved)
    }

    /// Advances to `now`, and detects a jump since the previous call.
    pub(super) fn observe(&mut self, now: Sample) {
        let before = std::mem::replace(&mut self.now, now).offset();
        if self.confirm_ms == 0 || agree(before, now.offset()) {
            return;
        }
        self.jumped_to_ms = now.system_ms;
        self.awaits_survey = true;
        // A return to an earlier time needs no doubt about the time in between.
        if before < now.offset() || !self.earlier.iter().any(|it| agree(it.offset, now.offset())) {
            self.consider(before);
        }
    }

    fn consider(&mut self, offset: i64) {
        let since_ms = self.now.boot_ms;
        if offset > self.now.offset() {
            let offset = self.later.map_or(offset, |it| it.offset.max(offset));
            self.later = Some(Alternative { offset, since_ms });
        } else if let Some(second) = self.earlier.get_mut(1) {
            *second = Alternative { offset: second.offset.min(offset), since_ms };
        } else {
            self.earlier.push(Alternative { offset, since_ms });
        }
    }

    /// Returns the milliseconds until an earlier clock is forgotten. A small jump can do little harm, and data that was
    /// written after it must not come within the tolerance of that clock, so it waits less than its own size.
    fn remaining_ms(&self, it: &Alternative) -> i64 {
        let period_ms = self.confirm_ms.min(self.now.offset() - it.offset - TOLERANCE_MS);
        period_ms.saturating_sub(self.now.boot_ms - it.since_ms)
    }

    /// Applies a survey of the other brokers, and ends the periods that have passed. An entry of `peers` is `None` if the
    /// broker is offline or did not respond.
    pub fn update(&mut self, peers: &[Option<PeerClock>], confirm_ms: i64) {
        self.confirm_ms = confirm_ms;
        self.awaits_survey = false;
        let responses: Vec<PeerClock> = peers.iter().flatten().copied().collect();
        self.outvoted_by = self.outvote(&responses).filter(|_| confirm_ms > 0);
        if self.outvoted_by.is_some() && self.earlier.is_empty() {
            self.jumped_to_ms = self.now.system_ms;
        }
        // A time that most other brokers trust replaces the remembered ones, which lag by any downtime.
        let common = self.outvoted_by.unwrap_or(self.now.offset());
        let vouches = |it: &&PeerClock| it.earliest.is_some_and(|offset| agree(offset, common));
        let is_vouched_for = 2 * responses.iter().filter(vouches).count() > responses.len();
        let mut earlier = std::mem::take(&mut self.earlier);
        earlier.retain(|it| !is_vouched_for && self.remaining_ms(it) > 0);
        self.earlier = earlier;
        self.later.take_if(|it| self.now.boot_ms - it.since_ms >= SET_BACK_MS.min(confirm_ms));
        // A new broker waits while another one trusts a different time, even if it is outvoted. The others do not wait for
        // it, so replacing brokers prolongs nothing.
        let is_disputed = responses.iter().any(|it| it.earliest.is_some() && !vouches(&it));
        // Other new brokers know nothing about a jump, so they cannot speak for a broker that has not responded.
        let lacks_evidence =
            responses.len() < peers.len() && responses.iter().all(|it| it.earliest.is_none());
        let is_undecided = is_disputed || lacks_evidence;
        self.is_new &=
            is_undecided && !is_vouched_for && self.now.system_ms - self.jumped_to_ms < confirm_ms;
        if let Some(offset) = self.outvoted_by {
            self.later = None;
            self.consider(offset);
        }
    }

    /// Returns the median of all clocks if it disagrees with the local one. In a tie, the other half wins only if the local
    /// clock has jumped away from its time.
    fn outvote(&self, peers: &[PeerClock]) -> Option<i64> {
        let own = self.now.offset();
        let mut all: Vec<i64> = peers.iter().map(|it| it.system).chain([own]).collect();
        all.sort_unstable();
        let low = *all.get(peers.len() / 2)?;
        let high = *all.get(all.len() / 2)?;
        let ClockReading { earliest_ms, latest_ms, .. } = self.reading(0);
        let plausible = earliest_ms - TOLERANCE_MS..=latest_ms + TOLERANCE_MS;
        let nearest = Some(own.clamp(low, high)).filter(|offset| !agree(*offset, own));
        let wins_tie =
            |offset: &i64| !agree(*offset, own) && plausible.contains(&(offset + self.now.boot_ms));
        nearest.or_else(|| [low, high].into_iter().find(wins_tie))
    }

    pub(super) fn reading(&self, monotonic_ms: i64) -> ClockReading {
        let Sample { system_ms, boot_ms } = self.now;
        let time = |it: &Alternative| Some(it.offset + boot_ms).filter(|ms| !agree(*ms, system_ms));
        let earliest_ms = self.earlier.iter().filter_map(time).fold(system_ms, i64::min);
        ClockReading {
            monotonic_ms,
            wall_ms: system_ms,
            earliest_ms: if self.is_new { 0 } else { earliest_ms },
            latest_ms: self.later.iter().filter_map(time).fold(system_ms, i64::max),
            jumped_to_ms: if self.outvoted_by.is_some() { i64::MAX } else { self.jumped_to_ms },
        }
    }

    /// Returns whether the other brokers have not been surveyed since the start or the last jump. It lasts a few seconds.
    pub fn awaits_survey(&self) -> bool {
        self.awaits_survey
    }

    /// Returns the result of [`Clock::due_ms`](super::Clock::due_ms).
    pub(super) fn due_ms(&self) -> i64 {
        match self.outvoted_by {
            _ if self.awaits_survey => self.reading(0).earliest_ms,
            Some(offset) => self.now.system_ms.min(offset + self.now.boot_ms),
            None => self.now.system_ms,
        }
    }

    /// Returns the [`ClockReading::jumped_to_ms`] of a postponement that an operator's request overrides. It does not
    /// override the other brokers, by whose time the request is then carried out.
    pub fn overridable_jump_ms(&self) -> Option<i64> {
        let is_postponing = self.reading(0).earliest_ms < self.now.system_ms;
        (is_postponing && self.outvoted_by.is_none()).then_some(self.jumped_to_ms)
    }

    /// Returns a message with the cause, the effect and the end of the doubt and any advice, or `None` if the clock is not suspect.
    pub fn problem(&self) -> Option<String> {
        let ClockReading { wall_ms, earliest_ms, latest_ms, .. } = self.reading(0);
        let own = self.now.offset();
        if let Some(offset) = self.outvoted_by.filter(|offset| !agree(*offset, own)) {
            let side = if own > offset { "ahead of" } else { "behind" };
            let seconds = own.abs_diff(offset) / 1_000;
            return Some(format!(
                "it is {seconds} s {side} the clocks of other brokers. No data expires early by it. Synchronize the clocks with NTP"
            ));
        }
        let mut advice = "";
        let (cause, remaining_ms) = if self.is_new {
            let cause = "the broker is new, and the others have not confirmed the time".to_owned();
            (cause, self.confirm_ms.saturating_sub(wall_ms - self.jumped_to_ms))
        } else if earliest_ms < wall_ms {
            let seconds = (wall_ms - earliest_ms) / 1_000;
            let cause =
                format!("it has jumped {seconds} s ahead, or the broker was down that long");
            advice = ". If the clock is wrong, correct it now, because data may expire by it. If it is correct, no \
                      action is needed: new data expires as usual, and lowering retention.ms frees space";
            (cause, self.earlier.iter().map(|it| self.remaining_ms(it)).max()?)
        } else {
            let later = self.later.filter(|_| latest_ms > wall_ms)?;
            let cause = format!("it was set back by {} s", (latest_ms - wall_ms) / 1_000);
            (cause, SET_BACK_MS.min(self.confirm_ms) - (self.now.boot_ms - later.since_ms))
        };
        let seconds = remaining_ms.max(0) / 1_000;
        Some(format!("{cause}. The postponement of expiry ends in {seconds} s{advice}"))
    }
}

#[cfg(test)]
mod tests;
