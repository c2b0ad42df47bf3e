//! Plans changes to the quorum membership. The leader chooses each step from its current view, and the log records the
//! result.
//!
//! A new member first catches up as a learner, without a vote. Learners that have caught up become voters in one joint
//! consensus change, which needs a majority of both the old and the new voters. That change also removes any voter with
//! the same node ID, because a node that lost its directory returns as a different member.
//!
//! The configuration lists the desired voters, unless an operator overrides it. Overrides ([`VoterOverride`]) are
//! stored in the image, so that later leaders honor them.

use std::sync::Arc;

use protocol_codec::{BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::controllers::{ControllerEndpoint, ControllersImage, VoterOverride};
use crate::image::voters::{Voter, VoterSet};

/// A requested change to the quorum membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VoterChange {
    /// A node requests to join and advertises its endpoint. It becomes a voter if it is a desired one.
    Join { voter: Voter, endpoint: Option<ControllerEndpoint> },
    /// AddRaftVoter: makes an observer a voter, regardless of the configuration.
    Add(Voter),
    /// RemoveRaftVoter: makes a voter an observer, regardless of the configuration.
    Remove(Voter),
}

/// The leader's current view of the quorum membership.
#[derive(Clone, Debug)]
pub struct MembershipView {
    pub local: Voter,
    pub members: Arc<VoterSet>,
    /// The node IDs of the voters in the configuration.
    pub configured_voters: Vec<BrokerId>,
    pub controllers: ControllersImage,
    /// The nodes that have requested to join.
    pub joining: Vec<Voter>,
    /// Learners that have not responded for minutes.
    pub expired: Vec<Voter>,
    /// Members that have all or nearly all of the log.
    pub caught_up: Vec<Voter>,
    /// Members that have responded recently.
    pub alive: Vec<Voter>,
}

/// The next step toward the desired membership. Only one step is in progress at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipStep {
    /// Change the membership to this set.
    Change(VoterSet),
    /// Transfer leadership to this voter first. Raft lets a removed leader keep leading, but drops its proposals.
    TransferLeadership(Voter),
}

impl VoterChange {
    /// Returns the member that the change applies to.
    pub fn voter(&self) -> &Voter {
        match self {
            VoterChange::Join { voter, .. }
            | VoterChange::Add(voter)
            | VoterChange::Remove(voter) => voter,
        }
    }

    /// Returns whether the change is complete in the given committed state.
    pub fn is_done(&self, members: &VoterSet, controllers: &ControllersImage) -> bool {
        let is_stable = members.outgoing.is_empty();
        match self {
            VoterChange::Join { voter, .. } => members.is_member(voter),
            VoterChange::Add(voter) => {
                let added = VoterOverride::Added(voter.directory_id);
                is_stable
                    && members.voters.contains(voter)
                    && controllers.voter_override(voter.node_id) == added
            }
            VoterChange::Remove(voter) => {
                let removed = VoterOverride::Removed(voter.directory_id);
                is_stable
                    && !members.voters.contains(voter)
                    && controllers.voter_override(voter.node_id) == removed
            }
        }
    }
}

impl MembershipView {
    /// Validates a change. It is idempotent, so a retry after a leader failure gets the same result.
    ///
    /// # Errors
    /// `DUPLICATE_VOTER` if the node ID is in use, or `VOTER_NOT_FOUND` if the voter is unknown or the last one.
    pub fn check(&self, change: &VoterChange) -> Result<(), ApiError> {
        match change {
            VoterChange::Join { voter, .. } => self.check_join(voter),
            VoterChange::Add(new) => self.check_add(new),
            VoterChange::Remove(old) => self.check_remove(old),
        }
    }

    fn check_join(&self, new: &Voter) -> Result<(), ApiError> {
        let is_duplicate = |old: &&Voter| old.node_id == new.node_id && *old != new;
        match self.alive.iter().find(is_duplicate) {
            Some(old) => Err(ApiError::new(
                ErrorCode::DuplicateVoter,
                format!(
                    "Node {} is already an active member of the quorum with directory ID {}",
                    old.node_id, old.directory_id
                ),
            )),
            None => Ok(()),
        }
    }

    fn check_add(&self, new: &Voter) -> Result<(), ApiError> {
        let was_added = self.voter_override(new) == VoterOverride::Added(new.directory_id);
        let votes = self.members.voters.iter().any(|old| old.node_id == new.node_id);
        if votes && !was_added {
            return Err(ApiError::new(
                ErrorCode::DuplicateVoter,
                format!(
                    "The voter id for {new} is already part of the set of voters {}.",
                    self.voters()
                ),
            ));
        }
        Ok(())
    }

