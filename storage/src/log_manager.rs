//! The log manager, which owns all partition logs of a node across its log directories.
//!
//! The manager keeps the map of logs and places new ones. One lock protects that map, and the disk is accessed under it
//! only during startup. Each [`ManagedDir`] runs its own periodic work (retention, checkpoints, delayed deletion), on its
//! own thread if [`LogManager::start_ticking`] was called. A tick visits only the logs that have changed or have a
//! deadline. The tasks that scan all logs run rarely, and do not access the disk for an idle log.
//!
//! Invariants:
//! - A partition has at most one log, in one log directory. A log that fails to open is kept as failed, with the
//!   reason. It is truncated or recreated only by [`LogManager::reopen_damaged`].
//! - A log with an unknown topic ID is never deleted, not even by retention. It is reported, and renamed as a
//!   stray if its name is needed. Other strays expire.
//! - The clean shutdown marker is written only after the whole log directory is durable, and is removed before the
//!   first append.
//!
//! | file | contents |
//! |---|---|
//! | `open.rs`, `open_dir.rs`, `report.rs` | loading and recovery at startup, and the recovery report |
//! | `postponed.rs` | the replay and recovery for which startup had no space |
//! | `create.rs` | looking up or creating the log of a partition |
//! | `purge.rs` | removing an earlier log from the checkpoints and the journal |
//! | `lost.rs` | missing partition directories |
//! | `duplicates.rs` | two logs of one partition in different log directories |
//! | `repair.rs` | reopening damaged logs, and setting a corrupt journal aside |
//! | `retention.rs` | the exceptions to retention that the clock and tiered storage impose |
//! | `delete.rs` | deletion and stray logs |
//! | `moves.rs` | moving logs between log directories |
//! | `truncate.rs` | truncating many logs at once |
//! | `tick.rs`, `timer.rs` | the periodic work of one log directory, and its timers |
//! | `ticker.rs` | the threads of the periodic work, and the work for the whole node |
//! | `checkpoint.rs` | checkpoint files |
//! | `writeback.rs` | writing back dirty pages, and scheduling the checkpoints of logs |
//! | `cleaning.rs`, `cleaner_threads.rs` | compaction scheduling, and the cleaner threads |
//! | `formats.rs` | raising the format version of the log directories |
//! | `describe.rs` | DescribeLogDirs and disk space |
//! | `shutdown.rs` | clean shutdown |

mod checkpoint;
mod cleaner_threads;
mod cleaning;
mod create;
mod delete;
mod describe;
pub(crate) mod dir_names;
mod duplicates;
mod formats;
pub(crate) mod lost;
mod moves;
mod open;
mod open_dir;
mod postponed;
mod purge;
mod repair;
mod report;
mod retention;
mod shutdown;
#[cfg(test)]
mod tests;
mod tick;
mod ticker;
mod timer;
mod truncate;
mod writeback;

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use protocol_codec::{Offset, Uuid};
use storage_types::LogConfig;

use crate::TopicPartition;
use crate::commit::flush_timer::FlushTimerThread;
use crate::commit::{CommitTotals, SyncThreads};
use crate::data_dirs::log_dir::LogDir;
use crate::files::dir_lock::DirLock;
use crate::fs::{DiskSpace, Fs};
use crate::journal::PartitionKey;
use crate::lock::{Mutex, RwLock, rank};
use crate::log::Log;
use crate::partition_dir::location::LogContext;
use crate::producer_state::eviction::ProducerCount;
use crate::segment::open_files::OpenFiles;
use crate::threads::ThreadGroup;
use cleaning::Cleaners;

pub use cleaning::CleanerClock;
pub use create::{CreateLogError, Placement};
use delete::PendingRemoval;
pub use delete::{DeleteLogError, StrayLog};
pub use describe::{LogDescription, LogDirDescription};
use lost::LostLog;
pub use moves::{MoveListener, MoveLogError, MoveStatus};
use moves::{MoveTable, Mover};
pub use open::OpenError;
pub use repair::{AllowedLoss, Reopening};
pub use report::{FailedLog, RecoveryProgress, RecoveryReport};
use retention::RetentionExceptions;
use tick::TickSchedule;
pub use ticker::TickReport;
pub use truncate::Truncation;

/// Number of logs from which the whole file system is synced instead of each log. Every fsync flushes the disk cache,
/// even if there is nothing to write.
const SYNCFS_LOGS_MIN: usize = 32;

