//! The state of a partition's idempotent and transactional producers.
//!
//! It uses no I/O and no clock. `check` decides whether a batch may be appended, and `update` applies an appended
//! batch. Live appends and log replay use the same `update`, so they reach the same state. [`snapshot`] has the file
//! format.
//!
//! Invariants:
//! - A producer ID has one epoch, and all its retained batches belong to that epoch.
//! - At most [`BATCHES_RETAINED`] batches are retained per producer, in sequence order.
//! - At most [`PRODUCERS_MAX`] producers are retained, not counting those with an open transaction.
//! - Only idle producers are [evicted](eviction).
//! - A transaction is `ongoing` from its first batch to its marker, and then `unreplicated` until the high watermark
//!   passes the marker. The lowest first offset of all these is the first unstable offset.

pub mod admission;
mod entry;
pub mod eviction;
mod fence;
pub mod snapshot;
pub mod verification;
mod version;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use protocol_codec::records::header::{
    BatchHeader, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP, increment_sequence,
};
use protocol_codec::{Offset, ProducerId};
use thiserror::Error;

use crate::clock_reading::ClockReading;

pub use entry::{
    BATCHES_RETAINED, BatchMetadata, ProducerCharge, ProducerStateEntry, decrement_sequence,
};
pub use fence::{MarkerAttempt, MarkerFence, MarkerTarget};
use protocol_codec::records::control::EndTransactionMarker;
pub use version::TransactionVersion;

/// The maximum number of producers per partition, whose snapshot fits into 512 MiB. Unit tests scale it down.
pub const PRODUCERS_MAX: usize = if cfg!(test) { 1 << 14 } else { 1 << 21 };

/// The number of producers of a partition above which its idle producers are evicted.
pub const PRODUCERS_TARGET: usize = PRODUCERS_MAX / 2;

/// The number of producers that are evicted at once, to amortize the sort.
const EVICTED_AT_ONCE: usize = PRODUCERS_MAX / 16;

/// The producer fields of a batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    /// The unvalidated value of the header. See [`Self::has_producer`].
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    /// [`NO_SEQUENCE`] if a coordinator writes the batch on behalf of the producer.
    pub base_sequence: i32,
    pub last_offset_delta: i32,
    pub max_timestamp: i64,
    pub is_transactional: bool,
}

impl ProducerBatch {
    /// Describes a transactional batch that a coordinator writes on behalf of a producer.
    pub fn of_coordinator(producer_id: ProducerId, producer_epoch: i16) -> Self {
        Self {
            producer_id,
            producer_epoch,
            base_sequence: NO_SEQUENCE,
            last_offset_delta: 0,
            max_timestamp: NO_TIMESTAMP,
            is_transactional: true,
        }
    }

    /// Returns whether the batch has a producer ID.
    pub fn has_producer(&self) -> bool {
        self.producer_id.0 > NO_PRODUCER_ID
    }

    /// Returns the sequence of the last record, which wraps to 0 after `i32::MAX`.
    pub fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            NO_SEQUENCE
        } else {
            increment_sequence(self.base_sequence, self.last_offset_delta)
        }
    }
}

impl From<&BatchHeader> for ProducerBatch {
    fn from(header: &BatchHeader) -> Self {
        Self {
            producer_id: ProducerId(header.producer_id),
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            last_offset_delta: header.last_offset_delta,
            max_timestamp: header.max_timestamp,
            is_transactional: header.attributes.is_transactional(),
        }
    }
}

/// A transaction marker (control batch) of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTxnMarker {
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
    pub timestamp: i64,
}

impl EndTxnMarker {
    /// Describes the `marker` in the control batch with this `header`.
    pub(crate) fn of(header: &BatchHeader, marker: EndTransactionMarker) -> Self {
        Self {
            producer_id: ProducerId(header.producer_id),
            producer_epoch: header.producer_epoch,
            coordinator_epoch: marker.coordinator_epoch,
            timestamp: header.max_timestamp,
        }
    }
}

