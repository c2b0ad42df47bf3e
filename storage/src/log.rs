//! The log of one partition (Kafka's `UnifiedLog`): a sequence of segments, of which the last is active.
//!
//! The fields of a [`Log`] are private to this module. Retention, compaction, truncation, repair, recovery, moves and
//! tiering are its siblings. They read [`LogSegments`] and a [snapshot](Log::snapshot) of the state, and request a
//! [`SegmentChange`](crate::segment_change::SegmentChange).
//!
//! | file | contents |
//! |---|---|
//! | this one | the fields, the offsets, and reading |
//! | `append.rs`, `writer.rs` | appending and rolling, and the writer lock |
//! | `replica.rs` | the role, the high watermark and the log start offset, which replication changes |
//! | `flush.rs` | fsyncs, and closing the log |
//! | `maintenance.rs` | applying a change |
//!
//! A read of recent records takes the writer lock only if it fails during a move. Any other read takes it briefly, for the
//! leader epochs.
//!
//! Invariants:
//!
//! - `log_start_offset <= durable_end <= log_end_offset` and `high_watermark <= log_end_offset`.
//! - Records before the last stable offset are committed and belong to no open transaction.
//! - If this is the only in-sync replica, the high watermark passes an `acks=all` batch only once it is durable.
//! - There is at least one segment, base offsets increase, and only the active segment may be empty.
//! - Nothing is written after a failed fsync, or a failed write that could not be undone (see [`LogDir`]).

mod append;
mod flush;
mod maintenance;
mod replica;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod writer;

pub use flush::CloseError;
pub(crate) use maintenance::{FrozenLog, LoadedLog, Maintenance};
pub use replica::DeleteRecordsError;
pub(crate) use replica::on_start_checkpointed;

use std::fmt;
use std::ops::{Deref, Range};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::{ArcSwap, Guard};
use protocol_codec::{Offset, TopicPartition, Uuid};
use storage_types::{AbortedTxn, LogConfig};

use crate::commit::target::{QueueState, SyncTarget};
use crate::data_dirs::log_dir::LogDir;
use crate::fs::Fs;
use crate::journal::{Journal, PartitionKey};
use crate::lazy_box::LazyBox;
use crate::leader_epoch_cache::LeaderEpochCache;
use crate::lock::{IoMutex, Mutex, RwLock, rank};
use crate::log_segments::transactions::CommittedRead;
use crate::log_segments::verify::BatchRules;
use crate::log_segments::{LogSegments, LogSlices, ReadError};
use crate::log_state::checkpoint::CheckpointState;
use crate::log_state::durability::DirState;
use crate::log_state::first_dirty::FirstDirtyOffset;
use crate::log_state::lifecycle::{Lifecycle, Stage, Unwritable};
use crate::log_state::published::PublishedOffsets;
use crate::log_state::start::LogStart;
use crate::log_state::start_offsets::{RemoteRange, StartOffsets};
use crate::log_state::stored_offsets::StoredOffsets;
use crate::log_state::views::{AtomicView, ReplicationView};
use crate::log_state::waiters::CommitWaiters;
use crate::log_state::{CountedProducers, LogState};
use crate::partition_dir::PartitionDir;
use crate::partition_dir::location::{Location, LogContext, LogLocation};
use crate::partition_dir::removal::DeletedFiles;
use crate::segment::{Segment, SegmentError};

/// The log of one partition.
pub struct Log {
    this: Weak<Self>,
    topic_partition: TopicPartition,
    /// Identifies the log in `partition.metadata` and in the journal. Some old Kafka logs have no topic ID.
    topic_id: OnceLock<Uuid>,
    location: LogLocation,
    config: ArcSwap<LogConfig>,
    view: AtomicView,

    segments: ArcSwap<Vec<Arc<Segment>>>,
    offsets: PublishedOffsets,
    start: LogStart,
    first_dirty_offset: FirstDirtyOffset,
    lifecycle: Lifecycle,
    /// Whether the log is in its directory's list of changed logs. The log is listed after any change of its state or
    /// config, and while it has a deadline.
    is_changed: AtomicBool,
    queue_state: QueueState,
    deleted_files: DeletedFiles,
    checkpoint: Mutex<LazyBox<CheckpointState>>,

