//! One segment of a log: a `.log` file of record batches with its sparse indexes.
//!
//! Only the last segment of a log, the active segment, is written. The writer lock allows one writer at a time, while
//! any number of readers run concurrently. Readers may read up to `size`, which is published after the bytes are
//! written.
//!
//! To keep partitions cheap, a segment has no file until the first append, and its files are open only while in use
//! (see [`lazy_files`]).
//!
//! [`reader`] parses the batches of a file, and [`verify`] has the rules that they must satisfy.

pub(crate) mod aborted;
pub(crate) mod cleaned;
mod copied;
pub(crate) mod health;
pub(crate) mod index;
pub(crate) mod index_checkpoint;
pub(crate) mod index_checksums;
mod indexes;
pub(crate) mod intact;
pub(crate) mod lazy_files;
pub(crate) mod open_files;
pub(crate) mod overlap;
pub(crate) mod read_ahead;
pub(crate) mod reader;
pub(crate) mod recent;
pub(crate) mod recover;
mod running_checksum;
pub(crate) mod scan;
pub(crate) mod search;
#[cfg(test)]
mod tests;
pub(crate) mod verify;

pub(crate) use indexes::remove_indexes;

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;
use thiserror::Error;

use crate::delay::Delay;
use crate::files::names::LOG_SUFFIX;
use crate::fs::watch::{Latency, run_blocking};
use crate::fs::{File, Fs, OpenMode, WritebackMode, ensure_len, write_all_at};
use crate::lazy_box::LazyBox;
use crate::lock::{RwLock, rank};
use aborted::TxnIndexState;
use health::Health;
use indexes::Indexes;
use lazy_files::{SegmentDir, SegmentFiles};
use open_files::{Handle, OpenFile};
use recent::RecentWrites;
use running_checksum::RunningChecksum;

/// "No timestamp", as in record batches.
pub(crate) const NO_TIMESTAMP: i64 = -1;

/// An error while reading a segment.
#[derive(Debug, Error)]
pub enum SegmentError {
    /// An I/O error.
    #[error("cannot read {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The data is corrupt.
    #[error("{} is corrupt at position {position}: {reason}", path.display())]
    Corrupt { path: PathBuf, position: u64, reason: String },
}

/// A timestamp and the offset it belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampOffset {
    pub(crate) timestamp: i64,
    pub(crate) offset: Offset,
}

/// The fields of an appended batch that the indexes need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchInfo {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: i64,
    pub(crate) size: u64,
}

impl From<&BatchHeader> for BatchInfo {
    fn from(header: &BatchHeader) -> Self {
        Self {
            base_offset: Offset(header.base_offset),
            last_offset: Offset(header.last_offset()),
            max_timestamp: header.max_timestamp,
            size: header.size() as u64,
        }
    }
}

/// A log segment, shared by its writer and its readers.
#[derive(Debug)]
pub(crate) struct Segment {
    base_offset: Offset,
    files: Arc<SegmentFiles>,
    log: Handle,
    /// Keeps the `.log` file open after [`Segment::pin`].
    _pinned: OnceLock<Arc<OpenFile>>,
    /// The `.log` file exists, although it may be closed.
    has_file: AtomicBool,
    /// Bytes of whole batches in the `.log` file.
    size: AtomicU64,
    checksum: RunningChecksum,
    recent: RecentWrites,
    /// Number of truncations and repairs.
    truncations: AtomicU32,
    /// The earliest time at which this process checked whether to roll the segment, or `i64::MAX`.
    created_ms: AtomicI64,
    indexes: RwLock<LazyBox<Indexes>, rank::Indexes>,
    /// See [`Segment::expect_time_index`].
    time_index_bytes: OnceLock<u64>,
    aborted: RwLock<TxnIndexState, rank::TxnIndex>,
    health: Health,
}

/// Returns `offset` relative to `base_offset`, if it fits in an index entry. Kafka reads the field as signed, so only
/// half of its range is used.
pub(crate) fn relative(base_offset: Offset, offset: Offset) -> Option<u32> {
    let relative = i32::try_from(offset.0.checked_sub(base_offset.0)?).ok()?;
    u32::try_from(relative).ok()
}

