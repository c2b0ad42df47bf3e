//! Makes a log durable, and closes it.
//!
//! Small appends join a [group commit](crate::commit). Otherwise a *flush* fsyncs the log's own files. It covers everything
//! that was appended before it began, so all waiters share it:
//!
//! 1. Under the writer lock, record the log end offset and the segments with unsynced bytes.
//! 2. Fsync those segments, oldest first, and then any new directory entries.
//! 3. Publish the durable end offset and the high watermark, and notify the waiters.
//! 4. Write and fsync the indexes of rolled segments and the leader epochs, and advance the recovery point. With a full disk
//!    or no file descriptor, the next flush repeats this step.
//!
//! A failed fsync takes the log directory offline and is never retried: the kernel may have dropped the dirty pages, so
//! a retry would falsely succeed.

use std::io;
use std::sync::Arc;

use protocol_codec::{Offset, TopicPartition};
use thiserror::Error;

use super::writer::Writer;
use super::{Log, segments_in};
use crate::commit::SyncQueue;
use crate::commit::target::{
    CommitOutcome, CommitPlan, DirtyPages, DirtySync, QueueState, SyncTarget,
};
use crate::delay::Delay;
use crate::files::is_out_of_descriptors;
use crate::isolate::isolated;
use crate::journal::{CommitError, Journal};
use crate::lock::{RwLockWriteGuard, lock_exclusive, rank};
use crate::log_state::durability::{DirState, FlushPlan, SyncPoint};
use crate::log_state::lifecycle::{Stage, Unwritable};
use crate::log_state::unflushed::FlushDue;
use crate::log_state::waiters::{Durable, NotDurable, Notifications};
use crate::partition_dir::SyncError;
use crate::segment::Segment;

/// The maximum number of attempts to write an invalidation to a full journal.
const JOURNAL_WRITE_ATTEMPTS_MAX: usize = 3;

/// An error closing a log. The next startup recovers the log.
#[derive(Debug, Error)]
pub enum CloseError {
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error("cannot close {log}: {source}")]
    Io { log: String, source: io::Error },
}

impl Log {
    /// Requests that everything appended so far becomes durable, and returns at once.
    pub fn request_sync(&self) {
        if let Some(log) = self.this.upgrade() {
            self.queue().push(log);
        }
    }

    /// Fsyncs the log's own files on the calling thread, making all earlier appends durable. Journal replay no longer
    /// creates those files afterwards, so they may be moved.
    ///
    /// # Errors
    /// Fails if the log is not writable, an fsync fails, or the journal stays full.
    pub fn flush(&self) -> Result<Durable, NotDurable> {
        self.finish_flush(self.flush_records()?, true);
        // A clean shutdown invalidates the whole journal.
        if !self.is_closed() {
            revoke_creation(self)?;
        }
        Ok(self.offsets.durable())
    }

    /// Rejects further appends, flushes the log, and writes its indexes and producer snapshot. The recovery point is
    /// then the log end offset, unless the disk has no space for indexes or leader epochs.
    ///
    /// # Errors
    /// Fails if a write or fsync fails.
    pub fn close(&self) -> Result<(), CloseError> {
        let writer = Writer::lock(self);
        if matches!(self.lifecycle.advance(Stage::Closed), Stage::Closed | Stage::Deleted) {
            return Ok(());
        }
        drop(writer);
        self.flush()?;
        let writer = Writer::lock(self);
        if writer.is_on_disk(&self.segments.load()) {
            self.files().write_last_snapshot(&writer, self.size());
            let failed = |source| CloseError::Io { log: self.topic_partition.to_string(), source };
            for file in writer.active.write_last_indexes(self.fs()).map_err(failed)? {
                file.sync_data().map_err(failed)?;
            }
            self.fs().sync_dir(self.path()).map_err(failed)?;
        }
        Ok(())
    }

