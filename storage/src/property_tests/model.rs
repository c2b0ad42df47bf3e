//! The reference model of one log: a list of batches, and the acknowledged offset.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::{Bytes, BytesMut};
use protocol_codec::records::split_batches;
use protocol_codec::{LeaderEpoch, Offset};

use super::compaction_model::{CompactionModel, Transactions};
use crate::log::DeleteRecordsError;
use crate::{Log, timestamps};

pub(super) const IDEMPOTENT_PRODUCER: i64 = 5;
pub(super) const TRANSACTIONAL_PRODUCER: i64 = 6;

#[derive(Clone, Debug)]
pub(super) struct ModelBatch {
    pub(super) base: Offset,
    pub(super) records: i64,
    /// Timestamp of the first record. Each further record is 1 ms later.
    pub(super) timestamp: i64,
    pub(super) epoch: LeaderEpoch,
    pub(super) all: bool,
    pub(super) content: BatchContent,
    /// The batch's bytes on disk.
    pub(super) bytes: Bytes,
    /// Bit mask of the records that compaction has removed.
    pub(super) removed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchContent {
    Plain,
    Data { producer: i64, sequence: i32 },
    End { committed: bool },
}

impl ModelBatch {
    pub(super) fn end(&self) -> Offset {
        self.base + self.records
    }

    pub(super) fn is_marker(&self) -> bool {
        matches!(self.content, BatchContent::End { .. })
    }

    /// Returns the producer ID of an idempotent or transactional data batch.
    pub(super) fn producer(&self) -> Option<i64> {
        match self.content {
            BatchContent::Data { producer, .. } => Some(producer),
            _ => None,
        }
    }

    /// Returns the offset deltas of the remaining records.
    fn remaining(&self) -> impl Iterator<Item = i64> {
        (0..self.records).filter(|at| self.removed >> at & 1 == 0)
    }
}

/// The expected state of one log.
#[derive(Clone, Debug, Default)]
pub(super) struct LogModel {
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// Batches before `start` may have been deleted.
    pub(super) batches: Vec<ModelBatch>,
    /// The original contents of the compacted range.
    pub(super) compaction: CompactionModel,
    /// All offsets before this one were acknowledged as durable.
    acked: Arc<AtomicI64>,
    /// End offset of the last `acks=all` batch that a reader has seen.
    seen: Offset,
    /// The log was truncated and not reopened since. Completed transactions then count as stable before they are
    /// durable.
    was_truncated: bool,
    /// A batch whose append failed, but which may appear after a restart.
    pub(super) uncertain: Option<ModelBatch>,
}

impl LogModel {
    /// Returns the offset before which all records must survive a power failure.
    pub(super) fn guaranteed_end(&self) -> Offset {
        Offset(self.acked.load(Ordering::Relaxed)).max(self.seen)
    }

    /// Registers a callback that advances `acked` once all offsets before `end` are durable.
    pub(super) fn track_ack(&self, log: &Arc<Log>, end: Offset, epoch: LeaderEpoch) {
        let acked = Arc::clone(&self.acked);
        let on_durable = move |result: Result<crate::Durable, _>| {
            if let Ok(durable) = result {
                assert!(durable.end() >= end);
                acked.fetch_max(end.0, Ordering::Relaxed);
            }
        };
        log.when_committed(end, epoch, Box::new(on_durable));
    }

    pub(super) fn push(&mut self, batch: ModelBatch) {
        assert_eq!(batch.base, self.end);
        self.end = batch.end();
        self.batches.push(batch);
    }

    pub(super) fn next_sequence(&self, producer_id: i64) -> i32 {
        let of_batch = |batch: &ModelBatch| match batch.content {
            BatchContent::Data { producer, sequence } if producer == producer_id => {
                Some(sequence + batch.records as i32)
            }
            _ => None,
        };
        self.written().filter_map(of_batch).last().unwrap_or(0)
    }

    /// Returns all batches as originally written.
    pub(super) fn written(&self) -> impl Iterator<Item = &ModelBatch> {
        let bound = self.compaction.bound();
        self.compaction
            .batches()
            .chain(self.batches.iter().filter(move |batch| batch.base >= bound))
    }

    /// Returns the first offset of the open transaction, considering only markers before `bound`.
    pub(super) fn open_transaction(&self, bound: Offset) -> Option<Offset> {
        self.transactions(bound).1
    }

    /// Returns the first and last offset of each aborted transaction, and the first offset of the open one.
    pub(super) fn transactions(&self, bound: Offset) -> Transactions {
        let mut aborted = Vec::new();
        let mut open = None;
        for batch in self.written() {
            match batch.content {
                BatchContent::Data { producer: TRANSACTIONAL_PRODUCER, .. } => {
                    open.get_or_insert(batch.base);
                }
                BatchContent::End { committed } if batch.end() <= bound => {
                    let first = open.take();
                    aborted.extend(first.filter(|_| !committed).map(|first| (first, batch.base)));
                }
                _ => {}
            }
        }
        (aborted, open)
    }

