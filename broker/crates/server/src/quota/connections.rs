//! How fast connections may come: to this broker, to one listener, from one address (KIP-402, KIP-612).
//!
//! Who comes too fast to the broker or a listener waits for his turn, and so does who comes after him.
//! An address that is too fast is not served: its connection stays open for a moment and is closed then,
//! for else its client would be back at once.
//!
//! Who has one IPv6 address has as many as he likes. So the addresses of a network share a limit once very
//! many of them have come, and nobody else is refused for them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use broker_common::clock::Clock;
use broker_config::ConnectionRateConfig;
use broker_config::quota::Windows;
use controller::image::client_quotas::ClientQuotasImage;
use parking_lot::Mutex;

use super::addresses::Addresses;
use super::meters::{Meter, Metered, Meters};

/// The number of addresses in one IPv6 network (/64) that are metered separately; further addresses share the
/// network's meter. This only bounds memory. It is high because a whole Kubernetes cluster can be in one network.
const ADDRESSES_MAX: usize = 25_000;

/// The bits of an IPv6 address that its user cannot choose.
const NETWORK_MASK: u128 = !(u64::MAX as u128);

/// What is to be done with a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    Serve,
    /// It is served after this time, and others of its listener not before.
    Wait(Duration),
    /// Its address has made too many: it is closed after this time.
    Refuse(Duration),
}

/// Measures how fast connections come, and holds them up.
#[derive(Debug)]
pub struct ConnectionRates {
    clock: Clock,
    windows: Windows,
    config: ArcSwap<ConnectionRateConfig>,
    addresses: Arc<Addresses>,
    of_broker: Meter,
    by_listener: Mutex<BTreeMap<Arc<str>, Arc<Meter>>>,
    /// Those that have a limit.
    by_address: Meters<IpAddr>,
}

impl ConnectionRates {
    pub fn new(clock: Clock, windows: Windows, config: ConnectionRateConfig) -> Self {
        Self {
            clock,
            windows,
            config: ArcSwap::from_pointee(config),
            addresses: Arc::default(),
            of_broker: Meter::new(windows, 0),
            by_listener: Mutex::default(),
            by_address: Meters::new(windows, ADDRESSES_MAX),
        }
    }

    /// Takes over changed settings.
    pub fn configure(&self, config: ConnectionRateConfig) {
        self.config.store(Arc::new(config));
    }

    /// Takes over what operators have set for addresses.
    pub fn follow(&self, quotas: &ClientQuotasImage) {
        self.addresses.follow(quotas);
    }

    /// A connection has come from an address.
    pub fn arrive(&self, from: IpAddr, listener: &Arc<str>) -> Arrival {
        self.arrive_at(from, listener, self.clock.monotonic_ms())
    }

    pub fn arrive_at(&self, from: IpAddr, listener: &Arc<str>, now_ms: i64) -> Arrival {
        let from = from.to_canonical();
        // Without room for one more it is as if there were no limit: it is for one address, not for all.
        if let Some(limit) = self.addresses.limit(from)
            && let Some(meter) = self.by_address.of(&from, &self.owner(from), now_ms)
            && let Some(pause) = self.count(&meter, limit, now_ms)
        {
            // It does not come in, so it does not count.
            meter.record(-1.0, now_ms);
            return Arrival::Refuse(pause);
        }
        let config = self.config.load();
        let meter = self.of_listener(listener, now_ms);
        let limit = config.by_listener.get(&**listener).copied();
        let mut pause = self.count(&meter, limit.unwrap_or(config.of_broker), now_ms);
        if config.exempt.as_deref() != Some(&**listener) {
            pause = pause.max(self.count(&self.of_broker, config.of_broker, now_ms));
        }
        pause.map_or(Arrival::Serve, Arrival::Wait)
    }

    /// Notes a connection. Returns for how long there may be no more, at most one sample.
    fn count(&self, meter: &Meter, limit: f64, now_ms: i64) -> Option<Duration> {
        let excess_ms = meter.record(1.0, now_ms).excess_ms(limit)?.min(self.windows.sample_ms);
        meter.note_throttled(excess_ms, now_ms);
        u64::try_from(excess_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis)
    }

    /// With whom an address is measured if there are too many.
    fn owner(&self, address: IpAddr) -> IpAddr {
        match address {
            IpAddr::V6(v6) if !self.addresses.is_named(address) => {
                IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & NETWORK_MASK))
            }
            _ => address,
        }
    }

    fn of_listener(&self, listener: &Arc<str>, now_ms: i64) -> Arc<Meter> {
        let mut meters = self.by_listener.lock();
        let new = || Arc::new(Meter::new(self.windows, now_ms));
        meters.entry(listener.clone()).or_insert_with(new).clone()
    }

    /// How fast connections come to each listener that ever had one.
    pub fn listeners(&self) -> Vec<Metered<Arc<str>>> {
        let now_ms = self.clock.monotonic_ms();
        let meters = self.by_listener.lock();
        meters.iter().map(|(listener, meter)| meter.show(listener, now_ms)).collect()
    }

    /// How fast they come from each address that has a limit.
    pub fn addresses(&self) -> Vec<Metered<IpAddr>> {
        self.by_address.all(self.clock.monotonic_ms())
    }
}
