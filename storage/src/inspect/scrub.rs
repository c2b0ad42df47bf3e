//! The scrubber, which checksums newly sealed files and periodically verifies all of them.
//!
//! It is one thread per node. It never blocks other work, never modifies a segment, and reports each corrupt file once.
//!
//! - A newly sealed segment is checksummed within about a second. The appends have computed the checksum of its
//!   records. After a restart, a truncation or compaction, the records are verified at the rate of a pass instead.
//! - Every `barnabas.scrub.interval.ms` and on request, all sealed files are read at `barnabas.scrub.bytes.per.second`
//!   and compared with `barnabas-sealed`. A segment without an entry (written by Kafka, or sealed just before the
//!   process ended) is verified with its batch CRCs and gets an entry if it is intact.
//! - A pass also verifies the batches of the active segment and the leader epochs.
//! - Corruption is logged with file and position, counted (`LogManager::corrupt_files`) and queued for a repair.
//!
//! Between passes the thread checks for newly sealed segments once per second.

use std::cell::Cell;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use protocol_codec::Offset;

use crate::files::names::{self, SEGMENT_SUFFIXES, TXN_INDEX_SUFFIX};
use crate::files::sealed_checksums::{
    FileChecksum, SealedChecksums, checksum_segment, checksum_segment_with,
};
use crate::fs::OpenMode;
use crate::inspect::verify::{Corruption, check_sealed};
use crate::isolate::catch_panic;
use crate::log::Log;
use crate::log_manager::LogManager;
use crate::producers::SNAPSHOT_SUFFIX;
use crate::segment::Segment;
use crate::threads::{StopSignal, ThreadGroup};
use crate::{TopicPartition, repair};

const TICK: Duration = Duration::from_secs(1);
/// The scrubber sleeps after this many bytes.
const PACED_BYTES: usize = 256 << 10;
/// Delays the first pass until well after startup.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(3600);

/// The interval and read rate of the scrubber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubConfig {
    /// Time from the end of one pass to the start of the next. `None` disables the passes.
    pub interval: Option<Duration>,
    pub bytes_per_second: u64,
}

impl ScrubConfig {
    /// Returns how long to sleep after reading `bytes`.
    fn delay_after(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1) as f64)
    }
}

/// A handle that stops the scrubber thread when it is dropped.
#[derive(Debug)]
pub struct Scrubber {
    _thread: ThreadGroup,
}

impl Scrubber {
    /// Starts the thread, which holds only a weak reference to `manager`.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start(manager: &Arc<LogManager>, config: ScrubConfig) -> io::Result<Self> {
        let manager = Arc::downgrade(manager);
        let mut thread = ThreadGroup::default();
        thread.spawn("scrub", move |stop| ScrubWorker { manager, stop, config }.run())?;
        Ok(Self { _thread: thread })
    }
}

impl LogManager {
    /// Makes the [`Scrubber`] start a pass within a second, or after the current one.
    pub fn request_scrub(&self) {
        tracing::info!("A scrub was requested");
        self.scrub_requests.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns whether a pass that [`LogManager::request_scrub`] has requested is waiting or running.
    pub fn is_scrub_requested(&self) -> bool {
        self.scrub_requests.load(Ordering::Acquire) > 0
    }
}

/// Receives the size of each read, sleeps, and returns whether to continue.
type Pace<'a> = &'a dyn Fn(usize) -> bool;

struct ScrubWorker {
    manager: Weak<LogManager>,
    stop: Arc<StopSignal>,
    config: ScrubConfig,
}

impl ScrubWorker {
    fn run(&self) {
        let mut waited = Duration::ZERO;
        let mut due = self.config.interval.map(|interval| interval.min(FIRST_PASS_AFTER));
        while self.stop.wait(TICK) {
            waited += TICK;
            let Some(manager) = self.manager().filter(|_| self.checksum_pending()) else { return };
            let requests = manager.scrub_requests.load(Ordering::Acquire);
            drop(manager);
            if requests > 0 || due.is_some_and(|due| waited >= due) {
                self.pass();
                if let Some(manager) = self.manager() {
                    manager.scrub_requests.fetch_sub(requests, Ordering::AcqRel);
                }
                waited = Duration::ZERO;
                due = self.config.interval;
            }
        }
    }

    /// Returns the log manager unless it has been closed.
    fn manager(&self) -> Option<Arc<LogManager>> {
        self.manager.upgrade().filter(|manager| !manager.is_closed())
    }

