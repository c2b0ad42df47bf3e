//! Connection limits: `max.connections`, `max.connections.per.ip` and its overrides.
//!
//! The limits can change at runtime, and then apply to new connections.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::TooManyConnections;

/// This many unauthenticated connections get the idle timeout to authenticate. Their TLS handshakes hold at most
/// 64 KiB each.
const SLOW_LOGINS_MAX: usize = 256;

/// The limits on open connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The limit for all listeners together, except the exempt ones.
    pub max_connections: usize,
    pub max_by_listener: BTreeMap<String, usize>,
    /// The listeners for other nodes. Only their own limits apply to them.
    pub exempt: Vec<String>,
    pub max_per_ip: usize,
    pub per_ip_overrides: HashMap<IpAddr, usize>,
}

/// Counts the open connections of all listeners.
#[derive(Debug)]
pub struct OpenConnections {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    limits: ConnectionLimits,
    open: usize,
    open_by_ip: HashMap<IpAddr, usize>,
    open_by_listener: BTreeMap<Arc<str>, usize>,
    /// The connections that have not authenticated yet.
    unauth: usize,
    unauth_by_ip: HashMap<IpAddr, usize>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    connections: Arc<OpenConnections>,
    ip: IpAddr,
    listener: Arc<str>,
    is_unauthenticated: AtomicBool,
    /// Whether few other connections were unauthenticated when this one was admitted.
    pub(crate) may_authenticate_slowly: bool,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        let no_limit = i32::MAX as usize;
        Self {
            max_connections: no_limit,
            max_by_listener: BTreeMap::new(),
            exempt: Vec::new(),
            max_per_ip: no_limit,
            per_ip_overrides: HashMap::new(),
        }
    }
}

impl OpenConnections {
    /// Creates a counter with no open connections.
    pub fn new(limits: ConnectionLimits) -> Arc<Self> {
        let state = State {
            limits,
            open: 0,
            open_by_ip: HashMap::new(),
            open_by_listener: BTreeMap::new(),
            unauth: 0,
            unauth_by_ip: HashMap::new(),
        };
        Arc::new(Self { state: Mutex::new(state) })
    }

    /// Replaces the limits for new connections.
    pub fn set_limits(&self, limits: ConnectionLimits) {
        self.state.lock().limits = limits;
    }

    /// Returns the number of open connections.
    pub fn open(&self) -> usize {
        self.state.lock().open
    }

    /// Returns the open connections and their limit, for the node and for the address that is closest to its limit.
    pub fn usage(&self) -> [(usize, usize); 2] {
        let state = self.state.lock();
        let limits = &state.limits;
        let by_ip = state.open_by_ip.iter().map(|(ip, open)| {
            (*open, limits.per_ip_overrides.get(ip).copied().unwrap_or(limits.max_per_ip))
        });
        let fullest = by_ip.max_by_key(|(open, max)| (open * 100 / max.max(&1), *open));
        [(state.open, limits.max_connections), fullest.unwrap_or((0, limits.max_per_ip))]
    }

    /// Returns the number of open connections of each listener that has ever had one.
    pub fn open_by_listener(&self) -> BTreeMap<Arc<str>, usize> {
        self.state.lock().open_by_listener.clone()
    }

