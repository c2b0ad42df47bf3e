//! Closes a log for a clean shutdown, after which startup skips recovery, or for deletion.

use std::io;
use std::sync::Arc;

use thiserror::Error;

use super::lifecycle::Stage;
use super::waiters::NotDurable;
use super::writer::durability::DirState;
use super::{FlushPlan, Log, Writer};
use crate::files::checkpoint::epochs;
use crate::fs::replace_file_unsynced;
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;

/// An error closing a log. The next startup recovers the log.
#[derive(Debug, Error)]
pub enum CloseError {
    #[error(transparent)]
    NotDurable(#[from] NotDurable),
    #[error("cannot close {log}: {source}")]
    Io { log: String, source: io::Error },
}

impl Log {
    /// Rejects further appends, flushes the log, and writes its indexes and producer snapshot. The recovery point is
    /// then the log end offset, unless the disk has no space for indexes or leader epochs.
    ///
    /// # Errors
    /// Fails if a write or fsync fails.
    pub fn close(self: &Arc<Self>) -> Result<(), CloseError> {
        let writer = self.lock_writer();
        if matches!(self.lifecycle.advance(Stage::Closed), Stage::Closed | Stage::Deleted) {
            return Ok(());
        }
        drop(writer);
        self.flush()?;
        let writer = self.lock_writer();
        if self.is_on_disk(&writer) {
            self.write_last_snapshot(&writer);
            let failed = |source| CloseError::Io { log: self.topic_partition.to_string(), source };
            for file in writer.active.write_last_indexes(self.fs()).map_err(failed)? {
                file.sync_data().map_err(failed)?;
            }
            self.fs().sync_dir(self.path()).map_err(failed)?;
        }
        Ok(())
    }

    /// The first phase of closing many logs together: rejects further appends and writes all files without an fsync.
    /// Returns `None` if already closed. The caller fsyncs the whole log directory and then calls [`Log::end_close`].
    pub(crate) fn begin_close(self: &Arc<Self>) -> Result<Option<FlushPlan>, CloseError> {
        let _maintenance = self.maintenance_lock.lock();
        let _no_sync = self.sync_lock.lock();
        self.check_writable().map_err(NotDurable::from)?;
        let mut writer = self.lock_writer();
        if self.lifecycle.advance(Stage::Closed) == Stage::Closed {
            return Ok(None);
        }
        let plan = writer.begin_flush();
        if self.is_on_disk(&writer) {
            let written = self.write_out(&mut writer);
            let failed = |source| CloseError::Io { log: self.topic_partition.to_string(), source };
            written.map_err(failed)?;
        }
        Ok(Some(plan))
    }

    fn write_out(&self, writer: &mut Writer) -> io::Result<()> {
        let first_unsealed = writer.durability.unsealed().start;
        for segment in self.segments_in(first_unsealed..writer.active.base_offset()) {
            segment.seal(self.fs())?;
        }
        if writer.durability.has_unwritten_epochs() {
            let path = self.path().join(LEADER_EPOCH_CHECKPOINT);
            epochs::write(self.fs(), &path, &writer.encode_epochs(), replace_file_unsynced)?;
            writer.durability.take_unwritten_epochs();
        }
        self.write_last_snapshot(writer);
        writer.active.write_last_indexes(self.fs()).map(drop)
    }

    /// The second phase, after the written files have become durable.
    pub(crate) fn end_close(&self, plan: FlushPlan) {
        self.end_sync(plan.end).call(&self.topic_partition);
        let mut writer = self.lock_writer();
        writer.durability.end_flush(plan.end, plan.end.segment);
        self.publish_durability(&writer);
    }

    /// Returns whether the log has files, but its directory entry and `partition.metadata` are not durable yet.
    pub(crate) fn is_dir_unsynced(&self) -> bool {
        let writer = self.lock_writer();
        writer.durability.dir() == DirState::Unsynced && self.is_on_disk(&writer)
    }

    /// Closes the log for deletion: rejects appends, detaches it from its files and fails all waiters.
    pub(crate) fn mark_deleted(self: &Arc<Self>) {
        {
            let _maintenance = self.maintenance_lock.lock();
            let _no_sync = self.sync_lock.lock();
            let writer = self.lock_writer();
            self.lifecycle.advance(Stage::Deleted);
            drop(writer);
            // A recreated topic may soon reuse the directory.
            for segment in self.segments.load().iter() {
                segment.retire();
            }
        }
        if let Some((journal, key)) = self.journal() {
            journal.remove(key);
            self.context().sync_queue.unregister(key, self);
        }
        self.fail_waiters();
    }
}
