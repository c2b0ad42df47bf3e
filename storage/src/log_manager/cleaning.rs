//! Compaction scheduling: selects the next log, handles the result and checkpoints progress.
//!
//! As in Kafka, `cleaner-offset-checkpoint` in each log directory stores the first dirty offset of each log. A log that
//! fails to compact is skipped until the next startup. If the disk was full, the log is retried once space is freed.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol_codec::Offset;
use storage_types::CleanerConfig;

use super::cleaner_threads::CleanerThreads;
use super::{LogManager, ManagedDir};
use crate::cleaner::choose::{CleanableRange, InvalidCheckpoint, cleanable, dirtiest};
use crate::cleaner::run::{CleanError, CleanedStats, CompactionRun};
use crate::cleaner::status::LastCleaning;
use crate::cleaner::{
    CleanerStatus, SPACE_RESERVE_BYTES, log_summary, thread_limits, usable_cleaner_threads,
};
use crate::clock_reading::ClockReading;
use crate::data_dirs::reserve::retry_delay_ms;
use crate::fs::is_out_of_space;
use crate::isolate::{Panic, isolated};
use crate::journal::CommitError;
use crate::lock::{Mutex, rank};
use crate::log::Log;
use crate::segment::SegmentError;
use crate::threads::StopSignal;
use crate::{RateLimiter, TopicPartition, repair};

/// Delay before a postponed compaction is retried, unless space is freed or a write has failed for lack of space.
const NO_SPACE_BACKOFF_MS: i64 = 300_000;

/// A smaller gain of free space does not end that delay, because each attempt reads the dirty segments.
const FREED_BYTES_MIN: u64 = 4 << 20;

/// The pause between two steps of erasing a journal, in which commits can use it.
const ERASURE_PAUSE: Duration = Duration::from_millis(10);

/// The time source of the log cleaner, and of the throttle for moves between log directories.
pub trait CleanerClock: Send + Sync + 'static {
    /// Returns milliseconds since the Unix epoch.
    fn wall_ms(&self) -> i64;
    /// Returns monotonic milliseconds since an arbitrary instant.
    fn monotonic_ms(&self) -> i64;
    /// Returns the times that decide whether data has expired. The default is for a clock that is always exact.
    fn read(&self) -> ClockReading {
        self.wall_ms().into()
    }
}

/// State shared by the cleaner threads.
#[derive(Debug)]
pub(super) struct Cleaners {
    config: Mutex<CleanerConfig>,
    throttle: Mutex<RateLimiter>,
    /// Its holder must not access a disk, or a hung one would stop all threads.
    state: Mutex<CleanerState, rank::CleanerState>,
    threads: CleanerThreads,
    reconfiguring: Mutex<(), rank::CleanerRestart>,
}

#[derive(Debug, Default)]
struct CleanerState {
    in_progress: HashSet<TopicPartition>,
    /// The weak reference distinguishes a later log with the same name.
    uncleanable: HashMap<TopicPartition, Weak<Log>>,
    postponed: HashMap<TopicPartition, Postponement>,
    /// The last cleaning of each thread.
    last: HashMap<usize, LastCleaning>,
    dirtiest_ratio: f64,
    last_run_ms: Option<i64>,
}

/// The backoff of a log whose compaction has failed.
#[derive(Clone, Copy, Debug)]
struct Postponement {
    until_ms: i64,
    /// The free space that ends the backoff early.
    sufficient_bytes: Option<u64>,
}

impl Postponement {
    fn has_gained_space(self, log: &Log) -> bool {
        self.sufficient_bytes.is_some_and(|bytes| usable_bytes(log) >= Some(bytes))
    }
}

/// Returns the free space on the disk of `log`, or `None` if that disk does not respond.
fn usable_bytes(log: &Log) -> Option<u64> {
    let space = (!log.is_hung()).then(|| log.fs().space(log.path()))?;
    space.ok().map(|space| space.usable)
}

/// A log selected for compaction.
struct LogToClean {
    log: Arc<Log>,
    range: CleanableRange,
    delay_ms: i64,
}

impl Cleaners {
    pub(super) fn new() -> Self {
        let config = CleanerConfig::default();
        Self {
            throttle: Mutex::new(RateLimiter::new(config.io_rate(), Duration::ZERO)),
            config: Mutex::new(config),
            state: Mutex::default(),
            threads: CleanerThreads::default(),
            reconfiguring: Mutex::default(),
        }
    }
}

