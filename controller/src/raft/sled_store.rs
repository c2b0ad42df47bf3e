//! The on-disk raft store: entries and hard state in sled, and snapshots as separate files.
//!
//! ```text
//! <metadata log dir>/__cluster_metadata-1/
//!     raft/                                sled: conf, db, blobs
//!     00000000000000000042-0000000003.checkpoint    snapshot of index 42, term 3
//!     durable                              the last entry that is known to be durable
//!     origin                               detects that this folder is a copy
//!     reserve                              space for startup and for deletions on a full disk
//! ```
//!
//! Keys of the sled tree (integers are big-endian, so that keys sort numerically):
//!
//! ```text
//! F                       format of this store u32
//! H                       term u64, vote u64, commit u64
//! T                       index u64, term u64 of the last entry dropped from the front
//! E index u64 part u16    parts u16 of the entry, term u64, piece of the entry's data
//! ```
//!
//! Every value ends in the CRC-32C of key and value. Integers in values are little-endian.
//!
//! sled 0.34 does not fsync on Linux, and writes values over about 128 KiB to separate files that it never fsyncs. The
//! store therefore fsyncs sled's `db` file after every flush and the directories before the first one, and splits
//! entries into pieces far below that size.
//!
//! A new store is fsynced by its first durable write, which then writes the file `durable`. While that file is empty,
//! the database may be incomplete. `raft/conf`, `origin` and `durable` are not fsynced at creation, because a startup
//! rewrites them if a power failure has lost them.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::{Entry, HardState};

use super::store::{RaftStore, SnapshotWriter, StoreError};
use super::{snapshot, start, store};
use crate::image::LogPosition;

pub(crate) mod files;
mod origin;
mod reserve;
pub mod temporary;
mod values;

use self::files::{DurableMark, SnapshotFiles, sync_dir};
use self::reserve::{Loan, RESERVE_BYTES};
use self::values::{PIECE_SIZE_MAX, StoreKey};

/// The name of the metadata directory. Kafka 4.x ignores partition directories of its metadata topic, so it can still
/// start on a log directory that contains this one.
pub const METADATA_DIR: &str = "__cluster_metadata-1";

const SLED_DIR: &str = "raft";

/// The version of the layout described above.
const FORMAT: u32 = 1;

/// The number of entries to compact per batch. sled holds several copies of a batch in memory.
const ENTRIES_PER_COMPACTION: u64 = 128;

/// The size of sled's cache. It is small because reads are served from the image.
const CACHE_BYTES: u64 = 1024 * 1024;

/// A [`RaftStore`] that keeps entries and hard state in sled.
#[derive(Debug)]
pub struct SledStore {
    tree: sled::Db,
    /// A second descriptor of sled's file, used for fsync.
    db_file: File,
    path: PathBuf,
    hard_state: HardState,
    truncated: LogPosition,
    /// The terms of the entries after the truncated one.
    terms: Vec<u64>,
    /// The number of pieces of each of these entries.
    pieces: Vec<u16>,
    snapshots: Arc<SnapshotFiles>,
    durable: DurableMark,
    is_restored: bool,
    /// The directories of a new store that its first durable write must fsync.
    unsynced_dirs: Vec<PathBuf>,
    /// See [`RaftStore::defer_fsync`].
    defers_fsync: bool,
    has_deferred_writes: bool,
}

impl SledStore {
    /// Opens or creates the store in a metadata log directory.
    ///
    /// This works on a full disk, with space from the reserve.
    ///
    /// # Errors
    /// [`StoreError`] if the store is corrupt, has a newer format or cannot be accessed.
    pub fn open(metadata_log_dir: &Path) -> Result<SledStore, StoreError> {
        Self::open_dir(metadata_log_dir, METADATA_DIR)
    }

