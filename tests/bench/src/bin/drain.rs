//! Benchmarks a drain: the p99 latency of an `acks=all` producer before and during it, the ISR shrinks, and the bytes
//! copied in relation to the size of the drained broker.
//!
//!     cargo build --release -p broker -p bench && target/release/drain [MEGABYTES [BYTES_PER_SECOND]]
//!
//! The drained broker has `MEGABYTES` (default 1,000) of data, and the benchmark needs four times as much in `TMPDIR`.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::process::Command;
use std::time::{Duration, Instant};

use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::set_for_all_brokers;
use tests::environment::barnabas_binary;
use tests::load::latency::of_writes;
use tests::load::measure::quantile;
use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::reassignment::{RATE_KEY, broker_beside, produce_bytes, replica_size};
use tests::topics::create_topic_on;

/// The number of topics with existing data. Each has one partition.
const TOPICS: usize = 12;

/// The topic of the measured producer. Its replica on the drained broker moves too.
const PROBE: &str = "probe";

const RECEIVED: &str = "barnabas_reassignment_bytes_total{direction=\"received\"}";

const SAMPLE_TIME: Duration = Duration::from_millis(250);
const BASELINE_SAMPLES: usize = 40;

/// The latencies in seconds of the writes during [`SAMPLE_TIME`], and the state afterwards.
struct Sample {
    latencies: Vec<f64>,
    at: Instant,
    /// The bytes that node 3 has received for the drain.
    received: f64,
    /// The size of the drained broker's replica of [`PROBE`].
    probe_bytes: usize,
}

fn main() {
    let mut args = std::env::args().skip(1);
    let megabytes: usize = args.next().map_or(1_000, |word| word.parse().expect("a number"));
    let http: [String; 4] = std::array::from_fn(|_| format!("127.0.0.1:{}", free_port()));
    let mut cluster = Cluster::new(&[]);
    for (id, address) in NODES.into_iter().zip(&http) {
        cluster.configure(id, "barnabas.http.listeners", &format!("http://{address}"));
    }
    cluster.start_all();
    // Broker 4 shares the rack of node 3, so node 3 receives all of its replicas.
    let node = broker_beside(&cluster, 4, 3);
    let node = node.with("barnabas.http.listeners", &format!("http://{}", http[3]));
    let drained = node.start();
    let bootstrap = cluster.bootstrap_of(1);
    if let Some(rate) = args.next() {
        set_for_all_brokers(&mut Client::connect(&bootstrap), RATE_KEY, &rate);
    }
    let existing = fill(&cluster, &drained.bootstrap(), megabytes * 1_000_000);
    let total = |sample: &str| -> f64 {
        http.iter().map(|address| value(&scrape(address), sample).expect("a metric")).sum()
    };
    let shrinks = || total("kafka_server_replicamanager_isrshrinks_total");

    let take_sample = || Sample {
        latencies: of_writes(&bootstrap, PROBE, -1, SAMPLE_TIME),
        at: Instant::now(),
        received: value(&scrape(&http[2]), RECEIVED).expect("a metric"),
        probe_bytes: replica_size(&drained.bootstrap(), PROBE).unwrap_or(0),
    };

    // The writeback of the existing data would raise the baseline.
    rustix::fs::sync();
    let before: Vec<Sample> = (0..BASELINE_SAMPLES).map(|_| take_sample()).collect();
    let shrinks_before = shrinks();
    let during = sample_drain(&bootstrap, take_sample);
    report(&before, &during, existing);
    println!("ISR shrinks: {}", shrinks() - shrinks_before);
    drained.stop();
    cluster.stop_together(&NODES);
}

/// Drains broker 4, and takes samples until the command has exited.
fn sample_drain(bootstrap: &str, take_sample: impl Fn() -> Sample) -> Vec<Sample> {
    let mut command = Command::new(barnabas_binary());
    command.args(["cluster", "drain", "4", "--yes", "-b", bootstrap]);
    let mut samples = vec![take_sample()];
    std::thread::scope(|scope| {
        let draining = scope.spawn(|| command.output().expect("the command starts"));
        while !draining.is_finished() {
            samples.push(take_sample());
        }
        let output = draining.join().expect("the thread does not panic");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    });
    samples.push(take_sample());
    samples
}

/// Prints the results. The idle time before and after the copy is left out, because it would lower the p99.
fn report(before: &[Sample], during: &[Sample], existing_bytes: usize) {
    let copied = during.last().expect("a sample").received;
    let first = during.iter().position(|sample| sample.received > 0.0).expect("a copy");
    let last = during.iter().position(|sample| sample.received >= copied).expect("a copy");
    let seconds = (during[last].at - during[first - 1].at).as_secs_f64();
    println!("copy: {seconds:.1} s, {:.1} MB/s", copied / 1e6 / seconds);
    for (name, fraction) in [("p50", 0.5), ("p99", 0.99), ("max", 1.0)] {
        let [before, during] = [before, &during[first..=last]].map(|samples| {
            let latencies: Vec<f64> =
                samples.iter().flat_map(|sample| &sample.latencies).copied().collect();
            quantile(&latencies, fraction) * 1e3
        });
        let ratio = during / before;
        println!("{name}: {before:.3} ms before, {during:.3} ms during, {ratio:.2} times");
    }
    // The drained broker's last size is the least that the move of the probe can copy.
    let probe_bytes = during.iter().map(|sample| sample.probe_bytes).max().unwrap_or(0);
    let minimum = (existing_bytes + probe_bytes) as f64;
    println!("copied: {:.1} MB, {:.3} times the minimum", copied / 1e6, copied / minimum);
}

/// Creates all topics on the brokers 1, 2 and 4, and returns the size of the existing data on broker 4.
fn fill(cluster: &Cluster, drained: &str, bytes: usize) -> usize {
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    wait_until("four brokers", || (cluster.metadata(1, None)?.brokers.len() == 4).then_some(()));
    create_topic_on(&mut client, PROBE, &[1, 2, 4]);
    let leaders = [cluster.bootstrap_of(1), cluster.bootstrap_of(2), drained.to_owned()];
    let fill_topic = |number: usize| {
        let topic = format!("existing-{number}");
        let leader = &leaders[number % 3];
        let mut replicas = [1, 2, 4];
        replicas.rotate_left(number % 3);
        create_topic_on(&mut Client::connect(leader), &topic, &replicas);
        produce_bytes(leader, &topic, bytes / TOPICS);
        replica_size(drained, &topic).expect("broker 4 has a replica")
    };
    (0..TOPICS).map(fill_topic).sum()
}
