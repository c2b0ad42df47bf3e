//! Benchmarks failover: the longest gap between acknowledgements that an idempotent librdkafka producer with `acks=all`
//! sees while nodes are killed, stopped or restarted.
//!
//!     cargo run --release -p bench --bin failover [ROUNDS]

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::time::{Duration, Instant};

use tests::client::Client;
use tests::cluster::{Cluster, NODES, REDIRECT_KEY};
use tests::load::measure::median;
use tests::numbered::NumberedProducer;
use tests::topics::create_topic;

const TOPIC: &str = "failover";

/// The number of records acknowledged before the fault, so that the producer is at full speed.
const WARM_UP_RECORDS: usize = 5_000;

/// The minimum observation time. It is extended until acknowledgements resume.
const OBSERVATION_MIN: Duration = Duration::from_secs(5);

/// Injects a fault into a cluster.
type Fault = fn(&mut Cluster);

const FAULTS: [(&str, Fault); 5] = [
    ("kill -9 of the partition's leader", |cluster| cluster.kill(leader(cluster))),
    ("kill -9 of the active controller", |cluster| cluster.kill(cluster.active_controller(-1))),
    ("SIGTERM to the partition's leader", |cluster| cluster.stop(leader(cluster))),
    ("SIGTERM to the active controller", |cluster| cluster.stop(cluster.active_controller(-1))),
    ("rolling restart", |cluster| {
        for id in NODES {
            cluster.stop(id);
            cluster.start_all();
            cluster.wait_until_healthy();
        }
    }),
];

fn main() {
    let rounds = std::env::args().nth(1).map_or(5, |word| word.parse().expect("a number"));
    for (name, fault) in FAULTS {
        let seconds: Vec<f64> = (0..rounds).map(|_| longest_gap(fault)).collect();
        let longest = seconds.iter().copied().fold(0.0, f64::max);
        println!("{name}: median {:.3} s, longest {longest:.3} s", median(&seconds));
    }
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.leader(TOPIC, 0, -1)
}

/// Returns the longest gap between acknowledgements, in seconds.
fn longest_gap(fault: Fault) -> f64 {
    let mut cluster = Cluster::start(&[(REDIRECT_KEY, "3000")]);
    let bootstrap = cluster.bootstrap();
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, 1, &[]);
    let mut load = NumberedProducer::new(&bootstrap, TOPIC, 1);
    load.produce_until_acked(WARM_UP_RECORDS);
    let started = Instant::now();
    let mut acked = load.acked();
    let mut newest = started;
    let mut longest = Duration::ZERO;
    std::thread::scope(|scope| {
        let injecting = scope.spawn(|| fault(&mut cluster));
        load.produce_until(|load| {
            if load.acked() > acked {
                acked = load.acked();
                longest = longest.max(newest.elapsed());
                newest = Instant::now();
            }
            injecting.is_finished() && started.elapsed() > OBSERVATION_MIN && newest > started
        });
    });
    load.finish();
    load.check(&bootstrap);
    cluster.start_all();
    cluster.stop_together(&NODES);
    longest.as_secs_f64()
}
