//! A read-only partition, whose leader copies a log of another cluster. See docs/internals/mirroring.md.
//!
//! Every operation names its leader epoch, and a log accepts either copied or local batches in one epoch. A leader that
//! must first remove its own records does so before it serves any request, so its high watermark never falls within an
//! epoch.

use std::sync::Arc;

use bytes::Bytes;
use controller::command::StartAdvance;
use controller::features::mirror::image::CutoverPoint;
use protocol_codec::records::control::EndTransactionMarker;
use protocol_codec::{BrokerId, LeaderEpoch, Offset, ProducerId};
use storage::{
    AbortedTxn, AppendError, DeleteRecordsError, EndTransaction, FollowerAppendError,
    FollowerAppendInfo, Log, NotDurable, RequiredAcks, SegmentError, TransactionVersion, mirroring,
    tiering,
};
use tokio::sync::oneshot;

use crate::divergence::{excess_start, is_excess_unknown, remote_end};
use crate::partition::{Partition, PartitionError};

/// The end of the copied part of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyEnd {
    /// The offset after the last copied batch.
    pub offset: Offset,
    /// The epoch of that batch, or `None` if the log does not have it.
    pub last_epoch: Option<LeaderEpoch>,
    /// The transactions that were open at `offset`.
    pub aborted: Vec<AbortedTxn>,
}

/// An error of a copying leader.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    Append(#[from] FollowerAppendError),
    #[error("cannot abort a transaction: {0}")]
    Marker(AppendError),
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("cannot advance the log start offset: {0}")]
    Start(#[from] DeleteRecordsError),
    /// A retry cannot succeed.
    #[error(
        "cannot truncate to offset {offset}, because tiered storage needs the offsets below \
         {remote_end}: delete the topic to copy it again"
    )]
    Uploaded { offset: Offset, remote_end: Offset },
}

/// The operations of the leader of a read-only partition in one leader epoch.
#[derive(Clone, Copy, Debug)]
pub struct CopyingLeader<'a> {
    partition: &'a Partition,
    epoch: LeaderEpoch,
}

impl<'a> CopyingLeader<'a> {
    /// Each operation checks that this broker leads `partition` in `epoch`.
    pub fn new(partition: &'a Partition, epoch: LeaderEpoch) -> Self {
        Self { partition, epoch }
    }

    /// Returns the offset from which the log may differ from a source that shares `point`, and the log end offset.
    /// Returns `None` unless this broker is the leader in the epoch and knows where the epoch of `point` ends.
    pub fn plan_truncation(self, point: CutoverPoint) -> Option<(Offset, Offset)> {
        let (log, _) = self.partition.log_for_follower(Some(self.epoch)).ok()?;
        if is_excess_unknown(log, point) {
            return None;
        }
        Some((excess_start(log, point).unwrap_or(point.end_offset), log.log_end_offset()))
    }

    /// Calls [`Log::append_copied`], and wakes the followers.
    ///
    /// # Errors
    /// This broker is not a copying leader in the epoch, or the log rejected a batch or failed to write it.
    pub fn append_copied(
        self,
        records: &Bytes,
        now_ms: i64,
    ) -> Result<FollowerAppendInfo, CopyError> {
        self.copy_and_wake(&|log| log.append_copied(records, self.epoch, now_ms))
    }

    /// Advances the log end offset to `offset` on all replicas. The source must have no batch that overlaps the skipped
    /// offsets, and no later batch with an epoch below `source_epoch`.
    ///
    /// # Errors
    /// The errors of [`Self::append_copied`].
    pub fn skip_to(
        self,
        offset: Offset,
        source_epoch: Option<LeaderEpoch>,
        now_ms: i64,
    ) -> Result<(), CopyError> {
        self.copy_and_wake(&|log| {
            mirroring::skip_to(log, offset, source_epoch, self.epoch, now_ms)
        })?;
        Ok(())
    }

    fn copy_and_wake(
        self,
        append: &dyn Fn(&Arc<Log>) -> Result<FollowerAppendInfo, FollowerAppendError>,
    ) -> Result<FollowerAppendInfo, CopyError> {
        let (log, _) = self.partition.leader_log(Some(self.epoch))?;
        self.partition.check_followers_have_space().map_err(FollowerAppendError::from)?;
        let appended = append(log);
        // A failed append may have written some of the batches.
        self.partition.note_copied();
        Ok(appended?)
    }

    /// Advances the log start offset of all replicas to `offset`, but not beyond the high watermark. For a tiered log,
    /// it instead returns the change that the caller must send to the controller.
    ///
    /// # Errors
    /// This broker is not the leader in the epoch, or the log is not writable.
    pub fn advance_start(self, offset: Offset) -> Result<Option<StartAdvance>, CopyError> {
        // Read this first, so that it cannot cover the local records of a later epoch.
        let start_offset =
            offset.min(self.partition.log().map_or(Offset::ZERO, |log| log.high_watermark()));
        let (log, _) = self.partition.leader_log(Some(self.epoch))?;
        if start_offset <= log.log_start_offset() {
            return Ok(None);
        }
        if log.is_tiered() {
            let partition = (self.partition.topic_id(), self.partition.topic_partition().partition);
            return Ok(Some(StartAdvance { partition, leader_epoch: self.epoch, start_offset }));
        }
        log.delete_records_before(start_offset)?;
        self.partition.wake_waiters();
        self.partition.request_start_checkpoint();
        Ok(None)
    }

