//! A partition that a share group uses, at its leader: the pure [`SharePartition`] with its log, the members that
//! wait for records or for what they said to be written down, and one task at a time that loads and writes.
//!
//! Invariant: the lock is short. The log is read without it, and what was read counts only as far as it is still
//! free then; so somebody always gets on.

mod read;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;
use broker_common::blocking;
use broker_common::fair_pool::Charge;
use broker_common::principal::Principal;
use broker_config::share_group::{OffsetReset, ShareGroupConfig};
use broker_coordinator::share::coordinator::event::{Question, Refusal};
use broker_coordinator::share::key::ShareKey;
use broker_coordinator::share::partition::acknowledge::{Ack, AckError};
use broker_coordinator::share::partition::{GivenUp, SharePartition};
use broker_coordinator::share::runs::Run;
use broker_coordinator::share::state::{KeptState, NO_OFFSET};
use parking_lot::{Mutex, MutexGuard};
use protocol_codec::{ErrorCode, StrBytes};
use tokio::sync::{Notify, oneshot};

pub use self::read::{Found, Wanted};
use self::read::{Pace, Turn};
use super::persister;
use crate::replication::Partition;
use crate::replication::waiters::Waiters;
use crate::share::context::ShareContext;

/// What a client hears when its acknowledgement is written down.
pub type Settled = oneshot::Receiver<Result<(), ErrorCode>>;

#[derive(Debug)]
pub struct ShareLeader {
    pub key: ShareKey,
    pub partition: Arc<Partition>,
    /// The leader epoch in which this broker leads the partition here.
    pub epoch: i32,
    pub group: ArcSwap<ShareGroupConfig>,
    /// Held by the one task of this partition that waits for memory for dead-letter records, or builds them.
    pub dead_letter_queue: tokio::sync::Mutex<()>,
    stage: Mutex<Stage>,
    /// While it does not serve: the records that pause, for when it or its successor here does.
    pauses: Mutex<Vec<Run<i64>>>,
    waiters: Waiters,
    pace: Pace,
    turn: Turn,
    /// When the timer rings that is set for this partition.
    armed_ms: AtomicI64,
    _charge: Charge<Principal>,
}

#[derive(Debug)]
enum Stage {
    /// Nobody has asked the coordinator yet.
    New,
    Loading,
    Serving(Box<Serving>),
    /// Another leader has taken over, or the group has gone. Once somebody has been told, whoever comes next begins
    /// anew.
    Ended {
        error: ErrorCode,
        is_told: bool,
    },
}

#[derive(Debug)]
struct Serving {
    partition: SharePartition,
    state_epoch: i32,
    /// A task writes what there is to write.
    is_writing: bool,
    /// Who waits for which write.
    unsettled: Vec<(u64, oneshot::Sender<Result<(), ErrorCode>>)>,
}

impl Stage {
    fn is_quiet(&self) -> bool {
        match self {
            Stage::Serving(serving) => {
                let Serving { partition, is_writing, .. } = &**serving;
                !is_writing && !partition.has_news() && !partition.is_in_use()
            }
            Stage::Ended { .. } => true,
            Stage::New | Stage::Loading => false,
        }
    }
}

/// What is to be done for a partition after something has happened to it.
#[derive(Debug, Default)]
pub struct FollowUp {
    /// [`ShareLeader::work`] has something to do, and nobody does it.
    pub is_work: bool,
    /// When [`ShareLeader::on_time`] is to be called.
    pub deadline_ms: Option<i64>,
    pub given_up: Vec<GivenUp>,
}

