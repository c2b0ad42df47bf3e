//! The scrubber, which checksums newly sealed files and periodically verifies all of them.
//!
//! It is one thread per node. It never blocks other work, never modifies a log, and reports each corrupt file once.
//!
//! - A newly sealed segment is checksummed within about a second, from the page cache. The sync thread only queues
//!   it, because checksumming a gigabyte takes about 100 ms.
//! - Every `barnabas.scrub.interval.ms`, all sealed files are read at `barnabas.scrub.bytes.per.second` and compared
//!   with `barnabas-sealed`. A segment without an entry (written by Kafka, or sealed just before the process ended)
//!   is verified with its batch CRCs and gets an entry if it is intact.
//! - Corruption is logged with file and position and counted (`LogManager::damaged_files`), but not repaired.
//!   `barnabas log verify` suggests a remedy.
//!
//! Between passes the thread checks for newly sealed segments once per second.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::TopicPartition;
use crate::files::names::{SEGMENT_SUFFIXES, path};
use crate::files::sealed_sums::{SealedSums, sum_file, sum_segment};
use crate::fs::{Fs, PacedFs};
use crate::inspect::verify::{Damage, Remedy, check_sealed};
use crate::isolate::attempt;
use crate::log::Log;
use crate::log_manager::LogManager;
use crate::segment::Segment;

const TICK: Duration = Duration::from_secs(1);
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
    fn pause_after(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1) as f64)
    }
}

/// A handle that stops the scrubber thread when it is dropped.
#[derive(Debug)]
pub struct Scrubber {
    stop: Arc<Stop>,
    thread: Option<JoinHandle<()>>,
}

impl Scrubber {
    /// Starts the thread, which holds only a weak reference to `manager`.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn start(manager: &Arc<LogManager>, config: ScrubConfig) -> io::Result<Self> {
        let stop = Arc::new(Stop::default());
        let scrub = Scrub { manager: Arc::downgrade(manager), stop: Arc::clone(&stop), config };
        let thread = thread::Builder::new().name("scrub".to_owned()).spawn(move || scrub.run())?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

impl Drop for Scrubber {
    fn drop(&mut self) {
        self.stop.set();
        if let Some(thread) = self.thread.take() {
            // The thread catches the panics of its work.
            let _ = thread.join();
        }
    }
}

/// A stop flag that interrupts sleeps.
#[derive(Debug, Default)]
struct Stop {
    wanted: Mutex<bool>,
    wake: Condvar,
}

impl Stop {
    fn set(&self) {
        *self.wanted.lock() = true;
        self.wake.notify_all();
    }

    fn is_set(&self) -> bool {
        *self.wanted.lock()
    }