/// A transaction that a marker has just ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedTxn {
    pub producer_id: ProducerId,
    /// The offset of the transaction's first record in this partition.
    pub first_offset: Offset,
    /// The offset of the marker.
    pub last_offset: Offset,
    /// The first offset of the oldest transaction that is still open, or else the offset after the marker.
    pub last_stable_offset: Offset,
}

/// The source of an append, which determines the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client's Produce request: everything is checked.
    Client,
    /// A local coordinator. Its batches have no sequences, so only the epoch is checked.
    Coordinator,
}

/// The decision for a batch that passed the producer checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendDecision {
    Append,
    /// The log has a batch with these sequences. Write nothing, and respond with its offsets if it has the same records.
    Duplicate(BatchMetadata),
}

/// The reason why a producer's batch or marker is rejected.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ProducerStateError {
    /// Kafka's OUT_OF_ORDER_SEQUENCE_NUMBER (45).
    #[error(
        "Out of order sequence number for producer {producer_id}: {sequence} (incoming seq. number), {last_sequence} (current end sequence number)"
    )]
    OutOfOrderSequence { producer_id: ProducerId, sequence: i32, last_sequence: i32 },
    /// Kafka's OUT_OF_ORDER_SEQUENCE_NUMBER (45) as well: a new epoch starts at sequence 0.
    #[error(
        "Invalid sequence number for new epoch of producer {producer_id}: {epoch} (request epoch), {sequence} (seq. number), {current_epoch} (current producer epoch)"
    )]
    NewEpochNotAtZero { producer_id: ProducerId, epoch: i16, sequence: i32, current_epoch: i16 },
    /// Kafka's UNKNOWN_PRODUCER_ID (59), after which clients continue with a new epoch. OUT_OF_ORDER_SEQUENCE_NUMBER
    /// would be fatal in librdkafka.
    #[error(
        "Producer {producer_id} has already used sequence {sequence} for other records. Abort the transaction, if there is one, and continue with a new producer epoch."
    )]
    SequenceReused { producer_id: ProducerId, sequence: i32 },
    /// Kafka's INVALID_PRODUCER_EPOCH (47).
    #[error(
        "Epoch of producer {producer_id} is {epoch}, which is smaller than the last seen epoch {current_epoch}"
    )]
    InvalidProducerEpoch { producer_id: ProducerId, epoch: i16, current_epoch: i16 },
    /// Kafka's INVALID_TXN_STATE (48).
    #[error("Expected transactional write from producer {producer_id}: its transaction is open")]
    InvalidTxnState { producer_id: ProducerId },
    /// Kafka's TRANSACTION_COORDINATOR_FENCED (52).
    #[error(
        "Invalid coordinator epoch for producer {producer_id}: {epoch} (zombie), {current_epoch} (current)"
    )]
    TransactionCoordinatorFenced { producer_id: ProducerId, epoch: i32, current_epoch: i32 },
    /// The marker is delayed or duplicated. Kafka's DUPLICATE_SEQUENCE_NUMBER (46).
    #[error(
        "Stale transaction marker for producer {producer_id}: {attempt:?} is not after {last:?}, which is already written"
    )]
    StaleMarker { producer_id: ProducerId, attempt: MarkerAttempt, last: MarkerAttempt },
}

/// The state of all producers of a partition.
#[derive(Clone, Debug, Default)]
pub struct ProducerStateManager {
    producers: HashMap<ProducerId, ProducerStateEntry>,
    /// The open transactions: first offset to producer ID.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// Completed transactions whose marker is not below the high watermark yet: first offset to marker offset.
    unreplicated: BTreeMap<Offset, Offset>,
    /// The high watermark at the last call of [`Self::remove_expired`].
    idle_below: Offset,
    /// See [`Self::start_offset`].
    start_offset: Offset,
}

impl ProducerStateManager {
    /// Creates an empty state.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates the state of a log that has neither the batches before `start_offset` nor a snapshot of them.
    pub fn starting_at(start_offset: Offset) -> Self {
        Self { start_offset, ..Self::default() }
    }

