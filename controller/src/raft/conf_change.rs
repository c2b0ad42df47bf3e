//! Converts the quorum membership to raft's configuration types.
//!
//! A membership change entry carries the resulting members in its context, in the metadata record encoding. The raft
//! configuration change is derived from the members before and after, so the entry's data field is never read.

use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

use crate::image::voters::{Voter, VoterSet};

fn raft_ids(voters: &[Voter]) -> Vec<u64> {
    voters.iter().map(Voter::raft_id).collect()
}

/// Converts the members to raft's `ConfState`.
pub(super) fn conf_state(set: &VoterSet) -> ConfState {
    ConfState {
        voters: raft_ids(&set.voters),
        voters_outgoing: raft_ids(&set.outgoing),
        learners: raft_ids(&set.learners),
        ..ConfState::default()
    }
}

/// Returns the raft configuration change that turns `before` into `after`.
pub(super) fn between(before: &VoterSet, after: &VoterSet) -> ConfChangeV2 {
    let mut change = ConfChangeV2::default();
    if !before.outgoing.is_empty() && after.outgoing.is_empty() {
        // An empty change leaves joint consensus.
        return change;
    }
    let mut add = |kind: ConfChangeType, voter: &Voter| {
        let mut single =
            ConfChangeSingle { node_id: voter.raft_id(), ..ConfChangeSingle::default() };
        single.set_change_type(kind);
        change.changes.push(single);
    };
    for member in before.voters.iter().chain(&before.learners) {
        if !after.voters.contains(member) && !after.learners.contains(member) {
            add(ConfChangeType::RemoveNode, member);
        }
    }
    for voter in after.voters.iter().filter(|voter| !before.voters.contains(voter)) {
        add(ConfChangeType::AddNode, voter);
    }
    for learner in after.learners.iter().filter(|learner| !before.learners.contains(learner)) {
        add(ConfChangeType::AddLearnerNode, learner);
    }
    if !after.outgoing.is_empty() {
        change.set_transition(ConfChangeTransition::Explicit);
    }
    change
}
