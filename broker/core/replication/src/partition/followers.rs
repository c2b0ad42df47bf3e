//! The leader's side of replication: records follower fetches, advances the high watermark and proposes ISR changes.
//! The decision logic is in [`crate::leader`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use controller::image::topics::PartitionRegistration;
use controller::image::topics::effective_min_isr;
use protocol_codec::{BrokerId, LeaderEpoch, Offset};
use storage::{AppendError, CommitLimit, Log, ReplicationView, catch_panic, repair};

use super::Partition;
use crate::fetch_tags::{LeaderTags, fsync_micros};
use crate::leader::{
    self, FollowerFetch, FollowerFetchError, IdleFetch, IsrChanged, LastFetch, LeaderOffsets,
    LeaderState, OwnDisk, OwnFsync, ProposalResult, ReadableReplica, RegisteredState,
};
use crate::repair::Health;

impl Partition {
    /// Replaces the log's view of the replicas. Followers need it too, because any of them may become the leader and
    /// have to serve returning replicas. In a new role, no follower has fetched yet.
    pub(super) fn publish_view(
        &self,
        registration: &PartitionRegistration,
        first_local_epoch: LeaderEpoch,
        is_new_role: bool,
    ) {
        let Some(log) = &self.log else { return };
        let is_replicated = registration.replicas.len() > 1;
        let is_in_sync = |id| registration.isr.contains(id);
        // This lock excludes the other change of the view, which ends `awaits_followers`.
        let _followers = self.followers.lock();
        log.set_view(ReplicationView {
            is_replicated,
            are_replicas_in_sync: registration.replicas.iter().all(is_in_sync),
            awaits_followers: is_replicated && (is_new_role || log.view().awaits_followers),
            first_local_epoch,
        });
    }

    /// Initializes the leader state, for a partition with or without followers.
    pub(super) fn init_leader_state(&self, log: &Arc<Log>, registration: &PartitionRegistration) {
        let mut followers = self.followers.lock();
        debug_assert_eq!(
            registration.leader,
            Some(self.shared.node_id),
            "only the leader may track followers or commit alone"
        );
        self.state.set_depends_on_full_disks(false);
        if registration.replicas.len() <= 1 {
            *followers = None;
            log.set_committed(CommitLimit::SoleReplica);
            if log.durable_end() < log.log_end_offset() {
                // Records that were appended during the last step of a reassignment have no second copy anymore.
                log.request_sync();
            }
            return;
        }
        *followers = Some(Box::new(LeaderState::new(
            self.shared.node_id,
            self.shared.lag_time_max_ms,
            log.log_end_offset(),
            registered(registration),
            self.shared.clock.monotonic_ms(),
        )));
    }

    /// Applies a replica or ISR change within the same leader epoch.
    pub(super) fn update_leader_state(
        &self,
        registration: &PartitionRegistration,
    ) -> Option<IsrChanged> {
        let log = self.log.as_ref().filter(|_| self.is_leader())?;
        debug_assert!(
            self.state.load().role().leads(),
            "a leader must not apply ISR changes before its log is reset"
        );
        let mut followers = self.followers.lock();
        match &mut *followers {
            Some(state) if registration.replicas.len() > 1 => {
                let now_ms = self.shared.clock.monotonic_ms();
                let changed = state.apply_metadata(registered(registration), now_ms)?;
                self.shared.isr_counters.count(&changed);
                Some(changed)
            }
            None if registration.replicas.len() <= 1 => None,
            _ => {
                drop(followers);
                self.init_leader_state(log, registration);
                None
            }
        }
    }

    /// Records a fetch from a follower whose log matches this one up to the fetch offset. If the follower is in sync
    /// and has all records, returns an [`IdleFetch`] that counts later requests of its `session` as the same fetch.
    ///
    /// # Errors
    /// See [`FollowerFetchError`].
    pub fn follower_fetched(
        self: &Arc<Self>,
        log: &Log,
        mut fetch: FollowerFetch,
        session: &LastFetch,
    ) -> Result<Option<IdleFetch>, FollowerFetchError> {
        let now_ms = self.shared.clock.monotonic_ms();
        fetch.is_isr_eligible &=
            !lacks_remote_tombstones(log, &fetch) && !has_deleted_records(log, &fetch);
        let (has_deleted, idle) = match &mut *self.followers.lock() {
            None => return Err(FollowerFetchError::NotAReplica),
            Some(state) => {
                let start = state.lowest_successor_start();
                let log_end = log.log_end_offset();
                state.apply_idle_fetches();
                fetch.is_isr_eligible &= !fetch.is_disk_full
                    || state.needs_full_follower(fetch.broker_id, self.min_isr(log));
                state.fetched(fetch, log_end, now_ms)?;
                apply_follower_tags(log, state, &fetch);
                let idle = state.start_idle_fetch(fetch.broker_id, log_end, session);
                (state.lowest_successor_start() != start, idle)
            }
        };
        if has_deleted {
            self.waiters.wake_all();
        }
        self.update_hwm_and_isr();
        Ok(idle)
    }

