//! The coordinator runtime: this broker's shards, their loading and their shared timer.
//!
//! [`CoordinatorRuntime::elected`] and [`CoordinatorRuntime::resigned`] report leadership changes.
//! [`CoordinatorRuntime::run`] is the only task. It sleeps until the earliest deadline of any shard, so an idle
//! coordinator uses no CPU.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use controller::MetadataImage;
use node_common::principal::Principal;
use protocol_codec::ErrorCode;
use tokio::sync::oneshot;

use super::budget::Owner;
use super::log::CoordinatorLog;
use super::machine::{StateMachine, Token};
use super::partition_for;
use super::shard::{Access, NEVER, Reply, Shard, ShardNumber};
use super::shared::{CoordinatorClock, RuntimeState, ShardSlot};

/// Waits without a timeout for a shard's reply, which may depend on other members or on the disk.
///
/// Kafka limits every such wait with `offsets.commit.timeout.ms`. A request that times out although its record is
/// written makes the client repeat the operation, which is only safe for offset commits.
pub async fn await_reply<A>(waiter: Result<oneshot::Receiver<Reply<A>>, ErrorCode>) -> Reply<A> {
    // A shard replies to every request, even when it closes.
    waiter?.await.unwrap_or(Err(ErrorCode::NotCoordinator))
}

/// A background task and the shard that scheduled it.
#[derive(Debug, Clone)]
pub struct ShardTask<O> {
    pub partition: i32,
    /// The leader epoch in which the task was scheduled.
    pub epoch: i32,
    /// The shard that scheduled the task. A reloaded partition schedules its tasks again.
    pub shard: ShardNumber,
    pub task: O,
}

/// Runs a state machine for each partition of an internal topic that this broker leads.
pub struct CoordinatorRuntime<M: StateMachine> {
    shared: Arc<RuntimeState<M>>,
    /// See [`CoordinatorRuntime::on_behalf_of`].
    requester: Owner,
}

impl<M: StateMachine> Clone for CoordinatorRuntime<M> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), requester: self.requester.clone() }
    }
}

impl<M: StateMachine> fmt::Debug for CoordinatorRuntime<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CoordinatorRuntime").field("topic", &M::TOPIC).finish_non_exhaustive()
    }
}

impl<M: StateMachine> CoordinatorRuntime<M> {
    /// Creates a coordinator that leads no partitions.
    pub fn new(config: M::Config, log: Arc<dyn CoordinatorLog>, clock: CoordinatorClock) -> Self {
        Self { shared: Arc::new(RuntimeState::new(config, log, clock)), requester: None }
    }

    /// Returns a handle to the same coordinator that charges the state of its requests to `principal`.
    pub fn on_behalf_of(&self, principal: &Principal) -> Self {
        Self { shared: Arc::clone(&self.shared), requester: Some(principal.clone()) }
    }

    /// Returns the config of the state machines.
    pub fn config(&self) -> &M::Config {
        &self.shared.config
    }

    /// Sets the partition count of the existing topic. The configured count applies until then.
    pub fn set_partition_count(&self, count: i32) {
        if count > 0 {
            self.shared.partition_count.store(count, Ordering::Release);
        }
    }

    /// Returns the partition whose leader coordinates `id`.
    pub fn partition_for(&self, id: &str) -> i32 {
        partition_for(id, self.shared.partition_count.load(Ordering::Acquire))
    }

    /// Loads a partition that this broker leads as of `epoch`.
    pub fn elected(&self, partition: i32, epoch: i32) {
        let mut slots = self.shared.slots.write();
        match slots.get(&partition) {
            Some(slot) if slot.epoch() >= epoch => return,
            Some(ShardSlot::Active(shard)) => shard.close(ErrorCode::NotCoordinator),
            Some(ShardSlot::Loading { .. }) | None => {}
        }
        slots.insert(partition, ShardSlot::Loading { epoch });
        drop(slots);
        if self.shared.log.is_empty(partition) {
            // Skip the load queue, so that the first request in a new cluster does not have to retry.
            let machine = M::new(Arc::clone(&self.shared.config));
            self.shared.activate(partition, epoch, machine);
        } else {
            self.shared.queue_load(partition, epoch);
        }
    }

    /// Unloads a partition that this broker no longer leads. Pending requests get `NOT_COORDINATOR`.
    pub fn resigned(&self, partition: i32) {
        let slot = self.shared.slots.write().remove(&partition);
        if let Some(ShardSlot::Active(shard)) = slot {
            shard.close(ErrorCode::NotCoordinator);
        }
    }

    /// Resumes work that was deferred while a partition was under min ISR.
    pub fn replicas_changed(&self) {
        self.shared.wake.notify.notify_one();
    }

    /// Passes a metadata image to all state machines, including those loaded later.
    pub(crate) fn update_metadata(&self, image: &Arc<MetadataImage>) {
        *self.shared.image.lock() = Arc::clone(image);
        for shard in self.shared.active_shards() {
            shard.on_metadata(self.shared.now(), image);
        }
    }

    /// Sends an event that has no reply to every shard.
    pub fn notify_all(&self, event: impl Fn() -> M::Event) {
        for shard in self.shared.active_shards() {
            shard.notify(self.shared.now(), event());
        }
    }

