//! The redo journal of a log directory, which makes many small appends durable with one fsync.
//!
//! Records are always written to their segment first, so fetches and a restart after `kill -9` never need the journal.
//! But fsyncing a dozen segments for a dozen small batches is slow. Instead, a commit copies the new bytes of all
//! partitions as one *frame* into a preallocated file and fsyncs only that. After a power failure, startup writes the
//! missing bytes back to the segments ([`replay`]) before any log is opened.
//!
//! Guarantee: once [`Frame::commit`] returns `Ok`, startup after a power failure either restores the frame's bytes or
//! fails. It also learns each partition's durable end offset, so corruption before that offset is not mistaken for a
//! torn write.
//!
//! A partition is *dirty* while frames hold bytes that its segments may lack. Fsyncing the segments makes it clean, and
//! frames that are no longer needed are overwritten. When the journal is full, logs fsync their own files instead
//! ([`CommitError::Full`]).
//!
//! Invariants:
//!
//! - Bytes are written to the segment before they enter a frame. The segment's directory entry and
//!   `partition.metadata` are durable before that, unless replay can create them ([`creation`]).
//! - Frames are written one at a time, and an fsync covers all earlier frames. Each frame tells which of them were not
//!   durable yet, so replay can distinguish a torn frame from corruption.
//! - A frame counts as durable only after its own fsync and those of all earlier frames have succeeded.
//! - Before a segment is truncated or replaced, its bytes in the journal are durably *invalidated*
//!   ([`Journal::invalidate_all`]). Replay skips deleted segments and recreated topics, which have a new ID.
//! - A replica that returns to a log directory has the same ID as before, so its earlier entries are invalidated
//!   before its directory is created ([`Journal::invalidate_incoming`]).
//! - A clean shutdown closes the journal, which invalidates all of it.
//!
//! A full disk is temporary: the logs fsync their own files. Any other failed write or fsync takes the log directory
//! offline and is never retried. So does an unreadable or corrupt journal at startup, because it may hold the only copy
//! of acknowledged records.
//!
//! | file | contents |
//! |---|---|
//! | `format.rs` | the on-disk format |
//! | `ring.rs` | space allocation |
//! | `dirty_table.rs` | the frames that each partition needs, and its durable end offset |
//! | `flush_schedule.rs` | the order and pace of flushing dirty partitions |
//! | `write.rs` | building frames |
//! | `creation.rs` | standing in for the files of a new log |
//! | `file.rs` | writing and fsyncing the file |
//! | `erase.rs` | overwriting dead frames |
//! | `replay.rs` | replay at startup |
//! | `pending.rs` | a read-only view of the result of a replay |
//! | `listing.rs` | the contents for `barnabas storage dump` |

mod creation;
mod dirty_table;
mod erase;
mod file;
mod flush_schedule;
mod format;
pub mod listing;
pub mod pending;
mod replay;
mod ring;
#[cfg(test)]
mod tests;
mod write;

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use protocol_codec::Offset;
use thiserror::Error;

use crate::data_dirs::log_dir::LogDir;
use crate::data_dirs::reserve::retry_with_reserve;
use crate::fs::{File, Fs, OpenMode, rewrite_at};
use crate::lock::{Condvar, IoMutex, Mutex, rank};
use crate::random_id::random_uuid;
use dirty_table::DirtyTable;
use file::JournalFile;
use format::{JournalHeader, SERIAL_VERSION};
use replay::ReplayResult;
use ring::FrameRing;

pub(crate) use file::{CommitError, OVERLAPPING_FRAMES_MAX, UnsyncedFrame};
pub(crate) use flush_schedule::ROUND_PARTITIONS;
pub use format::PartitionKey;
pub(crate) use write::{DirtyRange, Frame};

/// The name of the journal in the log directory. Kafka ignores plain files there.
pub const JOURNAL_FILE: &str = "barnabas-journal";

/// A smaller journal would be full all the time.
const CAPACITY_MIN: u64 = 32 << 10;

/// A journal beyond this size takes at most 1/[`DISK_SHARE`] of its disk.
const SMALL_DISK_CAPACITY: u64 = 64 << 20;
const DISK_SHARE: u64 = 32;

