//! An in-memory file system that simulates power failures.
//!
//! Each file tracks its visible contents, its contents at the last `sync_data`, and the writes in between. Each
//! directory does the same for its entries. A power failure ([`MemFs::crash`], [`MemFs::cut_power`]) keeps the synced
//! state and any part of the rest that a disk might have written: any sectors, any length, and a prefix of the
//! directory changes. Handles opened before the failure keep working on detached copies.
//!
//! [`MemFs::fail_writeback`] models a write error as Linux handles it: the bytes stay readable, one fsync of each
//! descriptor fails, and no later one writes them. They vanish in a power failure, or with [`MemFs::evict_clean_pages`].
//!
//! | file | contents |
//! |---|---|
//! | `file.rs` | file contents |
//! | `dir.rs` | directory entries |
//! | `power.rs` | power failure models |

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{DirEntry, DiskSpace, File, Fs, Metadata, OpenMode, PAGE_BYTES};
use dir::{MemDir, Node};
use file::MemFile;

mod dir;
mod file;
mod power;
#[cfg(test)]
mod tests;

pub use power::{PowerFailure, Survivors, Unsynced};

/// The size that `space` reports. It is not enforced.
const SPACE_BYTES: u64 = 1 << 40;

/// An in-memory file system. Clones share the same files.
#[derive(Debug, Clone, Default)]
pub struct MemFs {
    root: Arc<Mutex<MemDir>>,
    clock: LogicalClock,
}

/// A logical clock that orders the changes of a file system.
#[derive(Debug, Clone, Default)]
struct LogicalClock(Arc<AtomicU64>);