    /// Rejects further appends and writes all files without an fsync, so that many logs can share one. Returns `None` if
    /// the log is already closed. The caller fsyncs the whole log directory and then calls [`Log::end_close`].
    pub(crate) fn begin_close(&self) -> Result<Option<FlushPlan>, CloseError> {
        let _maintenance = self.maintenance_lock.lock();
        let _no_sync = exclude_syncs(self);
        self.check_writable().map_err(NotDurable::from)?;
        let mut writer = Writer::lock(self);
        if self.lifecycle.advance(Stage::Closed) == Stage::Closed {
            return Ok(None);
        }
        let plan = writer.begin_flush();
        if writer.is_on_disk(&self.segments.load()) {
            let segments = self.segments.load();
            let unsealed = writer.durability.unsealed().start..writer.active.base_offset();
            let written = self.files().write_last_state(
                &mut writer,
                segments_in(&segments, unsealed),
                self.size(),
            );
            let failed = |source| CloseError::Io { log: self.topic_partition.to_string(), source };
            written.map_err(failed)?;
        }
        Ok(Some(plan))
    }

    /// Completes [`Log::begin_close`] after the written files have become durable.
    pub(crate) fn end_close(&self, plan: FlushPlan) {
        self.state.lock().durability.end_dir_sync();
        self.end_sync(plan.end).call(&self.topic_partition);
        Writer::lock(self).update_durability(|it| it.end_flush(plan.end, plan.end.segment));
    }

    /// Closes the log for deletion: rejects appends, detaches it from its files and fails all waiters.
    pub(crate) fn mark_deleted(&self) {
        {
            let _maintenance = self.maintenance_lock.lock();
            let _no_sync = exclude_syncs(self);
            abandon_creation(self);
            let writer = Writer::lock(self);
            self.lifecycle.advance(Stage::Deleted);
            drop(writer);
            // A recreated topic may soon reuse the directory.
            retire(self, &self.segments.load());
        }
        if let Some((journal, key)) = self.journal() {
            journal.remove(key);
            self.context().sync_queue.unregister(key, self);
        }
        self.fail(None);
    }
}

/// Retires `segments`, whose readers have `file.delete.delay.ms` to finish.
pub(super) fn retire(log: &Log, segments: &[Arc<Segment>]) {
    let delay = Delay::from_first_check(log.config().file_delete_delay_ms);
    segments.iter().for_each(|segment| segment.retire(delay));
}

impl SyncTarget for Log {
    fn partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    fn queue(&self) -> &SyncQueue {
        &self.context().sync_queue
    }

    fn queue_state(&self) -> &QueueState {
        &self.queue_state
    }