    /// Held while files other than the active segment are written, renamed or removed. A commit never waits for it.
    maintenance_lock: IoMutex<(), rank::Maintenance>,
    /// Held from the start of an fsync until its result is published, which a truncation would make wrong. Commits share it.
    sync_lock: RwLock<(), rank::LogSync>,
    /// Held while a segment is fsynced or written back, because the kernel reports an error to only one caller.
    file_lock: IoMutex<(), rank::LogFiles>,
    /// The writer lock, which is held for an append and for each change of the state, but not during a commit's fsync.
    state: IoMutex<LogState, rank::Writer>,
    /// Never held during I/O, so that requests can fail while the disk hangs.
    waiters: Mutex<CommitWaiters, rank::CommitWaiters>,
}

/// A log during one job of its log directory. The functions that truncate or repair a log take this type, so they cannot
/// block their caller on a hung disk, or be overtaken by a later change. See docs/internals/storage.md#hung-disks.
#[derive(Clone, Copy, Debug)]
pub struct LogJob<'a>(pub(crate) &'a Arc<Log>);

impl Deref for LogJob<'_> {
    type Target = Arc<Log>;

    fn deref(&self) -> &Arc<Log> {
        self.0
    }
}

impl Log {
    /// Creates an empty log in memory. The first append creates its directory, `partition.metadata` and segment.
    pub fn create(
        context: impl Into<Arc<LogContext>>,
        topic_partition: TopicPartition,
        topic_id: Uuid,
        path: &Path,
        config: impl Into<Arc<LogConfig>>,
    ) -> Arc<Self> {
        let context: Arc<LogContext> = context.into();
        let segment_dir = context.segment_dir(&Arc::from(path));
        let active = Arc::new(Segment::new(Arc::clone(&segment_dir), Offset::ZERO));
        let state =
            LogState::new(Arc::clone(&active), Offset::ZERO, Offset::ZERO, DirState::Missing);
        let location = Location { context, segment_dir };
        let log = assemble(location, topic_partition, config.into(), vec![active], state);
        log.set_topic_id(topic_id);
        log
    }

    /// Returns the topic and partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// Returns the topic ID, if the log has one.
    pub(crate) fn topic_id(&self) -> Option<Uuid> {
        self.topic_id.get().copied()
    }

    /// Sets the topic ID, unless the log has one. A loaded log gets it from its `partition.metadata`.
    pub(crate) fn set_topic_id(&self, topic_id: Uuid) {
        if self.topic_id.set(topic_id).is_ok()
            && let Some((_, key)) = self.journal()
        {
            self.context().sync_queue.register(key, self.this.clone());
        }
    }

    /// Returns the directory's journal and this log's key in it.
    pub(crate) fn journal(&self) -> Option<(&Arc<Journal>, PartitionKey)> {
        let journal = self.context().sync_queue.journal()?;
        let topic_id = self.topic_id.get().copied().filter(|id| !id.is_zero())?;
        Some((journal, PartitionKey { topic_id, partition: self.topic_partition.partition }))
    }

    /// Returns the state that the logs of this log's directory share.
    #[inline]
    pub fn context(&self) -> &Arc<LogContext> {
        &self.location.get().context
    }

    /// Returns the partition directory.
    pub fn path(&self) -> &Path {
        self.files().path()
    }

    /// Returns the log directory that contains this log.
    pub fn dir(&self) -> &Arc<LogDir> {
        &self.context().dir
    }

    pub(crate) fn fs(&self) -> &dyn Fs {
        &*self.context().fs
    }