impl LogManager {
    /// Starts the cleaner threads, or restarts them with a new config, as Kafka does. No log is compacted before this
    /// call. `config` is called under a lock, so the last of several concurrent callers applies the latest value.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub fn start_cleaner(
        self: &Arc<Self>,
        config: &dyn Fn() -> CleanerConfig,
        clock: Arc<dyn CleanerClock>,
    ) -> io::Result<()> {
        let _one_at_a_time = self.cleaners.reconfiguring.lock();
        self.cleaners.threads.retire_all();
        self.cleaners.state.lock().last.clear();
        if self.is_closed() {
            return Ok(());
        }
        let config = config();
        let count = usable_cleaner_threads(&config);
        if config.enable && count < config.threads {
            tracing::error!(
                "Compaction is disabled because the offset map holds fewer than two keys. Raise \
                 log.cleaner.io.buffer.load.factor={} or log.cleaner.dedupe.buffer.size={}",
                config.io_buffer_load_factor,
                config.dedupe_buffer_size
            );
        }
        *self.cleaners.throttle.lock() = RateLimiter::new(config.io_rate(), Duration::ZERO);
        let backoff = Duration::from_millis(config.backoff_ms);
        *self.cleaners.config.lock() = config;
        let manager = Arc::downgrade(self);
        let run = move |number: usize, stop: &StopSignal| {
            let mut delay = Duration::ZERO;
            while stop.wait(delay) {
                let Some(manager) = manager.upgrade() else { return };
                let has_cleaned = manager.clean_dirtiest(number, stop, &*clock);
                delay = if has_cleaned { Duration::ZERO } else { backoff };
            }
        };
        self.cleaners.threads.start(count, Arc::new(run))
    }

    pub(super) fn stop_cleaner(&self) {
        self.cleaners.threads.join_all();
        self.cleaners.state.lock().last.clear();
    }

    /// Replaces the threads that are stuck in a hung directory. That aborts their compactions, so it is done only if
    /// another directory can use the new threads.
    pub(super) fn replace_stuck_cleaners(&self) {
        if self.dirs.iter().any(ManagedDir::is_working)
            && let Err(error) = self.cleaners.threads.replace_stuck()
        {
            tracing::warn!(%error, "Failed to replace a log cleaner thread that waits for a hung log directory");
        }
    }

    pub(crate) fn cleaner_config(&self) -> CleanerConfig {
        self.cleaners.config.lock().clone()
    }

    /// Sets and checkpoints the first dirty offset of a log. A failed write is handled like any other write error.
    ///
    /// Segment deletions are made durable first. Otherwise uncompacted records before the log start offset could
    /// reappear after a crash and count as clean.
    fn update_first_dirty_offset(&self, log: &Log, offset: Offset) {
        if !log_summary::sync_partition_dir(log) {
            return;
        }
        log_summary::store_compacted_offset(log, offset);
        log.set_first_dirty_offset(offset);
        if let Some(dir) = self.dir_of(log) {
            dir.write_cleaner_offsets();
        }
    }

    /// Compacts the dirtiest eligible log. Returns `false` if there is none or compaction failed, so that the thread
    /// backs off.
    pub(crate) fn clean_dirtiest(
        &self,
        thread: usize,
        stop: &StopSignal,
        clock: &dyn CleanerClock,
    ) -> bool {
        let now = clock.read();
        self.enforce_deadlines(now, stop);
        let Some(selected) = self.select_log(now, stop) else { return false };
        let cleaned = self.work_on(&selected.log, || self.clean(&selected, now, stop, clock));
        let mut state = self.cleaners.state.lock();
        state.in_progress.remove(selected.log.topic_partition());
        let Some(last) = cleaned.flatten() else { return false };
        state.last.insert(thread, last);
        true
    }

    /// Does what `max.compaction.lag.ms` needs besides compaction: seals the overdue active segments, and erases the removed
    /// values from the journals.
    fn enforce_deadlines(&self, now: ClockReading, stop: &StopSignal) {
        let mut logs = self.logs.read().claimed_logs(|entry| has_deadline(&entry.log));
        logs.retain(|log| log.failure().is_none() && !log.dir().is_offline());
        for log in &logs {
            if let Some(Err(error)) = self.work_on(log, || log_summary::roll_if_overdue(log, now)) {
                tracing::warn!(log = %log.topic_partition(), %error, "Failed to roll a segment for compaction");
            }
        }
        for dir in &self.dirs {
            if let Some(journal) = dir.context.sync_queue.journal()
                && let Some(log) = logs.iter().find(|log| log.dir().path() == dir.path())
                && let Some(Err(error @ CommitError::Io { .. })) =
                    self.work_on(log, || journal.erase(&|| stop.wait(ERASURE_PAUSE)))
            {
                dir.log_dir().take_offline(&error.to_string());
            }
        }
    }

    /// Runs one step of compacting `log`, unless its directory is hung. A panic marks only this log as uncleanable.
    ///
    /// A cleaner thread must access a disk only in such a step, because it is otherwise not replaced if that disk hangs.
    fn work_on<T>(&self, log: &Arc<Log>, work: impl FnOnce() -> T) -> Option<T> {
        if log.is_hung() {
            return None;
        }
        let panicked = |panic: &Panic| self.mark_uncleanable(log, &format!("a panic: {panic}"));
        self.cleaners.threads.visit(log, || isolated(work)).inspect_err(panicked).ok()
    }

    /// Compacts one log on the calling thread, even if it is not due. For tests and benchmarks.
    ///
    /// Returns `None` if the log has no cleanable range or compaction failed.
    pub fn clean_now(
        &self,
        partition: &TopicPartition,
        clock: &dyn CleanerClock,
    ) -> Option<CleanedStats> {
        let log = self.get(partition)?;
        let now = clock.read();
        let range = cleanable(&log_summary::cleaner_summary(&log, now.wall_ms).ok()?, now);
        let selected =
            (range.cleanable_bytes > 0).then_some(LogToClean { log, range, delay_ms: 0 })?;
        Some(self.clean(&selected, now, &StopSignal::default(), clock)?.stats)
    }

    /// Returns the dirtiest log that is due, and marks it as in progress.
    fn select_log(&self, now: ClockReading, stop: &StopSignal) -> Option<LogToClean> {
        let (mut logs, mut ranges) = self.scan_logs(now);
        let delay_ms = ranges.iter().map(|(range, _)| range.delay_ms).max().unwrap_or(0);
        while let Some(at) = dirtiest(&ranges).filter(|_| !stop.is_set()) {
            let log = logs.swap_remove(at);
            let (_, min_ratio) = ranges.swap_remove(at);
            let partition = log.topic_partition();
            let mut state = self.cleaners.state.lock();
            if state.should_skip(&log) {
                continue;
            }
            state.in_progress.insert(partition.clone());
            drop(state);
            // Another thread may have compacted the log since the scan.
            let range = self.work_on(&log, || self.cleanable_range(&log, now)).flatten();
            let mut state = self.cleaners.state.lock();
            if let Some(range) = range.filter(|range| range.is_due(min_ratio)) {
                state.postponed.remove(partition);
                return Some(LogToClean { log, range, delay_ms });
            }
            state.in_progress.remove(partition);
        }
        None
    }

    /// Returns the logs that may be compacted, and the range and `min.cleanable.dirty.ratio` of each.
    fn scan_logs(&self, now: ClockReading) -> (Vec<Arc<Log>>, Vec<(CleanableRange, f64)>) {
        // A tiered log is compacted in the bucket. Dropping a local tombstone would expose the remote value again.
        let is_compacted = |log: &Log| log.config().cleanup_policy.compact && !log.is_tiered();
        let mut logs = self.logs.read().claimed_logs(|entry| is_compacted(&entry.log));
        let mut state = self.cleaners.state.lock();
        state.last_run_ms = Some(now.wall_ms);
        state.remove_expired(now.wall_ms);
        // The active segment alone is never cleaned.
        logs.retain(|log| log.segment_list().len() >= 2 && !state.should_skip(log));
        drop(state);
        let mut ranges = Vec::new();
        logs.retain(|log| {
            let range = self.work_on(log, || self.cleanable_range(log, now)).flatten();
            ranges.extend(range.map(|range| (range, log.config().min_cleanable_dirty_ratio)));
            range.is_some()
        });
        let ratios = ranges.iter().map(|(range, _)| range.ratio());
        self.cleaners.state.lock().dirtiest_ratio = ratios.fold(0.0, f64::max);
        (logs, ranges)
    }

    /// Returns the range of `log` that may be compacted now, and resets its first dirty offset if that is invalid.
    fn cleanable_range(&self, log: &Arc<Log>, now: ClockReading) -> Option<CleanableRange> {
        let postponed = self.cleaners.state.lock().postponed.get(log.topic_partition()).copied();
        if log.failure().is_some() || postponed.is_some_and(|it| !it.has_gained_space(log)) {
            return None;
        }
        // Compaction would make the loss of a damaged segment's records permanent.
        if repair::is_under_repair(log) {
            return None;
        }
        let facts = log_summary::cleaner_summary(log, now.wall_ms).inspect_err(|error| {
            if !repair::is_under_repair(log) {
                self.mark_uncleanable(log, &error.to_string());
            }
        });
        let range = cleanable(&facts.ok()?, now);
        if range.invalid_checkpoint.is_some() {
            report_invalid_checkpoint(log, &range);
            self.update_first_dirty_offset(log, range.first_dirty_offset);
        }
        Some(range)
    }

    /// Compacts a log and checkpoints its progress. Returns `None` after an error, which it has handled.
    fn clean(
        &self,
        selected: &LogToClean,
        now: ClockReading,
        stop: &StopSignal,
        clock: &dyn CleanerClock,
    ) -> Option<LastCleaning> {
        let log = &selected.log;
        let started_ms = clock.monotonic_ms();
        let throttle = |bytes: u64| {
            let now_ms = clock.monotonic_ms();
            let mut limiter = self.cleaners.throttle.lock();
            limiter.record(bytes, now_ms);
            let delay = limiter.delay(now_ms);
            drop(limiter);
            if delay.as_millis() == 0 { !stop.is_set() } else { stop.wait(delay) }
        };
        // Recovery at the next startup must not begin before `offset`.
        let before_replacing = |offset: Offset| {
            ensure_durable(log)
                && self.dir_of(log).is_some_and(ManagedDir::write_recovery_points)
                && log.recovery_point() >= offset
        };
        let cleaning = CompactionRun {
            log,
            range: selected.range,
            limits: &thread_limits(&self.cleaner_config()),
            now,
            throttle: &throttle,
            before_replacing: &before_replacing,
        };
        let cleaned = cleaning.run();
        // The next tick schedules the removal of the replaced files.
        log.set_changed(true);
        if let Some((journal, _)) = log.journal().filter(|_| has_deadline(log)) {
            journal.request_erasure();
        }
        let took_ms = clock.monotonic_ms().saturating_sub(started_ms);
        let failed = |error: &CleanError| self.handle_clean_error(log, error, now.wall_ms, took_ms);
        let stats = cleaned.inspect_err(failed).ok()?;
        self.update_first_dirty_offset(log, stats.end_offset);
        log_stats(log, &stats, took_ms);
        Some(LastCleaning { stats, took_ms, delay_ms: selected.delay_ms })
    }

    fn handle_clean_error(
        &self,
        log: &Arc<Log>,
        error: &CleanError,
        started_ms: i64,
        took_ms: i64,
    ) {
        let partition = log.topic_partition();
        let mut delay_ms = NO_SPACE_BACKOFF_MS;
        match error {
            CleanError::Aborted | CleanError::Offline => {
                tracing::debug!(%partition, %error, "Log cleaning was aborted");
                return;
            }
            CleanError::Io(source) | CleanError::Segment(SegmentError::Io { source, .. })
                if is_out_of_space(source) =>
            {
                delay_ms = took_ms.saturating_add(retry_delay_ms(took_ms));
            }
            CleanError::Io(source) => {
                log.dir().handle_write_error(source, &format!("cleaning of {partition}"));
            }
            CleanError::NoSpace { .. } => {}
            CleanError::Segment(_) if repair::is_under_repair(log) => {}
            CleanError::NoFilter | CleanError::Segment(_) | CleanError::Invariant(_) => {
                return self.mark_uncleanable(log, &error.to_string());
            }
        }
        tracing::warn!(%partition, %error, "Postponed log cleaning");
        let until_ms = started_ms.saturating_add(delay_ms);
        let sufficient_bytes = match error {
            CleanError::NoSpace { needed } => Some(needed.saturating_add(SPACE_RESERVE_BYTES)),
            _ => usable_bytes(log).map(|bytes| bytes.saturating_add(FREED_BYTES_MIN)),
        };
        let postponement = Postponement { until_ms, sufficient_bytes };
        self.cleaners.state.lock().postponed.insert(partition.clone(), postponement);
    }

    fn mark_uncleanable(&self, log: &Arc<Log>, reason: &str) {
        self.cleaners.state.lock().mark_uncleanable(log, reason);
    }

    /// Returns the cleaner metrics for `/metrics`.
    pub fn cleaner_status(&self, now_ms: i64) -> CleanerStatus {
        let dead_threads = self.cleaners.threads.dead_count();
        let mut status = CleanerStatus { dead_threads, ..CleanerStatus::default() };
        let mut state = self.cleaners.state.lock();
        status.update(&Vec::from_iter(state.last.values().copied()));
        state.remove_expired(now_ms);
        status.max_dirty_percent = (state.dirtiest_ratio * 100.0) as i64;
        let since = state.last_run_ms.map_or(0, |last| now_ms.saturating_sub(last));
        status.time_since_last_run_ms = since;
        let uncleanable: Vec<_> = state.uncleanable.values().filter_map(Weak::upgrade).collect();
        drop(state);
        for dir in &self.dirs {
            let path = dir.path();
            let logs: Vec<_> = uncleanable.iter().filter(|log| log.dir().path() == path).collect();
            let responding = logs.iter().filter(|log| !log.is_hung());
            let summaries =
                responding.filter_map(|log| log_summary::cleaner_summary(log, now_ms).ok());
            let bytes = summaries.map(|summary| cleanable(&summary, now_ms).cleanable_bytes);
            status.uncleanable.push((path.to_owned(), logs.len(), bytes.sum()));
        }
        status
    }
}