/// Configuration of a [`LogManager`], with Kafka's defaults.
#[derive(Clone, Debug)]
pub struct LogManagerConfig {
    /// The config that logs are opened with until the metadata provides each topic's config.
    pub default_log_config: LogConfig,
    /// `num.recovery.threads.per.data.dir`. Also used to close logs.
    pub recovery_threads_per_data_dir: usize,
    /// Maximum number of fsync threads per log directory, and of threads that delete segments. With 0, the caller must run
    /// [`crate::commit::SyncQueue::run_pending`].
    pub sync_threads_per_data_dir: usize,
    /// Maximum number of open segment files across all log directories.
    pub open_files_max: usize,
    /// The operating system's limit on the threads of the process. Background flushes use only a small part of it.
    pub threads_max: usize,
    /// Maximum size of each log directory's journal. A small disk lowers it. `None` disables the journal, so segment
    /// files are fsynced directly.
    pub journal_bytes_max: Option<u64>,
    /// Whether other brokers may have replicas of the logs. A corrupt journal is then set aside, instead of taking its log
    /// directory offline.
    pub has_peers: bool,
    /// Whether the files were restored from a backup. If the node was running during the backup, they are from
    /// different times.
    pub is_restored: bool,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub recovery_point_checkpoint_interval_ms: i64,
    /// `log.flush.start.offset.checkpoint.interval.ms`.
    pub log_start_checkpoint_interval_ms: i64,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub high_watermark_checkpoint_interval_ms: i64,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: i64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// `producer.id.expiration.check.interval.ms`. Expiry uses the timestamps of records, so a
    /// producer of old records expires once it has been idle for one whole interval.
    pub producer_id_expiration_check_interval_ms: i64,
    /// `barnabas.producer.id.min.idle.ms`.
    pub producer_id_min_idle_ms: i64,
    /// The limit of [`LogManager::producer_count`] while the logs are loaded, and until another one is set.
    pub producers_max: usize,
}

impl Default for LogManagerConfig {
    fn default() -> Self {
        Self {
            default_log_config: LogConfig::default(),
            recovery_threads_per_data_dir: 2,
            sync_threads_per_data_dir: 16,
            open_files_max: usize::MAX,
            threads_max: usize::MAX,
            journal_bytes_max: Some(384 << 20),
            has_peers: false,
            is_restored: false,
            recovery_point_checkpoint_interval_ms: 60_000,
            log_start_checkpoint_interval_ms: 60_000,
            high_watermark_checkpoint_interval_ms: 5_000,
            retention_check_interval_ms: 300_000,
            producer_id_expiration_ms: 86_400_000,
            producer_id_expiration_check_interval_ms: 600_000,
            producer_id_min_idle_ms: 900_000,
            producers_max: usize::MAX,
        }
    }
}

/// Owns all partition logs of a node.
#[derive(Debug)]
pub struct LogManager {
    shared: Arc<SharedState>,
    dirs: Vec<ManagedDir>,
    logs: Arc<RwLock<LogTable, rank::LogTable>>,
    open_files: OpenFiles,
    producer_count: Arc<ProducerCount>,
    /// The threads of [`LogManager::start_ticking`].
    ticker: Mutex<Option<(ThreadGroup, Vec<FlushTimerThread>)>, rank::Threads>,
    cleaners: Cleaners,
    mover: Mover,
    /// The number of calls of [`LogManager::request_scrub`] that no complete scrub has followed.
    pub(crate) scrub_requests: AtomicUsize,
    /// Released when the manager is dropped.
    _locks: Vec<DirLock>,
}

/// The settings and flags that apply to all log directories.
#[derive(Debug)]
struct SharedState {
    config: LogManagerConfig,
    producer_id_expiration_ms: AtomicI64,
    is_bucket_verified: AtomicBool,
    /// [`LogManager::allow_format_upgrade`] has been called.
    may_upgrade_formats: AtomicBool,
    closed: AtomicBool,
}

impl SharedState {
    fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }
}

