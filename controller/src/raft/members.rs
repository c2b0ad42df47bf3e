//! The leader changes who takes part in the quorum, one step at a time, as [`crate::membership`] says.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::ErrorCode;
use raft::eraftpb::HardState;
use raft::{ProgressState, SnapshotStatus};

use super::conf_change;
use super::node::{Node, NodeError};
use crate::command::Outcome;
use crate::error::ApiError;
use crate::error::ControllerError;
use crate::image::LogPosition;
use crate::image::controllers::{ControllerRegistration, Standing};
use crate::image::record::MetadataRecord;
use crate::image::voters::{Voter, VoterSet};
use crate::membership::{Step, View, VoterChange};
use crate::publisher::Reply;
use crate::record::encoding;

/// Changes that may wait for their turn; more are refused.
const CHANGES_MAX: usize = 16;

/// Whoever follows and has all of the log but this many entries has caught up: more come all the time.
const LAG_MAX: u64 = 100;

/// Raft sends nothing to a member while a snapshot is on its way there, and would wait for ever for
/// one that got lost. After so many ticks it is sent again.
const SNAPSHOT_TICKS: usize = 30;

/// How long a change of the voters may take; then the one who asked hears that it has not happened yet.
const CHANGE_TICKS: usize = 100;

/// Whoever only follows and is silent for so many ticks is left out: five minutes, as in Kafka. It asks
/// again when it is back.
const GONE_TICKS: usize = 3000;

/// What the leader was asked for, and what it waits for.
#[derive(Default)]
pub(super) struct Wishes {
    /// Nodes that have asked to be taken in. They ask again as long as they are not members.
    joining: Vec<Voter>,
    changes: Vec<Wish>,
    /// For how long a snapshot has been on its way, by raft's id of the receiver.
    snapshots: BTreeMap<u64, usize>,
    /// For how long those that only follow have been silent.
    silent: BTreeMap<Voter, usize>,
}

/// A change of the voters with the one who waits for it.
struct Wish {
    change: VoterChange,
    reply: Reply,
    ticks_left: usize,
}

impl Wishes {
    /// Whether another change of the same node is under way: each would undo the other again and again,
    /// since both are written down until they are done.
    fn contradict(&self, new: &VoterChange) -> bool {
        let is_operators = !matches!(new, VoterChange::Join { .. });
        let contradicts =
            |old: &VoterChange| old != new && old.voter().node_id == new.voter().node_id;
        is_operators && self.changes.iter().any(|wish| contradicts(&wish.change))
    }
}

impl Node {
    /// Takes a change of the voters; it is answered when it is committed.
    pub(super) fn change_voters(&mut self, change: VoterChange, reply: Reply) {
        if !self.is_ready() {
            return reply(Err(ControllerError::NotController { leader: self.leader() }));
        }
        let checked = self.view().check(&change);
        if checked.is_err() {
            return self.answer_change(checked, reply);
        }
        if self.wishes.contradict(&change) {
            let busy =
                "Request timed out waiting for leader to handle previous voter change request.";
            let busy = ApiError::new(ErrorCode::RequestTimedOut, busy);
            return self.answer_change(Err(busy), reply);
        }
        if let Err(error) = self.register(&change) {
            return reply(Err(error));
        }
        match change {
            VoterChange::Join { voter, .. } => {
                if !self.image.voters.is_member(&voter) {
                    self.take_in(voter);
                }
                self.answer_change(Ok(()), reply);
            }
            VoterChange::Add(_) | VoterChange::Remove(_) => {
                if self.wishes.changes.len() == CHANGES_MAX {
                    return reply(Err(ControllerError::NotController { leader: None }));
                }
                self.wishes.changes.push(Wish { change, reply, ticks_left: CHANGE_TICKS });
            }
        }
    }

    fn take_in(&mut self, voter: Voter) {
        if self.image.voters.members().any(|old| old.node_id == voter.node_id) {
            self.contacts.replaced(voter.node_id);
        }
        self.wishes.joining.retain(|other| other.node_id != voter.node_id);
        self.wishes.joining.truncate(CHANGES_MAX - 1);
        self.wishes.joining.push(voter);
    }