impl CleanerState {
    fn should_skip(&self, log: &Log) -> bool {
        let partition = log.topic_partition();
        self.in_progress.contains(partition) || self.uncleanable.contains_key(partition)
    }

    fn mark_uncleanable(&mut self, log: &Arc<Log>, reason: &str) {
        let partition = log.topic_partition();
        tracing::error!(
            %partition, reason,
            "Unexpected error while cleaning log. Marking its partition as uncleanable: it is not \
             compacted until the broker restarts"
        );
        self.uncleanable.insert(partition.clone(), Arc::downgrade(log));
    }

    fn remove_expired(&mut self, now_ms: i64) {
        self.uncleanable.retain(|_, log| log.upgrade().is_some_and(|l| !l.is_closed()));
        // A clock that was set back must not prolong the backoff.
        let backoff = 1..=2 * NO_SPACE_BACKOFF_MS;
        self.postponed.retain(|_, it| backoff.contains(&it.until_ms.saturating_sub(now_ms)));
    }
}

/// Returns whether `log` is compacted and has a `max.compaction.lag.ms`.
fn has_deadline(log: &Log) -> bool {
    let config = log.config();
    config.cleanup_policy.compact && config.max_compaction_lag_ms < i64::MAX
}

/// Makes the whole log durable, because compaction relies on later batches. A transaction marker or a producer's latest
/// batch must not be lost to a power failure afterwards.
fn ensure_durable(log: &Arc<Log>) -> bool {
    log.durable_end() == log.log_end_offset() || log.flush().is_ok()
}

