//! Benchmarks a sustained load on nodes that each have 512 MB of memory and an emulated cloud volume.
//!
//!     cargo build --release -p broker -p bench && sudo target/release/sustained
//!
//! A default Java producer and consumer run with retention and a lagging consumer, first below the limit of the volumes
//! and then without a rate limit. The exit code is 1 after an ISR shrink, an OOM kill or an error.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use bench::clients::{Clients, JavaClients, VALUE_BYTES};
use tests::barnabas::{Barnabas, Node};
use tests::cgroup::MemoryCgroup;
use tests::cluster::{NODES, configured};
use tests::disk::{DiskLimits, SlowDisk};
use tests::load::fetch::LaggingConsumer;
use tests::load::measure::{disk_read_mb, disk_writes, median, resident_mb};
use tests::load::topic::create_replicated;
use tests::metrics;
use tests::ports::free_port;

const USAGE: &str = "\
Usage: sustained [OPTION]...

It needs root, Java, Python, loop devices, /dev/fuse and 3 GiB per node in TMPDIR.

  --nodes N       1 or 3. The default is 1.
  --partitions N  The default is 12.
  --volume MB     The MB/s of each volume, which also has 3,000 IOPS and 2 ms per fsync. The default is 125.
  --percent N     The load as a percentage of that throughput. The producer causes four fifths of it,
                  and the lagging consumer one fifth. The default is 80.
  --seconds S     The duration of that load. The default is 600.
  --overload S    The duration of the load without a rate limit. The default is 60.
  --interval S    The duration of one row. The default is 10.";

const TOPIC: &str = "sustained";
const MEMORY_BYTES: u64 = 512_000_000;
/// The lag and the retention of the whole topic. The lagging consumer cannot find its records in the page cache.
const LAG_BYTES: u64 = 640_000_000;
const RETENTION_BYTES: u64 = 1_000_000_000;
const RECORD_BYTES: u64 = VALUE_BYTES as u64;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

struct Options {
    nodes: u64,
    partitions: u64,
    volume: u64,
    percent: u64,
    seconds: u64,
    overload: u64,
    interval: u64,
}

impl Options {
    fn parse() -> Option<Self> {
        let mut options = Self {
            nodes: 1,
            partitions: 12,
            volume: 125,
            percent: 80,
            seconds: 600,
            overload: 60,
            interval: 10,
        };
        let mut words = std::env::args().skip(1);
        while let Some(word) = words.next() {
            let field = match word.as_str() {
                "--nodes" => &mut options.nodes,
                "--partitions" => &mut options.partitions,
                "--volume" => &mut options.volume,
                "--percent" => &mut options.percent,
                "--seconds" => &mut options.seconds,
                "--overload" => &mut options.overload,
                "--interval" => &mut options.interval,
                _ => return None,
            };
            *field = words.next()?.parse().ok().filter(|value| *value > 0)?;
        }
        (matches!(options.nodes, 1 | 3) && options.partitions >= options.nodes).then_some(options)
    }
}

/// A node with its memory limit and its volume. The broker is dropped first.
struct Container {
    broker: Barnabas,
    _node: Node,
    cgroup: MemoryCgroup,
    disk: SlowDisk,
    http: String,
}

impl Container {
    fn launch(id: i32, controllers: &[String; 3], options: &Options) -> Self {
        let disk = SlowDisk::new(3 << 10);
        let cgroup = MemoryCgroup::new(&id.to_string(), MEMORY_BYTES);
        let http = format!("127.0.0.1:{}", free_port());
        let retention_bytes = RETENTION_BYTES / options.partitions;
        let node = Node::new()
            .on(&disk.path())
            .run_by(&cgroup.runner())
            .with("barnabas.http.listeners", &format!("http://{http}"))
            .with("log.retention.bytes", &retention_bytes.to_string())
            .with("log.segment.bytes", &(retention_bytes / 2).max(1 << 20).to_string())
            .with("log.retention.check.interval.ms", "1000")
            .with("log.segment.delete.delay.ms", "1000");
        let node = if options.nodes == 1 { node } else { configured(node, id, controllers) };
        Self { broker: node.launch(), _node: node, cgroup, disk, http }
    }

    /// Returns the MB written, the write requests and the MB read.
    fn disk_totals(&mut self) -> [f64; 3] {
        let writes = disk_writes(&self.disk.path()).expect("a block device");
        [
            writes.bytes as f64 / 1e6,
            writes.requests as f64,
            disk_read_mb(self.broker.process().pid()),
        ]
    }

    /// Prints the failures of the node, and returns whether it had none.
    fn report(&mut self, id: i32) -> bool {
        let output = self.broker.process().output();
        let errors: Vec<_> = output.lines().filter(|line| line.contains("ERROR")).collect();
        let deleted = output.matches("Deleting segment").count();
        let kills = self.cgroup.oom_kills();
        let shrinks = self.broker.process().is_running().then(|| {
            let name = "kafka_server_replicamanager_isrshrinks_total";
            metrics::value(&metrics::scrape(&self.http), name).expect("the metric exists")
        });
        let state = shrinks.map_or("exited".to_owned(), |count| format!("{count} ISR shrinks"));
        println!(
            "Node {id}: {state}, {kills} OOM kills, {} errors, {deleted} segments deleted",
            errors.len()
        );
        let running = output.lines().skip_while(|line| !line.contains("Kafka Server started"));
        let warnings = running.filter(|line| line.contains("WARN"));
        errors.iter().copied().chain(warnings).take(10).for_each(|line| println!("  {line}"));
        shrinks == Some(0.0) && kills == 0 && errors.is_empty()
    }
}

