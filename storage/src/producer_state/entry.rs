//! The state of one producer in one partition: its epoch and its last few batches.

use std::fmt;
use std::sync::Arc;

use protocol_codec::records::header::{NO_PRODUCER_EPOCH, NO_SEQUENCE, NO_TIMESTAMP};
use protocol_codec::{Offset, ProducerId};

use super::{EndTxnMarker, MarkerAttempt, ProducerBatch};
use crate::clock_reading::ClockReading;

/// Number of batches retained per producer. It equals the limit of `max.in.flight.requests.per.connection` with
/// idempotence, so that every retry is recognized.
pub const BATCHES_RETAINED: usize = 5;

const NO_COORDINATOR_EPOCH: i32 = -1;

/// Returns `sequence - count`, wrapping from 0 to `i32::MAX`. This is the inverse of
/// [`increment_sequence`](protocol_codec::records::header::increment_sequence).
pub fn decrement_sequence(sequence: i32, count: i32) -> i32 {
    sequence.wrapping_sub(count) & i32::MAX
}

/// A value that is dropped when a producer becomes idle or its state is removed. Clones are equal.
#[derive(Clone, Debug)]
pub struct ProducerCharge(pub Arc<dyn fmt::Debug + Send + Sync>);

impl PartialEq for ProducerCharge {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ProducerCharge {}

/// The sequence and offset range of an appended batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchMetadata {
    pub last_sequence: i32,
    pub last_offset: Offset,
    /// Last offset minus base offset, hence also last minus first sequence.
    pub offset_delta: i32,
    /// The batch's max timestamp.
    pub timestamp: i64,
}

impl BatchMetadata {
    /// Returns the sequence of the first record.
    pub fn first_sequence(&self) -> i32 {
        decrement_sequence(self.last_sequence, self.offset_delta)
    }

    /// Returns the offset of the first record.
    pub fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// The retained batches of a producer, oldest first. Most short-lived producers write one batch to a partition, which
/// needs no allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Batches {
    One(BatchMetadata),
    /// No batch, or at least two.
    Many(Vec<BatchMetadata>),
}

impl Batches {
    const NONE: Self = Self::Many(Vec::new());

    fn as_slice(&self) -> &[BatchMetadata] {
        match self {
            Self::One(batch) => std::slice::from_ref(batch),
            Self::Many(batches) => batches,
        }
    }

    /// Adds a batch, and drops the oldest one beyond [`BATCHES_RETAINED`].
    fn push(&mut self, batch: BatchMetadata) {
        match self {
            Self::Many(batches) if batches.is_empty() => *self = Self::One(batch),
            Self::Many(batches) => {
                if batches.len() == BATCHES_RETAINED {
                    batches.remove(0);
                }
                batches.push(batch);
            }
            Self::One(first) => {
                let mut batches = Vec::with_capacity(BATCHES_RETAINED);
                batches.extend([*first, batch]);
                *self = Self::Many(batches);
            }
        }
    }
}

/// The state of one producer. A broker can hold millions, so the rarely used parts are boxed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerStateEntry {
    producer_id: ProducerId,
    producer_epoch: i16,
    coordinator_epoch: i32,
    /// The last attempt in `coordinator_epoch` that this replica wrote as leader. It is not persisted.
    pub(super) last_marker_attempt: Option<Box<MarkerAttempt>>,
    last_timestamp: i64,
    pub(super) current_txn_first_offset: Option<Offset>,
    batches: Batches,
    /// The number of idle checks since the last batch. It is not persisted. See [`super::eviction`].
    pub(super) idle_checks: u16,
    /// `None` unless the producer is recent, and this replica has admitted it as the leader. It is not persisted.
    pub(super) charge: Option<ProducerCharge>,
}

impl ProducerStateEntry {
    /// Creates the state of a producer that has not written anything.
    pub fn empty(producer_id: ProducerId) -> Self {
        Self {
            producer_id,
            producer_epoch: NO_PRODUCER_EPOCH,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            last_marker_attempt: None,
            last_timestamp: NO_TIMESTAMP,
            current_txn_first_offset: None,
            batches: Batches::NONE,
            idle_checks: 0,
            charge: None,
        }
    }

    /// Creates a producer from one snapshot entry, which describes at most one batch.
    pub fn from_snapshot(
        producer_id: ProducerId,
        producer_epoch: i16,
        coordinator_epoch: i32,
        last_timestamp: i64,
        current_txn_first_offset: Option<Offset>,
        last_batch: Option<BatchMetadata>,
    ) -> Self {
        let mut entry = Self {
            producer_epoch,
            coordinator_epoch,
            last_timestamp,
            current_txn_first_offset,
            ..Self::empty(producer_id)
        };
        if let Some(batch) = last_batch {
            entry.batches.push(batch);
        }
        entry
    }

