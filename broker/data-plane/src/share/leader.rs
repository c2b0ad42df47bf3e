//! A share partition at its leader: the pure [`SharePartition`], its log, and the requests that wait for records or for
//! a state write. At most one task loads or writes the state at a time.
//!
//! The lock is held only briefly. The log is read without it, and only the records that are still available afterwards
//! are acquired, so some member always makes progress.

mod key_order;
mod read;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;
use broker_config::share_group::{OffsetReset, ShareGroupConfig};
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::leader_memory::{UNLOADED_RANGES_MAX, partition_bytes};
use broker_coordinator::share::offset_ranges::OffsetRange;
use broker_coordinator::share::partition::acknowledge::{Ack, AckError};
use broker_coordinator::share::partition::{ArchivedRange, SharePartition};
use broker_coordinator::share::standing::Handover;
use broker_coordinator::share::state::{NO_OFFSET, PersistedState};
use broker_replication::Partition;
use broker_replication::purgatory::Purgatory;
use broker_tier::read::TimestampQuery;
use controller::ApiError;
use node_common::fair_pool::Charge;
use node_common::principal::Principal;
use parking_lot::{Mutex, MutexGuard};
use protocol_codec::{ErrorCode, LeaderEpoch, Offset, StrBytes};
use tokio::sync::{Notify, oneshot};

pub(crate) use self::read::{FetchedRecords, PartitionFetch};
use self::read::{ReadLock, ReadSizeEstimate};
use super::persister;
use crate::share::context::ShareContext;
use storage::tiering;

/// The interval at which a loaded partition without members checks whether its group was deleted or reset.
const CONFIRM_INTERVAL_MS: i64 = 300_000;

/// Receives the result of the state write for an acknowledgement.
pub(crate) type AckReceiver = oneshot::Receiver<Result<(), ErrorCode>>;

/// A share partition that this broker leads.
#[derive(Debug)]
pub struct ShareLeader {
    pub key: ShareKey,
    pub partition: Arc<Partition>,
    /// The leader epoch in which this instance was created.
    pub epoch: LeaderEpoch,
    pub group: ArcSwap<ShareGroupConfig>,
    /// Held by the one task of this partition that waits for memory for dead-letter records, or builds them.
    pub dead_letter_queue: tokio::sync::Mutex<()>,
    pub handover: Mutex<Handover>,
    stage: Mutex<LeaderStage>,
    /// The retry backoffs to restore when this instance or its successor on this broker has loaded the state.
    backoffs: Mutex<Vec<OffsetRange<i64>>>,
    waiters: Purgatory,
    read_size: ReadSizeEstimate,
    read_lock: ReadLock,
    /// The deadline of this partition's timer.
    armed_ms: AtomicI64,
    /// The principal whose request loaded this instance. It pays for the memory.
    pub principal: Principal,
    /// Locked after `stage`.
    charge: Mutex<Charge<Principal>>,
}

#[derive(Debug)]
enum LeaderStage {
    /// The load has not started.
    New,
    Loading,
    Serving(Box<Serving>),
    /// The leader was fenced or the group was deleted. After one request has received the error, the next one creates a
    /// new instance.
    Ended {
        error: ErrorCode,
        is_reported: bool,
    },
}

#[derive(Debug)]
struct Serving {
    partition: SharePartition,
    state_epoch: i32,
    /// Whether a task is writing the state.
    is_writing: bool,
    /// When to check the state of a partition that stays loaded without members.
    confirm_at_ms: Option<i64>,
    /// The pending acknowledgements, each with the number of its write.
    pending_acks: Vec<(u64, oneshot::Sender<Result<(), ErrorCode>>)>,
}

impl LeaderStage {
    fn is_idle(&self) -> bool {
        match self {
            LeaderStage::Serving(serving) => {
                let Serving { partition, is_writing, .. } = &**serving;
                !is_writing && !partition.is_dirty() && !partition.is_in_use()
            }
            LeaderStage::Ended { .. } => true,
            LeaderStage::New | LeaderStage::Loading => false,
        }
    }
}

/// The work that a change to a share partition requires.
#[derive(Debug, Default)]
pub struct FollowUp {
    /// The caller must spawn [`ShareLeader::work`].
    pub has_work: bool,
    /// When to call [`ShareLeader::on_time`].
    pub deadline_ms: Option<i64>,
    pub archived: Vec<ArchivedRange>,
}

