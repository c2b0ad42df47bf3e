//! The file system abstraction used by the log engine.
//!
//! [`RealFs`] uses the operating system. The `testing` feature adds `MemFs`, which keeps files in memory and loses
//! unsynced changes in a simulated power failure, and `FaultyFs`, which wraps another file system and injects faults.
//! Everything in `storage` takes an `Arc<dyn Fs>`.
//!
//! The contract:
//!
//! - `sync_data` makes a file's contents and length durable, but not its name. Creating, renaming or removing a
//!   file is durable after `sync_dir` on its directory.
//! - A write may be short, and may fail after writing part of the data.
//! - After a failed fsync or writeback, the contents of the file on disk are unknown. Reads and later fsyncs still
//!   succeed, also in the next process, so the bytes must be written again ([`rewrite_at`]).

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;

mod crc;
mod dir_syncs;
#[cfg(any(test, feature = "testing"))]
mod faulty;
#[cfg(any(test, feature = "testing"))]
mod mem;
mod pacing;
mod real;
mod region;
mod rewrite;
pub mod watch;
mod watched;

pub use crate::platform::WritebackMode;
pub use crc::{Crc, WINDOW_BYTES, size_and_crc};
#[cfg(any(test, feature = "testing"))]
pub use faulty::{Fault, FaultRule, FaultyFs, Op};
#[cfg(any(test, feature = "testing"))]
pub use mem::{MemFs, PowerFailure, Survivors, Unsynced};
pub use real::RealFs;
pub use region::FileRegion;
pub use rewrite::{Rewriter, rewrite_at};
pub use watched::WatchedFs;

/// The smallest unit in which the page cache reads a disk.
const PAGE_BYTES: u64 = 4096;

/// The number of failed reads after which a block counts as bad. If 2 % of all reads fail at random, as with a
/// loose cable, three attempts would condemn one of 125,000 good blocks, and five condemn one of 300 million.
const READ_ATTEMPTS: u32 = 5;

/// How a file is opened. Every mode but `Read` allows reading and writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist.
    Read,
    /// Must exist.
    ReadWrite,
    /// Created if missing; an existing file is not truncated.
    Create,
    /// Like `Create`, but only the owner can access a new file.
    CreatePrivate,
    /// Must not exist.
    CreateNew,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// The size and the times of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// Size in bytes.
    pub len: u64,
    /// Modification time in milliseconds since the Unix epoch.
    pub modified_ms: i64,
    /// The time of the last change, including a rename, in milliseconds since the Unix epoch.
    pub changed_ms: i64,
}

/// The size and free space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub total: u64,
    pub usable: u64,
}

