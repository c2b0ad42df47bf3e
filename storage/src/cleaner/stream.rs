//! Compaction of remote segments, whose batches the caller downloads and passes in as bytes.
//!
//! The rules for keys, tombstones and markers are those of the local cleaner. Three things differ:
//!
//! - The last batch of a transactional producer is not retained, because the footer has the producer state. Batches that
//!   may still be retried keep their headers, from which a copy of the log in another cluster detects duplicates.
//! - Tombstones do not wait for lagging replicas, because such a replica restarts at the end of the remote range.
//! - The output has no aborted records, so its footer must list no aborted transactions. A stale entry whose marker is
//!   removed later would hide the committed records of the same producer.

use std::collections::HashMap;
use std::ops::Range;

use protocol_codec::records::BatchView;
use protocol_codec::{Offset, ProducerId};
use storage_types::{AbortedTxn, LogConfig};
use thiserror::Error;

use super::choose::cleanable;
use super::filter::{BatchFilter, FilterError, FilterRules, Retained};
use super::group::{GroupLimits, SegmentSizes, group};
use super::mapping::map_batch;
use super::offset_map::OffsetMap;
use super::run::DECOMPRESSED_BYTES_MAX;
use super::transactions::CleanedTransactions;
use super::{CleanerConfig, thread_limits};
use crate::cleaner::log_summary;
use crate::cleaner::log_summary::{LastRecord, LogSummary, SegmentSummary};
use crate::clock_reading::ClockReading;
use crate::log::Log;
use crate::remote::RemoteSegment;

/// A batch that the cleaner cannot read or rewrite.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("cannot compact the batch at or after offset {offset}: {reason}")]
pub struct StreamError {
    offset: Offset,
    reason: String,
}

/// The part of a partition's remote segments that may be compacted now.
#[derive(Clone, Debug, PartialEq)]
pub struct DirtyRange {
    /// From the first dirty offset to the first segment that is younger than `min.compaction.lag.ms`.
    pub offsets: Range<Offset>,
    /// The dirty bytes as a fraction of the dirty and clean bytes.
    pub ratio: f64,
    /// Whether `min.cleanable.dirty.ratio` or `max.compaction.lag.ms` is exceeded.
    pub is_due: bool,
}

impl DirtyRange {
    /// Returns the dirty range of `segments`, of which the first may begin before `start_offset`.
    pub fn of(
        segments: &[RemoteSegment],
        start_offset: Offset,
        first_dirty_offset: Offset,
        config: &LogConfig,
        now: ClockReading,
    ) -> Self {
        let end_offset = segments.last().map_or(start_offset, |last| last.end_offset);
        let sealed = segments.iter().map(|segment| SegmentSummary {
            base_offset: segment.base_offset,
            bytes: segment.size,
            largest_timestamp: Some(segment.retention_timestamp_ms()),
            first_timestamp: Some(segment.first_timestamp_ms),
        });
        // The local log takes the place of the active segment, which is never compacted.
        let local = SegmentSummary {
            base_offset: end_offset,
            bytes: 0,
            largest_timestamp: None,
            first_timestamp: None,
        };
        // Without this, a clean segment that is followed by a gap would count as dirty.
        let dirty = segments.iter().find(|segment| segment.end_offset > first_dirty_offset);
        let checkpoint =
            dirty.map_or(end_offset, |dirty| dirty.base_offset.max(first_dirty_offset));
        let summary = LogSummary {
            segments: sealed.chain([local]).collect(),
            log_start_offset: start_offset,
            log_end_offset: end_offset,
            last_stable_offset: end_offset,
            recovery_point: end_offset,
            checkpoint: Some(checkpoint),
            min_compaction_lag_ms: config.min_compaction_lag_ms,
            max_compaction_lag_ms: config.max_compaction_lag_ms,
        };
        let range = cleanable(&summary, now);
        let offsets = range.first_dirty_offset..range.first_uncleanable_offset;
        let is_due = !offsets.is_empty() && range.is_due(config.min_cleanable_dirty_ratio);
        Self { offsets, ratio: range.ratio(), is_due }
    }
}

/// Returns the groups of adjacent `segments` that fit into `segment.bytes`, as non-empty index ranges in order.
pub fn group_remote_segments(segments: &[RemoteSegment], config: &LogConfig) -> Vec<Range<usize>> {
    let sizes = segments.iter().map(|segment| SegmentSizes {
        base_offset: segment.base_offset,
        log_bytes: segment.size,
        offset_index_bytes: 0,
        time_index_bytes: 0,
    });
    let limits = GroupLimits {
        log_bytes: u64::try_from(config.segment_bytes).unwrap_or(0),
        index_bytes: 0,
        end_offset: segments.last().map_or(Offset::ZERO, |last| last.end_offset),
    };
    group(&sizes.collect::<Vec<_>>(), limits)
}

/// The first pass: finds the latest offset of each key in the dirty range.
#[derive(Debug)]
pub struct KeyMapper {
    dirty: Range<Offset>,
    map: OffsetMap,
    transactions: CleanedTransactions,
}

