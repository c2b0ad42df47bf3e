//! What the share coordinator is to write down, one write after the other: what was said meanwhile makes up the
//! next one.

use super::{Record, SharePartition, State, Verdict};
use crate::share::runs::Run;
use crate::share::state::{KeptState, NO_OFFSET, RecordState, StateBatch};

/// What is not written down yet.
#[derive(Debug)]
pub(super) struct Notes {
    /// The number of the next write.
    next: u64,
    waiting: Vec<(i64, i64)>,
    /// Of the write that is under way.
    in_flight: Option<Vec<(i64, i64)>>,
    /// The start offset that is written down, or is being written.
    start: i64,
    /// Nothing is handed out before this write, or a later one, is done.
    pub(super) confirming: Option<u64>,
}

impl Notes {
    pub(super) fn new(start: i64) -> Self {
        Self { next: 0, waiting: Vec::new(), in_flight: None, start, confirming: None }
    }

    /// Returns the number of the write that will have it.
    pub(super) fn add(&mut self, first: i64, last: i64) -> u64 {
        match self.waiting.last_mut().filter(|(_, before)| *before + 1 == first) {
            Some((_, its_last)) => *its_last = last,
            None => self.waiting.push((first, last)),
        }
        self.next
    }
}

impl SharePartition {
    /// Has the start offset written down although nobody has acknowledged anything: it was just decided, and a
    /// later look at the log would give another one.
    pub fn keep_start(&mut self) {
        self.notes.start = NO_OFFSET;
    }

    /// Hands nothing out until the coordinator has taken another write.
    pub fn confirm(&mut self) {
        self.keep_start();
        self.notes.confirming = Some(self.notes.next);
    }

    /// Whether there is anything that is not written down, or being written.
    pub fn has_news(&self) -> bool {
        !self.notes.waiting.is_empty() || self.start_when_settled() != self.notes.start
    }

    /// What to write now, if there is anything and nothing is being written. [`SharePartition::written`] follows.
    pub fn take_write(&mut self) -> Option<KeptState> {
        let start_offset = self.start_when_settled();
        if self.notes.in_flight.is_some() || !self.has_news() {
            return None;
        }
        let noted = joined(std::mem::take(&mut self.notes.waiting));
        let mut batches: Vec<StateBatch> = Vec::new();
        for (first, last) in &noted {
            for run in self.records.between((*first).max(start_offset), *last) {
                let batch = kept(&run);
                let continues = |before: &&mut StateBatch| {
                    before.last + 1 == batch.first
                        && (before.state, before.deliveries) == (batch.state, batch.deliveries)
                };
                match batches.last_mut().filter(continues) {
                    Some(before) => before.last = batch.last,
                    None => batches.push(batch),
                }
            }
        }
        let behind = self.records.between(start_offset, self.end);
        let complete =
            behind.filter(|run| kept(run).state.is_final()).map(|run| run.count()).sum::<i64>();
        self.notes.in_flight = Some(noted);
        self.notes.next += 1;
        self.notes.start = start_offset;
        let complete_count = i32::try_from(complete).unwrap_or(i32::MAX);
        Some(KeptState { start_offset, complete_count, batches })
    }

    /// What came of the write that was taken last; returns its number.
    pub fn written(&mut self, is_written: bool) -> u64 {
        let write = self.notes.next.saturating_sub(1);
        for (first, last) in self.notes.in_flight.take().unwrap_or_default() {
            if is_written {
                self.settled(first, last, write);
            } else {
                self.unsettled(first, last, write);
            }
        }
        self.notes.confirming.take_if(|first| is_written && *first <= write);
        if !is_written {
            // Nobody knows whether it was: it may have moved the start, and what was known behind is gone. So the
            // next write has everything.
            self.notes.waiting.push((self.start, self.end - 1));
            self.notes.start = NO_OFFSET;
        }
        self.move_start();
        write
    }

    /// These are in the dead-letter topic, or never will be.
    pub fn buried(&mut self, first: i64, last: i64) {
        for run in self.rows(first, last) {
            if run.value.state == State::Archiving {
                self.records.set(run.first, run.last, run.value.with_state(State::Archived));
                self.notes.add(run.first, run.last);
            }
        }
        self.move_start();
    }

    /// Where the partition starts once all is written down that was said.
    fn start_when_settled(&self) -> i64 {
        let open = self.records.iter().find(|run| !kept(run).state.is_final());
        open.map_or(self.end, |run| run.first)
    }
}

/// The same offsets, each once.
fn joined(mut rows: Vec<(i64, i64)>) -> Vec<(i64, i64)> {
    rows.sort_unstable();
    rows.dedup_by(|later, before| {
        let touches = later.0 <= before.1 + 1;
        if touches {
            before.1 = before.1.max(later.1);
        }
        touches
    });
    rows
}

/// How a row is written down. Who has it does not count, nor does the delivery that is under way.
fn kept(run: &Run<&Record>) -> StateBatch {
    let deliveries = run.value.deliveries;
    let (state, deliveries) = match &run.value.state {
        State::Available { .. } | State::Settling(_, Verdict::Available { .. }, _) => {
            (RecordState::Available, deliveries)
        }
        State::Acquired(_) => (RecordState::Available, deliveries.saturating_sub(1)),
        State::Acknowledged | State::Settling(_, Verdict::Acknowledged, _) => {
            (RecordState::Acknowledged, Record::DONE.deliveries)
        }
        State::Archiving | State::Settling(_, Verdict::GivenUp { is_kept: true, .. }, _) => {
            (RecordState::Archiving, deliveries)
        }
        State::Archived | State::Settling(_, Verdict::GivenUp { .. } | Verdict::Gap, _) => {
            (RecordState::Archived, deliveries)
        }
    };
    StateBatch { first: run.first, last: run.last, state, deliveries }
}