    /// Aborts the open transactions after the last copied batch, and raises the epochs of the producers that
    /// `must_fence` selects. Any leader can repeat it. The result is final after [`Self::wait_durable`].
    ///
    /// # Errors
    /// This broker is not the leader of a read-only partition in the epoch or must first restore its epochs, or the log
    /// cannot be read or written.
    pub fn finish_copy(
        self,
        first_local_epoch: LeaderEpoch,
        must_fence: &dyn Fn(ProducerId) -> bool,
        now_ms: i64,
    ) -> Result<CopyEnd, CopyError> {
        let (log, leadership) = self.partition.leader_log(Some(self.epoch))?;
        let stale = PartitionError::NotLeader(Some(leadership));
        if log.is_hung() {
            // The log may not have the role of this epoch yet.
            return Err(stale.into());
        }
        // In this order, a late call cannot see the transaction of a local producer.
        let producers = log.active_producers().filter(|_| self.partition.is_read_only());
        let mut producers = producers.ok_or(stale)?;
        producers.sort_unstable_by_key(|producer| producer.producer_id());
        for producer in producers {
            // A new epoch drops the batches, of which another producer with this ID could seem to send duplicates.
            let fences = !producer.batches().is_empty() && must_fence(producer.producer_id());
            let is_open = producer.current_txn_first_offset().is_some();
            if fences || is_open {
                let coordinator_epoch = producer.coordinator_epoch().max(0);
                let end = EndTransaction {
                    producer_id: producer.producer_id(),
                    producer_epoch: producer.producer_epoch().saturating_add(i16::from(fences)),
                    marker: EndTransactionMarker { committed: false, coordinator_epoch },
                    version: TransactionVersion::default(),
                    fence: None,
                };
                let appended = self.partition.end_transaction(
                    log,
                    &end,
                    self.epoch,
                    RequiredAcks::All,
                    now_ms,
                );
                appended.map_err(CopyError::Marker)?;
            }
        }
        let last_copying = LeaderEpoch(first_local_epoch.0 - 1);
        let remote = log.remote();
        // The upper bound is exact unless local batches are uploaded, so other failovers need not wait for the bucket.
        if remote.is_some_and(|it| it.last_epoch > Some(last_copying))
            && tiering::is_epoch_end_unknown(log, last_copying)
        {
            return Err(stale.into());
        }
        let offset = log.end_offset_for_epoch(last_copying).ok_or(stale)?.end_offset;
        let end = log.log_end_offset();
        let aborted =
            if offset < end { log.aborted_transactions(offset, end)? } else { Vec::new() };
        // The log may have lost the epochs of its remote records, and a failback needs this one to detect a divergence.
        let last_epoch = log
            .epoch_for_offset(offset - 1)
            .or_else(|| remote.filter(|it| it.end_offset == offset)?.last_epoch);
        Ok(CopyEnd { offset, last_epoch, aborted })
    }

    /// Waits until the whole log is committed and survives a power failure of any one machine. It has no timeout.
    ///
    /// # Errors
    /// This broker is not the leader in the epoch or loses the leadership, or the log fails.
    pub async fn wait_durable(self) -> Result<(), CopyError> {
        let (log, _) = self.partition.leader_log(Some(self.epoch))?;
        let (sender, receiver) = oneshot::channel();
        log.when_committed(
            log.log_end_offset(),
            self.epoch,
            Box::new(move |result| {
                let _closed = sender.send(result);
            }),
        );
        receiver.await.unwrap_or(Err(NotDurable::NotLeader))?;
        Ok(())
    }

    /// Returns the followers that do not match this leader's truncated log yet. Copying must wait for all of them,
    /// because the source may have used the epochs of their removed records, and unclean recovery prefers longer logs.
    ///
    /// # Errors
    /// This broker is not the leader in the epoch or has not truncated or restored its epochs yet, or the records to
    /// remove are uploaded.
    pub fn untruncated_replicas(self) -> Result<Vec<BrokerId>, CopyError> {
        let (log, _) = self.partition.leader_log(Some(self.epoch))?;
        if self.partition.common_end().is_some_and(|point| is_excess_unknown(log, point)) {
            return Err(PartitionError::NotLeader(None).into());
        }
        let excess = self.partition.common_end().and_then(|point| excess_start(log, point));
        let end = log.log_end_offset();
        let behind = self.partition.followers_not_at(end);
        match excess {
            Some(offset) if offset < remote_end(log) => {
                Err(CopyError::Uploaded { offset, remote_end: remote_end(log) })
            }
            None if behind.is_some() || !self.partition.has_followers() => {
                Ok(behind.unwrap_or_default())
            }
            // The role is changing.
            _ => Err(PartitionError::NotLeader(None).into()),
        }
    }
}

/// Returns whether copied batches leave enough disk space for producers. It performs no I/O.
pub fn has_room_to_copy(partition: &Partition) -> bool {
    partition.log().is_some_and(|log| log.dir().admit_deferrable())
        && partition.check_followers_have_space().is_ok()
}

/// Returns whether a follower must leave its remaining disk space to producers. Its leader then waits for it as
/// for any slow follower. A failover or a truncation never waits for this space.
pub(crate) fn must_defer_copy(partition: &Partition, log: &Log) -> bool {
    partition.is_read_only()
        && log.view().first_local_epoch == LeaderEpoch(i32::MAX)
        && partition.common_end().is_none()
        && !log.dir().admit_deferrable()
}

/// Returns whether a follower must discard its log instead of truncating it to `offset`.
pub(crate) fn must_recopy_instead(partition: &Partition, log: &Log, offset: Offset) -> bool {
    partition.common_end().is_some() && mirroring::may_be_compacted_past(log, offset)
}

#[cfg(test)]
mod tests;
