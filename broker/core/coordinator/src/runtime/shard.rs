//! A coordinator shard: one partition's state machine, log, pending requests and queued writes.
//!
//! No response exposes state that a failover could undo. See [`super::write_queue`].
//!
//! Under min ISR the log accepts no writes. Write requests are rejected before they reach the state machine, timers and
//! notifications are deferred, and reads continue.
//!
//! A failed write, a dropped write callback or a panic in the state machine closes the shard permanently. Pending
//! requests get an error, and the coordinator reloads the partition.

mod inner;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use controller::MetadataImage;
use node_common::callback::always_called;
use parking_lot::{Mutex, MutexGuard};
use protocol_codec::ErrorCode;
use storage::catch_panic;
use tokio::sync::oneshot;
use tracing::{debug, error};

use self::inner::ShardState;
use super::budget::Owner;
use super::log::{AppendDone, AppendError, CoordinatorLog, Write};
use super::machine::{Now, OutcomeOf, StateMachine, Token};

/// No deadline.
pub(super) const NEVER: i64 = i64::MAX;

/// The response to a request, or the error that prevented the shard from handling it.
pub type Reply<A> = Result<A, ErrorCode>;

/// Callbacks from a shard to its coordinator.
pub(super) trait ShardOwner: Send + Sync {
    /// The shard's next deadline changed to `at_ms`, which may be earlier than before.
    fn deadline_moved(&self, at_ms: i64);
    /// The shard failed and must be reloaded.
    fn shard_failed(&self, partition: i32, epoch: i32);
    /// The shard of `partition` has new background tasks.
    fn tasks_ready(&self, partition: i32);
}

/// Distinguishes a shard from earlier shards of the same partition, even in the same leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardNumber(pub(super) u64);

/// The identity of a shard.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShardInfo {
    pub(super) partition: i32,
    pub(super) epoch: i32,
    pub(super) number: ShardNumber,
}

pub(super) struct Shard<M: StateMachine> {
    info: ShardInfo,
    log: Arc<dyn CoordinatorLog>,
    owner: Arc<dyn ShardOwner>,
    deadline_ms: AtomicI64,
    /// Events without a reply, queued until the log accepts writes.
    notifications: Mutex<Vec<M::Event>>,
    inner: Mutex<ShardState<M>>,
}

/// Whether an event may write to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

