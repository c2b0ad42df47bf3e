//! Writes and fsyncs the journal file.
//!
//! Each frame uses its own descriptor from its write until the end of its fsync. Linux reports a write error once to each
//! descriptor that was open at the time, so one fsync cannot consume the error that belongs to another. The descriptors
//! also limit the overlap: the frame that takes the last one keeps the lock until it has returned it.
//!
//! A failed flush of the device's cache is reported only to the fsync that has requested it. A later fsync would retry that
//! flush, so a frame also waits for the results of all earlier ones.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::Offset;
use thiserror::Error;

use super::format::{
    BLOCK_BYTES, FrameOrder, JournalHeader, OVERLAPPING_VERSION, PartitionKey, in_blocks,
};
use super::ring::FrameAllocation;
use super::{Journal, new_generation};
use crate::data_dirs::log_dir::is_transient;
use crate::files::is_out_of_descriptors;
use crate::fs::{File, Fs, OpenMode, is_out_of_space, write_all_at};
use crate::lock::{MutexGuard, rank};

/// The most frames whose fsyncs run at the same time.
pub(crate) const OVERLAPPING_FRAMES_MAX: usize = 8;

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

/// The state of the journal file, and the buffer of the frame being built.
#[derive(Debug)]
pub(super) struct JournalFile {
    /// The header in the file if it is open, and otherwise the one that the next frame opens.
    header: JournalHeader,
    /// The number of descriptors, including those in use.
    descriptors: usize,
    filled: u64,
    pub(super) buffer: Vec<u8>,
}

impl JournalFile {
    pub(super) fn new(header: JournalHeader) -> Self {
        Self { header, descriptors: 0, filled: 0, buffer: Vec::new() }
    }

    pub(super) fn generation(&self) -> u64 {
        self.header.generation
    }

    /// Returns the number of bytes after the header that have been written.
    pub(super) fn filled(&self) -> u64 {
        self.filled
    }
}

/// Takes the directory offline after a panic, because the journal's contents are then unknown.
pub(super) struct PanicGuard<'a>(pub(super) &'a Journal);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.is_closed.store(true, Ordering::SeqCst);
            self.0.dir.take_offline("panic while writing the journal");
        }
    }
}

/// An entry of a frame that invalidates earlier bytes of a partition.
#[derive(Clone, Copy)]
pub(super) struct Invalidation {
    pub(super) key: PartitionKey,
    pub(super) durable_end: Offset,
    /// All segments are invalidated, so the partition becomes clean.
    pub(super) covers_all: bool,
}

/// A frame that has been written. Dropping it before it is durable closes the journal, and fails the later frames.
#[must_use = "the frame is not durable"]
pub(crate) struct UnsyncedFrame<'a> {
    guard: PanicGuard<'a>,
    lock: Option<MutexGuard<'a, JournalFile, rank::JournalFile>>,
    descriptor: Arc<dyn File>,
    order: FrameOrder,
    /// The dirty table learns of these once they are durable, because it then lets the segments change.
    invalidated: Vec<Invalidation>,
    is_durable: bool,
}

impl<'a> UnsyncedFrame<'a> {
    pub(super) fn new(
        guard: PanicGuard<'a>,
        lock: MutexGuard<'a, JournalFile, rank::JournalFile>,
        descriptor: Arc<dyn File>,
        order: FrameOrder,
        invalidated: Vec<Invalidation>,
    ) -> Self {
        Self { guard, lock: Some(lock), descriptor, order, invalidated, is_durable: false }
    }

    /// Lets the next frame be written during this one's fsync if that is possible, and returns whether it is.
    pub(crate) fn admit_next(&mut self) -> bool {
        // The next frame must not be drafted from a table that lacks the invalidations.
        if self.invalidated.is_empty() && !self.guard.0.descriptors.lock().is_empty() {
            self.lock = None;
        }
        self.lock.is_none()
    }

    /// Makes this frame durable. It waits for the earlier frames, so this thread must not own any of them.
    pub(crate) fn sync(mut self) -> Result<(), CommitError> {
        let journal = self.guard.0;
        let sequence = self.order.sequence;
        self.sync_file()?;
        let mut table = journal.frame_ended.lock_after_io(&journal.dirty_table, |table| {
            !table.is_synced_before(sequence) && !journal.is_closed()
        });
        if journal.is_closed() {
            let source = io::Error::other("a concurrent write or fsync of the file has failed");
            return Err(journal.io_error("sync", source));
        }
        table.on_frame_synced(self.order);
        for &Invalidation { key, durable_end, covers_all } in &self.invalidated {
            table.mark_invalidated(key, durable_end, covers_all, sequence);
        }
        drop(table);
        self.is_durable = true;
        if let Some(state) = &mut self.lock {
            journal.open_more_descriptors(state);
        }
        Ok(())
    }

    /// Fsyncs the file through this frame's descriptor.
    pub(super) fn sync_file(&self) -> Result<(), CommitError> {
        self.descriptor.sync_data().map_err(|error| self.guard.0.fail("sync", error))
    }
}

impl Drop for UnsyncedFrame<'_> {
    fn drop(&mut self) {
        let journal = self.guard.0;
        if !self.is_durable {
            // The lock keeps a waiter from missing the wakeup.
            let _table = journal.dirty_table.lock();
            journal.is_closed.store(true, Ordering::SeqCst);
        }
        journal.descriptors.lock().push(Arc::clone(&self.descriptor));
        journal.frame_ended.notify_all();
    }
}

