//! One segment of a log: a `.log` file of record batches with its sparse indexes.
//!
//! Only the last segment of a log, the active one, is written, by one writer at a time (the log's
//! lock sees to that); any number of readers read at the same time. Readers may read `size` bytes
//! and no more: it is published after the bytes have been written.
//!
//! A segment has no file until the first append, and its files are open only while they are used,
//! so that many partitions cost little (see [`kept`]).

pub(crate) mod aborted;
pub(crate) mod cleaned;
pub(crate) mod index;
mod indexes;
pub(crate) mod kept;
pub(crate) mod open_files;
pub(crate) mod recover;
pub(crate) mod saved;
pub(crate) mod scan;
pub(crate) mod search;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use protocol_codec::records::BatchHeader;
use thiserror::Error;

use crate::files::names::LOG_SUFFIX;
use crate::fs::{File, Fs, OpenMode, end_at, write_all_at};
use aborted::Aborted;
use indexes::Indexes;
use kept::{SegmentDir, SegmentFiles};
use open_files::{Handle, OpenFile};

/// "No timestamp", as in record batches.
pub(crate) const NO_TIMESTAMP: i64 = -1;

/// Why a segment could not be read.
#[derive(Debug, Error)]
pub enum SegmentError {
    /// The operating system failed.
    #[error("cannot read {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The bytes are not what was written.
    #[error("{} is corrupt at position {position}: {reason}", path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
}

/// A timestamp and the offset it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampOffset {
    pub(crate) timestamp: i64,
    pub(crate) offset: i64,
}

/// What a segment has to know of a batch that is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchFacts {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    pub(crate) size: u64,
}

impl From<&BatchHeader> for BatchFacts {
    fn from(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            size: header.size() as u64,
        }
    }
}

/// One segment; shared by its writer and its readers.
#[derive(Debug)]
pub(crate) struct Segment {
    base_offset: i64,
    files: Arc<SegmentFiles>,
    log: Handle,
    /// The `.log` file of a segment that was pinned.
    _pinned: OnceLock<Arc<OpenFile>>,
    /// The `.log` file is there, open or not.
    has_file: AtomicBool,
    /// Bytes of whole batches in the `.log` file.
    size: AtomicU64,
    /// When this process first asked whether to roll it.
    created_ms: OnceLock<i64>,
    indexes: RwLock<Indexes>,
    aborted: RwLock<Aborted>,
}

/// `offset` relative to `base_offset`, if an index entry can hold it. Kafka reads the field as a
/// signed number, so only half of its range is used.
pub(crate) fn relative(base_offset: i64, offset: i64) -> Option<u32> {
    let relative = i32::try_from(offset.checked_sub(base_offset)?).ok()?;
    u32::try_from(relative).ok()
}

impl Segment {
    /// A segment without files: they come with the first append.
    pub(crate) fn new(dir: Arc<SegmentDir>, base_offset: i64) -> Self {
        Self {
            base_offset,
            files: SegmentFiles::new(dir, base_offset),
            log: Handle::default(),
            _pinned: OnceLock::new(),
            has_file: AtomicBool::new(false),
            size: AtomicU64::new(0),
            created_ms: OnceLock::new(),
            indexes: RwLock::new(Indexes::empty(base_offset, true)),
            aborted: RwLock::new(Aborted::NONE),
        }
    }

    /// A segment that was found on the disk. Nothing is opened or checked yet.
    pub(crate) fn existing(
        fs: &dyn Fs,
        dir: Arc<SegmentDir>,
        base_offset: i64,
    ) -> io::Result<Self> {
        let mut segment = Self::new(dir, base_offset);
        let metadata = fs.metadata(&segment.path(LOG_SUFFIX))?;
        segment.size = AtomicU64::new(metadata.len);
        segment.has_file = AtomicBool::new(true);
        segment.indexes = RwLock::new(Indexes::empty(base_offset, false));
        segment.aborted = RwLock::new(Aborted::OnDisk);
        Ok(segment)
    }