impl ShareLeader {
    /// Creates an unloaded share partition that inherits the retry backoffs of the instance `before`.
    pub fn new(
        key: ShareKey,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        group: Arc<ShareGroupConfig>,
        before: Option<&Self>,
        charge: Charge<Principal>,
    ) -> Self {
        Self {
            key,
            partition,
            epoch,
            group: ArcSwap::new(group),
            dead_letter_queue: tokio::sync::Mutex::default(),
            handover: Mutex::default(),
            stage: Mutex::new(LeaderStage::New),
            backoffs: Mutex::new(
                before.map(|before| before.backoffs.lock().clone()).unwrap_or_default(),
            ),
            waiters: Purgatory::default(),
            read_size: ReadSizeEstimate::default(),
            read_lock: ReadLock::default(),
            armed_ms: AtomicI64::new(i64::MAX),
            principal: charge.owner().clone(),
            charge: Mutex::new(charge),
        }
    }

    /// Returns whether this instance must be replaced by a new one.
    pub fn has_ended(&self) -> bool {
        matches!(*self.stage.lock(), LeaderStage::Ended { is_reported: true, .. }) || !self.leads()
    }

    /// Returns whether the state is loaded and this broker is still the leader.
    pub fn serves(&self) -> bool {
        matches!(*self.stage.lock(), LeaderStage::Serving(_)) && self.leads()
    }

    /// Returns whether this broker still leads the partition in this instance's epoch.
    pub fn leads(&self) -> bool {
        self.partition.is_leader() && self.partition.leadership().epoch == self.epoch
    }

    /// Returns whether a timer is set for `at_ms` or earlier.
    pub fn is_armed(&self, at_ms: i64) -> bool {
        self.armed_ms.load(Ordering::Acquire) <= at_ms
    }

    /// Records a timer for `at_ms`. Returns `false` if one is already set for that time or earlier.
    pub fn arm(&self, at_ms: i64) -> bool {
        self.armed_ms.fetch_min(at_ms, Ordering::AcqRel) > at_ms
    }

    /// Records that the timer has fired.
    pub fn disarm(&self) {
        self.armed_ms.store(i64::MAX, Ordering::Release);
    }

    /// Wakes `waiter` when records may be available.
    pub fn register(&self, waiter: &Arc<Notify>) {
        self.waiters.register(waiter);
        self.partition.register(waiter);
    }

    /// Applies a member's acknowledgements. Returns a receiver for the state write, or `None` if none is needed.
    ///
    /// # Errors
    /// The member has not acquired the records, the partition is not being served, or its state may not grow.
    pub fn acknowledge(
        &self,
        now_ms: i64,
        member: &str,
        acks: &[Ack],
    ) -> Result<Option<AckReceiver>, AckFailure> {
        let acknowledge = |serving: &mut Serving| -> Result<Option<AckReceiver>, AckError> {
            let write = serving.partition.acknowledge(now_ms, member, acks)?;
            Ok(write.map(|write| {
                let (sender, receiver) = oneshot::channel();
                serving.pending_acks.push((write, sender));
                receiver
            }))
        };
        let acknowledged = self.serving(|serving| {
            if !self.has_room(serving, serving.partition.ranges_added_by(acks)) {
                return Err(ErrorCode::ReplicaNotAvailable);
            }
            Ok(acknowledge(serving))
        });
        acknowledged?.map_err(AckFailure::Records)
    }

    /// Returns whether the delivery state may grow by this number of ranges, and logs a warning if not.
    fn has_room(&self, serving: &Serving, ranges: usize) -> bool {
        let held = serving.partition.range_count();
        let bytes = |count| partition_bytes(&self.key, count);
        let growth = bytes(held + ranges) - bytes(held);
        let Err(error) = self.charge.lock().check_growth(growth) else { return true };
        tracing::warn!(
            principal = %self.principal,
            "The state of a share partition cannot grow: {error}. Raise barnabas.session.cache.max.bytes."
        );
        false
    }

    /// Checks the cached state with a write when a member starts to fetch. Leaders are not notified of an offset reset
    /// or a group deletion, but the coordinator then rejects the write.
    pub fn confirm(&self) {
        if let LeaderStage::Serving(serving) = &mut *self.stage.lock() {
            serving.partition.confirm();
        }
    }

    /// Returns whether `member` holds any record.
    pub fn is_held_by(&self, member: &str) -> bool {
        matches!(&*self.stage.lock(), LeaderStage::Serving(it) if it.partition.is_held_by(member))
    }

