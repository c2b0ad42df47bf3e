//! Appending batches, as a leader or as a follower, and rolling.
//!
//! Under the writer lock, a leader checks the producer state, assigns offsets and the log append time, writes the header
//! and the uncopied records with one `pwritev`, updates the indexes and publishes the new end. It does not allocate in the
//! steady state. On a full disk, the append fails with [`AppendError::NoSpace`], and adds no record.
//!
//! A follower copies the batches of a fetch response unchanged. By default it requests no fsync, because replication
//! provides the durability. If it becomes the only in-sync replica, [`Log::set_committed`] requests one. An fsync that the
//! config requires is queued, and holds back [`Log::acknowledgeable_end`].
//!
//! The high watermark of a leader also stops at the first batch whose required fsync is pending, so the fsyncs of all
//! replicas overlap. A [`CommitLimit`](crate::CommitLimit) can change that rule while one replica is slow. A leader whose
//! caller does not wait for the high watermark fsyncs for `flush.messages` in the append.

use std::io::IoSlice;
use std::slice;

use bytes::Bytes;
use protocol_codec::records::ValidatedBatch;
use protocol_codec::{LeaderEpoch, Offset};

use super::writer::Writer;
use super::{Log, Maintenance};
use crate::append_rules::error::{AppendError, FollowerAppendError};
use crate::append_rules::fetched::{FetchedBatch, FollowerAppendInfo, check_order, parse, size_of};
use crate::append_rules::roll::Origin;
use crate::append_rules::{AppendInfo, AppendSource, AppendTime, EndTransaction, RequiredAcks};
use crate::log_state::lifecycle::Unwritable;
use crate::producer_state::admission::Admission;
use crate::producer_state::verification::Verification;
use crate::producer_state::{AppendOrigin, BatchMetadata, ProducerBatch};
use crate::segment::{BatchInfo, relative};
use crate::segment_change::{ChangeError, Restart, SegmentChange};

