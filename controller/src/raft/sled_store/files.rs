//! The plain files next to the sled database: snapshots and the durable mark.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, FileExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use storage_fs::fs::{Fs, OpenMode, RealFs, is_bad_block, read_salvaged, rewrite_at};

use super::damaged::DAMAGED;
use super::reserve::RESERVE;
use super::snapshot;
use super::temporary::sync_all;
use crate::image::LogPosition;
use crate::raft::store::{SnapshotWriter, StoreError};

const SNAPSHOT_SUFFIX: &str = ".checkpoint";
const TEMPORARY_SUFFIX: &str = ".tmp";

pub(super) const DURABLE_MARK: &str = "durable";
const MARK_SIZE: usize = 8 + 1 + 4;
const REWRITE_BYTES: usize = 256 << 10;

/// The snapshot files of one directory. Like Kafka's, they are named by index and term.
#[derive(Debug)]
pub(super) struct SnapshotFiles {
    dir: PathBuf,
    newest: Mutex<Option<LogPosition>>,
    is_rewritten: AtomicBool,
}

impl SnapshotFiles {
    /// Finds the newest snapshot and removes the temporary files of interrupted writes.
    pub(super) fn open(dir: &Path) -> Result<SnapshotFiles, StoreError> {
        let files = SnapshotFiles {
            dir: dir.to_owned(),
            newest: Mutex::new(None),
            is_rewritten: AtomicBool::new(false),
        };
        let mut newest = None;
        for name in names(dir)? {
            if name.ends_with(TEMPORARY_SUFFIX) {
                let path = dir.join(&name);
                fs::remove_file(&path).map_err(io("remove", &path))?;
            }
            newest = newest.max(position_of(&name));
        }
        *files.newest.lock() = newest;
        Ok(files)
    }

    pub(super) fn newest(&self) -> Option<LogPosition> {
        *self.newest.lock()
    }

    /// Returns whether the newest snapshot has been written again since the last call.
    pub(super) fn take_rewritten(&self) -> bool {
        self.is_rewritten.swap(false, Ordering::Relaxed)
    }

    /// Reads and validates the newest snapshot.
    pub(super) fn read_newest(&self) -> Result<Option<(LogPosition, Vec<u8>)>, StoreError> {
        let Some(at) = self.newest() else { return Ok(None) };
        let path = self.path(at);
        let bytes = read(&path).map_err(io("read", &path))?;
        let corrupt = |reason: String| StoreError::Corrupt { path: path.clone(), reason };
        match snapshot::check(&bytes) {
            Ok(position) if position == at => Ok(Some((at, bytes))),
            Ok(position) => Err(corrupt(format!(
                "the file contains the snapshot of entry {}, term {}",
                position.index, position.term
            ))),
            Err(snapshot::SnapshotError::OtherFormat(found)) => Err(StoreError::NewerFormat {
                path,
                found: found.into(),
                known: snapshot::FORMAT.into(),
            }),
            Err(error) => Err(corrupt(error.to_string())),
        }
    }

    pub(super) fn remove_older(&self) -> Result<(), StoreError> {
        let newest = self.newest();
        for name in names(&self.dir)? {
            if position_of(&name).is_some_and(|position| Some(position) < newest) {
                let path = self.dir.join(&name);
                fs::remove_file(&path).map_err(io("remove", &path))?;
            }
        }
        Ok(())
    }

    fn path(&self, at: LogPosition) -> PathBuf {
        self.dir.join(format!("{:020}-{:010}{SNAPSHOT_SUFFIX}", at.index, at.term))
    }
}

/// Returns the names of the entries in `dir`.
pub(super) fn names(dir: &Path) -> Result<Vec<String>, StoreError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(io("list", dir))? {
        names.extend(entry.map_err(io("list", dir))?.file_name().into_string());
    }
    Ok(names)
}