impl KeyMapper {
    /// Creates a mapper with one thread's share of `log.cleaner.dedupe.buffer.size`.
    pub fn new(config: &CleanerConfig, dirty: Range<Offset>) -> Self {
        let limits = thread_limits(config);
        let map = OffsetMap::for_range(limits.map_bytes, limits.load_factor, &dirty);
        Self { dirty, map, transactions: CleanedTransactions::default() }
    }

    /// Starts the next segment, whose footer lists the transactions `aborted`.
    pub fn start_segment(&mut self, aborted: &[AbortedTxn]) {
        self.transactions.replace_aborted(aborted);
    }

    /// Maps the keys of the next whole batches.
    ///
    /// # Errors
    /// Fails if a batch is corrupt.
    pub fn push(&mut self, batches: &[u8]) -> Result<(), StreamError> {
        for_each_batch(batches, |batch| {
            map_batch(&mut self.map, &mut self.transactions, None, batch, self.dirty.start)
                .map(drop)
        })?;
        self.map.flush();
        Ok(())
    }

    /// Returns whether the map is full, so that further batches are ignored.
    pub fn is_full(&self) -> bool {
        self.map.has_overflowed()
    }

    /// Ends the first pass. Unless the map is full, all batches of the dirty range must have been pushed.
    ///
    /// The batch that ends at `remote_end_offset` remains at least as a header, so that a consumer can reach that
    /// offset.
    pub fn finish(
        mut self,
        log: &Log,
        config: &LogConfig,
        remote_end_offset: Offset,
    ) -> StreamFilter {
        // The range may end with a gap. A full map ignores this.
        self.map.set_latest_offset(self.dirty.end - 1);
        self.map.flush();
        StreamFilter {
            map: self.map,
            last_records: log_summary::last_records(log),
            remote_end_offset,
            delete_retention_ms: config.delete_retention_ms,
            transactions: CleanedTransactions::default(),
            filter: BatchFilter::default(),
        }
    }
}

/// The second pass: removes superseded records, aborted records, and expired tombstones and markers.
///
/// It must see all segments from the log start offset on, in order, and its output must be committed in the same
/// order. Otherwise a tombstone could be removed before the records that it deletes.
#[derive(Debug)]
pub struct StreamFilter {
    map: OffsetMap,
    last_records: HashMap<ProducerId, LastRecord>,
    remote_end_offset: Offset,
    delete_retention_ms: i64,
    transactions: CleanedTransactions,
    filter: BatchFilter,
}

/// The output of [`StreamFilter::filter`].
#[derive(Debug, Default)]
pub struct FilteredBatches {
    pub batches: Vec<u8>,
    /// Whether `batches` differs from the input.
    pub is_changed: bool,
    pub records_removed: u64,
}

impl StreamFilter {
    /// Returns the offset after the mapped records. It is the first dirty offset once the pass is complete.
    pub fn end_offset(&self) -> Offset {
        self.map.end_offset()
    }

    /// Starts the next segment, whose footer lists the transactions `aborted`.
    pub fn start_segment(&mut self, aborted: &[AbortedTxn]) {
        self.transactions.replace_aborted(aborted);
    }

    /// Filters the next whole batches.
    ///
    /// # Errors
    /// Fails if a batch is corrupt.
    pub fn filter(
        &mut self,
        batches: &[u8],
        now: ClockReading,
    ) -> Result<FilteredBatches, StreamError> {
        let no_records = HashMap::new();
        let mut rules = FilterRules {
            map: &self.map,
            last_records: &no_records,
            high_watermark: self.remote_end_offset,
            replicas_in_sync: true,
            delete_retention_ms: self.delete_retention_ms,
            now,
            decompressed_bytes_max: DECOMPRESSED_BYTES_MAX,
        };
        let mut output = FilteredBatches::default();
        for_each_batch(batches, |batch| {
            let header = batch.header();
            let out = &mut output.batches;
            let is_retriable =
                !header.attributes.is_transactional() && !header.attributes.is_control();
            rules.last_records = if is_retriable { &self.last_records } else { &no_records };
            let result = if rules.are_superseded(header) {
                BatchFilter::filter_superseded(header, &rules, &mut self.transactions, out)
            } else {
                self.filter.filter(batch, &rules, &mut self.transactions, out)?
            };
            let records_kept = match result.retained {
                Retained::Whole => {
                    out.extend_from_slice(batch.bytes());
                    return Ok(());
                }
                Retained::Rewritten(new) => new.records_count,
                Retained::Nothing => 0,
            };
            output.is_changed = true;
            output.records_removed += u64::from(header.records_count.abs_diff(records_kept));
            Ok(())
        })?;
        Ok(output)
    }
}

fn for_each_batch(
    mut bytes: &[u8],
    mut visit: impl FnMut(&BatchView<'_>) -> Result<(), FilterError>,
) -> Result<(), StreamError> {
    let mut offset = Offset::ZERO;
    while !bytes.is_empty() {
        // A rewritten batch gets a new checksum, which would hide existing corruption.
        let batch =
            BatchView::read(bytes).and_then(|batch| batch.verify_checksum().map(|()| batch));
        let batch = batch.map_err(|error| StreamError { offset, reason: error.to_string() })?;
        offset = Offset(batch.header().base_offset);
        visit(&batch).map_err(|error| StreamError { offset, reason: error.to_string() })?;
        bytes = bytes.get(batch.bytes().len()..).unwrap_or_default();
    }
    Ok(())
}