    fn check_remove(&self, old: &Voter) -> Result<(), ApiError> {
        if self.voter_override(old) == VoterOverride::Removed(old.directory_id) {
            return Ok(());
        }
        let stays = |voter: &&Voter| *voter != old && !self.is_removed(voter);
        let has_other_voter = self.members.voters.iter().any(|voter| stays(&voter));
        if self.members.voters.contains(old) && has_other_voter {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::VoterNotFound,
            format!("Cannot remove voter {old} from the set of voters {}", self.voters()),
        ))
    }

    fn voters(&self) -> String {
        let voters: Vec<String> = self.members.voters.iter().map(Voter::to_string).collect();
        format!("[{}]", voters.join(", "))
    }

    fn voter_override(&self, voter: &Voter) -> VoterOverride {
        self.controllers.voter_override(voter.node_id)
    }

    fn is_removed(&self, voter: &Voter) -> bool {
        matches!(self.voter_override(voter), VoterOverride::Removed(_))
    }

    /// Returns the node IDs of the desired voters.
    fn desired_voters(&self) -> Vec<BrokerId> {
        let added = self
            .controllers
            .iter()
            .filter(|controller| matches!(controller.voter_override, VoterOverride::Added(_)));
        let mut desired: Vec<BrokerId> = added.map(|controller| controller.id).collect();
        let as_configured =
            |id: &&BrokerId| self.controllers.voter_override(**id) == VoterOverride::AsConfigured;
        desired.extend(self.configured_voters.iter().filter(as_configured));
        desired
    }

    /// Returns the next step, or `None` if there is nothing to do now.
    pub fn next_step(&self) -> Option<MembershipStep> {
        let members = &self.members;
        // An outgoing voter can win an election, and then commits its own removal.
        if !members.voters.contains(&self.local) {
            // A voter that is being removed can still change the membership, unlike this node.
            let successor = self.successor().or_else(|| self.available_voters().next());
            return successor.map(MembershipStep::TransferLeadership);
        }
        let is_leaving = self.is_removed(&self.local);
        if is_leaving && let Some(successor) = self.successor() {
            return Some(MembershipStep::TransferLeadership(successor));
        }
        if !members.outgoing.is_empty() {
            // Leave joint consensus first. A previous leader may have entered it.
            return Some(MembershipStep::Change(VoterSet {
                outgoing: Vec::new(),
                ..VoterSet::clone(members)
            }));
        }
        // A leader without a successor needs the votes of all others to replace a voter that has lost its directory.
        self.remove_voter()
            .filter(|_| !is_leaving)
            .or_else(|| self.remove_learner())
            .or_else(|| self.add_learner())
            .or_else(|| self.promote())
            .map(MembershipStep::Change)
    }

    /// Returns the voters that can take over. A transfer blocks all commands, so it must not wait for a dead one.
    fn available_voters(&self) -> impl Iterator<Item = Voter> {
        let voters = self.members.voters.iter().copied();
        voters.filter(|voter| self.caught_up.contains(voter) && self.alive.contains(voter))
    }

    /// Returns a remaining voter that can take over.
    fn successor(&self) -> Option<Voter> {
        self.available_voters().find(|voter| !self.is_removed(voter))
    }

    fn remove_voter(&self) -> Option<VoterSet> {
        let leaving = self.members.voters.iter().find(|voter| self.is_removed(voter))?;
        let mut voters = self.members.voters.clone();
        voters.retain(|voter| voter != leaving);
        Some(self.with_voters(voters))
    }

    /// Removes a learner that has expired or has returned with a new directory ID.
    fn remove_learner(&self) -> Option<VoterSet> {
        let mut learners = self.members.learners.clone();
        let is_replaced =
            |old: &Voter| self.joining.iter().any(|new| new.node_id == old.node_id && new != old);
        let index =
            learners.iter().position(|old| self.expired.contains(old) || is_replaced(old))?;
        learners.remove(index);
        Some(VoterSet { learners, ..VoterSet::clone(&self.members) })
    }

    fn add_learner(&self) -> Option<VoterSet> {
        let new = self.joining.iter().find(|new| !self.members.is_member(new))?;
        let mut learners = self.members.learners.clone();
        learners.push(*new);
        Some(VoterSet { learners, ..VoterSet::clone(&self.members) })
    }

    /// Promotes the desired learners that have caught up.
    ///
    /// A learner that replaces a voter or that an operator added is promoted immediately. Others are promoted only if
    /// that increases fault tolerance or completes the desired set: a quorum of two stops when either voter fails.
    fn promote(&self) -> Option<VoterSet> {
        let members = &self.members;
        let desired = self.desired_voters();
        let is_ready = |learner: &&Voter| {
            desired.contains(&learner.node_id) && self.caught_up.contains(learner)
        };
        let replaces_voter =
            |new: &Voter| members.voters.iter().any(|old| old.node_id == new.node_id);
        let (replacing, mut adding): (Vec<Voter>, Vec<Voter>) =
            members.learners.iter().filter(is_ready).partition(|learner| replaces_voter(learner));
        let mut voters = members.voters.clone();
        voters.retain(|old| !replacing.iter().any(|new| new.node_id == old.node_id));
        voters.extend(&replacing);
        let is_included = |node_id: &BrokerId| {
            voters.iter().chain(&adding).any(|voter| voter.node_id == *node_id)
        };
        let may_wait = |new: &Voter| self.voter_override(new) == VoterOverride::AsConfigured;
        if !desired.iter().all(is_included)
            && (voters.len() + adding.len()).is_multiple_of(2)
            && let Some(deferred) = adding.iter().rposition(may_wait)
        {
            adding.remove(deferred);
        }
        if replacing.is_empty() && adding.is_empty() {
            return None;
        }
        voters.extend(&adding);
        voters.sort_unstable();
        Some(self.with_voters(voters))
    }

    /// Returns the joint consensus configuration that changes to these voters.
    fn with_voters(&self, voters: Vec<Voter>) -> VoterSet {
        let mut learners = self.members.learners.clone();
        learners.retain(|learner| !voters.contains(learner));
        VoterSet { voters, outgoing: self.members.voters.clone(), learners }
    }
}

#[cfg(test)]
mod tests;