    /// Returns the tagged fields for the response to a follower. Call it after reading the records.
    pub fn leader_tags(&self, follower: BrokerId, fetch_offset: Offset) -> LeaderTags {
        let Some(log) = self.log() else { return LeaderTags::default() };
        LeaderTags {
            removal_offset: Some(log.removal_offset()).filter(|end| *end > fetch_offset),
            is_tiered: log.config().remote_storage_enable,
            local_start: Some(log.local_log_start_offset()).filter(|start| *start > fetch_offset),
            // Only a follower outside the ISR discards its log, so a healthy partition needs no lock here.
            must_recopy: !log.view().are_replicas_in_sync
                && fetch_offset > first_copied_offset(log)
                && self.followers.lock().as_ref().is_some_and(|state| state.must_discard(follower)),
        }
    }

    /// Returns whether this broker leads, and one of `suspects` could replace it and has not fetched for `timeout_ms`.
    pub fn has_lost_successor(&self, timeout_ms: i64, suspects: &BTreeSet<BrokerId>) -> bool {
        let since_ms = self.shared.clock.monotonic_ms() - timeout_ms;
        self.followers.lock().as_mut().is_some_and(|state| {
            state.apply_idle_fetches();
            state.has_lost_successor(since_ms, suspects)
        })
    }

    /// Returns the followers whose logs do not end at `end`, or `None` unless this broker leads other replicas.
    pub(crate) fn followers_not_at(&self, end: Offset) -> Option<Vec<BrokerId>> {
        self.followers.lock().as_ref().map(|state| state.followers_not_at(end))
    }

    /// Returns whether a follower of this leader has used up a sixth of `replica.lag.time.max.ms`.
    pub fn is_falling_behind(&self, broker_id: BrokerId) -> bool {
        let since_ms = self.shared.clock.monotonic_ms() - self.shared.lag_time_max_ms / 6;
        self.followers
            .lock()
            .as_ref()
            .is_some_and(|state| state.has_lagged_since(broker_id, since_ms))
    }

    /// Returns whether a follower of this leader is in the ISR.
    pub fn is_in_sync(&self, broker_id: BrokerId) -> bool {
        self.followers.lock().as_ref().is_some_and(|state| state.is_in_sync(broker_id))
    }

    /// Returns whether a follower should receive records although its disk is full. `log` must be this partition's log.
    pub fn needs_full_follower(&self, log: &Log, broker_id: BrokerId) -> bool {
        let followers = self.followers.lock();
        followers
            .as_ref()
            .is_some_and(|state| state.needs_full_follower(broker_id, self.min_isr(log)))
    }

    /// Fails if a producer's records could be committed only with the reserved space of a full follower.
    #[inline]
    pub(crate) fn check_followers_have_space(&self) -> Result<(), AppendError> {
        let is_full = self.state.load().depends_on_full_disks();
        if is_full { Err(AppendError::FollowerFull) } else { Ok(()) }
    }

    fn min_isr(&self, log: &Log) -> usize {
        effective_min_isr(log.config().min_insync_replicas, self.replication().replicas)
    }

    /// Returns the offset below which no record reappears after a crash or a clean election. `log` must be this
    /// partition's log. Returns `None` if a replica that could be elected has not reported its log start offset.
    pub(crate) fn lowest_electable_start(&self, log: &Log) -> Option<Offset> {
        let followers = self.followers.lock();
        let lowest =
            followers.as_deref().map_or(Some(Offset::MAX), LeaderState::lowest_successor_start);
        Some(lowest?.min(log.durable_start_offset()))
    }

    /// Advances the high watermark and proposes an ISR change if one is due. Call it after any change.
    pub fn update_hwm_and_isr(self: &Arc<Self>) {
        if !self.run_isr_update() {
            self.schedule_isr_check();
        }
    }

    /// Schedules a call of [`Partition::check_isr`], if this broker leads and there are followers.
    #[inline]
    pub(super) fn schedule_isr_check(&self) {
        if self.isr_check.schedule(|| self.is_leader() && self.has_followers()) {
            self.shared.isr_checks.push(self.this.clone());
        }
    }

