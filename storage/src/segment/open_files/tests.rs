//! Tests of the open file cache, with fake files that detect being closed with unsynced writes.

use std::sync::Barrier;
use std::sync::atomic::AtomicU32;

use parking_lot::Mutex;
use seeded_rng::SeededRng;

use super::*;

/// The on-disk state of a fake file.
#[derive(Debug, Default)]
struct Inode {
    written: AtomicU64,
    synced: AtomicU64,
    opened: AtomicU32,
    /// Number of times the file was closed with unsynced writes.
    lost: AtomicU32,
    sync_fails: AtomicBool,
    fsyncs: AtomicU32,
}

impl Inode {
    fn sync(&self) {
        let written = self.written.load(Ordering::SeqCst);
        self.synced.fetch_max(written, Ordering::SeqCst);
    }
}

#[derive(Debug)]
struct Descriptor {
    inode: Arc<Inode>,
    /// Sequence number of the last write through this descriptor.
    last_write: AtomicU64,
}

impl Descriptor {
    fn open(inode: &Arc<Inode>) -> io::Result<Arc<dyn File>> {
        inode.opened.fetch_add(1, Ordering::SeqCst);
        Ok(Arc::new(Self { inode: Arc::clone(inode), last_write: AtomicU64::new(0) }))
    }
}

