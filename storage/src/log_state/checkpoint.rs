//! The progress of a log's [checkpoints](crate::checkpoint). A truncation or a move resets it.

use protocol_codec::Offset;

use crate::lazy_box::shared_default;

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
