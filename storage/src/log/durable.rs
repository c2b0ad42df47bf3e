//! Makes a log durable by fsyncing its own files.
//!
//! One flush covers everything appended before it began, so all waiters of a log (see `high_watermark.rs`) share it.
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
use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::Offset;

use super::Log;
use super::high_watermark::{Durable, NotDurable, Notifications};
use super::writer::{DirEntriesToSync, Writer, WriterGuard};
use crate::data_dirs::log_dir::is_out_of_descriptors;
use crate::files::partition_metadata;
use crate::fs::replace_file;
use crate::log::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::segment::Segment;

/// The work of one flush, captured when it starts.
#[derive(Debug)]
pub(crate) struct FlushPlan {
    end: Offset,
    rolled: Vec<Arc<Segment>>,
    active: Arc<Segment>,
    active_bytes: u64,
    names: DirEntriesToSync,
    truncations: u64,
}

impl FlushPlan {
    /// Returns the rolled segments that had unsynced bytes.
    pub(super) fn rolled(&self) -> &[Arc<Segment>] {
        &self.rolled
    }
}

impl Log {
    /// Fsyncs the log's own files on the calling thread, making all earlier appends durable.
    ///
    /// # Errors
    /// Fails if the log is not writable or an fsync fails.
    pub fn flush(self: &Arc<Self>) -> Result<Durable, NotDurable> {
        let (end, truncations) = self.flush_records()?;
        self.finish_flush(end, truncations);
        Ok(Durable::synced(self.durable_end()))
    }

    /// Runs steps 1 to 3, and returns the arguments for [`Log::finish_flush`].
    pub(super) fn flush_records(self: &Arc<Self>) -> Result<(Offset, u64), NotDurable> {
        let (published, end, truncations) = {
            let _sync_guard = self.sync_lock.lock();
            self.check_writable()?;
            let (plan, sequence) = self.sync_by_files()?;
            let (end, truncations) = (plan.end, plan.truncations);
            let published = self.publish_durable(plan);
            if let Some((journal, key)) = self.journal() {
                journal.mark_flushed(key, sequence);
                journal.note_durable_end(key, &self.topic_partition.topic, self.durable_end());
            }
            (published, end, truncations)
        };
        published.call(self);
        Ok((end, truncations))
    }

