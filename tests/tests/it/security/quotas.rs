//! Quotas, as operators set them and as clients experience them. `broker/src/quota/tests.rs` checks throttle times with
//! a simulated clock. These tests use real time, about half a minute in the long form.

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
use tests::share_member::{Acknowledge, ShareMember, begin_at_start};
use tests::tool::run;
use tests::topics::create_topic;
use tests::transactions::produce_request;

use crate::against::{both, wire};

/// Sets the quotas of a client ID. A value of 0 removes the quota.
fn limit(client: &mut Client, client_id: &str, quotas: &[(&str, f64)]) {
    let op = |(key, value): &(&str, f64)| OpData {
        key: (*key).into(),
        value: *value,
        remove: *value == 0.0,
    };
    let named = EntityData { entity_type: "client-id".into(), entity_name: Some(client_id.into()) };
    let entry = RequestEntryData { entity: vec![named], ops: quotas.iter().map(op).collect() };
    let request = alter_client_quotas::Request { entries: vec![entry], validate_only: false };
    let answer = client.call(1, &request);
    assert_eq!(answer.entries[0].error_code, 0, "{answer:?}");
}

#[test]
fn kafka_configs_sets_shows_and_removes_quotas() {
    both(|bootstrap| {
        let configs = |arguments: &str| {
            let said = run("kafka-configs", &format!("--bootstrap-server {bootstrap} {arguments}"));
            let said = if said.success { said.stdout } else { said.stdout + &said.stderr };
            let mut words: Vec<&str> = said.split([' ', ',', '\n']).collect();
            // Kafka prints configs in an unspecified order.
            words.sort_unstable();
            words.join(" ") + "\n"
        };
        let client = "--entity-type clients --entity-name configured";
        let both = format!("--entity-type users --entity-name configured {client}");
        let address = "--entity-type ips --entity-name 10.20.30.40";
        let mut said = String::new();
        for (entity, quotas, removed) in [
            (client, "producer_byte_rate=1024,request_percentage=12.5", "request_percentage"),
            (&*both, "consumer_byte_rate=2048,controller_mutation_rate=10", "consumer_byte_rate"),
            (address, "connection_creation_rate=100", "connection_creation_rate"),
        ] {
            said += &configs(&format!("--alter {entity} --add-config {quotas}"));
            said += &configs(&format!("--describe {entity}"));
            said += &configs(&format!("--alter {entity} --delete-config {removed}"));
            said += &configs(&format!("--describe {entity}"));
        }
        said
    });
}

