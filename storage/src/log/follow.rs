//! Appending as follower: copies the leader's batches unchanged, with their offsets and epochs.
//!
//! One call appends all batches of a fetch response together. The leader has validated them, so only their checksums
//! and increasing offsets are checked. Compaction on the leader may have left gaps.
//!
//! By default, no fsync is requested, because replication provides the durability. If this replica becomes the only one in
//! sync, [`Log::set_committed`] requests it. An fsync that the config requires is queued, and holds back
//! [`Log::acknowledgeable_end`]. Only a gap that no segment can span makes the caller wait for an fsync.

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::control::{ControlError, EndTransactionMarker};
use protocol_codec::records::{BatchError, BatchHeader, SplitError, split_batches};
use protocol_codec::{LeaderEpoch, Offset};
use storage_types::LogConfig;
use thiserror::Error;

use super::append::AppendError;
use super::roll::{Origin, RollPolicy};
use super::truncate::TruncateError;
use super::writer::WriterGuard;
use super::{Log, Unwritable, Writer};
use crate::producer_state::ProducerBatch;
use crate::segment::{BatchInfo, relative};

/// The result of appending a fetch response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FollowerAppendInfo {
    /// The offset for the next fetch.
    pub log_end_offset: Offset,
    pub records: u64,
    pub bytes: usize,
}

/// An error appending as follower. Batches before the failing one may have been appended.
#[derive(Debug, Error)]
pub enum FollowerAppendError {
    #[error("the leader's response is corrupt: {0}")]
    Split(#[from] SplitError),
    #[error("the batch at offset {offset} is corrupt: {source}")]
    Corrupt { offset: Offset, source: BatchError },
    #[error("cannot read the transaction marker at offset {offset}: {source}")]
    Marker { offset: Offset, source: ControlError },
    /// The batch overlaps the end of this log or has invalid offsets.
    #[error("found a batch at offset {offset}, expected at least {expected}")]
    OutOfOrder { offset: Offset, expected: Offset },
    /// The offset after the batch does not fit in 64 bits.
    #[error("the batch at offset {offset} ends beyond the largest possible offset")]
    OffsetOverflow { offset: Offset },
    /// Only from [`Log::append_copied`]. A retry succeeds once the leader epoch is higher.
    #[error("found a batch of leader epoch {epoch}, expected an epoch below this leader's")]
    EpochTooHigh { epoch: LeaderEpoch },
    /// Only from [`Log::append_copied`]. The batch belongs to another history than the log.
    #[error("the batch at offset {offset} has leader epoch {epoch}, expected at least {expected}")]
    EpochDecreased { offset: Offset, epoch: LeaderEpoch, expected: LeaderEpoch },
    /// The role or the end of the log changed during an fsync.
    #[error("the log changed before the batch at offset {offset} was appended: fetch it again")]
    Interrupted { offset: Offset },
    /// Includes [`Unwritable::NotFollower`].
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    /// The disk is full or has failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Truncate(#[from] TruncateError),
}

/// A validated batch from the leader.
#[derive(Debug)]
pub(super) struct FetchedBatch {
    pub(super) header: BatchHeader,
    pub(super) info: BatchInfo,
    marker: Option<EndTransactionMarker>,
}

impl Log {
    /// Appends the complete batches in `records`, fetched from the leader of `leader_epoch`. Skips batches that the log
    /// already has.
    ///
    /// # Errors
    /// See [`FollowerAppendError`].
    pub fn append_as_follower(
        self: &Arc<Self>,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<FollowerAppendInfo, FollowerAppendError> {
        let incoming = parse(records, leader_epoch)?;
        let has_only_markers = || incoming.iter().all(|batch| batch.marker.is_some());
        self.check_reserved_space(records.len(), has_only_markers)?;
        self.align_empty_log(&incoming, leader_epoch)?;
        let writer = self.check_follows(self.lock_to_append()?, Some(leader_epoch))?;
        self.append_fetched(writer, records, &incoming, now_ms)
    }

    /// Appends `incoming`, the parsed batches of `records`. The caller has checked the role.
    pub(super) fn append_fetched<'a>(
        self: &'a Arc<Self>,
        mut writer: WriterGuard<'a>,
        records: &Bytes,
        incoming: &[FetchedBatch],
        now_ms: i64,
    ) -> Result<FollowerAppendInfo, FollowerAppendError> {
        let config = self.config.load();
        let next_offset = writer.next_offset;
        let high_watermark = writer.commit.high_watermark();
        let is_present = |batch: &&FetchedBatch| batch.info.last_offset < next_offset;
        let present = incoming.iter().take_while(is_present).count();
        let (present, mut rest) = incoming.split_at(present);
        check_order(rest, next_offset)?;
        debug_assert!(size_of(incoming) <= records.len(), "only complete batches are parsed");
        let mut bytes = records.get(size_of(present)..).unwrap_or_default();
        let mut appended = FollowerAppendInfo::default();
        while let Some(FetchedBatch { info: first, .. }) = rest.first() {
            if relative(writer.next_offset, first.last_offset).is_none() {
                // The gap is too large for the relative offsets of a segment.
                writer = self.store_copied_gap(writer, first.base_offset)?;
                writer.next_offset = first.base_offset;
            }
            let run = self.begin_run(&mut writer, rest, &config, now_ms);
            let (run, after) = rest.split_at(run);
            let (written, bytes_after) = bytes.split_at_checked(size_of(run)).unwrap_or_default();
            appended.records += self.append_run(&mut writer, run, written, &config, now_ms)?;
            appended.bytes += written.len();
            if appended.records < writer.next_offset.0.abs_diff(next_offset.0) {
                self.mark_compacted();
            }
            (rest, bytes) = (after, bytes_after);
        }
        appended.log_end_offset = writer.next_offset;
        self.after_append(&mut writer, appended.bytes as u64, &config, now_ms);
        // The leader may already have reported these records as committed.
        self.complete_waiters(writer, high_watermark).call(&self.topic_partition);
        Ok(appended)
    }

