//! When delayed requests complete, and the order of timestamps. A comparison of single requests shows neither.
//!
//! A request that must not wait has a timeout that exceeds the test's.

use std::thread;

use protocol_codec::messages::{fetch, produce};
use protocol_codec::records::{BatchBuilder, BatchHeader, TimestampType, split_batches};
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::topics::create_topic;
use tests::transactions::{Producer, produce_request};

const TOPIC: &str = "events";

/// The last Fetch version that identifies topics by name.
const FETCH_VERSION: i16 = 12;

const CREATE_TIME_MS: i64 = 1_700_000_000_000;

/// Returns a request with one record of `bytes` bytes for each partition.
fn records(topic: &str, partitions: &[i32], bytes: usize) -> produce::Request {
    let record = [(CREATE_TIME_MS, vec![0; bytes])];
    produce::Request {
        acks: 1,
        ..produce_request(BatchBuilder::new(), (topic, partitions), &record)
    }
}

fn append(client: &mut Client, request: &produce::Request) {
    let response = client.call(9, request).responses.remove(0);
    assert!(response.partition_responses.iter().all(|it| it.error_code == 0), "{response:?}");
}

/// Returns a request for the first partitions of a topic from offset 0, with one size limit for each.
fn fetch_request(topic: &str, limits: &[i32]) -> fetch::Request {
    let partitions = (0..).zip(limits).map(|(partition, limit)| fetch::FetchPartition {
        partition,
        partition_max_bytes: *limit,
        ..Default::default()
    });
    let partitions = partitions.collect();
    let topics = vec![fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
    fetch::Request { topics, min_bytes: 0, ..Default::default() }
}

/// Returns the verified batch headers of partition 0.
fn stored_batches(client: &mut Client, topic: &str) -> Vec<BatchHeader> {
    let mut response = client.call(FETCH_VERSION, &fetch_request(topic, &[1 << 20]));
    let partition = response.responses.remove(0).partitions.remove(0);
    let Some(Records::Memory(bytes)) = partition.records else { panic!("no records") };
    let batches = split_batches(bytes).map(|batch| {
        let batch = batch.expect("a whole batch");
        batch.view().verify_checksum().expect("a valid checksum");
        *batch.header()
    });
    batches.collect()
}

#[test]
fn log_append_time_never_decreases_under_concurrent_producers() {
    let broker = Node::new().start();
    let address = broker.bootstrap();
    let mut client = Client::connect(&address);
    let _ = create_topic(&mut client, TOPIC, 8, &[("message.timestamp.type", "LogAppendTime")]);
    // The producers reach partition 0 at different points of their requests.
    let orders: [&[i32]; 4] = [&[0], &[1, 2, 3, 4, 5, 6, 7, 0], &[0, 1], &[7, 6, 5, 4, 0]];
    thread::scope(|scope| {
        for partitions in orders {
            let mut client = Client::connect(&address);
            let request = records(TOPIC, partitions, 10);
            scope.spawn(move || (0..2_000).for_each(|_| append(&mut client, &request)));
        }
    });
    let batches = stored_batches(&mut client, TOPIC);
    assert_eq!(batches.len(), 8_000);
    let decreases = batches.windows(2).filter(|it| it[1].max_timestamp < it[0].max_timestamp);
    assert_eq!(decreases.count(), 0);
    broker.stop();
}

#[test]
fn markers_and_coordinator_records_get_the_log_append_time() {
    let node = Node::new().with("log.message.timestamp.type", "LogAppendTime");
    let broker = node.with("offsets.topic.num.partitions", "1").start();
    let client = &mut Client::connect(&broker.bootstrap());
    let _ = create_topic(client, TOPIC, 1, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "group");
    let mut producer = Producer::start(client, "id");
    assert_eq!(retry_transient(|| producer.add_partition(client, 3, TOPIC)), 0);
    assert_eq!(producer.append(client, 9, TOPIC, &[(CREATE_TIME_MS, vec![0])]), 0);
    assert_eq!(retry_transient(|| producer.add_offsets(client, 3, "group")), 0);
    assert_eq!(retry_transient(|| producer.commit_offset(client, 3, "group", (TOPIC, 1))), 0);
    assert_eq!(producer.end(client, 3, true), 0);
    let _ = tests::transactions::describe(client, "id");
    for topic in [TOPIC, "__consumer_offsets"] {
        let batches = stored_batches(client, topic);
        let has_marker = batches.iter().any(|batch| batch.attributes.is_control());
        assert!(batches.len() >= 2 && has_marker, "{topic}: {batches:?}");
        for batch in batches {
            assert_eq!(batch.attributes.timestamp_type(), TimestampType::LogAppendTime, "{topic}");
        }
    }
    broker.stop();
}

/// Returns the size of the records for each partition of a response.
fn sizes(response: &fetch::Response) -> Vec<usize> {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.records.as_ref().map_or(0, Records::len)).collect()
}

#[test]
fn fetch_waits_for_min_bytes_only_until_a_size_limit_is_reached() {
    let broker = Node::new().with("fetch.max.bytes", "50000").start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 3, &[]);
    append(&mut client, &records(TOPIC, &[0], 10));
    (0..3).for_each(|_| append(&mut client, &records(TOPIC, &[1, 2], 10_000)));
    let waiting = |limits: &[i32], max_bytes| fetch::Request {
        min_bytes: 5 << 20,
        max_bytes,
        max_wait_ms: i32::MAX,
        ..fetch_request(TOPIC, limits)
    };
    let mut fetched =
        |limits: &[i32], max_bytes| sizes(&client.call(FETCH_VERSION, &waiting(limits, max_bytes)));
    let large = 1 << 20;
    assert_eq!(fetched(&[large, 15_000], large)[1], 15_000, "the partition's limit");
    assert_eq!(fetched(&[large, 5_000], large)[1], 0, "a batch above the partition's limit");
    assert_eq!(fetched(&[large; 2], 20_000).iter().sum::<usize>(), 20_000, "the request's limit");
    assert_eq!(fetched(&[large; 3], large).iter().sum::<usize>(), 50_000, "the broker's limit");

    // A consumer that has caught up still waits, so its response includes the later records.
    let mut waiter = Client::connect(&broker.bootstrap());
    waiter.send(FETCH_VERSION, &waiting(&[15_000], large));
    (0..2).for_each(|_| append(&mut client, &records(TOPIC, &[0], 10_000)));
    let response = waiter.receive::<fetch::Request>(FETCH_VERSION).expect("a response");
    assert_eq!(sizes(&response), [15_000]);
    broker.stop();
}