    /// Admits a new connection. It counts as unauthenticated until [`ConnectionPermit::mark_authenticated`], and one
    /// address may have at most `unauth_max` such connections.
    ///
    /// # Errors
    /// A limit is reached.
    pub fn admit(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
        unauth_max: usize,
    ) -> Result<ConnectionPermit, TooManyConnections> {
        // A dual-stack listener shows IPv4 clients as mapped IPv6 addresses.
        let ip = ip.to_canonical();
        let mut state = self.state.lock();
        let ConnectionLimits { max_connections, max_by_listener, exempt, .. } = &state.limits;
        let open_on = |name: &str| state.open_by_listener.get(name).copied().unwrap_or(0);
        if max_by_listener.get(&**listener).is_some_and(|max| open_on(listener) >= *max) {
            return Err(TooManyConnections::Listener(open_on(listener)));
        }
        let of_clients = state.open - exempt.iter().map(|name| open_on(name)).sum::<usize>();
        if of_clients >= *max_connections && !exempt.iter().any(|name| **name == **listener) {
            return Err(TooManyConnections::Broker(of_clients));
        }
        let limit = state.limits.per_ip_overrides.get(&ip).copied();
        let limit = limit.unwrap_or(state.limits.max_per_ip);
        let from_ip = state.open_by_ip.get(&ip).copied().unwrap_or(0);
        if from_ip >= limit {
            return Err(TooManyConnections::Ip(from_ip));
        }
        let unauth = state.unauth_by_ip.get(&ip).copied().unwrap_or(0);
        if unauth >= unauth_max {
            return Err(TooManyConnections::Unauthenticated(unauth));
        }
        state.unauth_by_ip.insert(ip, unauth + 1);
        state.open_by_ip.insert(ip, from_ip + 1);
        state.open += 1;
        state.unauth += 1;
        *state.open_by_listener.entry(listener.clone()).or_default() += 1;
        let is_unauthenticated = AtomicBool::new(true);
        Ok(ConnectionPermit {
            connections: self.clone(),
            ip,
            listener: listener.clone(),
            is_unauthenticated,
            may_authenticate_slowly: state.unauth <= SLOW_LOGINS_MAX,
        })
    }
}

impl ConnectionPermit {
    /// Records that the client has authenticated, or that the listener does not require it.
    pub fn mark_authenticated(&self) {
        self.uncount_unauthenticated(&mut self.connections.state.lock());
    }

    fn uncount_unauthenticated(&self, state: &mut State) {
        if self.is_unauthenticated.swap(false, Ordering::Relaxed) {
            state.unauth -= 1;
            decrement(&mut state.unauth_by_ip, self.ip);
        }
    }
}

fn decrement(counts: &mut HashMap<IpAddr, usize>, ip: IpAddr) {
    if let Some(count) = counts.get_mut(&ip) {
        *count -= 1;
        if *count == 0 {
            counts.remove(&ip);
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut state = self.connections.state.lock();
        state.open -= 1;
        if let Some(count) = state.open_by_listener.get_mut(&self.listener) {
            *count -= 1;
        }
        decrement(&mut state.open_by_ip, self.ip);
        self.uncount_unauthenticated(&mut state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enforces_broker_and_per_ip_limits() {
        let [a, b] = ["10.0.0.1", "::ffff:10.0.0.2"].map(|ip| ip.parse::<IpAddr>().unwrap());
        let limits = ConnectionLimits {
            max_connections: 3,
            max_per_ip: 1,
            per_ip_overrides: HashMap::from([("10.0.0.2".parse().unwrap(), 5)]),
            ..ConnectionLimits::default()
        };
        let connections = OpenConnections::new(limits);
        let l: Arc<str> = "PLAINTEXT".into();
        let first = connections.admit(a, &l, 9).unwrap();
        assert_eq!(connections.admit(a, &l, 9).unwrap_err(), TooManyConnections::Ip(1));
        let _others = [connections.admit(b, &l, 9).unwrap(), connections.admit(b, &l, 9).unwrap()];
        assert_eq!(connections.admit(b, &l, 9).unwrap_err(), TooManyConnections::Broker(3));
        drop(first);
        assert_eq!(connections.open(), 2);
        assert_eq!(connections.open_by_listener()[&l], 2);
        connections.admit(a, &l, 9).unwrap();
    }
    #[test]
    fn limits_unauthenticated_connections_per_ip() {
        let [a, b] = ["10.0.0.1", "10.0.0.2"].map(|ip| ip.parse::<IpAddr>().unwrap());
        let connections = OpenConnections::new(ConnectionLimits::default());
        let l: Arc<str> = "SASL_SSL".into();
        let first = connections.admit(a, &l, 2).unwrap();
        let _second = connections.admit(a, &l, 2).unwrap();
        assert_eq!(
            connections.admit(a, &l, 2).unwrap_err(),
            TooManyConnections::Unauthenticated(2)
        );
        let _other = connections.admit(b, &l, 2).unwrap();
        first.mark_authenticated();
        first.mark_authenticated();
        let _third = connections.admit(a, &l, 2).unwrap();
        // Closing an authenticated connection does not free an unauthenticated slot.
        drop(first);
        assert_eq!(
            connections.admit(a, &l, 2).unwrap_err(),
            TooManyConnections::Unauthenticated(2)
        );
    }
}
