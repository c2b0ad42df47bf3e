//! The states of a KIP-848 style group.

use crate::group::classic::state::GroupState;

/// The state of a group. ListGroups and the describe APIs expose these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Empty,
    /// The topics of a streams group are missing or incorrectly partitioned.
    NotReady,
    /// The target assignment is outdated.
    Assigning,
    /// Members are converging on the target assignment.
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

    /// Returns the closest classic group state.
    pub(crate) const fn as_classic(self) -> GroupState {
        match self {
            State::Empty => GroupState::Empty,
            State::NotReady | State::Assigning => GroupState::PreparingRebalance,
            State::Reconciling => GroupState::CompletingRebalance,
            State::Stable => GroupState::Stable,
        }
    }
}
