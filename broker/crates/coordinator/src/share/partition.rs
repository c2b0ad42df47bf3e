//! One partition as one share group uses it: which of its records are available, with whom, or done with.
//! Kept by the partition's leader. Pure: what it is told, and when, decides.
//!
//! - [`acquire`]: a member gets records; [`acknowledge`]: it says what became of them
//! - [`expire`]: it does not say anything, or has gone
//! - [`persist`]: what the share coordinator is to write down
//!
//! Invariants: an offset is with one member at most. One that was accepted, and written down as such, is never
//! given to anybody again. Every record that is with a member has a time at which it is free again, and
//! [`SharePartition::next_deadline`] is no later than that. Between start and end every offset is known.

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

/// A row of records that go the same way.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    /// How often it was handed out.
    deliveries: i16,
    state: State,
    /// `None` before the first delivery and after the last one, so that finished neighbours merge into one run.
    batch: Option<InFlightBatch>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    /// Whoever comes first gets it, from this time on.
    Available {
        from_ms: i64,
    },
    Acquired(Lock),
    /// Its member has said what becomes of it, and the write of this number makes it count.
    Settling(Lock, Verdict, u64),
    Acknowledged,
    /// Given up, and on its way into the dead-letter topic.
    Archiving,
    Archived,
}

/// With whom a record is, and until when.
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
    /// There is no record.
    Gap,
    GivenUp {
        reason: Reason,
        /// It goes into the dead-letter topic first.
        is_kept: bool,
    },
}

/// Records that no member gets any more, although none has accepted them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GivenUp {
    pub first: i64,
    pub last: i64,
    pub deliveries: i16,
    pub reason: Reason,
    /// It is not done with before [`SharePartition::buried`] says so.
    pub is_kept: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A member has rejected it.
    Rejected,
    /// It was delivered as often as the group allows.
    Exhausted,
    /// One of these, before this broker led the partition.
    Earlier,
}

#[derive(Debug)]
pub struct SharePartition {
    pub settings: Settings,
    /// All before this offset is done with.
    start: i64,
    /// What comes from here on nobody has had yet.
    end: i64,
    /// From start to end.
    records: Runs<Record>,
    /// No lock ends, and no pause is over, before this time.
    deadline_ms: i64,
    notes: Notes,
    given_up: Vec<GivenUp>,
}

/// No deadline.
const NEVER: i64 = i64::MAX;

impl Record {
    /// Accepted, or no record at all. These are all alike, so that behind a slow record they are one row, here and in
    /// what the coordinator writes with each acknowledgement.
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
    /// Goes on from what was written down.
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
        // Nothing was written of what lies between: nobody has said anything of it.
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

    /// The first offset that is not done with.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// When [`SharePartition::on_time`] is to be called, at the latest.
    pub fn next_deadline(&self) -> Option<i64> {
        (self.deadline_ms != NEVER).then_some(self.deadline_ms)
    }

    /// What was given up since the last call.
    pub fn take_given_up(&mut self) -> Vec<GivenUp> {
        std::mem::take(&mut self.given_up)
    }

    /// The log begins here now: what lay before is gone, whoever has it.
    pub fn log_starts_at(&mut self, offset: i64) {
        if offset > self.start {
            self.records.forget_before(offset);
            self.start = offset;
            self.end = self.end.max(offset);
            self.move_start();
        }
    }

    /// Whether somebody has records, or something is yet to become of them.
    pub fn is_in_use(&self) -> bool {
        let is_free = |state: &State| state.is_final() || matches!(state, State::Available { .. });
        !self.records.iter().all(|run| is_free(&run.value.state))
    }

    /// Records that somebody has, or will get again.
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

    /// The rows between two offsets, as they are now.
    fn rows(&self, first: i64, last: i64) -> Vec<Run<Record>> {
        let rows = self.records.between(first, last);
        rows.map(|Run { first, last, value }| Run { first, last, value: value.clone() }).collect()
    }

    /// No member gets these again.
    fn note_given_up(&mut self, run: &Run<Record>, reason: Reason, is_kept: bool) {
        let (first, last, deliveries) = (run.first, run.last, run.value.deliveries);
        self.given_up.push(GivenUp { first, last, deliveries, reason, is_kept });
    }

    /// When the soonest of all locks and pauses ends.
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
