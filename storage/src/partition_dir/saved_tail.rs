//! Saves the bytes truncated from a log as `<segment>.log.cut-<position>` in the partition directory. Kafka and
//! Barnabas ignore these files. They expire like damaged files (`files/damaged.rs`).
//!
//! Automatic truncations copy at most [`TAIL_BYTES_MAX`] bytes from a segment. Trailing zeros are omitted.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use crate::fs::{
    File, Fs, OpenMode, is_out_of_space, read_at_most, remove_if_exists, rewrite_at, write_all_at,
};
use crate::segment::cleaned::suffixed;
use crate::segment::remove_indexes;

/// The maximum number of bytes copied from one segment. Unit tests scale it down.
const TAIL_BYTES_MAX: u64 = if cfg!(test) { 2 << 20 } else { 64 << 20 };
/// The number of trailing zeros that are kept, because they may belong to a record.
const ZEROS_KEPT: u64 = 64;
const CHUNK_BYTES: usize = 1 << 20;

/// The files saved by one truncation.
#[derive(Debug, Default)]
pub(crate) struct SavedTail {
    files: Vec<PathBuf>,
    bytes: u64,
    /// The number of truncated bytes that were not saved, and the reason.
    lost: Option<(u64, String)>,
    /// Whether [`TAIL_BYTES_MAX`] is ignored.
    is_unlimited: bool,
}

impl SavedTail {
    /// Returns a value that saves all bytes, for a repair or a truncation of committed records.
    pub(crate) fn unlimited() -> Self {
        Self { is_unlimited: true, ..Self::default() }
    }

    /// Returns whether some bytes could not be saved.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.lost.is_some()
    }

    pub(crate) fn into_files(self) -> Vec<PathBuf> {
        self.files
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Copies `start..end` of `log` to a file next to it and fsyncs the copy. A full disk is not an error; the loss is
    /// recorded instead.
    pub(crate) fn copy(
        &mut self,
        fs: &dyn Fs,
        path: &Path,
        log: &dyn File,
        start: u64,
        end: u64,
    ) -> io::Result<()> {
        let used = end_of_content(log, start, end)?;
        let bytes_max = if self.is_unlimited { u64::MAX } else { TAIL_BYTES_MAX };
        let kept_end = used.min(start.saturating_add(bytes_max));
        if kept_end == start {
            return Ok(());
        }
        let Some(to) = free_name(fs, path, log, start, kept_end)? else { return Ok(()) };
        match copy_range(fs, log, start, kept_end, &to) {
            Ok(()) => {
                self.bytes += kept_end - start;
                self.files.push(to);
                if kept_end < used {
                    self.lost = Some((
                        used - kept_end,
                        format!("a saved file is limited to {TAIL_BYTES_MAX} bytes"),
                    ));
                }
                Ok(())
            }
            Err(error) if is_out_of_space(&error) => {
                self.lost = Some((used - start, error.to_string()));
                remove_if_exists(fs, &to)
            }
            Err(error) => Err(error),
        }
    }

    /// Removes the segment with the `.log` file `path` from its log, and saves that file. The caller fsyncs the directory.
    pub(crate) fn move_segment(&mut self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        // An index without its log would look like a lost segment.
        remove_indexes(fs, path)?;
        self.move_file(fs, path, fs.metadata(path)?.len)
    }

    /// Saves a whole segment file by renaming it. Deletes an empty one.
    pub(crate) fn move_file(&mut self, fs: &dyn Fs, path: &Path, size: u64) -> io::Result<()> {
        if size == 0 {
            return fs.remove_file(path);
        }
        let mut number = 1;
        while fs.exists(&name(path, 0, number))? {
            number += 1;
        }
        let to = name(path, 0, number);
        fs.rename(path, &to)?;
        self.bytes += size;
        self.files.push(to);
        Ok(())
    }
}

impl fmt::Display for SavedTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.files.as_slice() {
            [] if self.is_incomplete() => write!(f, "no file")?,
            [] => write!(f, "no file, because there was no data")?,
            [first, rest @ ..] => {
                write!(f, "{}", first.display())?;
                rest.iter().try_for_each(|file| write!(f, ", {}", file.display()))?;
            }
        }
        if let Some((bytes, reason)) = &self.lost {
            write!(f, " ({bytes} bytes were not saved: {reason})")?;
        }
        Ok(())
    }
}