    /// Checksums the segments sealed since the last call. Returns `false` if the log manager is closed.
    fn checksum_pending(&self) -> bool {
        let Some(manager) = self.manager() else { return false };
        for dir in manager.log_dirs() {
            for (partition, bases) in dir.sealed().take_pending() {
                if let Some(log) = manager.get(&partition) {
                    catch_panic(format_args!("checksumming {partition}"), || {
                        self.checksum_sealed(&log, &bases)
                    });
                }
            }
        }
        true
    }

    /// Verifies all sealed segments once.
    fn pass(&self) {
        let Some(manager) = self.manager() else { return };
        let logs: Vec<TopicPartition> =
            manager.logs().iter().map(|log| log.topic_partition().clone()).collect();
        tracing::debug!(logs = logs.len(), "Starting scrub of sealed files");
        manager.prune_corrupt_files();
        drop(manager);
        for partition in logs {
            let Some(log) = self.manager().and_then(|manager| manager.get(&partition)) else {
                continue;
            };
            for (segment, next_base) in repair::sealed_segments(&log) {
                if self.stop.is_set() || log.dir().is_offline() {
                    break;
                }
                let description = format_args!("scrubbing {segment}");
                catch_panic(description, || self.scrub(&log, &segment, next_base));
                self.checksum_pending();
            }
            if !self.stop.is_set() && !log.dir().is_offline() {
                catch_panic(format_args!("scrubbing {partition}"), || self.scrub_unsealed(&log));
            }
        }
        tracing::debug!("Finished scrub of sealed files");
    }

    /// Checksums newly sealed segments. One whose appends have not computed a checksum is verified first, because its
    /// checksum would hide earlier damage from all later passes.
    fn checksum_sealed(&self, log: &Arc<Log>, bases: &[Offset]) {
        let sealed = repair::sealed_segments(log).into_iter().map(|(segment, _)| segment);
        let computed: Vec<SegmentChecksums> = sealed
            .filter(|segment| bases.contains(&segment.base_offset()))
            .filter_map(|segment| {
                let truncations = segment.truncations();
                let known = segment.crc().map(|crc| FileChecksum { bytes: segment.size(), crc });
                let has_valid_batches =
                    |pace: Pace<'_>| repair::scrub_batches(log, &segment, pace).unwrap_or(false);
                (known.is_some() || self.paced(has_valid_batches)).then_some(())?;
                let base = segment.base_offset();
                let checksums = checksum_segment_with(log.fs(), log.path(), base, known);
                Some((segment, truncations, checksums))
            })
            .collect();
        store_checksums(log, &computed);
    }

