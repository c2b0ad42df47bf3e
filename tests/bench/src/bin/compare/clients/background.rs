//! The work that accompanies a long round: that of the broker, the kernel's writeback, and plain fsyncs for comparison.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use storage::fs::{Fs, OpenMode, RealFs, WritebackMode};
use tests::load::latency::plain_fsync;

/// One Kafka serves all loads, so these also apply to short rounds, in which retention has nothing to delete.
pub(super) const BROKER_CONFIGS: &[(&str, &str)] = &[("log.retention.check.interval.ms", "20000")];
pub(super) const BARNABAS_CONFIGS: &[(&str, &str)] = &[("barnabas.scrub.interval.ms", "60000")];

/// The defaults of `vm.dirty_writeback_centisecs` and `vm.dirty_expire_centisecs`.
const WRITEBACK_INTERVAL: Duration = Duration::from_secs(5);
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);

/// The time in which a full journal of Barnabas must write each segment once, at 10 MB/s.
const LAP: Duration = Duration::from_secs(24);

const FSYNC_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the `segment.ms` with which one of the partitions rolls about every 10 s. At 10 MB/s, segments of the default
/// size roll a tenth as often.
pub(super) fn segment_ms(partitions: usize) -> String {
    (partitions * 10_000).to_string()
}

/// Returns the configs of a topic whose segments roll at random times, are compacted, and expire a minute later.
pub(super) fn topic_configs(segment_ms: &str) -> [(&str, &str); 4] {
    [
        ("segment.ms", segment_ms),
        ("segment.jitter.ms", segment_ms),
        ("cleanup.policy", "compact,delete"),
        ("retention.ms", "60000"),
    ]
}

/// A thread that runs until this is stopped or dropped.
pub(super) struct Task<T> {
    stop: Sender<()>,
    thread: JoinHandle<T>,
}

impl<T: Send + 'static> Task<T> {
    fn start(work: impl FnOnce(Receiver<()>) -> T + Send + 'static) -> Self {
        let (stop, stopped) = mpsc::channel();
        Self { stop, thread: thread::spawn(move || work(stopped)) }
    }

    /// Stops the thread, and returns its result.
    pub(super) fn stop(self) -> T {
        drop(self.stop);
        self.thread.join().expect("the thread does not panic")
    }
}

/// Waits for `duration`, and returns whether the task must continue.
fn wait(stopped: &Receiver<()>, duration: Duration) -> bool {
    stopped.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)
}

/// Writes back each file of the partitions 30 s after it has changed, as Linux does by default. Some machines wait much
/// longer. As in the kernel, an fsync does not reset this time.
pub(super) fn imitate_writeback(log_dirs: &[PathBuf]) -> Task<()> {
    let log_dirs = log_dirs.to_vec();
    Task::start(move |stopped| {
        // The size of each file at its last writeback, and the time at which it was first seen with another size.
        let mut files: HashMap<PathBuf, (u64, Option<Instant>)> = HashMap::new();
        while wait(&stopped, WRITEBACK_INTERVAL) {
            let now = Instant::now();
            for (path, size) in log_dirs.iter().flat_map(|dir| partition_files(dir)) {
                let (written, changed) = files.entry(path.clone()).or_default();
                // On average, the change was half an interval ago.
                if size != *written
                    && now - *changed.get_or_insert(now) >= DIRTY_EXPIRY - WRITEBACK_INTERVAL / 2
                {
                    *written = size;
                    *changed = None;
                    start_writeback(&path);
                }
            }
        }
    })
}

/// Writes back each segment once per [`LAP`], one at a time and without an fsync. This is the least that a broker can do
/// to keep the kernel's bursts small.
pub(super) fn spread_writeback(log_dirs: &[PathBuf]) -> Task<()> {
    let log_dirs = log_dirs.to_vec();
    Task::start(move |stopped| {
        while wait(&stopped, FSYNC_INTERVAL) {
            let files = log_dirs.iter().flat_map(|dir| partition_files(dir)).map(|(path, _)| path);
            let segments: Vec<_> =
                files.filter(|path| path.extension().is_some_and(|it| it == "log")).collect();
            let interval = LAP / segments.len().max(1) as u32;
            for path in segments.iter().take_while(|_| wait(&stopped, interval)) {
                start_writeback(path);
            }
        }
    })
}

/// Returns the path and size of each file in the partition directories of `log_dir`. They may be deleted meanwhile.
fn partition_files(log_dir: &Path) -> impl Iterator<Item = (PathBuf, u64)> {
    let entries = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let files = entries(log_dir).flat_map(move |partition| entries(&partition.path()));
    files.filter_map(|file| Some((file.path(), file.metadata().ok()?.len())))
}

fn start_writeback(path: &Path) {
    if let Ok(file) = RealFs.open(path, OpenMode::Read) {
        // A length of 0 means the whole file.
        file.write_back_range(0, 0, WritebackMode::Start).expect("the disk works");
    }
}

/// Calls [`plain_fsync`] at a fixed rate.
/// The result has the milliseconds from the time at which each write was due, so a stall affects all writes during it.
pub(super) fn time_fsyncs(directory: &Path) -> Task<Vec<f64>> {
    let fsync = plain_fsync(directory);
    Task::start(move |stopped| {
        let mut milliseconds = Vec::new();
        let mut due = Instant::now();
        while wait(&stopped, due.saturating_duration_since(Instant::now())) {
            fsync();
            milliseconds.push(due.elapsed().as_secs_f64() * 1e3);
            due += FSYNC_INTERVAL;
        }
        milliseconds
    })
}
