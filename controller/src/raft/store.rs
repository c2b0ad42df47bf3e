//! The [`RaftStore`] trait for the durable state of a raft node, and its adapter for the raft crate.
//!
//! A store holds the hard state (term and vote), the entries after a truncation point, and the newest snapshot. Raft's
//! guarantees require that `append` is durable when it returns. The only exception is [`RaftStore::defer_fsync`]. A
//! store must not be used after an error, because its contents are then unknown.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
pub use raft::eraftpb::Entry;
use raft::eraftpb::{ConfState, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::{conf_change, snapshot};
use crate::encoding;
use crate::image::LogPosition;
use crate::image::voters::VoterSet;

/// An error while opening, reading or writing the store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("the metadata store {} failed: {source}", path.display())]
    Sled { path: PathBuf, source: sled::Error },
    #[error("the metadata in {} is corrupt: {reason}", path.display())]
    Corrupt { path: PathBuf, reason: String },
    #[error(
        "the metadata in {} has format {found}, written by a newer release; this one reads up to \
         format {known}. Start the newer release again", path.display()
    )]
    NewerFormat { path: PathBuf, found: u32, known: u32 },
}

impl StoreError {
    /// Returns whether the stored data is invalid, as opposed to inaccessible or too new.
    pub(crate) fn is_corruption(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Sled { .. })
    }

    /// Rewrites the error's path from a temporary `copy` of the store to the `original`.
    pub(crate) fn with_original_path(mut self, original: &Path, copy: &Path) -> Self {
        let (Self::Io { path, .. }
        | Self::Sled { path, .. }
        | Self::Corrupt { path, .. }
        | Self::NewerFormat { path, .. }) = &mut self;
        if let Ok(within) = path.strip_prefix(copy) {
            *path = original.join(within);
        }
        self
    }
}

/// Whether a store has gone back in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreOrigin {
    /// The store has every vote and entry that its node has acknowledged.
    #[default]
    Original,
    /// The store may be an old copy that lacks votes or acknowledged entries.
    Restored,
    /// The store has caught up after a majority of the voters was restored, but the leader epochs must still be skipped.
    RolledBack,
}

/// The durable state of a raft node.
pub trait RaftStore: Send + std::fmt::Debug {
    /// Returns the term, the vote and a commit index that may be stale.
    fn hard_state(&self) -> HardState;

    /// Returns the position of the entry before the first retained one.
    fn truncated(&self) -> LogPosition;

    /// Returns the position of the last entry, or [`RaftStore::truncated`] if the log is empty.
    fn last(&self) -> LogPosition;

    /// Returns the term of an entry between the truncation point and the last entry, inclusive.
    fn term(&self, index: u64) -> Option<u64>;

    /// Returns the entries `low..high`, up to `bytes_max` but at least one.
    fn entries(&self, low: u64, high: u64, bytes_max: u64) -> Result<Vec<Entry>, StoreError>;

    /// Atomically and durably appends entries and sets the hard state. Existing entries from the first new index onward
    /// are truncated.
    fn append(
        &mut self,
        entries: &[Entry],
        hard_state: Option<&HardState>,
    ) -> Result<(), StoreError>;

    /// Lets a new store skip the fsyncs of its log until this is called with `false`. The next append then makes all
    /// entries durable. A power failure before that may remove entries from the end of the log, so no client and no
    /// other node may have seen them.
    fn defer_fsync(&mut self, _is_deferred: bool) {}

    /// Returns whether the log has changes that are not durable because of [`RaftStore::defer_fsync`].
    fn has_deferred_writes(&self) -> bool {
        false
    }

    /// Returns whether a write that no acknowledgement depends on has failed for lack of space.
    fn has_postponed_writes(&self) -> bool {
        false
    }

