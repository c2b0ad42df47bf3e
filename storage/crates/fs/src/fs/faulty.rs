//! A file system wrapper that injects faults.
//!
//! A [`FaultRule`] selects an operation, a path substring and the occurrences that fail. Tests also use the wrapper to
//! count operations ([`FaultyFs::count`]) and to inspect state at each fsync ([`FaultyFs::on_each_sync`]).

use std::fmt;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{DirEntry, DiskSpace, File, Fs, Metadata, OpenMode, WritebackMode};

/// The operations that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    Open,
    Write,
    Read,
    /// The page cache lookup of [`File::read_cached_at`]. A `Read` follows unless it fails.
    CacheLookup,
    WriteBack,
    SyncData,
    SyncDir,
    SyncAll,
    SetLen,
    Rename,
    Remove,
}

/// A fault that replaces an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Fails with EIO.
    Io,
    /// Fails with ENOSPC.
    NoSpace,
    /// Fails with EMFILE.
    NoDescriptor,
    /// Fails with EAGAIN.
    NotCached,
    /// A write succeeds for only this many bytes.
    ShortWrite(usize),
    /// A write succeeds for only this many bytes, and the next one fails with ENOSPC.
    ShortWriteThenNoSpace(usize),
}

/// A rule that selects the operations that fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultRule {
    pub op: Op,
    /// A substring of the operation's path. The empty string matches every path.
    pub path_contains: String,
    /// Number of matching operations that succeed first.
    pub skip: usize,
    /// Number of matching operations that fail after that.
    pub times: usize,
    pub fault: Fault,
}

impl FaultRule {
    /// Returns a rule that fails the next `times` operations of this kind, on any path.
    pub fn next(op: Op, times: usize, fault: Fault) -> Self {
        Self { op, path_contains: String::new(), skip: 0, times, fault }
    }
}

/// A callback that runs before each fsync.
type SyncCallback = Arc<dyn Fn() + Send + Sync>;

/// A file system that injects faults. Clones share the rules.
#[derive(Clone)]
pub struct FaultyFs {
    inner: Arc<dyn Fs>,
    rules: Arc<Mutex<FaultRules>>,
    watcher: Arc<Mutex<Option<SyncCallback>>>,
}

impl fmt::Debug for FaultyFs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyFs").field("inner", &self.inner).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct FaultRules {
    rules: Vec<FaultRule>,
    counts: Vec<(Op, usize)>,
}

impl FaultyFs {
    /// Wraps `inner`, initially without rules.
    pub fn new(inner: Arc<dyn Fs>) -> Self {
        Self { inner, rules: Arc::default(), watcher: Arc::default() }
    }

    /// Adds a rule.
    pub fn add(&self, rule: FaultRule) {
        self.rules.lock().rules.push(rule);
    }

    /// Calls `watcher` before each fsync of a file or directory.
    pub fn on_each_sync(&self, watcher: impl Fn() + Send + Sync + 'static) {
        *self.watcher.lock() = Some(Arc::new(watcher));
    }

    /// Removes all rules.
    pub fn heal(&self) {
        self.rules.lock().rules.clear();
    }

    /// Returns how often `op` was called, including failed calls.
    pub fn count(&self, op: Op) -> usize {
        let rules = self.rules.lock();
        rules.counts.iter().find(|(counted, _)| *counted == op).map_or(0, |(_, count)| *count)
    }

    fn check(&self, op: Op, path: &Path) -> io::Result<()> {
        if matches!(op, Op::SyncData | Op::SyncDir | Op::SyncAll) {
            // Release the lock first, because the callback may use this file system.
            let watcher = self.watcher.lock().clone();
            if let Some(watcher) = watcher {
                watcher();
            }
        }
        self.rules.lock().fault(op, path).map_or(Ok(()), |fault| Err(error_of(fault)))
    }
}

impl FaultRules {
    fn fault(&mut self, op: Op, path: &Path) -> Option<Fault> {
        match self.counts.iter_mut().find(|(counted, _)| *counted == op) {
            Some((_, count)) => *count += 1,
            None => self.counts.push((op, 1)),
        }
        let path = path.to_string_lossy();
        let matches = |rule: &&mut FaultRule| {
            rule.op == op && rule.times > 0 && path.contains(&rule.path_contains)
        };
        let rule = self.rules.iter_mut().find(matches)?;
        if rule.skip > 0 {
            rule.skip -= 1;
            return None;
        }
        rule.times -= 1;
        let fault = rule.fault;
        if let Fault::ShortWriteThenNoSpace(_) = fault {
            rule.fault = Fault::NoSpace;
            rule.times += 1;
        }
        Some(fault)
    }
}

fn error_of(fault: Fault) -> io::Error {
    match fault {
        Fault::Io | Fault::ShortWrite(_) => rustix::io::Errno::IO.into(),
        Fault::NotCached => rustix::io::Errno::AGAIN.into(),
        Fault::NoDescriptor => rustix::io::Errno::MFILE.into(),
        Fault::NoSpace | Fault::ShortWriteThenNoSpace(_) => rustix::io::Errno::NOSPC.into(),
    }
}

