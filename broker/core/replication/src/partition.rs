//! One local replica of a partition.
//!
//! Only this file and three of its children use the fields and the locks of [`Partition`]: `roles.rs` changes the role,
//! `access.rs` checks it for a request, and `followers.rs` is the leader's side of replication. Code that needs only the
//! log or the methods of a partition is a sibling of this module.

mod access;
#[cfg(test)]
pub(crate) mod fixture;
mod followers;
pub mod isr_changes;
pub mod isr_checks;
mod replica_summary;
mod roles;
mod state;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, AtomicI8, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::Wake;

use broker_config::Durability;
use broker_metrics::{PartitionRates, PartitionTraffic, TopicCounters};
use controller::features::mirror::image::CutoverPoint;
use controller::image::topics::PartitionRegistration;
use node_common::broker_epoch::BrokerEpoch;
use node_common::clock::Clock;
use node_common::watchdog;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::{BrokerId, LeaderEpoch, Uuid};
use storage::{
    Admission, AdvancedOffset, AppendError, AppendInfo, AppendTime, EndTransaction, Log, LogConfig,
    RequiredAcks, TopicPartition, repair,
};
use tokio::sync::Notify;

use self::isr_changes::IsrChangeQueue;
use self::isr_checks::{IsrChecks, ScheduledCheck};
use self::state::SharedState;
use crate::follower_progress::FollowerProgress;
use crate::leader::{IsrChanged, LeaderState};
use crate::lock::{IoMutex, Mutex, rank};
use crate::purgatory::{OffsetKind, Purgatory};
use crate::readers::Readers;
use crate::repair::{Health, RepairKind, Repairs};
use crate::write_mode::WriteMode;

pub use replica_summary::ReplicaSummary;
pub use state::{Leadership, PartitionError};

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
    /// Whether the cluster's feature level lets a leader mark a slow replica.
    pub may_mark_slow: AtomicBool,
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
    /// Set while this broker leads and there are other replicas.
    followers: IoMutex<Option<Box<LeaderState>>, rank::Followers>,
    progress: FollowerProgress,
    isr_check: ScheduledCheck,
    /// See [`WriteMode::common_end`].
    common_end: Mutex<Option<CutoverPoint>>,
    /// See [`Partition::health`].
    health: AtomicI8,
    this: Weak<Self>,
    waiters: Purgatory,
    readers: Readers,
    /// The topic's counters, shared by all of its partitions.
    counters: Arc<TopicCounters>,
    traffic: PartitionTraffic,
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
        let is_damaged = log.as_ref().is_some_and(|log| !repair::damaged_offsets(log).is_empty());
        let health = if is_damaged { Health::Damaged } else { Health::Intact };
        let partition = Arc::new_cyclic(|this| Self {
            topic_partition,
            topic_id,
            shared,
            log,
            state: SharedState::new(leadership),
            followers: IoMutex::new(None),
            progress: FollowerProgress::new(is_in_sync),
            isr_check: ScheduledCheck::default(),
            common_end: Mutex::default(),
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

    /// Applies a changed log config.
    pub fn update_config(&self, config: Arc<LogConfig>) {
        if let Some(log) = &self.log {
            log.update_config(config);
            self.schedule_isr_check();
        }
    }

    /// Returns whether the topic has `barnabas.replication.transport=bucket`.
    pub fn uses_bucket_transport(&self) -> bool {
        self.log().is_some_and(|log| log.config().uses_bucket_transport)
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
    pub fn has_enough_in_sync(&self, min_insync_replicas: Option<usize>) -> bool {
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

    /// Wakes the followers after the leader has appended batches of another cluster directly to the log.
    pub(crate) fn note_copied(&self) {
        self.waiters.wake(OffsetKind::LogEnd);
        self.schedule_isr_check();
    }

    /// Returns the damage of this replica's open log.
    #[inline]
    pub(crate) fn health(&self) -> Health {
        Health::from_wire(self.health.load(Ordering::Acquire))
    }

    /// Sets the result of [`Partition::health`], and returns the previous one.
    pub(crate) fn set_health(&self, health: Health) -> Health {
        Health::from_wire(self.health.swap(health as i8, Ordering::AcqRel))
    }

    /// Records that this follower has discarded its log in order to repair it.
    pub(crate) fn note_recopy(&self) {
        self.set_health(Health::Intact);
        self.shared.repairs.record(RepairKind::Log);
    }

    /// Returns the progress of this replica as a follower.
    pub(crate) fn progress(&self) -> &FollowerProgress {
        &self.progress
    }

    /// Returns how far this follower is behind the leader's last reported high watermark, or `None` on the leader.
    pub fn lag(&self) -> Option<i64> {
        self.log().filter(|_| !self.is_leader()).map(|log| self.progress.lag(log))
    }

    /// Returns whether the next fetch must wait for the fsync that completes the first copy, and requests that fsync.
    pub(crate) fn awaits_initial_fsync(&self) -> bool {
        !self.replication().is_in_sync_here
            && self.log().is_some_and(|log| self.progress.awaits_initial_fsync(log))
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

/// A download of remote records wakes the fetches that wait for them.
impl Wake for Partition {
    fn wake(self: Arc<Self>) {
        self.wake_waiters();
    }
}
