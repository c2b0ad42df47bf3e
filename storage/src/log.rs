//! One partition's log: a row of segments, the last of which is written.
//!
//! All methods take `&self`. One short lock orders the writers: inside it offsets are assigned,
//! the producer's state is checked, the batch is written with one `pwritev` and the new end is
//! published. Readers never take that lock: the row of segments is a snapshot, the offsets are
//! atomics.
//!
//! Invariants:
//!
//! - `log_start_offset <= durable_end <= log_end_offset` and `high_watermark <= log_end_offset`;
//! - everything before the last stable offset is committed and belongs to no open transaction;
//! - where no other replica is in sync, an `acks=all` batch lies before the high watermark only once
//!   it is durable here;
//! - the row of segments is never empty; base offsets rise; all but the last are full, not empty;
//! - after a failed write that could not be taken back, or a failed sync, nothing more is written
//!   (see [`LogDir`]).
//!
//! | file | holds |
//! |---|---|
//! | `append.rs`, `follow.rs` | append as leader, as follower |
//! | `read.rs` | read by offset |
//! | `end_mark.rs` | where the log ends, for readers without a lock |
//! | `transactions.rs` | last stable offset, aborted transactions, markers |
//! | `unread.rs` | how far behind a reader is |
//! | `timestamps.rs` | find offsets by timestamp |
//! | `roll.rs` | begin a new segment |
//! | `role.rs` | leader or follower, and in which epoch |
//! | `high_watermark.rs` | what is committed; who waits for that |
//! | `durable.rs` | make durable by the log's own files |
//! | `commit.rs` | make many logs durable with one write to the journal |
//! | `together.rs` | have the logs that one request writes to made durable at once |
//! | `settle.rs` | sync what so far is durable in the journal only |
//! | `flush_timer.rs` | `flush.ms` |
//! | `sync_queue.rs` | which logs want to be durable, and the threads for it |
//! | `recover.rs`, `leftovers.rs`, `producers.rs` | open what lies on the disk |
//! | `truncate.rs` | cut the end |
//! | `retention.rs` | cut the beginning, delete files |
//! | `cleaning.rs`, `replace.rs` | what the cleaner asks; put a cleaned segment in the place of others |
//! | `sealed.rs` | segments that do not change any more, for their sums |
//! | `checkpoint.rs` | bring the recovery point of a running log up to its end |
//! | `close.rs` | clean stop |
//! | `writer.rs` | what the writers' lock protects |
//! | `producer_state.rs` | what the log remembers of its producers |
//! | `leader_epoch_cache.rs` | where each leader epoch began |
//! | `config.rs` | a log's settings |

#[cfg(test)]
mod alone;
pub mod append;
mod checkpoint;
pub(crate) mod cleaning;
pub(crate) mod close;
mod commit;
pub mod config;
pub(crate) mod durable;
mod end_mark;
pub mod flush_timer;
pub mod follow;
pub mod high_watermark;
pub mod leader_epoch_cache;
mod leftovers;
#[cfg(test)]
pub(crate) mod locks;
pub mod producer_state;
mod producers;
pub mod read;
pub mod recover;
pub(crate) mod replace;
pub mod retention;
pub mod role;
mod roll;
mod sealed;
mod settle;
pub mod sync_queue;
pub mod timestamps;
pub mod together;
pub mod transactions;
pub mod truncate;
mod unread;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use protocol_codec::Uuid;

use crate::data_dirs::log_dir::LogDir;
use crate::fs::Fs;
use crate::fs::watch::IoMutex;
use crate::isolate::isolated;
use crate::journal::{Journal, PartitionKey};
use crate::segment::kept::SegmentDir;
use crate::segment::{Segment, SegmentError};
use crate::topic_partition::TopicPartition;
use checkpoint::Checkpointed;
use config::LogConfig;
use end_mark::{End, EndMark};
use high_watermark::{OnHighWatermark, Waiters};
use leader_epoch_cache::{EpochEndOffset, EpochEntry};
use producer_state::ProducerStateEntry;
use retention::DeletedFiles;
use sync_queue::{QueueState, SyncQueue};
use writer::{CountedProducers, Names, Writer};

