//! Builds, writes and fsyncs frames, then updates the dirty table.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};
use thiserror::Error;

use super::dirty_table::{DurableEndNote, FrameDraft};
use super::format::{
    BLOCK_BYTES, EntryHead, EntryKind, FRAME_HEAD_BYTES, JournalHeader, PartitionKey, finish_frame,
    in_blocks,
};
use super::ring::{FrameAllocation, FrameRing};
use super::{Journal, new_generation};
use crate::data_dirs::log_dir::is_transient;
use crate::files::is_out_of_descriptors;
use crate::fs::{File, Fs, OpenMode, is_out_of_space, write_all_at};
use crate::lock::{MutexGuard, rank};

/// A frame buffer that has grown beyond this size is freed after a frame of less than 1/64 of it.
const BUFFER_KEPT_BYTES: usize = 2 << 20;
/// Maximum number of partitions that one frame invalidates, which bounds its size.
const INVALIDATIONS_MAX: usize = 1024;
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// An error committing a frame.
#[derive(Debug, Error)]
pub(crate) enum CommitError {
    /// The journal or the disk is full. No data is lost, because the logs fsync their own files instead.
    #[error("the journal is full")]
    Full,
    /// A permanent failure of the log directory.
    #[error("{action}: {source}")]
    Io { action: String, source: io::Error },
}

/// The journal file and the buffer of the frame being built.
#[derive(Debug, Default)]
pub(super) struct JournalFile {
    file: Option<Arc<dyn File>>,
    generation: u64,
    /// The header on disk marks this generation as live.
    is_open: bool,
    /// No more writes are allowed, after a clean shutdown or a failed write or fsync.
    pub(super) is_closed: bool,
    filled: u64,
    buffer: Vec<u8>,
}

impl JournalFile {
    pub(super) fn new(generation: u64, is_open: bool) -> Self {
        Self { generation, is_open, ..Self::default() }
    }
}

/// New bytes of one segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirtyRange<'a> {
    pub(crate) key: PartitionKey,
    pub(crate) topic: &'a Arc<str>,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) segment_base: Offset,
    pub(crate) position: u64,
    pub(crate) bytes: usize,
    /// The offset range of the bytes. `end_offset` is exclusive.
    pub(crate) base_offset: Offset,
    pub(crate) end_offset: Offset,
}

/// A frame being built. Dropping it without a commit discards it.
pub(crate) struct Frame<'a> {
    journal: &'a Journal,
    file: MutexGuard<'a, JournalFile, rank::JournalFile>,
    entries: u32,
    dirtied: Vec<(PartitionKey, Arc<str>, Offset, u64)>,
    invalidated: Vec<Invalidation>,
    /// The frame frees space, so it may use the reserve.
    uses_reserve: bool,
}

#[derive(Clone, Copy)]
struct Invalidation {
    key: PartitionKey,
    durable_end: Offset,
    /// All segments are invalidated, so the partition becomes clean.
    covers_all: bool,
}

