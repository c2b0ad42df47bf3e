//! Recovery of a voter whose store was restored from a backup.
//!
//! Raft assumes that a voter never forgets a vote or an acknowledged entry. A restored voter may have
//! forgotten both, so it learns an upper bound for them before it takes part again, much like the
//! recovery protocol of Viewstamped Replication (Liskov and Cowling, 2012, section 4.3):
//!
//! 1. It ignores raft messages and probes every other voter for its term and log end. A leader that
//!    receives a probe discards its record of the log of the sender.
//! 2. It adopts the highest term and counts its vote in that term as cast. Every candidate that it ever
//!    voted for has reported at least the term of that vote.
//! 3. It follows the leader. Until its log has reached the highest reported log end, it does not
//!    campaign and votes only for candidates whose log has. Every entry that was committed with its
//!    acknowledgement is in one of the reported logs.
//!
//! A recovering node responds to probes too, so all nodes of a cluster can be restored or moved at once.
//! If a majority of the voters recovers, committed entries may be lost, and the metadata counts as *rolled back*. Their
//! stores record this until the leader epochs have been skipped, so that a crash cannot hide the rollback.
//!
//! Recovery starts when the store reports that it is a copy ([`super::store::RaftStore::origin`]),
//! or when a heartbeat of the leader shows that acknowledged entries are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol_codec::BrokerId;
use protocol_codec::messages::quorum_messages::RaftMessage;
use raft::eraftpb::{Message, MessageType};

use super::node::{RaftNode, RaftNodeError};
use super::store::StoreOrigin;
use crate::encoding;
use crate::image::history_of;
use crate::image::voters::VoterSet;

/// Message kinds of this module. The kinds of the raft crate end at 18.
const PROBE: i8 = 64;
const PROBE_RESPONSE: i8 = 65;

/// The voters that have not responded are logged every five seconds.
const LOG_INTERVAL_TICKS: u64 = 50;

/// The recovery state of a node.
#[derive(Debug, Default)]
pub(super) struct RestoreRecovery {
    phase: RecoveryPhase,
    /// Whether the store was a copy when this node started.
    started_restored: bool,
    /// Whether this node has probed other voters since it started.
    has_probed: bool,
    /// Whether a majority of the voters was recovering together with this node, until [`RaftNode::end_rollback`].
    is_rolled_back: bool,
    /// Probes and responses to send, with the node ID of the receiver.
    outgoing: Vec<(BrokerId, RaftMessage)>,
}

#[derive(Debug, Default)]
enum RecoveryPhase {
    /// The store can be trusted.
    #[default]
    Done,
    /// Holds the responses so far, by node ID.
    Probing(BTreeMap<BrokerId, PeerState>),
    /// Holds the highest log end that a voter reported.
    CatchingUp(RaftLogEnd),
}

/// The term and index of the last entry of a log, in the order in which raft compares logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RaftLogEnd {
    term: u64,
    index: u64,
}

/// The response to a probe.
#[derive(Debug)]
struct PeerState {
    term: u64,
    log_end: RaftLogEnd,
    /// Whether the node may lack entries that it has acknowledged.
    is_restored: bool,
    /// `None` if the node has no metadata yet.
    voters: Option<Arc<VoterSet>>,
}

impl RestoreRecovery {
    pub(super) fn new(origin: StoreOrigin) -> Self {
        let is_restored = origin == StoreOrigin::Restored;
        let is_rolled_back = origin == StoreOrigin::RolledBack;
        let phase =
            if is_restored { RecoveryPhase::Probing(BTreeMap::new()) } else { RecoveryPhase::Done };
        let started_restored = is_restored || is_rolled_back;
        Self { phase, started_restored, is_rolled_back, ..Self::default() }
    }

    pub(super) fn take_messages(&mut self) -> Vec<(BrokerId, RaftMessage)> {
        std::mem::take(&mut self.outgoing)
    }

    /// Returns whether a raft message may be sent.
    pub(super) fn may_send(&self, message: &Message) -> bool {
        matches!(self.phase, RecoveryPhase::Done) || !is_vote_request(message)
    }

    /// Returns whether a received message may be passed to raft.
    pub(super) fn may_receive(&self, message: &Message) -> bool {
        match &self.phase {
            RecoveryPhase::Done => true,
            RecoveryPhase::Probing(_) => false,
            RecoveryPhase::CatchingUp(required) => {
                let candidate = RaftLogEnd { term: message.log_term, index: message.index };
                !is_vote_request(message) || candidate >= *required
            }
        }
    }
}

/// Returns whether a message is a probe or the response to one.
pub(super) fn is_recovery_message(message: &RaftMessage) -> bool {
    matches!(message.kind, PROBE | PROBE_RESPONSE)
}