impl SnapshotWriter for SnapshotFiles {
    fn write(&self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError> {
        let path = self.path(at);
        let mut temporary = path.clone().into_os_string();
        temporary.push(TEMPORARY_SUFFIX);
        let temporary = PathBuf::from(temporary);
        let written = File::create(&temporary)
            .and_then(|mut file| file.write_all(bytes).and_then(|()| sync_all(&file)));
        if written.is_err() {
            // On a full disk the partial file would use the remaining space. If this fails, the next startup removes
            // it.
            let _ = fs::remove_file(&temporary);
        }
        written.map_err(io("write", &temporary))?;
        fs::rename(&temporary, &path).map_err(io("rename", &temporary))?;
        sync_dir(&self.dir)?;
        let mut newest = self.newest.lock();
        self.is_rewritten.fetch_or(*newest == Some(at), Ordering::Relaxed);
        *newest = (*newest).max(Some(at));
        Ok(())
    }
}

/// A file with the last write that is known to be durable: `sequence u64, is_writing u8, crc32c u32`.
///
/// It is written after each fsync of the log but not fsynced itself, so after a power failure it may be behind the log
/// but never ahead.
#[derive(Debug)]
pub(super) struct DurableMark {
    file: File,
    path: PathBuf,
    /// `None` before it is first written.
    sequence: Option<u64>,
    /// A later write has begun and may have failed.
    is_writing: bool,
}

impl DurableMark {
    /// Opens the mark. A corrupt mark reads as the state during the first write.
    pub(super) fn open(dir: &Path) -> Result<DurableMark, StoreError> {
        let path = dir.join(DURABLE_MARK);
        let mut options = File::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path).map_err(io("open", &path))?;
        let mut bytes = [0; MARK_SIZE];
        let (sequence, is_writing) = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => decode_mark(&bytes).unwrap_or_else(|| {
                tracing::warn!(path = %path.display(), "The durable mark of the metadata log is corrupt and is ignored");
                (Some(0), true)
            }),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => (None, true),
            Err(error) if is_bad_block(&error) => {
                // A partial write would read the block first.
                let replaced = file.set_len(0).and_then(|()| file.set_len(MARK_SIZE as u64));
                replaced.map_err(io("write", &path))?;
                (Some(0), true)
            }
            Err(error) => return Err(io("read", &path)(error)),
        };
        Ok(DurableMark { file, path, sequence, is_writing })
    }

    /// Returns whether the mark was ever written, which follows the first fsync of the log.
    pub(super) fn exists(&self) -> bool {
        self.sequence.is_some()
    }

    pub(super) fn sequence(&self) -> u64 {
        self.sequence.unwrap_or_default()
    }

    /// Returns whether all writes have succeeded, so that the disk has everything that the page cache has.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_writing
    }

    /// Records that a write begins. A process that shares the page cache with this one sees that without an fsync.
    pub(super) fn begin_write(&mut self) -> Result<(), StoreError> {
        self.sequence.map_or(Ok(()), |sequence| self.write(sequence, true))
    }

    /// Records that the writes up to `sequence` are durable.
    pub(super) fn set(&mut self, sequence: u64) -> Result<(), StoreError> {
        self.write(sequence, false)
    }

    fn write(&mut self, sequence: u64, is_writing: bool) -> Result<(), StoreError> {
        if (self.sequence, self.is_writing) == (Some(sequence), is_writing) {
            return Ok(());
        }
        let mut bytes = sequence.to_le_bytes().to_vec();
        bytes.push(is_writing.into());
        bytes.extend(snapshot::checksum(&bytes).to_le_bytes());
        self.file.write_all_at(&bytes, 0).map_err(io("write", &self.path))?;
        self.sequence = Some(sequence);
        self.is_writing = is_writing;
        Ok(())
    }
}

fn decode_mark(bytes: &[u8; MARK_SIZE]) -> Option<(Option<u64>, bool)> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    let (sequence, is_writing) = body.split_first_chunk::<8>()?;
    let mark = (Some(u64::from_le_bytes(*sequence)), is_writing != [0]);
    (u32::from_le_bytes(*crc) == snapshot::checksum(body)).then_some(mark)
}

