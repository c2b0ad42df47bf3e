//! Advances the recovery point of a running log. It also saves a producer snapshot and the active segment's indexes
//! (see [`crate::segment::index_checkpoint`]), so that recovery scans only later appends.
//!
//! A checkpoint first captures a draft of this state. It saves the draft once a flush has passed it, so a log that is
//! flushed anyway needs no further fsync.
//!
//! Invariant: the saved state describes only durable records, and is invalidated before a truncation
//! ([`Log::invalidate_checkpoint`]).

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;

use super::waiters::NotDurable;
use super::{Log, producers};
use crate::files::names;
use crate::fs::{Fs, OpenMode, write_whole};
use crate::lazy_box::shared_default;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;

/// Minimum number of new bytes for which the indexes are saved again.
pub(crate) const SAVE_BYTES_MIN: u64 = 1 << 20;
/// The new bytes must also be this fraction (1/n) of the segment, because its whole indexes are rewritten.
const SAVE_SHARE: u64 = 16;

/// The position of a log at its last checkpoint.
#[derive(Debug, Default)]
pub(super) struct CheckpointState {
    /// The base offset and size of the active segment when the log was opened.
    opened: (Offset, u64),
    /// The base offset and size of the segment whose indexes were saved.
    saved: Option<(Offset, u64)>,
    /// The offset of the checkpoint's producer snapshot. It is not deleted if it is also a segment's base offset.
    snapshot: Option<Offset>,
    draft: Option<Box<CheckpointDraft>>,
}

shared_default!(CheckpointState);

/// The state to save once the records are durable.
#[derive(Debug)]
struct CheckpointDraft {
    offset: Offset,
    base_offset: Offset,
    size: u64,
    indexes: Vec<u8>,
    /// `None` if the producer state is incomplete.
    producers: Option<Vec<u8>>,
}

impl Log {
    /// Returns the bytes of the active segment that a recovery would have to scan, or 0 if it is unchanged since
    /// startup.
    pub(crate) fn bytes_since_checkpoint(&self) -> u64 {
        let (base_offset, size) = self.active_position();
        let state = self.checkpointed.lock();
        let saved =
            state.saved.filter(|(base, _)| *base == base_offset).map_or(0, |(_, size)| size);
        if state.opened == (base_offset, size) { 0 } else { size.saturating_sub(saved) }
    }

    fn active_position(&self) -> (Offset, u64) {
        let segments = self.segments.load();
        segments.last().map(|active| (active.base_offset(), active.size())).unwrap_or_default()
    }

    /// Records the position after recovery. A log that stays there needs no checkpoint.
    pub(super) fn record_opened_position(&self) {
        self.checkpointed.lock().opened = self.active_position();
    }

    /// Works towards a checkpoint without an fsync: drafts one after `interval_bytes`, and saves it once it is durable.
    /// Returns the bytes that were appended after a draft that still waits for a flush.
    pub(crate) fn advance_checkpoint(&self, interval_bytes: u64) -> Option<u64> {
        let _maintenance = self.maintenance_lock.lock();
        if self.checkpointed.lock().draft.is_none() {
            self.draft_if_due(interval_bytes);
        }
        self.save_draft_if_durable();
        let drafted = self.checkpointed.lock().draft.as_ref()?.size;
        Some(self.active_position().1.saturating_sub(drafted))
    }

    /// Flushes the log and saves its recovery state.
    pub(crate) fn checkpoint(self: &Arc<Self>) -> Result<(), NotDurable> {
        let maintenance = self.maintenance_lock.lock();
        self.draft_if_due(SAVE_BYTES_MIN);
        let end = self.log_end_offset();
        drop(maintenance);
        // Unlike a full flush, this does not delay the commits of a log that uses the journal.
        self.flush_dirty()?;
        if self.recovery_point() < end {
            self.flush()?;
        }
        let _maintenance = self.maintenance_lock.lock();
        self.save_draft_if_durable();
        Ok(())
    }

    /// Captures the current state. The caller holds `maintenance_lock`.
    fn draft_if_due(&self, interval_bytes: u64) {
        if self.bytes_since_checkpoint() < interval_bytes.max(self.active_position().1 / SAVE_SHARE)
        {
            return;
        }
        let Ok(writer) = self.lock_to_write() else { return };
        let (base_offset, size) = (writer.active.base_offset(), writer.active.size());
        let offset = writer.next_offset;
        let indexes = writer.active.encode_index_checkpoint(offset);
        // The segment is empty if it has just been rolled.
        let Some(indexes) = indexes.filter(|_| size > 0) else { return };
        let producers = self.encode_snapshot(&writer.producers);
        let draft = CheckpointDraft { offset, base_offset, size, indexes, producers };
        self.checkpointed.lock().draft = Some(Box::new(draft));
    }

    /// The caller holds `maintenance_lock`, which prevents a truncation and the deletion.
    fn save_draft_if_durable(&self) {
        let recovery_point = self.recovery_point();
        let draft = self.checkpointed.lock().draft.take_if(|draft| draft.offset <= recovery_point);
        let Some(draft) = draft else { return };
        let Ok(writer) = self.lock_to_write() else { return };
        if draft.base_offset != writer.active.base_offset() {
            return;
        }
        let snapshot_path = |offset| names::path(self.path(), offset, producers::SNAPSHOT_SUFFIX);
        // A concurrent roll or shutdown may write a snapshot at the log end offset, under the writer lock.
        let writer = (writer.next_offset == draft.offset).then_some(writer);
        let save = |content| write(self.fs(), &snapshot_path(draft.offset), content);
        let written = draft.producers.as_deref().map_or(Ok(()), save);
        drop(writer);
        let path = self.path().join(INDEX_CHECKPOINT_FILE);
        if let Err(error) = written.and_then(|()| write(self.fs(), &path, &draft.indexes)) {
            // This only makes a recovery scan more.
            tracing::warn!(log = %self.topic_partition, %error, "Failed to save a checkpoint");
        }
        let mut state = self.checkpointed.lock();
        state.saved = Some((draft.base_offset, draft.size));
        let old = state.snapshot.replace(draft.offset);
        drop(state);
        let is_of_segment = |offset| self.segment_offsets().contains(&offset);
        if let Some(old) = old.filter(|old| *old != draft.offset && !is_of_segment(*old)) {
            producers::remove(self.fs(), &snapshot_path(old));
        }
    }

    /// Writes one step of the active segment's dirty pages to the disk. Returns `false` if there are too few.
    pub(crate) fn write_back_step(&self) -> bool {
        // A running fsync writes them anyway.
        let Some(_file_guard) = self.file_lock.try_lock() else { return false };
        let Some(active) = self.segments.load().last().cloned() else { return false };
        active.write_back_step().unwrap_or_else(|error| {
            self.handle_sync_error(&error, &format!("cannot write back {active}"));
            false
        })
    }

    /// Discards the draft, and makes the next checkpoint save the state again. The caller holds `maintenance_lock`.
    pub(super) fn reset_checkpoint(&self) {
        **self.checkpointed.lock() = CheckpointState::default();
    }

    /// Deletes the saved state before a truncation.
    pub(super) fn invalidate_checkpoint(&self) -> io::Result<()> {
        self.reset_checkpoint();
        match self.fs().remove_file(&self.path().join(INDEX_CHECKPOINT_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

fn write(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = fs.open(path, OpenMode::Create)?;
    write_whole(&*file, bytes)
}
