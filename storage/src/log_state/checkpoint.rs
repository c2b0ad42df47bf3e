//! The progress of a log's [checkpoints](crate::checkpoint). A truncation or a move resets it.

use protocol_codec::Offset;

use super::LogState;
use super::start_offsets::StartOffsets;
use crate::lazy_box::shared_default;
use crate::producer_state::snapshot;

/// The position of a log at its last checkpoint.
#[derive(Debug, Default)]
pub(crate) struct CheckpointState {
    /// The base offset and size of the active segment when the log was opened.
    pub(crate) opened: (Offset, u64),
    /// The base offset and size of the segment whose indexes were saved.
    pub(crate) saved: Option<(Offset, u64)>,
    /// The offset of the checkpoint's producer snapshot. It is not deleted if it is also a segment's base offset.
    pub(crate) snapshot: Option<Offset>,
    pub(crate) draft: Option<Box<CheckpointDraft>>,
}

shared_default!(CheckpointState);

/// The state to save once the records are durable.
#[derive(Debug)]
pub(crate) struct CheckpointDraft {
    pub(crate) offset: Offset,
    pub(crate) base_offset: Offset,
    pub(crate) size: u64,
    pub(crate) indexes: Vec<u8>,
    /// `None` if the producer state is incomplete.
    pub(crate) producers: Option<Vec<u8>>,
}

impl CheckpointDraft {
    /// Captures `state`. Returns `None` if the active segment is empty, because it has just been rolled.
    pub(crate) fn of(state: &LogState, start: &StartOffsets) -> Option<Self> {
        let LogState { active, next_offset, producers, .. } = state;
        let indexes = active.encode_index_checkpoint(*next_offset).filter(|_| active.size() > 0)?;
        Some(Self {
            offset: *next_offset,
            base_offset: active.base_offset(),
            size: active.size(),
            indexes,
            producers: start.is_complete(producers).then(|| snapshot::encode(producers)),
        })
    }
}
