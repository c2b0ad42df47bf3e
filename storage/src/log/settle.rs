//! Flushes data that is durable only in the journal to the log's own files.
//!
//! This happens when the journal is half full, before recovery points are checkpointed, and before a truncation. The
//! fsync holds only `file_lock`, so it does not delay the log's journal commits.

use std::sync::Arc;

use super::high_watermark::NotDurable;
use super::sync_queue::SyncQueue;
use super::{Log, Unwritable};
use crate::journal::{CommitError, Journal, PartitionKey};

/// Maximum number of attempts to write an invalidation to a full journal.
const ROOM_TRIES_MAX: usize = 3;

impl Log {
    /// Fsyncs the active segment if the log is dirty in the journal, and advances the recovery point.
    pub(super) fn settle(self: &Arc<Self>) -> Result<(), NotDurable> {
        let Some((journal, key)) = self.journal() else { return Ok(()) };
        if !journal.is_in_debt(key) {
            return Ok(());
        }
        match self.settle_file(journal, key)? {
            // The file may contain more, but that has not been published as durable.
            Some((end, cuts)) => self.tidy(end.min(self.durable_end()), cuts),
            // A segment was rolled, which needs a full flush.
            None => {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Fsyncs the active segment and returns the end offset covered and the truncation count. Returns `None` if rolled
    /// segments need a full flush.
    fn settle_file(
        &self,
        journal: &Journal,
        key: PartitionKey,
    ) -> Result<Option<(i64, u64)>, NotDurable> {
        let _one_sync = self.file_lock.lock();
        self.check_writable()?;
        // Read this before the log's state: the fsync does not cover later frames.
        let sequence = journal.last_sequence();
        let (active, end, cuts) = {
            let writer = self.lock_writer();
            if !writer.rolled.unsynced.is_empty() {
                return Ok(None);
            }
            (Arc::clone(&writer.active), writer.next_offset, writer.cuts)
        };
        if let Err((error, what)) = self.sync_segment(&active) {
            self.context.dir.take_offline(&format!("{what}: {error}"));
            self.check_writable()?;
        }
        journal.settled(key, sequence);
        Ok(Some((end, cuts)))
    }

    /// Fsyncs the segments and invalidates the log's journal entries before a truncation, so that replay cannot restore
    /// truncated data. The caller holds `sync_lock`.
    pub(super) fn leave_journal(&self) -> Result<(), NotDurable> {
        let Some((journal, key)) = self.journal() else { return Ok(()) };
        if journal.is_in_debt(key) {
            self.sync_all_segments(journal, key)?;
        }
        let topic = &self.topic_partition.topic;
        Ok(self.with_room(journal, || journal.forget_all(key, topic, 0))?)
    }

    /// Invalidates the journal entries of the fsynced segments below `segment_base` before they are replaced. The
    /// caller may hold `sync_lock`.
    pub(super) fn forget_replaced(&self, segment_base: i64) -> Result<(), Unwritable> {
        let Some((journal, key)) = self.journal() else { return Ok(()) };
        self.check_writable()?;
        let topic = &self.topic_partition.topic;
        self.with_room(journal, || journal.forget_segments(key, topic, segment_base))
    }

    /// Publishes nothing, because waiters must not see records as durable that are about to be truncated.
    fn sync_all_segments(&self, journal: &Journal, key: PartitionKey) -> Result<(), NotDurable> {
        let _one_sync = self.file_lock.lock();
        self.check_writable()?;
        let sequence = journal.last_sequence();
        let (unsynced, active) = {
            let writer = self.lock_writer();
            (writer.rolled.unsynced.clone(), Arc::clone(&writer.active))
        };
        let synced = unsynced.iter().chain([&active]).try_for_each(|s| self.sync_segment(s));
        if let Err((error, what)) = synced.and_then(|()| self.sync_names(&self.path)) {
            self.judge_failed_sync(&error, &what);
            self.check_writable()?;
        }
        journal.settled(key, sequence);
        Ok(())
    }

    /// Runs `write`. If the journal is full, flushes the dirty logs and retries.
    fn with_room(
        &self,
        journal: &Journal,
        write: impl Fn() -> Result<(), CommitError>,
    ) -> Result<(), Unwritable> {
        for _ in 0..ROOM_TRIES_MAX {
            match write() {
                Ok(()) => return Ok(()),
                Err(CommitError::Full) => self.context.sync_queue.make_room(journal),
                Err(error) => {
                    self.context.dir.take_offline(&error.to_string());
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
    fn make_room(&self, journal: &Journal) {
        for log in self.debtors(journal) {
            if let Some((journal, key)) = log.journal()
                && let Ok(None) = log.settle_file(journal, key)
            {
                // The log needs a full flush on a sync thread.
                self.push(&log);
            }
        }
        if let Err(error @ CommitError::Io { .. }) = journal.make_room() {
            journal.dir().take_offline(&error.to_string());
        }
    }
}
