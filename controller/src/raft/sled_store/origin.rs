//! The file `origin`, which detects that the store is a copy.
//!
//! It holds the creation time of the file `durable`, or its inode number on file systems that keep no
//! creation time. No backup tool can restore either. A snapshot of a whole volume keeps both and is not
//! detected here. If a newer kernel starts to report creation times, the time replaces the inode number.
//!
//! Its first byte is the format of the whole folder, including `durable`, which has no version of its own. It can be
//! checked without opening sled, which always writes. The file ends with a checksum in all formats.
//!
//! ```text
//! origin := format u8 (1), identity u128, crc32c u32 of both
//! ```
//!
//! Integers are little-endian. The highest bit of the identity is set until the leader epochs have been skipped after a
//! restore.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use storage_fs::fs::is_bad_block;

use super::files::{DURABLE_MARK, io, rewrite};
use super::snapshot::checksum;
use super::temporary::sync_data;
use crate::raft::store::StoreError;
use crate::raft::store::StoreOrigin::{self, Original, Restored, RolledBack};

pub(super) const ORIGIN: &str = "origin";
const FORMAT: u8 = 1;

/// Matches no file, so the store counts as restored until `origin` is written again.
const RESTORED: u128 = u128::MAX;

/// A flag beside the identity, so that a copy of a rolled-back store is detected too.
const ROLLED_BACK: u128 = 1 << 127;

/// Rejects a store in `dir` whose format is newer than this release. Changes nothing, and accepts a missing store.
pub(super) fn check_format(dir: &Path) -> Result<(), StoreError> {
    let path = dir.join(ORIGIN);
    // `read` reports an unreadable file when the store is opened.
    let stored = fs::read(&path).unwrap_or_default();
    let intact =
        stored.split_last_chunk::<4>().filter(|(body, crc)| checksum(body).to_le_bytes() == **crc);
    match intact.and_then(|(body, _)| body.first().copied()) {
        Some(found) if found > FORMAT => {
            Err(StoreError::NewerFormat { path, found: found.into(), known: FORMAT.into() })
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the origin of the store in `dir`. If the file is missing or a power
/// failure has lost its content, the store counts as the original. The file is therefore created without an fsync.
pub(super) fn read(dir: &Path) -> Result<StoreOrigin, StoreError> {
    let path = dir.join(ORIGIN);
    let stored = fs::read(&path);
    if let Ok(stored) = &stored {
        let (identity, inode) = identities(dir)?;
        for origin in [Original, RolledBack] {
            if *stored == content(identity, origin) {
                return Ok(origin);
            }
            // A copy can reuse the inode number, so it must not remain valid.
            if *stored == content(inode, origin) {
                return write(dir, origin).map(|()| origin);
            }
        }
    }
    match stored {
        // The previous process may have written this only to the page cache.
        Ok(stored) if stored.iter().any(|byte| *byte != 0) => rewrite(&path).map(|()| Restored),
        Err(error) if is_bad_block(&error) => {
            fs::remove_file(&path).map_err(io("remove", &path))?;
            write(dir, Restored).map(|()| Restored)
        }
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io("read", &path)(error)),
        Ok(_) | Err(_) => {
            fs::write(&path, content(identities(dir)?.0, Original)).map_err(io("write", &path))?;
            Ok(Original)
        }
    }
}

/// Durably sets the origin of the store in `dir`. The write is in place, so it works
/// on a full disk, and a torn write reads as restored.
pub(super) fn write(dir: &Path, origin: StoreOrigin) -> Result<(), StoreError> {
    let path = dir.join(ORIGIN);
    let identity = if origin == Restored { RESTORED } else { identities(dir)?.0 };
    let content = content(identity, origin);
    let file = File::options().write(true).create(true).truncate(false).open(&path);
    file.and_then(|file| {
        file.write_all_at(&content, 0)?;
        file.set_len(content.len() as u64)?;
        sync_data(&file)
    })
    .map_err(io("write", &path))
}

fn content(identity: u128, origin: StoreOrigin) -> Vec<u8> {
    let identity = match origin {
        Original => identity,
        Restored => RESTORED,
        RolledBack => identity | ROLLED_BACK,
    };
    let mut bytes: Vec<u8> = std::iter::once(FORMAT).chain(identity.to_le_bytes()).collect();
    bytes.extend(checksum(&bytes).to_le_bytes());
    bytes
}

/// Returns the identity of the store, and the one that it had if the kernel reported no creation times.
fn identities(dir: &Path) -> Result<(u128, u128), StoreError> {
    let path = dir.join(DURABLE_MARK);
    let metadata = fs::metadata(&path).map_err(io("stat", &path))?;
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created = created.filter(|since_epoch| !since_epoch.is_zero());
    let inode = u128::from(metadata.ino());
    Ok((created.map_or(inode, |since_epoch| since_epoch.as_nanos()), inode))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_starts_to_report_creation_times_does_not_make_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        fs::write(dir.join(DURABLE_MARK), "").unwrap();
        let (identity, inode) = identities(dir).unwrap();
        for origin in [Original, RolledBack] {
            fs::write(dir.join(ORIGIN), content(inode, origin)).unwrap();
            assert_eq!(read(dir).unwrap(), origin);
            assert_eq!(fs::read(dir.join(ORIGIN)).unwrap(), content(identity, origin));
            fs::write(dir.join(ORIGIN), content(inode + 1, origin)).unwrap();
            assert_eq!(read(dir).unwrap(), Restored);
        }
    }
}
