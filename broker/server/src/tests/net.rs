//! Tests of the network layer, with a raw client and an in-process node.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_security::sasl::scram::ScramClient;
use bytes::BytesMut;
use node_common::scram::ScramMechanism;
use protocol_codec::frame::encode_request;
use protocol_codec::messages::{
    Message as _, Request, alter_user_scram_credentials, api_versions, create_topics, fetch,
    find_coordinator, join_group, metadata, produce, sasl_authenticate, sasl_handshake,
};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::{Reader, Records};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use crate::run::testing::TestNode;

fn encoded<R: Request>(version: i16, correlation_id: i32, request: &R) -> BytesMut {
    let buf = BytesMut::new();
    encode_request(buf, version, correlation_id, Some("test"), request).unwrap().buf
}

/// Reads one response and returns its correlation ID and the remaining bytes.
async fn read_response(stream: &mut TcpStream) -> io::Result<(i32, Vec<u8>)> {
    let len = usize::try_from(stream.read_i32().await?).unwrap();
    let correlation_id = stream.read_i32().await?;
    let mut rest = vec![0; len - 4];
    stream.read_exact(&mut rest).await?;
    Ok((correlation_id, rest))
}

async fn is_closed(stream: &mut TcpStream) -> bool {
    let mut rest = Vec::new();
    match stream.read_to_end(&mut rest).await {
        Ok(_) => rest.is_empty(),
        Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
    }
}

async fn create_topic(stream: &mut TcpStream, name: &str) {
    let topic = create_topics::CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], ..Default::default() };
    stream.write_all(&encoded(5, 1, &request)).await.unwrap();
    read_response(stream).await.unwrap();
}

fn produce_request(topic: &str, acks: i16) -> produce::Request {
    let mut batch = BatchBuilder::new();
    batch.append(1_700_000_000_000, None, Some(b"value"), &[]).unwrap();
    let records = Some(Records::Memory(batch.build().unwrap()));
    let partition = produce::PartitionProduceData { index: 0, records };
    let topic = produce::TopicProduceData {
        name: topic.into(),
        partition_data: vec![partition],
        ..Default::default()
    };
    let topic_data = vec![topic];
    produce::Request { acks, timeout_ms: 10_000, topic_data, ..Default::default() }
}

