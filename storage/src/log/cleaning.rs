//! The log's interface for the cleaner: dirtiness, producer state and the first dirty offset.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use protocol_codec::{Offset, ProducerId};

use super::read::with_next_base;
use super::replace::ReplaceError;
use super::{Log, producers};
use crate::fs::Fs;
use crate::producer_state::ProducerStateEntry;
use crate::segment::{Segment, SegmentError};

/// The cleaner's view of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentSummary {
    pub(crate) base_offset: Offset,
    pub(crate) bytes: u64,
    /// Looked up only if `min.compaction.lag.ms` needs it.
    pub(crate) largest_timestamp: Option<i64>,
    /// The first batch's timestamp. Looked up only if `max.compaction.lag.ms` needs it.
    pub(crate) first_timestamp: Option<i64>,
}

/// The state of a log that the cleaner uses to select a log and range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogSummary {
    /// All segments; the last one is active.
    pub(crate) segments: Vec<SegmentSummary>,
    pub(crate) log_start_offset: Offset,
    pub(crate) log_end_offset: Offset,
    pub(crate) last_stable_offset: Offset,
    /// Records below this offset are durable in the log's own files, and only they are cleaned. Otherwise recovery or
    /// journal replay would find different bytes than were written.
    pub(crate) recovery_point: Offset,
    /// From `cleaner-offset-checkpoint`.
    pub(crate) checkpoint: Option<Offset>,
    pub(crate) min_compaction_lag_ms: i64,
    pub(crate) max_compaction_lag_ms: i64,
}

/// A producer's last data offset and epoch, like Kafka's `LastRecord`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastRecord {
    /// `None` if the producer has only a transaction marker.
    pub(crate) last_data_offset: Option<Offset>,
    /// The base offset of the oldest batch whose retry is recognized as a duplicate, if any.
    pub(crate) retriable_from: Option<Offset>,
    pub(crate) producer_epoch: i16,
}

/// The first offset that has not been compacted, or -1. The cleaner sets it, a follower raises it, and a truncation
/// lowers it. Each change is one atomic operation.
#[derive(Debug)]
pub(super) struct FirstDirtyOffset(AtomicI64);

impl Default for FirstDirtyOffset {
    fn default() -> Self {
        Self(AtomicI64::new(-1))
    }
}

impl FirstDirtyOffset {
    /// Records a truncation to `offset`.
    pub(super) fn truncate(&self, offset: Offset) {
        self.0.fetch_min(offset.0, Ordering::AcqRel);
    }
}

impl Log {
    /// Returns a snapshot of the segment list.
    pub(crate) fn segment_list(&self) -> Arc<Vec<Arc<Segment>>> {
        self.segments.load_full()
    }

    /// Returns the number of truncations since the log was opened.
    pub(crate) fn truncations(&self) -> u64 {
        self.writer.lock().durability.truncations()
    }

    pub(crate) fn fs(&self) -> &dyn Fs {
        &*self.context().fs
    }

    /// Returns the first offset that has not been compacted, or `None` if the log has never been cleaned and has never
    /// fetched compacted records.
    pub fn first_dirty_offset(&self) -> Option<Offset> {
        Offset::from_wire(self.first_dirty_offset.0.load(Ordering::Acquire))
    }

    /// Sets the first offset that has not been compacted.
    pub fn set_first_dirty_offset(&self, offset: Offset) {
        self.first_dirty_offset.0.store(offset.0, Ordering::Release);
    }

    /// Records that another replica may have been compacted, without declaring any record clean. The first upload to
    /// tiered storage depends on this, even after `cleanup.policy` has changed.
    pub fn mark_compacted(&self) {
        self.first_dirty_offset.0.fetch_max(self.stored_start_offset().0, Ordering::AcqRel);
    }

    /// Fsyncs the partition directory, so that deleted files do not reappear. Returns `false` if that fails or the log
    /// is not writable.
    pub(crate) fn sync_partition_dir(&self) -> bool {
        // The lock also prevents the deletion of the partition.
        let _maintenance = self.maintenance_lock.lock();
        if self.lock_to_write().is_err() {
            return false;
        }
        let synced = self.sync_dir(self.path());
        synced.map_err(|(error, action)| self.handle_sync_error(&error, &action)).is_ok()
    }

    /// Returns the state that the cleaner needs to select a log.
    pub(crate) fn cleaner_summary(&self, now_ms: i64) -> Result<LogSummary, SegmentError> {
        self.with_segments(|segments| self.summary_of(segments, now_ms))
    }

    fn summary_of(
        &self,
        segments: &[Arc<Segment>],
        now_ms: i64,
    ) -> Result<LogSummary, SegmentError> {
        let config = self.config.load();
        // An fsync that races with a roll can advance the recovery point to the end of a segment whose indexes are not
        // written yet. That segment must not be replaced, because they are written by file name.
        let first_unsealed = self.writer.lock().durability.unsealed().start;
        let mut summary = LogSummary {
            segments: Vec::with_capacity(segments.len()),
            log_start_offset: self.stored_start_offset(),
            log_end_offset: self.log_end_offset(),
            last_stable_offset: self.last_stable_offset(),
            recovery_point: first_unsealed.min(self.recovery_point()),
            checkpoint: self.first_dirty_offset(),
            min_compaction_lag_ms: config.min_compaction_lag_ms,
            max_compaction_lag_ms: config.max_compaction_lag_ms,
        };
        let dirty = summary.checkpoint.unwrap_or(summary.log_start_offset);
        for (segment, next_base) in with_next_base(segments, 0) {
            let is_dirty = next_base.is_some_and(|next| next > dirty);
            let mut segment_summary = SegmentSummary {
                base_offset: segment.base_offset(),
                bytes: segment.size(),
                largest_timestamp: None,
                first_timestamp: None,
            };
            if is_dirty && config.min_compaction_lag_ms > 0 {
                segment_summary.largest_timestamp = Some(segment.largest_timestamp(self.fs())?);
            }
            if is_dirty && config.max_compaction_lag_ms < now_ms {
                segment_summary.first_timestamp = segment.first_batch_timestamp(self.fs())?;
            }
            summary.segments.push(segment_summary);
        }
        Ok(summary)
    }

    /// Returns the last record of each producer, by producer ID.
    pub(crate) fn last_records(&self) -> HashMap<ProducerId, LastRecord> {
        let last = |entry: &ProducerStateEntry| {
            let last_data_offset = entry.last_data_offset();
            let producer_epoch = entry.producer_epoch();
            let retriable_from = entry.batches().first().map(|batch| batch.base_offset());
            (entry.producer_id(), LastRecord { last_data_offset, retriable_from, producer_epoch })
        };
        self.writer.lock().producers.active_producers().map(last).collect()
    }

    /// Makes the producer snapshot at the start of `next` durable; `before` are the preceding segments. Recovery from
    /// an older snapshot would miss any transaction marker that compaction removes in between.
    pub(crate) fn persist_producer_snapshot(
        &self,
        before: &[Arc<Segment>],
        next: &Segment,
    ) -> Result<(), ReplaceError> {
        // The lock also prevents the partition from being deleted and recreated.
        let _maintenance = self.maintenance_lock.lock();
        if self.lock_to_write()?.producers.is_empty() {
            return Ok(());
        }
        let (fs, offset) = (self.fs(), next.base_offset());
        let state = producers::missing_snapshot(fs, self.path(), before, offset)?;
        let kept = self.persist_state(offset, state.as_ref());
        let log = || self.topic_partition.to_string();
        kept.map_err(|source| ReplaceError::Io { log: log(), source })
    }
}
