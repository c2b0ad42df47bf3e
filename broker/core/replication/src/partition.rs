//! One local replica of a partition.
//!
//! Its role is in `partition/state.rs`. The leader's handling of followers is in `partition/followers.rs`, which a
//! partition with a single replica does not use.
//!
//! The callers of [`Partition::update`], [`Partition::set_suspended`] and `reset_to_remote` hold the lock of
//! [`crate::connectivity::Connectivity::lock_roles`], so only one of them changes the role at a time.

mod access;
pub mod copying;
#[cfg(test)]
mod fixture;
mod followers;
mod initial_copy;
mod invariants;
pub mod isr_changes;
pub mod isr_checks;
mod remote;
mod replica_summary;
mod state;
mod suspension;
mod tags;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicI8, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use broker_config::Durability;
use broker_metrics::{PartitionRates, PartitionTraffic, TopicCounters};
use controller::features::mirror::image::CutoverPoint;
use controller::features::tier::image::is_same_generation;
use controller::image::topics::PartitionRegistration;
use node_common::broker_epoch::BrokerEpoch;
use node_common::clock::Clock;
use node_common::watchdog;
use parking_lot::Mutex;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Offset, Uuid};
use storage::fs::watch::IoMutex;
use storage::{
    Admission, AdvancedOffset, AppendError, AppendInfo, AppendTime, EndTransaction, Log, LogConfig,
    RequiredAcks, TopicPartition,
};
use tokio::sync::Notify;

use self::copying::WriteMode;
use self::initial_copy::FollowerProgress;
use self::isr_changes::IsrChangeQueue;
use self::isr_checks::{IsrChecks, ScheduledCheck};
use self::state::{Role, SharedState};
use crate::error_mapping::ToErrorCode;
use crate::leader::{IsrChanged, LeaderState};
use crate::purgatory::{OffsetKind, Purgatory};
use crate::readers::Readers;
use crate::repair::{Health, Repairs};

pub(crate) use remote::LeaderBootstrap;
pub use replica_summary::ReplicaSummary;
pub use state::Leadership;

/// The state shared by all replicas of this broker.
#[derive(Debug)]
pub struct ReplicaContext {
    pub node_id: BrokerId,
    pub epoch: BrokerEpoch,
    pub clock: Clock,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max_ms: i64,
    pub isr_changes: IsrChangeQueue,
    pub isr_checks: IsrChecks,
    /// Starts a checkpoint of the log start offsets.
    pub start_checkpoint: Notify,
    pub repairs: Repairs,
    pub isr_counters: IsrCounters,
}

/// ISR change counters for the partitions that this broker leads.
#[derive(Debug, Default)]
pub struct IsrCounters {
    pub shrinks: AtomicU64,
    pub expands: AtomicU64,
    /// Elections that made this broker the leader although it may lack committed records.
    pub unclean_elections: AtomicU64,
}

