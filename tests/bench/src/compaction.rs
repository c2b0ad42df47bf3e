//! The logs and the cleaner processes of the compaction benchmarks.
//!
//! Each cleaner is a separate process that cleans copies of a log one at a time with the broker defaults: one thread, a
//! 128 MiB offset map and 256 KiB buffers. Time and CPU exclude opening the log.

use std::fs;
use std::io::BufRead;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset, Uuid};
use seeded_rng::SeededRng;
use storage::{CleanupPolicy, LogConfig, Placement, RequiredAcks, TopicPartition};
use tests::cleaning::{FixedClock, kafka_cleaner, lead_alone, open_logs};
use tests::load::measure::peak_resident_mb;
use tests::process::Process;

const BEGIN_MS: i64 = 1_700_000_000_000;
const VALUE_BYTES: usize = 1024;
/// The number of records that fit into the default `batch.size`.
const BATCH_RECORDS: usize = 15;
const MAP_BYTES: u64 = 128 << 20;
const SETTINGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("segment.bytes", "268435456")];
/// The timeout for one cleaning.
const CLEAN_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns a sequence that contains each key below the argument twice.
pub type KeyOrder = fn(u32) -> Vec<u32>;

/// The key orders. Each key occurs twice, so compaction removes half of the bytes.
pub const ORDERS: [(&str, KeyOrder); 2] = [
    ("all keys, then all again", |keys| (0..keys).chain(0..keys).collect()),
    ("each key twice, shuffled", |keys| {
        let mut order: Vec<u32> = (0..keys).chain(0..keys).collect();
        SeededRng::new(1).shuffle(&mut order);
        order
    }),
];

fn config() -> LogConfig {
    LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        segment_bytes: 256 << 20,
        ..LogConfig::default()
    }
}

/// Returns the partition that is cleaned.
#[must_use]
pub fn partition() -> TopicPartition {
    TopicPartition::new("compacted", 0)
}

/// Writes the log for both cleaners and closes it cleanly.
pub fn write_log(dir: &Path, keys: &[u32]) {
    fs::create_dir_all(dir).expect("a directory");
    let logs = open_logs(dir, config(), BEGIN_MS);
    let log = logs.get_or_create(&partition(), Uuid::ONE, config(), Placement::Any);
    let log = log.expect("a log");
    lead_alone(&log, 0);
    let mut numbers = SeededRng::new(2);
    let mut value: Vec<u8> = (0..VALUE_BYTES).map(|_| numbers.next_u64() as u8).collect();
    let append = |records: &mut dyn Iterator<Item = (u32, Vec<u8>)>| {
        let mut builder = BatchBuilder::new();
        for (key, value) in records {
            let key = format!("user-{key:011}");
            builder.append(BEGIN_MS, Some(key.as_bytes()), Some(&value), &[]).expect("a record");
        }
        let batch = ValidatedBatch::internal(&builder.build().expect("a batch")).expect("a batch");
        let _ = log
            .append_as_leader(&batch, LeaderEpoch(0), RequiredAcks::Leader, BEGIN_MS)
            .expect("an append");
    };
    for keys in keys.chunks(BATCH_RECORDS) {
        append(&mut keys.iter().map(|key| {
            let at = numbers.index(VALUE_BYTES);
            value[at] = value[at].wrapping_add(1);
            (*key, value.clone())
        }));
    }
    log.roll().expect("the log rolls");
    append(&mut [(u32::MAX, Vec::new())].into_iter());
    assert!(logs.close(1), "the log is closed cleanly");
}

/// The cost of one cleaning.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub wall_seconds: f64,
    pub cpu_seconds: f64,
}

/// A process that cleans the directories that it reads from stdin.
#[derive(Debug)]
pub struct Cleaner {
    process: Process,
    cleaned: usize,
}

impl Cleaner {
    /// Starts the cleaner that is linked into this build of the `compaction` benchmark.
    #[must_use]
    pub fn barnabas(benchmark: &Path) -> Self {
        let mut command = Command::new(benchmark);
        Self { process: Process::start("cleaner", command.arg(CLEAN)), cleaned: 0 }
    }

    /// Starts Kafka's cleaner with the heap size of `kafka-server-start.sh`.
    #[must_use]
    pub fn kafka() -> Self {
        let jvm = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC"];
        let mut command = kafka_cleaner(&jvm, &[], &SETTINGS);
        Self { process: Process::start("Kafka's cleaner", &mut command), cleaned: 0 }
    }

    /// Returns the peak RSS of the process in MB.
    #[must_use]
    pub fn peak_resident_mb(&self) -> f64 {
        peak_resident_mb(self.process.pid())
    }

    /// Cleans a log and returns the cost.
    pub fn clean(&mut self, dir: &Path) -> Cost {
        rustix::fs::sync();
        self.process.write_line(&format!("{} {BEGIN_MS} {MAP_BYTES} 0", dir.display()));
        let line = self.process.wait_for_nth_line("RANGE ", self.cleaned, CLEAN_TIMEOUT);
        self.cleaned += 1;
        let micros: Vec<f64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        let [.., wall, cpu] = micros[..] else { panic!("{line}") };
        Cost { wall_seconds: wall / 1e6, cpu_seconds: cpu / 1e6 }
    }
}

/// The argument that runs the `compaction` benchmark as the Barnabas cleaner.
pub const CLEAN: &str = "clean";

/// Cleans the logs named on stdin, with the same output as `Clean.java`.
#[allow(clippy::print_stdout, reason = "the parent process reads the results")]
pub fn run_cleaner() {
    for line in std::io::stdin().lock().lines() {
        let line = line.expect("words");
        let partition_dir = Path::new(line.split(' ').next().expect("a directory"));
        let logs = open_logs(partition_dir.parent().expect("a log directory"), config(), BEGIN_MS);
        let log = logs.get_or_create(&partition(), Uuid::ONE, config(), Placement::Any);
        let log = log.expect("a log");
        lead_alone(&log, 0);
        log.set_first_dirty_offset(Offset(0));
        let cpu = own_cpu();
        let started = Instant::now();
        let done = logs.clean_now(&partition(), &FixedClock(BEGIN_MS)).expect("a log to clean");
        let took = started.elapsed();
        let cpu = own_cpu() - cpu;
        let end = done.end_offset;
        println!("RANGE 0 {end} {end} {} {}", took.as_micros(), cpu.as_micros());
        assert!(logs.close(1), "the log is closed cleanly");
    }
}

fn own_cpu() -> Duration {
    let spent = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(spent).expect("a time since the start")
}

/// Copies a log. Segments are hard-linked, so that both cleaners get the same page cache hits.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory").flatten() {
        let path = entry.path();
        let copy = to.join(entry.file_name());
        if path.is_dir() {
            self::copy(&path, &copy);
        } else if path.extension().is_some_and(|end| end == "log") {
            fs::hard_link(&path, &copy).expect("a hard link");
        } else {
            fs::copy(&path, &copy).expect("a copy");
        }
    }
}
