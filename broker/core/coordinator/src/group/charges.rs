//! Charges the groups of one partition to the [`StateBudget`].
//!
//! [`Charges::admit`] reserves an estimate before a group grows. At the end of the event, [`Charges::update`] replaces the
//! estimate with the measured size, so a wrong estimate or a request that fails later leaves nothing behind.
//!
//! Growth is charged to the principal of the request. Growth without a request, such as a new assignment, is charged to
//! the principal that grew the group last. When a group shrinks, the most recent charges are released first.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::StrBytes;

use crate::runtime::budget::{Charge, Owner, Size, StateBudget, StateLimitExceeded};
use crate::runtime::owned::owned_str;

/// The charges of all groups in one partition of `__consumer_offsets`.
#[derive(Debug)]
pub(crate) struct Charges {
    budget: Arc<StateBudget>,
    /// The principal of the request that is being handled, if there is one.
    pub(super) requester: Owner,
    by_group: BTreeMap<StrBytes, GroupCharges>,
    changed: BTreeMap<StrBytes, Change>,
}

/// How much of a group has to be measured again. Offset commits are frequent and must not visit the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Offsets,
    Group,
}

/// The measured size of a group without its offsets.
pub(super) struct GroupSize {
    /// Everything except the assignment.
    pub(super) state: Size,
    /// The active bytes of the assignment.
    pub(super) assignment: usize,
    pub(super) is_rebalancing: bool,
}

#[derive(Debug, Default)]
struct GroupCharges {
    /// The last [`GroupSize::state`].
    group: Size,
    /// The last [`GroupSize::assignment`]. It does not fall during a rebalance, so that the partitions of a member
    /// that has left can always be assigned again.
    assignment: usize,
    /// One charge for each owner, the most recent last.
    charges: Vec<Charge>,
}

impl Charges {
    pub(super) fn new(budget: Arc<StateBudget>) -> Self {
        Self { budget, requester: None, by_group: BTreeMap::new(), changed: BTreeMap::new() }
    }

    /// Reserves `growth` for a group until the end of the event.
    ///
    /// # Errors
    /// The growth does not fit. Nothing is reserved.
    pub(super) fn admit(
        &mut self,
        group_id: &StrBytes,
        growth: Size,
    ) -> Result<(), StateLimitExceeded> {
        if growth == Size::ZERO {
            return Ok(());
        }
        let entry = self.by_group.entry(owned_str(group_id)).or_default();
        self.changed.entry(group_id.clone()).or_insert(Change::Offsets);
        let payer = entry.payer(&self.requester);
        self.budget.check(&payer, growth)?;
        entry.grow(&self.budget, payer, growth);
        Ok(())
    }

    /// Reserves the growth from the previous assignment to a new one of `bytes`.
    ///
    /// # Errors
    /// As for [`admit`](Self::admit).
    pub(super) fn admit_assignment(
        &mut self,
        group_id: &StrBytes,
        bytes: usize,
    ) -> Result<(), StateLimitExceeded> {
        let before = self.by_group.get(group_id).map_or(0, |entry| entry.assignment);
        self.admit(group_id, Size::active(bytes.saturating_sub(before)))
    }

    /// Returns the principal that pays for the work of a group in the current event.
    pub(super) fn payer(&self, group_id: &StrBytes) -> Owner {
        let entry = self.by_group.get(group_id);
        entry.map_or_else(|| self.requester.clone(), |entry| entry.payer(&self.requester))
    }

    /// Marks a group to be measured at the end of the event.
    pub(super) fn mark(&mut self, group_id: &StrBytes, change: Change) {
        match self.changed.get_mut(group_id) {
            Some(marked) => *marked = change.max(*marked),
            None => _ = self.changed.insert(group_id.clone(), change),
        }
    }

    /// Removes and returns one of the marked groups.
    pub(super) fn pop_marked(&mut self) -> Option<(StrBytes, Change)> {
        self.changed.pop_first()
    }

    /// Releases the charges of a deleted group.
    pub(super) fn remove(&mut self, group_id: &StrBytes) {
        self.by_group.remove(group_id);
    }

    /// Sets the charges of a group to its size. `measure` is not called if only the offsets have changed.
    pub(super) fn update(
        &mut self,
        group_id: &StrBytes,
        change: Change,
        offsets: Size,
        measure: impl FnOnce() -> GroupSize,
    ) {
        let entry = self.by_group.entry(group_id.clone()).or_default();
        if change == Change::Group || entry.group == Size::ZERO {
            let measured = measure();
            let reserved = if measured.is_rebalancing { entry.assignment } else { 0 };
            entry.group = measured.state;
            entry.assignment = measured.assignment.max(reserved);
        }
        let size = entry.group + Size::active(entry.assignment) + offsets;
        entry.resize(&self.budget, &self.requester, size);
    }

    /// Returns the ID, the total charge and the assignment bytes of each group.
    #[cfg(test)]
    pub(super) fn charged(&self) -> impl Iterator<Item = (&StrBytes, Size, usize)> {
        self.by_group.iter().map(|(id, entry)| (id, entry.total(), entry.assignment))
    }
}

impl GroupCharges {
    fn total(&self) -> Size {
        self.charges.iter().map(Charge::size).sum()
    }

    fn payer(&self, requester: &Owner) -> Owner {
        requester.clone().or_else(|| self.charges.last()?.owner().clone())
    }

    fn grow(&mut self, budget: &Arc<StateBudget>, payer: Owner, growth: Size) {
        let mut charge = match self.charges.iter().position(|charge| *charge.owner() == payer) {
            Some(index) => self.charges.remove(index),
            None => Charge::new(budget, payer),
        };
        charge.resize(charge.size() + growth);
        self.charges.push(charge);
    }

    fn resize(&mut self, budget: &Arc<StateBudget>, requester: &Owner, size: Size) {
        let total = self.total();
        let growth = size.saturating_sub(total);
        let mut excess = total.saturating_sub(size);
        if growth != Size::ZERO {
            self.grow(budget, self.payer(requester), growth);
        }
        for charge in self.charges.iter_mut().rev() {
            let before = charge.size();
            charge.resize(before.saturating_sub(excess));
            excess = excess.saturating_sub(before);
        }
        self.charges.retain(|charge| charge.size() != Size::ZERO);
    }
}