impl IsrCounters {
    /// One change can both remove and add members, or only reorder them.
    fn count(&self, IsrChanged { before, now, .. }: &IsrChanged) {
        if before.iter().any(|id| !now.contains(id)) {
            self.shrinks.fetch_add(1, Ordering::Relaxed);
        }
        if now.iter().any(|id| !before.contains(id)) {
            self.expands.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// A partition with a replica on this broker.
#[derive(Debug)]
pub struct Partition {
    topic_partition: TopicPartition,
    topic_id: Uuid,
    shared: Arc<ReplicaContext>,
    /// `None` if its log directory is offline or missing.
    log: Option<Arc<Log>>,
    state: SharedState,
    /// Set while this broker leads and there are other replicas. Lock it before any lock of the log.
    followers: IoMutex<Option<Box<LeaderState>>>,
    /// No other lock is taken while this one is held.
    progress: Mutex<FollowerProgress>,
    isr_check: ScheduledCheck,
    /// See [`WriteMode::common_end`].
    common_end: Mutex<Option<CutoverPoint>>,
    /// See [`Partition::is_copy_of`].
    copy_epoch: Mutex<Option<LeaderEpoch>>,
    /// See [`Partition::health`].
    health: AtomicI8,
    this: Weak<Self>,
    waiters: Purgatory,
    readers: Readers,
    /// The topic's counters, shared by all of its partitions.
    counters: Arc<TopicCounters>,
    traffic: PartitionTraffic,
}

/// The reason that a partition cannot serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionError {
    /// This broker is not the leader. Holds the current leadership, or `None` if the replica is suspended.
    #[error("this broker is not the leader")]
    NotLeader(Option<Leadership>),
    #[error("the leader epoch of the request is older than the broker's")]
    Fenced(Leadership),
    #[error("the leader epoch of the request is newer than the broker's")]
    UnknownEpoch(Leadership),
    #[error("the log directory is offline")]
    Offline,
}

impl Partition {
    /// Creates the replica and makes its log a leader or a follower, according to `registration`.
    pub fn new(
        topic_partition: TopicPartition,
        topic_id: Uuid,
        shared: Arc<ReplicaContext>,
        log: Option<Arc<Log>>,
        registration: &PartitionRegistration,
        write_mode: WriteMode,
        counters: Arc<TopicCounters>,
    ) -> Arc<Self> {
        let leadership = Leadership::from_registration(registration);
        let is_in_sync = registration.isr.contains(&shared.node_id);
        let traffic = PartitionTraffic::new(shared.clock.monotonic_ms());
        // The first fetch must report damage that startup has found, or this replica could be elected.
        let is_damaged = log.as_ref().is_some_and(|log| !log.damaged_offsets().is_empty());
        let health = if is_damaged { Health::Damaged } else { Health::Intact };
        let partition = Arc::new_cyclic(|this| Self {
            topic_partition,
            topic_id,
            shared,
            log,
            state: SharedState::new(leadership),
            followers: IoMutex::new(None),
            progress: Mutex::new(FollowerProgress::new(is_in_sync)),
            isr_check: ScheduledCheck::default(),
            common_end: Mutex::default(),
            copy_epoch: Mutex::default(),
            health: AtomicI8::new(health as i8),
            this: this.clone(),
            waiters: Purgatory::default(),
            readers: Readers::default(),
            counters,
            traffic,
        });
        if let Some(log) = &partition.log {
            let weak = Arc::downgrade(&partition);
            log.set_offset_listener(Arc::new(move |advanced| {
                if let Some(partition) = Weak::upgrade(&weak) {
                    partition.waiters.wake(match advanced {
                        AdvancedOffset::HighWatermark => OffsetKind::HighWatermark,
                        AdvancedOffset::LogStart => OffsetKind::All,
                    });
                }
            }));
        }
        partition.set_metadata(registration, write_mode, true);
        partition.state.set_role(partition.take_role(registration, false));
        partition.update_hwm_and_isr();
        partition
    }

    /// Returns the topic name and partition index.
    #[inline]
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// Returns the topic id.
    #[inline]
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// Returns the current leader and leader epoch.
    #[inline]
    pub fn leadership(&self) -> Leadership {
        self.state.leadership()
    }

    /// Returns the current replica and ISR counts.
    #[inline]
    pub fn replication(&self) -> ReplicaSummary {
        self.state.replicas()
    }

    /// Returns the log, regardless of the replica's role.
    #[inline]
    pub fn log(&self) -> Option<&Arc<Log>> {
        self.log.as_ref()
    }

    /// Returns whether the log directory is offline or missing.
    pub fn is_offline(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.dir().is_offline())
    }

    /// Returns whether this replica has a log that [is hung](Log::is_hung).
    pub fn is_hung(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.is_hung())
    }

    /// Returns whether this broker is the leader.
    #[inline]
    pub fn is_leader(&self) -> bool {
        self.leadership().leader == Some(self.shared.node_id)
    }

