//! The node-wide cache of open segment files, with a limit on file descriptors.
//!
//! A segment refers to each of its files by a [`Handle`], which may be open or closed. When the budget is reached, the
//! CLOCK algorithm closes files that were not used recently. They are reopened by name on demand.
//!
//! Guarantees:
//!
//! - An [`OpenFile`] stays valid regardless of its handle. A file that is in use is closed only after its segment is
//!   deleted (`Segment::retire`).
//! - A file with unsynced writes is never closed. The kernel reports a write-back error only to the descriptors that
//!   are open at the time, so after a reopen the next fsync could wrongly succeed. Such a file is fsynced first, and a
//!   failure takes its log directory offline. Many such files share one `syncfs`.
//! - After a failed fsync or writeback, all later ones of that file fail. The kernel reports an error to only one call,
//!   so they run one at a time. Otherwise an eviction could consume the error while a commit succeeds.
//! - Reading or writing an open file takes no lock.
//!
//! If connections use up all of the process's descriptors, files are closed to free some
//! ([`OpenFiles::with_descriptor`]).
//!
//! Only files that readers hold can exceed the budget. Insertions and evictions happen under the lock of the CLOCK
//! ring.

mod clock;
mod dir_sync;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwapOption;

use crate::data_dirs::log_dir::LogDir;
use crate::files::is_out_of_descriptors;
use crate::fs::watch::IoWatch;
use crate::fs::{File, WritebackMode, is_bad_block};
use crate::lock::{IoMutex, Mutex};
use clock::ClockRing;
use dir_sync::{DirSync, SyncAll};

/// Maximum number of files that the CLOCK hand examines in a first attempt to evict one.
const SCAN_MAX: usize = 128;

/// Number of retries when descriptors are exhausted, and their interval. Closing connections may free some.
const DESCRIPTOR_TRIES: u32 = 20;
const DESCRIPTOR_INTERVAL: Duration = Duration::from_millis(50);

/// Number of files to close before a retry when descriptors are exhausted.
const EMERGENCY_EVICTIONS: usize = 32;

/// The cache of open segment files. Clones share it.
#[derive(Clone, Debug)]
pub struct OpenFiles {
    shared: Arc<FileCache>,
}

#[derive(Debug)]
struct FileCache {
    budget: usize,
    /// Number of open descriptors, including those that only a reader still holds.
    open: AtomicUsize,
    clock: Mutex<ClockRing>,
    dirs: Mutex<Vec<Arc<DirSync>>>,
}

/// A segment's reference to one of its files.
#[derive(Debug, Default)]
pub(crate) struct Handle {
    /// Created when the file is first opened.
    slot: OnceLock<Arc<Slot>>,
}

/// The state of a file, which persists while it is closed.
#[derive(Debug)]
struct Slot {
    files: Arc<FileCache>,
    log_dir: Arc<LogDir>,
    open: ArcSwapOption<OpenFile>,
    /// Index in the CLOCK ring. Changed only under the ring's lock.
    ring_index: AtomicUsize,
    is_used: AtomicBool,
    /// Number of writes so far, and how many of them an fsync has covered.
    written: AtomicU64,
    synced: AtomicU64,
}

/// An open file of a segment.
#[derive(Debug)]
pub(crate) struct OpenFile {
    file: Arc<dyn File>,
    slot: Arc<Slot>,
    /// Held during an fsync or a writeback.
    has_sync_failed: IoMutex<bool>,
    /// A read has hit a bad block. The connection that sends a region of the file does not know its segment.
    has_read_failed: AtomicBool,
}

impl Default for OpenFiles {
    /// Creates a cache without a limit.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl OpenFiles {
    /// Creates a cache that keeps at most `budget` files open, and at least one.
    pub fn new(budget: usize) -> Self {
        let budget = budget.max(1);
        let open = AtomicUsize::new(0);
        let clock = Mutex::default();
        let dirs = Mutex::default();
        Self { shared: Arc::new(FileCache { budget, open, clock, dirs }) }
    }

    /// Lets evictions call `sync_all` instead of fsyncing many files of `log_dir`.
    pub(crate) fn enable_sync_all(&self, log_dir: &Arc<LogDir>, sync_all: SyncAll) {
        self.shared.dirs.lock().push(Arc::new(DirSync::new(Arc::clone(log_dir), sync_all)));
    }

    /// Returns the number of open files.
    pub fn count(&self) -> usize {
        self.shared.open.load(Ordering::Relaxed)
    }

    /// Returns the limit on open files.
    pub fn budget(&self) -> usize {
        self.shared.budget
    }

