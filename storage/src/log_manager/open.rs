//! Loads and recovers all logs at startup.
//!
//! After a clean shutdown no log is scanned. Otherwise each log is scanned from its recovery point, by several threads
//! per log directory. A log that cannot be opened is kept as failed. Only an I/O error takes its log directory offline,
//! and the other directories are unaffected. A recovery that lacks space is postponed. If no directory is usable and one has
//! only lacked space, the caller may start over.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use thiserror::Error;

use super::moves::{Mover, complete_committed_moves};
use super::open_dir::OpenedLog;
use super::postponed::{fail_unless_one_is_usable, log_replay};
use super::repair::set_journal_aside;
use super::report::{FailedLog, RecoveryProgress, RecoveryReport};
use super::tick::TickSchedule;
use super::{
    LogEntry, LogManager, LogManagerConfig, LogTable, ManagedDir, SharedState, copy_location,
};
use crate::commit::{SyncQueue, SyncThreads};
use crate::data_dirs::log_dir::{LogDir, lacks_only_space};
use crate::data_dirs::{DataDir, DataDirs, reserve};
use crate::files::clean_shutdown;
use crate::fs::{Fs, WatchedFs};
use crate::journal::{Journal, JournalError, JournalStartup, ROUND_PARTITIONS};
use crate::lock::{Mutex, RwLock, rank};
use crate::partition_dir::location::LogContext;
use crate::producer_state::eviction::ProducerCount;
use crate::segment::open_files::OpenFiles;
use crate::segment::read_ahead::ReadAhead;
use crate::threads::for_each;

/// The reason why the log manager cannot start.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error("All log directories are offline: {reasons}")]
    AllOffline { reasons: String },
    /// No log directory is usable, and at least one has lacked the space for its recovery. Passing `data_dirs` to
    /// [`LogManager::open`] repeats that recovery, as a restart would. Its report omits what this attempt has truncated.
    #[error("No log directory is usable until space is freed: {reasons}")]
    NoSpace { reasons: String, data_dirs: Box<DataDirs> },
    #[error("Cannot start a thread: {0}")]
    Thread(io::Error),
}

/// The resources that the log directories of a node share.
struct DirResources {
    shared: Arc<SharedState>,
    logs: Arc<RwLock<LogTable, rank::LogTable>>,
    open_files: OpenFiles,
    producer_count: Arc<ProducerCount>,
    round_threads: usize,
}

impl DirResources {
    fn new(config: LogManagerConfig, dirs: usize) -> Self {
        let producer_count =
            ProducerCount::new(config.producers_max, config.producer_id_min_idle_ms);
        Self {
            logs: Arc::default(),
            open_files: OpenFiles::new(config.open_files_max),
            producer_count: Arc::new(producer_count),
            round_threads: round_threads(&config, dirs),
            shared: Arc::new(SharedState {
                producer_id_expiration_ms: AtomicI64::new(config.producer_id_expiration_ms),
                may_upgrade_formats: AtomicBool::new(false),
                is_bucket_verified: AtomicBool::new(false),
                closed: AtomicBool::new(false),
                config,
            }),
        }
    }
}