    /// Writes down what a change says of a node, so that it holds under every later leader. Whoever is to
    /// vote is written down as soon as it can: if it never comes, nothing has happened.
    fn register(&mut self, change: &VoterChange) -> Result<(), ControllerError> {
        let Some(speculative) = &self.speculative else { return Ok(()) };
        let id = change.voter().node_id;
        let known = speculative.controllers.get(id).cloned();
        let mut now = known.clone().unwrap_or_default();
        now.id = id;
        match change {
            VoterChange::Join { endpoint: None, .. } => {}
            VoterChange::Join { endpoint, .. } => now.endpoint.clone_from(endpoint),
            VoterChange::Add(voter) if !self.may_vote(voter) => {}
            VoterChange::Add(voter) => now.standing = Standing::Added(voter.directory_id),
            VoterChange::Remove(voter) => now.standing = Standing::Removed(voter.directory_id),
        }
        if now == known.unwrap_or(ControllerRegistration { id, ..Default::default() }) {
            return Ok(());
        }
        let records = [MetadataRecord::RegisterController(now)];
        self.propose_entry(&records, encoding::encode_entry(&records))
    }

    /// Whether a node follows so closely that it can be given a vote.
    fn may_vote(&self, voter: &Voter) -> bool {
        self.image.voters.is_member(voter) && self.has_caught_up(voter)
    }

    /// Whether somebody waits for a change of the voters.
    pub(super) fn is_waited_for(&self) -> bool {
        !self.wishes.changes.is_empty()
    }

    fn answer_change(&mut self, result: Result<(), ApiError>, reply: Reply) {
        self.answered.push((reply, Outcome::ChangeVoters(result)));
    }

    /// Does the next step, if the last one is done.
    pub(super) fn tend_members(&mut self) {
        if !self.is_ready() {
            return;
        }
        self.tend_wishes();
        let members = self.image.voters.clone();
        self.wishes.joining.retain(|voter| !members.is_member(voter));
        let is_removed = |voter: &Voter| {
            matches!(self.image.controllers.standing(voter.node_id), Standing::Removed(_))
        };
        let settled = members.outgoing.is_empty()
            && members.learners.is_empty()
            && self.wishes.joining.is_empty()
            && !members.voters.iter().any(is_removed);
        if settled {
            return;
        }
        match self.view().next() {
            Some(Step::Change(after)) => {
                self.propose_members(&Arc::new(after));
            }
            Some(Step::HandOver(heir)) => self.raw.transfer_leader(heir.raft_id()),
            None => {}
        }
    }

    /// Answers changes that have happened, and goes on with the others.
    fn tend_wishes(&mut self) {
        for wish in std::mem::take(&mut self.wishes.changes) {
            if !wish.change.is_done(&self.image.voters, &self.image.controllers) {
                // What cannot be written now is tried again with the next event.
                let _later = self.register(&wish.change);
                self.wishes.changes.push(wish);
                continue;
            }
            if let VoterChange::Remove(voter) = &wish.change
                && self.contacts.is_alive(voter)
            {
                // It goes on as a broker, and must hear what the cluster decides.
                self.take_in(*voter);
            }
            self.answer_change(Ok(()), wish.reply);
        }
    }

    /// Lets time pass for those who wait, and for those who are waited for.
    pub(super) fn tend_silent(&mut self) {
        for mut wish in std::mem::take(&mut self.wishes.changes) {
            if wish.ticks_left > 0 {
                wish.ticks_left -= 1;
                self.wishes.changes.push(wish);
            } else {
                let late = ApiError::new(ErrorCode::RequestTimedOut, self.why_late(&wish.change));
                self.answer_change(Err(late), wish.reply);
            }
        }
        let learners = self.image.voters.learners.iter();
        let silent = learners.filter(|learner| !self.contacts.is_alive(learner));
        let waited = |voter: &Voter| self.wishes.silent.get(voter).map_or(0, |ticks| ticks + 1);
        self.wishes.silent = silent.map(|voter| (*voter, waited(voter))).collect();
    }

