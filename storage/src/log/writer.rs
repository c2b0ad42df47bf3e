//! The writer lock, and the steps that need it: writing batches, rolling, and publishing the offsets.

use std::io::IoSlice;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use protocol_codec::{LeaderEpoch, Offset, ProducerId};
use storage_types::{Durability, LogConfig};

use super::Log;
use crate::append_rules::error::AppendError;
use crate::append_rules::fetched::{FetchedBatch, size_of};
use crate::append_rules::roll::{Origin, RollPolicy};
use crate::leader_epoch_cache::EpochEndOffset;
use crate::lock::{Mutex, MutexGuard, rank};
use crate::log_state::commit_state::ReplicaRole;
use crate::log_state::lifecycle::{Stage, Unwritable};
use crate::log_state::snapshot::LogSnapshot;
use crate::log_state::waiters::{AdvancedOffset, CommitWaiters, Notifications};
use crate::log_state::{LogState, durability};
use crate::partition_dir::removal::remove_segment;
use crate::producer_state::{ProducerStateEntry, ProducerStateManager};
use crate::producers;
use crate::segment::{BatchInfo, Segment, SegmentError};

/// The guard of the writer lock. Releasing it marks the log as changed. A panic while it is held fails the log, because the
/// state may be inconsistent.
pub(super) struct Writer<'a> {
    log: &'a Log,
    state: MutexGuard<'a, LogState, rank::Writer>,
}

impl Deref for Writer<'_> {
    type Target = LogState;

    fn deref(&self) -> &LogState {
        &self.state
    }
}

impl DerefMut for Writer<'_> {
    fn deref_mut(&mut self) -> &mut LogState {
        &mut self.state
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        let producers = self.state.producers.len();
        self.state.counted_producers.set(producers);
        self.log.set_changed(true);
        if std::thread::panicking() {
            self.log
                .lifecycle
                .fail(&self.log.topic_partition, "a thread panicked while writing to it");
        }
    }
}

impl Log {
    /// Returns a consistent copy of the state. It waits for a running append.
    pub(crate) fn snapshot(&self) -> LogSnapshot {
        snapshot_of(self, &self.state.lock())
    }

    /// Like [`Log::snapshot`], but returns `None` if the log is hung, or hangs during the wait.
    pub(crate) fn snapshot_unless_hung(&self) -> Option<LogSnapshot> {
        self.state.lock_unless(|| self.is_hung()).map(|state| snapshot_of(self, &state))
    }

    /// Runs `read` on the producer state, which is too large for a [`LogSnapshot`]. Appends wait meanwhile, so `read` cannot
    /// borrow the log.
    pub(crate) fn with_producers<T>(
        &self,
        read: impl FnOnce(&ProducerStateManager) -> T + 'static,
    ) -> T {
        read(&self.state.lock().producers)
    }

    /// Runs `change` on the producer state, unless the log has never had a producer, or is hung and `may_block` is not set.
    /// It must only charge, age or remove producers.
    pub(crate) fn update_producers(
        &self,
        may_block: bool,
        change: impl FnOnce(&mut ProducerStateManager),
    ) {
        let Some(mut state) = self.state.lock_unless(|| !may_block && self.is_hung()) else {
            return;
        };
        if let Some(producers) = state.producers.allocated_mut() {
            change(producers);
            let count = producers.len();
            state.counted_producers.set(count);
        }
    }

    /// Returns whether the directory is hung and the writer lock is held, in which case the methods that read
    /// producers or leader epochs would block. Reading records does not take the lock.
    pub fn is_blocked(&self) -> bool {
        self.is_hung() && self.state.try_lock().is_none()
    }

    /// Returns a copy of the state of all producers, or `None` if a hung disk blocks the log.
    pub fn active_producers(&self) -> Option<Vec<ProducerStateEntry>> {
        let state = self.state.try_lock().or_else(|| self.state.lock_unless(|| self.is_hung()))?;
        Some(state.producers.active_producers().cloned().collect())
    }

    /// Returns a copy of one producer's state, if there is any.
    pub fn producer(&self, producer_id: ProducerId) -> Option<ProducerStateEntry> {
        self.state.lock().producers.entry(producer_id).cloned()
    }

    /// Returns the leader epoch of the batch at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.state.lock().epochs.epoch_for_offset(offset)
    }

    /// Returns the end offset of `epoch`, for OffsetForLeaderEpoch, or `None` if the epoch is unknown. On a
    /// copying leader, every epoch after that of the last batch ends at the log end offset.
    ///
    /// The result is only an upper bound if [`crate::tiering::is_epoch_end_unknown`], so a leader must check that first.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        self.state.lock().end_offset_for_epoch(epoch)
    }

    /// Returns the epoch in which this replica is the leader, even if it has resigned, or `None` on a follower.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.state.lock().commit.leader_epoch()
    }
}