pub use crate::segment::open_files::OpenFiles;
pub use writer::Unwritable;

/// What the logs of one log directory share.
#[derive(Debug, Clone)]
pub struct LogContext {
    pub fs: Arc<dyn Fs>,
    pub dir: Arc<LogDir>,
    /// The descriptors that segments may keep, those of other directories included.
    pub open_files: OpenFiles,
    pub sync_queue: SyncQueue,
    /// `producer.id.expiration.ms` when the logs are opened.
    pub producer_id_expiration_ms: i64,
    /// The number of producer state entries in all logs, including those of other directories.
    pub producer_count: Arc<AtomicUsize>,
}

impl LogContext {
    /// Where the segments of the log at `path` are.
    fn segment_dir(&self, path: &Arc<Path>) -> Arc<SegmentDir> {
        SegmentDir::new(&self.fs, &self.dir, &self.open_files, path)
    }
}

/// The log of one partition.
pub struct Log {
    topic_partition: TopicPartition,
    path: Arc<Path>,
    segment_dir: Arc<SegmentDir>,
    /// For `partition.metadata` and the journal; not known of some old logs of Kafka's.
    topic_id: OnceLock<Uuid>,
    context: LogContext,
    config: ArcSwap<LogConfig>,
    segments: ArcSwap<Vec<Arc<Segment>>>,
    end: EndMark,
    log_start_offset: AtomicI64,
    high_watermark: AtomicI64,
    /// `i64::MAX` without one; see
    /// [`crate::log::producer_state::ProducerStateManager::first_unstable_offset`].
    first_unstable: AtomicI64,
    durable_end: AtomicI64,
    recovery_point: AtomicI64,
    /// First offset that no compaction has cleaned; -1 if there was none.
    clean_point: AtomicI64,
    /// See [`Log::set_replicas_in_sync`].
    replicas_in_sync: AtomicBool,
    /// Held by a sync, and by whatever must not run beside one. Taken before `writer`.
    sync_lock: Mutex<()>,
    /// Held while the files of segments are synced: the kernel tells of an error only once. Taken
    /// after `sync_lock`, before `writer`.
    file_lock: Mutex<()>,
    writer: IoMutex<Writer>,
    waiters: Mutex<Waiters>,
    queue_state: QueueState,
    /// Why this log takes no appends any more, though its directory may.
    failed: OnceLock<String>,
    deleted_files: Mutex<Vec<DeletedFiles>>,
    checkpointed: Mutex<Checkpointed>,
    on_high_watermark: RwLock<Option<OnHighWatermark>>,
}

impl Log {
    /// A log that is not there yet, in memory only: directory and files come with the first
    /// append, `partition.metadata` with the topic's id among them.
    pub fn create(
        context: LogContext,
        topic_partition: TopicPartition,
        topic_id: Uuid,
        path: &Path,
        config: LogConfig,
    ) -> Arc<Self> {
        let path: Arc<Path> = Arc::from(path);
        let segment_dir = context.segment_dir(&path);
        let active = Arc::new(Segment::new(Arc::clone(&segment_dir), 0));
        let mut writer = Writer::new(Arc::clone(&active), 0);
        writer.names = Names::MISSING;
        let log =
            Self::assemble(context, topic_partition, segment_dir, config, vec![active], writer);
        let log = Arc::new(log);
        log.set_topic_id(topic_id);
        log
    }

    /// Tells a log that was opened whose it is, as `partition.metadata` has it.
    pub fn identify(self: &Arc<Self>, topic_id: Uuid) {
        self.set_topic_id(topic_id);
    }