/// One log directory, with its tick, its checkpoints and its removals.
#[derive(Debug)]
struct ManagedDir {
    /// The position in [`LogManager::dirs`]. The tables refer to a directory by this index, which is always valid.
    index: usize,
    shared: Arc<SharedState>,
    /// The logs of all directories.
    logs: Arc<RwLock<LogTable, rank::LogTable>>,
    context: Arc<LogContext>,
    directory_id: Option<Uuid>,
    /// `None` once the manager is closed.
    sync_threads: Mutex<Option<SyncThreads>, rank::Threads>,
    schedule: Mutex<TickSchedule>,
    removals: Mutex<Vec<PendingRemoval>>,
    /// A checkpoint of the log start offsets was requested while the directory was hung, so a tick must write it.
    has_postponed_starts: AtomicBool,
    /// A partition directory has been renamed since a log was last created, and the rename may not be durable.
    has_unsynced_rename: AtomicBool,
    /// The logs that have changed since the last periodic checkpoint of the high watermarks. `None` before the first
    /// one, which covers all logs.
    stale_high_watermarks: Mutex<Option<HashSet<TopicPartition>>, rank::StaleHighWatermarks>,
    /// The result of the last periodic disk space check.
    last_space: Mutex<Option<DiskSpace>>,
    offline_reported: AtomicBool,
    /// The directory has the latest format version, and may write its formats.
    has_latest_format: AtomicBool,
    /// Its logs needed no recovery at startup.
    is_clean: bool,
    /// Startup has set a corrupt journal aside.
    has_lost_journal: bool,
    /// See [`crate::journal::JournalStartup::has_recreated_logs`].
    has_recreated_logs: bool,
    /// The files were copied from a node that had not shut down.
    is_live_copy: bool,
    /// The durable end offsets that the journal recorded at the end of the previous run. It is unset while the replay waits for
    /// space.
    durable_ends: OnceLock<HashMap<PartitionKey, Offset>>,
    /// The first error for which the replay or the recovery of a log was postponed.
    space_shortage: OnceLock<String>,
}

impl ManagedDir {
    fn log_dir(&self) -> &Arc<LogDir> {
        &self.context.dir
    }

    fn fs(&self) -> &dyn Fs {
        &*self.context.fs
    }

    fn path(&self) -> &Path {
        self.context.dir.path()
    }

    fn path_of(&self, partition: &TopicPartition) -> PathBuf {
        self.path().join(partition.dir_name())
    }

    /// Returns whether the directory is neither offline nor hung.
    fn is_working(&self) -> bool {
        self.is_online() && !self.log_dir().is_hung()
    }

    fn is_online(&self) -> bool {
        !self.log_dir().is_offline()
    }

    /// Marks the journal as empty. All logs must already be durable in their own files. Returns `false` if the write
    /// fails.
    fn close_journal(&self) -> bool {
        let Some(journal) = self.context.sync_queue.journal() else { return true };
        journal.close().inspect_err(|error| self.log_dir().take_offline(&error.to_string())).is_ok()
    }

    /// Returns whether to sync the whole file system for this many logs. That is slower for a few logs, because it also
    /// waits for unrelated data.
    fn should_sync_filesystem(&self, logs: usize) -> bool {
        logs >= SYNCFS_LOGS_MIN && self.is_online() && self.fs().can_sync_all(self.path())
    }

    /// Makes the whole log directory durable and returns whether that succeeded. See [`LogDir::sync_all`].
    fn sync_filesystem(&self) -> bool {
        let sync = || self.log_dir().sync_all(|| self.fs().sync_all(self.path()));
        let synced = self.context.open_files.with_descriptor(sync);
        if let Err(error) = &synced {
            self.log_dir().handle_write_error(error, "cannot sync");
        }
        synced.is_ok()
    }
}

/// The open, failed and missing logs by partition.
#[derive(Debug, Default)]
struct LogTable {
    by_partition: HashMap<TopicPartition, LogEntry>,
    failed: HashMap<TopicPartition, FailedLog>,
    /// All copies of each `failed` partition that is in several log directories, until the metadata selects one.
    duplicates: HashMap<TopicPartition, Vec<Result<LogEntry, FailedLog>>>,
    /// Partition directories that were missing at startup and have not been requested since.
    lost: HashMap<TopicPartition, Vec<LostLog>>,
    /// The partitions in `lost` that still await the metadata. Their checkpoint entries are the only evidence of the loss.
    unchecked_losses: HashSet<TopicPartition>,
    /// Partitions whose deletion waits for a hung directory, with the index of that directory.
    deleting: HashMap<TopicPartition, usize>,
    /// Number of logs in each log directory.
    counts: Vec<usize>,
    moves: MoveTable,
}

