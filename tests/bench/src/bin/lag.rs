//! Measures the CPU usage of the time lag of 1,000 groups with 100 partitions each. All 100,000 offsets are distinct
//! and uncached, which is the worst case.
//!
//!     cargo run --release -p bench --bin lag

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]

use std::thread::sleep;
use std::time::Duration;

use protocol_codec::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic, Request,
};
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::load::measure::{cpu_seconds, resident_mb};
use tests::load::topic;
use tests::metrics::scrape;
use tests::ports::free_port;
use tests::transactions::produce_request;

const TOPIC: &str = "orders";
const GROUPS: i64 = 1_000;
const PARTITIONS: i32 = 100;

/// The interval at which a broker measures this many offsets.
const INTERVAL_SECONDS: f64 = 60.0;

/// A time that includes a broker's first measurement.
const WINDOW: Duration = Duration::from_secs(8);

fn populate(bootstrap: &str) {
    topic::create_with(bootstrap, TOPIC, PARTITIONS, &[("retention.ms", "-1")]);
    let client = &mut Client::connect(bootstrap);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "group-0");
    let indexes = Vec::from_iter(0..PARTITIONS);
    let records = [(1_700_000_000_000, vec![0; 500])];
    let produce = produce_request(BatchBuilder::new(), (TOPIC, &indexes), &records);
    for committed_offset in 0..GROUPS {
        let response = client.call(9, &produce);
        assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code == 0));
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        };
        let partitions = (0..PARTITIONS).map(partition).collect();
        let request = Request {
            group_id: format!("group-{committed_offset}").as_str().into(),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: TOPIC.into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        assert_eq!(
            retry_transient(|| client.call(7, &request).topics[0].partitions[0].error_code),
            0
        );
    }
}

fn main() {
    let mut node = Node::new().with("barnabas.http.listeners", "");
    let broker = node.start();
    populate(&node.bootstrap());
    broker.stop();

    // Only a broker with an HTTP listener measures the lag, so the difference between two starts is one measurement.
    let http = format!("127.0.0.1:{}", free_port());
    let [without, with] = [String::new(), format!("http://{http}")].map(|listener| {
        node.set("barnabas.http.listeners", &listener);
        let mut broker = node.start();
        sleep(WINDOW);
        let pid = broker.process().pid();
        let usage = (cpu_seconds(pid), resident_mb(pid));
        if !listener.is_empty() {
            let known = scrape(&http).matches("barnabas_consumergroup_lag_seconds{").count();
            assert_eq!(known as i64, GROUPS, "the first measurement is incomplete");
        }
        broker.stop();
        usage
    });
    let seconds = with.0 - without.0;
    let memory = with.1 - without.1;
    let percent = 100.0 * seconds / INTERVAL_SECONDS;
    println!("one measurement: {seconds:.2} s of CPU, {memory:.0} MB; {percent:.2} % of a core");
}
