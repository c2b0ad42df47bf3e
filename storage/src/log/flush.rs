//! Flushes data that is durable only in the journal to the log's own files.
//!
//! This happens as the journal fills (`journal/flush_schedule.rs`), once per checkpoint interval, and
//! before a truncation. The fsync holds only `file_lock`, so it does not block the log's journal commits.

use std::sync::Arc;

use protocol_codec::Offset;

use super::durable::sync_segments;
use super::sync_queue::SyncQueue;
use super::waiters::NotDurable;
use super::writer::durability::SyncPoint;
use super::{Log, Unwritable};
use crate::journal::{CommitError, Journal, PartitionKey};

/// Maximum number of attempts to write an invalidation to a full journal.
const JOURNAL_WRITE_ATTEMPTS_MAX: usize = 3;

impl Log {
    /// Fsyncs the active segment if the log is dirty in the journal, and advances the recovery point.
    pub(super) fn flush_dirty(self: &Arc<Self>) -> Result<(), NotDurable> {
        let Some((journal, key)) = self.journal() else { return Ok(()) };
        if !journal.is_dirty(key) {
            return Ok(());
        }
        if self.has_failed() {
            self.release_journal_space(journal, key);
        }
        match self.sync_dirty_segment(journal, key)? {
            Some(flushed) => self.finish_flush(flushed),
            // A segment was rolled, which needs a full flush.
            None => {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Fsyncs the segments of a failed log, and publishes nothing. Its entries would otherwise fill the journal, which
    /// the other logs of the directory need for commits and truncations.
    fn release_journal_space(&self, journal: &Journal, key: PartitionKey) {
        let _file_guard = self.file_lock.lock();
        if self.dir().is_offline() {
            return;
        }
        let sequence = journal.last_sequence();
        match sync_segments(&self.segment_list()) {
            Ok(()) => journal.mark_flushed(key, sequence),
            Err((error, operation)) => self.handle_sync_error(&error, &operation),
        }
    }

    /// Fsyncs the active segment and returns the point that this covers, or `None` if rolled segments need a full flush.
    fn sync_dirty_segment(
        &self,
        journal: &Journal,
        key: PartitionKey,
    ) -> Result<Option<SyncPoint>, NotDurable> {
        let _file_guard = self.file_lock.lock();
        self.check_writable()?;
        // Read this before the log's state: the fsync does not cover later frames.
        let sequence = journal.last_sequence();
        let writer = self.lock_writer();
        let Some(end) = writer.durability.point_in_durable_segment(writer.end()) else {
            return Ok(None);
        };
        let active = Arc::clone(&writer.active);
        drop(writer);
        if let Err((error, operation)) = sync_segments(&[active]) {
            self.context().dir.take_offline(&format!("{operation}: {error}"));
            self.check_writable()?;
        }
        journal.mark_flushed(key, sequence);
        Ok(Some(end))
    }

    /// Fsyncs the segments and invalidates the log's journal entries before a truncation, so that replay cannot restore
    /// truncated data. The caller holds `sync_lock`.
    pub(super) fn invalidate_journal(&self) -> Result<(), NotDurable> {
        let Some((journal, key)) = self.journal() else { return Ok(()) };
        if journal.is_dirty(key) {
            self.sync_all_segments(journal, key)?;
        }
        let topic = &self.topic_partition.topic;
        Ok(self.retry_when_full(journal, || journal.invalidate_all(key, topic, Offset::ZERO))?)
    }

    /// Invalidates the journal entries of the fsynced segments below `segment_base` before they are replaced. The
    /// caller may hold `sync_lock`.
    pub(super) fn invalidate_replaced(&self, segment_base: Offset) -> Result<(), Unwritable> {
        let Some((journal, key)) = self.journal() else { return Ok(()) };
        self.check_writable()?;
        let topic = &self.topic_partition.topic;
        self.retry_when_full(journal, || journal.invalidate_segments(key, topic, segment_base))
    }

    /// Publishes nothing, because waiters must not see records as durable that are about to be truncated.
    fn sync_all_segments(&self, journal: &Journal, key: PartitionKey) -> Result<(), NotDurable> {
        let _file_guard = self.file_lock.lock();
        self.check_writable()?;
        let sequence = journal.last_sequence();
        let first_segment = self.lock_writer().durability.durable().segment;
        let synced = sync_segments(&self.segments_in(first_segment..));
        if let Err((error, operation)) = synced.and_then(|()| self.sync_dir(self.path())) {
            self.handle_sync_error(&error, &operation);
            self.check_writable()?;
        }
        journal.mark_flushed(key, sequence);
        Ok(())
    }

    /// Runs `write`. If the journal is full, flushes the dirty logs and retries.
    fn retry_when_full(
        &self,
        journal: &Journal,
        write: impl Fn() -> Result<(), CommitError>,
    ) -> Result<(), Unwritable> {
        for _ in 0..JOURNAL_WRITE_ATTEMPTS_MAX {
            match write() {
                Ok(()) => return Ok(()),
                Err(CommitError::Full) => self.context().sync_queue.reclaim_journal_space(journal),
                Err(error) => {
                    self.context().dir.take_offline(&error.to_string());
                    break;
                }
            }
        }
        self.check_writable()?;
        let log = self.topic_partition.clone();
        let reason = "the journal is full".to_owned();
        Err(Unwritable::LogFailed { log, reason })
    }
}

impl SyncQueue {
    /// Flushes all dirty logs on the calling thread. It advances no recovery point, because the caller may hold a log's
    /// `sync_lock`.
    fn reclaim_journal_space(&self, journal: &Journal) {
        for log in self.dirty_logs(journal) {
            if let Some((journal, key)) = log.journal()
                && let Ok(None) = log.sync_dirty_segment(journal, key)
            {
                // The log needs a full flush on a sync thread.
                self.push(&log);
            }
        }
        if let Err(error @ CommitError::Io { .. }) = journal.reclaim_space() {
            journal.dir().take_offline(&error.to_string());
        }
    }
}
