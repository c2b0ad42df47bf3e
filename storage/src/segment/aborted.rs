//! The aborted transactions whose markers are in a segment.
//!
//! The transaction index is loaded lazily, so logs without transactions pay nothing. The active segment keeps its
//! entries in memory and writes them with the other indexes. A sealed segment reads them from the file.
//!
//! A consumer cannot detect a wrong entry, so the file is verified when it is loaded, and each block again when it is
//! read. A mismatch makes the index stale. The log rebuilds a stale index, because that needs the producer state.

use std::io;
use std::path::Path;
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::crc32c;
use storage_types::AbortedTxn;

use super::{Segment, SegmentError};
use crate::files::names::{OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::files::sealed_checksums::FileChecksum;
use crate::fs::watch::{Latency, run_blocking};
use crate::fs::{File, Fs, read_exact_at};
use crate::lock::lock_shared;
use crate::segment::index::{IndexEntry, decode_all, encode_all, write_entries};

/// The number of entries that one read returns, which is about a page.
const BLOCK_ENTRIES: usize = 120;

/// The state of a segment's transaction index.
#[derive(Debug)]
pub(crate) enum TxnIndexState {
    /// The file is trusted if it passes validation, and has this checksum if one is known.
    Unloaded(Option<FileChecksum>),
    /// The file, if any, cannot be trusted.
    Stale,
    Memory(Vec<AbortedTxn>),
    Disk(TxnIndexFile),
}

/// The transaction index of a sealed segment.
#[derive(Debug)]
pub(crate) struct TxnIndexFile {
    file: Arc<dyn File>,
    blocks: Box<[Block]>,
}

/// Up to [`BLOCK_ENTRIES`] consecutive entries.
#[derive(Debug)]
struct Block {
    /// The offset of the last marker.
    last_offset: Offset,
    entries: usize,
    crc: u32,
}

/// The aborted transactions that a segment has for an offset range.
#[derive(Debug, Default)]
pub(crate) struct AbortedTxnSearch {
    pub(crate) aborted: Vec<AbortedTxn>,
    /// No later marker belongs to a transaction of the range.
    pub(crate) complete: bool,
}

impl TxnIndexState {
    pub(crate) const NONE: Self = Self::Memory(Vec::new());

    /// Writes the in-memory entries, if any, to `path` without an fsync.
    pub(super) fn write_out(&self, fs: &dyn Fs, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        match self {
            Self::Memory(entries) if !entries.is_empty() => {
                write_entries(fs, path, entries).map(Some)
            }
            _ => Ok(None),
        }
    }
}

impl AbortedTxnSearch {
    /// Adds the `entries` that overlap `from..to`.
    fn add(&mut self, entries: &[AbortedTxn], from: Offset, to: Offset) {
        for txn in entries.iter().skip(entries.partition_point(|txn| txn.last_offset < from)) {
            if txn.first_offset < to {
                self.aborted.push(*txn);
            }
            if txn.last_stable_offset >= to {
                self.complete = true;
                return;
            }
        }
    }
}

impl TxnIndexFile {
    fn new(file: Arc<dyn File>, entries: &[AbortedTxn]) -> Self {
        let block = |entries: &[AbortedTxn]| Block {
            last_offset: entries.last().map_or(Offset::ZERO, |last| last.last_offset),
            entries: entries.len(),
            crc: crc32c(&encode_all(entries)),
        };
        Self { file, blocks: entries.chunks(BLOCK_ENTRIES).map(block).collect() }
    }

    /// Returns the transactions that overlap `from..to`, or `None` if the file has changed or is gone.
    fn search(&self, from: Offset, to: Offset) -> io::Result<Option<AbortedTxnSearch>> {
        let mut found = AbortedTxnSearch::default();
        let first = self.blocks.partition_point(|block| block.last_offset < from);
        for (number, block) in self.blocks.iter().enumerate().skip(first) {
            let mut bytes = vec![0; block.entries * AbortedTxn::BYTES];
            let position = (number * BLOCK_ENTRIES * AbortedTxn::BYTES) as u64;
            match read_exact_at(&*self.file, &mut bytes, position) {
                Ok(()) if crc32c(&bytes) == block.crc => found.add(&decode_all(&bytes), from, to),
                Err(error) if !is_unreadable(&error) => return Err(error),
                _ => return Ok(None),
            }
            if found.complete {
                break;
            }
        }
        Ok(Some(found))
    }
}

/// Returns whether `error` shows that a file is missing, too short or on a bad block.
fn is_unreadable(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), NotFound | UnexpectedEof | InvalidData)
}

impl Segment {
    /// Returns whether the log must rebuild the transaction index before using it.
    pub(crate) fn is_aborted_stale(&self) -> bool {
        matches!(*self.aborted.read(), TxnIndexState::Stale)
    }

