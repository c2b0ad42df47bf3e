//! The delivery state machine of one share partition: which records are available, acquired or completed. It runs at
//! the partition leader and uses no I/O or clock.
//!
//! - [`acquire`]: acquiring records; [`acknowledge`]: acknowledging them
//! - [`expire`]: expired locks and ended sessions
//! - [`persist`]: state writes to the share coordinator
//!
//! Invariants: at most one member holds an offset. A record whose acceptance is persisted is never delivered again.
//! Every acquired record has a lock deadline, and [`SharePartition::next_deadline`] is no later than that. Every offset
//! between `start` and `end` has a state.

pub mod acknowledge;
pub mod acquire;
pub mod expire;
pub mod persist;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use broker_config::share_group::Settings;

use self::persist::Notes;
use super::runs::{Run, Runs};
use super::state::{KeptState, RecordState, StateBatch};

/// The offsets that were first delivered together, extended to whole batches of the log. Redelivery is throttled
/// relative to their number. After a leader change, each persisted state batch is one in-flight batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct InFlightBatch {
    first: i64,
    last: i64,
}

/// The state that all records of one offset range share.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    /// The delivery count.
    deliveries: i16,
    state: State,
    /// `None` before the first delivery and after the last one, so that adjacent completed ranges merge.
    batch: Option<InFlightBatch>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    /// Any member can acquire the record from `from_ms` on.
    Available {
        from_ms: i64,
    },
    Acquired(Lock),
    /// The record is acknowledged, and the outcome takes effect when the write with this number succeeds.
    Settling(Lock, Verdict, u64),
    Acknowledged,
    /// The record waits for its DLQ write.
    Archiving,
    Archived,
}

/// An acquisition lock: its holder and its deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Lock {
    member: Arc<str>,
    until_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Available {
        from_ms: i64,
    },
    Acknowledged,
    /// The offset has no record.
    Gap,
    GivenUp {
        reason: Reason,
        /// Whether the record is written to the DLQ first.
        is_kept: bool,
    },
}

/// Records that are never delivered again although no member accepted them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GivenUp {
    pub first: i64,
    pub last: i64,
    pub deliveries: i16,
    pub reason: Reason,
    /// Whether the range stays incomplete until [`SharePartition::finish_archiving`] is called.
    pub is_kept: bool,
}

/// Why records were archived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A member rejected the records.
    Rejected,
    /// The records reached the delivery count limit.
    Exhausted,
    /// An earlier leader archived the records, and the reason was not persisted.
    Earlier,
}

/// The delivery state of one partition for one share group.
#[derive(Debug)]
pub struct SharePartition {
    pub settings: Settings,
    /// The share partition start offset (SPSO). All earlier records are completed.
    start: i64,
    /// The first offset that has never been delivered.
    end: i64,
    /// The state of the offsets in `start..end`.
    records: Runs<Record>,
    /// A lower bound for the next expiry of a lock or retry backoff.
    deadline_ms: i64,
    notes: Notes,
    given_up: Vec<GivenUp>,
}

/// No deadline.
const NEVER: i64 = i64::MAX;

impl Record {
    /// An accepted record or a gap. They share one value, so that they merge into one range after a slow record, both
    /// here and in every state write.
    const DONE: Record = Record { deliveries: 1, state: State::Acknowledged, batch: None };

    const UNDELIVERED: Record = Record { deliveries: 0, state: State::FREE, batch: None };

    /// Returns this record in another state, with the same delivery count.
    fn with_state(&self, state: State) -> Record {
        let batch = self.batch.filter(|_| !state.is_final());
        Record { deliveries: self.deliveries, state, batch }
    }
}

impl State {
    const FREE: State = State::Available { from_ms: i64::MIN };

    fn is_final(&self) -> bool {
        matches!(self, State::Acknowledged | State::Archived)
    }

    fn is_free(&self, now_ms: i64) -> bool {
        matches!(self, State::Available { from_ms } if *from_ms <= now_ms)
    }

    fn is_with(&self, member: &str) -> bool {
        matches!(self, State::Acquired(lock) if *lock.member == *member)
    }
}

impl From<Verdict> for State {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Available { from_ms } => State::Available { from_ms },
            Verdict::Acknowledged => State::Acknowledged,
            Verdict::GivenUp { is_kept: true, .. } => State::Archiving,
            Verdict::GivenUp { is_kept: false, .. } | Verdict::Gap => State::Archived,
        }
    }
}