    fn set_topic_id(self: &Arc<Self>, topic_id: Uuid) {
        if self.topic_id.set(topic_id).is_ok() && !topic_id.is_zero() {
            let key = PartitionKey { topic_id, partition: self.topic_partition.partition };
            self.context.sync_queue.register(key, self);
        }
    }

    /// The directory's journal, and this log's key in it.
    fn journal(&self) -> Option<(&Arc<Journal>, PartitionKey)> {
        let journal = self.context.sync_queue.journal()?;
        let topic_id = self.topic_id.get().copied().filter(|id| !id.is_zero())?;
        Some((journal, PartitionKey { topic_id, partition: self.topic_partition.partition }))
    }

    /// How the directory's journal calls this log.
    pub(crate) fn journal_key(&self) -> Option<(PartitionKey, Arc<str>)> {
        let (_, key) = self.journal()?;
        Some((key, Arc::clone(&self.topic_partition.topic)))
    }

    /// Puts a log together. Everything in it counts as durable.
    fn assemble(
        context: LogContext,
        topic_partition: TopicPartition,
        segment_dir: Arc<SegmentDir>,
        config: LogConfig,
        segments: Vec<Arc<Segment>>,
        mut writer: Writer,
    ) -> Self {
        let active = &writer.active;
        let end = End::of_segment(writer.next_offset, active.base_offset(), active.size());
        let start = segments.first().map_or(0, |segment| segment.base_offset());
        writer.producers.on_high_watermark(writer.high_watermark);
        writer.counted_producers =
            CountedProducers::new(&context.producer_count, writer.producers.len());
        let first_unstable = writer.first_unstable();
        Self {
            topic_partition,
            path: Arc::clone(segment_dir.path()),
            segment_dir,
            topic_id: OnceLock::new(),
            context,
            config: ArcSwap::from_pointee(config),
            segments: ArcSwap::from_pointee(segments),
            end: EndMark::new(end),
            log_start_offset: AtomicI64::new(start),
            high_watermark: AtomicI64::new(writer.high_watermark),
            first_unstable: AtomicI64::new(first_unstable),
            durable_end: AtomicI64::new(end.offset),
            recovery_point: AtomicI64::new(end.offset),
            clean_point: AtomicI64::new(-1),
            replicas_in_sync: AtomicBool::new(true),
            sync_lock: Mutex::new(()),
            file_lock: Mutex::new(()),
            writer: IoMutex::new(writer),
            waiters: Mutex::default(),
            queue_state: QueueState::default(),
            failed: OnceLock::new(),
            deleted_files: Mutex::default(),
            checkpointed: Mutex::default(),
            on_high_watermark: RwLock::new(None),
        }
    }

    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// The partition's directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The log directory that it lies in.
    pub fn dir(&self) -> &Arc<LogDir> {
        &self.context.dir
    }

    /// The queue that this log's syncs go through.
    pub fn sync_queue(&self) -> &SyncQueue {
        &self.context.sync_queue
    }

    pub fn config(&self) -> Arc<LogConfig> {
        self.config.load_full()
    }

    /// Takes effect with the next append or tick.
    pub fn update_config(&self, config: LogConfig) {
        self.config.store(Arc::new(config));
    }

