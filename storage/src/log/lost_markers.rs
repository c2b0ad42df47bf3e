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

use super::Log;
use super::append::AppendError;
use super::follow::FollowerAppendError;
use super::job::LogJob;
use super::producer_state::ProducerStateEntry;
use super::producers::{has_snapshot, read_marker};
use super::truncate::TruncateError;
use crate::segment::SegmentError;

/// A transaction that has records before the end of a remote segment, and its marker after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadedTransaction {
    pub producer_id: ProducerId,
    /// The producer epoch at the end of the segment.
    pub producer_epoch: i16,
    pub first_offset: Offset,
    pub is_committed: bool,
}

/// The result of a search for the markers of transactions.
#[derive(Default)]
struct MarkerScan {
    /// The offset of the first marker with the opposite outcome, where the search ends.
    contradiction: Option<Offset>,
    /// The transactions that are known to have no marker before the end of the search, and whether they are committed.
    unmarked: HashMap<ProducerId, bool>,
}

impl LogJob<'_> {
    /// Ends the `transactions` that are open at `end_offset` with their outcomes, by appending the missing markers in
    /// `leader_epoch`. If a marker has the opposite outcome, the log is first truncated there. Repeating the call changes
    /// nothing, and neither does a call for a copying leader, which receives the markers from its source.
    ///
    /// The log must not have diverged from the bucket below `end_offset`. A leader must become a follower for this call.
    ///
    /// # Errors
    /// Fails if this is not a follower in `leader_epoch`, or on an I/O error, corruption or a full disk.
    pub fn restore_markers(
        &self,
        end_offset: Offset,
        transactions: &[UploadedTransaction],
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<(), FollowerAppendError> {
        if leader_epoch < self.view().first_local_epoch {
            return Ok(());
        }
        let outcomes = transactions.iter().map(|it| (it.producer_id, it.is_committed)).collect();
        let scan = self.scan_markers(end_offset, &outcomes).map_err(TruncateError::from)?;
        if let Some(offset) = scan.contradiction {
            tracing::warn!(
                partition = %self.topic_partition, epoch = leader_epoch.0,
                "Truncating to offset {offset}, where a transaction marker contradicts tiered storage"
            );
            self.truncate_to(offset, leader_epoch)?;
        }
        let markers_epoch = self.remote().and_then(|it| it.markers_end).map(|(_, epoch)| epoch);
        let mut markers = Vec::new();
        let mut next_offset = self.log_end_offset();
        for transaction in transactions {
            let producer = self.producer(transaction.producer_id);
            let first_offset =
                producer.as_ref().and_then(ProducerStateEntry::current_txn_first_offset);
            let is_open = first_offset.is_some_and(|first| first < end_offset);
            // The producer state can lack the transaction if the local snapshots were lost. Records of a later leader
            // than that of the markers may belong to the producer's next transaction.
            let is_forgotten = scan.unmarked.contains_key(&transaction.producer_id)
                && first_offset.is_none_or(|first| self.epoch_for_offset(first) <= markers_epoch);
            if !is_open && !is_forgotten {
                continue;
            }
            let (producer_epoch, coordinator_epoch) = producer
                .map_or((transaction.producer_epoch, 0), |it| {
                    (it.producer_epoch(), it.coordinator_epoch().max(0))
                });
            let marker =
                EndTransactionMarker { committed: transaction.is_committed, coordinator_epoch };
            let batch = marker.to_batch(now_ms, transaction.producer_id.0, producer_epoch);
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
            let count = self.append_as_follower(&markers.into(), leader_epoch, now_ms)?.records;
            tracing::warn!(
                partition = %self.topic_partition, epoch = leader_epoch.0, count,
                "Ended transactions with their outcomes in tiered storage, because their markers were lost"
            );
        }
        Ok(())
    }
}

