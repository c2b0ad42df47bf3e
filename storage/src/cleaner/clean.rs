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

use protocol_codec::Offset;

use super::filter::BatchFilter;
use super::group::{GroupLimits, SegmentSizes, group};
use super::log_summary;
use super::offset_map::OffsetMap;
use super::run::{CleanError, CleanedStats, CompactionRun, CompactionState};
use super::transactions::CleanedTransactions;
use crate::files::names::LOG_SUFFIX;
use crate::files::sealed_checksums::SealedChecksums;
use crate::log_state::snapshot::LogSnapshot;
use crate::segment::index::IndexEntry;
use crate::segment::index::offset::OffsetEntry;
use crate::segment::index::time::TimeEntry;
use crate::segment::{Segment, SegmentError};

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
            checksums: SealedChecksums::read(self.log.fs(), self.log.path()).unwrap_or_default(),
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
}

/// Returns whether the error means that the file was renamed or removed.
fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::StaleNetworkFileHandle)
}