    #[inline]
    fn files(&self) -> PartitionDir<'_> {
        PartitionDir {
            location: self.location.get(),
            partition: &self.topic_partition,
            topic_id: &self.topic_id,
            start: &self.start,
        }
    }

    /// Returns the current config. The guard avoids writing to the reference count, which all logs of a topic share.
    pub fn config(&self) -> Guard<Arc<LogConfig>> {
        self.config.load()
    }

    /// Replaces the config. It takes effect with the next append or tick.
    pub fn update_config(&self, config: impl Into<Arc<LogConfig>>) {
        self.config.store(config.into());
        self.set_changed(true);
    }

    /// Returns the view of the last [`Log::set_view`], or the default.
    #[inline]
    pub fn view(&self) -> ReplicationView {
        self.view.load()
    }

    /// Replaces the view. It takes no lock, so it does not wait for a hung directory. A caller that derives `view` from
    /// [`Log::view`] must exclude the other callers.
    pub fn set_view(&self, view: ReplicationView) {
        self.view.store(view);
    }

    /// Returns the offset of the next record to be appended.
    pub fn log_end_offset(&self) -> Offset {
        self.offsets.log_end_offset()
    }

    /// Returns the high watermark: the offset below which records are committed and visible to consumers.
    pub fn high_watermark(&self) -> Offset {
        self.offsets.high_watermark()
    }

    /// Returns the last stable offset (LSO), the limit for `read_committed` consumers. It never exceeds the
    /// [`Log::high_watermark`] read at the start of the call.
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.high_watermark();
        let first_unstable = self.offsets.first_unstable();
        high_watermark.min(first_unstable.max(self.log_start_offset()))
    }

    /// Returns the offset below which all records are on stable storage, in a segment or in the journal.
    pub fn durable_end(&self) -> Offset {
        self.offsets.durable_end()
    }

    /// Returns the offset up to which a follower may acknowledge its records. It is the log end offset, unless
    /// `barnabas.durability=fsync` or `flush.messages` requires an fsync that has not completed.
    pub fn acknowledgeable_end(&self) -> Offset {
        self.offsets.acknowledgeable_end()
    }

    /// Returns the offset below which records, indexes and leader epochs are durable in the log's own files and need no
    /// recovery. It is stored in `recovery-point-offset-checkpoint`.
    pub(crate) fn recovery_point(&self) -> Offset {
        self.offsets.recovery_point()
    }

    /// Returns the first readable offset, which may be in the bucket.
    #[inline]
    pub fn log_start_offset(&self) -> Offset {
        // Read the end first: a truncation lowers the start offsets before the log grows again.
        self.log_end_offset().min(self.start.log_start())
    }

    /// Returns the first offset that [`Log::read`] serves. It is at least the log start offset.
    #[inline]
    pub fn local_log_start_offset(&self) -> Offset {
        self.log_end_offset().min(self.start.local_log_start())
    }

    /// Returns the offset below which no record reappears after a crash. It is at most the log start offset, and reaches
    /// it with the next [`crate::LogManager::checkpoint_log_start_offsets`].
    #[inline]
    pub fn durable_start_offset(&self) -> Offset {
        self.log_start_offset().min(self.start.durable_start())
    }

    /// Returns the offset below which tombstones and transaction markers may be missing, or zero.
    #[inline]
    pub fn removal_offset(&self) -> Offset {
        self.start.removal()
    }

    /// Returns the range that [`Log::set_remote`] has set.
    #[inline]
    pub fn remote(&self) -> Option<RemoteRange> {
        self.start.remote()
    }

    /// Returns the start offset of the local data regardless of the remote range. Checkpoints store this offset.
    pub(crate) fn stored_start_offset(&self) -> Offset {
        self.log_end_offset().min(self.start.get().local())
    }

    /// Returns a consistent copy of the offsets that determine where the log starts.
    pub(crate) fn start_offsets(&self) -> StartOffsets {
        self.start.get()
    }

    /// Returns whether `remote.storage.enable` is set or the bucket has records of this log.
    pub fn is_tiered(&self) -> bool {
        self.config().remote_storage_enable || self.remote().is_some_and(|r| r.has_records())
    }

    /// Returns the first offset that has not been compacted, or `None` if the log has never been cleaned and has never
    /// fetched compacted records.
    pub fn first_dirty_offset(&self) -> Option<Offset> {
        self.first_dirty_offset.get()
    }

    /// Sets the first offset that has not been compacted.
    pub fn set_first_dirty_offset(&self, offset: Offset) {
        self.first_dirty_offset.set(offset);
    }

    /// Records that another replica may have been compacted, without declaring any record clean. The first upload to
    /// tiered storage depends on this, even after `cleanup.policy` has changed.
    pub fn mark_compacted(&self) {
        self.first_dirty_offset.raise(self.stored_start_offset());
    }

    /// Reads or changes the progress of the log's checkpoints. `access` must not call the log.
    pub(crate) fn with_checkpoint<T>(
        &self,
        access: impl FnOnce(&mut LazyBox<CheckpointState>) -> T,
    ) -> T {
        access(&mut self.checkpoint.lock())
    }

    /// Returns a snapshot of the segment list.
    pub(crate) fn segment_list(&self) -> Arc<Vec<Arc<Segment>>> {
        self.segments.load_full()
    }

    /// Returns the total size of all segments in bytes.
    pub fn size(&self) -> u64 {
        self.segments.load().iter().map(|segment| segment.size()).sum()
    }

    /// Returns the base offsets of all segments.
    pub fn segment_offsets(&self) -> Vec<Offset> {
        self.segments.load().iter().map(|segment| segment.base_offset()).collect()
    }

    /// Runs `operation` on the current segments. Retries if it fails and the list has changed, because the files of removed
    /// or moved segments can no longer be opened.
    #[inline]
    pub(crate) fn with_segments<T, E>(
        &self,
        operation: impl Fn(LogSegments<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        loop {
            let list = self.segments.load();
            let end = self.offsets.end();
            let is_outdated = || !Arc::ptr_eq(&list, &self.segments.load());
            if list.last().is_some_and(|last| last.base_offset() != end.segment_base)
                && is_outdated()
            {
                continue;
            }
            let found = operation(LogSegments::new(self.files(), &list, end, &LogRules(self)));
            if found.is_ok() {
                return found;
            }
            self.await_switch();
            if !is_outdated() {
                return found;
            }
        }
    }

    /// Waits for a running switch to another log directory, and returns a counter that changes with every switch. The
    /// old files cannot be opened during a switch, so a failed file access must call this before it counts as an error.
    pub(crate) fn await_switch(&self) -> u64 {
        let switches = self.location.switches();
        if switches.is_multiple_of(2) {
            switches
        } else {
            let _switch_has_ended = self.state.lock();
            self.location.switches()
        }
    }

    /// Reads up to `max_bytes`, from the batch that contains `offset` up to `upper_bound`. If the first batch exceeds
    /// `max_bytes`, it is returned only with `min_one_batch`. A read of many small segments can end earlier.
    ///
    /// The result is empty if `offset` is at or after `upper_bound`. Batches that this process has not written recently
    /// are verified, and the result ends before an invalid one.
    ///
    /// # Errors
    /// `OffsetOutOfRange` if `offset` is outside the log; `Remote` if it is below the local log start offset;
    /// `Segment` on an I/O error or corruption.
    pub fn read(
        &self,
        offset: Offset,
        max_bytes: usize,
        upper_bound: Offset,
        min_one_batch: bool,
    ) -> Result<LogSlices, ReadError> {
        let read = self
            .with_segments(|segments| segments.read(offset, max_bytes, upper_bound, min_one_batch));
        read.map(|(slices, _)| slices)
    }

    /// Like [`Log::read`] up to the log end offset, but omits a partial last batch, which the reader would fetch again.
    /// This costs an index lookup if the read reaches `max_bytes`.
    ///
    /// # Errors
    /// The errors of [`Log::read`].
    pub fn read_whole_batches(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<LogSlices, ReadError> {
        self.with_segments(|segments| segments.read_whole_batches(offset, max_bytes, min_one_batch))
    }

    /// Like [`Log::read`], for `read_committed` consumers.
    ///
    /// # Errors
    /// The errors of [`Log::read`].
    pub fn read_committed(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> Result<CommittedRead, ReadError> {
        let bound = self.last_stable_offset();
        self.with_segments(|segments| {
            segments.read_committed(offset, max_bytes, bound, min_one_batch)
        })
    }

    /// Returns the aborted transactions that overlap `from..to`, sorted by first offset. The result is complete below
    /// the last stable offset, from the local log start offset on.
    ///
    /// # Errors
    /// Fails if an index can be neither read nor rebuilt.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTxn>, SegmentError> {
        self.with_segments(|segments| segments.aborted_transactions(from, to))
    }

    /// Returns the reason why the log or its directory rejects writes and fsyncs, if it does.
    pub fn failure(&self) -> Option<Unwritable> {
        self.check_writable().err()
    }

    /// Fails if the log has failed, was deleted, or is in an offline directory.
    #[inline]
    fn check_writable(&self) -> Result<(), Unwritable> {
        self.lifecycle.check(&self.topic_partition, self.dir())
    }

    /// Returns whether this log has failed or was deleted, regardless of the state of its directory.
    #[inline]
    pub fn has_failed(&self) -> bool {
        self.lifecycle.stage() >= Stage::Failed
    }

    /// Returns whether the log has been closed or deleted.
    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.lifecycle.stage(), Stage::Closed | Stage::Deleted)
    }

    /// Returns whether a disk that does not respond may block this log. It then rejects appends, and queues other changes.
    pub fn is_hung(&self) -> bool {
        self.location.hung_dir().is_some()
    }

    /// Runs `job` on another thread, after the earlier jobs of the log directory, and returns its result.
    ///
    /// Returns `None` if `job` panics, or as soon as the directory is hung. In the second case `job` still runs, before
    /// the directory accepts appends again, so it must check its preconditions itself. A job must not start another one.
    pub fn run_job<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(LogJob<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let log = Arc::clone(self);
        self.job_dir().io().run_job(move || job(LogJob(&log)))
    }

    /// Returns the directory that runs the jobs of this log. During a move, a hang of either directory holds them back.
    pub(crate) fn job_dir(&self) -> &Arc<LogDir> {
        self.location.hung_dir().unwrap_or(self.dir())
    }

    /// Runs periodic work: applies a newly set `flush.ms`, and deletes files whose delay has elapsed (immediately on a
    /// full disk).
    pub fn tick(&self, now_ms: i64) {
        let next_flush_ms = self.flush_if_due(now_ms);
        self.deleted_files.remove_due(self.fs(), now_ms, self.dir().needs_space());
        if next_flush_ms.is_some() || !self.deleted_files.is_empty() {
            self.set_changed(true);
        }
    }

    /// Sets whether the log manager's next tick must visit this log. The manager passes `false` before it reads the log, so
    /// it either sees a change or finds the log in its list again.
    #[inline]
    pub(crate) fn set_changed(&self, is_changed: bool) {
        if !is_changed {
            self.is_changed.store(false, Ordering::SeqCst);
        } else if !self.is_changed.load(Ordering::SeqCst)
            && !self.is_changed.swap(true, Ordering::SeqCst)
        {
            self.dir().changed_logs().lock().push(self.topic_partition.clone());
        }
    }
}

