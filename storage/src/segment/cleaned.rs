//! The output segment of compaction. It is written next to the segments that it replaces, with the suffix `.cleaned`.
//! Startup deletes such files.
//!
//! If the source is a single segment, nothing is written until the output differs from it. A segment that loses no
//! record is thus not rewritten.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol_codec::Offset;
use protocol_codec::records::BatchHeader;
use storage_types::AbortedTxn;

use super::{BatchInfo, Indexes, Segment, relative};
use crate::files::names::{
    self, CLEANED_SUFFIX, LOG_SUFFIX, OFFSET_INDEX_SUFFIX, SEGMENT_SUFFIXES,
};
use crate::files::names::{TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX};
use crate::fs::{File, Fs, OpenMode, remove_if_exists, write_all_at};
use crate::segment::index::write_entries;

/// A compacted segment that is not yet part of the log. [`CleanedSegment::write`] writes `pending` once it is large.
#[derive(Debug)]
pub(crate) struct CleanedSegment {
    base_offset: Offset,
    next_offset: Offset,
    dir: Arc<Path>,
    /// `None` while the output is still a prefix of the original.
    file: Option<Arc<dyn File>>,
    /// Size of the source segment, if there is only one.
    original_bytes: Option<u64>,
    written: u64,
    indexed: u64,
    indexes: Indexes,
    index_interval_bytes: u64,
    transactions: Vec<AbortedTxn>,
    /// Batches that are not in the file yet.
    pub(crate) pending: Vec<u8>,
    /// The end of the last batch that may have lost a tombstone or a transaction marker.
    pub(crate) removal_offset: Option<Offset>,
}

impl CleanedSegment {
    /// Creates an empty segment. `original` is the source segment, if there is only one.
    pub(crate) fn new(
        dir: Arc<Path>,
        base_offset: Offset,
        index_interval_bytes: u64,
        original: Option<&Segment>,
    ) -> Self {
        Self {
            base_offset,
            next_offset: base_offset,
            dir,
            file: None,
            original_bytes: original.map(Segment::size),
            written: 0,
            indexed: 0,
            indexes: Indexes::empty(base_offset, true),
            index_interval_bytes,
            transactions: Vec::new(),
            pending: Vec::new(),
            removal_offset: None,
        }
    }

    /// Returns whether the output is identical to the original.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.file.is_none() && self.original_bytes == Some(self.indexed)
    }

    /// Adds a batch of the original unchanged.
    pub(crate) fn keep(&mut self, bytes: &[u8]) {
        if self.file.is_some() {
            self.pending.extend_from_slice(bytes);
        }
    }

    /// Returns whether the output file exists. It must exist before any changed batch is added.
    pub(crate) fn has_file(&self) -> bool {
        self.file.is_some()
    }

    /// Creates an empty `.log.cleaned` file.
    pub(crate) fn create_file(&mut self, fs: &dyn Fs) -> io::Result<()> {
        let path = self.path(LOG_SUFFIX, CLEANED_SUFFIX);
        let file = fs.open(&path, OpenMode::Create)?;
        file.set_len(0)?;
        self.file = Some(file);
        Ok(())
    }

    /// Returns the number of bytes that are indexed but not written. Right after `create_file`, they must be copied
    /// from the original, starting at [`CleanedSegment::written`].
    pub(crate) fn unwritten(&self) -> u64 {
        self.indexed - self.written
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// Appends bytes to the file. The unchanged prefix of the original must come first.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = Arc::clone(self.file()?);
        write_all_at(&*file, &mut [IoSlice::new(bytes)], self.written)?;
        self.written += bytes.len() as u64;
        file.write_back()
    }

    fn file(&self) -> io::Result<&Arc<dyn File>> {
        self.file
            .as_ref()
            .ok_or_else(|| io::Error::other("the file of the cleaned segment was not created"))
    }

    pub(crate) fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Returns the offset after the last batch, or the base offset if the segment is empty.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next_offset
    }

    pub(crate) fn size(&self) -> u64 {
        self.indexed
    }

    /// Indexes the batch that was last added. Returns `false` if its offsets are too far from the base offset.
    pub(crate) fn index_batch(&mut self, header: &BatchHeader) -> bool {
        let info = BatchInfo::from(header);
        if relative(self.base_offset, info.last_offset).is_none() {
            return false;
        }
        debug_assert!(info.base_offset >= self.next_offset, "batches come in order");
        self.indexes.add_batch(self.base_offset, &info, self.indexed, self.index_interval_bytes);
        self.indexed += info.size;
        self.next_offset = info.last_offset + 1;
        true
    }

    /// Adds an entry to the transaction index.
    pub(crate) fn add_aborted(&mut self, entry: &AbortedTxn) {
        self.transactions.push(*entry);
    }

    /// Writes the pending batches.
    pub(crate) fn write(&mut self) -> io::Result<()> {
        let mut pending = std::mem::take(&mut self.pending);
        let written = self.append(&pending);
        pending.clear();
        self.pending = pending;
        written
    }

    /// Writes the remaining batches and the indexes, and fsyncs all files but not the directory.
    pub(crate) fn finish(&mut self, fs: &dyn Fs) -> io::Result<()> {
        self.write()?;
        assert_eq!(self.written, self.indexed, "every written batch must be indexed");
        self.indexes.add_time_entry(self.base_offset);
        self.file()?.sync_data()?;
        let path = |suffix| self.path(suffix, CLEANED_SUFFIX);
        let offsets = self.indexes.offsets.write_out(fs, &path(OFFSET_INDEX_SUFFIX))?;
        let times = self.indexes.times.write_out(fs, &path(TIME_INDEX_SUFFIX))?;
        for file in [offsets, times].into_iter().flatten() {
            file.sync_data()?;
        }
        if !self.transactions.is_empty() {
            write_entries(fs, &path(TXN_INDEX_SUFFIX), &self.transactions)?.sync_data()?;
        }
        Ok(())
    }

    /// Returns the suffixes of the files that [`CleanedSegment::finish`] created.
    pub(crate) fn suffixes(&self) -> impl Iterator<Item = &'static str> {
        let has_transactions = !self.transactions.is_empty();
        SEGMENT_SUFFIXES
            .into_iter()
            .filter(move |suffix| *suffix != TXN_INDEX_SUFFIX || has_transactions)
    }

    /// Returns the final path of the file with `suffix`, followed by `extra_suffix`.
    pub(crate) fn path(&self, suffix: &str, extra_suffix: &str) -> PathBuf {
        suffixed(&names::path(&self.dir, self.base_offset, suffix), extra_suffix)
    }

    /// Removes the segment's files with any of these extra suffixes.
    pub(crate) fn remove(&self, fs: &dyn Fs, extra_suffix: &[&str]) -> io::Result<()> {
        for suffix in SEGMENT_SUFFIXES {
            for extra_suffix in extra_suffix {
                remove_if_exists(fs, &self.path(suffix, extra_suffix))?;
            }
        }
        Ok(())
    }
}

/// Appends a suffix to a path's file name.
pub(crate) fn suffixed(path: &Path, extra_suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(extra_suffix);
    PathBuf::from(path)
}
