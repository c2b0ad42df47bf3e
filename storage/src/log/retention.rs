//! Retention: deletes the oldest segments by age, size or log start offset.
//!
//! A tiered log applies `local.retention.*` instead of `retention.*`, and only to uploaded segments. Its total
//! retention is decided by the leader and arrives as a new log start offset (see `tiering.rs`).
//!
//! The next segment's directory entry and the producer snapshot must be durable first. They are fsynced without the
//! locks that appends and commits need. `storage/examples/retention_cost.rs` measures the cost.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::Offset;
use storage_types::LogConfig;
use thiserror::Error;

use super::read::with_next_base;
use super::split::ExpiredPrefix;
use super::tiering::RemoteAgreement;
use super::{Log, Unwritable, deleted_files, producers};
use crate::Violation;
use crate::clock_reading::ClockReading;
use crate::delay::Delay;
use crate::files::checkpoint::epochs;
use crate::fs::{is_out_of_space, remove_if_exists, replace_file};
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::segment::{Segment, SegmentError};

/// A timestamp is reported only if it is this far ahead, because records arrive after a retention check has read the clock.
const FUTURE_WARNING_MS: i64 = 60_000;

/// The segments that retention has selected.
#[derive(Debug)]
pub(super) struct DeletableSegments {
    /// A prefix of the segment list.
    segments: Vec<Arc<Segment>>,
    /// The offset at which the last of them ended when it was selected.
    end_offset: Offset,
    /// See [`RetentionLimits::remote_end`].
    pub(super) remote_end: Option<Offset>,
}

/// The rules that select the segments to delete.
#[derive(Debug)]
struct RetentionLimits {
    /// The size of the log that counts against `bytes`.
    size: u64,
    /// Segments that end at or before this offset are deleted.
    start_offset: Offset,
    /// `bytes` and `ms` apply only to segments that end at or before this offset.
    end_offset: Offset,
    /// The maximum size of the log, or -1.
    bytes: i64,
    /// The maximum age of a segment, or -1.
    ms: i64,
    is_tiered: bool,
    /// In a tiered log, the offset below which all records are uploaded or deleted.
    remote_end: Option<Offset>,
}

/// An error deleting segments.
#[derive(Debug, Error)]
pub enum RetentionError {
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error(transparent)]
    Invariant(#[from] Violation),
    #[error("cannot delete segments of {log}: {source}")]
    Io { log: String, source: io::Error },
}

/// An error advancing the log start offset.
#[derive(Debug, Error)]
pub enum DeleteRecordsError {
    /// Kafka's OFFSET_OUT_OF_RANGE (1).
    #[error("cannot delete records up to offset {offset}: the high watermark is {limit}")]
    OffsetOutOfRange { offset: Offset, limit: Offset },
    #[error("the log is tiered, so only the controller can advance its start offset")]
    Tiered,
    #[error(transparent)]
    Unwritable(#[from] Unwritable),
}

impl Log {
    /// Advances the log start offset to `offset` and returns the new value. A lower offset changes nothing. The next
    /// retention pass deletes the segments before it.
    ///
    /// See [`Log::durable_start_offset`] for the effect of a crash.
    ///
    /// # Errors
    /// Fails if `offset` is above the high watermark, or if the log is tiered or not writable.
    pub fn delete_records_before(&self, offset: Offset) -> Result<Offset, DeleteRecordsError> {
        let mut writer = self.lock_to_write()?;
        if self.is_tiered() {
            return Err(DeleteRecordsError::Tiered);
        }
        let limit = writer.commit.high_watermark();
        if offset > limit {
            return Err(DeleteRecordsError::OffsetOutOfRange { offset, limit });
        }
        self.move_start(&mut writer, |offsets| offsets.advance_local(offset));
        Ok(self.log_start_offset())
    }

    /// Deletes the committed segments that exceed `retention.ms` or `retention.bytes`, or lie below the log start
    /// offset. Returns their number. A tiered log also rolls its active segment if that is due for upload, and a
    /// log with [`LogConfig::rolls_when_idle`] if it is older than `segment.ms`. On a full disk, it also deletes the
    /// committed part of the first segment.
    ///
    /// Tests and benchmarks call this. The log manager runs its two steps separately, to delete from several logs at a time.
    ///
    /// # Errors
    /// Fails on an I/O error or corruption, or if the log is not writable.
    pub fn delete_old_segments(
        self: &Arc<Self>,
        now: impl Into<ClockReading>,
    ) -> Result<usize, RetentionError> {
        let now: ClockReading = now.into();
        if self.prepare_retention(now)? { self.apply_retention(now) } else { Ok(0) }
    }

