//! Acquires records for a member: first released records in offset order, then new ones.
//!
//! Offsets without a deliverable record (compacted records, transaction markers and aborted records) are completed
//! immediately.
//!
//! Records that keep failing are throttled as in Kafka: a fetch acquires only a part of their in-flight batch, and no
//! other records of the partition.

use std::sync::Arc;

use broker_config::share_group::SharePartitionConfig;

use super::{AcquisitionLock, DeliveryState, InFlightBatch, InFlightState, SharePartition};
use crate::share::offset_ranges::OffsetRange;

/// The maximum number of ranges after an incomplete record. This many fit into one record of the share coordinator.
pub(super) const RANGES_MAX: usize = 40_000;

/// The limit and the lock duration for one fetch of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Allowance {
    /// The number of records that is not exceeded, even to complete a batch of the log.
    pub records: i64,
    /// The time by which the locks exceed the group's lock duration.
    pub extra_lock_ms: i64,
}

impl Allowance {
    /// Kafka's behaviour.
    pub const UNLIMITED: Self = Self { records: i64::MAX, extra_lock_ms: 0 };
}

/// The parameters of a member's acquisition.
#[derive(Debug, Clone)]
pub struct AcquireRequest {
    pub member: Arc<str>,
    pub records_max: i64,
    /// The preferred number of records per acquired range.
    pub batch_size: i64,
    /// Whether `records_max` is a hard limit. Otherwise the last log batch is acquired in full.
    pub is_strict: bool,
    /// Whether the response already has records of other partitions.
    pub has_others: bool,
    pub allowance: Allowance,
    /// The number of failed deliveries from which a record is left to other members.
    pub deliveries_max: i16,
}

impl AcquireRequest {
    /// Returns the number of records that the member has requested and may acquire.
    pub fn records_wanted(&self) -> i64 {
        self.records_max.min(self.allowance.records)
    }
}

/// A batch of the log that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    pub first: i64,
    pub last: i64,
    /// `false` for control batches, empty batches, and aborted batches that the group must not see.
    pub has_records: bool,
    /// Whether compaction has removed some of its records.
    pub has_gaps: bool,
}

/// A range of acquired records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    pub first: i64,
    pub last: i64,
    pub deliveries: i16,
}

/// The state of one acquisition in progress.
struct Acquisition<'a> {
    request: &'a AcquireRequest,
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