impl Journal {
    /// Starts a frame, waiting for any frame that is being written.
    pub(crate) fn begin_frame(&self) -> Frame<'_> {
        let mut file = self.file.lock();
        file.buffer.clear();
        file.buffer.resize(FRAME_HEAD_BYTES, 0);
        Frame {
            journal: self,
            file,
            entries: 0,
            dirtied: Vec::new(),
            invalidated: Vec::new(),
            uses_reserve: false,
        }
    }

    /// Invalidates all journaled bytes of a partition before a truncation and sets its durable end offset. The data to
    /// keep must already be fsynced.
    pub(crate) fn invalidate_all(
        &self,
        key: PartitionKey,
        topic: &Arc<str>,
        durable_end: Offset,
    ) -> Result<(), CommitError> {
        let mut frame = self.begin_frame();
        frame.invalidate(key, topic, Offset::MAX, Some(durable_end));
        frame.commit_invalidations()
    }

    /// Invalidates the journaled bytes of the segments below `segment_base` before they are replaced. They must already
    /// be fsynced.
    pub(crate) fn invalidate_segments(
        &self,
        key: PartitionKey,
        topic: &Arc<str>,
        segment_base: Offset,
    ) -> Result<(), CommitError> {
        let mut frame = self.begin_frame();
        frame.invalidate(key, topic, segment_base, None);
        frame.commit_invalidations()
    }

    /// Invalidates all entries of a partition that moves into this log directory or is recreated in it, unless
    /// `is_incoming` has become false. Live frames may hold entries from an earlier log of the partition.
    pub(crate) fn invalidate_incoming(
        &self,
        key: PartitionKey,
        topic: &Arc<str>,
        is_incoming: &dyn Fn() -> bool,
    ) -> Result<(), CommitError> {
        let mut frame = self.begin_frame();
        if !is_incoming() {
            return Ok(());
        }
        frame.add_invalidation(key, topic, Offset::MAX, Offset::ZERO);
        frame.commit()
    }

    /// Like [`Journal::invalidate_all`] with a durable end offset of 0, for many partitions. Skips dirty partitions,
    /// which must be flushed first.
    pub(crate) fn invalidate_many(
        &self,
        partitions: &[(PartitionKey, Arc<str>)],
    ) -> Result<(), CommitError> {
        for partitions in partitions.chunks(INVALIDATIONS_MAX) {
            // No partition can become dirty meanwhile, because that requires a frame.
            let mut frame = self.begin_frame();
            for (key, topic) in partitions.iter().filter(|(key, _)| !self.is_dirty(*key)) {
                frame.invalidate(*key, topic, Offset::MAX, Some(Offset::ZERO));
            }
            frame.commit_invalidations()?;
        }
        Ok(())
    }

    /// Writes the pending durable end offsets.
    pub(crate) fn write_durable_ends(&self) -> Result<(), CommitError> {
        while self.has_unwritten_ends() {
            self.begin_frame().commit()?;
        }
        Ok(())
    }

    /// Frees the space of frames that are no longer needed, using the reserve if necessary.
    pub(crate) fn reclaim_space(&self) -> Result<(), CommitError> {
        // The durable end offsets of many partitions need several frames. Freeing those too would never end.
        let end = self.last_sequence() + 1;
        loop {
            let mut frame = self.begin_frame();
            if !self.dirty_table.lock().can_move_tail(end) {
                return Ok(());
            }
            frame.uses_reserve = true;
            match frame.commit() {
                Ok(()) => {}
                // With very many partitions, their durable end offsets do not fit into the reserve.
                Err(CommitError::Full) => return self.restart(),
                Err(error) => return Err(error),
            }
        }
    }

    /// Resets the journal if no partition is dirty. The next frame repeats the durable end offsets; a power failure
    /// before it leaves only the recovery points.
    fn restart(&self) -> Result<(), CommitError> {
        let mut state = self.file.lock();
        if state.is_closed || !self.dirty_partitions().is_empty() {
            return Ok(());
        }
        let file = match &state.file {
            Some(file) => Arc::clone(file),
            None => match self.fs.open(&self.path, OpenMode::ReadWrite) {
                Ok(file) => file,
                Err(error) if is_transient(&error) => return Err(CommitError::Full),
                Err(source) => return Err(self.io_error("open", source)),
            },
        };
        if let Err(source) = start_new_generation(&mut state, &*file) {
            state.is_closed = true;
            return Err(self.io_error("write the header of", source));
        }
        self.dirty_table.lock().restart();
        Ok(())
    }

    /// Marks the journal as empty and rejects further writes. All files in the directory must be durable.
    pub(crate) fn close(&self) -> Result<(), CommitError> {
        let mut file = self.file.lock();
        let was_failed = std::mem::replace(&mut file.is_closed, true);
        if was_failed || !file.is_open {
            return Ok(());
        }
        let header = JournalHeader { is_open: false, generation: file.generation, bytes_from: 0 };
        let closed = rewrite_header(&*self.fs, &self.path, header);
        closed.map_err(|source| self.io_error("write the header of", source))
    }

    fn open_file(&self, state: &mut JournalFile) -> io::Result<Arc<dyn File>> {
        let file = self.fs.open(&self.path, OpenMode::Create)?;
        let bytes = file.len()?.saturating_sub(BLOCK_BYTES);
        state.filled = bytes - bytes % BLOCK_BYTES;
        Ok(file)
    }

    pub(super) fn io_error(&self, action: &str, source: io::Error) -> CommitError {
        CommitError::Io { action: format!("cannot {action} {}", self.path.display()), source }
    }
}