/// Returns `<segment>.log.cut-<position>`, with a `-<number>` suffix from the second file on.
fn name(log: &Path, position: u64, number: u32) -> PathBuf {
    let number = if number > 1 { format!("-{number}") } else { String::new() };
    suffixed(log, &format!(".cut-{position}{number}"))
}

/// Returns an unused file name, or `None` if an interrupted earlier recovery has already saved these bytes.
fn free_name(
    fs: &dyn Fs,
    path: &Path,
    log: &dyn File,
    start: u64,
    end: u64,
) -> io::Result<Option<PathBuf>> {
    let mut number = 1;
    loop {
        let to = name(path, start, number);
        if !fs.exists(&to)? {
            return Ok(Some(to));
        }
        let earlier = fs.open(&to, OpenMode::ReadWrite)?;
        if earlier.len()? == end - start && is_equal(log, start, end, &*earlier)? {
            for_each_chunk(log, start, end, &mut |position, bytes| {
                rewrite_at(&*earlier, bytes, position - start)
            })?;
            earlier.sync_data()?;
            return Ok(None);
        }
        number += 1;
    }
}

fn is_equal(log: &dyn File, start: u64, end: u64, other: &dyn File) -> io::Result<bool> {
    let mut other_bytes = Vec::new();
    let mut equal = true;
    for_each_chunk(log, start, end, &mut |position, bytes| {
        other_bytes.resize(bytes.len(), 0);
        let read = read_at_most(other, &mut other_bytes, position - start)?;
        equal &= other_bytes.get(..read) == Some(bytes);
        Ok(())
    })?;
    Ok(equal)
}

pub(crate) fn copy_range(
    fs: &dyn Fs,
    log: &dyn File,
    start: u64,
    end: u64,
    to: &Path,
) -> io::Result<()> {
    let copy = fs.open(to, OpenMode::Create)?;
    for_each_chunk(log, start, end, &mut |position, bytes| {
        write_all_at(&*copy, &mut [IoSlice::new(bytes)], position - start)
    })?;
    copy.sync_data()
}

/// Returns the end of the range without its trailing zeros, except for [`ZEROS_KEPT`] of them.
fn end_of_content(log: &dyn File, start: u64, end: u64) -> io::Result<u64> {
    let mut used = start;
    for_each_chunk(log, start, end, &mut |position, bytes| {
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            used = end.min(position + last as u64 + 1 + ZEROS_KEPT);
        }
        Ok(())
    })?;
    Ok(used)
}

fn for_each_chunk(
    log: &dyn File,
    start: u64,
    end: u64,
    visit: &mut dyn FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES.min(usize::try_from(end - start).unwrap_or(CHUNK_BYTES))];
    let mut position = start;
    while position < end {
        let chunk_len = usize::try_from(end - position).unwrap_or(CHUNK_BYTES).min(buffer.len());
        let Some(chunk) = buffer.get_mut(..chunk_len) else { break };
        let read = read_at_most(log, chunk, position)?;
        if read == 0 {
            break;
        }
        visit(position, chunk.get(..read).unwrap_or_default())?;
        position += read as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{MemFs, write_whole};

    #[test]
    fn only_an_automatic_truncation_limits_the_saved_bytes() {
        let fs = MemFs::new();
        let path = Path::new("/0.log");
        let end = TAIL_BYTES_MAX + 2;
        let log = fs.open(path, OpenMode::Create).unwrap();
        write_whole(&*log, &vec![1; end as usize]).unwrap();
        for (mut tail, start, saved, is_incomplete) in [
            (SavedTail::default(), 2, TAIL_BYTES_MAX, false),
            (SavedTail::default(), 1, TAIL_BYTES_MAX, true),
            (SavedTail::unlimited(), 0, end, false),
        ] {
            tail.copy(&fs, path, &*log, start, end).unwrap();
            assert_eq!((tail.bytes(), tail.is_incomplete()), (saved, is_incomplete));
            assert_eq!(fs.metadata(&tail.into_files()[0]).unwrap().len, saved);
        }
    }

    #[test]
    fn states_why_there_is_no_file() {
        assert_eq!(SavedTail::default().to_string(), "no file, because there was no data");
        let lost = Some((7, "the disk is full".to_owned()));
        let tail = SavedTail { lost, ..SavedTail::default() };
        assert_eq!(tail.to_string(), "no file (7 bytes were not saved: the disk is full)");
    }
}
