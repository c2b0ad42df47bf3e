//! One replica on this broker.
//!
//! What a leader of several replicas does beside is in `partition/followers.rs`; a partition that has
//! one replica never gets there.

mod followers;
mod suspension;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use broker_common::broker_epoch::BrokerEpoch;
use broker_common::clock::Clock;
use broker_config::Durability;
use controller::image::topics::PartitionRegistration;
use protocol_codec::ErrorCode;
use protocol_codec::Uuid;
use protocol_codec::records::ValidatedBatch;
use storage::fs::watch::IoMutex;
use storage::{
    AbortedTxn, Admission, AppendError, Appended, CommittedRead, EndTransaction, Log, LogConfig,
    ReadError, RequiredAcks, Slices, TopicPartition,
};
use tokio::sync::Notify;

use super::isr_changes::IsrChanges;
use super::leader::{IsrChanged, LeaderState};
use super::waiters::Waiters;
use crate::error_mapping::ToErrorCode;
use crate::metrics::TopicCounters;

/// A hung directory serves no more reads once this many calls are blocked in it, because each occupies a thread.
const HUNG_CALLS_MAX: usize = 64;

/// What all replicas of this broker share.
#[derive(Debug)]
pub struct Shared {
    pub node_id: i32,
    pub epoch: BrokerEpoch,
    pub clock: Clock,
    /// `replica.lag.time.max.ms`.
    pub lag_time_max_ms: i64,
    pub isr_changes: IsrChanges,
    pub isr_counters: IsrCounters,
}

/// How often the ISR of a partition that is led here has shrunk and grown.
#[derive(Debug, Default)]
pub struct IsrCounters {
    pub shrinks: AtomicU64,
    pub expands: AtomicU64,
    /// Elections that made this broker the leader although it may lack committed records.
    pub unclean_elections: AtomicU64,
}

impl IsrCounters {
    fn count(&self, before: usize, now: usize) {
        let counter = if now < before { &self.shrinks } else { &self.expands };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

/// A partition that has a replica here.
#[derive(Debug)]
pub struct Partition {
    topic_partition: TopicPartition,
    topic_id: Uuid,
    shared: Arc<Shared>,
    /// Absent when its directory is offline or missing.
    log: Option<Arc<Log>>,
    /// Leader and leader epoch, see [`Leadership::pack`].
    leadership: AtomicU64,
    /// Replicas and in-sync replicas, as far as admission needs them.
    replication: ArcSwap<Replication>,
    /// While this broker leads and there are other replicas. Taken before any lock of the log.
    followers: IoMutex<Option<LeaderState>>,
    /// Up to where the leader that this broker follows said that records are committed.
    leader_high_watermark: AtomicI64,
    /// See [`Partition::is_suspended`].
    is_suspended: AtomicBool,
    waiters: Waiters,
    /// The counters of the topic, which all its partitions share.
    counters: Arc<TopicCounters>,
}

/// Who leads a partition, and in which epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// -1: nobody.
    pub leader: i32,
    pub epoch: i32,
}

/// What a consumer gets of a partition.
#[derive(Debug, Default)]
pub struct PartitionData {
    pub slices: Slices,
    /// What of it `read_committed` is to skip.
    pub aborted: Vec<AbortedTxn>,
    pub high_watermark: i64,
    /// Never beyond the high watermark.
    pub last_stable_offset: i64,
}

impl PartitionData {
    /// What is said of a log beside its records.
    pub fn without_records(log: &Log) -> Self {
        let high_watermark = log.high_watermark();
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        Self { high_watermark, last_stable_offset, ..Self::default() }
    }
}

/// What the metadata says of the replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// How many there are, without those that a reassignment is adding: the partition goes on with the
    /// others until they are in sync.
    pub replicas: usize,
    /// Another broker has a replica, or begins one: from then on it may take over at any moment.
    has_others: bool,
    /// Some who are not in sync are eligible as leaders: nothing may be committed without them.
    has_eligible: bool,
    pub in_sync: usize,
    /// The replica of this broker is one of those in sync.
    pub is_in_sync_here: bool,
}