    /// Calls `visit` with each loaded state machine. The state may include uncommitted changes.
    pub fn visit_machines(&self, mut visit: impl FnMut(&M)) {
        for shard in self.shared.active_shards() {
            shard.visit(&mut visit);
        }
    }

    /// Like [`Self::visit_machines`], but also passes the partition and the leader epoch of each shard.
    pub fn visit_shards(&self, mut visit: impl FnMut(i32, i32, &M)) {
        for shard in self.shared.active_shards() {
            shard.visit(&mut |machine: &M| visit(shard.partition(), shard.epoch(), machine));
        }
    }

    /// Returns the numbers of active and loading partitions.
    pub fn partitions(&self) -> (usize, usize) {
        let slots = self.shared.slots.read();
        let active = slots.values().filter(|slot| matches!(slot, ShardSlot::Active(_))).count();
        (active, slots.len() - active)
    }

    /// Closes all shards. Pending requests get `NOT_COORDINATOR`.
    pub fn stop(&self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        let slots = std::mem::take(&mut *self.shared.slots.write());
        for slot in slots.into_values() {
            if let ShardSlot::Active(shard) = slot {
                shard.close(ErrorCode::NotCoordinator);
            }
        }
        self.shared.wake.notify.notify_one();
        self.shared.has_tasks.notify_one();
    }

    /// Waits for background tasks, or returns none after [`CoordinatorRuntime::stop`]. Supports only one caller.
    ///
    /// The tasks of a closed shard are dropped. The next load of the partition schedules them again.
    pub async fn next_tasks(&self) -> Vec<ShardTask<M::Task>> {
        while !self.shared.is_stopped.load(Ordering::Acquire) {
            let partitions = std::mem::take(&mut *self.shared.with_tasks.lock());
            let shards = partitions.into_iter().filter_map(|index| self.shared.shard(index).ok());
            let take_tasks = |shard: Arc<Shard<M>>| {
                let partition = shard.partition();
                let epoch = shard.epoch();
                let (shard, tasks) = (shard.number(), shard.take_tasks().into_iter());
                tasks.map(move |task| ShardTask { partition, epoch, shard, task })
            };
            let tasks: Vec<_> = shards.flat_map(take_tasks).collect();
            if !tasks.is_empty() {
                return tasks;
            }
            self.shared.has_tasks.notified().await;
        }
        Vec::new()
    }

    /// Sends an event that has no reply to this shard instance, if it is still active.
    pub fn notify(&self, partition: i32, shard: ShardNumber, event: M::Event) {
        if let Some(shard) = self.shared.shard_with_number(partition, shard) {
            shard.notify(self.shared.now(), event);
        }
    }

    /// Returns whether this shard instance is still active. If not, its tasks are obsolete.
    pub fn is_active(&self, partition: i32, shard: ShardNumber) -> bool {
        self.shared.shard_with_number(partition, shard).is_some()
    }

    /// Submits an event that may write to the shard of `partition`.
    pub(crate) fn submit_to(
        &self,
        partition: i32,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Response>>, ErrorCode> {
        let shard = self.shared.shard(partition)?;
        shard.submit(self.shared.now(), Access::Write, self.requester.clone(), event)
    }

    /// Runs timers and loads until [`CoordinatorRuntime::stop`]. Spawn it once.
    pub async fn run(self) {
        let shared = self.shared;
        while !shared.is_stopped.load(Ordering::Acquire) {
            shared.start_loads();
            let now = shared.now();
            for shard in shared.active_shards() {
                shard.tick(now);
            }
            let deadline_ms = shared.arm();
            let notified = shared.wake.notify.notified();
            if deadline_ms == NEVER {
                notified.await;
            } else {
                let wait_ms = u64::try_from(deadline_ms.saturating_sub(shared.now().ms));
                let wait = Duration::from_millis(wait_ms.unwrap_or(0));
                tokio::select! {
                    biased;
                    () = notified => {}
                    () = tokio::time::sleep(wait) => {}
                }
            }
        }
    }

    /// Submits an event that may write to the shard of `id`.
    pub(crate) fn submit(
        &self,
        id: &str,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Response>>, ErrorCode> {
        self.submit_to(self.partition_for(id), event)
    }

    /// Submits a read-only event to the shard of `id`.
    pub(crate) fn submit_read(
        &self,
        id: &str,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Response>>, ErrorCode> {
        let shard = self.shared.shard(self.partition_for(id))?;
        shard.submit(self.shared.now(), Access::Read, None, event)
    }

    /// Submits a read-only event to every shard.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` if a shard is still loading, or a `required` partition is suspended or has just
    /// moved. `COORDINATOR_NOT_AVAILABLE` if the write queue of a shard is full or the coordinator has stopped.
    pub fn submit_read_all(
        &self,
        required: &[i32],
        event: impl Fn(Token) -> M::Event,
    ) -> Result<Vec<oneshot::Receiver<Reply<M::Response>>>, ErrorCode> {
        let shards = self.shared.all_shards(required)?;
        let now = self.shared.now();
        shards.iter().map(|shard| shard.submit(now, Access::Read, None, &event)).collect()
    }
}