    /// Repeats the postponed writes, if there are any and the disk has space for them.
    fn retry_postponed_writes(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns the position and bytes of the newest snapshot.
    fn read_snapshot(&self) -> Result<Option<(LogPosition, Vec<u8>)>, StoreError>;

    /// Returns a writer that can write snapshots from another thread.
    fn snapshot_writer(&self) -> Arc<dyn SnapshotWriter>;

    /// Removes the entries that a written snapshot covers, except the last `keep`, which slightly lagging followers
    /// still need. This need not be durable.
    fn compact(&mut self, snapshot: LogPosition, keep: u64) -> Result<(), StoreError>;

    /// Durably replaces the whole log with a snapshot from the leader.
    fn install_snapshot(&mut self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError>;

    /// Describes the damage that was repaired when the store was opened, if there was any.
    fn repaired_damage(&self) -> Option<&str> {
        None
    }

    /// Returns the origin that was last set, or [`StoreOrigin::Restored`] if the store has been copied since.
    fn origin(&self) -> StoreOrigin;

    /// Sets the result of [`RaftStore::origin`]. Durable on return.
    fn set_origin(&mut self, origin: StoreOrigin) -> Result<(), StoreError>;

    /// Returns whether the disk has space for `bytes` plus a margin. The margin is smaller with `may_use_reserve`.
    fn has_space(&mut self, bytes: usize, may_use_reserve: bool) -> bool;
}

/// Writes snapshots. Only one thread uses it at a time.
pub trait SnapshotWriter: Send + Sync + std::fmt::Debug {
    /// Durably writes a snapshot, which becomes the newest one.
    fn write(&self, at: LogPosition, bytes: &[u8]) -> Result<(), StoreError>;
}

/// Returns the encoded content of an entry. The content identifies the entry type, so a store needs to keep only the
/// content, index and term.
pub(crate) fn content(entry: &Entry) -> &Bytes {
    if entry.get_entry_type() == EntryType::EntryNormal { &entry.data } else { &entry.context }
}

/// Rebuilds an entry from its position and content.
pub(crate) fn entry_from_content(at: LogPosition, content: Vec<u8>) -> Entry {
    let mut entry = Entry { index: at.index, term: at.term, ..Entry::default() };
    if encoding::is_voters_entry(&content) {
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.context = content.into();
    } else {
        entry.data = content.into();
    }
    entry
}

/// Adapts a [`RaftStore`] to the raft crate's `Storage` trait.
#[derive(Debug)]
pub(crate) struct RaftStorage {
    pub(crate) store: Box<dyn RaftStore>,
    conf_state: ConfState,
    /// The index of the snapshot that the node started from.
    applied_at_start: u64,
    /// A cache of the entries that are appended but not yet applied.
    recent: std::collections::VecDeque<Entry>,
    /// Whether a member needs a snapshot but is not listed in the newest one, which raft would then refuse to install.
    needs_newer_snapshot: Cell<bool>,
}

impl RaftStorage {
    /// Creates the adapter. `members` and `applied_at_start` come from the image that the node starts from.
    pub(crate) fn new(
        store: Box<dyn RaftStore>,
        members: &VoterSet,
        applied_at_start: u64,
    ) -> Self {
        RaftStorage {
            store,
            conf_state: conf_change::conf_state(members),
            applied_at_start,
            recent: std::collections::VecDeque::new(),
            needs_newer_snapshot: Cell::new(false),
        }
    }

    pub(crate) fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = conf_state;
    }

    /// Returns whether a member is waiting for a new snapshot.
    pub(crate) fn needs_newer_snapshot(&self) -> bool {
        self.needs_newer_snapshot.get()
    }

    pub(crate) fn snapshot_written(&self) {
        self.needs_newer_snapshot.set(false);
    }

    pub(crate) fn append(
        &mut self,
        entries: &[Entry],
        hard_state: Option<&HardState>,
    ) -> Result<(), StoreError> {
        if cfg!(debug_assertions) {
            self.assert_append(entries, hard_state);
        }
        self.store.append(entries, hard_state)?;
        if let Some(first) = entries.first() {
            while self.recent.back().is_some_and(|entry| entry.index >= first.index) {
                self.recent.pop_back();
            }
        }
        self.recent.extend(entries.iter().cloned());
        Ok(())
    }

    /// Asserts that an append keeps what this node has promised to others.
    fn assert_append(&self, entries: &[Entry], hard_state: Option<&HardState>) {
        let stored = self.store.hard_state();
        if let Some(new) = hard_state {
            debug_assert!(
                new.term >= stored.term,
                "the term must not decrease: {stored:?} to {new:?}"
            );
            debug_assert!(
                new.term > stored.term || [raft::INVALID_ID, new.vote].contains(&stored.vote),
                "a node must vote only once per term: {stored:?} to {new:?}"
            );
        }
        let Some(first) = entries.first().map(|entry| entry.index) else { return };
        let committed = stored.commit.max(self.store.truncated().index);
        debug_assert!(
            first > committed,
            "entry {first} must not replace a committed one up to {committed}"
        );
        let last = self.store.last().index;
        debug_assert!(
            first <= last + 1
                && entries.iter().zip(first..).all(|(entry, index)| entry.index == index),
            "the entries from {first} on must continue the log, which ends at {last}, without a gap"
        );
    }

    pub(crate) fn install_snapshot(
        &mut self,
        at: LogPosition,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        debug_assert!(
            at.index >= self.store.hard_state().commit.max(self.store.truncated().index),
            "the snapshot at {at:?} must include all committed entries"
        );
        self.recent.clear();
        self.store.install_snapshot(at, bytes)
    }

    /// Evicts the applied entries from the cache.
    pub(crate) fn applied(&mut self, index: u64) {
        while self.recent.front().is_some_and(|entry| entry.index <= index) {
            self.recent.pop_front();
        }
    }

    fn recent_entries(&self, low: u64, high: u64, bytes_max: u64) -> Option<Vec<Entry>> {
        let first = self.recent.front()?.index;
        debug_assert_eq!(
            first + self.recent.len() as u64,
            self.store.last().index + 1,
            "the cache must hold the end of the log"
        );
        let start = low.checked_sub(first)?;
        let end = high.checked_sub(first)?;
        let start = usize::try_from(start).ok()?;
        let end = usize::try_from(end).ok()?;
        if end > self.recent.len() || start >= end {
            return None;
        }
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let before = bytes;
            bytes += content(entry).len() as u64;
            before == 0 || bytes <= bytes_max
        };
        Some(self.recent.range(start..end).take_while(fits).cloned().collect())
    }
}

