//! The inputs, the state and the errors of one compaction run, which both of its passes share.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use protocol_codec::{Offset, ProducerId};
use storage_types::LogConfig;
use thiserror::Error;

use super::choose::CleanableRange;
use super::filter::BatchFilter;
use super::log_summary::LastRecord;
use super::offset_map::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::Violation;
use crate::clock_reading::ClockReading;
use crate::files::sealed_checksums::SealedChecksums;
use crate::log::Log;
use crate::segment::scan::SegmentScan;
use crate::segment::{Segment, SegmentError};
use crate::segment_change::ChangeError;

/// Minimum size of the cleaner's buffers, regardless of the config.
const BUFFER_BYTES_MIN: usize = 4096;

/// The reason why compaction of a log did not finish.
#[derive(Debug, Error)]
pub(crate) enum CleanError {
    /// The log was truncated, moved or deleted, lost segments to retention, or the cleaner is stopping. This is not a
    /// fault.
    #[error("compaction was aborted")]
    Aborted,
    /// The disk has no space for the new segment. Compaction is retried later.
    #[error("there is no space for a new segment of up to {needed} bytes")]
    NoSpace { needed: u64 },
    #[error(
        "the topic's configs require a compaction filter, but no feature of this broker supplies one"
    )]
    NoFilter,
    /// The log directory is offline now.
    #[error("the log directory is offline")]
    Offline,
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(transparent)]
    Invariant(Violation),
    #[error("cannot write a cleaned segment: {0}")]
    Io(#[from] io::Error),
}

impl From<ChangeError> for CleanError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Unwritable(_)
            | ChangeError::NotDurable(_)
            | ChangeError::DiskUnavailable => Self::Offline,
            ChangeError::Io { source, .. } => Self::Io(source),
            ChangeError::NoSpace { .. } => Self::Io(io::ErrorKind::StorageFull.into()),
            ChangeError::Snapshot(error) => Self::Io(io::Error::other(error)),
            ChangeError::Segment(error) => error.into(),
            ChangeError::Invariant(violation) => Self::Invariant(violation),
        }
    }
}

/// The memory limits of one cleaner thread.
#[derive(Debug)]
pub(crate) struct CleanerLimits {
    /// Size of the offset map in bytes.
    pub(crate) map_bytes: u64,
    pub(crate) load_factor: f64,
    /// Size of each read and write in bytes.
    pub(crate) buffer_bytes: usize,
}

/// Called with the number of bytes read or written. It may block, and returns whether to continue.
pub(crate) type ThrottleFn<'a> = dyn Fn(u64) -> bool + 'a;

/// Called once before files are replaced, to checkpoint a recovery point at or after the offset. Returns whether that
/// succeeded.
pub(crate) type BeforeReplacing<'a> = dyn Fn(Offset) -> bool + 'a;

/// Statistics of one compaction run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanedStats {
    /// The start of the dirty range that was cleaned.
    pub first_dirty_offset: Offset,
    pub end_offset: Offset,
    pub map_bytes_read: u64,
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub records_read: u64,
    pub records_kept: u64,
    /// Records without a key that were dropped.
    pub keyless_records: u64,
    pub buffer_utilization: f64,
}

/// One compaction run of one log.
pub(crate) struct CompactionRun<'a> {
    pub(crate) log: &'a Arc<Log>,
    pub(crate) range: CleanableRange,
    pub(crate) limits: &'a CleanerLimits,
    pub(crate) now: ClockReading,
    pub(crate) throttle: &'a ThrottleFn<'a>,
    pub(crate) before_replacing: &'a BeforeReplacing<'a>,
}

/// State that is shared across the segments of a compaction run.
pub(super) struct CompactionState {
    pub(super) config: Arc<LogConfig>,
    /// The segments to clean, followed by the next one.
    pub(super) segments: Vec<Arc<Segment>>,
    /// The number of truncations of the log at the start of the run.
    pub(super) truncations: u64,
    /// The checksums of the segments at the start of the run.
    pub(super) checksums: SealedChecksums,
    pub(super) map: OffsetMap,
    pub(super) last_records: HashMap<ProducerId, LastRecord>,
    pub(super) transactions: CleanedTransactions,
    /// Keyed by segment base offset.
    pub(super) plain: HashMap<Offset, PlainSegment>,
    pub(super) filter: BatchFilter,
    pub(super) stats: CleanedStats,
    pub(super) may_replace: bool,
}

/// A fully mapped, non-transactional segment in which every record has a key and a value. Such a record is retained
/// exactly if it is the latest for its key.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlainSegment {
    pub(super) records: u64,
    pub(super) end_offset: Offset,
    /// A producer's batch may have to be retained even if all its records are dropped.
    pub(super) has_producers: bool,
}

impl CompactionRun<'_> {
    pub(super) fn throttle_or_abort(&self, bytes: u64) -> Result<(), CleanError> {
        if bytes == 0 || (self.throttle)(bytes) { Ok(()) } else { Err(CleanError::Aborted) }
    }

    /// Starts to read `segment` from `position` on.
    pub(super) fn scan<'s>(
        &self,
        segment: &'s Segment,
        position: u64,
    ) -> Result<SegmentScan<'s>, SegmentError> {
        segment.scan_with(self.log.fs(), position..segment.size(), vec![0; self.buffer_bytes()])
    }

    pub(super) fn buffer_bytes(&self) -> usize {
        self.limits.buffer_bytes.max(BUFFER_BYTES_MIN)
    }
}

/// Largest decompressed batch that the cleaner inspects, because it is held in memory. A larger batch is kept
/// unchanged, and so is every later tombstone, which only costs disk space.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;