fn main() -> ExitCode {
    let Some(options) = Options::parse() else {
        println!("{USAGE}");
        return ExitCode::from(2);
    };
    let controllers = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
    let ids = NODES.into_iter().take(options.nodes as usize);
    let mut nodes: Vec<_> = ids.map(|id| Container::launch(id, &controllers, &options)).collect();
    // The clients panic at their first error. The report may explain it.
    let mut is_ok = catch_unwind(AssertUnwindSafe(|| run(&mut nodes, &options))).is_ok();
    println!("Clients: {}", if is_ok { "0 errors" } else { "failed" });
    for (id, node) in NODES.into_iter().zip(&mut nodes) {
        is_ok &= node.report(id);
        node.disk.limit(DiskLimits::default());
    }
    ExitCode::from(u8::from(!is_ok))
}

fn run(nodes: &mut [Container], options: &Options) {
    let mut clients = JavaClients::start();
    let mut leaders = Vec::new();
    for (id, node) in NODES.into_iter().zip(&mut *nodes) {
        let _ = node.broker.process().wait_for_line("Kafka Server started");
        leaders.push((id, node.broker.bootstrap()));
    }
    create_replicated(&leaders, TOPIC, options.partitions as usize);
    clients.connect(&leaders[0].1, TOPIC, options.partitions as usize);
    // This warms up the JVM and fills the page cache.
    let mut filled = 0;
    while filled < LAG_BYTES {
        filled += clients.run(Duration::from_secs(1), None).records * RECORD_BYTES;
    }
    let bytes_per_second = options.volume * 1_000_000;
    let mut consumers = Vec::new();
    for (first, node) in (0..).zip(&mut *nodes) {
        // An fsync after an append needs two flushes.
        node.disk.limit(DiskLimits {
            bytes_per_second,
            iops: 3_000,
            flush_latency: Duration::from_millis(1),
        });
        // Each node stores all partitions, and serves a quarter of them to the lagging consumer.
        let led = (first..options.partitions as i32).step_by(leaders.len());
        let partitions = led.take(options.partitions.div_ceil(4) as usize).collect();
        let lag = (LAG_BYTES / RECORD_BYTES / options.partitions).cast_signed();
        consumers.push(LaggingConsumer::new(&node.broker.bootstrap(), TOPIC, partitions, lag));
    }
    let rate = (bytes_per_second * options.percent / 100 * 4 / 5 / RECORD_BYTES) as u32;
    let interval = Duration::from_secs(options.interval);
    println!("The disk and RSS columns are for node 1. The dirty pages are the peak of any node.");
    for (seconds, rate) in [(options.seconds, Some(rate)), (options.overload, None)] {
        println!("{}", rate.map_or("No rate limit".to_owned(), |rate| format!("{rate} records/s")));
        println!(
            "produced MB/s  p99 ms  lagging MB/s  written MB/s  writes/s  read MB/s  dirty MB  RSS MB"
        );
        let row = |_| measure(nodes, &mut clients, &mut consumers, interval, rate);
        let p99: Vec<_> = (0..seconds.div_ceil(options.interval)).map(row).collect();
        let third = p99.len().div_ceil(3);
        let first = median(&p99[..third]);
        let last = median(&p99[p99.len() - third..]);
        println!("Median p99: {first:.0} ms in the first third, {last:.0} ms in the last third");
    }
    clients.disconnect();
}

/// Runs the load for one interval, prints its row and returns the p99 latency of the producer in milliseconds.
fn measure(
    nodes: &mut [Container],
    clients: &mut JavaClients,
    consumers: &mut [LaggingConsumer],
    interval: Duration,
    rate: Option<u32>,
) -> f64 {
    let start = Instant::now();
    let before = nodes[0].disk_totals();
    let is_over = &AtomicBool::new(false);
    let lagging = &AtomicU64::new(0);
    let mut dirty = 0;
    let produced = thread::scope(|scope| {
        for consumer in consumers {
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    let bytes = consumer.poll();
                    lagging.fetch_add(bytes as u64, Relaxed);
                    if bytes == 0 {
                        thread::sleep(POLL_INTERVAL);
                    }
                }
            });
        }
        let producer = scope.spawn(|| clients.run(interval, rate));
        while !producer.is_finished() {
            dirty = nodes.iter().map(|node| node.cgroup.dirty_bytes()).fold(dirty, u64::max);
            thread::sleep(POLL_INTERVAL);
        }
        is_over.store(true, Relaxed);
        producer.join().expect("the Java clients have no errors")
    });
    let seconds = start.elapsed().as_secs_f64();
    let after = nodes[0].disk_totals();
    let [written, writes, read] = [0, 1, 2].map(|at| (after[at] - before[at]) / seconds);
    println!(
        "{:13.1} {:7.0} {:13.1} {written:13.1} {writes:9.0} {read:10.1} {:9} {:7.0}",
        (produced.records * RECORD_BYTES) as f64 / 1e6 / produced.seconds,
        produced.p99_ms,
        lagging.load(Relaxed) as f64 / 1e6 / seconds,
        dirty / 1_000_000,
        resident_mb(nodes[0].broker.process().pid()),
    );
    produced.p99_ms
}
