//! The on-disk raft store: entries and hard state in sled, and snapshots as separate files.
//!
//! ```text
//! <metadata log dir>/__cluster_metadata-1/
//!     raft/                                sled: conf, db, blobs
//!     00000000000000000042-0000000003.checkpoint    snapshot of index 42, term 3
//!     copy                                 a second copy of all of the above, for repairs (`open.rs`)
//!     durable                              the last write that is known to be durable
//!     damaged/                             the files that a repair has replaced
//!     origin                               detects that this folder is a copy
//!     reserve                              space for startup and for deletions on a full disk
//! ```
//!
//! Keys of the sled tree (integers are big-endian, so that keys sort numerically):
//!
//! ```text
//! F                       format of this store u32
//! H                       term u64, vote u64, commit u64
//! S                       sequence number u64 of the last write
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
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft::eraftpb::{Entry, HardState};

use super::store::{RaftStore, SnapshotWriter, StoreError, StoreOrigin};
use super::{snapshot, start, store};
use crate::image::LogPosition;

mod copy;
mod damaged;
pub(crate) mod files;
mod open;
mod origin;
mod reserve;
pub mod temporary;
mod values;

use self::copy::{CopyWriter, Frame};
use self::files::{DurableMark, SnapshotFiles, sync_dir};
use self::reserve::{Loan, RESERVE_BYTES};
use self::values::{PIECE_SIZE_MAX, StoreKey};

/// The name of the metadata directory. Kafka 4.x ignores partition directories of its metadata topic, so it can still
/// start on a log directory that contains this one.
pub const METADATA_DIR: &str = "__cluster_metadata-1";

/// The version of the layout described above.
const FORMAT: u32 = 1;

/// The number of entries to compact per batch. sled holds several copies of a batch in memory.
const ENTRIES_PER_COMPACTION: u64 = 128;

/// A [`RaftStore`] that keeps entries and hard state in sled.
#[derive(Debug)]
pub struct SledStore {
    tree: sled::Db,
    /// A second descriptor of sled's file, used for fsync.
    db_file: File,
    path: PathBuf,
    /// The number of the last write.
    sequence: u64,
    hard_state: HardState,
    truncated: LogPosition,
    /// The terms of the entries after the truncated one.
    terms: Vec<u64>,
    /// The number of pieces of each of these entries.
    pieces: Vec<u16>,
    snapshots: Arc<SnapshotFiles>,
    copy: CopyWriter,
    durable: DurableMark,
    origin: StoreOrigin,
    repaired_damage: Option<String>,
    /// The directories of a new store that its first durable write must fsync.
    unsynced_dirs: Vec<PathBuf>,
    /// See [`RaftStore::defer_fsync`].
    defers_fsync: bool,
    has_deferred_writes: bool,
}

impl SledStore {
    fn reset_log_to(&mut self, at: LogPosition, snapshot: &[u8]) -> Result<(), StoreError> {
        let mut batch = sled::Batch::default();
        for (index, pieces) in (self.truncated.index + 1..).zip(&self.pieces) {
            values::remove_entry(&mut batch, index, *pieces);
        }
        values::put(&mut batch, &StoreKey::Truncated, &values::position(at));
        self.write(batch, Some((at, snapshot)), &[])?;
        self.truncated = at;
        self.terms.clear();
        self.pieces.clear();
        Ok(())
    }

    /// Replaces the second copy with the newest snapshot and the entries after it.
    fn replace_copy(&mut self) -> Result<(), StoreError> {
        let snapshot = self.snapshots.read_newest()?;
        let first = snapshot.as_ref().map_or(0, |(at, _)| at.index) + 1;
        let entries = self.entries(first, self.last().index + 1, u64::MAX)?;
        self.copy.replace(&Frame {
            sequence: self.sequence,
            hard_state: &self.hard_state,
            snapshot: snapshot.as_ref().map(|(at, bytes)| (*at, &bytes[..])),
            entries: &entries,
        })
    }

