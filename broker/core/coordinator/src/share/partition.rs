//! The delivery state machine of one share partition: which records are available, acquired or completed. It runs at
//! the partition leader and uses no I/O or clock.
//!
//! - [`acquire`]: acquiring records; [`acknowledge`]: acknowledging them
//! - [`expire`]: expired locks and ended sessions
//! - [`key_order`]: acquiring records in the order of their keys
//! - [`persist`]: state writes to the share coordinator
//!
//! Invariants: at most one member holds an offset. A record whose acceptance is persisted is never delivered again.
//! Every acquired record has a lock deadline, and [`SharePartition::next_deadline`] is no later than that. Every offset
//! between `start` and `end` has a state.

pub mod acknowledge;
pub mod acquire;
pub(crate) mod expire;
pub mod key_order;
mod key_queues;
pub(crate) mod persist;
#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_config::share_group::SharePartitionConfig;

use self::key_order::KeyOrder;
use self::persist::PendingWrites;
use super::offset_ranges::{OffsetRange, OffsetRanges};
use super::state::{PersistedState, RecordState, StateBatch};

/// The offsets that were first delivered together, extended to whole batches of the log. Redelivery is throttled
/// relative to their number. After a leader change, each persisted state batch is one in-flight batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct InFlightBatch {
    first: i64,
    last: i64,
}

/// The state that all records of one offset range share.
#[derive(Debug, Clone, PartialEq, Eq)]
struct InFlightState {
    /// The delivery count.
    deliveries: i16,
    state: DeliveryState,
    /// `None` before the first delivery and after the last one, so that adjacent completed ranges merge.
    batch: Option<InFlightBatch>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum DeliveryState {
    /// Any member can acquire the record from `from_ms` on.
    Available {
        from_ms: i64,
    },
    Acquired(AcquisitionLock),
    /// The record is acknowledged, and the outcome takes effect when the write with this number succeeds.
    Committing(AcquisitionLock, AckOutcome, u64),
    Acknowledged,
    /// The record waits for its DLQ write.
    Archiving,
    Archived,
}

/// An acquisition lock: its holder and its deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
struct AcquisitionLock {
    member: Arc<str>,
    until_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AckOutcome {
    Available {
        from_ms: i64,
    },
    Acknowledged,
    /// The offset has no record.
    Gap,
    Archive {
        reason: ArchiveReason,
        /// Whether the record is written to the DLQ first.
        needs_dlq: bool,
    },
}

/// Records that are never delivered again although no member accepted them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchivedRange {
    pub first: i64,
    pub last: i64,
    pub deliveries: i16,
    pub reason: ArchiveReason,
    /// Whether the range stays incomplete until [`SharePartition::finish_archiving`] is called.
    pub needs_dlq: bool,
}

/// Why records were archived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ArchiveReason {
    /// A member rejected the records.
    Rejected,
    /// The records reached the delivery count limit.
    Exhausted,
    /// An earlier leader archived the records, and the reason was not persisted.
    Inherited,
}

/// The delivery state of one partition for one share group.
#[derive(Debug)]
pub struct SharePartition {
    config: SharePartitionConfig,
    /// Whether the state may not grow. Only the record at the start offset can then be acquired.
    pub is_memory_short: bool,
    /// The share partition start offset (SPSO). All earlier records are completed.
    start: i64,
    /// The first offset that has never been delivered, or queued for delivery in key order.
    end: i64,
    /// The state of the offsets in `start..end`.
    records: OffsetRanges<InFlightState>,
    /// A lower bound for the next expiry of a lock or retry backoff.
    deadline_ms: i64,
    writes: PendingWrites,
    archived: Vec<ArchivedRange>,
    /// `None` unless the group delivers in key order.
    order: Option<Box<KeyOrder>>,
    /// The members that divide the backlog without key order, with the time of their last fetch.
    slow_members: BTreeMap<Arc<str>, i64>,
}

/// No deadline.
const NEVER: i64 = i64::MAX;

impl InFlightState {
    /// An accepted record or a gap. They share one value, so that they merge into one range after a slow record, both
    /// here and in every state write.
    const DONE: InFlightState =
        InFlightState { deliveries: 1, state: DeliveryState::Acknowledged, batch: None };