    /// Applies new metadata. Returns the ISR change if this broker remains the leader.
    pub fn update(
        self: &Arc<Self>,
        registration: &PartitionRegistration,
        write_mode: WriteMode,
    ) -> Option<IsrChanged> {
        let before = self.state.load();
        let leadership = Leadership::from_registration(registration);
        let is_new_role = before.leadership() != leadership || before.role() == Role::Resetting;
        self.set_metadata(registration, write_mode, is_new_role);
        let isr_changed = if is_new_role {
            // A copying leader may not have received the markers of all uploaded transactions yet, and a restore
            // may have replaced the pointer.
            let has_led = before.role().leads()
                && before.leadership().epoch >= write_mode.first_local_epoch
                && is_same_generation(before.leadership().epoch, leadership.epoch);
            self.state.start_epoch(leadership, self.take_role(registration, has_led));
            None
        } else {
            self.update_leader_state(registration)
        };
        self.waiters.wake_all();
        self.update_hwm_and_isr();
        isr_changed
    }

    /// Applies the metadata that can change within a leader epoch.
    fn set_metadata(
        &self,
        registration: &PartitionRegistration,
        mode: WriteMode,
        is_new_role: bool,
    ) {
        *self.common_end.lock() = mode.common_end;
        self.state
            .set_metadata(ReplicaSummary::new(registration, self.shared.node_id), mode.access);
        self.publish_view(registration, mode.first_local_epoch, is_new_role);
    }

    /// Sets the log's role, and returns the role that the caller must publish. `matches_remote` is true if the log is
    /// known to continue tiered storage.
    fn take_role(&self, registration: &PartitionRegistration, matches_remote: bool) -> Role {
        let is_leader = registration.leader == Some(self.shared.node_id);
        let Some(log) = &self.log else {
            return if is_leader { Role::Leader } else { Role::Follower };
        };
        let epoch = registration.leader_epoch;
        if is_leader {
            // This precedes the check, because it stops the truncations of a fetcher.
            log.become_leader(epoch);
            let needs_reset = self.may_need_truncation(log)
                || !matches_remote && remote::may_need_reset(log, epoch);
            if !needs_reset {
                self.init_leader_state(log, registration);
                return Role::Leader;
            }
        }
        *self.followers.lock() = None;
        log.become_follower(epoch);
        if is_leader { Role::Resetting } else { Role::Follower }
    }

    /// Applies a changed log config.
    pub fn update_config(&self, config: Arc<LogConfig>) {
        if let Some(log) = &self.log {
            if let Some(Some(jump_ms)) = self.shared.clock.with_trust(|it| it.overridable_jump_ms())
            {
                log.accept_jump_for_lower_retention(&config, jump_ms);
            }
            log.update_config(config);
            self.schedule_isr_check();
        }
    }

    /// Makes the log start offset durable soon. On a full disk, the log manager tries that every second anyway.
    pub(crate) fn request_start_checkpoint(&self) {
        if let Some(log) = self.log()
            && log.durable_start_offset() < log.log_start_offset()
            && !log.dir().is_full()
        {
            self.shared.start_checkpoint.notify_one();
        }
    }

    /// Returns whether other brokers have or are adding replicas.
    #[inline]
    pub fn has_followers(&self) -> bool {
        self.replication().has_others
    }

    /// Returns the acks level for a coordinator's append. Without followers or a durability guarantee, the local write
    /// is enough.
    pub fn coordinator_acks(&self, log: &Log) -> RequiredAcks {
        if self.has_followers() || log.config().durability != Durability::Kafka {
            RequiredAcks::All
        } else {
            RequiredAcks::Leader
        }
    }

    /// Returns whether another in-sync replica could become the leader.
    pub fn has_other_in_sync(&self) -> bool {
        self.replication().in_sync > 1
    }

