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
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use broker_config::quota::Windows;
use parking_lot::Mutex;

use super::rate::{MeasuredRate, Rate};

/// A meter expires after this long without use.
const IDLE_MAX_MS: i64 = 60 * 60 * 1000;

/// Above this many meters, idle ones expire sooner.
const EAGER_EXPIRY_THRESHOLD: usize = 10_000;

/// Above this many meters, new shares use their owner's meter.
const METERS_MAX: usize = 100_000;

/// The hard limit on meters, including those of owners.
const OWNERS_MAX: usize = 2 * METERS_MAX;

/// How often idle meters are expired.
const EXPIRY_INTERVAL_MS: i64 = 10_000;

/// The windows of the average throttle time, as in Kafka's metrics.
const THROTTLE_WINDOWS: Windows = Windows { samples: 2, sample_ms: 30_000 };

/// The meters of one quota type.
#[derive(Debug)]
pub(super) struct Meters<S> {
    windows: Windows,
    /// The maximum number of shares per owner.
    owned_max: usize,
    table: Mutex<MeterTable<S>>,
}

#[derive(Debug)]
struct MeterTable<S> {
    by_share: HashMap<S, Owned<S>>,
    /// The number of shares of each owner, not counting the owner's own meter.
    owned: HashMap<S, usize>,
    expired_at_ms: i64,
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
    /// The bits of the sum of the windows and of [`State::owed`] at the last [`Meter::record_time`]. Both only fall
    /// afterwards, so they show without the lock that a share is well within its request quota.
    sum_max: AtomicU64,
    owed_max: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    rate: Rate,
    throttle_times: Rate,
    seen_ms: i64,
    /// The usage that the quota had not yet covered at `owed_at_ms`. Unlike `rate`, it does not expire with the windows.
    owed: f64,
    owed_at_ms: i64,
}

/// A snapshot of one meter, for metrics.
#[derive(Clone, Debug, PartialEq)]
pub struct MeterSnapshot<S> {
    pub share: S,
    pub per_second: f64,
    /// The average throttle time, or `None` if the share was not throttled recently.
    pub throttle_ms: Option<f64>,
}

impl<S: Clone + Eq + Hash> Meters<S> {
    pub(super) fn new(windows: Windows, owned_max: usize) -> Self {
        let table =
            MeterTable { by_share: HashMap::new(), owned: HashMap::new(), expired_at_ms: 0 };
        Self { windows, owned_max, table: Mutex::new(table) }
    }

    pub(super) fn windows(&self) -> Windows {
        self.windows
    }

    /// Returns the meter of `share`, or that of `owner` if a limit is reached. A meter does not expire while the caller
    /// holds it. Returns `None` if the hard limit is reached.
    pub(super) fn get(&self, share: &S, owner: &S, now_ms: i64) -> Option<Arc<Meter>> {
        let mut table = self.table.lock();
        if let Some(existing) = table.by_share.get(share) {
            return Some(existing.meter.clone());
        }
        if now_ms - table.expired_at_ms >= EXPIRY_INTERVAL_MS {
            table.expire_idle(self.windows, now_ms);
        }
        let owned = table.owned.get(owner).copied().unwrap_or(0);
        let has_capacity = table.by_share.len() < METERS_MAX && owned < self.owned_max;
        let share = if has_capacity { share } else { owner };
        if let Some(existing) = table.by_share.get(share) {
            return Some(existing.meter.clone());
        }
        if table.by_share.len() >= OWNERS_MAX {
            return None;
        }
        if share != owner {
            table.owned.insert(owner.clone(), owned + 1);
        }
        let meter = Arc::new(Meter::new(self.windows, now_ms));
        table.by_share.insert(share.clone(), Owned { owner: owner.clone(), meter: meter.clone() });
        Some(meter)
    }

    pub(super) fn snapshots(&self, now_ms: i64) -> Vec<MeterSnapshot<S>> {
        let mut table = self.table.lock();
        table.expire_idle(self.windows, now_ms);
        table.by_share.iter().map(|(share, owned)| owned.meter.snapshot(share, now_ms)).collect()
    }
}

