//! Executes quorum membership changes on the leader, one step at a time, as planned by [`crate::membership`].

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

/// The maximum number of pending changes. Further ones are rejected.
const CHANGES_MAX: usize = 16;

/// A replicating member that lags by at most this many entries counts as caught up, because new entries keep arriving.
const LAG_MAX: u64 = 100;

/// A snapshot is resent after this many ticks. Raft sends nothing else to a member while a snapshot is in flight, and
/// would wait forever for a lost one.
const SNAPSHOT_TICKS: usize = 30;

/// The timeout of a voter change request. The change itself may still complete later.
const CHANGE_TICKS: usize = 100;

/// A learner is removed after this many ticks without contact (five minutes, as in Kafka). It rejoins when it returns.
const GONE_TICKS: usize = 3000;

/// The leader's pending membership requests and their timers.
#[derive(Default)]
pub(super) struct Wishes {
    /// The nodes that have requested to join. They repeat the request until they are members.
    joining: Vec<Voter>,
    changes: Vec<Wish>,
    /// The ticks that each snapshot has been in flight, by raft ID of the receiver.
    snapshots: BTreeMap<u64, usize>,
    /// The ticks that each unresponsive learner has been without contact.
    silent: BTreeMap<Voter, usize>,
}

/// A voter change and the callback of its requester.
struct Wish {
    change: VoterChange,
    reply: Reply,
    ticks_left: usize,
}

impl Wishes {
    /// Returns whether a different change for the same node is pending. Each is recorded repeatedly until it completes,
    /// so the two would keep undoing each other.
    fn contradict(&self, new: &VoterChange) -> bool {
        let is_operators = !matches!(new, VoterChange::Join { .. });
        let contradicts =
            |old: &VoterChange| old != new && old.voter().node_id == new.voter().node_id;
        is_operators && self.changes.iter().any(|wish| contradicts(&wish.change))
    }
}

impl Node {
    /// Handles a voter change request. An operator's request completes when the change is committed.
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

    /// Records the endpoint or voter override of a change, so that later leaders honor it. An added voter is recorded
    /// only after it has caught up, so adding a node that never appears has no effect.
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

    /// Returns whether a node is a member that has caught up enough to become a voter.
    fn may_vote(&self, voter: &Voter) -> bool {
        self.image.voters.is_member(voter) && self.has_caught_up(voter)
    }

    /// Returns whether any voter change request is pending.
    pub(super) fn is_waited_for(&self) -> bool {
        !self.wishes.changes.is_empty()
    }

    fn answer_change(&mut self, result: Result<(), ApiError>, reply: Reply) {
        self.answered.push((reply, Outcome::ChangeVoters(result)));
    }

    /// Starts the next membership step if the previous one is complete.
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

    /// Completes the requests whose changes are committed, and advances the others.
    fn tend_wishes(&mut self) {
        for wish in std::mem::take(&mut self.wishes.changes) {
            if !wish.change.is_done(&self.image.voters, &self.image.controllers) {
                // A failure is retried on the next event.
                let _later = self.register(&wish.change);
                self.wishes.changes.push(wish);
                continue;
            }
            if let VoterChange::Remove(voter) = &wish.change
                && self.contacts.is_alive(voter)
            {
                // The node keeps running as a broker and still needs the metadata.
                self.take_in(*voter);
            }
            self.answer_change(Ok(()), wish.reply);
        }
    }

    /// Advances the timeouts of pending voter changes and unresponsive learners by one tick.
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

    /// Fails all pending requests after the loss of leadership, so that they are retried on the new leader.
    pub(super) fn drop_wishes(&mut self) {
        let leader = self.leader();
        for wish in std::mem::take(&mut self.wishes).changes {
            (wish.reply)(Err(ControllerError::NotController { leader }));
        }
    }

    /// Proposes a new membership, unless another change is in progress, in which case raft would silently drop it.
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

    /// Switches raft to the membership of the entry that was just applied.
    ///
    /// The commit index is persisted first. Otherwise a restart with the old membership could find a majority that no
    /// longer exists, or a former sole voter could elect itself.
    pub(super) fn take_over_members(&mut self, before: &VoterSet) -> Result<(), NodeError> {
        let commit = self.image.last_applied.index;
        let hard_state = HardState { commit, ..self.raw.raft.hard_state() };
        self.raw.mut_store().append(&[], Some(&hard_state))?;
        let change = conf_change::between(before, &self.image.voters);
        let conf_state = self.raw.apply_conf_change(&change)?;
        self.raw.mut_store().set_conf_state(conf_state);
        Ok(())
    }

    /// Reports timed-out snapshots as failed, so that raft resends them.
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
            // In an idle cluster, raft keeps a member in the probe state even if it has all entries.
            let lag = if progress.state == ProgressState::Replicate { LAG_MAX } else { 0 };
            progress.matched + lag >= raft.raft_log.committed
        })
    }
}
