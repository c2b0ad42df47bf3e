//! Accounts for the bytes that each principal holds under one shared limit.
//!
//! Fixed per-principal limits waste memory when there are few principals and protect nothing when there are many. A
//! [`FairShare`] instead lets an owner hold at most three times the space that is still free. One owner can use three
//! quarters of the limit, and a new owner always finds room for three quarters of the rest. This is the dynamic threshold
//! that network switches use for shared buffers (Choudhury and Hahne, 1998).

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// An owner may hold this many bytes for each byte that is still free.
const HELD_PER_FREE_BYTE: usize = 3;

/// The bytes that each owner holds, under one limit for all owners. The owner `K` is usually a principal.
///
/// A table that must keep its entries rejects growth with [`try_charge`](Self::try_charge). A cache evicts entries of the
/// [`largest`](Self::largest) owner instead.
#[derive(Clone, Debug)]
pub struct FairShare<K> {
    limit: usize,
    total: usize,
    /// Owners that hold nothing have no entry, so the map does not outgrow the state that it accounts for.
    held: BTreeMap<K, usize>,
}

/// The error returned when an owner requests more than its share. All values are bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the principal holds {held} bytes and needs {requested} more, which exceeds its share \
     (all principals hold {total} of {limit} bytes)"
)]
pub struct ShareExceeded {
    pub requested: usize,
    pub held: usize,
    pub total: usize,
    pub limit: usize,
}

impl<K: Ord + Clone> FairShare<K> {
    /// Creates an empty account with a limit in bytes.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self { limit, total: 0, held: BTreeMap::new() }
    }

    /// Returns the limit for all owners together, in bytes.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Changes the limit. Existing charges remain, even above the new limit.
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Returns the bytes that all owners hold. [`charge`](Self::charge) can raise this above the limit.
    #[must_use]
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the bytes that `owner` holds.
    #[must_use]
    pub fn held<Q: Ord + ?Sized>(&self, owner: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.held.get(owner).copied().unwrap_or(0)
    }

    /// Returns the owner that holds the most and its bytes, or `None` if nothing is held. Visits every owner.
    #[must_use]
    pub fn largest(&self) -> Option<(&K, usize)> {
        self.held.iter().map(|(owner, &bytes)| (owner, bytes)).max_by_key(|&(_, bytes)| bytes)
    }

    /// Checks whether `owner` may hold `bytes` more, without charging them. Zero bytes always fit.
    ///
    /// # Errors
    ///
    /// Returns [`ShareExceeded`] if the owner would hold more than three times the space that would remain free.
    pub fn check<Q: Ord + ?Sized>(&self, owner: &Q, bytes: usize) -> Result<(), ShareExceeded>
    where
        K: Borrow<Q>,
    {
        let held = self.held(owner);
        let free = self.limit.saturating_sub(self.total).saturating_sub(bytes);
        if bytes == 0 || held.saturating_add(bytes) <= free.saturating_mul(HELD_PER_FREE_BYTE) {
            return Ok(());
        }
        Err(ShareExceeded { requested: bytes, held, total: self.total, limit: self.limit })
    }

    /// Charges `bytes` to `owner` if they fit.
    ///
    /// # Errors
    ///
    /// Returns the error of [`check`](Self::check) and charges nothing.
    pub fn try_charge(&mut self, owner: &K, bytes: usize) -> Result<(), ShareExceeded> {
        self.check(owner, bytes)?;
        self.charge(owner, bytes);
        Ok(())
    }

    /// Charges `bytes` to `owner` even if they do not fit, for state that must not be rejected, like replayed records.
    pub fn charge(&mut self, owner: &K, bytes: usize) {
        self.total += bytes;
        if let Some(held) = self.held.get_mut(owner) {
            *held += bytes;
        } else if bytes > 0 {
            self.held.insert(owner.clone(), bytes);
        }
    }

    /// Releases `bytes` that were charged to `owner`.
    pub fn release<Q: Ord + ?Sized>(&mut self, owner: &Q, bytes: usize)
    where
        K: Borrow<Q>,
    {
        debug_assert!(bytes <= self.held(owner), "released more bytes than the owner holds");
        let Some(held) = self.held.get_mut(owner) else { return };
        let released = bytes.min(*held);
        *held -= released;
        self.total -= released;
        if *held == 0 {
            self.held.remove(owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(share: &mut FairShare<&'static str>, owner: &'static str) -> usize {
        while share.try_charge(&owner, 1).is_ok() {}
        share.held(&owner)
    }

    #[test]
    fn each_owner_gets_three_quarters_of_the_free_space() {
        let mut share = FairShare::new(1600);
        assert_eq!(
            [fill(&mut share, "a"), fill(&mut share, "b"), fill(&mut share, "c")],
            [1200, 300, 75]
        );
        assert_eq!(share.largest(), Some((&"a", 1200)));
    }

    #[test]
    fn a_forced_charge_blocks_growth_until_it_is_released() {
        let mut share = FairShare::new(100);
        share.charge(&"a", 500);
        let exceeded = ShareExceeded { requested: 1, held: 0, total: 500, limit: 100 };
        assert_eq!(share.check(&"b", 1), Err(exceeded));
        assert_eq!(share.check(&"a", 0), Ok(()));
        share.release(&"a", 500);
        assert_eq!((share.total(), share.largest()), (0, None));
        assert_eq!(fill(&mut share, "b"), 75);
    }
}
