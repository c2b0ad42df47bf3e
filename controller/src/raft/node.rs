//! One raft node with its image. It takes commands, messages and ticks, and turns raft's output into store writes,
//! replayed records and replies. It has no thread, clock or network, so tests and simulations can drive several nodes.
//!
//! Invariants:
//! - A command runs against the *speculative* image, which includes everything that this leader has proposed.
//!   That image exists only while the node is the leader and has applied an entry of its own term.
//! - A reply is sent only after all entries that the command saw are committed and applied, even if it wrote no
//!   records. It is published with an image that includes them ([`RaftNode::take_publication`]).
//! - A node is current once it has applied everything that was committed when it first found a leader (raft's
//!   read index). Until then its image may be stale.
//! - All commands submitted between two calls of [`RaftNode::process`] share one store write.

use std::collections::VecDeque;
use std::sync::Arc;

use protocol_codec::BrokerId;
use protocol_codec::messages::quorum_messages::RaftMessage;
use raft::eraftpb::{Entry, EntryType, Message, Snapshot};
use raft::{RawNode, StateRole};

use super::access_propagation::AccessPropagation;
use super::barriers::Barriers;
use super::contacts::PeerContacts;
use super::liveness::ticks;
use super::members::PendingMembership;
use super::message;
pub use super::node_error::RaftNodeError;
use super::recovery::{self, RestoreRecovery};
use super::replay::{check_cluster, replay_entry};
use super::snapshot;
use super::store::{self, RaftStorage, RaftStore, SnapshotWriter};
use super::{conf_change, start};
use crate::command::{AnyCommand, AnyOutcome, Bootstrap};
use crate::config::ControllerConfig;
use crate::config_rules::ConfigRules;
use crate::error::ControllerError;
use crate::image::voters::Voter;
use crate::image::{LogPosition, MetadataImage};
use crate::mutation_quota::MutationBuckets;
use crate::publisher::{Publication, Reply};
use crate::sessions::BrokerSessions;
use crate::state::LogReports;
use crate::state::features;

/// The maximum number of commands that wait for a new leader to become ready. Further ones are rejected.
const WAITING_COMMANDS_MAX: usize = 4096;

/// A node's progress from its stored state to the current state of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CatchUp {
    /// No read index request is in flight.
    Behind,
    /// A read index request was sent to the leader.
    Requested,
    /// The node must apply all entries up to this index.
    Until(u64),
    /// The node has caught up but has not published that yet.
    Reached,
    Done,
}

/// One member of the quorum.
pub struct RaftNode {
    pub(super) config: ControllerConfig,
    pub(super) rules: Arc<dyn ConfigRules>,
    pub(super) raw: RawNode<RaftStorage>,
    pub(super) image: MetadataImage,
    pub(super) contacts: PeerContacts,
    pub(super) pending_membership: PendingMembership,
    pub(super) recovery: RestoreRecovery,
    catch_up: CatchUp,
    /// The position of the last published image.
    published: LogPosition,
    pub(super) replies: Vec<(Reply, AnyOutcome)>,
    /// The image with all proposed entries. It is present only while this node is the active controller.
    pub(super) speculative: Option<MetadataImage>,
    /// The tick at which this node last resigned because its disk was full.
    pub(super) full_disk_resigned_at: Option<u64>,
    /// The broker sessions, while this node is the active controller.
    pub(super) sessions: Option<BrokerSessions>,
    /// The logs of leaderless partitions, while this node is the active controller.
    pub(super) log_reports: LogReports,
    /// The mutation quota buckets, while this node is the active controller.
    pub(super) buckets: MutationBuckets,
    pub(super) proposals: VecDeque<Proposal>,
    pub(super) barriers: Barriers,
    pub(super) access_propagation: AccessPropagation,
    /// Commands that arrived after the election but before this leader was ready.
    pub(super) waiting: VecDeque<(AnyCommand, u128, Reply)>,
    /// The term in which this node is the leader, or 0 if it is not.
    leader_term: u64,
    bytes_since_snapshot: u64,
    /// The size of the last snapshot.
    snapshot_bytes: u64,
    outgoing: Vec<Message>,
}

impl std::fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftNode")
            .field("config", &self.config)
            .field("last_applied", &self.image.last_applied)
            .field("ready", &self.is_ready())
            .finish_non_exhaustive()
    }
}

/// The result of reading the log after an observer's last entry.
#[derive(Debug)]
pub enum LogSuffix {
    Entries(Vec<Entry>),
    /// The entry has been compacted, so the observer needs a snapshot.
    Truncated,
    /// The log has a different entry at that index, so the observer's log has diverged.
    Diverged,
}