    /// Waits for `time` or until the flag is set. Returns whether it is set.
    fn wait(&self, time: Duration) -> bool {
        let mut wanted = self.wanted.lock();
        if !*wanted {
            self.wake.wait_for(&mut wanted, time);
        }
        *wanted
    }
}

struct Scrub {
    manager: Weak<LogManager>,
    stop: Arc<Stop>,
    config: ScrubConfig,
}

impl Scrub {
    fn run(&self) {
        let mut waited = Duration::ZERO;
        let mut due = self.config.interval.map(|interval| interval.min(FIRST_PASS_AFTER));
        while !self.stop.wait(TICK) {
            waited += TICK;
            if !self.sum_what_is_due() {
                return;
            }
            if due.is_some_and(|due| waited >= due) {
                self.pass();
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
    fn sum_what_is_due(&self) -> bool {
        let Some(manager) = self.manager() else { return false };
        for dir in manager.log_dirs() {
            for (partition, bases) in dir.sealed().take_due() {
                if let Some(log) = manager.get(&partition) {
                    attempt(format_args!("checksumming {partition}"), || sum_sealed(&log, &bases));
                }
            }
        }
        true
    }

    /// Verifies all sealed segments once.
    fn pass(&self) {
        let Some(manager) = self.manager() else { return };
        let logs: VecDeque<TopicPartition> =
            manager.logs().iter().map(|log| log.topic_partition().clone()).collect();
        tracing::debug!(logs = logs.len(), "Starting scrub of sealed files");
        manager.forget_removed_damage();
        drop(manager);
        for partition in logs {
            let Some(log) = self.manager().and_then(|manager| manager.get(&partition)) else {
                continue;
            };
            for (segment, next_base) in log.sealed_segments() {
                if self.stop.is_set() || log.dir().is_offline() {
                    break;
                }
                let what = format_args!("scrubbing {segment}");
                attempt(what, || self.scrub(&log, &segment, next_base));
                self.sum_what_is_due();
            }
        }
        tracing::debug!("Finished scrub of sealed files");
    }

    fn scrub(&self, log: &Arc<Log>, segment: &Arc<Segment>, next_base: i64) {
        let (stop, config) = (Arc::clone(&self.stop), self.config);
        let slow = PacedFs::new(log.shared_fs(), move |bytes| {
            if stop.wait(config.pause_after(bytes)) {
                return Err(io::Error::other("the scrubber was stopped"));
            }
            Ok(())
        });
        let found = scrub_segment(&slow, log, segment, next_base);
        // The result is meaningless if the scrub was interrupted or the segment changed.
        if self.stop.is_set() || !log.is_sealed(segment) {
            return;
        }
        for damage in found {
            say(log, &damage);
        }
    }
}

fn say(log: &Log, damage: &Damage) {
    if log.dir().sealed().note_damaged(&damage.file) {
        tracing::error!(
            file = %damage.file.display(),
            position = damage.position,
            remedy = %damage.remedy,
            "Corrupt file in a sealed segment: {}",
            damage.what
        );
    }
}

/// Compares the files of a sealed segment with their checksums. A segment without checksums is verified with its batch
/// CRCs and checksummed if it is intact.
fn scrub_segment(
    fs: &dyn Fs,
    log: &Arc<Log>,
    segment: &Arc<Segment>,
    next_base: i64,
) -> Vec<Damage> {
    let (dir, base) = (log.path(), segment.base_offset());
    let sums = SealedSums::read(fs, dir).unwrap_or_default();
    if sums.get(&name(dir, base, SEGMENT_SUFFIXES[0])).is_none() {
        let found = check_sealed(fs, dir, base, next_base);
        if found.is_empty() {
            add_sums(log, &[(Arc::clone(segment), sum_segment(fs, dir, base))]);
        }
        return found;
    }
    let mut damaged = Vec::new();
    for suffix in SEGMENT_SUFFIXES {
        let Some(wanted) = sums.get(&name(dir, base, suffix)) else { continue };
        let file = path(dir, base, suffix);
        let what = match sum_file(fs, &file) {
            Ok(sum) if sum == wanted => continue,
            Ok(_) => "its contents have changed since it was sealed".to_owned(),
            Err(error) => format!("it cannot be read: {error}"),
        };
        damaged.push((file, what));
    }
    if damaged.is_empty() {
        return Vec::new();
    }
    // Try to locate the corruption with the batch CRCs and index checks.
    let mut found = check_sealed(fs, dir, base, next_base);
    for (file, what) in damaged {
        if !found.iter().any(|damage| damage.file == file) {
            let is_log = file == path(dir, base, SEGMENT_SUFFIXES[0]);
            let remedy = if is_log { Remedy::RepairLog } else { Remedy::DeleteIndex };
            found.push(Damage { file, position: None, what, remedy });
        }
    }
    found
}

fn name(dir: &Path, base: i64, suffix: &str) -> String {
    let path: PathBuf = path(dir, base, suffix);
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Checksums newly sealed segments without verifying them.
fn sum_sealed(log: &Arc<Log>, bases: &[i64]) {
    let sealed = log.sealed_segments().into_iter().map(|(segment, _)| segment);
    let summed: Vec<Summed> = sealed
        .filter(|segment| bases.contains(&segment.base_offset()))
        .map(|segment| {
            let sums = sum_segment(&*log.shared_fs(), log.path(), segment.base_offset());
            (segment, sums)
        })
        .collect();
    add_sums(log, &summed);
}

type Summed = (Arc<Segment>, io::Result<Vec<(String, crate::files::sealed_sums::FileSum)>>);

/// Adds entries for the segments that are still sealed, and drops those of deleted segments.
fn add_sums(log: &Arc<Log>, summed: &[Summed]) {
    if summed.is_empty() {
        return;
    }
    let (fs, dir) = (log.shared_fs(), log.path());
    let _nobody_else = log.dir().sealed().lock();
    let bases: Vec<i64> = log.segment_offsets();
    let Ok(mut sums) = SealedSums::read(&*fs, dir) else { return };
    sums.retain(|base| bases.contains(&base));
    for (segment, files) in summed.iter().filter(|(segment, _)| log.is_sealed(segment)) {
        match files {
            Ok(files) => files.iter().for_each(|(name, sum)| sums.set(name.clone(), *sum)),
            Err(error) => {
                tracing::warn!(%segment, %error, "Failed to checksum the files of a sealed segment");
            }
        }
    }
    if let Err(error) = sums.write(&*fs, dir) {
        // The checksums are optional, and the next pass adds missing ones.
        tracing::warn!(dir = %dir.display(), %error, "Failed to write the checksums of sealed files");
    }
}

#[cfg(test)]
mod tests;
