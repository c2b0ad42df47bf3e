//! The leader's view of its followers: the ISR and the committed offset.
//!
//! This module has no I/O and no clock. The partition feeds it follower fetches and metadata. It then calls
//! [`LeaderState::committed`], applies the result to the log, and calls [`LeaderState::propose`] with the log's new
//! offsets.
//!
//! Invariants:
//!
//! - The high watermark waits for the maximal ISR: the ISR in the metadata, and the members of a proposal that may have
//!   been accepted.
//! - A follower is proposed only if it has all records up to the high watermark and up to the start of this leader
//!   epoch.
//! - The high watermark does not advance while the ISR is smaller than `min.insync.replicas` (KIP-966), because records
//!   on fewer replicas can be lost. Nor does it advance while the ELR or the last known ELR has members, because the
//!   controller may elect one of them regardless of this node's config.
//! - A leader that is alone in the ISR fsyncs its log before it requests that the ELR be cleared. Until then the ELR
//!   holds the second copy of the committed records.
//! - A leader that a reassignment will leave alone in the ISR stops committing and fsyncs its log. Only then does the
//!   controller remove the other replicas.
//! - The high watermark waits for the fsync of each ISR member, except for the one that `slow.rs` skips.
//!
//! A follower is caught up if it has all records that the leader had at the follower's previous fetch. It joins the ISR
//! by this rule, and is removed when it has not been caught up for `replica.lag.time.max.ms`. With records in flight, one
//! round trip spans several fetches, so the offset to reach stays the same until the follower has acknowledged it.

use std::num::NonZeroU32;
use std::sync::Arc;

use controller::command::InSyncReplica;
use protocol_codec::{BrokerId, LeaderEpoch, Offset};

use crate::fetch_tags::FollowerTags;
use crate::isr_reason::IsrReason;
use crate::repair::Health;

mod assertions;
mod full_disks;
mod idle_fetch;
mod incomplete;
mod invariants;
mod recopy;
mod resignation;
mod slow;
mod view;

pub use idle_fetch::{IdleFetch, LastFetch};
use incomplete::IncompleteReplicas;
use recopy::Recopy;
use slow::SlowReplica;
pub(crate) use slow::{OwnDisk, OwnFsync};
pub use view::ReadableReplica;

/// How long the high watermark waits for a follower that is about to join. Without this wait, a follower that trails a
/// busy leader would never join. It is bounded so that a stalled follower cannot block the partition.
const JOIN_WAIT_MS: i64 = 1_000;

/// The backoff after a rejected or lost proposal.
const RETRY_BACKOFF_MS: i64 = 500;

/// The state of a partition that this broker leads, for one leader epoch.
#[derive(Debug)]
pub(crate) struct LeaderState {
    node_id: BrokerId,
    lag_time_max_ms: i64,
    epoch: LeaderEpoch,
    /// The start offset of this leader epoch. Followers must reach it before they can join the ISR.
    epoch_start: Offset,
    partition_epoch: i32,
    /// The ISR in the metadata, including this broker.
    isr: Vec<BrokerId>,
    /// Whether the ELR or the last known ELR has members.
    has_elr: bool,
    /// Whether a reassignment waits for this leader's fsync.
    is_last_remaining: bool,
    /// The fsync of [`LeaderState::flush_target`] has completed in this partition epoch.
    is_flushed: bool,
    followers: Vec<FollowerState>,
    /// A follower has two entries while it moves the partition to another fetch session.
    idle_fetches: Vec<Arc<idle_fetch::Link>>,
    incomplete: IncompleteReplicas,
    slow: SlowReplica,
    change: PendingIsr,
    /// The reasons for the last proposal.
    proposal_reasons: Vec<IsrReason>,
    /// No change is proposed before this time.
    backoff_until_ms: i64,
    /// The time of the first call of [`LeaderState::resign`].
    failed_ms: Option<i64>,
}

/// An ISR change that the metadata does not show yet.
#[derive(Debug, PartialEq, Eq)]
enum PendingIsr {
    None,
    /// The proposal is in flight.
    InFlight(Vec<InSyncReplica>),
    /// The proposal may or may not have been accepted, so it is sent again unchanged.
    Unknown(Vec<InSyncReplica>),
    /// The controller has a newer state, which will arrive with the metadata.
    Outdated(Vec<InSyncReplica>),
}