/// An outcome that is held until the entries that it depends on are applied.
pub(super) struct Proposal {
    pub(super) at: LogPosition,
    pub(super) outcome: AnyOutcome,
    pub(super) reply: Reply,
    /// The index of the entry that all brokers must apply before the reply is sent.
    pub(super) propagate_index: Option<u64>,
}

impl RaftNode {
    /// Creates a node that resumes from the state in `store`.
    ///
    /// # Errors
    /// [`RaftNodeError`] if the store cannot be read or raft rejects the configuration.
    pub fn new(
        config: ControllerConfig,
        mut store: Box<dyn RaftStore>,
        rules: Arc<dyn ConfigRules>,
    ) -> Result<RaftNode, RaftNodeError> {
        let (image, snapshot_bytes) = start::start_image(&mut *store, &config)?;
        let raft_config = raft::Config {
            id: config.local.raft_id(),
            election_tick: ticks(config.election_timeout_ms).max(ELECTION_TICKS_MIN),
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: image.last_applied.index,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: MESSAGES_IN_FLIGHT_MAX,
            max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
            max_committed_size_per_ready: REPLAYED_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            ..raft::Config::default()
        };
        let recovery = RestoreRecovery::new(store.origin());
        let storage = RaftStorage::new(store, &image.voters, image.last_applied.index);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&raft_config, storage, &logger)?;
        Ok(RaftNode {
            config,
            rules,
            raw,
            image,
            contacts: PeerContacts::default(),
            pending_membership: PendingMembership::default(),
            recovery,
            catch_up: CatchUp::Behind,
            published: LogPosition::default(),
            replies: Vec::new(),
            speculative: None,
            sessions: None,
            log_reports: LogReports::default(),
            buckets: MutationBuckets::default(),
            full_disk_resigned_at: None,
            proposals: VecDeque::new(),
            barriers: Barriers::default(),
            access_propagation: AccessPropagation::default(),
            waiting: VecDeque::new(),
            leader_term: 0,
            bytes_since_snapshot: 0,
            snapshot_bytes,
            outgoing: Vec::new(),
        })
    }

    /// Returns the identity of this node in the quorum.
    pub fn local_voter(&self) -> &Voter {
        &self.config.local
    }

    /// Returns whether this node is the only member, in which case it needs no ticks or election timeout.
    pub fn is_only_member(&self) -> bool {
        let mut members = self.image.voters.members();
        members.next() == Some(self.local_voter()) && members.next().is_none()
    }

    /// Starts an election, which a sole voter wins immediately. Does nothing on a non-voter, because raft would also
    /// elect a node that knows no voters.
    ///
    /// # Errors
    /// [`RaftNodeError`] if raft cannot start the election.
    pub fn campaign(&mut self) -> Result<(), RaftNodeError> {
        if self.raw.raft.promotable() && !self.is_recovering_sole_voter() {
            self.raw.campaign()?;
        }
        Ok(())
    }

    /// Advances the node's clock by one tick.
    pub fn tick(&mut self, now_ms: i64) {
        if !self.is_recovering_sole_voter() {
            self.raw.tick();
        }
        self.contacts.tick();
        self.send_probes();
        self.retry_lost_snapshots();
        self.tick_membership_timeouts();
        self.await_slow_commit();
        self.fence_dead_brokers(now_ms);
        self.bypass_broken_links(now_ms);
        self.maintain_partitions(now_ms);
        if self.catch_up == CatchUp::Requested {
            // The request or its response may have been lost, so send it again.
            self.catch_up = CatchUp::Behind;
        }
    }

    /// Handles a message from another member.
    ///
    /// A message that raft rejects is dropped: it may be stale, and the sender retries. A message addressed to another
    /// member is dropped too, because this node may have taken over that member's address or node ID and must not
    /// respond on its behalf.
    ///
    /// # Errors
    /// [`RaftNodeError`] if the local log has diverged from the cluster or the store fails.
    pub fn step(&mut self, from: BrokerId, message: RaftMessage) -> Result<(), RaftNodeError> {
        if message.term.cast_unsigned().saturating_sub(self.raw.raft.term) > TERMS_AHEAD_MAX {
            tracing::warn!(
                from = from.0,
                term = message.term,
                "Dropped a raft message with an implausibly high term"
            );
            return Ok(());
        }
        if recovery::is_recovery_message(&message) {
            self.check_history(message.term.cast_unsigned())?;
            self.step_recovery(from, &message);
            return Ok(());
        }
        let message = match message::decode(message) {
            Ok(message) => message,
            Err(error) => {
                tracing::warn!(from = from.0, %error, "Dropped an invalid raft message from another controller");
                return Ok(());
            }
        };
        if message.to != self.raw.raft.id {
            tracing::debug!(
                from = from.0,
                to = message.to,
                "dropped a raft message for another member"
            );
            return Ok(());
        }
        self.contacts.record_message(message.from, from);
        self.check_history(message.term)?;
        self.check_committed_entry(&message)?;
        self.detect_lost_entries(&message)?;
        self.await_slow_vote(&message);
        if !self.recovery.may_receive(&message) {
            return Ok(());
        }
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(%error, "dropped a raft message");
        }
        Ok(())
    }

    /// Returns whether this node is the active controller and can execute commands.
    pub fn is_ready(&self) -> bool {
        self.speculative.is_some()
    }

    /// Submits a command. `reply` is called after a later [`RaftNode::process`], or immediately if this node cannot
    /// execute the command. `seed` must be freshly random.
    pub fn submit(&mut self, now_ms: i64, seed: u128, command: AnyCommand, reply: Reply) {
        // A new single node serves no client until the heartbeat that follows its registration has unfenced it.
        if !matches!(command, AnyCommand::RegisterBroker(_)) {
            self.raw.mut_store().store.defer_fsync(false);
        }
        if let Some(outcome) = self.record_heartbeat(&command) {
            self.replies.push((reply, outcome));
        } else if let AnyCommand::VoterChange(change) = command {
            self.change_voters(change, reply);
        } else if let AnyCommand::DescribeQuorum(_) = command {
            self.describe_quorum(reply);
        } else if self.speculative.is_some() {
            self.propose(now_ms, seed, &command, reply);
        } else if self.raw.raft.state == StateRole::Leader
            && self.waiting.len() < WAITING_COMMANDS_MAX
        {
            // The next round must fail the command even if this leadership ends before that round sees it.
            self.leader_term = self.raw.raft.term;
            self.waiting.push_back((command, seed, reply));
        } else {
            reply(Err(ControllerError::NotController { leader: self.leader() }));
        }
    }

    /// Persists and applies everything that raft has ready. Collect the output with [`RaftNode::take_publication`] and
    /// [`RaftNode::take_messages`].
    ///
    /// # Errors
    /// [`RaftNodeError`] on a fatal error. The node must then be dropped, because its store is in an unknown state.
    pub fn process(&mut self, now_ms: i64) -> Result<(), RaftNodeError> {
        loop {
            while self.raw.has_ready() {
                self.process_ready()?;
            }
            check_cluster(&self.image, &self.config)?;
            self.advance_recovery()?;
            if self.raw.has_ready() {
                continue;
            }
            self.rebase_speculative();
            self.complete_proposals();
            self.become_ready(now_ms);
            self.advance_membership();
            self.catch_up();
            if !self.raw.has_ready() {
                self.assert_settled();
                return Ok(());
            }
        }
    }

    /// Returns the output since the last call. It is empty until the node is current, so that a stale image is never
    /// published.
    pub fn take_publication(&mut self) -> Publication {
        if !matches!(self.catch_up, CatchUp::Reached | CatchUp::Done) {
            return Publication::default();
        }
        debug_assert!(self.published.index <= self.image.last_applied.index, "images only advance");
        let is_new = self.published != self.image.last_applied;
        self.published = self.image.last_applied;
        let is_current = self.catch_up == CatchUp::Reached;
        if is_current {
            self.catch_up = CatchUp::Done;
        }
        Publication {
            image: is_new.then(|| Arc::new(self.image.clone())),
            replies: std::mem::take(&mut self.replies),
            is_current,
        }
    }

    fn catch_up(&mut self) {
        self.catch_up = match self.catch_up {
            CatchUp::Behind if self.raw.raft.leader_id != raft::INVALID_ID => {
                self.raw.read_index(self.raw.raft.id.to_le_bytes().to_vec());
                CatchUp::Requested
            }
            CatchUp::Until(index)
                if self.image.last_applied.index >= index
                    && features::is_bootstrapped(&self.image) =>
            {
                CatchUp::Reached
            }
            unchanged => unchanged,
        };
    }

    fn process_ready(&mut self) -> Result<(), RaftNodeError> {
        let mut ready = self.raw.ready();
        let leads = self.raw.raft.state == StateRole::Leader;
        let leader_term = if leads { self.raw.raft.term } else { 0 };
        if self.leader_term != leader_term {
            if self.leader_term != 0 {
                self.lose_leadership();
            }
            self.leader_term = leader_term;
        }
        self.outgoing.append(&mut ready.take_messages());
        self.release_barriers(ready.read_states());
        if let (CatchUp::Requested, Some(read)) = (self.catch_up, ready.read_states().first()) {
            self.catch_up = CatchUp::Until(read.index);
        }
        if !ready.snapshot().is_empty() {
            self.install_snapshot(&ready.snapshot().clone())?;
        }
        self.replay(ready.take_committed_entries())?;
        let entries = ready.take_entries();
        // A change of only the commit index is not persisted, because it can be recovered.
        let hard_state = ready.hs().filter(|_| ready.must_sync());
        if !entries.is_empty() || hard_state.is_some() {
            self.raw.mut_store().append(&entries, hard_state)?;
        }
        self.outgoing.append(&mut ready.take_persisted_messages());
        let mut light = self.raw.advance(ready);
        self.outgoing.append(&mut light.take_messages());
        self.replay(light.take_committed_entries())?;
        self.raw.advance_apply();
        Ok(())
    }

    fn replay(&mut self, entries: Vec<Entry>) -> Result<(), RaftNodeError> {
        for entry in entries {
            assert_eq!(
                entry.index,
                self.image.last_applied.index + 1,
                "raft delivers each committed entry once and in order"
            );
            let before = self.image.voters.clone();
            replay_entry(&mut self.image, &entry)?;
            if entry.get_entry_type() != EntryType::EntryNormal {
                self.apply_membership(&before)?;
            }
            self.bytes_since_snapshot += store::content(&entry).len() as u64 + ENTRY_OVERHEAD;
        }
        let applied = self.image.last_applied.index;
        self.raw.mut_store().applied(applied);
        Ok(())
    }

    fn install_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), RaftNodeError> {
        let image = snapshot::decode(&snapshot.data)?;
        self.raw.mut_store().install_snapshot(image.last_applied, &snapshot.data)?;
        self.raw.mut_store().set_conf_state(conf_change::conf_state(&image.voters));
        self.image = image;
        self.bytes_since_snapshot = 0;
        Ok(())
    }

    /// Releases the replies whose entries have been applied.
    fn complete_proposals(&mut self) {
        let applied = self.image.last_applied;
        while let Some(proposal) = self.proposals.pop_front_if(|next| next.at <= applied) {
            self.release_reply(proposal);
        }
        self.release_propagated_replies();
    }

    /// Becomes the active controller once an entry of this leader's own term is applied.
    fn become_ready(&mut self, now_ms: i64) {
        let leads = self.raw.raft.state == StateRole::Leader;
        let own_term = self.image.last_applied.term == self.raw.raft.term;
        if !leads || !own_term || self.speculative.is_some() {
            return;
        }
        self.speculative = Some(self.image.clone());
        self.start_broker_sessions();
        if let Some(cluster_id) = self.config.cluster_id.clone() {
            let credentials = self.config.bootstrap_credentials.clone();
            let bootstrap = AnyCommand::Bootstrap(Bootstrap { cluster_id, credentials });
            self.propose(now_ms, 0, &bootstrap, Box::new(|_| {}));
        }
        // A broker that was lost with the previous leader must not keep its leaderships for another session timeout.
        self.fence_dead_brokers(now_ms);
        for (command, seed, reply) in std::mem::take(&mut self.waiting) {
            self.submit(now_ms, seed, command, reply);
        }
    }

    /// Makes the speculative image share memory with the applied one when no proposals are in flight.
    fn rebase_speculative(&mut self) {
        if let Some(speculative) = &mut self.speculative
            && speculative.last_applied == self.image.last_applied
        {
            debug_assert_eq!(
                *speculative, self.image,
                "the applied image must equal the speculative one"
            );
            *speculative = self.image.clone();
        }
    }

    /// Drops the leader state. Pending proposals have an unknown outcome, because the next leader may still commit
    /// them.
    fn lose_leadership(&mut self) {
        self.speculative = None;
        self.sessions = None;
        self.log_reports = LogReports::default();
        self.release_propagated_replies();
        self.buckets = MutationBuckets::default();
        for proposal in std::mem::take(&mut self.proposals).into_iter().chain(self.barriers.take())
        {
            (proposal.reply)(Err(ControllerError::OutcomeUnknown));
        }
        self.fail_voter_changes();
        let leader = self.leader();
        for (_, _, reply) in std::mem::take(&mut self.waiting) {
            reply(Err(ControllerError::NotController { leader }));
        }
    }

    /// Fails all pending commands when the node stops.
    pub fn fail_all(&mut self) {
        self.lose_leadership();
    }

    /// Returns the outgoing messages since the last call, each with the receiver's node ID. Messages that a former
    /// leader would forward for other nodes are dropped, because those nodes contact the new leader themselves.
    pub fn take_messages(&mut self) -> Vec<(BrokerId, RaftMessage)> {
        let outgoing = std::mem::take(&mut self.outgoing);
        let probes = self.recovery.take_messages();
        let members = &self.image.voters;
        let addressed = |message: Message| {
            let node_id = self.contacts.node_id(message.to, members)?;
            Some((node_id, message::encode(self.with_commit_term(message))))
        };
        let own = outgoing.into_iter().filter(|message| message.from == self.raw.raft.id);
        let allowed = own.filter(|message| self.recovery.may_send(message));
        allowed.filter_map(addressed).chain(probes).collect()
    }

    /// Returns the applied entries after `last` for an observer: up to `bytes_max`, but at least one if there are any.
    ///
    /// # Errors
    /// [`RaftNodeError`] if the store cannot be read.
    pub fn entries_after(
        &self,
        last: LogPosition,
        bytes_max: u64,
    ) -> Result<LogSuffix, RaftNodeError> {
        let store = &self.raw.store().store;
        let end = self.image.last_applied.index + 1;
        if last.index < store.truncated().index {
            return Ok(LogSuffix::Truncated);
        }
        match store.term(last.index) {
            Some(term) if term == last.term => Ok(LogSuffix::Entries(store.entries(
                last.index + 1,
                end.max(last.index + 1),
                bytes_max,
            )?)),
            Some(_) => Ok(LogSuffix::Diverged),
            None => Ok(LogSuffix::Truncated),
        }
    }

    /// Returns the image and a writer if a snapshot is due. The log must have grown by both the configured size and the
    /// size of the last snapshot, so that a large cluster does not rewrite its state too often. With
    /// `is_periodic`, any metadata is written.
    pub fn snapshot_due(
        &mut self,
        is_periodic: bool,
    ) -> Option<(MetadataImage, Arc<dyn SnapshotWriter>)> {
        let grown =
            self.bytes_since_snapshot >= self.config.snapshot_bytes.max(self.snapshot_bytes);
        let is_old = is_periodic && self.image.last_applied.index > 0;
        let is_due = grown || is_old || self.raw.store().needs_newer_snapshot();
        // Only the initial snapshot may exist before the first fsync of the log.
        if !is_due || self.raw.store().store.has_deferred_writes() {
            return None;
        }
        self.bytes_since_snapshot = 0;
        Some((self.image.clone(), self.raw.store().store.snapshot_writer()))
    }

    /// Records the size of a written snapshot and compacts the log that it covers.
    ///
    /// # Errors
    /// [`RaftNodeError`] if the store cannot be compacted.
    pub fn snapshot_written(&mut self, at: LogPosition, bytes: usize) -> Result<(), RaftNodeError> {
        debug_assert!(at.index <= self.image.last_applied.index, "a snapshot has applied entries");
        self.snapshot_bytes = bytes as u64;
        let kept = self.config.entries_kept(&self.image.voters);
        self.raw.mut_store().snapshot_written();
        Ok(self.raw.mut_store().store.compact(at, kept)?)
    }

    /// Returns the applied image, which may not be published yet.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Returns the leader's node ID, if it is known.
    pub fn leader(&self) -> Option<BrokerId> {
        self.contacts.node_id(self.raw.raft.leader_id, &self.image.voters)
    }
}

/// The size charged per entry in addition to its data, so that many small entries also trigger a snapshot.
const ENTRY_OVERHEAD: u64 = 128;

/// The largest accepted term jump. A term is persisted as soon as it is seen, so a bogus one could exhaust the range.
/// One election per second takes a century to reach this many.
const TERMS_AHEAD_MAX: u64 = 1 << 32;

/// A follower must be able to miss one heartbeat without starting an election.
const ELECTION_TICKS_MIN: usize = 2 * HEARTBEAT_TICKS + 1;
const HEARTBEAT_TICKS: usize = 2;
const MESSAGE_BYTES_MAX: u64 = 1024 * 1024;
const MESSAGES_IN_FLIGHT_MAX: usize = 64;

/// Above this size of uncommitted entries, commands are rejected until the followers catch up.
const UNCOMMITTED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The maximum bytes of committed entries to apply in one batch.
const REPLAYED_BYTES_MAX: u64 = 4 * 1024 * 1024;