    /// Like [`SledStore::open`], with a different directory name.
    pub(crate) fn open_dir(
        metadata_log_dir: &Path,
        dir_name: &str,
    ) -> Result<SledStore, StoreError> {
        let path = metadata_log_dir.join(dir_name);
        origin::check_format(&path)?;
        files::create_private(&path).map_err(files::io("create", &path))?;
        let _space = Loan::take(&path, RESERVE_BYTES / 4);
        let durable = DurableMark::open(&path)?;
        let snapshots = Arc::new(SnapshotFiles::open(&path)?);
        let snapshot = snapshots.newest();
        let unfinished = !durable.exists() && snapshot.is_none_or(|at| at == start::FIRST);
        let tree = match open_sled(&path) {
            Err(StoreError::Corrupt { .. } | StoreError::Sled { .. }) if unfinished => {
                files::set_aside(&path, SLED_DIR)?;
                open_sled(&path)?
            }
            opened => opened?,
        };
        let db_path = path.join(SLED_DIR).join("db");
        let db_file = File::options()
            .read(true)
            .write(true)
            .open(&db_path)
            .map_err(files::io("open", &db_path))?;
        let unsynced_dirs = if durable.exists() {
            Vec::new()
        } else {
            vec![path.join(SLED_DIR), path.clone(), metadata_log_dir.to_owned()]
        };
        let mut store = SledStore {
            tree,
            db_file,
            path,
            hard_state: HardState::default(),
            truncated: LogPosition::default(),
            terms: Vec::new(),
            pieces: Vec::new(),
            snapshots,
            durable,
            is_restored: false,
            unsynced_dirs,
            defers_fsync: false,
            has_deferred_writes: false,
        };
        let was_never_written = store.durable.at().index == 0 && snapshot.is_none();
        if (unfinished || was_never_written) && store.tree.is_empty() {
            store.format()?;
        }
        store.load()?;
        store.is_restored = origin::is_restored(&store.path)?;
        Ok(store)
    }

    /// Initializes an empty database. The first durable write fsyncs it.
    fn format(&self) -> Result<(), StoreError> {
        let mut batch = sled::Batch::default();
        values::put(&mut batch, &StoreKey::Format, &FORMAT.to_le_bytes());
        self.tree.apply_batch(batch).map_err(|source| self.sled_error(source))
    }

    /// Loads and validates the whole store.
    fn load(&mut self) -> Result<(), StoreError> {
        let format = self.get(&StoreKey::Format)?.and_then(|value| value.try_into().ok());
        match format.map(u32::from_le_bytes) {
            Some(FORMAT) => {}
            Some(found) if found > FORMAT => {
                let path = self.path.clone();
                return Err(StoreError::NewerFormat { path, found, known: FORMAT });
            }
            Some(_) | None => return Err(self.corrupt("the format version is missing".to_owned())),
        }
        if let Some(value) = self.get(&StoreKey::HardState)? {
            let fields = values::numbers::<3>(&value);
            let [term, vote, commit] = fields
                .ok_or_else(|| self.corrupt("the hard state has an invalid size".to_owned()))?;
            self.hard_state = HardState { term, vote, commit, ..HardState::default() };
        }
        if let Some(value) = self.get(&StoreKey::Truncated)? {
            let fields = values::numbers::<2>(&value);
            let [index, term] = fields.ok_or_else(|| {
                self.corrupt("the log start position has an invalid size".to_owned())
            })?;
            self.truncated = LogPosition { index, term };
        }
        self.load_entries()?;
        self.reconcile_with_snapshot()?;
        let (durable, last) = (self.durable.at(), self.last());
        if durable.index > last.index {
            return Err(self.corrupt(format!(
                "the log ends at entry {} but was previously durable up to entry {}",
                last.index, durable.index
            )));
        }
        Ok(())
    }

    /// Loads the term and piece count of every entry, and checks that none is missing or incomplete.
    fn load_entries(&mut self) -> Result<(), StoreError> {
        let mut next = (self.truncated.index + 1, 0);
        let mut parts = 0;
        for item in self.tree.scan_prefix([values::ENTRY_PREFIX]) {
            let (key, value) = item.map_err(|source| self.sled_error(source))?;
            let value =
                values::checked(&key, &value).map_err(|error| self.corrupt(error.to_string()))?;
            let (index, part) = values::entry_key(&key)
                .ok_or_else(|| self.corrupt("an entry has an invalid key".to_owned()))?;
            let (entry_parts, term, _) = values::piece(value)
                .ok_or_else(|| self.corrupt(format!("entry {index} is too short")))?;
            if (index, part) != next || part > 0 && entry_parts != parts || entry_parts == 0 {
                return Err(self.corrupt(format!(
                    "found entry {index} part {part}, but expected entry {} part {}",
                    next.0, next.1
                )));
            }
            parts = entry_parts;
            if part == 0 {
                self.terms.push(term);
                self.pieces.push(parts);
            }
            next = if part + 1 == parts { (index + 1, 0) } else { (index, part + 1) };
        }
        if next.1 != 0 {
            return Err(self.corrupt(format!("entry {} ends after {} parts", next.0, next.1)));
        }
        Ok(())
    }

