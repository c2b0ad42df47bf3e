//! Benchmarks log compaction in Barnabas against Kafka's cleaner, alternating on the same logs.
//!
//! Run `tests/java/fetch-jars`, then `cargo run --profile dist -p tests --bin compaction -- [rounds] [thousands of
//! keys]`. A million keys need 4 GB in `TMPDIR`.
//!
//! Each cleaner is a separate process that cleans copies of a log one at a time with the broker defaults: one thread, a
//! 128 MiB offset map and 256 KiB buffers. Time and CPU exclude opening the log. Memory is the peak RSS.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::collections::BTreeMap;
use std::fs;
use std::io::BufRead;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use protocol_codec::records::{BatchBuilder, ValidatedBatch};
use protocol_codec::{LeaderEpoch, Offset, Uuid};
use storage::{CleanupPolicy, LogConfig, Placement, RequiredAcks, TopicPartition};
use tests::cleaning::{FixedClock, kafka_cleaner, lead_alone, open_logs};
use tests::load::measure::{median, peak_resident_mb};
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
type KeyOrder = fn(u32) -> Vec<u32>;

/// The key orders. Each key occurs twice, so compaction removes half of the bytes.
const ORDERS: [(&str, KeyOrder); 2] = [
    ("all keys, then all again", |keys| (0..keys).chain(0..keys).collect()),
    ("each key twice, shuffled", |keys| {
        let mut order: Vec<u32> = (0..keys).chain(0..keys).collect();
        let mut numbers = Xorshift(1);
        for left in (1..order.len()).rev() {
            order.swap(left, (numbers.next() % (left as u64 + 1)) as usize);
        }
        order
    }),
];

/// A deterministic pseudo-random number generator.
struct Xorshift(u64);

impl Xorshift {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
    }
}

