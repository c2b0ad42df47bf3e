//! The log of one partition (Kafka's `UnifiedLog`): a sequence of segments, of which the last is active.
//!
//! All methods take `&self`. Appends are serialized by one short lock, under which offsets are assigned, the producer
//! state is checked, the batch is written with one `pwritev`, and the new end is published. Readers of records never
//! take that lock. "The state of a log" in docs/internals/storage.md lists the owner of each fact and the lock order.
//!
//! Invariants:
//!
//! - `log_start_offset <= durable_end <= log_end_offset` and `high_watermark <= log_end_offset`.
//! - Records before the last stable offset are committed and belong to no open transaction.
//! - If this is the only in-sync replica, the high watermark passes an `acks=all` batch only once it is durable.
//! - There is at least one segment, base offsets increase, and only the active segment may be empty.
//! - Nothing is written after a failed fsync, or a failed write that could not be undone (see [`LogDir`]).
//!
//! These files define the state:
//!
//! | file | contents |
//! |---|---|
//! | `writer.rs` | the state under the writer lock: the role, the high watermark and durability |
//! | `producer_state.rs`, `idle_producers.rs` | idempotent and transactional producer state, and its eviction |
//! | `leader_epoch_cache.rs` | the start offset of each leader epoch |
//! | `offsets.rs`, `log_end.rs`, `atomic_offset.rs` | the offsets that are readable without a lock |
//! | `start.rs` | the offsets that determine where the log starts |
//! | `lifecycle.rs` | whether the log is open, closed, failed or deleted |
//! | `replication_view.rs` | the state of the other replicas |
//! | `waiters.rs` | the callbacks that wait for a commit |
//!
//! These files define the operations:
//!
//! | file | contents |
//! |---|---|
//! | `append.rs`, `follow.rs` | appending as leader and as follower |
//! | `copying_leader.rs` | a leader that appends the batches of another cluster |
//! | `read.rs` | reading by offset |
//! | `transactions.rs` | aborted transactions and markers |
//! | `lag.rs` | the lag of a reader |
//! | `timestamps.rs` | offset lookup by timestamp |
//! | `roll.rs` | rolling a new segment |
//! | `role.rs` | changing the role |
//! | `high_watermark.rs` | committing records, and waiting for that |
//! | `durable.rs` | durability by fsyncing the log's own files |
//! | `finish_queue.rs` | writing indexes and leader epochs without delaying commits |
//! | `commit.rs` | durability of many logs at once, through the journal or their segments |
//! | `group_commit.rs` | sharing one fsync between the appends of a request |
//! | `deferred_wakes.rs` | waking each waiting task after the whole commit |
//! | `flush.rs` | flushing data that is durable only in the journal |
//! | `flush_timer.rs` | `flush.ms` |
//! | `tick.rs` | periodic work, and tracking whether a log needs it |
//! | `sync_queue.rs` | the queue of logs that need an fsync, and its threads |
//! | `recover.rs`, `leftovers.rs`, `producers.rs` | loading and recovery |
//! | `job.rs` | the changes that run on the job queue of the log directory |
//! | `truncate.rs` | truncation |
//! | `retention.rs`, `deleted_files.rs` | retention; removing the files of segments |
//! | `split.rs` | deleting the committed part of a segment on a full disk |
//! | `removal_offset.rs` | the offset below which tombstones and markers may be missing |
//! | `compacted_offset.rs` | the offset up to which segments may have gaps between them |
//! | `tiering.rs`, `export.rs` | the remote range; reading sealed segments for an upload |
//! | `lost_markers.rs` | writing the markers of uploaded transactions again |
//! | `remote_producers.rs` | restoring the producer state of remote records |
//! | `cleaning.rs`, `replace.rs` | the cleaner's interface; swapping in cleaned segments |
//! | `sealed.rs` | sealed segments, for checksumming |
//! | `repair.rs` | finding damaged batches, and replacing them with those of another replica |
//! | `checkpoint.rs` | advancing the recovery point of a running log |
//! | `close.rs` | clean shutdown and deletion |
//! | `copy.rs`, `location.rs` | moving to another log directory |
//! | `invariants.rs` | the checks of the offsets in release builds |

