//! Measures the startup time after `kill -9`, with a lot of data and a warm page cache.
//!
//!     cargo run --release -p bench --bin restart [GIGABYTES [PARTITIONS [ROUNDS]]]

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints its results")]

use std::time::Instant;

use tests::barnabas::Node;
use tests::load::measure::median;
use tests::load::produce::{self, Load};
use tests::load::topic;

const TOPIC: &str = "much";
const CONNECTIONS: usize = 4;
/// Size of 149 records of 100 bytes, which fill a producer's default `batch.size`.
const BATCH_BYTES: usize = 16_500;

fn main() {
    let mut numbers = std::env::args().skip(1).map(|word| word.parse().expect("a number"));
    let bytes = numbers.next().unwrap_or(5_usize) * 1_000_000_000;
    let partitions = numbers.next().unwrap_or(100);
    let rounds = numbers.next().unwrap_or(3);
    let mut seconds = Vec::new();
    for _ in 0..rounds {
        seconds.push(round(bytes, partitions));
    }
    println!("median {:.3} s", median(&seconds));
}

fn round(bytes: usize, partitions: usize) -> f64 {
    let node = Node::new();
    let broker = node.start();
    let count = i32::try_from(partitions).expect("the count fits in i32");
    topic::create(&node.bootstrap(), TOPIC, count);
    let load = Load {
        connections: CONNECTIONS,
        in_flight: 5,
        partitions,
        record_size: 100,
        records: 149,
        acks: 1,
        requests: bytes / BATCH_BYTES / CONNECTIONS,
    };
    let done = produce::run(&node.bootstrap(), TOPIC, load);
    broker.kill();
    let started = Instant::now();
    let broker = node.start();
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{:.2} GB in {partitions} partitions, ready {seconds:.3} s after exec",
        done.bytes as f64 / 1e9
    );
    broker.stop();
    seconds
}