    /// Sets the checksum that the file must have when it is loaded.
    pub(crate) fn expect_aborted(&self, checksum: Option<FileChecksum>) {
        if let TxnIndexState::Unloaded(expected) = &mut *self.aborted.write() {
            *expected = checksum;
        }
    }

    /// Loads the transaction index, or calls `rebuild` if the file is unusable.
    pub(crate) fn load_aborted(
        &self,
        fs: &dyn Fs,
        rebuild: impl FnOnce() -> Result<Vec<AbortedTxn>, SegmentError>,
    ) -> Result<(), SegmentError> {
        if matches!(*lock_shared(&self.aborted), TxnIndexState::Memory(_) | TxnIndexState::Disk(_))
        {
            return Ok(());
        }
        run_blocking(Latency::Long, || {
            let mut aborted = self.aborted.write();
            if let TxnIndexState::Unloaded(expected) = *aborted {
                *aborted = self.read_aborted(fs, expected).map_err(|error| self.io_error(error))?;
            }
            if matches!(*aborted, TxnIndexState::Stale) {
                *aborted = TxnIndexState::Memory(rebuild()?);
            }
            Ok(())
        })
    }

    /// Reads and verifies the index file.
    fn read_aborted(
        &self,
        fs: &dyn Fs,
        expected: Option<FileChecksum>,
    ) -> io::Result<TxnIndexState> {
        if self.size() == 0 {
            return Ok(TxnIndexState::NONE);
        }
        let file = self.lazy_file(TXN_INDEX_SUFFIX);
        let len = match file.len() {
            Ok(len) => len,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if expected.is_some() => return Ok(self.on_damaged_aborted()),
            // A segment without aborted transactions has no file. A cancelled move hides all files for a moment.
            Err(_) if self.has_index_files(fs)? && !fs.exists(&self.path(TXN_INDEX_SUFFIX))? => {
                return Ok(TxnIndexState::NONE);
            }
            Err(_) => return Ok(TxnIndexState::Stale),
        };
        // Each entry is smaller than its marker.
        let mut bytes = vec![0; len.min(self.size()) as usize];
        match read_exact_at(&*file, &mut bytes, 0) {
            Err(error) if is_unreadable(&error) => return Ok(self.on_damaged_aborted()),
            read => read?,
        }
        let entries: Vec<AbortedTxn> = decode_all(&bytes);
        let mut before = None;
        let is_valid = len == (entries.len() * AbortedTxn::BYTES) as u64
            && expected.is_none_or(|it| it == FileChecksum { bytes: len, crc: crc32c(&bytes) })
            && entries
                .iter()
                .all(|txn| txn.is_plausible(self.base_offset, before.replace(txn.last_offset)));
        if !is_valid {
            return Ok(self.on_damaged_aborted());
        }
        Ok(TxnIndexState::Disk(TxnIndexFile::new(file, &entries)))
    }

    /// Returns whether the indexes have been written completely. The time index is written last.
    fn has_index_files(&self, fs: &dyn Fs) -> io::Result<bool> {
        match fs.metadata(&self.path(TIME_INDEX_SUFFIX)) {
            Ok(times) => Ok(times.len > 0 && fs.exists(&self.path(OFFSET_INDEX_SUFFIX))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Requests the repair of the file, and returns the new state.
    fn on_damaged_aborted(&self) -> TxnIndexState {
        let path = self.path(TXN_INDEX_SUFFIX);
        tracing::warn!(path = %path.display(), "Rebuilding a transaction index that is missing or corrupt");
        self.suspect();
        TxnIndexState::Stale
    }

    /// Loads the entries into memory before the file is renamed. A stale index is rebuilt from the `.log` file later.
    pub(super) fn pin_aborted(&self, fs: &dyn Fs) -> io::Result<()> {
        let mut aborted = self.aborted.write();
        if let TxnIndexState::Unloaded(expected) = *aborted {
            *aborted = self.read_aborted(fs, expected)?;
        }
        self.move_to_memory(&mut aborted)
    }

    /// Replaces an index on disk with its entries, or makes it stale if the file is damaged.
    fn move_to_memory(&self, aborted: &mut TxnIndexState) -> io::Result<()> {
        if let TxnIndexState::Disk(index) = aborted {
            *aborted = match index.search(Offset::ZERO, Offset::MAX)? {
                Some(all) => TxnIndexState::Memory(all.aborted),
                None => self.on_damaged_aborted(),
            };
        }
        Ok(())
    }

    /// Resets the index after a scan of the batches. It is stale if there were control batches, and otherwise empty.
    pub(crate) fn reset_aborted(&self, has_control_batches: bool) {
        let state = if has_control_batches { TxnIndexState::Stale } else { TxnIndexState::NONE };
        *self.aborted.write() = state;
    }

    /// Moves the entries into memory, so that one can be added. The index must be loaded.
    pub(crate) fn make_aborted_writable(&self) -> io::Result<()> {
        self.truncate_aborted(Offset::MAX)
    }

    /// Adds a transaction whose marker was just written. Call [`Segment::make_aborted_writable`] first.
    pub(crate) fn push_aborted(&self, txn: AbortedTxn) {
        if let TxnIndexState::Memory(entries) = &mut *self.aborted.write() {
            entries.push(txn);
        }
    }

    /// Removes the transactions whose markers are at or after `end_offset`. The index must be loaded. It moves into
    /// memory, because the segment becomes active again. If the file turns out to be damaged, this fails, and the next
    /// load rebuilds the index.
    pub(crate) fn truncate_aborted(&self, end_offset: Offset) -> io::Result<()> {
        let mut aborted = self.aborted.write();
        self.move_to_memory(&mut aborted)?;
        let TxnIndexState::Memory(entries) = &mut *aborted else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the transaction index is corrupt",
            ));
        };
        entries.truncate(entries.partition_point(|txn| txn.last_offset < end_offset));
        Ok(())
    }

