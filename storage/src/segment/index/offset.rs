//! The offset index (`.index`), which maps offsets to file positions of record batches.
//!
//! ```text
//! 8 bytes an entry, big-endian:
//!   relative offset  u32   last offset of a batch, minus the segment's base offset
//!   position         u32   where that batch begins in the .log file
//! ```

use super::IndexEntry;

/// An offset index entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetEntry {
    pub relative_offset: u32,
    pub position: u32,
}

impl IndexEntry for OffsetEntry {
    const BYTES: usize = 8;

    fn decode(bytes: &[u8]) -> Self {
        let field = |at: usize| {
            bytes.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |b| u32::from_be_bytes(*b))
        };
        Self { relative_offset: field(0), position: field(4) }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::super::Index;
    use super::*;
    use crate::fs::{FaultyFs, Fs, MemFs, Op, OpenMode, read_file};
    use std::io;
    use std::path::Path;
    use std::sync::Arc;

    fn entry(relative_offset: u32, position: u32) -> OffsetEntry {
        OffsetEntry { relative_offset, position }
    }

    fn open(fs: &MemFs, path: &Path) -> io::Result<Index<OffsetEntry>> {
        Index::open(fs.open(path, OpenMode::Read)?, path)
    }

    #[test]
    fn file_matches_kafka_format_and_in_memory_search() {
        let fs = MemFs::new();
        let path = Path::new("/00000000000000000000.index");
        let mut index = Index::EMPTY;
        for (offset, position) in [(4, 100), (9, 300), (20, 70_000)] {
            index.push(entry(offset, position));
        }
        let find = |index: &Index<OffsetEntry>, offset| {
            index.last_where(|entry| entry.relative_offset <= offset).unwrap()
        };
        let expected = [(3, None), (4, Some(entry(4, 100))), (19, Some(entry(9, 300)))];
        for (offset, found) in expected {
            assert_eq!(find(&index, offset), found);
        }
        let file = index.write_out(&fs, path).unwrap().unwrap();
        index.seal(file);
        for (offset, found) in expected {
            assert_eq!(find(&index, offset), found);
        }
        assert_eq!(index.last().unwrap(), Some(entry(20, 70_000)));
        assert_eq!(index.get(3).unwrap(), None);
        let bytes = read_file(&fs, path, 100).unwrap();
        assert_eq!(&bytes[16..], [0, 0, 0, 20, 0, 1, 0x11, 0x70]);

        let mut again = open(&fs, path).unwrap().to_memory().unwrap();
        again.retain_front(|entry| entry.position < 300);
        assert_eq!((again.len(), again.last().unwrap()), (1, Some(entry(4, 100))));
    }

    #[test]
    fn a_sequential_search_on_disk_reads_one_block() {
        let fs = FaultyFs::new(Arc::new(MemFs::new()));
        let memory = Index::Memory((1..=5_000).map(|at| entry(2 * at, at)).collect::<Vec<_>>());
        let path = Path::new("/x.index");
        let file = memory.write_out(&fs, path).unwrap().unwrap();
        let disk = Index::<OffsetEntry>::open(file, path).unwrap();
        let count_reads = |offset: u32| {
            let before = fs.count(Op::Read);
            let predicate = |entry: &OffsetEntry| entry.relative_offset <= offset;
            assert_eq!(disk.search(predicate).unwrap(), memory.search(predicate).unwrap());
            fs.count(Op::Read) - before
        };
        for offset in (0..11_000).step_by(333) {
            assert_eq!(count_reads(offset), 1, "offset {offset}");
        }
        for offset in (0..2_000).map(|step| step * 7_919 % 10_007) {
            assert!(count_reads(offset) <= 5, "offset {offset}");
        }
    }

    #[test]
    fn reads_only_complete_entries() {
        let fs = MemFs::new();
        let path = Path::new("/x");
        crate::fs::replace_file(&fs, path, &[0, 0, 0, 4, 0, 0, 1, 0, 0, 0]).unwrap();
        let index = super::super::IndexFile::<OffsetEntry>::read(&fs, path).unwrap();
        assert_eq!((&index.entries[..], index.used), (&[entry(4, 256)][..], 1));
        let excess = "2 bytes follow the last whole entry".to_owned();
        assert_eq!(index.check_size(), Err((8, excess)));
    }

    #[test]
    fn rejects_file_of_wrong_size() {
        let fs = MemFs::new();
        let path = Path::new("/x.index");
        crate::fs::replace_file(&fs, path, &[0; 9]).unwrap();
        let error = open(&fs, path).unwrap_err();
        assert!(error.to_string().contains("/x.index has 9 bytes"), "{error}");
    }
}