    fn why_late(&self, change: &VoterChange) -> String {
        match change {
            VoterChange::Join { voter, .. } | VoterChange::Add(voter)
                if !self.image.voters.is_member(voter) =>
            {
                format!("New voter {voter} is not ready to receive requests")
            }
            VoterChange::Join { voter, .. } | VoterChange::Add(voter)
                if !self.has_caught_up(voter) =>
            {
                format!("Aborted add voter operation for {voter} since it is lagging behind")
            }
            _ => {
                "Request timed out waiting for voters to commit the latest voter change".to_owned()
            }
        }
    }

    /// Everybody waits for another leader now.
    pub(super) fn drop_wishes(&mut self) {
        let leader = self.leader();
        for wish in std::mem::take(&mut self.wishes).changes {
            (wish.reply)(Err(ControllerError::NotController { leader }));
        }
    }

    /// Proposes that these be the members, unless another change is under way: raft would drop this
    /// one without a word.
    fn propose_members(&mut self, after: &Arc<VoterSet>) {
        let Some(speculative) = &mut self.speculative else { return };
        if self.raw.raft.has_pending_conf() || speculative.voters != self.image.voters {
            return;
        }
        let change = conf_change::between(&speculative.voters, after);
        let raft = &self.raw.raft;
        let at = LogPosition { index: raft.raft_log.last_index() + 1, term: raft.term };
        let context = encoding::encode_voters_entry(after);
        if let Err(error) = self.raw.propose_conf_change(context, change) {
            tracing::debug!(%error, "Postponing a quorum membership change");
            return;
        }
        speculative.voters = after.clone();
        speculative.last_applied = at;
        tracing::info!(
            voters = ?after.voters, learners = ?after.learners, "Changing the members of the metadata quorum"
        );
    }

    /// Goes over to the members that the image names since the last entry.
    ///
    /// First it is made durable that the entry is committed: a start under the former members could
    /// find a majority where there is none any more, a sole voter even in itself.
    pub(super) fn take_over_members(&mut self, before: &VoterSet) -> Result<(), NodeError> {
        let commit = self.image.last_applied.index;
        let hard_state = HardState { commit, ..self.raw.raft.hard_state() };
        self.raw.mut_store().append(&[], Some(&hard_state))?;
        let change = conf_change::between(before, &self.image.voters);
        let conf_state = self.raw.apply_conf_change(&change)?;
        self.raw.mut_store().set_conf_state(conf_state);
        Ok(())
    }

    /// Has snapshots sent again that did not arrive.
    pub(super) fn tend_snapshots(&mut self) {
        let progress = self.raw.raft.prs().iter();
        let under_way = progress.filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        let waited = |id: &u64| self.wishes.snapshots.get(id).map_or(0, |ticks| ticks + 1);
        self.wishes.snapshots = under_way.map(|(id, _)| (*id, waited(id))).collect();
        let lost = self.wishes.snapshots.iter().filter(|(_, ticks)| **ticks >= SNAPSHOT_TICKS);
        for id in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.wishes.snapshots.remove(&id);
            self.raw.report_snapshot(id, SnapshotStatus::Failure);
        }
    }

    fn view(&self) -> View {
        let members = self.image.voters.clone();
        let of = |is_so: &dyn Fn(&Voter) -> bool| {
            members.members().filter(|member| is_so(member)).copied().collect()
        };
        let gone = self.wishes.silent.iter().filter(|(_, ticks)| **ticks >= GONE_TICKS);
        View {
            me: *self.me(),
            listed: self.config.listed.clone(),
            controllers: self.image.controllers.clone(),
            joining: self.wishes.joining.clone(),
            gone: gone.map(|(voter, _)| *voter).collect(),
            caught_up: of(&|member| self.has_caught_up(member)),
            alive: of(&|member| member == self.me() || self.contacts.is_alive(member)),
            members: members.clone(),
        }
    }

    fn has_caught_up(&self, member: &Voter) -> bool {
        let raft = &self.raw.raft;
        raft.prs().get(member.raft_id()).is_some_and(|progress| {
            // In a quiet cluster raft goes on probing one that has everything.
            let lag = if progress.state == ProgressState::Replicate { LAG_MAX } else { 0 };
            progress.matched + lag >= raft.raft_log.committed
        })
    }
}