impl Acquisition<'_> {
    fn add(&mut self, first: i64, last: i64, deliveries: i16) {
        self.count += last - first + 1;
        let batch_size = self.request.batch_size;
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
        let AcquireRequest { is_strict, batch_size, .. } = *self.request;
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
        self.next_offset_for(now_ms, i16::MAX)
    }

    /// Like [`SharePartition::next_offset`], for a member with this [`AcquireRequest::deliveries_max`].
    pub fn next_offset_for(&self, now_ms: i64, deliveries_max: i16) -> Option<i64> {
        if self.writes.confirming.is_some() {
            return None;
        }
        if let Some(order) = &self.order {
            let ready = self.acquirable(order, now_ms, deliveries_max).next();
            return ready.or_else(|| Some(self.next_scan()?.0));
        }
        let mut in_flight = 0;
        for range in self.records.iter() {
            if range.value.is_offered(now_ms, deliveries_max) {
                return Some(range.first);
            }
            if self.is_memory_short {
                return None;
            }
            if !range.value.state.is_final() {
                in_flight += range.count();
            }
        }
        let has_capacity =
            in_flight < self.config.in_flight_max && self.records.count() < RANGES_MAX;
        has_capacity.then_some(self.end)
    }

    /// Returns `request` with an allowance of at most the member's share of the available records before `log_end`, so
    /// that no slow member holds the rest of a backlog while others are idle. Fast members have no such limit.
    pub fn divide(
        &mut self,
        now_ms: i64,
        request: &AcquireRequest,
        log_end: i64,
    ) -> AcquireRequest {
        let mut divided = request.clone();
        if request.allowance.records >= request.records_max {
            return divided;
        }
        self.slow_members.insert(Arc::clone(&request.member), now_ms);
        let free = self.records.iter().filter(|range| range.value.state.is_free(now_ms));
        let available = free.map(|range| range.count()).sum::<i64>() + (log_end - self.end).max(0);
        if available > 1 {
            let since_ms = now_ms.saturating_sub(self.config.lock_ms);
            self.slow_members.retain(|_, fetched_ms| *fetched_ms >= since_ms);
            let members = i64::try_from(self.slow_members.len()).unwrap_or(i64::MAX);
            divided.allowance.records =
                request.allowance.records.min((available - 1) / members + 1);
        }
        divided
    }

    /// Returns when the locks expire that `request` acquires at `now_ms`.
    pub(super) fn lock_deadline(&self, now_ms: i64, request: &AcquireRequest) -> i64 {
        now_ms.saturating_add(self.config.lock_ms + request.allowance.extra_lock_ms)
    }

    /// Acquires the available records among the batches that were `read` from offset `from`. Acquires none in key
    /// order.
    pub fn acquire(
        &mut self,
        now_ms: i64,
        request: &AcquireRequest,
        from: i64,
        read: &[LogBatch],
    ) -> Vec<Acquired> {
        if self.order.is_some() {
            return Vec::new();
        }
        let until_ms = self.lock_deadline(now_ms, request);
        let mut acquisition = Acquisition {
            request,
            until_ms,
            acquired: Vec::new(),
            count: 0,
            is_full: request.records_wanted() <= 0,
            hard_limit: if request.is_strict { request.records_max } else { i64::MAX },
            current_batch: None,
            is_throttled: false,
            new_batches: Vec::new(),
        };
        if self.is_memory_short {
            acquisition.hard_limit = acquisition.hard_limit.min(1);
        }
        let mut next = from.max(self.start);
        for batch in read {
            if self.is_memory_short && acquisition.is_full {
                break;
            }
            self.skip(next, batch.first - 1);
            let first = batch.first.max(next);
            if !batch.has_records {
                self.skip(first, batch.last);
            } else if !acquisition.is_full {
                self.acquire_batch(now_ms, &mut acquisition, first, batch);
            }
            next = next.max(batch.last + 1);
        }
        for batch in acquisition.new_batches {
            self.assign_batch(batch);
        }
        self.advance_start();
        if !acquisition.acquired.is_empty() {
            self.wake_at(until_ms);
        }
        acquisition.acquired
    }

    /// Stores the in-flight batch in the records that were just acquired for the first time.
    fn assign_batch(&mut self, batch: InFlightBatch) {
        for OffsetRange { first, last, value } in self.ranges(batch.first, batch.last) {
            if value.batch.is_none() && matches!(value.state, DeliveryState::Acquired(_)) {
                self.records.set(first, last, InFlightState { batch: Some(batch), ..value });
            }
        }
    }

    /// Completes offsets that have no deliverable record.
    pub(super) fn skip(&mut self, first: i64, last: i64) {
        let first = first.max(self.start);
        for range in self.ranges(first, last) {
            if let DeliveryState::Available { .. } = range.value.state {
                self.records.set(range.first, range.last, InFlightState::DONE);
                self.writes.add(range.first, range.last);
            }
        }
        if first <= self.end && self.end <= last {
            self.records.set(self.end, last, InFlightState::DONE);
            self.writes.add(self.end, last);
            self.end = last + 1;
        }
    }

    fn acquire_batch(
        &mut self,
        now_ms: i64,
        acquisition: &mut Acquisition<'_>,
        first: i64,
        batch: &LogBatch,
    ) {
        let last = batch.last;
        let mut free = self.ranges(first, last);
        free.retain(|range| range.value.is_offered(now_ms, acquisition.request.deliveries_max));
        if first <= self.end && self.end <= last {
            // Acquire new records only up to the in-flight limit.
            let capacity = (self.config.in_flight_max - self.in_flight_count()).max(0);
            let last = last.min(self.end.saturating_add(capacity) - 1);
            let value = InFlightState::UNDELIVERED;
            free.extend((self.end <= last).then_some(OffsetRange { first: self.end, last, value }));
        }
        for range in free {
            self.throttle(now_ms, acquisition, &range);
            let Some(last) = self.last_to_acquire(acquisition, &range, batch) else { break };
            let deliveries = range.value.deliveries.saturating_add(1);
            let member = Arc::clone(&acquisition.request.member);
            let until_ms = acquisition.until_ms;
            let state = DeliveryState::Acquired(AcquisitionLock { member, until_ms });
            self.records.set(range.first, last, InFlightState { deliveries, state, ..range.value });
            if range.value.batch.is_none() {
                acquisition.extend_new_batch(batch);
            }
            self.end = self.end.max(last + 1);
            acquisition.add(range.first, last, deliveries);
        }
        acquisition.is_full |=
            acquisition.count >= acquisition.request.records_wanted().min(acquisition.hard_limit);
    }

    /// Applies the throttle when a fetch reaches another in-flight batch with `range`.
    fn throttle(
        &self,
        now_ms: i64,
        acquisition: &mut Acquisition<'_>,
        range: &OffsetRange<InFlightState>,
    ) {
        if range.value.batch == acquisition.current_batch {
            return;
        }
        acquisition.current_batch = range.value.batch;
        let size = range.value.batch.and_then(|batch| {
            self.records
                .between(range.first, batch.last)
                .filter(|range| {
                    range.value.batch == Some(batch) && range.value.state.is_free(now_ms)
                })
                .find_map(|range| throttled_size(&self.config, batch, range.value.deliveries))
        });
        // A throttled batch shares its response with no other batch of the partition.
        acquisition.is_full |=
            acquisition.count > 0 && (acquisition.is_throttled || size.is_some());
        if let Some(size) = size {
            acquisition.is_throttled = true;
            acquisition.hard_limit = acquisition.hard_limit.min(size);
        }
    }

    /// Returns the last offset of `range` to acquire. A record's last delivery is isolated, so that a poison record
    /// takes no other record with it.
    fn last_to_acquire(
        &self,
        acquisition: &mut Acquisition<'_>,
        range: &OffsetRange<InFlightState>,
        batch: &LogBatch,
    ) -> Option<i64> {
        let request = acquisition.request;
        if acquisition.is_full {
            return None;
        }
        if self.config.isolates(range.value.deliveries.saturating_add(1)) {
            acquisition.is_full = true;
            return (acquisition.count == 0 && !request.has_others).then_some(range.first);
        }
        // A part of a compacted batch may contain no record, and librdkafka never acknowledges such a response.
        let allowed = if batch.has_gaps { i64::MAX } else { request.allowance.records };
        let left = acquisition.hard_limit.min(allowed) - acquisition.count;
        (left > 0).then(|| range.last.min(range.first.saturating_add(left - 1)))
    }
}

/// Returns how many records of `batch` one fetch may acquire after `deliveries` failed deliveries, or `None` if
/// there is no limit yet. As in Kafka, throttling starts at half of the delivery limit, and each further failure
/// halves the number, so that a poison record takes fewer and fewer other records with it.
fn throttled_size(
    settings: &SharePartitionConfig,
    batch: InFlightBatch,
    deliveries: i16,
) -> Option<i64> {
    let threshold = throttle_threshold(settings);
    let halvings = u32::try_from(i32::from(deliveries) - i32::from(threshold)).ok()? + 1;
    Some((batch.last - batch.first + 1).checked_shr(halvings).unwrap_or(0).max(1))
}

/// Returns the number of failed deliveries from which a record is throttled.
pub(super) fn throttle_threshold(settings: &SharePartitionConfig) -> i16 {
    (settings.deliveries_max - settings.deliveries_max / 2).max(2)
}
