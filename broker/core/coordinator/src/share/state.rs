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

/// A share partition's state from its start offset on. Offsets outside the batches have no recorded state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PersistedState {
    pub start_offset: i64,
    /// The number of completed records after the start offset, or -1 if unknown.
    pub complete_count: i32,
    pub batches: Vec<StateBatch>,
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