impl Fs for FaultyFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.check(Op::Open, path)?;
        let inner = self.inner.open(path, mode)?;
        Ok(Arc::new(FaultyFile { inner, path: path.to_owned(), fs: self.clone() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.check(Op::Rename, from)?;
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.check(Op::Remove, path)?;
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.check(Op::Remove, path)?;
        self.inner.remove_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.inner.exists(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.inner.metadata(path)
    }

    fn set_modified(&self, path: &Path, modified_ms: i64) -> io::Result<()> {
        self.inner.set_modified(path, modified_ms)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.check(Op::SyncDir, path)?;
        self.inner.sync_dir(path)
    }

    fn can_sync_all(&self, path: &Path) -> bool {
        self.inner.can_sync_all(path)
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        self.check(Op::SyncAll, path)?;
        self.inner.sync_all(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let mut space = self.inner.space(path)?;
        // A rule for a directory affects only that directory's disk.
        let dir = format!("{}/", path.display());
        let is_here =
            |part: &str| !part.starts_with('/') || dir.contains(part) || part.starts_with(&dir);
        let full = |rule: &FaultRule| {
            matches!(rule.fault, Fault::NoSpace | Fault::ShortWriteThenNoSpace(_))
                && rule.times > 0
                && rule.skip == 0
                && is_here(&rule.path_contains)
        };
        if self.rules.lock().rules.iter().any(full) {
            space.usable = 0;
        }
        Ok(space)
    }
}

#[derive(Debug)]
struct FaultyFile {
    inner: Arc<dyn File>,
    path: PathBuf,
    fs: FaultyFs,
}

impl File for FaultyFile {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let fault = self.fs.rules.lock().fault(Op::Write, &self.path);
        match fault {
            None => self.inner.write_at(parts, position),
            Some(Fault::ShortWrite(len) | Fault::ShortWriteThenNoSpace(len)) => {
                let mut bytes: Vec<u8> =
                    parts.iter().flat_map(|part| part.iter().copied()).collect();
                bytes.truncate(len);
                self.inner.write_at(&[IoSlice::new(&bytes)], position)
            }
            Some(fault) => Err(error_of(fault)),
        }
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.fs.check(Op::Read, &self.path)?;
        self.inner.read_at(buf, position)
    }

    fn read_cached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.fs.check(Op::CacheLookup, &self.path)?;
        self.read_at(buf, position)
    }

    fn is_cached(&self, position: u64, len: usize) -> bool {
        self.fs.check(Op::CacheLookup, &self.path).is_ok() && self.inner.is_cached(position, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.fs.check(Op::SyncData, &self.path)?;
        self.inner.sync_data()
    }

    fn write_back_range(
        &self,
        position: u64,
        bytes: u64,
        mode: WritebackMode,
    ) -> io::Result<Option<Duration>> {
        self.fs.check(Op::WriteBack, &self.path)?;
        self.inner.write_back_range(position, bytes, mode)
    }

    fn evict_clean_pages(&self) -> io::Result<()> {
        self.inner.evict_clean_pages()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.fs.check(Op::SetLen, &self.path)?;
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn revoke(&self) -> io::Result<()> {
        self.inner.revoke()
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.inner.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{MemFs, write_all_at};

    fn faulty() -> (FaultyFs, Arc<dyn File>) {
        let fs = FaultyFs::new(Arc::new(MemFs::new()));
        let file = fs.open(Path::new("/f"), OpenMode::Create).unwrap();
        (fs, file)
    }

    #[test]
    fn fails_only_the_nth_operation() {
        let (fs, file) = faulty();
        fs.add(FaultRule { skip: 1, ..FaultRule::next(Op::SyncData, 1, Fault::Io) });
        assert!(file.sync_data().is_ok());
        assert_eq!(file.sync_data().unwrap_err().raw_os_error(), Some(5));
        assert!(file.sync_data().is_ok());
        assert_eq!(fs.count(Op::SyncData), 3);
    }

    #[test]
    fn write_all_retries_short_write_but_not_full_disk() {
        let (fs, file) = faulty();
        fs.add(FaultRule::next(Op::Write, 1, Fault::ShortWrite(2)));
        write_all_at(&*file, &mut [IoSlice::new(b"ab"), IoSlice::new(b"cde")], 0).unwrap();
        assert_eq!(file.len().unwrap(), 5);

        fs.add(FaultRule::next(Op::Write, 1, Fault::ShortWriteThenNoSpace(3)));
        let error = write_all_at(&*file, &mut [IoSlice::new(b"12345")], 5).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(file.len().unwrap(), 8);
        assert_eq!(fs.space(Path::new("/")).unwrap().usable, 1 << 40);
    }

    #[test]
    fn rules_match_paths() {
        let (fs, file) = faulty();
        let rule = FaultRule::next(Op::Write, usize::MAX, Fault::NoSpace);
        fs.add(FaultRule { path_contains: ".log".to_owned(), ..rule });
        assert!(file.write_at(&[IoSlice::new(b"x")], 0).is_ok());
        let log = fs.open(Path::new("/0.log"), OpenMode::Create).unwrap();
        assert!(log.write_at(&[IoSlice::new(b"x")], 0).is_err());
        assert_eq!(fs.space(Path::new("/")).unwrap().usable, 0);
        fs.heal();
        assert!(log.write_at(&[IoSlice::new(b"x")], 0).is_ok());
    }
}
