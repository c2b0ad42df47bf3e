//! A directory as an object store, for `file://` URLs. Each object is a file.
//!
//! A file is written under a temporary name, fsynced and renamed, and then its directories are fsynced. The root
//! directory is never created, because a missing root usually means that its volume is not mounted.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use storage_fs::detached::spawn_detached;
use tokio::sync::{Semaphore, oneshot};

use crate::backend::{Backend, ObjectInfo, Progress, Response};
use crate::error::{BucketError, ErrorKind};

/// The subdirectory for files that are being written. Listings omit it.
const INCOMPLETE: &str = ".incomplete";

/// The age at which an incomplete file is considered a leftover of a crash.
const INCOMPLETE_MAX_AGE: Duration = Duration::from_secs(24 * 3600);

/// The maximum number of concurrent requests, and therefore of threads that a hung network file system can block.
const MAX_THREADS: usize = 32;

/// How often a write creates its directories. A concurrent deletion removes them while they are empty.
const MAX_RENAME_ATTEMPTS: usize = 8;

/// Other users have no access, because the objects include records and the backup of the SCRAM credentials.
const FILE_MODE: u32 = 0o660;
const DIRECTORY_MODE: u32 = 0o770;

#[derive(Debug)]
pub(crate) struct Directory {
    root: Arc<Path>,
    threads: Arc<Semaphore>,
}

impl Directory {
    pub(crate) fn new(root: &Path) -> Self {
        Self { root: root.into(), threads: Arc::new(Semaphore::new(MAX_THREADS)) }
    }

    /// Runs `work` on a new thread. On Tokio's blocking pool, a hung file system would also delay the node's shutdown.
    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Response<'_, T> {
        Box::pin(async move {
            let permit = self.threads.clone().acquire_owned().await;
            let root = self.root.clone();
            let (sender, receiver) = oneshot::channel();
            let thread = spawn_detached("bucket-io", move || {
                drop(sender.send(work(&root).map_err(|error| explain(&root, &error))));
                drop(permit);
            });
            let failed = |cause: String| BucketError::new(ErrorKind::Unavailable, cause);
            thread.map_err(|error| failed(format!("cannot start a thread: {error}")))?;
            receiver.await.map_err(|_| failed("the I/O thread panicked".to_owned()))?
        })
    }
}

impl Backend for Directory {
    fn put<'a>(&'a self, key: &'a str, data: Bytes) -> Response<'a, ()> {
        let key = key.to_owned();
        self.run(move |root| put(root, &path_of(root, &key)?, &data))
    }

    fn get<'a>(
        &'a self,
        key: &'a str,
        range: Option<Range<u64>>,
        _: Progress,
    ) -> Response<'a, Bytes> {
        let key = key.to_owned();
        self.run(move |root| get(root, &path_of(root, &key)?, range.unwrap_or(0..u64::MAX)))
    }

    fn list<'a>(&'a self, directory: &'a str, progress: Progress) -> Response<'a, Vec<ObjectInfo>> {
        let directory = directory.to_owned();
        self.run(move |root| list(root, directory, &progress))
    }

    fn delete<'a>(&'a self, keys: &'a [String], progress: Progress) -> Response<'a, ()> {
        let keys = keys.to_vec();
        self.run(move |root| delete(root, &keys, &progress))
    }
}

fn path_of(root: &Path, key: &str) -> io::Result<PathBuf> {
    if key.split('/').any(|name| matches!(name, "" | "." | "..")) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the key is not valid"));
    }
    Ok(root.join(key))
}

/// Returns the directories between `path` and the root, innermost first.
fn parents<'a>(root: &'a Path, path: &'a Path) -> impl Iterator<Item = &'a Path> {
    path.ancestors().skip(1).take_while(move |parent| *parent != root)
}

/// Converts "not found" to `None`.
fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Runs `operation` on `path`, and again if a cache may have hidden that path.
///
/// An NFS client remembers for up to a minute that a name does not exist, although another node has created it. Opening
/// a directory makes it check the directory for changes (close-to-open consistency in `man 5 nfs`).
fn uncached<T>(root: &Path, path: &Path, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
    if let Some(result) = if_exists(operation())? {
        return Ok(result);
    }
    let parents: Vec<&Path> = path.ancestors().skip(1).filter(|it| it.starts_with(root)).collect();
    parents.into_iter().rev().try_for_each(|parent| File::open(parent).map(drop))?;
    operation()
}