impl Log {
    /// Returns whether this log is known to end all uploaded transactions like the bucket. That holds for every replica
    /// that has all committed records. It performs no I/O, and returns `false` if the directory is hung.
    ///
    /// The log must not have diverged from the bucket below the end of the remote range.
    pub fn has_uploaded_markers(&self, leader_epoch: LeaderEpoch) -> bool {
        self.are_markers_known(leader_epoch, false)
    }

    /// Like [`Log::has_uploaded_markers`], but also accepts a log that has lost only records after the markers. That
    /// requires a complete producer state, so it reads the snapshot of the deleted segments.
    pub fn check_uploaded_markers(&self, leader_epoch: LeaderEpoch) -> bool {
        let start = self.segments.load().first().map_or(Offset::ZERO, |it| it.base_offset());
        let has_all_producers = self.remote().is_none_or(|range| start <= range.start_offset)
            || has_snapshot(self.fs(), self.path(), start);
        self.are_markers_known(leader_epoch, has_all_producers)
    }

    fn are_markers_known(&self, leader_epoch: LeaderEpoch, has_all_producers: bool) -> bool {
        let is_copying = leader_epoch < self.view().first_local_epoch;
        let Some(range) = self.remote().filter(|range| range.has_records() && !is_copying) else {
            return true;
        };
        let Some(writer) = self.writer_unless_hung() else { return false };
        if writer.producers.first_undecided_offset().is_some_and(|first| first < range.end_offset) {
            return false;
        }
        let epoch_before =
            |end: Offset| writer.epochs.epoch_for_offset(end.min(writer.next_offset) - 1);
        range.markers_end.is_none_or(|(end, epoch)| {
            let last_epoch = epoch_before(Offset::MAX);
            let ends_earlier = writer.next_offset < end && last_epoch <= Some(epoch);
            // The leaders since the manifest's epoch have passed this check or restored the markers.
            let has_same_outcomes =
                epoch_before(end) == Some(epoch) || last_epoch >= range.commit_epoch;
            has_same_outcomes && (has_all_producers || !ends_earlier)
        })
    }

    /// Returns whether the first marker of a producer at or after `from` is a commit, or may have been deleted.
    ///
    /// # Errors
    /// Fails on an I/O error or corruption.
    pub fn may_commit_from(
        &self,
        from: Offset,
        producer_id: ProducerId,
    ) -> Result<bool, SegmentError> {
        let aborted = HashMap::from([(producer_id, false)]);
        Ok(self.stored_start_offset().max(self.removal_offset()) > from
            || from < self.log_end_offset()
                && self.scan_markers(from, &aborted)?.contradiction.is_some())
    }

    /// Compares the first marker of each producer at or after `from` with its entry in `outcomes`.
    fn scan_markers(
        &self,
        from: Offset,
        outcomes: &HashMap<ProducerId, bool>,
    ) -> Result<MarkerScan, SegmentError> {
        if self.stored_start_offset().max(self.removal_offset()) > from {
            // The first remaining marker of a producer may belong to a later transaction.
            return Ok(MarkerScan::default());
        }
        self.with_segments(|segments| {
            let mut unmarked = outcomes.clone();
            let after = segments.partition_point(|segment| segment.base_offset() <= from);
            for segment in segments.iter().skip(after.saturating_sub(1)).filter(|it| it.size() > 0)
            {
                let position =
                    segment.position_before(self.fs(), from.max(segment.base_offset()))?;
                let mut scan = segment.scan_in_bulk(self.fs(), position)?;
                while !unmarked.is_empty()
                    && let Some(at) = scan.next()?
                {
                    let offset = Offset(at.header.base_offset);
                    if offset >= from
                        && let Some(marker) = read_marker(self.fs(), segment, &at)?
                    {
                        let producer_id = ProducerId(at.header.producer_id);
                        if unmarked.get(&producer_id) == Some(&!marker.committed) {
                            return Ok(MarkerScan { contradiction: Some(offset), unmarked });
                        }
                        unmarked.remove(&producer_id);
                    }
                }
            }
            Ok(MarkerScan { contradiction: None, unmarked })
        })
    }
}
