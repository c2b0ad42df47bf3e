//! A fixed-rate workload with librdkafka clients, in the style of the OpenMessaging Benchmark.
//!
//! Fifty idempotent producers write keyed 1 KiB records with `acks=all` to 100 partitions with three replicas. A
//! consumer group reads them, and retention deletes old segments. Latency is measured from the scheduled send time of a
//! record, so a stall also counts for the records that it delays (no coordinated omission).
//!
//! During the run, another consumer reads a backlog twice: from the page cache, and then from the disk. Both reads
//! compete with the producers for the same cores, so only the difference between them is caused by the disk.

mod backlog;
mod clients;
mod latencies;
mod report;
mod topics;

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tests::load::measure::{cpu_seconds, disk_read_mb, resident_mb};

use clients::Clients;
pub use latencies::Event;
use latencies::Latencies;
pub use report::{Interval, Report};

/// The broker configs that the workload needs. By default, retention runs only every five minutes.
pub const BROKER_CONFIGS: &[(&str, &str)] = &[("log.retention.check.interval.ms", "5000")];

/// The duration of each read of the backlog.
const CATCH_UP: Duration = Duration::from_secs(6);

/// The unmeasured time before and after each read of the backlog, in which the page cache is prepared.
const TRANSITION: Duration = Duration::from_millis(1500);

/// A running cluster of three nodes with [`BROKER_CONFIGS`].
#[derive(Debug)]
pub struct Brokers<'a> {
    pub addresses: &'a [String],
    pub pids: &'a [u32],
    pub log_dirs: &'a [PathBuf],
}

/// The rate and the duration of a run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Records per second of all producers together.
    pub rate: u32,
    pub warm_up: Duration,
    /// The duration of the steady phase, which precedes the reads of the backlog.
    pub steady: Duration,
    /// The maximum duration of an [`Interval`].
    pub interval: Duration,
}

/// A part of a run. The producers and the consumer group run in all phases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    WarmUp,
    Steady,
    /// A consumer reads the backlog from the page cache.
    WarmCatchUp,
    /// A consumer reads the backlog from the disk.
    ColdCatchUp,
    Transition,
}

impl Options {
    /// Returns the phase and the end time of each interval.
    fn schedule(&self) -> Vec<(Phase, Duration)> {
        let phases = [
            (Phase::WarmUp, self.warm_up),
            (Phase::Steady, self.steady),
            (Phase::Transition, TRANSITION),
            (Phase::WarmCatchUp, CATCH_UP),
            (Phase::Transition, TRANSITION),
            (Phase::ColdCatchUp, CATCH_UP),
            (Phase::Transition, TRANSITION),
        ];
        let mut schedule = Vec::new();
        let mut time = Duration::ZERO;
        for (phase, duration) in phases {
            let end = time + duration;
            while time < end {
                time = end.min(time + self.interval);
                schedule.push((phase, time));
            }
        }
        schedule
    }
}

/// Creates the topics and runs the workload. A cluster can run it only once.
///
/// # Panics
/// If the topics or the clients do not become ready. Later failures are listed by [`Report::failures`].
#[must_use]
pub fn run(brokers: &Brokers<'_>, options: &Options) -> Report {
    let bootstrap = brokers.addresses.join(",");
    topics::create(brokers.addresses);
    backlog::fill(&bootstrap, brokers.log_dirs);
    let schedule = options.schedule();
    let duration = schedule.last().expect("the schedule is not empty").1;
    let latencies = Arc::new(Latencies::new(options.rate, duration));
    let clients = Clients::connect(&bootstrap, &latencies);
    let start = latencies.start();
    let (intervals, [warm_read_mb, cold_read_mb]) = std::thread::scope(|scope| {
        scope.spawn(|| clients.run(start + options.warm_up, start + duration));
        let steady_end = start + options.warm_up + options.steady;
        let reads = scope.spawn(move || catch_up_twice(brokers, steady_end));
        (sample(brokers, &schedule, start), reads.join().expect("the backlog is readable"))
    });
    Report { intervals, latencies, warm_read_mb, cold_read_mb }
}

/// Reads the backlog from the page cache and then from the disk. Returns the MB of each read.
fn catch_up_twice(brokers: &Brokers<'_>, steady_end: Instant) -> [f64; 2] {
    let bootstrap = brokers.addresses.join(",");
    sleep_until(steady_end);
    backlog::load(brokers.log_dirs);
    let warm_start = steady_end + TRANSITION;
    let warm_mb = backlog::catch_up(&bootstrap, warm_start);
    backlog::evict(brokers.log_dirs);
    [warm_mb, backlog::catch_up(&bootstrap, warm_start + CATCH_UP + TRANSITION)]
}

/// Measures the resource usage in each interval of `schedule`.
fn sample(brokers: &Brokers<'_>, schedule: &[(Phase, Duration)], start: Instant) -> Vec<Interval> {
    let total = |measure: fn(u32) -> f64| brokers.pids.iter().copied().map(measure).sum::<f64>();
    let counters = || [total(cpu_seconds), cpu_seconds(std::process::id()), total(disk_read_mb)];
    let mut previous_end = Duration::ZERO;
    let mut previous = counters();
    let mut segments = HashSet::new();
    let measure = |&(phase, end): &(Phase, Duration)| {
        sleep_until(start + end);
        let current = counters();
        let [broker_cpu_seconds, client_cpu_seconds, disk_read_mb] =
            std::array::from_fn(|index| current[index] - previous[index]);
        let remaining = topics::segments(brokers.log_dirs, topics::LIVE);
        let interval = Interval {
            phase,
            time: previous_end..end,
            broker_cpu_seconds,
            client_cpu_seconds,
            disk_read_mb,
            resident_mb: total(resident_mb),
            deleted_segments: segments.difference(&remaining).count(),
        };
        previous_end = end;
        previous = current;
        segments = remaining;
        interval
    };
    schedule.iter().map(measure).collect()
}

fn sleep_until(time: Instant) {
    std::thread::sleep(time.saturating_duration_since(Instant::now()));
}