    /// Applies the next snapshot entry of the same producer, and keeps the batches of earlier ones.
    pub(super) fn merge(&mut self, next: &Self) {
        self.change_epoch(next.producer_epoch);
        next.batches().iter().for_each(|batch| self.batches.push(*batch));
        let batches = std::mem::replace(&mut self.batches, Batches::NONE);
        *self = Self { batches, ..next.clone() };
    }

    /// Returns the producer ID.
    pub fn producer_id(&self) -> ProducerId {
        self.producer_id
    }

    /// Returns the current producer epoch.
    pub fn producer_epoch(&self) -> i16 {
        self.producer_epoch
    }

    /// Returns the coordinator epoch of the last marker, or -1.
    pub fn coordinator_epoch(&self) -> i32 {
        self.coordinator_epoch
    }

    /// Returns the max timestamp of the last batch or marker, or -1.
    pub fn last_timestamp(&self) -> i64 {
        self.last_timestamp
    }

    /// Returns the first offset of the open transaction, if any.
    pub fn current_txn_first_offset(&self) -> Option<Offset> {
        self.current_txn_first_offset
    }

    /// Returns the retained batches of the current epoch, oldest first.
    pub fn batches(&self) -> &[BatchMetadata] {
        self.batches.as_slice()
    }

    /// Returns the last sequence of the current epoch, or [`NO_SEQUENCE`].
    pub fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    /// Returns the last data offset of the current epoch, if any.
    pub fn last_data_offset(&self) -> Option<Offset> {
        self.batches().last().map(|batch| batch.last_offset)
    }

    /// Returns the offset delta of the last batch, or 0.
    pub fn last_offset_delta(&self) -> i32 {
        self.batches().last().map_or(0, |batch| batch.offset_delta)
    }

    /// Returns the retained batch with the same epoch and sequences as `batch`. For a transactional batch, it must belong
    /// to the open transaction, because no client retries a batch after it has ended the transaction.
    #[must_use]
    pub fn find_duplicate(&self, batch: &ProducerBatch) -> Option<BatchMetadata> {
        if batch.producer_epoch != self.producer_epoch {
            return None;
        }
        let first = batch.base_sequence;
        let last = batch.last_sequence();
        let same = |retained: &&BatchMetadata| {
            retained.first_sequence() == first && retained.last_sequence == last
        };
        let is_open = |retained: &BatchMetadata| {
            self.current_txn_first_offset.is_some_and(|first| first <= retained.last_offset)
        };
        let found = self.batches().iter().find(same).copied();
        found.filter(|retained| !batch.is_transactional || is_open(retained))
    }

    /// Returns the timestamp of a record in the retained batch that ends at `last_offset`. It is the max timestamp, unless
    /// this replica has read the batch after its compaction.
    ///
    /// Returns `None` if a later batch has the same one, because a [snapshot](super::snapshot) lowers the timestamps of
    /// earlier batches to that of the last.
    pub fn record_timestamp(&self, last_offset: Offset) -> Option<i64> {
        let mut batches = self.batches().iter();
        let timestamp = batches.find(|batch| batch.last_offset == last_offset)?.timestamp;
        batches.all(|later| later.timestamp != timestamp).then_some(timestamp)
    }

    /// Returns whether a retained batch has a record with this sequence.
    pub(super) fn has_sequence(&self, sequence: i32) -> bool {
        let mut batches = self.batches().iter();
        batches.any(|batch| decrement_sequence(batch.last_sequence, sequence) <= batch.offset_delta)
    }

    pub(super) fn add_batch(&mut self, batch: &ProducerBatch, base_offset: Offset) {
        self.change_epoch(batch.producer_epoch);
        self.batches.push(BatchMetadata {
            last_sequence: batch.last_sequence(),
            last_offset: Offset(base_offset.0.saturating_add(batch.last_offset_delta.into())),
            offset_delta: batch.last_offset_delta,
            timestamp: batch.max_timestamp,
        });
        self.last_timestamp = batch.max_timestamp;
        self.idle_checks = 0;
        if batch.is_transactional && self.current_txn_first_offset.is_none() {
            self.current_txn_first_offset = Some(base_offset);
        }
    }

    pub(super) fn end_transaction(&mut self, marker: &EndTxnMarker) -> Option<Offset> {
        self.change_epoch(marker.producer_epoch);
        if self.coordinator_epoch != marker.coordinator_epoch {
            self.coordinator_epoch = marker.coordinator_epoch;
            self.last_marker_attempt = None;
        }
        self.last_timestamp = marker.timestamp;
        self.current_txn_first_offset.take()
    }

    pub(super) fn is_expired(&self, now: ClockReading, producer_id_expiration_ms: i64) -> bool {
        self.current_txn_first_offset.is_none()
            && now.age_ms(self.last_timestamp) >= producer_id_expiration_ms
    }

    /// Switches to `producer_epoch`. A new epoch restarts the sequence.
    fn change_epoch(&mut self, producer_epoch: i16) {
        if self.producer_epoch != producer_epoch {
            self.producer_epoch = producer_epoch;
            self.batches = Batches::NONE;
        }
    }
}
