//! Measures one consumer that reads a backlog after a restart, from the disk and from the page cache.
//!
//!     cargo build --release -p broker -p bench && target/release/catch_up [OLD/barnabas]
//!
//! An older build is measured in turns with the current one, on the same files. The benchmark needs Linux, and 1 GB in `TMPDIR`.

#![allow(clippy::print_stdout, reason = "a program that prints figures")]

use std::path::PathBuf;
use std::time::Instant;

use bench::backlog;
use tests::barnabas::Node;
use tests::environment::barnabas_binary;
use tests::load::measure::median;

const ROUNDS: usize = 30;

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
                backlog::evict(&node.data());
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
    backlog::write(&node.bootstrap(), partitions);
    broker.stop();
    node
}

/// Reads the whole backlog, and returns the rate of its values in MB/s.
fn read(node: &Node, partitions: usize) -> f64 {
    let started = Instant::now();
    backlog::read(&node.bootstrap(), partitions);
    backlog::BYTES as f64 / 1e6 / started.elapsed().as_secs_f64()
}