    /// Restarts an empty log at the leader's first batch if that batch straddles the log end offset, or is too far
    /// ahead for one segment.
    fn align_empty_log(
        self: &Arc<Self>,
        incoming: &[FetchedBatch],
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        let end = self.log_end_offset();
        if self.segment_count() > 1 || self.size() > 0 {
            return Ok(());
        }
        let Some(first) = incoming.first().map(|batch| &batch.info) else { return Ok(()) };
        let is_around = first.base_offset < end && end <= first.last_offset;
        if is_around || relative(end, first.last_offset).is_none() && first.base_offset > end {
            // The inherited removal offset describes the batches that follow, so the truncation must not lower it.
            let removal_offset = self.removal_offset();
            self.truncate_fully_and_start_at(first.base_offset, leader_epoch)?;
            self.start.update(|offsets| offsets.raise_removal(removal_offset));
        }
        Ok(())
    }

    /// Rolls a segment if the first batch requires it. Returns how many batches fit into the active segment.
    fn begin_run(
        self: &Arc<Self>,
        writer: &mut Writer,
        batches: &[FetchedBatch],
        config: &LogConfig,
        now_ms: i64,
    ) -> usize {
        let mut infos = batches.iter().map(|batch| batch.info);
        let Some(first) = infos.next() else { return 0 };
        self.roll_if_due(writer, config, &first, Origin::Copy, now_ms);
        let policy = RollPolicy { partition: &self.topic_partition, config };
        1 + policy.count_fitting_after(&first, &writer.active, infos, now_ms)
    }

    /// Appends batches to the active segment with one write, and returns the number of their records.
    fn append_run(
        self: &Arc<Self>,
        writer: &mut Writer,
        run: &[FetchedBatch],
        bytes: &[u8],
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<u64, AppendError> {
        let previous_end = self.log_end_offset();
        if run.iter().any(|batch| batch.marker.is_some()) {
            self.prepare_for_marker(writer)?;
        }
        let infos: Vec<_> = run.iter().map(|batch| batch.info).collect();
        self.write_parts(writer, &mut [IoSlice::new(bytes)], &infos, config)?;
        run.iter().for_each(|batch| writer.apply_fetched_batch(batch));
        let records = writer.note_unflushed(run, now_ms);
        self.sync_if_required(writer, previous_end, config);
        let last = infos.last().map(|last| (last.base_offset, writer.active.size() - last.size));
        self.publish_end(writer, last);
        Ok(records)
    }
}

impl Writer {
    /// Updates the in-memory state after the batch has been written.
    fn apply_fetched_batch(&mut self, FetchedBatch { header, info, marker }: &FetchedBatch) {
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
    fn note_unflushed(&mut self, run: &[FetchedBatch], now_ms: i64) -> u64 {
        let records = run.iter().map(|batch| batch.header.records_count);
        let records = records.map(|count| u64::try_from(count).unwrap_or(0)).sum();
        self.unflushed.add(records, now_ms);
        records
    }
}

fn size_of(batches: &[FetchedBatch]) -> usize {
    batches.iter().map(|batch| batch.header.size()).sum()
}

/// Validates the complete batches in `records`, stopping at the first one with an epoch above `leader_epoch`.
pub(super) fn parse(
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
        let (header, view) = (*batch.header(), batch.view());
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

fn check_order(batches: &[FetchedBatch], next_offset: Offset) -> Result<(), FollowerAppendError> {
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
