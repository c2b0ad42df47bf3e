//! Schedules partition loads on a bounded number of blocking threads, and retries failed ones.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::ErrorCode;
use tracing::{error, info};

use super::load::load;
use super::log::{AppendError, ReplayError};
use super::machine::StateMachine;
use super::shard::{Shard, ShardInfo, ShardNumber, ShardOwner};
use super::shared::{RuntimeState, ShardSlot};

/// The backoff after a failed load.
const RELOAD_DELAY_MS: i64 = 10_000;

/// The backoff while the leader of a partition is suspended, for example because its broker is isolated.
const SUSPENDED_DELAY_MS: i64 = 250;

/// The minimum time between two reloads of a partition whose shard has failed.
const RELOAD_INTERVAL_MS: i64 = 500;

/// The maximum number of concurrent loads.
const LOADERS_MAX: usize = 4;

impl<M: StateMachine> RuntimeState<M> {
    pub(super) fn queue_load(&self, partition: i32, epoch: i32) {
        self.loads.lock().queue.push_back((partition, epoch));
        self.wake.notify.notify_one();
    }

    /// Reloads a partition whose shard has failed. A shard may write as soon as it is loaded, so without a backoff it
    /// would fail in a loop while the partition is below its min ISR or its disk is full.
    pub(super) fn reload(&self, partition: i32, epoch: i32) {
        let now_ms = self.now().ms;
        let mut loads = self.loads.lock();
        let next_ms = loads.next_reload_ms.entry(partition).or_insert(now_ms);
        let delay_ms = (*next_ms - now_ms).clamp(0, RELOAD_INTERVAL_MS);
        *next_ms = now_ms + delay_ms + RELOAD_INTERVAL_MS;
        drop(loads);
        if delay_ms == 0 {
            self.queue_load(partition, epoch);
        } else {
            self.load_after(delay_ms, partition, epoch);
        }
    }

    /// Queues the retries that are due and starts loader threads.
    pub(super) fn start_loads(self: &Arc<Self>) {
        let now = self.now();
        let mut loads = self.loads.lock();
        while loads.retry.first().is_some_and(|(at_ms, _, _)| *at_ms <= now.ms) {
            let again = loads.retry.pop_first();
            loads.queue.extend(again.map(|(_, partition, epoch)| (partition, epoch)));
        }
        let idle = loads.queue.len().min(LOADERS_MAX).saturating_sub(loads.running);
        for _ in 0..idle {
            loads.running += 1;
            let shared = Arc::clone(self);
            tokio::task::spawn_blocking(move || shared.run_loads());
        }
    }

    pub(super) fn run_loads(self: Arc<Self>) {
        loop {
            let mut loads = self.loads.lock();
            let Some((partition, epoch)) = loads.queue.pop_front() else {
                loads.running -= 1;
                return;
            };
            drop(loads);
            self.load_one(partition, epoch);
        }
    }

    pub(super) fn load_one(self: &Arc<Self>, partition: i32, epoch: i32) {
        if !self.slots.read().get(&partition).is_some_and(|slot| slot.is_loading(epoch)) {
            return;
        }
        let started = self.now();
        let loaded =
            catch_unwind(AssertUnwindSafe(|| load(&self.config, &*self.log, partition, epoch)));
        match loaded.unwrap_or(Err(ReplayError::Panicked)) {
            Ok((machine, records)) => {
                let now = self.now();
                if records > 0 {
                    info!(
                        "Finished loading of metadata from {}-{partition} with epoch {epoch} in {} \
                         milliseconds, {records} records",
                        M::TOPIC,
                        now.ms.saturating_sub(started.ms)
                    );
                }
                self.activate(partition, epoch, machine);
            }
            Err(ReplayError::NotLeader) => {
                let mut slots = self.slots.write();
                if slots.get(&partition).is_some_and(|slot| slot.is_loading(epoch)) {
                    slots.remove(&partition);
                }
            }
            Err(error) => self.schedule_retry(partition, epoch, &error),
        }
    }

    /// Activates a loaded state machine, unless leadership changed during the load.
    pub(super) fn activate(self: &Arc<Self>, partition: i32, epoch: i32, mut machine: M) {
        let image = self.image.lock().clone();
        machine.on_metadata(self.now(), &image);
        let number = ShardNumber(self.shards_started.fetch_add(1, Ordering::Relaxed));
        let info = ShardInfo { partition, epoch, number };
        let owner: Arc<dyn ShardOwner> = Arc::clone(self) as _;
        let shard = Shard::start(info, machine, Arc::clone(&self.log), owner, self.now());
        let mut slots = self.slots.write();
        // Check under the lock, so that a shard that fails later is already in `slots` and gets reloaded.
        match shard.failure() {
            None => {}
            Some(AppendError::NotLeader) => {
                drop(slots);
                // The load does nothing if another broker is now the leader.
                return self.load_after(SUSPENDED_DELAY_MS, partition, epoch);
            }
            Some(error) => {
                drop(slots);
                return self.schedule_retry(partition, epoch, &error);
            }
        }
        if slots.get(&partition).is_some_and(|slot| slot.is_loading(epoch)) {
            slots.insert(partition, ShardSlot::Active(Arc::clone(&shard)));
            // The shard may have scheduled tasks before it was in `slots`.
            self.tasks_ready(partition);
        } else {
            shard.close(ErrorCode::NotCoordinator);
        }
        drop(slots);
        // A concurrent metadata update may have missed this shard.
        let newest = self.image.lock().clone();
        if !Arc::ptr_eq(&newest, &image) {
            shard.on_metadata(self.now(), &newest);
        }
        self.wake.notify.notify_one();
    }

    pub(super) fn schedule_retry(&self, partition: i32, epoch: i32, error: &dyn fmt::Display) {
        error!("Failed to load {}-{partition}: {error}", M::TOPIC);
        self.load_after(RELOAD_DELAY_MS, partition, epoch);
    }

    pub(super) fn load_after(&self, delay_ms: i64, partition: i32, epoch: i32) {
        let at_ms = self.now().ms.saturating_add(delay_ms);
        self.loads.lock().retry.insert((at_ms, partition, epoch));
        self.wake.notify.notify_one();
    }
}