impl<'a> Writer<'a> {
    /// Takes the lock, even if the log is closed or has failed.
    pub(super) fn lock(log: &'a Log) -> Self {
        Self { log, state: log.state.lock() }
    }

    /// Takes the lock. Returns `None` if the log is hung, or hangs during the wait.
    #[inline]
    pub(super) fn unless_hung(log: &'a Log) -> Option<Self> {
        Some(Self { log, state: log.state.lock_unless(|| log.is_hung())? })
    }

    /// Takes the lock, or fails if the log is not open.
    pub(super) fn to_write(log: &'a Log) -> Result<Self, Unwritable> {
        log.check_writable()?;
        Self::lock(log).if_open()
    }

    /// Like [`Self::to_write`], but fails instead of waiting for a hung directory.
    #[inline]
    pub(super) fn to_append(log: &'a Log) -> Result<Self, Unwritable> {
        log.check_writable()?;
        let hung = || Unwritable::DirHung { dir: log.dir().path().display().to_string() };
        Self::unless_hung(log).ok_or_else(hung)?.if_open()
    }

    #[inline]
    fn if_open(self) -> Result<Self, Unwritable> {
        if self.log.lifecycle.stage() != Stage::Open {
            self.log.check_writable()?;
            return Err(Unwritable::Closed(self.log.topic_partition.clone()));
        }
        Ok(self)
    }

    /// Fails unless this replica is a follower in `epoch`, which fences the data of an earlier leader.
    pub(super) fn if_following(self, epoch: Option<LeaderEpoch>) -> Result<Self, Unwritable> {
        if self.commit.role() != (ReplicaRole::Follower { epoch }) {
            return Err(Unwritable::NotFollower { log: self.log.topic_partition.clone(), epoch });
        }
        Ok(self)
    }

    /// Rolls a new segment if `batch` must not go into the active one.
    #[inline]
    pub(super) fn roll_if_due(
        &mut self,
        config: &LogConfig,
        batch: &BatchInfo,
        origin: Origin,
        now_ms: i64,
    ) {
        let policy = RollPolicy { partition: &self.log.topic_partition, config };
        if policy.is_due(&self.active, batch, origin, now_ms) {
            self.roll();
        }
    }

    /// Starts a new segment at the log end offset. It succeeds on a full disk, because the producer snapshot is optional
    /// and the next append creates the file.
    pub(super) fn roll(&mut self) {
        let files = self.log.files();
        let old = Arc::clone(&self.active);
        if old.base_offset() == self.next_offset {
            assert_eq!(old.size(), 0, "a segment with batches ends after its base offset");
            return;
        }
        let mut segments = Vec::clone(&self.log.segments.load());
        if old.size() == 0 {
            // The empty segment's base offset will never be used.
            segments.pop();
            if let Err(error) = remove_segment(files.fs(), &old) {
                tracing::warn!(segment = %old, %error, "Failed to remove an empty segment");
            }
        } else {
            files.write_producer_snapshot(self);
        }
        segments.push(files.new_segment(self.next_offset));
        self.set_segments(segments);
        self.publish_end(None);
        // Flush the old segment and its indexes in the background.
        self.log.request_sync();
    }

    /// Replaces the segment list, and returns the old one. The last segment becomes active.
    pub(super) fn set_segments(&mut self, segments: Vec<Arc<Segment>>) -> Arc<Vec<Arc<Segment>>> {
        if let Some(last) = segments.last() {
            self.active = Arc::clone(last);
        }
        self.log.segments.swap(Arc::new(segments))
    }

    /// Loads the active segment's transaction index, so that an entry can be added.
    pub(super) fn prepare_for_marker(&self) -> Result<(), SegmentError> {
        let files = self.log.files();
        let segments = self.log.segments.load();
        producers::ensure_txn_index(
            files.fs(),
            files.path(),
            &segments,
            segments.len().saturating_sub(1),
        )?;
        self.active.make_aborted_writable().map_err(|error| self.active.io_error(error))
    }

