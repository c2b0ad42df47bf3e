//! The memory budget for the coordinator and producer state of a broker (`barnabas.state.max.bytes`).
//!
//! The owner of some state checks the budget before it lets a request grow that state, and reports the measured size
//! afterwards. Only the first step can fail, so replay, replication and requests that add nothing are never rejected. A
//! [`Charge`] releases its bytes when it is dropped, so the accounting ends with the state.
//!
//! Three rules apply, in this order:
//! 1. Above three quarters of the limit, the logs evict their idle producers.
//! 2. Each principal has a fair share for each kind of state (see [`Size`]).
//! 3. Replicated and loaded state names no principal, so it can fill the limit regardless of the shares. Only principals
//!    that hold little can then add state.

use std::cmp::Ordering::{Equal, Greater, Less};
use std::collections::BTreeMap;
use std::iter::Sum;
use std::ops::{Add, AddAssign};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use node_common::fair_share::FairShare;
use node_common::principal::Principal;
use parking_lot::Mutex;
use protocol_codec::BrokerId;
use storage::{Occupancy, ProducerCharge, ProducerCount};

/// The estimated memory of one producer in one partition. It takes from 130 bytes with one batch to about 460 with five
/// batches, a charge and a hash table that has just grown.
pub const PRODUCER_BYTES: usize = 320;

/// The most that a principal may hold under rule 3, for each kind of state. This is about 50,000 producers, so one
/// principal cannot take a crowded partition to its maximum.
const ALLOWANCE_BYTES_MAX: usize = 16 << 20;

/// How long a follower's report that it is full remains valid. The follower repeats it in each fetch.
const FULL_REPORT_MS: i64 = 5_000;

/// The names of the kinds of state in metrics and messages, in the order of [`Size::by_kind`].
const KINDS: [&str; 3] = ["retained", "active", "producer"];

/// The principal that pays for some state. Records do not name principals, so loaded state has the owner `None`.
pub type Owner = Option<Principal>;

/// The estimated memory of some state, in bytes. Each kind has its own share, so that a flood of one kind does not stop
/// the others, even if all clients are one principal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Size {
    /// State that outlives its clients: groups, topologies, committed offsets, share partitions and transactional IDs.
    pub retained: usize,
    /// State that ends with a session or a transaction: members, assignments and open transactions.
    pub active: usize,
    /// The state of recent producers, on all replicas of the partitions that this broker leads.
    pub producers: usize,
}

impl Size {
    /// The size of no state.
    pub const ZERO: Self = Self { retained: 0, active: 0, producers: 0 };

    /// Returns a size of `bytes` of retained state.
    pub const fn retained(bytes: usize) -> Self {
        Self { retained: bytes, ..Self::ZERO }
    }

    /// Returns a size of `bytes` of active state.
    pub const fn active(bytes: usize) -> Self {
        Self { active: bytes, ..Self::ZERO }
    }

    /// Returns by how much this size exceeds `other` in each kind, or zero where it does not.
    pub const fn saturating_sub(self, other: Self) -> Self {
        Self {
            retained: self.retained.saturating_sub(other.retained),
            active: self.active.saturating_sub(other.active),
            producers: self.producers.saturating_sub(other.producers),
        }
    }

    const fn by_kind(self) -> [usize; 3] {
        [self.retained, self.active, self.producers]
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            retained: self.retained + other.retained,
            active: self.active + other.active,
            producers: self.producers + other.producers,
        }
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
pub enum StateLimitExceeded {
    #[error(
        "The limit for {kind} state is reached: the principal holds {held} bytes, and this broker \
         {used} of {limit}. Reuse producers, remove unused groups, or raise barnabas.state.max.bytes."
    )]
    Broker { kind: &'static str, held: usize, used: usize, limit: usize },
    #[error(
        "The limit for producer state is reached on broker {0}, which has a replica of the \
         partition. Reuse producers, or raise barnabas.state.max.bytes on that broker."
    )]
    Follower(BrokerId),
    #[error(
        "The limit for producer state is reached in a partition with {0} producers. Reuse \
         producers, or lower barnabas.producer.id.min.idle.ms."
    )]
    Partition(usize),
}

