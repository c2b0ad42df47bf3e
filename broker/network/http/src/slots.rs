//! Limits the connections of one listener.
//!
//! Unauthenticated and authenticated connections have separate limits, so neither kind can displace the other. A connection
//! is authenticated from its first [`Connection::begin`].
//!
//! - At the unauthenticated limit, a new connection closes the oldest such connection, even during a request. If one
//!   address has more than half of them, it loses its oldest instead.
//! - At the authenticated limit, the connection that has been idle longest is closed. There always is one, because
//!   users share the requests in progress fairly.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use node_common::fair_pool::{Charge, FairPool};
use node_common::rlimit::HttpConnectionLimits;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The time that a new connection has to authenticate, or to get a response, while the listener is full.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The grace period during a flood. A probe waits behind the whole accept queue, which must drain before it times out.
const FLOOD_GRACE_PERIOD: Duration = Duration::from_millis(200);

/// The time at which a connection joined a queue, and the number of the connection.
type QueueKey = (Instant, u64);

#[derive(Debug)]
pub(crate) struct Slots {
    limits: HttpConnectionLimits,
    queues: Mutex<Queues>,
    /// The requests in progress, by user.
    requests: FairPool<String>,
    /// Notified when an unauthenticated connection closes or authenticates.
    freed: Notify,
}

/// The connections that may be closed, with the signal that closes each.
#[derive(Debug, Default)]
struct Queues {
    unauthenticated: BTreeMap<QueueKey, (IpAddr, Arc<Notify>)>,
    idle: BTreeMap<QueueKey, Arc<Notify>>,
    /// The unauthenticated connections that were closed since half of their slots were last free. Many of them indicate a
    /// flood, because the clients of a burst authenticate within their grace period.
    evictions: usize,
}

/// An HTTP connection. Each of its requests has it as an extension.
#[derive(Clone, Debug)]
pub struct Connection(Arc<Slot>);

#[derive(Debug)]
struct Slot {
    slots: Arc<Slots>,
    key: Mutex<QueueKey>,
    close: Arc<Notify>,
}

/// An authenticated request. Its connection is not closed for another one until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct InProgress {
    slot: Arc<Slot>,
    _charge: Charge<String>,
}

impl Slots {
    pub(crate) fn new(limits: HttpConnectionLimits) -> Arc<Self> {
        let requests = FairPool::new(limits.authenticated);
        Arc::new(Self { limits, queues: Mutex::default(), requests, freed: Notify::new() })
    }

    /// Waits for a slot for a new connection. Only one task may call this.
    pub(crate) async fn admit(self: &Arc<Self>, number: u64, peer: IpAddr) -> Connection {
        while let Some(deadline) = self.make_room() {
            let _expired = timeout_at(deadline, self.freed.notified()).await;
        }
        let key = (Instant::now(), number);
        let close = Arc::new(Notify::new());
        self.queues.lock().unauthenticated.insert(key, (peer, close.clone()));
        Connection(Arc::new(Slot { slots: self.clone(), key: Mutex::new(key), close }))
    }

    /// Frees a slot if necessary, or returns the time at which that will be possible.
    fn make_room(&self) -> Option<Instant> {
        let mut queues = self.queues.lock();
        let half = self.limits.unauthenticated / 2;
        if queues.unauthenticated.len() < half {
            queues.evictions = 0;
        }
        if queues.unauthenticated.len() < self.limits.unauthenticated {
            return None;
        }
        let key = queues.next_to_close()?;
        let is_flood = queues.evictions > half;
        let deadline = key.0 + if is_flood { FLOOD_GRACE_PERIOD } else { GRACE_PERIOD };
        if Instant::now() < deadline {
            return Some(deadline);
        }
        queues.evictions += 1;
        queues.unauthenticated.remove(&key)?.1.notify_one();
        None
    }
}

impl Queues {
    /// Returns the oldest unauthenticated connection of the address that has more than half of them, or else of all.
    fn next_to_close(&self) -> Option<QueueKey> {
        let mut by_address = BTreeMap::new();
        for (key, (peer, _)) in &self.unauthenticated {
            let (oldest, count) = by_address.entry(*peer).or_insert((*key, 0));
            *count += 1;
            if *count > self.unauthenticated.len() / 2 {
                return Some(*oldest);
            }
        }
        self.unauthenticated.keys().next().copied()
    }
}