    /// Appends as many of the fetched `batches` as fit into one segment, with one write. `bytes` starts with the first
    /// batch. Returns the appended batches and the number of their records.
    pub(super) fn append_run<'b>(
        &mut self,
        batches: &'b [FetchedBatch],
        bytes: &[u8],
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<(&'b [FetchedBatch], u64), AppendError> {
        let mut infos = batches.iter().map(|batch| batch.info);
        let Some(first) = infos.next() else { return Ok((batches, 0)) };
        self.roll_if_due(config, &first, Origin::Copy, now_ms);
        let policy = RollPolicy { partition: &self.log.topic_partition, config };
        let (run, _) =
            batches.split_at(1 + policy.count_fitting_after(&first, &self.active, infos, now_ms));

        let previous_end = self.log.log_end_offset();
        if run.iter().any(|batch| batch.marker.is_some()) {
            self.prepare_for_marker()?;
        }
        let infos: Vec<_> = run.iter().map(|batch| batch.info).collect();
        let mut parts = [IoSlice::new(bytes.get(..size_of(run)).unwrap_or_default())];
        self.log.files().write_parts(self, &mut parts, &infos, config)?;
        run.iter().for_each(|batch| self.apply_fetched_batch(batch));
        let records = self.note_unflushed(run, now_ms);
        self.sync_if_required(previous_end, config);
        self.publish_end(
            infos.last().map(|last| (last.base_offset, self.active.size() - last.size)),
        );
        Ok((run, records))
    }

    /// Queues an fsync if the config requires one before the new batches from `offset` on are acknowledged. They must not
    /// be published yet.
    #[inline]
    pub(super) fn sync_if_required(&mut self, offset: Offset, config: &LogConfig) {
        if config.durability == Durability::Fsync
            || self.unflushed.is_full(config)
            || self.commit.commits_only_durable()
        {
            self.durability.require_sync(offset);
            self.log.request_sync();
        }
    }

    /// Schedules `flush.ms` after an append.
    #[inline]
    pub(super) fn after_append(&mut self, bytes: u64, config: &LogConfig, now_ms: i64) {
        self.log.context().dir.note_appended(bytes);
        if let Some(due_ms) = self.unflushed.schedule(config.flush_delay_ms(), now_ms) {
            self.log.context().sync_queue.timer().add(due_ms, self.log.this.clone());
        }
    }

    /// Publishes the log end and the high watermark. `last_batch` is the offset and file position of an appended batch.
    #[inline]
    pub(super) fn publish_end(&mut self, last_batch: Option<(Offset, u64)>) {
        self.log.offsets.publish_end(self, last_batch);
        self.publish_high_watermark();
    }

    /// Advances the high watermark as far as possible, and publishes it.
    #[inline]
    pub(super) fn publish_high_watermark(&mut self) {
        let log = self.log;
        if let Err(violation) = log.offsets.publish_high_watermark(self, &log.topic_partition) {
            log.lifecycle.violate(&log.topic_partition, &violation);
        }
    }

    /// Applies `change` to the durable part of the log, and publishes the result.
    pub(super) fn update_durability(&mut self, change: impl FnOnce(&mut durability::Durability)) {
        change(&mut self.durability);
        self.log.offsets.publish_durability(self);
    }

    /// Releases the lock after the high watermark or the durable end offset has been published, and returns the callbacks
    /// that are due. `before` is the previous high watermark.
    pub(super) fn complete_waiters(self, before: Offset) -> Notifications {
        let log = self.log;
        let has_advanced = log.high_watermark() > before;
        let mut waiters = log.waiters.lock();
        waiters.set_sole_replica(self.commit.is_sole_replica());
        drop(self);
        waiters.complete(log.high_watermark(), log.durable_end(), has_advanced)
    }

    /// Deletes the local records before `offset`. Their segments stay until retention removes them.
    pub(super) fn advance_start(&mut self, offset: Offset) {
        assert!(offset <= self.next_offset, "the log start offset exceeds the log end offset");
        if offset > self.log.start.get().local() {
            self.log.start.update(|offsets| offsets.advance_local(offset));
            self.on_start_changed();
        }
    }

    /// Drops the leader epochs below the log start offset, and calls the listener.
    pub(super) fn on_start_changed(&mut self) {
        let log = self.log;
        let local = log.stored_start_offset();
        let remote = || log.remote().map_or(Offset::ZERO, |range| range.start_offset.min(local));
        self.truncate_epochs_from_start(if log.is_tiered() { remote() } else { local });
        notify_start_listener(&log.waiters);
    }
}

/// Returns a snapshot of `log`, whose locked state is `state`.
pub(super) fn snapshot_of(log: &Log, state: &LogState) -> LogSnapshot {
    LogSnapshot::new(state, log.segment_list(), log.start.get())
}

/// Reports that the log start offset has advanced.
pub(super) fn notify_start_listener(waiters: &Mutex<CommitWaiters, rank::CommitWaiters>) {
    let listener = waiters.lock().listener();
    if let Some(listener) = listener {
        listener(AdvancedOffset::LogStart);
    }
}