/// A client over its quota gets an error in versions that support it, and is only throttled in older ones.
#[test]
fn who_creates_too_many_partitions_is_refused() {
    wire(|session| {
        let name = "mutating";
        limit(&mut session.client, name, &[("controller_mutation_rate", 0.5)]);
        session.settle();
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
            .map(|one| (&one.name, one.error_code, &one.error_message, one.num_partitions))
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
        let answer = client.call(3, &request);
        session.note("CreatePartitions 3", &(&answer.results, answer.throttle_time_ms > 0));
        let request = delete_topics::Request {
            topic_names: vec!["mutated-a".into()],
            timeout_ms: 30_000,
            ..Default::default()
        };
        let mut client = session.connect().named(name);
        let answer = client.call(5, &request);
        session.note("DeleteTopics 5", &(&answer.responses, answer.throttle_time_ms > 0));
        let mut client = session.connect().named(name);
        let answer = client.call(4, &request);
        session.note("DeleteTopics 4", &(&answer.responses, answer.throttle_time_ms > 0));
        // Other clients are unaffected.
        let mut client = session.connect();
        let answer = client.call(7, &create(vec![topic("mutated-d", 20)]));
        session.note("others", &(answer.topics[0].error_code, answer.throttle_time_ms));
        limit(&mut session.client, name, &[("controller_mutation_rate", 0.0)]);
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
fn a_share_consumer_pays_for_its_records() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    create_topic(&mut client, "t", 1, &[]);
    let _ = client
        .call(9, &produce_request(BatchBuilder::new(), ("t", &[0]), &[(0, vec![b'x'; 40_000])]));
    limit(&mut client, "sharing", &[("consumer_byte_rate", 1000.0)]);
    begin_at_start(&mut client, "t");
    let limited = Client::connect(&broker.bootstrap()).named("sharing");
    let got = ShareMember::join(&mut client, limited, "t", 0).get(Acknowledge::Accept);
    assert!(got.throttle_time_ms > 0);
    broker.stop();
}

/// Reconnecting does not bypass the quota, with or without a fetch session.
#[test]
fn a_consumer_that_has_used_up_its_quota_gets_nothing_by_any_connection() {
    wire(|session| {
        let (topic, name) = ("fetched-slowly", "consuming");
        create_topic(&mut session.client, topic, 1, &[]);
        session.settle();
        // The third batch exceeds the quota by so much that it stays exhausted even on a slow machine.
        for size in [4000, 4000, 40_000] {
            let records = [(0, vec![b'x'; size])];
            let request = produce_request(BatchBuilder::new(), (topic, &[0]), &records);
            let answer = session.client.call(9, &request);
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        }
        // This allows a burst of 10,000 bytes.
        limit(&mut session.client, name, &[("consumer_byte_rate", 1000.0)]);
        session.settle();
        let mut id = 0;
        // The third batch is fetched twice, and then the first one in a new session.
        for (session_epoch, fetch_offset) in [(0, 0), (1, 1), (2, 2), (3, 2), (0, 0)] {
            let request = fetch::Request {
                session_id: if session_epoch == 0 { 0 } else { id },
                session_epoch,
                ..fetch_of(topic, fetch_offset)
            };
            let answer = session.connect().named(name).call(12, &request);
            id = id.max(answer.session_id);
            let is_throttled = answer.throttle_time_ms > 0;
            let told = (answer.error_code, answer.responses.len(), answer.session_id == id);
            session.note(&format!("Fetch {session_epoch}"), &(is_throttled, told));
        }
        limit(&mut session.client, name, &[("consumer_byte_rate", 0.0)]);
    });
}

/// Repeats `step` for `time` and ignores throttle times. Returns the bytes per second and the longest throttle time.
fn measure(mut once: impl FnMut() -> (usize, i32), time: Duration) -> (f64, i32) {
    let begun = Instant::now();
    let (mut bytes, mut told_ms) = (0, 0);
    while begun.elapsed() < time {
        let (more, throttle_ms) = once();
        told_ms = told_ms.max(throttle_ms);
        if begun.elapsed() < time {
            bytes += more;
        }
    }
    (bytes as f64 / time.as_secs_f64(), told_ms)
}

fn write(bootstrap: &str, client_id: &str, bytes: usize, time: Duration) -> (f64, i32) {
    let mut client = Client::connect(bootstrap).named(client_id);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970");
    let now_ms = i64::try_from(now.as_millis()).expect("a timestamp that fits in i64");
    let records = [(now_ms, vec![b'x'; bytes])];
    let batches = produce_request(BatchBuilder::new(), ("measured", &[0]), &records);
    let request = produce::Request { acks: 1, ..batches };
    let once = || {
        let answer = client.call(9, &request);
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        (bytes, answer.throttle_time_ms)
    };
    measure(once, time)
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
    let once = || {
        let mut answer = client.call(12, &request);
        if answer.responses.is_empty() {
            return (0, answer.throttle_time_ms);
        }
        let records = answer.responses.remove(0).partitions.remove(0).records;
        let Some(Records::Memory(records)) = records else { panic!("{records:?}") };
        assert!(!records.is_empty());
        (records.len(), answer.throttle_time_ms)
    };
    measure(once, time)
}

#[test]
fn producers_and_consumers_keep_to_their_quotas_and_their_neighbours_are_free() {
    let broker = Node::new().start();
    let bootstrap = broker.bootstrap();
    let mut client = Client::connect(&bootstrap);
    create_topic(&mut client, "measured", 1, &[]);
    // Requests have a realistic size, because as in Kafka, a request that arrives early is still served.
    let (bytes, short) = (10_000, Duration::from_secs(2));
    let alone = write(&bootstrap, "free", bytes, short).0;
    let slow = rounds(100, 1000) as f64 * 1000.0;
    // Measure whole windows: an idle client can burst ten seconds of quota, and again once that sample expires.
    let time = Duration::from_secs(rounds(3, 33) as u64);
    limit(&mut client, "slow", &[("producer_byte_rate", slow), ("consumer_byte_rate", 2.0 * slow)]);
    let (produced, consumed, beside) = thread::scope(|scope| {
        let produced = scope.spawn(|| write(&bootstrap, "slow", bytes, time));
        let consumed = scope.spawn(|| read(&bootstrap, "slow", time));
        let beside = scope.spawn(|| write(&bootstrap, "free", bytes, short));
        (produced.join().unwrap(), consumed.join().unwrap(), beside.join().unwrap())
    });
    println!(
        "alone {alone:.0} B/s, beside {beside:?}, produced {produced:?}, consumed {consumed:?}"
    );
    assert!(produced.1 > 0 && consumed.1 > 0, "{produced:?} {consumed:?}");
    assert_eq!(beside.1, 0, "the client without a quota was throttled");
    if rounds(0, 1) == 1 {
        for (rate, quota) in [(produced.0, slow), (consumed.0, 2.0 * slow)] {
            assert!((rate / quota - 1.0).abs() < 0.1, "{rate} instead of {quota}");
        }
    }
}

#[test]
fn rates_and_throttle_times_were_written_by_the_live_jars() {
    let directory = tempfile::tempdir().unwrap();
    let made = directory.path().join("kafka.txt");
    let status = Command::new("java")
        .args(["-cp", &kafka_libs()])
        .arg(workspace().join("tests/java/Quotas.java"))
        .arg(&made)
        .status()
        .expect("java is installed");
    assert!(status.success());
    let kept = workspace().join("broker/src/quota/tests/kafka.txt");
    let [made, kept] = [made, kept].map(|path| std::fs::read_to_string(path).unwrap());
    assert!(made == kept, "see tests/java/Quotas.java for how to regenerate the file");
}