    /// Runs the part of [`Log::delete_old_segments`] that needs no fsync. Returns whether anything can be deleted.
    pub(crate) fn prepare_retention(
        self: &Arc<Self>,
        now: ClockReading,
    ) -> Result<bool, RetentionError> {
        let config = self.config.load();
        if config.remote_storage_enable && !config.remote_log_copy_disable {
            self.roll_for_upload(&config, now.wall_ms)?;
        }
        if config.rolls_when_idle {
            self.roll_for_cleaning(&config, now.wall_ms)?;
        }
        Ok(!self.deletable(&config, now)?.segments.is_empty()
            || self.expired_prefix(&config, now)?.is_some())
    }

    /// Runs the rest of [`Log::delete_old_segments`].
    pub(crate) fn apply_retention(
        self: &Arc<Self>,
        now: ClockReading,
    ) -> Result<usize, RetentionError> {
        let config = self.config.load();
        if self.deletable(&config, now)?.segments.is_empty() {
            let Some(prefix) = self.expired_prefix(&config, now)? else { return Ok(0) };
            return self.delete_prefix(&prefix).map(usize::from);
        }
        // Exclude a flush, which would write the indexes of deleted segments; a truncation or compaction, which would
        // change the selection; and a recreation of the partition, whose new files would be renamed.
        let _maintenance = self.maintenance_lock.lock();
        let mut deletable = self.deletable(&config, now)?;
        match self.delete(&deletable, now.wall_ms, config.file_delete_delay_ms) {
            // Only the last segment needs a new file as its successor.
            Err(RetentionError::Io { source, .. })
                if is_out_of_space(&source) && deletable.segments.len() > 1 =>
            {
                deletable.segments.pop();
                self.delete(&deletable, now.wall_ms, config.file_delete_delay_ms)
            }
            deleted => deleted,
        }
    }

    /// Returns the end offset of the first segment if its file was lost, and nothing of it has been repaired.
    pub fn lost_start_end(&self) -> Option<Offset> {
        let segments = self.segments.load();
        let [first, next, ..] = &segments[..] else { return None };
        (first.size() == 0 && first.is_damaged()).then(|| next.base_offset())
    }

    /// Advances the log start offset to `end`, if that is still the result of [`Log::lost_start_end`]. Call it in a job.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the log is not writable.
    pub fn delete_lost_start(self: &Arc<Self>, end: Offset) -> Result<(), RetentionError> {
        let _maintenance = self.maintenance_lock.lock();
        let first = self.segments.load().first().cloned();
        let segments = Vec::from_iter(first.filter(|_| self.lost_start_end() == Some(end)));
        self.delete(&DeletableSegments { segments, end_offset: end, remote_end: None }, 0, 0)
            .map(drop)
    }