    /// Returns this segment's aborted transactions that overlap `from..to`, or `None` if the index must be loaded again.
    pub(crate) fn collect_aborted(
        &self,
        from: Offset,
        to: Offset,
    ) -> io::Result<Option<AbortedTxnSearch>> {
        let found = match &*self.aborted.read() {
            TxnIndexState::Unloaded(_) | TxnIndexState::Stale => return Ok(None),
            TxnIndexState::Disk(index) => index.search(from, to)?,
            TxnIndexState::Memory(entries) => {
                let mut found = AbortedTxnSearch::default();
                found.add(entries, from, to);
                Some(found)
            }
        };
        if found.is_none() {
            self.move_to_memory(&mut self.aborted.write())?;
        }
        Ok(found)
    }

    /// Returns the state for the copy of this segment in another log directory.
    pub(super) fn copy_aborted(&self, is_sealed: bool) -> io::Result<TxnIndexState> {
        let mut aborted = self.aborted.write();
        if !is_sealed {
            self.move_to_memory(&mut aborted)?;
        }
        Ok(match &*aborted {
            TxnIndexState::Unloaded(expected) if is_sealed => TxnIndexState::Unloaded(*expected),
            _ if is_sealed => TxnIndexState::Unloaded(None),
            TxnIndexState::Memory(entries) => TxnIndexState::Memory(entries.clone()),
            _ => TxnIndexState::Stale,
        })
    }

    /// Returns `false` only if the index is loaded and empty.
    pub(super) fn may_have_aborted(&self) -> bool {
        !matches!(&*self.aborted.read(), TxnIndexState::Memory(entries) if entries.is_empty())
    }

    /// Returns the number of entries of a loaded index, for the roll decision.
    pub(super) fn aborted_len(&self) -> usize {
        match &*self.aborted.read() {
            TxnIndexState::Memory(entries) => entries.len(),
            TxnIndexState::Disk(index) => index.blocks.iter().map(|block| block.entries).sum(),
            TxnIndexState::Unloaded(_) | TxnIndexState::Stale => 0,
        }
    }

    /// Drops the in-memory entries and reads them from `file` from now on.
    pub(super) fn seal_aborted(&self, file: Arc<dyn File>) {
        let mut aborted = self.aborted.write();
        if let TxnIndexState::Memory(entries) = &*aborted {
            *aborted = TxnIndexState::Disk(TxnIndexFile::new(file, entries));
        }
    }

    /// Returns an upper bound for the base offsets of the batches that start before `position`, or `None` if `position`
    /// is after the last index entry.
    ///
    /// The bound is the offset of the first entry at or after `position`. As in Kafka, an exact match with the index's
    /// first entry is skipped.
    pub(crate) fn offset_bound(
        &self,
        fs: &dyn Fs,
        position: u64,
    ) -> Result<Option<Offset>, SegmentError> {
        let indexes = self.indexes(fs)?;
        let failed = |error| self.io_error(error);
        let offsets = &indexes.offsets;
        let boundary = offsets.search(|entry| u64::from(entry.position) < position);
        let boundary = boundary.map_err(failed)?;
        let mut found = boundary.after;
        if boundary.count == 0 && found.is_some_and(|entry| u64::from(entry.position) == position) {
            found = offsets.get(1).map_err(failed)?;
        }
        Ok(found.map(|entry| self.base_offset + i64::from(entry.relative_offset)))
    }
}