    const UNDELIVERED: InFlightState =
        InFlightState { deliveries: 0, state: DeliveryState::FREE, batch: None };

    /// Returns whether a member with this [`acquire::AcquireRequest::deliveries_max`] may acquire the record.
    fn is_offered(&self, now_ms: i64, deliveries_max: i16) -> bool {
        self.state.is_free(now_ms) && self.deliveries < deliveries_max
    }

    /// Returns this record in another state, with the same delivery count.
    fn with_state(&self, state: DeliveryState) -> InFlightState {
        let batch = self.batch.filter(|_| !state.is_final());
        InFlightState { deliveries: self.deliveries, state, batch }
    }
}

impl DeliveryState {
    const FREE: DeliveryState = DeliveryState::Available { from_ms: i64::MIN };

    fn is_final(&self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }

    fn is_free(&self, now_ms: i64) -> bool {
        matches!(self, DeliveryState::Available { from_ms } if *from_ms <= now_ms)
    }

    fn is_held_by(&self, member: &str) -> bool {
        matches!(self, DeliveryState::Acquired(lock) if *lock.member == *member)
    }
}

impl From<AckOutcome> for DeliveryState {
    fn from(outcome: AckOutcome) -> Self {
        match outcome {
            AckOutcome::Available { from_ms } => DeliveryState::Available { from_ms },
            AckOutcome::Acknowledged => DeliveryState::Acknowledged,
            AckOutcome::Archive { needs_dlq: true, .. } => DeliveryState::Archiving,
            AckOutcome::Archive { needs_dlq: false, .. } | AckOutcome::Gap => {
                DeliveryState::Archived
            }
        }
    }
}

impl SharePartition {
    /// Creates a share partition from its persisted state.
    pub fn new(config: SharePartitionConfig, persisted: &PersistedState) -> Self {
        let start = persisted.start_offset;
        let mut partition = Self {
            config,
            is_memory_short: false,
            start,
            end: start,
            records: OffsetRanges::default(),
            deadline_ms: NEVER,
            writes: PendingWrites::new(start),
            archived: Vec::new(),
            order: None,
            slow_members: BTreeMap::new(),
        };
        for batch in &persisted.batches {
            partition.restore_batch(batch);
        }
        partition.set_config(config);
        partition.advance_start();
        partition
    }

    fn restore_batch(&mut self, batch: &StateBatch) {
        let first = batch.first.max(self.start);
        let last = batch.last;
        if first > last || batch.is_undelivered() {
            return;
        }
        // Offsets between persisted batches have never been acknowledged.
        self.records.set(self.end, first - 1, InFlightState::UNDELIVERED);
        let deliveries = batch.deliveries;
        let state = match batch.state {
            RecordState::Available => DeliveryState::FREE,
            RecordState::Acknowledged => DeliveryState::Acknowledged,
            RecordState::Archived => DeliveryState::Archived,
            RecordState::Archiving => {
                let reason = ArchiveReason::Inherited;
                let needs_dlq = true;
                self.archived.push(ArchivedRange { first, last, deliveries, reason, needs_dlq });
                DeliveryState::Archiving
            }
        };
        let is_redelivered = deliveries > 0 && !state.is_final();
        let batch = is_redelivered.then_some(InFlightBatch { first, last });
        self.records.set(first, last, InFlightState { deliveries, state, batch });
        self.end = self.end.max(last + 1);
    }

    /// Returns the first offset that is not completed.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Returns the number of ranges of records with the same state, which determines the memory of the partition.
    pub fn range_count(&self) -> usize {
        self.records.count()
    }

    /// Returns an upper bound for the number of ranges that `acks` would add.
    pub fn ranges_added_by(&self, acks: &[acknowledge::Ack]) -> usize {
        let splits_range = |offset: &i64| {
            self.records.between(offset.saturating_sub(1), *offset).any(|range| range.count() == 2)
        };
        acks.iter()
            .flat_map(|ack| [ack.first, ack.last.saturating_add(1)])
            .filter(splits_range)
            .count()
    }

    /// Returns the latest time at which [`SharePartition::on_time`] must be called.
    pub fn next_deadline(&self) -> Option<i64> {
        (self.deadline_ms != NEVER).then_some(self.deadline_ms)
    }

