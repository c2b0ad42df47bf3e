//! Observing and fixing transactions as an operator: hanging transactions, blocked readers, consumer lag, and topic
//! deletion during an open transaction.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use protocol_codec::messages::{delete_topics, describe_producers, list_offsets, offset_fetch};
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, eventually, retry_transient, wait_for_coordinator};
use tests::environment::barnabas_binary;
use tests::ports::free_port;
use tests::tool::{output_of, run};
use tests::topics::create_topic;
use tests::transactions::{Producer, TIMEOUT_MS};

use super::request as fetch_request;
use crate::commands::run_cli;
use crate::differential::compare_responses;

/// A past timestamp, so that a transaction with this record counts as late.
const LONG_AGO: i64 = 1_700_000_000_000;

fn append(client: &mut Client, producer: &mut Producer, topic: &str) {
    assert_eq!(producer.append(client, 9, topic, &[(LONG_AGO, b"value".to_vec())]), 0);
}

fn last_stable_offset(client: &mut Client, topic: &str) -> i64 {
    let partition = list_offsets::ListOffsetsPartition { timestamp: -1, ..Default::default() };
    let topic = list_offsets::ListOffsetsTopic { name: topic.into(), partitions: vec![partition] };
    let request = list_offsets::Request {
        replica_id: -1,
        isolation_level: 1,
        topics: vec![topic],
        ..Default::default()
    };
    client.call(5, &request).topics[0].partitions[0].offset
}

/// Returns a group's committed offset with `require_stable`, or the error code.
fn stable_offset(client: &mut Client, group: &str, topic: &str) -> Result<i64, i16> {
    let topic =
        offset_fetch::OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: group.into(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    };
    let response = client.call(7, &request);
    let partition = &response.topics[0].partitions[0];
    let offset = partition.committed_offset;
    if partition.error_code == 0 { Ok(offset) } else { Err(partition.error_code) }
}

fn metrics(address: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the listener is open");
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        .expect("the broker reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

fn assert_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|found| found == *line), "{line} is not in: {text}");
    }
}

