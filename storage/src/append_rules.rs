//! The inputs and results of an append, and the rules that decide whether and where a batch is appended. This module
//! performs no I/O.
//!
//! | file | contents |
//! |---|---|
//! | this one | a leader's batches and transaction markers |
//! | `fetched.rs` | the batches that a follower has fetched |
//! | `copied.rs` | the batches of another cluster |
//! | `roll.rs` | the conditions for a new segment |
//! | `error.rs` | the errors of all appends |

pub(crate) mod copied;
pub(crate) mod error;
pub(crate) mod fetched;
pub(crate) mod roll;

use std::fmt;

use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchHeader, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset, ProducerId};
use storage_types::{LogConfig, TimestampType};

use self::error::AppendError;
use crate::log_state::LogState;
use crate::producer_state::admission::{Admission, Occupancy};
use crate::producer_state::verification::Verification;
use crate::producer_state::{
    AppendDecision, AppendOrigin, BatchMetadata, EndTxnMarker, MarkerFence, ProducerBatch,
    ProducerCharge, ProducerStateError, ProducerStateManager, TransactionVersion,
};
use crate::segment::BatchInfo;

/// The `acks` of a produce request, which decides whether consumers see a batch before it is fsynced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredAcks {
    /// `acks=0`: the producer does not wait.
    None,
    /// `acks=1`: the producer waits for the write to the page cache.
    Leader,
    /// `acks=all`: consumers do not see the batch before it is durable.
    All,
}

/// The wall-clock time of an append, in milliseconds since the Unix epoch.
#[derive(Clone, Copy)]
pub struct AppendTime<'a> {
    /// A recent time, for `segment.ms` and `flush.ms`.
    pub now_ms: i64,
    /// Returns the current time. A `LogAppendTime` topic calls it under the writer lock, so that timestamps have the order
    /// of the offsets unless the clock is set back. With `None`, the batch keeps its timestamps.
    pub clock: Option<&'a dyn Fn() -> i64>,
}

impl AppendTime<'_> {
    /// Returns `batch` with the current log append time, or `None` if it is to be written as it is.
    pub(crate) fn stamp(
        self,
        batch: &ValidatedBatch,
        config: &LogConfig,
    ) -> Option<ValidatedBatch> {
        match config.message_timestamp_type {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => batch.with_log_append_time(self.clock?()),
        }
    }
}

impl From<i64> for AppendTime<'_> {
    fn from(now_ms: i64) -> Self {
        Self { now_ms, clock: None }
    }
}

impl fmt::Debug for AppendTime<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppendTime").field("now_ms", &self.now_ms).finish_non_exhaustive()
    }
}

/// The result of an append, like Kafka's `LogAppendInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// -1 unless the topic uses `LogAppendTime`.
    pub log_append_time_ms: i64,
    pub log_start_offset: Offset,
    /// The batch has the sequences of an earlier one, whose offsets and max timestamp these are. The records are not
    /// compared. With `acks=all`, the response still waits for the original to be committed.
    pub duplicate: bool,
}

/// A coordinator's request to write a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTransaction {
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub marker: EndTransactionMarker,
    /// The producer's transaction version, which determines the valid marker epochs.
    pub version: TransactionVersion,
    /// `None` for a marker from an admin client. The log checks
    /// the attempt and the leader epoch. The caller checks the rest of the target.
    pub fence: Option<MarkerFence>,
}

impl EndTransaction {
    /// Rejects a transaction marker whose epochs or retry number are older than those in the producer's state.
    pub(crate) fn check(&self, producers: &ProducerStateManager) -> Result<(), ProducerStateError> {
        let marker = EndTxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            coordinator_epoch: self.marker.coordinator_epoch,
            timestamp: 0,
        };
        producers.check_marker(&marker, self.version)?;
        self.fence.map_or(Ok(()), |fence| producers.check_marker_attempt(&marker, fence.attempt))
    }
}

/// The source of an append and the checks that apply to it.
#[derive(Clone, Copy)]
pub(crate) struct AppendSource<'a> {
    pub(crate) kind: AppendOrigin,
    /// Set if the batch is a transaction marker.
    pub(crate) end: Option<&'a EndTransaction>,
    pub(crate) admission: Admission<'a>,
}

impl<'a> AppendSource<'a> {
    pub(crate) fn coordinator(end: Option<&'a EndTransaction>) -> Self {
        Self { kind: AppendOrigin::Coordinator, end, admission: Verification::Off.into() }
    }

    /// Checks the size and the type of `batch`.
    #[inline]
    pub(crate) fn check(
        self,
        batch: &ValidatedBatch,
        config: &LogConfig,
    ) -> Result<(), AppendError> {
        if self.kind == AppendOrigin::Client && !self.admission.allows_oversize {
            check_size(batch.size(), config)?;
        }
        if batch.header().attributes.is_control() != self.end.is_some() {
            let reason = "control batches are accepted only as transaction markers";
            return Err(AppendError::Marker(reason.to_owned()));
        }
        Ok(())
    }
}