    fn begin_commit(
        &self,
        journal: &Journal,
        wait: bool,
        admit: &mut dyn FnMut(u64) -> Result<(), CommitOutcome>,
    ) -> Result<CommitPlan<'_>, CommitOutcome> {
        let lock = &self.sync_lock;
        let guard = if wait { Some(lock.read_another()) } else { lock.try_read() };
        let _exclusion = guard.ok_or(CommitOutcome::Postponed)?;
        // The log may have moved to another log directory since it was queued.
        let own = self.journal().filter(|(own, _)| std::ptr::eq(Arc::as_ptr(own), journal));
        let (_, key) = own.ok_or(CommitOutcome::ByFiles)?;
        if self.check_writable().is_err() {
            return Err(CommitOutcome::ByFiles);
        }
        let mut writer = Writer::lock(self);
        let end = writer.end();
        if journal.is_creation_allowed() {
            writer.durability.leave_dir_to_journal(end);
        }
        let range = writer.durability.plan_commit(end).ok_or(CommitOutcome::ByFiles)?;
        if range.start.offset == range.end.offset {
            return Err(CommitOutcome::Done);
        }
        admit(range.end.bytes.saturating_sub(range.start.bytes))?;
        writer.durability.set_submitted(range.end);
        writer.unflushed.clear();
        Ok(CommitPlan {
            fs: self.fs(),
            key,
            active: Arc::clone(&writer.active),
            leader_epoch: writer.epochs.latest().map(|latest| latest.epoch),
            range,
            is_new: writer.durability.dir() == DirState::Journaled,
            _exclusion,
        })
    }

    fn cancel_commit(&self, start: SyncPoint) {
        Writer::lock(self).durability.set_submitted(start);
    }

    fn sync_log_dir(&self) -> bool {
        self.files().sync_log_dir(&|error| on_sync_error(self, error)).is_ok()
    }

    fn sync_segment(&self, segment: &Segment, sync: &dyn Fn() -> io::Result<()>) -> bool {
        let _file_guard = self.file_lock.lock();
        // A concurrent background flush may have failed.
        if self.check_writable().is_err() {
            return false;
        }
        match isolated(sync) {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => on_sync_error(self, &(error, format!("cannot sync {segment}"))),
            Err(panic) => {
                let reason = format!("a panic while it was synced: {panic}");
                self.lifecycle.fail(&self.topic_partition, &reason);
            }
        }
        false
    }

    fn end_sync(&self, end: SyncPoint) -> Notifications {
        let mut writer = Writer::lock(self);
        // A later commit may have ended first.
        let end = end.max(writer.durability.durable());
        if let Err(violation) =
            self.offsets.check_durable_end(&writer, &self.topic_partition, end.offset)
        {
            let error = self.lifecycle.violate(&self.topic_partition, &violation).into();
            return self.waiters.lock().reject_all(error);
        }
        let before = self.high_watermark();
        writer.update_durability(|it| it.end_sync(end));
        writer.publish_high_watermark();
        let mut notifications = writer.complete_waiters(before);
        self.waiters.lock().add_after_sync(&mut notifications);
        notifications
    }

    /// Runs steps 1 to 3 of a [flush](self).
    fn flush_records(&self) -> Result<SyncPoint, NotDurable> {
        let sync_guard = exclude_syncs(self);
        let file_guard = self.file_lock.lock();
        self.check_writable()?;
        // Read this before the log's state: the fsync does not cover later frames.
        let sequence = self.queue().journal().map_or(0, |journal| journal.last_sequence());
        let plan = Writer::lock(self).begin_flush();
        let segments = self.segment_list();
        let unsynced = segments_in(
            &segments,
            plan.first_segment..Offset(plan.end.segment.0.saturating_add(1)),
        );
        if let Err(error) = sync_files(self, unsynced, &plan) {
            on_sync_error(self, &error);
            return Err(self.fail(None));
        }
        let notifications = self.end_sync(plan.end);
        if let Some((journal, key)) = self.journal() {
            journal.mark_flushed(key, sequence);
            journal.note_durable_end(key, &self.topic_partition.topic, self.durable_end());
        }
        drop((file_guard, sync_guard));
        notifications.call(&self.topic_partition);
        Ok(plan.end)
    }

    fn write_back(&self, pages: DirtyPages) -> bool {
        let Some(active) = self.segments.load().last().cloned() else { return false };
        if let DirtyPages::All(mode) = pages {
            return self.sync_segment(&active, &|| active.write_back(mode));
        }
        // A running fsync writes the pages anyway.
        let Some(_file_guard) = self.file_lock.try_lock() else { return false };
        active.write_back_step().unwrap_or_else(|error| {
            on_sync_error(self, &(error, format!("cannot write back {active}")));
            false
        })
    }

    fn sync_dirty(&self) -> Result<DirtySync, NotDurable> {
        let Some((journal, key)) = self.journal().filter(|(it, key)| it.is_dirty(*key)) else {
            return Ok(DirtySync::Clean);
        };
        let _file_guard = self.file_lock.lock();
        // Read this before the log's state: the fsync does not cover later frames.
        let sequence = journal.last_sequence();
        if self.has_failed() && !self.dir().is_offline() {
            // The entries of a failed log would otherwise fill the journal, which the other logs need.
            match sync_journaled(self, &self.segment_list()) {
                Ok(()) => journal.mark_flushed(key, sequence),
                Err(error) => on_sync_error(self, &error),
            }
        }
        self.check_writable()?;
        let writer = Writer::lock(self);
        let Some(end) = writer.durability.point_in_durable_segment(writer.end()) else {
            return Ok(DirtySync::NeedsFlush);
        };
        let active = Arc::clone(&writer.active);
        drop(writer);
        check_sync(self, sync_journaled(self, &[active]))?;
        journal.mark_flushed(key, sequence);
        Ok(DirtySync::Synced(end))
    }

    /// Runs step 4 of a [flush](self), unless the log has been truncated since step 1.
    fn finish_flush(&self, flushed: SyncPoint, may_block: bool) -> bool {
        let lock = &self.maintenance_lock;
        let Some(_maintenance) = (if may_block { Some(lock.lock()) } else { lock.try_lock() })
        else {
            return false;
        };
        let mut writer = Writer::lock(self);
        if self.check_writable().is_err() || !writer.durability.is_current(flushed) {
            return true;
        }
        let unsealed = writer.durability.unsealed();
        if writer.durability.has_unwritten_files() {
            if !may_block {
                return false;
            }
            // A leader that has never appended has no directory yet.
            let segments = self.segment_list();
            let are_epochs_due =
                writer.is_on_disk(&segments) && writer.durability.take_unwritten_epochs();
            let epochs = are_epochs_due.then(|| writer.encode_epochs());
            drop(writer);
            let is_written = self
                .files()
                .write_after_flush(epochs.as_deref(), segments_in(&segments, unsealed.clone()));
            writer = Writer::lock(self);
            if !is_written {
                if are_epochs_due {
                    writer.durability.mark_epochs_changed();
                }
                return true;
            }
        }
        writer.update_durability(|it| it.end_flush(flushed, unsealed.end));
        drop(writer);
        self.files().queue_checksums(segments_in(&self.segments.load(), unsealed));
        true
    }

    fn flush_if_due(&self, now_ms: i64) -> Option<i64> {
        let flush_ms = self.config.load().flush_delay_ms();
        // A `Writer` would mark the log as changed in every tick.
        let due = self.state.lock().unflushed.poll(flush_ms, now_ms);
        match due {
            FlushDue::At(due_ms) => return Some(due_ms),
            FlushDue::Now => self.request_sync(),
            FlushDue::Never => {}
        }
        None
    }

    fn fail(&self, reason: Option<&str>) -> NotDurable {
        if let Some(reason) = reason {
            self.lifecycle.fail(&self.topic_partition, reason);
        }
        let closed = || Unwritable::Closed(self.topic_partition.clone());
        let error = NotDurable::from(self.check_writable().err().unwrap_or_else(closed));
        let notifications = self.waiters.lock().reject_all(error.clone());
        notifications.call(&self.topic_partition);
        error
    }
}