    /// Runs a scheduled check.
    pub(crate) fn check_isr(self: &Arc<Self>) {
        self.isr_check.begin();
        let activity = format_args!("checking the ISR of {}", self.topic_partition());
        let check = || {
            self.compare_fsyncs();
            self.run_isr_update()
        };
        if catch_panic(activity, check) != Some(true) {
            self.schedule_isr_check();
        }
    }

    /// Looks for a slow replica, or confirms the marked one.
    fn compare_fsyncs(&self) {
        let may_mark = self.shared.may_mark_slow.load(Ordering::Relaxed);
        let Some(log) = self.log.as_ref().filter(|_| may_mark && !self.is_hung()) else { return };
        if let Some(state) = &mut *self.followers.lock() {
            let now_ms = self.shared.clock.monotonic_ms();
            state.compare_fsyncs(own_disk(log), log.log_end_offset(), self.min_isr(log), now_ms);
        }
    }

    /// Does the work of [`Partition::update_hwm_and_isr`]. Returns false if it must be repeated after some time.
    fn run_isr_update(self: &Arc<Self>) -> bool {
        // Until this process has registered, the metadata may name it as the leader that its predecessor was. An
        // ISR change of that predecessor may still be in flight, so the known ISR must not commit anything.
        if self.shared.epoch.get() < 0 {
            return false;
        }
        let Some(log) = self.log.as_ref().filter(|_| !self.is_hung()) else { return false };
        let mut followers = self.followers.lock();
        let replica = self.state.load();
        let Some(state) = followers.as_mut().filter(|_| !replica.role().is_suspended()) else {
            return false;
        };
        let now_ms = self.shared.clock.monotonic_ms();
        state.apply_idle_fetches();
        if log.view().awaits_followers && state.have_successors_fetched() {
            log.set_view(ReplicationView { awaits_followers: false, ..log.view() });
        }
        state.limit_epoch_start(log.log_end_offset());
        let min_isr = self.min_isr(log);
        let depends_on_full_disks = state.depends_on_full_disks(min_isr);
        if depends_on_full_disks != replica.depends_on_full_disks() {
            self.state.set_depends_on_full_disks(depends_on_full_disks);
        }
        let before = offsets(log);
        let is_damaged = self.health() != Health::Intact;
        state.set_damaged(is_damaged);
        if let Some(follower) = state.follower_to_recopy().filter(|_| !repair::is_under_repair(log))
        {
            state.start_recopy(follower, min_isr);
        }
        if (log.has_failed() || is_damaged && state.has_intact_successor(before))
            && let Some(proposal) = state.resign(before, min_isr, now_ms)
        {
            drop(followers);
            self.shared.isr_changes.push(self.clone(), proposal);
            return false;
        }
        let own_fsync = state.update_skipped(|| own_disk(log), min_isr, now_ms);
        let limit = state.committed(before, min_isr, now_ms);
        if let Err(violation) = state.check_commit(&self.topic_partition, limit, before) {
            log.stop(&violation);
            return false;
        }
        state.assert_limit(limit, before, min_isr);
        log.set_committed(log_limit(limit, own_fsync));
        self.flush_if_awaited(log, state, min_isr);
        if self.is_hung() {
            // The log may have deferred the change. A hung leader must also not remove its successors from the ISR.
            return false;
        }
        // Read the offsets again: the high watermark may have passed a joining follower before the limit was set.
        let proposal = match state.propose_checked(&self.topic_partition, offsets(log), now_ms) {
            Ok(Some(proposal)) => proposal,
            Ok(None) => {
                return state.is_stable(offsets(log), now_ms) && !log.has_failed() && !is_damaged;
            }
            Err(violation) => {
                log.stop(&violation);
                return false;
            }
        };
        drop(followers);
        self.shared.isr_changes.push(self.clone(), proposal);
        false
    }

    /// Requests the fsync that the controller waits for, if any, and records its completion.
    fn flush_if_awaited(self: &Arc<Self>, log: &Arc<Log>, state: &mut LeaderState, min_isr: usize) {
        let target = state.flush_target(offsets(log), min_isr);
        if target.is_some() || state.is_clearing_own_mark() {
            let partition = Arc::downgrade(self);
            log.after_next_sync(move || {
                if let Some(partition) = partition.upgrade() {
                    partition.update_hwm_and_isr();
                }
            });
            // An fsync that has ended before this point does not run the callback.
            state.set_own_durable_end(log.durable_end());
        }
        if let Some(target) = target {
            log.request_sync();
            if log.durable_end() >= target {
                state.flushed();
            }
        }
    }