fn fetch_request(topic: &str, offset: i64, max_wait_ms: i32) -> fetch::Request {
    let partition = fetch::FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic = fetch::FetchTopic {
        topic: topic.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    fetch::Request { max_wait_ms, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn responds_to_pipelined_requests_in_order() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    create_topic(&mut stream, "t").await;
    let mut sent = BytesMut::new();
    for correlation_id in 0..200 {
        let frame = match correlation_id % 4 {
            0 | 1 => encoded(9, correlation_id, &produce_request("t", -1)),
            // The fetch sees the earlier records, so it never waits.
            2 => encoded(11, correlation_id, &fetch_request("t", 0, 60_000)),
            _ => encoded(4, correlation_id, &metadata::Request::default()),
        };
        sent.extend_from_slice(&frame);
    }
    // Split the bytes at arbitrary positions.
    for piece in sent.chunks(777) {
        stream.write_all(piece).await.unwrap();
    }
    let mut fetched = 0;
    for expected in 0..200 {
        let (correlation_id, body) = read_response(&mut stream).await.unwrap();
        assert_eq!(correlation_id, expected);
        if expected % 4 == 2 {
            assert!(body.len() > fetched, "a fetch sees every produce before it");
            fetched = body.len();
        }
    }
    node.stop().await;
}

/// librdkafka sends three extra bytes after a Metadata request for all topics.
#[tokio::test(flavor = "multi_thread")]
async fn bytes_after_the_end_of_a_request_are_ignored() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    let requests = [
        encoded(9, 1, &metadata::Request { topics: None, ..Default::default() }),
        encoded(1, 2, &metadata::Request { topics: None, ..Default::default() }),
        encoded(4, 3, &api_versions::Request::default()),
        encoded(0, 4, &api_versions::Request::default()),
    ];
    for (correlation_id, mut frame) in (1..).zip(requests) {
        frame.extend_from_slice(&[0, 1, 0xff]);
        let len = u32::try_from(frame.len() - 4).unwrap();
        frame[..4].copy_from_slice(&len.to_be_bytes());
        stream.write_all(&frame).await.unwrap();
        assert_eq!(read_response(&mut stream).await.unwrap().0, correlation_id);
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn applies_backpressure_to_client_that_does_not_read() {
    let node = TestNode::start(&[]).await;
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let mut stream = socket.connect(node.address()).await.unwrap();
    create_topic(&mut stream, "t").await;
    let frame = encoded(9, 1, &produce_request("t", 1));
    for _ in 0..2000 {
        stream.write_all(&frame).await.unwrap();
        read_response(&mut stream).await.unwrap();
    }
    // Each response is about 150 KB, so the broker stops reading long before the thousandth request.
    let mut sent = 0;
    let mut partial = BytesMut::new();
    let stopped = loop {
        if partial.is_empty() {
            partial = encoded(11, sent, &fetch_request("t", 0, 0));
            sent += 1;
        }
        let write = stream.write_buf(&mut partial);
        match tokio::time::timeout(Duration::from_secs(1), write).await {
            Ok(written) => assert!(written.unwrap() > 0),
            Err(_) => break true,
        }
        if sent > 2_000_000 {
            break false;
        }
    };
    assert!(stopped, "the broker read {sent} requests although no response was read");
    // The last request may be partly written. Finish it while reading the responses.
    let (mut reader, mut writer) = stream.into_split();
    let rest = tokio::spawn(async move {
        writer.write_all_buf(&mut partial).await.unwrap();
        writer
    });
    for expected in 0..sent.min(100) {
        let len = usize::try_from(reader.read_i32().await.unwrap()).unwrap();
        let mut frame = vec![0; len];
        reader.read_exact(&mut frame).await.unwrap();
        assert_eq!(frame[..4], expected.to_be_bytes());
    }
    rest.abort();
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn closes_connections_with_invalid_frames() {
    let node = TestNode::start(&["socket.request.max.bytes=100000"]).await;
    let hello: [&[u8]; 5] = [
        &[0x16, 3, 1, 2, 0, 1],
        &(-1_i32).to_be_bytes(),
        &i32::MAX.to_be_bytes(),
        &100_001_i32.to_be_bytes(),
        &[0, 0, 0, 4, 0, 3, 0, 1],
    ];
    for bytes in hello {
        let mut stream = TcpStream::connect(node.address()).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        assert!(is_closed(&mut stream).await, "{bytes:?}");
    }
    let mut browser = TcpStream::connect(node.address()).await.unwrap();
    browser.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    let mut reply = Vec::new();
    let _ = browser.read_to_end(&mut reply).await;
    assert!(reply.starts_with(b"HTTP/1.1 400 "), "{reply:?}");

    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    stream.write_all(&encoded(0, 9, &api_versions::Request::default())).await.unwrap();
    assert_eq!(read_response(&mut stream).await.unwrap().0, 9);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn enforces_idle_timeout_and_connection_limit() {
    let node = TestNode::start(&["connections.max.idle.ms=300", "max.connections.per.ip=2"]).await;
    let mut first = TcpStream::connect(node.address()).await.unwrap();
    let mut second = TcpStream::connect(node.address()).await.unwrap();
    for stream in [&mut first, &mut second] {
        stream.write_all(&encoded(0, 1, &api_versions::Request::default())).await.unwrap();
        read_response(stream).await.unwrap();
    }
    let mut third = TcpStream::connect(node.address()).await.unwrap();
    assert!(is_closed(&mut third).await, "the address already has two connections");
    assert!(is_closed(&mut first).await && is_closed(&mut second).await, "they were idle");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_request_does_not_delay_shutdown() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    create_topic(&mut stream, "t").await;
    stream.write_all(&encoded(11, 5, &fetch_request("t", 0, i32::MAX))).await.unwrap();
    drop(stream);
    let stopped = tokio::time::timeout(Duration::from_secs(10), node.stop()).await;
    assert!(stopped.is_ok());
}

/// Otherwise one client that keeps reconnecting could exhaust the sockets.
#[tokio::test(flavor = "multi_thread")]
async fn long_poll_ends_when_client_disconnects() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    create_topic(&mut stream, "t").await;
    let waiting = encoded(11, 5, &fetch_request("t", 0, i32::MAX));
    // The long poll is followed by nothing, by a partial frame, or by a blocked request.
    for trailing in [&[][..], &1000_u32.to_be_bytes(), &waiting] {
        let mut stream = TcpStream::connect(node.address()).await.unwrap();
        stream.write_all(&waiting).await.unwrap();
        wait_until_parked(&node).await;
        stream.write_all(trailing).await.unwrap();
        stream.shutdown().await.unwrap();
        let closed = tokio::time::timeout(Duration::from_secs(60), is_closed(&mut stream)).await;
        assert!(closed.unwrap(), "{} trailing bytes", trailing.len());
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_request_behind_long_poll_after_disconnect() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    create_topic(&mut stream, "t").await;
    create_topic(&mut stream, "idle").await;
    let mut sender = TcpStream::connect(node.address()).await.unwrap();
    sender.write_all(&encoded(11, 5, &fetch_request("idle", 0, i32::MAX))).await.unwrap();
    wait_until_parked(&node).await;
    sender.write_all(&encoded(9, 6, &produce_request("t", 0))).await.unwrap();
    drop(sender);
    // This fetch completes only if the record was written.
    stream.write_all(&encoded(11, 7, &fetch_request("t", 0, i32::MAX))).await.unwrap();
    let response = tokio::time::timeout(Duration::from_secs(60), read_response(&mut stream)).await;
    assert_eq!(response.unwrap().unwrap().0, 7);
    node.stop().await;
}

#[tokio::test]
async fn a_request_on_a_slow_link_completes_while_memory_is_free() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    let request = encoded(0, 1, &api_versions::Request::default());
    let (head, tail) = request.split_at(10);
    stream.write_all(head).await.unwrap();
    let net = node.net();
    while net.budget.used_bytes() == 0 {
        tokio::task::yield_now().await;
    }
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(100)).await;
    tokio::time::resume();
    stream.write_all(tail).await.unwrap();
    assert_eq!(read_response(&mut stream).await.unwrap().0, 1);
    node.stop().await;
}

#[tokio::test]
async fn trickling_request_times_out() {
    let node = TestNode::start(&["connections.max.idle.ms=30000"]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    stream.write_all(&1000_u32.to_be_bytes()).await.unwrap();
    stream.write_all(&[0; 10]).await.unwrap();
    tokio::task::yield_now().await;
    tokio::time::pause();
    for _ in 0..10 {
        // The write is expected to fail eventually.
        let _ = stream.write_all(&[0]).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    tokio::time::resume();
    let closed = tokio::time::timeout(Duration::from_secs(5), is_closed(&mut stream)).await;
    assert!(closed.unwrap(), "the connection must already be closed");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_connection_uses_separate_budget() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let node = TestNode::start(&[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        &format!("listener.name.plaintext.plain.sasl.jaas.config={plain}"),
    ])
    .await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    let mut partial = 200_000_i32.to_be_bytes().to_vec();
    partial.resize(150_000, 0);
    stream.write_all(&partial).await.unwrap();
    let net = node.net();
    let held = async {
        while net.unauth_budget.used_bytes() < partial.len() {
            assert_eq!(net.budget.used_bytes(), 0);
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), held).await.unwrap();
    node.stop().await;
}

/// Waits until a request is waiting and holds no part of the memory budget.
async fn wait_until_parked(node: &TestNode) {
    let waits = async {
        let net = node.net();
        while net.waiting.load(Ordering::Relaxed) == 0 || net.budget.used_bytes() > 0 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waits).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_fetch_holds_no_request_memory() {
    let node = TestNode::start(&[]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    create_topic(&mut stream, "t").await;
    let long = |number: u8| fetch::ForgottenTopic {
        topic: char::from(number).to_string().repeat(30_000).into(),
        ..Default::default()
    };
    for (offset, forgotten) in [0, 10].into_iter().enumerate() {
        let forgotten_topics_data = (b'a'..b'a' + forgotten).map(long).collect();
        let request = fetch_request("t", offset as i64, 600_000);
        let request = fetch::Request { forgotten_topics_data, ..request };
        let mut waiting = TcpStream::connect(node.address()).await.unwrap();
        waiting.write_all(&encoded(11, 1, &request)).await.unwrap();
        wait_until_parked(&node).await;
        // The request still completes.
        stream.write_all(&encoded(9, 2, &produce_request("t", -1))).await.unwrap();
        assert_eq!(read_response(&mut waiting).await.unwrap().0, 1);
        read_response(&mut stream).await.unwrap();
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_join_holds_no_request_memory() {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=600000"]).await;
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    let find = find_coordinator::Request { key: "g".into(), ..Default::default() };
    let protocol = join_group::JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: vec![7; 500_000].into(),
    };
    let join = join_group::Request {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    loop {
        stream.write_all(&encoded(3, 1, &find)).await.unwrap();
        read_response(&mut stream).await.unwrap();
        stream.write_all(&encoded(3, 2, &join)).await.unwrap();
        tokio::select! {
            // The coordinator is not ready yet.
            rejected = read_response(&mut stream) => assert_eq!(rejected.unwrap().0, 2),
            () = wait_until_parked(&node) => break,
        }
    }
    node.stop().await;
}

/// Sends one SASL message and returns the server's response.
async fn sasl_step(stream: &mut TcpStream, message: Vec<u8>) -> Vec<u8> {
    let request = sasl_authenticate::Request { auth_bytes: message.into() };
    stream.write_all(&encoded(0, 2, &request)).await.unwrap();
    let mut reader = Reader::new(read_response(stream).await.unwrap().1.into());
    let response = sasl_authenticate::Response::decode(&mut reader, 0).unwrap();
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    response.auth_bytes.to_vec()
}

async fn connect_with(node: &TestNode, mechanism: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    let handshake = sasl_handshake::Request { mechanism: mechanism.into() };
    stream.write_all(&encoded(1, 1, &handshake)).await.unwrap();
    read_response(&mut stream).await.unwrap();
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_user_gets_no_data_from_pending_fetch() {
    let plain = "org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"b\";";
    let node = TestNode::start(&[
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN",
        &format!("listener.name.plaintext.plain.sasl.jaas.config={plain}"),
        "barnabas.add.scram=SCRAM-SHA-256=[name=alice,password=hush]",
    ])
    .await;
    let mut bob = connect_with(&node, "PLAIN").await;
    sasl_step(&mut bob, b"\0bob\0b".to_vec()).await;
    create_topic(&mut bob, "t").await;

    let scram = ScramClient::new(ScramMechanism::Sha256, "alice", "hush", "abc");
    let mut alice = connect_with(&node, ScramMechanism::Sha256.name()).await;
    let challenge = sasl_step(&mut alice, scram.first()).await;
    sasl_step(&mut alice, scram.respond(&challenge).unwrap().0).await;
    alice.write_all(&encoded(11, 1, &fetch_request("t", 0, 600_000))).await.unwrap();
    wait_until_parked(&node).await;

    let deletion = alter_user_scram_credentials::ScramCredentialDeletion {
        name: "alice".into(),
        mechanism: ScramMechanism::Sha256.code(),
    };
    let delete =
        alter_user_scram_credentials::Request { deletions: vec![deletion], upsertions: Vec::new() };
    bob.write_all(&encoded(0, 3, &delete)).await.unwrap();
    read_response(&mut bob).await.unwrap();
    bob.write_all(&encoded(9, 4, &produce_request("t", -1))).await.unwrap();
    read_response(&mut bob).await.unwrap();
    assert!(is_closed(&mut alice).await);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn returns_long_topic_list_completely() {
    let node = TestNode::start(&["auto.create.topics.enable=false"]).await;
    let named = |count: u32| {
        let topic = |number| metadata::MetadataRequestTopic {
            name: Some(format!("t{number}").into()),
            ..Default::default()
        };
        let topics = Some((0..count).map(topic).collect());
        encoded(4, 1, &metadata::Request { topics, ..Default::default() })
    };
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    stream.write_all(&named(2500)).await.unwrap();
    let mut reader = Reader::new(read_response(&mut stream).await.unwrap().1.into());
    let topics = metadata::Response::decode(&mut reader, 4).unwrap().topics;
    let names: Vec<_> = topics.iter().filter_map(|topic| topic.name.as_deref()).collect();
    assert_eq!(names, (0..2500).map(|number| format!("t{number}")).collect::<Vec<_>>());
    node.stop().await;
}