    /// Fsyncs the files. Returns the plan and the last journal frame that it covers. The caller holds `sync_lock`.
    fn sync_by_files(&self) -> Result<(FlushPlan, u64), NotDurable> {
        let _file_guard = self.file_lock.lock();
        // A concurrent background flush may have failed.
        self.check_writable()?;
        let sequence = self.context().sync_queue.journal().map_or(0, |j| j.last_sequence());
        let plan = self.lock_writer().plan_sync();
        match self.sync_files(&plan) {
            Ok(()) => Ok((plan, sequence)),
            Err((error, operation)) => {
                self.handle_sync_error(&error, &operation);
                Err(self.fail_waiters())
            }
        }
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
        for segment in plan.rolled.iter().chain([&plan.active]) {
            self.sync_segment(segment)?;
        }
        if plan.names.folder {
            let sync = || partition_metadata::sync(self.fs(), self.path());
            self.context().open_files.with_descriptor(sync).map_err(|error| {
                (error, format!("cannot sync partition.metadata of {}", self.topic_partition))
            })?;
        }
        if plan.names.files {
            self.sync_dir(self.path())?;
        }
        if plan.names.folder {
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

    pub(super) fn sync_segment(&self, segment: &Segment) -> Result<(), (io::Error, String)> {
        segment.sync().map_err(|error| (error, format!("cannot sync {segment}")))
    }

    pub(super) fn sync_dir(&self, path: &Path) -> Result<(), (io::Error, String)> {
        let operation = || format!("cannot sync directory {}", path.display());
        let synced = self.context().open_files.with_descriptor(|| self.fs().sync_dir(path));
        synced.map_err(|error| (error, operation()))
    }

    pub(super) fn publish_durable(&self, plan: FlushPlan) -> Notifications {
        let mut writer = self.lock_writer();
        writer.rolled.unsealed.extend(plan.rolled);
        self.publish_durable_end(writer, plan.end, &plan.active, plan.active_bytes)
    }

    /// Publishes that the log is durable up to `end`, including `active_bytes` of the segment `active`.
    pub(super) fn publish_durable_end(
        &self,
        mut writer: WriterGuard<'_>,
        end: Offset,
        active: &Arc<Segment>,
        active_bytes: u64,
    ) -> Notifications {
        if let Err(violation) = self.check_durable_end(&writer, end) {
            let error = self.reject_writes(&violation).into();
            return self.waiters.lock().reject(|_| true, &error);
        }
        if Arc::ptr_eq(&writer.active, active) {
            writer.durable_bytes = active_bytes;
        }
        self.durable_end.store(end, Ordering::Release);
        writer.unsynced_commits.end_sync();
        let high_watermark = self.high_watermark();
        self.publish_high_watermark(&mut writer);
        self.complete_waiters(writer, high_watermark).after_sync(self)
    }

    /// Writes the indexes and leader epochs after a flush up to `end`, and advances the recovery point. Does nothing if
    /// the log has been truncated since.
    pub(super) fn finish_flush(&self, end: Offset, truncations: u64) {
        let _maintenance = self.maintenance_lock.lock();
        if self.check_writable().is_ok() && self.lock_writer().truncations == truncations {
            self.advance_recovery_point(end);
        }
    }

    /// Like [`Log::finish_flush`], but returns `false` instead of writing a file or waiting for other maintenance.
    pub(super) fn try_finish_flush(&self, end: Offset, truncations: u64) -> bool {
        let Some(_maintenance) = self.maintenance_lock.try_lock() else { return false };
        let writer = self.lock_writer();
        let is_complete = writer.rolled.unsealed.is_empty() && !writer.epochs_unwritten;
        if is_complete && writer.truncations == truncations && self.check_writable().is_ok() {
            self.recovery_point.fetch_max(end, Ordering::AcqRel);
        }
        is_complete
    }

    /// With a full disk or no file descriptor, the work is retried later and the recovery point stays behind.
    fn advance_recovery_point(&self, end: Offset) {
        let (unsealed, epochs) = {
            let mut writer = self.lock_writer();
            // A leader that has never appended has no directory yet.
            let are_due = self.is_on_disk(&writer) && mem::take(&mut writer.epochs_unwritten);
            let epochs = are_due.then(|| writer.encode_epochs());
            (mem::take(&mut writer.rolled.unsealed), epochs)
        };
        let mut written = self.write_epochs(epochs.as_deref());
        if written.is_ok() {
            written = self.seal(&unsealed);
        }
        match written {
            Ok(()) => {
                self.recovery_point.fetch_max(end, Ordering::AcqRel);
                self.queue_checksums(&unsealed);
            }
            Err((error, operation)) => {
                self.context().dir.handle_write_error(&error, &operation);
                let mut writer = self.lock_writer();
                writer.epochs_unwritten |= epochs.is_some();
                writer.rolled.unsealed.splice(..0, unsealed);
            }
        }
    }

    fn seal(&self, segments: &[Arc<Segment>]) -> Result<(), (io::Error, String)> {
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
        replace_file(self.fs(), &path, content).map_err(operation)
    }
}

impl Writer {
    pub(super) fn plan_sync(&mut self) -> FlushPlan {
        self.begin_sync();
        FlushPlan {
            end: self.next_offset,
            rolled: mem::take(&mut self.rolled.unsynced),
            active: Arc::clone(&self.active),
            active_bytes: self.active.size(),
            truncations: self.truncations,
            names: self.begin_names_sync(),
        }
    }
}