/// Fetches both topics with `read_committed` until the log and the metrics name the blocking transactions.
fn assert_blocked_readers_reported(
    client: &mut Client,
    broker: &mut Barnabas,
    address: &str,
    producer_id: i64,
) {
    let log = eventually(|| {
        for topic in ["hanging", "open"] {
            let mut read = fetch_request(topic, Uuid::ZERO, 0, 1, 1_000);
            read.min_bytes = 1;
            read.max_wait_ms = 100;
            assert_eq!(client.call(12, &read).responses[0].partitions[0].last_stable_offset, 0);
        }
        let log = broker.process().output();
        let lines =
            log.lines().filter(|line| line.contains("A read_committed consumer is blocked by"));
        let lines: Vec<_> = lines.map(str::to_owned).collect();
        (lines.len() >= 2).then_some(lines)
    });
    let log = log.expect("the log names the blocking transactions");
    let producer_field = format!("producer_id={producer_id}");
    for parts in [
        ["INFO", "partition=open-0", "transactional_id=writer", "aborted_in_s=", &producer_field],
        ["WARN", "partition=hanging-0", "barnabas txn open", "client_id=", &producer_field],
    ] {
        let matches = |line: &&String| parts.iter().all(|word| line.contains(word));
        assert_eq!(log.iter().filter(matches).count(), 1, "{parts:?} is not in: {log:?}");
    }
    let metrics = metrics(address);
    // Each topic is named after the state of its transaction.
    for (topic, id) in [("hanging", ""), ("open", "writer")] {
        let partition_labels = format!("topic=\"{topic}\",partition=\"0\"");
        let holder_labels =
            format!("transactional_id=\"{id}\",producer_id=\"{producer_id}\",state=\"{topic}\"");
        let sample =
            format!("barnabas_blocked_readers_seconds{{{partition_labels},{holder_labels}}} ");
        let seconds = metrics.lines().find_map(|line| line.strip_prefix(&sample)?.parse().ok());
        assert!(
            seconds.is_some_and(|seconds: f64| seconds >= 5.0),
            "{sample} is not in: {metrics}"
        );
    }
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn hanging_and_blocking_transactions_are_reported_and_aborted() {
    let address = format!("127.0.0.1:{}", free_port());
    // With verification enabled, a client could not create a hanging transaction.
    let node = Node::new()
        .with("transaction.partition.verification.enable", "false")
        .with("barnabas.http.listeners", &format!("http://{address}"));
    let mut broker = node.start();
    let bootstrap = broker.bootstrap();
    let client = &mut Client::connect(&bootstrap);
    for topic in ["hanging", "open"] {
        let _ = create_topic(client, topic, 1, &[]);
    }
    wait_for_coordinator(client, GROUP_KEY_TYPE, "readers");
    let producer = &mut Producer::start(client, "writer");
    append(client, producer, "hanging");
    producer.sequence = 0;
    assert_eq!(producer.add_partition(client, 3, "open"), 0);
    append(client, producer, "open");
    assert_eq!(producer.add_offsets(client, 3, "readers"), 0);
    assert_eq!(retry_transient(|| producer.commit_offset(client, 3, "readers", ("open", 1))), 0);
    let stable = |client: &mut Client| ["hanging", "open"].map(|t| last_stable_offset(client, t));
    assert_eq!(stable(client), [0, 0]);

    let log_line = eventually(|| {
        let unstable = ErrorCode::UnstableOffsetCommit.code();
        assert_eq!(stable_offset(client, "readers", "open"), Err(unstable));
        let log = broker.process().output();
        log.lines()
            .find(|line| line.contains("A group's offsets are blocked by an open transaction"))
            .map(str::to_owned)
    });
    let log_line = log_line.expect("the log names the blocking transaction");
    for word in ["group=readers", "offset=\"open-0\"", "transactional_id=writer"] {
        assert!(log_line.contains(word), "{word} is not in: {log_line}");
    }
    let seconds = log_line.split_once("aborted_in_s=").map(|(_, rest)| rest);
    let seconds = seconds.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    let default_grace_s = 10;
    let expected = 1..=TIMEOUT_MS / 1_000 + default_grace_s;
    assert!(seconds.is_some_and(|seconds| expected.contains(&seconds)), "{log_line}");
    assert_lines(
        &metrics(&address),
        &[
            "barnabas_transactional_ids{state=\"Ongoing\"} 1",
            "kafka_server_replicamanager_partitionswithlatetransactionscount 2",
        ],
    );
    assert_blocked_readers_reported(client, &mut broker, &address, producer.id);

    let tool = |arguments: &str| {
        run("kafka-transactions", &format!("--bootstrap-server {bootstrap} {arguments}")).ok()
    };
    let found = tool("find-hanging --broker-id 1");
    let line = found.lines().find(|line| line.starts_with("hanging")).unwrap_or_default();
    assert!(line.contains(&producer.id.to_string()), "{found}");
    assert!(
        !found.contains("open"),
        "a transaction that its coordinator knows is not hanging: {found}"
    );
    let ours = |args: &str| {
        let mut command = Command::new(barnabas_binary());
        output_of(command.arg("txn").args(args.split(' ')).args(["-b", &bootstrap]), "").ok()
    };
    let found = ours("open");
    assert!(found.contains("(hanging)") && found.contains("writer"), "{found}");
    let _ = ours("abort --partition hanging:0 --yes");
    assert_eq!(stable(client), [2, 0]);
    let _ = tool("forceTerminateTransaction --transactionalId writer");
    assert_eq!(stable(client), [2, 2]);
    assert!(!metrics(&address).contains("barnabas_blocked_readers_seconds{"));
    assert_eq!(stable_offset(client, "readers", "open"), Ok(-1));
    broker.stop();
}

#[test]
fn a_hanging_offset_commit_is_reported_and_aborted() {
    let broker = Node::new()
        .with("transaction.partition.verification.enable", "false")
        .with("offsets.topic.num.partitions", "1")
        .start();
    let client = &mut Client::connect(&broker.bootstrap());
    let _ = create_topic(client, "input", 1, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "readers");
    let producer = &mut Producer::start(client, "writer");
    assert_eq!(retry_transient(|| producer.commit_offset(client, 3, "readers", ("input", 1))), 0);
    let unstable = ErrorCode::UnstableOffsetCommit.code();
    assert_eq!(stable_offset(client, "readers", "input"), Err(unstable));

    let found = run_cli(&broker.bootstrap(), "txn open").ok();
    assert!(found.contains("__consumer_offsets") && found.contains("(hanging)"), "{found}");
    let _ = run_cli(&broker.bootstrap(), "txn abort --partition __consumer_offsets:0 --yes").ok();
    assert_eq!(stable_offset(client, "readers", "input"), Ok(-1));
    broker.stop();
}

/// A client never commits the offset after a marker, so the lag must not count markers.
#[test]
fn lag_ignores_markers_and_deleted_topic_does_not_block_commit() {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new().with("barnabas.http.listeners", &format!("http://{address}"));
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    wait_for_coordinator(client, GROUP_KEY_TYPE, "readers");
    let producer = &mut Producer::start(client, "writer");
    for topic in ["stays", "goes"] {
        let _ = create_topic(client, topic, 1, &[]);
        assert_eq!(producer.add_partition(client, 3, topic), 0);
        producer.sequence = 0;
        append(client, producer, topic);
    }
    assert_eq!(producer.add_offsets(client, 3, "readers"), 0);
    assert_eq!(retry_transient(|| producer.commit_offset(client, 3, "readers", ("stays", 1))), 0);
    let delete = delete_topics::Request { topic_names: vec!["goes".into()], ..Default::default() };
    assert_eq!(client.call(5, &delete).responses[0].error_code, 0);
    assert_eq!(producer.end(client, 3, true), 0);
    assert_eq!(last_stable_offset(client, "stays"), 2);
    assert_eq!(stable_offset(client, "readers", "stays"), Ok(1));
    let labels = "consumergroup=\"readers\",topic=\"stays\"";
    assert_lines(
        &metrics(&address),
        &[
            "barnabas_transactional_ids{state=\"CompleteCommit\"} 1",
            "barnabas_transactions_total{result=\"commit\"} 1",
            "barnabas_transactions_total{result=\"abort\"} 0",
            &format!("kafka_consumergroup_lag{{{labels},partition=\"0\"}} 0"),
            &format!("kafka_consumergroup_lag_sum{{{labels}}} 0"),
        ],
    );
    broker.stop();
}

/// Compares DescribeProducers with Kafka.
#[test]
fn describes_producers_during_and_after_a_transaction() {
    compare_responses(|session| {
        let topic = "operators-producers";
        let _ = session.topic(topic, 1);
        let partition =
            describe_producers::TopicRequest { name: topic.into(), partition_indexes: vec![0] };
        let describe = describe_producers::Request { topics: vec![partition] };
        let mut producer = Producer::start(&mut session.client, "operators-producers");
        session.mask(format!("producer_id: {}", producer.id), "producer_id: ID");
        for committed in [true, false] {
            assert_eq!(
                retry_transient(|| producer.add_partition(&mut session.client, 3, topic)),
                0
            );
            append(&mut session.client, &mut producer, topic);
            let _ = session.call(0, &describe);
            assert_eq!(producer.end(&mut session.client, 3, committed), 0);
            // Kafka completes the transaction after it has responded.
            let ended_at = eventually(|| {
                let response = session.client.call(0, &describe);
                let producers = &response.topics[0].partitions[0].active_producers;
                (producers[0].current_txn_start_offset == -1).then_some(producers[0].last_timestamp)
            });
            session.mask(ended_at.expect("transactions end"), "WHEN IT ENDED");
            let _ = session.call(0, &describe);
        }
    });
}
