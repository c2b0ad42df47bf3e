//! The `.lock` file of a log directory, locked compatibly with Kafka.
//!
//! Java's `FileChannel.tryLock` takes a POSIX record lock (`fcntl`) on the whole file, so using the same lock makes
//! Kafka and Barnabas exclude each other. Such locks have two pitfalls: closing *any* descriptor of the file releases
//! the lock, and it does not exclude its own process. This module therefore tracks the process's locks in a table, and
//! keeps the descriptor of a failed attempt open until the lock is released.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use rustix::fs::{FlockOperation, fcntl_lock, fstat};
use rustix::process::{Flock, FlockType, fcntl_getlk};
use thiserror::Error;

use crate::fs::{File, Fs, OpenMode};

/// The name of the lock file.
pub const LOCK_FILE: &str = ".lock";

/// An error locking a directory.
#[derive(Debug, Error)]
pub enum LockError {
    /// The directory is already locked. The message starts with Kafka's wording.
    #[error(
        "Failed to acquire lock on file .lock in {}. A Kafka instance in another process or \
         thread is using this directory. It may also be another Barnabas node: each node needs \
         its own log.dirs.",
        dir.display()
    )]
    Held { dir: PathBuf },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Returns the ID of the process that has locked `dir` (0 if unknown), without locking or writing anything.
///
/// For read-only tools: in the process that holds the lock, this call would release it.
///
/// # Errors
/// Fails if the lock file exists but cannot be queried.
pub fn holder(fs: &dyn Fs, dir: &Path) -> io::Result<Option<i32>> {
    let file = match fs.open(&dir.join(LOCK_FILE), OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let Some(fd) = file.as_fd() else { return Ok(None) };
    let wanted = Flock::from(FlockType::WriteLock);
    let held = fcntl_getlk(fd, &wanted)?;
    Ok(held.map(|lock| lock.pid.map_or(0, |pid| pid.as_raw_nonzero().get())))
}

/// The device and inode number of a locked file.
type FileId = (u64, u64);

/// The files that this process has locked, with all their open descriptors.
static LOCKED: LazyLock<Mutex<LockedFiles>> = LazyLock::new(Mutex::default);

type LockedFiles = HashMap<FileId, Vec<Arc<dyn File>>>;

/// Holds a log directory's lock until it is dropped.
#[derive(Debug)]
pub struct DirLock {
    /// `None` on an in-memory file system, which has no descriptors and is private to the process.
    file_id: Option<FileId>,
}

impl DirLock {
    /// Locks `dir`, which must exist, without blocking.
    ///
    /// # Errors
    /// `Held` if this or another process holds the lock; otherwise an I/O error.
    pub fn acquire(fs: &dyn Fs, dir: &Path) -> Result<Self, LockError> {
        // Lock the table first, so that no other thread opens or closes a `.lock` file meanwhile.
        let mut locked = LOCKED.lock();
        let file = fs.open(&dir.join(LOCK_FILE), OpenMode::Create)?;
        let Some(fd) = file.as_fd() else {
            return Ok(Self { file_id: None });
        };
        let stat = fstat(fd).map_err(io::Error::from)?;
        #[allow(clippy::unnecessary_cast, reason = "st_dev is an i32 on macOS")]
        let file_id = (stat.st_dev as u64, stat.st_ino);
        if let Some(descriptors) = locked.get_mut(&file_id) {
            descriptors.push(Arc::clone(&file));
            return Err(LockError::Held { dir: dir.to_owned() });
        }
        match fcntl_lock(fd, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {
                locked.insert(file_id, vec![Arc::clone(&file)]);
                Ok(Self { file_id: Some(file_id) })
            }
            // POSIX allows either error for a lock that another process holds.
            Err(rustix::io::Errno::ACCESS | rustix::io::Errno::AGAIN) => {
                Err(LockError::Held { dir: dir.to_owned() })
            }
            Err(error) => Err(io::Error::from(error).into()),
        }
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        if let Some(file_id) = self.file_id {
            // Closing the descriptors releases the lock.
            LOCKED.lock().remove(&file_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    use super::*;
    use crate::fs::{MemFs, RealFs};

    const CHILD_DIR: &str = "BARNABAS_TEST_LOCK_DIR";

    /// The child process of the next test. It locks `dir`, prints the result, and holds the lock until stdin closes.
    fn hold_lock(dir: &Path) {
        let lock = DirLock::acquire(&RealFs, dir);
        println!("{}", if lock.is_ok() { "locked" } else { "refused" });
        io::stdout().flush().unwrap();
        let _ = io::stdin().lines().next();
    }

    fn start_child(dir: &Path) -> (std::process::Child, String) {
        let (_crate, here) = module_path!().split_once("::").unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", &format!("{here}::lock_excludes_other_processes"), "--nocapture"])
            .env(CHILD_DIR, dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // The test runner's own output surrounds the result, even on the same line.
        let reply = BufReader::new(child.stdout.as_mut().unwrap())
            .lines()
            .map(Result::unwrap)
            .find_map(|line| ["locked", "refused"].into_iter().find(|a| line.ends_with(a)))
            .unwrap();
        (child, reply.to_owned())
    }

    #[test]
    fn lock_excludes_other_processes() {
        if let Some(dir) = std::env::var_os(CHILD_DIR) {
            return hold_lock(Path::new(&dir));
        }
        let dir = tempfile::tempdir().unwrap();
        let (mut holder, reply) = start_child(dir.path());
        assert_eq!(reply, "locked");
        let rejected = DirLock::acquire(&RealFs, dir.path());
        assert!(matches!(&rejected, Err(LockError::Held { dir: d }) if d == dir.path()));
        let held_by = super::holder(&RealFs, dir.path()).unwrap();
        assert_eq!(held_by, i32::try_from(holder.id()).ok());
        // kill -9 releases the lock.
        holder.kill().unwrap();
        holder.wait().unwrap();

        let ours = DirLock::acquire(&RealFs, dir.path()).unwrap();
        // A second attempt in this process fails without releasing the lock.
        assert!(matches!(DirLock::acquire(&RealFs, dir.path()), Err(LockError::Held { .. })));
        let (mut late, reply) = start_child(dir.path());
        assert_eq!(reply, "refused");
        drop(late.stdin.take());
        late.wait().unwrap();
        drop(ours);
        let (mut next, reply) = start_child(dir.path());
        assert_eq!(reply, "locked");
        drop(next.stdin.take());
        next.wait().unwrap();
    }

    #[test]
    fn in_memory_file_system_has_no_locks() {
        let fs = MemFs::new();
        let dir = Path::new("/logs");
        fs.create_dir_all(dir).unwrap();
        let _held = DirLock::acquire(&fs, dir).unwrap();
        DirLock::acquire(&fs, dir).unwrap();
    }
}