    /// Takes the ranges that were archived since the last call.
    pub fn take_archived(&mut self) -> Vec<ArchivedRange> {
        std::mem::take(&mut self.archived)
    }

    /// Applies a new log start offset, dropping all earlier records even if they are acquired. In key order, an
    /// acquired record is kept until its lock ends, because it blocks its key.
    pub fn log_starts_at(&mut self, offset: i64) {
        if offset > self.start && self.order.is_some() {
            self.skip(self.start, offset - 1);
            self.advance_start();
        } else if offset > self.start {
            self.records.remove_before(offset);
            self.start = offset;
            self.end = self.end.max(offset);
            self.advance_start();
        }
    }

    /// Returns whether any record is acquired, being acknowledged or being archived.
    pub fn is_in_use(&self) -> bool {
        let is_free = |state: &DeliveryState| {
            state.is_final() || matches!(state, DeliveryState::Available { .. })
        };
        !self.records.iter().all(|range| is_free(&range.value.state))
    }

    /// Returns whether `member` holds any record.
    pub fn is_held_by(&self, member: &str) -> bool {
        self.records.iter().any(|range| range.value.state.is_held_by(member))
    }

    /// Returns whether an incomplete record has had at least this many deliveries.
    pub fn has_delivered(&self, deliveries: i16) -> bool {
        self.records
            .iter()
            .any(|range| range.value.deliveries >= deliveries && !range.value.state.is_final())
    }

    /// Like [`SharePartition::has_delivered`], for a record whose last delivery has failed.
    pub fn has_failed(&self, deliveries: i16) -> bool {
        use DeliveryState::{Available, Committing};
        let mut records = self.records.iter().filter(|range| range.value.deliveries >= deliveries);
        records.any(|range| {
            matches!(
                range.value.state,
                Available { .. } | Committing(_, AckOutcome::Available { .. }, _)
            )
        })
    }

    /// Returns the number of records in `start..end` that are not completed.
    fn in_flight_count(&self) -> i64 {
        self.records
            .iter()
            .filter(|range| !range.value.state.is_final())
            .map(|range| range.count())
            .sum()
    }

    fn advance_start(&mut self) {
        let open = self.records.iter().find(|range| !range.value.state.is_final());
        let start = open.map_or(self.end, |range| range.first);
        if start > self.start {
            self.records.remove_before(start);
            self.start = start;
        }
        debug_assert!(self.start <= self.end, "the start offset must not exceed the end offset");
        debug_assert!(
            self.records.iter().next().map_or(self.end, |range| range.first) == self.start
                && self.records.between(self.end, i64::MAX).next().is_none(),
            "the record states must span the start offset to the end offset"
        );
    }

    /// Returns a copy of the ranges in `first..=last`.
    fn ranges(&self, first: i64, last: i64) -> Vec<OffsetRange<InFlightState>> {
        let ranges = self.records.between(first, last);
        ranges
            .map(|OffsetRange { first, last, value }| OffsetRange {
                first,
                last,
                value: value.clone(),
            })
            .collect()
    }

    /// Queues a range for [`SharePartition::take_archived`].
    fn note_archived(
        &mut self,
        range: &OffsetRange<InFlightState>,
        reason: ArchiveReason,
        needs_dlq: bool,
    ) {
        let first = range.first;
        let last = range.last;
        let deliveries = range.value.deliveries;
        self.archived.push(ArchivedRange { first, last, deliveries, reason, needs_dlq });
    }

    /// Returns the earliest expiry of a lock or retry backoff.
    fn earliest_deadline(&self, now_ms: i64) -> i64 {
        let times = self.records.iter().filter_map(|range| match &range.value.state {
            DeliveryState::Acquired(lock) => Some(lock.until_ms),
            DeliveryState::Available { from_ms } => {
                Some(*from_ms).filter(|from_ms| *from_ms > now_ms)
            }
            DeliveryState::Committing(..)
            | DeliveryState::Acknowledged
            | DeliveryState::Archiving
            | DeliveryState::Archived => None,
        });
        times.min().unwrap_or(NEVER)
    }

    fn wake_at(&mut self, at_ms: i64) {
        self.deadline_ms = self.deadline_ms.min(at_ms);
    }
}
