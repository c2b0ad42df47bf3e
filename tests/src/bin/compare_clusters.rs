//! Benchmarks a three-node Barnabas cluster against Apache Kafka on this machine.
//!
//! Run `cargo build --profile dist -p broker` and `tests/java/fetch-jars`, then `cargo run --profile dist -p tests
//! --bin compare_clusters -- [rounds] [barnabas|kafka]`.
//!
//! Topics have three replicas and `acks=all` requires two, as in a production cluster. CPU and memory are the totals of
//! all three nodes. Round 0 warms up the JIT compiler and is not counted.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::time::{Duration, Instant};
use tests::cluster::{Cluster, NODES};
use tests::kafka::ThreeKafkas;
use tests::load::figures::{Figures, print_table};
use tests::load::measure::{child_of, cpu_seconds, resident_mb};
use tests::load::produce::{self, Load};
use tests::load::topic;

const BATCHES_16K: Load = Load {
    connections: 6,
    in_flight: 5,
    partitions: 6,
    record_size: 100,
    records: 149,
    acks: -1,
    requests: 5_000,
};
const UNBATCHED: Load =
    Load { connections: 48, partitions: 12, records: 1, requests: 1_000, ..BATCHES_16K };

/// The partition count for the idle measurement.
const IDLE_PARTITIONS: usize = 1_000;

/// How long the idle cluster is measured.
const IDLE: Duration = Duration::from_secs(20);

/// A cluster under measurement.
struct BenchCluster {
    nodes: Vec<(i32, String)>,
    pids: Vec<u32>,
    figures: Figures,
}

impl BenchCluster {
    fn cpu_seconds(&self) -> f64 {
        self.pids.iter().copied().map(cpu_seconds).sum()
    }

    fn add_memory(&mut self, name: &'static str) {
        let memory = self.pids.iter().copied().map(resident_mb).sum();
        self.figures.add(name, "MB", memory);
    }

    /// Runs `work` and returns its result, the wall time and the CPU time, in seconds.
    fn timed<T>(&self, work: impl FnOnce() -> T) -> (T, f64, f64) {
        let (cpu, start) = (self.cpu_seconds(), Instant::now());
        let result = work();
        (result, start.elapsed().as_secs_f64(), self.cpu_seconds() - cpu)
    }

    /// Runs one round of all workloads.
    fn run(&mut self, round: usize) {
        let before = std::mem::take(&mut self.figures);
        self.batches(&format!("batches-{round}"));
        self.unbatched(&format!("unbatched-{round}"));
        if round == 0 {
            self.figures = before;
        } else {
            let measured = std::mem::replace(&mut self.figures, before);
            self.figures.extend(measured);
        }
    }

    fn batches(&mut self, topic: &str) {
        let (done, wall, cpu) = self.produce(topic, BATCHES_16K);
        let gigabytes = done.bytes as f64 / 1e9;
        let name = "produce 16 KiB batches, 3 replicas, acks=all";
        self.figures.add(name, "MB/s", gigabytes * 1000.0 / wall);
        self.figures.add(name, "cpu-s/GB", cpu / gigabytes);
    }

    fn unbatched(&mut self, topic: &str) {
        let (done, wall, cpu) = self.produce(topic, UNBATCHED);
        let name = "unbatched 100 B, 3 replicas, acks=all";
        self.figures.add(name, "requests/s", done.requests as f64 / wall);
        self.figures.add(name, "cpu-us/request", cpu * 1e6 / done.requests as f64);
    }

    fn produce(&self, topic: &str, load: Load) -> (produce::LoadTotals, f64, f64) {
        topic::create_replicated(&self.nodes, topic, load.partitions);
        let leaders: Vec<String> = self.nodes.iter().map(|(_, address)| address.clone()).collect();
        let measured = self.timed(|| produce::run_on(&leaders, topic, load));
        topic::delete(&self.nodes[0].1, topic);
        measured
    }

    /// Measures the cost of creating 1,000 partitions and of keeping them idle.
    fn many_partitions(&mut self) {
        let ((), wall, cpu) =
            self.timed(|| topic::create_replicated(&self.nodes, "many", IDLE_PARTITIONS));
        let name = "create 1,000 partitions with 3 replicas";
        self.figures.add(name, "s", wall);
        self.figures.add(name, "cpu-s", cpu);
        let ((), wall, cpu) = self.timed(|| std::thread::sleep(IDLE));
        self.figures.add("idle with 1,000 partitions", "% of a core", cpu / wall * 100.0);
        self.add_memory("memory with 1,000 partitions");
    }
}

fn barnabas(cluster: &mut Cluster) -> BenchCluster {
    let started = Instant::now();
    cluster.start_all();
    let seconds = started.elapsed().as_secs_f64();
    let nodes = NODES.iter().map(|id| (*id, cluster.bootstrap_of(*id))).collect();
    let pids = NODES.iter().map(|id| cluster.broker(*id).process().pid()).collect();
    let mut contestant = BenchCluster { nodes, pids, figures: Figures::default() };
    contestant.figures.add("start to ready, fresh directories", "s", seconds);
    contestant.add_memory("memory idle");
    contestant
}

fn kafka(cluster: &ThreeKafkas) -> BenchCluster {
    let nodes = (1..).zip(cluster.nodes().iter().map(|node| node.bootstrap())).collect();
    let pids = cluster.nodes().iter().map(|node| child_of(node.pid())).collect();
    let mut contestant = BenchCluster { nodes, pids, figures: Figures::default() };
    contestant.add_memory("memory idle");
    contestant
}

fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let rounds = words.iter().find_map(|word| word.parse().ok()).unwrap_or(3);
    let is_selected = |name: &str| {
        let only = words.iter().find(|word| ["barnabas", "kafka"].contains(&word.as_str()));
        only.is_none_or(|only| only == name)
    };
    let mut ours = Cluster::new(&[]);
    let theirs = is_selected("kafka").then(|| ThreeKafkas::start_like_production(&[]));
    let mut contestants: [Option<BenchCluster>; 2] =
        [is_selected("barnabas").then(|| barnabas(&mut ours)), theirs.as_ref().map(kafka)];
    for round in 0..=rounds {
        contestants.iter_mut().flatten().for_each(|entry| entry.run(round));
    }
    for entry in contestants.iter_mut().flatten() {
        entry.add_memory("memory after the load");
        entry.many_partitions();
    }
    let [ours_measured, theirs_measured] =
        contestants.map(|entry| entry.map(|entry| entry.figures).unwrap_or_default());
    print_table(&ours_measured, &theirs_measured);
    drop(theirs);
    if is_selected("barnabas") {
        restart(&mut ours);
        ours.stop_together(&NODES);
    }
}

/// Measures a full cluster restart with 1,000 partitions.
fn restart(cluster: &mut Cluster) {
    cluster.stop_together(&NODES);
    let started = Instant::now();
    cluster.start_all();
    let serving = started.elapsed().as_secs_f64();
    cluster.wait_until_healthy();
    let whole = started.elapsed().as_secs_f64();
    println!("full restart: serving after {serving:.2} s, all in sync after {whole:.2} s");
}