/// An error opening or replaying a journal at startup.
#[derive(Debug, Error)]
pub enum JournalError {
    #[error("cannot use the journal {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "{} is corrupt at position {position}: it may hold the only copy of acknowledged records; \
         restore it, or delete it to continue with the data in the segment files",
        path.display()
    )]
    Corrupt { path: PathBuf, position: u64 },
    #[error(
        "{} has format {version}, written by a newer release. Start the newer release again, and do \
         not delete the file: it may hold the only copy of acknowledged records",
        path.display()
    )]
    UnsupportedVersion { path: PathBuf, version: u32 },
}

/// The result of opening and replaying a journal.
#[derive(Debug, Default)]
pub struct JournalStartup {
    /// `None` if the journal is disabled.
    pub journal: Option<Arc<Journal>>,
    /// The durable end offset of each partition before the restart.
    pub durable_ends: HashMap<PartitionKey, Offset>,
    /// Number of segments replayed. `bytes_written` is the number of bytes that they lacked.
    pub segments: usize,
    pub bytes_written: u64,
    /// The first segment of a new log was missing, so the log may lack records that came after its last frame.
    pub has_recreated_logs: bool,
}

/// The journal of one log directory.
#[derive(Debug)]
pub struct Journal {
    fs: Arc<dyn Fs>,
    dir: Arc<LogDir>,
    path: PathBuf,
    /// Held while a frame is written, and during its fsync unless the next frame may overlap it.
    file: IoMutex<JournalFile, rank::JournalFile>,
    /// The descriptors of the file that no frame is using.
    descriptors: Mutex<Vec<Arc<dyn File>>>,
    /// No more writes are allowed, after a clean shutdown or a failed write or fsync.
    is_closed: AtomicBool,
    may_overlap: AtomicBool,
    may_create: AtomicBool,
    dirty_table: Mutex<DirtyTable>,
    /// Wakes the frames that wait for the fsync of an earlier one. Its mutex is `dirty_table`.
    frame_ended: Condvar,
    erasure_requests: Mutex<erase::Requests>,
}

impl Journal {
    /// Opens the journal of `dir` and replays it after an unclean shutdown. Must run before any log is opened.
    ///
    /// The first commit creates the file. A `capacity` of `None` disables the journal, but an existing one is still
    /// replayed.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the journal is corrupt or has a newer format.
    pub fn start(
        fs: &Arc<dyn Fs>,
        dir: &Arc<LogDir>,
        was_clean_shutdown: bool,
        capacity: Option<u64>,
    ) -> Result<JournalStartup, JournalError> {
        let path = dir.path().join(JOURNAL_FILE);
        let failed = |source| JournalError::Io { path: path.clone(), source };
        let found = replay::read_header(&**fs, &path)?;
        let was_open = found.is_some_and(|header| header.is_open);
        let mut replayed = ReplayResult { next_sequence: 1, ..ReplayResult::default() };
        let (version, generation) = match found.filter(|_| was_open && !was_clean_shutdown) {
            Some(header) => {
                replayed = replay::replay(&**fs, dir, &path, header)?;
                (header.version, header.generation)
            }
            None => (SERIAL_VERSION, new_generation().map_err(failed)?),
        };
        // This invalidates the replayed bytes, because their segments may change from now on. The durable end offsets stay
        // valid across another power failure.
        let bytes_from = if was_open { replayed.next_sequence } else { 0 };
        let is_open = was_open && capacity.is_some();
        let header = JournalHeader { version, is_open, generation, bytes_from };
        if was_open {
            retry_with_reserve(&**fs, dir, || file::rewrite_header(&**fs, &path, header))
                .map_err(failed)?;
        } else if let Some(header) = found.filter(|_| !was_clean_shutdown) {
            // The disk may still have the open header, whose frames no truncation would invalidate.
            let file = fs.open(&path, OpenMode::ReadWrite).map_err(failed)?;
            rewrite_at(&*file, &header.encode(), 0)
                .and_then(|()| file.sync_data())
                .map_err(failed)?;
        }
        let ReplayResult { ends, removed, frames, next_sequence, .. } = replayed;
        let ReplayResult { segments, bytes_written, has_recreated_logs, .. } = replayed;
        let durable_ends = ends.iter().map(|(_, end)| (end.key, end.durable_end)).collect();
        let journal = capacity.map(|capacity| {
            let share = fs.space(dir.path()).map_or(0, |space| space.total / DISK_SHARE);
            let capacity = capacity.min(share.next_multiple_of(1 << 20).max(SMALL_DISK_CAPACITY));
            let filled = replay::filled_bytes(&**fs, &path);
            let tail = frames.first().map_or(next_sequence, |first| first.sequence);
            let ring = FrameRing::with_frames(capacity.max(CAPACITY_MIN), filled, frames);
            let table = DirtyTable::replayed(ring, tail, next_sequence, &ends, &removed);
            Arc::new(Self {
                fs: Arc::clone(fs),
                dir: Arc::clone(dir),
                path: path.clone(),
                file: IoMutex::new(JournalFile::new(header)),
                descriptors: Mutex::default(),
                is_closed: AtomicBool::new(false),
                may_overlap: AtomicBool::new(false),
                may_create: AtomicBool::new(false),
                dirty_table: Mutex::new(table),
                frame_ended: Condvar::new(),
                erasure_requests: Mutex::new(Some(next_sequence..=next_sequence)),
            })
        });
        Ok(JournalStartup { journal, durable_ends, segments, bytes_written, has_recreated_logs })
    }