/// A follower's replication progress, as seen in its fetches.
#[derive(Clone, Debug)]
struct FollowerState {
    id: BrokerId,
    /// -1 before its first fetch in this leader epoch.
    broker_epoch: i64,
    /// The follower's log end offset, if known.
    end: Option<Offset>,
    /// The offset before which the follower has all records, fsynced or not. It is at least `end`.
    received: Offset,
    /// See [`FollowerTags::fsync_micros`].
    fsync_micros: Option<NonZeroU32>,
    /// The follower's log start offset, if known.
    log_start: Option<Offset>,
    health: Health,
    recopy: Recopy,
    is_isr_eligible: bool,
    is_disk_full: bool,
    is_caught_up: bool,
    /// The last time at which the follower had all of the leader's records.
    caught_up_ms: i64,
    fetched_ms: i64,
    /// The leader's log end offset at `leader_end_ms`. The follower is caught up when it reaches this offset.
    leader_end: Offset,
    leader_end_ms: i64,
}

/// The partition's state in the metadata.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RegisteredState<'a> {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub replicas: &'a [BrokerId],
    pub isr: &'a [BrokerId],
    /// The ELR or the last known ELR has members (KIP-966).
    pub has_elr: bool,
    /// The replica whose fsync a reassignment waits for.
    pub last_remaining: Option<BrokerId>,
    /// The replicas that are damaged or lack fsynced records.
    pub incomplete: &'a [BrokerId],
    pub slow: Option<BrokerId>,
    /// The replicas that a reassignment is removing.
    pub removing: &'a [BrokerId],
}

/// A fetch from a follower whose log matches the leader's up to `offset`.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub offset: Offset,
    /// The follower's log start offset.
    pub log_start: Option<Offset>,
    pub tags: FollowerTags,
    /// Whether the broker is registered with this epoch and is neither fenced nor shutting down.
    pub is_isr_eligible: bool,
    /// Whether the follower's log directory is full.
    pub is_disk_full: bool,
    /// Whether the leader has already sent records from `offset` on.
    pub has_records_in_flight: bool,
}

/// The offsets of the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderOffsets {
    pub end: Offset,
    pub high_watermark: Offset,
}

/// How far the log may advance its high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitLimit {
    /// No other replica is in sync, so locally durable records are committed up to `limit`. The limit is `Offset::MAX`
    /// unless a follower is about to join or the ISR is too small.
    Alone { limit: Offset },
    /// Every in-sync replica has all records before this offset.
    UpTo(Offset),
}

/// An ISR change for the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IsrProposal {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// The broker epoch is -1 for this broker and for members that have not fetched yet.
    pub isr: Vec<InSyncReplica>,
    /// The leader has fsynced every committed record, so it no longer needs the ELR or the replicas being removed.
    pub flushed: bool,
    /// `isr` omits this broker, so that another member becomes the leader.
    pub resign: bool,
    /// An earlier attempt has an unknown outcome.
    pub is_repeated: bool,
    /// The replicas that are damaged or lack fsynced records.
    pub incomplete: Vec<BrokerId>,
    pub slow_replica: Option<BrokerId>,
}

/// An ISR change that has arrived with the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChanged {
    pub before: Vec<BrokerId>,
    pub now: Vec<BrokerId>,
    /// The reasons that this leader proposed it, or empty if it did not.
    pub reasons: Vec<IsrReason>,
}

/// The result of an ISR proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalResult {
    /// The new ISR arrives with the metadata, or already has.
    Accepted,
    /// No attempt was accepted, and no earlier attempt can still add a member.
    Rejected,
    /// The controller has a newer state of the partition.
    Outdated,
    /// The outcome is unknown.
    Lost,
}

/// The reason that a follower's fetch is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowerFetchError {
    #[error("the broker has no replica of this partition")]
    NotAReplica,
    #[error("the broker epoch is stale")]
    StaleBrokerEpoch,
    /// The log was truncated after the caller had compared the offsets.
    #[error("the fetch offset is above the log end offset")]
    AheadOfLeader,
}

impl FollowerState {
    /// Lag is measured from the start of this leadership, not from the time under a previous leader.
    fn new(id: BrokerId, now_ms: i64) -> Self {
        Self {
            id,
            broker_epoch: -1,
            end: None,
            received: Offset::ZERO,
            fsync_micros: None,
            log_start: None,
            health: Health::Intact,
            recopy: Recopy::None,
            is_isr_eligible: false,
            is_disk_full: false,
            is_caught_up: false,
            caught_up_ms: now_ms,
            fetched_ms: now_ms,
            leader_end: Offset::MAX,
            leader_end_ms: now_ms,
        }
    }

