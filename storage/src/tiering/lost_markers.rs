//! Writes the markers of uploaded transactions again after an unclean election or a restore has lost them.
//!
//! A transaction is decided before its records are uploaded, and the upload includes its outcome. Its marker can lie
//! after the end of the remote range, because overlapping transactions may never leave an offset without an open one.
//!
//! Invariant: the log of a leader ends each uploaded transaction with the outcome that the bucket has. Followers copy
//! that log, so the local records of every replica are complete without the bucket.

use std::collections::HashMap;

use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::records::{BATCH_OVERHEAD, BatchHeader, split_batches};
use protocol_codec::{LeaderEpoch, Offset, ProducerId};

use crate::append_rules::error::{AppendError, FollowerAppendError};
use crate::log::{Log, LogJob};
use crate::segment::SegmentError;
use crate::segment_change::ChangeError;
use crate::truncation;

/// A transaction that has records before the end of a remote segment, and its marker after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub is_committed: bool,
}

/// Truncates the log at the first marker that ends one of the `transactions` with the opposite outcome. The
/// conditions of [`restore_markers`] apply.
///
/// # Errors
/// The errors of [`truncation::truncate_to`].
pub fn truncate_contradicting_markers(
    log: LogJob<'_>,
    end_offset: Offset,
    transactions: &[UploadedTransaction],
    leader_epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    if leader_epoch < log.view().first_local_epoch {
        return Ok(());
    }
    let outcomes = transactions.iter().map(|it| (it.producer_id, it.is_committed)).collect();
    if let Some((_, offset)) = log
        .with_segments(|segments| segments.opposite_markers(end_offset..Offset::MAX, &outcomes))?
        .first()
    {
        tracing::warn!(
            partition = %log.topic_partition(), epoch = leader_epoch.0,
            "Truncating to offset {offset}, where a transaction marker contradicts tiered storage"
        );
        truncation::truncate_to(log, *offset, leader_epoch)?;
    }
    Ok(())
}

/// Ends the `transactions` that are open at `end_offset` with their outcomes, by appending the missing markers in
/// `leader_epoch`. It skips those that the producer state lacks. Repeating the call changes nothing, and neither does
/// a call for a copying leader, which receives the markers from its source.
///
/// The log must not have diverged from the bucket below `end_offset`. A leader must become a follower for this call.
///
/// # Errors
/// Fails if this is not a follower in `leader_epoch`, or on an I/O error, corruption or a full disk.
pub fn restore_markers(
    log: LogJob<'_>,
    end_offset: Offset,
    transactions: &[UploadedTransaction],
    leader_epoch: LeaderEpoch,
    now_ms: i64,
) -> Result<(), FollowerAppendError> {
    if leader_epoch < log.view().first_local_epoch {
        return Ok(());
    }
    let mut markers = Vec::new();
    let mut next_offset = log.log_end_offset();
    for transaction in transactions {
        let Some(producer) = log.producer(transaction.producer_id) else { continue };
        if producer.current_txn_first_offset().is_none_or(|first| first >= end_offset) {
            continue;
        }
        let marker = EndTransactionMarker {
            committed: transaction.is_committed,
            coordinator_epoch: producer.coordinator_epoch().max(0),
        };
        let batch = marker.to_batch(now_ms, transaction.producer_id.0, producer.producer_epoch());
        let bytes = batch.map_err(|error| AppendError::Marker(error.to_string()))?;
        for batch in split_batches(bytes.clone()) {
            // The checksum covers neither field.
            let header = BatchHeader {
                base_offset: next_offset.0,
                partition_leader_epoch: leader_epoch.0,
                ..*batch?.header()
            };
            markers.extend_from_slice(&header.to_bytes());
            markers.extend_from_slice(bytes.get(BATCH_OVERHEAD..).unwrap_or_default());
            next_offset += 1;
        }
    }
    if !markers.is_empty() {
        let count = log.append_as_follower(&markers.into(), leader_epoch, now_ms)?.records;
        tracing::warn!(
            partition = %log.topic_partition(), epoch = leader_epoch.0, count,
            "Ended transactions with their outcomes in tiered storage, because their markers were lost"
        );
    }
    Ok(())
}

/// Returns whether this log is known to end all uploaded transactions like the bucket. That holds for every replica
/// that has all committed records. It performs no I/O, and returns `false` if the directory is hung.
///
/// The log must not have diverged from the bucket below the end of the remote range, and
/// [`has_remote_producers`](super::has_remote_producers) must hold.
pub fn has_uploaded_markers(log: &Log, leader_epoch: LeaderEpoch) -> bool {
    let is_copying = leader_epoch < log.view().first_local_epoch;
    let Some(range) = log.remote().filter(|range| range.has_records() && !is_copying) else {
        return true;
    };
    let Some(snapshot) = log.snapshot_unless_hung() else { return false };
    if snapshot.first_undecided.is_some_and(|(first, _)| first < range.end_offset) {
        return false;
    }
    let epoch_before =
        |end: Offset| snapshot.epochs.epoch_for_offset(end.min(snapshot.end.offset) - 1);
    range.markers_end.is_none_or(|(end, epoch)| {
        // In the second case, the markers are those of a leader that has passed this check or restored them.
        epoch_before(end) == Some(epoch) || epoch_before(Offset::MAX) >= range.commit_epoch
    })
}

/// Returns whether the first marker of a producer at or after `from` is a commit, or may have been deleted.
///
/// # Errors
/// Fails on an I/O error or corruption.
pub fn may_commit_from(
    log: &Log,
    from: Offset,
    producer_id: ProducerId,
) -> Result<bool, SegmentError> {
    let aborted = HashMap::from([(producer_id, false)]);
    Ok(log.stored_start_offset().max(log.removal_offset()) > from
        || from < log.log_end_offset()
            && !log
                .with_segments(|segments| segments.opposite_markers(from..Offset::MAX, &aborted))?
                .is_empty())
}