    /// See [`SharePartition::has_delivered`].
    pub fn has_delivered(&self, deliveries: i16) -> bool {
        matches!(&*self.stage.lock(), LeaderStage::Serving(it) if it.partition.has_delivered(deliveries))
    }

    /// See [`SharePartition::has_failed`].
    pub fn has_failed(&self, deliveries: i16) -> bool {
        matches!(&*self.stage.lock(), LeaderStage::Serving(it) if it.partition.has_failed(deliveries))
    }

    /// See [`SharePartition::shorten_locks`].
    pub fn shorten_locks(&self, now_ms: i64, member: &str, drain_ms: i64) {
        if let LeaderStage::Serving(serving) = &mut *self.stage.lock() {
            serving.partition.shorten_locks(now_ms, member, drain_ms);
        }
    }

    /// Releases the records of a member whose session ended.
    pub fn release(&self, member: &str) {
        let released = self.serving(|serving| Ok(serving.partition.release(member)));
        if released == Ok(true) {
            self.waiters.wake_all();
        }
    }

    /// See [`SharePartition::late_members`].
    pub fn late_members(&self, now_ms: i64) -> BTreeSet<Arc<str>> {
        let LeaderStage::Serving(serving) = &*self.stage.lock() else { return BTreeSet::new() };
        serving.partition.late_members(now_ms)
    }

