//! Compares the log start offsets of a partition's replicas, and repairs a replica that lacks old records.
//!
//! A difference is resolved by the replica that still has the records. If its own retention configs let them expire, it
//! deletes them and confirms the start offset. Otherwise a follower takes over the leadership, and a leader makes the
//! follower copy the log again. `replica_manager/start_checks.rs` runs the checks, because they read the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};

use protocol_codec::{BrokerId, LeaderEpoch, Offset};
use storage::Log;
use storage::log::confirmed_start::PrefixRetention;

use super::Partition;
use crate::fetch_tags::LeaderTags;
use crate::leader::{FollowerFetch, FollowerStart, LeaderState};

/// How long consumers of missing records get retriable errors, so that a complete follower can take over.
const TAKEOVER_WAIT_MS: i64 = 10_000;

/// A larger log is not repaired for less than a tenth of its size, if retention will remove the difference anyway. A
/// rolling change of `log.retention.*` would otherwise make all brokers copy all their logs.
const ALWAYS_REPAIRED_BYTES: u64 = 1 << 30;

/// A replica's knowledge of how its log differs from the others.
#[derive(Debug)]
pub(super) struct Completeness {
    is_check_scheduled: AtomicBool,
    /// The log start offset of the current leader if it is not confirmed, and otherwise zero.
    leader_start: AtomicI64,
    /// The leader epoch in which this follower has begun to copy the log from its start, or -1.
    copy_epoch: AtomicI32,
    /// Whether this leader has started a new copy for a follower. It saves other leaders a lock per fetch.
    has_recopies: AtomicBool,
    /// The monotonic time until which a follower may take over.
    takeover_until_ms: AtomicI64,
}

impl Default for Completeness {
    fn default() -> Self {
        Self {
            is_check_scheduled: AtomicBool::new(false),
            leader_start: AtomicI64::new(0),
            copy_epoch: AtomicI32::new(-1),
            has_recopies: AtomicBool::new(false),
            takeover_until_ms: AtomicI64::new(i64::MIN),
        }
    }
}

/// The result of comparing this replica's log start offset with those of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StartComparison {
    /// No other replica is known to start later.
    Complete,
    /// Another replica starts later, but the cause is not known yet.
    Undecided,
    /// Another replica lacks too few records to justify a repair.
    Tolerated,
    /// The leader of this epoch lacks the records before this offset.
    LeaderIncomplete(LeaderEpoch, Offset),
    FollowersIncomplete(Vec<FollowerStart>),
    /// A follower is copying the log again.
    Recopying,
}

impl Partition {
    /// Schedules a call of [`Partition::compare_starts`], if there are other replicas.
    pub(crate) fn schedule_start_check(&self) {
        if self.has_followers()
            && !self.completeness.is_check_scheduled.swap(true, Ordering::SeqCst)
        {
            self.shared.start_checks.push(self.this.clone());
        }
    }

    /// Allows the next call of [`Partition::schedule_start_check`] to take effect.
    pub(crate) fn begin_start_check(&self) {
        self.completeness.is_check_scheduled.store(false, Ordering::SeqCst);
    }

    /// Drops the state of the previous leader epoch.
    pub(super) fn reset_completeness(&self) {
        self.completeness.leader_start.store(0, Ordering::SeqCst);
        self.allow_takeover();
    }

    /// Starts the period of [`Partition::awaits_takeover`].
    pub(crate) fn allow_takeover(&self) {
        let until_ms = self.shared.clock.monotonic_ms() + TAKEOVER_WAIT_MS;
        self.completeness.takeover_until_ms.store(until_ms, Ordering::SeqCst);
    }

    /// Returns whether a follower with earlier records may soon replace this leader. A consumer must then not be sent to
    /// the log start offset, because it would skip those records.
    pub fn awaits_takeover(&self, log: &Log) -> bool {
        self.may_be_incomplete(log) && self.low_watermark(log) < Some(log.log_start_offset())
    }

    /// Returns the offset below which a share group may skip all records. It is below the log start offset while
    /// [`Partition::awaits_takeover`] is true.
    pub fn deleted_end(&self, log: &Log) -> Offset {
        let start = log.log_start_offset();
        if self.awaits_takeover(log) { log.confirmed_start_offset() } else { start }
    }

