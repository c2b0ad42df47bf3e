//! Malicious input costs at most one connection and little memory, and other clients are still served.

use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::records::{BatchBuilder, Compression};
use protocol_codec::wire::Records;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::process::TEST_TIMEOUT;
use tests::topics::create_topic;

mod budget;
mod cost;
mod http;
mod memory;

/// The maximum growth of the broker's resident memory during one attack.
const GROWTH_MAX_KIB: u64 = 64 * 1024;

fn connect(broker: &Barnabas) -> TcpStream {
    let stream = TcpStream::connect(broker.bootstrap()).expect("the broker listens");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a positive time");
    stream.set_write_timeout(Some(TEST_TIMEOUT)).expect("a positive time");
    stream
}

/// Builds a frame: length, API key, version, correlation ID 7, null client ID and body.
fn frame(api_key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let mut payload = Vec::new();
    payload.extend(api_key.to_be_bytes());
    payload.extend(version.to_be_bytes());
    payload.extend(7_i32.to_be_bytes());
    payload.extend((-1_i16).to_be_bytes());
    payload.extend(body);
    let mut frame = i32::try_from(payload.len()).expect("a small frame").to_be_bytes().to_vec();
    frame.extend(payload);
    frame
}

/// Reads one response, or returns `None` if the broker closed the connection.
fn read_response(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    match stream.read_exact(&mut length) {
        Ok(()) => {}
        Err(error)
            if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) =>
        {
            return None;
        }
        Err(error) => panic!("expected a response or a closed connection: {error}"),
    }
    let mut payload = vec![0; usize::try_from(i32::from_be_bytes(length)).expect("a length")];
    stream.read_exact(&mut payload).expect("a complete response");
    Some(payload)
}

/// Asserts that a well-behaved client gets an ApiVersions response.
fn assert_serves(broker: &Barnabas) {
    let mut stream = connect(broker);
    stream.write_all(&frame(18, 0, &[])).expect("the broker reads");
    let payload = read_response(&mut stream).expect("a response");
    assert_eq!(payload[..6], [0, 0, 0, 7, 0, 0], "correlation id 7, no error");
}

/// Returns the broker's resident memory in KiB.
fn resident_kib(broker: &mut Barnabas) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.process().pid()))
        .expect("the broker is running");
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).expect("a VmRSS line");
    line.split_whitespace().nth(1).expect("a value").parse().expect("a number")
}

/// Sends `bytes`, shuts down the write side, and asserts that the broker closes without a response.
fn assert_closes_on(broker: &Barnabas, bytes: &[u8]) {
    let mut stream = connect(broker);
    drop(stream.write_all(bytes));
    drop(stream.shutdown(Shutdown::Write));
    assert_eq!(read_response(&mut stream), None, "{:?}...", &bytes[..bytes.len().min(40)]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn broken_frames_close_the_connection() {
    let node = Node::new();
    let mut broker = node.start();
    let before = resident_kib(&mut broker);
    for length in [0, 1, 7, -1, i32::MIN, i32::MAX, 100 * 1024 * 1024 + 1] {
        assert_closes_on(&broker, &length.to_be_bytes());
        let mut with_garbage = length.to_be_bytes().to_vec();
        with_garbage.extend([0xee; 64]);
        assert_closes_on(&broker, &with_garbage);
    }
    for length in 0..frame(18, 0, &[]).len() {
        assert_closes_on(&broker, &frame(18, 0, &[])[..length]);
    }
    assert_serves(&broker);
    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < GROWTH_MAX_KIB, "grew by {grown} KiB");
    broker.stop();
}

#[test]
fn unknown_apis_and_versions_close_the_connection() {
    let node = Node::new();
    let broker = node.start();
    for api_key in [-1, 4, 7, 95, 999, i16::MAX, i16::MIN] {
        assert_closes_on(&broker, &frame(api_key, 0, &[0; 16]));
    }
    for api_key in (0..95).filter(|key| *key != 18) {
        for version in [-1, 99, i16::MAX] {
            assert_closes_on(&broker, &frame(api_key, version, &[0; 16]));
        }
    }
    let mut stream = connect(&broker);
    // From version 3 on, the header ends with tagged fields. This one has none.
    stream.write_all(&frame(18, 99, &[0])).expect("the broker reads");
    let payload = read_response(&mut stream).expect("ApiVersions gets a response in every version");
    assert_eq!(payload[4..6], [0, 35], "UNSUPPORTED_VERSION in the encoding of version 0");
    assert_serves(&broker);
    broker.stop();
}

/// Sends every API an empty body, a body of one bits, and arrays that declare 2^31-1 elements.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn survives_garbage_bodies_for_every_api() {
    let node = Node::new();
    let mut broker = node.start();
    let before = resident_kib(&mut broker);
    let compact_huge = [0x00, 0xff, 0xff, 0xff, 0xff, 0x07, 0xff, 0xff, 0xff, 0xff, 0x0f];
    let huge = [0x7f, 0xff, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff];
    for api_key in 0..95 {
        for version in 0..14 {
            for body in [&[0xff; 32][..], &compact_huge, &huge, &[]] {
                let mut stream = connect(&broker);
                drop(stream.write_all(&frame(api_key, version, body)));
                drop(stream.shutdown(Shutdown::Write));
                while read_response(&mut stream).is_some() {}
            }
        }
    }
    assert_serves(&broker);
    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < GROWTH_MAX_KIB, "grew by {grown} KiB");
    broker.stop();
}

