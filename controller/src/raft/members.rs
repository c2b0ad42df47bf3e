//! Executes quorum membership changes on the leader, one step at a time, as planned by [`crate::membership`].

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::ErrorCode;
use raft::eraftpb::HardState;
use raft::{ProgressState, SnapshotStatus};

use super::conf_change;
use super::node::{RaftNode, RaftNodeError};
use crate::command::AnyOutcome;
use crate::encoding;
use crate::error::ApiError;
use crate::error::ControllerError;
use crate::image::LogPosition;
use crate::image::controllers::{ControllerRegistration, VoterOverride};
use crate::image::record::MetadataRecord;
use crate::image::voters::{Voter, VoterSet};
use crate::membership::{MembershipStep, MembershipView, VoterChange};
use crate::publisher::Reply;

/// The maximum number of pending changes. Further ones are rejected.
const CHANGES_MAX: usize = 16;

/// A replicating member that lags by at most this many entries counts as caught up, because new entries keep arriving.
const LAG_MAX: u64 = 100;

/// A snapshot is resent after this many ticks. Raft sends nothing else to a member while a snapshot is in flight, and
/// would wait forever for a lost one.
const SNAPSHOT_TIMEOUT_TICKS: usize = 30;

/// The timeout of a voter change request. The change itself may still complete later.
const CHANGE_TIMEOUT_TICKS: usize = 100;

/// A learner is removed after this many ticks without contact (five minutes, as in Kafka). It rejoins when it returns.
const LEARNER_TIMEOUT_TICKS: usize = 3000;

/// The leader's pending membership requests and their timers.
#[derive(Default)]
pub(super) struct PendingMembership {
    /// The nodes that have requested to join. They repeat the request until they are members.
    joining: Vec<Voter>,
    changes: Vec<PendingVoterChange>,
    /// The ticks that each snapshot has been in flight, by raft ID of the receiver.
    snapshots: BTreeMap<u64, usize>,
    /// The ticks that each unresponsive learner has been without contact.
    unresponsive: BTreeMap<Voter, usize>,
}

/// A voter change and the callback of its requester.
struct PendingVoterChange {
    change: VoterChange,
    reply: Reply,
    ticks_left: usize,
}

impl PendingMembership {
    /// Returns whether a different change for the same node is pending. Each is recorded repeatedly until it completes,
    /// so the two would keep undoing each other.
    fn conflicts_with(&self, new: &VoterChange) -> bool {
        let is_from_operator = !matches!(new, VoterChange::Join { .. });
        let conflicts =
            |old: &VoterChange| old != new && old.voter().node_id == new.voter().node_id;
        is_from_operator && self.changes.iter().any(|pending| conflicts(&pending.change))
    }
}

impl RaftNode {
    /// Handles a voter change request. An operator's request completes when the change is committed.
    pub(super) fn change_voters(&mut self, change: VoterChange, reply: Reply) {
        if !self.is_ready() {
            return reply(Err(ControllerError::NotController { leader: self.leader() }));
        }
        let checked = self.view().check(&change);
        if checked.is_err() {
            return self.reply_to_change(checked, reply);
        }
        if self.pending_membership.conflicts_with(&change) {
            let busy =
                "Request timed out waiting for leader to handle previous voter change request.";
            let busy = ApiError::new(ErrorCode::RequestTimedOut, busy);
            return self.reply_to_change(Err(busy), reply);
        }
        if let Err(error) = self.register(&change) {
            return reply(Err(error));
        }
        match change {
            VoterChange::Join { voter, .. } => {
                if !self.image.voters.is_member(&voter) {
                    self.add_joining(voter);
                }
                self.reply_to_change(Ok(()), reply);
            }
            VoterChange::Add(_) | VoterChange::Remove(_) => {
                if self.pending_membership.changes.len() == CHANGES_MAX {
                    return reply(Err(ControllerError::NotController { leader: None }));
                }
                self.pending_membership.changes.push(PendingVoterChange {
                    change,
                    reply,
                    ticks_left: CHANGE_TIMEOUT_TICKS,
                });
            }
        }
    }

