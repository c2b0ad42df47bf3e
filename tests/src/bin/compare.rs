//! Benchmarks a single Barnabas broker against Apache Kafka on this machine.
//!
//! Run `cargo build --profile dist -p broker` and `tests/java/fetch-jars`, then `cargo run --profile dist -p tests
//! --bin compare -- [rounds] [barnabas|kafka] [ssl] [scenario]`.
//!
//! Each scenario runs on both brokers back to back, so that machine load affects them equally. The table shows medians
//! and ranges. CPU is the broker's own, per GB or per request. A broker name runs only that broker, `scenario` selects
//! scenarios by substring, and `ssl` uses TLS with the same certificate for both.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::io::Write;
use std::time::Instant;
use tests::barnabas::{Barnabas, Node};
use tests::kafka::Kafka;
use tests::load::figures::{Figures, print_table};
use tests::load::measure::{child_of, cpu_seconds, resident_mb};
use tests::load::stream::SSL;
use tests::load::{fetch, produce, topic};
use tests::secured::Secured;

const BATCHES_16K: produce::Load = produce::Load {
    connections: 4,
    in_flight: 5,
    partitions: 4,
    record_size: 100,
    records: 149,
    acks: 1,
    requests: 16_000,
};
const BATCHES_64K: produce::Load = produce::Load {
    partitions: 12,
    record_size: 1024,
    records: 62,
    requests: 4_000,
    ..BATCHES_16K
};
const UNBATCHED: produce::Load = produce::Load {
    connections: 50,
    in_flight: 5,
    partitions: 12,
    record_size: 100,
    records: 1,
    acks: 1,
    requests: 4_000,
};
const UNBATCHED_ALL: produce::Load = produce::Load { acks: -1, ..UNBATCHED };
/// Kafka handles 2,000 of these per second, so this takes it ten seconds. It is also long enough to amortize the
/// warm-up of Barnabas.
const UNBATCHED_SYNCED: produce::Load = produce::Load { requests: 500, ..UNBATCHED_ALL };

/// More than any scenario writes.
const TOUCHED_MIB: usize = 1200;

type Run = fn(&Broker<'_>, &'static str, &mut Figures);

/// The scenarios, in order. Each uses its own [`Broker::topic`], which is deleted afterwards so that its data does not
/// affect the next one.
const SCENARIOS: [(&str, Run); 6] = [
    ("produce 16 KiB batches of 100 B, acks=1", |broker, name, figures| {
        produce_bytes(broker, name, BATCHES_16K, figures);
    }),
    ("produce 64 KiB batches of 1 KiB, acks=1", |broker, name, figures| {
        produce_bytes(broker, name, BATCHES_64K, figures);
        let topic = broker.topic(name);
        catch_up(broker, "catch-up fetch, 64 KiB a partition", &topic, 64 << 10, figures);
        catch_up(broker, "catch-up fetch, 1 MiB a partition", &topic, 1 << 20, figures);
    }),
    ("unbatched 100 B, acks=1", |broker, name, figures| {
        produce_requests(broker, name, UNBATCHED, figures);
    }),
    ("unbatched 100 B, acks=all", |broker, name, figures| {
        produce_requests(broker, name, UNBATCHED_ALL, figures);
    }),
    ("unbatched 100 B, acks=all, Kafka with flush.messages=1", |broker, name, figures| {
        let configs: &[_] = if broker.is_kafka { &[("flush.messages", "1")] } else { &[] };
        let load = UNBATCHED_SYNCED;
        let (topic, partitions) = (broker.topic(name), load.partitions as i32);
        topic::create_with(broker.bootstrap, &topic, partitions, configs);
        measure_requests(broker, name, &topic, load, figures);
    }),
    ("create 1,000 partitions", |broker, name, figures| {
        let topic = broker.topic(name);
        let ((), wall, cpu) = broker.timed(|| topic::create(broker.bootstrap, &topic, 1000));
        figures.add(name, "s", wall);
        figures.add(name, "cpu-s", cpu);
    }),
];

/// A broker under measurement.
#[derive(Clone, Copy)]
struct Broker<'a> {
    bootstrap: &'a str,
    pid: u32,
    round: usize,
    is_kafka: bool,
}

impl Broker<'_> {
    /// Returns a topic name that is unique to the scenario and round.
    fn topic(&self, scenario: &str) -> String {
        let legal = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        format!("{}-{}", scenario.chars().map(legal).collect::<String>(), self.round)
    }

    /// Runs `work` and returns its result, the wall time and the broker's CPU time, in seconds.
    fn timed<T>(&self, work: impl FnOnce() -> T) -> (T, f64, f64) {
        let (cpu, start) = (cpu_seconds(self.pid), Instant::now());
        let result = work();
        (result, start.elapsed().as_secs_f64(), cpu_seconds(self.pid) - cpu)
    }
}

fn produce_bytes(
    broker: &Broker<'_>,
    name: &'static str,
    load: produce::Load,
    figures: &mut Figures,
) {
    let topic = broker.topic(name);
    topic::create(broker.bootstrap, &topic, load.partitions as i32);
    let (done, wall, cpu) = broker.timed(|| produce::run(broker.bootstrap, &topic, load));
    figures.add(name, "MB/s", gigabytes(done.bytes) * 1000.0 / wall);
    figures.add(name, "cpu-s/GB", cpu / gigabytes(done.bytes));
}