/// Returns the `segments` whose base offsets are in `bases`.
fn segments_in(segments: &[Arc<Segment>], bases: Range<Offset>) -> &[Arc<Segment>] {
    let before = |offset| segments.partition_point(|segment| segment.base_offset() < offset);
    segments.get(before(bases.start)..before(bases.end)).unwrap_or_default()
}

/// The view of a log that the verification of its batches needs.
#[derive(Debug)]
pub(crate) struct LogRules<'a>(pub(crate) &'a Log);

impl BatchRules for LogRules<'_> {
    fn epochs_and_end(&self) -> (LeaderEpochCache, Offset) {
        // An append publishes its bytes before its offsets, and holds the lock until it has published both.
        let state = self.0.state.lock();
        (state.epochs.clone(), state.next_offset)
    }

    fn allows_gaps(&self) -> bool {
        self.0.first_dirty_offset().is_some()
            || self.0.start.get().stored() != StoredOffsets::NONE
            || self.0.config().cleanup_policy.compact
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("topic_partition", &self.topic_partition)
            .field("path", &self.path())
            .field("log_start_offset", &self.log_start_offset())
            .field("log_end_offset", &self.log_end_offset())
            .field("high_watermark", &self.high_watermark())
            .field("durable_end", &self.durable_end())
            .field("lifecycle", &self.lifecycle)
            .finish_non_exhaustive()
    }
}

