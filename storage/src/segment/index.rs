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

use crate::fs::{File, Fs, OpenMode, read_exact_at, write_whole};

/// A fixed-size, big-endian index entry.
pub(crate) trait IndexEntry: Copy {
    const BYTES: usize;

    /// Decodes `BYTES` bytes. Missing fields decode as zero.
    fn decode(bytes: &[u8]) -> Self;
    fn encode(&self, out: &mut Vec<u8>);
}

/// Size of the largest entry, for stack buffers.
const ENTRY_BYTES_MAX: usize = 34;

/// The entries of one index.
#[derive(Debug)]
pub(crate) enum Index<E> {
    /// The index of the active segment.
    Memory(Vec<E>),
    /// The index of a sealed segment.
    Disk { file: Arc<dyn File>, entries: usize },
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
        Ok(Self::Disk { file, entries })
    }

    /// Returns an in-memory copy, for a segment that becomes active.
    pub(crate) fn to_memory(&self) -> io::Result<Self> {
        match self {
            Self::Memory(entries) => Ok(Self::Memory(entries.clone())),
            Self::Disk { file, entries } => {
                let mut bytes = vec![0; entries * E::BYTES];
                read_exact_at(&**file, &mut bytes, 0)?;
                Ok(Self::Memory(bytes.chunks_exact(E::BYTES).map(E::decode).collect()))
            }
        }
    }

    /// Overwrites the file with the in-memory entries, without an fsync. Returns `None` if the index is already on
    /// disk.
    pub(crate) fn write_out(&self, fs: &dyn Fs, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        let Self::Memory(entries) = self else { return Ok(None) };
        let mut bytes = Vec::with_capacity(entries.len() * E::BYTES);
        for entry in entries {
            entry.encode(&mut bytes);
        }
        let file = fs.open(path, OpenMode::Create)?;
        write_whole(&*file, &bytes)?;
        Ok(Some(file))
    }

    /// Drops the in-memory entries after [`Index::write_out`], and reads them from `file` from now on.
    pub(crate) fn seal(&mut self, file: Arc<dyn File>) {
        if let Self::Memory(entries) = self {
            let entries = entries.len();
            *self = Self::Disk { file, entries };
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

    /// Returns the number of leading entries that satisfy `predicate`. As with `slice::partition_point`, no later entry
    /// may satisfy it.
    pub(crate) fn partition_point(&self, predicate: impl Fn(&E) -> bool) -> io::Result<usize> {
        if let Self::Memory(entries) = self {
            return Ok(entries.partition_point(predicate));
        }
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.get(middle)? {
                Some(entry) if predicate(&entry) => low = middle + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// Returns the last entry that satisfies `predicate`, with the precondition of [`Index::partition_point`].
    pub(crate) fn last_where(&self, predicate: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        match self.partition_point(predicate)?.checked_sub(1) {
            Some(at) => self.get(at),
            None => Ok(None),
        }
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
