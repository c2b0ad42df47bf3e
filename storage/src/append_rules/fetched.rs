//! The batches that a follower has fetched. The leader has validated them, so only their checksums and increasing offsets
//! are checked. Compaction on the leader may have left gaps.

use bytes::Bytes;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BatchHeader, SplitError, split_batches};
use protocol_codec::{LeaderEpoch, Offset};

use super::error::FollowerAppendError;
use crate::log_state::LogState;
use crate::producer_state::ProducerBatch;
use crate::segment::BatchInfo;

/// The result of appending a fetch response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerAppendInfo {
    /// The offset for the next fetch.
    pub log_end_offset: Offset,
    pub records: u64,
    pub bytes: usize,
}

/// A validated batch from the leader.
#[derive(Debug)]
pub(crate) struct FetchedBatch {
    pub(crate) header: BatchHeader,
    pub(crate) info: BatchInfo,
    pub(crate) marker: Option<EndTransactionMarker>,
}

impl LogState {
    /// Updates the in-memory state after the batch has been written.
    pub(crate) fn apply_fetched_batch(
        &mut self,
        FetchedBatch { header, info, marker }: &FetchedBatch,
    ) {
        let offset = info.base_offset;
        match marker {
            Some(marker) => self.end_transaction(header, *marker, offset),
            // Compaction has emptied this marker, so it ends no transaction.
            None if header.attributes.is_control() => {}
            None => self.producers.update(&ProducerBatch::from(header), offset),
        }
        self.assign_epoch(LeaderEpoch::from_wire(header.partition_leader_epoch), offset);
        self.next_offset = info.last_offset + 1;
        // The follower does not know which batches were `acks=all`, so it assumes that all were.
        self.durability.add_acks_all(offset);
    }

    /// Counts the records as unflushed and returns their number.
    pub(crate) fn note_unflushed(&mut self, run: &[FetchedBatch], now_ms: i64) -> u64 {
        let records = run.iter().map(|batch| batch.header.records_count);
        let records = records.map(|count| u64::try_from(count).unwrap_or(0)).sum();
        self.unflushed.add(records, now_ms);
        records
    }
}

pub(crate) fn size_of(batches: &[FetchedBatch]) -> usize {
    batches.iter().map(|batch| batch.header.size()).sum()
}

/// Validates the complete batches in `records`, stopping at the first one with an epoch above `leader_epoch`.
pub(crate) fn parse(
    records: &Bytes,
    leader_epoch: LeaderEpoch,
) -> Result<Vec<FetchedBatch>, FollowerAppendError> {
    let mut incoming = Vec::new();
    for batch in split_batches(records.clone()) {
        let batch = match batch {
            // A response may end in a partial batch at its size limit.
            Err(SplitError::Torn { .. }) => break,
            batch => batch?,
        };
        let header = *batch.header();
        let view = batch.view();
        if header.partition_leader_epoch > leader_epoch.0 {
            break;
        }
        let info = BatchInfo::from(&header);
        let offset = info.base_offset;
        let corrupt = |source| FollowerAppendError::Corrupt { offset, source };
        view.verify_checksum().map_err(corrupt)?;
        // The checksum does not cover the base offset.
        if header.base_offset.checked_add(i64::from(header.last_offset_delta) + 1).is_none() {
            return Err(FollowerAppendError::OffsetOverflow { offset });
        }
        let is_marker = header.attributes.is_control() && header.records_count > 0;
        let marker = is_marker.then(|| EndTransactionMarker::from_batch(&view)).transpose();
        let marker = marker.map_err(|source| FollowerAppendError::Marker { offset, source })?;
        incoming.push(FetchedBatch { header, info, marker });
    }
    Ok(incoming)
}

pub(crate) fn check_order(
    batches: &[FetchedBatch],
    next_offset: Offset,
) -> Result<(), FollowerAppendError> {
    let mut expected = next_offset;
    for FetchedBatch { header, info, .. } in batches {
        let offset = info.base_offset;
        if offset < expected || header.last_offset_delta < 0 {
            return Err(FollowerAppendError::OutOfOrder { offset, expected });
        }
        expected = info.last_offset + 1;
    }
    Ok(())
}
