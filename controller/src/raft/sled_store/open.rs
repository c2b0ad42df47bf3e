//! Opens the store, and repairs one of its two copies from the other.
//!
//! The primary copy is sled's database with the snapshot file, and the second one is the file `copy`. Both have the
//! sequence number of their last write, and the file `durable` has that of the last write that was fsynced in both.
//!
//! - The copy with the higher number is used, and the other one is written again.
//! - A copy that is invalid or behind `durable` is damaged. If both are, the store does not open.
//!
//! A repaired store therefore has every vote and entry that the node has acknowledged.

use std::fs::File;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft::eraftpb::HardState;
use storage_fs::fs::is_bad_block;

use super::copy::{COPY, CopyContents, CopyWriter};
use super::files::{self, DURABLE_MARK, DurableMark, SnapshotFiles, sync_dir};
use super::reserve::{Loan, RESERVE_BYTES};
use super::values::{self, StoreKey};
use super::{FORMAT, METADATA_DIR, SledStore, damaged, origin, sled_error, temporary};
use crate::image::LogPosition;
use crate::raft::start;
use crate::raft::store::{RaftStore, SnapshotWriter, StoreError, StoreOrigin};

const SLED_DIR: &str = "raft";

/// The size of sled's cache. It is small because reads are served from the image.
const CACHE_BYTES: u64 = 1024 * 1024;

impl SledStore {
    /// Opens or creates the store in a metadata log directory, and repairs it if one of its copies is damaged.
    ///
    /// This works on a full disk, with space from the reserve.
    ///
    /// # Errors
    /// [`StoreError`] if both copies are corrupt, or if the store has a newer format or cannot be accessed.
    pub fn open(metadata_log_dir: &Path) -> Result<SledStore, StoreError> {
        Self::open_dir(metadata_log_dir, METADATA_DIR)
    }

    /// Sets the files of a corrupt store aside, so that it opens empty. Other nodes must have the metadata.
    ///
    /// # Errors
    /// [`StoreError`] if a file cannot be moved.
    pub fn set_aside(metadata_log_dir: &Path) -> Result<(), StoreError> {
        let path = metadata_log_dir.join(METADATA_DIR);
        damaged::set_aside(&path, &|name| {
            [SLED_DIR, COPY].contains(&name) || files::is_snapshot(name)
        })?;
        // While this file remains, the store counts as corrupt and not as new.
        damaged::set_aside(&path, &|name| name == DURABLE_MARK)
    }

    /// Returns whether the files of the store are a copy, such as a restored backup, that no node has used yet.
    pub fn is_restored(metadata_log_dir: &Path) -> bool {
        let path = metadata_log_dir.join(METADATA_DIR);
        origin::check_format(&path).is_ok()
            && path.join(origin::ORIGIN).exists()
            && origin::read(&path).is_ok_and(|origin| origin == StoreOrigin::Restored)
    }

    /// Like [`SledStore::open`], with a different directory name.
    pub(crate) fn open_dir(
        metadata_log_dir: &Path,
        dir_name: &str,
    ) -> Result<SledStore, StoreError> {
        let path = metadata_log_dir.join(dir_name);
        origin::check_format(&path)?;
        files::create_private(&path).map_err(files::io("create", &path))?;
        damaged::expire(&path);
        let space = Loan::take(&path, RESERVE_BYTES / 4);
        let mark = DurableMark::open(&path)?;
        let copy = CopyContents::read(&path)?;
        if !mark.is_idle() {
            files::rewrite(&path.join(SLED_DIR).join("db"))?;
        }
        let mut store = Self::open_primary(&path, &mark, &copy)?;
        if mark.exists() {
            // The previous process may have stopped after it renamed a file.
            sync_dir(&path)?;
        } else {
            store.unsynced_dirs =
                vec![path.join(SLED_DIR), path.clone(), metadata_log_dir.to_owned()];
        }
        if copy.sequence < mark.sequence() {
            store.report_repair(format!(
                "the file {COPY} is valid up to write {}, but write {} was durable",
                copy.sequence,
                mark.sequence()
            ));
            damaged::set_aside(&path, &|name| name == COPY)?;
        }
        store.complete_snapshot_installation()?;
        store.origin = origin::read(&path)?;
        // The second copy must not take the space of the reserve.
        drop(space);
        let is_durable = mark.is_idle() && mark.sequence() == copy.sequence || copy.sequence == 0;
        let is_equal = (copy.sequence, copy.last()) == (store.sequence, store.last());
        if is_equal && is_durable && !copy.has_invalid_frame {
            store.copy.resume(copy.start())?;
        } else {
            store.replace_copy()?;
        }
        if mark.exists() {
            store.durable.set(store.sequence)?;
        }
        Ok(store)
    }

