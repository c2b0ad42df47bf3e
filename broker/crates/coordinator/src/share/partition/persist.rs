//! Builds the state writes for the share coordinator. One write is in flight at a time, and changes in the meantime
//! form the next.

use super::{Record, SharePartition, State, Verdict};
use crate::share::runs::Run;
use crate::share::state::{KeptState, NO_OFFSET, RecordState, StateBatch};

/// The changes that are not persisted yet.
#[derive(Debug)]
pub(super) struct Notes {
    /// The number of the next write.
    next: u64,
    waiting: Vec<(i64, i64)>,
    /// The offset ranges of the in-flight write.
    in_flight: Option<Vec<(i64, i64)>>,
    /// The start offset that is persisted or being written.
    start: i64,
    /// No records are acquired until this write or a later one succeeds.
    pub(super) confirming: Option<u64>,
}

impl Notes {
    pub(super) fn new(start: i64) -> Self {
        Self { next: 0, waiting: Vec::new(), in_flight: None, start, confirming: None }
    }

    /// Marks a range as changed and returns the number of the write that will include it.
    pub(super) fn add(&mut self, first: i64, last: i64) -> u64 {
        match self.waiting.last_mut().filter(|(_, before)| *before + 1 == first) {
            Some((_, its_last)) => *its_last = last,
            None => self.waiting.push((first, last)),
        }
        self.next
    }
}

impl SharePartition {
    /// Forces a write of the start offset. A newly chosen one must be persisted, because choosing again later would
    /// give a different offset.
    pub fn keep_start(&mut self) {
        self.notes.start = NO_OFFSET;
    }

    /// Suspends acquisition until the coordinator has accepted another write.
    pub fn confirm(&mut self) {
        self.keep_start();
        self.notes.confirming = Some(self.notes.next);
    }

    /// Returns whether there are changes that no write has included yet.
    pub fn has_news(&self) -> bool {
        !self.notes.waiting.is_empty() || self.start_when_settled() != self.notes.start
    }

    /// Returns the next write, unless there are no changes or one is in flight. Report its result with
    /// [`SharePartition::written`].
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

    /// Applies the result of the in-flight write and returns its number.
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
            // The failed write may still have been applied, advancing the start offset and dropping earlier state. The
            // next write therefore includes everything.
            self.notes.waiting.push((self.start, self.end - 1));
            self.notes.start = NO_OFFSET;
        }
        self.move_start();
        write
    }

    /// Archives a range whose DLQ write has succeeded or failed permanently.
    pub fn buried(&mut self, first: i64, last: i64) {
        for run in self.rows(first, last) {
            if run.value.state == State::Archiving {
                self.records.set(run.first, run.last, run.value.with_state(State::Archived));
                self.notes.add(run.first, run.last);
            }
        }
        self.move_start();
    }

    /// Returns the start offset after all pending acknowledgements are persisted.
    fn start_when_settled(&self) -> i64 {
        let open = self.records.iter().find(|run| !kept(run).state.is_final());
        open.map_or(self.end, |run| run.first)
    }
}

/// Sorts the ranges and merges those that overlap or touch.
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

/// Returns the persisted form of a range, which omits the lock and the delivery in progress.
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
