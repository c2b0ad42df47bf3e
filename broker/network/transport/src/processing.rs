//! The memory budget for decoding requests, processing them and building their responses.
//!
//! A request acquires its estimated cost (`Cost` in `broker_data_plane::dispatch`) before the work starts, first from its
//! principal's share and then from the total. A share is half of the total, and both queues are first in, first out, so
//! a principal with many connections delays mostly itself. Anonymous clients have one share per IP address.
//!
//! Requests wait here instead of failing, which is why this module uses semaphores and not `FairShare`. Waiting cannot
//! deadlock, because every request acquires its permits in the same order, requests between nodes acquire none, and a
//! holder that waits for its client is evicted when another request [needs the
//! memory](ProcessingBudget::blocks_others).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use broker_security::context::{ConnectionInfo, RequestContext};
use node_common::prometheus::exposition::Exposition;
use node_common::shared_timer::SharedTimer;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::budget::{UNIT_BYTES, units};
use super::buffer_permits::WaiterGuard;
use super::per_principal::{PerPrincipal, owner};

/// The number of listings (see [`Demand::is_listing`]) that one principal may run at a time.
const LISTINGS_PER_SHARE: usize = 8;

/// One request may always cost this much, so that a small budget slows large requests down without rejecting them.
const REQUEST_LIMIT_MIN_BYTES: usize = 256 << 20;

/// A long poll keeps its charge at least this long. It is the default of `fetch.max.wait.ms`.
const LONG_POLL_GRACE: Duration = Duration::from_millis(500);

/// The processing budget of a node.
#[derive(Debug)]
pub struct ProcessingBudget {
    total: Pool,
    share_units: u32,
    /// Admits one request at a time that costs more than a share.
    oversized: Arc<Semaphore>,
    shares: PerPrincipal<Pool>,
    delayed: AtomicU64,
    rejected: AtomicU64,
}

/// The total budget, or one principal's share of it.
#[derive(Debug)]
struct Pool {
    memory: Arc<Semaphore>,
    listings: Arc<Semaphore>,
    /// The number of requests that wait for this pool.
    waiting: AtomicUsize,
}

/// The memory and the permits that a request needs.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    pub bytes: usize,
    /// The response copies stored state whose size is not known in advance. Such requests are limited by count.
    pub is_listing: bool,
}

/// A part of the budget. Dropping it releases the part.
#[derive(Debug)]
pub struct Charge {
    permits: Vec<OwnedSemaphorePermit>,
    share: Arc<Pool>,
    connection: Arc<ConnectionInfo>,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.connection.charges.fetch_sub(1, Relaxed);
    }
}

impl Pool {
    fn new(units: usize, listings: usize) -> Self {
        Self {
            memory: Arc::new(Semaphore::new(units)),
            listings: Arc::new(Semaphore::new(listings)),
            waiting: AtomicUsize::new(0),
        }
    }
}

impl ProcessingBudget {
    /// Creates a budget of `bytes` for all principals together.
    pub fn new(bytes: usize) -> Self {
        let share_units = units(bytes / 2);
        Self {
            total: Pool::new(2 * share_units as usize, 2 * LISTINGS_PER_SHARE),
            share_units,
            oversized: Arc::new(Semaphore::new(1)),
            shares: PerPrincipal::default(),
            delayed: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
        }
    }

    fn total_bytes(&self) -> usize {
        2 * self.share_units as usize * UNIT_BYTES
    }

    /// Returns the highest cost, in bytes, that the contents of one request may have.
    pub fn request_limit(&self) -> usize {
        self.total_bytes().max(REQUEST_LIMIT_MIN_BYTES)
    }

    /// Counts a request that was rejected because of this budget.
    pub fn count_rejection(&self) {
        self.rejected.fetch_add(1, Relaxed);
    }

    /// Waits until the demand fits. The caller must not hold another charge for the same request.
    pub async fn charge(&self, connection: &Arc<ConnectionInfo>, demand: Demand) -> Charge {
        let mut charge = self.empty_charge(connection);
        let mut is_delayed = false;
        for (semaphore, count, waiting) in self.steps(&charge.share, demand) {
            let mut permit = semaphore.clone().try_acquire_many_owned(count).ok();
            if permit.is_none() {
                self.delayed.fetch_add(u64::from(!is_delayed), Relaxed);
                is_delayed = true;
                let _waiting = WaiterGuard::new(waiting);
                // The semaphores are never closed.
                permit = semaphore.clone().acquire_many_owned(count).await.ok();
            }
            charge.permits.extend(permit);
        }
        charge
    }

    /// Returns a charge if the demand fits now and no earlier request waits for the same memory.
    pub fn try_charge(&self, connection: &Arc<ConnectionInfo>, demand: Demand) -> Option<Charge> {
        let mut charge = self.empty_charge(connection);
        for (semaphore, count, _) in self.steps(&charge.share, demand) {
            charge.permits.push(semaphore.clone().try_acquire_many_owned(count).ok()?);
        }
        Some(charge)
    }

