//! Produce, fetch and request quotas of clients.
//!
//! Without quotas, a request costs one atomic load. With quotas, each connection caches those of its client, so that
//! different clients share no lock.
//!
//! Client IDs are untrusted. Long ones are shortened, the number per user is bounded, and unauthenticated connections
//! are not tracked.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use aws_lc_rs::digest;
use broker_config::quota::Windows;
use broker_security::context::{ConnectionInfo, without_secret};
use controller::image::client_quotas::{ClientQuotasImage, QuotaKey, QuotaLimit, QuotaScope};
use node_common::clock::Clock;
use parking_lot::Mutex;
use protocol_codec::ApiKey;

use super::cpu_time::CpuTime;
use super::meters::{Meter, MeterSnapshot, Meters};
use super::{Quota, Usage};

/// The quotas enforced here. The controller enforces mutation quotas, and the listeners enforce connection quotas.
const KEYS: [QuotaKey; 3] =
    [QuotaKey::ProducerByteRate, QuotaKey::ConsumerByteRate, QuotaKey::RequestPercentage];

/// Converts CPU seconds to the unit of `request_percentage`.
const PERCENT: f64 = 100.0;

/// The maximum number of separately metered client IDs per user.
const CLIENT_IDS_MAX: usize = 25_000;

/// A longer client ID is replaced by its prefix and its digest.
const CLIENT_ID_BYTES_MAX: usize = 128;
const CLIENT_ID_PREFIX_BYTES: usize = 60;

/// Meters all clients and throttles those that exceed their quota.
#[derive(Debug)]
pub struct ClientQuotas {
    clock: Clock,
    rules: ArcSwap<Rules>,
    /// The generation of the current rules, or 0 if no quota is set.
    generation: AtomicU64,
    meters: [Meters<QuotaScope>; KEYS.len()],
}

/// A snapshot of the configured quotas.
#[derive(Debug, Default)]
struct Rules {
    generation: u64,
    quotas: ClientQuotasImage,
    limits_cpu_time: bool,
}

/// The quota state of one connection.
#[derive(Debug, Default)]
struct ConnectionQuotaState {
    client: Mutex<Option<CachedClient>>,
}

/// The cached quotas of the client that sent the connection's last request.
#[derive(Debug)]
struct CachedClient {
    generation: u64,
    user: Arc<str>,
    /// Shortened by [`shorten`].
    client_id: Box<str>,
    charges: [Option<Charge>; KEYS.len()],
    /// See [`Quota::take_exceeded`].
    exceeded: Cell<Option<QuotaKey>>,
}

#[derive(Debug)]
struct Charge {
    meter: Arc<Meter>,
    limit: f64,
}

impl ClientQuotas {
    /// Creates a manager with no quotas set.
    pub fn new(clock: Clock, windows: Windows) -> Self {
        Self {
            clock,
            rules: ArcSwap::default(),
            generation: AtomicU64::new(0),
            meters: KEYS.map(|_| Meters::new(windows, CLIENT_IDS_MAX)),
        }
    }

    /// Applies the quotas from the metadata. The measured rates are kept.
    pub fn update(&self, quotas: &ClientQuotasImage) {
        let has_any = KEYS.into_iter().any(|key| quotas.has(key));
        let generation = self.rules.load().generation + 1;
        let limits_cpu_time = quotas.has(QuotaKey::RequestPercentage);
        self.rules.store(Arc::new(Rules { generation, quotas: quotas.clone(), limits_cpu_time }));
        self.generation.store(if has_any { generation } else { 0 }, Ordering::Release);
    }

