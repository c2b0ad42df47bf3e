//! A [`FairShare`] that tasks use concurrently, with charges that are released on drop.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::fair_share::{FairShare, ShareExceeded};

/// One limit that the owners `K` share fairly. The caller chooses the unit, which is usually bytes.
#[derive(Clone, Debug)]
pub struct FairPool<K>(Arc<Mutex<FairShare<K>>>);

/// The part of a [`FairPool`] that one owner holds until this value is dropped.
#[derive(Debug)]
#[must_use]
pub struct Charge<K: Ord + Clone> {
    pool: FairPool<K>,
    owner: K,
    amount: usize,
}

impl<K: Ord + Clone> FairPool<K> {
    /// Creates an empty pool with a limit for all owners together.
    pub fn new(limit: usize) -> Self {
        Self(Arc::new(Mutex::new(FairShare::new(limit))))
    }

    /// Returns the amount that all owners hold.
    pub fn total(&self) -> usize {
        self.0.lock().total()
    }

    /// Returns what to charge for one item of `amount` that must fit at some time, even if it is larger than a share.
    /// The pool then admits only one such item at a time, and keeps room for small ones.
    pub fn capped(&self, amount: usize) -> usize {
        amount.min(self.0.lock().limit() / 2)
    }

    /// Charges `amount` to `owner` if it fits.
    ///
    /// # Errors
    /// Returns [`ShareExceeded`] and charges nothing if `amount` exceeds the owner's share.
    pub fn try_charge(&self, owner: K, amount: usize) -> Result<Charge<K>, ShareExceeded> {
        self.0.lock().try_charge(&owner, amount)?;
        Ok(Charge { pool: self.clone(), owner, amount })
    }

    /// Charges `amount` to `owner` even if it does not fit.
    pub fn charge(&self, owner: K, amount: usize) -> Charge<K> {
        self.0.lock().charge(&owner, amount);
        Charge { pool: self.clone(), owner, amount }
    }
}

impl<K: Ord + Clone> Charge<K> {
    /// Returns the owner that is charged.
    pub fn owner(&self) -> &K {
        &self.owner
    }

    /// Checks whether the owner may hold `amount` more, without charging it.
    ///
    /// # Errors
    /// Returns [`ShareExceeded`] if `amount` exceeds the owner's share.
    pub fn check_growth(&self, amount: usize) -> Result<(), ShareExceeded> {
        self.pool.0.lock().check(&self.owner, amount)
    }

    /// Sets the charged amount, even if it does not fit.
    pub fn set_amount(&mut self, amount: usize) {
        if amount != self.amount {
            let mut share = self.pool.0.lock();
            share.charge(&self.owner, amount);
            share.release(&self.owner, std::mem::replace(&mut self.amount, amount));
        }
    }
}

impl<K: Ord + Clone> Drop for Charge<K> {
    fn drop(&mut self) {
        self.pool.0.lock().release(&self.owner, self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_oversized_item_fits_at_a_time_and_leaves_room_for_small_ones() {
        let pool = FairPool::new(100);
        let charge = |owner, amount| pool.try_charge(owner, pool.capped(amount));
        let oversized = charge("alice", 1000).unwrap();
        assert!(charge("alice", 1000).is_err() && charge("bob", 1000).is_err());
        assert!(charge("alice", 10).is_ok() && charge("bob", 30).is_ok());
        drop(oversized);
        assert!(charge("bob", 1000).is_ok());
    }
}