    fn add_joining(&mut self, voter: Voter) {
        if self.image.voters.members().any(|old| old.node_id == voter.node_id) {
            self.contacts.mark_replaced(voter.node_id);
        }
        self.pending_membership.joining.retain(|other| other.node_id != voter.node_id);
        self.pending_membership.joining.truncate(CHANGES_MAX - 1);
        self.pending_membership.joining.push(voter);
    }

    /// Records the endpoint or voter override of a change, so that later leaders honor it. An added voter is recorded
    /// only after it has caught up, so adding a node that never appears has no effect.
    fn register(&mut self, change: &VoterChange) -> Result<(), ControllerError> {
        let Some(speculative) = &self.speculative else { return Ok(()) };
        let id = change.voter().node_id;
        let unregistered = ControllerRegistration {
            id,
            endpoint: None,
            voter_override: VoterOverride::AsConfigured,
        };
        let current = speculative.controllers.get(id).unwrap_or(&unregistered);
        let mut updated = current.clone();
        match change {
            VoterChange::Join { endpoint: None, .. } => {}
            VoterChange::Join { endpoint, .. } => updated.endpoint.clone_from(endpoint),
            VoterChange::Add(voter) if !self.may_vote(voter) => {}
            VoterChange::Add(voter) => {
                updated.voter_override = VoterOverride::Added(voter.directory_id)
            }
            VoterChange::Remove(voter) => {
                updated.voter_override = VoterOverride::Removed(voter.directory_id)
            }
        }
        if updated == *current {
            return Ok(());
        }
        let records = [MetadataRecord::RegisterController(updated)];
        self.propose_entry(&records, encoding::encode_entry(&records))
    }

    /// Returns whether a node is a member that has caught up enough to become a voter.
    fn may_vote(&self, voter: &Voter) -> bool {
        self.image.voters.is_member(voter) && self.has_caught_up(voter)
    }

    /// Returns whether any voter change request is pending.
    pub(super) fn has_pending_voter_changes(&self) -> bool {
        !self.pending_membership.changes.is_empty()
    }

    fn reply_to_change(&mut self, result: Result<(), ApiError>, reply: Reply) {
        self.replies.push((reply, AnyOutcome::VoterChange(result)));
    }

    /// Starts the next membership step if the previous one is complete.
    pub(super) fn advance_membership(&mut self) {
        if !self.is_ready() {
            return;
        }
        self.advance_voter_changes();
        let members = self.image.voters.clone();
        self.pending_membership.joining.retain(|voter| !members.is_member(voter));
        let is_removed = |voter: &Voter| {
            matches!(
                self.image.controllers.voter_override(voter.node_id),
                VoterOverride::Removed(_)
            )
        };
        let is_stable = members.outgoing.is_empty()
            && members.learners.is_empty()
            && self.pending_membership.joining.is_empty()
            && members.voters.contains(self.local_voter())
            && !members.voters.iter().any(is_removed);
        if is_stable {
            return;
        }
        match self.view().next_step() {
            Some(MembershipStep::Change(after)) => {
                self.propose_members(&Arc::new(after));
            }
            Some(MembershipStep::TransferLeadership(successor)) => {
                self.raw.transfer_leader(successor.raft_id())
            }
            None => {}
        }
    }

    /// Completes the requests whose changes are committed, and advances the others.
    fn advance_voter_changes(&mut self) {
        for pending in std::mem::take(&mut self.pending_membership.changes) {
            if !pending.change.is_done(&self.image.voters, &self.image.controllers) {
                // A failure is retried on the next event.
                let _retried_later = self.register(&pending.change);
                self.pending_membership.changes.push(pending);
                continue;
            }
            if let VoterChange::Remove(voter) = &pending.change
                && self.contacts.is_alive(voter)
            {
                // The node keeps running as a broker and still needs the metadata.
                self.add_joining(*voter);
            }
            self.reply_to_change(Ok(()), pending.reply);
        }
    }

    /// Advances the timeouts of pending voter changes and unresponsive learners by one tick.
    pub(super) fn tick_membership_timeouts(&mut self) {
        for mut pending in std::mem::take(&mut self.pending_membership.changes) {
            if pending.ticks_left > 0 {
                pending.ticks_left -= 1;
                self.pending_membership.changes.push(pending);
            } else {
                let timeout = ApiError::new(
                    ErrorCode::RequestTimedOut,
                    self.timeout_message(&pending.change),
                );
                self.reply_to_change(Err(timeout), pending.reply);
            }
        }
        let learners = self.image.voters.learners.iter();
        let unresponsive = learners.filter(|learner| !self.contacts.is_alive(learner));
        let waited = |voter: &Voter| {
            self.pending_membership.unresponsive.get(voter).map_or(0, |ticks| ticks + 1)
        };
        self.pending_membership.unresponsive =
            unresponsive.map(|voter| (*voter, waited(voter))).collect();
    }

