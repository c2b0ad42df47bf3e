//! Truncation of a follower's log that has diverged from the leader's.
//!
//! A truncation below the high watermark removes committed records, which means that the leader has
//! lost data. Such a truncation is logged and counted, and the removed bytes are kept ([`committed`]).

mod committed;
mod reset;

use std::io;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, TopicPartition};
use thiserror::Error;

use self::committed::CommittedLoss;
use self::reset::InheritedState;
use super::job::LogJob;
use super::read::with_next_base;
use super::waiters::NotDurable;
use super::writer::{Writer, WriterGuard};
use super::{Log, Unwritable, producers};
use crate::data_dirs::reserve::{self, retry_with_reserve};
use crate::files::checkpoint::epochs;
use crate::files::checkpoint::offsets::{CLEANER_CHECKPOINT, LOG_START_CHECKPOINT};
use crate::files::partition_metadata;
use crate::fs::{is_out_of_space, replace_file};
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::producer_state::ProducerStateManager;
use crate::producer_state::snapshot::SnapshotError;
use crate::segment::{Segment, SegmentError};

/// An error truncating a log.
#[derive(Debug, Error)]
pub enum TruncateError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// Nothing was truncated, because the recovery point or the leader epochs could not be written.
    #[error("cannot truncate {0} because its disk is full: delete topics or add space")]
    NoSpace(String),
    /// Nothing was truncated.
    #[error("the producer snapshot for the new log start is invalid: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The log directory is offline now.
    #[error("cannot truncate {log}: {source}")]
    Io { log: String, source: io::Error },
}

impl LogJob<'_> {
    /// Removes all records from `offset` on, including the whole batch that contains it. Returns whether any were
    /// removed.
    ///
    /// The log then ends at that batch's base offset, whereas Kafka's ends at `offset` until a restart. Only a follower
    /// truncates, so no waiter is affected.
    ///
    /// # Errors
    /// Fails if this is not a follower in `leader_epoch`, or on an I/O error or a full disk.
    pub fn truncate_to(
        &self,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<bool, TruncateError> {
        let maintenance = self.maintenance_lock.lock();
        let sync_lock = self.sync_lock.lock();
        if !self.is_longer_than(offset, leader_epoch)? {
            return Ok(false);
        }
        self.check_space_to_truncate()?;
        self.lower_recovery_point(self.recovery_limit(offset))?;
        let checksums_guard = self
            .invalidate_checksums_from(offset)
            .map_err(|error| self.preparation_error(error))?;
        self.invalidate_journal()?;
        let file_guard = self.file_lock.lock();
        let mut loss = self.prepare_partial_loss(offset)?;
        let mut writer = self.lock_to_follow(leader_epoch)?;
        let segments = Vec::clone(&self.segments.load());
        if segments.first().is_none_or(|first| first.base_offset() > offset) {
            drop(writer);
            drop(checksums_guard);
            drop(file_guard);
            drop(sync_lock);
            drop(maintenance);
            return self.restart_copy(offset, offset, leader_epoch).map(|()| true);
        }
        let kept = segments.partition_point(|segment| segment.base_offset() <= offset);
        let (kept, removed) = segments.split_at(kept);
        let Some(last) = kept.last() else { return Ok(false) };

        let number = kept.len() - 1;
        self.ensure_txn_index(&segments, number)?;
        // A damaged batch must postpone the truncation until its repair, and not interrupt it.
        let producers = producers::state_before(self.fs(), self.path(), kept, offset)?;
        // Lower the end that readers see before the bytes are removed.
        let position = self.position_of(last, offset)?;
        self.invalidate_checkpoint().map_err(|error| self.truncate_error(error))?;
        let end = last.activate_up_to(self.fs(), offset, position)?;
        self.check_truncation(offset, end).map_err(|violation| self.reject_writes(&violation))?;
        last.truncate_aborted(end).map_err(|error| last.io_error(error))?;
        last.set_size(position);
        let checkpointed = self.first_dirty_offset().max(Some(self.stored_start_offset()));
        self.start.update(|offsets| offsets.truncate_to(end));
        writer.active = Arc::clone(last);
        self.segments.store(Arc::new(kept.to_vec()));
        writer.has_stale_producers = true;
        self.set_end(&mut writer, end);
        let done = self.remove_truncated(&mut writer, last, removed, producers, loss.as_mut());
        self.report_loss(loss, Some(leader_epoch));
        done.map_err(|error| self.truncate_error(error))?;
        writer.has_stale_producers = false;
        self.publish_high_watermark(&mut writer);
        drop(writer);
        if checkpointed > Some(end) {
            self.lower_checkpoints(end)?;
        }
        Ok(true)
    }

    /// Deletes all records and restarts the log at `offset`. It keeps the old segments in `*.log.cut-*` files if they have
    /// a committed record at or after `lost_from`. Pass [`Offset::MAX`] if the leader has all records.
    ///
    /// # Errors
    /// The errors of [`LogJob::truncate_to`].
    pub fn restart_copy(
        &self,
        offset: Offset,
        lost_from: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.restart_at(offset, lost_from, Some(leader_epoch), None)?;
        self.lower_checkpoints(offset)
    }

    /// After a crash, entries above `offset` would hide the records that follow a truncation, or declare them compacted.
    fn lower_checkpoints(&self, offset: Offset) -> Result<(), TruncateError> {
        for name in [LOG_START_CHECKPOINT, CLEANER_CHECKPOINT] {
            self.dir().write_checkpoint(self.fs(), name, |current| {
                let mut offsets = current.clone();
                if let Some(entry) = offsets.get_mut(&self.topic_partition) {
                    entry.offset = offset.min(entry.offset);
                }
                offsets
            });
        }
        Ok(self.check_writable()?)
    }
}