    /// Expires acquisition locks and retry backoffs.
    pub fn on_time(&self, now_ms: i64) {
        let has_changed = self.serving(|serving| {
            if serving.confirm_at_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
                serving.partition.confirm();
            }
            Ok(serving.partition.on_time(now_ms))
        });
        if has_changed == Ok(true) {
            self.waiters.wake_all();
        }
    }

    /// Applies a change to the group's config.
    pub fn update_config(&self, group: Arc<ShareGroupConfig>) {
        let config = group.partition;
        self.group.store(group);
        let _not_serving = self.serving(|serving| {
            serving.partition.set_config(config);
            Ok(())
        });
        self.waiters.wake_all();
    }

    /// Archives a range whose DLQ write has succeeded or failed permanently.
    pub fn finish_archiving(&self, archived: &ArchivedRange) {
        let _ended = self.serving(|serving| {
            serving.partition.finish_archiving(archived.first, archived.last);
            Ok(())
        });
        self.waiters.wake_all();
    }

    /// Returns whether no records are acquired and all state is written.
    pub fn is_idle(&self) -> bool {
        self.stage.lock().is_idle()
    }

    /// Ends this instance if it is idle. Returns the end of its last retry backoff, after which it can be dropped.
    /// An instance with a large state does not end, and returns the time of its next check.
    pub fn retire(&self, now_ms: i64) -> Option<i64> {
        let mut stage = self.stage.lock();
        if !stage.is_idle() {
            return None;
        }
        let mut backoffs = self.backoffs.lock();
        if let LeaderStage::Serving(serving) = &mut *stage {
            if serving.partition.range_count() > UNLOADED_RANGES_MAX {
                let at_ms = *serving.confirm_at_ms.get_or_insert(now_ms + CONFIRM_INTERVAL_MS);
                return Some(at_ms.max(now_ms + 1));
            }
            *backoffs = serving.partition.backoffs(now_ms);
        }
        *stage = LeaderStage::Ended { error: ErrorCode::NotLeaderOrFollower, is_reported: true };
        Some(backoffs.iter().map(|backoff| backoff.value).max().unwrap_or(now_ms))
    }

    /// Returns the work that is now due. Call it after every operation on the partition.
    pub fn follow_up(&self) -> FollowUp {
        match &mut *self.stage.lock() {
            stage @ LeaderStage::New => {
                *stage = LeaderStage::Loading;
                FollowUp { has_work: true, ..FollowUp::default() }
            }
            LeaderStage::Serving(serving) => {
                let bytes = partition_bytes(&self.key, serving.partition.range_count());
                self.charge.lock().set_amount(bytes + serving.partition.key_bytes());
                let has_work = !serving.is_writing && serving.partition.is_dirty();
                serving.is_writing |= has_work;
                let deadline_ms = serving.partition.next_deadline();
                let archived = serving.partition.take_archived();
                FollowUp { has_work, deadline_ms, archived }
            }
            LeaderStage::Loading | LeaderStage::Ended { .. } => FollowUp::default(),
        }
    }

    /// Loads the state or writes pending changes. Run it only when [`ShareLeader::follow_up`] requests it.
    pub async fn work(&self, context: &ShareContext) {
        if matches!(*self.stage.lock(), LeaderStage::Loading) {
            let mut loaded = self.load(context).await;
            // Fetches return no records in the meantime, because a coordinator error is fatal for share consumers.
            while matches!(loaded, Err(ErrorCode::CoordinatorNotAvailable)) && self.leads() {
                loaded = self.load(context).await;
            }
            let mut stage = self.stage.lock();
            *stage = match loaded {
                Ok(mut serving) => {
                    // A config change does not reach a partition that is loading.
                    serving.partition.set_config(self.group.load().partition);
                    LeaderStage::Serving(Box::new(serving))
                }
                Err(error) => LeaderStage::Ended { error, is_reported: false },
            };
            drop(stage);
            self.waiters.wake_all();
            return;
        }
        while let Some((state_epoch, state)) = self.next_write() {
            let leader_epoch = self.epoch.0;
            let write = StateRequest::Write { state_epoch, leader_epoch, state };
            let written = persister::change(context, &self.key, &write).await;
            if self.written(context.node.clock.monotonic_ms(), written) {
                self.waiters.wake_all();
            }
        }
    }

    async fn load(&self, context: &ShareContext) -> Result<Serving, ErrorCode> {
        let read = persister::read(context, &self.key, self.epoch.0).await;
        let (state_epoch, mut state) = read.map_err(|error| {
            tracing::warn!(share = %self.key, "Failed to load a share partition: {error}");
            client_error(error.code)
        })?;
        let truncated = self.truncate(context, state_epoch, &state).await;
        if let Some(truncated) = truncated.map_err(|error| client_error(error.code))? {
            state = truncated;
        }
        let is_new = state.start_offset == NO_OFFSET;
        if is_new {
            state = PersistedState {
                start_offset: self.first_offset(context).await?.0,
                ..PersistedState::default()
            };
        }
        let mut partition = SharePartition::new(self.group.load().partition, &state);
        if is_new {
            partition.mark_start_dirty();
        }
        partition.restore_backoffs(&std::mem::take(&mut *self.backoffs.lock()));
        Ok(Serving {
            partition,
            state_epoch,
            is_writing: false,
            confirm_at_ms: None,
            pending_acks: Vec::new(),
        })
    }

    /// Removes the state of records that the log has lost, because new records reuse their offsets and would never be
    /// delivered. Returns the new state if it differs.
    async fn truncate(
        &self,
        context: &ShareContext,
        state_epoch: i32,
        stored: &PersistedState,
    ) -> Result<Option<PersistedState>, ApiError> {
        let image = context.node.image();
        let topic = image.topics.by_id(&self.key.topic_id);
        let partition = topic.and_then(|topic| topic.partition(self.key.partition));
        if partition.is_none_or(|partition| partition.possible_losses == 0) {
            return Ok(None);
        }
        let written_epoch = persister::summarize(context, &self.key).await?.written_epoch;
        let leading = self.partition.leader_log(Some(self.epoch));
        let (log, _) = leading.map_err(|_| ErrorCode::FencedLeaderEpoch)?;
        let is_earlier = (0..self.epoch.0).contains(&written_epoch);
        if is_earlier && tiering::is_epoch_end_unknown(log, LeaderEpoch(written_epoch)) {
            // An upper bound would leave reused offsets acknowledged. The client's retry loads the state again.
            return Err(ErrorCode::FencedLeaderEpoch.into());
        }
        let end =
            is_earlier.then(|| log.end_offset_for_epoch(LeaderEpoch(written_epoch))).flatten();
        let Some(state) = end.and_then(|end| stored.truncated(end.end_offset.0)) else {
            return Ok(None);
        };
        let write =
            StateRequest::Write { state_epoch, leader_epoch: self.epoch.0, state: state.clone() };
        persister::change(context, &self.key, &write).await?;
        tracing::warn!(
            share = %self.key, start_offset = state.start_offset,
            "The log has lost records that this share group had received, so the group reads their offsets again"
        );
        Ok(Some(state))
    }

    /// Returns the initial start offset, according to `share.auto.offset.reset`.
    async fn first_offset(&self, context: &ShareContext) -> Result<Offset, ErrorCode> {
        let (log, _) =
            self.partition.leader_log(None).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        let offset_reset = self.group.load().offset_reset;
        // As in Kafka, the isolation level makes no difference: the last stable offset may be far in the past.
        let end = log.high_watermark();
        match offset_reset {
            OffsetReset::Latest => Ok(end),
            OffsetReset::Earliest => Ok(log.log_start_offset()),
            OffsetReset::ByDuration(ago_ms) => {
                let since_ms = context.node.clock.wall_ms().saturating_sub(ago_ms);
                let key = (self.key.topic_id, self.key.partition);
                let lookup =
                    TimestampQuery::AtLeast(since_ms).run(context.tier.as_deref(), key, log);
                // While the object store is unavailable, this error makes the caller check its leadership and retry.
                let found = tokio::time::timeout(persister::RETRY_TIMEOUT, lookup).await;
                let found = found.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
                let found = found.map_err(|_| ErrorCode::KafkaStorageError)?;
                Ok(found.map_or(end, |found| found.offset.min(end)))
            }
        }
    }

    fn next_write(&self) -> Option<(i32, PersistedState)> {
        let mut stage = self.stage.lock();
        let LeaderStage::Serving(serving) = &mut *stage else { return None };
        let write = serving.partition.take_write();
        serving.is_writing = write.is_some();
        write.map(|write| (serving.state_epoch, write))
    }

    /// Completes the acknowledgements that waited for a write. Returns whether waiting fetches should wake up.
    fn written(&self, now_ms: i64, written: Result<(), ApiError>) -> bool {
        let mut stage = self.stage.lock();
        let LeaderStage::Serving(serving) = &mut *stage else { return true };
        // The timer wakes the fetches for records that are in a retry backoff.
        let before = serving.partition.next_offset(now_ms);
        let number = serving.partition.written(written.is_ok());
        // In key order, a write can free a key after the first available offset.
        let has_changed = serving.partition.next_offset(now_ms) != before
            || serving.partition.window_usage().is_some();
        let result = written.as_ref().map_err(|error| client_error(error.code)).copied();
        let is_due = |(write, _): &mut (u64, _)| *write <= number;
        for (_, client) in serving.pending_acks.extract_if(.., is_due) {
            // The client may have disconnected.
            let _ = client.send(result);
        }
        if let Err(error) = written {
            tracing::warn!(share = %self.key, "Failed to write the share partition state: {error}");
            if !persister::is_transient(error.code) {
                *stage = LeaderStage::Ended { error: client_error(error.code), is_reported: false };
                return true;
            }
        }
        has_changed
    }

    /// Calls `act` with the loaded state, or fails if the partition is not being served.
    fn serving<T>(
        &self,
        act: impl FnOnce(&mut Serving) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let stage = self.stage.lock();
        let mut serving = MutexGuard::try_map(stage, |stage| match stage {
            LeaderStage::Serving(serving) => Some(&mut **serving),
            LeaderStage::New | LeaderStage::Loading | LeaderStage::Ended { .. } => None,
        })
        .map_err(|mut stage| match &mut *stage {
            LeaderStage::Ended { error, is_reported } => {
                *is_reported = true;
                *error
            }
            LeaderStage::New | LeaderStage::Loading | LeaderStage::Serving(_) => {
                ErrorCode::InvalidRecordState
            }
        })?;
        act(&mut serving)
    }
}