/// The use of the budget, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// The state that cannot be evicted: the charged state, or all state once it exceeds seven eighths of the limit.
    pub used: usize,
    pub limit: usize,
    /// The name of each kind of state and its memory on this broker, including idle and replicated producers.
    pub by_kind: [(&'static str, usize); 3],
}

/// The state that each principal holds on this broker. The default has no limit.
#[derive(Debug)]
pub struct StateBudget {
    accounts: Mutex<Accounts>,
    producer_count: Arc<ProducerCount>,
    rejections: AtomicU64,
}

#[derive(Debug)]
struct Accounts {
    /// The charges by owner and by the name of their kind.
    shares: FairShare<(Owner, &'static str)>,
    total: Size,
    /// The monotonic time at which each follower last reported that it is full.
    full_followers: BTreeMap<BrokerId, i64>,
}

/// The memory that a charge adds.
#[derive(Clone, Copy)]
enum Growth {
    /// None, because a principal takes over state that is already stored.
    Existing,
    Here,
    /// Memory of a follower or a partition that is at its limit, with the error for it.
    Elsewhere(StateLimitExceeded),
}

impl Accounts {
    fn coordinator_bytes(&self) -> usize {
        self.total.retained + self.total.active
    }
}

impl Default for StateBudget {
    fn default() -> Self {
        Self::new(usize::MAX, Arc::default())
    }
}

impl StateBudget {
    /// Creates a budget with a limit in bytes. It sets the limits of `producer_count` from now on.
    pub fn new(limit: usize, producer_count: Arc<ProducerCount>) -> Self {
        let shares = FairShare::new(limit);
        let accounts = Accounts { shares, total: Size::ZERO, full_followers: BTreeMap::new() };
        let accounts = Mutex::new(accounts);
        let budget = Self { accounts, producer_count, rejections: AtomicU64::new(0) };
        budget.set_limit(limit);
        budget
    }

    /// Changes the limit in bytes. A lower limit evicts idle producers, and removes no other state.
    pub fn set_limit(&self, limit: usize) {
        let mut accounts = self.accounts.lock();
        accounts.shares.set_limit(limit);
        self.limit_producers(&accounts);
    }

    /// Sets the limits of producer state to the memory that the coordinators do not use.
    fn limit_producers(&self, accounts: &Accounts) {
        let room = |bytes: usize| bytes.saturating_sub(accounts.coordinator_bytes());
        let limit = accounts.shares.limit();
        let target = room(limit / 4 * 3);
        let max = room(limit);
        self.producer_count.set_limits(target / PRODUCER_BYTES, max / PRODUCER_BYTES);
    }

    /// Returns the memory of all state on this broker.
    fn memory(&self, accounts: &Accounts) -> usize {
        accounts.coordinator_bytes() + self.producer_count.get() * PRODUCER_BYTES
    }

    /// Checks whether `owner` may hold `growth` more, and logs and counts a rejection. Different partitions can pass this
    /// check at the same time, so each of them can exceed the limit by one request.
    ///
    /// # Errors
    /// The owner would hold too much of a kind of state that grows.
    pub fn check(&self, owner: &Owner, growth: Size) -> Result<(), StateLimitExceeded> {
        if growth == Size::ZERO {
            return Ok(());
        }
        let checked = self.decide(&self.accounts.lock(), owner, growth, Growth::Here);
        checked.inspect_err(|error| self.report(owner, error))
    }

    /// Charges a producer that becomes recent in a partition with these `replicas`, at the monotonic time `now_ms`. Logs
    /// and counts a rejection.
    ///
    /// # Errors
    /// The principal would hold too much producer state, for this broker, for a follower or for the partition.
    pub fn charge_producer(
        self: &Arc<Self>,
        principal: &Principal,
        replicas: &[BrokerId],
        occupancy: Occupancy,
        now_ms: i64,
    ) -> Result<ProducerCharge, StateLimitExceeded> {
        let owner = Some(principal.clone());
        let size = Size { producers: PRODUCER_BYTES * replicas.len().max(1), ..Size::ZERO };
        let in_partition = StateLimitExceeded::Partition(occupancy.producers);
        let accounts = self.accounts.lock();
        let is_full = |id: &&BrokerId| {
            accounts.full_followers.get(id).is_some_and(|at_ms| now_ms - at_ms < FULL_REPORT_MS)
        };
        let on_follower = replicas.iter().find(is_full).copied().map(StateLimitExceeded::Follower);
        let elsewhere = on_follower.or(occupancy.is_crowded().then_some(in_partition));
        let checked = match elsewhere {
            _ if occupancy.is_full() => Err(in_partition),
            Some(error) => self.decide(&accounts, &owner, size, Growth::Elsewhere(error)),
            None if occupancy.is_known => self.decide(&accounts, &owner, size, Growth::Existing),
            None => self.decide(&accounts, &owner, size, Growth::Here),
        };
        drop(accounts);
        checked.inspect_err(|error| self.report(&owner, error))?;
        let mut charge = Charge::new(self, owner);
        charge.resize(size);
        Ok(ProducerCharge(Arc::new(charge)))
    }

    /// Records that the state of a follower exceeds its own limit at the monotonic time `now_ms`.
    pub fn on_follower_full(&self, follower: BrokerId, now_ms: i64) {
        self.accounts.lock().full_followers.insert(follower, now_ms);
    }

    /// Applies rules 2 and 3.
    fn decide(
        &self,
        accounts: &Accounts,
        owner: &Owner,
        growth: Size,
        effect: Growth,
    ) -> Result<(), StateLimitExceeded> {
        let shares = &accounts.shares;
        let memory = self.memory(accounts);
        let limit = shares.limit();
        let (has_room, elsewhere) = match effect {
            Growth::Existing => (true, None),
            Growth::Here => (memory < limit, None),
            Growth::Elsewhere(error) => (false, Some(error)),
        };
        // A restart resets the charges of all principals. The allowance shrinks to zero at 1.5 times the limit, so that
        // repeated restarts cannot make the state grow without a bound.
        let margin = (limit / 2).saturating_sub(memory.saturating_sub(limit));
        let allowance = (margin / 64).min(ALLOWANCE_BYTES_MAX);
        for (kind, bytes) in KINDS.into_iter().zip(growth.by_kind()).filter(|(_, it)| *it > 0) {
            let account = (owner.clone(), kind);
            let held = shares.held(&account);
            let is_within_share = has_room && shares.check(&account, bytes).is_ok();
            if !is_within_share && held.saturating_add(bytes) > allowance {
                let used = memory.max(shares.total());
                return Err(elsewhere.unwrap_or(StateLimitExceeded::Broker {
                    kind,
                    held,
                    used,
                    limit,
                }));
            }
        }
        Ok(())
    }

    fn report(&self, owner: &Owner, error: &StateLimitExceeded) {
        self.rejections.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(principal = owner.as_ref().map(tracing::field::display), "{error}");
    }

    /// Returns the current use of the budget.
    pub fn usage(&self) -> Usage {
        let accounts = self.accounts.lock();
        let charged = accounts.shares.total();
        let limit = accounts.shares.limit();
        let memory = self.memory(&accounts);
        // Eviction keeps the memory near three quarters of the limit for as long as any producer is idle.
        let used = if memory > limit - limit / 8 { memory.max(charged) } else { charged };
        let producers = self.producer_count.get() * PRODUCER_BYTES;
        let bytes = Size { producers, ..accounts.total }.by_kind();
        Usage { used, limit, by_kind: [0, 1, 2].map(|index| (KINDS[index], bytes[index])) }
    }

    /// Returns the number of rejections.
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
        let mut accounts = self.budget.accounts.lock();
        let changes = self.size.by_kind().into_iter().zip(size.by_kind());
        for (kind, (before, after)) in KINDS.into_iter().zip(changes) {
            match after.cmp(&before) {
                Greater => accounts.shares.charge(&(self.owner.clone(), kind), after - before),
                Less => accounts.shares.release(&(self.owner.clone(), kind), before - after),
                Equal => {}
            }
        }
        accounts.total = (accounts.total + size).saturating_sub(self.size);
        self.budget.limit_producers(&accounts);
        self.size = size;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(Size::ZERO);
    }
}

#[cfg(test)]
mod tests {
    use storage::producer_state::PRODUCERS_MAX;

    use super::*;

    const LIMIT: usize = 12_800 * PRODUCER_BYTES;
    const REPLICAS: [BrokerId; 2] = [BrokerId(1), BrokerId(2)];
    const EMPTY: Occupancy = Occupancy { producers: 0, is_known: false };

    /// Charges producers to `user` until one is rejected.
    fn fill(
        budget: &Arc<StateBudget>,
        user: &str,
        occupancy: Occupancy,
        now_ms: i64,
    ) -> Vec<ProducerCharge> {
        let principal = Principal::user(user);
        let charge = || budget.charge_producer(&principal, &REPLICAS, occupancy, now_ms).ok();
        std::iter::from_fn(charge).collect()
    }

    #[test]
    fn a_full_follower_leaves_each_principal_its_allowance() {
        let budget = Arc::new(StateBudget::new(LIMIT, Arc::default()));
        budget.on_follower_full(BrokerId(3), 0);
        assert_eq!(fill(&budget, "alice", EMPTY, 0).len(), 4_800, "broker 3 has no replica");
        budget.on_follower_full(BrokerId(2), 0);
        let held = fill(&budget, "alice", EMPTY, 0);
        assert_eq!((held.len(), fill(&budget, "bob", EMPTY, 0).len()), (50, 50));
        assert_eq!(fill(&budget, "alice", EMPTY, FULL_REPORT_MS).len(), 4_750);
    }

    #[test]
    fn a_crowded_partition_leaves_each_principal_its_allowance() {
        let budget = Arc::new(StateBudget::new(LIMIT, Arc::default()));
        let count = |producers, is_known| {
            fill(&budget, "alice", Occupancy { producers, is_known }, 0).len()
        };
        assert_eq!(count(PRODUCERS_MAX / 2, false), 4_800);
        assert_eq!(count(PRODUCERS_MAX / 4 * 3, false), 50);
        assert_eq!((count(PRODUCERS_MAX, false), count(PRODUCERS_MAX, true)), (0, 50));
    }

    #[test]
    fn restarts_neither_renew_a_share_nor_lock_out_another_principal() {
        let [alice, bob] = ["alice", "bob"].map(|user| Some(Principal::user(user)));
        let step = Size::retained(1_000);
        let mut stored = Size::ZERO;
        for _ in 0..100 {
            let budget = Arc::new(StateBudget::new(LIMIT, Arc::default()));
            let mut loaded = Charge::new(&budget, None);
            let mut added = Charge::new(&budget, alice.clone());
            loaded.resize(stored);
            while budget.check(&alice, step).is_ok() {
                added.resize(added.size() + step);
            }
            stored += added.size();
            assert_eq!(budget.check(&bob, step + Size::active(1_000)), Ok(()));
        }
        assert!(stored.retained < LIMIT / 2 * 3, "{stored:?}");
    }
}