impl ShareLeader {
    pub fn new(
        key: ShareKey,
        partition: Arc<Partition>,
        epoch: i32,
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
            stage: Mutex::new(Stage::New),
            pauses: Mutex::new(
                before.map(|before| before.pauses.lock().clone()).unwrap_or_default(),
            ),
            waiters: Waiters::default(),
            pace: Pace::default(),
            turn: Turn::default(),
            armed_ms: AtomicI64::new(i64::MAX),
            _charge: charge,
        }
    }

    /// Whether whoever asks had better ask a new one.
    pub fn has_ended(&self) -> bool {
        matches!(*self.stage.lock(), Stage::Ended { is_told: true, .. }) || !self.leads()
    }

    /// Whether what becomes of records is decided here.
    pub fn serves(&self) -> bool {
        matches!(*self.stage.lock(), Stage::Serving(_)) && self.leads()
    }

    /// Whether this is still the leader epoch in which it began.
    pub fn leads(&self) -> bool {
        self.partition.is_leader() && self.partition.leadership().epoch == self.epoch
    }

    /// Whether a timer rings by this time.
    pub fn is_armed(&self, at_ms: i64) -> bool {
        self.armed_ms.load(Ordering::Acquire) <= at_ms
    }

    /// Notes that a timer is to ring at this time. False: one rings before.
    pub fn arm(&self, at_ms: i64) -> bool {
        self.armed_ms.fetch_min(at_ms, Ordering::AcqRel) > at_ms
    }

    /// The timer has rung.
    pub fn disarm(&self) {
        self.armed_ms.store(i64::MAX, Ordering::Release);
    }

    /// Has `waiter` woken when there may be records for a member.
    pub fn register(&self, waiter: &Arc<Notify>) {
        self.waiters.register(waiter);
        self.partition.register(waiter);
    }

    /// A member says what became of records. What it waits for is `None` if nothing has to be written.
    pub fn acknowledge(
        &self,
        now_ms: i64,
        member: &str,
        acks: &[Ack],
    ) -> Result<Option<Settled>, AckFailure> {
        let acknowledge = |serving: &mut Serving| -> Result<Option<Settled>, AckError> {
            let write = serving.partition.acknowledge(now_ms, member, acks)?;
            Ok(write.map(|write| {
                let (sender, settled) = oneshot::channel();
                serving.unsettled.push((write, sender));
                settled
            }))
        };
        self.serving(|serving| Ok(acknowledge(serving)))?.map_err(AckFailure::Records)
    }

    /// A member begins to fetch. The group may have been moved or deleted before it came, of which nobody tells a leader:
    /// the coordinator refuses the next write then.
    pub fn confirm(&self) {
        if let Stage::Serving(serving) = &mut *self.stage.lock() {
            serving.partition.confirm();
        }
    }

    /// A member has gone.
    pub fn release(&self, member: &str) {
        let released = self.serving(|serving| Ok(serving.partition.release(member)));
        if released == Ok(true) {
            self.waiters.wake_all();
        }
    }

    /// Ends locks and pauses.
    pub fn on_time(&self, now_ms: i64) {
        if self.serving(|serving| Ok(serving.partition.on_time(now_ms))) == Ok(true) {
            self.waiters.wake_all();
        }
    }

    /// The group's settings have changed.
    pub fn follow(&self, group: Arc<ShareGroupConfig>) {
        let settings = group.partition;
        self.group.store(group);
        let _not_serving = self.serving(|serving| {
            serving.partition.settings = settings;
            Ok(())
        });
        self.waiters.wake_all();
    }

    /// These are in the dead-letter topic, or never will be.
    pub fn buried(&self, given_up: &GivenUp) {
        let _ended = self.serving(|serving| {
            serving.partition.buried(given_up.first, given_up.last);
            Ok(())
        });
        self.waiters.wake_all();
    }

    /// Whether nobody has any record, and all is written down.
    pub fn is_quiet(&self) -> bool {
        self.stage.lock().is_quiet()
    }

    /// Ends it if that loses nothing. Returns from when on it may be forgotten: once its last pause is over.
    pub fn retire(&self, now_ms: i64) -> Option<i64> {
        let mut stage = self.stage.lock();
        if !stage.is_quiet() {
            return None;
        }
        let mut pauses = self.pauses.lock();
        if let Stage::Serving(serving) = &*stage {
            *pauses = serving.partition.pauses(now_ms);
        }
        *stage = Stage::Ended { error: ErrorCode::NotLeaderOrFollower, is_told: true };
        Some(pauses.iter().map(|pause| pause.value).max().unwrap_or(now_ms))
    }

    /// What there is to do now. To be asked after everything that is done to a partition.
    pub fn follow_up(&self) -> FollowUp {
        match &mut *self.stage.lock() {
            stage @ Stage::New => {
                *stage = Stage::Loading;
                FollowUp { is_work: true, ..FollowUp::default() }
            }
            Stage::Serving(serving) => {
                let is_work = !serving.is_writing && serving.partition.has_news();
                serving.is_writing |= is_work;
                let deadline_ms = serving.partition.next_deadline();
                let given_up = serving.partition.take_given_up();
                FollowUp { is_work, deadline_ms, given_up }
            }
            Stage::Loading | Stage::Ended { .. } => FollowUp::default(),
        }
    }

    /// Loads the partition, or writes what there is to write. For one task at a time, which
    /// [`ShareLeader::follow_up`] asks for.
    pub async fn work(&self, context: &ShareContext) {
        if matches!(*self.stage.lock(), Stage::Loading) {
            let mut loaded = self.load(context).await;
            // Members find nothing meanwhile. To be told that a coordinator is away would end them.
            while matches!(loaded, Err(ErrorCode::CoordinatorNotAvailable)) && self.leads() {
                loaded = self.load(context).await;
            }
            *self.stage.lock() = match loaded {
                Ok(serving) => Stage::Serving(Box::new(serving)),
                Err(error) => Stage::Ended { error, is_told: false },
            };
            self.waiters.wake_all();
            return;
        }
        while let Some((state_epoch, state)) = self.next_write() {
            let leader_epoch = self.epoch;
            let write = Question::Write { state_epoch, leader_epoch, state };
            let written = persister::change(context, &self.key, &write).await;
            if self.written(context.node.clock.monotonic_ms(), written) {
                self.waiters.wake_all();
            }
        }
    }

    async fn load(&self, context: &ShareContext) -> Result<Serving, ErrorCode> {
        let read = persister::read(context, &self.key, self.epoch).await;
        let (state_epoch, mut state) = read.map_err(|refusal| {
            tracing::warn!(share = %self.key, "Failed to load a share partition: {refusal}");
            for_clients(refusal)
        })?;
        let is_new = state.start_offset == NO_OFFSET;
        if is_new {
            state = KeptState { start_offset: self.first_offset(context)?, ..KeptState::default() };
        }
        let mut partition = SharePartition::new(self.group.load().partition, &state);
        if is_new {
            partition.keep_start();
        }
        partition.resume(&std::mem::take(&mut *self.pauses.lock()));
        Ok(Serving { partition, state_epoch, is_writing: false, unsettled: Vec::new() })
    }

    /// Where a group begins that has never been here.
    fn first_offset(&self, context: &ShareContext) -> Result<i64, ErrorCode> {
        let (log, _) = self.partition.leader_log(-1).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        let group = self.group.load();
        // As in Kafka, the isolation level makes no difference: the last stable offset may be far in the past.
        let end = log.high_watermark();
        match group.offset_reset {
            OffsetReset::Latest => Ok(end),
            OffsetReset::Earliest => Ok(log.log_start_offset()),
            OffsetReset::ByDuration(ago_ms) => {
                let since_ms = context.node.clock.wall_ms().saturating_sub(ago_ms);
                let found = blocking::allow(|| log.offset_for_timestamp(since_ms));
                let found = found.map_err(|_| ErrorCode::KafkaStorageError)?;
                Ok(found.map_or(end, |found| found.offset.min(end)))
            }
        }
    }

    fn next_write(&self) -> Option<(i32, KeptState)> {
        let mut stage = self.stage.lock();
        let Stage::Serving(serving) = &mut *stage else { return None };
        let write = serving.partition.take_write();
        serving.is_writing = write.is_some();
        write.map(|write| (serving.state_epoch, write))
    }

    /// Tells who has waited for a write. Returns whether there may be something for somebody now.
    fn written(&self, now_ms: i64, written: Result<(), Refusal>) -> bool {
        let mut stage = self.stage.lock();
        let Stage::Serving(serving) = &mut *stage else { return true };
        // What comes after a pause is told when that is over.
        let before = serving.partition.next_offset(now_ms);
        let number = serving.partition.written(written.is_ok());
        let has_news = serving.partition.next_offset(now_ms) != before;
        let told = written.as_ref().map_err(|refusal| for_clients(*refusal)).copied();
        let is_due = |(write, _): &mut (u64, _)| *write <= number;
        for (_, client) in serving.unsettled.extract_if(.., is_due) {
            // A client that has gone does not listen any more.
            let _ = client.send(told);
        }
        if let Err(refusal) = written {
            tracing::warn!(share = %self.key, "Failed to write the share partition state: {refusal}");
            if !persister::passes(refusal.error) {
                *stage = Stage::Ended { error: for_clients(refusal), is_told: false };
                return true;
            }
        }
        has_news
    }

    /// Does something to the partition, if it is there.
    fn serving<T>(
        &self,
        act: impl FnOnce(&mut Serving) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let stage = self.stage.lock();
        let mut serving = MutexGuard::try_map(stage, |stage| match stage {
            Stage::Serving(serving) => Some(&mut **serving),
            Stage::New | Stage::Loading | Stage::Ended { .. } => None,
        })
        .map_err(|mut stage| match &mut *stage {
            Stage::Ended { error, is_told } => {
                *is_told = true;
                *error
            }
            Stage::New | Stage::Loading | Stage::Serving(_) => ErrorCode::InvalidRecordState,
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

/// What a client is told of what the share coordinator said, as in Kafka.
fn for_clients(refusal: Refusal) -> ErrorCode {
    match refusal.error {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::GroupIdNotFound
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::InvalidRequest => ErrorCode::UnknownTopicOrPartition,
        error if persister::passes(error) => ErrorCode::CoordinatorNotAvailable,
        _ => ErrorCode::UnknownServerError,
    }
}
