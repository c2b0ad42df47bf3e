//! The `producers` pool of `barnabas.state.max.bytes`: the producer state of all logs of a broker.
//!
//! A producer is charged to the principal whose batch created its state, until the log removes that state. Batches and
//! snapshots name no principal, so replicated and loaded state has no owner. It reduces all shares.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_common::fair_share::{FairShare, ShareExceeded};
use node_common::principal::Principal;
use parking_lot::Mutex;
use protocol_codec::{BrokerId, ProducerId, Uuid};
use storage::log::producer_state::verification::is_later;
use storage::log::producer_state::{
    ADMITTED_PRODUCERS_MAX, CROWDED_PRODUCERS, SHARED_PRODUCERS_MAX,
};
use storage::{Occupancy, ProducerBatch, ProducerCharge};

use super::budget::{Owner, PoolUsage};
use super::replica_shares::{ReplicaPlacement, ReplicaShares};

/// The memory of one producer in one partition, including the unused slots of the hash table.
pub(super) const PRODUCER_BYTES: usize = 400;

/// A partition gets its own account at this number of producers, so that ordinary partitions need no memory for one.
const PARTITION_ACCOUNT_FROM: usize = 1024;

/// State without an owner leaves this fraction of the space that no principal holds.
const RESERVE_DIVISOR: usize = 16;

/// The reserve shrinks to zero as the state approaches this multiple of the limit, so that restarts cannot renew it forever.
/// One principal's shares stay below three: three quarters of two pools, each admitted here and by the other brokers.
const OVERCOMMIT_MAX: usize = 4;

/// The lowest value of [`overfull_share`].
const OVERFULL_SHARE_MIN: usize = 128;

/// The number of rejected batches that one connection remembers.
const REJECTED_MAX: usize = 256;

/// Why the batch of a new producer is rejected. The client may retry in all cases.
#[derive(Debug, thiserror::Error)]
pub enum NewProducerError {
    #[error(
        "The limit for producer state is reached: {0}. Reuse producers, lower \
         producer.id.expiration.ms, or raise barnabas.state.max.bytes."
    )]
    Limit(#[from] ShareExceeded),
    #[error(
        "The partition has {0} producers, and the principal has no share left of its limit of \
         {max}. Reuse producers, or lower producer.id.expiration.ms.",
        max = SHARED_PRODUCERS_MAX
    )]
    PartitionLimit(usize),
    #[error(
        "The limit for producer state is reached: the principal has no share left on the replica \
         on broker {0}. Reuse producers, lower producer.id.expiration.ms, or raise \
         barnabas.state.max.bytes."
    )]
    ReplicaLimit(BrokerId),
    #[error(
        "The principal has no share left of the partition's limit for transactional producers. \
         Reuse transactional IDs, or lower producer.id.expiration.ms."
    )]
    MarkerLimit,
    #[error(
        "An earlier batch on this connection exceeded barnabas.state.max.bytes or the \
         partition's limit. Retry the producer's batches in order, or reconnect."
    )]
    EarlierBatchRejected,
}

/// The producer state that each principal has created on this broker.
#[derive(Debug)]
pub struct ProducerBudget(Arc<Mutex<Accounts>>);

#[derive(Debug)]
struct Accounts {
    /// The bytes in all logs.
    broker: FairShare<Owner>,
    replicas: ReplicaShares,
    /// The number of producers, by topic ID and partition. Empty accounts are removed.
    partitions: BTreeMap<(Uuid, i32), FairShare<Owner>>,
}

/// Releases the charge of one producer on drop.
#[derive(Debug)]
struct ChargeGuard {
    accounts: Arc<Mutex<Accounts>>,
    owner: Owner,
    partition: Option<(Uuid, i32)>,
    placement: ReplicaPlacement,
}

impl Drop for ChargeGuard {
    fn drop(&mut self) {
        let mut accounts = self.accounts.lock();
        accounts.broker.release(&self.owner, PRODUCER_BYTES);
        if let Some(principal) = &self.owner {
            accounts.replicas.release(principal, &self.placement);
        }
        let Some(key) = self.partition else { return };
        let Some(account) = accounts.partitions.get_mut(&key) else { return };
        account.release(&self.owner, 1);
        if account.total() == 0 {
            accounts.partitions.remove(&key);
        }
    }
}

/// Checks whether `owner` may hold `amount` more. `used` includes the state without an owner.
fn check(
    account: &mut FairShare<Owner>,
    owner: &Owner,
    amount: usize,
    used: usize,
) -> Result<(), ShareExceeded> {
    let free = account.limit().saturating_sub(account.total());
    let room = account.limit().saturating_mul(OVERCOMMIT_MAX).saturating_sub(used);
    let reserve = free.min(room) / RESERVE_DIVISOR;
    let unowned = used.saturating_sub(account.total()).min(free - reserve);
    account.charge(&None, unowned);
    let checked = account.check(owner, amount);
    account.release(&None, unowned);
    checked
}