pub mod append;
mod atomic_offset;
pub(crate) mod checkpoint;
pub(crate) mod cleaning;
pub(crate) mod close;
mod commit;
mod compacted_offset;
pub(crate) mod copy;
mod copying_leader;
pub(crate) mod deferred_wakes;
mod deleted_files;
mod durable;
pub mod export;
mod finish_queue;
mod flush;
pub mod flush_timer;
pub mod follow;
pub mod group_commit;
mod high_watermark;
pub(crate) mod idle_producers;
mod invariants;
pub mod job;
pub mod lag;
mod leftovers;
mod lifecycle;
mod location;
#[cfg(test)]
pub(crate) mod locks;
mod log_end;
pub(crate) mod lost_markers;
mod offsets;
mod producers;
pub mod read;
pub mod recover;
pub mod remote_producers;
mod removal_offset;
pub mod repair;
pub(crate) mod replace;
pub mod replication_view;
pub mod retention;
mod role;
mod roll;
mod sealed;
#[cfg(test)]
mod sole_replica;
mod split;
pub(crate) mod start;
pub mod sync_queue;
mod tick;
pub mod tiering;
pub mod timestamps;
pub mod transactions;
pub mod truncate;
pub mod waiters;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64};

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use protocol_codec::{LeaderEpoch, Offset, ProducerId, TopicPartition, Uuid};
use smallvec::SmallVec;
use storage_types::LogConfig;

use crate::clock_reading::ClockReading;
use crate::data_dirs::log_dir::LogDir;
use crate::fs::Fs;
use crate::fs::watch::IoMutex;
use crate::journal::{Journal, PartitionKey};
use crate::lazy_box::LazyBox;
use crate::leader_epoch_cache::EpochEndOffset;
use crate::producer_state::ProducerStateEntry;
use crate::producer_state::eviction::ProducerCount;
use crate::segment::lazy_files::SegmentDir;
use crate::segment::{Segment, SegmentError};
use checkpoint::CheckpointState;
use cleaning::FirstDirtyOffset;
use deleted_files::DeletedFiles;
use lifecycle::Lifecycle;
use location::{Location, Locations};
use offsets::PublishedOffsets;
use replication_view::{AtomicView, ReplicationView};
use start::LogStart;
use sync_queue::{QueueState, SyncQueue};
use tick::ChangeFlag;
use waiters::CommitWaiters;
use writer::durability::DirState;
use writer::{CountedProducers, Writer};

pub use crate::segment::open_files::OpenFiles;
pub use lifecycle::Unwritable;
pub use writer::commit_state::CommitLimit;
pub(crate) use writer::commit_state::ReplicaRole;
pub(crate) use writer::durability::FlushPlan;

/// State shared by the logs of one log directory.
#[derive(Debug, Clone)]
pub struct LogContext {
    pub fs: Arc<dyn Fs>,
    pub dir: Arc<LogDir>,
    /// The file descriptor budget for segments, shared with the other directories.
    pub open_files: OpenFiles,
    pub sync_queue: SyncQueue,
    /// The number of producer state entries in all logs, including those of other directories.
    pub producer_count: Arc<ProducerCount>,
    /// Whether tiered logs may delete their local copies of uploaded records.
    pub is_bucket_verified: Arc<AtomicBool>,
}

impl LogContext {
    /// Returns the segment directory for the log at `path`.
    fn segment_dir(&self, path: &Arc<Path>) -> Arc<SegmentDir> {
        SegmentDir::new(&self.fs, &self.dir, &self.open_files, path)
    }
}