impl Log {
    /// Appends a client's batch and assigns its offsets.
    ///
    /// With [`RequiredAcks::All`], the caller then calls [`when_committed`](Log::when_committed) for `last_offset + 1`,
    /// even for a duplicate.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_as_leader(
        &self,
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        self.append_verified(batch, Verification::Off, leader_epoch, acks, now_ms)
    }

    /// Like [`Log::append_as_leader`], with admission checks. The first batch of a transaction is accepted only after
    /// the coordinator has verified it.
    ///
    /// # Errors
    /// [`AppendError::Unverified`] if that verification is still needed, or any other [`AppendError`].
    pub fn append_verified<'a, 'b>(
        &self,
        batch: &ValidatedBatch,
        admission: impl Into<Admission<'a>>,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time: impl Into<AppendTime<'b>>,
    ) -> Result<AppendInfo, AppendError> {
        let origin =
            AppendSource { kind: AppendOrigin::Client, end: None, admission: admission.into() };
        self.append(batch, origin, leader_epoch, acks, time.into())
    }

    /// Appends a batch of a local coordinator, possibly on behalf of a producer. It has no sequence numbers, so only
    /// the producer epoch is checked. Its size is not checked, because the coordinator has already accepted the
    /// request, possibly under a higher limit.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_as_coordinator<'a>(
        &self,
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time: impl Into<AppendTime<'a>>,
    ) -> Result<AppendInfo, AppendError> {
        self.append(batch, AppendSource::coordinator(None), leader_epoch, acks, time.into())
    }

    /// Appends the marker that ends a producer's transaction in this partition.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_end_transaction<'a>(
        &self,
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
        self.append(
            &end.to_batch(time.now_ms)?,
            AppendSource::coordinator(Some(end)),
            leader_epoch,
            acks,
            time,
        )
    }

    fn append(
        &self,
        batch: &ValidatedBatch,
        origin: AppendSource<'_>,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time @ AppendTime { now_ms, .. }: AppendTime<'_>,
    ) -> Result<AppendInfo, AppendError> {
        let config = self.config.load();
        origin.check(batch, &config)?;
        if origin.kind == AppendOrigin::Client {
            self.files().check_space()?;
        } else {
            self.files().check_reserved_space(batch.size(), || origin.end.is_some())?;
        }

        let mut writer = Writer::to_append(self)?;
        if !writer.commit.role().accepts(origin.kind, leader_epoch) {
            let log = self.topic_partition.to_string();
            return Err(AppendError::NotLeader { log, epoch: leader_epoch });
        }
        let producer = ProducerBatch::from(batch.header());
        let mut charge = None;
        if let Some(original) = writer.check_producer(&producer, origin, &mut charge)? {
            return Ok(duplicate(self, &original));
        }

        let stamped = time.stamp(batch, &config);
        let batch = stamped.as_ref().unwrap_or(batch);
        let info @ BatchInfo { base_offset, last_offset, .. } = writer.assign_offsets(batch)?;
        writer.roll_if_due(&config, &info, Origin::Producer, now_ms);
        if origin.end.is_some() {
            writer.prepare_for_marker()?;
        }
        let head = batch.head(base_offset.0, leader_epoch.0);
        let mut write = || {
            let mut parts = [IoSlice::new(&head), IoSlice::new(batch.payload())];
            self.files().write_parts(&mut writer, &mut parts, slice::from_ref(&info), &config)
        };
        match write() {
            // The failed write has released the reserve, which coordinators may use.
            Err(AppendError::NoSpace { .. }) if origin.kind == AppendOrigin::Coordinator => {
                write()?
            }
            written => written?,
        }

        writer.apply_batch(batch.header(), origin.end, leader_epoch, &info, acks, now_ms);
        if let Some(charge) = charge {
            writer.producers.set_charge(producer.producer_id, charge);
        }
        if acks == RequiredAcks::All || writer.commit.commits_only_durable() {
            writer.sync_if_required(base_offset, &config);
        }
        let position = writer.active.size() - info.size;
        writer.publish_end(Some((base_offset, position)));
        writer.after_append(info.size, &config, now_ms);
        // Without `acks=all`, the caller does not wait for the high watermark, so the append itself must fsync.
        let flush = acks != RequiredAcks::All && writer.unflushed.is_full(&config);
        drop(writer);
        if flush {
            self.flush()?;
        }
        Ok(AppendInfo {
            base_offset,
            last_offset,
            log_append_time_ms: batch.log_append_time_ms(),
            log_start_offset: self.log_start_offset(),
            duplicate: false,
        })
    }

    /// Appends the complete batches in `records`, fetched from the leader of `leader_epoch`. Skips batches that the log
    /// already has.
    ///
    /// # Errors
    /// See [`FollowerAppendError`].
    pub fn append_as_follower(
        &self,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<FollowerAppendInfo, FollowerAppendError> {
        let incoming = parse(records, leader_epoch)?;
        let has_only_markers = || incoming.iter().all(|batch| batch.marker.is_some());
        self.files().check_reserved_space(records.len(), has_only_markers)?;
        align_empty_log(self, &incoming, leader_epoch)?;
        let writer = Writer::to_append(self)?.if_following(Some(leader_epoch))?;
        append_fetched(self, writer, records, &incoming, now_ms)
    }

    /// Appends the complete batches in `records` as the copying leader of `leader_epoch`, and skips those that the log
    /// already has. A batch without an epoch gets that of the previous batch, or zero. The batches become visible like
    /// those of `acks=all`.
    ///
    /// # Errors
    /// See [`FollowerAppendError`]. Nothing is appended if any epoch is invalid.
    pub fn append_copied(
        &self,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<FollowerAppendInfo, FollowerAppendError> {
        let mut incoming = parse(records, LeaderEpoch(i32::MAX))?;
        self.files().check_space()?;
        let writer = Writer::to_append(self)?;
        if !writer.commit.role().accepts_copies(leader_epoch) {
            let log = self.topic_partition.to_string();
            return Err(AppendError::NotLeader { log, epoch: leader_epoch }.into());
        }
        let adapted = writer.adapt_copied(records, &incoming, leader_epoch)?;
        if let Some(adapted) = &adapted {
            incoming = parse(adapted, leader_epoch)?;
        }
        let needs_fsync = writer.commit.is_sole_replica() && !incoming.is_empty();
        let records = adapted.as_ref().unwrap_or(records);
        let appended = append_fetched(self, writer, records, &incoming, now_ms);
        if needs_fsync {
            self.request_sync();
        }
        appended
    }

    /// Rolls a new segment unless the active one is empty. Returns the active segment's base offset.
    ///
    /// # Errors
    /// Fails if the log is not writable.
    pub fn roll(&self) -> Result<Offset, Unwritable> {
        let mut writer = Writer::to_write(self)?;
        writer.roll();
        Ok(writer.active.base_offset())
    }
}

/// Returns the result for a batch that the log already has.
fn duplicate(log: &Log, original: &BatchMetadata) -> AppendInfo {
    if log.acknowledgeable_end() <= original.last_offset {
        // The task that has appended the original may be stuck on another disk before it could queue the fsync.
        log.request_sync();
    }
    AppendInfo {
        base_offset: original.base_offset(),
        last_offset: original.last_offset,
        // Kafka returns the batch's timestamp here, regardless of the timestamp type.
        log_append_time_ms: original.timestamp,
        log_start_offset: log.log_start_offset(),
        duplicate: true,
    }
}

/// Appends `incoming`, the parsed batches of `records`. The caller has checked the role.
fn append_fetched<'a>(
    log: &'a Log,
    mut writer: Writer<'a>,
    records: &Bytes,
    incoming: &[FetchedBatch],
    now_ms: i64,
) -> Result<FollowerAppendInfo, FollowerAppendError> {
    let config = log.config.load();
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
            writer = store_copied_gap(log, writer, first.base_offset)?;
            writer.next_offset = first.base_offset;
        }
        let (run, count) = writer.append_run(rest, bytes, &config, now_ms)?;
        appended.records += count;
        appended.bytes += size_of(run);
        if appended.records < writer.next_offset.0.abs_diff(next_offset.0) {
            log.mark_compacted();
        }
        rest = rest.split_at(run.len()).1;
        bytes = bytes.get(size_of(run)..).unwrap_or_default();
    }
    appended.log_end_offset = writer.next_offset;
    writer.after_append(appended.bytes as u64, &config, now_ms);
    // The leader may already have reported these records as committed.
    writer.complete_waiters(high_watermark).call(&log.topic_partition);
    Ok(appended)
}