/// Waits for the running commits or the running flush, and excludes new ones.
#[track_caller]
pub(super) fn exclude_syncs(log: &Log) -> RwLockWriteGuard<'_, (), rank::LogSync> {
    lock_exclusive(&log.sync_lock)
}

/// Fsyncs `segments` and the names that `plan` covers. The caller holds `file_lock`.
fn sync_files(log: &Log, segments: &[Arc<Segment>], plan: &FlushPlan) -> Result<(), SyncError> {
    log.files().sync(segments, plan, &|error| on_sync_error(log, error))?;
    if plan.syncs_dir {
        log.state.lock().durability.end_dir_sync();
    }
    Ok(())
}

/// Fsyncs `segments`, and the other files that only journal replay would restore. The caller holds `file_lock`.
fn sync_journaled(log: &Log, segments: &[Arc<Segment>]) -> Result<(), SyncError> {
    let plan = log.state.lock().durability.plan_cleaning();
    sync_files(log, segments, &plan)
}

fn is_dir_journaled(log: &Log) -> bool {
    log.state.lock().durability.dir() == DirState::Journaled
}

/// Makes the files of a new log durable, and keeps journal replay from creating them again. See `journal/creation.rs`.
pub(super) fn revoke_creation(log: &Log) -> Result<(), Unwritable> {
    let Some((journal, key)) = log.journal() else { return Ok(()) };
    if !is_dir_journaled(log) && !journal.may_recreate(key) {
        return Ok(());
    }
    let _no_sync = exclude_syncs(log);
    if is_dir_journaled(log) {
        let _file_guard = log.file_lock.lock();
        log.check_writable()?;
        check_sync(log, sync_journaled(log, &log.segment_list()))?;
    }
    invalidate_replaced(log, Offset::ZERO)
}