impl Journal {
    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Rejects further writes, and returns the error that takes the directory offline.
    pub(super) fn fail(&self, action: &str, source: io::Error) -> CommitError {
        self.is_closed.store(true, Ordering::SeqCst);
        self.io_error(action, source)
    }

    pub(super) fn io_error(&self, action: &str, source: io::Error) -> CommitError {
        CommitError::Io { action: format!("cannot {action} {}", self.path.display()), source }
    }

    /// Writes the frame in the buffer to `slot`, and returns the descriptor for its fsync.
    pub(super) fn write_buffer(
        &self,
        state: &mut JournalFile,
        slot: FrameAllocation,
    ) -> io::Result<Arc<dyn File>> {
        let idle = self.descriptors.lock().pop();
        if let Some(file) = idle {
            let written = self.write_through(&*file, state, slot);
            return written
                .inspect_err(|_| self.descriptors.lock().push(Arc::clone(&file)))
                .map(|()| file);
        }
        assert_eq!(state.descriptors, 0, "the user of the last descriptor keeps the lock");
        let file = self.fs.open(&self.path, OpenMode::Create)?;
        let bytes = file.len()?.saturating_sub(BLOCK_BYTES);
        state.filled = bytes - bytes % BLOCK_BYTES;
        self.write_through(&*file, state, slot)?;
        // An attempt that hit a full disk may have created the file without an fsync of its name.
        self.fs.sync_dir(self.dir.path()).inspect_err(|error| {
            // Without a file descriptor, no fsync was attempted.
            self.is_closed.fetch_or(!is_out_of_descriptors(error), Ordering::SeqCst);
        })?;
        state.descriptors = 1;
        Ok(file)
    }

    fn write_through(
        &self,
        file: &dyn File,
        state: &mut JournalFile,
        slot: FrameAllocation,
    ) -> io::Result<()> {
        let version =
            if self.is_overlap_allowed() { OVERLAPPING_VERSION } else { state.header.version };
        let header = JournalHeader { version, is_open: true, ..state.header };
        if header != state.header {
            write_at(file, &header.encode(), 0).inspect_err(|_| {
                // The file has no live data, and a partial header would look like corruption.
                if !state.header.is_open && file.set_len(0).is_ok() {
                    state.filled = 0;
                }
            })?;
        }
        while state.filled < slot.filled {
            let bytes = (slot.filled - state.filled).min(ZEROS.len() as u64);
            write_at(file, &ZEROS[..bytes as usize], BLOCK_BYTES + state.filled)?;
            state.filled += bytes;
        }
        write_at(file, &state.buffer, BLOCK_BYTES + slot.position)?;
        state.header = header;
        Ok(())
    }

    /// Opens the descriptors that let frames overlap. The header must be durable. No frame may be unsynced, because a new
    /// descriptor misses the errors that others have reported.
    fn open_more_descriptors(&self, state: &mut JournalFile) {
        if state.descriptors == 1 && state.header.version == OVERLAPPING_VERSION {
            let open = |_| self.fs.open(&self.path, OpenMode::ReadWrite).ok();
            let opened: Vec<_> = (1..OVERLAPPING_FRAMES_MAX).map_while(open).collect();
            state.descriptors += opened.len();
            self.descriptors.lock().extend(opened);
        }
    }

    /// Resets the journal if no partition is dirty. The next frame repeats the durable end offsets; a power failure
    /// before it leaves only the recovery points.
    pub(super) fn restart(&self) -> Result<(), CommitError> {
        let mut state = self.file.lock();
        if self.is_closed() || !self.dirty_partitions().is_empty() {
            return Ok(());
        }
        let idle = self.descriptors.lock().last().cloned();
        let file = match idle.map_or_else(|| self.fs.open(&self.path, OpenMode::ReadWrite), Ok) {
            Ok(file) => file,
            Err(error) if is_transient(&error) => return Err(CommitError::Full),
            Err(source) => return Err(self.io_error("open", source)),
        };
        start_new_generation(&mut state, &*file)
            .map_err(|source| self.fail("write the header of", source))?;
        self.dirty_table.lock().restart();
        Ok(())
    }

    /// Marks the journal as empty and rejects further writes. All files in the directory must be durable.
    pub(crate) fn close(&self) -> Result<(), CommitError> {
        let state = self.file.lock();
        let was_failed = self.is_closed.swap(true, Ordering::SeqCst);
        if was_failed || !state.header.is_open {
            return Ok(());
        }
        let header = JournalHeader { is_open: false, bytes_from: 0, ..state.header };
        let closed = rewrite_header(&*self.fs, &self.path, header);
        closed.map_err(|source| self.io_error("write the header of", source))
    }
}

/// Invalidates all frames by starting a new generation.
fn start_new_generation(state: &mut JournalFile, file: &dyn File) -> io::Result<()> {
    let generation = new_generation()?;
    state.header = JournalHeader { is_open: true, generation, bytes_from: 0, ..state.header };
    match write_at(file, &state.header.encode(), 0) {
        Ok(()) => {}
        // On some file systems even an overwrite needs space. An empty file has the same meaning and leaves no partial
        // header.
        Err(error) if is_out_of_space(&error) => {
            file.set_len(0)?;
            state.header.is_open = false;
            state.filled = 0;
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
