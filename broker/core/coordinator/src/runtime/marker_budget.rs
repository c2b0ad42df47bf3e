//! The `markers` pool of `barnabas.state.max.bytes`: the producer state that transactions create on any broker.
//!
//! A transaction marker creates producer state even if its transaction is empty, and it names no principal. The broker
//! that receives the request to add a partition to a transaction therefore charges that state in advance.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use node_common::fair_share::FairShare;
use node_common::principal::Principal;
use storage::log::producer_state::SHARED_PRODUCERS_MAX;

use super::budget::PoolUsage;
use super::producer_budget::{NewProducerError, PRODUCER_BYTES};
use super::replica_shares::{ReplicaPlacement, ReplicaShares};
use super::timer::Timers;

/// The number of producers that the leader of a partition charges for it. The other brokers together charge as many.
const PARTITION_PRODUCERS_MAX: usize = SHARED_PRODUCERS_MAX / 2;

/// The charge for one producer in one partition.
#[derive(Debug)]
struct Reservation {
    owner: Principal,
    /// The hash of the partition.
    partition: u64,
    placement: ReplicaPlacement,
}

/// Returns how much one producer counts against [`PARTITION_PRODUCERS_MAX`].
fn partition_weight(placement: &ReplicaPlacement) -> usize {
    if placement.is_led_elsewhere { placement.brokers } else { 1 }
}

/// The partitions that producers have recently added to their transactions, by principal.
#[derive(Debug)]
pub struct MarkerBudget {
    share: FairShare<Principal>,
    /// Reduces a producer and a partition to a key of fixed size. It is keyed, so clients cannot find collisions.
    hasher: RandomState,
    replicas: ReplicaShares,
    /// The accounts by the hash of the partition. Empty ones are removed.
    partitions: HashMap<u64, FairShare<Principal>>,
    reservations: HashMap<u64, Reservation>,
    expirations: Timers<u64>,
}

impl MarkerBudget {
    /// Creates a budget with a limit in bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            share: FairShare::new(limit),
            hasher: RandomState::new(),
            replicas: ReplicaShares::new(limit),
            partitions: HashMap::new(),
            reservations: HashMap::new(),
            expirations: Timers::default(),
        }
    }

    /// Charges the state of a producer in a partition for `duration_ms`, or extends an existing charge.
    ///
    /// # Errors
    /// A new charge would exceed the fair share of `principal` in the pool, on a replica or in the partition.
    pub fn reserve(
        &mut self,
        principal: &Principal,
        producer_id: i64,
        partition: (&str, i32),
        placement: impl FnOnce() -> ReplicaPlacement,
        now_ms: i64,
        duration_ms: i64,
    ) -> Result<(), NewProducerError> {
        self.expire(now_ms);
        // The key includes the principal, so that no client can extend the charges of another.
        let key = self.hasher.hash_one((principal, producer_id, partition));
        if !self.expirations.is_set(&key) {
            let (partition, placement) = (self.hasher.hash_one(partition), placement());
            let weight = partition_weight(&placement);
            self.share.check(principal, PRODUCER_BYTES)?;
            if let Some(account) = self.partitions.get(&partition) {
                account.check(principal, weight).map_err(|_| NewProducerError::MarkerLimit)?;
            }
            self.replicas.try_charge(principal, &placement)?;
            self.share.charge(principal, PRODUCER_BYTES);
            let account = self.partitions.entry(partition);
            account
                .or_insert_with(|| FairShare::new(PARTITION_PRODUCERS_MAX))
                .charge(principal, weight);
            self.reservations
                .insert(key, Reservation { owner: principal.clone(), partition, placement });
        }
        self.expirations.set(key, now_ms.saturating_add(duration_ms));
        Ok(())
    }

    /// Returns the use of the pool at the monotonic time `now_ms`.
    pub fn usage(&mut self, now_ms: i64) -> PoolUsage {
        self.expire(now_ms);
        PoolUsage { pool: "markers", used: self.share.total(), limit: self.share.limit() }
    }

    fn expire(&mut self, now_ms: i64) {
        while let Some(key) = self.expirations.pop_due(now_ms) {
            let Some(Reservation { owner, partition, placement }) = self.reservations.remove(&key)
            else {
                continue;
            };
            self.share.release(&owner, PRODUCER_BYTES);
            self.replicas.release(&owner, &placement);
            let Some(account) = self.partitions.get_mut(&partition) else { continue };
            account.release(&owner, partition_weight(&placement));
            if account.total() == 0 {
                self.partitions.remove(&partition);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol_codec::BrokerId;

    use super::*;

    #[test]
    fn a_coordinator_fills_only_its_part_of_a_replica_and_of_a_partition() {
        let [alice, bob] = ["alice", "bob"].map(Principal::user);
        let remote = || ReplicaPlacement {
            others: Box::new([BrokerId(2)]),
            brokers: 1_024,
            is_led_elsewhere: true,
        };
        for (limit, expected) in [(16 * 1_024 * PRODUCER_BYTES, 12), (usize::MAX, 384)] {
            let mut budget = MarkerBudget::new(limit);
            for now_ms in [0, 10] {
                let mut fits = |principal: &Principal, id: i64| {
                    budget.reserve(principal, id, ("t", 0), remote, now_ms, 10).is_ok()
                };
                assert_eq!((0..1_000).filter(|id| fits(&alice, *id)).count(), expected);
                assert!(fits(&bob, 0));
            }
        }
    }

    #[test]
    fn a_charge_expires_after_its_last_use() {
        let (mut budget, alice) = (MarkerBudget::new(2 * PRODUCER_BYTES), Principal::user("alice"));
        let attempts = [(1, 0), (2, 0), (1, 5), (2, 14), (2, 15)];
        let granted = attempts.map(|(id, now_ms)| {
            budget.reserve(&alice, id, ("t", 0), ReplicaPlacement::default, now_ms, 10).is_ok()
        });
        assert_eq!(granted, [true, false, true, false, true]);
        assert_eq!(budget.usage(25).used, 0);
    }
}
