//! Appending as leader: client batches, coordinator records and transaction markers.
//!
//! The batch has already been validated. Under the lock, the append checks the producer state, assigns offsets and the
//! log append time, writes the header and the uncopied records with one `pwritev`, updates the indexes and publishes the
//! new end. It does not allocate in the steady state.

use std::fmt;
use std::io::{self, IoSlice};
use std::slice;
use std::sync::Arc;

use protocol_codec::records::{BatchHeader, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset, ProducerId};
use storage_types::{Durability, LogConfig, TimestampType};
use thiserror::Error;

use super::roll::Origin;
use super::transactions::EndTransaction;
use super::waiters::NotDurable;
use super::writer::durability::DirState;
use super::{Log, Unwritable, Writer};
use crate::data_dirs::reserve::{self, AppendPriority};
use crate::files::names::LOG_SUFFIX;
use crate::files::partition_metadata;
use crate::fs::is_out_of_space;
use crate::producer_state::admission::{Admission, AdmissionError, ProducerCharge, admit};
use crate::producer_state::verification::{Verification, VerificationGuard};
use crate::producer_state::{AppendDecision, ProducerStateError};
use crate::producer_state::{AppendOrigin, BatchMetadata, ProducerBatch};
use crate::segment::{BatchInfo, SegmentError, WriteError};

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
    /// Returns the current time. A `LogAppendTime` topic calls it under the log's lock, so that timestamps have the order
    /// of the offsets unless the clock is set back. With `None`, the batch keeps its timestamps.
    pub clock: Option<&'a dyn Fn() -> i64>,
}

impl AppendTime<'_> {
    /// Returns `batch` with the current log append time, or `None` if it is to be written as it is.
    fn stamp(self, batch: &ValidatedBatch, config: &LogConfig) -> Option<ValidatedBatch> {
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
    /// The batch is a duplicate, and the offsets are the original's. With `acks=all`, the response still waits for the
    /// original to be committed.
    pub duplicate: bool,
}

/// An error appending a batch as leader.
#[derive(Debug, Error)]
pub enum AppendError {
    /// Kafka's NOT_LEADER_OR_FOLLOWER (6).
    #[error("this broker does not lead {log} in epoch {epoch}")]
    NotLeader { log: String, epoch: LeaderEpoch },
    #[error(transparent)]
    Producer(#[from] ProducerStateError),
    /// The transaction coordinator must first verify the partition; retry with this guard. If the verification fails,
    /// Kafka's INVALID_TXN_STATE (48).
    #[error("Record was not part of an ongoing transaction")]
    Unverified(VerificationGuard),
    /// The error of [`Admission::charge_producer`]. Kafka's NOT_ENOUGH_REPLICAS (19), which producers retry.
    #[error("{0}")]
    StateLimit(String),
    /// Kafka's MESSAGE_TOO_LARGE (10).
    #[error(
        "The record batch size is {size} bytes which exceeds the maximum configured value of {max}"
    )]
    BatchTooLarge { size: usize, max: i32 },
    /// Kafka's RECORD_LIST_TOO_LARGE (18).
    #[error(
        "The record batch size is {size} bytes which exceeds the maximum segment size of {max}"
    )]
    BatchLargerThanSegment { size: usize, max: i32 },
    /// The partition has used up all offsets.
    #[error("There are no offsets left after {0}")]
    OffsetsExhausted(Offset),
    /// The disk is full. Nothing was written, and a retry may succeed. KAFKA_STORAGE_ERROR (56).
    #[error(
        "log directory {dir} has no space left: delete topics, lower their retention or delete other \
         files"
    )]
    NoSpace { dir: String },
    /// The partition needs a follower whose disk is full. Nothing was written. KAFKA_STORAGE_ERROR (56).
    #[error(
        "fewer than min.insync.replicas replicas have disk space left: delete topics, lower their \
         retention or add space"
    )]
    FollowerFull,
    /// The log accepts no writes. NOT_LEADER_OR_FOLLOWER (6) if its directory is hung, otherwise KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    /// The write failed; the log directory is offline now. KAFKA_STORAGE_ERROR (56).
    #[error("cannot write to {log}: {source}")]
    Write { log: String, source: io::Error },
    /// The batch is in the log, but the fsync for `flush.messages` failed. KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    NotFlushed(#[from] NotDurable),
    /// The batch is not a valid transaction marker.
    #[error("cannot append a transaction marker: {0}")]
    Marker(String),
    /// Reading the log to prepare for a transaction marker failed. KAFKA_STORAGE_ERROR (56).
    #[error(transparent)]
    Segment(#[from] SegmentError),
}