/// Returns the number of producers that a principal may hold in a partition, or `None` unless it is crowded.
///
/// Each restart or leader change renews the shares. They halve with each sixteenth of the rest, so that more than 1,000
/// renewals are needed to fill the partition.
fn overfull_share(occupancy: Occupancy) -> Option<usize> {
    let excess = occupancy.producers.checked_sub(CROWDED_PRODUCERS)?;
    let step = (ADMITTED_PRODUCERS_MAX - CROWDED_PRODUCERS) / 16;
    Some(((2 * step) >> (excess / step).min(16)).max(OVERFULL_SHARE_MIN))
}

impl ProducerBudget {
    /// Creates a budget with a limit in bytes.
    pub fn new(limit: usize) -> Self {
        let accounts = Accounts {
            broker: FairShare::new(limit),
            replicas: ReplicaShares::new(limit),
            partitions: BTreeMap::new(),
        };
        Self(Arc::new(Mutex::new(accounts)))
    }

    /// Charges one more producer of `partition` to `principal`. `producers` is the number that the broker's logs hold.
    ///
    /// # Errors
    /// The principal would exceed its fair share of the broker, of a follower or of the partition.
    pub fn try_charge(
        &self,
        principal: &Principal,
        partition: (Uuid, i32),
        placement: ReplicaPlacement,
        occupancy: Occupancy,
        producers: usize,
    ) -> Result<ProducerCharge, NewProducerError> {
        let partition_limit = NewProducerError::PartitionLimit(occupancy.producers);
        if occupancy.producers >= ADMITTED_PRODUCERS_MAX {
            return Err(partition_limit);
        }
        let owner = Some(principal.clone());
        let mut accounts = self.0.lock();
        check(&mut accounts.broker, &owner, PRODUCER_BYTES, producers * PRODUCER_BYTES)?;
        let partition = (occupancy.producers >= PARTITION_ACCOUNT_FROM).then_some(partition);
        // The first producer of an account always fits into the reserve.
        if let Some(key) = partition
            && let Some(account) = accounts.partitions.get_mut(&key)
        {
            if overfull_share(occupancy).is_some_and(|share| account.held(&owner) >= share) {
                return Err(partition_limit);
            }
            check(account, &owner, 1, occupancy.producers).map_err(|_| partition_limit)?;
        }
        accounts.replicas.try_charge(principal, &placement)?;
        if let Some(key) = partition {
            let account = accounts.partitions.entry(key);
            account.or_insert_with(|| FairShare::new(SHARED_PRODUCERS_MAX)).charge(&owner, 1);
        }
        accounts.broker.charge(&owner, PRODUCER_BYTES);
        Ok(ProducerCharge(Arc::new(ChargeGuard {
            accounts: Arc::clone(&self.0),
            owner,
            partition,
            placement,
        })))
    }

    /// Returns the use of the pool when the broker's logs hold this number of producers.
    pub fn usage(&self, producers: usize) -> PoolUsage {
        let limit = self.0.lock().broker.limit();
        PoolUsage { pool: "producers", used: producers * PRODUCER_BYTES, limit }
    }
}

/// The batches of new producers that were rejected on one connection.
///
/// An unknown producer may start at any sequence (KIP-360). If memory became free between two pipelined batches, the
/// second would be appended and the retry of the first would be out of order. This state belongs to the connection so
/// that no other client can evict it. After a reconnect, a client sends its oldest batch first.
#[derive(Debug, Default)]
pub struct RejectedBatches {
    /// The epoch and base sequence of the oldest rejected batch, by topic ID, partition and producer ID.
    oldest: BTreeMap<(Uuid, i32, ProducerId), (i16, i32)>,
    /// A rejection did not fit in `oldest`, so only sequence 0 is known to have no predecessor.
    overflowed: bool,
}

impl RejectedBatches {
    /// Admits the batch of a new producer if it follows no rejected batch and `charge` succeeds.
    ///
    /// # Errors
    /// The batch may follow a rejected one, or `charge` fails.
    pub fn admit(
        &mut self,
        (topic_id, partition): (Uuid, i32),
        batch: &ProducerBatch,
        charge: impl FnOnce() -> Result<ProducerCharge, NewProducerError>,
    ) -> Result<ProducerCharge, NewProducerError> {
        let key = (topic_id, partition, batch.producer_id);
        if self.follows_rejected(key, batch) || self.overflowed && batch.base_sequence != 0 {
            return Err(NewProducerError::EarlierBatchRejected);
        }
        self.oldest.remove(&key);
        charge().inspect_err(|_| self.record((topic_id, partition), batch))
    }

