//! How much of a log survives a power failure, and what the next fsync must cover.
//!
//! This module has no I/O and no clock. An fsync starts with [`Durability::begin_flush`] or
//! [`Durability::plan_commit`], runs without the writer lock, and ends with [`Durability::end_sync`]. After an fsync of
//! the log's own files, the log writes indexes and leader epochs, and calls [`Durability::end_flush`].
//!
//! Segments are identified by their base offsets. They are fsynced and sealed in order, so two offsets describe them:
//!
//! ```text
//! | sealed | fsynced, indexes in memory | not completely fsynced, up to the active one |
//!          ^ first_unsealed             ^ durable.segment
//! ```
//!
//! Invariants:
//!
//! - `recovery_point <= durable.offset` and `first_unsealed <= durable.segment`. Only a truncation lowers them.
//! - No truncation and no flush runs between the start and the end of an fsync. The log's `sync_lock` ensures this. Commits
//!   may overlap, and each one that ends has made the bytes of the earlier ones durable too.
//! - The journal takes only bytes of a segment whose predecessors and directory entries are durable, or of the first
//!   segment of a [`DirState::Journaled`] log.

use std::mem;
use std::ops::Range;

use protocol_codec::Offset;

use super::log_end::LogEnd;

/// The end of a log at one moment. Points compare in the order of their moments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SyncPoint {
    /// The number of earlier truncations. The point no longer describes the log after another one.
    truncations: u64,
    /// The offset of the next record.
    pub(crate) offset: Offset,
    /// The base offset of the active segment.
    pub(crate) segment: Offset,
    /// The size of that segment.
    pub(crate) bytes: u64,
}

/// The work of one fsync of a log's own files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FlushPlan {
    /// The segments from this base offset up to and including that of `end` must be fsynced.
    pub(crate) first_segment: Offset,
    pub(crate) end: SyncPoint,
    /// Whether to fsync the entries inside the partition directory.
    pub(crate) syncs_names: bool,
    /// Whether to fsync the partition directory's own entry, and its `partition.metadata`.
    pub(crate) syncs_dir: bool,
}

/// Durability of the partition directory's own entry and of its `partition.metadata`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirState {
    /// The next append creates the directory. An incomplete creation is repeated, because records without
    /// `partition.metadata` cannot be attributed to a topic.
    Missing,
    /// It existed at startup. A power failure can still lose it if the previous run did not fsync it.
    Existing,
    /// The next flush covers it.
    Unsynced,
    /// Like `Unsynced`, but commits proceed, because journal replay can create the directory and the first segment. The log
    /// must not become clean in the journal before it has left this state.
    Journaled,
    Synced,
}

/// The offsets of the first and the last batch of some kind that are not durable.
///
/// The batches between them count as being of that kind too. They can therefore wait for an fsync that they do not need,
/// but only for one that the last batch has requested.
#[derive(Debug)]
struct Unsynced {
    /// [`Offset::MAX`] means that there is no such batch.
    first: Offset,
    last: Offset,
}

impl Unsynced {
    const NONE: Self = Self { first: Offset::MAX, last: Offset::ZERO };

    #[inline]
    fn add(&mut self, offset: Offset) {
        *self = Self { first: self.first.min(offset), last: self.last.max(offset) };
    }

    fn remove_before(&mut self, end: Offset) {
        *self =
            if self.last < end { Self::NONE } else { Self { first: self.first.max(end), ..*self } };
    }

    fn truncate(&mut self, end: Offset) {
        let last = self.last.min(Offset(end.0 - 1));
        *self = if self.first < end { Self { last, ..*self } } else { Self::NONE };
    }
}

/// The durable part of a log.
#[derive(Debug)]
pub(crate) struct Durability {
    /// The records before this point are on stable storage. Those in its segment may be only in the journal.
    durable: SyncPoint,
    /// The end of the latest commit that has started. It can be before `durable`.
    submitted: SyncPoint,
    /// See [`Log::recovery_point`](crate::Log::recovery_point).
    recovery_point: Offset,
    /// The indexes of the segments below this base offset are on stable storage.
    first_unsealed: Offset,
    /// The `acks=all` batches, which need an fsync if this is the only in-sync replica.
    acks_all: Unsynced,
    /// The batches for which the config requires an fsync on this replica.
    required: Unsynced,
    dir: DirState,
    /// This process has created the log, and only appends have changed it.
    is_pristine: bool,
    /// Files were created or removed since the last flush began.
    has_unsynced_names: bool,
    /// The epochs that have records differ from the leader epoch checkpoint file.
    has_unwritten_epochs: bool,
}

