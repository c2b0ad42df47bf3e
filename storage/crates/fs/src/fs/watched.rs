//! A file system that reports every call to the [`IoWatch`] of a log directory.
//!
//! A read tries the page cache first, and becomes a long call if it has to wait for the disk. A large fsync is paced.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::dir_syncs::DirSyncs;
use super::pacing::UnwrittenRange;
use super::watch::IoWatch;
use super::watch::Latency::{Long, Short};
use super::{DirEntry, DiskSpace, File, Fs, Metadata, OpenMode, WritebackMode};
use crate::platform;

#[derive(Debug)]
pub struct WatchedFs {
    inner: Arc<dyn Fs>,
    watch: Arc<IoWatch>,
    dir_syncs: DirSyncs,
    /// See [`Fs::open_for_sync_all`]. Several log directories can share a file system.
    root: Option<OwnedFd>,
    root_syncs: DirSyncs,
}

#[derive(Debug)]
struct WatchedFile {
    inner: Arc<dyn File>,
    unwritten: UnwrittenRange,
    watch: Arc<IoWatch>,
}

impl WatchedFs {
    /// Wraps the file system of the log directory `dir`. Call it before writing to the logs.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn wrap(inner: &Arc<dyn Fs>, watch: &Arc<IoWatch>, dir: &Path) -> io::Result<Arc<dyn Fs>> {
        Ok(Arc::new(Self {
            root: watch.call(Short, || inner.open_for_sync_all(dir))?,
            inner: Arc::clone(inner),
            watch: Arc::clone(watch),
            dir_syncs: DirSyncs::default(),
            root_syncs: DirSyncs::default(),
        }))
    }
}

impl Fs for WatchedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let inner = self.watch.call(Short, || self.inner.open(path, mode))?;
        let unwritten = UnwrittenRange::default();
        Ok(Arc::new(WatchedFile { inner, unwritten, watch: Arc::clone(&self.watch) }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch.call(Short, || self.inner.create_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watch.call(Short, || self.inner.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.watch.call(Short, || self.inner.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watch.call(Long, || self.inner.remove_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.watch.call(Short, || self.inner.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.watch.call(Short, || self.inner.exists(path))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.watch.call(Short, || self.inner.metadata(path))
    }

    fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        self.watch.call(Short, || self.inner.set_modified(path, modified_ms))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let sync = || self.dir_syncs.run(path, || self.inner.sync_dir(path));
        self.watch.call(Long, sync).inspect_err(|_| self.watch.note_failed_fsync())
    }

    fn can_sync_all(&self, path: &Path) -> bool {
        self.root.is_some() || self.inner.can_sync_all(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        let sync = || match &self.root {
            Some(root) => platform::sync_file_system(root.as_fd()),
            None => self.inner.sync_all(path),
        };
        let synced = self.watch.call(Long, || self.root_syncs.run(path, sync));
        synced.inspect_err(|_| self.watch.note_failed_fsync())
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.watch.call(Short, || self.inner.space(path))
    }

    fn reserve(&self, path: &Path, bytes: u64) -> io::Result<()> {
        self.watch.call(Long, || self.inner.reserve(path, bytes))
    }
}

impl File for WatchedFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let written = self.watch.call(Short, || self.inner.write_at(parts, position))?;
        self.unwritten.record_write(position, written as u64);
        Ok(written)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match self.read_cached_at(buf, position) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.watch.call(Long, || {
                    self.watch.yield_to_urgent_sync();
                    self.inner.read_at(buf, position)
                })
            }
            cached => cached,
        }
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.watch.call(Short, || self.inner.read_cached_at(buf, position))
    }

    fn is_cached(&self, position: u64, len: usize) -> bool {
        self.inner.is_cached(position, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        let failed = |_: &io::Error| self.watch.note_failed_fsync();
        self.write_back().inspect_err(failed)?;
        self.unwritten.clear();
        self.watch.call(Long, || self.inner.sync_data()).inspect_err(failed)
    }

    fn write_back_range(
        &self,
        position: u64,
        bytes: u64,
        mode: WritebackMode,
    ) -> io::Result<Option<Duration>> {
        self.watch.call(Long, || self.inner.write_back_range(position, bytes, mode))
    }

    fn write_back_step(&self) -> io::Result<bool> {
        self.unwritten.write_back(&self.watch.step, |position, bytes| {
            self.write_back_range(position, bytes, WritebackMode::StartAndWait)
        })
    }

    fn evict_clean_pages(&self) -> io::Result<()> {
        self.watch.call(Long, || self.inner.evict_clean_pages())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.watch.call(Short, || self.inner.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.watch.call(Short, || self.inner.len())
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.inner.as_fd()
    }

    fn revoke(&self) -> io::Result<()> {
        self.watch.call(Long, || self.inner.revoke())
    }

    fn watch(&self) -> Option<&IoWatch> {
        Some(&self.watch)
    }
}