    /// Returns whether a request waits for memory that this connection could release.
    pub fn blocks_others(&self, connection: &ConnectionInfo) -> bool {
        connection.is_charged()
            && (self.total.waiting.load(Relaxed) > 0
                || self.share(connection).waiting.load(Relaxed) > 0)
    }

    /// Waits for `event` on behalf of a request whose client chose the deadline.
    ///
    /// Returns `None` at the deadline, or earlier if the request holds memory that another request waits for.
    pub async fn long_poll<T>(
        &self,
        context: &RequestContext,
        deadline: Instant,
        event: impl Future<Output = T>,
    ) -> Option<T> {
        let mut event = pin!(event);
        let timer = context.connection.extensions.get::<SharedTimer>();
        loop {
            let mut until = deadline;
            if context.connection.is_charged() {
                let may_end = context.received.elapsed() >= LONG_POLL_GRACE;
                if may_end && self.blocks_others(&context.connection) {
                    return None;
                }
                until = until.min(Instant::now() + LONG_POLL_GRACE);
            }
            let outcome = timer.timeout_at(until, &mut event).await;
            if outcome.is_some() || until == deadline {
                return outcome;
            }
        }
    }

    /// Returns the bytes that all principals use, and the share of one principal.
    pub fn usage(&self) -> (usize, usize) {
        let used = self.total_bytes() - self.total.memory.available_permits() * UNIT_BYTES;
        (used, self.share_units as usize * UNIT_BYTES)
    }

    /// Writes the budget's counters.
    pub fn collect(&self, out: &mut Exposition) {
        let help = "Waits of requests for processing memory (queued.max.request.bytes).";
        out.counter("barnabas_request_memory_waits_total", help, &[], self.delayed.load(Relaxed));
        let help = "Connections that were closed for lack of processing memory (queued.max.request.bytes).";
        let rejected = self.rejected.load(Relaxed);
        out.counter("barnabas_request_memory_rejections_total", help, &[], rejected);
    }

    /// Lists the permits for a demand in the order of acquisition, each with the counter of its waiters. The share
    /// comes first, so a request that waits for its own principal holds nothing that other principals need.
    fn steps<'a>(
        &'a self,
        share: &'a Pool,
        demand: Demand,
    ) -> [(&'a Arc<Semaphore>, u32, &'a AtomicUsize); 5] {
        let total = &self.total;
        let listings = u32::from(demand.is_listing);
        let memory = units(demand.bytes).min(self.share_units);
        let oversized = u32::from(units(demand.bytes) > self.share_units);
        [
            (&share.listings, listings, &share.waiting),
            (&share.memory, memory, &share.waiting),
            (&self.oversized, oversized, &total.waiting),
            (&total.listings, listings, &total.waiting),
            (&total.memory, memory, &total.waiting),
        ]
    }

    fn empty_charge(&self, connection: &Arc<ConnectionInfo>) -> Charge {
        connection.charges.fetch_add(1, Relaxed);
        let permits = Vec::with_capacity(5);
        Charge { permits, share: self.share(connection), connection: connection.clone() }
    }

    /// Returns the share of the connection's principal. A share exists while a charge refers to it.
    fn share(&self, connection: &ConnectionInfo) -> Arc<Pool> {
        self.shares
            .get(owner(connection), || Pool::new(self.share_units as usize, LISTINGS_PER_SHARE))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::task::{Context, Waker};

    use super::*;
    use broker_config::SecurityProtocol;
    use broker_security::context::{ListenerInfo, ListenerKind};

    fn connection(host: u8) -> Arc<ConnectionInfo> {
        let protocol = SecurityProtocol::Plaintext;
        let listener =
            ListenerInfo { name: "PLAINTEXT".into(), kind: ListenerKind::Broker, protocol };
        Arc::new(ConnectionInfo::new(0, &listener, SocketAddr::from(([10, 0, 0, host], 1))))
    }

    #[test]
    fn listings_that_wait_for_their_own_share_do_not_block_other_principals() {
        let budget = ProcessingBudget::new(2 << 20);
        let connections = [connection(1), connection(2)];
        let mut held = Vec::new();
        let mut queued = Vec::new();
        for connection in &connections {
            held.push(
                budget.try_charge(connection, Demand { bytes: 1, is_listing: false }).unwrap(),
            );
            for _ in 0..LISTINGS_PER_SHARE {
                let whole_share = Demand { bytes: 1 << 20, is_listing: true };
                let mut charge = Box::pin(budget.charge(connection, whole_share));
                assert!(charge.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
                queued.push(charge);
            }
        }
        assert!(budget.try_charge(&connection(3), Demand { bytes: 1, is_listing: true }).is_some());
        drop((queued, held));
    }
}
