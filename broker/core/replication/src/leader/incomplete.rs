//! The replicas that a leader reports as incomplete, because they are damaged. The controller avoids electing them,
//! and does not let a reassignment leave only them.
//!
//! Invariant: only a fetch in this leader epoch removes a follower from the list in the metadata.

use protocol_codec::BrokerId;

use super::{FollowerState, LeaderState};
use crate::repair::Health;

/// The inputs and the result of the reports.
#[derive(Debug, Default)]
pub(super) struct IncompleteReplicas {
    /// The list in the metadata.
    pub(super) registered: Vec<BrokerId>,
    /// The list in the pending proposal, which a retry must repeat.
    pub(super) proposed: Vec<BrokerId>,
    is_leader_damaged: bool,
}

impl LeaderState {
    /// Records whether the leader's own log is damaged, for the next proposal.
    #[inline]
    pub(crate) fn set_damaged(&mut self, is_damaged: bool) {
        self.incomplete.is_leader_damaged = is_damaged;
    }

    /// Returns the incomplete replicas, sorted by ID.
    pub(super) fn incomplete_replicas(&self) -> Vec<BrokerId> {
        let followers = self.followers.iter().filter(|it| self.is_incomplete(it)).map(|it| it.id);
        let leader = self.incomplete.is_leader_damaged.then_some(self.node_id);
        let mut ids: Vec<_> = followers.chain(leader).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns whether the list in the metadata must change even if the ISR does not.
    #[inline]
    pub(super) fn must_report_incomplete(&self) -> bool {
        let IncompleteReplicas { registered, is_leader_damaged, .. } = &self.incomplete;
        *is_leader_damaged != registered.contains(&self.node_id)
            || self.followers.iter().any(|it| self.is_incomplete(it) != registered.contains(&it.id))
    }

    fn is_incomplete(&self, follower: &FollowerState) -> bool {
        match follower.end {
            None => self.incomplete.registered.contains(&follower.id),
            Some(_) => follower.health != Health::Intact,
        }
    }
}