fn produce_requests(
    broker: &Broker<'_>,
    name: &'static str,
    load: produce::Load,
    figures: &mut Figures,
) {
    let topic = broker.topic(name);
    topic::create(broker.bootstrap, &topic, load.partitions as i32);
    measure_requests(broker, name, &topic, load, figures);
}

fn measure_requests(
    broker: &Broker<'_>,
    name: &'static str,
    topic: &str,
    load: produce::Load,
    figures: &mut Figures,
) {
    let (done, wall, cpu) = broker.timed(|| produce::run(broker.bootstrap, topic, load));
    figures.add(name, "requests/s", done.requests as f64 / wall);
    figures.add(name, "cpu-us/request", cpu * 1e6 / done.requests as f64);
}

fn catch_up(
    broker: &Broker<'_>,
    name: &'static str,
    topic: &str,
    partition_max_bytes: i32,
    figures: &mut Figures,
) {
    let read = || fetch::run(broker.bootstrap, topic, 4, partition_max_bytes);
    let (bytes, wall, cpu) = broker.timed(read);
    figures.add(name, "MB/s", gigabytes(bytes) * 1000.0 / wall);
    figures.add(name, "cpu-s/GB", cpu / gigabytes(bytes));
}

fn gigabytes(bytes: usize) -> f64 {
    bytes as f64 / 1e9
}

fn start_barnabas(node: &Node, figures: &mut Figures) -> (Barnabas, u32) {
    let started = Instant::now();
    let mut broker = node.start();
    figures.add("start to ready, fresh directory", "s", started.elapsed().as_secs_f64());
    let pid = broker.process().pid();
    figures.add("memory idle", "MB", resident_mb(pid));
    (broker, pid)
}

fn start_kafka(properties: &[(&str, &str)], figures: &mut Figures) -> (Kafka, u32) {
    let kafka = Kafka::start_like_production(properties, |seconds| {
        figures.add("start to ready, fresh directory", "s", seconds)
    });
    let pid = child_of(kafka.pid());
    figures.add("memory idle", "MB", resident_mb(pid));
    (kafka, pid)
}

/// Fills and frees the page cache that a scenario needs. A VM host reclaims free memory, and the first touch of such a
/// page costs several times more than the write, which would penalize the broker that runs first.
fn touch_free_memory(directory: &std::path::Path) {
    let path = directory.join("touched");
    let mut file = std::fs::File::create(&path).expect("a directory that can be written");
    let block = vec![1; 1 << 20];
    for _ in 0..TOUCHED_MIB {
        file.write_all(&block).expect("space for a file");
    }
    std::fs::remove_file(&path).expect("the file exists");
}

/// The command line options.
struct BenchOptions {
    rounds: usize,
    barnabas: bool,
    kafka: bool,
    ssl: bool,
    /// Only scenarios whose name contains this text run.
    scenario: String,
}

fn parse_options() -> BenchOptions {
    let mut options = BenchOptions {
        rounds: 3,
        barnabas: true,
        kafka: true,
        ssl: false,
        scenario: String::new(),
    };
    for argument in std::env::args().skip(1) {
        match argument.as_str() {
            "barnabas" => options.kafka = false,
            "kafka" => options.barnabas = false,
            "ssl" => options.ssl = true,
            text => match text.parse() {
                Ok(rounds) => options.rounds = rounds,
                Err(_) => options.scenario = argument,
            },
        }
    }
    options
}

fn main() {
    let options = parse_options();
    let (mut ours, mut theirs) = (Figures::default(), Figures::default());
    let secured = options.ssl.then(|| Secured::new("SSL").with("ssl.client.auth", "none"));
    let node = secured.as_ref().map_or_else(Node::new, Secured::node);
    let properties = secured.as_ref().map(Secured::properties).unwrap_or_default();
    let scheme = if options.ssl { SSL } else { "" };
    let barnabas = options.barnabas.then(|| start_barnabas(&node, &mut ours));
    let kafka = options.kafka.then(|| start_kafka(&properties, &mut theirs));
    // Round 0 warms up the JIT compiler and the page cache, and is not counted.
    for round in 0..=options.rounds {
        for (name, run) in SCENARIOS.iter().filter(|(name, _)| name.contains(&options.scenario)) {
            let measure = |address: &str, pid: u32, is_kafka: bool, figures: &mut Figures| {
                let bootstrap = &format!("{scheme}{address}");
                let broker = Broker { bootstrap, pid, round, is_kafka };
                let mut warm_up = Figures::default();
                touch_free_memory(node.scratch());
                run(&broker, name, if round == 0 { &mut warm_up } else { figures });
                topic::delete(bootstrap, &broker.topic(name));
            };
            if let Some((broker, pid)) = &barnabas {
                measure(&broker.bootstrap(), *pid, false, &mut ours);
            }
            if let Some((broker, pid)) = &kafka {
                measure(&broker.bootstrap(), *pid, true, &mut theirs);
            }
        }
    }
    if let Some((broker, pid)) = barnabas {
        ours.add("memory after the load", "MB", resident_mb(pid));
        broker.stop();
    }
    if let Some((_broker, pid)) = &kafka {
        theirs.add("memory after the load", "MB", resident_mb(*pid));
    }
    print_table(&ours, &theirs);
}