    /// Runs `scrub` at the configured read rate.
    fn paced<T>(&self, scrub: impl FnOnce(Pace<'_>) -> T) -> T {
        let unpaced = Cell::new(0);
        let result = scrub(&|bytes| {
            unpaced.update(|unpaced| unpaced + bytes);
            unpaced.get() < PACED_BYTES || self.stop.wait(self.config.delay_after(unpaced.take()))
        });
        self.stop.wait(self.config.delay_after(unpaced.get()));
        result
    }

    fn scrub(&self, log: &Arc<Log>, segment: &Arc<Segment>, next_base: Offset) {
        repair::scrub_snapshot(log, next_base);
        let truncations = segment.truncations();
        let found = self.paced(|pace| {
            // The scrub opens the files by name, so it would keep their space after a deletion.
            self.find_corruptions(log, segment, next_base, &|bytes| {
                pace(bytes) && !segment.is_retired()
            })
        });
        // The result is meaningless if the scrub was interrupted or the segment changed. Compaction holds this lock from
        // replacing the files until it has updated the segment list.
        drop(log.dir().sealed().lock());
        if self.stop.is_set() || !is_unchanged(log, segment, truncations) {
            return;
        }
        for corruption in &found {
            report_corruption(log, corruption);
        }
        segment.note_scrubbed(found.is_empty());
    }

    /// Compares the files of a sealed segment with their checksums. A segment without checksums is verified with its
    /// batch CRCs, and checksummed if it is intact.
    fn find_corruptions(
        &self,
        log: &Arc<Log>,
        segment: &Arc<Segment>,
        next_base: Offset,
        pace: Pace<'_>,
    ) -> Vec<Corruption> {
        let fs = log.fs();
        let base = segment.base_offset();
        let truncations = segment.truncations();
        let checksums = SealedChecksums::read(fs, log.path()).unwrap_or_default();
        let has_checksums = checksums.log_bytes(base).is_some();
        let matches =
            |suffix| segment.matches_checksum(fs, &checksums, suffix, pace) != Some(false);
        if has_checksums && SEGMENT_SUFFIXES.into_iter().all(matches) {
            return Vec::new();
        }
        let found = check_sealed(fs, log.path(), base, next_base, pace);
        // Only the log knows which leader epochs the batches must have.
        let has_valid_batches = || repair::scrub_batches(log, segment, pace).unwrap_or(false);
        if !has_checksums && found.is_empty() && !self.stop.is_set() && has_valid_batches() {
            let checksums = checksum_segment(fs, log.path(), base);
            store_checksums(log, &[(Arc::clone(segment), truncations, checksums)]);
        }
        found
    }

    fn scrub_unsealed(&self, log: &Log) {
        if let Err(error) = self.paced(|pace| repair::scrub_unsealed(log, pace)) {
            tracing::debug!(partition = %log.topic_partition(), %error, "Failed to scrub the active segment");
        }
    }
}

fn report_corruption(log: &Log, corruption: &Corruption) {
    if log.dir().sealed().record_corrupt(&corruption.file) {
        tracing::error!(
            file = %corruption.file.display(),
            position = corruption.position,
            "Corrupt file in a sealed segment: {}",
            corruption.description
        );
    }
}

/// Returns whether `segment` is sealed and still has this truncation count. A throttled read can outlast a truncation
/// and the next roll.
fn is_unchanged(log: &Log, segment: &Arc<Segment>, truncations: u32) -> bool {
    repair::is_sealed(log, segment) && !segment.is_retired() && segment.truncations() == truncations
}

/// A segment, its truncation count before it was read, and the checksums of its files.
type SegmentChecksums = (Arc<Segment>, u32, io::Result<Vec<(String, FileChecksum)>>);

/// Fsyncs the producer snapshot after each segment. If the segment is lost, its checksum lets another replica restore the
/// batches, but only that snapshot has the sequence numbers of their producers. Storing the checksums fsyncs the directory.
fn sync_next_snapshots(log: &Log, computed: &[SegmentChecksums]) -> io::Result<()> {
    let bases = log.segment_offsets();
    for (segment, ..) in computed {
        let next = bases.get(bases.partition_point(|base| *base <= segment.base_offset()));
        let path = next.map(|next| names::path(log.path(), *next, SNAPSHOT_SUFFIX));
        // A snapshot is optional, and retention may have deleted it.
        if let Some(Ok(file)) = path.map(|path| log.fs().open(&path, OpenMode::ReadWrite)) {
            file.sync_data()?;
        }
    }
    Ok(())
}

/// Adds entries for the segments that are still sealed, and drops those of deleted segments.
fn store_checksums(log: &Arc<Log>, computed: &[SegmentChecksums]) {
    let fs = Arc::clone(&log.context().fs);
    let dir = log.path();
    if let Err(error) = sync_next_snapshots(log, computed) {
        return log.dir().handle_write_error(&error, "fsync of a producer snapshot");
    }
    let _guard = log.dir().sealed().lock();
    // If the log has moved to another log directory, the lock may be the wrong one.
    if !computed.iter().any(|(segment, ..)| repair::is_sealed(log, segment)) {
        return;
    }
    let bases: Vec<Offset> = log.segment_offsets();
    let Ok(mut checksums) = SealedChecksums::read(&*fs, dir) else { return };
    checksums.retain(|base| bases.contains(&base));
    let unchanged =
        computed.iter().filter(|(segment, count, _)| is_unchanged(log, segment, *count));
    for (segment, _, files) in unchanged {
        match files {
            Ok(files) => {
                files.iter().for_each(|(name, checksum)| checksums.set(name.clone(), *checksum));
                segment.expect_aborted(segment.recorded_checksum(&checksums, TXN_INDEX_SUFFIX));
            }
            Err(error) => {
                tracing::warn!(%segment, %error, "Failed to checksum the files of a sealed segment");
            }
        }
    }
    if let Err(error) = checksums.write(&*fs, dir) {
        // The checksums are optional, and the next pass adds missing ones.
        tracing::warn!(dir = %dir.display(), %error, "Failed to write the checksums of sealed files");
    }
}

#[cfg(test)]
mod tests;
