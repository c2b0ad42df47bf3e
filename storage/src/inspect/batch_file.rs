//! Reads batches from files that no log has open, such as Kafka's segments and metadata during an import.
//!
//! It writes nothing and uses no index. Each batch is validated (length, magic, CRC); the first invalid one yields an
//! error with the file and position.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::Offset;
use protocol_codec::records::{BATCH_OVERHEAD, Batch, BatchHeader};

use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::fs::{File, Fs, OpenMode, read_exact_at};
use crate::segment::SegmentError;

/// A sequential reader of a file of batches.
#[derive(Debug)]
pub struct BatchFile {
    path: PathBuf,
    file: Arc<dyn File>,
    len: u64,
    position: u64,
}

impl BatchFile {
    /// Opens the file at `path`.
    ///
    /// # Errors
    /// `Io` if it cannot be opened.
    pub fn open(fs: &dyn Fs, path: &Path) -> Result<Self, SegmentError> {
        let io = |source| SegmentError::Io { path: path.to_owned(), source };
        let file = fs.open(path, OpenMode::Read).map_err(io)?;
        let len = file.len().map_err(io)?;
        Ok(Self { path: path.to_owned(), file, len, position: 0 })
    }

    /// Returns the next batch, or `None` at the end of the file.
    ///
    /// # Errors
    /// `Corrupt` if the batch is incomplete or invalid; `Io` if the read fails.
    pub fn next_batch(&mut self) -> Result<Option<Batch>, SegmentError> {
        let left = self.len - self.position;
        if left == 0 {
            return Ok(None);
        }
        let mut head = vec![0; BATCH_OVERHEAD.min(usize::try_from(left).unwrap_or(usize::MAX))];
        self.read(&mut head)?;
        let header = BatchHeader::read(&head).map_err(|error| self.corrupt(&error))?;
        let size = header.size();
        if size as u64 > left {
            return Err(
                self.corrupt(&format!("the batch needs {size} bytes but only {left} remain"))
            );
        }
        let mut bytes = vec![0; size];
        self.read(&mut bytes)?;
        let batch = Batch::read(&Bytes::from(bytes)).map_err(|error| self.corrupt(&error))?;
        batch.view().verify_checksum().map_err(|error| self.corrupt(&error))?;
        self.position += size as u64;
        Ok(Some(batch))
    }

    /// Returns a `Corrupt` error at the end of the last batch read.
    pub fn corrupt(&self, reason: &dyn std::fmt::Display) -> SegmentError {
        let (path, position) = (self.path.clone(), self.position);
        SegmentError::Corrupt { path, position, reason: reason.to_string() }
    }

    fn read(&self, into: &mut [u8]) -> Result<(), SegmentError> {
        let io = |source| SegmentError::Io { path: self.path.clone(), source };
        read_exact_at(&*self.file, into, self.position).map_err(io)
    }
}

/// Returns the base offsets and paths of the segments in a partition directory, in order.
///
/// # Errors
/// `Io` if the directory cannot be listed.
pub fn segments(fs: &dyn Fs, dir: &Path) -> Result<Vec<(Offset, PathBuf)>, SegmentError> {
    let io = |source| SegmentError::Io { path: dir.to_owned(), source };
    let mut segments = Vec::new();
    for entry in fs.list(dir).map_err(io)? {
        if let Some(base) = base_offset(&entry.name, LOG_SUFFIX).filter(|_| !entry.is_dir) {
            segments.push((base, dir.join(&entry.name)));
        }
    }
    segments.sort_unstable();
    Ok(segments)
}

/// Calls `visit` for every batch in a partition directory, in order.
///
/// # Errors
/// Returns the first error of a read or of `visit`.
pub fn scan<E: From<SegmentError>>(
    fs: &dyn Fs,
    dir: &Path,
    mut visit: impl FnMut(&Batch) -> Result<(), E>,
) -> Result<(), E> {
    for (_, path) in segments(fs, dir)? {
        let mut file = BatchFile::open(fs, &path)?;
        while let Some(batch) = file.next_batch()? {
            visit(&batch)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use protocol_codec::records::BatchBuilder;

    use super::*;
    use crate::fs::{MemFs, write_all_at};

    fn batch(value: &[u8]) -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.append(0, None, Some(value), &[]).unwrap();
        builder.build().unwrap()
    }

    fn dir_with(files: &[(&str, &[u8])]) -> (MemFs, PathBuf) {
        let (fs, dir) = (MemFs::new(), PathBuf::from("/logs/t-0"));
        fs.create_dir_all(&dir).unwrap();
        for (name, bytes) in files {
            let file = fs.open(&dir.join(name), OpenMode::Create).unwrap();
            write_all_at(&*file, &mut [IoSlice::new(bytes)], 0).unwrap();
        }
        (fs, dir)
    }

    fn count(fs: &MemFs, dir: &Path) -> Result<usize, SegmentError> {
        let mut count = 0;
        scan(fs, dir, |_| {
            count += 1;
            Ok::<_, SegmentError>(())
        })?;
        Ok(count)
    }

    #[test]
    fn segments_are_read_in_order_and_other_files_are_not() {
        let (one, two) = (batch(b"a"), [batch(b"b"), batch(b"c")].concat());
        let (fs, dir) = dir_with(&[
            ("00000000000000000010.log", &two),
            ("00000000000000000000.log", &one),
            ("00000000000000000000.index", b"x"),
            ("1.log", b"x"),
        ]);
        let bases: Vec<i64> = segments(&fs, &dir).unwrap().iter().map(|(base, _)| base.0).collect();
        assert_eq!(bases, [0, 10]);
        assert_eq!(count(&fs, &dir).unwrap(), 3);
    }

    #[test]
    fn corruption_error_names_file_and_position() {
        let good = batch(b"a");
        let mut flipped = good.to_vec();
        *flipped.last_mut().unwrap() ^= 1;
        let truncated = &good[..good.len() - 1];
        for bad in [&flipped, truncated, &[0; 30], &[0; 300]] {
            let bytes = [&good, bad].concat();
            let (fs, dir) = dir_with(&[("00000000000000000000.log", &bytes)]);
            let text = count(&fs, &dir).unwrap_err().to_string();
            let expected =
                format!("00000000000000000000.log is corrupt at position {}", good.len());
            assert!(text.contains(&expected), "{text}");
        }
    }
}