fn assemble(
    location: Location,
    topic_partition: TopicPartition,
    config: Arc<LogConfig>,
    segments: Vec<Arc<Segment>>,
    mut state: LogState,
) -> Arc<Log> {
    let start = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset());
    if let Some(producers) = state.producers.allocated_mut() {
        producers.on_high_watermark(state.commit.high_watermark());
    }
    state.counted_producers =
        CountedProducers::new(&location.context.producer_count, state.producers.len());
    Arc::new_cyclic(|this| Log {
        this: Weak::clone(this),
        topic_partition,
        topic_id: OnceLock::new(),
        location: LogLocation::new(location),
        config: ArcSwap::new(config),
        view: AtomicView::new(ReplicationView::default()),
        segments: ArcSwap::from_pointee(segments),
        offsets: PublishedOffsets::new(&state),
        start: LogStart::new(start),
        first_dirty_offset: FirstDirtyOffset::default(),
        lifecycle: Lifecycle::default(),
        is_changed: AtomicBool::new(false),
        queue_state: QueueState::default(),
        deleted_files: DeletedFiles::default(),
        checkpoint: Mutex::default(),
        maintenance_lock: IoMutex::new(()),
        sync_lock: RwLock::new(()),
        file_lock: IoMutex::new(()),
        state: IoMutex::new(state),
        waiters: Mutex::default(),
    })
}