    /// Returns whether this leader cannot determine the latest committed offset yet (KIP-207).
    pub fn is_behind_epoch(&self, log: &Log) -> bool {
        self.has_followers()
            && self
                .followers
                .lock()
                .as_ref()
                // A broker that is no longer the leader cannot determine it either.
                .is_none_or(|state| state.is_behind_epoch(log.high_watermark()))
    }

    /// Returns the followers that can serve `offset` ([`LeaderState::readable_from`]). Empty unless this broker leads.
    pub fn readable_from(&self, offset: Offset) -> Vec<ReadableReplica> {
        self.followers.lock().as_mut().map_or_else(Vec::new, |state| {
            state.apply_idle_fetches();
            state.readable_from(offset).collect()
        })
    }

    /// Handles the controller's response to an ISR proposal.
    pub fn on_proposal_result(self: &Arc<Self>, partition_epoch: i32, result: ProposalResult) {
        let now_ms = self.shared.clock.monotonic_ms();
        if let Some(state) = &mut *self.followers.lock() {
            state.on_proposal_result(partition_epoch, result, now_ms);
        }
        if matches!(result, ProposalResult::Rejected) {
            // The fetches of a follower that was about to join count again.
            self.waiters.wake_all();
        }
        self.update_hwm_and_isr();
    }
}

/// Applies the tagged fields of a fetch that `state` has recorded.
fn apply_follower_tags(log: &Log, state: &mut LeaderState, fetch: &FollowerFetch) {
    if fetch.tags.removal_offset.is_some() && log.first_dirty_offset().is_none() {
        log.mark_compacted();
    }
    if state.must_discard(fetch.broker_id) && fetch.offset <= first_copied_offset(log) {
        state.discarded(fetch.broker_id);
    }
}

/// Returns whether a follower may lack the tombstone of an uploaded record. It must then stay outside the ISR until the
/// bucket has that tombstone.
fn lacks_remote_tombstones(log: &Log, fetch: &FollowerFetch) -> bool {
    fetch.tags.removal_offset.is_some_and(|offset| {
        log.remote()
            .is_some_and(|range| range.start_offset < range.end_offset && range.end_offset < offset)
    })
}

/// Returns the highest offset from which a follower with an empty log fetches.
fn first_copied_offset(log: &Log) -> Offset {
    log.log_start_offset().max(log.remote().map_or(Offset::ZERO, |range| range.end_offset))
}

/// Returns whether a follower still has records that the leader has deleted. It must then stay outside the ISR, because
/// its election would bring them back. A tiered log takes its start offset from the metadata instead.
fn has_deleted_records(log: &Log, fetch: &FollowerFetch) -> bool {
    fetch.log_start.unwrap_or_default() < log.log_start_offset() && !log.is_tiered()
}

fn registered(registration: &PartitionRegistration) -> RegisteredState<'_> {
    RegisteredState {
        leader_epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        replicas: &registration.replicas,
        isr: &registration.isr,
        has_elr: registration.has_elr(),
        last_remaining: registration.last_remaining_replica(),
        incomplete: &registration.incomplete_replicas,
        slow: registration.slow_replica,
        removing: &registration.removing_replicas,
    }
}

fn own_disk(log: &Log) -> OwnDisk {
    OwnDisk { fsync_micros: fsync_micros(log) }
}

#[inline]
fn log_limit(limit: leader::CommitLimit, own_fsync: OwnFsync) -> CommitLimit {
    match (limit, own_fsync) {
        (leader::CommitLimit::Alone { limit: Offset::MAX }, _) => CommitLimit::SoleReplica,
        (leader::CommitLimit::Alone { limit }, _) => CommitLimit::SoleReplicaUpTo(limit),
        (leader::CommitLimit::UpTo(end), OwnFsync::ByConfig) => CommitLimit::UpTo(end),
        (leader::CommitLimit::UpTo(end), OwnFsync::All) => CommitLimit::DurableUpTo(end),
        (leader::CommitLimit::UpTo(end), OwnFsync::None) => CommitLimit::UnsyncedUpTo(end),
    }
}

fn offsets(log: &Log) -> LeaderOffsets {
    // The two reads are not atomic, so make sure that the end offset is not below the high watermark.
    let high_watermark = log.high_watermark();
    LeaderOffsets { end: log.log_end_offset().max(high_watermark), high_watermark }
}

#[cfg(test)]
mod tests;