impl<M: StateMachine> fmt::Debug for Shard<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard").field("info", &self.info).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Shard<M> {
    /// Starts a shard with a state machine that has replayed the whole log.
    pub(super) fn start(
        info: ShardInfo,
        machine: M,
        log: Arc<dyn CoordinatorLog>,
        owner: Arc<dyn ShardOwner>,
        now: Now,
    ) -> Arc<Self> {
        let mut inner = ShardState::new(machine);
        inner.reconfigure(&*log, info.partition);
        let shard = Arc::new(Self {
            info,
            log,
            owner,
            deadline_ms: AtomicI64::new(NEVER),
            notifications: Mutex::new(Vec::new()),
            inner: Mutex::new(inner),
        });
        shard.run(now, |machine| machine.on_loaded(now));
        shard.log.when_committed(info.partition, info.epoch, shard.append_callback());
        shard
    }

    pub(super) fn partition(&self) -> i32 {
        self.info.partition
    }

    pub(super) fn epoch(&self) -> i32 {
        self.info.epoch
    }

    pub(super) fn number(&self) -> ShardNumber {
        self.info.number
    }

    /// Returns when [`Shard::tick`] is due. Under min ISR there is no deadline: the ISR change wakes the timer task.
    pub(super) fn deadline_ms(&self) -> i64 {
        if self.log.has_enough_in_sync(self.info.partition) {
            self.deadline_ms.load(Ordering::Acquire)
        } else {
            NEVER
        }
    }

    /// Returns the error that closed the shard, if it failed.
    pub(super) fn failure(&self) -> Option<AppendError> {
        self.inner.lock().failure.clone()
    }

    /// Passes an event to the state machine and returns the receiver for the reply.
    pub(super) fn submit(
        self: &Arc<Self>,
        now: Now,
        access: Access,
        requester: Owner,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Response>>, ErrorCode> {
        let has_enough_in_sync = self.log.has_enough_in_sync(self.info.partition);
        let (sender, receiver) = oneshot::channel();
        let mut inner = self.inner.lock();
        if inner.writes.is_full() || (access == Access::Write && !has_enough_in_sync) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let token = Token(inner.next_token);
        inner.next_token += 1;
        inner.waiters.insert(token, sender);
        self.run_locked(inner, now, Some(token), |machine| {
            machine.handle_for(now, requester, event(token))
        });
        if !has_enough_in_sync {
            // Reject the request if it would wait for the in-flight write. A heartbeat has still renewed its session.
            self.inner.lock().reject(Some(token), ErrorCode::CoordinatorNotAvailable);
        }
        Ok(receiver)
    }

    /// Queues an event that has no reply, and handles it if the log accepts writes.
    pub(super) fn notify(self: &Arc<Self>, now: Now, event: M::Event) {
        self.notifications.lock().push(event);
        // Check the ISR after queueing. Otherwise the `tick` for an ISR expansion could run in between and miss the
        // event.
        self.handle_notifications(now);
    }

    /// Applies the current configs, and passes a metadata image to [`StateMachine::on_metadata`].
    pub(super) fn on_metadata(self: &Arc<Self>, now: Now, image: &Arc<MetadataImage>) {
        self.inner.lock().reconfigure(&*self.log, self.info.partition);
        self.run(now, |machine| {
            machine.on_metadata(now, image);
            OutcomeOf::<M>::default()
        });
    }

    /// Handles deferred events and expired timers.
    pub(super) fn tick(self: &Arc<Self>, now: Now) {
        self.handle_notifications(now);
        if self.deadline_ms() <= now.ms {
            self.run(now, |machine| machine.on_time(now));
        }
    }

    fn handle_notifications(self: &Arc<Self>, now: Now) {
        if !self.log.has_enough_in_sync(self.info.partition) {
            return;
        }
        let notifications = std::mem::take(&mut *self.notifications.lock());
        for event in notifications {
            self.run(now, |machine| machine.handle(now, event));
        }
    }

    /// Calls `visit` with the in-memory state machine, under the shard's lock.
    pub(super) fn visit(&self, visit: &mut impl FnMut(&M)) {
        if let Some(machine) = &self.inner.lock().machine {
            visit(machine);
        }
    }

    /// Takes the tasks that were released since the last call.
    pub(super) fn take_tasks(&self) -> Vec<M::Task> {
        std::mem::take(&mut self.inner.lock().tasks)
    }

    /// Closes the shard after a leader change or at shutdown.
    pub(super) fn close(&self, error: ErrorCode) {
        self.inner.lock().close(error);
        self.deadline_ms.store(NEVER, Ordering::Release);
    }

    fn run(self: &Arc<Self>, now: Now, step: impl FnOnce(&mut M) -> OutcomeOf<M>) {
        self.run_locked(self.inner.lock(), now, None, step);
    }

    /// Runs one step of the state machine. `request` is the request that caused it, if any.
    fn run_locked(
        self: &Arc<Self>,
        mut inner: MutexGuard<'_, ShardState<M>>,
        now: Now,
        request: Option<Token>,
        step: impl FnOnce(&mut M) -> OutcomeOf<M>,
    ) {
        let deadline_ms = match inner.step(now, step) {
            Ok(deadline_ms) => deadline_ms,
            Err(error) => {
                if error == AppendError::Panicked {
                    // A retriable error would make the client resend the request and cause the same panic.
                    inner.reject(request, ErrorCode::UnknownServerError);
                }
                return self.fail(inner, &error);
            }
        };
        let next = inner.writes.next();
        let has_tasks = !inner.tasks.is_empty();
        // Update under the lock, or an earlier step could overwrite this deadline.
        let has_moved = self.deadline_ms.swap(deadline_ms, Ordering::AcqRel) != deadline_ms;
        drop(inner);
        if has_moved {
            self.owner.deadline_moved(deadline_ms);
        }
        if has_tasks {
            self.owner.tasks_ready(self.info.partition);
        }
        self.append(next, request);
    }

    /// Starts the next write, if there is one. `request` is the request that the current thread is handling.
    fn append(self: &Arc<Self>, next: Option<Result<Write, AppendError>>, request: Option<Token>) {
        let write = match next {
            Some(Ok(write)) => write,
            Some(Err(error)) => return self.fail(self.inner.lock(), &error),
            None => return,
        };
        let ShardInfo { partition, epoch, .. } = self.info;
        let done = self.append_callback();
        // A panic drops `done`, which closes the shard. The caller continues.
        catch_panic(format_args!("an append to {}", M::TOPIC), || match request {
            Some(_) => self.log.append_for_request(partition, epoch, write, done),
            None => self.log.append(partition, epoch, write, done),
        });
    }

    /// Returns the callback for the completion of the in-flight write.
    fn append_callback(self: &Arc<Self>) -> AppendDone {
        let shard = Arc::clone(self);
        Box::new(always_called(move |result: Option<Result<(), AppendError>>| {
            shard.on_appended(result.unwrap_or(Err(AppendError::OutcomeUnknown)));
        }))
    }

    fn on_appended(self: &Arc<Self>, result: Result<(), AppendError>) {
        let mut inner = self.inner.lock();
        if let Err(error) = result {
            return self.fail(inner, &error);
        }
        let deferred = inner.writes.written();
        inner.deliver(deferred);
        let next = inner.writes.next();
        let has_tasks = !inner.tasks.is_empty();
        drop(inner);
        if has_tasks {
            self.owner.tasks_ready(self.info.partition);
        }
        self.append(next, None);
    }

    fn fail(&self, mut inner: MutexGuard<'_, ShardState<M>>, error: &AppendError) {
        let was_alive = inner.machine.is_some();
        if was_alive {
            inner.failure = Some(error.clone());
        }
        inner.close(error.error_code());
        drop(inner);
        self.deadline_ms.store(NEVER, Ordering::Release);
        if was_alive {
            let topic = M::TOPIC;
            let partition = self.info.partition;
            if *error == AppendError::NotLeader {
                // This is normal during a leader change, and the metadata update follows shortly.
                debug!("{topic}-{partition}: {error}");
            } else {
                error!("{topic}-{partition}: {error}; reloading the partition");
            }
            self.owner.shard_failed(self.info.partition, self.info.epoch);
        }
    }
}