impl SharePartition {
    /// Creates a share partition from its persisted state.
    pub fn new(settings: Settings, kept: &KeptState) -> Self {
        let start = kept.start_offset;
        let mut partition = Self {
            settings,
            start,
            end: start,
            records: Runs::default(),
            deadline_ms: NEVER,
            notes: Notes::new(start),
            given_up: Vec::new(),
        };
        for batch in &kept.batches {
            partition.take_over(batch);
        }
        partition.move_start();
        partition
    }

    fn take_over(&mut self, batch: &StateBatch) {
        let (first, last) = (batch.first.max(self.start), batch.last);
        if first > last {
            return;
        }
        // Offsets between persisted batches have never been acknowledged.
        self.records.set(self.end, first - 1, Record::UNDELIVERED);
        let deliveries = batch.deliveries;
        let state = match batch.state {
            RecordState::Available => State::FREE,
            RecordState::Acknowledged => State::Acknowledged,
            RecordState::Archived => State::Archived,
            RecordState::Archiving => {
                let (reason, is_kept) = (Reason::Earlier, true);
                self.given_up.push(GivenUp { first, last, deliveries, reason, is_kept });
                State::Archiving
            }
        };
        let is_redelivered = deliveries > 0 && !state.is_final();
        let batch = is_redelivered.then_some(InFlightBatch { first, last });
        self.records.set(first, last, Record { deliveries, state, batch });
        self.end = self.end.max(last + 1);
    }

    /// Returns the first offset that is not completed.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Returns the latest time at which [`SharePartition::on_time`] must be called.
    pub fn next_deadline(&self) -> Option<i64> {
        (self.deadline_ms != NEVER).then_some(self.deadline_ms)
    }

    /// Takes the ranges that were archived since the last call.
    pub fn take_given_up(&mut self) -> Vec<GivenUp> {
        std::mem::take(&mut self.given_up)
    }

    /// Applies a new log start offset, dropping all earlier records even if they are acquired.
    pub fn log_starts_at(&mut self, offset: i64) {
        if offset > self.start {
            self.records.forget_before(offset);
            self.start = offset;
            self.end = self.end.max(offset);
            self.move_start();
        }
    }

    /// Returns whether any record is acquired, being acknowledged or being archived.
    pub fn is_in_use(&self) -> bool {
        let is_free = |state: &State| state.is_final() || matches!(state, State::Available { .. });
        !self.records.iter().all(|run| is_free(&run.value.state))
    }

    /// Returns the number of records in `start..end` that are not completed.
    fn open(&self) -> i64 {
        self.records.iter().filter(|run| !run.value.state.is_final()).map(|run| run.count()).sum()
    }

    fn move_start(&mut self) {
        let open = self.records.iter().find(|run| !run.value.state.is_final());
        let start = open.map_or(self.end, |run| run.first);
        if start > self.start {
            self.records.forget_before(start);
            self.start = start;
        }
    }

    /// Returns a copy of the ranges in `first..=last`.
    fn rows(&self, first: i64, last: i64) -> Vec<Run<Record>> {
        let rows = self.records.between(first, last);
        rows.map(|Run { first, last, value }| Run { first, last, value: value.clone() }).collect()
    }

    /// Queues a range for [`SharePartition::take_archived`].
    fn note_given_up(&mut self, run: &Run<Record>, reason: Reason, is_kept: bool) {
        let (first, last, deliveries) = (run.first, run.last, run.value.deliveries);
        self.given_up.push(GivenUp { first, last, deliveries, reason, is_kept });
    }

    /// Returns the earliest expiry of a lock or retry backoff.
    fn soonest(&self, now_ms: i64) -> i64 {
        let times = self.records.iter().filter_map(|run| match &run.value.state {
            State::Acquired(lock) => Some(lock.until_ms),
            State::Available { from_ms } => Some(*from_ms).filter(|from_ms| *from_ms > now_ms),
            State::Settling(..) | State::Acknowledged | State::Archiving | State::Archived => None,
        });
        times.min().unwrap_or(NEVER)
    }

    fn wake_at(&mut self, at_ms: i64) {
        self.deadline_ms = self.deadline_ms.min(at_ms);
    }
}