impl Replication {
    fn of(registration: &PartitionRegistration, node_id: i32) -> Self {
        let adding = registration.adding_replicas.len();
        let replicas = registration.replicas.len().saturating_sub(adding);
        let isr = &registration.isr;
        Self {
            replicas,
            has_others: registration.replicas.iter().any(|id| *id != node_id),
            has_eligible: registration.has_elr(),
            in_sync: isr.len(),
            is_in_sync_here: isr.contains(&node_id),
        }
    }

    fn is_enough(self, min_insync_replicas: i32) -> bool {
        let wanted = usize::try_from(min_insync_replicas).unwrap_or(1).min(self.replicas);
        // A leader that may commit alone clears the ELR with one fsync, so writes wait instead of failing.
        let clears_elr = self.in_sync == 1 && wanted <= 1;
        self.in_sync >= wanted && (!self.has_eligible || clears_elr)
    }
}

/// Why a partition cannot be used for what was asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotUsable {
    #[error("this broker is not the leader")]
    NotLeader(Leadership),
    #[error("the leader epoch of the request is older than the broker's")]
    Fenced(Leadership),
    #[error("the leader epoch of the request is newer than the broker's")]
    UnknownEpoch(Leadership),
    #[error("the log directory is offline")]
    Offline,
}

impl Leadership {
    fn of(registration: &PartitionRegistration) -> Self {
        Self { leader: registration.leader, epoch: registration.leader_epoch }
    }

    fn pack(self) -> u64 {
        (u64::from(self.leader.cast_unsigned()) << 32) | u64::from(self.epoch.cast_unsigned())
    }

    fn unpack(packed: u64) -> Self {
        let half = |bits: u64| (bits as u32).cast_signed();
        Self { leader: half(packed >> 32), epoch: half(packed) }
    }
}

impl Partition {
    pub fn new(
        topic_partition: TopicPartition,
        topic_id: Uuid,
        shared: Arc<Shared>,
        log: Option<Arc<Log>>,
        registration: &PartitionRegistration,
        counters: Arc<TopicCounters>,
    ) -> Arc<Self> {
        let leadership = Leadership::of(registration);
        let replication = Replication::of(registration, shared.node_id);
        let partition = Arc::new(Self {
            topic_partition,
            topic_id,
            shared,
            log,
            leadership: AtomicU64::new(leadership.pack()),
            replication: ArcSwap::from_pointee(replication),
            followers: IoMutex::new(None),
            leader_high_watermark: AtomicI64::new(0),
            is_suspended: AtomicBool::new(false),
            waiters: Waiters::default(),
            counters,
        });
        if let Some(log) = &partition.log {
            let weak = Arc::downgrade(&partition);
            log.set_on_high_watermark(Arc::new(move |_| {
                if let Some(partition) = Weak::upgrade(&weak) {
                    partition.waiters.wake_all();
                }
            }));
        }
        partition.note_replicas(registration);
        partition.take_role(registration);
        partition.look_at_followers();
        partition
    }

    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    pub fn leadership(&self) -> Leadership {
        Leadership::unpack(self.leadership.load(Ordering::Acquire))
    }

    pub fn replication(&self) -> Replication {
        **self.replication.load()
    }

    /// The log, whoever leads.
    pub fn log(&self) -> Option<&Arc<Log>> {
        self.log.as_ref()
    }

