//! The state of a KIP-848 style group with protocol `P`: its members and their target and current assignments.
//!
//! Invariants, checked by [`ModernGroup::check`] after every event: static members are indexed by instance ID, only
//! members have pending requests, and no member epoch exceeds the assignment epoch.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::StrBytes;

use super::epochs::Epochs;
use super::progress::{Parts, Progress};
use super::protocol::Protocol;
pub(crate) use super::state::State;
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
    pub(crate) targets: BTreeMap<StrBytes, Arc<Parts<P::Place>>>,
    /// The protocol-specific state.
    pub(crate) own: P,
    /// Transient state, which is not stored in records.
    pub(crate) live: Live<P>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) said: P::Said,
    pub(crate) progress: Progress<P::Place>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Live<P: Protocol> {
    /// The group epoch of the running background task, if any.
    pub(crate) asked: Option<i32>,
    /// Maps old to new IDs of static members that were replaced during the running task.
    pub(crate) renamed: BTreeMap<StrBytes, StrBytes>,
    /// Requests that wait for the running task.
    pub(crate) waiting: BTreeMap<StrBytes, Waiting<P>>,
    /// The newest connection of each member. Requests on older connections are stale.
    pub(crate) connections: BTreeMap<StrBytes, u64>,
    pub(crate) own: P::Live,
}

/// A member's request that has no response yet.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Waiting<P: Protocol> {
    pub(crate) token: Token,
    /// The group epoch after the request was applied.
    pub(crate) epoch: i32,
    /// The partitions that the member reported as owned, if any.
    pub(crate) owned: Option<Parts<P::Place>>,
    pub(crate) asks: P::Asks,
}

impl<P: Protocol> Member<P> {
    pub(crate) fn speaks_classic(&self) -> bool {
        P::classic_session_timeout_ms(&self.said).is_some()
    }
}

impl<P: Protocol> Default for Member<P> {
    fn default() -> Self {
        Self { said: P::Said::default(), progress: Progress::default() }
    }
}

impl<P: Protocol> Default for Live<P> {
    fn default() -> Self {
        Self {
            asked: None,
            renamed: BTreeMap::new(),
            waiting: BTreeMap::new(),
            connections: BTreeMap::new(),
            own: P::Live::default(),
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
            own: P::default(),
            live: Live::default(),
        }
    }

    pub(crate) fn state(&self) -> State {
        if self.members.is_empty() { State::Empty } else { P::state(self) }
    }

    /// Derives the state of a non-empty group from its members' reconciliation.
    pub(crate) fn reconciliation(&self) -> State {
        if self.epochs.lacks_assignment() {
            State::Assigning
        } else if self.members.values().all(|m| m.progress.is_at(self.epochs.assignment)) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    /// Returns when the group became empty, or `None` if it has members or the time is unknown.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        let at_ms = self.epochs.assigned_at_ms;
        (self.members.is_empty() && at_ms > 0).then_some(at_ms)
    }

    pub(crate) fn target(&self, member_id: &str) -> Arc<Parts<P::Place>> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Returns a copy without the transient state.
    #[cfg(test)]
    pub(crate) fn recorded(&self) -> Self {
        Self { live: Live::default(), ..self.clone() }
    }

    pub(crate) fn check(&self) {
        for (id, member) in &self.members {
            assert!(member.progress.epochs.current <= self.epochs.assignment);
            if let Some(instance_id) = P::instance_id(&member.said) {
                assert_eq!(self.static_members.get(instance_id), Some(id));
            }
        }
        let is_member = |id: &StrBytes| self.members.contains_key(id);
        assert!(self.static_members.values().all(is_member));
        assert!(self.live.waiting.keys().all(is_member));
        assert!(self.live.waiting.is_empty() || self.live.asked.is_some());
        P::check(self);
    }
}