impl LogicalClock {
    fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    fn now(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl MemFs {
    /// Creates an empty file system.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an independent, fully synced copy of the visible state, without the bytes of failed writebacks.
    pub fn copy(&self) -> Self {
        let root =
            self.root.lock().after_power_failure(Path::new("/"), &mut |_, times| times.len());
        Self { root: Arc::new(Mutex::new(root)), clock: self.clock.clone() }
    }

    /// Simulates a power failure that loses all unsynced changes.
    pub fn crash(&self) {
        self.cut_power(PowerFailure::NothingUnsynced, 0);
    }

    /// Simulates a power failure in which `survivors` selects the unsynced changes that persist.
    pub fn cut_power_keeping(&self, survivors: &mut Survivors<'_>) {
        let mut root = self.root.lock();
        *root = root.after_power_failure(Path::new("/"), survivors);
    }

    /// Fails the writeback of the unsynced bytes in each file that `select` accepts. The next fsync of such a file
    /// returns the error.
    pub fn fail_writeback(&self, select: &mut dyn FnMut(&Path) -> bool) {
        self.root.lock().visit_files(Path::new("/"), &mut |path, file| {
            if select(path) {
                file.fail_writeback();
            }
        });
    }

    /// Makes the block of `path` that contains `position` fail all reads with EIO, until it is written again.
    pub fn break_block(&self, path: &Path, position: u64) {
        let start = (position - position % PAGE_BYTES) as usize;
        self.root.lock().visit_files(Path::new("/"), &mut |found, file| {
            if found == path {
                file.break_block(start..start + PAGE_BYTES as usize);
            }
        });
    }

    /// Discards the write errors that no fsync has returned yet, as if another process had received them.
    pub fn discard_write_errors(&self) {
        self.root.lock().visit_files(Path::new("/"), &mut |_, file| file.discard_write_error());
    }

    /// Makes reads return the contents of the disk instead of the bytes of failed writebacks.
    pub fn evict_clean_pages(&self) {
        self.root.lock().visit_files(Path::new("/"), &mut |_, file| file.evict());
    }

    fn dir(&self, path: &Path) -> io::Result<Arc<Mutex<MemDir>>> {
        let mut dir = Arc::clone(&self.root);
        for name in names(path)? {
            let next = match dir.lock().get(&name) {
                Some(Node::Dir(next)) => Arc::clone(next),
                Some(Node::File(_)) => return Err(ErrorKind::NotADirectory.into()),
                None => return Err(ErrorKind::NotFound.into()),
            };
            dir = next;
        }
        Ok(dir)
    }

    /// Returns the parent directory of `path` and its final component.
    fn parent(&self, path: &Path) -> io::Result<(Arc<Mutex<MemDir>>, String)> {
        let name = path.file_name().and_then(OsStr::to_str).ok_or(ErrorKind::InvalidInput)?;
        let parent = path.parent().ok_or(ErrorKind::InvalidInput)?;
        Ok((self.dir(parent)?, name.to_owned()))
    }

    /// Returns the subdirectory `name` of `dir`, creating it if needed.
    fn dir_in(&self, dir: &mut MemDir, name: String) -> io::Result<Arc<Mutex<MemDir>>> {
        match dir.get(&name) {
            Some(Node::Dir(existing)) => Ok(Arc::clone(existing)),
            Some(Node::File(_)) => Err(ErrorKind::NotADirectory.into()),
            None => {
                let created = Arc::default();
                dir.add(self.clock.next(), name, Node::Dir(Arc::clone(&created)));
                Ok(created)
            }
        }
    }
}

impl Fs for MemFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let (dir, name) = self.parent(path)?;
        let mut dir = dir.lock();
        let file = match (dir.get(&name), mode) {
            (Some(Node::Dir(_)), _) => return Err(ErrorKind::IsADirectory.into()),
            (Some(Node::File(_)), OpenMode::CreateNew) => {
                return Err(ErrorKind::AlreadyExists.into());
            }
            (Some(Node::File(file)), _) => Arc::clone(file),
            (None, OpenMode::Create | OpenMode::CreatePrivate | OpenMode::CreateNew) => {
                let file = Arc::new(MemFile::new(self.clock.clone()));
                dir.add(self.clock.next(), name, Node::File(Arc::clone(&file)));
                file
            }
            (None, OpenMode::Read | OpenMode::ReadWrite) => return Err(ErrorKind::NotFound.into()),
        };
        Ok(file.open())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut dir = Arc::clone(&self.root);
        for name in names(path)? {
            let next = self.dir_in(&mut dir.lock(), name)?;
            dir = next;
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from_dir, from_name) = self.parent(from)?;
        let (to_dir, to_name) = self.parent(to)?;
        let node = from_dir.lock().get(&from_name).cloned().ok_or(ErrorKind::NotFound)?;
        if let Some(Node::Dir(existing)) = to_dir.lock().get(&to_name)
            && !existing.lock().is_empty()
        {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        let at = self.clock.next();
        if Arc::ptr_eq(&from_dir, &to_dir) {
            from_dir.lock().rename(at, &from_name, to_name, node);
        } else {
            to_dir.lock().add(at, to_name, node);
            from_dir.lock().remove(at, &from_name);
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = self.parent(path)?;
        let mut dir = dir.lock();
        match dir.get(&name) {
            Some(Node::File(_)) => {
                dir.remove(self.clock.next(), &name);
                Ok(())
            }
            Some(Node::Dir(_)) => Err(ErrorKind::IsADirectory.into()),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        // Delete entry by entry like a real file system, so that a power failure can leave some behind.
        for entry in self.list(path)? {
            let path = path.join(&entry.name);
            if entry.is_dir {
                self.remove_dir_all(&path)?;
            } else {
                self.remove_file(&path)?;
            }
        }
        let (dir, name) = self.parent(path)?;
        dir.lock().remove(self.clock.next(), &name);
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let dir = self.dir(path)?;
        let dir = dir.lock();
        let entry = |(name, node): (&String, &Node)| DirEntry {
            name: name.clone(),
            is_dir: matches!(node, Node::Dir(_)),
        };
        Ok(dir.nodes().map(entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        if names(path)?.is_empty() {
            return Ok(true);
        }
        match self.parent(path) {
            Ok((dir, name)) => Ok(dir.lock().get(&name).is_some()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let (dir, name) = self.parent(path)?;
        let dir = dir.lock();
        let len = match dir.get(&name).ok_or(ErrorKind::NotFound)? {
            Node::File(file) => file.size(),
            Node::Dir(_) => 0,
        };
        Ok(Metadata { len, modified_ms: 0, changed_ms: 0 })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.dir(path)?.lock().sync();
        Ok(())
    }

    fn can_sync_all(&self, _path: &Path) -> bool {
        true
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        for entry in self.list(path)? {
            let path = path.join(&entry.name);
            if entry.is_dir {
                self.sync_all(&path)?;
            } else {
                self.open(&path, OpenMode::ReadWrite)?.sync_data()?;
            }
        }
        self.sync_dir(path)
    }

    fn space(&self, _path: &Path) -> io::Result<DiskSpace> {
        Ok(DiskSpace { total: SPACE_BYTES, usable: SPACE_BYTES })
    }
}

/// Splits a path into its components. `..` is not supported.
fn names(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::RootDir | Component::CurDir => {}
            Component::Normal(name) => {
                names.push(name.to_str().ok_or(ErrorKind::InvalidInput)?.to_owned());
            }
            Component::ParentDir | Component::Prefix(_) => {
                let text = format!("path {} is not supported", PathBuf::from(path).display());
                return Err(io::Error::new(ErrorKind::InvalidInput, text));
            }
        }
    }
    Ok(names)
}
