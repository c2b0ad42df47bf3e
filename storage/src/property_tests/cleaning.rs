//! Compaction in the simulation. After each run, the surviving records are validated and adopted by the model. They
//! must then stay unchanged until the next run.

use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;

use super::compaction_model::{ParsedBatch, parse};
use super::machine::{COMPACTION_LAG_MS, Clock, DELETE_RETENTION_MS};
use super::model::{LogModel, ModelBatch, read};
use super::pauses::take_turns;
use super::steps::{ConcurrentStep, LogStep, PARTITIONS};
use super::world::{Partition, World};
use crate::Log;
use crate::cleaner::choose::cleanable;
use crate::cleaner::log_summary;
use crate::log::testing::FreeLocks;
use crate::threads::StopSignal;

impl World {
    /// Advances the clock by `ms` and compacts all due logs on one thread, interleaved with the `concurrent` steps.
    pub(super) fn compact(&mut self, ms: i64, mut concurrent: &[ConcurrentStep]) {
        if !self.machine.is_compacted() {
            return;
        }
        self.now_ms += ms;
        let now_ms = self.now_ms;
        let clean_points: Vec<_> =
            self.partitions.iter().map(|p| p.log.first_dirty_offset()).collect();
        self.power().toggle_compaction();
        // A failing log ends a round and is skipped in the next one. Each concurrent step can abort a round too.
        let mut rounds = 0..PARTITIONS + 1 + concurrent.len();
        loop {
            for partition in &mut self.partitions {
                partition.model.mark_cleanable(&partition.log, now_ms);
            }
            if !self.clean_dirtiest(now_ms, &mut concurrent) && rounds.next().is_none() {
                break;
            }
        }
        self.power().toggle_compaction();
        if self.power().is_off() {
            return;
        }
        for (at, clean_before) in clean_points.into_iter().enumerate() {
            let may_fail = self.may_fail(at);
            let partition = &mut self.partitions[at];
            let log = &partition.log;
            if log.failure().is_some() {
                assert!(may_fail, "compaction of {} failed", partition.name);
            } else if may_fail {
                partition.model.adopt_if_readable(log);
            } else {
                assert_eq!(dirty_bytes(log, now_ms), Some(0), "the log still has dirty bytes");
                let clean =
                    log.first_dirty_offset().filter(|_| log.first_dirty_offset() != clean_before);
                // Everything before the log start offset counts as clean too, even part of a batch.
                let clean = clean.filter(|clean| *clean > log.log_start_offset());
                partition.model.adopt_compacted(log, now_ms, clean.unwrap_or_default());
            }
        }
    }

    /// Runs one cleaner round, and removes the steps that ran during it from `concurrent`.
    fn clean_dirtiest(&mut self, now_ms: i64, concurrent: &mut &[ConcurrentStep]) -> bool {
        let manager = Arc::clone(&self.process.manager);
        let work = move || manager.clean_dirtiest(0, &StopSignal::default(), &Clock(now_ms));
        let Some(first) = concurrent.first() else { return work() };
        self.cleaning_ms = Some(now_ms);
        let is_cleaned = take_turns(first.after, work, || {
            let (next, rest) = concurrent.split_first()?;
            if self.power().is_off() {
                return None;
            }
            if !self.can_run(&next.step) {
                // Try again before the next file operation.
                return Some(0);
            }
            self.run(&next.step);
            *concurrent = rest;
            rest.first().map(|next| next.after)
        });
        self.cleaning_ms = None;
        is_cleaned
    }

    /// Returns whether a step and the following check can run without a lock that the cleaner holds.
    pub(super) fn can_run(&self, step: &LogStep) -> bool {
        let free = self.partitions.iter().map(|partition| partition.log.free_locks());
        let free = free.min().unwrap_or(FreeLocks::All);
        match step {
            // Killing the process releases its locks.
            LogStep::Kill => true,
            LogStep::Check
            | LogStep::Append { .. }
            | LogStep::EndTransaction { .. }
            | LogStep::Repeat(_)
            | LogStep::Lead(_)
            | LogStep::Roll(_)
            | LogStep::DeleteRecords(..) => free >= FreeLocks::AllButSync,
            _ => free == FreeLocks::All && !self.process.manager.is_checkpointing(),
        }
    }

    /// Returns whether a partition on the failing disk has dirty bytes.
    pub(super) fn failing_disk_is_dirty(&self) -> bool {
        let is_dirty = |partition: &Partition| dirty_bytes(&partition.log, self.now_ms) > Some(0);
        let failing = |partition: &Partition| {
            self.failing.is_some_and(|dir| partition.log.dir().path() == Path::new(dir))
        };
        self.partitions.iter().any(|partition| failing(partition) && is_dirty(partition))
    }

