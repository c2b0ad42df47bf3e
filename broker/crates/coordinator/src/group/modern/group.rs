//! One group of a newer protocol: its members, who gets what, and who has what. `P` is the protocol.
//!
//! Invariants, checked by [`ModernGroup::check`] after every event: a static member is reached by its instance id;
//! nobody waits for the assignor who is not a member; the epoch of no member is beyond that of the assignment.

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
    /// Ordered by member id, so that every choice among them is the same in every run.
    pub(crate) members: BTreeMap<StrBytes, Member<P>>,
    /// Instance id to member id.
    pub(crate) static_members: BTreeMap<StrBytes, StrBytes>,
    /// Who is to get what.
    pub(crate) targets: BTreeMap<StrBytes, Arc<Parts<P::Place>>>,
    /// What only groups of this protocol have.
    pub(crate) own: P,
    /// What no record holds.
    pub(crate) live: Live<P>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) said: P::Said,
    pub(crate) progress: Progress<P::Place>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Live<P: Protocol> {
    /// The group epoch about which somebody has been asked, and has yet to answer.
    pub(crate) asked: Option<i32>,
    /// Static members that have come back since: old member id to new one.
    pub(crate) renamed: BTreeMap<StrBytes, StrBytes>,
    /// Requests that are answered once the assignor is done.
    pub(crate) waiting: BTreeMap<StrBytes, Waiting<P>>,
    /// The newest connection of each member. What comes by an older one was sent before.
    pub(crate) connections: BTreeMap<StrBytes, u64>,
    pub(crate) own: P::Live,
}

/// A request of a member that is to be answered.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Waiting<P: Protocol> {
    pub(crate) token: Token,
    /// The group's epoch that it has seen, or made.
    pub(crate) epoch: i32,
    /// What the member says that it has, if it says so.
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

    /// How far the members have come on their way to what they get.
    pub(crate) fn reconciliation(&self) -> State {
        if self.epochs.lacks_assignment() {
            State::Assigning
        } else if self.members.values().all(|m| m.progress.is_at(self.epochs.assignment)) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    /// Since when it has no members; `None` if it has some, or it is not known.
    pub(crate) fn empty_since_ms(&self) -> Option<i64> {
        let at_ms = self.epochs.assigned_at_ms;
        (self.members.is_empty() && at_ms > 0).then_some(at_ms)
    }

    pub(crate) fn target(&self, member_id: &str) -> Arc<Parts<P::Place>> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// The group as records tell it.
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