    /// Loads the primary copy, or builds it again from the second one.
    fn open_primary(
        path: &Path,
        mark: &DurableMark,
        copy: &CopyContents,
    ) -> Result<Self, StoreError> {
        let snapshot = SnapshotFiles::open(path)?.newest();
        // The first fsync of the log may not have happened, so the files may be incomplete.
        let is_new = !mark.exists() && snapshot.is_none_or(|at| at == start::FIRST);
        let may_be_empty = is_new || mark.sequence() == 0 && snapshot.is_none();
        let loaded = Self::load(path, may_be_empty).and_then(|store| store.check(mark, copy));
        let has_good_copy = copy.sequence >= mark.sequence().max(1) && !copy.has_invalid_frame;
        let damage = match loaded {
            Ok(store) if store.sequence >= copy.sequence => return Ok(store),
            // A power failure has interrupted the last write.
            Ok(store) => {
                drop(store);
                None
            }
            Err(error) if error.is_corruption() && is_new => None,
            Err(error) if error.is_corruption() && has_good_copy => Some(error),
            Err(error) => return Err(error),
        };
        let mut store = Self::rebuild(path, copy)?;
        match damage {
            Some(StoreError::Corrupt { path, reason }) => {
                let name = path.file_name().unwrap_or_default().display();
                store.report_repair(format!("{name}: {reason}"));
            }
            Some(error) => store.report_repair(error.to_string()),
            None => {
                tracing::info!(path = %path.display(), "Completed an interrupted write of the metadata")
            }
        }
        Ok(store)
    }

    fn report_repair(&mut self, damage: String) {
        tracing::warn!(path = %self.path.display(), damage, "Repairing the metadata from its other copy on this disk");
        self.repaired_damage = Some(damage);
    }

    /// Fails if the primary copy has lost a durable write. sled treats a corrupt page as the torn end of its log, and
    /// drops everything after it.
    fn check(self, mark: &DurableMark, copy: &CopyContents) -> Result<Self, StoreError> {
        let found = self.sequence;
        let durable = mark.sequence();
        if found < durable {
            return Err(self.corrupt(format!(
                "the log ends at write {found}, but write {durable} was durable"
            )));
        }
        if found == copy.sequence
            && found > 0
            && (self.last(), &self.hard_state) != (copy.last(), &copy.hard_state)
        {
            return Err(self.corrupt(format!("the log differs from the file {COPY}")));
        }
        Ok(self)
    }

    /// Replaces the primary copy. The second one does not change, so an interrupted call can be repeated.
    fn rebuild(path: &Path, copy: &CopyContents) -> Result<Self, StoreError> {
        DurableMark::open(path)?.begin_write()?;
        // The initial snapshot of a new store is durable before the second copy is.
        damaged::set_aside(path, &|name| {
            name == SLED_DIR || copy.sequence > 0 && files::is_snapshot(name)
        })?;
        if let Some((at, bytes)) = &copy.snapshot {
            SnapshotFiles::open(path)?.write(*at, bytes)?;
        }
        let empty = Self::open_database(path)?;
        let mut batch = sled::Batch::default();
        values::put(&mut batch, &StoreKey::Format, &FORMAT.to_le_bytes());
        values::put(&mut batch, &StoreKey::Truncated, &values::position(copy.start()));
        values::put_state(&mut batch, copy.sequence, &copy.hard_state);
        for entry in &copy.entries {
            empty.put_entry(&mut batch, entry)?;
        }
        empty
            .tree
            .apply_batch(batch)
            .and_then(|()| empty.tree.flush())
            .map_err(|source| sled_error(path, source))?;
        temporary::sync_data(&empty.db_file).map_err(files::io("sync", path))?;
        sync_dir(&path.join(SLED_DIR))?;
        sync_dir(path)?;
        empty.read_state()
    }

