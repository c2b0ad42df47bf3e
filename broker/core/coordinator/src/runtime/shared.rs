//! The state that a coordinator's handles share: the shards of the partitions it leads, and the timer task's wake-up.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};

use controller::MetadataImage;
use parking_lot::{Mutex, RwLock};
use protocol_codec::ErrorCode;
use tokio::sync::Notify;

use super::log::CoordinatorLog;
use super::machine::{Now, StateMachine};
use super::shard::{NEVER, Shard, ShardNumber, ShardOwner};

/// Returns the current time. Tests supply their own clock.
pub type CoordinatorClock = Arc<dyn Fn() -> Now + Send + Sync>;

pub(super) struct RuntimeState<M: StateMachine> {
    pub(super) config: Arc<M::Config>,
    pub(super) log: Arc<dyn CoordinatorLog>,
    pub(super) clock: CoordinatorClock,
    pub(super) partition_count: AtomicI32,
    /// The latest metadata image. The state machines may not have applied it yet.
    pub(super) image: Mutex<Arc<MetadataImage>>,
    pub(super) slots: RwLock<HashMap<i32, ShardSlot<M>>>,
    pub(super) loads: Mutex<Loads>,
    pub(super) wake: TimerWaker,
    /// The partitions whose shards may have background tasks.
    pub(super) with_tasks: Mutex<BTreeSet<i32>>,
    pub(super) has_tasks: Notify,
    /// The number of shards started so far.
    pub(super) shards_started: AtomicU64,
    pub(super) is_stopped: AtomicBool,
}

/// A partition that this broker leads.
pub(super) enum ShardSlot<M: StateMachine> {
    Loading { epoch: i32 },
    Active(Arc<Shard<M>>),
}

/// The partitions that are waiting to be loaded.
#[derive(Default)]
pub(super) struct Loads {
    pub(super) queue: VecDeque<(i32, i32)>,
    /// The number of running loader threads.
    pub(super) running: usize,
    /// Failed loads, as retry time, partition and leader epoch.
    pub(super) retry: BTreeSet<(i64, i32, i32)>,
    /// The earliest time of the next reload, by partition.
    pub(super) next_reload_ms: BTreeMap<i32, i64>,
}

/// Wakes the timer task.
pub(super) struct TimerWaker {
    /// The deadline that the task is sleeping until.
    pub(super) armed_ms: AtomicI64,
    pub(super) notify: Notify,
}

impl<M: StateMachine> ShardSlot<M> {
    pub(super) fn epoch(&self) -> i32 {
        match self {
            ShardSlot::Loading { epoch } => *epoch,
            ShardSlot::Active(shard) => shard.epoch(),
        }
    }

    pub(super) fn is_loading(&self, epoch: i32) -> bool {
        matches!(self, ShardSlot::Loading { epoch: wanted } if *wanted == epoch)
    }
}

impl<M: StateMachine> RuntimeState<M> {
    pub(super) fn new(
        config: M::Config,
        log: Arc<dyn CoordinatorLog>,
        clock: CoordinatorClock,
    ) -> Self {
        let partition_count = AtomicI32::new(M::partition_count(&config).max(1));
        let wake = TimerWaker { armed_ms: AtomicI64::new(NEVER), notify: Notify::new() };
        Self {
            config: Arc::new(config),
            log,
            clock,
            partition_count,
            image: Mutex::default(),
            slots: RwLock::new(HashMap::new()),
            loads: Mutex::new(Loads::default()),
            wake,
            with_tasks: Mutex::default(),
            has_tasks: Notify::new(),
            shards_started: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
        }
    }

    pub(super) fn now(&self) -> Now {
        (self.clock)()
    }

    pub(super) fn shard(&self, partition: i32) -> Result<Arc<Shard<M>>, ErrorCode> {
        if self.is_stopped.load(Ordering::Acquire) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        match self.slots.read().get(&partition) {
            Some(ShardSlot::Active(shard)) => Ok(Arc::clone(shard)),
            Some(ShardSlot::Loading { .. }) => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Err(ErrorCode::NotCoordinator),
        }
    }

    pub(super) fn shard_with_number(
        &self,
        partition: i32,
        number: ShardNumber,
    ) -> Option<Arc<Shard<M>>> {
        self.shard(partition).ok().filter(|shard| shard.number() == number)
    }

    /// Returns all shards, or an error if one is loading or a `required` partition has none.
    pub(super) fn all_shards(&self, required: &[i32]) -> Result<Vec<Arc<Shard<M>>>, ErrorCode> {
        let slots = self.slots.read();
        if self.is_stopped.load(Ordering::Acquire) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        if !required.iter().all(|partition| slots.contains_key(partition)) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let shards = slots.values().map(|slot| match slot {
            ShardSlot::Active(shard) => Ok(Arc::clone(shard)),
            ShardSlot::Loading { .. } => Err(ErrorCode::CoordinatorLoadInProgress),
        });
        shards.collect()
    }

    pub(super) fn active_shards(&self) -> Vec<Arc<Shard<M>>> {
        let slots = self.slots.read();
        let active = slots.values().filter_map(|slot| match slot {
            ShardSlot::Active(shard) => Some(Arc::clone(shard)),
            ShardSlot::Loading { .. } => None,
        });
        active.collect()
    }

    /// Computes and records the timer task's next deadline.
    pub(super) fn arm(&self) -> i64 {
        // Store `NEVER` first, so that a concurrent deadline change wakes the task.
        self.wake.armed_ms.store(NEVER, Ordering::SeqCst);
        let shards = self.active_shards();
        let soonest = shards.iter().map(|shard| shard.deadline_ms()).min().unwrap_or(NEVER);
        let retry = self.loads.lock().retry.first().map_or(NEVER, |(at_ms, _, _)| *at_ms);
        let deadline_ms = soonest.min(retry);
        self.wake.armed_ms.store(deadline_ms, Ordering::SeqCst);
        deadline_ms
    }
}

impl<M: StateMachine> ShardOwner for RuntimeState<M> {
    fn tasks_ready(&self, partition: i32) {
        self.with_tasks.lock().insert(partition);
        self.has_tasks.notify_one();
    }

    fn deadline_moved(&self, at_ms: i64) {
        if at_ms < self.wake.armed_ms.load(Ordering::SeqCst) {
            self.wake.notify.notify_one();
        }
    }

    fn shard_failed(&self, partition: i32, epoch: i32) {
        let mut slots = self.slots.write();
        match slots.get(&partition) {
            Some(ShardSlot::Active(shard)) if shard.epoch() == epoch => {
                slots.insert(partition, ShardSlot::Loading { epoch });
            }
            Some(_) | None => return,
        }
        drop(slots);
        self.reload(partition, epoch);
    }
}
