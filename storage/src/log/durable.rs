//! Makes a log durable by fsyncing its own files.
//!
//! One flush covers everything appended before it began, so all waiters of a log (see `waiters.rs`) share it.
//! The steps:
//!
//! 1. Under the lock, record the log end offset and the segments with unsynced bytes.
//! 2. Fsync those segments, oldest first, and then any new directory entries.
//! 3. Publish the durable end offset and the high watermark, and notify the waiters.
//! 4. Write and fsync the indexes of rolled segments and the leader epochs, and advance the recovery point.
//!
//! Small appends join a group commit instead (`commit.rs`), which publishes in the same way.
//!
//! A failed fsync takes the log directory offline and is never retried: the kernel may have dropped the dirty pages, so
//! a retry would falsely succeed.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::waiters::{Durable, NotDurable, Notifications};
use super::writer::durability::SyncPoint;
use super::{FlushPlan, Log};
use crate::data_dirs::log_dir::is_out_of_descriptors;
use crate::files::checkpoint::epochs;
use crate::files::partition_metadata;
use crate::fs::replace_file;
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::segment::Segment;

impl Log {
    /// Fsyncs the log's own files on the calling thread, making all earlier appends durable.
    ///
    /// # Errors
    /// Fails if the log is not writable or an fsync fails.
    pub fn flush(self: &Arc<Self>) -> Result<Durable, NotDurable> {
        self.finish_flush(self.flush_records()?);
        Ok(Durable::synced(self.durable_end()))
    }