impl Segment {
    /// Creates a segment in memory. The first append creates its file.
    pub(crate) fn new(dir: Arc<SegmentDir>, base_offset: Offset) -> Self {
        let indexes = match base_offset {
            Offset::ZERO => LazyBox::default(),
            _ => LazyBox::from(Indexes::empty(base_offset, true)),
        };
        Self {
            base_offset,
            files: SegmentFiles::new(dir, base_offset),
            log: Handle::default(),
            _pinned: OnceLock::new(),
            has_file: AtomicBool::new(false),
            size: AtomicU64::new(0),
            checksum: RunningChecksum::default(),
            recent: RecentWrites::default(),
            truncations: AtomicU32::new(0),
            created_ms: AtomicI64::new(i64::MAX),
            indexes: RwLock::new(indexes),
            time_index_bytes: OnceLock::new(),
            aborted: RwLock::new(TxnIndexState::NONE),
            health: Health::default(),
        }
    }

    /// Creates a segment for existing files, without opening or validating them.
    pub(crate) fn existing(
        fs: &dyn Fs,
        dir: Arc<SegmentDir>,
        base_offset: Offset,
    ) -> io::Result<Self> {
        let mut segment = Self::new(dir, base_offset);
        let metadata = fs.metadata(&segment.path(LOG_SUFFIX))?;
        segment.size = AtomicU64::new(metadata.len);
        segment.has_file = AtomicBool::new(true);
        segment.set_indexes(Indexes::empty(base_offset, false));
        segment.aborted = RwLock::new(TxnIndexState::Unloaded(None));
        Ok(segment)
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Returns the number of readable bytes.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// Returns the CRC-32C of the `.log` file, if this process has appended all of it.
    pub(crate) fn crc(&self) -> Option<u32> {
        self.checksum.get(self.size())
    }

    pub(crate) fn path(&self, suffix: &str) -> PathBuf {
        self.files.path(suffix)
    }

    /// Returns the `.log` file, opening it if necessary. See [`Segment::retire`] for how long it stays valid.
    pub(crate) fn file(&self, fs: &dyn Fs) -> Result<Arc<dyn File>, SegmentError> {
        if let Some(file) = self.log.get() {
            if file.take_read_failure() {
                self.suspect();
            }
            return Ok(file);
        }
        // The inode of an old segment may have to be read from the disk.
        run_blocking(Latency::Long, || self.open(fs)).map_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                self.suspect();
            }
            self.io_error(error)
        })
    }

    /// Like [`Segment::file`], for writers. It returns a plain I/O error, and expects that the inode is cached.
    pub(crate) fn open(&self, fs: &dyn Fs) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.log.get() {
            return Ok(file);
        }
        let open = || fs.open(&self.path(LOG_SUFFIX), OpenMode::ReadWrite);
        Ok(self.files.open(&self.log, &open)?)
    }

    /// Keeps the `.log` file open and loads the indexes into memory. The segment then stays readable while its files
    /// are renamed or replaced.
    pub(crate) fn pin(&self, fs: &dyn Fs) -> Result<(), SegmentError> {
        let open = || fs.open(&self.path(LOG_SUFFIX), OpenMode::ReadWrite);
        let failed = |error| self.io_error(error);
        let file = self.files.open(&self.log, &open).map_err(failed)?;
        self._pinned.get_or_init(|| file);
        drop(self.indexes(fs)?);
        let mut indexes = self.indexes.write();
        **indexes = indexes.to_memory().map_err(failed)?;
        drop(indexes);
        self.pin_aborted(fs).map_err(failed)
    }

    /// Prevents the files from being reopened, before they are renamed or removed. The segment must already be out of
    /// the log's segment list. Open files stay valid for `delay`, unless the disk needs their space.
    pub(crate) fn retire(&self, delay: Delay) {
        self.files.retire(delay);
        self.log.close();
    }

    /// Returns whether the segment has left its log, or the log was deleted.
    pub(crate) fn is_retired(&self) -> bool {
        self.files.is_retired()
    }

    /// Returns whether the indexes are being read or built.
    #[cfg(test)]
    pub(crate) fn is_locked(&self) -> bool {
        self.indexes.try_write().is_none() || self.aborted.try_write().is_none()
    }

    /// Returns whether the `.log` file exists. The first append creates it.
    pub(crate) fn has_file(&self) -> bool {
        self.has_file.load(Ordering::Acquire)
    }

    /// Creates the `.log` file if it does not exist yet, and returns whether it did so.
    pub(crate) fn create_file(&self, fs: &dyn Fs) -> io::Result<bool> {
        if self.has_file() {
            return Ok(false);
        }
        self.files.open(&self.log, &|| {
            let file = fs.open(&self.path(LOG_SUFFIX), OpenMode::Create)?;
            // Discard any contents left by an earlier log with the same name.
            ensure_len(&*file, self.size())?;
            Ok(file)
        })?;
        self.has_file.store(true, Ordering::Release);
        Ok(true)
    }

    /// Appends batches in one write. The caller holds the writer lock and has called `create_file`.
    ///
    /// After an error the file is truncated to its previous size. If that fails too (`rolled_back` is false), the bytes
    /// after `size` are undefined and the caller must not write to the segment again.
    pub(crate) fn append(
        &self,
        fs: &dyn Fs,
        parts: &mut [IoSlice<'_>],
        batches: &[BatchInfo],
        index_interval_bytes: u64,
    ) -> Result<(), WriteError> {
        let mut position = self.size.load(Ordering::Relaxed);
        let size: u64 = batches.iter().map(|batch| batch.size).sum();
        debug_assert_eq!(parts.iter().map(|part| part.len() as u64).sum::<u64>(), size);
        debug_assert!(batches.iter().all(|batch| batch.base_offset >= self.base_offset));
        let file = self.open(fs).map_err(|error| WriteError { error, rolled_back: true })?;
        let crc = self.crc().and_then(|crc| running_checksum::extend(crc, parts, batches));
        if let Err(error) = write_all_at(&*file, parts, position) {
            let rolled_back = file.set_len(position).is_ok();
            return Err(WriteError { error, rolled_back });
        }
        self.note_write(position);
        let mut indexes = self.indexes.write();
        for batch in batches {
            indexes.add_batch(self.base_offset, batch, position, index_interval_bytes);
            position += batch.size;
        }
        drop(indexes);
        self.checksum.set(position, crc);
        self.size.store(position, Ordering::Release);
        Ok(())
    }

    /// Returns the segment's creation time, approximated by the lowest `now_ms` of all calls. The first one may come
    /// from a clock that was ahead.
    pub(crate) fn created_ms(&self, now_ms: i64) -> i64 {
        let created_ms = self.created_ms.load(Ordering::Relaxed);
        if created_ms <= now_ms {
            return created_ms;
        }
        self.created_ms.fetch_min(now_ms, Ordering::Relaxed).min(now_ms)
    }

    /// Fsyncs the bytes that this process wrote before the call.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.log.sync()
    }

    /// See [`File::write_back_step`]. A closed file has no dirty pages.
    pub(crate) fn write_back_step(&self) -> io::Result<bool> {
        self.log.write_back_step()
    }

    /// Calls [`File::write_back_range`] for the whole file.
    pub(crate) fn write_back(&self, mode: WritebackMode) -> io::Result<()> {
        self.log.write_back(self.size(), mode)
    }

    /// Fsyncs the whole file, including bytes that an earlier process wrote.
    pub(crate) fn sync_whole(&self, fs: &dyn Fs) -> io::Result<()> {
        self.open(fs)?.sync_data()
    }

    /// Sets the number of readable bytes after the file was truncated.
    pub(crate) fn set_size(&self, size: u64) {
        self.truncations.fetch_add(1, Ordering::AcqRel);
        self.checksum.set(size, None);
        self.size.store(size, Ordering::Release);
        self.truncate_damage(size);
    }

    /// Returns a counter that changes whenever the segment is truncated or repaired.
    pub(crate) fn truncations(&self) -> u32 {
        self.truncations.load(Ordering::Acquire)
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
    /// Whether the file was truncated back to its previous size.
    pub(crate) rolled_back: bool,
}