/// Reads a whole file that has checksums. A bad block reads as zeros, so that it counts as corruption.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = RealFs.open(path, OpenMode::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    let len = read_salvaged(&*file, &mut bytes, 0)?;
    bytes.truncate(len);
    Ok(bytes)
}

/// Writes a file again and fsyncs it, if it exists. See [`rewrite_at`].
pub(super) fn rewrite(path: &Path) -> Result<(), StoreError> {
    let file = match RealFs.open(path, OpenMode::ReadWrite) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(io("open", path))?,
    };
    // The first fsync reports a write error that no earlier process has received. The rewrite repairs its effect.
    if let Err(error) = file.sync_data() {
        tracing::warn!(path = %path.display(), %error, "Rewriting a metadata file after a write error");
    }
    let mut buffer = vec![0; REWRITE_BYTES];
    for position in (0..file.len().map_err(io("stat", path))?).step_by(REWRITE_BYTES) {
        let read = read_salvaged(&*file, &mut buffer, position).map_err(io("read", path))?;
        rewrite_at(&*file, &buffer[..read], position).map_err(io("write", path))?;
    }
    file.sync_data().map_err(io("sync", path))
}

pub(super) fn is_snapshot(name: &str) -> bool {
    position_of(name).is_some()
}

fn position_of(name: &str) -> Option<LogPosition> {
    let (index, term) = name.strip_suffix(SNAPSHOT_SUFFIX)?.split_once('-')?;
    Some(LogPosition { index: index.parse().ok()?, term: term.parse().ok()? })
}

/// Fsyncs a directory to make its entries durable.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), StoreError> {
    File::open(dir).and_then(|file| sync_all(&file)).map_err(io("sync", dir))
}

/// Returns whether a startup reads this file or folder of the store.
pub(crate) fn is_read_at_start(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name != RESERVE && name != DAMAGED && !name.ends_with(TEMPORARY_SUFFIX)
}

/// Creates the metadata directory with mode 0700, because it contains credentials and sled chooses the modes of its own
/// files. An existing directory keeps the mode that the operator set.
pub(super) fn create_private(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    match fs::DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// Removes sled's `conf` file if a power failure has left it incomplete, so that sled writes it again. A complete file
/// has lines of text, followed by a checksum of four bytes.
pub(super) fn remove_torn_sled_config(sled_dir: &Path) {
    let path = sled_dir.join("conf");
    let Ok(bytes) = read(&path) else { return };
    let text = bytes.split_last_chunk::<4>().map_or(&[][..], |(text, _checksum)| text);
    if !text.starts_with(b"segment_size: ") || !text.ends_with(b"\n") {
        // If this fails, sled reports the invalid file.
        let _ = fs::remove_file(&path);
    }
}

/// Removes sled's own snapshots, which are optional, and returns how many were removed.
pub(super) fn remove_sled_snapshots(sled_dir: &Path) -> usize {
    let Ok(entries) = fs::read_dir(sled_dir) else { return 0 };
    entries
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("snap."))
        .filter(|entry| fs::remove_file(entry.path()).is_ok())
        .count()
}

pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.to_owned();
    move |source| StoreError::Io { action, path, source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::*;

    #[test]
    fn new_metadata_directory_is_private() {
        let dir = tempfile::tempdir().unwrap();
        let metadata = dir.path().join("new/metadata");
        let mode = || fs::metadata(&metadata).unwrap().mode() & 0o777;
        create_private(&metadata).unwrap();
        assert_eq!(mode(), 0o700);
        // An operator may grant access to a backup group.
        fs::set_permissions(&metadata, fs::Permissions::from_mode(0o750)).unwrap();
        create_private(&metadata).unwrap();
        assert_eq!(mode(), 0o750);
    }
}