/// Like [`revoke_creation`] for a log that is being deleted, whose files need no fsync. The caller holds `sync_lock`.
fn abandon_creation(log: &Log) {
    let Some((journal, key)) = log.journal() else { return };
    if journal.may_recreate(key) && !log.dir().is_offline() {
        let invalidate = || journal.invalidate_all(key, &log.topic_partition.topic, Offset::ZERO);
        if let Err(error) = retry_when_full(log, journal, invalidate) {
            tracing::warn!(log = %log.topic_partition, %error, "Failed to record a deletion in the journal. If a crash restores the log, it is deleted again");
        }
    }
    if is_dir_journaled(log) {
        // No background flush may still use the directory's path when that is renamed.
        let _file_guard = log.file_lock.lock();
        log.state.lock().durability.mark_dir_created();
    }
}

/// Takes the directory offline after a failed fsync. If only a file descriptor was missing, the disk is healthy and only
/// this log fails.
pub(super) fn on_sync_error(log: &Log, (error, operation): &SyncError) {
    let reason = format!("{operation}: {error}");
    if is_out_of_descriptors(error) {
        log.lifecycle.fail(&log.topic_partition, &reason);
    } else {
        log.dir().take_offline(&reason);
    }
}

/// Passes the failure of an fsync to [`on_sync_error`], and returns the reason why the log is then not writable.
pub(super) fn check_sync(log: &Log, synced: Result<(), SyncError>) -> Result<(), Unwritable> {
    synced.or_else(|error| {
        on_sync_error(log, &error);
        log.check_writable()
    })
}

/// Fsyncs the segments and invalidates the log's journal entries before a truncation, so that replay cannot restore
/// truncated data. It publishes nothing, because these records must not count as durable. The caller holds `sync_lock`.
pub(super) fn invalidate_journal(log: &Log) -> Result<(), Unwritable> {
    let Some((journal, key)) = log.journal() else { return Ok(()) };
    if journal.is_dirty(key) || is_dir_journaled(log) {
        let _file_guard = log.file_lock.lock();
        log.check_writable()?;
        let sequence = journal.last_sequence();
        let first = log.state.lock().durability.durable().segment;
        let synced = sync_journaled(log, segments_in(&log.segment_list(), first..Offset::MAX));
        check_sync(log, synced.and_then(|()| log.files().sync_dir(log.path())))?;
        journal.mark_flushed(key, sequence);
    }
    retry_when_full(log, journal, || {
        journal.invalidate_all(key, &log.topic_partition.topic, Offset::ZERO)
    })
}

/// Invalidates the journal entries of the fsynced segments below `segment_base` before they are replaced. The
/// caller may hold `sync_lock`.
pub(super) fn invalidate_replaced(log: &Log, segment_base: Offset) -> Result<(), Unwritable> {
    let Some((journal, key)) = log.journal() else { return Ok(()) };
    log.check_writable()?;
    let topic = &log.topic_partition.topic;
    retry_when_full(log, journal, || journal.invalidate_segments(key, topic, segment_base))
}

/// Runs `write`. If the journal is full, flushes the dirty logs and retries.
fn retry_when_full(
    log: &Log,
    journal: &Journal,
    write: impl Fn() -> Result<(), CommitError>,
) -> Result<(), Unwritable> {
    for _ in 0..JOURNAL_WRITE_ATTEMPTS_MAX {
        match write() {
            Ok(()) => return Ok(()),
            Err(CommitError::Full) => log.context().sync_queue.reclaim_journal_space(journal),
            Err(error) => {
                log.context().dir.take_offline(&error.to_string());
                break;
            }
        }
    }
    log.check_writable()?;
    let reason = "the journal is full".to_owned();
    Err(Unwritable::LogFailed { log: log.topic_partition.clone(), reason })
}
