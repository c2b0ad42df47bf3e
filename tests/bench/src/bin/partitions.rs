//! Measures the cost of many partitions on one node: creation, writing to all of them, shutdown, and startup after a
//! clean shutdown and after `kill -9`. `compare` measures the cost of idle partitions.
//!
//!     cargo run --release -p bench --bin partitions [COUNT]

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints its results")]

use std::fs;
use std::time::Instant;

use tests::barnabas::{Barnabas, Node};
use tests::load::measure::{cpu_seconds, cpu_seconds_of_children, resident_mb};
use tests::load::produce::{self, Load};
use tests::load::topic;

const TOPIC: &str = "many";

fn main() {
    let count: usize = std::env::args().nth(1).map_or(10_000, |arg| arg.parse().expect("a number"));
    let node = Node::new();
    let mut broker = node.start();
    report("empty", &mut broker, &node);

    let started = Instant::now();
    topic::create(&node.bootstrap(), TOPIC, i32::try_from(count).expect("the count fits in i32"));
    println!("{count} partitions created and online: {:.2} s", started.elapsed().as_secs_f64());
    report("never written", &mut broker, &node);

    for (name, acks) in [("acks=1", 1), ("acks=all", -1)] {
        write_all(name, acks, count, &node);
        report(name, &mut broker, &node);
    }
    stop(broker);
    let mut broker = start("start", &node);
    report("started again", &mut broker, &node);
    write_all("acks=1", 1, count, &node);
    broker.kill();
    stop(start("start after kill -9", &node));
}

/// Writes four records to each partition.
fn write_all(name: &str, acks: i16, count: usize, node: &Node) {
    let load = Load {
        connections: 4,
        in_flight: 5,
        partitions: count,
        record_size: 100,
        records: 1,
        acks,
        requests: count,
    };
    let started = Instant::now();
    let done = produce::run(&node.bootstrap(), TOPIC, load);
    println!("{} records, {name}: {:.2} s", done.requests, started.elapsed().as_secs_f64());
}

fn stop(mut broker: Barnabas) {
    let before = cpu_seconds(broker.process().pid()) + cpu_seconds_of_children();
    let started = Instant::now();
    broker.stop();
    let (elapsed, cpu) = (started.elapsed(), cpu_seconds_of_children() - before);
    println!("clean shutdown: {:.2} s, {cpu:.2} s of CPU", elapsed.as_secs_f64());
}

fn start(label: &str, node: &Node) -> Barnabas {
    let started = Instant::now();
    let mut broker = node.start();
    let (elapsed, cpu) = (started.elapsed(), cpu_seconds(broker.process().pid()));
    println!("{label}: {:.2} s, {cpu:.2} s of CPU", elapsed.as_secs_f64());
    broker
}

/// Prints the node's memory and file descriptors.
fn report(state: &str, broker: &mut Barnabas, node: &Node) {
    let pid = broker.process().pid();
    let descriptors =
        fs::read_dir(format!("/proc/{pid}/fd")).expect("the broker is running").count();
    println!(
        "{state}: RSS {:.0} MB, {descriptors} descriptors, {} directories",
        resident_mb(pid),
        fs::read_dir(node.data()).expect("the data directory exists").count()
    );
}
