//! Compares the CPU time that two builds of the broker need for produce and fetch requests.
//!
//!     cargo run --profile dist -p tests --bin cpu_regression -- OLD_BINARY NEW_BINARY [ROUNDS]
//!
//! Both brokers run all the time, with the authorizer enabled. Each short round measures one and then the other, in
//! alternating order, so that other load on the machine affects both. The kernel reports CPU time in ticks of
//! 10 ms, so the ratio of the totals is more precise than the median. Pass the same binary twice to see the noise.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a benchmark prints and may stop")]

use std::path::Path;

use tests::barnabas::{Barnabas, Node};
use tests::load::measure::{cpu_seconds, median};
use tests::load::produce::{self, Load};
use tests::load::{fetch, topic};
use tests::secured::AUTHORIZER;

const PARTITIONS: usize = 4;
const SMALL: Load = Load {
    connections: 4,
    in_flight: 5,
    partitions: PARTITIONS,
    record_size: 100,
    records: 1,
    acks: 1,
    requests: 10_000,
};
const LARGE: Load = Load { records: 149, requests: 2_500, ..SMALL };

/// Sends one round of requests to the broker at an address.
type Workload = fn(&str);

/// The fetches read the topics that [`start_with_records`] fills.
const WORKLOADS: [(&str, Workload); 4] = [
    ("produce, 100 B requests", |address| produce_and_delete(address, SMALL)),
    ("produce, 16 KiB requests", |address| produce_and_delete(address, LARGE)),
    ("fetch, 1 KiB responses", |address| fetch_all(address, "small", 1 << 10, 2)),
    ("fetch, 64 KiB responses", |address| fetch_all(address, "large", 64 << 10, 4)),
];

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    assert!(args.len() >= 2, "usage: cpu_regression OLD_BINARY NEW_BINARY [ROUNDS]");
    let rounds = args.get(2).map_or(31, |rounds| rounds.parse().expect("ROUNDS is a number"));
    let nodes = [&args[0], &args[1]].map(|binary| {
        Node::new()
            .with_binary(Path::new(binary))
            .with("authorizer.class.name", AUTHORIZER)
            .with("allow.everyone.if.no.acl.found", "true")
            .with("file.delete.delay.ms", "0")
    });
    let mut brokers = nodes.each_ref().map(start_with_records);
    for (name, workload) in WORKLOADS {
        let mut costs = [Vec::new(), Vec::new()];
        for round in 0..rounds {
            for index in [round % 2, 1 - round % 2] {
                let pid = brokers[index].process().pid();
                let before = cpu_seconds(pid);
                workload(&brokers[index].bootstrap());
                costs[index].push(cpu_seconds(pid) - before);
            }
        }
        let [old, new] = &costs;
        let [old_total, new_total] = [old, new].map(|costs| costs.iter().sum::<f64>());
        let ratios: Vec<f64> = new.iter().zip(old).map(|(new, old)| new / old).collect();
        println!(
            "{name}: old {old_total:.2} s, new {new_total:.2} s of CPU in {rounds} rounds; ratio {:.3}, median {:.3}",
            new_total / old_total,
            median(&ratios)
        );
    }
    brokers.into_iter().for_each(Barnabas::stop);
}

fn start_with_records(node: &Node) -> Barnabas {
    let broker = node.start();
    for (name, load) in [("small", SMALL), ("large", LARGE)] {
        topic::create(&broker.bootstrap(), name, PARTITIONS as i32);
        let _ = produce::run(&broker.bootstrap(), name, load);
    }
    broker
}

fn produce_and_delete(address: &str, load: Load) {
    topic::create(address, "produced", PARTITIONS as i32);
    let _ = produce::run(address, "produced", load);
    topic::delete(address, "produced");
}

fn fetch_all(address: &str, topic: &str, partition_max_bytes: i32, times: usize) {
    for _ in 0..times {
        let _ = fetch::run(address, topic, PARTITIONS, partition_max_bytes);
    }
}
