//! Benchmarks the per-request cost of authorization with many ACLs.
//!
//!     cargo run --release -p bench --bin acls [COUNT]
//!
//! It sends small produce requests, where authorization matters most, to a node without an authorizer and to one with
//! COUNT ACLs (default 10,000), one of which allows them. Both nodes run throughout and are measured alternately.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::time::Instant;

use protocol_codec::messages::create_acls::{AclCreation, Request};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::load::measure::{cpu_seconds, median};
use tests::load::produce::{self, Load};
use tests::load::topic;
use tests::secured::AUTHORIZER;

const TOPIC: &str = "orders-of-today";
const ROUNDS: usize = 31;
const ENTRIES_PER_REQUEST: usize = 1000;
const LOAD: Load = Load {
    connections: 8,
    in_flight: 8,
    partitions: 8,
    record_size: 100,
    records: 1,
    acks: 1,
    requests: 20_000,
};

fn main() {
    let count = std::env::args().nth(1).map_or(10_000, |word| word.parse().expect("a number"));
    let plain = Node::new();
    let guarded = Node::new()
        .with("authorizer.class.name", AUTHORIZER)
        .with("allow.everyone.if.no.acl.found", "true");
    let mut brokers = [plain.start(), guarded.start()];
    for broker in &brokers {
        topic::create(&broker.bootstrap(), TOPIC, 8);
    }
    let started = Instant::now();
    create(&mut Client::connect(&brokers[1].bootstrap()), count);
    println!("created {count} ACLs in {:.2} s", started.elapsed().as_secs_f64());

    let mut costs = [Vec::new(), Vec::new()];
    // The first round warms up.
    for round in 0..=ROUNDS {
        for (broker, costs) in brokers.iter_mut().zip(&mut costs) {
            let cost = microseconds_per_request(broker);
            if round > 0 {
                costs.push(cost);
            }
        }
    }
    let [plain, guarded] = &costs;
    // Other load on the machine affects both measurements of a round alike.
    let ratios: Vec<f64> =
        guarded.iter().zip(plain).map(|(with, without)| with / without).collect();
    println!("without an authorizer: {:.2} us of CPU per request", median(plain));
    println!("with {count} ACLs: {:.2} us", median(guarded));
    println!("{:+.1} %, the median of {ROUNDS} rounds", (median(&ratios) - 1.0) * 100.0);
    brokers.into_iter().for_each(Barnabas::stop);
}

fn microseconds_per_request(broker: &mut Barnabas) -> f64 {
    let pid = broker.process().pid();
    let before = cpu_seconds(pid);
    let done = produce::run(&broker.bootstrap(), TOPIC, LOAD);
    (cpu_seconds(pid) - before) * 1e6 / done.requests as f64
}

/// Creates ACLs for many topics and users, half of them prefixed. The last one allows the benchmark's requests.
fn create(client: &mut Client, count: usize) {
    let entry = |number: usize| AclCreation {
        resource_type: 2,
        resource_name: format!("orders-{number}").as_str().into(),
        resource_pattern_type: if number.is_multiple_of(2) { 3 } else { 4 },
        principal: format!("User:{}", number % 500).as_str().into(),
        host: "*".into(),
        operation: 4,
        permission_type: 3,
    };
    let mut creations: Vec<AclCreation> = (1..count).map(entry).collect();
    let mut own = entry(0);
    own.resource_name = TOPIC.into();
    own.principal = "User:ANONYMOUS".into();
    creations.push(own);
    for chunk in creations.chunks(ENTRIES_PER_REQUEST) {
        let response = client.call(3, &Request { creations: chunk.to_vec() });
        assert!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
    }
}
