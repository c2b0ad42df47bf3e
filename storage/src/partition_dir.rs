//! The files of a partition directory: the order in which they are written, fsynced and removed, and the response to a full
//! disk. This module takes none of the log's locks. The log holds those that a call of [`PartitionDir`] needs.
//!
//! | file | contents |
//! |---|---|
//! | this one | creating and fsyncing the directory, leader epochs, producer snapshots and start offsets |
//! | `space.rs` | appending to the active segment, and whether the disk has space for that |
//! | `removal.rs` | deleting segments, at once or after a delay |
//! | `swap.rs` | replacing segments with their compacted version |
//! | `split.rs` | deleting the start of a segment |
//! | `truncation.rs` | removing the end of the log, or all of it |
//! | `rewrite.rs` | repairing the files of a segment |
//! | `saved_tail.rs` | the files that keep truncated bytes |
//! | `location.rs` | the log directory that holds the partition directory |

pub(crate) mod location;
pub(crate) mod removal;
pub(crate) mod rewrite;
pub(crate) mod saved_tail;
mod space;
mod split;
mod swap;
pub(crate) mod truncation;

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use protocol_codec::{Offset, TopicPartition, Uuid};

use self::location::{Location, LogContext};
use crate::data_dirs::log_dir::LogDir;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::files::checkpoint::epochs;
use crate::files::names::LOG_SUFFIX;
use crate::files::{names, partition_metadata};
use crate::fs::{Fs, is_out_of_space, replace_file, replace_file_unsynced};
use crate::leader_epoch_cache::LEADER_EPOCH_CHECKPOINT;
use crate::log_state::LogState;
use crate::log_state::checkpoint::CheckpointDraft;
use crate::log_state::durability::{DirState, FlushPlan};
use crate::log_state::start::LogStart;
use crate::log_state::stored_offsets::{START_OFFSETS_FILES, StoredOffsets};
use crate::producer_state::{ProducerStateManager, snapshot};
use crate::producers;
use crate::producers::SNAPSHOT_SUFFIX;
use crate::segment::Segment;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;
use crate::segment_change::ChangeError;

/// A failed fsync or write, and a description of it.
pub(crate) type SyncError = (io::Error, String);

/// The directory of one log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionDir<'a> {
    pub(crate) location: &'a Location,
    pub(crate) partition: &'a TopicPartition,
    /// Some old Kafka logs have no topic ID.
    pub(crate) topic_id: &'a OnceLock<Uuid>,
    pub(crate) start: &'a LogStart,
}

