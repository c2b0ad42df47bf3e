//! The description of a change to a log other than an append.
//!
//! Retention, compaction, truncation, repair and tiering compute such a value from the [segments](crate::log_segments),
//! and pass it to [`Maintenance::apply`](crate::log::Maintenance::apply). That function takes the locks and orders the
//! steps, and [`crate::partition_dir`] fsyncs the files and handles a full disk.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use crate::Violation;
use crate::delay::Delay;
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::log_state::checkpoint::CheckpointDraft;
use crate::log_state::lifecycle::Unwritable;
use crate::log_state::waiters::NotDurable;
use crate::producer_state::ProducerStateManager;
use crate::producer_state::snapshot::SnapshotError;
use crate::segment::cleaned::CleanedSegment;
use crate::segment::{Segment, SegmentError};

/// A change to the segments of a log, or to the state that derives from them.
#[derive(Debug)]
pub(crate) enum SegmentChange<'a> {
    /// Deletes the oldest segments. The log rolls if they include the active one.
    Delete(&'a Deletion),
    /// Deletes the start of the first segment, by copying the rest to a new one.
    Split(&'a ExpiredPrefix),
    /// Replaces adjacent sealed segments with their compacted version.
    Replace(Replacement<'a>),
    /// Removes the records from the batch that contains `offset` on, which must not precede the first segment.
    Truncate { offset: Offset, leader_epoch: LeaderEpoch },
    /// Removes all records.
    Restart(Restart),
    /// Restores the files of a segment. Its records stay the same.
    Repair(&'a Arc<Segment>, SegmentRepair<'a>),
    /// Changes the state that derives from the records.
    State(StateChange<'a>),
}

/// A repair of one segment.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SegmentRepair<'a> {
    /// Overwrites damaged bytes, and sets the old ones aside.
    Overwrite { position: u64, bytes: &'a [u8] },
    /// Replaces the file of a sealed segment with a copy that has zeros instead of its bad blocks.
    RemoveBadBlocks,
    /// Pads a file that was deleted or truncated while the log was open, so that the lost bytes count as invalid batches.
    RestoreLength,
    /// Rebuilds the indexes and the checksums of an intact segment.
    Reindex,
}

/// A change to the leader epochs, the producers or the stored offsets.
#[derive(Debug)]
pub(crate) enum StateChange<'a> {
    /// Replaces the leader epochs that start before `end`.
    SetEpochs { epochs: LeaderEpochCache, end: Offset },
    /// Replaces a follower's producer state with `state`, which derives from the `snapshot` at `offsets.start` and covers
    /// the records up to `offsets.end`.
    SetProducers { state: ProducerStateManager, snapshot: &'a [u8], offsets: Range<Offset> },
    /// Makes the producer snapshot at a segment's base offset durable. `None` keeps the contents of its file.
    PersistProducers { offset: Offset, state: Option<&'a ProducerStateManager> },
    /// Raises a follower's [removal offset](crate::log_state::stored_offsets::StoredOffsets::removal).
    RaiseRemovalOffset { offset: Offset, leader_epoch: LeaderEpoch },
    /// Raises the [compacted offset](crate::log_state::stored_offsets::StoredOffsets::compacted), at most to the
    /// recovery point.
    RaiseCompactedOffset(Offset),
    /// Writes the files of a checkpoint whose records are durable, unless the log has rolled since the draft.
    SaveCheckpoint(&'a CheckpointDraft),
    /// Deletes the producer snapshot at this offset if it is corrupt.
    RemoveCorruptSnapshot(Offset),
    /// Fsyncs the partition directory, so that deleted files do not reappear.
    SyncNames,
}

/// The segments that retention has selected.
#[derive(Clone, Debug)]
pub(crate) struct Deletion {
    /// A prefix of the segment list.
    pub(crate) segments: Vec<Arc<Segment>>,
    /// The offset at which the last of them ended when it was selected.
    pub(crate) end_offset: Offset,
    /// In a tiered log, the offset below which all records are uploaded or deleted.
    pub(crate) remote_end: Option<Offset>,
    /// The time for which slow readers can still use the files.
    pub(crate) delay: Delay,
}

/// The part of the first segment that retention would delete if it were a segment.
#[derive(Debug)]
pub(crate) struct ExpiredPrefix {
    pub(crate) segment: Arc<Segment>,
    /// The offset and the position of the first batch that stays.
    pub(crate) end_offset: Offset,
    pub(crate) position: u64,
    /// The number of truncations of the log at the time of the selection.
    pub(crate) truncations: u64,
    /// See [`Deletion::remote_end`].
    pub(crate) remote_end: Option<Offset>,
}

/// The result of compacting some segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replacement<'a> {
    pub(crate) old: &'a [Arc<Segment>],
    /// A finished segment. Its files are deleted if the change is not applied.
    pub(crate) cleaned: &'a CleanedSegment,
    /// The number of truncations of the log before the cleaner read it.
    pub(crate) truncations: u64,
    /// See [`Deletion::delay`].
    pub(crate) delay: Delay,
}

/// The new start of a follower's log.
#[derive(Debug)]
pub(crate) struct Restart {
    pub(crate) offset: Offset,
    /// The old segments are kept in `*.log.cut-*` files if they have a committed record at or after this offset.
    pub(crate) lost_from: Offset,
    /// The epoch in which the log must be a follower, or `None` for a log that is being opened.
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) inherited: Option<InheritedState>,
}

/// The state that a log inherits from the records before its start.
#[derive(Debug)]
pub(crate) struct InheritedState {
    pub(crate) epochs: LeaderEpochCache,
    pub(crate) producers: ProducerStateManager,
}

/// An error truncating a log, or deleting, replacing or repairing its segments.
#[derive(Debug, Error)]
pub enum ChangeError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// The change is invalid, and was not applied.
    #[error(transparent)]
    Invariant(#[from] Violation),
    /// The log is unchanged.
    #[error(
        "the producer snapshot in the bucket is invalid: {0}. Restore its object from a backup of the bucket"
    )]
    Snapshot(#[from] SnapshotError),
    /// The log is unchanged, and a later attempt may succeed.
    #[error("cannot {action} {log} because its disk is full: delete topics or add space")]
    NoSpace { action: &'static str, log: String },
    /// The log directory is now offline, unless the cause was a lack of space or file descriptors, or a name in use.
    #[error("cannot {action} {log}: {source}")]
    Io { action: &'static str, log: String, source: io::Error },
    /// A job has panicked, or its disk is hung, in which case it may still run.
    #[error(
        "the operation did not complete, because the disk does not respond or a thread has panicked. It will be retried; if this persists, run `barnabas doctor`"
    )]
    DiskUnavailable,
}
