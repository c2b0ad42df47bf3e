//! Charges the transactional IDs of one partition to the [`StateBudget`].
//!
//! An ID and its open transaction are charged to the principal that created the ID, because partition leaders add
//! partitions without naming a principal. A loaded ID has no owner until a producer initializes it or ends a transaction.

use std::collections::HashMap;
use std::sync::Arc;

use node_common::principal::Principal;

use super::state::{Transaction, TransactionState};
use crate::runtime::budget::{Charge, Owner, Size, StateBudget, StateLimitExceeded};

/// The [`Owner`] of an ID in eight bytes, because there may be millions of IDs.
pub(super) type IdOwner = Option<Arc<Principal>>;

/// The charges of all transactional IDs in one partition of `__transaction_state`.
#[derive(Debug, Default)]
pub(in crate::transaction) struct Charges {
    budget: Arc<StateBudget>,
    /// The principal of the request that is being handled, if there is one.
    pub(super) requester: Owner,
    /// The total size of each owner's IDs. An owner without IDs has no entry.
    by_owner: HashMap<IdOwner, Charge>,
}

/// Returns the estimated memory of an ID without an open transaction.
pub(super) fn idle_size(id: &str) -> Size {
    Size::retained(112 + id.len())
}

/// Returns the estimated memory of an ID, including the timers and markers of its open transaction.
pub(super) fn size(id: &str, transaction: &Transaction) -> Size {
    if matches!(transaction.state, TransactionState::Empty | TransactionState::Complete(_)) {
        return idle_size(id);
    }
    let topics = transaction.partitions.iter();
    let topics = topics.map(|(topic, partitions)| 256 + topic.len() + 24 * partitions.len());
    idle_size(id) + Size::active(2048 + 3 * id.len() + topics.sum::<usize>())
}

impl Charges {
    pub(super) fn new(budget: Arc<StateBudget>) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Checks whether an ID of `owner` may grow. The requester pays for an ID without an owner.
    ///
    /// # Errors
    /// The growth does not fit.
    pub(super) fn check(&self, owner: &IdOwner, growth: Size) -> Result<(), StateLimitExceeded> {
        self.budget.check(&owner.as_deref().or(self.requester.as_ref()).cloned(), growth)
    }

    /// Replaces the size of an ID, which is zero if the ID does not exist. Returns its owner from now on.
    pub(super) fn resize(&mut self, owner: IdOwner, before: Size, after: Size) -> IdOwner {
        let (None, Some(requester)) = (&owner, &self.requester) else {
            self.update(&owner, before, after);
            return owner;
        };
        let adopter = Some(Arc::new(requester.clone()));
        // All IDs of a principal share one allocation.
        let adopter = self.by_owner.get_key_value(&adopter).map_or(adopter, |(key, _)| key.clone());
        self.update(&None, before, Size::ZERO);
        self.update(&adopter, Size::ZERO, after);
        adopter
    }

    fn update(&mut self, owner: &IdOwner, before: Size, after: Size) {
        if before == after {
            return;
        }
        let new = || Charge::new(&self.budget, owner.as_deref().cloned());
        let charge = self.by_owner.entry(owner.clone()).or_insert_with(new);
        charge.resize((charge.size() + after).saturating_sub(before));
        if charge.size() == Size::ZERO {
            self.by_owner.remove(owner);
        }
    }
}
