//! Measures share group throughput for small records, in interleaved rounds against Barnabas and Apache Kafka.
//!
//! Run `cargo run --profile dist -p bench --bin share_groups -- [rounds] [barnabas|kafka] [raw|java]` after `cargo
//! build --profile dist -p broker` and `tests/java/fetch-jars`.
//!
//! The records are produced before the members join. Like Java's share consumer by default, members fetch up to 500
//! records and accept them with the next fetch. The raw members are cheap, while Java's use most of the machine. A
//! final step measures how late a released record is redelivered after its backoff, a feature that Kafka lacks.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use bench::figures::{Figures, print_table};
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs::{self, GROUP};
use tests::environment::{kafka_tools, workspace};
use tests::kafka::Kafka;
use tests::load::measure::{child_of, cpu_seconds};
use tests::load::{produce, topic};
use tests::share_member::{Acknowledge, ShareMember, acquired, start_from_earliest};
use tests::tool::output_of;

const MEMBERS: u8 = 4;
const PARTITIONS: usize = 4;

/// The records that the raw members consume in one round.
const LOAD: produce::Load = produce::Load {
    connections: 4,
    in_flight: 5,
    partitions: PARTITIONS,
    record_size: 100,
    records: 150,
    acks: 1,
    requests: 8_000,
};

/// Number of records that the Java members consume in one round. It is large enough to hide JIT warm-up.
const JAVA_RECORDS: usize = 5_000_000;

/// Returns the seconds until the members have consumed this many records.
fn consume_all(members: &mut [ShareMember], records: u64) -> f64 {
    let consumed = AtomicU64::new(0);
    let ended = OnceLock::new();
    let started = Instant::now();
    std::thread::scope(|scope| {
        for member in members {
            scope.spawn(|| {
                while consumed.load(Relaxed) < records {
                    consumed.fetch_add(acquired(&member.fetch(Acknowledge::Accept)), Relaxed);
                }
                // Only the first member to finish counts, because the others block in an empty fetch.
                ended.get_or_init(|| started.elapsed());
            });
        }
    });
    ended.wait().as_secs_f64()
}

fn measure_redelivery(bootstrap: &str, figures: &mut Figures) {
    let topic = "pausing";
    topic::create(bootstrap, topic, 1);
    let mut client = Client::connect(bootstrap);
    start_from_earliest(&mut client, topic);
    configs::set(&mut client, (GROUP, topic), &[("barnabas.share.retry.backoff.ms", "300")]);
    let single_record =
        produce::Load { connections: 1, partitions: 1, records: 1, requests: 1, ..LOAD };
    let _ = produce::run(bootstrap, topic, single_record);
    let mut member = ShareMember::join(&mut client, Client::connect(bootstrap), topic, 0);
    let _ = member.get(Acknowledge::Release);
    for backoff_ms in [300.0, 600.0, 1_200.0, 2_400.0] {
        let released = Instant::now();
        let _ = member.get(Acknowledge::Release);
        let late_ms = released.elapsed().as_secs_f64() * 1e3 - backoff_ms;
        figures.add("redelivery of a released record", "ms after its backoff", late_ms);
    }
}

fn measure_raw(bootstrap: &str, pid: u32, round: usize, figures: &mut Figures) {
    let topic = format!("raw-{round}");
    topic::create(bootstrap, &topic, PARTITIONS as i32);
    let mut client = Client::connect(bootstrap);
    start_from_earliest(&mut client, &topic);
    let done = produce::run(bootstrap, &topic, LOAD);
    let records = (done.requests * LOAD.records) as u64;
    let join = |number| ShareMember::join(&mut client, Client::connect(bootstrap), &topic, number);
    let mut members: Vec<ShareMember> = (0..MEMBERS).map(join).collect();
    let before = cpu_seconds(pid);
    let seconds = consume_all(&mut members, records);
    let cpu = cpu_seconds(pid) - before;
    topic::delete(bootstrap, &topic);
    let name = "4 lightweight members";
    figures.add(name, "thousand records/s", records as f64 / seconds / 1e3);
    figures.add(name, "cpu-us/record", cpu * 1e6 / records as f64);
}

fn measure_java(bootstrap: &str, pid: u32, round: usize, figures: &mut Figures) {
    let mut java = Command::new("java");
    java.args(["-Xmx512m", "-cp", &kafka_tools()]).arg(workspace().join("tests/java/Queue.java"));
    let records = JAVA_RECORDS.to_string();
    let members = MEMBERS.to_string();
    let name = format!("java-{round}");
    let before = cpu_seconds(pid);
    let output = output_of(java.args(["rate", bootstrap, &records, &members, &name]), "").ok();
    let cpu = cpu_seconds(pid) - before;
    let rate = output.lines().find_map(|line| line.strip_suffix(" records/s")?.parse::<f64>().ok());
    let name = "4 of Java's share consumers";
    figures.add(name, "thousand records/s", rate.expect("a rate") / 1e3);
    figures.add(name, "cpu-us/record, produced and accepted", cpu * 1e6 / JAVA_RECORDS as f64);
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let rounds = args.iter().find_map(|arg| arg.parse().ok()).unwrap_or(3);
    let is_selected = |name: &str, other: &str| {
        args.iter().any(|arg| arg == name) || !args.iter().any(|arg| arg == other)
    };
    let measure = |bootstrap: &str, pid: u32, round: usize, figures: &mut Figures| {
        if is_selected("raw", "java") {
            measure_raw(bootstrap, pid, round, figures);
        }
        if is_selected("java", "raw") {
            measure_java(bootstrap, pid, round, figures);
        }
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
    if let Some(broker) = &barnabas {
        measure_redelivery(&broker.bootstrap(), &mut ours);
    }
    print_table(&ours, &theirs);
}