    /// Returns the result of [`Partition::awaits_takeover`] if an in-sync follower may start earlier. It takes no lock.
    pub(super) fn may_be_incomplete(&self, log: &Log) -> bool {
        log.confirmed_start_offset() < log.log_start_offset()
            && self.shared.clock.monotonic_ms()
                < self.completeness.takeover_until_ms.load(Ordering::SeqCst)
            && !log.is_start_expired()
    }

    /// Records the leader's log start offset if it is not confirmed, or zero.
    pub(crate) fn note_leader_start(&self, offset: Offset) {
        if self.completeness.leader_start.load(Ordering::Relaxed) != offset.0 {
            self.completeness.leader_start.store(offset.0, Ordering::SeqCst);
            self.schedule_start_check();
        }
    }

    /// Returns the leader epoch in which this process has begun to copy the log from its start.
    pub(crate) fn copy_epoch(&self) -> Option<LeaderEpoch> {
        LeaderEpoch::from_wire(self.completeness.copy_epoch.load(Ordering::SeqCst))
    }

    /// Sets the result of [`Partition::copy_epoch`].
    pub(crate) fn set_copy_epoch(&self, epoch: LeaderEpoch) {
        self.completeness.copy_epoch.store(epoch.0, Ordering::SeqCst);
    }

    /// Returns the tagged fields for a response that has this log start offset. Call it after reading the records.
    pub fn leader_tags(
        &self,
        follower: BrokerId,
        fetch_offset: Offset,
        log_start: Offset,
    ) -> LeaderTags {
        let Some(log) = self.log() else { return LeaderTags::default() };
        LeaderTags {
            confirmed_start: Some(log.confirmed_start_offset()).filter(|start| *start < log_start),
            removal_offset: Some(log.removal_offset()).filter(|end| *end > fetch_offset),
            is_tiered: log.config().remote_storage_enable,
            must_recopy: self.completeness.has_recopies.load(Ordering::SeqCst)
                && fetch_offset > first_copied_offset(log)
                && self.followers.lock().as_ref().is_some_and(|state| state.must_discard(follower)),
        }
    }

    /// Applies the start offsets and tagged fields of a fetch that `state` has recorded. Returns whether the confirmed
    /// start offset has advanced.
    pub(super) fn compare_follower(
        &self,
        log: &Log,
        state: &mut LeaderState,
        fetch: &FollowerFetch,
    ) -> bool {
        let id = fetch.broker_id;
        if fetch.tags.removal_offset.is_some() && log.first_dirty_offset().is_none() {
            log.mark_compacted();
        }
        if state.must_discard(id) && fetch.offset <= first_copied_offset(log) {
            state.discarded(id);
            self.shared.start_checks.record_recopy(self, id, fetch.broker_epoch);
        }
        let (start, confirmed) = (log.log_start_offset(), log.confirmed_start_offset());
        if fetch.log_start > Some(start) {
            self.schedule_start_check();
        }
        if confirmed >= start {
            return false;
        }
        let reported = state.is_in_sync(id).then_some(fetch.tags.confirmed_start);
        log.confirm_start(reported.max(state.lowest_follower_start()).unwrap_or_default());
        log.confirmed_start_offset() > confirmed
    }

    /// Returns the most likely time in epoch milliseconds, even while the system clock is suspect.
    pub(crate) fn estimated_wall_ms(&self) -> i64 {
        self.shared.clock.estimate_ms()
    }

    /// Returns the time in epoch milliseconds, or `None` while the system clock is suspect.
    fn trusted_wall_ms(&self) -> Option<i64> {
        let now = self.shared.clock.read();
        (now.earliest_ms == now.latest_ms).then_some(now.earliest_ms)
    }

