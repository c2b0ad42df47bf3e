//! Dead-letter topics (KIP-1191) respect ACLs and memory limits, and work on a node that cannot connect to itself.

use protocol_codec::ErrorCode;
use protocol_codec::messages::{alter_configs, fetch, incremental_alter_configs, offset_fetch};
use protocol_codec::records::split_batches;
use protocol_codec::wire::Records;
use tests::barnabas::Node;
use tests::client::Client;
use tests::configs::{self, GROUP};
use tests::coordinator::{GROUP_KEY_TYPE, eventually, retry_transient, wait_for_coordinator};
use tests::load::measure::peak_resident_mb;
use tests::metrics;
use tests::ports::free_port;
use tests::secured::{AUTHORIZER, Secured, password};
use tests::share_member::{Acknowledge, ShareMember, acquired, start_from_earliest};
use tests::topics::create_topic;
use tests::transactions::Producer;

use super::decompression::{append, plain_batch, zstd_bomb};
use super::revocation::{SMALL_INTERNAL_TOPICS, grant};
use broker_security::{Operation, Resource};

const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
const COPY_KEY: &str = "errors.deadletterqueue.copy.record.enable";
const ENABLED: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

/// Creates `topic` and its dead-letter topic `dlq.<topic>`, for the group that has the name of the topic.
fn create_queue(admin: &mut Client, topic: &str) {
    let dead_letters = format!("dlq.{topic}");
    let _ = create_topic(admin, topic, 1, &[]);
    let _ = create_topic(admin, &dead_letters, 1, &[ENABLED]);
    configs::set(admin, (GROUP, topic), &[(TOPIC_KEY, &dead_letters), (COPY_KEY, "true")]);
    start_from_earliest(admin, topic);
}

/// Rejects the first `count` records of `topic`.
fn reject(admin: &mut Client, client: Client, topic: &str, count: u64) -> ShareMember {
    let mut member = ShareMember::join(admin, client, topic, 0);
    let mut rejected = 0;
    while rejected < count {
        rejected += acquired(&member.get(Acknowledge::Reject));
    }
    let _ = member.fetch(Acknowledge::Reject);
    member
}