    /// Checks that there is no gap between the snapshot and the log. A snapshot ahead of the log came from the leader
    /// and its installation was interrupted, so this completes it.
    fn reconcile_with_snapshot(&mut self) -> Result<(), StoreError> {
        let newest = self.snapshots.newest();
        let snapshot = newest.unwrap_or_default();
        if snapshot.index < self.truncated.index {
            return Err(self.corrupt(format!(
                "the log begins after entry {} but the newest snapshot is of entry {}",
                self.truncated.index, snapshot.index
            )));
        }
        if newest.is_some() && self.term(snapshot.index) != Some(snapshot.term) {
            self.reset_log_to(snapshot)?;
        }
        Ok(())
    }

    fn reset_log_to(&mut self, snapshot: LogPosition) -> Result<(), StoreError> {
        self.durable.lower(snapshot)?;
        let mut batch = sled::Batch::default();
        for (index, pieces) in (self.truncated.index + 1..).zip(&self.pieces) {
            values::remove_entry(&mut batch, index, *pieces);
        }
        values::put(&mut batch, &StoreKey::Truncated, &values::position(snapshot));
        self.write(batch)?;
        self.truncated = snapshot;
        self.terms.clear();
        self.pieces.clear();
        self.mark_durable()
    }

    /// Removes the entries up to and including `index`. This is not fsynced: after a crash the entries reappear, and a
    /// snapshot covers them.
    fn truncate_prefix(&mut self, index: u64) -> Result<(), StoreError> {
        let dropped = usize::try_from(index - self.truncated.index).unwrap_or(usize::MAX);
        let truncated = self.position(index)?;
        let mut batch = sled::Batch::default();
        for (index, pieces) in (self.truncated.index + 1..).zip(&self.pieces[..dropped]) {
            values::remove_entry(&mut batch, index, *pieces);
        }
        values::put(&mut batch, &StoreKey::Truncated, &values::position(truncated));
        self.tree.apply_batch(batch).map_err(|source| self.sled_error(source))?;
        self.terms.drain(..dropped);
        self.pieces.drain(..dropped);
        self.truncated = truncated;
        Ok(())
    }

    fn get(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        let key = key.bytes();
        let value = self.tree.get(&key).map_err(|source| self.sled_error(source))?;
        let Some(value) = value else { return Ok(None) };
        let value =
            values::checked(&key, &value).map_err(|error| self.corrupt(error.to_string()))?;
        Ok(Some(value.to_vec()))
    }

    /// Applies a batch and fsyncs it with all earlier ones, unless fsyncs are deferred.
    fn write(&mut self, batch: sled::Batch) -> Result<(), StoreError> {
        self.has_deferred_writes = self.defers_fsync;
        if self.defers_fsync {
            return self.tree.apply_batch(batch).map_err(|source| self.sled_error(source));
        }
        for dir in self.unsynced_dirs.drain(..) {
            sync_dir(&dir)?;
        }
        self.tree
            .apply_batch(batch)
            .and_then(|()| self.tree.flush())
            .map_err(|source| self.sled_error(source))?;
        temporary::sync_data(&self.db_file).map_err(files::io("sync", &self.path))
    }

    /// Records the end of the log after a [`SledStore::write`], if that write was fsynced.
    fn mark_durable(&mut self) -> Result<(), StoreError> {
        if self.has_deferred_writes { Ok(()) } else { self.durable.set(self.last()) }
    }

