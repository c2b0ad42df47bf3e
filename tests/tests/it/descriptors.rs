//! A broker serves more partitions than it has file descriptors, and keeps some descriptors for other nodes.

use std::fs;
use std::io::Read as _;
use std::net::TcpStream;

use protocol_codec::ErrorCode;
use protocol_codec::messages::{fetch, list_offsets, produce};
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::wire::Records;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::mirror::read_log;
use tests::ports::free_port;
use tests::topics::create_topic;
use tests::transactions::produce_request;

use crate::web_console::http_request;

/// The process's file descriptor limit.
const LIMIT: usize = 256;
/// The budget for segment files: a quarter of the limit, minus a reserve for short-lived files.
const SEGMENT_FILES: usize = LIMIT / 4 - 32;
const PARTITIONS: i32 = 600;
const NONE: i16 = ErrorCode::None.code();

fn descriptors(broker: &mut Barnabas) -> usize {
    let path = format!("/proc/{}/fd", broker.process().pid());
    fs::read_dir(path).expect("the broker runs").count()
}

/// Appends one record to every partition.
fn append_to_all(client: &mut Client, acks: i16, offset: i64) {
    for index in 0..PARTITIONS {
        let mut builder = BatchBuilder::new();
        let value = format!("{index} {offset}");
        builder.append(1_000, None, Some(value.as_bytes()), &[]).expect("a small batch");
        let records = Some(Records::Memory(builder.build().expect("a small batch")));
        let topic = produce::TopicProduceData {
            name: "many".into(),
            partition_data: vec![produce::PartitionProduceData { index, records }],
            ..Default::default()
        };
        let request = produce::Request {
            acks,
            timeout_ms: 30_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        let response = &client.call(9, &request).responses[0].partition_responses[0];
        assert_eq!((response.error_code, response.base_offset), (NONE, offset), "{index}");
    }
}

/// Fetches all partitions from offset 0 and verifies their records. This takes several requests.
fn read_all(client: &mut Client, records: usize) {
    let mut missing: Vec<i32> = (0..PARTITIONS).collect();
    while !missing.is_empty() {
        let partition = |partition: &i32| fetch::FetchPartition {
            partition: *partition,
            partition_max_bytes: 1024 * 1024,
            ..Default::default()
        };
        let topic = fetch::FetchTopic {
            topic: "many".into(),
            partitions: missing.iter().map(partition).collect(),
            ..Default::default()
        };
        let request =
            fetch::Request { max_bytes: 50 << 20, topics: vec![topic], ..Default::default() };
        let response = client.call(4, &request);
        let before = missing.len();
        for found in &response.responses[0].partitions {
            assert_eq!(found.error_code, NONE, "{}", found.partition_index);
            let Some(Records::Memory(bytes)) = &found.records else { continue };
            let batches: Vec<_> =
                split_batches(bytes.clone()).map(|batch| batch.expect("a whole batch")).collect();
            if batches.is_empty() {
                continue;
            }
            assert_eq!(batches.len(), records, "{}", found.partition_index);
            for (index, batch) in batches.iter().enumerate() {
                batch.view().verify_checksum().expect("a valid checksum");
                assert_eq!(batch.header().base_offset, index as i64);
            }
            missing.retain(|partition| *partition != found.partition_index);
        }
        assert!(missing.len() < before, "a response without records");
    }
}

fn end_offsets(client: &mut Client) -> Vec<(i16, i64)> {
    let partition = |partition_index| list_offsets::ListOffsetsPartition {
        partition_index,
        timestamp: -1,
        ..Default::default()
    };
    let topic = list_offsets::ListOffsetsTopic {
        name: "many".into(),
        partitions: (0..PARTITIONS).map(partition).collect(),
    };
    let request =
        list_offsets::Request { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = client.call(2, &request);
    response.topics[0].partitions.iter().map(|found| (found.error_code, found.offset)).collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn serves_more_partitions_than_file_descriptors() {
    let limit = format!(r#"ulimit -n {LIMIT} && exec "$@""#);
    let node = Node::new().run_by(&["sh", "-c", &limit, "sh"]);
    let mut broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    // The records are from 1970, so retention would delete them if the test lasted until its first check.
    create_topic(&mut client, "many", PARTITIONS, &[("retention.ms", "-1")]);
    let before = descriptors(&mut broker);
    append_to_all(&mut client, 1, 0);
    append_to_all(&mut client, -1, 1);
    read_all(&mut client, 2);
    append_to_all(&mut client, 1, 2);
    read_all(&mut client, 3);
    // Short-lived descriptors are closed once the disk is idle.
    let quiet = (0..10_000).find(|_| {
        let _ = end_offsets(&mut client);
        descriptors(&mut broker) <= before + SEGMENT_FILES
    });
    assert!(quiet.is_some(), "{} after {before}", descriptors(&mut broker));
    broker.kill();

    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    assert_eq!(end_offsets(&mut client), vec![(NONE, 3); PARTITIONS as usize]);
    read_all(&mut client, 3);
    broker.stop();
}

#[test]
fn serves_a_partition_with_more_small_segments_than_file_descriptors() {
    let limit = format!(r#"ulimit -n {LIMIT} && exec "$@""#);
    let node = Node::new().run_by(&["sh", "-c", &limit, "sh"]);
    let _broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, "old", 1, &[("retention.ms", "-1"), ("segment.ms", "1")]);
    for second in 0..LIMIT as i64 {
        let records = [(second * 1_000, Vec::new())];
        let request = produce_request(BatchBuilder::new(), ("old", &[0]), &records);
        let response = client.call(9, &produce::Request { acks: 1, ..request });
        assert_eq!(response.responses[0].partition_responses[0].error_code, NONE);
    }
    assert_eq!(read_log(&node.bootstrap(), ("old", 0), 0).batches.len(), LIMIT);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn http_connections_leave_the_reserved_descriptors_but_probes_succeed() {
    node_common::rlimit::raise_open_files();
    let limit = format!(r#"ulimit -n {LIMIT} && exec "$@""#);
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .run_by(&["sh", "-c", &limit, "sh"]);
    let mut broker = node.start();
    let connect = |address: &str, count| {
        Vec::from_iter((0..count).map(|_| TcpStream::connect(address).unwrap()))
    };
    let mut clients = connect(&node.bootstrap(), LIMIT);
    assert_eq!(clients[LIMIT - 1].read(&mut [0]).unwrap_or(0), 0, "the last client is rejected");
    let before = descriptors(&mut broker);
    let _silent = connect(&address, 20);
    let response = http_request(&address, "GET /healthz", "Host: localhost");
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let after = descriptors(&mut broker);
    assert!(after < before + 12, "{after} after {before}");
}