    fn fetched(&mut self, fetch: FollowerFetch, log_end: Offset, now_ms: i64) {
        let has_all = fetch.offset >= log_end;
        let is_caught_up = has_all || fetch.offset >= self.leader_end;
        if is_caught_up {
            let since_ms = if has_all { now_ms } else { self.leader_end_ms };
            self.caught_up_ms = self.caught_up_ms.max(since_ms);
        }
        if is_caught_up || !fetch.has_records_in_flight || self.leader_end == Offset::MAX {
            self.is_caught_up = is_caught_up;
            self.leader_end = log_end;
            self.leader_end_ms = now_ms;
        }
        self.broker_epoch = fetch.broker_epoch;
        self.is_isr_eligible = fetch.is_isr_eligible;
        self.is_disk_full = fetch.is_disk_full;
        self.log_start = fetch.log_start;
        self.health = fetch.tags.health;
        self.end = Some(fetch.offset);
        self.received = fetch.tags.received.min(log_end).max(fetch.offset);
        self.fsync_micros = fetch.tags.fsync_micros;
        self.fetched_ms = now_ms;
    }

    fn is_about_to_join(&self, epoch_start: Offset, now_ms: i64) -> bool {
        let is_recent = now_ms - self.leader_end_ms <= JOIN_WAIT_MS;
        let is_eligible = self.is_isr_eligible && self.recopy != Recopy::Discarding;
        is_eligible && self.is_caught_up && self.end >= Some(epoch_start) && is_recent
    }
}

impl LeaderState {
    /// Creates the state for a new leader epoch that starts at `log_end`.
    pub(crate) fn new(
        node_id: BrokerId,
        lag_time_max_ms: i64,
        log_end: Offset,
        registered: RegisteredState<'_>,
        now_ms: i64,
    ) -> Self {
        let mut leader = Self {
            node_id,
            lag_time_max_ms,
            epoch: registered.leader_epoch,
            epoch_start: log_end,
            partition_epoch: i32::MIN,
            isr: Vec::new(),
            has_elr: false,
            is_last_remaining: false,
            is_flushed: false,
            followers: Vec::new(),
            idle_fetches: Vec::new(),
            incomplete: IncompleteReplicas::default(),
            slow: SlowReplica::default(),
            change: PendingIsr::None,
            proposal_reasons: Vec::new(),
            backoff_until_ms: now_ms,
            failed_ms: None,
        };
        leader.apply_metadata(registered, now_ms);
        leader
    }

    /// Applies new metadata within the same leader epoch. Returns the ISR change, if any.
    pub(crate) fn apply_metadata(
        &mut self,
        registered: RegisteredState<'_>,
        now_ms: i64,
    ) -> Option<IsrChanged> {
        if registered.partition_epoch <= self.partition_epoch {
            return None;
        }
        debug_assert_eq!(registered.leader_epoch, self.epoch, "a new epoch needs a new state");
        debug_assert!(registered.isr.contains(&self.node_id), "the leader must be in the ISR");
        debug_assert!(
            registered.isr.iter().all(|id| registered.replicas.contains(id)),
            "the ISR must be a subset of the replicas"
        );
        let before = std::mem::take(&mut self.isr);
        // A pending proposal was either applied by this update or is now stale because of its partition epoch.
        self.change = PendingIsr::None;
        self.partition_epoch = registered.partition_epoch;
        self.isr = registered.isr.to_vec();
        self.has_elr = registered.has_elr;
        self.incomplete.registered = registered.incomplete.to_vec();
        self.slow.apply_metadata(registered, now_ms);
        self.is_last_remaining = registered.last_remaining == Some(self.node_id);
        self.is_flushed = false;
        let others = registered.replicas.iter().filter(|id| **id != self.node_id);
        let previous = std::mem::take(&mut self.followers);
        let followers = others.map(|id| {
            let follower = previous.iter().find(|follower| follower.id == *id);
            let mut follower = follower.cloned().unwrap_or_else(|| FollowerState::new(*id, now_ms));
            // A follower that has just left the ISR may be dead. It becomes eligible again with its next fetch.
            follower.is_isr_eligible &= self.isr.contains(id) || !before.contains(id);
            follower.recopy = follower.recopy.after_change(*id, &self.isr, self.has_elr);
            follower
        });
        self.followers = followers.collect();
        let reasons = std::mem::take(&mut self.proposal_reasons);
        (before != self.isr).then(|| IsrChanged { before, now: self.isr.clone(), reasons })
    }

