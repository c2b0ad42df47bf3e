//! The state of a KIP-848 style group with protocol `P`: its members and their target and current assignments.
//!
//! Invariants, checked by [`ModernGroup::check`] after every event: static members are indexed by instance ID, only
//! members have pending requests, and no member epoch exceeds the assignment epoch.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::StrBytes;

use super::epochs::Epochs;
use super::protocol::Protocol;
use super::reconciliation::{CurrentAssignment, PartitionSet};
pub(crate) use super::state::ModernGroupState;
use crate::lag::Rebalances;
use crate::runtime::Token;
use crate::runtime::owned::owned_str;

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ModernGroup<P: Protocol> {
    pub(crate) id: StrBytes,
    pub(crate) epochs: Epochs,
    /// Ordered by member ID, so that choices among members are deterministic.
    pub(crate) members: BTreeMap<StrBytes, Member<P>>,
    /// Instance id to member id.
    pub(crate) static_members: BTreeMap<StrBytes, StrBytes>,
    /// The target assignment, by member ID.
    pub(crate) targets: BTreeMap<StrBytes, Arc<PartitionSet<P::Resource>>>,
    /// The protocol-specific state.
    pub(crate) specific: P,
    /// Transient state, which is not stored in records.
    pub(crate) live: LiveState<P>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) metadata: P::MemberMetadata,
    pub(crate) assignment: CurrentAssignment<P::Resource>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LiveState<P: Protocol> {
    /// The group epoch of the running background task, if any.
    pub(crate) task_epoch: Option<i32>,
    /// Maps old to new IDs of static members that were replaced during the running task.
    pub(crate) renamed: BTreeMap<StrBytes, StrBytes>,
    /// Requests that wait for the running task.
    pub(crate) pending: BTreeMap<StrBytes, PendingRequest<P>>,
    /// The newest connection of each member. Requests on older connections are stale.
    pub(crate) connections: BTreeMap<StrBytes, u64>,
    pub(crate) rebalances: Rebalances,
    pub(crate) specific: P::LiveState,
}

/// A member's request that has no response yet.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PendingRequest<P: Protocol> {
    pub(crate) token: Token,
    /// The group epoch after the request was applied.
    pub(crate) epoch: i32,
    /// The partitions that the member reported as owned, if any.
    pub(crate) owned: Option<PartitionSet<P::Resource>>,
    pub(crate) kind: P::RequestKind,
}

impl<P: Protocol> Member<P> {
    pub(crate) fn is_classic(&self) -> bool {
        P::classic_session_timeout_ms(&self.metadata).is_some()
    }
}

impl<P: Protocol> Default for Member<P> {
    fn default() -> Self {
        Self { metadata: P::MemberMetadata::default(), assignment: CurrentAssignment::default() }
    }
}

impl<P: Protocol> Default for LiveState<P> {
    fn default() -> Self {
        Self {
            task_epoch: None,
            renamed: BTreeMap::new(),
            pending: BTreeMap::new(),
            connections: BTreeMap::new(),
            rebalances: Rebalances::default(),
            specific: P::LiveState::default(),
        }
    }
}

impl<P: Protocol> ModernGroup<P> {
    pub(crate) fn new(id: &StrBytes) -> Self {
        Self {
            id: owned_str(id),
            epochs: Epochs::new(),
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            targets: BTreeMap::new(),
            specific: P::default(),
            live: LiveState::default(),
        }
    }

    pub(crate) fn state(&self) -> ModernGroupState {
        if self.members.is_empty() { ModernGroupState::Empty } else { P::state(self) }
    }

    /// Derives the state of a non-empty group from its members' reconciliation.
    pub(crate) fn reconciliation(&self) -> ModernGroupState {
        if self.epochs.lacks_assignment() {
            ModernGroupState::Assigning
        } else if self.members.values().all(|m| m.assignment.is_at(self.epochs.assignment)) {
            ModernGroupState::Stable
        } else {
            ModernGroupState::Reconciling
        }
    }

    /// Returns when the group became empty, or `None` if it has members or the time is unknown.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        let at_ms = self.epochs.assigned_at_ms;
        (self.members.is_empty() && at_ms > 0).then_some(at_ms)
    }

    /// Returns the longest rebalance timeout of the members, or 0 if there are none.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|it| P::rebalance_timeout_ms(&it.metadata)).max().unwrap_or(0)
    }

    pub(crate) fn target(&self, member_id: &str) -> Arc<PartitionSet<P::Resource>> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Returns a copy without the transient state.
    #[cfg(test)]
    pub(crate) fn recorded(&self) -> Self {
        Self { live: LiveState::default(), ..self.clone() }
    }

    /// Returns the first invariant that the persistent state violates, if any.
    pub(crate) fn inconsistency(&self) -> Option<&'static str> {
        if self.epochs.assignment > self.epochs.group {
            return Some("the assignment epoch exceeds the group epoch");
        }
        for (id, member) in &self.members {
            if member.assignment.epochs.current > self.epochs.assignment {
                return Some("a member epoch exceeds the assignment epoch");
            }
            if let Some(instance_id) = P::instance_id(&member.metadata)
                && self.static_members.get(instance_id) != Some(id)
            {
                return Some("a static member does not own its instance ID");
            }
        }
        (!P::has_consistent_owners(self)).then_some("the members' assignments conflict")
    }

    pub(crate) fn check(&self) {
        assert_eq!(self.inconsistency(), None, "group {}", self.id);
        let is_member = |id: &StrBytes| self.members.contains_key(id);
        assert!(self.static_members.values().all(is_member));
        assert!(self.live.pending.keys().all(is_member));
        assert!(self.live.pending.is_empty() || self.live.task_epoch.is_some());
    }
}
