//! Who takes part in the quorum, and in which steps that changes. Decided by the leader alone, from
//! what it knows at that moment; the log says what came of it.
//!
//! A new member first learns everything, without a vote. Those who have learned it become voters in one
//! joint change, which needs a majority of the voters before and of those after. With it goes who had
//! the same node id: a node that lost its directory comes back as another member.
//!
//! Who shall vote is what the configuration lists, unless an operator has said otherwise: that stands in
//! the image ([`Standing`]), so that every later leader goes on with it.

use std::sync::Arc;

use protocol_codec::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::error::ApiError;
use crate::image::controllers::{ControllerEndpoint, ControllersImage, Standing};
use crate::image::voters::{Voter, VoterSet};

/// A change of the voters that somebody asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VoterChange {
    /// A node asks to be taken in, and says where it is. It votes if it shall.
    Join { voter: Voter, endpoint: Option<ControllerEndpoint> },
    /// AddRaftVoter: a node that follows votes from now on, listed or not.
    Add(Voter),
    /// RemoveRaftVoter: it only follows from now on, listed or not.
    Remove(Voter),
}

/// What the leader knows.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub me: Voter,
    pub members: Arc<VoterSet>,
    /// The node ids that the configuration lists.
    pub listed: Vec<i32>,
    pub controllers: ControllersImage,
    /// Who asks to be a member.
    pub joining: Vec<Voter>,
    /// Who follows, and was not heard of for minutes.
    pub gone: Vec<Voter>,
    /// Members that have the whole log, or nearly.
    pub caught_up: Vec<Voter>,
    /// Members that were heard of within the last moments.
    pub alive: Vec<Voter>,
}

/// The next step towards what is wanted. Only one is under way at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// These are to be the members.
    Change(VoterSet),
    /// The leadership is to go to this voter first: a leader that removes itself would go on leading
    /// those whom it has left.
    HandOver(Voter),
}

impl VoterChange {
    /// Whom it is about.
    pub fn voter(&self) -> &Voter {
        match self {
            VoterChange::Join { voter, .. }
            | VoterChange::Add(voter)
            | VoterChange::Remove(voter) => voter,
        }
    }

    /// Whether it has been made, and what makes it so is committed.
    pub fn is_done(&self, members: &VoterSet, controllers: &ControllersImage) -> bool {
        let settled = members.outgoing.is_empty();
        match self {
            VoterChange::Join { voter, .. } => members.is_member(voter),
            VoterChange::Add(voter) => {
                let added = Standing::Added(voter.directory_id);
                settled
                    && members.voters.contains(voter)
                    && controllers.standing(voter.node_id) == added
            }
            VoterChange::Remove(voter) => {
                let removed = Standing::Removed(voter.directory_id);
                settled
                    && !members.voters.contains(voter)
                    && controllers.standing(voter.node_id) == removed
            }
        }
    }
}

impl View {
    /// Why a change must not be. Whoever asks again, because the leader was lost before its answer, is
    /// answered as the first time.
    pub fn check(&self, change: &VoterChange) -> Result<(), ApiError> {
        match change {
            VoterChange::Join { voter, .. } => self.check_join(voter),
            VoterChange::Add(new) => self.check_add(new),
            VoterChange::Remove(old) => self.check_remove(old),
        }
    }