impl<S: Clone + Eq + Hash> MeterTable<S> {
    fn expire_idle(&mut self, windows: Windows, now_ms: i64) {
        self.expired_at_ms = now_ms;
        let is_many = self.by_share.len() > EAGER_EXPIRY_THRESHOLD;
        let idle_max_ms = if is_many { windows.span_ms() } else { IDLE_MAX_MS };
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

impl State {
    fn record(&mut self, amount: f64, windows: Windows, now_ms: i64) -> MeasuredRate {
        self.seen_ms = now_ms;
        self.rate.record(amount, windows, now_ms);
        self.rate.measure(windows, now_ms)
    }

    /// Adds `amount` to a leaky bucket that drains at `limit` per second, and returns its contents.
    fn owe(&mut self, amount: f64, limit: f64, now_ms: i64) -> f64 {
        let elapsed_ms = (now_ms - self.owed_at_ms).max(0);
        self.owed_at_ms += elapsed_ms;
        self.owed = (self.owed - limit * elapsed_ms as f64 / 1000.0).max(0.0) + amount;
        self.owed
    }
}

impl Meter {
    pub(super) fn new(windows: Windows, now_ms: i64) -> Self {
        let state = Mutex::new(State { seen_ms: now_ms, ..State::default() });
        Self { windows, state, sum_max: AtomicU64::new(0), owed_max: AtomicU64::new(0) }
    }

    /// Records usage and returns the new rate.
    pub(super) fn record(&self, amount: f64, now_ms: i64) -> MeasuredRate {
        self.state.lock().record(amount, self.windows, now_ms)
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

    /// Like [`Meter::record`], for the meter of a request quota of `limit`. It also adds to the backlog.
    pub(super) fn record_time(&self, amount: f64, limit: f64, now_ms: i64) -> MeasuredRate {
        let mut state = self.state.lock();
        self.owed_max.store(state.owe(amount, limit, now_ms).to_bits(), Relaxed);
        let measured = state.record(amount, self.windows, now_ms);
        let sum = measured.per_second * measured.window_ms as f64 / 1000.0;
        self.sum_max.store(sum.to_bits(), Relaxed);
        measured
    }

    /// Returns the milliseconds until the time that `limit` has not yet covered is at most the quota of all windows, or 0.
    pub(super) fn time_backlog_ms(&self, limit: f64, now_ms: i64) -> u64 {
        // The cast saturates.
        let backlog_ms = |owed: f64| (owed / limit * 1000.0 - self.windows.span_ms() as f64) as u64;
        if backlog_ms(f64::from_bits(self.owed_max.load(Relaxed))) == 0 {
            return 0;
        }
        backlog_ms(self.state.lock().owe(0.0, limit, now_ms))
    }

    /// Returns the milliseconds until the rate of the recorded time falls to `limit`, or `None` if it does not exceed it.
    pub(super) fn time_excess_ms(&self, limit: f64, now_ms: i64) -> Option<i64> {
        if f64::from_bits(self.sum_max.load(Relaxed)) <= self.windows.max_burst(limit) {
            return None;
        }
        self.state.lock().rate.measure(self.windows, now_ms).excess_ms(limit)
    }

    pub(super) fn record_throttle(&self, throttle_ms: i64, now_ms: i64) {
        let mut state = self.state.lock();
        state.throttle_times.record(throttle_ms as f64, THROTTLE_WINDOWS, now_ms);
    }

    pub(super) fn snapshot<S: Clone>(&self, share: &S, now_ms: i64) -> MeterSnapshot<S> {
        let mut state = self.state.lock();
        let per_second = state.rate.measure(self.windows, now_ms).per_second;
        let throttle_ms = state.throttle_times.average(THROTTLE_WINDOWS, now_ms);
        MeterSnapshot { share: share.clone(), per_second, throttle_ms }
    }
}