impl Log {
    /// Returns whether the log has records at or after `offset`. As in Kafka, an epoch without records is dropped in
    /// any case, because the current leader does not know it.
    fn is_longer_than(
        &self,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<bool, TruncateError> {
        let mut writer = self.lock_to_follow(leader_epoch)?;
        let end = writer.next_offset;
        if offset >= end {
            // That epoch was never persisted; see `Writer::encode_epochs`.
            writer.epochs.truncate_from_end(end);
        }
        Ok(offset < end)
    }

    /// Deletes all records and restarts the log at `offset`. Used when no local record is known to match the leader's
    /// log, for example because that log starts after this one ends.
    ///
    /// # Errors
    /// The errors of [`LogJob::truncate_to`].
    pub(crate) fn truncate_fully_and_start_at(
        self: &Arc<Self>,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), TruncateError> {
        self.truncate_fully(offset, Some(leader_epoch))
    }

    /// Does the work of [`Log::truncate_fully_and_start_at`]. A log that is being opened has no `leader_epoch`.
    pub(super) fn truncate_fully(
        self: &Arc<Self>,
        offset: Offset,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(), TruncateError> {
        self.restart_at(offset, offset, leader_epoch, None)
    }

    /// Empties the log and restarts it at `offset`, optionally with the state of the records before it.
    fn restart_at(
        self: &Arc<Self>,
        offset: Offset,
        lost_from: Offset,
        leader_epoch: Option<LeaderEpoch>,
        inherited: Option<InheritedState>,
    ) -> Result<(), TruncateError> {
        let _maintenance = self.maintenance_lock.lock();
        let _no_sync = self.sync_lock.lock();
        drop(self.lock_to_follow(leader_epoch)?);
        self.check_space_to_truncate()?;
        self.lower_recovery_point(Offset::ZERO)?;
        // The log may restart below segments that retention has deleted, so their entries must go too.
        let _checksums_guard = self
            .context()
            .dir
            .sealed()
            .invalidate(self.fs(), self.path(), |_| true)
            .map_err(|error| self.preparation_error(error))?;
        self.invalidate_journal()?;
        let _file_guard = self.file_lock.lock();
        let mut loss = self.prepare_full_loss(lost_from)?;
        let mut writer = self.lock_to_follow(leader_epoch)?;
        let old = Vec::clone(&self.segments.load());
        let new = Arc::new(Segment::new(Arc::clone(self.segment_dir()), offset));
        self.invalidate_checkpoint().map_err(|error| self.truncate_error(error))?;
        writer.active = Arc::clone(&new);
        *writer.producers = ProducerStateManager::starting_at(offset);
        self.segments.store(Arc::new(vec![new]));
        self.start.update(|offsets| offsets.restart_at(offset));
        writer.commit.restart_at(offset);
        self.set_end(&mut writer, offset);
        writer.epochs.clear();
        writer.last_dropped = None;
        let removed = match inherited {
            Some(InheritedState { epochs, producers }) => {
                (writer.epochs, *writer.producers) = (epochs, producers);
                self.publish_high_watermark(&mut writer);
                self.write_reset(&mut writer, &old, loss.as_mut())
            }
            None => self.remove_all(&mut writer, &old, loss.as_mut()),
        };
        self.report_loss(loss, leader_epoch);
        removed.map_err(|error| self.truncate_error(error))?;
        // Only now, because a checkpoint of these offsets requires the new segment's file.
        let end = writer.end();
        writer.durability.restart_at(end);
        self.publish_durability(&writer);
        Ok(())
    }

    /// Postpones a truncation that would run out of space halfway, which would take the directory offline.
    fn check_space_to_truncate(&self) -> Result<(), TruncateError> {
        if reserve::can_write_small_files(self.fs(), self.dir()) {
            return Ok(());
        }
        self.dir().set_full(true);
        Err(TruncateError::NoSpace(self.topic_partition.to_string()))
    }

    /// Lowers the recovery point for an upcoming truncation. Returns the maximum value for its checkpoint.
    pub(crate) fn prepare_truncation(&self, offset: Offset) -> (TopicPartition, Offset) {
        let limit = self.recovery_limit(offset);
        self.limit_recovery_point(limit);
        (self.topic_partition.clone(), limit)
    }

    fn limit_recovery_point(&self, limit: Offset) {
        let mut writer = self.lock_writer();
        writer.durability.lower_recovery_point(limit);
        self.publish_durability(&writer);
    }

    /// Returns the highest safe recovery point for a truncation to `offset`: the base offset of its segment.
    fn recovery_limit(&self, offset: Offset) -> Offset {
        let segments = self.segments.load();
        let mut bases = segments.iter().rev().map(|segment| segment.base_offset());
        bases.find(|base| *base <= offset).unwrap_or_default()
    }

    /// Durably lowers the recovery point and the compacted offset to `limit`. The caller holds `maintenance_lock`, so
    /// neither is raised again.
    fn lower_recovery_point(&self, limit: Offset) -> Result<(), TruncateError> {
        self.limit_recovery_point(limit);
        let lowered = [(self.topic_partition.clone(), limit)];
        if self.context().dir.lower_recovery_points(self.fs(), &lowered) {
            return self
                .lower_compacted_offset(limit)
                .map_err(|error| self.preparation_error(error));
        }
        self.check_writable()?;
        Err(TruncateError::NoSpace(self.topic_partition.to_string()))
    }

    /// Returns the position in `segment` of the batch that contains `offset`.
    fn position_of(&self, segment: &Arc<Segment>, offset: Offset) -> Result<u64, SegmentError> {
        let end = self.offsets.end();
        let segments = self.segments.load();
        let next = with_next_base(&segments, 0)
            .find(|(candidate, _)| Arc::ptr_eq(candidate, segment))
            .and_then(|(_, next)| next);
        self.limit(segment, next, offset, &end)
    }

    fn set_end(&self, writer: &mut Writer, offset: Offset) {
        writer.next_offset = offset;
        writer.commit.truncate(offset);
        writer.durability.truncate(writer.end());
        self.publish_durability(writer);
        self.first_dirty_offset.truncate(offset);
        self.publish_end(writer, None);
    }

    /// Removes the truncated data from disk, and rolls back the producer state and leader epochs.
    fn remove_truncated(
        &self,
        writer: &mut WriterGuard<'_>,
        last: &Arc<Segment>,
        removed: &[Arc<Segment>],
        mut producers: ProducerStateManager,
        mut loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        let offset = writer.next_offset;
        // Delete the newest first, so that a crash cannot leave a gap between segments.
        for segment in removed.iter().rev() {
            self.remove_or_keep(segment, loss.as_deref_mut())?;
        }
        if last.has_file() {
            let file = last.open(self.fs())?;
            file.set_len(last.size())?;
            file.sync_data()?;
        }
        if !self.fs().exists(self.path())? {
            return Ok(());
        }
        last.remove_index_files(self.fs())?;
        producers::remove_beyond(self.fs(), self.path(), Some(offset))?;
        // A snapshot does not record unreplicated markers.
        producers.inherit_unreplicated(&writer.producers, offset);
        producers.inherit_idle_times(&writer.producers);
        *writer.producers = producers;
        if writer.epochs.truncate_from_end(offset) {
            self.write_epochs_now(writer)?;
        }
        self.sync_metadata_and_dir()
    }

    fn remove_all(
        &self,
        writer: &mut Writer,
        old: &[Arc<Segment>],
        mut loss: Option<&mut CommittedLoss>,
    ) -> io::Result<()> {
        if !self.fs().exists(self.path())? && writer.next_offset == Offset::ZERO {
            return Ok(());
        }
        // One of the later segments may have the file name of the new one, so they are removed first.
        let earlier = old.partition_point(|segment| segment.base_offset() < writer.next_offset);
        let (earlier, later) = old.split_at(earlier);
        for segment in later.iter().rev() {
            self.remove_or_keep(segment, loss.as_deref_mut())?;
        }
        // From now on, the new file's name records the log end offset.
        retry_with_reserve(self.fs(), self.dir(), || self.create_active_file(writer))?;
        self.sync_metadata_and_dir()?;
        for segment in earlier {
            self.remove_or_keep(segment, loss.as_deref_mut())?;
        }
        producers::remove_beyond(self.fs(), self.path(), None)?;
        self.write_epochs_now(writer)?;
        self.sync_metadata_and_dir()
    }

    /// Fsyncs `partition.metadata` and the directory. Without the topic ID, the files could be mistaken for those of a
    /// recreated topic.
    pub(super) fn sync_metadata_and_dir(&self) -> io::Result<()> {
        partition_metadata::sync(self.fs(), self.path(), self.topic_id.get().copied())?;
        self.fs().sync_dir(self.path())
    }

    fn write_epochs_now(&self, writer: &Writer) -> io::Result<()> {
        let (path, content) = (self.path().join(LEADER_EPOCH_CHECKPOINT), writer.epochs.encode());
        retry_with_reserve(self.fs(), self.dir(), || {
            epochs::write(self.fs(), &path, &content, replace_file)
        })
    }

    /// Handles an error from before the log was changed, when a full disk can still postpone the truncation.
    fn preparation_error(&self, source: io::Error) -> TruncateError {
        if !is_out_of_space(&source) {
            return self.truncate_error(source);
        }
        self.dir().set_full(true);
        TruncateError::NoSpace(self.topic_partition.to_string())
    }

    fn truncate_error(&self, source: io::Error) -> TruncateError {
        // The truncation may be half done, so the contents of the log are unknown.
        let message = format!("cannot truncate {}: {source}", self.topic_partition);
        self.context().dir.take_offline(&message);
        TruncateError::Io { log: self.topic_partition.to_string(), source }
    }
}
