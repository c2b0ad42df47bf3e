//! Measures transaction throughput, in interleaved rounds against Barnabas and Apache Kafka.
//!
//! Run `cargo run --profile dist -p bench --bin transactions -- [rounds] [barnabas|kafka]` after `cargo build --profile
//! dist -p broker` and `tests/java/fetch-jars`.
//!
//! Each producer has its own connection. It repeatedly writes five 100-byte records to each of two partitions with
//! `acks=all` and commits. Partitions are added implicitly, as by Java clients since 4.0, or with AddPartitionsToTxn,
//! as by librdkafka and older clients.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::time::{Duration, Instant};

use bench::figures::{Figures, print_table};
use bench::transactions::{Producers, TxnProtocol};
use tests::barnabas::Node;
use tests::kafka::Kafka;
use tests::load::measure::{child_of, cpu_seconds, median};
use tests::load::topic;

/// The scenarios: a label, the number of concurrent producers and the transaction protocol.
const LOADS: [(&str, usize, TxnProtocol); 4] = [
    ("1 producer", 1, TxnProtocol::Implicit),
    ("100 producers", 100, TxnProtocol::Implicit),
    ("1 producer that adds partitions", 1, TxnProtocol::Explicit),
    ("100 producers that add partitions", 100, TxnProtocol::Explicit),
];

/// Duration of each scenario.
const DURATION: Duration = Duration::from_secs(5);

fn measure(bootstrap: &str, pid: u32, round: usize, figures: &mut Figures) {
    for (name, producers, protocol) in LOADS {
        let legal = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        let topic = format!("{}-{round}", name.chars().map(legal).collect::<String>());
        topic::create(bootstrap, &topic, Producers::PARTITIONS as i32);
        let mut producers = Producers::start(bootstrap, &topic, producers, protocol);
        let cpu = || [pid, std::process::id()].map(cpu_seconds);
        let started = Instant::now();
        let before = cpu();
        let latencies = producers.run(DURATION);
        let wall = started.elapsed().as_secs_f64();
        let [broker, clients] = cpu();
        let cpu = [broker - before[0], clients - before[1]];
        topic::delete(bootstrap, &topic);
        let count = latencies.len() as f64;
        figures.add(name, "transactions/s", count / wall);
        figures.add(name, "ms", median(&latencies) * 1e3);
        figures.add(name, "cpu-us/transaction", cpu[0] * 1e6 / count);
        // The clients share the machine with the broker.
        figures.add(name, "clients' cpu-us/transaction", cpu[1] * 1e6 / count);
    }
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let rounds = args.iter().find_map(|arg| arg.parse().ok()).unwrap_or(3);
    let is_selected = |name: &str, other: &str| {
        args.iter().any(|arg| arg == name) || !args.iter().any(|arg| arg == other)
    };
    let mut ours = Figures::default();
    let mut theirs = Figures::default();
    let node = Node::new();
    let mut barnabas = is_selected("barnabas", "kafka").then(|| node.start());
    let kafka = is_selected("kafka", "barnabas").then(|| Kafka::start_like_production(&[], &[]));
    // Round 0 warms up the JIT compiler and is discarded.
    for round in 0..=rounds {
        let mut warm_up = Figures::default();
        if let Some(broker) = &mut barnabas {
            let figures = if round == 0 { &mut warm_up } else { &mut ours };
            measure(&broker.bootstrap(), broker.process().pid(), round, figures);
        }
        if let Some(broker) = &kafka {
            let figures = if round == 0 { &mut warm_up } else { &mut theirs };
            measure(&broker.bootstrap(), child_of(broker.pid()), round, figures);
        }
    }
    print_table(&ours, &theirs);
}