fn create_parents(root: &Path, path: &Path) -> io::Result<()> {
    let parents: Vec<&Path> = parents(root, path).collect();
    for parent in parents.into_iter().rev() {
        match DirBuilder::new().mode(DIRECTORY_MODE).create(parent) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn put(root: &Path, path: &Path, data: &[u8]) -> io::Result<()> {
    let name = format!("{:016x}", RandomState::new().hash_one(path));
    let incomplete = root.join(INCOMPLETE).join(name);
    create_parents(root, &incomplete)?;
    let create =
        || OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(&incomplete);
    let mut file = uncached(root, &incomplete, create)?;
    let written = file.write_all(data).and_then(|()| file.sync_all());
    if let Err(error) = written.and_then(|()| rename(root, &incomplete, path)) {
        drop(fs::remove_file(&incomplete));
        return Err(error);
    }
    // A directory that already existed may have been created by a write that has not fsynced its parent yet.
    parents(root, path).chain([root]).try_for_each(|parent| File::open(parent)?.sync_all())
}

fn rename(root: &Path, from: &Path, to: &Path) -> io::Result<()> {
    for _ in 0..MAX_RENAME_ATTEMPTS {
        let attempt = || create_parents(root, to).and_then(|()| fs::rename(from, to));
        if if_exists(uncached(root, to, attempt))?.is_some() {
            return Ok(());
        }
    }
    Err(io::Error::other("its directory was deleted during the write"))
}

fn get(root: &Path, path: &Path, range: Range<u64>) -> io::Result<Bytes> {
    let mut file = uncached(root, path, || File::open(path))?;
    let length = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
    let mut data = Vec::new();
    if length > 0 {
        data.try_reserve_exact(usize::try_from(length).unwrap_or(usize::MAX))?;
        file.seek(SeekFrom::Start(range.start))?;
        file.take(length).read_to_end(&mut data)?;
    }
    Ok(data.into())
}

fn list(root: &Path, directory: String, progress: &Progress) -> io::Result<Vec<ObjectInfo>> {
    let mut objects = Vec::new();
    let mut pending = vec![directory];
    while let Some(directory) = pending.pop() {
        let path = root.join(&directory);
        for entry in if_exists(uncached(root, &path, || fs::read_dir(&path)))?.into_iter().flatten()
        {
            let Some(entry) = if_exists(entry)? else { break };
            progress.report();
            let name = entry.file_name();
            // These are not objects. NFS also keeps deleted files that are still open under a name with a dot.
            let is_object = |name: &&str| !name.starts_with('.') && *name != "lost+found";
            let Some(name) = name.to_str().filter(is_object) else { continue };
            let Some(metadata) = if_exists(entry.metadata())? else { continue };
            if metadata.is_dir() {
                pending.push(format!("{directory}{name}/"));
            } else {
                objects
                    .push(ObjectInfo { key: format!("{directory}{name}"), size: metadata.len() });
            }
        }
    }
    // A missing root must not look like an empty bucket.
    fs::metadata(root)?;
    Ok(objects)
}

fn delete(root: &Path, keys: &[String], progress: &Progress) -> io::Result<()> {
    let mut changed = BTreeSet::new();
    for key in keys {
        let path = path_of(root, key)?;
        if_exists(uncached(root, &path, || fs::remove_file(&path)))?;
        changed.extend(parents(root, &path).map(Path::to_owned));
        progress.report();
    }
    // Children sort after their parents. The removal of a directory fails unless it is empty.
    for directory in changed.iter().rev().filter(|directory| fs::remove_dir(directory).is_err()) {
        if_exists(File::open(directory).and_then(|directory| directory.sync_all()))?;
        progress.report();
    }
    delete_leftovers(root);
    File::open(root)?.sync_all()
}

/// Deletes the incomplete files of crashed nodes. After a failure, the next deletion tries again.
fn delete_leftovers(root: &Path) {
    for entry in fs::read_dir(root.join(INCOMPLETE)).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > INCOMPLETE_MAX_AGE)) {
            drop(fs::remove_file(entry.path()));
        }
    }
}

fn explain(root: &Path, error: &io::Error) -> BucketError {
    let shown = root.display();
    let (kind, message) = match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory if !root.is_dir() => (
            ErrorKind::NoBucket,
            format!("the directory {shown} does not exist; mount its volume or create it"),
        ),
        io::ErrorKind::NotFound => return BucketError::not_found(),
        io::ErrorKind::PermissionDenied => (
            ErrorKind::Permission,
            format!("{error}; give the broker's user read and write access to {shown}"),
        ),
        io::ErrorKind::ReadOnlyFilesystem => (
            ErrorKind::Permission,
            format!(
                "{error}; mount the volume writable and, under systemd, add ReadWritePaths={shown} to the unit"
            ),
        ),
        _ => (ErrorKind::Unavailable, error.to_string()),
    };
    BucketError::new(kind, message)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn only_a_missing_name_is_looked_up_again() {
        use io::ErrorKind::{NotFound, PermissionDenied};
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("a")).unwrap();
        for (key, first, expected) in [
            ("a/b", NotFound, Ok(())),
            ("missing/b", NotFound, Err(NotFound)),
            ("a/b", PermissionDenied, Err(PermissionDenied)),
        ] {
            let cached = Cell::new(Some(first));
            let look_up = || cached.take().map_or(Ok(()), |kind| Err(kind.into()));
            let result = uncached(root.path(), &root.path().join(key), look_up);
            assert_eq!(result.map_err(|error| error.kind()), expected, "{key}");
        }
    }
}