#[derive(Debug, Clone)]
struct LogEntry {
    log: Arc<Log>,
    /// `None` if `partition.metadata` is corrupt, or Kafka did not write one.
    topic_id: Option<Uuid>,
    /// Index into [`LogManager::dirs`].
    dir: usize,
    /// The broker has requested this log since startup. Until then retention and compaction skip it, because its topic
    /// may not exist and its config is unknown.
    is_claimed: bool,
    retention: RetentionExceptions,
}

/// Returns the index of the log directory and the topic ID of one copy of a partition.
fn copy_location(copy: &Result<LogEntry, FailedLog>) -> (usize, Option<Uuid>) {
    match copy {
        Ok(entry) => (entry.dir, entry.topic_id),
        Err(failed) => (failed.dir, failed.topic_id),
    }
}

impl LogEntry {
    fn unclaimed(log: Arc<Log>, topic_id: Option<Uuid>, dir: usize) -> Self {
        Self { log, topic_id, dir, is_claimed: false, retention: RetentionExceptions::default() }
    }
}

impl LogTable {
    /// Returns the open logs in the log directory at `index`.
    fn logs_in(&self, index: usize) -> impl Iterator<Item = &Arc<Log>> {
        self.by_partition.values().filter(move |entry| entry.dir == index).map(|entry| &entry.log)
    }

    /// Returns the claimed logs that match `filter`, which must not block.
    fn claimed_logs(&self, filter: impl Fn(&LogEntry) -> bool) -> Vec<Arc<Log>> {
        let claimed = self.by_partition.values().filter(|entry| entry.is_claimed && filter(entry));
        claimed.map(|entry| Arc::clone(&entry.log)).collect()
    }

    /// Returns whether `partition` has an open or a failed log.
    fn contains(&self, partition: &TopicPartition) -> bool {
        self.by_partition.contains_key(partition) || self.failed.contains_key(partition)
    }

    fn insert(&mut self, entry: LogEntry) {
        self.counts[entry.dir] += 1;
        let replaced = self.by_partition.insert(entry.log.topic_partition().clone(), entry);
        assert!(replaced.is_none(), "a partition has one log");
    }

    fn remove(&mut self, partition: &TopicPartition) -> Option<LogEntry> {
        self.moves.remove(partition);
        let entry = self.by_partition.remove(partition)?;
        // The next checkpoint of the high watermarks must drop its entry.
        entry.log.set_changed(true);
        self.counts[entry.dir] -= 1;
        Some(entry)
    }

    /// Records that the log of `partition` has moved to the log directory at `dir`.
    fn set_dir(&mut self, partition: &TopicPartition, dir: usize) {
        let Some(entry) = self.by_partition.get_mut(partition) else { return };
        self.counts[entry.dir] -= 1;
        self.counts[dir] += 1;
        entry.dir = dir;
        // The log may be among the changed logs of its former directory, whose tick now ignores it.
        entry.log.set_changed(false);
        entry.log.set_changed(true);
    }
}

impl LogManager {
    /// Returns the log of `partition`, or `None` if it does not exist or failed to open.
    pub fn get(&self, partition: &TopicPartition) -> Option<Arc<Log>> {
        self.logs.read().by_partition.get(partition).map(|entry| Arc::clone(&entry.log))
    }

    /// Returns the number of producer state entries in all logs, whose limits control the eviction of idle producers.
    pub fn producer_count(&self) -> &Arc<ProducerCount> {
        &self.producer_count
    }