    /// Like [`Quota::record`], at the given [`Clock::monotonic_ms`] time.
    pub fn record_at(&self, usage: &Usage<'_>, now_ms: i64) -> Duration {
        let generation = self.generation.load(Ordering::Acquire);
        if generation == 0 {
            return Duration::ZERO;
        }
        let cpu_time = usage.connection.extensions.get::<CpuTime>().take();
        if usage.is_inter_broker || usage.connection.is_unauthenticated() {
            return Duration::ZERO;
        }
        let used = |key| match key {
            QuotaKey::ProducerByteRate if usage.api == ApiKey::Produce => {
                Some(usage.request_bytes as f64)
            }
            QuotaKey::ConsumerByteRate if usage.api == ApiKey::ShareFetch => {
                Some(usage.acquired_bytes as f64)
            }
            QuotaKey::RequestPercentage => Some(cpu_time.as_secs_f64() * PERCENT),
            _ => None,
        };
        let throttle_ms = self.with_client(usage.connection, usage.client_id, now_ms, |client| {
            let charges = KEYS.into_iter().zip(&self.meters).zip(&client.charges);
            let times = charges.filter_map(|((key, meters), charge)| {
                let charge = charge.as_ref()?;
                let amount = used(key)?;
                let measured = match key {
                    QuotaKey::RequestPercentage => {
                        charge.meter.record_time(amount, charge.limit, now_ms)
                    }
                    _ => charge.meter.record(amount, now_ms),
                };
                let excess_ms = measured.excess_ms(charge.limit)?;
                let throttle_ms = match key {
                    QuotaKey::RequestPercentage => cap_to_sample(excess_ms, meters.windows()),
                    _ => excess_ms,
                };
                charge.meter.record_throttle(throttle_ms, now_ms);
                Some((throttle_ms, key))
            });
            let Some((throttle_ms, key)) = times.max_by_key(|(ms, _)| *ms) else { return 0 };
            client.exceeded.set(Some(key));
            throttle_ms
        });
        Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0))
    }

    /// Like [`Quota::cpu_backlog`], at the given [`Clock::monotonic_ms`] time.
    pub fn cpu_backlog_at(
        &self,
        connection: &ConnectionInfo,
        client_id: &str,
        now_ms: i64,
    ) -> Duration {
        if connection.is_unauthenticated() {
            return Duration::ZERO;
        }
        let backlog_ms = self.with_client(connection, client_id, now_ms, |client| {
            let [_, _, charge] = &client.charges;
            charge.as_ref().map_or(0, |charge| charge.meter.time_backlog_ms(charge.limit, now_ms))
        });
        Duration::from_millis(backlog_ms)
    }

    /// Like [`Quota::admit_fetch`], at the given [`Clock::monotonic_ms`] time.
    pub fn admit_fetch_at(
        &self,
        connection: &ConnectionInfo,
        client_id: &str,
        bytes: usize,
        now_ms: i64,
    ) -> Duration {
        let [_, _, request] = &self.meters;
        let throttle_ms = self.with_client(connection, client_id, now_ms, |client| {
            let [_, fetch_charge, request_charge] = &client.charges;
            // The CPU time of this request is recorded with its response.
            let excess_ms = request_charge.as_ref().and_then(|charge| {
                let excess_ms = charge.meter.time_excess_ms(charge.limit, now_ms)?;
                Some(cap_to_sample(excess_ms, request.windows()))
            });
            if let Some(excess_ms) = excess_ms {
                client.exceeded.set(Some(QuotaKey::RequestPercentage));
                return excess_ms;
            }
            let Some(Charge { meter, limit }) = fetch_charge else { return 0 };
            let Err(excess_ms) = meter.admit(bytes as f64, *limit, now_ms) else { return 0 };
            meter.record_throttle(excess_ms, now_ms);
            client.exceeded.set(Some(QuotaKey::ConsumerByteRate));
            excess_ms
        });
        Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0))
    }

    /// Returns the current usage of all metered entities, by quota type.
    pub fn metered(&self) -> impl Iterator<Item = (QuotaKey, Vec<MeterSnapshot<QuotaScope>>)> {
        self.metered_at(self.clock.monotonic_ms())
    }

    /// Like [`Self::metered`], at the given [`Clock::monotonic_ms`] time.
    pub fn metered_at(
        &self,
        now_ms: i64,
    ) -> impl Iterator<Item = (QuotaKey, Vec<MeterSnapshot<QuotaScope>>)> {
        KEYS.into_iter().zip(&self.meters).map(move |(key, meters)| (key, meters.snapshots(now_ms)))
    }

    /// Calls `act` with the client's quotas, refreshing the connection's cache if needed.
    fn with_client<T>(
        &self,
        connection: &ConnectionInfo,
        client_id: &str,
        now_ms: i64,
        act: impl FnOnce(&CachedClient) -> T,
    ) -> T {
        let user = &connection.principal().name;
        let generation = self.generation.load(Ordering::Acquire);
        let short_id = shorten(client_id);
        let mut client = connection.extensions.get::<ConnectionQuotaState>().client.lock();
        let cached = client.take().filter(|cached| {
            cached.generation == generation
                && cached.user == *user
                && *cached.client_id == *short_id
        });
        let cached = cached.unwrap_or_else(|| self.client(user, client_id, now_ms));
        act(client.insert(cached))
    }

    fn client(&self, user: &Arc<str>, client_id: &str, now_ms: i64) -> CachedClient {
        let rules = self.rules.load();
        let owner = QuotaScope { user: user.clone(), ..QuotaScope::default() };
        let short_id = shorten(client_id);
        let charge = |(key, meters): (QuotaKey, &Meters<QuotaScope>)| {
            let QuotaLimit { scope: mut share, amount } =
                rules.quotas.limit(key, user, client_id)?;
            if !share.client_id.is_empty() {
                share.client_id = Arc::from(&*short_id);
            }
            Some(Charge { meter: meters.get(&share, &owner, now_ms)?, limit: amount })
        };
        let [produce, fetch, request] = &self.meters;
        CachedClient {
            generation: rules.generation,
            user: user.clone(),
            client_id: (&*short_id).into(),
            charges: [(KEYS[0], produce), (KEYS[1], fetch), (KEYS[2], request)].map(charge),
            exceeded: Cell::new(None),
        }
    }
}