impl EndTransaction {
    /// Returns the control batch.
    pub(crate) fn to_batch(self, now_ms: i64) -> Result<ValidatedBatch, AppendError> {
        let batch = self.marker.to_batch(now_ms, self.producer_id.0, self.producer_epoch);
        let batch = batch.map_err(|error| AppendError::Marker(error.to_string()))?;
        ValidatedBatch::internal(&batch).map_err(|error| AppendError::Marker(error.to_string()))
    }
}

impl LogState {
    /// Returns the offsets that `batch` gets at the end of the log.
    #[inline]
    pub(crate) fn assign_offsets(&self, batch: &ValidatedBatch) -> Result<BatchInfo, AppendError> {
        let base_offset = self.next_offset;
        let last_offset = base_offset.0.checked_add(i64::from(batch.header().last_offset_delta));
        let last_offset = last_offset.map(Offset).filter(|last| *last < Offset::MAX);
        Ok(BatchInfo {
            base_offset,
            last_offset: last_offset.ok_or(AppendError::OffsetsExhausted(base_offset))?,
            max_timestamp: batch.header().max_timestamp,
            size: batch.size() as u64,
        })
    }

    /// Validates the batch against the producer state. Returns the original if it is a duplicate. Stores a new
    /// charge of the producer in `charge`.
    #[inline]
    pub(crate) fn check_producer(
        &mut self,
        producer: &ProducerBatch,
        origin: AppendSource<'_>,
        charge: &mut Option<ProducerCharge>,
    ) -> Result<Option<BatchMetadata>, AppendError> {
        if let Some(end) = origin.end {
            end.check(&self.producers)?;
            return Ok(None);
        }
        let entry =
            if producer.has_producer() { self.producers.entry(producer.producer_id) } else { None };
        let check = |entry| ProducerStateManager::check_known(entry, producer, origin.kind);
        let checked = match entry.map_or(Ok(AppendDecision::Append), check) {
            Ok(AppendDecision::Duplicate(original)) => return Ok(Some(original)),
            // Report these before verification, because the producer can recover from them.
            Err(
                error @ (ProducerStateError::InvalidProducerEpoch { .. }
                | ProducerStateError::SequenceReused { .. }),
            ) => return Err(error.into()),
            // A sequence error matters only after the transaction has been verified.
            checked => checked,
        };
        let Admission { verification, charge_producer, .. } = origin.admission;
        let begins = producer.is_transactional
            && verification != Verification::Off
            && !self.producers.has_ongoing(producer.producer_id, producer.producer_epoch);
        if begins {
            if !self.verifications.admits(producer, verification) {
                return Err(AppendError::Unverified(self.verifications.begin(producer)));
            }
            self.verifications.check_sequence(producer)?;
        }
        checked?;
        if producer.has_producer()
            && let Some(charge_producer) = charge_producer
            && let Some(occupancy) = Occupancy::if_uncharged(&self.producers, entry)
        {
            *charge = Some(charge_producer(producer, occupancy).map_err(AppendError::StateLimit)?);
        }
        Ok(None)
    }

    /// Updates the in-memory state after the batch has been written.
    #[inline]
    pub(crate) fn apply_batch(
        &mut self,
        header: &BatchHeader,
        end: Option<&EndTransaction>,
        leader_epoch: LeaderEpoch,
        info: &BatchInfo,
        acks: RequiredAcks,
        now_ms: i64,
    ) {
        assert_eq!(self.next_offset, info.base_offset, "offsets are assigned without gaps");
        match end {
            Some(end) => {
                self.end_transaction(header, end.marker, info.base_offset);
                if let Some(fence) = end.fence {
                    self.producers.record_marker_attempt(end.producer_id, fence.attempt);
                }
            }
            None => {
                self.producers.update(&ProducerBatch::from(header), info.base_offset);
                self.verifications.end(ProducerId(header.producer_id));
            }
        }
        self.assign_epoch(Some(leader_epoch), info.base_offset);
        self.next_offset = info.last_offset + 1;
        if acks == RequiredAcks::All {
            self.durability.add_acks_all(info.base_offset);
        }
        self.unflushed.add(u64::try_from(header.records_count).unwrap_or(0), now_ms);
    }

    /// Applies a marker that has been appended to the active segment.
    pub(crate) fn end_transaction(
        &mut self,
        header: &BatchHeader,
        marker: EndTransactionMarker,
        offset: Offset,
    ) {
        let state = EndTxnMarker::of(header, marker);
        self.verifications.end(state.producer_id);
        let completed = self.producers.end_transaction(&state, offset);
        if let Some(completed) = completed.filter(|_| !marker.committed) {
            self.active.push_aborted(completed.into());
        }
    }
}

fn check_size(size: usize, config: &LogConfig) -> Result<(), AppendError> {
    let exceeds = |max: i32| usize::try_from(max).is_ok_and(|max| size > max);
    if exceeds(config.max_message_bytes) {
        return Err(AppendError::BatchTooLarge { size, max: config.max_message_bytes });
    }
    if exceeds(config.segment_bytes) {
        return Err(AppendError::BatchLargerThanSegment { size, max: config.segment_bytes });
    }
    Ok(())
}