    /// Lowers the start of this epoch to `log_end`. A truncation that was blocked by a hung disk can complete
    /// after the election.
    pub(crate) fn limit_epoch_start(&mut self, log_end: Offset) {
        self.epoch_start = self.epoch_start.min(log_end);
    }

    /// Returns whether records from earlier epochs may still be uncommitted. Until they are committed, this leader
    /// cannot report the latest offset (KIP-207).
    pub(crate) fn is_behind_epoch(&self, high_watermark: Offset) -> bool {
        high_watermark < self.epoch_start
    }

    /// Records a fetch from a follower whose log matches the leader's.
    ///
    /// # Errors
    /// See [`FollowerFetchError`].
    pub(crate) fn fetched(
        &mut self,
        fetch: FollowerFetch,
        log_end: Offset,
        now_ms: i64,
    ) -> Result<(), FollowerFetchError> {
        if fetch.offset > log_end {
            return Err(FollowerFetchError::AheadOfLeader);
        }
        let follower = self.followers.iter_mut().find(|follower| follower.id == fetch.broker_id);
        let follower = follower.ok_or(FollowerFetchError::NotAReplica)?;
        if fetch.broker_epoch < follower.broker_epoch {
            return Err(FollowerFetchError::StaleBrokerEpoch);
        }
        if fetch.broker_epoch > follower.broker_epoch {
            // The follower has restarted and may have lost records.
            follower.leader_end = Offset::MAX;
        }
        follower.fetched(fetch, log_end, now_ms);
        Ok(())
    }

    /// Returns how far the log may advance its high watermark.
    pub(crate) fn committed(&self, log: LeaderOffsets, min_isr: usize, now_ms: i64) -> CommitLimit {
        debug_assert!(
            log.high_watermark <= log.end,
            "the high watermark must not exceed the log end"
        );
        let is_alone = self.isr.len() <= 1;
        if self.has_elr
            || self.is_last_remaining
            || self.isr.len() < self.effective_min_isr(min_isr)
        {
            let limit = log.high_watermark;
            return if is_alone { CommitLimit::Alone { limit } } else { CommitLimit::UpTo(limit) };
        }
        let awaited = self.followers.iter().filter(|follower| {
            self.is_in_maximal_isr(follower.id)
                || follower.is_about_to_join(self.epoch_start, now_ms)
        });
        let slowest = awaited.map(|it| self.committable_end(it).unwrap_or_default()).min();
        let limit = slowest.map(|end| end.max(log.high_watermark));
        if is_alone {
            return CommitLimit::Alone { limit: limit.unwrap_or(Offset::MAX) };
        }
        CommitLimit::UpTo(limit.unwrap_or(log.end).min(log.end))
    }

    /// Returns an ISR change to send to the controller, if one is due. `log` must be read after the result of
    /// [`LeaderState::committed`] was applied, so that the high watermark cannot pass a joining follower.
    pub(crate) fn propose(&mut self, log: LeaderOffsets, now_ms: i64) -> Option<IsrProposal> {
        if now_ms < self.backoff_until_ms {
            return None;
        }
        match std::mem::replace(&mut self.change, PendingIsr::None) {
            PendingIsr::None => {}
            PendingIsr::Unknown(isr) => {
                self.change = PendingIsr::InFlight(isr.clone());
                return Some(IsrProposal { is_repeated: true, ..self.proposal(isr) });
            }
            pending => {
                self.change = pending;
                return None;
            }
        }
        let mut reasons = Vec::new();
        let mut isr = vec![InSyncReplica { broker_id: self.node_id, broker_epoch: -1 }];
        for follower in &self.followers {
            let was_in = self.isr.contains(&follower.id);
            let reason = if follower.recopy == Recopy::LeavingIsr {
                Some(IsrReason::Damaged { broker_id: follower.id })
            } else if was_in {
                self.lagging(follower, log, now_ms)
            } else {
                self.joining(follower, log, now_ms)
            };
            if was_in == reason.is_none() {
                debug_assert!(
                    was_in || follower.is_isr_eligible && follower.recopy != Recopy::Discarding,
                    "only an eligible follower may join the ISR: {follower:?}"
                );
                isr.push(InSyncReplica {
                    broker_id: follower.id,
                    broker_epoch: follower.broker_epoch,
                });
            }
            reasons.extend(reason);
        }
        let changes_mark = self.propose_mark(log, !reasons.is_empty());
        if reasons.is_empty() && !changes_mark && !self.is_flushed && !self.must_report_incomplete()
        {
            return None;
        }
        self.incomplete.proposed = self.incomplete_replicas();
        self.change = PendingIsr::InFlight(isr.clone());
        self.proposal_reasons = reasons;
        Some(self.proposal(isr))
    }

