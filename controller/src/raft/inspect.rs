//! Reads the metadata of a stopped node without changing any content or timestamp in its directory.
//!
//! sled writes when it opens a database, so a copy is opened instead. The metadata contains credentials, so the copy is
//! in a temporary directory that only the current user can access. It is removed afterwards, or by the next process if
//! this one is killed. The store must not be in use: the caller checks the log directory's lock before and after.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::node::RaftNodeError;
use super::sled_store::{METADATA_DIR, SledStore, files};
use super::start;
use super::store::{RaftStore, StoreError};
use crate::image::MetadataImage;

/// The maximum size of a store to copy. A cluster with thousands of partitions needs a few MiB.
const COPY_BYTES_MAX: u64 = 256 << 20;

/// An error while reading the metadata of a stopped node.
#[derive(Debug, thiserror::Error)]
pub enum InspectError {
    #[error("{0}")]
    Node(#[from] RaftNodeError),
    #[error(
        "{} has {bytes} bytes, but at most {COPY_BYTES_MAX} bytes of metadata are copied for inspection",
        path.display()
    )]
    TooLarge { path: PathBuf, bytes: u64 },
}

impl From<StoreError> for InspectError {
    fn from(error: StoreError) -> Self {
        Self::Node(error.into())
    }
}

/// Returns the image that the node would have if it started as the sole voter, with its whole log committed.
///
/// # Errors
/// [`InspectError`] if the store cannot be read, has a damaged copy or is too large to copy.
pub fn read_image(metadata_log_dir: &Path) -> Result<MetadataImage, InspectError> {
    let copy = ScratchDir::new()?;
    copy_store(metadata_log_dir, &copy.path)?;
    let image = read(&copy.path);
    image.map_err(|error| match error {
        RaftNodeError::Store(error) => {
            error.with_original_path(metadata_log_dir, &copy.path).into()
        }
        error => error.into(),
    })
}

fn read(metadata_log_dir: &Path) -> Result<MetadataImage, RaftNodeError> {
    let store = SledStore::open(metadata_log_dir)?;
    if let Some(damage) = store.repaired_damage() {
        let reason =
            format!("{damage}. The other copy is intact, so the next startup repairs this");
        return Err(
            StoreError::Corrupt { path: metadata_log_dir.join(METADATA_DIR), reason }.into()
        );
    }
    start::replay_all(&store)
}

/// Copies the files that a startup reads, which excludes the reserve file and incomplete files.
fn copy_store(from: &Path, to: &Path) -> Result<(), InspectError> {
    let mut remaining = COPY_BYTES_MAX;
    let mut folders = vec![PathBuf::from(METADATA_DIR)];
    while let Some(folder) = folders.pop() {
        let source_dir = from.join(&folder);
        let target_dir = to.join(&folder);
        fs::create_dir(&target_dir).map_err(files::io("create", &target_dir))?;
        for entry in fs::read_dir(&source_dir).map_err(files::io("list", &source_dir))? {
            let entry = entry.map_err(files::io("list", &source_dir))?;
            let path = entry.path();
            let metadata = entry.metadata().map_err(files::io("stat", &path))?;
            if !files::is_read_at_start(&entry.file_name()) {
                continue;
            }
            if metadata.is_dir() {
                folders.push(folder.join(entry.file_name()));
            } else if metadata.is_file() {
                let bytes = metadata.len();
                remaining = remaining
                    .checked_sub(bytes)
                    .ok_or_else(|| InspectError::TooLarge { path: path.clone(), bytes })?;
                let target = target_dir.join(entry.file_name());
                let copied = files::read(&path).and_then(|bytes| fs::write(target, bytes));
                copied.map_err(files::io("copy", &path))?;
            }
        }
    }
    Ok(())
}

/// A temporary directory that is locked while in use and removed on drop.
#[derive(Debug)]
struct ScratchDir {
    path: PathBuf,
    _lock: File,
}

const SCRATCH_PREFIX: &str = "barnabas-inspect-";

impl ScratchDir {
    /// Creates a new directory. An existing one is never reused, because it may belong to another process.
    fn new() -> Result<Self, StoreError> {
        let temporary = std::env::temp_dir();
        remove_abandoned(&temporary);
        let mut number = 0;
        loop {
            let name = format!("{SCRATCH_PREFIX}{}-{number}", std::process::id());
            let path = temporary.join(name);
            number += 1;
            match fs::DirBuilder::new().mode(0o700).create(&path) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
                Err(error) => return Err(files::io("create", &path)(error)),
            }
            // Another process may have removed it as abandoned.
            if let Some(held) = lock(&path).filter(|_| path.exists()) {
                return Ok(Self { path, _lock: held });
            }
        }
    }
}

/// Locks a directory if the current user owns it and it is not locked. The lock is released when the process exits.
fn lock(path: &Path) -> Option<File> {
    let folder = File::open(path).ok()?;
    let is_ours = folder.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
    let locked = is_ours && flock(&folder, FlockOperation::NonBlockingLockExclusive).is_ok();
    locked.then_some(folder)
}

/// Removes the scratch directories of killed processes.
fn remove_abandoned(temporary: &Path) {
    let Ok(entries) = fs::read_dir(temporary) else { return };
    for entry in entries.flatten() {
        let is_scratch = entry.file_name().to_string_lossy().starts_with(SCRATCH_PREFIX)
            && entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_scratch && let Some(_lock) = lock(&entry.path()) {
            // On failure, the next process tries again.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "Failed to remove a temporary copy of the metadata");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_only_unlocked_scratch_directories() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = |name: &str| {
            let path = temporary.path().join(name);
            fs::create_dir(&path).unwrap();
            fs::write(path.join("copy"), "credentials").unwrap();
            path
        };
        let abandoned = folder("barnabas-inspect-1-0");
        let used = folder("barnabas-inspect-2-0");
        let other = folder("someone-elses");
        let lock = lock(&used).unwrap();
        remove_abandoned(temporary.path());
        assert!(!abandoned.exists() && used.exists() && other.exists());
        drop(lock);
        remove_abandoned(temporary.path());
        assert!(!used.exists());
    }
}