impl Frame<'_> {
    /// Adds a range of a segment, whose bytes `read` fills in. On an error the frame is unchanged.
    pub(crate) fn add(
        &mut self,
        dirty: &DirtyRange<'_>,
        read: impl FnOnce(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let head = EntryHead {
            leader_epoch: dirty.leader_epoch,
            segment_base: dirty.segment_base,
            position: dirty.position,
            base_offset: dirty.base_offset,
            ..EntryHead::new(EntryKind::Bytes, dirty.key, dirty.topic, dirty.end_offset)
        };
        let buffer = &mut self.file.buffer;
        let before = buffer.len();
        head.encode(dirty.bytes, buffer);
        let start = buffer.len();
        buffer.resize(start + dirty.bytes, 0);
        if let Err(error) = read(&mut buffer[start..]) {
            buffer.truncate(before);
            return Err(error);
        }
        self.entries += 1;
        self.dirtied.push((
            dirty.key,
            Arc::clone(dirty.topic),
            dirty.end_offset,
            dirty.bytes as u64,
        ));
        Ok(())
    }

    /// Writes and fsyncs the frame. It is durable if this returns `Ok`.
    pub(crate) fn commit(mut self) -> Result<(), CommitError> {
        // A second copy of the records would use up the reserved space of a full disk.
        if self.file.is_closed || !self.dirtied.is_empty() && self.journal.dir.is_full() {
            return Err(CommitError::Full);
        }
        let draft = self.draft();
        for DurableEndNote { key, topic, durable_end } in &draft.notes {
            self.add_head(EntryHead::new(EntryKind::DurableEnd, *key, topic, *durable_end));
        }
        let entries = self.entries;
        let generation = self.file.generation;
        finish_frame(&mut self.file.buffer, entries, generation, draft.sequence, draft.tail);
        let bytes = self.file.buffer.len() as u64;
        let mut slot = self.allocate(FrameRing::allocate, bytes).ok_or(CommitError::Full)?;
        let mut written = self.write(slot);
        if matches!(&written, Err(FrameWriteError::Write(error)) if is_out_of_space(error))
            && self.file.filled < slot.filled
            && let Some(at_start) = self.allocate(FrameRing::allocate_at_start, bytes)
        {
            slot = at_start;
            written = self.write(at_start);
        }
        match written {
            Ok(()) => {}
            Err(FrameWriteError::Write(error)) if is_transient(&error) => {
                tracing::warn!(
                    path = %self.journal.path.display(), %error,
                    "The journal cannot grow; fsyncing segment files instead"
                );
                return Err(CommitError::Full);
            }
            Err(FrameWriteError::Write(source)) => {
                self.file.is_closed = true;
                return Err(self.journal.io_error("write", source));
            }
            Err(FrameWriteError::Sync(source)) => {
                self.file.is_closed = true;
                return Err(self.journal.io_error("sync", source));
            }
        }
        self.record_commit(&draft, slot, bytes);
        Ok(())
    }

    fn allocate(
        &self,
        find: fn(&FrameRing, u64, u64) -> Option<FrameAllocation>,
        bytes: u64,
    ) -> Option<FrameAllocation> {
        let table = self.journal.dirty_table.lock();
        find(&table.ring, bytes, if self.uses_reserve { 0 } else { table.ring.reserve() })
    }

    /// Commits the frame, unless no invalidation was needed.
    fn commit_invalidations(self) -> Result<(), CommitError> {
        if self.invalidated.is_empty() { Ok(()) } else { self.commit() }
    }

    /// Invalidates the segments below the base offset `below` if necessary. An `end` replaces the durable end offset.
    fn invalidate(&mut self, key: PartitionKey, topic: &str, below: Offset, end: Option<Offset>) {
        let needed = self.journal.dirty_table.lock().needs_invalidation(key, end);
        if let Some(durable_end) = needed {
            self.add_invalidation(key, topic, below, durable_end);
        }
    }

    fn add_invalidation(&mut self, key: PartitionKey, topic: &str, below: Offset, end: Offset) {
        let head = EntryHead::new(EntryKind::Invalidate, key, topic, end);
        self.add_head(EntryHead { segment_base: below, ..head });
        self.invalidated.push(Invalidation {
            key,
            durable_end: end,
            covers_all: below == Offset::MAX,
        });
    }

    /// Returns the dirty table's draft without the partitions that this frame already covers.
    fn draft(&self) -> FrameDraft {
        let mut draft = self.journal.dirty_table.lock().draft();
        let is_in_frame = |key: PartitionKey| {
            self.invalidated.iter().any(|invalidation| invalidation.key == key)
                || self.dirtied.iter().any(|(dirtied, ..)| *dirtied == key)
        };
        draft.notes.retain(|note| !is_in_frame(note.key));
        draft
    }

    fn add_head(&mut self, head: EntryHead<'_>) {
        head.encode(0, &mut self.file.buffer);
        self.entries += 1;
    }

    fn write(&mut self, slot: FrameAllocation) -> Result<(), FrameWriteError> {
        let journal = self.journal;
        let state = &mut *self.file;
        let file = match &state.file {
            Some(file) => Arc::clone(file),
            None => journal.open_file(state).map_err(FrameWriteError::Write)?,
        };
        if !state.is_open {
            let header =
                JournalHeader { is_open: true, generation: state.generation, bytes_from: 0 };
            if let Err(error) = write_at(&*file, &header.encode(), 0) {
                // The file has no live data, and a partial header would look like corruption.
                let _ = file.set_len(0);
                return Err(FrameWriteError::Write(error));
            }
        }
        while state.filled < slot.filled {
            let bytes = (slot.filled - state.filled).min(ZEROS.len() as u64);
            let zeros = &ZEROS[..bytes as usize];
            write_at(&*file, zeros, BLOCK_BYTES + state.filled).map_err(FrameWriteError::Write)?;
            state.filled += bytes;
        }
        let position = BLOCK_BYTES + slot.position;
        write_at(&*file, &state.buffer, position).map_err(FrameWriteError::Write)?;
        file.sync_data().map_err(FrameWriteError::Sync)?;
        // An attempt that hit a full disk may have created the file without an fsync of its name.
        if state.file.is_none() {
            journal.fs.sync_dir(journal.dir.path()).map_err(FrameWriteError::from_dir_sync)?;
        }
        state.is_open = true;
        state.file = Some(file);
        Ok(())
    }

    fn record_commit(mut self, draft: &FrameDraft, slot: FrameAllocation, bytes: u64) {
        {
            let mut table = self.journal.dirty_table.lock();
            table.on_frame_written(draft, slot, bytes);
            for (key, topic, end, bytes) in &self.dirtied {
                table.mark_dirty(*key, topic, *end, *bytes, draft.sequence);
            }
            for &Invalidation { key, durable_end, covers_all } in &self.invalidated {
                table.mark_invalidated(key, durable_end, covers_all, draft.sequence);
            }
        }
        if self.file.buffer.capacity() > BUFFER_KEPT_BYTES.max(64 * self.file.buffer.len()) {
            self.file.buffer = Vec::new();
        }
    }
}

