//! Measures the repeats and the throughput of four Java share consumers that need 10 ms to 10 s per record, on one node
//! and with three leaders per consumer. The runs mostly sleep, so those of one cluster overlap.
//!
//! Run `cargo run --profile dist -p bench --bin slow_consumers -- [NAME=VALUE...]` after `cargo build --profile dist -p
//! broker` and `tests/java/fetch-jars`. It takes 7 minutes. The arguments are options of `tests/java/KeyOrder.java`, such as
//! `barnabas.share.key.order.enable=false` or `barnabas.share.adaptive.acquisition.enable=true`.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use tests::barnabas::Node;
use tests::cluster::Cluster;
use tests::environment::kafka_tools;
use tests::java::java;
use tests::process::Process;

/// The time per record in ms, and the number of records.
const RUNS: [(&str, u32); 5] =
    [("10", 24_000), ("200", 3_000), ("2000", 300), ("10000", 72), ("10,200", 4_000)];

const FIGURES: [&str; 4] = ["finished", "repeats", "out of order", "fraction of the ideal"];

fn measure(bootstrap: &str, partitions: u32) {
    let start = |(work, records): (&str, u32)| {
        let mut program = java(&kafka_tools(), "KeyOrder.java");
        program.args([bootstrap, &format!("slow-{records}"), "consumers=4", "backlog=1"]);
        program.args([format!("work={work}"), format!("records={records}")]);
        program.args(["seconds=300", &format!("partitions={partitions}")]);
        Process::start("consumers", program.args(std::env::args().skip(1)))
    };
    for ((work, records), mut run) in RUNS.into_iter().zip(RUNS.map(start)) {
        while run.is_running() {
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
        let figures = FIGURES.map(|name| {
            let line = run.wait_for_line(&format!("{name}: "));
            line.rsplit(' ').next().expect("a line has a word").to_owned()
        });
        println!("| {partitions} | {work} | {records} | {} |", figures.join(" | "));
    }
}

fn main() {
    println!("| partitions | ms per record | records | {} |", FIGURES.join(" | "));
    println!("|---|---|---|---|---|---|---|");
    let node = Node::new();
    measure(&node.start().bootstrap(), 1);
    measure(&Cluster::start(&[]).bootstrap(), 12);
}