    fn proposal(&self, isr: Vec<InSyncReplica>) -> IsrProposal {
        let leader_epoch = self.epoch;
        let partition_epoch = self.partition_epoch;
        let resign = isr.iter().all(|member| member.broker_id != self.node_id);
        // This broker's fsync does not make the log of its successor durable.
        let flushed = self.is_flushed && !resign;
        let incomplete = self.incomplete.proposed.clone();
        let proposal = IsrProposal {
            leader_epoch,
            partition_epoch,
            isr,
            flushed,
            resign,
            is_repeated: false,
            incomplete,
            slow_replica: self.slow.proposed,
        };
        self.assert_proposal(&proposal);
        proposal
    }

    /// Returns the offset up to which the log must be fsynced before this leader may commit records alone, or
    /// `None` if no fsync is needed. Call [`LeaderState::flushed`] once the log is durable up to that offset.
    pub(crate) fn flush_target(&self, log: LeaderOffsets, min_isr: usize) -> Option<Offset> {
        let may_commit_alone = self.isr.len() == 1 && self.effective_min_isr(min_isr) <= 1;
        // An earlier leader may have committed everything before this epoch.
        let committed = log.high_watermark.max(self.epoch_start);
        let is_awaited = self.is_last_remaining || may_commit_alone && self.has_elr;
        (is_awaited && !self.is_flushed).then_some(committed)
    }

    /// Records that the log is durable up to [`LeaderState::flush_target`]. The next proposal reports it.
    pub(crate) fn flushed(&mut self) {
        self.is_flushed = true;
    }

    /// Handles the result of the proposal for `partition_epoch`, which is unique across leader epochs.
    pub(crate) fn on_proposal_result(
        &mut self,
        partition_epoch: i32,
        result: ProposalResult,
        now_ms: i64,
    ) {
        debug_assert!(
            partition_epoch <= self.partition_epoch,
            "partition epochs must not decrease"
        );
        if partition_epoch != self.partition_epoch {
            return;
        }
        let PendingIsr::InFlight(isr) = std::mem::replace(&mut self.change, PendingIsr::None)
        else {
            return;
        };
        self.change = match result {
            ProposalResult::Accepted | ProposalResult::Outdated => PendingIsr::Outdated(isr),
            ProposalResult::Rejected => PendingIsr::None,
            ProposalResult::Lost => PendingIsr::Unknown(isr),
        };
        if matches!(result, ProposalResult::Rejected | ProposalResult::Lost) {
            self.backoff_until_ms = now_ms + RETRY_BACKOFF_MS;
        }
    }

    /// Caps `min.insync.replicas` at the number of replicas, as in Kafka.
    fn effective_min_isr(&self, min_isr: usize) -> usize {
        min_isr.min(self.followers.len() + 1)
    }

    /// Returns whether a follower is in the maximal ISR: the current one or a pending proposal.
    fn is_in_maximal_isr(&self, id: BrokerId) -> bool {
        let proposed = match &self.change {
            PendingIsr::None => &[][..],
            PendingIsr::InFlight(isr) | PendingIsr::Unknown(isr) | PendingIsr::Outdated(isr) => isr,
        };
        self.isr.contains(&id) || proposed.iter().any(|member| member.broker_id == id)
    }

    fn joining(
        &self,
        follower: &FollowerState,
        log: LeaderOffsets,
        now_ms: i64,
    ) -> Option<IsrReason> {
        let end = follower.end?;
        let has_committed = end >= log.high_watermark;
        let joins = has_committed && follower.is_about_to_join(self.epoch_start, now_ms);
        joins.then_some(IsrReason::CaughtUp { broker_id: follower.id, end })
    }

    fn lagging(
        &self,
        follower: &FollowerState,
        log: LeaderOffsets,
        now_ms: i64,
    ) -> Option<IsrReason> {
        let since_ms = now_ms - follower.caught_up_ms;
        let lags = follower.end != Some(log.end) && since_ms > self.lag_time_max_ms;
        lags.then_some(IsrReason::Lags {
            broker_id: follower.id,
            end: follower.end,
            leader_end: log.end,
            since_ms,
        })
    }
}

#[cfg(test)]
mod tests;
