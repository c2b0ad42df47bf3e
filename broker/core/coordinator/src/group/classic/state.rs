//! The states of a classic group and their valid transitions.

use std::fmt;

/// The state of a classic group. ListGroups and DescribeGroups expose these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupState {
    /// The group has no members but may have offsets.
    Empty,
    /// Members are joining. Heartbeats get `REBALANCE_IN_PROGRESS`.
    PreparingRebalance,
    /// All members have joined and wait for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment.
    Stable,
    /// Reported for a group that does not exist. No stored group has this state.
    Dead,
}

impl GroupState {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
        }
    }

    /// Returns whether a new rebalance can start in this state.
    pub(super) fn can_rebalance(self) -> bool {
        self.can_transition_to(GroupState::PreparingRebalance)
    }

    pub(super) fn can_transition_to(self, next: GroupState) -> bool {
        use GroupState::{CompletingRebalance, Dead, Empty, PreparingRebalance, Stable};
        match next {
            Empty | CompletingRebalance => self == PreparingRebalance,
            PreparingRebalance => matches!(self, Empty | CompletingRebalance | Stable),
            // Replacing a static member keeps the group stable.
            Stable => matches!(self, CompletingRebalance | Stable),
            Dead => true,
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