    /// Runs an operation that briefly opens a file, and retries it while descriptors are exhausted. The operation must
    /// open the file first, so that no other failed step is ever repeated.
    pub(crate) fn with_descriptor<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        for number in 0..DESCRIPTOR_TRIES {
            match open() {
                Err(error) if is_out_of_descriptors(&error) => {
                    self.shared.close_some(EMERGENCY_EVICTIONS, usize::MAX);
                    if number > 0 {
                        thread::sleep(DESCRIPTOR_INTERVAL);
                    }
                }
                other => return other,
            }
        }
        open()
    }

    /// Evicts files down to 3/4 of the budget once 7/8 of it is used. Call this where blocking on the disk is
    /// acceptable.
    pub fn evict_ahead(&self) {
        let budget = self.shared.budget;
        if self.count() < budget - budget / 8 {
            return;
        }
        let count = self.count().saturating_sub(budget - budget / 4);
        let (closed, mut unsynced) = self.shared.clock.lock().close_unused(count, usize::MAX);
        unsynced.truncate(count.saturating_sub(closed.len()));
        drop(closed);
        self.shared.sync_dirs(&unsynced);
        for slot in &unsynced {
            self.shared.sync_and_close(slot);
        }
    }
}

impl FileCache {
    /// Evicts unused files until one more fits in the budget.
    fn evict_for_one(&self) {
        loop {
            let open = self.open.load(Ordering::Relaxed);
            if open < self.budget || !self.close_some(open - self.budget + 1, SCAN_MAX) {
                return;
            }
        }
    }

    /// Closes up to `count` files and returns whether it closed any. If all candidates are dirty, it makes them durable
    /// and closes one.
    fn close_some(&self, count: usize, scan_max: usize) -> bool {
        for scan_max in [scan_max, usize::MAX] {
            let (closed, unsynced) = self.clock.lock().close_unused(count, scan_max);
            if !closed.is_empty() {
                return true;
            }
            self.sync_dirs(&unsynced);
            if unsynced.iter().any(|slot| self.sync_and_close(slot)) {
                return true;
            }
        }
        false
    }

    /// Makes the log directories durable that have many of the `unsynced` files.
    fn sync_dirs(&self, unsynced: &[Arc<Slot>]) {
        let dirs = self.dirs.lock().clone();
        dirs.iter().for_each(|dir| dir.sync_if_many(self, unsynced));
    }

    /// Returns `false` if the file is in use or the fsync fails.
    fn sync_and_close(&self, slot: &Slot) -> bool {
        if let Some(file) = slot.open.load_full()
            && slot.is_dirty()
            && !slot.log_dir.is_offline()
            && let Some(mut has_failed) = file.has_sync_failed.try_lock()
            && let Err(error) = file.sync_locked(&mut has_failed)
        {
            slot.log_dir.take_offline(&format!("cannot fsync a file before closing it: {error}"));
        }
        let closed = self.clock.lock().close(slot);
        closed.is_some()
    }

    fn evict_and_open(
        &self,
        open: &dyn Fn() -> io::Result<Arc<dyn File>>,
    ) -> io::Result<Arc<dyn File>> {
        self.evict_for_one();
        match open() {
            Err(error) if is_out_of_descriptors(&error) => {
                self.close_some(EMERGENCY_EVICTIONS, usize::MAX);
                open()
            }
            other => other,
        }
    }
}

impl Handle {
    /// Returns the file if it is open.
    pub(crate) fn get(&self) -> Option<Arc<OpenFile>> {
        let slot = self.slot.get()?;
        let file = slot.open.load_full()?;
        if !slot.is_used.load(Ordering::Relaxed) {
            slot.is_used.store(true, Ordering::Relaxed);
        }
        Some(file)
    }

    /// Returns the file, calling `open` if it is closed.
    pub(crate) fn get_or_open(
        &self,
        files: &OpenFiles,
        log_dir: &Arc<LogDir>,
        open: &dyn Fn() -> io::Result<Arc<dyn File>>,
    ) -> io::Result<Arc<OpenFile>> {
        if let Some(file) = self.get() {
            return Ok(file);
        }
        let file = files.shared.evict_and_open(open)?;
        let slot = self.slot.get_or_init(|| Arc::new(Slot::new(files, log_dir)));
        let opened = OpenFile::new(file, slot);
        let mut clock = files.shared.clock.lock();
        if let Some(existing) = slot.open.load_full() {
            return Ok(existing);
        }
        slot.open.store(Some(Arc::clone(&opened)));
        slot.is_used.store(true, Ordering::Relaxed);
        clock.add(slot);
        Ok(opened)
    }

