//! The persisted state of a share partition, as stored in `__share_group_state`.

use super::offset_ranges::OffsetRanges;

/// The persisted delivery state of a record. Acquisitions are not persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordState {
    Available,
    Acknowledged,
    /// The record waits for its DLQ write.
    Archiving,
    Archived,
}

impl RecordState {
    /// Returns Kafka's numeric value.
    pub fn id(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        }
    }

    /// Parses Kafka's numeric value. An unknown state maps to `Available`, because a duplicate delivery is safer than a
    /// lost record.
    pub fn from_id(id: i8) -> Self {
        match id {
            2 => Self::Acknowledged,
            3 => Self::Archiving,
            4 => Self::Archived,
            _ => Self::Available,
        }
    }

    /// Returns whether the record is completed.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// A range of records with the same state and delivery count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    pub first: i64,
    pub last: i64,
    pub state: RecordState,
    pub deliveries: i16,
}

impl StateBatch {
    /// Returns whether these records have the same state as those outside all batches.
    pub(super) fn is_undelivered(&self) -> bool {
        self.state == RecordState::Available && self.deliveries == 0
    }
}

/// A share partition's state from its start offset on. Offsets outside the batches have no recorded state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PersistedState {
    pub start_offset: i64,
    /// The number of completed records after the start offset, or -1 if unknown.
    pub complete_count: i32,
    pub batches: Vec<StateBatch>,
}

impl PersistedState {
    /// Returns the state in which the offsets from `end` on are undelivered, or `None` if they already are.
    ///
    /// The result lists these offsets as available, so that a write of it replaces their stored state.
    pub fn truncated(&self, end: i64) -> Option<Self> {
        let is_affected = |batch: &StateBatch| batch.last >= end && !batch.is_undelivered();
        if self.start_offset <= end && !self.batches.iter().any(is_affected) {
            return None;
        }
        let kept = self.batches.iter().filter(|batch| batch.first < end);
        let mut batches: Vec<_> =
            kept.map(|batch| StateBatch { last: batch.last.min(end - 1), ..*batch }).collect();
        if let Some(last) = self.batches.last().map(|batch| batch.last).filter(|last| *last >= end)
        {
            batches.push(StateBatch {
                first: end,
                last,
                state: RecordState::Available,
                deliveries: 0,
            });
        }
        Some(Self { start_offset: self.start_offset.min(end), complete_count: -1, batches })
    }
}

/// The start offset before one has been chosen.
pub const NO_OFFSET: i64 = -1;

/// Converts between [`StateBatch`] and the identical structs of the generated messages and records.
#[macro_export]
macro_rules! batches_of {
    ($theirs:expr) => {
        $theirs
            .iter()
            .filter(|batch| batch.first_offset <= batch.last_offset)
            .map(|batch| $crate::share::state::StateBatch {
                first: batch.first_offset,
                last: batch.last_offset,
                state: $crate::share::state::RecordState::from_id(batch.delivery_state),
                deliveries: batch.delivery_count,
            })
            .collect::<Vec<_>>()
    };
    ($theirs:ty, $ours:expr) => {
        $ours
            .iter()
            .map(|batch| {
                let mut theirs = <$theirs>::default();
                theirs.first_offset = batch.first;
                theirs.last_offset = batch.last;
                theirs.delivery_state = batch.state.id();
                theirs.delivery_count = batch.deliveries;
                theirs
            })
            .collect::<Vec<_>>()
    };
}
pub use batches_of;

/// The persisted state and delivery count of each offset.
pub type PersistedRanges = OffsetRanges<(RecordState, i16)>;

/// Builds a [`PersistedState`] with one batch per range.
pub fn persisted_state(
    start_offset: i64,
    complete_count: i32,
    ranges: &PersistedRanges,
) -> PersistedState {
    let batches = ranges.iter().map(|range| {
        let (state, deliveries) = *range.value;
        StateBatch { first: range.first, last: range.last, state, deliveries }
    });
    PersistedState { start_offset, complete_count, batches: batches.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(start_offset: i64, batches: &[(i64, i64, RecordState, i16)]) -> PersistedState {
        let batch =
            |&(first, last, state, deliveries)| StateBatch { first, last, state, deliveries };
        PersistedState {
            start_offset,
            complete_count: -1,
            batches: batches.iter().map(batch).collect(),
        }
    }

    #[test]
    fn truncation_makes_the_lost_offsets_available_once() {
        use RecordState::{Acknowledged, Available};
        let stored = state(5, &[(7, 12, Acknowledged, 1), (15, 20, Available, 2)]);
        assert_eq!(stored.truncated(21), None);
        let within = state(5, &[(7, 9, Acknowledged, 1), (10, 20, Available, 0)]);
        assert_eq!(stored.truncated(10).as_ref(), Some(&within));
        assert_eq!(within.truncated(10), None);
        assert_eq!(stored.truncated(2), Some(state(2, &[(2, 20, Available, 0)])));
        assert_eq!(state(5, &[]).truncated(2), Some(state(2, &[])));
    }
}
