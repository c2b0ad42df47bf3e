//! Quotas, as operators set them and as clients experience them. `broker/network/quota/src/tests.rs` checks throttle
//! times with a simulated clock. These tests use real time, about half a minute in the long form.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use protocol_codec::messages::alter_client_quotas::{self, EntityData, OpData, RequestEntryData};
use protocol_codec::messages::{create_partitions, create_topics, delete_topics, fetch, produce};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::client::Client;
use tests::environment::{kafka_libs, rounds, workspace};
use tests::share_member::{Acknowledge, ShareMember, start_from_earliest};
use tests::tool::run;
use tests::topics::create_topic;
use tests::transactions::produce_request;

use crate::differential::{compare_responses, compare_with_kafka};

/// Sets the quotas of a client ID. A value of 0 removes the quota.
fn set_quotas(client: &mut Client, client_id: &str, quotas: &[(&str, f64)]) {
    let op = |(key, value): &(&str, f64)| OpData {
        key: (*key).into(),
        value: *value,
        remove: *value == 0.0,
    };
    let named = EntityData { entity_type: "client-id".into(), entity_name: Some(client_id.into()) };
    let entry = RequestEntryData { entity: vec![named], ops: quotas.iter().map(op).collect() };
    let request = alter_client_quotas::Request { entries: vec![entry], validate_only: false };
    let response = client.call(1, &request);
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
}

/// A client over its quota gets an error in versions that support it, and is only throttled in older ones.
#[test]
fn mutation_quota_rejects_excess_partitions() {
    compare_responses(|session| {
        let name = "mutating";
        set_quotas(&mut session.client, name, &[("controller_mutation_rate", 0.5)]);
        session.wait_for_metadata();
        let mut client = session.connect().named(name);
        let topic = |name: &str, num_partitions| create_topics::CreatableTopic {
            name: name.into(),
            num_partitions,
            replication_factor: 1,
            ..Default::default()
        };
        let create =
            |topics| create_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
        // The burst allows 5.5 partitions.
        let topics = vec![topic("mutated-a", 3), topic("mutated-b", 9), topic("mutated-c", 1)];
        let created = client.call(7, &create(topics));
        let mut results: Vec<_> = created
            .topics
            .iter()
            .map(|result| {
                (&result.name, result.error_code, &result.error_message, result.num_partitions)
            })
            .collect();
        results.sort();
        session.note("CreateTopics 7", &(results, created.throttle_time_ms > 0));

        let more = create_partitions::CreatePartitionsTopic {
            name: "mutated-a".into(),
            count: 4,
            assignments: None,
        };
        let request = create_partitions::Request {
            topics: vec![more],
            timeout_ms: 30_000,
            validate_only: false,
        };
        let mut client = session.connect().named(name);
        let response = client.call(3, &request);
        session.note("CreatePartitions 3", &(&response.results, response.throttle_time_ms > 0));
        let request = delete_topics::Request {
            topic_names: vec!["mutated-a".into()],
            timeout_ms: 30_000,
            ..Default::default()
        };
        let mut client = session.connect().named(name);
        let response = client.call(5, &request);
        session.note("DeleteTopics 5", &(&response.responses, response.throttle_time_ms > 0));
        let mut client = session.connect().named(name);
        let response = client.call(4, &request);
        session.note("DeleteTopics 4", &(&response.responses, response.throttle_time_ms > 0));
        // Other clients are unaffected.
        let mut client = session.connect();
        let response = client.call(7, &create(vec![topic("mutated-d", 20)]));
        session.note("others", &(response.topics[0].error_code, response.throttle_time_ms));
        set_quotas(&mut session.client, name, &[("controller_mutation_rate", 0.0)]);
    });
}

/// Builds a Fetch request for one batch.
fn fetch_of(topic: &str, fetch_offset: i64) -> fetch::Request {
    let partition =
        fetch::FetchPartition { fetch_offset, partition_max_bytes: 4000, ..Default::default() };
    let partitions = vec![partition];
    let topic = fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() };
    fetch::Request { topics: vec![topic], max_bytes: 1 << 20, ..Default::default() }
}