/// Why the acknowledgements for one partition failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckFailure {
    /// The state of the records does not allow them.
    Records(AckError),
    /// The request is invalid, the partition is not served here, or its state could not be written.
    Other(ErrorCode),
}

impl AckFailure {
    /// Returns the error code for the response.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Records(AckError::FirstOffsetUnknown | AckError::LastOffsetUnknown) => {
                ErrorCode::InvalidRequest
            }
            Self::Records(
                AckError::NothingInFlight
                | AckError::NotAcquired
                | AckError::NotOwner
                | AckError::NoRenewal,
            ) => ErrorCode::InvalidRecordState,
            Self::Other(code) => code,
        }
    }

    /// Returns the error message for the response. Without one, clients show their own description of the code.
    pub fn message(self) -> Option<StrBytes> {
        match self {
            Self::Records(error) => Some(error.to_string().into()),
            Self::Other(_) => None,
        }
    }
}

impl From<ErrorCode> for AckFailure {
    fn from(code: ErrorCode) -> Self {
        Self::Other(code)
    }
}

/// Maps a share coordinator error to the error for clients, as Kafka does.
fn client_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::GroupIdNotFound
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::InvalidRequest => ErrorCode::UnknownTopicOrPartition,
        error if persister::is_transient(error) => ErrorCode::CoordinatorNotAvailable,
        _ => ErrorCode::UnknownServerError,
    }
}