/// A file system. Every fallible method returns the underlying I/O error.
pub trait Fs: Debug + Send + Sync + 'static {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates a directory and its parents, unless they exist.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Renames a file or a directory; a file at `to` is replaced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Deletes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Deletes a directory recursively.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Lists a directory, sorted by name. Skips names that are not UTF-8, which Kafka never creates.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Returns whether a file or directory exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Returns the metadata of a file or a directory, or `NotFound`.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    /// Sets the modification time, in milliseconds since the Unix epoch. May be a no-op: only the retention of records
    /// without timestamps uses it.
    fn set_modified(&self, _path: &Path, _modified_ms: i64) -> io::Result<()> {
        Ok(())
    }
    /// Makes the entries of a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns whether [`Fs::sync_all`] is supported for the directory `path`.
    fn can_sync_all(&self, _path: &Path) -> bool {
        false
    }
    /// Makes everything below a directory durable, as if each file and directory were fsynced. Returns any error that
    /// one of those fsyncs would have returned.
    fn sync_all(&self, _path: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Opens a directory for `syncfs`, which reports all write errors since then. [`Fs::sync_all`] misses an error that
    /// another caller has received. Returns `None` if there are no such descriptors.
    fn open_for_sync_all(&self, _path: &Path) -> io::Result<Option<OwnedFd>> {
        Ok(None)
    }
    /// Returns the space of the file system that contains `path`.
    fn space(&self, path: &Path) -> io::Result<DiskSpace>;
    /// Creates a file with `bytes` of preallocated space. May be a no-op.
    fn reserve(&self, _path: &Path, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
}

/// An open file. All I/O is positional, so threads can share it.
pub trait File: Debug + Send + Sync + 'static {
    /// One `pwritev`: may write less than all of `parts`. Returns the bytes written.
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize>;
    /// One `pread`: may read less than `buf` holds; 0 at the end of the file.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Like [`File::read_at`], but fails with `WouldBlock` if the first byte is not in the page cache. A file that
    /// cannot detect this performs an ordinary read.
    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buf, position)
    }
    /// Returns whether all bytes of a range are in the page cache, or `true` if that is unknown. Unlike
    /// [`File::read_cached_at`], this never starts a read-ahead, which blocks while the queue of the disk is full.
    fn is_cached(&self, _position: u64, _len: usize) -> bool {
        true
    }
    /// `fdatasync`.
    fn sync_data(&self) -> io::Result<()>;
    /// Writes the dirty pages of a range to the disk without making them durable, and returns the time that this took.
    /// Returns `None` if that is not supported. An error counts as a failed fsync, which would not report it again.
    fn write_back_range(
        &self,
        _position: u64,
        _bytes: u64,
        _mode: WritebackMode,
    ) -> io::Result<Option<Duration>> {
        Ok(None)
    }
    /// Waits until the disk has nearly caught up with the writes, if the file is in a log directory. A background task
    /// calls this to write no faster than the disk. An error counts as a failed fsync.
    fn write_back(&self) -> io::Result<()> {
        // Concurrent appends are included, because an fsync would submit them too. The size of a segment therefore
        // bounds the loop.
        while self.write_back_step()? {}
        Ok(())
    }
    /// Performs one step of [`File::write_back`]. Returns `false` if no step was needed.
    fn write_back_step(&self) -> io::Result<bool> {
        Ok(false)
    }
    /// Removes the clean pages from the page cache, so that reads return the contents of the disk. Fails with
    /// `Unsupported` if that is not possible.
    fn evict_clean_pages(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Truncates or extends the file.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Returns the size in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns the file descriptor for `sendfile` and locking, if there is one.
    fn as_fd(&self) -> Option<BorrowedFd<'_>>;

    /// Closes the file for all its users, so that its removal frees its space. Reads and writes then fail with
    /// `StaleNetworkFileHandle`, and fsyncs succeed without an effect. Unlike a truncation, this does not change the pages
    /// that `sendfile` has queued on a socket. May be a no-op.
    fn revoke(&self) -> io::Result<()> {
        Ok(())
    }

    /// Returns the watch that must track calls on [`File::as_fd`], if the file is in a log directory.
    fn watch(&self) -> Option<&watch::IoWatch> {
        None
    }

    /// Returns whether the size is zero.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Writes all of `parts` at `position`, retrying after short writes.
///
/// # Errors
/// Returns any I/O error. Part of the data may have been written.
pub fn write_all_at(
    file: &dyn File,
    mut parts: &mut [IoSlice<'_>],
    mut position: u64,
) -> io::Result<()> {
    IoSlice::advance_slices(&mut parts, 0);
    while !parts.is_empty() {
        match file.write_at(parts, position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                position += written as u64;
                IoSlice::advance_slices(&mut parts, written);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Replaces the contents of the file with `bytes`.
pub fn write_whole(file: &dyn File, bytes: &[u8]) -> io::Result<()> {
    let write = || write_all_at(file, &mut [IoSlice::new(bytes)], 0);
    let is_unreadable = || {
        let read = read_at_most(file, &mut vec![0; bytes.len()], 0);
        read.is_err_and(|error| error.kind() == io::ErrorKind::InvalidData)
    };
    match write() {
        // The kernel reads a block before it overwrites a part of it.
        Err(error) if is_bad_block(&error) && is_unreadable() => {
            file.set_len(0).and_then(|()| write())?;
        }
        written => written?,
    }
    ensure_len(file, bytes.len() as u64)
}

/// Sets the file's length, unless it is `len` already. ext4 treats truncation to zero, even of a new file, as a
/// replacement and writes each such file back separately on close.
pub fn ensure_len(file: &dyn File, len: u64) -> io::Result<()> {
    if file.len()? == len { Ok(()) } else { file.set_len(len) }
}

/// Fills `buf` from `position`.
///
/// # Errors
/// `UnexpectedEof` if the file is too short, or an error of [`read_at_most`].
pub fn read_exact_at(file: &dyn File, buf: &mut [u8], position: u64) -> io::Result<()> {
    let is_complete = read_at_most(file, buf, position)? == buf.len();
    if is_complete { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Reads from `position` until `buf` is full or the file ends. Returns the number of bytes read.
///
/// # Errors
/// `InvalidData` if a [bad block](is_bad_block) keeps failing, so that callers treat it like other corruption. Any other
/// I/O error is returned unchanged.
pub fn read_at_most(file: &dyn File, buf: &mut [u8], position: u64) -> io::Result<usize> {
    let mut filled = 0;
    let mut attempts = 1;
    while let Some(rest) = buf.get_mut(filled..).filter(|rest| !rest.is_empty()) {
        let at = position + filled as u64;
        match file.read_at(rest, at) {
            Ok(0) => break,
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if !is_bad_block(&error) => return Err(error),
            Err(error) if attempts == READ_ATTEMPTS => {
                let text = format!("the disk cannot read the bytes at position {at}: {error}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            Err(_) => attempts += 1,
        }
    }
    Ok(filled)
}

/// Like [`read_at_most`], but returns zeros for each block that the disk cannot read.
///
/// # Errors
/// Returns any other I/O error.
pub fn read_salvaged(file: &dyn File, buf: &mut [u8], position: u64) -> io::Result<usize> {
    match read_at_most(file, buf, position) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
        read => return read,
    }
    let len = file.len()?.saturating_sub(position).min(buf.len() as u64) as usize;
    let first_len = (PAGE_BYTES - position % PAGE_BYTES) as usize;
    let (first, rest) = buf[..len].split_at_mut(first_len.min(len));
    let mut at = position;
    for block in [first].into_iter().chain(rest.chunks_mut(PAGE_BYTES as usize)) {
        match read_exact_at(file, block, at) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => block.fill(0),
            read => read?,
        }
        at += block.len() as u64;
    }
    Ok(len)
}

/// Returns whether a read has failed because of a bad sector, or a checksum of the file system. ext4 and XFS report the
/// checksums of their own structures as EBADMSG.
pub fn is_bad_block(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::BADMSG))
}

/// Returns whether `error` is ENOSPC or EDQUOT.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Reads a whole small file.
///
/// # Errors
/// `InvalidData` if it is larger than `limit` bytes or has a bad block, or any other I/O error.
pub fn read_file(fs: &dyn Fs, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    if len > limit {
        let text = format!("{} has {len} bytes, at most {limit} are expected", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let mut bytes = vec![0; len as usize];
    read_exact_at(&*file, &mut bytes, 0)?;
    Ok(bytes)
}

/// Atomically and durably replaces a small file: writes and fsyncs `<path>.tmp`, renames it to `path`, and fsyncs the
/// directory.
///
/// # Errors
/// Returns any I/O error.
pub fn replace_file(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_durably(fs, path, bytes, OpenMode::Create)
}

/// Like [`replace_file`], but only the owner can access the new file.
///
/// # Errors
/// Returns any I/O error.
pub fn replace_private_file(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_durably(fs, path, bytes, OpenMode::CreatePrivate)
}

fn replace_durably(fs: &dyn Fs, path: &Path, bytes: &[u8], mode: OpenMode) -> io::Result<()> {
    replace(fs, path, bytes, mode, true)?;
    match path.parent() {
        Some(parent) => fs.sync_dir(parent),
        None => Ok(()),
    }
}

/// Replaces a small file without an fsync. A power failure before the caller makes it durable may lose both versions.
pub fn replace_file_unsynced(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(fs, path, bytes, OpenMode::Create, false)
}

/// Deletes a file if it exists.
pub fn remove_if_exists(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    match fs.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn replace(fs: &dyn Fs, path: &Path, bytes: &[u8], mode: OpenMode, sync: bool) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    let file = fs.open(temporary, mode)?;
    write_whole(&*file, bytes)?;
    if sync {
        file.sync_data()?;
    } else {
        // Avoid renaming over an existing file, which makes ext4 write the new file back immediately.
        remove_if_exists(fs, path)?;
    }
    drop(file);
    fs.rename(temporary, path)
}