#[test]
fn share_consumer_is_throttled() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    create_topic(&mut client, "t", 1, &[]);
    let _ = client
        .call(9, &produce_request(BatchBuilder::new(), ("t", &[0]), &[(0, vec![b'x'; 40_000])]));
    set_quotas(&mut client, "sharing", &[("consumer_byte_rate", 1000.0)]);
    start_from_earliest(&mut client, "t");
    let limited = Client::connect(&broker.bootstrap()).named("sharing");
    let response = ShareMember::join(&mut client, limited, "t", 0).get(Acknowledge::Accept);
    assert!(response.throttle_time_ms > 0);
    broker.stop();
}

/// Reconnecting does not bypass the quota, with or without a fetch session.
#[test]
fn fetch_quota_applies_across_connections() {
    compare_responses(|session| {
        let topic = "fetched-slowly";
        let name = "consuming";
        create_topic(&mut session.client, topic, 1, &[]);
        session.wait_for_metadata();
        // The third batch exceeds the quota by so much that it stays exhausted even on a slow machine.
        for size in [4000, 4000, 40_000] {
            let records = [(0, vec![b'x'; size])];
            let request = produce_request(BatchBuilder::new(), (topic, &[0]), &records);
            let response = session.client.call(9, &request);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
        // This allows a burst of 10,000 bytes.
        set_quotas(&mut session.client, name, &[("consumer_byte_rate", 1000.0)]);
        session.wait_for_metadata();
        let mut id = 0;
        // The third batch is fetched twice, and then the first one in a new session.
        for (session_epoch, fetch_offset) in [(0, 0), (1, 1), (2, 2), (3, 2), (0, 0)] {
            let request = fetch::Request {
                session_id: if session_epoch == 0 { 0 } else { id },
                session_epoch,
                ..fetch_of(topic, fetch_offset)
            };
            let response = session.connect().named(name).call(12, &request);
            id = id.max(response.session_id);
            let is_throttled = response.throttle_time_ms > 0;
            let summary =
                (response.error_code, response.responses.len(), response.session_id == id);
            session.note(&format!("Fetch {session_epoch}"), &(is_throttled, summary));
        }
        set_quotas(&mut session.client, name, &[("consumer_byte_rate", 0.0)]);
    });
}

/// Repeats `step` for `time` and ignores throttle times. Returns the bytes per second and the longest throttle time.
fn measure(mut step: impl FnMut() -> (usize, i32), time: Duration) -> (f64, i32) {
    let start = Instant::now();
    let mut bytes = 0;
    let mut max_throttle_ms = 0;
    while start.elapsed() < time {
        let (more, throttle_ms) = step();
        max_throttle_ms = max_throttle_ms.max(throttle_ms);
        if start.elapsed() < time {
            bytes += more;
        }
    }
    (bytes as f64 / time.as_secs_f64(), max_throttle_ms)
}

fn write(bootstrap: &str, client_id: &str, bytes: usize, time: Duration) -> (f64, i32) {
    let mut client = Client::connect(bootstrap).named(client_id);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970");
    let now_ms = i64::try_from(now.as_millis()).expect("a timestamp that fits in i64");
    let records = [(now_ms, vec![b'x'; bytes])];
    let batches = produce_request(BatchBuilder::new(), ("measured", &[0]), &records);
    let request = produce::Request { acks: 1, ..batches };
    let step = || {
        let response = client.call(9, &request);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        (bytes, response.throttle_time_ms)
    };
    measure(step, time)
}

fn read(bootstrap: &str, client_id: &str, time: Duration) -> (f64, i32) {
    let mut client = Client::connect(bootstrap).named(client_id);
    let partition = fetch::FetchPartition { partition_max_bytes: 20_000, ..Default::default() };
    let topic = fetch::FetchTopic {
        topic: "measured".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = fetch::Request { topics: vec![topic], max_bytes: 20_000, ..Default::default() };
    let step = || {
        let mut response = client.call(12, &request);
        if response.responses.is_empty() {
            return (0, response.throttle_time_ms);
        }
        let records = response.responses.remove(0).partitions.remove(0).records;
        let Some(Records::Memory(records)) = records else { panic!("{records:?}") };
        assert!(!records.is_empty());
        (records.len(), response.throttle_time_ms)
    };
    measure(step, time)
}

#[test]
fn byte_rate_quotas_throttle_only_their_client() {
    let broker = Node::new().start();
    let bootstrap = broker.bootstrap();
    let mut client = Client::connect(&bootstrap);
    create_topic(&mut client, "measured", 1, &[]);
    // Requests have a realistic size, because as in Kafka, a request that arrives early is still served.
    let bytes = 10_000;
    let short = Duration::from_secs(2);
    let alone = write(&bootstrap, "free", bytes, short).0;
    let slow = rounds(100, 1000) as f64 * 1000.0;
    // Measure whole windows: an idle client can burst ten seconds of quota, and again once that sample expires.
    let time = Duration::from_secs(rounds(3, 33) as u64);
    set_quotas(
        &mut client,
        "slow",
        &[("producer_byte_rate", slow), ("consumer_byte_rate", 2.0 * slow)],
    );
    let (produced, consumed, neighbor) = thread::scope(|scope| {
        let produced = scope.spawn(|| write(&bootstrap, "slow", bytes, time));
        let consumed = scope.spawn(|| read(&bootstrap, "slow", time));
        let neighbor = scope.spawn(|| write(&bootstrap, "free", bytes, short));
        (produced.join().unwrap(), consumed.join().unwrap(), neighbor.join().unwrap())
    });
    println!(
        "alone {alone:.0} B/s, beside {neighbor:?}, produced {produced:?}, consumed {consumed:?}"
    );
    assert!(produced.1 > 0 && consumed.1 > 0, "{produced:?} {consumed:?}");
    assert_eq!(neighbor.1, 0, "the client without a quota was throttled");
    if rounds(0, 1) == 1 {
        for (rate, quota) in [(produced.0, slow), (consumed.0, 2.0 * slow)] {
            assert!((rate / quota - 1.0).abs() < 0.1, "{rate} instead of {quota}");
        }
    }
}

mod ecosystem {
    use super::*;

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn kafka_configs_sets_shows_and_removes_quotas() {
        compare_with_kafka(|bootstrap| {
            let configs = |arguments: &str| {
                let output =
                    run("kafka-configs", &format!("--bootstrap-server {bootstrap} {arguments}"));
                let output =
                    if output.success { output.stdout } else { output.stdout + &output.stderr };
                let mut words: Vec<&str> = output.split([' ', ',', '\n']).collect();
                // Kafka prints configs in an unspecified order.
                words.sort_unstable();
                words.join(" ") + "\n"
            };
            let client = "--entity-type clients --entity-name configured";
            let both = format!("--entity-type users --entity-name configured {client}");
            let address = "--entity-type ips --entity-name 10.20.30.40";
            let mut output = String::new();
            for (entity, quotas, removed) in [
                (client, "producer_byte_rate=1024,request_percentage=12.5", "request_percentage"),
                (
                    &*both,
                    "consumer_byte_rate=2048,controller_mutation_rate=10",
                    "consumer_byte_rate",
                ),
                (address, "connection_creation_rate=100", "connection_creation_rate"),
            ] {
                output += &configs(&format!("--alter {entity} --add-config {quotas}"));
                output += &configs(&format!("--describe {entity}"));
                output += &configs(&format!("--alter {entity} --delete-config {removed}"));
                output += &configs(&format!("--describe {entity}"));
            }
            output
        });
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn golden_throttle_times_match_kafka() {
        let directory = tempfile::tempdir().unwrap();
        let generated = directory.path().join("kafka.txt");
        let status = Command::new("java")
            .args(["-cp", &kafka_libs()])
            .arg(workspace().join("tests/java/Quotas.java"))
            .arg(&generated)
            .status()
            .expect("java is installed");
        assert!(status.success());
        let golden = workspace().join("broker/network/quota/src/tests/kafka.txt");
        let [generated, golden] =
            [generated, golden].map(|path| std::fs::read_to_string(path).unwrap());
        assert!(generated == golden, "see tests/java/Quotas.java for how to regenerate the file");
    }
}