    /// The log directory is offline or missing.
    pub fn is_offline(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.dir().is_offline())
    }

    /// Returns whether the disk of this replica's log directory does not respond.
    pub fn is_hung(&self) -> bool {
        self.log.as_ref().is_some_and(|log| log.dir().is_hung())
    }

    /// Returns whether clients must be redirected because the log directory is hung. The only in-sync replica keeps
    /// serving the reads that it can, because the page cache may still have the data.
    fn must_redirect(&self, log: &Log) -> bool {
        log.dir().is_hung()
            && (self.has_heirs() || log.dir().io().calls_in_flight() >= HUNG_CALLS_MAX)
    }

    pub fn is_leader(&self) -> bool {
        self.leadership().leader == self.shared.node_id
    }

    /// Committed records that a follower has not got yet, as its leader said last. `None`: it leads.
    pub fn lag(&self) -> Option<i64> {
        let log = self.log().filter(|_| !self.is_leader())?;
        let committed = self.leader_high_watermark.load(Ordering::Relaxed);
        Some((committed - log.log_end_offset()).max(0))
    }

    /// Notes what the leader says, for [`Self::lag`].
    pub(super) fn note_leader_high_watermark(&self, high_watermark: i64) {
        self.leader_high_watermark.store(high_watermark, Ordering::Relaxed);
    }

    /// Takes over what the metadata says. Returns how the ISR has changed if this broker leads on.
    pub fn update(self: &Arc<Self>, registration: &PartitionRegistration) -> Option<IsrChanged> {
        let (before, leadership) = (self.leadership(), Leadership::of(registration));
        debug_assert!(
            leadership.epoch > before.epoch || leadership == before,
            "leader epochs must increase and have one leader each: {before:?}, then {leadership:?}"
        );
        let replication = Replication::of(registration, self.shared.node_id);
        self.replication.store(Arc::new(replication));
        self.note_replicas(registration);
        let isr_changed = if before == leadership {
            self.follow_registration(registration)
        } else {
            self.take_role(registration);
            self.leadership.store(leadership.pack(), Ordering::Release);
            self.is_suspended.store(false, Ordering::Release);
            self.waiters.wake_all();
            None
        };
        self.look_at_followers();
        isr_changed
    }

    /// Tells the log whether a replica may still lack what this one has. On followers too: each may lead one
    /// day, and feed those that come back.
    fn note_replicas(&self, registration: &PartitionRegistration) {
        if let Some(log) = &self.log {
            let is_in_sync = |id| registration.isr.contains(id);
            log.set_replicas_in_sync(registration.replicas.iter().all(is_in_sync));
        }
    }

    /// Tells the log who leads: before anybody else hears of it, so that it refuses what comes too late.
    fn take_role(&self, registration: &PartitionRegistration) {
        let Some(log) = &self.log else { return };
        let epoch = registration.leader_epoch;
        if registration.leader == self.shared.node_id {
            log.become_leader(epoch);
            self.watch_followers(log, registration);
        } else {
            *self.followers.lock() = None;
            log.become_follower(epoch);
        }
    }

    /// Settings that changed.
    pub fn update_config(&self, config: LogConfig) {
        if let Some(log) = &self.log {
            log.update_config(config);
        }
    }

    /// The log, if this broker leads in the epoch that the request knows of; -1 asks for none.
    pub fn leader_log(
        &self,
        current_leader_epoch: i32,
    ) -> Result<(&Arc<Log>, Leadership), NotUsable> {
        self.check_not_suspended()?;
        self.log_for_follower(current_leader_epoch)
    }

    /// Returns the same as [`Partition::leader_log`], but also while this leader is suspended.
    pub fn log_for_follower(
        &self,
        current_leader_epoch: i32,
    ) -> Result<(&Arc<Log>, Leadership), NotUsable> {
        let (log, leadership) = self.replica_log(current_leader_epoch)?;
        if leadership.leader != self.shared.node_id || log.is_some_and(|log| log.is_blocked()) {
            return Err(self.not_leader(leadership));
        }
        Ok((log.ok_or(NotUsable::Offline)?, leadership))
    }

    /// The log for consumers: of the leader, or of a follower that is in sync (KIP-392). One that is
    /// not would keep them waiting for what the others have long had.
    pub fn consumer_log(
        &self,
        current_leader_epoch: i32,
    ) -> Result<(&Arc<Log>, Leadership), NotUsable> {
        self.check_not_suspended()?;
        let (log, leadership) = self.replica_log(current_leader_epoch)?;
        if leadership.leader != self.shared.node_id && !self.replication().is_in_sync_here {
            return Err(self.not_leader(leadership));
        }
        Ok((log.ok_or(NotUsable::Offline)?, leadership))
    }

    /// A partition that has no leader because this broker's log is missing reports the storage error, as in Kafka.
    fn not_leader(&self, leadership: Leadership) -> NotUsable {
        if leadership.leader < 0 && self.log.is_none() {
            NotUsable::Offline
        } else {
            NotUsable::NotLeader(leadership)
        }
    }

    /// The log of this broker's replica, in sync or not: for those who compare replicas.
    pub fn any_log(&self, current_leader_epoch: i32) -> Result<(&Arc<Log>, Leadership), NotUsable> {
        let (log, leadership) = self.replica_log(current_leader_epoch)?;
        Ok((log.ok_or(NotUsable::Offline)?, leadership))
    }

    /// The log, whoever leads, if this broker and the request know of the same leader epoch; -1 asks
    /// for none. None if the log is offline.
    pub fn replica_log(
        &self,
        current_leader_epoch: i32,
    ) -> Result<(Option<&Arc<Log>>, Leadership), NotUsable> {
        let leadership = self.leadership();
        if current_leader_epoch >= 0 && current_leader_epoch < leadership.epoch {
            return Err(NotUsable::Fenced(leadership));
        }
        if current_leader_epoch > leadership.epoch {
            return Err(NotUsable::UnknownEpoch(leadership));
        }
        if self.log.as_ref().is_some_and(|log| self.must_redirect(log)) {
            return Err(NotUsable::NotLeader(leadership));
        }
        Ok((self.log.as_ref(), leadership))
    }

    /// Whether other brokers have replicas too, or begin them.
    pub fn has_followers(&self) -> bool {
        self.replication().has_others
    }

    /// What an append of a coordinator waits for: without followers, and where no stable storage is
    /// promised, for nothing more than the log.
    pub fn acks_of_coordinators(&self, durability: Durability) -> RequiredAcks {
        if durability == Durability::PowerLoss || self.has_followers() {
            RequiredAcks::All
        } else {
            RequiredAcks::Leader
        }
    }

    /// Whether another broker could lead.
    pub fn has_heirs(&self) -> bool {
        self.replication().in_sync > 1
    }

    /// Whether every in-sync replica has all of the log.
    pub fn is_committed(&self) -> bool {
        self.log.as_ref().is_none_or(|log| log.high_watermark() >= log.log_end_offset())
    }

    /// Whether the in-sync replicas are enough for `acks=all`. A topic cannot ask for more of
    /// them than it has replicas, as in Kafka.
    pub fn has_enough_in_sync(&self, min_insync_replicas: i32) -> bool {
        self.replication().is_enough(min_insync_replicas)
    }

    /// Appends a batch to `log`, which is this partition's, and wakes who waits for data.
    pub fn append<'a>(
        &self,
        log: &Arc<Log>,
        batch: &ValidatedBatch,
        admission: impl Into<Admission<'a>>,
        leader_epoch: i32,
        acks: RequiredAcks,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let appended = log.append_verified(batch, admission, leader_epoch, acks, now_ms)?;
        self.waiters.wake_all();
        Ok(appended)
    }

    /// The same for what a coordinator of this broker writes, which also has room on a full disk.
    pub fn append_as_coordinator(
        &self,
        log: &Arc<Log>,
        batch: &ValidatedBatch,
        leader_epoch: i32,
        acks: RequiredAcks,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let appended = log.append_as_coordinator(batch, leader_epoch, acks, now_ms)?;
        self.waiters.wake_all();
        Ok(appended)
    }

    /// Appends the marker that ends a producer's transaction in this partition.
    pub fn end_transaction(
        &self,
        log: &Arc<Log>,
        end: &EndTransaction,
        leader_epoch: i32,
        acks: RequiredAcks,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        let appended = log.append_end_transaction(end, leader_epoch, acks, now_ms)?;
        self.waiters.wake_all();
        Ok(appended)
    }

    /// The end of what consumers may read.
    pub fn high_watermark(log: &Log) -> i64 {
        log.high_watermark()
    }

    /// Reads what a consumer may see from `offset` on. Without `read_committed` no transaction is
    /// looked at.
    pub fn read(
        log: &Log,
        offset: i64,
        max_bytes: usize,
        read_committed: bool,
        min_one_batch: bool,
    ) -> Result<PartitionData, ReadError> {
        if read_committed {
            let CommittedRead { slices, aborted, last_stable_offset } =
                log.read_committed(offset, max_bytes, min_one_batch)?;
            let high_watermark = Self::high_watermark(log);
            return Ok(PartitionData { slices, aborted, high_watermark, last_stable_offset });
        }
        let high_watermark = Self::high_watermark(log);
        let slices = log.read(offset, max_bytes, high_watermark, min_one_batch)?;
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        Ok(PartitionData { slices, aborted: Vec::new(), high_watermark, last_stable_offset })
    }

    /// Reads what a follower lacks: up to the log's end.
    pub fn read_as_follower(
        log: &Log,
        offset: i64,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<PartitionData, ReadError> {
        let slices = log.read(offset, max_bytes, i64::MAX, min_one_batch)?;
        let high_watermark = Self::high_watermark(log);
        let last_stable_offset = log.last_stable_offset().min(high_watermark);
        Ok(PartitionData { slices, aborted: Vec::new(), high_watermark, last_stable_offset })
    }

    /// The counters of the topic.
    pub fn counters(&self) -> &TopicCounters {
        &self.counters
    }

    /// Has `waiter` woken when there is more to read or the leadership changes.
    pub fn register(&self, waiter: &Arc<Notify>) {
        self.waiters.register(waiter);
    }

    /// Wakes who waits: the partition is going away.
    pub fn wake_waiters(&self) {
        self.waiters.wake_all();
    }
}

