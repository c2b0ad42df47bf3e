//! Sparse indexes of a segment: fixed-size entries in ascending order, in Kafka's format.
//!
//! The active segment's index is in memory, and is written when the segment rolls or the log closes. A sealed segment's
//! index is searched with `pread`, which avoids mmap's map count limit and SIGBUS.
//!
//! Invariant: entries are strictly ascending. Callers of `push` ensure that, and the last entry is checked on load.

pub(crate) mod offset;
pub(crate) mod time;
pub(crate) mod txn;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::fs::{File, Fs, OpenMode, read_exact_at, read_file, write_whole};

/// A fixed-size, big-endian index entry.
pub trait IndexEntry: Copy {
    /// The size of an entry in the file.
    const BYTES: usize;

    /// Decodes `BYTES` bytes. Missing fields decode as zero.
    fn decode(bytes: &[u8]) -> Self;
    /// Appends `BYTES` bytes to `out`.
    fn encode(&self, out: &mut Vec<u8>);
}

/// Size of the largest entry, for stack buffers.
const ENTRY_BYTES_MAX: usize = 34;

/// The read size for searching an index on disk.
const BLOCK_BYTES: usize = 4096;

/// The contents of an index file, which may be corrupt.
#[derive(Debug)]
pub struct IndexFile<E> {
    /// All complete entries.
    pub entries: Vec<E>,
    /// The number of entries after which the file has only zeros. Kafka preallocates the active segment's indexes, and
    /// trims them at a clean shutdown.
    pub used: usize,
    bytes: usize,
}

impl<E: IndexEntry> IndexFile<E> {
    /// Reads a whole index file.
    ///
    /// # Errors
    /// Fails if the file is unreadable, or larger than any `segment.index.bytes`.
    pub fn read(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        let bytes = read_file(fs, path, i32::MAX as u64)?;
        let last = bytes.iter().rposition(|byte| *byte != 0);
        let used = last.map_or(0, |last| last / E::BYTES + 1);
        Ok(Self { entries: decode_all(&bytes), used, bytes: bytes.len() })
    }

    /// Checks that the file ends with a complete entry.
    ///
    /// # Errors
    /// Returns the position and a description of the excess bytes.
    pub fn check_size(&self) -> Result<(), (u64, String)> {
        let excess = self.bytes % E::BYTES;
        if excess == 0 {
            return Ok(());
        }
        Err(((self.bytes - excess) as u64, format!("{excess} bytes follow the last whole entry")))
    }
}

/// Decodes the complete entries in `bytes`.
pub(super) fn decode_all<E: IndexEntry>(bytes: &[u8]) -> Vec<E> {
    bytes.chunks_exact(E::BYTES).map(E::decode).collect()
}

pub(super) fn encode_all<E: IndexEntry>(entries: &[E]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
    entries.iter().for_each(|entry| entry.encode(&mut bytes));
    bytes
}

/// Overwrites the file at `path` with `entries`, without an fsync.
pub(super) fn write_entries<E: IndexEntry>(
    fs: &dyn Fs,
    path: &Path,
    entries: &[E],
) -> io::Result<Arc<dyn File>> {
    let file = fs.open(path, OpenMode::Create)?;
    write_whole(&*file, &encode_all(entries)).map(|()| file)
}

/// The place in an index where a predicate stops being true.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Boundary<E> {
    /// The number of leading entries that satisfy the predicate.
    pub(crate) count: usize,
    /// The last of these entries.
    pub(crate) before: Option<E>,
    /// The first entry that does not satisfy the predicate.
    pub(crate) after: Option<E>,
}

/// The entries of one index.
#[derive(Debug)]
pub(crate) enum Index<E> {
    /// The index of the active segment.
    Memory(Vec<E>),
    /// The index of a sealed segment.
    Disk {
        file: Arc<dyn File>,
        entries: usize,
        /// The entry at which the last search ended. A consumer's next search usually ends in the block from there.
        hint: AtomicUsize,
    },
}

impl<E: IndexEntry> Index<E> {
    pub(crate) const EMPTY: Self = Self::Memory(Vec::new());