    /// Returns the position of an entry in `terms` and `pieces`.
    fn offset(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.truncated.index + 1)?).ok()
    }

    fn read_entry(&self, index: u64, pieces: u16) -> Result<Entry, StoreError> {
        let mut at = LogPosition { index, term: 0 };
        let mut content = Vec::new();
        for part in 0..pieces {
            let missing = || self.corrupt(format!("entry {index} has no part {part}"));
            let value = self.get(&StoreKey::Entry { index, part })?.ok_or_else(missing)?;
            let (_, term, piece) = values::piece(&value).ok_or_else(missing)?;
            at.term = term;
            content.extend_from_slice(piece);
        }
        Ok(store::entry_from_content(at, content))
    }

    fn sled_error(&self, source: sled::Error) -> StoreError {
        sled_error(&self.path, source)
    }

    /// Returns the position of an entry that must be in the log or immediately before it.
    fn position(&self, index: u64) -> Result<LogPosition, StoreError> {
        let term =
            self.term(index).ok_or_else(|| self.corrupt(format!("entry {index} is missing")))?;
        Ok(LogPosition { index, term })
    }

    fn corrupt(&self, reason: String) -> StoreError {
        StoreError::Corrupt { path: self.path.clone(), reason }
    }
}

impl RaftStore for SledStore {
    fn hard_state(&self) -> HardState {
        self.hard_state.clone()
    }

    fn truncated(&self) -> LogPosition {
        self.truncated
    }

    fn last(&self) -> LogPosition {
        match self.terms.last() {
            Some(term) => {
                LogPosition { index: self.truncated.index + self.terms.len() as u64, term: *term }
            }
            None => self.truncated,
        }
    }

    fn term(&self, index: u64) -> Option<u64> {
        if index == self.truncated.index {
            return Some(self.truncated.term);
        }
        self.terms.get(self.offset(index)?).copied()
    }

