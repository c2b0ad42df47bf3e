//! The fault rules of `barnabas dev`.

use protocol_codec::ErrorCode;
use protocol_codec::messages::{end_txn, fetch, offset_commit, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};
use tests::client::Client;
use tests::process::{Process, TEST_TIMEOUT};

use super::{dev, ready, text};
use crate::web_console::post_anonymously;

/// A broker with the topics `a` and `b`.
struct DevBroker {
    bootstrap: String,
    http: String,
    _process: Process,
    _tmp: TempDir,
}

impl DevBroker {
    fn start() -> Self {
        let tmp = tempdir().unwrap();
        let process = Process::start("dev", &mut dev(&tmp, "--topic a --topic b"));
        let ready = ready(&process, 0);
        let http = text(&ready, "http_url").replace("http://", "");
        Self {
            bootstrap: text(&ready, "bootstrap_servers").to_owned(),
            http,
            _process: process,
            _tmp: tmp,
        }
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let response = post_anonymously(&self.http, path, &body.to_string());
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        response.split_once("\r\n\r\n").unwrap().1.parse().unwrap()
    }

    fn add(&self, rule: &Value) -> Value {
        self.post("/api/faults", rule)
    }

    /// Removes a rule and returns its number of matches.
    fn remove(&self, id: &Value) -> u64 {
        self.post("/api/faults/delete", id)["matches"].as_u64().unwrap()
    }
}

fn produce_request(topic: &str) -> produce::Request {
    let mut batch = BatchBuilder::new();
    batch.append(-1, None, Some(b"value"), &[]).unwrap();
    let records = Some(Records::Memory(batch.build().unwrap()));
    let partition_data = vec![produce::PartitionProduceData { index: 0, records }];
    let topic_data = vec![produce::TopicProduceData {
        name: topic.into(),
        partition_data,
        ..Default::default()
    }];
    produce::Request { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() }
}

/// Writes a record, and returns the error code and the offset.
fn write(client: &mut Client, topic: &str) -> (i16, i64) {
    let response = client.call(9, &produce_request(topic));
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn a_dropped_response_duplicates_a_record_only_without_idempotence() {
    let broker = DevBroker::start();
    for (topic, idempotence, copies) in [("a", "true", 1), ("b", "false", 2)] {
        let rule =
            broker.add(&json!({ "api": "Produce", "topic": topic, "action": "drop_response" }));
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", &broker.bootstrap)
            .set("enable.idempotence", idempotence)
            .create()
            .unwrap();
        producer.send(BaseRecord::to(topic).key("key").payload("value")).unwrap();
        producer.flush(TEST_TIMEOUT).unwrap();
        assert_eq!(write(&mut Client::connect(&broker.bootstrap), topic), (0, copies));
        assert_eq!(broker.remove(&rule), 1);
    }
}

#[test]
fn a_disconnect_writes_nothing_and_a_delay_keeps_the_order() {
    let broker = DevBroker::start();
    broker.add(&json!({ "api": "Produce", "action": "disconnect" }));
    let delay = broker.add(&json!({ "api": "Produce", "action": "delay", "delay_ms": 100 }));
    let request = produce_request("a");
    assert!(Client::connect(&broker.bootstrap).try_call(9, &request).is_none());
    let mut client = Client::connect(&broker.bootstrap);
    client.send(9, &request);
    client.send(9, &request);
    for offset in 0..2 {
        let response = client.receive::<produce::Request>(9).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
    assert_eq!(broker.remove(&delay), 1);
}

#[test]
fn errors_reach_only_the_matching_requests() {
    let broker = DevBroker::start();
    let error = ErrorCode::PolicyViolation;
    for (api, topic) in [
        ("Produce", Some("a")),
        ("Fetch", Some("a")),
        ("OffsetCommit", Some("a")),
        ("EndTxn", None),
    ] {
        broker.add(&json!({ "api": api, "topic": topic, "client_id": "app", "action": "error", "error": error.name() }));
    }
    assert_eq!(write(&mut Client::connect(&broker.bootstrap), "a"), (0, 0));
    let mut client = Client::connect(&broker.bootstrap).named("app");
    assert_eq!(write(&mut client, "b"), (0, 0));
    let mut both = produce_request("b");
    both.topic_data.extend(produce_request("a").topic_data);
    let topics = client.call(9, &both).responses;
    assert_eq!([0, 1].map(|i| topics[i].partition_responses[0].error_code), [0, error.code()]);
    assert_eq!(["a", "b"].map(|topic| write(&mut client, topic)), [(0, 1), (0, 2)]);

    let topics = Vec::from(["b", "a"].map(|topic| fetch::FetchTopic {
        topic: topic.into(),
        partitions: vec![fetch::FetchPartition::default()],
        ..Default::default()
    }));
    let response =
        client.call(12, &fetch::Request { topics, session_epoch: 0, ..Default::default() });
    assert_eq!([0, 1].map(|i| response.responses[i].partitions[0].error_code), [0, error.code()]);
    assert_eq!(response.session_id, 0);

    let partitions = vec![offset_commit::OffsetCommitRequestPartition::default()];
    let topics = vec![offset_commit::OffsetCommitRequestTopic {
        name: "a".into(),
        partitions,
        ..Default::default()
    }];
    let response = client.call(8, &offset_commit::Request { topics, ..Default::default() });
    assert_eq!(response.topics[0].partitions[0].error_code, error.code());
    assert_eq!(client.call(3, &end_txn::Request::default()).error_code, error.code());
}