    pub(crate) fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// Bytes that may be read.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    pub(crate) fn path(&self, suffix: &str) -> PathBuf {
        self.files.path(suffix)
    }

    /// The `.log` file, opened now if it was not. Whoever holds it may go on with it, whatever
    /// becomes of the segment.
    pub(crate) fn file(&self, fs: &dyn Fs) -> Result<Arc<dyn File>, SegmentError> {
        self.open(fs).map_err(|error| self.io_error(error))
    }

    /// As [`Segment::file`].
    pub(crate) fn open(&self, fs: &dyn Fs) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.log.get() {
            return Ok(file);
        }
        let open = || fs.open(&self.path(LOG_SUFFIX), OpenMode::ReadWrite);
        Ok(self.files.open(&self.log, &open)?)
    }

    /// Opens what readers need and keeps it for them: the files are about to lose their names,
    /// and others may get these, while the segment is still in the log's row.
    pub(crate) fn pin(&self, fs: &dyn Fs) -> Result<(), SegmentError> {
        let open = || fs.open(&self.path(LOG_SUFFIX), OpenMode::ReadWrite);
        let failed = |error| self.io_error(error);
        let file = self.files.open(&self.log, &open).map_err(failed)?;
        self._pinned.get_or_init(|| file);
        drop(self.indexes(fs)?);
        let mut indexes = self.indexes.write();
        indexes.offsets = indexes.offsets.to_memory().map_err(failed)?;
        indexes.times = indexes.times.to_memory().map_err(failed)?;
        drop(indexes);
        self.pin_aborted(fs)
    }

    /// Opens nothing from now on: the files are about to lose their names, and the segment has
    /// left the log's row. Whoever has a file open goes on with it.
    pub(crate) fn retire(&self) {
        self.files.retire();
        self.log.close();
    }

    /// Whether somebody looks at the indexes, or makes them.
    #[cfg(test)]
    pub(crate) fn is_locked(&self) -> bool {
        self.indexes.try_write().is_none() || self.aborted.try_write().is_none()
    }

    /// Whether the `.log` file is there, open or not. It comes with the first append.
    pub(crate) fn has_file(&self) -> bool {
        self.has_file.load(Ordering::Acquire)
    }

    /// Makes the `.log` file of a new segment. Returns whether it was made.
    pub(crate) fn create_file(&self, fs: &dyn Fs) -> io::Result<bool> {
        if self.has_file() {
            return Ok(false);
        }
        self.files.open(&self.log, &|| {
            let file = fs.open(&self.path(LOG_SUFFIX), OpenMode::Create)?;
            // A leftover of an earlier log under the same name must not shine through.
            end_at(&*file, self.size())?;
            Ok(file)
        })?;
        self.has_file.store(true, Ordering::Release);
        Ok(true)
    }

    /// Writes batches behind the others, together. Called by the log's one writer, after `create_file`.
    ///
    /// On an error the file is cut back; if that fails too, the error says so and what is behind
    /// `size` is not known: the caller must not write here again.
    pub(crate) fn append(
        &self,
        fs: &dyn Fs,
        parts: &mut [IoSlice<'_>],
        batches: &[BatchFacts],
        index_interval_bytes: u64,
    ) -> Result<(), WriteError> {
        let mut position = self.size.load(Ordering::Relaxed);
        let size: u64 = batches.iter().map(|batch| batch.size).sum();
        debug_assert_eq!(parts.iter().map(|part| part.len() as u64).sum::<u64>(), size);
        debug_assert!(batches.iter().all(|batch| batch.base_offset >= self.base_offset));
        let file = self.open(fs).map_err(|error| WriteError { error, cut_back: true })?;
        if let Err(error) = write_all_at(&*file, parts, position) {
            let cut_back = file.set_len(position).is_ok();
            return Err(WriteError { error, cut_back });
        }
        let mut indexes = self.indexes.write();
        for batch in batches {
            indexes.note(self.base_offset, batch, position, index_interval_bytes);
            position += batch.size;
        }
        drop(indexes);
        self.size.store(position, Ordering::Release);
        Ok(())
    }

    /// When the segment came into being, as far as this process knows.
    pub(crate) fn created_ms(&self, now_ms: i64) -> i64 {
        *self.created_ms.get_or_init(|| now_ms)
    }

    /// Makes the bytes durable that this process had written before the call.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.log.sync()
    }

    /// Makes all bytes of the file durable, also what an earlier process has written.
    pub(crate) fn sync_whole(&self, fs: &dyn Fs) -> io::Result<()> {
        self.open(fs)?.sync_data()
    }

    /// Sets the number of bytes that may be read, after the file was cut to it.
    pub(crate) fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Release);
    }
}

impl std::fmt::Display for Segment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.path(LOG_SUFFIX).display())
    }
}

/// A failed append.
#[derive(Debug)]
pub(crate) struct WriteError {
    pub(crate) error: io::Error,
    /// Whether the file ends where it did before.
    pub(crate) cut_back: bool,
}