    /// Compares the start offsets, and deletes the expired records that another replica has deleted. It reads the disk.
    pub(crate) fn compare_starts(&self) -> StartComparison {
        let Some(log) = self.log().filter(|_| !self.is_offline()) else {
            return StartComparison::Complete;
        };
        if self.is_hung() {
            return StartComparison::Undecided;
        }
        let wall_ms = self.trusted_wall_ms();
        let (epoch, start) = (self.leadership().epoch, log.log_start_offset());
        if !self.is_leader() {
            let offset = Offset(self.completeness.leader_start.load(Ordering::SeqCst));
            return match offset > start {
                false => StartComparison::Complete,
                true if !self.replication().is_in_sync_here => StartComparison::Undecided,
                // Retention advances the start of a tiered log only through the metadata, which confirms it.
                true if log.is_tiered() => StartComparison::LeaderIncomplete(epoch, offset),
                true => resolve_locally(log, offset, wall_ms)
                    .unwrap_or(StartComparison::LeaderIncomplete(epoch, offset)),
            };
        }
        let mut later = match self.followers.lock().as_deref() {
            Some(state) if state.has_active_recopy(self.shared.clock.monotonic_ms()) => {
                return StartComparison::Recopying;
            }
            state => state.map(|state| state.followers_starting_after(start)).unwrap_or_default(),
        };
        let mut result = StartComparison::Complete;
        later.retain(|follower| {
            let Some(resolved) = resolve_locally(log, follower.offset, wall_ms) else {
                return true;
            };
            if resolved != StartComparison::Complete {
                result = resolved;
            }
            false
        });
        if later.is_empty() { result } else { StartComparison::FollowersIncomplete(later) }
    }

    /// Makes an in-sync follower copy the log again. Returns `false` if the ISR cannot spare the follower now.
    pub(crate) fn start_recopy(self: &Arc<Self>, follower: BrokerId) -> bool {
        let Some(log) = self.log() else { return false };
        let min_isr = usize::try_from(log.config().min_insync_replicas).unwrap_or(1);
        self.completeness.has_recopies.store(true, Ordering::SeqCst);
        let has_started = self
            .followers
            .lock()
            .as_mut()
            .is_some_and(|state| state.start_recopy(follower, min_isr));
        self.update_hwm_and_isr();
        has_started
    }
}

/// Returns whether a follower may lack the tombstone of an uploaded record. It must then stay outside the ISR until the
/// bucket has that tombstone.
pub(super) fn lacks_remote_tombstones(log: &Log, fetch: &FollowerFetch) -> bool {
    fetch.tags.removal_offset.is_some_and(|offset| {
        log.remote()
            .is_some_and(|range| range.start_offset < range.end_offset && range.end_offset < offset)
    })
}

/// Returns the highest offset from which a follower with an empty log fetches.
fn first_copied_offset(log: &Log) -> Offset {
    log.log_start_offset().max(log.remote().map_or(Offset::ZERO, |range| range.end_offset))
}

/// Handles another replica that starts at `offset`. Returns `None` if that replica needs a repair.
fn resolve_locally(
    log: &Arc<Log>,
    offset: Offset,
    wall_ms: Option<i64>,
) -> Option<StartComparison> {
    // A follower of a tiered log becomes complete when the leader uploads the records.
    if log.is_tiered() || offset > log.high_watermark() {
        return Some(StartComparison::Undecided);
    }
    let resolved = log.run_job(move |log| apply_retention(&log, offset, wall_ms));
    resolved.unwrap_or(Some(StartComparison::Undecided))
}

/// Does the part of [`resolve_locally`] that reads the disk.
fn apply_retention(log: &Log, offset: Offset, wall_ms: Option<i64>) -> Option<StartComparison> {
    let failed = |error: &dyn std::fmt::Display| {
        tracing::warn!(partition = %log.topic_partition(), "Failed to apply retention below offset {offset}: {error}");
        StartComparison::Undecided
    };
    match log.retention_before(offset, wall_ms) {
        Ok(PrefixRetention::Expired) => {
            let deleted = log.delete_records_before(offset);
            Some(deleted.map_or_else(|error| failed(&error), |_| StartComparison::Complete))
        }
        Ok(PrefixRetention::Retained { bytes }) => {
            let is_small = log.size() > ALWAYS_REPAIRED_BYTES.max(bytes.saturating_mul(10));
            (is_small && log.config().has_retention_limit()).then_some(StartComparison::Tolerated)
        }
        Ok(PrefixRetention::Undecided) => Some(StartComparison::Undecided),
        Err(error) => Some(failed(&error)),
    }
}