/// The broker closes connections that use another protocol, and logs that protocol.
#[test]
fn foreign_protocols_are_named_in_the_log() {
    let node = Node::new();
    let mut broker = node.start();
    assert_closes_on(&broker, &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03]);
    let _ = broker.process().wait_for_line("TLS");
    let mut stream = connect(&broker);
    stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").expect("the broker reads");
    let mut response = String::new();
    drop(stream.read_to_string(&mut response));
    assert!(response.starts_with("HTTP/1.1 400"), "{response:?}");
    let _ = broker.process().wait_for_line("HTTP");
    assert_serves(&broker);
    broker.stop();
}

#[test]
fn unsupported_requests_are_logged_with_their_client_and_a_remedy() {
    let node = Node::new();
    let mut broker = node.start();
    for (api_key, version, problem, remedy) in [
        (
            1_i16,
            3_i16,
            "Fetch version 3, but this broker supports versions 4 to 18",
            "kafka_version",
        ),
        (1, 99, "Fetch version 99", "Kafka 4.4 or older"),
        (999, 0, "the unknown API key 999", "Kafka 2.1 to 4.4"),
        (1, 4, "a malformed Fetch request of version 4", "upgrade"),
    ] {
        let mut client = Client::connect(&broker.bootstrap());
        let rest = b"\0\0\0\x07\0\x04app\n\0";
        client.send_bare(&[&api_key.to_be_bytes()[..], &version.to_be_bytes(), rest].concat());
        assert_eq!(client.receive_bare(), None);
        let line = broker.process().wait_for_line(&format!(r#"client "app\n" sent {problem}"#));
        assert!(line.contains(remedy), "{line}");
    }
    broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn serves_clients_despite_ten_thousand_idle_connections() {
    let node = Node::new();
    let mut broker = node.start();
    let before = resident_kib(&mut broker);
    let mut held = Vec::new();
    for number in 0..10_000_usize {
        let mut stream = connect(&broker);
        // Every second connection starts a frame and never finishes it.
        if number % 2 == 0 {
            stream.write_all(&[0, 0, 1]).expect("the broker reads");
        }
        held.push(stream);
    }
    assert_serves(&broker);
    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < GROWTH_MAX_KIB, "grew by {grown} KiB");
    drop(held);
    assert_serves(&broker);
    broker.stop();
}

/// The broker must stop reading from a client that never reads its responses, instead of buffering them.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn a_client_that_never_reads_costs_bounded_memory() {
    let node = Node::new();
    let mut broker = node.start();
    let before = resident_kib(&mut broker);
    let mut stream = connect(&broker);
    stream.set_write_timeout(Some(Duration::from_secs(2))).expect("a positive time");
    let requests = frame(18, 0, &[]).repeat(4_000);
    let mut sent = 0;
    while sent < 256 * 1024 * 1024 {
        match stream.write(&requests) {
            Ok(count) => sent += count,
            Err(_) => break,
        }
    }
    assert!(sent < 256 * 1024 * 1024, "the broker read all requests although no response was read");
    let grown = resident_kib(&mut broker).saturating_sub(before);
    assert!(grown < GROWTH_MAX_KIB, "grew by {grown} KiB");
    assert_serves(&broker);
    drop(stream);
    broker.stop();
}

/// A few hundred KB that decompress to 160 MiB are validated without holding the result in memory.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn decompression_bombs_are_checked_in_bounded_memory() {
    let node = Node::new();
    let mut broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let zeros = vec![0; 160 * 1024 * 1024];
    let codecs = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
    let bombs = codecs.map(|codec| {
        let mut builder = BatchBuilder::new().compression(codec, None);
        builder.append(1_700_000_000_000, None, Some(&zeros), &[]).expect("a batch");
        (codec, builder.build().expect("a batch"))
    });
    drop(zeros);
    // The compressed size must not cause a rejection.
    create_topic(&mut client, "bombs", 1, &[("max.message.bytes", "100000000")]);
    let strict =
        [("max.message.bytes", "100000000"), ("max.decompressed.message.bytes", "100000000")];
    create_topic(&mut client, "strict", 1, &strict);
    let before = resident_kib(&mut broker);
    let both = bombs.into_iter().flat_map(|(codec, records)| {
        [(codec, "bombs", records.clone()), (codec, "strict", records)]
    });
    for (codec, topic, records) in both {
        let size = u64::try_from(records.len() / 1024).expect("small");
        let data = PartitionProduceData { index: 0, records: Some(Records::Memory(records)) };
        let topic_data = vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![data],
            ..Default::default()
        }];
        let request =
            produce::Request { transactional_id: None, acks: 1, timeout_ms: 30_000, topic_data };
        let response = client.call(9, &request);
        let partition = &response.responses[0].partition_responses[0];
        // As in Kafka, only the topic's limit causes a rejection.
        assert_eq!(partition.error_code != 0, topic == "strict", "{codec:?} in {topic}");
        let grown = resident_kib(&mut broker).saturating_sub(before);
        assert!(grown < GROWTH_MAX_KIB + 2 * size, "{codec:?}: grew by {grown} KiB");
    }
    assert_serves(&broker);
    broker.stop();
}
