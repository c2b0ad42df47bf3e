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
        Ok(Arc::new(RealFile(options.open(path)?)))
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
struct RealFile(fs::File);

impl File for RealFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        Ok(rustix::io::pwritev(&self.0, parts, position)?)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buf, position)
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match platform::read_cached(&self.0, buf, position) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            // Linux 5.9 and 5.10 may return 0 before the end of the file (`man 2 preadv2`).
            Ok(0) | Err(_) => self.read_at(buf, position),
            Ok(read) => Ok(read),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        fsync_if_enabled(|| self.0.sync_data())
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
        match platform::write_back_range(&self.0, position, bytes, mode) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(None),
            written => written.map(|()| Some(start.elapsed())),
        }
    }

    fn evict_clean_pages(&self) -> io::Result<()> {
        platform::evict_clean_pages(&self.0)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}