impl Durability {
    /// Returns the state of a log that is durable up to its `end`.
    pub(crate) fn new(end: LogEnd, dir: DirState) -> Self {
        Self {
            durable: SyncPoint::at(end, 0),
            submitted: SyncPoint::at(end, 0),
            recovery_point: end.offset,
            first_unsealed: end.segment_base,
            acks_all: Unsynced::NONE,
            required: Unsynced::NONE,
            dir,
            is_pristine: dir == DirState::Missing,
            has_unsynced_names: false,
            has_unwritten_epochs: false,
        }
    }

    /// Returns the point up to which the log is durable.
    pub(crate) fn durable(&self) -> SyncPoint {
        self.durable
    }

    pub(crate) fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Returns the number of truncations since the log was opened.
    pub(crate) fn truncations(&self) -> u64 {
        self.durable.truncations
    }

    /// Returns the base offsets of the fsynced segments whose indexes are not on stable storage. All earlier segments
    /// are sealed, and no later one is.
    pub(crate) fn unsealed(&self) -> Range<Offset> {
        self.first_unsealed..self.durable.segment
    }

    /// Returns whether the records and indexes of the segment at `base_offset` are on stable storage.
    pub(crate) fn is_sealed(&self, base_offset: Offset) -> bool {
        base_offset < self.first_unsealed
    }

    /// Records the append of an `acks=all` batch at `offset`.
    #[inline]
    pub(crate) fn add_acks_all(&mut self, offset: Offset) {
        self.acks_all.add(offset);
    }

    /// Returns the offset of the first `acks=all` batch that is not durable.
    #[inline]
    pub(crate) fn first_unsynced_acks_all(&self) -> Option<Offset> {
        Some(self.acks_all.first).filter(|first| *first < Offset::MAX)
    }

    /// Records that this replica must fsync the batch at `offset` before it acknowledges it.
    pub(crate) fn require_sync(&mut self, offset: Offset) {
        self.required.add(offset);
    }

    /// Returns the offset of the first batch whose required fsync is pending, or [`Offset::MAX`] if there is none.
    #[inline]
    pub(crate) fn first_required(&self) -> Offset {
        self.required.first
    }

    pub(crate) fn dir(&self) -> DirState {
        self.dir
    }

    pub(crate) fn mark_dir_created(&mut self) {
        self.dir = DirState::Unsynced;
        self.has_unsynced_names = true;
    }

    /// Makes a new log [`DirState::Journaled`] if its only files are those that journal replay can create.
    pub(crate) fn leave_dir_to_journal(&mut self, end: LogEnd) {
        let is_in_first_segment = end.segment_base == Offset::ZERO && end.position > 0;
        if self.dir == DirState::Unsynced && self.is_pristine && is_in_first_segment {
            self.dir = DirState::Journaled;
            self.has_unsynced_names = false;
        }
    }

    /// Prevents that the log becomes [`DirState::Journaled`], before a change other than an append.
    pub(crate) fn end_pristine(&mut self) {
        self.is_pristine = false;
    }

    /// Returns the fsyncs that a log needs besides those of its segments before it becomes clean in the journal.
    pub(crate) fn plan_cleaning(&self) -> FlushPlan {
        let is_journaled = self.dir == DirState::Journaled;
        FlushPlan {
            first_segment: self.durable.segment,
            end: self.durable,
            syncs_names: is_journaled,
            syncs_dir: is_journaled,
        }
    }

    /// Records that the fsyncs of a plan with [`FlushPlan::syncs_dir`] have succeeded.
    pub(crate) fn end_dir_sync(&mut self) {
        if self.dir == DirState::Journaled {
            self.dir = DirState::Synced;
        }
    }

    /// Records that a file in the partition directory was created or removed.
    pub(crate) fn mark_names_changed(&mut self) {
        self.has_unsynced_names = true;
    }

    pub(crate) fn has_unwritten_epochs(&self) -> bool {
        self.has_unwritten_epochs
    }

    pub(crate) fn mark_epochs_changed(&mut self) {
        self.has_unwritten_epochs = true;
    }

    /// Returns whether the leader epochs must be written. If that fails, call [`Durability::mark_epochs_changed`].
    pub(crate) fn take_unwritten_epochs(&mut self) -> bool {
        mem::take(&mut self.has_unwritten_epochs)
    }