    pub(crate) fn dir(&self) -> &LogDir {
        &self.dir
    }

    /// Lets later frames be written while earlier ones are being fsynced. This needs version 2 of the format, and an operating
    /// system that reports a write error to each descriptor.
    pub(crate) fn allow_overlap(&self) {
        self.may_overlap.store(cfg!(target_os = "linux"), Ordering::Relaxed);
    }

    pub(crate) fn is_overlap_allowed(&self) -> bool {
        self.may_overlap.load(Ordering::Relaxed)
    }

    /// Returns the sequence number of the newest written frame. The segments already contain all bytes of the frames up
    /// to it.
    pub(crate) fn last_sequence(&self) -> u64 {
        self.dirty_table.lock().last_sequence()
    }

    /// Records that the partition's segments durably contain its bytes of all frames up to `sequence`.
    pub(crate) fn mark_flushed(&self, key: PartitionKey, sequence: u64) {
        self.dirty_table.lock().mark_flushed(key, sequence);
    }

    /// Records that the partition's segments are durable up to `durable_end`. The next frame persists this.
    pub(crate) fn note_durable_end(
        &self,
        key: PartitionKey,
        topic: &Arc<str>,
        durable_end: Offset,
    ) {
        self.dirty_table.lock().note_durable_end(key, topic, durable_end);
    }

    /// Stops tracking a deleted partition.
    pub(crate) fn remove(&self, key: PartitionKey) {
        self.dirty_table.lock().remove(key);
    }

    /// Returns whether a replay could find an entry for the partition, even if it has been deleted.
    pub(crate) fn may_contain(&self, key: PartitionKey) -> bool {
        self.dirty_table.lock().may_contain(key)
    }

    pub(crate) fn is_dirty(&self, key: PartitionKey) -> bool {
        self.dirty_table.lock().is_dirty(key)
    }

    /// Returns the dirty partitions, oldest first.
    pub(crate) fn dirty_partitions(&self) -> Vec<PartitionKey> {
        self.dirty_table.lock().dirty_partitions()
    }

    /// See [`flush_schedule::FlushSchedule::expire`].
    pub(crate) fn expire_dirty(&self) {
        self.dirty_table.lock().expire_dirty();
    }

    /// See [`flush_schedule::FlushSchedule::take_expired`].
    pub(crate) fn take_expired_flushes(&self) -> Vec<PartitionKey> {
        self.dirty_table.lock().take_expired_flushes()
    }

    /// See [`flush_schedule::FlushSchedule::take_due`].
    pub(crate) fn take_due_flushes(&self, step: u64) -> Vec<PartitionKey> {
        self.dirty_table.lock().take_due_flushes(step)
    }

    /// Returns whether less than a quarter of the journal is free.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.dirty_table.lock().ring.is_nearly_full()
    }

    /// Returns whether any durable end offset has yet to be written.
    pub(crate) fn has_unwritten_ends(&self) -> bool {
        self.dirty_table.lock().has_unwritten()
    }
}

fn new_generation() -> io::Result<u64> {
    let id = random_uuid()?;
    let (first, _) = id.as_bytes().split_at(8);
    Ok(first.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}
