//! The state under a shard's lock: the state machine and its pending requests.

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use protocol_codec::ErrorCode;
use tokio::sync::oneshot;

use super::{NEVER, Reply};
use crate::runtime::log::AppendError;
use crate::runtime::machine::{Now, OutcomeOf, StateMachine, Token};
use crate::runtime::queue::{Due, WriteQueue};

pub(super) struct Inner<M: StateMachine> {
    /// `None` after the shard has closed.
    pub(super) machine: Option<Box<M>>,
    /// The error that closed the shard, unless the coordinator closed it.
    pub(super) failure: Option<AppendError>,
    pub(super) next_token: u64,
    pub(super) waiters: HashMap<Token, oneshot::Sender<Reply<M::Answer>>>,
    pub(super) writes: WriteQueue<M>,
    /// Released background tasks that have not been taken yet.
    pub(super) orders: Vec<M::Order>,
}

impl<M: StateMachine> Inner<M> {
    pub(super) fn new(machine: M, batch_bytes_max: usize) -> Self {
        Self {
            machine: Some(Box::new(machine)),
            failure: None,
            next_token: 0,
            waiters: HashMap::new(),
            writes: WriteQueue::after_replay(batch_bytes_max),
            orders: Vec::new(),
        }
    }

    /// Runs one step and returns the next deadline. After an error the shard must close, because the step may be
    /// partially applied.
    pub(super) fn step(
        &mut self,
        now: Now,
        step: impl FnOnce(&mut M) -> OutcomeOf<M>,
    ) -> Result<i64, AppendError> {
        let Some(mut machine) = self.machine.take() else { return Err(AppendError::NotLeader) };
        let stepped = catch_unwind(AssertUnwindSafe(|| {
            let outcome = step(&mut machine);
            let due = self.writes.push(outcome, now)?;
            self.deliver(due);
            Ok(machine.next_deadline().unwrap_or(NEVER))
        }));
        self.machine = Some(machine);
        stepped.unwrap_or(Err(AppendError::Panicked))
    }

    pub(super) fn deliver(&mut self, due: Due<M>) {
        for (token, answer) in due.replies {
            if let Some(waiter) = self.waiters.remove(&token) {
                // The client may have disconnected.
                let _ = waiter.send(Ok(answer));
            }
        }
        self.orders.extend(due.orders);
    }

    /// Fails one pending request with `error`.
    pub(super) fn refuse(&mut self, token: Option<Token>, error: ErrorCode) {
        if let Some(waiter) = token.and_then(|token| self.waiters.remove(&token)) {
            let _ = waiter.send(Err(error));
        }
    }

    pub(super) fn end(&mut self, error: ErrorCode) {
        self.machine = None;
        self.writes = WriteQueue::after_replay(0);
        self.orders.clear();
        for (_, waiter) in self.waiters.drain() {
            let _ = waiter.send(Err(error));
        }
    }
}
