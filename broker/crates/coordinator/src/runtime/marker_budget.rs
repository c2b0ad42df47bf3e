//! The `markers` pool of `barnabas.state.max.bytes`: the producer state that transactions create on any broker.
//!
//! A transaction marker creates producer state even if its transaction is empty, and it cannot be rejected. The broker
//! that receives the request to add a partition to a transaction therefore charges that state in advance.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use broker_common::fair_share::{FairShare, ShareExceeded};
use broker_common::principal::Principal;

use super::budget::PoolUsage;
use super::producer_budget::PRODUCER_BYTES;
use super::timer::Timers;

/// The partitions that producers have recently added to their transactions, by principal.
#[derive(Debug)]
pub struct MarkerBudget {
    share: FairShare<Principal>,
    /// Reduces a producer and a partition to a key of fixed size. It is keyed, so clients cannot find collisions.
    hasher: RandomState,
    owners: HashMap<u64, Principal>,
    expirations: Timers<u64>,
}

impl MarkerBudget {
    /// Creates a budget with a limit in bytes.
    pub fn new(limit: usize) -> Self {
        Self {
            share: FairShare::new(limit),
            hasher: RandomState::new(),
            owners: HashMap::new(),
            expirations: Timers::default(),
        }
    }

    /// Charges the state of a producer in a partition for `duration_ms`, or extends an existing charge.
    ///
    /// # Errors
    /// A new charge would exceed the fair share of `principal`.
    pub fn reserve(
        &mut self,
        principal: &Principal,
        producer_id: i64,
        partition: (&str, i32),
        now_ms: i64,
        duration_ms: i64,
    ) -> Result<(), ShareExceeded> {
        self.expire(now_ms);
        // The key includes the principal, so that no client can extend the charges of another.
        let key = self.hasher.hash_one((principal, producer_id, partition));
        if !self.expirations.is_set(&key) {
            self.share.try_charge(principal, PRODUCER_BYTES)?;
            self.owners.insert(key, principal.clone());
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
            if let Some(owner) = self.owners.remove(&key) {
                self.share.release(&owner, PRODUCER_BYTES);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_expires_after_its_last_use() {
        let (mut budget, alice) = (MarkerBudget::new(2 * PRODUCER_BYTES), Principal::user("alice"));
        let attempts = [(1, 0), (2, 0), (1, 5), (2, 14), (2, 15)];
        let granted =
            attempts.map(|(id, now_ms)| budget.reserve(&alice, id, ("t", 0), now_ms, 10).is_ok());
        assert_eq!(granted, [true, false, true, false, true]);
        assert_eq!(budget.usage(25).used, 0);
    }
}