fn report_invalid_checkpoint(log: &Log, range: &CleanableRange) {
    let Some(invalid) = range.invalid_checkpoint else { return };
    let policy = log.config().cleanup_policy;
    // With `compact,delete`, retention routinely moves the log start offset past the checkpoint.
    let is_expected = invalid == InvalidCheckpoint::BeforeStart
        && (policy.delete || log.first_dirty_offset().unwrap_or_default() == Offset::ZERO);
    if !is_expected {
        tracing::warn!(
            log = %log.topic_partition(), checkpoint = ?log.first_dirty_offset(),
            log_start_offset = log.log_start_offset().0, log_end_offset = log.log_end_offset().0,
            "Resetting first dirty offset to log start offset since the checkpointed offset is invalid"
        );
    }
}

fn log_stats(log: &Log, stats: &CleanedStats, elapsed_ms: i64) {
    let mb = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let seconds = elapsed_ms.max(1) as f64 / 1000.0;
    tracing::info!(
        "Log cleaner cleaned log {} (dirty section = [{}, {}]): {:.1} MB and {} records became \
         {:.1} MB and {} records in {seconds:.1} seconds, buffer utilization {:.1}%",
        log.topic_partition(),
        stats.first_dirty_offset,
        stats.end_offset,
        mb(stats.bytes_read),
        stats.records_read,
        mb(stats.bytes_written),
        stats.records_kept,
        stats.buffer_utilization * 100.0,
    );
    if stats.keyless_records > 0 {
        tracing::warn!(
            log = %log.topic_partition(), records = stats.keyless_records,
            "Found invalid messages during compaction: they have no key and were dropped"
        );
    }
}