    /// Returns the point of the current log `end`, unless an earlier segment needs an fsync too.
    pub(crate) fn point_in_durable_segment(&self, end: LogEnd) -> Option<SyncPoint> {
        (end.segment_base == self.durable.segment).then(|| SyncPoint::at(end, self.truncations()))
    }

    /// Returns the part of the active segment that a group commit must make durable, or `None` if the log needs a flush
    /// instead. That flush then covers everything that a later commit depends on.
    pub(crate) fn plan_commit(&mut self, end: LogEnd) -> Option<Range<SyncPoint>> {
        if self.dir == DirState::Existing {
            self.mark_dir_created();
        }
        if !matches!(self.dir, DirState::Synced | DirState::Journaled) || self.has_unsynced_names {
            return None;
        }
        Some(self.submitted.max(self.durable)..self.point_in_durable_segment(end)?)
    }

    /// Makes the next commit start at `point`. That is the end of the range that [`Durability::plan_commit`] has just
    /// returned, or its start if the commit could not write it.
    pub(crate) fn set_submitted(&mut self, point: SyncPoint) {
        self.submitted = point;
    }

    /// Starts an fsync of the log's own files up to its `end`.
    pub(crate) fn begin_flush(&mut self, end: LogEnd) -> FlushPlan {
        let syncs_dir = matches!(self.dir, DirState::Unsynced | DirState::Journaled);
        if self.dir == DirState::Unsynced {
            self.dir = DirState::Synced;
        }
        FlushPlan {
            first_segment: self.durable.segment,
            end: SyncPoint::at(end, self.truncations()),
            syncs_names: mem::take(&mut self.has_unsynced_names) || syncs_dir,
            syncs_dir,
        }
    }

    /// Records that the running fsync has made the log durable up to `end`.
    pub(crate) fn end_sync(&mut self, end: SyncPoint) {
        debug_assert!(self.is_current(end), "the log was truncated during an fsync");
        self.durable = end;
        self.acks_all.remove_before(end.offset);
        self.required.remove_before(end.offset);
        self.assert_invariants();
    }

    /// Returns whether the log has not been truncated since `point`.
    pub(crate) fn is_current(&self, point: SyncPoint) -> bool {
        point.truncations == self.truncations()
    }

    /// Returns whether indexes or leader epochs must be written before [`Durability::end_flush`].
    pub(crate) fn has_unwritten_files(&self) -> bool {
        !self.unsealed().is_empty() || self.has_unwritten_epochs
    }

    /// Advances the recovery point, because the log's own files hold the records and leader epochs up to `flushed`, and
    /// the indexes of the segments below `sealed_end`. Does nothing if the log has been truncated since `flushed`.
    pub(crate) fn end_flush(&mut self, flushed: SyncPoint, sealed_end: Offset) {
        if self.is_current(flushed) {
            self.first_unsealed = self.first_unsealed.max(sealed_end);
            // The files may contain records that have not been published as durable.
            self.recovery_point = self.recovery_point.max(flushed.offset.min(self.durable.offset));
            self.assert_invariants();
        }
    }

    /// Lowers the recovery point to `limit`, so that the next recovery scans the later records.
    pub(crate) fn lower_recovery_point(&mut self, limit: Offset) {
        self.recovery_point = self.recovery_point.min(limit);
    }

    /// Records a truncation to the new log `end`. No byte of the active segment counts as durable afterwards, so the next
    /// fsync covers all of it.
    pub(crate) fn truncate(&mut self, end: LogEnd) {
        self.end_pristine();
        let durable = &mut self.durable;
        durable.truncations += 1;
        durable.offset = durable.offset.min(end.offset);
        if durable.segment >= end.segment_base {
            durable.segment = end.segment_base;
            durable.bytes = 0;
        }
        self.first_unsealed = self.first_unsealed.min(end.segment_base);
        self.lower_recovery_point(end.offset);
        self.acks_all.truncate(end.offset);
        self.required.truncate(end.offset);
        self.assert_invariants();
    }

    /// Records that a truncation has left a single empty segment at `end`, and that its file is durable.
    pub(crate) fn restart_at(&mut self, end: LogEnd) {
        self.durable = SyncPoint::at(end, self.truncations());
        self.recovery_point = end.offset;
        self.first_unsealed = end.segment_base;
        self.required = Unsynced::NONE;
    }

    fn assert_invariants(&self) {
        debug_assert!(self.recovery_point <= self.durable.offset, "{self:?}");
        debug_assert!(self.first_unsealed <= self.durable.segment, "{self:?}");
    }
}

