//! The errors of appends.

use std::io;

use protocol_codec::records::control::ControlError;
use protocol_codec::records::{BatchError, SplitError};
use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use crate::log_state::lifecycle::Unwritable;
use crate::log_state::waiters::NotDurable;
use crate::producer_state::ProducerStateError;
use crate::producer_state::verification::VerificationGuard;
use crate::segment::SegmentError;
use crate::segment_change::ChangeError;

/// An error appending a batch as leader.
#[derive(Debug, Error)]
pub enum AppendError {
    /// Kafka's NOT_LEADER_OR_FOLLOWER (6).
    #[error("this broker does not lead {log} in epoch {epoch}")]
    NotLeader { log: String, epoch: LeaderEpoch },
    #[error(transparent)]
    Producer(#[from] ProducerStateError),
    /// The transaction coordinator must first verify the partition; retry with this guard. If the verification fails,
    /// Kafka's INVALID_TXN_STATE (48).
    #[error("Record was not part of an ongoing transaction")]
    Unverified(VerificationGuard),
    /// The error of [`crate::Admission::charge_producer`]. Kafka's NOT_ENOUGH_REPLICAS (19), which producers retry.
    #[error("{0}")]
    StateLimit(String),
    /// Kafka's MESSAGE_TOO_LARGE (10).
    #[error(
        "The record batch size is {size} bytes which exceeds the maximum configured value of {max}"
    )]
    BatchTooLarge { size: usize, max: i32 },
    /// Kafka's RECORD_LIST_TOO_LARGE (18).
    #[error(
        "The record batch size is {size} bytes which exceeds the maximum segment size of {max}"
    )]
    BatchLargerThanSegment { size: usize, max: i32 },
    /// The partition has used up all offsets.
    #[error("There are no offsets left after {0}")]
    OffsetsExhausted(Offset),
    /// The disk is full. Nothing was written, and a retry may succeed. KAFKA_STORAGE_ERROR (56).
    #[error(
        "log directory {dir} has no space left: delete topics, lower their retention or delete other \
         files"
    )]
    NoSpace { dir: String },
    /// The partition needs a follower whose disk is full. Nothing was written. KAFKA_STORAGE_ERROR (56).
    #[error(
        "fewer than min.insync.replicas replicas have disk space left: delete topics, lower their \
         retention or add space"
    )]
    FollowerFull,
    /// The log accepts no writes. NOT_LEADER_OR_FOLLOWER (6) if its directory is hung, otherwise KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    /// The write failed; the log directory is offline now. KAFKA_STORAGE_ERROR (56).
    #[error("cannot write to {log}: {source}")]
    Write { log: String, source: io::Error },
    /// The batch is in the log, but the fsync for `flush.messages` failed. KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    NotFlushed(#[from] NotDurable),
    /// The batch is not a valid transaction marker.
    #[error("cannot append a transaction marker: {0}")]
    Marker(String),
    /// Reading the log to prepare for a transaction marker failed. KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    Segment(#[from] SegmentError),
}

/// An error appending as follower. Batches before the failing one may have been appended.
#[derive(Debug, Error)]
pub enum FollowerAppendError {
    #[error("the leader's response is corrupt: {0}")]
    Split(#[from] SplitError),
    #[error("the batch at offset {offset} is corrupt: {source}")]
    Corrupt { offset: Offset, source: BatchError },
    #[error("cannot read the transaction marker at offset {offset}: {source}")]
    Marker { offset: Offset, source: ControlError },
    /// The batch overlaps the end of this log or has invalid offsets.
    #[error("found a batch at offset {offset}, expected at least {expected}")]
    OutOfOrder { offset: Offset, expected: Offset },
    /// The offset after the batch does not fit in 64 bits.
    #[error("the batch at offset {offset} ends beyond the largest possible offset")]
    OffsetOverflow { offset: Offset },
    /// Only from [`crate::Log::append_copied`]. A retry succeeds once the leader epoch is higher.
    #[error("found a batch of leader epoch {epoch}, expected an epoch below this leader's")]
    EpochTooHigh { epoch: LeaderEpoch },
    /// Only from [`crate::Log::append_copied`]. The batch belongs to another history than the log.
    #[error("the batch at offset {offset} has leader epoch {epoch}, expected at least {expected}")]
    EpochDecreased { offset: Offset, epoch: LeaderEpoch, expected: LeaderEpoch },
    /// The role or the end of the log changed during an fsync.
    #[error("the log changed before the batch at offset {offset} was appended: fetch it again")]
    Interrupted { offset: Offset },
    /// Includes [`Unwritable::NotFollower`].
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    /// The disk is full or has failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Truncate(#[from] ChangeError),
}