    /// Offset of the first record that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset.load(Ordering::Acquire)
    }

    /// Offset of the next record.
    pub fn log_end_offset(&self) -> i64 {
        self.end.offset()
    }

    /// Everything before this offset is on stable storage.
    pub fn durable_end(&self) -> i64 {
        self.durable_end.load(Ordering::Acquire)
    }

    /// What a recovery need not look at: everything before this offset is on stable storage,
    /// indexes and leader epochs included. It goes into `recovery-point-offset-checkpoint`.
    pub fn recovery_point(&self) -> i64 {
        self.recovery_point.load(Ordering::Acquire)
    }

    /// Looks at the row of segments, and again if that failed and the row is another by now: the
    /// files of segments that have left it cannot be opened any more.
    fn look_at_segments<T, E>(
        &self,
        look: impl Fn(&[Arc<Segment>]) -> Result<T, E>,
    ) -> Result<T, E> {
        loop {
            let segments = self.segments.load();
            let found = look(&segments);
            if found.is_ok() || Arc::ptr_eq(&segments, &self.segments.load()) {
                return found;
            }
        }
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments.load().iter().map(|segment| segment.size()).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.segments.load().len()
    }

    /// Base offsets of all segments.
    pub fn segment_offsets(&self) -> Vec<i64> {
        self.segments.load().iter().map(|segment| segment.base_offset()).collect()
    }

    /// Whether the log takes no writes any more, and why.
    pub fn failure(&self) -> Option<Unwritable> {
        self.check_writable().err()
    }

    /// Returns whether the directory is hung and this log's lock is held, in which case the methods that read
    /// producers or leader epochs would block. Reading records does not take the lock.
    pub fn is_blocked(&self) -> bool {
        self.dir().is_hung() && self.writer.try_lock().is_none()
    }

    /// A copy of what is known of each producer.
    pub fn active_producers(&self) -> Vec<ProducerStateEntry> {
        self.writer.lock().producers.active_producers().cloned().collect()
    }

    /// A producer, if the partition knows it.
    pub fn producer(&self, producer_id: i64) -> Option<ProducerStateEntry> {
        self.writer.lock().producers.entry(producer_id).cloned()
    }

    pub fn latest_epoch(&self) -> Option<EpochEntry> {
        self.writer.lock().epochs.latest()
    }

    /// Epoch of the batch at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        self.writer.lock().epochs.epoch_for_offset(offset)
    }

    /// The answer to OffsetForLeaderEpoch.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> EpochEndOffset {
        let writer = self.writer.lock();
        writer.epochs.end_offset_for_epoch(epoch, writer.next_offset)
    }

    /// Whether the log has files: they are made by the first append.
    fn is_on_disk(&self, writer: &Writer) -> bool {
        writer.active.has_file() || self.segment_count() > 1
    }

    /// Regular work that needs the time: a `flush.ms` that was set after the records came, and files
    /// whose deletion is due, which is at once on a full disk. Retention and the expiry of
    /// producers have their own calls.
    pub fn tick(self: &Arc<Self>, now_ms: i64) {
        self.flush_if_due(now_ms);
        self.remove_deleted_files(now_ms);
    }

    /// Removes idle producers whose last record is `expiration_ms` old, by its timestamp. A producer is idle if all
    /// its records were committed at the previous call.
    pub fn remove_expired_producers(&self, now_ms: i64, expiration_ms: i64) {
        self.lock_writer().producers.remove_expired(now_ms, expiration_ms, self.high_watermark());
    }

    /// Takes no more appends; reads go on.
    fn fail(&self, reason: &str) {
        if self.failed.set(reason.to_owned()).is_ok() {
            tracing::error!(log = %self.topic_partition, reason, "Log has failed");
        }
    }

    /// Does a part of the work for this log. A panic in it fails the log, and nobody waits in vain.
    fn isolated<T>(&self, doing: &str, work: impl FnOnce() -> T) -> Option<T> {
        isolated(work).inspect_err(|reason| self.panicked(doing, reason)).ok()
    }

    fn panicked(&self, doing: &str, reason: &str) {
        self.fail(&format!("a panic while it was {doing}: {reason}"));
        self.fail_waiters();
    }

    /// Takes a segment's damage down as this log's failure, and passes it on.
    fn note_damage(&self, error: SegmentError) -> SegmentError {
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
            .field("path", &self.path)
            .field("log_start_offset", &self.log_start_offset())
            .field("log_end_offset", &self.log_end_offset())
            .field("high_watermark", &self.high_watermark())
            .field("durable_end", &self.durable_end())
            .field("failed", &self.failed.get())
            .finish_non_exhaustive()
    }
}