    /// Returns the offset before which the batches are unknown. It is 0 for a state that derives from a snapshot.
    pub fn start_offset(&self) -> Offset {
        self.start_offset
    }

    /// Builds the state from snapshot entries. Unlike in Kafka, no producer expires here, because a timestamp does not
    /// show that it is idle. See [`Self::remove_expired`].
    pub fn from_entries(entries: Vec<ProducerStateEntry>) -> Self {
        let mut producers: HashMap<ProducerId, ProducerStateEntry> = HashMap::new();
        for entry in entries {
            let existing = producers.entry(entry.producer_id());
            existing.and_modify(|existing| existing.merge(&entry)).or_insert(entry);
        }
        let open = |entry: &ProducerStateEntry| {
            entry.current_txn_first_offset().map(|first| (first, entry.producer_id()))
        };
        let ongoing = producers.values().filter_map(open).collect();
        Self { producers, ongoing, ..Self::default() }
    }

    /// Keeps `charge` until the producer is idle or its state is removed.
    pub fn set_charge(&mut self, producer_id: ProducerId, charge: ProducerCharge) {
        if let Some(entry) = self.producers.get_mut(&producer_id) {
            entry.charge = Some(charge);
        }
    }

    /// Checks whether `batch` may be appended.
    ///
    /// A batch among the last [`BATCHES_RETAINED`] is a duplicate. Unlike in Kafka, a transactional one is a duplicate
    /// only until its transaction ends. An unknown producer (expired, or its data deleted) may start with any sequence
    /// (KIP-360).
    ///
    /// # Errors
    /// Fails for an older epoch, a new epoch that does not start at sequence 0, a reused sequence, a sequence gap, or a
    /// non-transactional batch in an open transaction.
    pub fn check(
        &self,
        batch: &ProducerBatch,
        origin: AppendOrigin,
    ) -> Result<AppendDecision, ProducerStateError> {
        if !batch.has_producer() {
            return Ok(AppendDecision::Append);
        }
        let entry = self.entry(batch.producer_id);
        entry.map_or(Ok(AppendDecision::Append), |entry| Self::check_known(entry, batch, origin))
    }

    /// Does the work of [`Self::check`] for a producer that has an entry.
    pub(crate) fn check_known(
        entry: &ProducerStateEntry,
        batch: &ProducerBatch,
        origin: AppendOrigin,
    ) -> Result<AppendDecision, ProducerStateError> {
        if origin == AppendOrigin::Client
            && let Some(original) = entry.find_duplicate(batch)
        {
            return Ok(AppendDecision::Duplicate(original));
        }
        if batch.producer_epoch < entry.producer_epoch() {
            return Err(ProducerStateError::InvalidProducerEpoch {
                producer_id: batch.producer_id,
                epoch: batch.producer_epoch,
                current_epoch: entry.producer_epoch(),
            });
        }
        if origin == AppendOrigin::Client {
            check_sequence(entry, batch)?;
        }
        if entry.current_txn_first_offset().is_some() && !batch.is_transactional {
            return Err(ProducerStateError::InvalidTxnState { producer_id: batch.producer_id });
        }
        Ok(AppendDecision::Append)
    }

    /// Returns whether the producer has an open transaction with exactly this epoch.
    pub fn has_ongoing(&self, producer_id: ProducerId, producer_epoch: i16) -> bool {
        self.producers.get(&producer_id).is_some_and(|entry| {
            entry.producer_epoch() == producer_epoch && entry.current_txn_first_offset().is_some()
        })
    }