    /// Returns the offset at `percent` of the log. Above 100 it lies beyond the end.
    pub(super) fn offset_at_percent(&self, percent: i64) -> Offset {
        self.start + (self.end - self.start) * percent / 100
    }

    /// Applies a truncation to `offset`, which is inside the log.
    pub(super) fn truncate(&mut self, offset: Offset, first_base: Offset) {
        self.compaction.check_truncation(offset);
        self.batches.retain(|batch| batch.end() <= offset);
        self.end = self
            .batches
            .last()
            .map_or(first_base, ModelBatch::end)
            .max(first_base)
            .max(self.compaction.bound());
        self.start = self.start.min(self.end);
        self.was_truncated = true;
        self.lower_guarantee(self.end);
    }

    /// Drops the durability guarantee from `end` on, because a truncation was requested.
    pub(super) fn lower_guarantee(&mut self, end: Offset) {
        self.acked.fetch_min(end.0, Ordering::Relaxed);
        self.seen = self.seen.min(end);
    }

    /// Records that a reader may have read up to `visible`.
    pub(super) fn mark_seen(&mut self, visible: Offset) {
        let seen = self.batches.iter().rev().find(|batch| batch.all && batch.end() <= visible);
        self.seen = self.seen.max(seen.map_or(Offset::ZERO, ModelBatch::end));
    }

    /// Checks a reopened log and updates the model. The log must be a prefix of the written batches that reaches at
    /// least `min_end`. Returns the result of deleting any records that reappeared before the log start offset.
    pub(super) fn check_reopened(
        &mut self,
        log: &Arc<Log>,
        min_end: Offset,
        may_fail: bool,
    ) -> Result<(), DeleteRecordsError> {
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        if let Some(uncertain) = self.uncertain.take()
            && end > self.end
        {
            self.push(uncertain);
        }
        assert!(end >= min_end, "the log ends at {end}, but {min_end} was guaranteed");
        assert!(end <= self.end, "the log ends at {end}, but only {} was written", self.end);
        self.compaction.check_truncation(end);
        self.batches.retain(|batch| batch.end() <= end);
        let is_whole = self.batches.last().is_none_or(|batch| batch.end() == end);
        assert!(is_whole || start == end, "the log ends at {end}, inside a batch");
        assert!(
            start <= self.start,
            "the log starts at {start}, after the requested {}",
            self.start
        );
        let old_start = self.start.min(end);
        if self.compaction.is_unfinished && may_fail {
            self.adopt_if_readable(log);
        } else if self.compaction.is_unfinished {
            self.adopt_reopened(log, start);
        } else if !may_fail && self.compaction.bound() > Offset::ZERO && start < old_start {
            let is_same = read(log, old_start, end) == self.bytes(old_start, end);
            assert!(is_same, "the compacted bytes have changed");
            self.adopt_reopened(log, start);
        }
        let mut deleted = Ok(());
        if start < old_start {
            if !may_fail {
                self.check_deleted(log, start);
            }
            deleted = log.delete_records_before(old_start).map(|_| ());
        }
        // If the log was reset to its start offset, the producer state was lost with the earlier records.
        let was_reset = start == end && log.segment_offsets() == [end] && end > min_end;
        if was_reset && log.active_producers().unwrap().is_empty() {
            self.batches.clear();
            self.compaction.clear();
        }
        self.start = old_start;
        self.end = end;
        self.seen = self.seen.min(end);
        self.acked = Arc::new(AtomicI64::new(min_end.min(end).0));
        self.was_truncated = false;
        deleted
    }

    /// Asserts that only previously deleted batches have reappeared.
    fn check_deleted(&self, log: &Log, start: Offset) {
        let mut found = read(log, start, log.high_watermark());
        for batch in self.batches.iter().filter(|batch| batch.end() > start) {
            if found.starts_with(&batch.bytes) {
                found = found.slice(batch.bytes.len()..);
            } else {
                assert!(batch.base < self.start, "the batch at {} is gone", batch.base);
            }
        }
        assert!(found.is_empty(), "{} bytes were never written", found.len());
    }

    /// Asserts that the log matches the model.
    pub(super) fn check(&self, log: &Log) {
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (self.start, self.end));
        let durable = log.durable_end();
        assert!(log.recovery_point() <= durable && durable <= self.end);
        assert!(Offset(self.acked.load(Ordering::Relaxed)) <= durable);
        let undurable = self.batches.iter().find(|batch| batch.all && batch.end() > durable);
        let visible = undurable.map_or(self.end, |batch| batch.base);
        assert_eq!(log.high_watermark(), visible, "durable to {durable}");
        for offset in [self.start, Offset((self.start.0 + visible.0) / 2), visible] {
            assert!(
                read(log, offset, visible) == self.bytes(offset, visible),
                "wrong bytes from {offset} to {visible}"
            );
        }
        assert!(log.read(self.end + 1, 10, Offset::MAX, true).is_err());
        self.check_epochs(log);
        self.check_timestamps(log);
        self.check_transactions(log, visible);
    }