    fn entries(&self, low: u64, high: u64, bytes_max: u64) -> Result<Vec<Entry>, StoreError> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        for index in low..high {
            let pieces = self.offset(index).and_then(|offset| self.pieces.get(offset));
            let pieces = pieces.ok_or_else(|| self.corrupt(format!("entry {index} is missing")))?;
            let entry = self.read_entry(index, *pieces)?;
            bytes += store::content(&entry).len() as u64;
            if !entries.is_empty() && bytes > bytes_max {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn append(
        &mut self,
        entries: &[Entry],
        hard_state: Option<&HardState>,
    ) -> Result<(), StoreError> {
        let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
        let _space = Loan::take(&self.path, bytes);
        if let Err(error) = reserve::preallocate(&self.db_file, bytes) {
            tracing::debug!(%error, "Failed to preallocate space for the metadata log");
        }
        let mut batch = sled::Batch::default();
        let mut kept = self.terms.len();
        if let Some(first) = entries.first() {
            kept = self
                .offset(first.index)
                .filter(|offset| *offset <= kept)
                .ok_or_else(|| self.corrupt(format!("entry {} would leave a gap", first.index)))?;
            for (index, pieces) in (first.index..).zip(&self.pieces[kept..]) {
                values::remove_entry(&mut batch, index, *pieces);
            }
            self.durable.lower(self.position(first.index - 1)?)?;
        }
        let mut added = Vec::with_capacity(entries.len());
        for entry in entries {
            let pieces = values::put_entry(&mut batch, entry).ok_or_else(|| {
                self.corrupt(format!(
                    "entry {} with {} bytes has more than {} pieces of {PIECE_SIZE_MAX} bytes",
                    entry.index,
                    entry.data.len(),
                    u16::MAX
                ))
            })?;
            added.push((entry.term, pieces));
        }
        if let Some(hard_state) = hard_state {
            let HardState { term, vote, commit, .. } = hard_state;
            values::put(
                &mut batch,
                &StoreKey::HardState,
                &values::bytes_of([*term, *vote, *commit]),
            );
        }
        self.write(batch)?;
        self.terms.truncate(kept);
        self.pieces.truncate(kept);
        for (term, pieces) in added {
            self.terms.push(term);
            self.pieces.push(pieces);
        }
        if let Some(hard_state) = hard_state {
            self.hard_state = hard_state.clone();
        }
        self.mark_durable()
    }

    fn defer_fsync(&mut self, is_deferred: bool) {
        self.defers_fsync = is_deferred && !self.durable.exists();
    }

    fn has_deferred_writes(&self) -> bool {
        self.has_deferred_writes
    }

    fn read_snapshot(&self) -> Result<Option<(LogPosition, Vec<u8>)>, StoreError> {
        self.snapshots.read_newest()
    }

    fn snapshot_writer(&self) -> Arc<dyn SnapshotWriter> {
        self.snapshots.clone()
    }

    fn compact(&mut self, at: LogPosition, keep: u64) -> Result<(), StoreError> {
        let index = at.index.saturating_sub(keep);
        if self.term(index).is_none() {
            return Ok(());
        }
        let _space = Loan::take(&self.path, RESERVE_BYTES / 4);
        while self.truncated.index < index {
            let end = index.min(self.truncated.index + ENTRIES_PER_COMPACTION);
            self.truncate_prefix(end)?;
        }
        // sled would otherwise write in the background, after the reserve has taken its space back.
        self.tree.flush().map_err(|source| self.sled_error(source))?;
        self.snapshots.remove_older()
    }

    fn install_snapshot(&mut self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError> {
        let _space = Loan::take(&self.path, bytes.len() as u64);
        // A startup accepts an incomplete database only next to the initial snapshot.
        if !self.durable.exists() && at != start::FIRST {
            self.write(sled::Batch::default())?;
        }
        self.snapshots.write(at, bytes)?;
        // Writing the snapshot has fsynced its directory.
        self.unsynced_dirs.retain(|dir| *dir != self.path);
        self.reset_log_to(at)?;
        self.snapshots.remove_older()
    }

    fn is_restored(&self) -> bool {
        self.is_restored
    }

    fn set_restored(&mut self, is_restored: bool) -> Result<(), StoreError> {
        origin::set_restored(&self.path, is_restored)?;
        self.is_restored = is_restored;
        Ok(())
    }

    fn has_space(&mut self, bytes: usize, may_use_reserve: bool) -> bool {
        reserve::has_space(&self.path, bytes as u64, may_use_reserve)
    }
}

/// Opens sled. sled asserts on corrupt data, so a panic counts as corruption. Its page table snapshot is only an
/// optimization, so an unreadable one is removed and the open is retried.
fn open_sled(path: &Path) -> Result<sled::Db, StoreError> {
    let sled_dir = path.join(SLED_DIR);
    files::remove_torn_sled_config(&sled_dir);
    let first = match try_open_sled(&sled_dir) {
        Ok(tree) => return Ok(tree),
        Err(error @ sled::Error::Io(_)) => return Err(sled_error(path, error)),
        Err(error) => error,
    };
    if files::remove_sled_snapshots(&sled_dir) == 0 {
        return Err(sled_error(path, first));
    }
    tracing::warn!(error = %first, "Opening the metadata store without sled's page table snapshot");
    try_open_sled(&sled_dir).map_err(|source| sled_error(path, source))
}

/// Retries while sled's file is locked: a store that this process dropped holds the lock until sled's threads have
/// exited. The log directory's lock excludes other processes.
fn try_open_sled(sled_dir: &Path) -> sled::Result<sled::Db> {
    const ATTEMPTS: u32 = 100;
    const RETRY_BACKOFF: Duration = Duration::from_millis(20);
    let mut attempt = 1;
    loop {
        let config =
            sled::Config::new().path(sled_dir).cache_capacity(CACHE_BYTES).flush_every_ms(None);
        let config = config.temporary(temporary::is_enabled());
        let opened = catch_unwind(AssertUnwindSafe(|| config.open())).unwrap_or_else(|_| {
            Err(sled::Error::ReportableBug("sled panicked while opening the database".to_owned()))
        });
        match opened {
            Err(sled::Error::Io(error))
                if attempt < ATTEMPTS && error.to_string().contains("could not acquire lock") =>
            {
                std::thread::sleep(RETRY_BACKOFF);
                attempt += 1;
            }
            opened => return opened,
        }
    }
}

fn sled_error(path: &Path, source: sled::Error) -> StoreError {
    let path = path.to_owned();
    match source {
        sled::Error::Io(source) => StoreError::Io { action: "use", path, source },
        sled::Error::Corruption { .. } | sled::Error::ReportableBug(_) => {
            StoreError::Corrupt { path, reason: source.to_string() }
        }
        source => StoreError::Sled { path, source },
    }
}

#[cfg(test)]
mod tests;