/// The log of one partition.
pub struct Log {
    topic_partition: TopicPartition,
    /// The location in which the log was opened or created. Use [`Log::context`] and [`Log::path`] instead.
    first_location: Location,
    /// Set by the first move to another log directory.
    locations: OnceLock<Box<Locations>>,
    /// Used for `partition.metadata` and the journal. Some old Kafka logs have none.
    topic_id: OnceLock<Uuid>,
    config: ArcSwap<LogConfig>,
    segments: ArcSwap<Vec<Arc<Segment>>>,
    offsets: PublishedOffsets,
    start: LogStart,
    first_dirty_offset: FirstDirtyOffset,
    view: AtomicView,
    is_changed: ChangeFlag,
    /// Whether this broker's bucket lacks the last upload of this partition.
    is_upload_missing: AtomicBool,
    /// Whether [`Log::set_remote`] has been called.
    is_remote_known: AtomicBool,
    /// The jumps of the clock that do not postpone `retention.ms` and `local.retention.ms`, or `i64::MIN`.
    retention_jump_ms: AtomicI64,
    local_retention_jump_ms: AtomicI64,
    /// Held while files other than the active segment are written, renamed or removed. A commit never waits for it.
    /// Taken before `sync_lock`.
    maintenance_lock: IoMutex<()>,
    /// Held during an fsync and by operations that must not overlap one. Taken before `writer`.
    sync_lock: IoMutex<()>,
    /// Held while segment files are fsynced, because the kernel reports an error to only one caller. Taken after
    /// `sync_lock` and before `writer`.
    file_lock: IoMutex<()>,
    writer: IoMutex<Writer>,
    waiters: Mutex<CommitWaiters>,
    queue_state: QueueState,
    lifecycle: Lifecycle,
    deleted_files: DeletedFiles,
    checkpointed: Mutex<LazyBox<CheckpointState>>,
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
        let (context, config): (Arc<LogContext>, Arc<LogConfig>) = (context.into(), config.into());
        let path: Arc<Path> = Arc::from(path);
        let segment_dir = context.segment_dir(&path);
        let active = Arc::new(Segment::new(Arc::clone(&segment_dir), Offset::ZERO));
        let writer =
            Writer::new(Arc::clone(&active), Offset::ZERO, Offset::ZERO, DirState::Missing);
        let log =
            Self::assemble(context, topic_partition, segment_dir, config, vec![active], writer);
        let log = Arc::new(log);
        log.set_topic_id(topic_id);
        log
    }

    /// Returns the topic ID, if the log has one.
    pub(crate) fn topic_id(&self) -> Option<Uuid> {
        self.topic_id.get().copied()
    }

    /// Sets the topic ID, unless the log has one. A loaded log gets it from its `partition.metadata`.
    pub(crate) fn set_topic_id(self: &Arc<Self>, topic_id: Uuid) {
        if self.topic_id.set(topic_id).is_ok() && !topic_id.is_zero() {
            let key = PartitionKey { topic_id, partition: self.topic_partition.partition };
            self.context().sync_queue.register(key, self);
        }
    }

    /// Returns the directory's journal and this log's key in it.
    fn journal(&self) -> Option<(&Arc<Journal>, PartitionKey)> {
        let journal = self.context().sync_queue.journal()?;
        let topic_id = self.topic_id.get().copied().filter(|id| !id.is_zero())?;
        Some((journal, PartitionKey { topic_id, partition: self.topic_partition.partition }))
    }

    /// Returns this log's journal key and topic name.
    pub(crate) fn journal_key(&self) -> Option<(PartitionKey, Arc<str>)> {
        let (_, key) = self.journal()?;
        Some((key, Arc::clone(&self.topic_partition.topic)))
    }

    /// Builds a log from its parts. All its records are considered durable.
    fn assemble(
        context: Arc<LogContext>,
        topic_partition: TopicPartition,
        segment_dir: Arc<SegmentDir>,
        config: Arc<LogConfig>,
        segments: Vec<Arc<Segment>>,
        mut writer: Writer,
    ) -> Self {
        let start = segments.first().map_or(Offset::ZERO, |segment| segment.base_offset());
        if let Some(producers) = writer.producers.allocated_mut() {
            producers.on_high_watermark(writer.commit.high_watermark());
        }
        writer.counted_producers =
            CountedProducers::new(&context.producer_count, writer.producers.len());
        Self {
            topic_partition,
            first_location: Location { context, segment_dir },
            locations: OnceLock::new(),
            topic_id: OnceLock::new(),
            config: ArcSwap::new(config),
            segments: ArcSwap::from_pointee(segments),
            offsets: PublishedOffsets::new(&writer),
            start: LogStart::new(start),
            first_dirty_offset: FirstDirtyOffset::default(),
            view: AtomicView::new(ReplicationView::default()),
            is_changed: ChangeFlag::default(),
            is_upload_missing: AtomicBool::new(false),
            is_remote_known: AtomicBool::new(false),
            retention_jump_ms: AtomicI64::new(i64::MIN),
            local_retention_jump_ms: AtomicI64::new(i64::MIN),
            maintenance_lock: IoMutex::new(()),
            sync_lock: IoMutex::new(()),
            file_lock: IoMutex::new(()),
            writer: IoMutex::new(writer),
            waiters: Mutex::default(),
            queue_state: QueueState::default(),
            lifecycle: Lifecycle::default(),
            deleted_files: DeletedFiles::default(),
            checkpointed: Mutex::default(),
        }
    }

    /// Returns the topic and partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// Returns the queue that schedules this log's fsyncs.
    pub fn sync_queue(&self) -> &SyncQueue {
        &self.context().sync_queue
    }

    /// Returns the current config. The guard avoids writing to the reference count, which all logs of a topic share.
    pub fn config(&self) -> Guard<Arc<LogConfig>> {
        self.config.load()
    }

    /// Replaces the config. It takes effect with the next append or tick.
    pub fn update_config(&self, config: impl Into<Arc<LogConfig>>) {
        self.config.store(config.into());
        self.mark_changed();
    }

    /// Runs `operation` on the segment list. Retries if it fails and the list has changed, because the files of removed
    /// or moved segments can no longer be opened.
    fn with_segments<T, E>(
        &self,
        operation: impl Fn(&[Arc<Segment>]) -> Result<T, E>,
    ) -> Result<T, E> {
        loop {
            let segments = self.segments.load();
            let found = operation(&segments);
            if found.is_ok() {
                return found;
            }
            self.await_switch();
            if Arc::ptr_eq(&segments, &self.segments.load()) {
                return found;
            }
        }
    }

    /// Returns the segments whose base offsets are in `bases`.
    fn segments_in(&self, bases: impl RangeBounds<Offset>) -> SmallVec<[Arc<Segment>; 1]> {
        let segments = self.segments.load();
        let from = (bases.start_bound().cloned(), Bound::Unbounded);
        let to = (Bound::Unbounded, bases.end_bound().cloned());
        let first = segments.partition_point(|segment| !from.contains(&segment.base_offset()));
        let end = segments.partition_point(|segment| to.contains(&segment.base_offset()));
        segments.iter().take(end).skip(first).cloned().collect()
    }

    /// Returns the total size of all segments in bytes.
    pub fn size(&self) -> u64 {
        self.segments.load().iter().map(|segment| segment.size()).sum()
    }

    /// Returns the number of segments.
    pub fn segment_count(&self) -> usize {
        self.segments.load().len()
    }

    /// Returns the base offsets of all segments.
    pub fn segment_offsets(&self) -> Vec<Offset> {
        self.segments.load().iter().map(|segment| segment.base_offset()).collect()
    }

    /// Returns whether the directory is hung and this log's lock is held, in which case the methods that read
    /// producers or leader epochs would block. Reading records does not take the lock.
    pub fn is_blocked(&self) -> bool {
        self.is_hung() && self.writer.try_lock().is_none()
    }

    /// Returns a copy of the state of all producers, or `None` if a hung disk blocks the log.
    pub fn active_producers(&self) -> Option<Vec<ProducerStateEntry>> {
        let writer = self.writer.try_lock().or_else(|| self.writer_unless_hung())?;
        Some(writer.producers.active_producers().cloned().collect())
    }

    /// Returns a copy of one producer's state, if there is any.
    pub fn producer(&self, producer_id: ProducerId) -> Option<ProducerStateEntry> {
        self.writer.lock().producers.entry(producer_id).cloned()
    }

    /// Returns the leader epoch of the batch at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.writer.lock().epochs.epoch_for_offset(offset)
    }

    /// Returns the epoch of the last deleted record. Returns `None` if `start` is not the log start offset, or if the
    /// record was deleted before the log was opened.
    pub fn epoch_before_start(&self, start: Offset) -> Option<LeaderEpoch> {
        if start != self.log_start_offset() {
            return None;
        }
        self.writer
            .lock()
            .last_dropped
            .filter(|(last, _)| *last == start - 1)
            .map(|(_, epoch)| epoch)
    }

    /// Returns the end offset of `epoch`, for OffsetForLeaderEpoch, or `None` if the epoch is unknown. On a
    /// copying leader, every epoch after that of the last batch ends at the log end offset.
    ///
    /// The result is only an upper bound if [`Log::is_epoch_end_unknown`], so a leader must check that first.
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEndOffset> {
        let writer = self.writer.lock();
        let end_offset = writer.next_offset;
        writer.epochs.end_offset_for_epoch(epoch, end_offset).or_else(|| {
            let epoch = writer.epochs.latest().map_or(epoch, |latest| latest.epoch);
            let is_copying =
                matches!(writer.commit.role(), ReplicaRole::Leader { is_copying: true, .. });
            is_copying.then_some(EpochEndOffset { epoch, end_offset })
        })
    }

    /// Returns whether the log has files. The first append creates them.
    fn is_on_disk(&self, writer: &Writer) -> bool {
        writer.active.has_file() || self.segment_count() > 1
    }

    /// Removes idle producers whose last record is `expiration_ms` old, by its timestamp. A producer is idle if all
    /// its records were committed at the previous call.
    pub fn remove_expired_producers(&self, now: ClockReading, expiration_ms: i64) {
        if let Some(producers) = self.lock_writer().producers.allocated_mut() {
            producers.remove_expired(now, expiration_ms, self.high_watermark());
        }
    }

    /// Logs `error` if it indicates corruption, and returns it.
    fn log_if_corrupt(&self, error: SegmentError) -> SegmentError {
        if let SegmentError::Corrupt { .. } = &error {
            tracing::error!(log = %self.topic_partition, %error, "Log is corrupt");
        }
        error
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