impl<'a> PartitionDir<'a> {
    pub(crate) fn context(&self) -> &'a LogContext {
        &self.location.context
    }

    pub(crate) fn fs(&self) -> &'a dyn Fs {
        &*self.context().fs
    }

    pub(crate) fn log_dir(&self) -> &'a LogDir {
        &self.context().dir
    }

    pub(crate) fn path(&self) -> &'a Path {
        self.location.segment_dir.path()
    }

    /// Returns a segment without a file.
    pub(crate) fn new_segment(&self, base_offset: Offset) -> Arc<Segment> {
        Arc::new(Segment::new(Arc::clone(&self.location.segment_dir), base_offset))
    }

    fn existing_segment(&self, base_offset: Offset) -> io::Result<Arc<Segment>> {
        let dir = Arc::clone(&self.location.segment_dir);
        Segment::existing(self.fs(), dir, base_offset).map(Arc::new)
    }

    /// Handles an error before a change has begun. A full disk, a missing file descriptor or a name in use only
    /// postpones the change, and any other error takes the log directory offline.
    pub(crate) fn postponed(&self, action: &'static str, source: io::Error) -> ChangeError {
        let log = self.partition.to_string();
        if is_out_of_space(&source) {
            return ChangeError::NoSpace { action, log };
        }
        self.log_dir().handle_write_error(&source, &format!("cannot {action} {log}"));
        ChangeError::Io { action, log, source }
    }

    /// Handles an error during a change. The state of the files is unknown, so the log directory goes offline.
    pub(crate) fn interrupted(&self, action: &'static str, source: io::Error) -> ChangeError {
        let error = ChangeError::Io { action, log: self.partition.to_string(), source };
        self.log_dir().take_offline(&error.to_string());
        error
    }

    /// Runs a write that cannot be postponed. If the disk is full, it releases the reserve and tries again.
    fn with_reserve<T>(&self, write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        retry_with_reserve(self.fs(), self.log_dir(), write)
    }

    /// Creates the active segment's file, and the partition directory, if they are missing.
    pub(crate) fn create_active_file(&self, state: &mut LogState) -> io::Result<()> {
        if state.active.has_file() {
            return Ok(());
        }
        self.ensure_dir(state)?;
        if state.active.create_file(self.fs())? {
            state.durability.mark_names_changed();
        }
        Ok(())
    }

    fn ensure_dir(&self, state: &mut LogState) -> io::Result<()> {
        if state.durability.dir() == DirState::Missing {
            self.create_dir()?;
            self.log_dir().note_dir_created();
            state.durability.mark_dir_created();
        }
        Ok(())
    }

    /// Creates the partition directory and its `partition.metadata`. Fails if the directory of an earlier log is still
    /// there, because the next startup would add its segments to this log, or if that log has not been purged.
    fn create_dir(&self) -> io::Result<()> {
        if self.log_dir().awaits_purge(self.partition) {
            return Err(io::ErrorKind::StorageFull.into());
        }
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

    /// Fsyncs `segments` and the names that `plan` covers. `on_error` receives a failure to fsync the log directory before
    /// another log can repeat that fsync.
    pub(crate) fn sync(
        &self,
        segments: &[Arc<Segment>],
        plan: &FlushPlan,
        on_error: &dyn Fn(&SyncError),
    ) -> Result<(), SyncError> {
        sync_segments(segments)?;
        if plan.syncs_dir {
            let sync =
                || partition_metadata::sync(self.fs(), self.path(), self.topic_id.get().copied());
            self.context().open_files.with_descriptor(sync).map_err(|error| {
                (error, format!("cannot sync partition.metadata of {}", self.partition))
            })?;
        }
        if plan.syncs_names {
            self.sync_dir(self.path())?;
        }
        if plan.syncs_dir { self.sync_log_dir(on_error) } else { Ok(()) }
    }

    /// Makes the names of all new partition directories durable. See [`Self::sync`] for `on_error`.
    pub(crate) fn sync_log_dir(&self, on_error: &dyn Fn(&SyncError)) -> Result<(), SyncError> {
        self.log_dir().sync_created_dirs(|| {
            // A log that has waited for a failed fsync must not repeat it.
            if let Some(reason) = self.log_dir().offline_reason() {
                return Err((io::Error::other(reason), "the directory is offline".to_owned()));
            }
            let synced = self.sync_dir(self.log_dir().path());
            synced.inspect_err(on_error)
        })
    }

    pub(crate) fn sync_dir(&self, path: &Path) -> Result<(), SyncError> {
        let operation = || format!("cannot sync directory {}", path.display());
        let synced = self.context().open_files.with_descriptor(|| self.fs().sync_dir(path));
        synced.map_err(|error| (error, operation()))
    }

    /// Fsyncs `partition.metadata` and the directory. Without the topic ID, the files could be mistaken for those of a
    /// recreated topic.
    pub(crate) fn sync_metadata_and_dir(&self) -> io::Result<()> {
        partition_metadata::sync(self.fs(), self.path(), self.topic_id.get().copied())?;
        self.fs().sync_dir(self.path())
    }

    /// Writes and fsyncs the indexes of fsynced segments.
    pub(crate) fn seal(&self, segments: &[Arc<Segment>]) -> Result<(), SyncError> {
        for segment in segments {
            let operation = |error| (error, format!("cannot write the indexes of {segment}"));
            for file in segment.seal(self.fs()).map_err(operation)?.into_iter().flatten() {
                file.sync_data().map_err(operation)?;
            }
        }
        if !segments.is_empty() {
            self.sync_dir(self.path())?;
        }
        Ok(())
    }

    /// Queues newly sealed segments for the scrubber to checksum.
    pub(crate) fn queue_checksums(&self, segments: &[Arc<Segment>]) {
        if !segments.is_empty() {
            let bases = segments.iter().map(|segment| segment.base_offset());
            self.log_dir().sealed().on_sealed(self.partition, bases);
        }
    }

    /// Writes the leader `epochs`, if any, and the indexes of `unsealed`. Returns `false` after it has handled an error.
    pub(crate) fn write_after_flush(
        &self,
        epochs: Option<&[u8]>,
        unsealed: &[Arc<Segment>],
    ) -> bool {
        let operation =
            |error| (error, format!("cannot write the leader epochs of {}", self.partition));
        let written =
            epochs.map_or(Ok(()), |content| self.write_epochs(content).map_err(operation));
        let written = written.and_then(|()| self.seal(unsealed));
        written
            .map_err(|(error, operation)| self.log_dir().handle_write_error(&error, &operation))
            .is_ok()
    }

    /// Durably replaces the leader epoch checkpoint.
    pub(crate) fn write_epochs(&self, content: &[u8]) -> io::Result<()> {
        epochs::write(self.fs(), &self.path().join(LEADER_EPOCH_CHECKPOINT), content, replace_file)
    }

    /// Writes the indexes of the `unsealed` segments and the last state of a closing log, without an fsync.
    pub(crate) fn write_last_state(
        &self,
        state: &mut LogState,
        unsealed: &[Arc<Segment>],
        log_bytes: u64,
    ) -> io::Result<()> {
        for segment in unsealed {
            segment.seal(self.fs())?;
        }
        if state.durability.has_unwritten_epochs() {
            let path = self.path().join(LEADER_EPOCH_CHECKPOINT);
            epochs::write(self.fs(), &path, &state.encode_epochs(), replace_file_unsynced)?;
            state.durability.take_unwritten_epochs();
        }
        self.write_last_snapshot(state, log_bytes);
        state.active.write_last_indexes(self.fs()).map(drop)
    }

    /// Writes the snapshot of a closing log. It skips a small log without producers, which is as fast to replay.
    pub(crate) fn write_last_snapshot(&self, state: &LogState, log_bytes: u64) {
        let is_useful = !state.producers.is_empty() || log_bytes > REPLAYED_BYTES_MAX;
        if is_useful && !self.start.get().may_be_incomplete(&state.producers) {
            self.write_producer_snapshot(state);
        }
    }

    /// Writes a snapshot at the log end offset, unless the state is incomplete.
    pub(crate) fn write_producer_snapshot(&self, state: &LogState) {
        if self.start.get().is_complete(&state.producers) {
            self.write_snapshot(state.next_offset, &snapshot::encode(&state.producers));
        }
    }

    /// Writes the snapshot at `offset`. A failure is only logged, because the state can be rebuilt.
    pub(crate) fn write_snapshot(&self, offset: Offset, content: &[u8]) {
        let path = names::path(self.path(), offset, SNAPSHOT_SUFFIX);
        if let Err(error) = producers::write(self.fs(), &path, content) {
            tracing::warn!(path = %path.display(), %error, "Failed to write a producer snapshot");
            // An earlier snapshot at this offset may be intact, and the only copy of the state.
            self.remove_corrupt_snapshot(offset);
        }
    }

    /// Deletes the snapshot at `offset` if it is corrupt, and returns whether it was.
    pub(crate) fn remove_corrupt_snapshot(&self, offset: Offset) -> bool {
        let path = names::path(self.path(), offset, SNAPSHOT_SUFFIX);
        let is_corrupt = producers::is_corrupt(self.fs(), &path);
        if is_corrupt {
            producers::remove(self.fs(), &path);
        }
        is_corrupt
    }

    /// Writes the producer snapshot of `draft`, calls `after_snapshot`, and writes its indexes. A failure is only logged,
    /// because it only makes a recovery scan more.
    pub(crate) fn write_checkpoint(&self, draft: &CheckpointDraft, after_snapshot: impl FnOnce()) {
        let snapshot_path = names::path(self.path(), draft.offset, SNAPSHOT_SUFFIX);
        let write = |path: &Path, content: &[u8]| producers::write(self.fs(), path, content);
        let written = draft.producers.as_ref().map_or(Ok(()), |it| write(&snapshot_path, it));
        after_snapshot();
        let path = self.path().join(INDEX_CHECKPOINT_FILE);
        if let Err(error) = written.and_then(|()| write(&path, &draft.indexes)) {
            tracing::warn!(log = %self.partition, %error, "Failed to save a checkpoint");
        }
    }

    /// Makes the snapshot of `state` at `offset` durable, unless it is incomplete. `None` keeps the existing snapshot.
    /// It always fsyncs the directory.
    pub(crate) fn persist_state(
        &self,
        offset: Offset,
        state: Option<&ProducerStateManager>,
    ) -> io::Result<()> {
        if state.is_some_and(|state| !self.start.get().is_complete(state)) {
            return self.fs().sync_dir(self.path());
        }
        producers::persist_snapshot(
            self.fs(),
            self.path(),
            offset,
            state.map(snapshot::encode).as_deref(),
        )
    }

    /// Writes both files of the stored offsets, and then applies them. The caller excludes other maintenance.
    pub(crate) fn store_offsets(&self, stored: StoredOffsets) -> io::Result<()> {
        for name in START_OFFSETS_FILES {
            replace_file(self.fs(), &self.path().join(name), &stored.encode())?;
        }
        self.start.update(|offsets| offsets.on_stored(stored));
        Ok(())
    }

    /// Durably raises the removal offset.
    pub(crate) fn raise_removal_offset(&self, offset: Offset) -> io::Result<()> {
        let stored = self.start.get().stored();
        self.store_offsets(StoredOffsets { removal: offset.max(stored.removal), ..stored })
    }

    /// Durably raises the compacted offset.
    pub(crate) fn raise_compacted_offset(&self, compacted: Offset) -> io::Result<()> {
        let stored = self.start.get().stored();
        if compacted <= stored.compacted {
            return Ok(());
        }
        self.store_offsets(StoredOffsets { compacted, ..stored })
    }

    /// Durably lowers the compacted offset before a truncation.
    pub(crate) fn lower_compacted_offset(&self, compacted: Offset) -> io::Result<()> {
        let stored = self.start.get().stored();
        if compacted >= stored.compacted {
            return Ok(());
        }
        let lowered = StoredOffsets { compacted, ..stored };
        self.with_reserve(|| self.store_offsets(lowered))
    }
}

/// A log of up to this size is replayed about as fast as a snapshot is read.
const REPLAYED_BYTES_MAX: u64 = 64 << 10;

/// Fsyncs `segments` in their order. The caller holds `file_lock`.
fn sync_segments(segments: &[Arc<Segment>]) -> Result<(), SyncError> {
    let sync = |segment: &Arc<Segment>| {
        segment.sync().map_err(|error| (error, format!("cannot sync {segment}")))
    };
    segments.iter().try_for_each(sync)
}