    /// Fsyncs this process's writes. A closed file is already durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let Some(slot) = self.slot.get() else { return Ok(()) };
        let mut file = slot.open.load_full();
        if file.is_none() && slot.is_dirty() {
            // An eviction has briefly taken the file, and puts it back because it is dirty.
            let _clock = slot.files.clock.lock();
            file = slot.open.load_full();
        }
        file.map_or(Ok(()), |file| file.sync_data())
    }

    /// See [`File::write_back_step`]. This does not count as a use of the file.
    pub(crate) fn write_back_step(&self) -> io::Result<bool> {
        let open = self.slot.get().and_then(|slot| slot.open.load_full());
        open.map_or(Ok(false), |open| {
            unless_failed(&mut open.has_sync_failed.lock(), || open.file.write_back_step())
        })
    }

    /// Calls [`File::write_back_range`] for the first `bytes` of the file.
    pub(crate) fn write_back(&self, bytes: u64, mode: WritebackMode) -> io::Result<()> {
        let Some(open) = self.get() else { return Ok(()) };
        let mut has_failed = open.has_sync_failed.lock();
        unless_failed(&mut has_failed, || open.file.write_back_range(0, bytes, mode)).map(drop)
    }

    /// Closes the file without an fsync, because its data is no longer needed.
    pub(crate) fn close(&self) {
        if let Some(slot) = self.slot.get() {
            let mut clock = slot.files.clock.lock();
            clock.remove(slot);
            let file = slot.open.swap(None);
            drop(clock);
            drop(file);
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}

impl Slot {
    fn new(files: &OpenFiles, log_dir: &Arc<LogDir>) -> Self {
        Self {
            files: Arc::clone(&files.shared),
            log_dir: Arc::clone(log_dir),
            open: ArcSwapOption::empty(),
            ring_index: AtomicUsize::new(clock::NOT_IN_RING),
            is_used: AtomicBool::new(false),
            written: AtomicU64::new(0),
            synced: AtomicU64::new(0),
        }
    }

    fn is_dirty(&self) -> bool {
        self.written.load(Ordering::Acquire) != self.synced.load(Ordering::Acquire)
    }

    /// Takes the file if it is unused and synced. The caller holds the ring's lock, so a thread that finds the slot
    /// empty cannot store another file in the meantime.
    fn take_if_idle(&self) -> Option<Arc<OpenFile>> {
        let file = self.open.swap(None)?;
        if Arc::strong_count(&file) == 1 {
            // Synchronize with the previous holders. No new reference can be created now.
            fence(Ordering::Acquire);
            if !self.is_dirty() {
                return Some(file);
            }
        }
        self.open.store(Some(file));
        None
    }
}

impl OpenFile {
    fn new(file: Arc<dyn File>, slot: &Arc<Slot>) -> Arc<Self> {
        slot.files.open.fetch_add(1, Ordering::Relaxed);
        let has_sync_failed = IoMutex::new(false);
        let has_read_failed = AtomicBool::new(false);
        Arc::new(Self { file, slot: Arc::clone(slot), has_sync_failed, has_read_failed })
    }

    /// Returns whether a read has hit a bad block since the last call.
    pub(crate) fn take_read_failure(&self) -> bool {
        self.has_read_failed.load(Ordering::Relaxed)
            && self.has_read_failed.swap(false, Ordering::Relaxed)
    }

    fn note_read_error(&self, error: &io::Error) {
        self.has_read_failed.fetch_or(is_bad_block(error), Ordering::Relaxed);
    }

    fn sync_locked(&self, has_failed: &mut bool) -> io::Result<()> {
        let written = self.slot.written.load(Ordering::Acquire);
        unless_failed(has_failed, || self.file.sync_data())?;
        self.slot.synced.fetch_max(written, Ordering::AcqRel);
        Ok(())
    }

    /// Records a completed write, which an fsync that started earlier does not cover.
    fn mark_dirty(&self) {
        self.slot.written.fetch_add(1, Ordering::AcqRel);
    }
}

/// Runs an fsync or a writeback and records its failure, unless an earlier one has failed.
fn unless_failed<T>(has_failed: &mut bool, sync: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    if *has_failed {
        return Err(io::Error::other("an earlier fsync or writeback of this file has failed"));
    }
    sync().inspect_err(|_| *has_failed = true)
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.slot.files.open.fetch_sub(1, Ordering::Relaxed);
    }
}

impl File for OpenFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let written = self.file.write_at(parts, position);
        // A failed write may still have written some bytes.
        self.mark_dirty();
        written
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position).inspect_err(|error| self.note_read_error(error))
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_cached_at(buf, position).inspect_err(|error| self.note_read_error(error))
    }

    fn is_cached(&self, position: u64, len: usize) -> bool {
        self.file.is_cached(position, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync_locked(&mut self.has_sync_failed.lock())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let set = self.file.set_len(len);
        self.mark_dirty();
        set
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.as_fd()
    }

    fn watch(&self) -> Option<&IoWatch> {
        self.file.watch()
    }
}
