//! Plants one error of each kind in a copy of a history, to prove that the checker would have found it there.

use std::time::Duration;

use super::check::{Kind, find_anomalies};
use super::{Action, History, Key, Offsets, Operation, Outcome, Rebalance, Record, Step};

/// The key whose records the errors affect.
const KEY: Key = 0;

/// The process, group, offset and value from which planted ones count. No run reaches it.
const UNUSED: u32 = 1_000_000_000;

/// Changes a history, given the records of [`KEY`] that its successful operations have sent, in the order of the log.
type Plant = fn(&mut History, &[Record]);

const ERRORS: [(Kind, Plant); 23] = [
    (Kind::InconsistentOffsets, |history, log| {
        append(history, 0, [poll([Record { offset: log[0].offset, ..log[1] }])]);
    }),
    (Kind::Duplicate, |history, log| {
        append(history, 0, [poll([Record { offset: UNUSED.into(), ..log[0] }])]);
    }),
    (Kind::LostWrite, |history, log| hide(history, |record| record == log[0])),
    (Kind::Unseen, |history, log| hide(history, |it| it.key == KEY && it >= log[2])),
    (Kind::UnknownValue, |history, _| {
        append(history, 0, [poll([new_record(0)])]);
    }),
    (Kind::AbortedRead, |history, log| writer(history, log[0]).outcome = Outcome::Failed),
    (Kind::PrecommittedRead, |history, log| writer(history, log[0]).steps.push(poll([log[0]]))),
    (Kind::TornTransaction, |history, log| {
        let transaction = writer(history, log[0]);
        transaction.outcome = Outcome::Unknown;
        transaction.steps.push(send(new_record(0)));
    }),
    (Kind::PollSkip, |history, log| {
        append(history, 0, [poll([log[0]])]);
        append(history, 0, [poll([log[2]])]);
    }),
    (Kind::NonmonotonicPoll, |history, log| {
        append(history, 0, [poll([log[1]])]);
        append(history, 0, [poll([log[1]])]);
    }),
    (Kind::InternalPollSkip, |history, log| {
        append(history, 0, [poll([log[0], log[2]])]);
    }),
    (Kind::InternalNonmonotonicPoll, |history, log| {
        append(history, 0, [poll([log[1]]), poll([log[0]])]);
    }),
    (Kind::NonmonotonicSend, |history, log| {
        let process = writer(history, log[0]).process;
        append(history, 0, [send(Record { offset: -1, ..new_record(0) })]).process = process;
    }),
    (Kind::InternalNonmonotonicSend, |history, log| {
        writer(history, log[0]).steps.insert(0, send(new_record(0)));
    }),
    (Kind::CircularRead, |history, _| {
        append(history, 0, [send(new_record(0)), poll([new_record(1)])]);
        append(history, 1, [send(new_record(1)), poll([new_record(0)])]);
    }),
    (Kind::CommitWentBack, |history, log| fetch_offset(history, log[0].offset)),
    (Kind::AbortedCommit, |history, _| {
        let aborted = append(history, 0, []);
        aborted.group = 0;
        aborted.outcome = Outcome::Failed;
        aborted.offsets.insert(KEY, UNUSED.into());
        fetch_offset(history, UNUSED.into());
    }),
    (Kind::ConsumedTwice, |history, log| {
        append(history, 0, [poll([log[0]])]).group = 0;
        append(history, 1, [poll([log[0]])]).group = 0;
    }),
    (Kind::NotConsumed, |history, log| {
        let consumers = history.operations.iter_mut().filter(|operation| operation.group == 0);
        consumers.for_each(|operation| retain_polled(operation, |record| record != log[0]));
    }),
    (Kind::JumpAfterRebalance, |history, log| {
        append(history, 0, [poll([log[0]])]);
        let rebalance = Rebalance { is_revocation: false, keys: vec![KEY] };
        append(history, 0, [poll([log[2]])]).rebalances.push(rebalance);
    }),
    (Kind::InternalSendSkip, interleave),
    (Kind::WriteCycle, interleave),
    (Kind::WriteReadCycle, |history, _| {
        append(history, 0, [send(new_record(0)), poll([new_record(1)])]);
        append(history, 1, [send(new_record(1))]);
    }),
];

/// Returns the kinds of planted errors that the checker does not find, which should be none.
///
/// # Panics
/// Unless the history is transactional and has three committed records of key 0. Group 0 must have consumed two.
#[must_use]
pub fn undetected_errors(history: &History) -> Vec<Kind> {
    let successes = history.operations.iter().filter(|it| it.outcome == Outcome::Ok);
    let mut log: Vec<Record> =
        successes.flat_map(Operation::acknowledged).filter(|it| it.key == KEY).collect();
    log.sort_unstable();
    assert!(history.is_transactional && log.len() >= 3, "errors need three transactional records");
    let original = find_anomalies(history);
    let is_undetected = |(kind, plant): &(Kind, Plant)| {
        let mut copy = history.clone();
        plant(&mut copy, &log);
        let [before, after] = [&original, &find_anomalies(&copy)]
            .map(|found| found.iter().filter(|anomaly| anomaly.kind == *kind).count());
        after <= before
    };
    ERRORS.into_iter().filter(is_undetected).map(|(kind, _)| kind).collect()
}

fn interleave(history: &mut History, _: &[Record]) {
    append(history, 0, [send(new_record(0)), send(new_record(2))]);
    append(history, 1, [send(new_record(1))]);
}

/// Returns a record after the end of the log.
fn new_record(number: u32) -> Record {
    Record { key: KEY, offset: (UNUSED + number).into(), value: (UNUSED + number).into() }
}

pub(super) fn send(Record { key, offset, value }: Record) -> Step {
    Step::Send { key, value, offset: Some(offset) }
}

pub(super) fn poll(records: impl Into<Vec<Record>>) -> Step {
    Step::Poll(Some(records.into()))
}

/// Appends a successful operation of a new process and a new group.
fn append(history: &mut History, process: u32, steps: impl Into<Vec<Step>>) -> &mut Operation {
    let end = history.operations.last().map(|operation| operation.completed).unwrap_or_default();
    let time = end + Duration::from_secs(1);
    let operation = Operation::new(UNUSED + process, UNUSED, Action::Steps);
    let steps = steps.into();
    history.operations.push(Operation { steps, invoked: time, completed: time, ..operation });
    history.operations.last_mut().expect("an operation was just added")
}

fn fetch_offset(history: &mut History, offset: i64) {
    let fetch = append(history, 0, []);
    fetch.action = Action::FetchOffsets;
    fetch.group = 0;
    fetch.offsets = Offsets::from([(KEY, offset)]);
}

fn writer(history: &mut History, record: Record) -> &mut Operation {
    let mut operations = history.operations.iter_mut();
    operations.find(|it| it.steps.contains(&send(record))).expect("an operation sent the record")
}

/// Removes records from all polls.
fn hide(history: &mut History, is_hidden: impl Fn(Record) -> bool) {
    for operation in &mut history.operations {
        retain_polled(operation, |record| !is_hidden(record));
    }
}

fn retain_polled(operation: &mut Operation, is_kept: impl Fn(Record) -> bool) {
    for step in &mut operation.steps {
        if let Step::Poll(Some(records)) = step {
            records.retain(|record| is_kept(*record));
        }
    }
}