    fn check_join(&self, new: &Voter) -> Result<(), ApiError> {
        let is_twin = |old: &&Voter| old.node_id == new.node_id && *old != new;
        match self.alive.iter().find(is_twin) {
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
        let was_added = self.standing(new) == Standing::Added(new.directory_id);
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
        if self.standing(old) == Standing::Removed(old.directory_id) {
            return Ok(());
        }
        let stays = |voter: &&Voter| *voter != old && !self.is_removed(voter);
        let somebody_stays = self.members.voters.iter().any(|voter| stays(&voter));
        if self.members.voters.contains(old) && somebody_stays {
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

    fn standing(&self, voter: &Voter) -> Standing {
        self.controllers.standing(voter.node_id)
    }

    fn is_removed(&self, voter: &Voter) -> bool {
        matches!(self.standing(voter), Standing::Removed(_))
    }

    /// The node ids that shall vote.
    fn wanted(&self) -> Vec<i32> {
        let added =
            self.controllers.iter().filter(|one| matches!(one.standing, Standing::Added(_)));
        let mut wanted: Vec<i32> = added.map(|one| one.id).collect();
        let as_listed = |id: &&i32| self.controllers.standing(**id) == Standing::AsListed;
        wanted.extend(self.listed.iter().filter(as_listed));
        wanted
    }

    /// What to do now, if anything.
    pub fn next(&self) -> Option<Step> {
        let members = &self.members;
        if !members.outgoing.is_empty() {
            // It may be a former leader that has begun this.
            return Some(Step::Change(VoterSet {
                outgoing: Vec::new(),
                ..VoterSet::clone(members)
            }));
        }
        self.remove_voter()
            .or_else(|| self.remove_learner().map(Step::Change))
            .or_else(|| self.add_learner().map(Step::Change))
            .or_else(|| self.promote().map(Step::Change))
    }

    fn remove_voter(&self) -> Option<Step> {
        let leaving = self.members.voters.iter().find(|voter| self.is_removed(voter))?;
        let mut voters = self.members.voters.clone();
        voters.retain(|voter| voter != leaving);
        if *leaving == self.me {
            let heir = voters.into_iter().find(|voter| self.caught_up.contains(voter));
            return heir.map(Step::HandOver);
        }
        Some(Step::Change(self.with_voters(voters)))
    }

    /// One that is gone, or that has come back as another member meanwhile.
    fn remove_learner(&self) -> Option<VoterSet> {
        let mut learners = self.members.learners.clone();
        let came_back =
            |old: &Voter| self.joining.iter().any(|new| new.node_id == old.node_id && new != old);
        let gone = learners.iter().position(|old| self.gone.contains(old) || came_back(old))?;
        learners.remove(gone);
        Some(VoterSet { learners, ..VoterSet::clone(&self.members) })
    }

    fn add_learner(&self) -> Option<VoterSet> {
        let new = self.joining.iter().find(|new| !self.members.is_member(new))?;
        let mut learners = self.members.learners.clone();
        learners.push(*new);
        Some(VoterSet { learners, ..VoterSet::clone(&self.members) })
    }

    /// The learners that may vote from now on.
    ///
    /// Whoever takes the place of another does so at once, and so does whom an operator has named. More
    /// voters come only in such numbers that the quorum bears the loss of more nodes than before, or
    /// when all who are wanted are there: two voters stand still with the loss of either.
    fn promote(&self) -> Option<VoterSet> {
        let (members, wanted) = (&self.members, self.wanted());
        let is_ready = |learner: &&Voter| {
            wanted.contains(&learner.node_id) && self.caught_up.contains(learner)
        };
        let takes_a_place =
            |new: &Voter| members.voters.iter().any(|old| old.node_id == new.node_id);
        let (replacing, mut adding): (Vec<Voter>, Vec<Voter>) =
            members.learners.iter().filter(is_ready).partition(|learner| takes_a_place(learner));
        let mut voters = members.voters.clone();
        voters.retain(|old| !replacing.iter().any(|new| new.node_id == old.node_id));
        voters.extend(&replacing);
        let is_there =
            |node_id: &i32| voters.iter().chain(&adding).any(|voter| voter.node_id == *node_id);
        let may_wait = |new: &Voter| self.standing(new) == Standing::AsListed;
        if !wanted.iter().all(is_there)
            && (voters.len() + adding.len()).is_multiple_of(2)
            && let Some(waits) = adding.iter().rposition(may_wait)
        {
            adding.remove(waits);
        }
        if replacing.is_empty() && adding.is_empty() {
            return None;
        }
        voters.extend(&adding);
        voters.sort_unstable();
        Some(self.with_voters(voters))
    }

    /// A joint change to these voters.
    fn with_voters(&self, voters: Vec<Voter>) -> VoterSet {
        let mut learners = self.members.learners.clone();
        learners.retain(|learner| !voters.contains(learner));
        VoterSet { voters, outgoing: self.members.voters.clone(), learners }
    }
}

#[cfg(test)]
mod tests;
