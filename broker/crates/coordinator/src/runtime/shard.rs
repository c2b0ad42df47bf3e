//! One partition's machine with its log: who waits, what is being written, what comes next.
//!
//! Nothing is answered, and nothing read, that a failover could take back: see [`super::queue`].
//!
//! While too few replicas are in sync, the log takes nothing: what would write is refused before the
//! machine hears of it, and timers and what nobody waits for are put off. Reads go on.
//!
//! A failed write, one that nobody will say the end of, or a panic inside the machine ends the
//! shard: whoever waits gets an error, and the coordinator loads the partition again. A shard that
//! has ended stays so.

mod inner;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use broker_common::callback::surely_called;
use controller::MetadataImage;
use parking_lot::{Mutex, MutexGuard};
use protocol_codec::ErrorCode;
use storage::attempt;
use tokio::sync::oneshot;
use tracing::{debug, error};

use self::inner::Inner;
use super::budget::Owner;
use super::log::{AppendDone, AppendError, CoordinatorLog, Write};
use super::machine::{Now, OutcomeOf, StateMachine, Token};

/// No deadline.
pub(super) const NEVER: i64 = i64::MAX;

/// What a client that waits gets: its answer, or why the shard cannot give one.
pub type Reply<A> = Result<A, ErrorCode>;

/// What a shard tells its coordinator.
pub(super) trait ShardOwner: Send + Sync {
    /// The shard wants to be called at `at_ms`, which may be sooner than before.
    fn deadline_moved(&self, at_ms: i64);
    /// The shard has ended by itself and has to be loaded again.
    fn shard_failed(&self, partition: i32, epoch: i32);
    /// There are orders to take.
    fn has_ordered(&self);
}

/// Tells a shard from the one that served the same partition before, perhaps in the same epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardNumber(pub(super) u64);

/// Which partition, as leader of which epoch, and the largest batch that it takes.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShardAt {
    pub(super) partition: i32,
    pub(super) epoch: i32,
    pub(super) number: ShardNumber,
    pub(super) batch_bytes_max: usize,
}

pub(super) struct Shard<M: StateMachine> {
    at: ShardAt,
    log: Arc<dyn CoordinatorLog>,
    owner: Arc<dyn ShardOwner>,
    deadline_ms: AtomicI64,
    /// What nobody waits for, until the log takes writes.
    told: Mutex<Vec<M::Event>>,
    inner: Mutex<Inner<M>>,
}

/// What an event may do to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