impl Connection {
    /// Starts an authenticated request. Returns `None` if the requests of `user` already have their share of the connections.
    pub fn begin(&self, user: &str) -> Option<InProgress> {
        let slots = &self.0.slots;
        let charge = slots.requests.try_charge(user.to_owned(), 1).ok()?;
        self.0.leave_queue();
        let mut queues = slots.queues.lock();
        if queues.idle.len() + slots.requests.total() > slots.limits.authenticated
            && let Some((_, close)) = queues.idle.pop_first()
        {
            close.notify_one();
        }
        Some(InProgress { slot: self.0.clone(), _charge: charge })
    }

    /// Closes the connection without sending the rest of its response.
    pub fn close(&self) {
        self.0.close.notify_one();
    }

    /// Waits until the connection must be closed.
    pub(crate) async fn closed(&self) {
        self.0.close.notified().await;
    }
}

impl Slot {
    fn leave_queue(&self) {
        let key = *self.key.lock();
        let mut queues = self.slots.queues.lock();
        queues.idle.remove(&key);
        if queues.unauthenticated.remove(&key).is_some() {
            self.slots.freed.notify_one();
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.leave_queue();
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut key = self.slot.key.lock();
        key.0 = Instant::now();
        self.slot.slots.queues.lock().idle.insert(*key, self.slot.close.clone());
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const PEER: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    const LIMITS: HttpConnectionLimits =
        HttpConnectionLimits { unauthenticated: 2, authenticated: 8 };

    async fn is_closed(connection: &Connection) -> bool {
        timeout_at(Instant::now(), connection.closed()).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn unauthenticated_connections_displace_only_each_other() {
        let slots = Slots::new(LIMITS);
        let idle = slots.admit(0, PEER).await;
        drop(idle.begin("alice"));
        let busy = slots.admit(1, PEER).await;
        let _request = busy.begin("alice").unwrap();
        let [first, second] = [slots.admit(2, PEER).await, slots.admit(3, PEER).await];
        assert!(slots.make_room().is_some(), "both connections are in their grace period");
        let _third = slots.admit(4, PEER).await;
        for (connection, expected) in [(first, true), (second, false), (idle, false), (busy, false)]
        {
            assert_eq!(is_closed(&connection).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_drains_quickly_and_displaces_only_itself() {
        let slots = Slots::new(HttpConnectionLimits { unauthenticated: 64, authenticated: 8 });
        let start = Instant::now();
        let other = slots.admit(0, Ipv4Addr::new(10, 0, 0, 1).into()).await;
        let mut flood = Vec::new();
        for number in 1..=8 * 64 {
            flood.push(slots.admit(number, PEER).await);
        }
        assert!(start.elapsed() < 3 * GRACE_PERIOD, "{:?} of simulated time", start.elapsed());
        assert!(!is_closed(&other).await && is_closed(&flood[0]).await);

        // A burst after the flood has the whole grace period again.
        flood.clear();
        for number in 1000..1063 {
            flood.push(slots.admit(number, PEER).await);
        }
        assert_eq!(slots.make_room(), Some(Instant::now() + GRACE_PERIOD));
    }

    #[tokio::test(start_paused = true)]
    async fn a_user_cannot_take_all_connections() {
        let slots = Slots::new(LIMITS);
        let mut connections = Vec::new();
        let mut requests = Vec::new();
        for number in 0..7 {
            connections.push(slots.admit(number, PEER).await);
            requests.extend(connections.last().unwrap().begin("alice"));
        }
        assert_eq!(requests.len(), 6);
        for number in 7..10 {
            connections.push(slots.admit(number, PEER).await);
            assert!(connections.last().unwrap().begin("bob").is_some());
        }
        for (number, connection) in connections.iter().enumerate() {
            assert_eq!(is_closed(connection).await, number == 7, "{number}");
        }
    }
}
