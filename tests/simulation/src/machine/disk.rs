//! In-memory disks that take time, and that can be slow, hung, full or failing.
//!
//! A call blocks its thread in simulated time, with all the locks that the thread holds. A process can be killed there.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use parking_lot::Mutex;
use storage::fs::{DirEntry, DiskSpace, File, Fs, MemFs, Metadata, OpenMode};

use crate::kernel;

const CAPACITY_BYTES: u64 = 1 << 30;

/// How often a blocked call checks whether its disk still hangs.
const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Disk {
    /// The log directory, which does not exist on the real machine.
    pub(crate) path: PathBuf,
    pub(crate) faults: Mutex<DiskFaults>,
    /// The longest fsync without a fault.
    fsync_time: Duration,
    files: Mutex<MemFs>,
    /// The sizes of preallocated files, whose contents take no memory. An entry outlives its file, because a power
    /// failure can undo the removal.
    preallocated: Mutex<BTreeMap<PathBuf, u64>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskFaults {
    /// Until this time, an fsync takes up to `slow_fsync_time`.
    pub(crate) slow_until: Duration,
    pub(crate) slow_fsync_time: Duration,
    /// Until this time, all changes and fsyncs block.
    pub(crate) hung_until: Duration,
    /// Until this time, another program occupies all space except `free_bytes`.
    pub(crate) full_until: Duration,
    pub(crate) free_bytes: u64,
    /// The probability that a call fails with `EIO`. A failed fsync also fails the writeback of random files.
    pub(crate) error_probability: f64,
}

impl Disk {
    pub(super) fn new(index: usize, fsync_time: Duration) -> Self {
        let (faults, files, preallocated) = Default::default();
        let path = format!("/simulated-disk-{index}/logs").into();
        let disk = Self { path, faults, fsync_time, files, preallocated };
        disk.replace(MemFs::new());
        disk
    }

    /// Returns the files, for access without faults or delays.
    pub(crate) fn files(&self) -> MemFs {
        self.files.lock().clone()
    }

    /// Returns whether a node has formatted the log directory.
    pub(crate) fn is_formatted(&self) -> bool {
        self.files().exists(&self.path.join("meta.properties")).unwrap_or(false)
    }

    /// Returns the size in bytes of the reserve if a node has released it and not yet recreated it, and otherwise 0.
    pub(crate) fn released_bytes(&self) -> u64 {
        let reserve = self.path.join("barnabas-reserve");
        let bytes = self.preallocated.lock().get(&reserve).copied().unwrap_or(0);
        if self.files().exists(&reserve).unwrap_or(false) { 0 } else { bytes }
    }

    fn mount_point(&self) -> &Path {
        self.path.parent().expect("the log directory is below the mount point")
    }

    pub(super) fn replace(&self, files: MemFs) {
        let created = files.create_dir_all(self.mount_point());
        created.and_then(|()| files.sync_dir(Path::new("/"))).expect("the files are in memory");
        *self.files.lock() = files;
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let faults = *self.faults.lock();
        if kernel::now() < faults.full_until { faults.free_bytes } else { CAPACITY_BYTES / 10 * 9 }
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let left = self.free_bytes().checked_sub(bytes);
        self.faults.lock().free_bytes = left.ok_or(io::Error::from_raw_os_error(libc::ENOSPC))?;
        Ok(())
    }

    /// Frees the space of a file or directory that is about to be removed.
    fn release(&self, path: &Path) {
        if let Ok(metadata) = self.files().metadata(path) {
            self.faults.lock().free_bytes +=
                self.preallocated.lock().get(path).copied().unwrap_or(metadata.len);
        }
        for entry in self.files().list(path).unwrap_or_default() {
            self.release(&path.join(entry.name));
        }
    }

    /// Precedes each call that the page cache could serve.
    fn access(&self) -> io::Result<()> {
        kernel::preemption_point();
        let probability = self.faults.lock().error_probability;
        if probability > 0.0 && kernel::random(|rng| rng.f64()) < probability {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(())
    }

    /// Precedes each change.
    fn change(&self) -> io::Result<()> {
        while kernel::now() < self.faults.lock().hung_until {
            sleep(HANG_CHECK_INTERVAL);
        }
        self.access()
    }

    /// Runs `persist` in the middle of an fsync, so that neither its start nor its end makes a write durable.
    pub(super) fn fsync<T>(&self, persist: impl FnOnce() -> T) -> io::Result<T> {
        let faults = *self.faults.lock();
        let longest = if kernel::now() < faults.slow_until {
            faults.slow_fsync_time
        } else {
            self.fsync_time
        };
        let half = longest.mul_f64(kernel::random(|rng| rng.f64()) / 2.0);
        sleep(half);
        self.change().inspect_err(|_| {
            self.files().fail_writeback(&mut |_| kernel::random(|rng| rng.bool()));
        })?;
        let result = persist();
        sleep(half);
        Ok(result)
    }
}

/// The file system of a machine.
#[derive(Debug)]
pub(super) struct Disks(pub(super) Vec<Arc<Disk>>);

impl Disks {
    fn of(&self, path: &Path) -> &Arc<Disk> {
        self.0.iter().find(|disk| path.starts_with(disk.mount_point())).unwrap_or(&self.0[0])
    }

    fn access(&self, path: &Path) -> io::Result<MemFs> {
        let disk = self.of(path);
        disk.access().map(|()| disk.files())
    }

    fn change(&self, path: &Path) -> io::Result<MemFs> {
        let disk = self.of(path);
        disk.change().map(|()| disk.files())
    }

    fn release(&self, path: &Path) -> io::Result<MemFs> {
        self.change(path).inspect(|_| self.of(path).release(path))
    }
}

impl Fs for Disks {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        // This must not hang, because `DirLock` calls it with a lock that all nodes share.
        let inner = self.access(path)?.open(path, mode)?;
        Ok(Arc::new(DiskFile { inner, disk: self.of(path).clone() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(path)?.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.release(to)?.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.release(path)?.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.release(path)?.remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.access(path)?.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.access(path)?.exists(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        // `MemFs` dates all files to 1970, so retention by the age of a file would delete it at once.
        let modified_ms = kernel::START_MS;
        let changed_ms = kernel::START_MS;
        Ok(Metadata { modified_ms, changed_ms, ..self.access(path)?.metadata(path)? })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let disk = self.of(path);
        disk.fsync(|| disk.files().sync_dir(path))?
    }

    fn can_sync_all(&self, _: &Path) -> bool {
        true
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        let disk = self.of(path);
        disk.fsync(|| disk.files().sync_all(path))?
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        Ok(DiskSpace { total: CAPACITY_BYTES, usable: self.of(path).free_bytes() })
    }

    fn reserve(&self, path: &Path, bytes: u64) -> io::Result<()> {
        self.release(path)?.open(path, OpenMode::Create)?;
        self.of(path).preallocated.lock().remove(path);
        self.of(path).allocate(bytes)?;
        self.of(path).preallocated.lock().insert(path.to_owned(), bytes);
        Ok(())
    }
}

#[derive(Debug)]
struct DiskFile {
    inner: Arc<dyn File>,
    disk: Arc<Disk>,
}

impl File for DiskFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        self.disk.change()?;
        let end = position + parts.iter().map(|part| part.len() as u64).sum::<u64>();
        self.disk.allocate(end.saturating_sub(self.inner.len()?))?;
        self.inner.write_at(parts, position)
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.disk.access()?;
        self.inner.read_at(buf, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.fsync(|| self.inner.sync_data())?
    }

    fn evict_clean_pages(&self) -> io::Result<()> {
        self.inner.evict_clean_pages()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.change()?;
        self.disk.faults.lock().free_bytes += self.inner.len()?.saturating_sub(len);
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
