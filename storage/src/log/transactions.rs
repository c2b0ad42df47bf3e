//! Transactions in a log: the last stable offset, aborted transactions and markers.
//!
//! The producer state tracks open transactions (see [`crate::producer_state`]). Each segment's transaction index
//! lists those aborted by a marker in it. An entry is added before the last stable offset passes its marker, so a read
//! up to that offset finds all relevant entries.
//!
//! An index is rebuilt from the log if it is corrupt, if it is missing although it has a checksum or together with the
//! other indexes, or if recovery has scanned its segment.

use std::path::Path;
use std::sync::Arc;

use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchHeader, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset, ProducerId};
use storage_types::AbortedTxn;

use super::append::{AppendError, AppendInfo, AppendSource, AppendTime, RequiredAcks};
use super::read::{LogSlices, ReadEnd, ReadError};
use super::{Log, Writer, producers};
use crate::fs::Fs;
use crate::producer_state::admission::{Occupancy, ProducerCharge};
use crate::producer_state::{
    AppendOrigin, EndTxnMarker, MarkerFence, ProducerBatch, ProducerStateError,
    ProducerStateManager, TransactionVersion,
};
use crate::segment::{Segment, SegmentError};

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

/// The result of a `read_committed` read: records up to the last stable offset, and the aborted transactions among
/// them, sorted by first offset.
#[derive(Clone, Debug, Default)]
pub struct CommittedRead {
    pub slices: LogSlices,
    pub aborted: Vec<AbortedTxn>,
    /// The upper bound of the read.
    pub last_stable_offset: Offset,
}

impl Log {
    /// Returns the producer whose open transaction blocks `read_committed` consumers at `offset`. `None` means that no
    /// transaction is open there, although a marker may not be replicated yet.
    pub fn blocking_producer(&self, offset: Offset) -> Option<ProducerId> {
        let (first, producer_id) = self.writer.lock().producers.first_undecided()?;
        (first <= offset).then_some(producer_id)
    }

    /// Like [`Log::read`], for `read_committed` consumers.
    ///
    /// # Errors
    /// The errors of [`Log::read`].
    pub fn read_committed(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<CommittedRead, ReadError> {
        let bound = self.last_stable_offset();
        // Use one segment list for both, or the aborted transactions of a replaced segment would be missed.
        self.with_segments(|segments| {
            let read = self.read_from(segments, offset, max_bytes, bound, min_one_batch)?;
            self.with_aborted(segments, offset, bound, read)
        })
    }

    fn with_aborted(
        &self,
        segments: &[Arc<Segment>],
        offset: Offset,
        bound: Offset,
        (slices, end): (LogSlices, Option<ReadEnd>),
    ) -> Result<CommittedRead, ReadError> {
        let Some(end) = end else {
            return Ok(CommittedRead { last_stable_offset: bound, ..CommittedRead::default() });
        };
        // Like Kafka, use a cheap upper bound, which may list a few transactions too many.
        let upper = match end.segment.offset_bound(self.fs(), end.position)? {
            Some(offset) => offset,
            None => end.next_base.unwrap_or_else(|| self.log_end_offset()),
        };
        let aborted = self.aborted_in(segments, offset, upper)?;
        Ok(CommittedRead { slices, aborted, last_stable_offset: bound })
    }

    /// Returns the aborted transactions that overlap `from..to`, sorted by first offset. The result is complete below
    /// the last stable offset, from the local log start offset on.
    ///
    /// # Errors
    /// Fails if an index can be neither read nor rebuilt.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTxn>, SegmentError> {
        self.with_segments(|segments| self.aborted_in(segments, from, to))
    }

