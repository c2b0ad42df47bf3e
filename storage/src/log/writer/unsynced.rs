//! Tracks the parts of a log that are not yet durable: rolled segments, directory entries and `acks=all` batches.

use std::mem;
use std::sync::Arc;

use protocol_codec::Offset;

use crate::segment::Segment;

/// Rolled segments that still need disk writes, oldest first.
#[derive(Debug, Default)]
pub(in crate::log) struct RolledSegments {
    /// Segments whose data is not yet fsynced.
    pub(in crate::log) unsynced: Vec<Arc<Segment>>,
    /// Fsynced segments whose indexes are not yet on disk.
    pub(in crate::log) unsealed: Vec<Arc<Segment>>,
}

impl RolledSegments {
    pub(in crate::log) fn iter(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.unsynced.iter().chain(&self.unsealed)
    }

    pub(in crate::log) fn has_any_of(&self, segments: &[Arc<Segment>]) -> bool {
        self.iter().any(|segment| is_among(segment, segments))
    }

    /// Stops tracking segments that were truncated, deleted or made active again.
    pub(in crate::log) fn remove(&mut self, removed: &[Arc<Segment>]) {
        self.unsynced.retain(|segment| !is_among(segment, removed));
        self.unsealed.retain(|segment| !is_among(segment, removed));
    }
}

fn is_among(segment: &Arc<Segment>, segments: &[Arc<Segment>]) -> bool {
    segments.iter().any(|other| Arc::ptr_eq(other, segment))
}

/// Durability of the partition directory's own entry and of its `partition.metadata`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirState {
    /// The next append creates the directory. An incomplete creation is repeated, because records without
    /// `partition.metadata` cannot be attributed to a topic.
    Missing,
    /// The next fsync covers it.
    Unsynced,
    /// It existed at startup. A power failure can still lose it if the previous run did not fsync it.
    Existing,
    Synced,
}

/// Durability of the directory entries that the partition's files depend on.
#[derive(Debug)]
pub(in crate::log) struct DirEntryState {
    dir: DirState,
    /// Files were created or removed since the last fsync.
    has_changed: bool,
}

/// The directory entries that an fsync must make durable.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct DirEntriesToSync {
    /// The entries inside the partition directory.
    pub(in crate::log) files: bool,
    /// The partition directory's own entry, and its `partition.metadata`.
    pub(in crate::log) folder: bool,
}

impl DirEntryState {
    pub(in crate::log) const MISSING: Self = Self { dir: DirState::Missing, has_changed: false };
    pub(super) const EXISTING: Self = Self { dir: DirState::Existing, has_changed: false };

    pub(in crate::log) fn is_dir_missing(&self) -> bool {
        self.dir == DirState::Missing
    }

    pub(in crate::log) fn is_dir_unsynced(&self) -> bool {
        self.dir == DirState::Unsynced
    }

    pub(in crate::log) fn mark_dir_created(&mut self) {
        *self = Self { dir: DirState::Unsynced, has_changed: true };
    }

    pub(in crate::log) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    /// Returns whether the entries are durable, so that the journal can rely on them. If not, the next fsync covers
    /// them.
    pub(in crate::log) fn request_durable(&mut self) -> bool {
        if self.dir == DirState::Existing {
            *self = Self { dir: DirState::Unsynced, has_changed: true };
        }
        self.dir == DirState::Synced && !self.has_changed
    }

    pub(super) fn begin_sync(&mut self) -> DirEntriesToSync {
        let folder = self.is_dir_unsynced();
        if folder {
            self.dir = DirState::Synced;
        }
        DirEntriesToSync { files: mem::take(&mut self.has_changed), folder }
    }
}

/// The `acks=all` batches that are not yet fsynced. If this is the only replica in the ISR, reads stop at the first.
#[derive(Debug, Default)]
pub(in crate::log) struct UnsyncedCommits {
    /// Offset of the first batch that the running fsync does not cover.
    first_waiting: Option<Offset>,
    /// Offset of the first batch that the running fsync covers.
    first_syncing: Option<Offset>,
}

impl UnsyncedCommits {
    pub(in crate::log) fn add(&mut self, offset: Offset) {
        self.first_waiting.get_or_insert(offset);
    }

    pub(in crate::log) fn first(&self) -> Option<Offset> {
        self.first_syncing.or(self.first_waiting)
    }

    pub(super) fn begin_sync(&mut self) {
        let first = self.first_waiting.take();
        self.first_syncing = self.first_syncing.or(first);
    }

    pub(in crate::log) fn end_sync(&mut self) {
        self.first_syncing = None;
    }

    /// Drops batches at or after the new log end offset `end`. No fsync may be running.
    pub(in crate::log) fn truncate(&mut self, end: Offset) {
        self.first_syncing = None;
        self.first_waiting = self.first_waiting.filter(|first| *first < end);
    }
}

/// Records appended since the last fsync, for `flush.messages` and `flush.ms`.
#[derive(Debug, Default)]
pub(in crate::log) struct Unflushed {
    pub(in crate::log) records: u64,
    /// Append time of the first of these records.
    pub(in crate::log) since_ms: Option<i64>,
    pub(in crate::log) is_in_timer: bool,
}

impl Unflushed {
    pub(in crate::log) fn add(&mut self, records: u64, now_ms: i64) {
        self.records += records;
        self.since_ms.get_or_insert(now_ms);
    }

    pub(super) fn begin_sync(&mut self) {
        (self.records, self.since_ms) = (0, None);
    }
}
