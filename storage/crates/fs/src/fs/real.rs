//! The operating system's file system.

use std::fs::{self, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use rustix::fs::{FallocateFlags, fallocate};

use super::{DirEntry, DiskSpace, File, Fs, Metadata, OpenMode, WritebackMode};
use crate::platform;
use crate::privacy::{DIRECTORY_MODE, FILE_MODE};

/// The real file system, accessed through `std::fs` and `rustix`.
#[derive(Debug, Default, Clone, Copy)]
pub struct RealFs;

static IS_FSYNC_DISABLED: AtomicBool = AtomicBool::new(false);

impl RealFs {
    /// Makes every fsync of this process succeed without doing anything, so that **no data is durable**. Only
    /// `barnabas dev` calls this.
    pub fn disable_fsync() {
        IS_FSYNC_DISABLED.store(true, Ordering::Relaxed);
    }
}

fn fsync_if_enabled(fsync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    if IS_FSYNC_DISABLED.load(Ordering::Relaxed) { Ok(()) } else { fsync() }
}

impl Fs for RealFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).mode(if mode == OpenMode::CreatePrivate { 0o600 } else { FILE_MODE });
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => {
                options.write(true);
            }
            OpenMode::Create | OpenMode::CreatePrivate => {
                options.write(true).create(true).truncate(false);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
        }
        Ok(Arc::new(RealFile { file: options.open(path)?, is_revoked: AtomicBool::new(false) }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let is_dir = entry.file_type()?.is_dir();
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry { name, is_dir });
            }
        }
        entries.sort();
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let metadata = fs::metadata(path)?;
        let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let modified_ms = i64::try_from(modified.as_millis()).unwrap_or(i64::MAX);
        let changed_ms = metadata.ctime().saturating_mul(1000);
        Ok(Metadata { len: metadata.len(), modified_ms, changed_ms })
    }

    fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        let since = Duration::from_millis(u64::try_from(modified_ms).unwrap_or(0));
        OpenOptions::new().write(true).open(path)?.set_modified(UNIX_EPOCH + since)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fsync_if_enabled(|| fs::File::open(path)?.sync_all())
    }

    fn can_sync_all(&self, path: &Path) -> bool {
        platform::can_sync_file_system(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        fsync_if_enabled(|| platform::sync_file_system(fs::File::open(path)?.as_fd()))
    }

    fn open_for_sync_all(&self, path: &Path) -> io::Result<Option<OwnedFd>> {
        let is_used = self.can_sync_all(path) && !IS_FSYNC_DISABLED.load(Ordering::Relaxed);
        is_used.then(|| fs::File::open(path).map(OwnedFd::from)).transpose()
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let space = rustix::fs::statvfs(path)?;
        Ok(DiskSpace {
            total: space.f_blocks.saturating_mul(space.f_frsize),
            usable: space.f_bavail.saturating_mul(space.f_frsize),
        })
    }

    fn reserve(&self, path: &Path, bytes: u64) -> io::Result<()> {
        Ok(fallocate(fs::File::create(path)?, FallocateFlags::empty(), 0, bytes)?)
    }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    /// Set before the descriptor is replaced, so a call that sees it unset afterwards has reached the real file.
    is_revoked: AtomicBool,
}

impl RealFile {
    fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::SeqCst)
    }

    /// Replaces the error of a revoked descriptor.
    fn explain(&self, error: impl Into<io::Error>) -> io::Error {
        if self.is_revoked() { revoked_error() } else { error.into() }
    }
}

#[cold]
fn revoked_error() -> io::Error {
    io::Error::new(
        io::ErrorKind::StaleNetworkFileHandle,
        "the segment was deleted, and its files were closed after file.delete.delay.ms or because the disk is full",
    )
}

impl File for RealFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        rustix::io::pwritev(&self.file, parts, position).map_err(|error| self.explain(error))
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position).map_err(|error| self.explain(error))
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match platform::read_cached(&self.file, buf, position) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            // Linux 5.9 and 5.10 may return 0 before the end of the file (`man 2 preadv2`).
            Ok(0) | Err(_) => self.read_at(buf, position),
            Ok(read) => Ok(read),
        }
    }

    fn is_cached(&self, position: u64, len: usize) -> bool {
        platform::is_cached(&self.file, position, len).unwrap_or(true)
    }

    fn sync_data(&self) -> io::Result<()> {
        match fsync_if_enabled(|| self.file.sync_data()) {
            // A commit may still hold the file, and an error would take the log directory offline.
            Err(_) if self.is_revoked() => Ok(()),
            synced => synced,
        }
    }

    fn write_back_range(
        &self,
        position: u64,
        bytes: u64,
        mode: WritebackMode,
    ) -> io::Result<Option<Duration>> {
        if IS_FSYNC_DISABLED.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let start = Instant::now();
        match platform::write_back_range(&self.file, position, bytes, mode) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported || self.is_revoked() => {
                Ok(None)
            }
            written => written.map(|()| Some(start.elapsed())),
        }
    }

    fn evict_clean_pages(&self) -> io::Result<()> {
        platform::evict_clean_pages(&self.file)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len).map_err(|error| self.explain(error))
    }

    fn len(&self) -> io::Result<u64> {
        let len = self.file.metadata()?.len();
        if self.is_revoked() { Err(revoked_error()) } else { Ok(len) }
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }

    fn revoke(&self) -> io::Result<()> {
        self.is_revoked.store(true, Ordering::SeqCst);
        platform::replace_with_pipe(&self.file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::write_whole;

    #[test]
    fn a_revoked_file_is_unreadable_and_unchanged_but_fails_no_fsync() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let file = RealFs.open(&path, OpenMode::Create).unwrap();
        write_whole(&*file, b"records").unwrap();
        assert!(file.is_cached(1, 6));
        file.revoke().unwrap();
        let errors = [
            file.read_at(&mut [0], 0).unwrap_err(),
            file.read_cached_at(&mut [0], 0).unwrap_err(),
            file.write_at(&[IoSlice::new(b"x")], 0).unwrap_err(),
            file.set_len(0).unwrap_err(),
            file.len().unwrap_err(),
        ];
        assert_eq!(errors.map(|it| it.kind()), [io::ErrorKind::StaleNetworkFileHandle; 5]);
        file.sync_data().unwrap();
        file.write_back_range(0, 7, WritebackMode::StartAndWait).unwrap();
        assert_eq!(fs::read(path).unwrap(), b"records");
    }
}