    /// Opens the index of a sealed segment. Fails with `InvalidData` if the file size is not a multiple of the entry
    /// size.
    pub(crate) fn open(file: Arc<dyn File>, path: &Path) -> io::Result<Self> {
        let len = file.len()?;
        if len % E::BYTES as u64 != 0 {
            let text = format!(
                "{} has {len} bytes, which is not a multiple of {}",
                path.display(),
                E::BYTES
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        let entries = usize::try_from(len / E::BYTES as u64).unwrap_or(usize::MAX);
        Ok(Self::Disk { file, entries, hint: AtomicUsize::new(0) })
    }

    /// Returns an in-memory copy, for a segment that becomes active.
    pub(crate) fn to_memory(&self) -> io::Result<Self> {
        match self {
            Self::Memory(entries) => Ok(Self::Memory(entries.clone())),
            Self::Disk { file, entries, .. } => {
                let mut bytes = vec![0; entries * E::BYTES];
                read_exact_at(&**file, &mut bytes, 0)?;
                Ok(Self::Memory(decode_all(&bytes)))
            }
        }
    }

    /// Overwrites the file with the in-memory entries, without an fsync. Returns `None` if the index is already on
    /// disk.
    pub(crate) fn write_out(&self, fs: &dyn Fs, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        let Self::Memory(entries) = self else { return Ok(None) };
        write_entries(fs, path, entries).map(Some)
    }

    /// Drops the in-memory entries after [`Index::write_out`], and reads them from `file` from now on.
    pub(crate) fn seal(&mut self, file: Arc<dyn File>) {
        if let Self::Memory(entries) = self {
            let entries = entries.len();
            *self = Self::Disk { file, entries, hint: AtomicUsize::new(0) };
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Memory(entries) => entries.len(),
            Self::Disk { entries, .. } => *entries,
        }
    }

    /// Appends an entry. Only the index of an active segment grows.
    pub(crate) fn push(&mut self, entry: E) {
        debug_assert!(matches!(self, Self::Memory(_)), "a sealed index does not grow");
        if let Self::Memory(entries) = self {
            entries.push(entry);
        }
    }

    pub(crate) fn get(&self, at: usize) -> io::Result<Option<E>> {
        match self {
            Self::Memory(entries) => Ok(entries.get(at).copied()),
            Self::Disk { entries, .. } if at >= *entries => Ok(None),
            Self::Disk { file, .. } => {
                let mut buffer = [0; ENTRY_BYTES_MAX];
                let bytes = &mut buffer[..E::BYTES];
                read_exact_at(&**file, bytes, (at * E::BYTES) as u64)?;
                Ok(Some(E::decode(bytes)))
            }
        }
    }

    pub(crate) fn last(&self) -> io::Result<Option<E>> {
        match self.len().checked_sub(1) {
            Some(at) => self.get(at),
            None => Ok(None),
        }
    }

    /// Finds the end of the leading entries that satisfy `predicate`. As with `slice::partition_point`, no later entry
    /// may satisfy it.
    pub(crate) fn search(&self, predicate: impl Fn(&E) -> bool) -> io::Result<Boundary<E>> {
        self.search_with(read_exact_at, predicate)
    }

    /// Like [`Index::search`], but returns `None` instead of waiting for the disk.
    pub(crate) fn search_cached(&self, predicate: impl Fn(&E) -> bool) -> Option<Boundary<E>> {
        let read: ReadBlock = |file, block, position| {
            if file.is_cached(position, block.len()) {
                read_exact_at(file, block, position)
            } else {
                Err(io::ErrorKind::WouldBlock.into())
            }
        };
        self.search_with(read, predicate).ok()
    }

    #[inline]
    fn search_with(
        &self,
        read: ReadBlock,
        predicate: impl Fn(&E) -> bool,
    ) -> io::Result<Boundary<E>> {
        match self {
            Self::Memory(entries) => {
                let count = entries.partition_point(predicate);
                let (before, after) = entries.split_at(count);
                Ok(Boundary {
                    count,
                    before: before.last().copied(),
                    after: after.first().copied(),
                })
            }
            Self::Disk { file, entries, hint } => {
                let found =
                    search_file(&**file, read, *entries, hint.load(Ordering::Relaxed), predicate)?;
                hint.store(found.count.saturating_sub(1), Ordering::Relaxed);
                Ok(found)
            }
        }
    }

    /// Returns the last entry that satisfies `predicate`, with the precondition of [`Index::search`].
    pub(crate) fn last_where(&self, predicate: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        Ok(self.search(predicate)?.before)
    }

    /// Keeps the leading entries that satisfy `predicate`. The index must be in memory.
    pub(crate) fn retain_front(&mut self, predicate: impl Fn(&E) -> bool) {
        debug_assert!(matches!(self, Self::Memory(_)), "a sealed index is not truncated");
        if let Self::Memory(entries) = self {
            let kept = entries.partition_point(predicate);
            entries.truncate(kept);
        }
    }
}

/// Fills a buffer from a position of a file.
type ReadBlock = fn(&dyn File, &mut [u8], u64) -> io::Result<()>;

/// Performs a binary search that reads one block per step, beginning with the block at entry `start`.
fn search_file<E: IndexEntry>(
    file: &dyn File,
    read: ReadBlock,
    entries: usize,
    mut start: usize,
    predicate: impl Fn(&E) -> bool,
) -> io::Result<Boundary<E>> {
    let mut block = [0; BLOCK_BYTES];
    let mut found = Boundary { count: 0, before: None, after: None };
    let mut end = entries;
    while found.count < end {
        let len = (BLOCK_BYTES / E::BYTES).min(end - found.count);
        start = start.clamp(found.count, end - len);
        let bytes = &mut block[..len * E::BYTES];
        read(file, bytes, (start * E::BYTES) as u64)?;
        for (at, entry) in (start..).zip(bytes.chunks_exact(E::BYTES).map(E::decode)) {
            if !predicate(&entry) {
                end = at;
                found.after = Some(entry);
                break;
            }
            found.count = at + 1;
            found.before = Some(entry);
        }
        start = found.count.midpoint(end).saturating_sub(len / 2);
    }
    Ok(found)
}