    /// Removes the files that the newest snapshot has made obsolete, and starts the second copy with that snapshot.
    fn remove_obsolete(&mut self) -> Result<(), StoreError> {
        self.snapshots.remove_older()?;
        damaged::expire(&self.path);
        let is_rewritten = self.snapshots.take_rewritten();
        match self.snapshots.newest() {
            Some(at) if is_rewritten || !self.copy.starts_at(at) => self.replace_copy(),
            Some(_) | None => Ok(()),
        }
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

    /// Writes the hard state and a `batch` with `snapshot` and `entries` to both copies. It fsyncs them with all earlier
    /// writes, unless fsyncs are deferred.
    fn write(
        &mut self,
        mut batch: sled::Batch,
        snapshot: Option<(LogPosition, &[u8])>,
        entries: &[Entry],
    ) -> Result<(), StoreError> {
        self.sequence += 1;
        values::put_state(&mut batch, self.sequence, &self.hard_state);
        let frame =
            Frame { sequence: self.sequence, hard_state: &self.hard_state, snapshot, entries };
        self.has_deferred_writes = self.defers_fsync;
        self.durable.begin_write()?;
        self.tree.apply_batch(batch).map_err(|source| self.sled_error(source))?;
        if self.defers_fsync {
            return self.copy.append(&frame);
        }
        for dir in self.unsynced_dirs.drain(..) {
            sync_dir(&dir)?;
        }
        // In this order, `kill -9` never makes the next startup rebuild the database.
        self.tree.flush().map_err(|source| self.sled_error(source))?;
        self.copy.append(&frame)?;
        self.copy.sync_during(|| {
            temporary::sync_data(&self.db_file).map_err(files::io("sync", &self.path))
        })?;
        self.durable.set(self.sequence)
    }

    /// Adds an entry to a batch, and returns the number of its pieces.
    fn put_entry(&self, batch: &mut sled::Batch, entry: &Entry) -> Result<u16, StoreError> {
        values::put_entry(batch, entry).ok_or_else(|| {
            self.corrupt(format!(
                "entry {} with {} bytes has more than {} pieces of {PIECE_SIZE_MAX} bytes",
                entry.index,
                entry.data.len(),
                u16::MAX
            ))
        })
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

impl Drop for SledStore {
    /// sled panics if the fsync in its own `drop` fails, so a database on a failed disk stays open instead.
    fn drop(&mut self) {
        if self.tree.flush().is_err() || temporary::sync_data(&self.db_file).is_err() {
            std::mem::forget(self.tree.clone());
        }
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
        let space = Loan::take(&self.path, bytes);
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
        }
        let mut added = Vec::with_capacity(entries.len());
        for entry in entries {
            added.push((entry.term, self.put_entry(&mut batch, entry)?));
        }
        if let Some(hard_state) = hard_state {
            self.hard_state = hard_state.clone();
        }
        self.write(batch, None, entries)?;
        self.terms.truncate(kept);
        self.pieces.truncate(kept);
        for (term, pieces) in added {
            self.terms.push(term);
            self.pieces.push(pieces);
        }
        // The second copy must not take the space of the reserve.
        drop(space);
        self.retry_postponed_writes()
    }

    fn has_postponed_writes(&self) -> bool {
        // A replacement is durable, so it must not get ahead of the database.
        self.copy.is_outdated() && !self.has_deferred_writes
    }

    fn retry_postponed_writes(&mut self) -> Result<(), StoreError> {
        if self.has_postponed_writes() && self.copy.has_space() {
            self.replace_copy()?;
        }
        Ok(())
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
        if index > self.truncated.index && self.term(index).is_some() {
            let _space = Loan::take(&self.path, RESERVE_BYTES / 4);
            self.durable.begin_write()?;
            while self.truncated.index < index {
                let end = index.min(self.truncated.index + ENTRIES_PER_COMPACTION);
                self.truncate_prefix(end)?;
            }
            // sled would otherwise write in the background, after the reserve has taken its space back.
            self.tree.flush().map_err(|source| self.sled_error(source))?;
            if self.durable.exists() {
                self.durable.set(self.sequence)?;
            }
        }
        self.remove_obsolete()
    }

    fn install_snapshot(&mut self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError> {
        let space = Loan::take(&self.path, bytes.len() as u64);
        // A startup accepts an incomplete database only next to the initial snapshot.
        if !self.durable.exists() && at != start::FIRST {
            self.write(sled::Batch::default(), None, &[])?;
        }
        self.snapshots.write(at, bytes)?;
        // Writing the snapshot has fsynced its directory.
        self.unsynced_dirs.retain(|dir| *dir != self.path);
        self.reset_log_to(at, bytes)?;
        drop(space);
        self.remove_obsolete()
    }

    fn repaired_damage(&self) -> Option<&str> {
        self.repaired_damage.as_deref()
    }

    fn origin(&self) -> StoreOrigin {
        self.origin
    }

    fn set_origin(&mut self, origin: StoreOrigin) -> Result<(), StoreError> {
        origin::write(&self.path, origin)?;
        self.origin = origin;
        Ok(())
    }

    fn has_space(&mut self, bytes: usize, may_use_reserve: bool) -> bool {
        reserve::has_space(&self.path, bytes as u64, may_use_reserve)
    }
}

fn sled_error(path: &Path, source: sled::Error) -> StoreError {
    let path = path.to_owned();
    match source {
        sled::Error::Io(source) if source.kind() != ErrorKind::UnexpectedEof => {
            StoreError::Io { action: "use", path, source }
        }
        sled::Error::Io(_) | sled::Error::Corruption { .. } | sled::Error::ReportableBug(_) => {
            StoreError::Corrupt { path, reason: source.to_string() }
        }
        source => StoreError::Sled { path, source },
    }
}

#[cfg(test)]
mod tests;
