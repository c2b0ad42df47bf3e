//! The states of a KIP-848 style group.

use crate::group::classic::state::GroupState;

/// The state of a group. ListGroups and the describe APIs expose these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ModernGroupState {
    Empty,
    /// The topics of a streams group are missing or incorrectly partitioned.
    NotReady,
    /// The target assignment is outdated.
    Assigning,
    /// Members are converging on the target assignment.
    Reconciling,
    Stable,
}

impl ModernGroupState {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            ModernGroupState::Empty => "Empty",
            ModernGroupState::NotReady => "NotReady",
            ModernGroupState::Assigning => "Assigning",
            ModernGroupState::Reconciling => "Reconciling",
            ModernGroupState::Stable => "Stable",
        }
    }

    /// Returns the closest classic group state.
    pub(crate) const fn as_classic(self) -> GroupState {
        match self {
            ModernGroupState::Empty => GroupState::Empty,
            ModernGroupState::NotReady | ModernGroupState::Assigning => {
                GroupState::PreparingRebalance
            }
            ModernGroupState::Reconciling => GroupState::CompletingRebalance,
            ModernGroupState::Stable => GroupState::Stable,
        }
    }
}
