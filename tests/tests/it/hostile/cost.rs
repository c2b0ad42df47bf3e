//! One request uses little memory, however many entries it has, and does not delay other clients.

use protocol_codec::ErrorCode;
use protocol_codec::messages::delete_records::{self, DeleteRecordsPartition, DeleteRecordsTopic};
use protocol_codec::messages::describe_configs::{self, DescribeConfigsResource};
use protocol_codec::messages::metadata::{self, MetadataRequestTopic};
use protocol_codec::messages::offset_fetch::{self, OffsetFetchRequestGroup};
use protocol_codec::messages::{Request, describe_groups, describe_producers, produce};
use protocol_codec::records::{BatchBuilder, Compression};
use protocol_codec::wire::Records;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::topics::create_topic;

use super::{GROWTH_MAX_KIB, connect, frame, read_response, resident_kib};

/// The number of duplicate entries in a request.
const TIMES: usize = 20_000;

/// The minimum number of responses to a well-behaved client during an attack. It would get only one or two if the
/// attack monopolized the worker thread.
const RESPONSES_MIN: usize = 20;

/// Returns a node with 32 MiB for requests and half as much for responses.
fn small_node() -> Node {
    let node = Node::new().with("socket.request.max.bytes", "16777216");
    node.with("queued.max.request.bytes", "33554432")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn duplicate_entries_get_one_response_entry() {
    let node = Node::new();
    let mut broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "wide", 500, &[]);
    let before = resident_kib(&mut broker);

    let topic = MetadataRequestTopic { name: Some("wide".into()), ..Default::default() };
    let request = metadata::Request { topics: Some(vec![topic; TIMES]), ..Default::default() };
    assert_eq!(client.call(9, &request).topics.len(), 1);
    let resource = DescribeConfigsResource {
        resource_type: 4,
        resource_name: "1".into(),
        configuration_keys: None,
    };
    let request = describe_configs::Request {
        resources: vec![resource; TIMES],
        include_synonyms: true,
        include_documentation: true,
    };
    assert_eq!(client.call(4, &request).results.len(), 1);
    let groups = vec!["a-group".into(); TIMES];
    let request = describe_groups::Request { groups, include_authorized_operations: false };
    assert_eq!(client.call(5, &request).groups.len(), 1);
    let group = OffsetFetchRequestGroup { group_id: "a-group".into(), ..Default::default() };
    let groups = vec![OffsetFetchRequestGroup { topics: None, member_epoch: -1, ..group }; TIMES];
    let request = offset_fetch::Request { groups, ..Default::default() };
    assert_eq!(client.call(8, &request).groups.len(), 1);
    let topic =
        describe_producers::TopicRequest { name: "wide".into(), partition_indexes: vec![0; TIMES] };
    let request = describe_producers::Request { topics: vec![topic] };
    assert_eq!(client.call(0, &request).topics[0].partitions.len(), 1);

    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < GROWTH_MAX_KIB, "grew by {grown} KiB");
    broker.stop();
}

/// Every group name has configs, even if the group does not exist.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn oversized_response_is_cut_short() {
    let node = small_node();
    let mut broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let before = resident_kib(&mut broker);
    let group = |number: usize| DescribeConfigsResource {
        resource_type: 32,
        resource_name: format!("g{number}").as_str().into(),
        configuration_keys: None,
    };
    let resources = (0..5 * TIMES).map(group).collect();
    let request = describe_configs::Request { resources, ..Default::default() };
    let results = client.call(4, &request).results;
    assert_eq!(results.len(), 5 * TIMES);
    assert_eq!(results[0].error_code, ErrorCode::None.code());
    assert_eq!(results[5 * TIMES - 1].error_code, ErrorCode::PolicyViolation.code());
    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < 2 * GROWTH_MAX_KIB, "grew by {grown} KiB");
    broker.stop();
}

/// Encodes a request frame.
fn encoded<R: Request>(version: i16, request: &R) -> Vec<u8> {
    let buf = bytes::BytesMut::new();
    let encoded = protocol_codec::frame::encode_request(buf, version, 7, Some("it"), request);
    encoded.expect("the version carries the request").buf.to_vec()
}

fn produced(topic: &str, partitions: i32, records: &bytes::Bytes) -> Vec<u8> {
    let data = |index| produce::PartitionProduceData {
        index,
        records: Some(Records::Memory(records.clone())),
    };
    let topic_data = vec![produce::TopicProduceData {
        name: topic.into(),
        partition_data: (0..partitions).map(data).collect(),
        ..Default::default()
    }];
    let request =
        produce::Request { acks: 1, timeout_ms: 30_000, topic_data, ..Default::default() };
    encoded(9, &produce::Request { transactional_id: None, ..request })
}

/// Pipelines `requests`, and counts the responses to another client until the last of them completes.
fn count_responses_during(broker: &Barnabas, requests: &[Vec<u8>]) -> usize {
    let is_sent = AtomicBool::new(false);
    let is_done = AtomicBool::new(false);
    let mut attacker = connect(broker);
    let mut writer = attacker.try_clone().expect("a descriptor is free");
    let mut other = connect(broker);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (first, rest) = requests.split_first().expect("an attack");
            writer.write_all(first).expect("the broker reads");
            is_sent.store(true, Ordering::Release);
            writer.write_all(&rest.concat()).expect("the broker reads");
        });
        scope.spawn(|| {
            for _ in requests {
                assert!(read_response(&mut attacker).is_some(), "a valid request gets a response");
            }
            is_done.store(true, Ordering::Release);
        });
        let mut responses = 0;
        while !is_done.load(Ordering::Acquire) {
            other.write_all(&frame(18, 0, &[])).expect("the broker reads");
            assert!(read_response(&mut other).is_some());
            responses += usize::from(is_sent.load(Ordering::Acquire));
        }
        responses
    })
}

#[test]
fn expensive_requests_do_not_block_other_clients() {
    let node = Node::new().run_by(&["env", "TOKIO_WORKER_THREADS=1"]);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "bombs", 10, &[]);
    let _ = create_topic(&mut client, "synced", 1, &[("flush.messages", "1")]);
    let batch = |compression, value: &[u8]| {
        let mut builder = BatchBuilder::new().compression(compression, None);
        builder.append(1_700_000_000_000, None, Some(value), &[]).expect("a batch");
        builder.build().expect("a batch")
    };
    let bombs = produced("bombs", 10, &batch(Compression::Zstd, &vec![0; 100 << 20]));
    let synced = produced("synced", 1, &batch(Compression::None, b"value"));
    let deleted = |offset| {
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
        let topics = vec![DeleteRecordsTopic { name: "synced".into(), partitions }];
        encoded(2, &delete_records::Request { topics, timeout_ms: 30_000 })
    };
    for (attack, requests) in [
        ("batches that decompress to a gigabyte", vec![bombs]),
        ("appends that each need an fsync", vec![synced; 3_000]),
        ("deletions of records", (1..2_000).map(deleted).collect()),
        ("a flood of small requests", vec![frame(18, 0, &[]); 100_000]),
    ] {
        let responses = count_responses_during(&broker, &requests);
        assert!(responses >= RESPONSES_MIN, "{responses} responses during {attack}");
    }
    broker.stop();
}