    /// Returns the topic ID of the log of `partition`, if known.
    pub fn topic_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.logs.read().by_partition.get(partition).and_then(|entry| entry.topic_id)
    }

    /// Returns the ID of the log directory that holds `partition`.
    pub fn directory_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.dirs[self.logs.read().by_partition.get(partition)?.dir].directory_id
    }

    /// Returns the cache of open segment files.
    pub fn open_files(&self) -> &OpenFiles {
        &self.open_files
    }

    /// Returns all logs, in no particular order.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.logs.read().by_partition.values().map(|entry| Arc::clone(&entry.log)).collect()
    }

    /// Returns the IDs of the online log directories.
    pub fn online_directory_ids(&self) -> Vec<Uuid> {
        self.online_directory_ids_where(|_| true)
    }

    /// Returns the IDs of the offline log directories, except for those that startup could not read.
    pub fn offline_directory_ids(&self) -> Vec<Uuid> {
        let offline = self.dirs.iter().filter(|dir| !dir.is_online());
        offline.filter_map(|dir| dir.directory_id).collect()
    }

    /// Returns the IDs of the directories that have no free space and are not hung.
    pub fn full_directory_ids(&self) -> Vec<Uuid> {
        self.online_directory_ids_where(|dir| dir.is_full() && !dir.is_hung())
    }

    /// Returns the IDs of the directories whose disk does not respond.
    pub fn hung_directory_ids(&self) -> Vec<Uuid> {
        self.online_directory_ids_where(LogDir::is_hung)
    }

    /// Returns the IDs of the slow and hung directories, each with its [`crate::fs::watch::IoWatch::stall_ms`].
    pub fn directory_stalls_ms(&self) -> Vec<(Uuid, u32)> {
        let stall = |dir: &ManagedDir| Some((dir.directory_id?, dir.log_dir().io().stall_ms()));
        self.dirs.iter().filter_map(stall).filter(|(_, ms)| *ms > 0).collect()
    }

    /// Returns the IDs of the online directories that are cordoned.
    pub fn cordoned_directory_ids(&self) -> Vec<Uuid> {
        self.online_directory_ids_where(LogDir::is_cordoned)
    }

    /// Applies `cordoned.log.dirs` (KIP-1066). Paths that are not log directories are ignored. Moves that have been
    /// requested already continue.
    pub fn set_cordoned_dirs(&self, paths: &[PathBuf]) {
        for dir in self.log_dirs() {
            dir.set_cordoned(paths.iter().any(|path| dir.has_path(path)));
        }
    }

    /// Returns the current log directory of `log`.
    fn dir_of(&self, log: &Log) -> Option<&ManagedDir> {
        self.dirs.iter().find(|dir| dir.path() == log.dir().path())
    }

    fn online_directory_ids_where(&self, matches: impl Fn(&LogDir) -> bool) -> Vec<Uuid> {
        let dirs = self.dirs.iter().filter(|dir| dir.is_online() && matches(dir.log_dir()));
        dirs.filter_map(|dir| dir.directory_id).collect()
    }

    /// Returns the totals of each log directory's group commits.
    pub fn commit_totals(&self) -> impl Iterator<Item = (&Arc<LogDir>, CommitTotals)> {
        self.dirs.iter().map(|dir| (dir.log_dir(), dir.context.sync_queue.commit_totals()))
    }

    /// Returns whether an online log directory is neither hung nor slow. Disks that freeze together are not marked as
    /// hung at the same instant, but the later ones are already slow.
    pub fn has_responsive_dir(&self) -> bool {
        !self.online_directory_ids_where(|dir| !dir.is_hung() && !dir.is_slow()).is_empty()
    }

    /// Returns all configured log directories.
    pub fn log_dirs(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.dirs.iter().map(ManagedDir::log_dir)
    }

    /// Updates `producer.id.expiration.ms`. The next expiration check uses the new value.
    pub fn set_producer_id_expiration_ms(&self, expiration_ms: i64) {
        self.shared.producer_id_expiration_ms.store(expiration_ms, Ordering::Relaxed);
    }

    /// Returns the number of sealed segment files that the scrub found corrupt.
    pub fn corrupt_files(&self) -> usize {
        self.log_dirs().map(|dir| dir.sealed().corrupt_files()).sum()
    }

    /// Returns how many truncations have removed committed records since the process started.
    pub fn truncations_below_high_watermark(&self) -> u64 {
        self.log_dirs().map(|dir| dir.truncations_below_high_watermark()).sum()
    }

    /// Stops counting corrupt files that no longer exist.
    pub(crate) fn prune_corrupt_files(&self) {
        for dir in &self.dirs {
            let exists = |file: &Path| dir.fs().exists(file).unwrap_or(true);
            dir.log_dir().sealed().retain_corrupt(exists);
        }
    }

    /// Returns whether all log directories are online.
    pub fn all_online(&self) -> bool {
        self.dirs.iter().all(ManagedDir::is_online)
    }

    /// Returns whether all log directories are offline.
    pub fn all_offline(&self) -> bool {
        !self.dirs.iter().any(ManagedDir::is_online)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.shared.is_closed()
    }
}
