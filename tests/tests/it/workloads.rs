//! The largest workloads from public reports, which Barnabas must accept with the same memory as Kafka.
//! See "Limits" in docs/internals/invariants.md.
//!
//! A workload is a function of the bootstrap address, which panics if the broker rejects a request.

mod container;
mod groups;
mod producers;
mod requests;
mod series;
mod topics;

use node_common::memory::defaults::{Features, state_bytes};
use protocol_codec::messages::{Request, describe_groups};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::coordinator::{GROUP_KEY_TYPE, is_transient, wait_for_coordinator};
use tests::kafka::Kafka;
use tests::load::measure::peak_resident_mb;

/// The size of Barnabas's container, and of Kafka's heap.
const MEMORY_BYTES: u64 = 1 << 30;

/// The members of the workloads send no periodic heartbeats. The delay is Kafka's default, which the harness removes.
const CONFIGS: [(&str, &str); 5] = [
    ("group.initial.rebalance.delay.ms", "3000"),
    ("group.consumer.session.timeout.ms", "600000"),
    ("group.consumer.max.session.timeout.ms", "600000"),
    ("group.streams.session.timeout.ms", "600000"),
    ("group.streams.max.session.timeout.ms", "600000"),
];

/// Defines a test on each broker for each workload. The `fast` ones run on Barnabas in `./test`.
macro_rules! workloads {
    (fast: [$($fast_in:ident::$fast:ident),*], slow: [$($slow_in:ident::$slow:ident),*] $(,)?) => {
        $(#[test] fn $fast() { on_barnabas($fast_in::$fast) })*

        mod ecosystem {
            $(
                #[test]
                #[ignore = "run ./test ecosystem"]
                fn $slow() { super::on_barnabas(super::$slow_in::$slow) }
            )*

            mod kafka {
                $(workloads!(kafka: $fast_in::$fast);)*
                $(workloads!(kafka: $slow_in::$slow);)*
            }
        }
    };
    (kafka: $module:ident::$name:ident) => {
        #[test]
        #[ignore = "run ./test ecosystem"]
        fn $name() { crate::workloads::on_kafka(crate::workloads::$module::$name) }
    };
}

workloads! {
    fast: [
        groups::regex_that_lists_900_topics,
        requests::offset_fetch_for_200_000_partitions
    ],
    slow: [
        groups::classic_group_with_4_000_connections,
        groups::classic_group_with_12_000_unused_member_ids,
        groups::consumer_group_with_10_000_members,
        groups::offsets_of_65_184_groups,
        groups::streams_group_with_50_000_tasks,
        producers::a_day_of_producers_on_one_partition,
        producers::a_day_of_short_lived_producers,
        producers::a_day_of_transactional_ids,
        requests::batch_that_decompresses_to_200_mb,
        topics::one_consumer_of_17_202_topics
    ],
}

/// The workloads that need three brokers.
mod replicated {
    mod ecosystem {
        use tests::cluster::Cluster;
        use tests::kafka::ThreeKafkas;

        use crate::workloads::MEMORY_BYTES;
        use crate::workloads::requests::{self, CLUSTER_CONFIGS};

        fn on_barnabas(workload: fn(&str)) {
            let queued_bytes = (MEMORY_BYTES / 4).to_string();
            let mut configs = CLUSTER_CONFIGS.to_vec();
            configs.push(("queued.max.request.bytes", &queued_bytes));
            workload(&Cluster::start(&configs).bootstrap_of(1));
        }

        fn on_kafka(workload: fn(&str)) {
            workload(&ThreeKafkas::start_like_production(CLUSTER_CONFIGS).nodes()[0].bootstrap());
        }

        #[test]
        #[ignore = "run ./test ecosystem"]
        fn replicated_batch_of_100_mib() {
            on_barnabas(requests::replicated_batch_of_100_mib);
        }

        #[test]
        #[ignore = "run ./test ecosystem"]
        fn replicated_batch_of_100_mib_on_kafka() {
            on_kafka(requests::replicated_batch_of_100_mib);
        }

        #[test]
        #[ignore = "run ./test ecosystem"]
        fn follower_of_6_000_partitions() {
            on_barnabas(requests::follower_of_6_000_partitions);
        }

        #[test]
        #[ignore = "run ./test ecosystem"]
        fn follower_of_6_000_partitions_on_kafka() {
            on_kafka(requests::follower_of_6_000_partitions);
        }
    }
}

/// Runs a workload with the budgets that Barnabas derives from [`MEMORY_BYTES`], and checks its peak memory.
fn on_barnabas(workload: fn(&str)) {
    let features = Features { has_console: true, ..Features::default() };
    let node = CONFIGS.iter().fold(Node::new(), |node, (key, value)| node.with(key, value));
    let node = node
        .with("queued.max.request.bytes", &(MEMORY_BYTES / 16).to_string())
        // An explicit budget must not be below this limit.
        .with("socket.request.max.bytes", &(MEMORY_BYTES / 16).to_string())
        .with("barnabas.state.max.bytes", &state_bytes(MEMORY_BYTES, features).to_string());
    let mut broker = node.start();
    workload(&broker.bootstrap());
    if cfg!(target_os = "linux") {
        let peak_mb = peak_resident_mb(broker.process().pid());
        println!("peak resident memory: {peak_mb:.0} MB");
        assert!(peak_mb * 1e6 < MEMORY_BYTES as f64, "the broker has used {peak_mb} MB");
    }
    broker.kill();
}

fn on_kafka(workload: fn(&str)) {
    workload(&Kafka::start_like_production(&CONFIGS, &[]).bootstrap());
}

/// Connects to the broker, and waits until it has loaded all partitions of `__consumer_offsets`.
fn connect_to_coordinator(bootstrap: &str) -> Client {
    let mut client = Client::connect(bootstrap);
    wait_for_coordinator(&mut client, GROUP_KEY_TYPE, "any");
    // These IDs have consecutive hash codes.
    let groups = ('0'..).take(50).map(|id: char| id.to_string().into()).collect();
    let request = describe_groups::Request { groups, ..Default::default() };
    wait_until("the coordinators have loaded", || {
        let groups = client.call(5, &request).groups;
        groups.iter().all(|group| !is_transient(group.error_code)).then_some(())
    });
    client
}

/// Sends the requests on 100 connections at a time, and checks each response.
fn call_all<R: Request>(
    bootstrap: &str,
    version: i16,
    mut requests: impl Iterator<Item = R>,
    check: impl Fn(R::Response),
) {
    let mut clients: Vec<_> = (0..100).map(|_| Client::connect(bootstrap)).collect();
    while !clients.is_empty() {
        let mut sent = 0;
        for (client, request) in clients.iter_mut().zip(&mut requests) {
            client.send(version, &request);
            sent += 1;
        }
        clients.truncate(sent);
        for client in &mut clients {
            check(client.receive::<R>(version).expect("the broker responds"));
        }
    }
}
