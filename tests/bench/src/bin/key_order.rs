//! Compares 32 Java share consumers in key order with one classic consumer, on one partition with 10,000 keys. Each
//! record takes 10 ms, and the consumers verify the order of every key.
//!
//! Run `cargo run --profile dist -p bench --bin key_order -- [NAME=VALUE...]` after `cargo build --profile dist -p
//! broker` and `tests/java/fetch-jars`. The arguments are options of `tests/java/KeyOrder.java` for the share consumers.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use tests::barnabas::Node;
use tests::environment::kafka_tools;
use tests::java::java;
use tests::load::measure::cpu_seconds;
use tests::tool::output_of;

/// The first run is the baseline.
const RUNS: [(&str, &[&str]); 4] = [
    ("1 classic consumer", &["consumers=0", "records=1000"]),
    ("share consumers", &[]),
    ("share consumers, one key with 10 % of the records", &["hot=10"]),
    ("share consumers, lz4", &["compression=lz4"]),
];

fn main() {
    let node = Node::new();
    let mut broker = node.start();
    let pid = broker.process().pid();
    let mut baseline = None;
    println!(
        "| consumers | records/s | speedup | records/s of the hot key | bytes fetched per record byte | broker CPU µs/record |"
    );
    println!("|---|---|---|---|---|---|");
    for (index, (name, options)) in RUNS.into_iter().enumerate() {
        let mut program = java(&kafka_tools(), "KeyOrder.java");
        program.args([node.bootstrap(), format!("keys-{index}")]);
        program.args(std::env::args().skip(1)).args(options);
        let before = cpu_seconds(pid);
        let output = output_of(&mut program, "").ok();
        let figure = |name: &str| {
            let value = output.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
            value.and_then(|value| value.parse::<f64>().ok()).expect("the program prints a figure")
        };
        assert_eq!(figure("out of order"), 0.0, "{output}");
        let cpu = (cpu_seconds(pid) - before) * 1e6 / figure("finished");
        let rate = figure("records/s");
        let hot = figure("hot records/s");
        let speedup = rate / *baseline.get_or_insert(rate);
        let fetched = figure("bytes fetched per record byte");
        println!("| {name} | {rate:.0} | {speedup:.1} | {hot:.0} | {fetched:.2} | {cpu:.0} |");
    }
}