    /// Asserts that reads that succeed on a failing disk return the right bytes.
    pub(super) fn check_if_readable(&mut self, log: &Log) {
        if self.compaction.is_unfinished {
            self.adopt_if_readable(log);
        }
        if self.compaction.is_unfinished {
            return;
        }
        let visible = log.high_watermark();
        for offset in [self.start, Offset((self.start.0 + visible.0) / 2)] {
            let read = log.read(offset, usize::MAX, visible, true).map(|read| read.to_bytes());
            if let Ok(Ok(bytes)) = read {
                assert!(bytes == self.bytes(offset, visible), "wrong bytes from {offset}");
            }
        }
    }

    /// Returns whether every record is at its offset, ignoring leader epochs.
    pub(super) fn matches_ignoring_epochs(&self, log: &Log) -> bool {
        let without_epochs = |bytes: Bytes| -> Vec<Bytes> {
            let batches = split_batches(bytes).map(|batch| batch.unwrap());
            let without = |batch: protocol_codec::records::Batch| {
                let header = batch.header();
                let mut bytes = BytesMut::from(&header.base_offset.to_be_bytes()[..]);
                bytes.extend_from_slice(&batch.payload());
                bytes.freeze()
            };
            batches.map(without).collect()
        };
        let found = read(log, self.start, log.high_watermark());
        without_epochs(found) == without_epochs(self.bytes(self.start, self.end))
    }

    fn bytes(&self, from: Offset, to: Offset) -> Bytes {
        let in_range = self.batches.iter().filter(|batch| batch.end() > from && batch.base < to);
        let bytes: BytesMut = in_range.flat_map(|batch| batch.bytes.iter().copied()).collect();
        bytes.freeze()
    }

    fn check_epochs(&self, log: &Log) {
        let live = self.batches.iter().filter(|batch| batch.base >= self.start);
        for batch in live.clone().take(1).chain(live.last()) {
            assert_eq!(log.epoch_for_offset(batch.base), Some(batch.epoch), "at {}", batch.base);
        }
    }

    fn check_timestamps(&self, log: &Log) {
        let records = self
            .batches
            .iter()
            .flat_map(|batch| batch.remaining().map(|at| (batch.base + at, batch.timestamp + at)));
        let records: Vec<_> = records.filter(|(offset, _)| *offset >= self.start).collect();
        for timestamp in [0, 300] {
            let expected = records.iter().find(|(_, found)| *found >= timestamp);
            let found = timestamps::offset_for_timestamp(log, timestamp).unwrap();
            assert_eq!(found.map(|found| (found.offset, found.timestamp)), expected.copied());
        }
    }

    /// Transactions that began before the log start offset are optional.
    fn check_transactions(&self, log: &Log, visible: Offset) {
        let (aborted, open) = self.transactions(visible);
        if !self.was_truncated && open.is_none_or(|first| first >= self.start) {
            let stable = open.map_or(visible, |first| first.min(visible));
            assert_eq!(log.last_stable_offset(), stable);
        }
        let found = log.aborted_transactions(self.start, log.last_stable_offset()).unwrap();
        let found: Vec<_> = found.iter().map(|txn| (txn.first_offset, txn.last_offset)).collect();
        // A transaction whose records were all compacted away is optional too.
        let has_records = |offsets: Range<Offset>| {
            let mut batches = self.batches.iter().filter(|batch| offsets.contains(&batch.base));
            batches.any(|batch| {
                batch.producer() == Some(TRANSACTIONAL_PRODUCER) && batch.remaining().count() > 0
            })
        };
        let is_due = |txn: &&(Offset, Offset)| txn.0 >= self.start && has_records(txn.0..txn.1);
        let all = self.transactions(Offset::MAX).0;
        let is_valid = |(first, last): &(Offset, Offset)| {
            let began = |txn: &(Offset, Offset)| txn.0.max(self.start)..*first;
            all.iter().any(|txn| txn.1 == *last && (txn.0 == *first || !has_records(began(txn))))
        };
        let is_found = |txn: &(Offset, Offset)| found.iter().any(|(_, last)| *last == txn.1);
        assert!(
            found.iter().all(is_valid) && aborted.iter().filter(is_due).all(is_found),
            "aborted transactions: found {found:?}, expected {aborted:?}"
        );
    }
}

/// Reads all batches from `offset` up to `bound`.
pub(super) fn read(log: &Log, offset: Offset, bound: Offset) -> Bytes {
    log.read_all(offset, bound)
}