    fn timeout_message(&self, change: &VoterChange) -> String {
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
    pub(super) fn fail_voter_changes(&mut self) {
        let leader = self.leader();
        for pending in std::mem::take(&mut self.pending_membership).changes {
            (pending.reply)(Err(ControllerError::NotController { leader }));
        }
    }

    /// Proposes a new membership, unless another change is in progress, in which case raft would silently drop it.
    fn propose_members(&mut self, after: &Arc<VoterSet>) {
        let Some(speculative) = &mut self.speculative else { return };
        if self.raw.raft.has_pending_conf() || speculative.voters != self.image.voters {
            return;
        }
        let before = &speculative.voters.voters;
        debug_assert!(
            after.voters == *before || after.outgoing == *before,
            "the voters {before:?} may change only through joint consensus: {after:?}"
        );
        debug_assert!(
            !after.is_empty() && after.learners.iter().all(|it| !after.voters.contains(it)),
            "the quorum needs a voter, and no voter may be a learner: {after:?}"
        );
        let change = conf_change::between(&speculative.voters, after);
        let raft = &self.raw.raft;
        let at = LogPosition { index: raft.raft_log.last_index() + 1, term: raft.term };
        let context = encoding::encode_voters_entry(after);
        if let Err(error) = self.raw.propose_conf_change(context, change) {
            tracing::debug!(%error, "Postponing a quorum membership change");
            return;
        }
        debug_assert_eq!(
            self.raw.raft.pending_conf_index, at.index,
            "raft must not replace the change to {after:?} with an empty entry"
        );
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
    pub(super) fn apply_membership(&mut self, before: &VoterSet) -> Result<(), RaftNodeError> {
        let commit = self.image.last_applied.index;
        let hard_state = HardState { commit, ..self.raw.raft.hard_state() };
        self.raw.mut_store().append(&[], Some(&hard_state))?;
        let change = conf_change::between(before, &self.image.voters);
        let conf_state = self.raw.apply_conf_change(&change)?;
        self.raw.mut_store().set_conf_state(conf_state);
        Ok(())
    }

    /// Reports timed-out snapshots as failed, so that raft resends them.
    pub(super) fn retry_lost_snapshots(&mut self) {
        let progress = self.raw.raft.prs().iter();
        let in_flight = progress.filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        let waited =
            |id: &u64| self.pending_membership.snapshots.get(id).map_or(0, |ticks| ticks + 1);
        self.pending_membership.snapshots = in_flight.map(|(id, _)| (*id, waited(id))).collect();
        let lost = self
            .pending_membership
            .snapshots
            .iter()
            .filter(|(_, ticks)| **ticks >= SNAPSHOT_TIMEOUT_TICKS);
        for id in lost.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.pending_membership.snapshots.remove(&id);
            self.raw.report_snapshot(id, SnapshotStatus::Failure);
        }
    }

    fn view(&self) -> MembershipView {
        let members = self.image.voters.clone();
        let members_where = |predicate: &dyn Fn(&Voter) -> bool| {
            members.members().filter(|member| predicate(member)).copied().collect()
        };
        let expired = self
            .pending_membership
            .unresponsive
            .iter()
            .filter(|(_, ticks)| **ticks >= LEARNER_TIMEOUT_TICKS);
        let configured_voters = if self.config.is_dynamic {
            members.voters.iter().map(|voter| voter.node_id).collect()
        } else {
            self.config.configured_voters.clone()
        };
        MembershipView {
            local: *self.local_voter(),
            configured_voters,
            controllers: self.image.controllers.clone(),
            joining: self.pending_membership.joining.clone(),
            expired: expired.map(|(voter, _)| *voter).collect(),
            caught_up: members_where(&|member| self.has_caught_up(member)),
            alive: members_where(&|member| {
                member == self.local_voter() || self.contacts.is_alive(member)
            }),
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