impl Quota for ClientQuotas {
    fn record(&self, usage: &Usage<'_>) -> Duration {
        if self.generation.load(Ordering::Acquire) == 0 {
            return Duration::ZERO;
        }
        self.record_at(usage, self.clock.monotonic_ms())
    }

    fn fetch_bytes_max(&self, connection: &ConnectionInfo, client_id: &str) -> usize {
        if self.generation.load(Ordering::Acquire) == 0 {
            return usize::MAX;
        }
        let [_, fetch, _] = &self.meters;
        let now_ms = self.clock.monotonic_ms();
        self.with_client(connection, client_id, now_ms, |client| {
            let [_, charge, _] = &client.charges;
            charge.as_ref().map_or(usize::MAX, |charge| {
                // The cast saturates.
                fetch.windows().max_burst(charge.limit) as usize
            })
        })
    }

    fn admit_fetch(&self, connection: &ConnectionInfo, client_id: &str, bytes: usize) -> Duration {
        if self.generation.load(Ordering::Acquire) == 0 {
            return Duration::ZERO;
        }
        self.admit_fetch_at(connection, client_id, bytes, self.clock.monotonic_ms())
    }

    fn cpu_backlog(&self, connection: &ConnectionInfo, client_id: &str) -> Duration {
        if !self.wants_cpu_time() {
            return Duration::ZERO;
        }
        self.cpu_backlog_at(connection, client_id, self.clock.monotonic_ms())
    }

    fn take_exceeded(&self, connection: &ConnectionInfo) -> Option<QuotaKey> {
        connection.extensions.get::<ConnectionQuotaState>().client.lock().as_ref()?.exceeded.take()
    }

    fn wants_cpu_time(&self) -> bool {
        self.generation.load(Ordering::Acquire) != 0 && self.rules.load().limits_cpu_time
    }
}

/// Caps the throttle time of the request quota at one sample, as Kafka does. [`Quota::cpu_backlog`] covers the rest.
fn cap_to_sample(excess_ms: i64, windows: Windows) -> i64 {
    excess_ms.min(windows.sample_ms)
}

/// Returns the client ID, or its prefix and SHA-256 digest if it is too long or contains a secret. The result appears
/// in metrics.
fn shorten(client_id: &str) -> Cow<'_, str> {
    let public = without_secret(client_id);
    if client_id.len() <= CLIENT_ID_BYTES_MAX && public.len() == client_id.len() {
        return Cow::Borrowed(client_id);
    }
    let end = public.floor_char_boundary(CLIENT_ID_PREFIX_BYTES);
    let mut short = public.get(..end).unwrap_or_default().to_owned();
    short.push('~');
    for byte in digest::digest(&digest::SHA256, client_id.as_bytes()).as_ref() {
        let _ = write!(short, "{byte:02x}");
    }
    Cow::Owned(short)
}
