//! Advances the recovery point of a running log. It also saves a producer snapshot and the active segment's indexes
//! (see [`crate::segment::index_checkpoint`]), so that recovery scans only later appends.
//!
//! Invariant: the saved state describes only durable records, and is invalidated before a truncation
//! ([`Log::invalidate_checkpoint`]).

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;

use super::high_watermark::NotDurable;
use super::writer::WriterPhase;
use super::{Log, producers};
use crate::files::names;
use crate::fs::{Fs, OpenMode, write_whole};
use crate::lazy_box::shared_default;
use crate::segment::index_checkpoint::INDEX_CHECKPOINT_FILE;

/// Minimum number of new bytes for which the indexes are saved again.
const SAVE_BYTES_MIN: u64 = 1 << 20;
/// The new bytes must also be this fraction (1/n) of the segment, because its whole indexes are rewritten.
const SAVE_SHARE: u64 = 16;

/// The position of a log at its last checkpoint.
#[derive(Debug, Default)]
pub(super) struct CheckpointState {
    /// The base offset and size of the active segment.
    flushed: (Offset, u64),
    /// The base offset and size of the segment whose indexes were saved.
    saved: Option<(Offset, u64)>,
    /// The offset of the checkpoint's producer snapshot. It is not deleted if it is also a segment's base offset.
    snapshot: Option<Offset>,
    /// Number of truncations.
    truncations: u64,
}

shared_default!(CheckpointState);

/// The state to save once the records are durable.
struct CheckpointDraft {
    offset: Offset,
    base_offset: Offset,
    size: u64,
    saved: Option<Vec<u8>>,
}

impl Log {
    /// Returns roughly how many bytes a recovery would have to scan.
    pub(crate) fn bytes_since_checkpoint(&self) -> u64 {
        let (base_offset, size) = self.checkpointed.lock().flushed;
        let segments = self.segments.load();
        let since = segments.iter().filter(|segment| segment.base_offset() >= base_offset);
        let bytes: u64 = since.clone().map(|segment| segment.size()).sum();
        let exists = since.clone().any(|segment| segment.base_offset() == base_offset);
        bytes.saturating_sub(if exists { size } else { 0 })
    }

    /// Records that the whole log is durable.
    pub(super) fn mark_checkpointed(&self) {
        let active = Arc::clone(&self.lock_writer().active);
        self.checkpointed.lock().flushed = (active.base_offset(), active.size());
    }

    /// Flushes the log and saves its recovery state.
    pub(crate) fn checkpoint(self: &Arc<Self>) -> Result<(), NotDurable> {
        let truncations = self.checkpointed.lock().truncations;
        let Some(draft) = self.draft() else { return Ok(()) };
        self.flush()?;
        // Prevent truncation and deletion while the state is saved.
        let _maintenance = self.maintenance_lock.lock();
        self.check_writable()?;
        let mut checkpointed = self.checkpointed.lock();
        if checkpointed.truncations != truncations || self.recovery_point() < draft.offset {
            return Ok(());
        }
        checkpointed.flushed = (draft.base_offset, draft.size);
        let Some(saved) = &draft.saved else { return Ok(()) };
        if let Err(error) = write(self.fs(), &self.path().join(INDEX_CHECKPOINT_FILE), saved) {
            // This only makes a recovery scan more.
            tracing::warn!(log = %self.topic_partition, %error, "Failed to save the indexes");
            return Ok(());
        }
        checkpointed.saved = Some((draft.base_offset, draft.size));
        let old = checkpointed.snapshot.replace(draft.offset);
        let is_of_segment = |offset| self.segment_offsets().contains(&offset);
        if let Some(old) = old.filter(|old| *old != draft.offset && !is_of_segment(*old)) {
            producers::remove(
                self.fs(),
                &names::path(self.path(), old, producers::SNAPSHOT_SUFFIX),
            );
        }
        Ok(())
    }

    /// Captures the current state. Returns `None` if the log is closed or has no files.
    fn draft(&self) -> Option<CheckpointDraft> {
        let saved = self.checkpointed.lock().saved;
        let writer = self.lock_writer();
        if writer.phase == WriterPhase::Closed || !self.is_on_disk(&writer) {
            return None;
        }
        let (base_offset, size) = (writer.active.base_offset(), writer.active.size());
        let before = saved.filter(|(base, _)| *base == base_offset).map_or(0, |(_, size)| size);
        let is_due = size.saturating_sub(before) >= SAVE_BYTES_MIN.max(size / SAVE_SHARE);
        let offset = writer.next_offset;
        let saved = if is_due { writer.active.encode_index_checkpoint(offset) } else { None };
        if saved.is_some() {
            self.write_producer_snapshot(&writer);
        }
        Some(CheckpointDraft { offset, base_offset, size, saved })
    }

    /// Makes the next checkpoint save the state again, and a running one save nothing.
    pub(super) fn reset_checkpoint(&self) {
        let mut checkpointed = self.checkpointed.lock();
        **checkpointed = CheckpointState {
            truncations: checkpointed.truncations + 1,
            ..CheckpointState::default()
        };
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