/// Waits for `count` dead-letter records. Returns the source offset and the value's length of each, by offset.
fn read_dead_letters(client: &mut Client, topic: &str, count: usize) -> Vec<(i64, Option<usize>)> {
    let mut found = Vec::new();
    let complete = eventually(|| {
        let partition = fetch::FetchPartition {
            fetch_offset: i64::try_from(found.len()).unwrap(),
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let partitions = vec![partition];
        let topics =
            vec![fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request =
            fetch::Request { max_wait_ms: 500, min_bytes: 1, topics, ..Default::default() };
        let records = client.call(12, &request).responses.remove(0).partitions.remove(0).records;
        let Some(Records::Memory(bytes)) = records else { return None };
        for batch in split_batches(bytes).flatten() {
            for mut record in batch.view().records().unwrap().map(Result::unwrap) {
                let offset = record.headers.find(|header| header.key == b"__dlq.errors.offset");
                let offset = str::from_utf8(offset.unwrap().value.unwrap()).unwrap();
                found.push((offset.parse::<i64>().unwrap(), record.value.map(<[u8]>::len)));
            }
        }
        (found.len() >= count).then_some(())
    });
    assert!(complete.is_some(), "expected {count} dead-letter records, found {found:?}");
    found.sort_unstable();
    found
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn rejected_compression_bombs_take_bounded_memory_and_every_record_is_reported() {
    let http = format!("127.0.0.1:{}", free_port());
    let node = SMALL_INTERNAL_TOPICS.iter().fold(Node::new(), |node, (key, n)| node.with(key, n));
    let node = node.with("barnabas.http.listeners", &format!("http://{http}"));
    let mut broker = node.start();
    let admin = &mut Client::connect(&broker.bootstrap());
    create_queue(admin, "q");
    let large = vec![7; 600_000];
    for _ in 0..40 {
        append(admin, "q", zstd_bomb(30_000_000, 0, 20));
    }
    append(admin, "q", zstd_bomb(70_000_000, 0, 20));
    append(admin, "q", zstd_bomb(0, 100_000, 20));
    append(admin, "q", zstd_bomb(900_000, 0, 20));
    append(admin, "q", plain_batch(&[&large, b"small"]));
    let pid = broker.process().pid();
    let before_mb = peak_resident_mb(pid);

    let _member = reject(admin, Client::connect(&broker.bootstrap()), "q", 45);
    let found = read_dead_letters(admin, "dlq.q", 45);
    let added_mb = peak_resident_mb(pid) - before_mb;
    println!("45 rejected records added {added_mb:.0} MB");
    assert!(added_mb < 400.0, "{added_mb} MB");
    let copied = [(42, Some(900_000)), (43, Some(600_000)), (44, Some(5))];
    assert_eq!(found, (0..42).map(|offset| (offset, None)).chain(copied).collect::<Vec<_>>());

    let _ = broker.process().wait_for_line("Wrote dead-letter records without a copy");
    let omitted = r#"barnabas_share_dead_letter_copies_omitted_total{group="q"}"#;
    let is_counted = || metrics::value(&metrics::scrape(&http), omitted).filter(|n| *n >= 42.0);
    assert_eq!(eventually(is_counted), Some(42.0));
}

/// Sets configs of the group `g` with IncrementalAlterConfigs.
fn alter_incrementally(client: &mut Client, key: &str, value: &str) -> ErrorCode {
    let config = incremental_alter_configs::AlterableConfig {
        name: key.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let resources = vec![incremental_alter_configs::AlterConfigsResource {
        resource_type: GROUP,
        resource_name: "g".into(),
        configs: vec![config],
    }];
    let request = incremental_alter_configs::Request { resources, validate_only: false };
    ErrorCode::from_code(client.call(1, &request).responses[0].error_code).unwrap()
}

/// Sets the dead-letter topic of the group `g` with both APIs, which must agree.
fn set_topic(client: &mut Client, topic: &str) -> ErrorCode {
    let config =
        alter_configs::AlterableConfig { name: TOPIC_KEY.into(), value: Some(topic.into()) };
    let resources = vec![alter_configs::AlterConfigsResource {
        resource_type: GROUP,
        resource_name: "g".into(),
        configs: vec![config],
    }];
    let replaced = client.call(2, &alter_configs::Request { resources, validate_only: false });
    let error = alter_incrementally(client, TOPIC_KEY, topic);
    assert_eq!(replaced.responses[0].error_code, error.code(), "{topic:?}");
    error
}

#[test]
fn configuring_a_dead_letter_topic_needs_write_and_create_permission() {
    let secured = Secured::new("SASL_PLAINTEXT")
        .with_authorizer()
        .with("errors.deadletterqueue.auto.create.topics.enable", "true");
    let node = secured.node();
    let broker = node.start();
    let admin = &mut Client::connect_as(&secured.admin(), &broker.bootstrap());
    let alice = &mut Client::connect_as(&secured.access("alice"), &broker.bootstrap());
    let allowed = ErrorCode::None;
    let denied = ErrorCode::TopicAuthorizationFailed;
    grant(admin, "alice", Operation::AlterConfigs, Resource::Group("g"));
    let _ = create_topic(admin, "dlq.existing", 1, &[ENABLED]);
    assert_eq!(set_topic(alice, "dlq.existing"), denied);

    // Without Write, a user can change other configs and remove the topic, but cannot enable copies.
    assert_eq!(set_topic(admin, "dlq.existing"), allowed);
    assert_eq!(alter_incrementally(alice, "share.delivery.count.limit", "3"), allowed);
    assert_eq!(alter_incrementally(alice, COPY_KEY, " TRUE"), denied);
    assert_eq!(alter_incrementally(alice, COPY_KEY, "false"), allowed);
    assert_eq!(set_topic(alice, ""), allowed);

    // The broker trims the value, so a permission for the untrimmed name is not enough.
    grant(admin, "alice", Operation::Write, Resource::Topic("dlq.existing "));
    assert_eq!(set_topic(alice, "dlq.existing "), denied);
    grant(admin, "alice", Operation::Write, Resource::Topic("dlq.existing"));
    assert_eq!(set_topic(alice, "dlq.existing"), allowed);
    assert_eq!(alter_incrementally(alice, COPY_KEY, "true"), allowed);

    for (topic, creatable) in [("dlq.a", Resource::Topic("dlq.a")), ("dlq.b", Resource::Cluster)] {
        grant(admin, "alice", Operation::Write, Resource::Topic(topic));
        assert_eq!(set_topic(alice, topic), denied);
        grant(admin, "alice", Operation::Create, creatable);
        assert_eq!(set_topic(alice, topic), allowed);
    }
    for internal in ["__consumer_offsets", " __share_group_state", "__cluster_metadata"] {
        assert_eq!(set_topic(admin, internal), ErrorCode::InvalidConfig);
    }
}

/// The node has no credentials of its own, like the one in docs/operate/security.md. It uses PLAIN because the test
/// client does not implement SCRAM.
fn single_sasl_node() -> Node {
    let node = SMALL_INTERNAL_TOPICS.iter().fold(Node::new(), |node, (key, n)| node.with(key, n));
    let listeners = format!("SASL_PLAINTEXT://{}", node.bootstrap());
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let users = format!("{module} required user_admin=\"{}\";", password("admin"));
    node.with("listeners", &listeners)
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with("listener.name.sasl_plaintext.plain.sasl.jaas.config", &users)
        .with("authorizer.class.name", AUTHORIZER)
        .with("super.users", "User:admin")
}

#[test]
fn a_single_sasl_node_writes_dead_letter_records() {
    let node = single_sasl_node();
    let secured = Secured::new("SASL_PLAINTEXT");
    let broker = node.start();
    let connect = || Client::connect_as(&secured.admin(), &node.bootstrap());
    let admin = &mut connect();
    create_queue(admin, "q");
    append(admin, "q", plain_batch(&[b"poison"]));
    let _member = reject(admin, connect(), "q", 1);
    assert_eq!(read_dead_letters(admin, "dlq.q", 1), [(0, Some(6))]);
    broker.stop();
}

#[test]
fn the_warning_explains_why_a_dead_letter_topic_cannot_be_created() {
    let node = SMALL_INTERNAL_TOPICS.iter().fold(Node::new(), |node, (key, n)| node.with(key, n));
    let mut broker = node.start();
    let admin = &mut Client::connect(&broker.bootstrap());
    configs::set_for_all_brokers(admin, "errors.deadletterqueue.auto.create.topics.enable", "true");
    create_queue(admin, "q");
    let _ = create_topic(admin, "dlq_new", 1, &[]);
    configs::set(admin, (GROUP, "q"), &[(TOPIC_KEY, "dlq.new")]);
    append(admin, "q", plain_batch(&[b"poison"]));
    let _member = reject(admin, Client::connect(&broker.bootstrap()), "q", 1);
    let warning = broker.process().wait_for_line("Cannot write to the dead-letter topic");
    assert!(warning.contains("collides"), "{warning}");
    configs::set(admin, (GROUP, "q"), &[(TOPIC_KEY, "dlq.q")]);
    assert_eq!(read_dead_letters(admin, "dlq.q", 1), [(0, Some(6))]);
}

/// The other request that a node used to send to itself. Its failure made every open transaction look like it hangs.
#[test]
fn a_single_sasl_node_finds_the_transaction_that_blocks_a_group() {
    let node = single_sasl_node();
    let secured = Secured::new("SASL_PLAINTEXT");
    let mut broker = node.start();
    let admin = &mut Client::connect_as(&secured.admin(), &node.bootstrap());
    let _ = create_topic(admin, "t", 1, &[]);
    wait_for_coordinator(admin, GROUP_KEY_TYPE, "g");
    let producer = Producer::start(admin, "writer");
    assert_eq!(retry_transient(|| producer.add_offsets(admin, 3, "g")), 0);
    assert_eq!(retry_transient(|| producer.commit_offset(admin, 3, "g", ("t", 1))), 0);
    let topic =
        offset_fetch::OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] };
    let request = offset_fetch::Request {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    };
    let line = eventually(|| {
        let _ = admin.call(7, &request);
        let log = broker.process().output();
        log.lines()
            .find(|line| line.contains("A group's offsets are blocked by an open transaction"))
            .map(str::to_owned)
    });
    assert!(line.as_ref().is_some_and(|line| line.contains("transactional_id=writer")), "{line:?}");
}
