//! Writes bytes again that can be read, but are not known to be durable.
//!
//! When a writeback fails, Linux marks its pages as clean and reports the error once, possibly to a process that has
//! exited since. The bytes can still be read and later fsyncs succeed, but the disk does not have them. Only an fsync
//! that follows another write makes them durable.
//!
//! The kernel can evict such a page at any time, so callers write the bytes that they have verified, and not the result
//! of a second read.
//!
//! Recovery cannot tell whether such an error has occurred, so it treats every unclean shutdown alike:
//!
//! | file | treatment |
//! |---|---|
//! | segments | the journal's ranges and the batches from the durable end offset on are written again |
//! | the journal | the header, the newest frame and the frames that were not durable before it are written again |
//! | `partition.metadata` | written again unless the log has a recovery point |
//! | leader epochs | written again if the log extends beyond its checkpointed recovery point |
//! | indexes | rebuilt for the scanned segments |
//! | producer snapshots, `barnabas-active` | checksummed and optional; a snapshot is written again before it replaces segments |
//! | Kafka's offset checkpoints | written again if they differ from their copies |
//! | these copies, `barnabas-sealed`, the clean shutdown marker, metadata snapshots | none; they get their names after their fsync |
//! | the Raft store | written again if the file `durable` shows an unfinished write |
//!
//! Names need only another fsync, because a failed write of a directory entry aborts ext4's journal and shuts XFS down.

use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{File, Fs, OpenMode, read_at_most, write_all_at};

/// A [`Rewriter`] writes once it has collected this many bytes.
const BUFFER_BYTES: usize = 256 << 10;

/// Writes `bytes`, which were read at `position`, to the same place, so that the next fsync covers them.
///
/// A copy-on-write file system needs space even for an overwrite, but a node must start to free space. On a full disk,
/// it is therefore enough that the disk already has the bytes.
///
/// # Errors
/// Returns any other I/O error, or that of the full disk if it lacks the bytes.
pub fn rewrite_at(file: &dyn File, bytes: &[u8], position: u64) -> io::Result<()> {
    match write_all_at(file, &mut [IoSlice::new(bytes)], position) {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            is_on_disk(file, bytes, position)?.then_some(()).ok_or(error)
        }
        written => written,
    }
}

/// Fsyncs `file`, and returns whether the disk is then known to have `bytes` at `position`.
fn is_on_disk(file: &dyn File, bytes: &[u8], position: u64) -> io::Result<bool> {
    file.sync_data()?;
    match file.evict_clean_pages() {
        Err(error) if error.kind() == ErrorKind::Unsupported => return Ok(false),
        evicted => evicted?,
    }
    let mut stored = vec![0; bytes.len()];
    Ok(read_at_most(file, &mut stored, position)? == bytes.len() && stored == bytes)
}

/// Combines adjacent ranges of a file into few calls of [`rewrite_at`]. The first of these opens the file.
#[derive(Debug)]
pub struct Rewriter<'a> {
    fs: &'a dyn Fs,
    path: PathBuf,
    file: Option<Arc<dyn File>>,
    /// The position of `pending` in the file.
    position: u64,
    pending: Vec<u8>,
}

impl<'a> Rewriter<'a> {
    /// Creates a rewriter for the existing file at `path`.
    pub fn new(fs: &'a dyn Fs, path: &Path) -> Self {
        Self { fs, path: path.to_owned(), file: None, position: 0, pending: Vec::new() }
    }

    /// Adds the `bytes` that were read at `position`.
    ///
    /// # Errors
    /// The file cannot be opened, or [`rewrite_at`] fails.
    pub fn add(&mut self, bytes: &[u8], position: u64) -> io::Result<()> {
        let is_adjacent = position == self.position + self.pending.len() as u64;
        if !is_adjacent || self.pending.len() >= BUFFER_BYTES {
            self.write_pending()?;
            self.position = position;
        }
        self.pending.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes the remaining bytes, without an fsync.
    ///
    /// # Errors
    /// The errors of [`Rewriter::add`].
    pub fn finish(mut self) -> io::Result<()> {
        self.write_pending()
    }

    fn write_pending(&mut self) -> io::Result<()> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.fs.open(&self.path, OpenMode::ReadWrite)?),
        };
        rewrite_at(&**file, &self.pending, self.position)?;
        self.pending.clear();
        Ok(())
    }
}
