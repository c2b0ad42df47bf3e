//! The file `reserve`, which holds the space that the metadata store needs on a full disk.
//!
//! A failed write stops the node, and a follower cannot reject the leader's entries. Each write on a full disk therefore
//! borrows space from the reserve, and returns the rest immediately. Space that stayed free would be taken by whatever
//! has filled the disk.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

use super::temporary::sync_all;

pub(super) const RESERVE: &str = "reserve";
pub(super) const RESERVE_BYTES: u64 = 4 << 20;

/// A temporary file that tests whether space can be allocated.
pub(super) const PROBE: &str = "probe.tmp";

/// The space that a write may need in addition to its data. This is one of sled's segments.
const OVERHEAD_BYTES: u64 = 512 << 10;

/// A write borrows from the reserve unless it leaves this much free space.
const SPARE_BYTES: u64 = 2 << 20;

/// If the whole reserve does not fit, it grows in steps of this size.
const STEP_BYTES: u64 = 32 << 10;

/// Space from the reserve. Dropping it refills the reserve as far as possible.
#[derive(Debug)]
#[must_use]
pub(super) struct Loan {
    dir: PathBuf,
    /// False if the disk has enough space without the reserve.
    is_needed: bool,
}

impl Loan {
    /// Frees the space for a write of `bytes` in the store's directory `dir`, if the disk is nearly full.
    pub(super) fn take(dir: &Path, bytes: u64) -> Self {
        // sled may also rewrite the pages that a write changes.
        let needed = 2 * (OVERHEAD_BYTES + bytes);
        let is_needed = !has_free(dir, SPARE_BYTES + needed);
        if is_needed && let Err(error) = shrink(dir, needed) {
            tracing::debug!(%error, "Failed to release space from the metadata reserve");
        }
        Self { dir: dir.to_owned(), is_needed }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Err(error) = refill(&self.dir, self.is_needed) {
            tracing::debug!(%error, "Failed to refill the metadata reserve");
        }
    }
}

/// Allocates the blocks of sled's file for a write of `bytes` and the next small ones, without changing its size.
/// Otherwise a disk that fills up between [`Loan::take`] and the write would stop the node.
#[cfg(target_os = "linux")]
pub(super) fn preallocate(db_file: &File, bytes: u64) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt as _;

    let file = db_file.metadata()?;
    let end = (file.len() + 2 * bytes + OVERHEAD_BYTES).next_multiple_of(OVERHEAD_BYTES);
    if file.blocks() * 512 < end {
        fallocate(db_file, FallocateFlags::KEEP_SIZE, 0, end)?;
    }
    Ok(())
}

/// Fails, because `fallocate` can keep a file's size only on Linux.
#[cfg(not(target_os = "linux"))]
pub(super) fn preallocate(_db_file: &File, _bytes: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns whether a command with `bytes` of records may be written. One that may not use the reserve must leave enough
/// space to refill it.
pub(super) fn has_space(dir: &Path, bytes: u64, may_use_reserve: bool) -> bool {
    if has_free(dir, SPARE_BYTES + RESERVE_BYTES + bytes) {
        return true;
    }
    may_use_reserve && {
        let loan = Loan::take(dir, bytes);
        !loan.is_needed || can_allocate(dir, OVERHEAD_BYTES + bytes)
    }
}

/// Returns whether a write that can wait may use `bytes`. The reported free space alone would not reveal a quota.
pub(super) fn can_spare(dir: &Path, bytes: u64) -> bool {
    has_space(dir, bytes, false) && can_allocate(dir, OVERHEAD_BYTES + bytes)
}

/// Returns whether unprivileged processes can use `bytes`, or true if the OS does not report the free space.
fn has_free(dir: &Path, bytes: u64) -> bool {
    statvfs(dir).ok().is_none_or(|stat| stat.f_bavail.saturating_mul(stat.f_frsize) >= bytes)
}

/// Returns whether this process can allocate `bytes`. The reported free space may be lower, because the file system
/// reserves blocks for root.
fn can_allocate(dir: &Path, bytes: u64) -> bool {
    let path = dir.join(PROBE);
    let allocated = File::create(&path).and_then(|file| {
        let allocated = allocate(&file, 0, bytes);
        // XFS frees the blocks of a removed file only in the background.
        file.set_len(0).and(allocated)
    });
    // If this fails, the next startup removes the file.
    fs::remove_file(&path).is_ok() && allocated.is_ok()
}

fn shrink(dir: &Path, bytes: u64) -> io::Result<()> {
    let file = File::options().write(true).open(dir.join(RESERVE))?;
    file.set_len(file.metadata()?.len().saturating_sub(bytes))?;
    // A journaling file system reuses the blocks only after it has committed their release.
    sync_all(&file)
}

/// Grows the reserve to its full size, or until the disk is full. With `syncs`, the result survives a power failure.
fn refill(dir: &Path, syncs: bool) -> io::Result<()> {
    let path = dir.join(RESERVE);
    let mut len = fs::metadata(&path).map_or(0, |file| file.len());
    if len >= RESERVE_BYTES {
        return Ok(());
    }
    let file = File::options().write(true).create(true).truncate(false).open(&path)?;
    if allocate(&file, len, RESERVE_BYTES - len).is_err() {
        while len < RESERVE_BYTES
            && allocate(&file, len, STEP_BYTES.min(RESERVE_BYTES - len)).is_ok()
        {
            len += STEP_BYTES;
        }
    }
    if syncs { sync_all(&file) } else { Ok(()) }
}

fn allocate(file: &File, position: u64, bytes: u64) -> io::Result<()> {
    let reserved = fallocate(file, FallocateFlags::empty(), position, bytes);
    finish_allocation(file, position, bytes, reserved)
}

/// Falls back to writing the bytes if the file system does not support `fallocate` (NFS, ext3, some FUSE file systems),
/// which does not mean that it is full.
fn finish_allocation(
    file: &File,
    position: u64,
    bytes: u64,
    reserved: rustix::io::Result<()>,
) -> io::Result<()> {
    if reserved != Err(Errno::OPNOTSUPP) {
        return Ok(reserved?);
    }
    file.write_all_at(&vec![1; usize::try_from(bytes).map_err(io::Error::other)?], position)?;
    // The space is allocated, or found to be missing, only on fsync.
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn allocation_falls_back_to_writing_without_fallocate() {
        const BYTES: u64 = 1 << 20;
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join(PROBE)).unwrap();
        assert!(finish_allocation(&file, 0, BYTES, Err(Errno::NOSPC)).is_err());
        assert_eq!(file.metadata().unwrap().len(), 0, "ENOSPC needs no fallback");
        finish_allocation(&file, 0, BYTES, Err(Errno::OPNOTSUPP)).unwrap();
        let taken = file.metadata().unwrap();
        assert_eq!(taken.len(), BYTES);
        assert!(taken.blocks() * 512 >= BYTES);
    }
}