    /// Asserts that every log can be compacted up to its active segment once no transaction is open.
    pub(super) fn assert_compactable(&mut self) {
        for partition in 0..PARTITIONS {
            self.run(&LogStep::EndTransaction { partition, committed: true, all: true });
            self.append_one(partition);
            self.run(&LogStep::Roll(partition));
            self.append_one(partition);
        }
        self.run(&LogStep::Sync);
        self.run(&LogStep::Compact(10_000));
        for partition in &self.partitions {
            let active = partition.log.segment_offsets().last().copied();
            assert_eq!(partition.log.first_dirty_offset(), active, "{}", partition.name);
        }
        self.run(&LogStep::Restart);
    }
}

/// Returns the cleanable bytes, or `None` if the disk fails.
fn dirty_bytes(log: &Log, now_ms: i64) -> Option<u64> {
    Some(cleanable(&log_summary::cleaner_summary(log, now_ms).ok()?, now_ms).cleanable_bytes)
}

impl LogModel {
    /// Marks the cleanable range. It ends at the active segment, an open transaction, the durable end offset or the
    /// compaction lag, whichever comes first.
    fn mark_cleanable(&mut self, log: &Log, now_ms: i64) {
        if log.failure().is_some() {
            return;
        }
        let active = log.segment_offsets().last().copied().unwrap();
        let stable = self.open_transaction(log.high_watermark()).unwrap_or(Offset::MAX);
        let clean = log.first_dirty_offset().unwrap_or_default();
        let is_young = |batch: &&ModelBatch| batch.max_timestamp() > now_ms - COMPACTION_LAG_MS;
        let dirty = self.batches.iter().filter(|batch| batch.base >= clean);
        let young = dirty.filter(|batch| batch.base >= self.start).find(is_young);
        let young = young.map_or(Offset::MAX, |batch| batch.base);
        let bound = active.min(stable).min(log.durable_end()).min(young);
        self.compaction.mark_cleanable(&self.batches, bound, now_ms, DELETE_RETENTION_MS);
    }

    /// Checks the log while compaction is in progress.
    pub(super) fn check_during_compaction(&mut self, log: &Log, cleaning_ms: i64) {
        self.mark_cleanable(log, cleaning_ms);
        self.adopt(parse(read(log, self.start, log.high_watermark())).unwrap());
        self.check(log);
        self.compaction.is_unfinished = true;
    }

    /// Asserts that the log was fully compacted before `end` at `now_ms`, and adopts its contents.
    fn adopt_compacted(&mut self, log: &Log, now_ms: i64, end: Offset) {
        let actual = parse(read(log, self.start, log.high_watermark())).unwrap();
        self.compaction.update_transactions(&self.transactions(Offset::MAX));
        self.compaction.check_fully_compacted(&self.cleaned(&actual), end, now_ms).unwrap();
        self.adopt(actual);
    }

    pub(super) fn adopt_if_readable(&mut self, log: &Log) {
        let read = log.read(self.start, usize::MAX, log.high_watermark(), true);
        if let Ok(Ok(bytes)) = read.map(|read| read.to_bytes()) {
            self.adopt(parse(bytes).unwrap());
        }
    }

    /// Adopts the contents of a reopened log. Its `start` is at or before the model's.
    pub(super) fn adopt_reopened(&mut self, log: &Log, start: Offset) {
        self.adopt(parse(read(log, start, log.high_watermark())).unwrap());
    }

    fn cleaned(&self, actual: &[ParsedBatch]) -> Vec<ParsedBatch> {
        let bound = self.compaction.bound();
        actual.iter().filter(|batch| batch.base() < bound).cloned().collect()
    }

    /// Validates the log's batches and makes them the expected contents.
    fn adopt(&mut self, actual: Vec<ParsedBatch>) {
        let cleaned = self.cleaned(&actual);
        self.compaction.update_transactions(&self.transactions(Offset::MAX));
        self.compaction.validate(&cleaned, self.start, DELETE_RETENTION_MS).unwrap();
        let bound = self.compaction.bound();
        let later = self.batches.iter().filter(|batch| batch.base >= bound).cloned();
        let first = cleaned.first().map_or(bound, ParsedBatch::base);
        // Batches before the log start offset, which readers cannot see.
        let hidden = self.batches.iter().filter(|batch| batch.base < first.min(bound));
        let hidden = hidden.filter(|batch| batch.end() <= self.start).cloned();
        let compact_batch = |batch: &ModelBatch| {
            let actual = cleaned.iter().find(|actual| actual.base() == batch.base)?;
            Some(batch.with_only(actual))
        };
        let cleaned = self.compaction.batches().filter_map(compact_batch);
        self.batches = hidden.chain(cleaned).chain(later).collect();
        self.compaction.is_unfinished = false;
    }
}

impl ModelBatch {
    /// Returns the timestamp of the last record.
    fn max_timestamp(&self) -> i64 {
        self.timestamp + self.records - 1
    }

    fn with_only(&self, actual: &ParsedBatch) -> Self {
        let is_present =
            |offset: Offset| actual.records.iter().any(|record| record.offset == offset);
        let removed = (0..self.records).filter(|at| !is_present(self.base + *at));
        let removed = removed.fold(0, |removed, at| removed | 1 << at);
        Self { bytes: actual.bytes.clone(), removed, ..self.clone() }
    }
}