fn is_vote_request(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

impl RaftNode {
    /// Returns whether this node has found, since it started, that its store may be out of date.
    pub fn was_restored(&self) -> bool {
        self.recovery.started_restored || self.recovery.has_probed
    }

    /// Returns whether this node has found that a majority of the voters was restored, until [`Self::end_rollback`].
    pub fn is_rolled_back(&self) -> bool {
        self.recovery.is_rolled_back
    }

    /// Records that the leader epochs have been skipped after a rollback.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    pub fn end_rollback(&mut self) -> Result<(), RaftNodeError> {
        self.recovery.is_rolled_back = false;
        if matches!(self.recovery.phase, RecoveryPhase::Done) {
            self.raw.mut_store().store.set_origin(StoreOrigin::Original)?;
        }
        Ok(())
    }

    /// Returns whether this node is recovering and is the only voter according to its own metadata. Raft
    /// would elect it without sending a vote request, so it must not tick or campaign.
    pub(super) fn is_recovering_sole_voter(&self) -> bool {
        !matches!(self.recovery.phase, RecoveryPhase::Done)
            && self.image.voters.is_sole_voter(self.local_voter())
    }

    /// Fails if a peer's `term` shows that an unsafe recovery has superseded this node's log. Former voters must not
    /// adopt that term, because they could then elect one of themselves and overwrite the recovered log.
    pub(super) fn check_history(&mut self, term: u64) -> Result<(), RaftNodeError> {
        let store = &mut self.raw.mut_store().store;
        if store.last().index == 0 || store.last().history() >= history_of(term) {
            return Ok(());
        }
        // After a restart, this node votes only when the recovered node has responded, which fails here again.
        store.set_origin(StoreOrigin::Restored)?;
        Err(RaftNodeError::Diverged)
    }

    /// Handles a probe or the response to one.
    pub(super) fn step_recovery(&mut self, from: BrokerId, message: &RaftMessage) {
        if message.kind == PROBE {
            return self.respond_to_probe(from, message.from.cast_unsigned());
        }
        if self.voters_to_probe().contains(&from)
            && let RecoveryPhase::Probing(responses) = &mut self.recovery.phase
        {
            let term = message.log_term.cast_unsigned();
            let index = message.index.cast_unsigned();
            let state = PeerState {
                term: message.term.cast_unsigned(),
                log_end: RaftLogEnd { term, index },
                is_restored: message.is_restored,
                voters: encoding::decode_voters_entry(&message.context).ok(),
            };
            responses.insert(from, state);
        }
    }

    fn respond_to_probe(&mut self, node_id: BrokerId, raft_id: u64) {
        let log_end = self.own_log_end();
        let raft = &mut self.raw.raft;
        if raft_id != raft.id
            && let Some(progress) = raft.mut_prs().get_mut(raft_id)
        {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = log_end.index + 1;
        }
        let response = RaftMessage {
            kind: PROBE_RESPONSE,
            from: raft.id.cast_signed(),
            term: raft.term.cast_signed(),
            log_term: log_end.term.cast_signed(),
            index: log_end.index.cast_signed(),
            context: encoding::encode_voters_entry(&self.image.voters).into(),
            is_restored: raft.store().store.origin() != StoreOrigin::Original,
            ..RaftMessage::default()
        };
        self.recovery.outgoing.push((node_id, response));
    }

    /// Starts recovery if a heartbeat commits an entry that this node does not have. A leader sends only
    /// a commit index that the follower has acknowledged.
    pub(super) fn detect_lost_entries(&mut self, message: &Message) -> Result<(), RaftNodeError> {
        let log = &self.raw.raft.raft_log;
        if message.get_msg_type() != MessageType::MsgHeartbeat
            || message.commit <= log.committed
            || matches!(self.recovery.phase, RecoveryPhase::Probing(_))
        {
            return Ok(());
        }
        // The term is 0 if the leader has compacted that entry.
        let differs =
            message.commit_term != 0 && !log.match_term(message.commit, message.commit_term);
        if message.commit > log.last_index() || differs {
            self.raw.mut_store().store.set_origin(StoreOrigin::Restored)?;
            self.recovery.phase = RecoveryPhase::Probing(BTreeMap::new());
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, raft::INVALID_ID);
        }
        Ok(())
    }

    /// Fails if the current leader has replaced an entry that this node has committed. That happens if a voter was
    /// restored unnoticed, and then elected a leader without the entry. Raft would keep acknowledging the old entry.
    pub(super) fn check_committed_entry(&self, message: &Message) -> Result<(), RaftNodeError> {
        let raft = &self.raw.raft;
        // A term is 0 if the entry has been compacted.
        let differs = |term| term != 0 && message.commit_term != 0 && term != message.commit_term;
        if message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= raft.term
            && message.commit <= raft.raft_log.committed
            && raft.raft_log.term(message.commit).is_ok_and(differs)
        {
            return Err(RaftNodeError::Diverged);
        }
        Ok(())
    }

    /// Adds the term of the committed entry to a heartbeat, so that the follower can compare it with its own.
    pub(super) fn with_commit_term(&self, mut message: Message) -> Message {
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            message.commit_term = self.raw.raft.raft_log.term(message.commit).unwrap_or(0);
        }
        message
    }

    /// Probes the voters that have not responded yet. Called on every tick.
    pub(super) fn send_probes(&mut self) {
        let voters = self.voters_to_probe();
        if voters.is_empty() {
            return;
        }
        if !self.recovery.has_probed || self.contacts.now().is_multiple_of(LOG_INTERVAL_TICKS) {
            tracing::warn!(
                "The metadata of this node was restored, copied or lost and may be out of date. \
                 The node rejoins the quorum when the controllers {voters:?} have responded. \
                 Start them, and replace any that is permanently lost with an empty node that has \
                 the same node.id"
            );
        }
        self.recovery.has_probed = true;
        let from = self.raw.raft.id.cast_signed();
        let probe = RaftMessage { kind: PROBE, from, ..RaftMessage::default() };
        self.recovery.outgoing.extend(voters.into_iter().map(|node_id| (node_id, probe.clone())));
    }

    /// Moves to the next phase if the current one is complete.
    pub(super) fn advance_recovery(&mut self) -> Result<(), RaftNodeError> {
        if let RecoveryPhase::Probing(responses) = &self.recovery.phase
            && self.voters_to_probe().is_empty()
        {
            let term = responses.values().map(|peer| peer.term).fold(self.raw.raft.term, u64::max);
            let restored = 1 + responses.values().filter(|peer| peer.is_restored).count();
            // The voters that join a new cluster recover too, but have nothing to lose.
            self.recovery.is_rolled_back |=
                2 * restored > 1 + responses.len() && self.raw.raft.raft_log.last_index() > 0;
            let ends = responses.values().map(|peer| peer.log_end);
            self.recovery.phase =
                RecoveryPhase::CatchingUp(ends.fold(self.own_log_end(), RaftLogEnd::max));
            let raft = &mut self.raw.raft;
            raft.become_follower(term, raft::INVALID_ID);
            if raft.vote == raft::INVALID_ID {
                raft.vote = raft.id;
            }
        }
        // The term, the vote and the entries must be durable before the store is trusted again.
        if let RecoveryPhase::CatchingUp(required) = self.recovery.phase
            && !self.raw.has_ready()
            && self.own_log_end() >= required
        {
            let origin = if self.recovery.is_rolled_back {
                StoreOrigin::RolledBack
            } else {
                StoreOrigin::Original
            };
            self.raw.mut_store().store.set_origin(origin)?;
            self.recovery.phase = RecoveryPhase::Done;
            if self.recovery.has_probed {
                tracing::info!("The restored metadata is up to date, and this node votes again");
            }
            if self.is_only_member() {
                self.campaign()?;
            }
        }
        Ok(())
    }

    /// Returns the node IDs of the other voters whose response is missing. The voters may have changed
    /// since the backup, so the node with the most recent log determines them.
    fn voters_to_probe(&self) -> BTreeSet<BrokerId> {
        let RecoveryPhase::Probing(responses) = &self.recovery.phase else {
            return BTreeSet::new();
        };
        let reported =
            responses.values().filter_map(|peer| Some((peer.log_end, peer.voters.as_ref()?)));
        let newest = reported.chain([(self.own_log_end(), &self.image.voters)]);
        let newest = newest.max_by_key(|(log_end, _)| *log_end).map(|(_, voters)| voters);
        let mut node_ids: BTreeSet<BrokerId> =
            match newest.filter(|set| !set.is_empty() && !set.is_sole_voter(self.local_voter())) {
                Some(set) => {
                    set.voters.iter().chain(&set.outgoing).map(|voter| voter.node_id).collect()
                }
                // The backup may be older than the addition of the other controllers.
                None => self.config.configured_voters.iter().copied().collect(),
            };
        node_ids.retain(|id| *id != self.local_voter().node_id && !responses.contains_key(id));
        node_ids
    }

    fn own_log_end(&self) -> RaftLogEnd {
        let log = &self.raw.raft.raft_log;
        RaftLogEnd { term: log.last_term(), index: log.last_index() }
    }
}
