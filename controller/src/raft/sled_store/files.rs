//! The plain files next to the sled database: snapshots and the durable mark.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, FileExt};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::reserve::RESERVE;
use super::snapshot;
use super::temporary::{sync_all, sync_data};
use crate::image::LogPosition;
use crate::raft::store::{SnapshotWriter, StoreError};

const SNAPSHOT_SUFFIX: &str = ".checkpoint";
const TEMPORARY_SUFFIX: &str = ".tmp";

pub(super) const DURABLE_MARK: &str = "durable";
const MARK_SIZE: usize = 8 + 8 + 4;

/// The snapshot files of one directory. Like Kafka's, they are named by index and term.
#[derive(Debug)]
pub(super) struct SnapshotFiles {
    dir: PathBuf,
    newest: Mutex<Option<LogPosition>>,
}

impl SnapshotFiles {
    /// Finds the newest snapshot and removes the temporary files of interrupted writes.
    pub(super) fn open(dir: &Path) -> Result<SnapshotFiles, StoreError> {
        let files = SnapshotFiles { dir: dir.to_owned(), newest: Mutex::new(None) };
        let mut newest = None;
        for name in files.names()? {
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

    /// Reads and validates the newest snapshot.
    pub(super) fn read_newest(&self) -> Result<Option<(LogPosition, Vec<u8>)>, StoreError> {
        let Some(at) = self.newest() else { return Ok(None) };
        let path = self.path(at);
        let bytes = fs::read(&path).map_err(io("read", &path))?;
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
        for name in self.names()? {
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

    fn names(&self) -> Result<Vec<String>, StoreError> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(io("list", &self.dir))? {
            let entry = entry.map_err(io("list", &self.dir))?;
            names.extend(entry.file_name().into_string());
        }
        Ok(names)
    }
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
        *newest = (*newest).max(Some(at));
        Ok(())
    }
}

/// A file with the last entry that is known to be durable: `index u64, term u64, crc32c u32`.
///
/// sled treats a corrupt page as the torn end of its log and drops everything after it. The mark detects that loss. It
/// is written after each fsync of the log but not fsynced itself, so after a power failure it may be behind the log but
/// never ahead.
#[derive(Debug)]
pub(super) struct DurableMark {
    file: File,
    path: PathBuf,
    /// `None` before it is first written.
    at: Option<LogPosition>,
}

impl DurableMark {
    /// Opens the mark. A corrupt mark reads as the start of the log.
    pub(super) fn open(dir: &Path) -> Result<DurableMark, StoreError> {
        let path = dir.join(DURABLE_MARK);
        let mut options = File::options();
        let options = options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path).map_err(io("open", &path))?;
        let mut bytes = [0; MARK_SIZE];
        let at = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => Some(decode_mark(&bytes).unwrap_or_else(|| {
                tracing::warn!(path = %path.display(), "The durable mark of the metadata log is corrupt and is ignored");
                LogPosition::default()
            })),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(io("read", &path)(error)),
        };
        Ok(DurableMark { file, path, at })
    }

    /// Returns whether the mark was ever written, which follows the first fsync of the log.
    pub(super) fn exists(&self) -> bool {
        self.at.is_some()
    }

    pub(super) fn at(&self) -> LogPosition {
        self.at.unwrap_or_default()
    }

    /// Lowers the mark before the log is truncated to `end`. It is fsynced so that the old mark cannot outlive the
    /// truncation in a power failure.
    pub(super) fn lower(&mut self, end: LogPosition) -> Result<(), StoreError> {
        if self.at().index <= end.index {
            return Ok(());
        }
        self.set(end)?;
        sync_data(&self.file).map_err(io("sync", &self.path))
    }

    /// Updates the mark after the log was fsynced up to `end`.
    pub(super) fn set(&mut self, end: LogPosition) -> Result<(), StoreError> {
        let mut bytes = Vec::with_capacity(MARK_SIZE);
        bytes.extend_from_slice(&end.index.to_le_bytes());
        bytes.extend_from_slice(&end.term.to_le_bytes());
        let crc = snapshot::checksum(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        self.file.write_all_at(&bytes, 0).map_err(io("write", &self.path))?;
        self.at = Some(end);
        Ok(())
    }
}

fn decode_mark(bytes: &[u8; MARK_SIZE]) -> Option<LogPosition> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    let (index, term) = body.split_first_chunk::<8>()?;
    let at = LogPosition {
        index: u64::from_le_bytes(*index),
        term: u64::from_le_bytes(term.try_into().ok()?),
    };
    (u32::from_le_bytes(*crc) == snapshot::checksum(body)).then_some(at)
}

fn position_of(name: &str) -> Option<LogPosition> {
    let (index, term) = name.strip_suffix(SNAPSHOT_SUFFIX)?.split_once('-')?;
    Some(LogPosition { index: index.parse().ok()?, term: term.parse().ok()? })
}

/// Fsyncs a directory to make its entries durable.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), StoreError> {
    File::open(dir).and_then(|file| sync_all(&file)).map_err(io("sync", dir))
}

/// Returns whether a startup reads this file of the store.
pub(crate) fn is_read_at_start(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name != RESERVE && !name.ends_with(TEMPORARY_SUFFIX)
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

/// Renames an unreadable directory that contains no acknowledged data, replacing any earlier one with the new name.
pub(super) fn set_aside(dir: &Path, name: &str) -> Result<(), StoreError> {
    let (from, to) = (dir.join(name), dir.join(format!("{name}.unfinished")));
    tracing::warn!(from = %from.display(), to = %to.display(), "Renaming an incomplete metadata store and creating a new one");
    if to.exists() {
        fs::remove_dir_all(&to).map_err(io("remove", &to))?;
    }
    fs::rename(&from, &to).map_err(io("rename", &from))
}

/// Removes sled's `conf` file if a power failure has left it incomplete, so that sled writes it again. A complete file
/// has lines of text, followed by a checksum of four bytes.
pub(super) fn remove_torn_sled_config(sled_dir: &Path) {
    let path = sled_dir.join("conf");
    let Ok(bytes) = fs::read(&path) else { return };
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