    /// Records that the batch of a new producer was rejected with a retriable error.
    pub fn record(&mut self, (topic_id, partition): (Uuid, i32), batch: &ProducerBatch) {
        let key = (topic_id, partition, batch.producer_id);
        if self.oldest.len() >= REJECTED_MAX && !self.oldest.contains_key(&key) {
            self.overflowed = true;
        } else if !self.follows_rejected(key, batch) {
            self.oldest.insert(key, (batch.producer_epoch, batch.base_sequence));
        }
    }

    fn follows_rejected(&self, key: (Uuid, i32, ProducerId), batch: &ProducerBatch) -> bool {
        self.oldest.get(&key).is_some_and(|&(epoch, sequence)| {
            epoch == batch.producer_epoch && is_later(batch.base_sequence, sequence)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Charges producers to `user` until one is rejected, on a broker that already holds `producers`.
    fn fill(
        budget: &ProducerBudget,
        user: &str,
        placement: &ReplicaPlacement,
        producers: usize,
    ) -> Vec<ProducerCharge> {
        let (principal, occupancy) = (Principal::user(user), Occupancy { producers: 0 });
        let charge = |count: usize| {
            budget.try_charge(&principal, (Uuid::ONE, 0), placement.clone(), occupancy, count).ok()
        };
        (producers..usize::MAX).map_while(charge).collect()
    }

    #[test]
    fn a_leader_fills_only_its_part_of_a_follower() {
        let budget = ProducerBudget::new(1_600 * PRODUCER_BYTES);
        let on = |id| ReplicaPlacement {
            others: Box::new([BrokerId(id)]),
            brokers: 10,
            is_led_elsewhere: false,
        };
        let held = fill(&budget, "alice", &on(2), 0);
        assert_eq!(held.len(), 120);
        assert_eq!(fill(&budget, "bob", &on(2), 120).len(), 30);
        assert_eq!(fill(&budget, "alice", &on(3), 120).len(), 120);
        drop(held);
        assert_eq!(fill(&budget, "alice", &on(2), 0).len(), 120);
    }

    #[test]
    fn restarts_do_not_renew_the_reserve_forever() {
        let mut producers = 0;
        for _ in 0..100 {
            let budget = ProducerBudget::new(1_000 * PRODUCER_BYTES);
            producers += fill(&budget, "alice", &ReplicaPlacement::default(), producers).len();
        }
        assert!((3_000..4_000).contains(&producers), "{producers}");
    }

    #[test]
    fn renewed_shares_do_not_fill_a_partition() {
        let [alice, bob] = ["alice", "bob"].map(Principal::user);
        let mut producers = CROWDED_PRODUCERS;
        for _ in 0..1_000 {
            let budget = ProducerBudget::new(usize::MAX);
            let charge = |principal: &Principal, count: usize| {
                let occupancy = Occupancy { producers: count };
                budget
                    .try_charge(
                        principal,
                        (Uuid::ONE, 0),
                        ReplicaPlacement::default(),
                        occupancy,
                        0,
                    )
                    .ok()
            };
            let held: Vec<_> =
                (producers..usize::MAX).map_while(|count| charge(&alice, count)).collect();
            producers += held.len();
            assert!(charge(&bob, producers).is_some(), "{producers} producers");
        }
    }

    #[test]
    fn a_crowded_partition_is_shared_between_principals() {
        let budget = ProducerBudget::new(usize::MAX);
        let [alice, bob] = ["alice", "bob"].map(Principal::user);
        let charge = |principal: &Principal, index: i32, is_full: bool| {
            let producers = if is_full { ADMITTED_PRODUCERS_MAX } else { SHARED_PRODUCERS_MAX };
            let occupancy = Occupancy { producers };
            budget
                .try_charge(
                    principal,
                    (Uuid::ONE, index),
                    ReplicaPlacement::default(),
                    occupancy,
                    0,
                )
                .ok()
        };
        let held: Vec<_> =
            (0..SHARED_PRODUCERS_MAX).map_while(|_| charge(&alice, 0, false)).collect();
        assert!(held.len() < SHARED_PRODUCERS_MAX / 6);
        assert!(charge(&bob, 0, false).is_some() && charge(&alice, 1, false).is_some());
        assert!(charge(&bob, 0, true).is_none());
        drop(held);
        assert!(budget.0.lock().partitions.is_empty());
    }
}
