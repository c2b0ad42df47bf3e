//! Compacts one log: builds the offset map of the dirty range, then rewrites every segment up to its end.
//!
//! The list of segments is captured once at the start. Each group of segments is rewritten into one segment and swapped
//! in before the next group starts. Compaction thus needs space for only one segment, and keeps its progress if a later
//! group fails.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol_codec::{Offset, ProducerId};
use storage_types::LogConfig;
use thiserror::Error;

use super::choose::CleanableRange;
use super::filter::BatchFilter;
use super::group::{GroupLimits, SegmentSizes, group};
use super::mapping::PlainSegment;
use super::offset_map::OffsetMap;
use super::transactions::CleanedTransactions;
use crate::Violation;
use crate::cleaner::log_summary;
use crate::cleaner::log_summary::LastRecord;
use crate::clock_reading::ClockReading;
use crate::files::names::LOG_SUFFIX;
use crate::log::Log;
use crate::log_state::snapshot::LogSnapshot;
use crate::segment::index::IndexEntry;
use crate::segment::index::offset::OffsetEntry;
use crate::segment::index::time::TimeEntry;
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
    pub(super) map: OffsetMap,
    pub(super) last_records: HashMap<ProducerId, LastRecord>,
    pub(super) transactions: CleanedTransactions,
    /// Keyed by segment base offset.
    pub(super) plain: HashMap<Offset, PlainSegment>,
    pub(super) filter: BatchFilter,
    pub(super) stats: CleanedStats,
    pub(super) may_replace: bool,
}

impl CompactionRun<'_> {
    /// Compacts the log. Segments that were replaced before an error stay replaced.
    pub(crate) fn run(&self) -> Result<CleanedStats, CleanError> {
        let switches = self.log.await_switch();
        self.clean().map_err(|error| {
            let has_moved = self.log.await_switch() != switches;
            if has_moved || self.has_lost_files(&error) { CleanError::Aborted } else { error }
        })
    }

    /// Returns whether the error occurred because retention, truncation or partition deletion removed a file.
    fn has_lost_files(&self, error: &CleanError) -> bool {
        let missing = match error {
            CleanError::Segment(SegmentError::Io { path, source }) => {
                is_gone(source).then_some(path)
            }
            _ => None,
        };
        let segments = self.log.segment_list();
        let is_in_log =
            |path: &PathBuf| segments.iter().any(|segment| segment.path(LOG_SUFFIX) == *path);
        missing.is_some_and(|path| !is_in_log(path)) || self.log.failure().is_some()
    }

    fn clean(&self) -> Result<CleanedStats, CleanError> {
        let LogSnapshot { segments, truncations, .. } = self.log.snapshot();
        let dirty = self.range.first_dirty_offset..self.range.first_uncleanable_offset;
        let aborted = self.log.aborted_transactions(dirty.start, dirty.end)?;
        let limits = self.limits;
        let mut work = CompactionState {
            config: Arc::clone(&self.log.config()),
            segments: Vec::new(),
            truncations,
            map: OffsetMap::for_range(limits.map_bytes, limits.load_factor, &dirty),
            last_records: log_summary::last_records(self.log),
            transactions: CleanedTransactions::default(),
            plain: HashMap::new(),
            filter: BatchFilter::new(&self.log.config().compaction).ok_or(CleanError::NoFilter)?,
            stats: CleanedStats { first_dirty_offset: dirty.start, ..CleanedStats::default() },
            may_replace: false,
        };
        work.transactions.add_aborted(aborted);
        self.map_keys(&mut work, &segments, &dirty)?;
        work.stats.end_offset = work.map.end_offset();
        work.stats.buffer_utilization = work.map.utilization();
        // The second pass sees the transactions again from the start of the log.
        work.transactions = CleanedTransactions::default();
        let first = segments.first().map_or(Offset::ZERO, |first| first.base_offset());
        let end = segments.partition_point(|s| s.base_offset() < work.stats.end_offset);
        // Include the rest of the last segment, because its transaction index is rebuilt.
        let bound = segments.get(end).map_or(dirty.end, |next| next.base_offset());
        work.transactions.add_aborted(self.log.aborted_transactions(first, bound)?);

        work.segments = segments.get(..=end).unwrap_or_default().to_vec();
        let segments = &segments[..end];
        for range in self.groups(&work, segments)? {
            self.clean_group(&mut work, &segments[range])?;
        }
        Ok(work.stats)
    }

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

    fn groups(
        &self,
        work: &CompactionState,
        segments: &[Arc<Segment>],
    ) -> Result<Vec<Range<usize>>, SegmentError> {
        let fs = self.log.fs();
        let mut sizes = Vec::with_capacity(segments.len());
        for segment in segments {
            let indexes = segment.indexes(fs)?;
            sizes.push(SegmentSizes {
                base_offset: segment.base_offset(),
                log_bytes: segment.size(),
                offset_index_bytes: (indexes.offsets.len() * OffsetEntry::BYTES) as u64,
                time_index_bytes: (indexes.times.len() * TimeEntry::BYTES) as u64,
            });
        }
        let limits = GroupLimits {
            log_bytes: u64::try_from(work.config.segment_bytes).unwrap_or(0),
            index_bytes: u64::try_from(work.config.segment_index_bytes).unwrap_or(0),
            end_offset: self.range.first_uncleanable_offset,
        };
        Ok(group(&sizes, limits))
    }

    pub(super) fn buffer_bytes(&self) -> usize {
        self.limits.buffer_bytes.max(BUFFER_BYTES_MIN)
    }
}

/// Largest decompressed batch that the cleaner inspects, because it is held in memory. A larger batch is kept
/// unchanged, and so is every later tombstone, which only costs disk space.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;

/// Returns whether the error means that the file was renamed or removed.
fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::StaleNetworkFileHandle)
}
