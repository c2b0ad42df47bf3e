//! Builds the state writes for the share coordinator. One write is in flight at a time, and changes in the meantime
//! form the next.

use super::{AckOutcome, DeliveryState, InFlightState, SharePartition};
use crate::share::offset_ranges::OffsetRange;
use crate::share::state::{NO_OFFSET, PersistedState, RecordState, StateBatch};

/// The changes that are not persisted yet.
#[derive(Debug)]
pub(super) struct PendingWrites {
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

impl PendingWrites {
    pub(super) fn new(start: i64) -> Self {
        Self { next: 0, waiting: Vec::new(), in_flight: None, start, confirming: None }
    }

    /// Marks a range as changed and returns the number of the write that will include it.
    pub(super) fn add(&mut self, first: i64, last: i64) -> u64 {
        match self.waiting.last_mut().filter(|(_, before)| *before + 1 == first) {
            Some((_, previous_last)) => *previous_last = last,
            None => self.waiting.push((first, last)),
        }
        self.next
    }
}

impl SharePartition {
    /// Forces a write of the start offset. A newly chosen one must be persisted, because choosing again later would
    /// give a different offset.
    pub fn mark_start_dirty(&mut self) {
        self.writes.start = NO_OFFSET;
    }

    /// Suspends acquisition until the coordinator has accepted another write.
    pub fn confirm(&mut self) {
        self.mark_start_dirty();
        self.writes.confirming = Some(self.writes.next);
    }

    /// Returns whether there are changes that no write has included yet.
    pub fn is_dirty(&self) -> bool {
        !self.writes.waiting.is_empty() || self.pending_start() != self.writes.start
    }

    /// Returns whether the coordinator has confirmed all changes.
    pub(super) fn is_written(&self) -> bool {
        self.writes.in_flight.is_none() && !self.is_dirty()
    }

    /// Returns the next write, unless there are no changes or one is in flight. Report its result with
    /// [`SharePartition::written`].
    pub fn take_write(&mut self) -> Option<PersistedState> {
        let start_offset = self.pending_start();
        if self.writes.in_flight.is_some() || !self.is_dirty() {
            return None;
        }
        debug_assert!(
            (self.start..=self.end).contains(&start_offset),
            "the written start offset must be between the start offset and the end offset"
        );
        let changed = merge_ranges(std::mem::take(&mut self.writes.waiting));
        let mut batches: Vec<StateBatch> = Vec::new();
        for (first, last) in &changed {
            for range in self.records.between((*first).max(start_offset), *last) {
                let batch = state_batch(&range);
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
        let after_start = self.records.between(start_offset, self.end);
        let complete = after_start
            .filter(|range| state_batch(range).state.is_final())
            .map(|range| range.count())
            .sum::<i64>();
        self.writes.in_flight = Some(changed);
        self.writes.next += 1;
        self.writes.start = start_offset;
        let complete_count = i32::try_from(complete).unwrap_or(i32::MAX);
        let write = PersistedState { start_offset, complete_count, batches };
        if let Some(order) = &mut self.order {
            order.writing = Some(write.clone());
        }
        Some(write)
    }

    /// Applies the result of the in-flight write and returns its number.
    pub fn written(&mut self, is_written: bool) -> u64 {
        debug_assert!(self.writes.in_flight.is_some(), "a result needs a write in flight");
        let write = self.writes.next.saturating_sub(1);
        for (first, last) in self.writes.in_flight.take().unwrap_or_default() {
            if is_written {
                self.commit_acks(first, last, write);
            } else {
                self.roll_back_acks(first, last, write);
            }
        }
        self.writes.confirming.take_if(|first| is_written && *first <= write);
        if !is_written {
            // The failed write may still have been applied, advancing the start offset and dropping earlier state. The
            // next write therefore includes everything.
            self.writes.waiting.push((self.start, self.end - 1));
            self.writes.start = NO_OFFSET;
        }
        self.advance_start();
        self.free_keys(is_written);
        write
    }

    /// Archives a range whose DLQ write has succeeded or failed permanently.
    pub fn finish_archiving(&mut self, first: i64, last: i64) {
        for range in self.ranges(first, last) {
            if range.value.state == DeliveryState::Archiving {
                self.records.set(
                    range.first,
                    range.last,
                    range.value.with_state(DeliveryState::Archived),
                );
                self.writes.add(range.first, range.last);
            }
        }
        self.advance_start();
    }

    /// Returns the start offset after all pending acknowledgements are persisted.
    fn pending_start(&self) -> i64 {
        let open = self.records.iter().find(|range| !state_batch(range).state.is_final());
        open.map_or(self.end, |range| range.first)
    }
}

/// Sorts the ranges and merges those that overlap or touch.
fn merge_ranges(mut ranges: Vec<(i64, i64)>) -> Vec<(i64, i64)> {
    ranges.sort_unstable();
    ranges.dedup_by(|later, before| {
        let touches = later.0 <= before.1 + 1;
        if touches {
            before.1 = before.1.max(later.1);
        }
        touches
    });
    ranges
}

/// Returns the persisted form of a range, which omits the lock and the delivery in progress.
fn state_batch(range: &OffsetRange<&InFlightState>) -> StateBatch {
    let deliveries = range.value.deliveries;
    let (state, deliveries) = match &range.value.state {
        DeliveryState::Available { .. }
        | DeliveryState::Committing(_, AckOutcome::Available { .. }, _) => {
            (RecordState::Available, deliveries)
        }
        DeliveryState::Acquired(_) => (RecordState::Available, deliveries.saturating_sub(1)),
        DeliveryState::Acknowledged | DeliveryState::Committing(_, AckOutcome::Acknowledged, _) => {
            (RecordState::Acknowledged, InFlightState::DONE.deliveries)
        }
        DeliveryState::Archiving
        | DeliveryState::Committing(_, AckOutcome::Archive { needs_dlq: true, .. }, _) => {
            (RecordState::Archiving, deliveries)
        }
        DeliveryState::Archived
        | DeliveryState::Committing(_, AckOutcome::Archive { .. } | AckOutcome::Gap, _) => {
            (RecordState::Archived, deliveries)
        }
    };
    StateBatch { first: range.first, last: range.last, state, deliveries }
}