/// After a panic the journal's contents are unknown, so the directory goes offline as after a failed fsync.
impl Drop for Frame<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.file.is_closed = true;
            self.journal.dir.take_offline("panic while writing the journal");
        }
    }
}

enum FrameWriteError {
    Write(io::Error),
    Sync(io::Error),
}

impl FrameWriteError {
    /// Classifies a failed directory fsync. Without a file descriptor, no fsync was attempted.
    fn from_dir_sync(error: io::Error) -> Self {
        if is_out_of_descriptors(&error) { Self::Write(error) } else { Self::Sync(error) }
    }
}

/// Invalidates all frames by starting a new generation.
fn start_new_generation(state: &mut JournalFile, file: &dyn File) -> io::Result<()> {
    let generation = new_generation()?;
    let header = JournalHeader { is_open: true, generation, bytes_from: 0 };
    match write_at(file, &header.encode(), 0) {
        Ok(()) => state.generation = generation,
        // On some file systems even an overwrite needs space. An empty file has the same meaning and leaves no partial
        // header.
        Err(error) if is_out_of_space(&error) => {
            file.set_len(0)?;
            *state = JournalFile::new(generation, false);
        }
        Err(error) => return Err(error),
    }
    file.sync_data()
}

/// Durably replaces the header of an existing journal.
pub(super) fn rewrite_header(fs: &dyn Fs, path: &Path, header: JournalHeader) -> io::Result<()> {
    let file = fs.open(path, OpenMode::ReadWrite)?;
    write_at(&*file, &header.encode(), 0)?;
    file.sync_data()
}

fn write_at(file: &dyn File, bytes: &[u8], position: u64) -> io::Result<()> {
    debug_assert_eq!(position % BLOCK_BYTES, 0);
    debug_assert_eq!(in_blocks(bytes.len()), bytes.len() as u64);
    write_all_at(file, &mut [IoSlice::new(bytes)], position)
}