fn config() -> LogConfig {
    LogConfig {
        cleanup_policy: CleanupPolicy { delete: false, compact: true },
        segment_bytes: 256 << 20,
        ..LogConfig::default()
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("compacted", 0)
}

/// Writes the log for both cleaners and closes it cleanly.
fn write_log(dir: &Path, keys: &[u32]) {
    fs::create_dir_all(dir).expect("a directory");
    let logs = open_logs(dir, config(), BEGIN_MS);
    let log = logs.get_or_create(&partition(), Uuid::ONE, config(), Placement::Any);
    let log = log.expect("a log");
    lead_alone(&log, 0);
    let mut numbers = Xorshift(2);
    let mut value: Vec<u8> = (0..VALUE_BYTES).map(|_| numbers.next() as u8).collect();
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
            let at = numbers.next() as usize % VALUE_BYTES;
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
struct Cost {
    wall_seconds: f64,
    cpu_seconds: f64,
}

/// A process that cleans the directories that it reads from stdin.
struct Cleaner {
    process: Process,
    cleaned: usize,
}

impl Cleaner {
    fn barnabas() -> Self {
        let mut command = Command::new(std::env::current_exe().expect("this program"));
        Self { process: Process::start("cleaner", command.arg(CLEAN)), cleaned: 0 }
    }

    /// Starts Kafka's cleaner with the heap size of `kafka-server-start.sh`.
    fn kafka() -> Self {
        let jvm = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC"];
        let mut command = kafka_cleaner(&jvm, &[], &SETTINGS);
        Self { process: Process::start("Kafka's cleaner", &mut command), cleaned: 0 }
    }

    /// Cleans a log and returns the cost.
    fn clean(&mut self, dir: &Path) -> Cost {
        rustix::fs::sync();
        self.process.write_line(&format!("{} {BEGIN_MS} {MAP_BYTES} 0", dir.display()));
        let line = self.process.wait_for_nth_line("RANGE ", self.cleaned, CLEAN_TIMEOUT);
        self.cleaned += 1;
        let micros: Vec<f64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        let [.., wall, cpu] = micros[..] else { panic!("{line}") };
        Cost { wall_seconds: wall / 1e6, cpu_seconds: cpu / 1e6 }
    }
}

/// The argument that runs this program as the Barnabas cleaner.
const CLEAN: &str = "clean";

/// Cleans the logs named on stdin, with the same output as `Clean.java`.
fn run_cleaner() {
    for line in std::io::stdin().lock().lines() {
        let line = line.expect("words");
        let partition_dir = Path::new(line.split(' ').next().expect("a directory"));
        let logs = open_logs(partition_dir.parent().expect("a log directory"), config(), BEGIN_MS);
        let log = logs.get_or_create(&partition(), Uuid::ONE, config(), Placement::Any);
        let log = log.expect("a log");
        lead_alone(&log, 0);
        log.set_first_dirty_offset(Offset(0));
        let (cpu, started) = (own_cpu(), Instant::now());
        let done = logs.clean_now(&partition(), &FixedClock(BEGIN_MS)).expect("a log to clean");
        let (took, cpu) = (started.elapsed(), own_cpu() - cpu);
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
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory").flatten() {
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            self::copy(&path, &copy);
        } else if path.extension().is_some_and(|end| end == "log") {
            fs::hard_link(&path, &copy).expect("a hard link");
        } else {
            fs::copy(&path, &copy).expect("a copy");
        }
    }
}

/// Returns the size of each segment in a directory.
fn segments(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let files = fs::read_dir(dir).expect("a directory").flatten();
    let segments = files.filter(|file| file.path().extension().is_some_and(|end| end == "log"));
    segments
        .map(|file| (PathBuf::from(file.file_name()), file.metadata().expect("a file").len()))
        .collect()
}

/// Asserts that both cleaners produced identical segments.
fn assert_same(ours: &Path, kafkas: &Path) {
    let (of_ours, of_kafkas) = (segments(ours), segments(kafkas));
    assert_eq!(of_ours, of_kafkas, "the same segments");
    for name in of_ours.keys() {
        let read = |dir: &Path| fs::read(dir.join(name)).expect("a segment");
        assert!(read(ours) == read(kafkas), "{} differs", name.display());
    }
}

fn main() {
    let mut words = std::env::args().skip(1);
    let first = words.next();
    if first.as_deref() == Some(CLEAN) {
        run_cleaner();
        return;
    }
    let rounds = first.map_or(3, |word| word.parse::<usize>().expect("a number of rounds"));
    let thousands = words.next().map_or(1000, |word| word.parse::<u32>().expect("a number"));
    let directory = tempfile::tempdir().expect("a temporary directory");
    println!("| log | unit | Barnabas | Kafka 4.4.0 | ratio |\n|---|---|---|---|---|");
    for (name, order) in ORDERS {
        let source = directory.path().join("source");
        write_log(&source, &order(thousands * 1000));
        measure(name, &source, rounds);
        fs::remove_dir_all(source).expect("no longer needed");
    }
}

/// Round 0 warms up the JIT compiler and compares the results of the two cleaners.
fn measure(name: &str, source: &Path, rounds: usize) {
    let (mut ours, mut theirs) = (Cleaner::barnabas(), Cleaner::kafka());
    let (mut our_costs, mut their_costs) = (Vec::new(), Vec::new());
    for round in 0..=rounds {
        let dir_of = |cleaner: &str| source.with_file_name(cleaner);
        for cleaner in ["barnabas", "kafka"] {
            copy(source, &dir_of(cleaner));
        }
        let dirs =
            ["barnabas", "kafka"].map(|cleaner| dir_of(cleaner).join(partition().dir_name()));
        let costs = (ours.clean(&dirs[0]), theirs.clean(&dirs[1]));
        if round == 0 {
            assert_same(&dirs[0], &dirs[1]);
        } else {
            our_costs.push(costs.0);
            their_costs.push(costs.1);
        }
        for cleaner in ["barnabas", "kafka"] {
            fs::remove_dir_all(dir_of(cleaner)).expect("no longer needed");
        }
    }
    let seconds = |costs: &[Cost], of: fn(&Cost) -> f64| costs.iter().map(of).collect::<Vec<_>>();
    for (unit, of) in
        [("s", (|cost| cost.wall_seconds) as fn(&Cost) -> f64), ("CPU s", |cost| cost.cpu_seconds)]
    {
        let (our, their) = (seconds(&our_costs, of), seconds(&their_costs, of));
        let ratio = median(&their) / median(&our);
        println!("| {name} | {unit} | {} | {} | {ratio:.2} |", spread(&our), spread(&their));
    }
    let (our, their) =
        (peak_resident_mb(ours.process.pid()), peak_resident_mb(theirs.process.pid()));
    println!("| | peak MB | {our:.0} | {their:.0} | {:.2} |", their / our);
}

/// Formats values as `median (min-max)`.
fn spread(values: &[f64]) -> String {
    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
    let high = values.iter().copied().fold(0.0, f64::max);
    format!("{:.2} ({low:.2}-{high:.2})", median(values))
}