    /// Checks whether a marker may be appended, with the rules of Kafka 4.4.
    ///
    /// If every transaction has its own epoch, the marker's epoch must exceed the current one. An equal epoch is
    /// accepted only if no transaction is open (a retry) or the epoch is exhausted.
    ///
    /// # Errors
    /// Fails if the producer epoch or the coordinator epoch is stale.
    pub fn check_marker(
        &self,
        marker: &EndTxnMarker,
        version: TransactionVersion,
    ) -> Result<(), ProducerStateError> {
        let producer_id = marker.producer_id;
        let Some(entry) = self.producers.get(&producer_id) else { return Ok(()) };
        let epoch = marker.producer_epoch;
        let current_epoch = entry.producer_epoch();
        let is_repeated = epoch == current_epoch
            && (entry.current_txn_first_offset().is_none() || epoch == i16::MAX);
        let is_newer = epoch > current_epoch
            || epoch == current_epoch && (!version.has_epoch_per_transaction() || is_repeated);
        if !is_newer {
            return Err(ProducerStateError::InvalidProducerEpoch {
                producer_id,
                epoch,
                current_epoch,
            });
        }
        let epoch = marker.coordinator_epoch;
        let current_epoch = entry.coordinator_epoch();
        if epoch < current_epoch {
            return Err(ProducerStateError::TransactionCoordinatorFenced {
                producer_id,
                epoch,
                current_epoch,
            });
        }
        Ok(())
    }

    /// Checks that a marker is not delayed or duplicated. See [`MarkerFence`].
    ///
    /// # Errors
    /// `StaleMarker` if this attempt, or a later one of the same coordinator epoch, is already written.
    pub fn check_marker_attempt(
        &self,
        marker: &EndTxnMarker,
        attempt: MarkerAttempt,
    ) -> Result<(), ProducerStateError> {
        let producer_id = marker.producer_id;
        let entry = self.producers.get(&producer_id);
        let entry = entry.filter(|entry| entry.coordinator_epoch() == marker.coordinator_epoch);
        match entry.and_then(|entry| entry.last_marker_attempt.as_deref().copied()) {
            Some(last) if attempt <= last => {
                Err(ProducerStateError::StaleMarker { producer_id, attempt, last })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Records the attempt that wrote the producer's last marker. Call this after
    /// [`Self::end_transaction`].
    pub fn record_marker_attempt(&mut self, producer_id: ProducerId, attempt: MarkerAttempt) {
        if let Some(entry) = self.producers.get_mut(&producer_id) {
            entry.last_marker_attempt = Some(Box::new(attempt));
        }
    }

    /// Applies a data batch that was appended at `base_offset`. Ignores batches without a producer ID.
    pub fn update(&mut self, batch: &ProducerBatch, base_offset: Offset) {
        if !batch.has_producer() {
            return;
        }
        self.evict_if_full(batch.producer_id);
        let entry = self
            .producers
            .entry(batch.producer_id)
            .or_insert_with(|| ProducerStateEntry::empty(batch.producer_id));
        let was_open = entry.current_txn_first_offset().is_some();
        entry.add_batch(batch, base_offset);
        if let Some(first) = entry.current_txn_first_offset().filter(|_| !was_open) {
            self.ongoing.insert(first, batch.producer_id);
        }
    }

    /// Applies a marker that was appended at `offset`. Returns the transaction that it ends, if one was open.
    pub fn end_transaction(
        &mut self,
        marker: &EndTxnMarker,
        offset: Offset,
    ) -> Option<CompletedTxn> {
        self.evict_if_full(marker.producer_id);
        // A marker names no principal that could pay for it, so it does not make its producer recent.
        let entry = self
            .producers
            .entry(marker.producer_id)
            .or_insert_with(|| ProducerStateEntry::idle(marker.producer_id));
        let first_offset = entry.end_transaction(marker)?;
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, offset);
        Some(CompletedTxn {
            producer_id: marker.producer_id,
            first_offset,
            last_offset: offset,
            last_stable_offset: self.first_undecided_offset().unwrap_or(offset + 1),
        })
    }

    /// Copies the unreplicated transactions with a marker below `end` from an earlier state.
    pub fn inherit_unreplicated(&mut self, earlier: &Self, end: Offset) {
        let kept = earlier.unreplicated.iter().filter(|(_, marker)| **marker < end);
        self.unreplicated.extend(kept.map(|(first, marker)| (*first, *marker)));
    }

    /// Drops the unreplicated transactions whose marker is below `high_watermark`.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, marker| *marker >= high_watermark);
        }
    }

