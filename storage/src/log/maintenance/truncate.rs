//! Applies the changes that remove the end of a follower's log.
//!
//! Whatever describes the removed records is invalidated first: the recovery point, the checksums, the journal entries and
//! the saved indexes. A full disk can postpone the truncation up to that point. The writer lock is then held until the
//! files are durably removed, so that no new record gets the offset of an old one before that.

use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use crate::lock::{MutexGuard, rank};
use crate::log::flush::{exclude_syncs, invalidate_journal};
use crate::log::writer::Writer;
use crate::log::{Log, Maintenance};
use crate::log_state::checkpoint::CheckpointState;
use crate::partition_dir::truncation::{CommittedLoss, TRUNCATE};
use crate::producer_state::ProducerStateManager;
use crate::segment::Segment;
use crate::segment_change::{ChangeError, InheritedState, Restart};
use crate::{Violation, ensure_invariant, producers};

impl Maintenance<'_> {
    pub(super) fn truncate(&self, offset: Offset, epoch: LeaderEpoch) -> Result<bool, ChangeError> {
        let log = self.log;
        let files = self.log.files();
        let _no_sync = exclude_syncs(log);
        if !self.is_longer_than(offset, epoch)? {
            return Ok(false);
        }
        let segments = log.segment_list();
        let (kept, removed) =
            segments.split_at(segments.partition_point(|it| it.base_offset() <= offset));
        let Some(last) = kept.last() else { return Ok(false) };
        self.lower_recovery_point(last.base_offset())?;
        // The active segment has no checksums.
        let _checksums = (!removed.is_empty())
            .then(|| self.invalidate_checksums(last.base_offset()))
            .transpose()?;
        invalidate_journal(log)?;

        let _file_guard = log.file_lock.lock();
        let next_base = removed.first().map(|next| next.base_offset());
        let position = log.with_segments(|segments| segments.limit(last, next_base, offset))?;
        let mut loss = self.prepare_loss(offset, Some((last, position)), removed)?;
        let mut writer = self.follower(Some(epoch))?;
        // An append may have rolled the log since the list was read.
        let segments = log.segment_list();
        let removed = segments.split_at(kept.len()).1;
        producers::ensure_txn_index(files.fs(), files.path(), kept, kept.len() - 1)?;
        // A damaged batch must postpone the truncation until its repair, and not interrupt it.
        let producers = producers::state_before(files.fs(), files.path(), kept, offset)?;
        self.invalidate_checkpoint()?;

        // Lower the end that readers see before the bytes are removed.
        let end = last.activate_up_to(files.fs(), offset, position)?;
        self.check_truncation(offset, end)
            .map_err(|it| log.lifecycle.violate(&log.topic_partition, &it))?;
        last.truncate_aborted(end).map_err(|error| last.io_error(error))?;
        last.set_size(position);
        log.start.update(|offsets| offsets.truncate_to(end));
        writer.set_segments(kept.to_vec());
        writer.has_stale_producers = true;
        self.set_end(&mut writer, end);

        let done = files.remove_truncated(&mut writer, removed, producers, loss.as_mut());
        files.report_loss(loss, Some(epoch));
        done.map_err(|error| files.interrupted(TRUNCATE, error))?;
        writer.has_stale_producers = false;
        writer.publish_high_watermark();
        Ok(true)
    }

    pub(super) fn restart(&self, restart: Restart) -> Result<(), ChangeError> {
        let log = self.log;
        let files = self.log.files();
        let Restart { offset, lost_from, leader_epoch, inherited } = restart;
        let _no_sync = exclude_syncs(log);
        drop(self.follower(leader_epoch)?);
        self.lower_recovery_point(Offset::ZERO)?;
        // The log may restart below segments that retention has deleted, so their entries must go too.
        let _checksums = self.invalidate_checksums(Offset::ZERO)?;
        invalidate_journal(log)?;

        let _file_guard = log.file_lock.lock();
        let mut loss = self.prepare_loss(lost_from, None, &log.segment_list())?;
        let mut writer = self.follower(leader_epoch)?;
        self.invalidate_checkpoint()?;
        *writer.producers = ProducerStateManager::starting_at(offset);
        let old = writer.set_segments(vec![files.new_segment(offset)]);
        log.start.update(|offsets| offsets.restart_at(offset));
        writer.commit.restart_at(offset);
        self.set_end(&mut writer, offset);
        writer.epochs.clear();
        writer.last_dropped = None;

        let removed = match inherited {
            Some(InheritedState { epochs, producers }) => {
                writer.epochs = epochs;
                *writer.producers = producers;
                writer.publish_high_watermark();
                files.write_reset(&mut writer, &old, loss.as_mut())
            }
            None => files.remove_all(&mut writer, &old, loss.as_mut()),
        };
        files.report_loss(loss, leader_epoch);
        removed.map_err(|error| files.interrupted(TRUNCATE, error))?;
        // This comes last, because a checkpoint of these offsets requires the new segment's file.
        let end = writer.end();
        writer.update_durability(|it| it.restart_at(end));
        Ok(())
    }

    /// Lowers the recovery point in memory before a truncation to `offset`, and returns the highest safe value for its
    /// checkpoint. A caller that writes the checkpoint for many logs at once saves each truncation that write.
    pub(crate) fn prepare_truncation(log: &Log, offset: Offset) -> Offset {
        let limit =
            log.segment_offsets().into_iter().rfind(|base| *base <= offset).unwrap_or_default();
        Writer::lock(log).update_durability(|it| it.lower_recovery_point(limit));
        limit
    }

    /// Returns whether the log has records at or after `offset`. As in Kafka, an epoch without records is dropped in
    /// any case, because the current leader does not know it.
    fn is_longer_than(
        &self,
        offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<bool, ChangeError> {
        let mut writer = self.follower(Some(leader_epoch))?;
        let end = writer.next_offset;
        if offset >= end {
            // That epoch was never persisted; see `LogState::encode_epochs`.
            writer.epochs.truncate_from_end(end);
        }
        Ok(offset < end)
    }

    /// Durably lowers the recovery point and the compacted offset to `limit`.
    fn lower_recovery_point(&self, limit: Offset) -> Result<(), ChangeError> {
        let log = self.log;
        let files = self.log.files();
        files.check_space_to_truncate()?;
        Writer::lock(log).update_durability(|it| it.lower_recovery_point(limit));
        if !log.dir().lower_recovery_points(files.fs(), &[(log.topic_partition.clone(), limit)]) {
            log.check_writable()?;
            return Err(ChangeError::NoSpace {
                action: TRUNCATE,
                log: log.topic_partition.to_string(),
            });
        }
        files.lower_compacted_offset(limit).map_err(|error| files.postpone_truncation(error))
    }

    /// Invalidates the checksums of the segments from base offset `from` on. The guard keeps the scrubber from
    /// recording new ones.
    fn invalidate_checksums(
        &self,
        from: Offset,
    ) -> Result<MutexGuard<'_, (), rank::SealedChecksums>, ChangeError> {
        let files = self.log.files();
        let guard =
            files.log_dir().sealed().invalidate(files.fs(), files.path(), |base| base >= from);
        guard.map_err(|error| files.postpone_truncation(error))
    }

    fn invalidate_checkpoint(&self) -> Result<(), ChangeError> {
        **self.log.checkpoint.lock() = CheckpointState::default();
        self.log.files().remove_index_checkpoint()
    }

    /// Prepares to keep the removed bytes. Returns `None` if all committed records are before `offset`.
    fn prepare_loss(
        &self,
        offset: Offset,
        tail: Option<(&Segment, u64)>,
        removed: &[Arc<Segment>],
    ) -> Result<Option<CommittedLoss>, ChangeError> {
        let mut loss = CommittedLoss::new(
            offset.max(self.log.stored_start_offset())..self.log.high_watermark(),
        );
        if let Some(loss) = &mut loss {
            self.log.files().prepare_loss(loss, tail, removed)?;
        }
        Ok(loss)
    }

    /// Checks the new log `end` of a truncation to `offset`.
    pub(in crate::log) fn check_truncation(
        &self,
        offset: Offset,
        end: Offset,
    ) -> Result<(), Violation> {
        ensure_invariant!(
            end <= offset,
            self.log.topic_partition,
            "expected the truncated log to end at or before offset {offset}, but it would end at {end}"
        );
        Ok(())
    }

    fn set_end(&self, writer: &mut Writer<'_>, offset: Offset) {
        writer.next_offset = offset;
        writer.commit.truncate(offset);
        let end = writer.end();
        writer.update_durability(|it| it.truncate(end));
        self.log.first_dirty_offset.truncate(offset);
        writer.publish_end(None);
    }
}