    /// Opens and validates the primary copy. sled asserts on corrupt data, so a panic counts as corruption, like a
    /// bad block.
    fn load(path: &Path, may_be_empty: bool) -> Result<Self, StoreError> {
        let load = || {
            let store = Self::open_database(path)?;
            if may_be_empty && store.tree.is_empty() {
                // The first durable write fsyncs this.
                let mut batch = sled::Batch::default();
                values::put(&mut batch, &StoreKey::Format, &FORMAT.to_le_bytes());
                store.tree.apply_batch(batch).map_err(|source| sled_error(path, source))?;
            }
            store.read_state()
        };
        let reason = match catch_unwind(AssertUnwindSafe(load)) {
            Ok(Err(StoreError::Io { source, .. })) if is_bad_block(&source) => source.to_string(),
            Ok(loaded) => return loaded,
            Err(_) => "sled panicked while reading the database".to_owned(),
        };
        Err(StoreError::Corrupt { path: path.to_owned(), reason })
    }

    /// Opens the files of the primary copy, without reading the state.
    fn open_database(path: &Path) -> Result<Self, StoreError> {
        let tree = open_sled(path)?;
        let db_path = path.join(SLED_DIR).join("db");
        let db_file = File::options().read(true).write(true).open(&db_path);
        Ok(Self {
            tree,
            db_file: db_file.map_err(files::io("open", &db_path))?,
            path: path.to_owned(),
            sequence: 0,
            hard_state: HardState::default(),
            truncated: LogPosition::default(),
            terms: Vec::new(),
            pieces: Vec::new(),
            snapshots: Arc::new(SnapshotFiles::open(path)?),
            copy: CopyWriter::outdated(path),
            durable: DurableMark::open(path)?,
            origin: StoreOrigin::Original,
            repaired_damage: None,
            unsynced_dirs: Vec::new(),
            defers_fsync: false,
            has_deferred_writes: false,
        })
    }

    /// Loads and validates the database and the newest snapshot.
    fn read_state(mut self) -> Result<Self, StoreError> {
        let format = self.get(&StoreKey::Format)?.and_then(|value| value.try_into().ok());
        match format.map(u32::from_le_bytes) {
            Some(FORMAT) => {}
            Some(found) if found > FORMAT => {
                return Err(StoreError::NewerFormat {
                    path: self.path.clone(),
                    found,
                    known: FORMAT,
                });
            }
            Some(_) | None => return Err(self.corrupt("the format version is missing".to_owned())),
        }
        [self.sequence] = self.numbers(&StoreKey::Sequence, "the sequence number")?;
        let [term, vote, commit] = self.numbers(&StoreKey::HardState, "the hard state")?;
        self.hard_state = HardState { term, vote, commit, ..HardState::default() };
        let [index, term] = self.numbers(&StoreKey::Truncated, "the log start position")?;
        self.truncated = LogPosition { index, term };
        self.load_entries()?;
        let snapshot = self.snapshots.read_newest()?.map_or(0, |(at, _)| at.index);
        if snapshot < index {
            return Err(self.corrupt(format!(
                "the log begins after entry {index} but the newest snapshot is of entry {snapshot}"
            )));
        }
        Ok(self)
    }

    /// Returns the numbers in the value of `key`, or zeros if there is none.
    fn numbers<const N: usize>(&self, key: &StoreKey, name: &str) -> Result<[u64; N], StoreError> {
        let numbers = self.get(key)?.map_or(Some([0; N]), |value| values::numbers(&value));
        numbers.ok_or_else(|| self.corrupt(format!("{name} has an invalid size")))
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

    /// A snapshot that is ahead of the log came from the leader, and its installation was interrupted.
    fn complete_snapshot_installation(&mut self) -> Result<(), StoreError> {
        if self.snapshots.newest().is_some_and(|at| self.term(at.index) != Some(at.term))
            && let Some((at, bytes)) = self.snapshots.read_newest()?
        {
            self.reset_log_to(at, &bytes)?;
        }
        Ok(())
    }
}

/// Opens sled. sled asserts on corrupt data, so a panic counts as corruption. Its page table snapshot is only an
/// optimization, so an unreadable one is removed and the open is retried.
fn open_sled(path: &Path) -> Result<sled::Db, StoreError> {
    let sled_dir = path.join(SLED_DIR);
    files::remove_torn_sled_config(&sled_dir);
    let first = match try_open_sled(&sled_dir) {
        Ok(tree) => return Ok(tree),
        Err(sled::Error::Io(error)) if error.kind() != ErrorKind::UnexpectedEof => {
            return Err(sled_error(path, error.into()));
        }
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
