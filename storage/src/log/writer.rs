//! The state behind the writer lock, and the ways to take that lock.
//!
//! | file | contents |
//! |---|---|
//! | `commit_state.rs` | the role and the high watermark |
//! | `durability.rs` | the durable end offset, the recovery point, and the work of the next fsync |
//! | `unflushed.rs` | `flush.messages` and `flush.ms` |

pub(super) mod commit_state;
pub(super) mod durability;
pub(super) mod unflushed;

use std::sync::Arc;

use parking_lot::MutexGuard;
use protocol_codec::{LeaderEpoch, Offset};

use super::lifecycle::Stage;
use super::log_end::LogEnd;
use super::{Log, Unwritable};
use crate::lazy_box::{LazyBox, shared_default};
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::producer_state::ProducerStateManager;
use crate::producer_state::eviction::ProducerCount;
use crate::producer_state::verification::Verifications;
use crate::segment::Segment;
use commit_state::CommitState;
use durability::{DirState, Durability, FlushPlan};
use unflushed::Unflushed;

/// The mutable state of a log, protected by the writer lock. Readers see the copies in `offsets.rs`.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) active: Arc<Segment>,
    pub(super) next_offset: Offset,
    pub(super) commit: CommitState,
    pub(super) durability: Durability,
    pub(super) unflushed: Unflushed,
    pub(super) epochs: LeaderEpochCache,
    /// The last offset that was dropped from `epochs`, and its epoch. It is not stored.
    pub(super) last_dropped: Option<(Offset, LeaderEpoch)>,
    /// The start of `epochs` after they were last restored. The bucket has no earlier ones.
    pub(super) restored_epochs_start: Offset,
    pub(super) producers: LazyBox<ProducerStateManager>,
    /// A truncation is in progress, and `producers` still describes the untruncated log. Another lock holder sees this
    /// only after a failed truncation, which takes the log directory offline.
    pub(super) has_stale_producers: bool,
    pub(super) counted_producers: CountedProducers,
    pub(super) verifications: Verifications,
    /// Number of times that compaction has replaced segments.
    pub(super) replacements: u64,
}

shared_default!(ProducerStateManager);

/// One log's part of [`LogContext::producer_count`](super::LogContext::producer_count). It is updated whenever a
/// [`WriterGuard`] is released, so it follows every change of the producer state.
#[derive(Debug, Default)]
pub(super) struct CountedProducers {
    total: Arc<ProducerCount>,
    own: usize,
}

impl CountedProducers {
    pub(super) fn new(total: &Arc<ProducerCount>, own: usize) -> Self {
        total.replace(0, own);
        Self { total: Arc::clone(total), own }
    }

    fn set(&mut self, own: usize) {
        if own != self.own {
            self.total.replace(self.own, own);
            self.own = own;
        }
    }
}

impl Drop for CountedProducers {
    fn drop(&mut self) {
        self.set(0);
    }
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

    pub(super) fn lock_unless_hung(&self) -> Option<WriterGuard<'_>> {
        Some(WriterGuard { log: self, writer: self.writer_unless_hung()? })
    }

    /// Runs `change` with the lock held, and returns whether it has finished. If the log is hung, `change` becomes a
    /// job, and so runs before the log accepts its next append.
    pub(super) fn change_or_defer(
        self: &Arc<Self>,
        change: impl Fn(&Arc<Self>, WriterGuard<'_>) + Copy + Send + 'static,
    ) -> bool {
        // The caller may hold a lock that an earlier job needs, so it must not wait if the directory has just resumed.
        loop {
            if let Some(writer) = self.lock_unless_hung() {
                change(self, writer);
                return true;
            }
            let log = Arc::clone(self);
            if self.job_dir().io().defer_if_hung(move || change(&log, log.lock_writer())) {
                return false;
            }
        }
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
        if self.lifecycle.stage() != Stage::Open {
            self.check_writable()?;
            return Err(Unwritable::Closed(self.topic_partition.clone()));
        }
        Ok(writer)
    }
}

impl Writer {
    /// Returns the state of a log whose records are all durable.
    pub(super) fn new(
        active: Arc<Segment>,
        next_offset: Offset,
        high_watermark: Offset,
        dir: DirState,
    ) -> Self {
        let end = LogEnd::of_segment(next_offset, active.base_offset(), active.size());
        Self {
            active,
            next_offset,
            commit: CommitState::new(high_watermark),
            durability: Durability::new(end, dir),
            unflushed: Unflushed::default(),
            epochs: LeaderEpochCache::new(),
            last_dropped: None,
            restored_epochs_start: Offset::ZERO,
            producers: LazyBox::default(),
            has_stale_producers: false,
            counted_producers: CountedProducers::default(),
            verifications: Verifications::default(),
            replacements: 0,
        }
    }

    #[inline]
    pub(super) fn end(&self) -> LogEnd {
        LogEnd::of_segment(self.next_offset, self.active.base_offset(), self.active.size())
    }

    /// Returns [`ProducerStateManager::first_unstable_offset`], or [`Offset::MAX`] if there is none.
    pub(super) fn first_unstable(&self) -> Offset {
        if self.has_stale_producers {
            return Offset::ZERO;
        }
        self.producers.first_unstable_offset().unwrap_or(Offset::MAX)
    }

    /// Records that a batch of `epoch` is appended at `offset`, which is at or after the log end offset.
    pub(super) fn assign_epoch(&mut self, epoch: Option<LeaderEpoch>, offset: Offset) {
        let is_first = self.has_epoch_without_records();
        if epoch.is_some_and(|epoch| self.epochs.assign(epoch, offset)) || is_first {
            self.durability.mark_epochs_changed();
        }
    }

    /// Returns the offset from which the leader epochs are known.
    pub(super) fn epochs_start(&self) -> Offset {
        self.epochs.entries().first().map_or(self.next_offset, |first| first.start_offset)
    }

    /// Drops the leader epochs below `start_offset`.
    pub(super) fn truncate_epochs_from_start(&mut self, start_offset: Offset) {
        let last = start_offset - 1;
        if let Some(epoch) = self.epochs.epoch_for_offset(last) {
            self.last_dropped = Some((last, epoch));
        }
        if self.epochs.truncate_from_start(start_offset) {
            self.durability.mark_epochs_changed();
        }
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

    /// Starts an fsync of the log's own files. Later appends wait for the next one.
    pub(super) fn begin_flush(&mut self) -> FlushPlan {
        self.unflushed.clear();
        self.durability.begin_flush(self.end())
    }
}
