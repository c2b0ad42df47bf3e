//! A thread that generates random operations, executes them and records their outcomes.
//!
//! After an unknown outcome, the worker continues as a new process with a new client. That has the same transactional
//! ID, so it fences the requests of its predecessor that are still in flight.

use std::time::{Duration, Instant};

use seeded_rng::SeededRng;

use super::clients::{Binding, Recorder, WORKERS};
use super::execute::{Ending, fetch_offsets, poll_without_commit, send_or_poll, transact};
use super::session::{Call, Session};
use super::{Action, KEYS, Key, Offsets, Operation, Outcome, Step};
use crate::process::TEST_TIMEOUT;

/// The number of threads of a workload: its workers and its final reader. As in Jepsen, it separates the process
/// numbers of one thread.
const CONCURRENCY: u32 = WORKERS + 1;

/// The longest pause before an operation. It keeps the load low enough for the nodes to handle faults.
const PAUSE_MAX_MS: u64 = 80;

const TRANSACTION_STEPS_MAX: u64 = 6;

/// The limit for an operation without a transaction. Its sends are in flight together.
const SENDS_MAX: u64 = 24;

pub(super) struct Worker<'a> {
    recorder: &'a Recorder,
    numbers: SeededRng,
    process: u32,
    group: u32,
    session: Option<Session>,
}

impl<'a> Worker<'a> {
    /// Creates the worker with this index. The index [`WORKERS`] is that of the final reader.
    pub(super) fn new(recorder: &'a Recorder, index: u32, numbers: SeededRng) -> Self {
        let is_shared = index < WORKERS && recorder.workload.binding != Binding::Assign;
        let group = if is_shared { 0 } else { index };
        Self { recorder, numbers, process: index, group, session: None }
    }

    /// Executes random operations until the load stops. A last operation then writes to every key. It follows all
    /// transactions of this worker in the log, so the final read reaches it only if none of them hangs.
    pub(super) fn run(mut self) {
        while !self.recorder.is_stopped() {
            if self.connect() {
                self.execute_random();
            }
        }
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            let sends = KEYS.map(|key| self.new_send(key)).collect();
            if self.connect() && self.execute(sends, Ending::Commit) == Outcome::Ok {
                return;
            }
            assert!(Instant::now() < deadline, "no write succeeds: {}", self.recorder.describe());
        }
    }

    /// Reads all keys from the beginning, up to the offsets in `last`. If it times out, the checker reports the rest.
    pub(super) fn read_to_end(mut self, last: &Offsets) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut unread = last.clone();
        while !unread.is_empty() && Instant::now() < deadline {
            if self.session.is_none() {
                unread.clone_from(last);
            }
            if self.connect() {
                self.record(Action::Steps, vec![Step::Poll(None)], |session, operation| {
                    poll_without_commit(session, operation);
                    for record in operation.polled() {
                        unread.retain(|key, last| *key != record.key || *last > record.offset);
                    }
                });
            }
        }
    }

    /// Pauses, and starts a client if the last one has crashed. Returns whether there is a client.
    fn connect(&mut self) -> bool {
        std::thread::sleep(Duration::from_millis(self.numbers.below(PAUSE_MAX_MS)));
        if self.session.is_some() {
            return true;
        }
        let index = self.process % CONCURRENCY;
        let workload = self.recorder.workload;
        let is_transactional = workload.is_transactional && index < WORKERS;
        self.session = Some(self.recorder.open(self.group, is_transactional.then_some(index)));
        let (action, call) = match workload.binding {
            // The final reader's group has no offsets.
            _ if index == WORKERS => (Action::AssignFromBeginning, Call::Assign),
            Binding::Assign => (Action::Assign, Call::Assign),
            Binding::ClassicGroup | Binding::ConsumerGroup => (Action::Subscribe, Call::Subscribe),
        };
        self.record(action, Vec::new(), |session, operation| {
            let calls = is_transactional.then_some(Call::InitTransactions).into_iter();
            operation.error = calls.chain([call]).find_map(|call| session.call(call).err());
            if operation.error.is_some() {
                operation.outcome = Outcome::Unknown;
            }
        });
        self.session.is_some()
    }

    fn execute_random(&mut self) {
        if self.numbers.one_in(16) {
            self.record(Action::FetchOffsets, Vec::new(), fetch_offsets);
            return;
        }
        let is_transactional = self.recorder.workload.is_transactional;
        let ending = match self.numbers.below(256) {
            0 => Ending::CrashEarly,
            1 if is_transactional => Ending::CrashBeforeCommit,
            2..4 if is_transactional => Ending::CrashDuringCommit,
            4..20 if is_transactional => Ending::Abort,
            20..28 if is_transactional => Ending::AbortEarly,
            _ => Ending::Commit,
        };
        let steps = if is_transactional {
            let count = 1 + self.numbers.below(TRANSACTION_STEPS_MAX);
            let step =
                |_| if self.numbers.one_in(3) { Step::Poll(None) } else { self.random_send() };
            (0..count).map(step).collect()
        } else if ending == Ending::Commit && self.numbers.one_in(2) {
            vec![Step::Poll(None)]
        } else {
            (0..=self.numbers.below(SENDS_MAX)).map(|_| self.random_send()).collect()
        };
        self.execute(steps, ending);
    }

    fn random_send(&mut self) -> Step {
        let key = Key::try_from(self.numbers.index(KEYS.len())).expect("there are few keys");
        self.new_send(key)
    }

    fn new_send(&self, key: Key) -> Step {
        Step::Send { key, value: self.recorder.new_value(), offset: None }
    }

    fn execute(&mut self, steps: Vec<Step>, ending: Ending) -> Outcome {
        let is_transactional = self.recorder.workload.is_transactional;
        let execute = if is_transactional { transact } else { send_or_poll };
        self.record(Action::Steps, steps, |session, operation| execute(session, operation, ending))
    }

    /// Executes and records an operation, which succeeds unless `execute` changes its outcome.
    fn record(
        &mut self,
        action: Action,
        steps: Vec<Step>,
        execute: impl FnOnce(&mut Session, &mut Operation),
    ) -> Outcome {
        let mut session = self.session.take().expect("the worker has a client");
        let process = self.process;
        let group = self.group;
        let new = |action| Operation {
            invoked: self.recorder.now(),
            ..Operation::new(process, group, action)
        };
        let mut operation = Operation { steps, ..new(action) };
        execute(&mut session, &mut operation);
        let outcome = operation.outcome;
        self.recorder.complete(operation);
        if outcome != Outcome::Unknown {
            if session.is_usable() {
                self.session = Some(session);
                return outcome;
            }
            self.recorder.complete(Operation { outcome: Outcome::Unknown, ..new(Action::Crash) });
        }
        self.process += CONCURRENCY;
        outcome
    }
}
