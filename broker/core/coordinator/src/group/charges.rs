//! Charges the groups of one partition to the [`StateBudget`].
//!
//! [`Charges::admit`] reserves an estimate before a group grows. At the end of the event, [`Charges::update`] measures each
//! changed group and replaces the estimate, so a wrong estimate or a request that fails later leaves nothing behind.
//!
//! Growth is charged to the principal of the request. Growth without a request, such as a new assignment, is charged to
//! the principal that grew the group last. When a group shrinks, the most recent charges are released first.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::StrBytes;

use super::kind::Group;
use super::offsets::Offsets;
use super::size;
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

#[derive(Debug, Default)]
struct GroupCharges {
    /// The last result of [`size::of_group`].
    group: Size,
    /// The last result of [`size::of_assignment`]. It does not fall during a rebalance, so that the partitions of a member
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

    /// Ends an event: sets the charges of all changed groups to their measured size.
    pub(super) fn update(&mut self, groups: &BTreeMap<StrBytes, Group>, offsets: &Offsets) {
        while let Some((group_id, change)) = self.changed.pop_first() {
            let Some(group) = groups.get(&group_id) else {
                self.by_group.remove(&group_id);
                continue;
            };
            let entry = self.by_group.entry(group.id().clone()).or_default();
            if change == Change::Group || entry.group == Size::ZERO {
                entry.group = size::of_group(group);
                let reserved = if group.is_rebalancing() { entry.assignment } else { 0 };
                entry.assignment = size::of_assignment(group).max(reserved);
            }
            let size = entry.group + Size::active(entry.assignment) + offsets.size(&group_id);
            entry.resize(&self.budget, &self.requester, size);
        }
        self.requester = None;
    }

    /// Panics unless every group, and nothing else, is charged with its current size.
    #[cfg(test)]
    pub(super) fn check(&self, groups: &BTreeMap<StrBytes, Group>, offsets: &Offsets) {
        assert!(self.by_group.keys().eq(groups.keys()));
        for ((id, entry), group) in self.by_group.iter().zip(groups.values()) {
            assert_eq!(offsets.size(id), offsets.measure(id), "offsets of {id}");
            let size = size::of_group(group) + Size::active(entry.assignment) + offsets.size(id);
            assert_eq!(entry.total(), size, "charges of {id}");
            assert!(group.member_count() > 0 || entry.assignment == 0, "assignment of {id}");
        }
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
        let (growth, mut excess) = (size.saturating_sub(total), total.saturating_sub(size));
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
