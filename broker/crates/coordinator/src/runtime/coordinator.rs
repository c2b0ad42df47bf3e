//! All shards of this broker: which partitions it leads, the one timer, loading.
//!
//! Leadership comes and goes by [`CoordinatorRuntime::elected`] and [`CoordinatorRuntime::resigned`]. The
//! broker runs [`CoordinatorRuntime::run`] once, as the only task here. Where nothing lives nothing runs:
//! the task sleeps until the earliest deadline of any shard, or for ever.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_common::principal::Principal;
use controller::MetadataImage;
use protocol_codec::ErrorCode;
use tokio::sync::oneshot;

use super::budget::Owner;
use super::log::CoordinatorLog;
use super::machine::{Now, StateMachine, Token};
use super::partition_for;
use super::shard::{Access, NEVER, Reply, Shard, ShardNumber};
use super::shared::{Shared, Slot};

/// Waits for a shard's answer, for as long as it takes: for others, for our disk. In Kafka
/// `offsets.commit.timeout.ms` ends every such wait; an answer that is given up although its record stays
/// would have the client do the same a second time, which only a commit of offsets bears.
pub async fn parked<A>(waiter: Result<oneshot::Receiver<Reply<A>>, ErrorCode>) -> Reply<A> {
    // The shard answers everyone, also when it ends.
    waiter?.await.unwrap_or(Err(ErrorCode::NotCoordinator))
}

/// Reads both clocks; the shell's, so that tests have their own.
pub type CoordinatorClock = Arc<dyn Fn() -> Now + Send + Sync>;

/// What a coordinator needs to know of its topic.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// How many partitions the topic is created with.
    pub partition_count: i32,
    /// Largest batch that it takes.
    pub batch_bytes_max: usize,
}

/// What the machine of a partition wants done.
#[derive(Debug, Clone)]
pub struct Ordered<O> {
    pub partition: i32,
    /// The leader epoch in which it was ordered.
    pub epoch: i32,
    /// Who ordered it. A partition that is loaded again orders again.
    pub shard: ShardNumber,
    pub order: O,
}

/// The coordinator of one internal topic, as far as this broker leads its partitions.
pub struct CoordinatorRuntime<M: StateMachine> {
    shared: Arc<Shared<M>>,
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
    /// A coordinator that leads nothing yet.
    pub fn new(config: M::Config, log: Arc<dyn CoordinatorLog>, clock: CoordinatorClock) -> Self {
        Self { shared: Arc::new(Shared::new(config, log, clock)), requester: None }
    }

    /// Returns a handle to the same coordinator that charges the state of its requests to `principal`.
    pub fn on_behalf_of(&self, principal: &Principal) -> Self {
        Self { shared: Arc::clone(&self.shared), requester: Some(principal.clone()) }
    }

    pub fn config(&self) -> &M::Config {
        &self.shared.config
    }

    /// How many partitions the topic has, once it exists; until then the configuration counts.
    pub fn set_partition_count(&self, count: i32) {
        if count > 0 {
            self.shared.partition_count.store(count, Ordering::Release);
        }
    }

    /// The partition whose leader coordinates the id.
    pub fn partition_for(&self, id: &str) -> i32 {
        partition_for(id, self.shared.partition_count.load(Ordering::Acquire))
    }

    /// This broker leads the partition from `epoch` on: it is loaded.
    pub fn elected(&self, partition: i32, epoch: i32) {
        let mut slots = self.shared.slots.write();
        match slots.get(&partition) {
            Some(slot) if slot.epoch() >= epoch => return,
            Some(Slot::Active(shard)) => shard.close(ErrorCode::NotCoordinator),
            Some(Slot::Loading { .. }) | None => {}
        }
        slots.insert(partition, Slot::Loading { epoch });
        drop(slots);
        if self.shared.log.is_empty(partition) {
            // The first id of a new cluster need not wait.
            let machine = M::new(Arc::clone(&self.shared.config));
            self.shared.serve(partition, epoch, machine);
        } else {
            self.shared.queue_load(partition, epoch);
        }
    }

    /// This broker does not lead the partition any more; whoever waits is sent elsewhere.
    pub fn resigned(&self, partition: i32) {
        let slot = self.shared.slots.write().remove(&partition);
        if let Some(Slot::Active(shard)) = slot {
            shard.close(ErrorCode::NotCoordinator);
        }
    }

    /// More replicas may be in sync: what was put off for want of them is done.
    pub fn replicas_changed(&self) {
        self.shared.wake.notify.notify_one();
    }

    /// Tells every machine, and those that are loaded from now on.
    pub(crate) fn tell_metadata(&self, image: &Arc<MetadataImage>) {
        *self.shared.image.lock() = Arc::clone(image);
        for shard in self.shared.active_shards() {
            shard.learn(self.shared.now(), image);
        }
    }

