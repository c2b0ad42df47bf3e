//! The states of a group of a newer protocol.

use crate::group::classic::state::GroupState;

/// Names are on the wire (ListGroups and the descriptions of groups) and in every monitoring tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Empty,
    /// An application lacks topics, or they do not fit together.
    NotReady,
    /// The assignor has yet to say who gets what.
    Assigning,
    /// Members are on their way to what they get.
    Reconciling,
    Stable,
}

impl State {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::NotReady => "NotReady",
            State::Assigning => "Assigning",
            State::Reconciling => "Reconciling",
            State::Stable => "Stable",
        }
    }

    /// In the words of the classic protocol.
    pub(crate) const fn as_classic(self) -> GroupState {
        match self {
            State::Empty => GroupState::Empty,
            State::NotReady | State::Assigning => GroupState::PreparingRebalance,
            State::Reconciling => GroupState::CompletingRebalance,
            State::Stable => GroupState::Stable,
        }
    }
}