    /// Runs steps 1 to 3, and returns the argument for [`Log::finish_flush`].
    pub(super) fn flush_records(self: &Arc<Self>) -> Result<SyncPoint, NotDurable> {
        let sync_guard = self.sync_lock.lock();
        let file_guard = self.file_lock.lock();
        self.check_writable()?;
        // Read this before the log's state: the fsync does not cover later frames.
        let sequence = self.sync_queue().journal().map_or(0, |journal| journal.last_sequence());
        let plan = self.lock_writer().begin_flush();
        if let Err((error, operation)) = self.sync_files(&plan) {
            self.handle_sync_error(&error, &operation);
            return Err(self.fail_waiters());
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

    /// Takes the directory offline after a failed fsync. If only a file descriptor was missing, the disk is healthy and
    /// only this log fails.
    pub(super) fn handle_sync_error(&self, error: &io::Error, operation: &str) {
        if is_out_of_descriptors(error) {
            self.fail(&format!("{operation}: {error}"));
        } else {
            self.context().dir.take_offline(&format!("{operation}: {error}"));
        }
    }

    pub(super) fn sync_files(&self, plan: &FlushPlan) -> Result<(), (io::Error, String)> {
        sync_segments(&self.segments_in(plan.first_segment..=plan.end.segment))?;
        if plan.syncs_dir {
            let sync =
                || partition_metadata::sync(self.fs(), self.path(), self.topic_id.get().copied());
            self.context().open_files.with_descriptor(sync).map_err(|error| {
                (error, format!("cannot sync partition.metadata of {}", self.topic_partition))
            })?;
        }
        if plan.syncs_names {
            self.sync_dir(self.path())?;
        }
        if plan.syncs_dir {
            self.dir().sync_created_dirs(|| {
                // A log that has waited for a failed fsync must not repeat it.
                if let Some(reason) = self.dir().offline_reason() {
                    return Err((io::Error::other(reason), "the directory is offline".to_owned()));
                }
                let synced = self.sync_dir(self.dir().path());
                synced.inspect_err(|(error, operation)| self.handle_sync_error(error, operation))
            })?;
        }
        Ok(())
    }

    pub(super) fn sync_dir(&self, path: &Path) -> Result<(), (io::Error, String)> {
        let operation = || format!("cannot sync directory {}", path.display());
        let synced = self.context().open_files.with_descriptor(|| self.fs().sync_dir(path));
        synced.map_err(|error| (error, operation()))
    }

    /// Publishes that the running fsync has made the log durable up to `end`. The caller holds `sync_lock`, or has
    /// closed the log.
    pub(super) fn end_sync(&self, end: SyncPoint) -> Notifications {
        let mut writer = self.lock_writer();
        if let Err(violation) = self.check_durable_end(&writer, end.offset) {
            let error = self.reject_writes(&violation).into();
            return self.waiters.lock().reject_all(error);
        }
        let before = self.high_watermark();
        writer.durability.end_sync(end);
        self.publish_durability(&writer);
        self.publish_high_watermark(&mut writer);
        let mut notifications = self.complete_waiters(writer, before);
        self.waiters.lock().add_after_sync(&mut notifications);
        notifications
    }

    /// Runs step 4 after a flush up to `flushed`, unless the log has been truncated since. With a full disk or no file
    /// descriptor, the next flush repeats the work, and the recovery point stays behind until then.
    pub(super) fn finish_flush(&self, flushed: SyncPoint) {
        let _maintenance = self.maintenance_lock.lock();
        if self.check_writable().is_err() {
            return;
        }
        let mut writer = self.lock_writer();
        if !writer.durability.is_current(flushed) {
            return;
        }
        // A leader that has never appended has no directory yet.
        let are_epochs_due = self.is_on_disk(&writer) && writer.durability.take_unwritten_epochs();
        let epochs = are_epochs_due.then(|| writer.encode_epochs());
        let unsealed = writer.durability.unsealed();
        drop(writer);
        let segments = self.segments_in(unsealed.clone());
        match self.write_epochs(epochs.as_deref()).and_then(|()| self.seal(&segments)) {
            Ok(()) => {
                let mut writer = self.lock_writer();
                writer.durability.end_flush(flushed, unsealed.end);
                self.publish_durability(&writer);
                drop(writer);
                self.queue_checksums(&segments);
            }
            Err((error, operation)) => {
                self.dir().handle_write_error(&error, &operation);
                if are_epochs_due {
                    self.lock_writer().durability.mark_epochs_changed();
                }
            }
        }
    }

    /// Like [`Log::finish_flush`], but returns `false` instead of writing a file or waiting for other maintenance.
    pub(super) fn try_finish_flush(&self, flushed: SyncPoint) -> bool {
        let Some(_maintenance) = self.maintenance_lock.try_lock() else { return false };
        let mut writer = self.lock_writer();
        if writer.durability.has_unwritten_files() {
            return false;
        }
        if self.check_writable().is_ok() {
            let sealed_end = writer.durability.unsealed().end;
            writer.durability.end_flush(flushed, sealed_end);
            self.publish_durability(&writer);
        }
        true
    }

    pub(super) fn seal(&self, segments: &[Arc<Segment>]) -> Result<(), (io::Error, String)> {
        for segment in segments {
            let operation = |error| (error, format!("cannot write the indexes of {segment}"));
            for file in segment.seal(self.fs()).map_err(operation)?.into_iter().flatten() {
                file.sync_data().map_err(operation)?;
            }
        }
        if segments.is_empty() { Ok(()) } else { self.sync_dir(self.path()) }
    }

    fn write_epochs(&self, content: Option<&[u8]>) -> Result<(), (io::Error, String)> {
        let Some(content) = content else { return Ok(()) };
        let path = self.path().join(LEADER_EPOCH_CHECKPOINT);
        let operation = |error| (error, format!("cannot write {}", path.display()));
        epochs::write(self.fs(), &path, content, replace_file).map_err(operation)
    }
}

/// Fsyncs `segments` in their order. The caller holds `file_lock`.
pub(super) fn sync_segments(segments: &[Arc<Segment>]) -> Result<(), (io::Error, String)> {
    let sync = |segment: &Arc<Segment>| {
        segment.sync().map_err(|error| (error, format!("cannot sync {segment}")))
    };
    segments.iter().try_for_each(sync)
}