    /// Returns the first offset of any transaction that is open or whose marker is not yet below the high watermark.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let firsts = [self.ongoing.keys().next(), self.unreplicated.keys().next()];
        firsts.into_iter().flatten().min().copied()
    }

    /// Removes producers without an open transaction whose last batch is at least `expiration_ms` old and was
    /// already committed at the previous call.
    ///
    /// Timestamps alone would expire an active producer if the broker's clock jumps or the records carry old
    /// timestamps. Its next retry would then be appended as a duplicate.
    pub fn remove_expired(
        &mut self,
        now: ClockReading,
        expiration_ms: i64,
        high_watermark: Offset,
    ) {
        let idle_below = std::mem::replace(&mut self.idle_below, high_watermark);
        self.producers.retain(|_, entry| {
            entry.last_data_offset() >= Some(idle_below) || !entry.is_expired(now, expiration_ms)
        });
        self.shrink();
    }

    /// Frees the slots of removed producers, because the broker's limit counts only entries.
    fn shrink(&mut self) {
        self.producers.shrink_to(self.producers.len() + self.producers.len() / 8);
    }

    /// Returns the state of one producer.
    pub fn entry(&self, producer_id: ProducerId) -> Option<&ProducerStateEntry> {
        self.producers.get(&producer_id)
    }

    /// Returns all producers, in no particular order.
    pub fn active_producers(&self) -> impl Iterator<Item = &ProducerStateEntry> {
        self.producers.values()
    }

    /// Returns the first offset of the oldest open transaction.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.first_undecided().map(|(first, _)| first)
    }

    /// Returns the first offset and producer ID of the oldest open transaction.
    pub fn first_undecided(&self) -> Option<(Offset, ProducerId)> {
        self.ongoing.first_key_value().map(|(first, producer_id)| (*first, *producer_id))
    }

    /// Returns the number of producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// Returns whether there are no producers.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Enforces [`PRODUCERS_MAX`] before a producer is added. A flood of markers can reach it, and so can a replay
    /// of producers that were expired or evicted in the meantime. Those have the oldest timestamps.
    fn evict_if_full(&mut self, producer_id: ProducerId) {
        if self.producers.len() < PRODUCERS_MAX || self.producers.contains_key(&producer_id) {
            return;
        }
        let mut by_age: Vec<(bool, i64, ProducerId)> = self
            .producers
            .values()
            .filter(|entry| entry.current_txn_first_offset().is_none())
            .map(|entry| (!entry.is_idle(), entry.last_timestamp(), entry.producer_id()))
            .collect();
        by_age.sort_unstable();
        for (_, _, oldest) in by_age.into_iter().take(EVICTED_AT_ONCE) {
            self.producers.remove(&oldest);
        }
    }
}

fn check_sequence(
    entry: &ProducerStateEntry,
    batch: &ProducerBatch,
) -> Result<(), ProducerStateError> {
    if batch.producer_epoch != entry.producer_epoch() {
        // An entry without an epoch has no batches yet, so any sequence is valid.
        if batch.base_sequence != 0 && entry.producer_epoch() != NO_PRODUCER_EPOCH {
            return Err(ProducerStateError::NewEpochNotAtZero {
                producer_id: batch.producer_id,
                epoch: batch.producer_epoch,
                sequence: batch.base_sequence,
                current_epoch: entry.producer_epoch(),
            });
        }
        return Ok(());
    }
    let last_sequence = entry.last_sequence();
    if batch.base_sequence == increment_sequence(last_sequence, 1) {
        return Ok(());
    }
    // An abort makes librdkafka and KafkaJS reuse the sequences of the batches that had no response.
    if batch.is_transactional && entry.has_sequence(batch.base_sequence) {
        let sequence = batch.base_sequence;
        return Err(ProducerStateError::SequenceReused {
            producer_id: batch.producer_id,
            sequence,
        });
    }
    Err(ProducerStateError::OutOfOrderSequence {
        producer_id: batch.producer_id,
        sequence: batch.base_sequence,
        last_sequence,
    })
}