impl<M: StateMachine> fmt::Debug for Shard<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shard").field("at", &self.at).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Shard<M> {
    /// A shard around a machine that has replayed its whole log.
    pub(super) fn start(
        at: ShardAt,
        machine: M,
        log: Arc<dyn CoordinatorLog>,
        owner: Arc<dyn ShardOwner>,
        now: Now,
    ) -> Arc<Self> {
        let inner = Inner::new(machine, at.batch_bytes_max);
        let shard = Arc::new(Self {
            at,
            log,
            owner,
            deadline_ms: AtomicI64::new(NEVER),
            told: Mutex::new(Vec::new()),
            inner: Mutex::new(inner),
        });
        shard.run(now, |machine| machine.on_loaded(now));
        shard.log.when_committed(at.partition, at.epoch, shard.appended());
        shard
    }

    pub(super) fn partition(&self) -> i32 {
        self.at.partition
    }

    pub(super) fn epoch(&self) -> i32 {
        self.at.epoch
    }

    pub(super) fn number(&self) -> ShardNumber {
        self.at.number
    }

    /// When [`Shard::tick`] is to be called. While too few replicas are in sync: when that changes.
    pub(super) fn deadline_ms(&self) -> i64 {
        if self.log.has_enough_in_sync(self.at.partition) {
            self.deadline_ms.load(Ordering::Acquire)
        } else {
            NEVER
        }
    }

    /// Why the shard has ended by itself, if it has.
    pub(super) fn failure(&self) -> Option<AppendError> {
        self.inner.lock().failure.clone()
    }

    /// Hands an event to the machine; the reply comes through the channel.
    pub(super) fn submit(
        self: &Arc<Self>,
        now: Now,
        access: Access,
        requester: Owner,
        event: impl FnOnce(Token) -> M::Event,
    ) -> Result<oneshot::Receiver<Reply<M::Answer>>, ErrorCode> {
        let has_enough_in_sync = self.log.has_enough_in_sync(self.at.partition);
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
            // Who would have to wait for what is in flight. A heartbeat was heard all the same.
            self.inner.lock().refuse(Some(token), ErrorCode::CoordinatorNotAvailable);
        }
        Ok(receiver)
    }

    /// Hands over an event that nobody waits for.
    pub(super) fn tell(self: &Arc<Self>, now: Now, event: M::Event) {
        self.told.lock().push(event);
        // After that: when replicas come back before this, `tick` is called before it too.
        self.hear(now);
    }

    /// Tells the machine of the cluster; see [`StateMachine::learn`].
    pub(super) fn learn(self: &Arc<Self>, now: Now, image: &Arc<MetadataImage>) {
        self.run(now, |machine| {
            machine.learn(now, image);
            OutcomeOf::<M>::default()
        });
    }

    /// Does what is due or was put off.
    pub(super) fn tick(self: &Arc<Self>, now: Now) {
        self.hear(now);
        if self.deadline_ms() <= now.ms {
            self.run(now, |machine| machine.on_time(now));
        }
    }

    fn hear(self: &Arc<Self>, now: Now) {
        if !self.log.has_enough_in_sync(self.at.partition) {
            return;
        }
        let told = std::mem::take(&mut *self.told.lock());
        for event in told {
            self.run(now, |machine| machine.handle(now, event));
        }
    }

    /// Shows `visit` the machine as it is in memory, under the shard's lock.
    pub(super) fn visit(&self, visit: &mut impl FnMut(&M)) {
        if let Some(machine) = &self.inner.lock().machine {
            visit(machine);
        }
    }

    /// What the machine has ordered since the last call.
    pub(super) fn take_orders(&self) -> Vec<M::Order> {
        std::mem::take(&mut self.inner.lock().orders)
    }

    /// Ends the shard: the partition is led by another now, or the broker stops.
    pub(super) fn close(&self, error: ErrorCode) {
        self.inner.lock().end(error);
        self.deadline_ms.store(NEVER, Ordering::Release);
    }

    fn run(self: &Arc<Self>, now: Now, step: impl FnOnce(&mut M) -> OutcomeOf<M>) {
        self.run_locked(self.inner.lock(), now, None, step);
    }

    /// Has the machine take a step. `asker` is whose request it is, if it is one.
    fn run_locked(
        self: &Arc<Self>,
        mut inner: MutexGuard<'_, Inner<M>>,
        now: Now,
        asker: Option<Token>,
        step: impl FnOnce(&mut M) -> OutcomeOf<M>,
    ) {
        let deadline_ms = match inner.step(now, step) {
            Ok(deadline_ms) => deadline_ms,
            Err(error) => {
                if error == AppendError::Panicked {
                    // Who is sent elsewhere asks again, and this request would do it again.
                    inner.refuse(asker, ErrorCode::UnknownServerError);
                }
                return self.fail(inner, &error);
            }
        };
        let next = inner.writes.next();
        let has_orders = !inner.orders.is_empty();
        // Under the lock, or the deadline of an earlier step may be the one that stays.
        let has_moved = self.deadline_ms.swap(deadline_ms, Ordering::AcqRel) != deadline_ms;
        drop(inner);
        if has_moved {
            self.owner.deadline_moved(deadline_ms);
        }
        if has_orders {
            self.owner.has_ordered();
        }
        self.append(next, asker);
    }

    /// Starts the next write, if there is one. `request` is the request that the current thread is handling.
    fn append(self: &Arc<Self>, next: Option<Result<Write, AppendError>>, request: Option<Token>) {
        let write = match next {
            Some(Ok(write)) => write,
            Some(Err(error)) => return self.fail(self.inner.lock(), &error),
            None => return,
        };
        let ShardAt { partition, epoch, .. } = self.at;
        let done = self.appended();
        // A panic has dropped `done`, which ends the shard; who called goes on.
        attempt(format_args!("an append to {}", M::TOPIC), || match request {
            Some(_) => self.log.append_for_request(partition, epoch, write, done),
            None => self.log.append(partition, epoch, write, done),
        });
    }

    /// To be called when what is in flight is committed.
    fn appended(self: &Arc<Self>) -> AppendDone {
        let shard = Arc::clone(self);
        Box::new(surely_called(move |result: Option<Result<(), AppendError>>| {
            shard.on_appended(result.unwrap_or(Err(AppendError::Unanswered)));
        }))
    }

    fn on_appended(self: &Arc<Self>, result: Result<(), AppendError>) {
        let mut inner = self.inner.lock();
        if let Err(error) = result {
            return self.fail(inner, &error);
        }
        let due = inner.writes.written();
        inner.deliver(due);
        let next = inner.writes.next();
        let has_orders = !inner.orders.is_empty();
        drop(inner);
        if has_orders {
            self.owner.has_ordered();
        }
        self.append(next, None);
    }

    fn fail(&self, mut inner: MutexGuard<'_, Inner<M>>, error: &AppendError) {
        let was_alive = inner.machine.is_some();
        if was_alive {
            inner.failure = Some(error.clone());
        }
        inner.end(error.error_code());
        drop(inner);
        self.deadline_ms.store(NEVER, Ordering::Release);
        if was_alive {
            let (topic, partition) = (M::TOPIC, self.at.partition);
            if *error == AppendError::NotLeader {
                // As in every change of leader: the metadata say so in a moment.
                debug!("{topic}-{partition}: {error}");
            } else {
                error!("{topic}-{partition}: {error}; reloading the partition");
            }
            self.owner.shard_failed(self.at.partition, self.at.epoch);
        }
    }
}
