//! The write side of a log: the state behind the writer lock, and how it is published to readers.

mod unsynced;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::MutexGuard;
use protocol_codec::{LeaderEpoch, Offset, TopicPartition};

use super::Log;
use super::high_watermark::CommitLimit;
use super::log_end::LogEnd;
use super::role::ReplicaRole;
use crate::lazy_box::{LazyBox, shared_default};
use crate::log::leader_epoch_cache::LeaderEpochCache;
use crate::log::producer_state::ProducerStateManager;
use crate::log::producer_state::verification::Verifications;
use crate::segment::Segment;
pub(super) use unsynced::{
    DirEntriesToSync, DirEntryState, RolledSegments, Unflushed, UnsyncedCommits,
};

/// The mutable state of a log, protected by the writer lock.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) active: Arc<Segment>,
    pub(super) next_offset: Offset,
    pub(super) role: ReplicaRole,
    /// Whether this is a leader that appends only copied batches. It changes only with the role.
    pub(super) is_copying: bool,
    /// The commit position that replication last reported to the log.
    pub(super) committed: CommitLimit,
    /// See [`Log::high_watermark`].
    pub(super) high_watermark: Offset,
    pub(super) producers: LazyBox<ProducerStateManager>,
    pub(super) counted_producers: CountedProducers,
    pub(super) verifications: Verifications,
    /// The leader epoch in which [`Log::check_uploaded_transactions`] has succeeded since the last truncation.
    pub(super) transactions_checked_in: Option<LeaderEpoch>,
    pub(super) epochs: LeaderEpochCache,
    /// Bytes of the active segment that are durable, in its file or in the journal. Earlier segments are either durable
    /// or listed in `rolled`.
    pub(super) durable_bytes: u64,
    /// Number of truncations so far.
    pub(super) truncations: u64,
    /// Number of times that compaction has replaced segments.
    pub(super) replacements: u64,
    pub(super) rolled: RolledSegments,
    pub(super) names: DirEntryState,
    /// The epochs that have records differ from the leader epoch checkpoint file.
    pub(super) epochs_unwritten: bool,
    pub(super) unsynced_commits: UnsyncedCommits,
    pub(super) unflushed: Unflushed,
    pub(super) phase: WriterPhase,
}

shared_default!(ProducerStateManager);

/// One log's part of [`LogContext::producer_count`](super::LogContext::producer_count). It is updated whenever a
/// [`WriterGuard`] is released, so it follows every change of the producer state.
#[derive(Debug, Default)]
pub(super) struct CountedProducers {
    total: Arc<AtomicUsize>,
    own: usize,
}

impl CountedProducers {
    pub(super) fn new(total: &Arc<AtomicUsize>, own: usize) -> Self {
        total.fetch_add(own, Ordering::Relaxed);
        Self { total: Arc::clone(total), own }
    }

    fn set(&mut self, own: usize) {
        if own != self.own {
            // The addition wraps, so it also subtracts.
            self.total.fetch_add(own.wrapping_sub(self.own), Ordering::Relaxed);
            self.own = own;
        }
    }
}

impl Drop for CountedProducers {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Lifecycle state of a log's writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriterPhase {
    Open,
    /// A truncation is in progress, and `producers` still describes the untruncated log. Another lock holder sees this
    /// state only after a failed truncation, which takes the log directory offline.
    Truncating,
    /// Closed or deleted.
    Closed,
}

/// The reason why a log rejects a write.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Unwritable {
    /// A write or an fsync failed in the log directory.
    #[error("log directory {dir} is offline: {reason}")]
    DirOffline { dir: String, reason: String },
    /// The disk does not respond. A later attempt may succeed.
    #[error("log directory {dir} is hung: its disk does not respond")]
    DirHung { dir: String },
    /// The log itself failed.
    #[error("log {log} has failed: {reason}")]
    LogFailed { log: TopicPartition, reason: String },
    /// The log is not a follower in this leader epoch, so the leader's response is stale.
    #[error("{log} is not a follower in leader epoch {}", LeaderEpoch::to_wire(*.epoch))]
    NotFollower { log: TopicPartition, epoch: Option<LeaderEpoch> },
    /// The log was closed or deleted.
    #[error("log {0} is closed")]
    Closed(TopicPartition),
}

/// Guard of the writer lock. Releasing it marks the log as changed. A panic while it is held fails the log, because the
/// state may be inconsistent.
pub(super) struct WriterGuard<'a> {
    log: &'a Log,
    writer: MutexGuard<'a, Writer>,
}

impl std::ops::Deref for WriterGuard<'_> {
    type Target = Writer;
    fn deref(&self) -> &Writer {
        &self.writer
    }
}

impl std::ops::DerefMut for WriterGuard<'_> {
    fn deref_mut(&mut self) -> &mut Writer {
        &mut self.writer
    }
}

impl Drop for WriterGuard<'_> {
    fn drop(&mut self) {
        let producers = self.writer.producers.len();
        self.writer.counted_producers.set(producers);
        self.log.mark_changed();
        if std::thread::panicking() {
            self.log.fail("a thread panicked while writing to it");
        }
    }
}