    /// Returns whether every in-sync replica has the whole log.
    pub fn is_committed(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.high_watermark() >= log.log_end_offset())
    }

    /// Returns whether the ISR is large enough for `acks=all`. As in Kafka, the minimum is capped at the replica count.
    #[inline]
    pub fn has_enough_in_sync(&self, min_insync_replicas: i32) -> bool {
        self.replication().is_enough(min_insync_replicas)
    }

    /// Appends a batch to this partition's `log` and wakes delayed fetches.
    ///
    /// # Errors
    /// The log rejected the batch or failed to write it, or the watchdog has abandoned the current task.
    pub fn append<'a>(
        &self,
        log: &Arc<Log>,
        batch: &ValidatedBatch,
        admission: impl Into<Admission<'a>>,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        if watchdog::is_abandoned() {
            // The disk blocked an earlier batch of this request, and the client has retried all of them since.
            let log = self.topic_partition.to_string();
            return Err(AppendError::NotLeader { log, epoch: leader_epoch });
        }
        self.check_followers_have_space()?;
        let clock = || self.shared.clock.wall_ms();
        let time = AppendTime { now_ms, clock: Some(&clock) };
        self.append_and_wake(log, || {
            log.append_verified(batch, admission, leader_epoch, acks, time)
        })
    }

    /// Like [`Partition::append`], but for a local coordinator, which may use the reserved space of a full disk.
    ///
    /// # Errors
    /// The log rejected the batch or failed to write it.
    pub fn append_as_coordinator<'a>(
        &self,
        log: &Arc<Log>,
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time: impl Into<AppendTime<'a>>,
    ) -> Result<AppendInfo, AppendError> {
        self.append_and_wake(log, || log.append_as_coordinator(batch, leader_epoch, acks, time))
    }

    /// Appends the marker that ends a producer's transaction in this partition.
    ///
    /// # Errors
    /// The log rejected the marker or failed to write it.
    pub fn end_transaction(
        &self,
        log: &Arc<Log>,
        end: &EndTransaction,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        let clock = || self.shared.clock.wall_ms();
        let time = AppendTime { now_ms, clock: Some(&clock) };
        self.append_and_wake(log, || log.append_end_transaction(end, leader_epoch, acks, time))
    }

    /// Runs `append` and wakes the waiters. A consumer's fetch is woken only if the high watermark has advanced too.
    fn append_and_wake(
        &self,
        log: &Log,
        append: impl FnOnce() -> Result<AppendInfo, AppendError>,
    ) -> Result<AppendInfo, AppendError> {
        let before = log.high_watermark();
        // The check makes the leader of a failed log resign.
        let appended = append().inspect_err(|_| self.schedule_isr_check())?;
        let is_committed = log.high_watermark() != before;
        self.waiters.wake(if is_committed { OffsetKind::All } else { OffsetKind::LogEnd });
        self.schedule_isr_check();
        Ok(appended)
    }

    /// Returns the consumers that have recently fetched from this replica.
    #[inline]
    pub fn readers(&self) -> &Readers {
        &self.readers
    }

    /// Returns the topic's counters.
    #[inline]
    pub fn counters(&self) -> &TopicCounters {
        &self.counters
    }

    /// Returns the counters behind [`Partition::rates`].
    #[inline]
    pub fn traffic(&self) -> &PartitionTraffic {
        &self.traffic
    }

    /// Returns the traffic of producers and consumers on this replica during the last 20 to 40 seconds.
    pub fn rates(&self) -> PartitionRates {
        self.traffic.rates(self.shared.clock.monotonic_ms())
    }

    /// Registers `waiter` to be woken when there is more to read or the leader changes.
    pub fn register(&self, waiter: &Arc<Notify>) {
        self.waiters.register(waiter);
    }

    /// Returns the waiters, for a fetch session that watches this partition.
    pub fn purgatory(&self) -> &Purgatory {
        &self.waiters
    }

    /// Wakes all delayed requests, for example because the partition is being removed.
    pub fn wake_waiters(&self) {
        self.waiters.wake_all();
    }
}

impl ToErrorCode for PartitionError {
    fn error_code(&self) -> ErrorCode {
        match self {
            PartitionError::NotLeader(_) => ErrorCode::NotLeaderOrFollower,
            PartitionError::Fenced(_) => ErrorCode::FencedLeaderEpoch,
            PartitionError::UnknownEpoch(_) => ErrorCode::UnknownLeaderEpoch,
            PartitionError::Offline => ErrorCode::KafkaStorageError,
        }
    }
}
