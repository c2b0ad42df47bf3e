//! Reads batches from files that no log has open, such as Kafka's segments and metadata during an import.
//!
//! It writes nothing and uses no index. Each batch is validated (length, magic, CRC); the first invalid one yields an
//! error with the file and position.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use protocol_codec::Offset;
use protocol_codec::records::BatchView;

use crate::files::names::{LOG_SUFFIX, base_offset};
use crate::fs::Fs;
use crate::segment::SegmentError;
use crate::segment::intact::unless_corrupt;
use crate::segment::reader::BatchReader;

/// Calls `visit` with the position and the contents of every batch in a file. Returns the size of the file.
pub(super) fn scan_file<E: From<SegmentError>>(
    fs: &dyn Fs,
    path: &Path,
    mut visit: impl FnMut(u64, &BatchView<'_>) -> Result<(), E>,
) -> Result<u64, E> {
    let reader = BatchReader::open(fs, path);
    let mut reader = reader.map_err(|source| SegmentError::Io { path: path.to_owned(), source })?;
    while let Some(at) = reader.next_header().map_err(|error| error.at(path, reader.position()))? {
        visit(at.position, &reader.read(&at).map_err(|error| error.at(path, at.position))?)?;
    }
    Ok(reader.position())
}

/// Returns the offset after the batches in `positions`, up to the first invalid header. `None` if there are none.
pub(super) fn end_offset(
    fs: &dyn Fs,
    path: &Path,
    positions: Range<u64>,
) -> io::Result<Option<Offset>> {
    let mut reader = BatchReader::open_range(fs, path, positions)?;
    let mut end = None;
    while let Some(batch) = unless_corrupt(reader.next_header())?.flatten() {
        end = end.max(Some(Offset(batch.header.next_offset())));
    }
    Ok(end)
}

/// Returns the base offsets and paths of the segments in a partition directory, in order.
///
/// # Errors
/// `Io` if the directory cannot be listed.
pub fn segments(fs: &dyn Fs, dir: &Path) -> Result<Vec<(Offset, PathBuf)>, SegmentError> {
    files_by(fs, dir, |name| base_offset(name, LOG_SUFFIX))
}

/// Returns the files in `dir` whose names `parse` accepts, with its results, in the order of their names.
pub(super) fn files_by<T>(
    fs: &dyn Fs,
    dir: &Path,
    parse: fn(&str) -> Option<T>,
) -> Result<Vec<(T, PathBuf)>, SegmentError> {
    let entries =
        fs.list(dir).map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
    let files = entries.iter().filter(|entry| !entry.is_dir);
    Ok(files.filter_map(|entry| Some((parse(&entry.name)?, dir.join(&entry.name)))).collect())
}

/// Calls `visit` for every batch in a partition directory, in order.
///
/// # Errors
/// Returns the first error of a read or of `visit`.
pub fn scan<E: From<SegmentError>>(
    fs: &dyn Fs,
    dir: &Path,
    mut visit: impl FnMut(&BatchView<'_>) -> Result<(), E>,
) -> Result<(), E> {
    for (_, path) in segments(fs, dir)? {
        scan_file(fs, &path, |_, batch| visit(batch))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use bytes::Bytes;
    use protocol_codec::records::BatchBuilder;

    use super::*;
    use crate::fs::{MemFs, OpenMode, write_all_at};

    fn batch(value: &[u8]) -> Bytes {
        let mut builder = BatchBuilder::new();
        builder.append(0, None, Some(value), &[]).unwrap();
        builder.build().unwrap()
    }

    fn dir_with(files: &[(&str, &[u8])]) -> (MemFs, PathBuf) {
        let fs = MemFs::new();
        let dir = PathBuf::from("/logs/t-0");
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
        let one = batch(b"a");
        let two = [batch(b"b"), batch(b"c")].concat();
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