impl Log {
    pub(super) fn lock_writer(&self) -> WriterGuard<'_> {
        WriterGuard { log: self, writer: self.writer.lock() }
    }

    /// Acquires the lock without marking the log as changed. Returns `None` if the log is hung, or hangs during the wait.
    pub(super) fn writer_unless_hung(&self) -> Option<MutexGuard<'_, Writer>> {
        self.writer.lock_unless(|| self.is_hung())
    }

    fn lock_unless_hung(&self) -> Option<WriterGuard<'_>> {
        Some(WriterGuard { log: self, writer: self.writer_unless_hung()? })
    }

    /// Runs `change` with the lock held, and returns whether it has finished. If the log is hung, `change` becomes a
    /// job, and so runs before the log accepts its next append.
    pub(super) fn change_or_defer(
        self: &Arc<Self>,
        change: impl FnOnce(&Arc<Self>, WriterGuard<'_>) + Send + 'static,
    ) -> bool {
        let Some(writer) = self.lock_unless_hung() else {
            return self.run_job(move |log| change(&log, log.lock_writer())).is_some();
        };
        change(self, writer);
        true
    }

    /// Like [`Log::lock_to_write`], but fails instead of waiting for a hung directory.
    pub(super) fn lock_to_append(&self) -> Result<WriterGuard<'_>, Unwritable> {
        self.check_writable()?;
        let hung = || Unwritable::DirHung { dir: self.dir().path().display().to_string() };
        self.check_open(self.lock_unless_hung().ok_or_else(hung)?)
    }

    /// Acquires the lock, or fails if the log is not writable.
    pub(super) fn lock_to_write(&self) -> Result<WriterGuard<'_>, Unwritable> {
        self.check_writable()?;
        self.check_open(self.lock_writer())
    }

    fn check_open<'a>(&self, writer: WriterGuard<'a>) -> Result<WriterGuard<'a>, Unwritable> {
        if writer.phase == WriterPhase::Closed {
            return Err(Unwritable::Closed(self.topic_partition.clone()));
        }
        Ok(writer)
    }

    pub(super) fn check_writable(&self) -> Result<(), Unwritable> {
        if let Some(reason) = self.failed.get() {
            let (log, reason) = (self.topic_partition.clone(), reason.to_string());
            return Err(Unwritable::LogFailed { log, reason });
        }
        let dir = &self.context().dir;
        if let Some(reason) = dir.offline_reason() {
            return Err(Unwritable::DirOffline { dir: dir.path().display().to_string(), reason });
        }
        Ok(())
    }

    /// Publishes the log end after an append. `last_batch` is the offset and file position of the last batch.
    pub(super) fn publish_end(&self, writer: &mut Writer, last_batch: Option<(Offset, u64)>) {
        let active = &writer.active;
        let mut end = LogEnd::of_segment(writer.next_offset, active.base_offset(), active.size());
        if let Some((offset, position)) = last_batch {
            end.last_batch_offset = offset;
            end.last_batch_position = position;
        }
        assert!(end.last_batch_position <= end.position && end.last_batch_offset <= end.offset);
        self.end.publish(end);
        self.publish_high_watermark(writer);
    }
}

impl Writer {
    pub(super) fn new(active: Arc<Segment>, next_offset: Offset) -> Self {
        Self {
            durable_bytes: active.size(),
            truncations: 0,
            replacements: 0,
            active,
            next_offset,
            role: ReplicaRole::Follower { epoch: None },
            is_copying: false,
            committed: CommitLimit::UpTo(next_offset),
            high_watermark: next_offset,
            producers: LazyBox::default(),
            counted_producers: CountedProducers::default(),
            verifications: Verifications::default(),
            transactions_checked_in: None,
            epochs: LeaderEpochCache::new(),
            rolled: RolledSegments::default(),
            names: DirEntryState::EXISTING,
            epochs_unwritten: false,
            unsynced_commits: UnsyncedCommits::default(),
            unflushed: Unflushed::default(),
            phase: WriterPhase::Open,
        }
    }

    pub(super) fn first_unstable(&self) -> Offset {
        if self.phase == WriterPhase::Truncating {
            return Offset::ZERO;
        }
        self.producers.first_unstable_offset().unwrap_or(Offset::MAX)
    }

    /// Rejects all further writes. Returns `false` if the writer was already closed.
    pub(super) fn close(&mut self) -> bool {
        match self.phase {
            WriterPhase::Open => self.phase = WriterPhase::Closed,
            // Keep the phase, because the producer state is still stale.
            WriterPhase::Truncating => {}
            WriterPhase::Closed => return false,
        }
        true
    }

    /// Records that a batch of `epoch` is appended at `offset`, which is at or after the log end offset.
    pub(super) fn assign_epoch(&mut self, epoch: Option<LeaderEpoch>, offset: Offset) {
        let is_first = self.has_epoch_without_records();
        self.epochs_unwritten |=
            epoch.is_some_and(|epoch| self.epochs.assign(epoch, offset)) || is_first;
    }

    /// Returns whether the latest epoch starts at the log end, because it has no records yet or all were deleted. The
    /// checkpoint file omits such an epoch until its next record.
    fn has_epoch_without_records(&self) -> bool {
        self.epochs.latest().is_some_and(|latest| latest.start_offset >= self.next_offset)
    }

    /// Encodes the leader epoch checkpoint file, which lists only epochs that have records.
    pub(super) fn encode_epochs(&self) -> Vec<u8> {
        self.epochs.encode_before(self.next_offset)
    }

    /// Marks the start of an fsync. Later appends wait for the next one.
    pub(super) fn begin_sync(&mut self) {
        self.unsynced_commits.begin_sync();
        self.unflushed.begin_sync();
    }

    pub(super) fn begin_names_sync(&mut self) -> DirEntriesToSync {
        self.names.begin_sync()
    }
}