/// The source of an append and the checks that apply to it.
#[derive(Clone, Copy)]
pub(super) struct AppendSource<'a> {
    kind: AppendOrigin,
    /// Set if the batch is a transaction marker.
    end: Option<&'a EndTransaction>,
    admission: Admission<'a>,
}

impl<'a> AppendSource<'a> {
    pub(super) fn coordinator(end: Option<&'a EndTransaction>) -> Self {
        Self { kind: AppendOrigin::Coordinator, end, admission: Verification::Off.into() }
    }
}

impl Log {
    /// Appends a client's batch and assigns its offsets.
    ///
    /// With [`RequiredAcks::All`], the caller then calls [`when_committed`](Log::when_committed) for `last_offset + 1`,
    /// even for a duplicate.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append_as_leader(
        self: &Arc<Self>,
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
        self: &Arc<Self>,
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
        self: &Arc<Self>,
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time: impl Into<AppendTime<'a>>,
    ) -> Result<AppendInfo, AppendError> {
        self.append(batch, AppendSource::coordinator(None), leader_epoch, acks, time.into())
    }

    pub(super) fn append(
        self: &Arc<Self>,
        batch: &ValidatedBatch,
        origin: AppendSource<'_>,
        leader_epoch: LeaderEpoch,
        acks: RequiredAcks,
        time @ AppendTime { now_ms, .. }: AppendTime<'_>,
    ) -> Result<AppendInfo, AppendError> {
        let config = self.config.load();
        self.check_batch(batch, origin, &config)?;

        let mut writer = self.lock_to_append()?;
        if !writer.commit.role().accepts(origin.kind, leader_epoch) {
            let log = self.topic_partition.to_string();
            return Err(AppendError::NotLeader { log, epoch: leader_epoch });
        }
        let producer = ProducerBatch::from(batch.header());
        let mut charge = None;
        if let Some(original) = writer.check_producer(&producer, origin, &mut charge)? {
            return Ok(self.duplicate(&original));
        }

        let stamped = time.stamp(batch, &config);
        let batch = stamped.as_ref().unwrap_or(batch);
        let base_offset = writer.next_offset;
        let last_offset = base_offset
            .0
            .checked_add(i64::from(batch.header().last_offset_delta))
            .map(Offset)
            .filter(|last| *last < Offset::MAX)
            .ok_or(AppendError::OffsetsExhausted(base_offset))?;
        let info = BatchInfo {
            base_offset,
            last_offset,
            max_timestamp: batch.header().max_timestamp,
            size: batch.size() as u64,
        };
        self.roll_if_due(&mut writer, &config, &info, Origin::Producer, now_ms);
        if origin.end.is_some() {
            self.prepare_for_marker(&writer)?;
        }
        match self.write(&mut writer, batch, leader_epoch, &info, &config) {
            // The failed write released the reserve, which coordinators may use.
            Err(AppendError::NoSpace { .. }) if origin.kind == AppendOrigin::Coordinator => {
                self.write(&mut writer, batch, leader_epoch, &info, &config)?;
            }
            written => written?,
        }

        writer.apply_batch(batch.header(), origin.end, leader_epoch, &info, acks, now_ms);
        if let Some(charge) = charge {
            writer.producers.set_charge(producer.producer_id, charge);
        }
        if acks == RequiredAcks::All {
            self.sync_if_required(&mut writer, base_offset, &config);
        }
        let position = writer.active.size() - info.size;
        self.publish_end(&mut writer, Some((base_offset, position)));
        self.after_append(&mut writer, info.size, &config, now_ms);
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

    /// Runs the checks of an append that need no lock.
    #[inline]
    fn check_batch(
        &self,
        batch: &ValidatedBatch,
        origin: AppendSource<'_>,
        config: &LogConfig,
    ) -> Result<(), AppendError> {
        if origin.kind == AppendOrigin::Client && !origin.admission.allows_oversize {
            check_size(batch.size(), config)?;
        }
        if origin.kind == AppendOrigin::Client {
            self.check_space()?;
        } else {
            self.check_reserved_space(batch.size(), || origin.end.is_some())?;
        }
        if batch.header().attributes.is_control() != origin.end.is_some() {
            return Err(AppendError::Marker(
                "control batches are accepted only as transaction markers".to_owned(),
            ));
        }
        Ok(())
    }

    /// Queues an fsync if the config requires one before the new batches from `offset` on are acknowledged. They must not
    /// be published yet.
    #[inline]
    pub(super) fn sync_if_required(
        self: &Arc<Self>,
        writer: &mut Writer,
        offset: Offset,
        config: &LogConfig,
    ) {
        if config.durability == Durability::Fsync || writer.unflushed.is_full(config) {
            writer.durability.require_sync(offset);
            self.sync_queue().push(self);
        }
    }

    /// Schedules `flush.ms` after an append.
    pub(super) fn after_append(
        self: &Arc<Self>,
        writer: &mut Writer,
        bytes: u64,
        config: &LogConfig,
        now_ms: i64,
    ) {
        self.context().dir.note_appended(bytes);
        if let Some(due_ms) = writer.unflushed.schedule(config.flush_ms, now_ms) {
            self.context().sync_queue.timer().add(due_ms, self);
        }
    }

    fn duplicate(self: &Arc<Self>, original: &BatchMetadata) -> AppendInfo {
        if self.acknowledgeable_end() <= original.last_offset {
            // The task that has appended the original may be stuck on another disk before it could queue the fsync.
            self.sync_queue().push(self);
        }
        AppendInfo {
            base_offset: original.base_offset(),
            last_offset: original.last_offset,
            // Kafka returns the batch's timestamp here, regardless of the timestamp type.
            log_append_time_ms: original.timestamp,
            log_start_offset: self.log_start_offset(),
            duplicate: true,
        }
    }

    /// Fails if the disk is full.
    pub(super) fn check_space(&self) -> Result<(), AppendError> {
        let dir = &self.context().dir;
        if (dir.is_full() || dir.space_budget().is_check_due()) && !dir.is_hung() {
            // On an error the directory keeps its state.
            let _ = reserve::maintain(self.fs(), dir);
        }
        if dir.is_full() { Err(self.no_space()) } else { Ok(()) }
    }

    /// Fails if the disk is full and `bytes` do not fit into its reserved space either.
    pub(super) fn check_reserved_space(
        &self,
        bytes: usize,
        has_only_markers: impl FnOnce() -> bool,
    ) -> Result<(), AppendError> {
        let Err(full) = self.check_space() else { return Ok(()) };
        let is_internal = matches!(
            &*self.topic_partition.topic,
            "__consumer_offsets" | "__transaction_state" | "__share_group_state"
        );
        let priority = if is_internal || has_only_markers() {
            AppendPriority::Coordination
        } else {
            AppendPriority::Ordinary
        };
        // A hung directory rejects the append with its own error.
        let dir = &self.context().dir;
        let fits = dir.is_hung() || reserve::admit(self.fs(), dir, priority, bytes as u64);
        if fits { Ok(()) } else { Err(full) }
    }

    fn no_space(&self) -> AppendError {
        AppendError::NoSpace { dir: self.dir().path().display().to_string() }
    }

    fn write(
        &self,
        writer: &mut Writer,
        batch: &ValidatedBatch,
        leader_epoch: LeaderEpoch,
        info: &BatchInfo,
        config: &LogConfig,
    ) -> Result<(), AppendError> {
        let head = batch.head(info.base_offset.0, leader_epoch.0);
        let mut parts = [IoSlice::new(&head), IoSlice::new(batch.payload())];
        self.write_parts(writer, &mut parts, slice::from_ref(info), config)
    }

    /// Appends batches to the active segment's file.
    pub(super) fn write_parts(
        &self,
        writer: &mut Writer,
        parts: &mut [IoSlice<'_>],
        info: &[BatchInfo],
        config: &LogConfig,
    ) -> Result<(), AppendError> {
        self.create_active_file(writer).map_err(|error| self.write_error(error))?;
        let interval = u64::try_from(config.index_interval_bytes).unwrap_or(0);
        let written = writer.active.append(self.fs(), parts, info, interval);
        written.map_err(|WriteError { error, rolled_back }| {
            if !rolled_back {
                let reason = "failed to truncate a partially written batch";
                self.context().dir.take_offline(reason);
            }
            self.write_error(error)
        })
    }

    /// Creates the active segment's file, and the partition directory, if they are missing.
    pub(super) fn create_active_file(&self, writer: &mut Writer) -> io::Result<()> {
        if writer.active.has_file() {
            return Ok(());
        }
        self.ensure_dir(writer)?;
        if writer.active.create_file(self.fs())? {
            writer.durability.mark_names_changed();
        }
        Ok(())
    }

    pub(super) fn ensure_dir(&self, writer: &mut Writer) -> io::Result<()> {
        if writer.durability.dir() == DirState::Missing {
            self.create_dir()?;
            self.dir().note_dir_created();
            writer.durability.mark_dir_created();
        }
        Ok(())
    }

    /// Creates the partition directory and its `partition.metadata`. Fails if the directory of an earlier log is still
    /// there, because the next startup would add its segments to this log.
    fn create_dir(&self) -> io::Result<()> {
        self.fs().create_dir_all(self.path())?;
        if self.fs().list(self.path())?.iter().any(|entry| entry.name.ends_with(LOG_SUFFIX)) {
            let message = format!(
                "{} should be empty, but has the segments of an earlier log: move it out of the log \
                 directory, and restart the broker",
                self.path().display()
            );
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, message));
        }
        match self.topic_id.get() {
            Some(topic_id) => partition_metadata::write(self.fs(), self.path(), *topic_id),
            None => Ok(()),
        }
    }

    /// Handles a failed write. A full disk is temporary; other I/O errors take the directory offline.
    pub(super) fn write_error(&self, source: io::Error) -> AppendError {
        let dir = &self.context().dir;
        dir.handle_write_error(&source, &format!("cannot write to {}", self.topic_partition));
        if is_out_of_space(&source) {
            reserve::release(self.fs(), dir);
            return self.no_space();
        }
        AppendError::Write { log: self.topic_partition.to_string(), source }
    }
}

impl From<AdmissionError> for AppendError {
    fn from(rejected: AdmissionError) -> Self {
        match rejected {
            AdmissionError::Producer(error) => Self::Producer(error),
            AdmissionError::Unverified(guard) => Self::Unverified(guard),
            AdmissionError::StateLimit(message) => Self::StateLimit(message),
        }
    }
}

impl Writer {
    /// Validates the batch against the producer state. Returns the original if it is a duplicate.
    fn check_producer(
        &mut self,
        producer: &ProducerBatch,
        origin: AppendSource<'_>,
        charge: &mut Option<ProducerCharge>,
    ) -> Result<Option<BatchMetadata>, AppendError> {
        if let Some(end) = origin.end {
            self.check_marker(end)?;
            return Ok(None);
        }
        let (producers, verifications) = (&self.producers, &mut self.verifications);
        match admit(producers, verifications, producer, origin.kind, origin.admission, charge)? {
            AppendDecision::Append => Ok(None),
            AppendDecision::Duplicate(original) => Ok(Some(original)),
        }
    }

    /// Updates the in-memory state after the batch has been written.
    fn apply_batch(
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