    /// Rolls the active segment if it has exceeded the local retention or the maximum upload lag, because only sealed
    /// segments are uploaded. Followers roll too, so that they can delete the uploaded records.
    fn roll_for_upload(
        self: &Arc<Self>,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<(), RetentionError> {
        let due = self.with_segments(|segments| -> Result<_, SegmentError> {
            let Some(active) = segments.last().filter(|last| last.size() > 0) else {
                return Ok(None);
            };
            // The creation time is lost in a restart, and the first timestamp may be missing or in the future.
            let first_ms = active.first_batch_timestamp(self.fs())?.filter(|first| *first >= 0);
            let since_ms = active.created_ms(now_ms).min(first_ms.unwrap_or(i64::MAX));
            let is_due = (0..now_ms.saturating_sub(since_ms)).contains(&config.tier_max_lag_ms)
                || config.effective_local_retention_bytes() == 0
                || self.is_too_old(
                    active,
                    config.effective_local_retention_ms(),
                    true,
                    now_ms.into(),
                )?;
            Ok(is_due.then(|| Arc::clone(active)))
        })?;
        if let Some(active) = due {
            let mut writer = self.lock_to_write()?;
            if Arc::ptr_eq(&writer.active, &active) {
                self.roll_locked(&mut writer);
            }
        }
        Ok(())
    }

    /// Rolls the active segment if it is older than `segment.ms`, because the cleaner reads only sealed segments.
    fn roll_for_cleaning(
        self: &Arc<Self>,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<(), RetentionError> {
        let first_ms = self.with_segments(|segments| match segments.last() {
            Some(active) if active.size() > 0 => active.first_batch_timestamp(self.fs()),
            _ => Ok(None),
        })?;
        if first_ms.is_some_and(|first_ms| now_ms.saturating_sub(first_ms) > config.segment_ms) {
            self.roll()?;
        }
        Ok(())
    }

    /// Deletes the selected segments. The caller has held `maintenance_lock` since selecting them.
    pub(super) fn delete(
        self: &Arc<Self>,
        deletable: &DeletableSegments,
        now_ms: i64,
        delay_ms: i64,
    ) -> Result<usize, RetentionError> {
        let count = deletable.segments.len();
        if !self.ensure_successor(deletable)? {
            return Ok(0);
        }
        self.persist_remote_epochs().map_err(|source| self.retention_error(source))?;
        // Without a snapshot, a tiered log would need the bucket to learn that it has no producers.
        let needs_snapshot = self.is_tiered() || !self.lock_writer().producers.is_empty();
        if let Some(first) = self.segments.load().get(count).filter(|_| needs_snapshot) {
            self.persist_producers(&deletable.segments, first)?;
        }
        let no_sync = self.sync_lock.lock();
        let mut writer = self.lock_to_write()?;
        let segments = Vec::clone(&self.segments.load());
        let Some((old, kept @ [first, ..])) = segments.split_at_checked(count) else {
            return Ok(0);
        };
        self.move_start(&mut writer, |offsets| offsets.advance_local(first.base_offset()));
        self.segments.store(Arc::new(kept.to_vec()));
        // An unflushed segment could reappear with a hole after a power failure, and hide the records after it. The
        // next commit must then wait for the renames and fsync them.
        let are_sealed =
            old.iter().all(|segment| writer.durability.is_sealed(segment.base_offset()));
        let no_sync = (!are_sealed).then_some(no_sync);
        if no_sync.is_some() {
            writer.durability.mark_names_changed();
        }
        drop(writer);
        // A power failure may undo only some renames. The checksums would then report the others as lost segments.
        let is_old = |base| base < first.base_offset();
        let invalidated = self.dir().sealed().invalidate(self.fs(), self.path(), is_old).map(drop);
        invalidated.map_err(|source| self.retention_error(source))?;
        for segment in old {
            tracing::info!(log = %self.topic_partition, %segment, "Deleting segment");
            let paths = deleted_files::retire(self.fs(), segment);
            let deleted =
                paths.and_then(|paths| self.delete_later(paths, Delay::new(now_ms, delay_ms)));
            deleted.map_err(|source| self.retention_error(source))?;
        }
        drop(no_sync);
        if let Err((error, operation)) = self.sync_dir(self.path()) {
            self.handle_sync_error(&error, &operation);
            self.check_writable()?;
        }
        self.make_start_durable(|offsets| offsets.on_removal_synced(first.base_offset()));
        Ok(old.len())
    }

    /// Ensures that a segment follows the deleted ones. Rolls if the active segment is deleted too, and makes an empty
    /// successor durable, because its name holds the next offset. Nothing is fsynced under the writer lock. Returns
    /// `false` if an append has invalidated the selection.
    fn ensure_successor(
        self: &Arc<Self>,
        deletable: &DeletableSegments,
    ) -> Result<bool, RetentionError> {
        let mut writer = self.lock_to_write()?;
        let segments = Arc::clone(&self.segments.load());
        let (count, existing) =
            (deletable.segments.len(), segments.iter().zip(&deletable.segments));
        let same = existing.filter(|(a, b)| Arc::ptr_eq(a, b)).count();
        let all = count == segments.len();
        let end = segments.get(count).map_or(writer.next_offset, |next| next.base_offset());
        if count == 0 || same < count || end > deletable.end_offset {
            return Ok(false);
        }
        self.check_deletion(end, deletable.remote_end)?;
        if all {
            self.roll_locked(&mut writer);
        }
        let last_is_new = all || count + 1 == segments.len();
        if last_is_new && !writer.active.has_file() {
            let created = self.create_active_file(&mut writer);
            drop(writer);
            let synced = created.and_then(|()| self.sync_metadata_and_dir());
            synced.map_err(|source| self.retention_error(source))?;
        }
        Ok(true)
    }

    /// Writes the leader epochs of a tiered log, which recovery cannot rebuild from deleted segments. An outdated file
    /// would make the log appear to have diverged from the bucket, so a full disk removes the file instead.
    pub(super) fn persist_remote_epochs(&self) -> io::Result<()> {
        if !self.is_tiered() || !self.lock_writer().durability.has_unwritten_epochs() {
            return Ok(());
        }
        let content = self.lock_writer().encode_epochs();
        let (fs, path) = (self.fs(), self.path().join(LEADER_EPOCH_CHECKPOINT));
        match epochs::write(fs, &path, &content, replace_file) {
            Err(error) if is_out_of_space(&error) => {
                remove_if_exists(fs, &path).and_then(|()| fs.sync_dir(self.path()))
            }
            written => written,
        }
    }

    /// Persists the producer state of the segments `old`, which `first` follows. Corruption or a full disk does not
    /// prevent the deletion.
    fn persist_producers(
        &self,
        old: &[Arc<Segment>],
        first: &Segment,
    ) -> Result<(), RetentionError> {
        let (fs, dir, offset) = (self.fs(), self.path(), first.base_offset());
        let warn = |reason: &dyn std::fmt::Display| {
            let log = &self.topic_partition;
            tracing::warn!(%log, %reason, "Failed to persist the producer state of deleted segments");
        };
        let state = match producers::missing_snapshot(fs, dir, old, offset) {
            Err(corruption @ SegmentError::Corrupt { .. }) => {
                warn(&corruption);
                return Ok(());
            }
            state => state?,
        };
        match self.persist_state(offset, state.as_ref()) {
            Err(error) if is_out_of_space(&error) => {
                warn(&error);
                Ok(())
            }
            kept => kept.map_err(|source| self.retention_error(source)),
        }
    }

    /// Selects the oldest segments that may be deleted. Kafka checks start offset, size and age in separate passes,
    /// with the same result.
    pub(super) fn deletable(
        &self,
        config: &LogConfig,
        now: ClockReading,
    ) -> Result<DeletableSegments, SegmentError> {
        let limits = self.retention_limits(config)?;
        self.with_segments(|segments| self.deletable_of(segments, &limits, now))
    }

    /// On a full disk, selects the committed part of the first segment if it may be deleted and the rest is uncommitted.
    fn expired_prefix(
        &self,
        config: &LogConfig,
        now: ClockReading,
    ) -> Result<Option<ExpiredPrefix>, RetentionError> {
        if !self.dir().is_full() || self.high_watermark() == self.log_end_offset() {
            return Ok(None);
        }
        let truncations = self.writer.lock().durability.truncations();
        let high_watermark = self.high_watermark();
        let limits = self.retention_limits(config)?;
        let prefix = self.with_segments(|segments| -> Result<_, SegmentError> {
            let Some(segment) = segments.first().filter(|first| first.size() > 0) else {
                return Ok(None);
            };
            let kept = segment.find_offset(self.fs(), high_watermark, segment.size())?;
            let Some(kept) = kept.filter(|batch| batch.position > 0) else { return Ok(None) };
            let end_offset = high_watermark.min(Offset(kept.header.base_offset));
            let is_excess = u64::try_from(limits.bytes)
                .is_ok_and(|limit| limits.size.saturating_sub(limit) >= kept.position);
            let is_deletable = end_offset <= limits.start_offset
                || end_offset <= limits.end_offset
                    && (is_excess || self.is_too_old(segment, limits.ms, limits.is_tiered, now)?);
            let segment = Arc::clone(segment);
            Ok(is_deletable.then_some(ExpiredPrefix {
                segment,
                end_offset,
                position: kept.position,
                truncations,
            }))
        })?;
        if let Some(prefix) = &prefix {
            self.check_deletion(prefix.end_offset, limits.remote_end)?;
        }
        Ok(prefix)
    }

    fn retention_limits(&self, config: &LogConfig) -> Result<RetentionLimits, SegmentError> {
        let remote = self.remote().filter(|range| range.has_records());
        if !config.remote_storage_enable && remote.is_none() {
            let limit = |limit| if config.cleanup_policy.delete { limit } else { -1 };
            return Ok(RetentionLimits {
                size: self.size(),
                start_offset: self.log_start_offset(),
                end_offset: Offset::MAX,
                bytes: limit(config.retention_bytes),
                ms: limit(config.retention_ms),
                is_tiered: false,
                remote_end: None,
            });
        }
        let log_start = self.log_start_offset();
        let mut limits = RetentionLimits {
            size: self.size(),
            start_offset: log_start,
            end_offset: Offset::ZERO,
            bytes: config.effective_local_retention_bytes(),
            ms: config.effective_local_retention_ms(),
            is_tiered: true,
            remote_end: Some(remote.map_or(log_start, |range| range.end_offset)),
        };
        if let Some(range) = remote
            && self.context().is_bucket_verified.load(Ordering::Relaxed)
            && !self.is_upload_missing.load(Ordering::Relaxed)
            && self.check_remote(&range)? == RemoteAgreement::Agrees
        {
            limits.start_offset =
                limits.start_offset.max(self.start.get().min_local_offset(&range));
            limits.end_offset = range.end_offset;
        }
        Ok(limits)
    }

    fn deletable_of(
        &self,
        segments: &[Arc<Segment>],
        limits: &RetentionLimits,
        now: ClockReading,
    ) -> Result<DeletableSegments, SegmentError> {
        let end = self.offsets.end();
        let high_watermark = self.high_watermark();
        let limit = u64::try_from(limits.bytes).ok();
        let mut excess = limit.and_then(|limit| limits.size.checked_sub(limit));
        let mut deletable = DeletableSegments {
            segments: Vec::new(),
            end_offset: Offset::ZERO,
            remote_end: limits.remote_end,
        };
        for (segment, next_base) in with_next_base(segments, 0) {
            let end_offset = next_base.unwrap_or(end.offset);
            let is_empty_active = next_base.is_none() && segment.size() == 0;
            if end_offset > high_watermark || is_empty_active {
                break;
            }
            // The total retention of a tiered log expires the active segment through the start offset. On a full
            // disk, no append would ever roll that segment.
            let before_start = (next_base.is_some() || limits.is_tiered || self.dir().is_full())
                && end_offset <= limits.start_offset;
            let left = excess.and_then(|excess| excess.checked_sub(segment.size()));
            let is_deletable = before_start
                || end_offset <= limits.end_offset
                    && (left.is_some()
                        || self.is_too_old(segment, limits.ms, limits.is_tiered, now)?);
            if !is_deletable {
                break;
            }
            excess = left;
            deletable.end_offset = end_offset;
            deletable.segments.push(Arc::clone(segment));
        }
        Ok(deletable)
    }

    /// Compares the largest record timestamp with `limit_ms`. A future timestamp delays the deletion, except in a
    /// tiered log, where the age of the file counts instead.
    fn is_too_old(
        &self,
        segment: &Segment,
        limit_ms: i64,
        is_tiered: bool,
        now: ClockReading,
    ) -> Result<bool, SegmentError> {
        if limit_ms < 0 {
            return Ok(false);
        }
        let mut newest_ms = segment.largest_timestamp(self.fs())?;
        if newest_ms > now.wall_ms && is_tiered {
            newest_ms = segment.modified_ms(self.fs())?;
        } else if newest_ms > now.wall_ms.saturating_add(FUTURE_WARNING_MS) {
            tracing::warn!(
                log = %self.topic_partition, %segment, newest_ms,
                "Segment has timestamps in the future, which delay its deletion"
            );
        }
        Ok(self.retention_clock(now, is_tiered).age_ms(newest_ms) > limit_ms)
    }

    /// Ends the postponement for each time limit that `next` lowers, because the operator wants that data deleted.
    /// `jump_ms` is the current [`ClockReading::jumped_to_ms`], so a later jump postpones the deletion again.
    pub fn accept_jump_for_lower_retention(&self, next: &LogConfig, jump_ms: i64) {
        let config = self.config();
        // As an unsigned number, -1 is the highest limit.
        let is_lower = |limit: fn(&LogConfig) -> i64| {
            limit(next).cast_unsigned() < limit(&config).cast_unsigned()
        };
        if is_lower(|it| it.retention_ms) {
            self.retention_jump_ms.store(jump_ms, Ordering::Relaxed);
        }
        if is_lower(LogConfig::effective_local_retention_ms) {
            self.local_retention_jump_ms.store(jump_ms, Ordering::Relaxed);
        }
    }

    /// Returns the reading by which `retention.ms` applies to this log, or `local.retention.ms` if `is_local` is set. See
    /// [`Log::accept_jump_for_lower_retention`].
    pub fn retention_clock(&self, now: ClockReading, is_local: bool) -> ClockReading {
        let jump = if is_local { &self.local_retention_jump_ms } else { &self.retention_jump_ms };
        let is_accepted = jump.load(Ordering::Relaxed) == now.jumped_to_ms;
        if is_accepted { ClockReading { earliest_ms: now.wall_ms, ..now } } else { now }
    }

    pub(super) fn retention_error(&self, source: io::Error) -> RetentionError {
        if !is_out_of_space(&source) {
            let reason = format!("cannot delete segments of {}: {source}", self.topic_partition);
            self.context().dir.take_offline(&reason);
        }
        RetentionError::Io { log: self.topic_partition.to_string(), source }
    }
}