    pub(super) fn aborted_in(
        &self,
        segments: &[Arc<Segment>],
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTxn>, SegmentError> {
        let after = segments.partition_point(|segment| segment.base_offset() <= from);
        let mut aborted = Vec::new();
        for (number, segment) in segments.iter().enumerate().skip(after.saturating_sub(1)) {
            // The lost bytes may have held a marker.
            if let Some(damage) = self.blocking_damage(segment)
                && damage.positions.end > segment.size()
            {
                return Err(damage.to_error(segment));
            }
            let collected = loop {
                self.ensure_txn_index(segments, number)?;
                let collected = segment.collect_aborted(from, to);
                if let Some(collected) = collected.map_err(|error| segment.io_error(error))? {
                    break collected;
                }
            };
            aborted.extend(collected.aborted);
            if collected.complete {
                break;
            }
        }
        aborted.sort_unstable_by_key(|txn| txn.first_offset);
        Ok(aborted)
    }

    /// Runs the producer checks of [`Log::append_end_transaction`] without appending.
    ///
    /// # Errors
    /// Fails if the marker is fenced or stale.
    pub fn check_end_transaction(&self, end: &EndTransaction) -> Result<(), ProducerStateError> {
        self.writer.lock().check_marker(end)
    }

    /// Returns the occupancy of this partition if a coordinator's write for this producer needs a charge. The append does
    /// not check this, because a rejected write reloads a coordinator.
    pub fn occupancy_if_uncharged(&self, id: ProducerId) -> Option<Occupancy> {
        let producers = &self.writer.lock().producers;
        Occupancy::if_uncharged(producers, producers.entry(id))
    }

    /// Keeps `charge` until the producer is idle or its state is removed. Drops it if the producer is unknown.
    pub fn set_producer_charge(&self, id: ProducerId, charge: ProducerCharge) {
        if let Some(producers) = self.writer.lock().producers.allocated_mut() {
            producers.set_charge(id, charge);
        }
    }

    /// Checks that a coordinator may append to this producer's transaction.
    ///
    /// # Errors
    /// `InvalidProducerEpoch` if the producer is fenced.
    pub fn check_producer(&self, id: ProducerId, epoch: i16) -> Result<(), ProducerStateError> {
        let batch = ProducerBatch::of_coordinator(id, epoch);
        self.writer.lock().producers.check(&batch, AppendOrigin::Coordinator).map(|_decision| ())
    }

    /// Appends the marker that ends a producer's transaction in this partition.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_end_transaction<'a>(
        self: &Arc<Self>,
        end: &EndTransaction,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time: impl Into<AppendTime<'a>>,
    ) -> Result<AppendInfo, AppendError> {
        let time = time.into();
        // The append compares `leader_epoch` with the current role, under the lock.
        let target_epoch = end.fence.map(|fence| fence.target.leader_epoch);
        if let Some(epoch) = target_epoch.filter(|epoch| *epoch != leader_epoch) {
            return Err(AppendError::NotLeader { log: self.topic_partition.to_string(), epoch });
        }
        let batch = end.marker.to_batch(time.now_ms, end.producer_id.0, end.producer_epoch);
        let batch = batch.map_err(|error| AppendError::Marker(error.to_string()))?;
        let batch = ValidatedBatch::internal(&batch);
        let batch = batch.map_err(|error| AppendError::Marker(error.to_string()))?;
        self.append(&batch, AppendSource::coordinator(Some(end)), leader_epoch, acks, time)
    }

    /// Loads the active segment's transaction index, so that an entry can be added.
    pub(super) fn prepare_for_marker(&self, writer: &Writer) -> Result<(), SegmentError> {
        let segments = self.segments.load();
        self.ensure_txn_index(&segments, segments.len().saturating_sub(1))?;
        writer.active.make_aborted_writable().map_err(|error| writer.active.io_error(error))
    }

    /// Loads or rebuilds the transaction index of the segment at index `number`.
    pub(super) fn ensure_txn_index(
        &self,
        segments: &[Arc<Segment>],
        number: usize,
    ) -> Result<(), SegmentError> {
        ensure_txn_index(self.fs(), self.path(), segments, number)
    }
}

impl Writer {
    /// Rejects a transaction marker whose epochs or retry number are older than those in the producer's state.
    pub(super) fn check_marker(&self, end: &EndTransaction) -> Result<(), ProducerStateError> {
        let marker = EndTxnMarker {
            producer_id: end.producer_id,
            producer_epoch: end.producer_epoch,
            coordinator_epoch: end.marker.coordinator_epoch,
            timestamp: 0,
        };
        self.producers.check_marker(&marker, end.version)?;
        end.fence
            .map_or(Ok(()), |fence| self.producers.check_marker_attempt(&marker, fence.attempt))
    }

    /// Applies a marker that has been appended to the active segment.
    pub(super) fn end_transaction(
        &mut self,
        header: &BatchHeader,
        marker: EndTransactionMarker,
        offset: Offset,
    ) {
        let state = producer_marker(header, marker);
        self.verifications.end(state.producer_id);
        let completed = self.producers.end_transaction(&state, offset);
        if let Some(completed) = completed.filter(|_| !marker.committed) {
            self.active.push_aborted(completed.into());
        }
    }
}

/// Converts a marker to its form for the producer state.
pub(super) fn producer_marker(header: &BatchHeader, marker: EndTransactionMarker) -> EndTxnMarker {
    EndTxnMarker {
        producer_id: ProducerId(header.producer_id),
        producer_epoch: header.producer_epoch,
        coordinator_epoch: marker.coordinator_epoch,
        timestamp: header.max_timestamp,
    }
}

/// Rebuilds the transaction indexes of scanned segments that contain control batches. Call it before they are sealed.
pub(super) fn rebuild_stale(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
) -> Result<(), SegmentError> {
    for (number, segment) in segments.iter().enumerate() {
        if segment.is_aborted_stale() {
            ensure_txn_index(fs, dir, segments, number)?;
        }
    }
    Ok(())
}

/// Loads or rebuilds the transaction index of the segment at index `number`.
pub(super) fn ensure_txn_index(
    fs: &dyn Fs,
    dir: &Path,
    segments: &[Arc<Segment>],
    number: usize,
) -> Result<(), SegmentError> {
    let Some(segment) = segments.get(number) else { return Ok(()) };
    segment.load_aborted(fs, || {
        let (before, from) = segments.split_at(number);
        let mut producers = producers::state_before(fs, dir, before, segment.base_offset())?;
        aborted_in(fs, &from[..1], &mut producers)
    })
}

/// Returns the transactions aborted in `segments`, given the producer state before them.
fn aborted_in(
    fs: &dyn Fs,
    segments: &[Arc<Segment>],
    producers: &mut ProducerStateManager,
) -> Result<Vec<AbortedTxn>, SegmentError> {
    let mut aborted = Vec::new();
    let from = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset());
    producers::replay(fs, segments, from..Offset::MAX, producers, &mut |txn| aborted.push(txn))?;
    Ok(aborted)
}
