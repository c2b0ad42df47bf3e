//! Acquires records for a member: first released records in offset order, then new ones.
//!
//! Offsets without a deliverable record (compacted records, transaction markers and aborted records) are completed
//! immediately.
//!
//! Records that keep failing are throttled as in Kafka: a fetch acquires only a part of their in-flight batch, and no
//! other records of the partition.

use std::sync::Arc;

use broker_config::share_group::Settings;

use super::{InFlightBatch, Lock, Record, SharePartition, State};
use crate::share::runs::Run;

/// The maximum number of ranges after an incomplete record. This many fit into one record of the share coordinator.
const ROWS_MAX: usize = 40_000;

/// The parameters of a member's acquisition.
#[derive(Debug, Clone)]
pub struct Asked {
    pub member: Arc<str>,
    pub records_max: i64,
    /// The preferred number of records per acquired range.
    pub batch_size: i64,
    /// Whether `records_max` is a hard limit. Otherwise the last log batch is acquired in full.
    pub is_strict: bool,
    /// Whether the response already has records of other partitions.
    pub has_others: bool,
}

/// A batch of the log that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    pub first: i64,
    pub last: i64,
    /// `false` for control batches and for aborted batches that the group must not see.
    pub has_records: bool,
}

/// A range of acquired records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    pub first: i64,
    pub last: i64,
    pub deliveries: i16,
}

/// The state of one acquisition in progress.
struct Handing<'a> {
    asked: &'a Asked,
    until_ms: i64,
    acquired: Vec<Acquired>,
    count: i64,
    is_full: bool,
    /// The number of records that is not exceeded, even to complete a batch of the log.
    hard_limit: i64,
    /// The in-flight batch of the records that were acquired last.
    current_batch: Option<InFlightBatch>,
    /// Whether `current_batch` is throttled.
    is_throttled: bool,
    /// The in-flight batches of the records that this fetch delivers for the first time.
    new_batches: Vec<InFlightBatch>,
}

impl Handing<'_> {
    fn add(&mut self, first: i64, last: i64, deliveries: i16) {
        self.count += last - first + 1;
        let batch_size = self.asked.batch_size;
        let fits = |before: &&mut Acquired| {
            before.last + 1 == first
                && before.deliveries == deliveries
                && first - before.first < batch_size
        };
        match self.acquired.last_mut().filter(fits) {
            Some(before) => before.last = last,
            None => self.acquired.push(Acquired { first, last, deliveries }),
        }
    }

    /// Adds a batch of the log to the newest in-flight batch, or starts another one if that has reached the
    /// requested batch size. In record limit mode, a fetch has only one.
    fn extend_new_batch(&mut self, &LogBatch { first, last, .. }: &LogBatch) {
        let Asked { is_strict, batch_size, .. } = *self.asked;
        match self.new_batches.last_mut() {
            Some(batch) if is_strict || first - batch.first < batch_size => batch.last = last,
            _ => self.new_batches.push(InFlightBatch { first, last }),
        }
    }
}

impl SharePartition {
    /// Returns the offset at which the next fetch reads the log. Returns `None` if nothing can be acquired before an
    /// acknowledgement or [`SharePartition::next_deadline`].
    pub fn next_offset(&self, now_ms: i64) -> Option<i64> {
        if self.notes.confirming.is_some() {
            return None;
        }
        let mut open = 0;
        for run in self.records.iter() {
            if run.value.state.is_free(now_ms) {
                return Some(run.first);
            }
            if !run.value.state.is_final() {
                open += run.count();
            }
        }
        let has_room = open < self.settings.open_max && self.records.count() < ROWS_MAX;
        has_room.then_some(self.end)
    }

    /// Acquires the available records among the batches that were `read` from offset `from`.
    pub fn acquire(
        &mut self,
        now_ms: i64,
        asked: &Asked,
        from: i64,
        read: &[LogBatch],
    ) -> Vec<Acquired> {
        let until_ms = now_ms.saturating_add(self.settings.lock_ms);
        let mut handing = Handing {
            asked,
            until_ms,
            acquired: Vec::new(),
            count: 0,
            is_full: asked.records_max <= 0,
            hard_limit: if asked.is_strict { asked.records_max } else { i64::MAX },
            current_batch: None,
            is_throttled: false,
            new_batches: Vec::new(),
        };
        let mut next = from.max(self.start);
        for batch in read {
            self.skip(next, batch.first - 1);
            let first = batch.first.max(next);
            if !batch.has_records {
                self.skip(first, batch.last);
            } else if !handing.is_full {
                self.hand_out(now_ms, &mut handing, first, batch);
            }
            next = next.max(batch.last + 1);
        }
        for batch in handing.new_batches {
            self.assign_batch(batch);
        }
        self.move_start();
        if !handing.acquired.is_empty() {
            self.wake_at(until_ms);
        }
        handing.acquired
    }