impl LogManager {
    /// Opens all logs in `data_dirs`. `now_ms` is used to evict producers, and `progress` is called after each log.
    ///
    /// # Errors
    /// Fails if all log directories are offline or a thread cannot be spawned.
    pub fn open(
        config: LogManagerConfig,
        data_dirs: DataDirs,
        fs: Arc<dyn Fs>,
        now_ms: i64,
        progress: &(dyn Fn(RecoveryProgress<'_>) + Sync),
    ) -> Result<(Arc<Self>, RecoveryReport), OpenError> {
        let mut report = RecoveryReport {
            may_miss_logs: !data_dirs.is_new && data_dirs.log_dirs.iter().any(|dir| dir.is_new),
            ..RecoveryReport::default()
        };
        let resources = DirResources::new(config, data_dirs.log_dirs.len());
        let mut dirs = Vec::new();
        for (index, dir) in data_dirs.log_dirs.iter().enumerate() {
            dirs.push(ManagedDir::new(index, dir, &fs, &resources).map_err(OpenError::Thread)?);
        }
        let DirResources { shared, logs: table, open_files, producer_count, .. } = resources;
        let config = &shared.config;
        dirs.iter().for_each(ManagedDir::enable_sync_all);
        let copies = complete_committed_moves(&mut dirs);
        let online = dirs.iter().filter(|dir| dir.is_online());
        let loaders: Vec<_> =
            online.filter_map(|dir| dir.prepare_load(now_ms, &mut report)).collect();
        let opened =
            for_each(loaders.iter().collect(), dirs.len(), |it| it.run(config, now_ms, progress));
        assert_eq!(opened.len(), loaders.len(), "a thread panicked while loading a log directory");
        report.has_lost_writes = dirs.iter().any(|dir| dir.has_recreated_logs)
            || loaders.iter().any(|it| it.has_lost_writes.load(Ordering::Relaxed));
        fail_unless_one_is_usable(&dirs);

        let mut logs = LogTable { counts: vec![0; dirs.len()], ..LogTable::default() };
        opened.into_iter().flatten().for_each(|opened| add_opened(&mut logs, opened, &dirs));
        logs.add_copies(copies, &dirs);
        for (partition, lost) in loaders.into_iter().flat_map(|loader| loader.lost) {
            logs.add_lost(partition, lost);
        }
        report.damaged_journals = dirs.iter().filter(|dir| dir.has_lost_journal).count();
        report.logs = logs.by_partition.len();
        report.failed = logs.failed.iter().map(|(p, f)| (p.clone(), f.clone())).collect();
        for dir in &dirs {
            let Some(reason) = dir.log_dir().offline_reason() else { continue };
            dir.offline_reported.store(true, Ordering::Relaxed);
            report.may_miss_logs = true;
            report.offline.push((dir.path().to_owned(), reason));
        }
        // A node without log directories is only a controller.
        if !dirs.is_empty() && !dirs.iter().any(ManagedDir::is_online) {
            let reasons: Vec<_> = report.offline.into_iter().map(|(_, reason)| reason).collect();
            return Err(all_offline(data_dirs, &*fs, reasons.join("; ")));
        }
        *table.write() = logs;
        for dir in &dirs {
            dir.check_disk_space();
            dir.remove_redundant_start_offsets();
            dir.load_arrival_limits();
        }
        let manager = Self {
            shared,
            dirs,
            logs: table,
            open_files,
            producer_count,
            ticker: Mutex::default(),
            cleaners: super::cleaning::Cleaners::new(),
            mover: Mover::default(),
            scrub_requests: 0.into(),
            _locks: data_dirs.locks,
        };
        Ok((Arc::new(manager), report))
    }
}

impl ManagedDir {
    /// Replays the directory's journal. This must happen before any log is opened and before the clean shutdown marker
    /// is removed.
    fn new(
        index: usize,
        dir: &DataDir,
        fs: &Arc<dyn Fs>,
        resources: &DirResources,
    ) -> io::Result<Self> {
        let DirResources { shared, logs, open_files, producer_count, .. } = resources;
        let config = &shared.config;
        let watched = WatchedFs::wrap(fs, dir.log_dir.io(), dir.log_dir.path());
        let fs = &watched.unwrap_or_else(|error| {
            dir.log_dir.take_offline(&format!("cannot open the directory: {error}"));
            Arc::clone(fs)
        });
        let mut started = JournalStartup::default();
        let mut has_lost_journal = false;
        let mut shortage = None;
        let is_live_copy = config.is_restored && !is_clean(dir);
        let is_journal_needed = !is_clean(dir) && !is_live_copy;
        if !dir.log_dir.is_offline() {
            reserve::release_for_recovery(&**fs, &dir.log_dir);
            let capacity = config.journal_bytes_max;
            let start = || Journal::start(fs, &dir.log_dir, is_clean(dir), capacity);
            let mut result = start();
            let may_wait = is_journal_needed && matches!(result, Err(JournalError::Io { .. }));
            if let Err(JournalError::Corrupt { path, position }) = &result
                && (config.has_peers || !is_journal_needed)
            {
                tracing::error!(path = %path.display(), position, "The journal is damaged and is set aside");
                let path = path.clone();
                result = set_journal_aside(&**fs, &dir.log_dir, is_journal_needed)
                    .map_err(|source| JournalError::Io { path, source })
                    .and_then(|()| start());
                has_lost_journal = result.is_ok();
            }
            match result {
                Ok(journal) => started = journal,
                Err(error) => shortage = fail_replay(&dir.log_dir, &error, may_wait),
            }
        }
        log_replay(&dir.log_dir, &started);
        let ends = OnceLock::from(started.durable_ends);
        let sync_queue = SyncQueue::with(started.journal);
        let count = config.sync_threads_per_data_dir;
        let threads = SyncThreads::start(&sync_queue, count, resources.round_threads)?;
        Ok(Self {
            index,
            shared: Arc::clone(shared),
            logs: Arc::clone(logs),
            is_clean: is_clean(dir),
            context: Arc::new(LogContext {
                fs: Arc::clone(fs),
                dir: Arc::clone(&dir.log_dir),
                open_files: open_files.clone(),
                read_ahead: ReadAhead::default(),
                sync_queue,
                producer_count: Arc::clone(producer_count),
            }),
            directory_id: dir.directory_id,
            sync_threads: Mutex::new(Some(threads)),
            schedule: Mutex::new(TickSchedule::new(config)),
            removals: Mutex::default(),
            has_postponed_starts: AtomicBool::new(false),
            has_unsynced_rename: AtomicBool::new(false),
            stale_high_watermarks: Mutex::default(),
            last_space: Mutex::default(),
            offline_reported: AtomicBool::new(false),
            has_latest_format: AtomicBool::new(false),
            has_lost_journal,
            has_recreated_logs: started.has_recreated_logs,
            is_live_copy,
            durable_ends: if shortage.is_some() { OnceLock::new() } else { ends },
            space_shortage: shortage.map(OnceLock::from).unwrap_or_default(),
        })
    }

    /// Lets the cache of open files use `syncfs`, if the file system supports it.
    fn enable_sync_all(&self) {
        let fs = Arc::clone(&self.context.fs);
        let path = self.path().to_owned();
        if fs.can_sync_all(&path) {
            let sync_all = Box::new(move || fs.sync_all(&path));
            self.context.open_files.enable_sync_all(self.log_dir(), sync_all);
        }
    }
}

/// Takes the directory offline, unless the replay `may_wait` and has only lacked space. Returns the reason in that case.
fn fail_replay(dir: &LogDir, error: &JournalError, may_wait: bool) -> Option<String> {
    match error {
        JournalError::Io { source, .. } if may_wait && lacks_only_space(dir, source) => {
            dir.set_full(true);
            return Some(error.to_string());
        }
        JournalError::Io { source, .. } => dir.fail_recovery(source, &error.to_string()),
        _ => dir.take_offline(&error.to_string()),
    }
    None
}

/// Returns the error for a node without a usable log directory. The directories that have only lacked space are reset for
/// another attempt, and the others stay offline.
fn all_offline(mut data_dirs: DataDirs, fs: &dyn Fs, reasons: String) -> OpenError {
    for dir in data_dirs.log_dirs.iter_mut().filter(|it| it.log_dir.awaits_space_for_recovery()) {
        // This attempt may have removed the marker, and then changed the logs.
        if let Ok(marker) = clean_shutdown::read(fs, dir.log_dir.path()) {
            dir.clean_shutdown = marker;
            dir.log_dir = Arc::new(LogDir::new(dir.log_dir.path()));
        }
    }
    if data_dirs.log_dirs.iter().all(|dir| dir.log_dir.is_offline()) {
        return OpenError::AllOffline { reasons };
    }
    OpenError::NoSpace { reasons, data_dirs: Box::new(data_dirs) }
}

/// Returns whether the directory needs no recovery.
fn is_clean(dir: &DataDir) -> bool {
    dir.clean_shutdown.is_some() || dir.is_new
}

/// Adds a log to the table. A partition that is in several log directories is marked as failed, until the metadata
/// selects one copy.
fn add_opened(logs: &mut LogTable, (partition, result): OpenedLog, dirs: &[ManagedDir]) {
    let first = logs.remove(&partition).map(Ok).or_else(|| logs.failed.remove(&partition).map(Err));
    let failed = match (first, result) {
        (None, Ok(entry)) if dirs[entry.dir].is_online() => return logs.insert(entry),
        (None, Ok(LogEntry { dir, topic_id, .. })) => {
            let reason = "its log directory is offline".to_owned();
            FailedLog { topic_id, ..dirs[dir].failed_log(&partition, reason) }
        }
        (None, Err(failed)) => failed,
        (Some(first), result) => {
            let reason = format!(
                "it is also in {}; if the partition stays offline, stop the broker and move \
                 the older copy out of its log directory",
                dirs[copy_location(&first).0].path_of(&partition).display()
            );
            let failed = dirs[copy_location(&result).0].failed_log(&partition, reason);
            logs.duplicates.entry(partition.clone()).or_insert_with(|| vec![first]).push(result);
            failed
        }
    };
    // An offline directory is reported once, and a startup that waits for space would repeat this for all of its logs.
    if dirs[failed.dir].is_online() {
        tracing::error!(%partition, path = %failed.path.display(), reason = failed.reason, "Log could not be opened");
    }
    logs.failed.insert(partition, failed);
}

/// Returns how many logs of each of `dirs` directories are fsynced at once in the background. Each fsync may open a short-lived file,
/// so a node that has few descriptors uses fewer threads.
fn round_threads(config: &LogManagerConfig, dirs: usize) -> usize {
    /// The broker reserves one descriptor per 15 segment files for short-lived ones. The rounds use half of those.
    const FILES_PER_THREAD: usize = 32;
    /// Three rounds can overlap, and a request fails if it cannot start a thread.
    const THREADS_DIVISOR: usize = 16;
    let share = config.open_files_max / FILES_PER_THREAD / dirs.max(1);
    let threads = share.min(ROUND_PARTITIONS).max(config.sync_threads_per_data_dir);
    threads.min(config.threads_max / THREADS_DIVISOR / dirs.max(1))
}