impl ToErrorCode for NotUsable {
    fn error_code(&self) -> ErrorCode {
        match self {
            NotUsable::NotLeader(_) => ErrorCode::NotLeaderOrFollower,
            NotUsable::Fenced(_) => ErrorCode::FencedLeaderEpoch,
            NotUsable::UnknownEpoch(_) => ErrorCode::UnknownLeaderEpoch,
            NotUsable::Offline => ErrorCode::KafkaStorageError,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leadership_survives_packing() {
        for (leader, epoch) in [(0, 0), (-1, 7), (i32::MAX, i32::MAX), (1, -1)] {
            let leadership = Leadership { leader, epoch };
            assert_eq!(Leadership::unpack(leadership.pack()), leadership);
        }
    }

    #[test]
    fn no_more_in_sync_replicas_are_asked_for_than_there_are() {
        let is_enough = |replicas: &[i32], isr: &[i32], wanted| {
            let (replicas, isr) = (replicas.to_vec(), isr.to_vec());
            let registration = PartitionRegistration { replicas, isr, ..Default::default() };
            Replication::of(&registration, 0).is_enough(wanted)
        };
        assert!(is_enough(&[0, 1, 2], &[0, 1], 2) && !is_enough(&[0, 1, 2], &[0], 2));
        assert!(is_enough(&[0], &[0], 2) && !is_enough(&[0], &[], 2));
    }

    /// The controller may have it lead, whatever is enough for this node.
    #[test]
    fn nothing_is_committed_without_an_eligible_replica() {
        let registration = PartitionRegistration {
            replicas: vec![0, 1, 2],
            isr: vec![0, 1],
            eligible_leader_replicas: vec![2],
            ..Default::default()
        };
        assert!(!Replication::of(&registration, 0).is_enough(1));
    }

    /// The newcomer may be in sync, and lead, before this broker hears of it. So may the only replica that
    /// is left when this one goes.
    #[test]
    fn a_replica_that_is_being_moved_has_others_from_the_first_moment_to_the_last() {
        let has_others = |replicas: &[i32], adding: &[i32]| {
            let (replicas, adding_replicas) = (replicas.to_vec(), adding.to_vec());
            let registration =
                PartitionRegistration { replicas, adding_replicas, ..Default::default() };
            Replication::of(&registration, 0).has_others
        };
        assert!(!has_others(&[0], &[]));
        assert!(has_others(&[1, 0], &[1]) && has_others(&[1], &[]));
    }
}
