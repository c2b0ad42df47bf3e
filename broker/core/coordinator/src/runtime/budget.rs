//! The memory budget for the state of all coordinators of a broker (`barnabas.state.max.bytes`).
//!
//! A state machine checks the budget before it lets a request grow its state, and reports the measured size afterwards.
//! Only the first step can fail, so replay, expiry and requests that add nothing are never rejected. A [`Charge`] releases
//! its bytes when it is dropped, so unloading a partition releases everything that its state machine held.
//!
//! The limit is split into two equal pools, see [`Size`]. Retained state stays for days, and a full pool of it must not
//! keep existing groups from rebalancing or existing producers from running transactions.

use std::iter::Sum;
use std::ops::{Add, AddAssign};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node_common::fair_share::{FairShare, ShareExceeded};
use node_common::principal::Principal;
use parking_lot::Mutex;

use super::marker_budget::MarkerBudget;
use super::producer_budget::ProducerBudget;

/// The names of the pools in metrics and messages, in the order of [`Size::by_pool`].
const POOLS: [&str; 2] = ["retained", "active"];

/// The principal that pays for some state. Records do not name principals, so loaded state has the owner `None`.
pub type Owner = Option<Principal>;

/// The estimated memory of some state in each pool, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Size {
    /// State that outlives its clients: groups, topologies, committed offsets, share partitions and transactional IDs.
    pub retained: usize,
    /// State that ends with a session or a transaction: members, assignments and open transactions.
    pub active: usize,
}

impl Size {
    /// The size of no state.
    pub const ZERO: Self = Self { retained: 0, active: 0 };

    /// Returns a size of `bytes` in the retained pool.
    pub const fn retained(bytes: usize) -> Self {
        Self { retained: bytes, active: 0 }
    }

    /// Returns a size of `bytes` in the active pool.
    pub const fn active(bytes: usize) -> Self {
        Self { retained: 0, active: bytes }
    }

    /// Returns by how much this size exceeds `other` in each pool, or zero where it does not.
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self {
            retained: self.retained.saturating_sub(other.retained),
            active: self.active.saturating_sub(other.active),
        }
    }

    const fn by_pool(self) -> [usize; 2] {
        [self.retained, self.active]
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { retained: self.retained + other.retained, active: self.active + other.active }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::ZERO, Add::add)
    }
}

/// The error returned when state may not grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "The limit for {pool} coordinator state is reached: {share}. Remove unused groups, members or \
     transactional IDs, or raise barnabas.state.max.bytes."
)]
pub struct StateLimitExceeded {
    pool: &'static str,
    share: ShareExceeded,
}

/// The use of one pool, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolUsage {
    pub pool: &'static str,
    pub used: usize,
    pub limit: usize,
}

/// The bytes that each principal holds in the coordinators of this broker. The default has no limit.
#[derive(Debug)]
pub struct StateBudget {
    pools: Mutex<[FairShare<Owner>; 2]>,
    /// A third pool of the same size as the other two.
    pub producers: ProducerBudget,
    /// A fourth pool of that size.
    pub markers: Mutex<MarkerBudget>,
    rejections: AtomicU64,
}

impl Default for StateBudget {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl StateBudget {
    /// Creates a budget with a limit in bytes for both pools together.
    pub fn new(limit: usize) -> Self {
        let pools = POOLS.map(|_| FairShare::new(limit / POOLS.len()));
        let producers = ProducerBudget::new(limit / POOLS.len());
        let markers = Mutex::new(MarkerBudget::new(limit / POOLS.len()));
        Self { pools: Mutex::new(pools), producers, markers, rejections: AtomicU64::new(0) }
    }

    /// Checks whether `owner` may hold `growth` more, and logs and counts a rejection. The state machines of different
    /// partitions can pass this check at the same time, so each of them can exceed the limit by one request.
    ///
    /// # Errors
    /// The owner would exceed its fair share of a pool that grows.
    pub fn check(&self, owner: &Owner, growth: Size) -> Result<(), StateLimitExceeded> {
        if growth == Size::ZERO {
            return Ok(());
        }
        let pools = self.pools.lock();
        let checked =
            pools.iter().zip(POOLS).zip(growth.by_pool()).try_for_each(|((share, pool), bytes)| {
                share.check(owner, bytes).map_err(|share| StateLimitExceeded { pool, share })
            });
        drop(pools);
        if let Err(error) = &checked {
            self.count_rejection();
            tracing::warn!(principal = owner.as_ref().map(tracing::field::display), "{error}");
        }
        checked
    }

    /// Counts a request or a batch that was rejected because a pool is full.
    pub fn count_rejection(&self) {
        self.rejections.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the current use of each pool.
    pub fn usage(&self) -> impl Iterator<Item = PoolUsage> + use<> {
        let pools = self.pools.lock().each_ref().map(|share| (share.total(), share.limit()));
        pools.into_iter().zip(POOLS).map(|((used, limit), pool)| PoolUsage { pool, used, limit })
    }

    /// Returns the number of rejections in all pools.
    pub fn rejections(&self) -> u64 {
        self.rejections.load(Ordering::Relaxed)
    }
}

/// Bytes that one owner holds in the budget until this value is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<StateBudget>,
    owner: Owner,
    size: Size,
}

impl Charge {
    /// Creates a charge of zero bytes.
    pub fn new(budget: &Arc<StateBudget>, owner: Owner) -> Self {
        Self { budget: Arc::clone(budget), owner, size: Size::ZERO }
    }

    /// Returns the principal that is charged.
    pub fn owner(&self) -> &Owner {
        &self.owner
    }

    /// Returns the charged size.
    pub fn size(&self) -> Size {
        self.size
    }

    /// Sets the charged size, even if that exceeds the limit. Takes no lock if the size does not change.
    pub fn resize(&mut self, size: Size) {
        if size == self.size {
            return;
        }
        let changes = self.size.by_pool().into_iter().zip(size.by_pool());
        for (share, (before, after)) in self.budget.pools.lock().iter_mut().zip(changes) {
            if after > before {
                share.charge(&self.owner, after - before);
            } else {
                share.release(&self.owner, before - after);
            }
        }
        self.size = size;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(Size::ZERO);
    }
}
