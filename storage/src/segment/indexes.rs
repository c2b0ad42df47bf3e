//! The offset index and time index of a segment: updating, loading, validating and writing them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;
use storage_types::AbortedTxn;

use super::index::offset::OffsetEntry;
use super::index::time::TimeEntry;
use super::index::{Index, IndexEntry};
use super::lazy_files::LazyFile;
use super::{BatchInfo, NO_TIMESTAMP, Segment, SegmentError, TimestampOffset, relative};
use crate::files::names::{LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::fs::watch::{Latency, run_blocking};
use crate::fs::{File, Fs, OpenMode, remove_if_exists};
use crate::lazy_box::{LazyBox, shared_default};
use crate::lock::{RwLockReadGuard, RwLockWriteGuard, lock_shared, rank};

/// If more trailing bytes of a segment are unindexed, its index is considered incomplete.
const UNINDEXED_BYTES_MAX: u64 = 4 << 20;

/// The reason why the index files of a segment must be rebuilt.
#[derive(Debug, thiserror::Error)]
enum InvalidIndex {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Segment(#[from] SegmentError),
    #[error("the last entry points to position {position}, but the segment has {size} bytes")]
    BeyondEnd { position: u64, size: u64 },
    #[error("the last entry does not match the batch at position {0}")]
    WrongOffset(u64),
    #[error("the batches after position {0} are not indexed")]
    Incomplete(u64),
    #[error("the time index lacks the timestamp of the batch at position {0}")]
    MissingTimestamp(u64),
    #[error("the last entry of the time index does not match the batch at offset {0}")]
    WrongTimestamp(Offset),
    #[error("the size of the time index differs from the one in barnabas-sealed")]
    WrongSize,
}

/// The offset and time indexes, with the state for their next entries.
#[derive(Debug)]
pub(crate) struct Indexes {
    /// `false` for an existing segment whose indexes have not been needed yet.
    pub(super) loaded: bool,
    pub(crate) offsets: Index<OffsetEntry>,
    pub(crate) times: Index<TimeEntry>,
    pub(super) bytes_since_entry: u64,
    pub(crate) max_timestamp: TimestampOffset,
    /// Largest timestamp of the first batch, from which time-based rolling is measured.
    pub(super) first_timestamp: Option<i64>,
}

impl Default for Indexes {
    /// Returns the indexes of a log without records.
    fn default() -> Self {
        Self::empty(Offset::ZERO, true)
    }
}

shared_default!(Indexes);

impl Indexes {
    pub(super) fn empty(base_offset: Offset, loaded: bool) -> Self {
        Self {
            loaded,
            offsets: Index::EMPTY,
            times: Index::EMPTY,
            bytes_since_entry: 0,
            max_timestamp: TimestampOffset { timestamp: NO_TIMESTAMP, offset: base_offset },
            first_timestamp: None,
        }
    }

    /// Returns loaded indexes with these entries. The last time entry has the largest timestamp.
    pub(super) fn from_entries(
        base_offset: Offset,
        offsets: Index<OffsetEntry>,
        times: Index<TimeEntry>,
    ) -> io::Result<Self> {
        let mut indexes = Self { offsets, times, ..Self::empty(base_offset, true) };
        if let Some(TimeEntry { timestamp, relative_offset }) = indexes.times.last()? {
            let offset = base_offset + i64::from(relative_offset);
            indexes.max_timestamp = TimestampOffset { timestamp, offset };
        }
        Ok(indexes)
    }

    /// Returns a copy that needs no files.
    pub(super) fn to_memory(&self) -> io::Result<Self> {
        Ok(Self { offsets: self.offsets.to_memory()?, times: self.times.to_memory()?, ..*self })
    }

    /// Updates the indexes for a batch at `position`, as Kafka does.
    pub(super) fn add_batch(
        &mut self,
        base_offset: Offset,
        batch: &BatchInfo,
        position: u64,
        interval: u64,
    ) {
        if self.first_timestamp.is_none() {
            self.first_timestamp = Some(batch.max_timestamp);
        }
        if batch.max_timestamp > self.max_timestamp.timestamp {
            let timestamp = batch.max_timestamp;
            let offset = batch.last_offset;
            self.max_timestamp = TimestampOffset { timestamp, offset };
        }
        if self.bytes_since_entry > interval
            && let Some(relative_offset) = relative(base_offset, batch.last_offset)
            && let Ok(position) = u32::try_from(position)
        {
            self.offsets.push(OffsetEntry { relative_offset, position });
            self.add_time_entry(base_offset);
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += batch.size;
    }

    /// Adds the largest timestamp so far to the time index, if it is larger than the last entry.
    pub(super) fn add_time_entry(&mut self, base_offset: Offset) {
        let last = match &self.times {
            Index::Memory(entries) => entries.last().copied(),
            Index::Disk { .. } => return,
        };
        let TimestampOffset { timestamp, offset } = self.max_timestamp;
        if timestamp > last.map_or(NO_TIMESTAMP, |last| last.timestamp)
            && let Some(relative_offset) = relative(base_offset, offset)
        {
            self.times.push(TimeEntry { timestamp, relative_offset });
        }
    }
}

impl Segment {
    /// Returns whether an index is full, so that the next append must roll the segment.
    pub(crate) fn is_index_full(&self, index_bytes: i32) -> bool {
        let bytes = usize::try_from(index_bytes).unwrap_or(0);
        let aborted_len = self.aborted_len();
        let indexes = self.indexes.read();
        indexes.offsets.len() >= (bytes / OffsetEntry::BYTES).max(1)
            || indexes.times.len() >= (bytes / TimeEntry::BYTES).max(1)
            // Kafka's transaction index is unbounded. This limit bounds its memory use.
            || aborted_len >= (bytes / AbortedTxn::BYTES).max(1)
    }

    /// Returns the largest timestamp of the first batch, if it is cached.
    pub(crate) fn first_timestamp(&self) -> Option<i64> {
        self.indexes.read().first_timestamp
    }

    /// Returns the largest timestamp of the first batch, reading it if necessary. `None` if the segment is empty.
    pub(crate) fn first_batch_timestamp(&self, fs: &dyn Fs) -> Result<Option<i64>, SegmentError> {
        if let Some(cached) = self.first_timestamp() {
            return Ok(Some(cached));
        }
        let first = self.scan(fs, 0, self.size())?.next()?;
        Ok(first.map(|batch| batch.header.max_timestamp))
    }

    /// Returns the largest timestamp and the last offset of its batch. The timestamp is -1 if no record has one.
    pub(crate) fn max_timestamp(&self, fs: &dyn Fs) -> Result<TimestampOffset, SegmentError> {
        Ok(self.indexes(fs)?.max_timestamp)
    }

    /// Returns the timestamp for time-based retention: the largest timestamp, or else the file's modification time.
    pub(crate) fn largest_timestamp(&self, fs: &dyn Fs) -> Result<i64, SegmentError> {
        let timestamp = self.max_timestamp(fs)?.timestamp;
        if timestamp >= 0 {
            return Ok(timestamp);
        }
        self.modified_ms(fs)
    }

    /// Returns the modification time of the `.log` file.
    pub(crate) fn modified_ms(&self, fs: &dyn Fs) -> Result<i64, SegmentError> {
        let metadata = fs.metadata(&self.path(LOG_SUFFIX));
        Ok(metadata.map_err(|error| self.io_error(error))?.modified_ms)
    }

    /// Returns the indexes, loading them on first use and rebuilding them if they are invalid.
    pub(crate) fn indexes(
        &self,
        fs: &dyn Fs,
    ) -> Result<RwLockReadGuard<'_, LazyBox<Indexes>, rank::Indexes>, SegmentError> {
        let indexes = lock_shared(&self.indexes);
        if indexes.loaded {
            return Ok(indexes);
        }
        drop(indexes);
        run_blocking(Latency::Long, || {
            let mut indexes = self.indexes.write();
            if !indexes.loaded {
                **indexes = self.load_indexes(fs)?;
            }
            Ok(RwLockWriteGuard::downgrade(indexes))
        })
    }

    fn load_indexes(&self, fs: &dyn Fs) -> Result<Indexes, SegmentError> {
        let read = self.read_indexes().map_err(InvalidIndex::Io);
        let checked = read.and_then(|indexes| self.check_indexes(fs, &indexes).map(|()| indexes));
        match checked {
            Ok(indexes) => Ok(indexes),
            Err(error) => {
                let path = self.path(OFFSET_INDEX_SUFFIX);
                let reason = error.to_string();
                if matches!(error, InvalidIndex::Incomplete(_)) {
                    // A large `index.interval.bytes` has the same effect as lost entries.
                    tracing::debug!(path = %path.display(), reason, "Indexing a segment more densely");
                } else {
                    tracing::warn!(path = %path.display(), reason, "Rebuilding the indexes of a segment");
                }
                if matches!(error, InvalidIndex::BeyondEnd { .. }) {
                    // The segment may have lost its last batches.
                    self.suspect();
                }
                self.rebuild_indexes(fs)
            }
        }
    }

    /// Returns whether the index files have an entry at or after `offset`.
    pub(crate) fn is_indexed_from(&self, offset: Offset) -> bool {
        let Ok(indexes) = self.read_indexes() else { return false };
        let by_offset = indexes.offsets.last().ok().flatten().map(|last| last.relative_offset);
        let by_time = indexes.times.last().ok().flatten().map(|last| last.relative_offset);
        by_offset.max(by_time).is_some_and(|last| self.base_offset + i64::from(last) >= offset)
    }

    fn read_indexes(&self) -> io::Result<Indexes> {
        let offsets = self.read_index(OFFSET_INDEX_SUFFIX)?;
        Indexes::from_entries(self.base_offset, offsets, self.read_index(TIME_INDEX_SUFFIX)?)
    }

    fn read_index<E: IndexEntry>(&self, suffix: &'static str) -> io::Result<Index<E>> {
        Index::open(self.lazy_file(suffix), &self.path(suffix))
    }

    /// Returns a file that is opened on demand.
    pub(super) fn lazy_file(&self, suffix: &'static str) -> Arc<dyn File> {
        Arc::new(LazyFile::new(&self.files, suffix))
    }

    /// Checks the last entries against the batches after them. They mismatch if the index files are older than the
    /// segment, after a crash between a clean shutdown and the next roll.
    fn check_indexes(&self, fs: &dyn Fs, indexes: &Indexes) -> Result<(), InvalidIndex> {
        if self
            .time_index_bytes
            .get()
            .is_some_and(|it| *it != (indexes.times.len() * TimeEntry::BYTES) as u64)
        {
            return Err(InvalidIndex::WrongSize);
        }
        let last = indexes.offsets.last()?;
        let start = last.map_or(0, |last| u64::from(last.position));
        if last.is_some() && start >= self.size() {
            return Err(InvalidIndex::BeyondEnd { position: start, size: self.size() });
        }
        let mut scan = self.scan(fs, start, self.size())?;
        // Older Kafka versions wrote one entry for the batches that a follower or the cleaner appended together, with the
        // position of the first and the offset of the last.
        let mut unmatched = last.map(|last| self.base_offset + i64::from(last.relative_offset));
        let mut largest = NO_TIMESTAMP;
        while let Some(batch) = scan.next()? {
            unmatched.take_if(|offset| *offset == Offset(batch.header.last_offset()));
            if batch.position - start > UNINDEXED_BYTES_MAX {
                return Err(match unmatched {
                    Some(_) => InvalidIndex::WrongOffset(start),
                    None => InvalidIndex::Incomplete(start),
                });
            }
            if batch.header.max_timestamp > indexes.max_timestamp.timestamp {
                return Err(InvalidIndex::MissingTimestamp(batch.position));
            }
            largest = largest.max(batch.header.max_timestamp);
        }
        if unmatched.is_some() {
            return Err(InvalidIndex::WrongOffset(start));
        }
        if largest == indexes.max_timestamp.timestamp {
            Ok(())
        } else {
            self.check_max_timestamp(fs, indexes)
        }
    }

    /// Checks the last entry of the time index against its own batch. If its timestamp were too low, lookups would skip the
    /// segment, and retention would delete it early.
    fn check_max_timestamp(&self, fs: &dyn Fs, indexes: &Indexes) -> Result<(), InvalidIndex> {
        let TimestampOffset { timestamp, offset } = indexes.max_timestamp;
        let relative = offset - self.base_offset;
        let before = indexes.offsets.last_where(|it| i64::from(it.relative_offset) < relative)?;
        let mut scan = self.scan(fs, before.map_or(0, |it| it.position.into()), self.size())?;
        while let Some(batch) = scan.next()? {
            if Offset(batch.header.last_offset()) >= offset {
                // A rebuild would copy the timestamp of a batch with a wrong CRC.
                if batch.header.max_timestamp == timestamp || self.read_batch(fs, &batch).is_err() {
                    return Ok(());
                }
                break;
            }
        }
        Err(InvalidIndex::WrongTimestamp(offset))
    }

    /// Sets the size that the time index must have when it is loaded. Nothing else reveals that it has lost whole entries.
    pub(crate) fn expect_time_index(&self, bytes: u64) {
        self.time_index_bytes.get_or_init(|| bytes);
    }

    /// Replaces the indexes, before the segment is shared or with the writer lock held.
    pub(crate) fn set_indexes(&self, indexes: Indexes) {
        **self.indexes.write() = indexes;
    }

    /// Writes the indexes after the segment's last append, and reads them from disk from then on.
    ///
    /// Returns the files for the caller to fsync, or `None` if the indexes are already on disk or the segment is empty.
    pub(crate) fn seal(&self, fs: &dyn Fs) -> io::Result<Option<Vec<Arc<dyn File>>>> {
        let files = self.write_indexes(fs)?;
        if let Some([_, _, aborted @ ..]) = files.as_deref() {
            let mut indexes = self.indexes.write();
            indexes.offsets.seal(self.lazy_file(OFFSET_INDEX_SUFFIX));
            indexes.times.seal(self.lazy_file(TIME_INDEX_SUFFIX));
            drop(indexes);
            if !aborted.is_empty() {
                self.seal_aborted(self.lazy_file(TXN_INDEX_SUFFIX));
            }
        }
        Ok(files)
    }

    /// Like [`Segment::seal`], but keeps the indexes in memory, so that a closed log needs no open files for them.
    /// Returns the offset index, the time index and, if there is one, the transaction index.
    pub(crate) fn write_indexes(&self, fs: &dyn Fs) -> io::Result<Option<Vec<Arc<dyn File>>>> {
        if self.size() == 0 {
            return Ok(None);
        }
        let aborted = self.aborted.read();
        let mut indexes = self.indexes.write();
        if !indexes.loaded {
            return Ok(None);
        }
        indexes.add_time_entry(self.base_offset);
        // Write the time index last, because the others are not trusted while it is empty.
        let aborted_file = aborted.write_out(fs, &self.path(TXN_INDEX_SUFFIX))?;
        let offsets = indexes.offsets.write_out(fs, &self.path(OFFSET_INDEX_SUFFIX))?;
        let times = indexes.times.write_out(fs, &self.path(TIME_INDEX_SUFFIX))?;
        let (Some(offsets), Some(times)) = (offsets, times) else { return Ok(None) };
        Ok(Some([offsets, times].into_iter().chain(aborted_file).collect()))
    }

    /// Removes the index files of a segment that becomes active again. They are rewritten later.
    pub(crate) fn remove_index_files(&self, fs: &dyn Fs) -> io::Result<()> {
        remove_indexes(fs, &self.path(LOG_SUFFIX))
    }

    /// Empties the index files of a segment that becomes active again. Removing them would be slow: ext4 does not reuse
    /// a freed inode for over a minute, and scans all such inodes whenever it creates a file.
    pub(crate) fn empty_index_files(&self, fs: &dyn Fs) -> io::Result<()> {
        for suffix in [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
            let path = self.path(suffix);
            match fs.metadata(&path) {
                Ok(found) if found.len == 0 => {}
                Ok(_) => fs.open(&path, OpenMode::ReadWrite)?.set_len(0)?,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        remove_if_exists(fs, &self.path(TXN_INDEX_SUFFIX))
    }
}

/// Removes the index files of the segment with the `.log` file `log`.
pub(crate) fn remove_indexes(fs: &dyn Fs, log: &Path) -> io::Result<()> {
    let remove = |extension| remove_if_exists(fs, &log.with_extension(extension));
    ["index", "timeindex", "txnindex"].into_iter().try_for_each(remove)
}
