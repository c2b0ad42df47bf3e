//! Executes one operation on a client, and stores its results and its outcome.
//!
//! The outcome does not depend on the kind of an error, because a library may report the error of a retry after an earlier
//! attempt has succeeded. An operation fails only if it is a read, or a transaction whose commit was never requested.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::session::{Call, Event, Session};
use super::{Key, Offsets, Operation, Outcome, Step};

const CRASH: &str = "the client crashed on purpose";

/// How a worker intends to end an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Commit,
    /// The worker aborts after all sends were acknowledged, and the offsets were sent.
    Abort,
    /// The worker aborts while its last sends are in flight.
    AbortEarly,
    /// The client crashes while its last sends are in flight.
    CrashEarly,
    CrashBeforeCommit,
    CrashDuringCommit,
}

/// The records that an operation has polled.
#[derive(Default)]
struct Polled {
    /// The offsets of the keys that the consumer still owns.
    ranges: BTreeMap<Key, Range<i64>>,
    /// Whether a key was revoked after its records were polled. Another member may then consume them.
    is_revoked: bool,
}

impl Polled {
    fn offsets(&self, bound: fn(&Range<i64>) -> i64) -> Offsets {
        self.ranges.iter().map(|(key, range)| (*key, bound(range))).collect()
    }
}

pub(super) fn fetch_offsets(session: &mut Session, operation: &mut Operation) {
    match session.call(Call::FetchOffsets) {
        Ok(events) => operation.offsets = offsets_of(events),
        Err(error) => {
            operation.outcome = Outcome::Failed;
            operation.error = Some(error);
        }
    }
}

fn offsets_of(events: Vec<Event>) -> Offsets {
    let to_entry = |event| match event {
        Event::Offset(key, offset) => (key, offset),
        other => panic!("a call that returns offsets returned {other:?}"),
    };
    events.into_iter().map(to_entry).collect()
}

pub(super) fn poll_without_commit(session: &mut Session, operation: &mut Operation) {
    if let Err(error) = execute_steps(session, operation, true, &mut Polled::default()) {
        operation.outcome = Outcome::Failed;
        operation.error = Some(error);
    }
}

/// Executes either sends or one poll, without a transaction.
pub(super) fn send_or_poll(session: &mut Session, operation: &mut Operation, ending: Ending) {
    let mut polled = Polled::default();
    let finishes = ending == Ending::Commit;
    let result = execute_steps(session, operation, finishes, &mut polled);
    operation.error = result.err().or_else(|| (!finishes).then(|| CRASH.to_owned()));
    if operation.error.is_some() {
        let has_sends = operation.sends().next().is_some();
        operation.outcome = if has_sends { Outcome::Unknown } else { Outcome::Failed };
    } else if !polled.ranges.is_empty() {
        operation.offsets = polled.offsets(|range| range.end);
        operation.error = session.call(Call::CommitOffsets(operation.offsets.clone())).err();
    }
}

pub(super) fn transact(session: &mut Session, operation: &mut Operation, ending: Ending) {
    let mut polled = Polled::default();
    let prepared = prepare(session, operation, ending, &mut polled);
    let (outcome, error) = match (prepared, ending) {
        (Err(error), _) => (Outcome::Failed, error),
        (Ok(()), Ending::Commit) => match session.call(Call::Commit) {
            Ok(_) => return,
            Err(error) => (Outcome::Unknown, error),
        },
        (Ok(()), Ending::Abort | Ending::AbortEarly) => {
            (Outcome::Failed, "the client aborted on purpose".to_owned())
        }
        (Ok(()), Ending::CrashEarly | Ending::CrashBeforeCommit) => {
            session.crash();
            (Outcome::Failed, CRASH.to_owned())
        }
        (Ok(()), Ending::CrashDuringCommit) => {
            session.crash_during(Call::Commit);
            (Outcome::Unknown, CRASH.to_owned())
        }
    };
    operation.outcome = outcome;
    operation.error = Some(error);
    if outcome == Outcome::Failed {
        let starts = polled.offsets(|range| range.start);
        let seek = (!starts.is_empty()).then_some(Call::Seek(starts));
        if [Call::Abort].into_iter().chain(seek).any(|call| session.call(call).is_err()) {
            session.crash();
        }
    }
}

/// Executes a transaction up to its commit.
fn prepare(
    session: &mut Session,
    operation: &mut Operation,
    ending: Ending,
    polled: &mut Polled,
) -> Result<(), String> {
    session.call(Call::Begin)?;
    let finishes = !matches!(ending, Ending::AbortEarly | Ending::CrashEarly);
    execute_steps(session, operation, finishes, polled)?;
    if polled.is_revoked {
        return Err("a key was revoked after its records were polled".to_owned());
    }
    if finishes && !polled.ranges.is_empty() {
        operation.offsets = polled.offsets(|range| range.end);
        session.call(Call::SendOffsets(operation.offsets.clone()))?;
    }
    Ok(())
}

/// Executes the steps and stores their results. Sends are awaited before the next poll, which could then see them too
/// early, and at the end if `finishes` is set.
fn execute_steps(
    session: &mut Session,
    operation: &mut Operation,
    finishes: bool,
    polled: &mut Polled,
) -> Result<(), String> {
    let mut in_flight = VecDeque::new();
    for step in &mut operation.steps {
        match step {
            Step::Send { key, value, offset } => {
                session.call(Call::Send(*key, *value))?;
                in_flight.push_back(offset);
            }
            Step::Poll(result) => {
                await_sends(session, &mut in_flight)?;
                let events = session.call(Call::Poll).inspect_err(|_| session.crash())?;
                let records = result.insert(Vec::new());
                for event in events {
                    match event {
                        Event::Record(record) => {
                            let range = polled.ranges.entry(record.key).or_insert(record.offset..0);
                            range.end = record.offset + 1;
                            records.push(record);
                        }
                        Event::Rebalance(rebalance) => {
                            for key in &rebalance.keys {
                                polled.is_revoked |= polled.ranges.remove(key).is_some();
                            }
                            operation.rebalances.push(rebalance);
                        }
                        Event::Offset(..) => panic!("a poll returned {event:?}"),
                    }
                }
            }
        }
    }
    if finishes { await_sends(session, &mut in_flight) } else { Ok(()) }
}

fn await_sends(
    session: &mut Session,
    in_flight: &mut VecDeque<&mut Option<i64>>,
) -> Result<(), String> {
    while let Some(offset) = in_flight.pop_front() {
        *offset = offsets_of(session.call(Call::AwaitSend)?).into_values().next();
    }
    Ok(())
}