    /// Stores the in-flight batch in the records that were just acquired for the first time.
    fn assign_batch(&mut self, batch: InFlightBatch) {
        for Run { first, last, value } in self.rows(batch.first, batch.last) {
            if value.batch.is_none() && matches!(value.state, State::Acquired(_)) {
                self.records.set(first, last, Record { batch: Some(batch), ..value });
            }
        }
    }

    /// Completes offsets that have no deliverable record.
    fn skip(&mut self, first: i64, last: i64) {
        let first = first.max(self.start);
        for run in self.rows(first, last) {
            if let State::Available { .. } = run.value.state {
                self.records.set(run.first, run.last, Record::DONE);
                self.notes.add(run.first, run.last);
            }
        }
        if first <= self.end && self.end <= last {
            self.records.set(self.end, last, Record::DONE);
            self.notes.add(self.end, last);
            self.end = last + 1;
        }
    }

    fn hand_out(&mut self, now_ms: i64, handing: &mut Handing<'_>, first: i64, batch: &LogBatch) {
        let last = batch.last;
        let mut free = self.rows(first, last);
        free.retain(|run| run.value.state.is_free(now_ms));
        if first <= self.end && self.end <= last {
            // Acquire new records only up to the in-flight limit.
            let room = (self.settings.open_max - self.open()).max(0);
            let last = last.min(self.end.saturating_add(room) - 1);
            let value = Record::UNDELIVERED;
            free.extend((self.end <= last).then_some(Run { first: self.end, last, value }));
        }
        for run in free {
            self.throttle(now_ms, handing, &run);
            let Some(last) = self.last_to_hand_out(handing, &run) else { break };
            let deliveries = run.value.deliveries.saturating_add(1);
            let (member, until_ms) = (Arc::clone(&handing.asked.member), handing.until_ms);
            let state = State::Acquired(Lock { member, until_ms });
            self.records.set(run.first, last, Record { deliveries, state, ..run.value });
            if run.value.batch.is_none() {
                handing.extend_new_batch(batch);
            }
            self.end = self.end.max(last + 1);
            handing.add(run.first, last, deliveries);
        }
        handing.is_full |= handing.count >= handing.asked.records_max.min(handing.hard_limit);
    }

    /// Applies the throttle when a fetch reaches another in-flight batch with `range`.
    fn throttle(&self, now_ms: i64, handing: &mut Handing<'_>, run: &Run<Record>) {
        if run.value.batch == handing.current_batch {
            return;
        }
        handing.current_batch = run.value.batch;
        let size = run.value.batch.and_then(|batch| {
            self.records
                .between(run.first, batch.last)
                .filter(|run| run.value.batch == Some(batch) && run.value.state.is_free(now_ms))
                .find_map(|run| throttled_size(&self.settings, batch, run.value.deliveries))
        });
        // A throttled batch shares its response with no other batch of the partition.
        handing.is_full |= handing.count > 0 && (handing.is_throttled || size.is_some());
        if let Some(size) = size {
            handing.is_throttled = true;
            handing.hard_limit = handing.hard_limit.min(size);
        }
    }

    /// Returns the last offset of `range` to acquire. A record's last delivery is isolated, so that a poison record
    /// takes no other record with it.
    fn last_to_hand_out(&self, handing: &mut Handing<'_>, run: &Run<Record>) -> Option<i64> {
        let asked = handing.asked;
        if handing.is_full {
            return None;
        }
        if self.settings.goes_alone(run.value.deliveries.saturating_add(1)) {
            handing.is_full = true;
            return (handing.count == 0 && !asked.has_others).then_some(run.first);
        }
        let left = handing.hard_limit - handing.count;
        (left > 0).then(|| run.last.min(run.first.saturating_add(left - 1)))
    }
}

/// Returns how many records of `batch` one fetch may acquire after `deliveries` failed deliveries, or `None` if
/// there is no limit yet. As in Kafka, throttling starts at half of the delivery limit, and each further failure
/// halves the number, so that a poison record takes fewer and fewer other records with it.
fn throttled_size(settings: &Settings, batch: InFlightBatch, deliveries: i16) -> Option<i64> {
    let threshold = (settings.deliveries_max - settings.deliveries_max / 2).max(2);
    let halvings = u32::try_from(i32::from(deliveries) - i32::from(threshold)).ok()? + 1;
    Some((batch.last - batch.first + 1).checked_shr(halvings).unwrap_or(0).max(1))
}
