//! What is kept of a partition that a share group uses, in the words of `__share_group_state`.

use super::runs::Runs;

/// What became of a record. Who has it at the moment is not kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordState {
    Available,
    Acknowledged,
    /// On its way into the dead-letter topic.
    Archiving,
    Archived,
}

impl RecordState {
    /// Kafka's number.
    pub fn id(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        }
    }

    /// A state that is unknown here is one in which the record has yet to be delivered: once more is
    /// better than never.
    pub fn from_id(id: i8) -> Self {
        match id {
            2 => Self::Acknowledged,
            3 => Self::Archiving,
            4 => Self::Archived,
            _ => Self::Available,
        }
    }

    pub fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// A row of records that have gone the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    pub first: i64,
    pub last: i64,
    pub state: RecordState,
    pub deliveries: i16,
}

/// The state of a partition from a start offset on. Of what stands in no batch nothing is known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeptState {
    pub start_offset: i64,
    /// Records behind the start that are done with; -1: not counted.
    pub complete_count: i32,
    pub batches: Vec<StateBatch>,
}

/// No start offset was decided yet.
pub const NO_OFFSET: i64 = -1;

/// Turns rows of messages and records, which all look alike, into ours and back.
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

/// What is known of offsets, as it is kept.
pub type KeptRuns = Runs<(RecordState, i16)>;

/// The same as rows.
pub fn kept(start_offset: i64, complete_count: i32, runs: &KeptRuns) -> KeptState {
    let batches = runs.iter().map(|run| {
        let (state, deliveries) = *run.value;
        StateBatch { first: run.first, last: run.last, state, deliveries }
    });
    KeptState { start_offset, complete_count, batches: batches.collect() }
}
