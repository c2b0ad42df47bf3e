//! Usage meters for one quota type, with one meter per *share*: the set of clients that have a quota in common.
//!
//! As in Kafka, a meter expires after an hour without use. If there are very many, it expires as soon as its windows
//! are empty.
//!
//! Client IDs and IPv6 addresses are free to invent, so each share has an *owner* that is not: a user or a network.
//! Beyond a limit, an owner's further shares use one common meter, so that they cannot crowd out other owners.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use broker_config::quota::Windows;
use parking_lot::Mutex;

use super::rate::{Measured, Rate};

/// A meter expires after this long without use.
const IDLE_MAX_MS: i64 = 60 * 60 * 1000;

/// Above this many meters, idle ones expire sooner.
const MANY: usize = 10_000;

/// Above this many meters, new shares use their owner's meter.
const METERS_MAX: usize = 100_000;

/// The hard limit on meters, including those of owners.
const OWNERS_MAX: usize = 2 * METERS_MAX;

/// How often idle meters are expired.
const TIDY_INTERVAL_MS: i64 = 10_000;

/// The windows of the average throttle time, as in Kafka's metrics.
const THROTTLE_WINDOWS: Windows = Windows { samples: 2, sample_ms: 30_000 };

/// The meters of one quota type.
#[derive(Debug)]
pub(super) struct Meters<S> {
    windows: Windows,
    /// The maximum number of shares per owner.
    owned_max: usize,
    all: Mutex<All<S>>,
}

#[derive(Debug)]
struct All<S> {
    by_share: HashMap<S, Owned<S>>,
    /// The number of shares of each owner, not counting the owner's own meter.
    owned: HashMap<S, usize>,
    tidied_ms: i64,
}

#[derive(Debug)]
struct Owned<S> {
    owner: S,
    meter: Arc<Meter>,
}

/// The usage of one share.
#[derive(Debug)]
pub(super) struct Meter {
    windows: Windows,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    rate: Rate,
    throttle_times: Rate,
    seen_ms: i64,
}

/// A snapshot of one meter, for metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct Metered<S> {
    pub share: S,
    pub per_second: f64,
    /// The average throttle time, or `None` if the share was not throttled recently.
    pub throttle_ms: Option<f64>,
}

impl<S: Clone + Eq + Hash> Meters<S> {
    pub(super) fn new(windows: Windows, owned_max: usize) -> Self {
        let all = All { by_share: HashMap::new(), owned: HashMap::new(), tidied_ms: 0 };
        Self { windows, owned_max, all: Mutex::new(all) }
    }

    pub(super) fn windows(&self) -> Windows {
        self.windows
    }

    /// Returns the meter of `share`, or that of `owner` if a limit is reached. A meter does not expire while the caller
    /// holds it. Returns `None` if the hard limit is reached.
    pub(super) fn of(&self, share: &S, owner: &S, now_ms: i64) -> Option<Arc<Meter>> {
        let mut all = self.all.lock();
        if let Some(known) = all.by_share.get(share) {
            return Some(known.meter.clone());
        }
        if now_ms - all.tidied_ms >= TIDY_INTERVAL_MS {
            all.tidy(self.windows, now_ms);
        }
        let owned = all.owned.get(owner).copied().unwrap_or(0);
        let has_room = all.by_share.len() < METERS_MAX && owned < self.owned_max;
        let share = if has_room { share } else { owner };
        if let Some(known) = all.by_share.get(share) {
            return Some(known.meter.clone());
        }
        if all.by_share.len() >= OWNERS_MAX {
            return None;
        }
        if share != owner {
            all.owned.insert(owner.clone(), owned + 1);
        }
        let meter = Arc::new(Meter::new(self.windows, now_ms));
        all.by_share.insert(share.clone(), Owned { owner: owner.clone(), meter: meter.clone() });
        Some(meter)
    }

    pub(super) fn all(&self, now_ms: i64) -> Vec<Metered<S>> {
        let mut all = self.all.lock();
        all.tidy(self.windows, now_ms);
        all.by_share.iter().map(|(share, owned)| owned.meter.show(share, now_ms)).collect()
    }
}

impl<S: Clone + Eq + Hash> All<S> {
    fn tidy(&mut self, windows: Windows, now_ms: i64) {
        self.tidied_ms = now_ms;
        let is_many = self.by_share.len() > MANY;
        let idle_max_ms = if is_many { windows.memory_ms() } else { IDLE_MAX_MS };
        self.owned.clear();
        self.by_share.retain(|share, Owned { owner, meter }| {
            let is_kept =
                Arc::strong_count(meter) > 1 || now_ms - meter.state.lock().seen_ms < idle_max_ms;
            if is_kept && share != owner {
                *self.owned.entry(owner.clone()).or_default() += 1;
            }
            is_kept
        });
    }
}

impl Meter {
    pub(super) fn new(windows: Windows, now_ms: i64) -> Self {
        let state = Mutex::new(State { seen_ms: now_ms, ..State::default() });
        Self { windows, state }
    }

    /// Records usage and returns the new rate.
    pub(super) fn record(&self, amount: f64, now_ms: i64) -> Measured {
        let mut state = self.state.lock();
        state.seen_ms = now_ms;
        state.rate.record(amount, self.windows, now_ms);
        state.rate.measure(self.windows, now_ms)
    }

    /// Records usage unless it would exceed the limit, in which case the error is the throttle time in milliseconds.
    ///
    /// A share without recent usage is always admitted. Otherwise a batch larger than the quota of all windows could
    /// never be fetched.
    pub(super) fn admit(&self, amount: f64, limit: f64, now_ms: i64) -> Result<(), i64> {
        let mut state = self.state.lock();
        state.seen_ms = now_ms;
        let is_unused = state.rate.measure(self.windows, now_ms).per_second <= 0.0;
        state.rate.record(amount, self.windows, now_ms);
        match state.rate.measure(self.windows, now_ms).excess_ms(limit) {
            Some(excess_ms) if !is_unused => {
                state.rate.record(-amount, self.windows, now_ms);
                Err(excess_ms)
            }
            _ => Ok(()),
        }
    }

    /// Returns the current rate.
    pub(super) fn measure(&self, now_ms: i64) -> Measured {
        self.state.lock().rate.measure(self.windows, now_ms)
    }

    pub(super) fn note_throttled(&self, throttle_ms: i64, now_ms: i64) {
        let mut state = self.state.lock();
        state.throttle_times.record(throttle_ms as f64, THROTTLE_WINDOWS, now_ms);
    }

    pub(super) fn show<S: Clone>(&self, share: &S, now_ms: i64) -> Metered<S> {
        let mut state = self.state.lock();
        let per_second = state.rate.measure(self.windows, now_ms).per_second;
        let throttle_ms = state.throttle_times.average(THROTTLE_WINDOWS, now_ms);
        Metered { share: share.clone(), per_second, throttle_ms }
    }
}