/// Restarts an empty log at the leader's first batch if that batch straddles the log end offset, or is too far
/// ahead for one segment.
fn align_empty_log(
    log: &Log,
    incoming: &[FetchedBatch],
    leader_epoch: LeaderEpoch,
) -> Result<(), ChangeError> {
    let end = log.log_end_offset();
    if log.segments.load().len() > 1 || log.size() > 0 {
        return Ok(());
    }
    let Some(first) = incoming.first().map(|batch| &batch.info) else { return Ok(()) };
    let is_around = first.base_offset < end && end <= first.last_offset;
    if is_around || relative(end, first.last_offset).is_none() && first.base_offset > end {
        // The inherited removal offset describes the batches that follow, so the truncation must not lower it.
        let removal_offset = log.removal_offset();
        let offset = first.base_offset;
        let leader_epoch = Some(leader_epoch);
        let restart = Restart { offset, lost_from: offset, leader_epoch, inherited: None };
        Maintenance::begin(log)?.apply(SegmentChange::Restart(restart))?;
        log.start.update(|offsets| offsets.raise_removal(removal_offset));
    }
    Ok(())
}

/// Makes the log durable and raises the compacted offset to `gap_end`, where the caller starts the next segment. The
/// writer lock is released during the flush. This blocks, but only once in 2^31 offsets.
fn store_copied_gap<'a>(
    log: &'a Log,
    writer: Writer<'a>,
    gap_end: Offset,
) -> Result<Writer<'a>, FollowerAppendError> {
    if !writer.is_on_disk(&log.segments.load()) {
        return Ok(writer);
    }
    let role = writer.commit.role();
    let end = writer.next_offset;
    drop(writer);
    log.flush().map_err(AppendError::from)?;
    let _maintenance = log.maintenance_lock.lock();
    let writer = Writer::to_append(log)?;
    if (writer.commit.role(), writer.next_offset, log.durable_end()) != (role, end, end) {
        return Err(FollowerAppendError::Interrupted { offset: gap_end });
    }
    let files = log.files();
    files.raise_compacted_offset(gap_end).map_err(|error| files.write_error(error))?;
    Ok(writer)
}
