//! Measures one consumer that reads a backlog after a restart, from the disk and from the page cache.
//!
//!     cargo build --release -p broker -p bench && target/release/catch_up [OLD/barnabas]
//!
//! An older build is measured in turns with the current one, on the same files. The benchmark needs Linux, and 1 GB in `TMPDIR`.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use tests::barnabas::Node;
use tests::client::Client;
use tests::environment::barnabas_binary;
use tests::load::catch_up::CatchUp;
use tests::load::measure::median;
use tests::load::produce::{self, Load};
use tests::load::topic;
use tests::tool::output_of;

const TOPIC: &str = "backlog";
const ROUNDS: usize = 30;

/// The backlog has about 1 GB, in batches of the default `batch.size`.
const BATCHES: usize = 60_000;
const BATCH_RECORDS: usize = 16;
const RECORD_BYTES: usize = 1_000;

fn main() {
    let baseline = std::env::args().nth(1).map(PathBuf::from);
    let binaries: Vec<PathBuf> = [barnabas_binary()].into_iter().chain(baseline).collect();
    for partitions in [1, 12] {
        let mut node = filled(Node::new(), partitions);
        let mut rates = vec![[Vec::new(), Vec::new()]; binaries.len()];
        for round in 0..ROUNDS {
            let mut turns: Vec<_> = binaries.iter().zip(&mut rates).collect();
            // A virtual machine can be slower in every second read, so each build goes first in half of the rounds.
            turns.rotate_left(round % binaries.len());
            for (binary, [cold, cached]) in turns {
                node = node.with_binary(binary);
                let broker = node.start();
                evict(&node);
                cold.push(read(&node, partitions));
                cached.push(read(&node, partitions));
                broker.stop();
            }
        }
        for (binary, rates) in binaries.iter().zip(rates) {
            let [cold, cached] = rates.map(|rates| median(&rates));
            println!(
                "{partitions} partition(s), {}: {cold:.0} MB/s from the disk, {cached:.0} MB/s from the page cache",
                binary.display()
            );
        }
    }
}

/// Writes the backlog, and stops the node so that its pages are clean.
fn filled(node: Node, partitions: usize) -> Node {
    let broker = node.start();
    topic::create(&node.bootstrap(), TOPIC, partitions as i32);
    let load = Load {
        connections: 1,
        in_flight: 16,
        partitions,
        record_size: RECORD_BYTES,
        records: BATCH_RECORDS,
        acks: 1,
        requests: BATCHES,
    };
    let _ = produce::run(&node.bootstrap(), TOPIC, load);
    broker.stop();
    node
}

/// Evicts the segments from the page cache.
fn evict(node: &Node) {
    let mut find = Command::new("find");
    find.arg(node.data()).args(["-name", "*.log", "-exec"]);
    find.args(["dd", "if={}", "iflag=nocache", "count=0", "status=none", ";"]);
    let _ = output_of(&mut find, "").ok();
}

/// Reads the whole backlog, and returns the rate of its values in MB/s.
fn read(node: &Node, partitions: usize) -> f64 {
    let mut consumer = CatchUp::new(Client::connect(&node.bootstrap()), TOPIC, vec![0; partitions]);
    let started = Instant::now();
    consumer.read_to((BATCHES * BATCH_RECORDS / partitions) as i64);
    (BATCHES * BATCH_RECORDS * RECORD_BYTES) as f64 / 1e6 / started.elapsed().as_secs_f64()
}