    /// Hands an event that nobody waits for to every shard.
    pub fn tell_all(&self, event: impl Fn() -> M::Event) {
        for shard in self.shared.active_shards() {
            shard.tell(self.shared.now(), event());
        }
    }

    /// Shows `visit` the machine of every partition that this broker coordinates, in memory: durable or not.
    pub fn visit_machines(&self, mut visit: impl FnMut(&M)) {
        for shard in self.shared.active_shards() {
            shard.visit(&mut visit);
        }
    }

    /// How many partitions this broker coordinates, and how many it has yet to load.
    pub fn partitions(&self) -> (usize, usize) {
        let slots = self.shared.slots.read();
        let active = slots.values().filter(|slot| matches!(slot, Slot::Active(_))).count();
        (active, slots.len() - active)
    }

    /// Ends all shards; whoever waits is told to look for another coordinator.
    pub fn stop(&self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        let slots = std::mem::take(&mut *self.shared.slots.write());
        for slot in slots.into_values() {
            if let Slot::Active(shard) = slot {
                shard.close(ErrorCode::NotCoordinator);
            }
        }
        self.shared.wake.notify.notify_one();
        self.shared.has_orders.notify_one();
    }

    /// Waits for what the machines want done; nothing more comes after [`CoordinatorRuntime::stop`]. For
    /// one task. Orders of a shard that ends are forgotten: who loads it next orders again.
    pub async fn orders(&self) -> Vec<Ordered<M::Order>> {
        while !self.shared.is_stopped.load(Ordering::Acquire) {
            let shards = self.shared.active_shards();
            let of_shard = |shard: &Arc<Shard<M>>| {
                let (partition, epoch) = (shard.partition(), shard.epoch());
                let (shard, orders) = (shard.number(), shard.take_orders().into_iter());
                orders.map(move |order| Ordered { partition, epoch, shard, order })
            };
            let orders: Vec<_> = shards.iter().flat_map(of_shard).collect();
            if !orders.is_empty() {
                return orders;
            }
            self.shared.has_orders.notified().await;
        }
        Vec::new()
    }

    /// Hands an event that nobody waits for to this very shard, if it still serves.
    pub fn tell(&self, partition: i32, shard: ShardNumber, event: M::Event) {
        if let Some(shard) = self.shared.numbered(partition, shard) {
            shard.tell(self.shared.now(), event);
        }
    }

    /// Whether the shard is there that ordered something; if not, nobody wants it any more.
    pub fn serves(&self, partition: i32, shard: ShardNumber) -> bool {
        self.shared.numbered(partition, shard).is_some()
    }

    /// Hands an event that writes to the shard of a partition.
    pub(crate) fn submit_to(
        &self,
        partition: i32,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Answer>>, ErrorCode> {
        let shard = self.shared.shard(partition)?;
        shard.submit(self.shared.now(), Access::Write, self.requester.clone(), event)
    }

    /// Runs timers and loads until [`CoordinatorRuntime::stop`]. To be spawned once.
    pub async fn run(self) {
        self.run_with(|load| drop(tokio::task::spawn_blocking(load))).await;
    }

    /// Like [`CoordinatorRuntime::run`], but passes blocking loads to `spawn`, which must run them later.
    pub async fn run_with(self, spawn: impl Fn(Box<dyn FnOnce() + Send>)) {
        let shared = self.shared;
        while !shared.is_stopped.load(Ordering::Acquire) {
            shared.start_loads(&spawn);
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
                    () = notified => {}
                    () = tokio::time::sleep(wait) => {}
                }
            }
        }
    }

    /// Hands an event that may write to the shard of the id.
    pub(crate) fn submit(
        &self,
        id: &str,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Answer>>, ErrorCode> {
        self.submit_to(self.partition_for(id), event)
    }

    /// Hands an event that writes nothing to the shard of the id.
    pub(crate) fn ask(
        &self,
        id: &str,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Answer>>, ErrorCode> {
        let shard = self.shared.shard(self.partition_for(id))?;
        shard.submit(self.shared.now(), Access::Read, None, event)
    }

    /// Hands an event that writes nothing to every shard; an error if one is still loading.
    pub fn ask_all(
        &self,
        event: impl Fn(Token) -> M::Event,
    ) -> Result<Vec<oneshot::Receiver<Reply<M::Answer>>>, ErrorCode> {
        let is_loading = |slot: &Slot<M>| matches!(slot, Slot::Loading { .. });
        if self.shared.slots.read().values().any(is_loading) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let now = self.shared.now();
        let shards = self.shared.active_shards();
        shards.iter().map(|shard| shard.submit(now, Access::Read, None, &event)).collect()
    }
}
