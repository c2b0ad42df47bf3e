//! A sequential reader of offset, time and transaction index entries.

use std::io;
use std::path::Path;

use bytes::{Buf, TryGetError};
use protocol_codec::{Offset, ProducerId};

use crate::fs::{Fs, WindowReader};

/// The type of an index file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKind {
    Offset,
    Time,
    Txn,
}

impl IndexKind {
    /// Returns the size of an entry in bytes.
    pub const fn bytes(self) -> usize {
        match self {
            Self::Offset => 8,
            Self::Time => 12,
            Self::Txn => 34,
        }
    }
}

/// An index entry, with absolute offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexFileEntry {
    /// The batch at `position` has the last offset `offset`.
    Offset { offset: Offset, position: u32 },
    /// `timestamp` is the largest timestamp up to the batch that contains `offset`.
    Time { timestamp: i64, offset: Offset },
    /// An aborted transaction.
    Txn {
        version: i16,
        producer_id: ProducerId,
        first_offset: Offset,
        last_offset: Offset,
        last_stable_offset: Offset,
    },
}

/// Reads an index file sequentially.
#[derive(Debug)]
pub struct IndexFileReader {
    reader: WindowReader,
    kind: IndexKind,
    base_offset: Offset,
    position: u64,
}

impl IndexFileReader {
    /// Opens an index of the segment with this base offset.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn open(
        fs: &dyn Fs,
        path: &Path,
        kind: IndexKind,
        base_offset: Offset,
    ) -> io::Result<Self> {
        let reader = WindowReader::open(fs, path)?;
        Ok(Self { reader, kind, base_offset, position: 0 })
    }

    /// Returns the length of the file when it was opened.
    pub fn end(&self) -> u64 {
        self.reader.end()
    }

    /// Returns the number of bytes after the last complete entry, which is 0 in a valid file.
    pub fn excess(&self) -> u64 {
        self.end() % self.kind.bytes() as u64
    }

    /// Returns the position and contents of the next complete entry, if any.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn next_entry(&mut self) -> io::Result<Option<(u64, IndexFileEntry)>> {
        let (position, kind, base) = (self.position, self.kind, self.base_offset);
        let bytes = self.reader.bytes_at(position, kind.bytes())?;
        let entry = decode(bytes, kind, base).ok();
        self.position += kind.bytes() as u64;
        Ok(entry.map(|entry| (position, entry)))
    }

    /// Returns whether only zeros follow from `position`. Kafka preallocates the active segment's indexes and trims
    /// them on a clean shutdown.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn is_padding_from(&mut self, position: u64) -> io::Result<bool> {
        let mut at = position;
        while at < self.end() {
            let bytes = self.reader.bytes_at(at, 64 << 10)?;
            if bytes.is_empty() || bytes.iter().any(|byte| *byte != 0) {
                return Ok(bytes.is_empty());
            }
            at += bytes.len() as u64;
        }
        Ok(true)
    }
}

/// Decodes one entry. Offset and time indexes store offsets as an `i32` relative to the segment's `base` offset.
fn decode(mut bytes: &[u8], kind: IndexKind, base: Offset) -> Result<IndexFileEntry, TryGetError> {
    let absolute = |relative: i32| Offset(base.0.saturating_add(relative.into()));
    Ok(match kind {
        IndexKind::Offset => IndexFileEntry::Offset {
            offset: absolute(bytes.try_get_i32()?),
            position: bytes.try_get_u32()?,
        },
        IndexKind::Time => IndexFileEntry::Time {
            timestamp: bytes.try_get_i64()?,
            offset: absolute(bytes.try_get_i32()?),
        },
        IndexKind::Txn => IndexFileEntry::Txn {
            version: bytes.try_get_i16()?,
            producer_id: ProducerId(bytes.try_get_i64()?),
            first_offset: Offset(bytes.try_get_i64()?),
            last_offset: Offset(bytes.try_get_i64()?),
            last_stable_offset: Offset(bytes.try_get_i64()?),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{MemFs, replace_file};

    #[test]
    fn reads_only_complete_entries() {
        let fs = MemFs::new();
        let path = Path::new("/x");
        replace_file(&fs, path, &[0, 0, 0, 4, 0, 0, 1, 0, 0, 0]).unwrap();
        let mut reader = IndexFileReader::open(&fs, path, IndexKind::Offset, Offset(100)).unwrap();
        let entry = IndexFileEntry::Offset { offset: Offset(104), position: 256 };
        assert_eq!(reader.next_entry().unwrap(), Some((0, entry)));
        assert_eq!(reader.next_entry().unwrap(), None);
        assert_eq!(reader.excess(), 2);

        let mut txn = vec![0, 0];
        for field in [7_i64, 100, 120, 121] {
            txn.extend_from_slice(&field.to_be_bytes());
        }
        replace_file(&fs, path, &txn).unwrap();
        let mut reader = IndexFileReader::open(&fs, path, IndexKind::Txn, Offset(100)).unwrap();
        let entry = IndexFileEntry::Txn {
            version: 0,
            producer_id: ProducerId(7),
            first_offset: Offset(100),
            last_offset: Offset(120),
            last_stable_offset: Offset(121),
        };
        assert_eq!(reader.next_entry().unwrap(), Some((0, entry)));
    }
}