impl SyncPoint {
    fn at(end: LogEnd, truncations: u64) -> Self {
        Self { truncations, offset: end.offset, segment: end.segment_base, bytes: end.position }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the end of a log whose records have 10 bytes each.
    fn end(segment: i64, offset: i64) -> LogEnd {
        LogEnd::of_segment(Offset(offset), Offset(segment), 10 * offset.abs_diff(segment))
    }

    fn flush(state: &mut Durability, end: LogEnd) -> FlushPlan {
        let plan = state.begin_flush(end);
        state.end_sync(plan.end);
        plan
    }

    fn synced() -> Durability {
        Durability::new(end(0, 2), DirState::Synced)
    }

    #[test]
    fn a_batch_appended_during_an_fsync_waits_for_the_next() {
        let mut state = synced();
        state.add_acks_all(Offset(2));
        let plan = state.begin_flush(end(0, 4));
        state.add_acks_all(Offset(4));
        assert_eq!(state.first_unsynced_acks_all(), Some(Offset(2)));
        state.end_sync(plan.end);
        assert_eq!(state.first_unsynced_acks_all(), Some(Offset(4)));
        assert_eq!((state.durable().offset, state.recovery_point()), (Offset(4), Offset(2)));
    }

    #[test]
    fn a_commit_starts_where_the_running_one_ends() {
        let mut state = synced();
        let mut commit = |offset| {
            state.require_sync(Offset(offset - 1));
            let range = state.plan_commit(end(0, offset)).unwrap();
            state.set_submitted(range.end);
            range
        };
        let [first, second] = [commit(3), commit(4)];
        assert_eq!(second.start, first.end);
        state.set_submitted(second.start);
        assert_eq!(state.plan_commit(end(0, 4)), Some(second.clone()));
        state.end_sync(first.end);
        assert_eq!(state.first_required(), Offset(3));
        state.end_sync(second.end);
        assert_eq!(state.first_required(), Offset::MAX);
    }

    #[test]
    fn a_commit_needs_durable_directory_entries() {
        let mut state = Durability::new(end(0, 2), DirState::Existing);
        assert_eq!(state.plan_commit(end(0, 3)), None);
        let plan = flush(&mut state, end(0, 3));
        assert!(plan.syncs_dir && plan.syncs_names);
        let range = state.plan_commit(end(0, 5)).unwrap();
        assert_eq!(range.start.bytes..range.end.bytes, 30..50);
        state.mark_names_changed();
        assert_eq!(state.plan_commit(end(0, 5)), None);
    }

    #[test]
    fn rolled_segments_are_fsynced_and_then_sealed() {
        let mut state = synced();
        assert_eq!(state.plan_commit(end(8, 9)), None);
        let plan = flush(&mut state, end(8, 9));
        assert_eq!((plan.first_segment, state.unsealed()), (Offset(0), Offset(0)..Offset(8)));
        assert!(state.has_unwritten_files() && !state.is_sealed(Offset(0)));
        state.end_flush(plan.end, Offset(8));
        assert!(state.is_sealed(Offset(0)) && !state.is_sealed(Offset(8)));
        assert_eq!((state.has_unwritten_files(), state.recovery_point()), (false, Offset(9)));
    }

    #[test]
    fn the_recovery_point_stays_below_the_durable_end() {
        let mut state = synced();
        state.end_flush(state.point_in_durable_segment(end(0, 7)).unwrap(), Offset(0));
        assert_eq!(state.recovery_point(), Offset(2));
    }

    #[test]
    fn a_truncation_unseals_its_segment_and_outdates_earlier_flushes() {
        let mut state = synced();
        let plan = flush(&mut state, end(8, 9));
        state.end_flush(plan.end, Offset(8));
        state.add_acks_all(Offset(9));
        state.truncate(end(0, 1));
        state.end_flush(plan.end, Offset(8));
        assert_eq!((state.durable().offset, state.recovery_point()), (Offset(1), Offset(1)));
        assert!(!state.is_sealed(Offset(0)) && state.first_unsynced_acks_all().is_none());
        assert_eq!(state.plan_commit(end(0, 3)).unwrap().start.bytes, 0);
    }

    #[test]
    fn a_truncation_does_not_skip_the_fsync_of_earlier_segments() {
        let mut state = synced();
        state.truncate(end(8, 9));
        assert_eq!(state.begin_flush(end(8, 9)).first_segment, Offset(0));
    }
}