impl Storage for RaftStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let mut hard_state = self.store.hard_state();
        // The commit index is not written with every commit, so a snapshot may be ahead of it.
        hard_state.commit = hard_state.commit.max(self.applied_at_start);
        Ok(RaftState { hard_state, conf_state: self.conf_state.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.store.truncated().index {
            return Err(StorageError::Compacted.into());
        }
        let bytes_max = max_size.into().unwrap_or(u64::MAX);
        if let Some(entries) = self.recent_entries(low, high, bytes_max) {
            return Ok(entries);
        }
        self.store.entries(low, high, bytes_max).map_err(to_raft_error)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.store.truncated().index {
            return Err(StorageError::Compacted.into());
        }
        self.store.term(index).ok_or_else(|| StorageError::Unavailable.into())
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.store.truncated().index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.store.last().index)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        if !self.needs_newer_snapshot.get()
            && let Some((at, bytes)) = self.store.read_snapshot().map_err(to_raft_error)?
            && at.index >= request_index
        {
            let image =
                snapshot::decode(&bytes).map_err(|error| StorageError::Other(error.into()))?;
            if image.voters.members().any(|member| member.raft_id() == to) {
                return Ok(raft_snapshot(at, bytes.into(), &image.voters));
            }
        }
        self.needs_newer_snapshot.set(true);
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}

/// Builds a snapshot in the raft crate's format.
pub(super) fn raft_snapshot(at: LogPosition, data: Bytes, members: &VoterSet) -> Snapshot {
    let mut snapshot = Snapshot { data, ..Snapshot::default() };
    let metadata = snapshot.mut_metadata();
    metadata.index = at.index;
    metadata.term = at.term;
    *metadata.mut_conf_state() = conf_change::conf_state(members);
    snapshot
}

fn to_raft_error(error: StoreError) -> raft::Error {
    StorageError::Other(Box::new(error)).into()
}
