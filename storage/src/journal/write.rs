//! Builds frames, finds space for them, and updates the dirty table.

use std::io;
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset};

use super::Journal;
use super::dirty_table::{DurableEndNote, FrameDraft};
use super::file::{CommitError, Invalidation, JournalFile, PanicGuard, UnsyncedFrame};
use super::format::{EntryHead, EntryKind, FRAME_HEAD_BYTES, PartitionKey, finish_frame};
use super::ring::{FrameAllocation, FrameRing};
use crate::data_dirs::log_dir::is_transient;
use crate::fs::is_out_of_space;
use crate::lock::{MutexGuard, rank};

/// A frame buffer that has grown beyond this size is freed after a frame of less than 1/64 of it.
const BUFFER_KEPT_BYTES: usize = 2 << 20;
/// Maximum number of partitions that one frame invalidates, which bounds its size.
const INVALIDATIONS_MAX: usize = 1024;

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
    /// These are the first bytes of a log whose files are not durable. See [`super::creation`].
    pub(crate) creates_log: bool,
}

/// A frame being built. Dropping it without a commit discards it.
pub(crate) struct Frame<'a> {
    journal: &'a Journal,
    /// It is dropped before the lock.
    guard: PanicGuard<'a>,
    file: MutexGuard<'a, JournalFile, rank::JournalFile>,
    entries: u32,
    dirtied: Vec<(PartitionKey, Arc<str>, Offset, u64)>,
    created: Vec<PartitionKey>,
    invalidated: Vec<Invalidation>,
    /// The frame frees space, so it may use the reserve.
    uses_reserve: bool,
}

impl Journal {
    /// Starts a frame, waiting for any frame that is being written.
    pub(crate) fn begin_frame(&self) -> Frame<'_> {
        let mut file = self.file.lock();
        file.buffer.clear();
        file.buffer.resize(FRAME_HEAD_BYTES, 0);
        Frame {
            journal: self,
            guard: PanicGuard(self),
            file,
            entries: 0,
            dirtied: Vec::new(),
            created: Vec::new(),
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
        self.invalidate_selected(partitions, |key| !self.is_dirty(key))
    }

    /// Invalidates those partitions of a deleted topic whose files a replay could create. Their records need no flush.
    pub(crate) fn abandon_creations(
        &self,
        partitions: &[(PartitionKey, Arc<str>)],
    ) -> Result<(), CommitError> {
        // Most deletions need not wait for a frame.
        if !partitions.iter().any(|(key, _)| self.may_recreate(*key)) {
            return Ok(());
        }
        self.invalidate_selected(partitions, |key| self.may_recreate(key))
    }

    fn invalidate_selected(
        &self,
        partitions: &[(PartitionKey, Arc<str>)],
        is_selected: impl Fn(PartitionKey) -> bool,
    ) -> Result<(), CommitError> {
        for partitions in partitions.chunks(INVALIDATIONS_MAX) {
            // No partition can become dirty meanwhile, because that requires a frame.
            let mut frame = self.begin_frame();
            for (key, topic) in partitions.iter().filter(|(key, _)| is_selected(*key)) {
                frame.invalidate(*key, topic, Offset::MAX, Some(Offset::ZERO));
            }
            frame.commit_invalidations()?;
        }
        Ok(())
    }

    /// Writes the pending durable end offsets. After a burst of overlapping frames, it also records that those are durable.
    pub(crate) fn write_durable_ends(&self) -> Result<(), CommitError> {
        while self.has_unwritten_ends() {
            self.begin_frame().commit()?;
        }
        if self.dirty_table.lock().has_unconfirmed_frames() {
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
}

impl<'a> Frame<'a> {
    /// Adds a range of a segment, whose bytes `read` fills in. On an error the frame is unchanged.
    pub(crate) fn add(
        &mut self,
        dirty: &DirtyRange<'_>,
        read: impl FnOnce(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let kind = if dirty.creates_log { EntryKind::Create } else { EntryKind::Bytes };
        let head = EntryHead {
            leader_epoch: dirty.leader_epoch,
            segment_base: dirty.segment_base,
            position: dirty.position,
            base_offset: dirty.base_offset,
            ..EntryHead::new(kind, dirty.key, dirty.topic, dirty.end_offset)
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
        self.created.extend(dirty.creates_log.then_some(dirty.key));
        self.dirtied.push((
            dirty.key,
            Arc::clone(dirty.topic),
            dirty.end_offset,
            dirty.bytes as u64,
        ));
        Ok(())
    }

    /// Writes and fsyncs the frame, before any other frame is written. It is durable if this returns `Ok`.
    pub(crate) fn commit(self) -> Result<(), CommitError> {
        self.write()?.sync()
    }

    /// Writes the frame. The partitions are dirty from now on, and no other frame is written until the result allows it.
    pub(crate) fn write(mut self) -> Result<UnsyncedFrame<'a>, CommitError> {
        let journal = self.journal;
        // A second copy of the records would use up the reserved space of a full disk.
        if journal.is_closed() || !self.dirtied.is_empty() && journal.dir.is_full() {
            return Err(CommitError::Full);
        }
        let draft = self.draft();
        for DurableEndNote { key, topic, durable_end } in &draft.notes {
            self.add_head(EntryHead::new(EntryKind::DurableEnd, *key, topic, *durable_end));
        }
        let generation = self.file.generation();
        finish_frame(&mut self.file.buffer, self.entries, generation, draft.order);
        let bytes = self.file.buffer.len() as u64;
        let mut slot = self.allocate(FrameRing::allocate, bytes).ok_or(CommitError::Full)?;
        let mut written = journal.write_buffer(&mut self.file, slot);
        if written.as_ref().is_err_and(is_out_of_space)
            && self.file.filled() < slot.filled
            && let Some(at_start) = self.allocate(FrameRing::allocate_at_start, bytes)
        {
            slot = at_start;
            written = journal.write_buffer(&mut self.file, at_start);
        }
        let descriptor = written.map_err(|error| {
            if journal.is_closed() || !is_transient(&error) {
                return journal.fail("write", error);
            }
            tracing::warn!(
                path = %journal.path.display(), %error,
                "The journal cannot grow; fsyncing segment files instead"
            );
            CommitError::Full
        })?;
        self.record(&draft, slot, bytes);
        Ok(UnsyncedFrame::new(self.guard, self.file, descriptor, draft.order, self.invalidated))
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

    fn record(&mut self, draft: &FrameDraft, slot: FrameAllocation, bytes: u64) {
        {
            let mut table = self.journal.dirty_table.lock();
            table.on_frame_written(draft, slot, bytes);
            for (key, topic, end, bytes) in &self.dirtied {
                table.mark_dirty(*key, topic, *end, *bytes, draft.order.sequence);
            }
            self.created.iter().for_each(|key| table.mark_created(*key, draft.order.sequence));
        }
        if self.file.buffer.capacity() > BUFFER_KEPT_BYTES.max(64 * self.file.buffer.len()) {
            self.file.buffer = Vec::new();
        }
    }
}