impl File for Descriptor {
    fn write_at(&self, parts: &[IoSlice<'_>], _position: u64) -> io::Result<usize> {
        let number = self.inode.written.fetch_add(1, Ordering::SeqCst) + 1;
        self.last_write.fetch_max(number, Ordering::SeqCst);
        Ok(parts.iter().map(|part| part.len()).sum())
    }

    fn read_at(&self, buf: &mut [u8], _position: u64) -> io::Result<usize> {
        Ok(buf.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.inode.sync_fails.load(Ordering::SeqCst) {
            return Err(io::Error::from_raw_os_error(5));
        }
        self.inode.fsyncs.fetch_add(1, Ordering::SeqCst);
        self.inode.sync();
        Ok(())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        let synced = self.inode.synced.load(Ordering::SeqCst);
        if self.last_write.load(Ordering::SeqCst) > synced {
            self.inode.lost.fetch_add(1, Ordering::SeqCst);
        }
    }
}

/// A directory of files with their handles.
struct Dir {
    files: OpenFiles,
    log_dir: Arc<LogDir>,
    inodes: Vec<Arc<Inode>>,
    handles: Vec<Handle>,
}

impl Dir {
    fn new(budget: usize, count: usize) -> Self {
        let mut inodes = Vec::new();
        inodes.resize_with(count, Arc::default);
        let mut handles = Vec::new();
        handles.resize_with(count, Handle::default);
        let files = OpenFiles::new(budget);
        let log_dir = Arc::new(LogDir::new("/logs"));
        Self { files, log_dir, inodes, handles }
    }

    fn open(&self, at: usize) -> Arc<OpenFile> {
        let open = || Descriptor::open(&self.inodes[at]);
        self.handles[at].get_or_open(&self.files, &self.log_dir, &open).unwrap()
    }

    fn write(&self, at: usize) {
        self.open(at).write_at(&[IoSlice::new(b"bytes")], 0).unwrap();
    }

    fn opened(&self, at: usize) -> u32 {
        self.inodes[at].opened.load(Ordering::SeqCst)
    }

    /// Enables `syncfs`, which calls `after` with its number and returns the result. Returns the number of its calls.
    fn enable_sync_all(
        &self,
        after: impl Fn(u32) -> io::Result<()> + Send + Sync + 'static,
    ) -> Arc<AtomicU32> {
        let calls = Arc::new(AtomicU32::new(0));
        let inodes = self.inodes.clone();
        let counter = Arc::clone(&calls);
        let sync_all = move || {
            inodes.iter().for_each(|inode| inode.sync());
            after(counter.fetch_add(1, Ordering::SeqCst))
        };
        self.files.enable_sync_all(&self.log_dir, Box::new(sync_all));
        calls
    }

    fn fsyncs(&self) -> u32 {
        self.inodes.iter().map(|inode| inode.fsyncs.load(Ordering::SeqCst)).sum()
    }

    fn lost(&self) -> u32 {
        self.inodes.iter().map(|inode| inode.lost.load(Ordering::SeqCst)).sum()
    }
}

#[test]
fn two_descriptors_are_enough_for_fifty_files() {
    let dir = Dir::new(2, 50);
    for round in 0..3 {
        for at in 0..50 {
            drop(dir.open(at));
            assert!(dir.files.count() <= 2, "{} in round {round}", dir.files.count());
        }
    }
    assert_eq!(dir.opened(7), 3);
}

#[test]
fn recently_used_file_stays_open() {
    let dir = Dir::new(3, 10);
    for at in 1..10 {
        drop(dir.open(at));
        drop(dir.open(0));
    }
    assert_eq!(dir.opened(0), 1);
}

#[test]
fn fsyncs_file_before_closing() {
    let dir = Dir::new(2, 20);
    for at in 0..20 {
        dir.write(at);
        assert!(dir.files.count() <= 2);
    }
    assert_eq!(dir.lost(), 0);
    // Only the files that are still open are unsynced.
    let unsynced = |inode: &&Arc<Inode>| inode.synced.load(Ordering::SeqCst) == 0;
    assert_eq!(dir.inodes.iter().filter(unsynced).count(), dir.files.count());
}

#[test]
fn failed_fsync_keeps_file_open_and_takes_directory_offline() {
    let dir = Dir::new(1, 2);
    dir.inodes[0].sync_fails.store(true, Ordering::SeqCst);
    dir.write(0);
    drop(dir.open(1));
    assert!(dir.log_dir.is_offline());
    assert_eq!((dir.lost(), dir.files.count(), dir.opened(0)), (0, 2, 1));
    assert!(dir.handles[0].sync().is_err());
}

#[test]
fn an_error_that_only_an_eviction_has_seen_fails_the_next_fsync() {
    let dir = Dir::new(1, 2);
    dir.inodes[0].sync_fails.store(true, Ordering::SeqCst);
    dir.write(0);
    drop(dir.open(1));
    dir.inodes[0].sync_fails.store(false, Ordering::SeqCst);
    assert!(dir.handles[0].sync().is_err());
}

#[test]
fn eviction_skips_a_file_that_is_being_fsynced() {
    let dir = Dir::new(1, 2);
    dir.write(0);
    let file = dir.open(0);
    let _syncing = file.has_sync_failed.lock();
    thread::scope(|scope| _ = scope.spawn(|| drop(dir.open(1))));
    assert_eq!((dir.inodes[0].synced.load(Ordering::SeqCst), dir.files.count()), (0, 2));
}

#[test]
fn file_in_use_is_not_closed() {
    let dir = Dir::new(1, 3);
    let held = dir.open(0);
    drop(dir.open(1));
    held.read_at(&mut [0; 4], 0).unwrap();
    assert_eq!((dir.files.count(), dir.opened(0)), (2, 1));
    drop(held);
    drop(dir.open(2));
    assert_eq!(dir.files.count(), 1);
}

#[test]
fn evicts_and_retries_when_descriptors_are_exhausted() {
    let dir = Dir::new(100, 11);
    for at in 0..10 {
        drop(dir.open(at));
    }
    let open = || {
        if dir.files.count() >= 10 {
            return Err(rustix::io::Errno::MFILE.into());
        }
        Descriptor::open(&dir.inodes[10])
    };
    dir.handles[10].get_or_open(&dir.files, &dir.log_dir, &open).unwrap();
}

#[test]
fn closing_or_dropping_handle_frees_descriptor() {
    let mut dir = Dir::new(100, 10);
    for at in 0..10 {
        dir.write(at);
    }
    dir.handles[3].close();
    assert_eq!(dir.files.count(), 9);
    dir.handles.truncate(2);
    assert_eq!(dir.files.count(), 2);
    drop(dir.open(0));
    dir.handles.clear();
    assert_eq!(dir.files.count(), 0);
}

#[test]
fn evicts_ahead_of_need() {
    let dir = Dir::new(16, 30);
    for at in 0..14 {
        dir.write(at);
    }
    let calls = dir.enable_sync_all(|_| Ok(()));
    // The second call finds the count below the threshold.
    for _ in 0..2 {
        dir.files.evict_ahead();
        assert_eq!((dir.files.count(), dir.lost(), dir.fsyncs()), (12, 0, 2));
    }
    assert_eq!(calls.load(Ordering::SeqCst), 0, "two files do not justify a syncfs");
}

#[test]
fn writes_to_many_files_share_one_syncfs_per_budget() {
    let dir = Dir::new(500, 5_000);
    let calls = dir.enable_sync_all(|_| Ok(()));
    (0..5_000).for_each(|at| dir.write(at));
    assert_eq!((dir.files.count(), dir.lost(), dir.fsyncs()), (500, 0, 0));
    let calls = calls.load(Ordering::SeqCst);
    assert!((9..=20).contains(&calls), "{calls}");
}

#[test]
fn a_write_during_a_syncfs_needs_its_own_fsync() {
    let dir = Dir::new(200, 200);
    (0..200).for_each(|at| dir.write(at));
    let slots: Vec<_> = dir.handles.iter().map(|it| Arc::clone(it.slot.get().unwrap())).collect();
    let calls = dir.enable_sync_all(move |_| {
        for slot in slots.iter().step_by(2) {
            slot.open.load_full().unwrap().write_at(&[IoSlice::new(b"bytes")], 0)?;
        }
        Ok(())
    });
    dir.files.evict_ahead();
    assert_eq!((dir.files.count(), dir.lost(), dir.fsyncs()), (150, 0, 25));
    assert_eq!(calls.load(Ordering::SeqCst), 1);
}

/// The kernel reports a write error once, so a later `syncfs` would succeed, also after a restart.
#[test]
fn a_failed_syncfs_takes_the_directory_offline() {
    for error in [rustix::io::Errno::IO, rustix::io::Errno::NOSPC] {
        let dir = Dir::new(200, 300);
        let calls =
            dir.enable_sync_all(move |call| if call == 0 { Err(error.into()) } else { Ok(()) });
        (0..300).for_each(|at| dir.write(at));
        assert_eq!((calls.load(Ordering::SeqCst), dir.log_dir.is_offline()), (1, true));
        assert_eq!((dir.files.count(), dir.fsyncs()), (300, 0));
        assert!(dir.log_dir.sync_all(|| Ok(())).is_err());
    }
}

#[test]
fn a_syncfs_without_a_descriptor_loses_nothing() {
    let dir = Dir::new(200, 300);
    dir.enable_sync_all(|_| Err(rustix::io::Errno::MFILE.into()));
    (0..300).for_each(|at| dir.write(at));
    assert!(!dir.log_dir.is_offline());
    assert_eq!((dir.files.count(), dir.lost(), dir.fsyncs()), (200, 0, 100));
}

/// Several threads write, read and fsync. Each file has one writer at a time, as under a log's lock.
#[test]
fn concurrent_use_loses_no_write() {
    const THREADS: usize = 4;
    const ROUNDS: usize = 20_000;
    let dir = Dir::new(3, 8);
    let locks: Vec<Mutex<u64>> = (0..8).map(|_| Mutex::new(0)).collect();
    let start = Barrier::new(THREADS);
    thread::scope(|scope| {
        for thread in 0..THREADS {
            let dir = &dir;
            let locks = &locks;
            let start = &start;
            scope.spawn(move || {
                start.wait();
                let mut random = SeededRng::new(thread as u64);
                for _ in 0..ROUNDS {
                    let at = random.index(8);
                    let action = random.below(4);
                    match action {
                        0 => drop(dir.open(at)),
                        1 | 2 => {
                            let mut writes = locks[at].lock();
                            dir.write(at);
                            *writes += 1;
                        }
                        _ => {
                            let writes = *locks[at].lock();
                            dir.handles[at].sync().unwrap();
                            let synced = dir.inodes[at].synced.load(Ordering::SeqCst);
                            assert!(synced >= writes, "{synced} of {writes}");
                        }
                    }
                }
            });
        }
    });
    assert_eq!(dir.lost(), 0);
    assert!(dir.inodes.iter().all(|inode| inode.opened.load(Ordering::SeqCst) > 1));
    assert!(dir.files.count() <= 3 + THREADS);
}
