//! The offset index and the time index of a segment: what goes into them, when they are read from their
//! files and when written, and what is believed of them.

use std::io;
use std::sync::Arc;

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

use super::index::offset::OffsetEntry;
use super::index::time::TimeEntry;
use super::index::txn::AbortedTxn;
use super::index::{Index, IndexEntry};
use super::kept::KeptFile;
use super::{BatchFacts, NO_TIMESTAMP, Segment, SegmentError, TimestampOffset, relative};
use crate::files::names::{LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::fs::{File, Fs, OpenMode, remove_if_there};

/// More bytes than this without an entry at the end of a segment mean that its index is not whole.
const UNINDEXED_BYTES_MAX: u64 = 4 << 20;

/// The indexes and what goes into their next entries.
#[derive(Debug)]
pub(crate) struct Indexes {
    /// False for a segment that was found on the disk and not asked for yet.
    pub(super) loaded: bool,
    pub(crate) offsets: Index<OffsetEntry>,
    pub(crate) times: Index<TimeEntry>,
    pub(super) bytes_since_entry: u64,
    pub(crate) max_timestamp: TimestampOffset,
    /// Largest timestamp of the first batch: rolling by time counts from it.
    pub(super) first_timestamp: Option<i64>,
}

impl Indexes {
    pub(super) fn empty(base_offset: i64, loaded: bool) -> Self {
        Self {
            loaded,
            offsets: Index::EMPTY,
            times: Index::EMPTY,
            bytes_since_entry: 0,
            max_timestamp: TimestampOffset { timestamp: NO_TIMESTAMP, offset: base_offset },
            first_timestamp: None,
        }
    }

    /// Takes a batch at `position` over into the indexes, as Kafka does.
    pub(super) fn note(
        &mut self,
        base_offset: i64,
        batch: &BatchFacts,
        position: u64,
        interval: u64,
    ) {
        if self.first_timestamp.is_none() {
            self.first_timestamp = Some(batch.max_timestamp);
        }
        if batch.max_timestamp > self.max_timestamp.timestamp {
            let (timestamp, offset) = (batch.max_timestamp, batch.last_offset);
            self.max_timestamp = TimestampOffset { timestamp, offset };
        }
        if self.bytes_since_entry > interval
            && let Some(relative_offset) = relative(base_offset, batch.last_offset)
            && let Ok(position) = u32::try_from(position)
        {
            self.offsets.push(OffsetEntry { relative_offset, position });
            self.note_time(base_offset);
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry += batch.size;
    }

    /// Adds the largest timestamp so far to the time index, if it is larger than the last entry.
    pub(super) fn note_time(&mut self, base_offset: i64) {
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
    /// Whether the next append must go to a new segment because an index has no room.
    pub(crate) fn is_index_full(&self, index_bytes: i32) -> bool {
        let bytes = usize::try_from(index_bytes).unwrap_or(0);
        let indexes = self.indexes.read();
        indexes.offsets.len() >= (bytes / OffsetEntry::BYTES).max(1)
            || indexes.times.len() >= (bytes / TimeEntry::BYTES).max(1)
            // Kafka's has no limit; here it bounds the memory that aborted transactions take.
            || self.aborted_len() >= (bytes / AbortedTxn::BYTES).max(1)
    }

    /// Largest timestamp of the first batch, once there is one.
    pub(crate) fn first_timestamp(&self) -> Option<i64> {
        self.indexes.read().first_timestamp
    }

    /// The same of a segment that may never have been asked for. None if it is empty.
    pub(crate) fn first_batch_timestamp(&self, fs: &dyn Fs) -> Result<Option<i64>, SegmentError> {
        if let Some(known) = self.first_timestamp() {
            return Ok(Some(known));
        }
        let first = self.scan(fs, 0, self.size())?.next()?;
        Ok(first.map(|batch| batch.header.max_timestamp))
    }

    /// The largest timestamp and the last offset of the batch that holds it; -1 when no record
    /// has one.
    pub(crate) fn max_timestamp(&self, fs: &dyn Fs) -> Result<TimestampOffset, SegmentError> {
        Ok(self.indexes(fs)?.max_timestamp)
    }

    /// What retention by time goes by: the largest timestamp, or else the time of the last write.
    pub(crate) fn largest_timestamp(&self, fs: &dyn Fs) -> Result<i64, SegmentError> {
        let timestamp = self.max_timestamp(fs)?.timestamp;
        if timestamp >= 0 {
            return Ok(timestamp);
        }
        let metadata = fs.metadata(&self.path(LOG_SUFFIX));
        Ok(metadata.map_err(|error| self.io_error(error))?.modified_ms)
    }

    /// The indexes, read from the disk now if they were not; rebuilt if they are of no use.
    pub(crate) fn indexes(
        &self,
        fs: &dyn Fs,
    ) -> Result<RwLockReadGuard<'_, Indexes>, SegmentError> {
        let indexes = self.indexes.read();
        if indexes.loaded {
            return Ok(indexes);
        }
        drop(indexes);
        let mut indexes = self.indexes.write();
        if !indexes.loaded {
            *indexes = self.load_indexes(fs)?;
        }
        Ok(RwLockWriteGuard::downgrade(indexes))
    }

    fn load_indexes(&self, fs: &dyn Fs) -> Result<Indexes, SegmentError> {
        let read = self.read_indexes().map_err(|error| error.to_string());
        let checked = read.and_then(|indexes| self.check_indexes(fs, &indexes).map(|()| indexes));
        match checked {
            Ok(indexes) => Ok(indexes),
            Err(reason) => {
                let path = self.path(OFFSET_INDEX_SUFFIX);
                tracing::warn!(path = %path.display(), reason, "Rebuilding the indexes of a segment");
                self.rebuild_indexes(fs)
            }
        }
    }

    fn read_indexes(&self) -> io::Result<Indexes> {
        let mut indexes = Indexes::empty(self.base_offset, true);
        indexes.offsets = self.read_index(OFFSET_INDEX_SUFFIX)?;
        indexes.times = self.read_index(TIME_INDEX_SUFFIX)?;
        if let Some(last) = indexes.times.last()? {
            let offset = self.base_offset + i64::from(last.relative_offset);
            indexes.max_timestamp = TimestampOffset { timestamp: last.timestamp, offset };
        }
        Ok(indexes)
    }

    fn read_index<E: IndexEntry>(&self, suffix: &'static str) -> io::Result<Index<E>> {
        Index::open(self.kept(suffix), &self.path(suffix))
    }

    /// A file that opens itself when it is read.
    pub(super) fn kept(&self, suffix: &'static str) -> Arc<dyn File> {
        Arc::new(KeptFile::new(&self.files, suffix))
    }

    /// Whether the last entries fit the batches behind them. They do not if the files are older
    /// than the segment's last bytes: a crash came between a clean stop and the next roll.
    fn check_indexes(&self, fs: &dyn Fs, indexes: &Indexes) -> Result<(), String> {
        let last = indexes.offsets.last().map_err(|error| error.to_string())?;
        let start = last.map_or(0, |last| u64::from(last.position));
        if last.is_some() && start >= self.size() {
            return Err(format!(
                "the last entry points to position {start}, but the segment has {} bytes",
                self.size()
            ));
        }
        let failed = |error: SegmentError| error.to_string();
        let mut scan = self.scan(fs, start, self.size()).map_err(failed)?;
        let mut is_first = true;
        while let Some(batch) = scan.next().map_err(failed)? {
            let relative = relative(self.base_offset, batch.header.last_offset());
            if let Some(last) = last.filter(|_| is_first)
                && relative != Some(last.relative_offset)
            {
                return Err(format!("the last entry does not match the batch at position {start}"));
            }
            if batch.position - start > UNINDEXED_BYTES_MAX {
                return Err(format!("the batches after position {start} are not indexed"));
            }
            if batch.header.max_timestamp > indexes.max_timestamp.timestamp {
                return Err(format!(
                    "the time index lacks the timestamp of the batch at position {}",
                    batch.position
                ));
            }
            is_first = false;
        }
        Ok(())
    }

    /// Replaces the indexes, before the segment is shared or with the log's lock held.
    pub(crate) fn set_indexes(&self, indexes: Indexes) {
        *self.indexes.write() = indexes;
    }

    /// Ends the indexes and writes them out; from now on they are read from their files. Called
    /// when the segment has got its last batch. The files are not synced; they are returned for
    /// it. None if they are on the disk already, or nothing was ever written.
    pub(crate) fn seal(&self, fs: &dyn Fs) -> io::Result<Option<Vec<Arc<dyn File>>>> {
        let files = self.write_indexes(fs)?;
        if let Some([_, _, aborted @ ..]) = files.as_deref() {
            let mut indexes = self.indexes.write();
            indexes.offsets.seal(self.kept(OFFSET_INDEX_SUFFIX));
            indexes.times.seal(self.kept(TIME_INDEX_SUFFIX));
            if !aborted.is_empty() {
                self.seal_aborted(self.kept(TXN_INDEX_SUFFIX));
            }
        }
        Ok(files)
    }

    /// As [`Segment::seal`], but the indexes stay in memory: a log that is closed keeps no files
    /// open for them. The files are those of offsets and times, and, if there are aborted
    /// transactions, theirs.
    pub(crate) fn write_indexes(&self, fs: &dyn Fs) -> io::Result<Option<Vec<Arc<dyn File>>>> {
        if self.size() == 0 {
            return Ok(None);
        }
        let mut indexes = self.indexes.write();
        if !indexes.loaded {
            return Ok(None);
        }
        indexes.note_time(self.base_offset);
        // The time index comes last: without entries in it the others are not believed.
        let aborted = self.write_aborted(fs)?;
        let offsets = indexes.offsets.write_out(fs, &self.path(OFFSET_INDEX_SUFFIX))?;
        let times = indexes.times.write_out(fs, &self.path(TIME_INDEX_SUFFIX))?;
        let (Some(offsets), Some(times)) = (offsets, times) else { return Ok(None) };
        Ok(Some([offsets, times].into_iter().chain(aborted).collect()))
    }

    /// Removes the index files of a segment that goes on being written: they are made anew.
    pub(crate) fn remove_index_files(&self, fs: &dyn Fs) -> io::Result<()> {
        for suffix in [OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX] {
            remove_if_there(fs, &self.path(suffix))?;
        }
        Ok(())
    }

    /// Empties the index files of a segment that goes on being written. They are not removed: ext4
    /// does not use a removed file's inode again for a minute and more, and looks at all of them
    /// whenever it makes a file.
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
        remove_if_there(fs, &self.path(TXN_INDEX_SUFFIX))
    }
}
