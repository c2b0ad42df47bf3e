//! Enabling and disabling tiering (KIP-950), deleting tiered topics, and the ownership of the bucket.

use protocol_codec::messages::{delete_topics, incremental_alter_configs as alter};
use tests::configs::{self, TOPIC};
use tests::topics::try_create_topic;

use super::*;
use crate::commands::Doctor;

const ENABLE: &str = "remote.storage.enable";

/// Returns the error message of a change of one topic config, which must be rejected.
fn rejected_change(client: &mut Client, topic: &str, key: &str, value: &str) -> String {
    let config =
        alter::AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) };
    let resources = vec![alter::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.into(),
        configs: vec![config],
    }];
    let result =
        client.call(1, &alter::Request { resources, validate_only: false }).responses.remove(0);
    assert_eq!(result.error_code, ErrorCode::InvalidConfig.code(), "{result:?}");
    result.error_message.unwrap().to_string()
}

#[test]
fn tiering_is_disabled_and_enabled_again_without_a_gap() {
    const PARTITION: Partition<'static> = ("toggled", 0);
    let topic = (TOPIC, PARTITION.0);
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    create_tiered_topic(client, PARTITION.0, 1, &[]);
    produce(client, PARTITION, 0..30);
    wait_until_only_remote(client, PARTITION, 30);
    let message = rejected_change(client, PARTITION.0, ENABLE, "false");
    assert!(message.starts_with("It is invalid to disable remote storage"), "{message}");
    let message = rejected_change(client, PARTITION.0, "remote.log.copy.disable", "true");
    assert!(message.contains("must be set to the identical value"), "{message}");

    configs::set(
        client,
        topic,
        &[("remote.log.copy.disable", "true"), ("local.retention.ms", "-2")],
    );
    produce(client, PARTITION, 30..60);
    assert_records(client, PARTITION, 0..60);
    assert_eq!(list_offset(client, PARTITION, LATEST_TIERED), Ok(29));

    configs::set(client, topic, &[(ENABLE, "false"), ("remote.log.delete.on.disable", "true")]);
    assert_eq!(list_offset(client, PARTITION, EARLIEST), Ok(30));
    assert_eq!(list_offset(client, PARTITION, LATEST_TIERED), Ok(-1));
    assert_eq!(fetch_at(client, PARTITION, 0).error_code, ErrorCode::OffsetOutOfRange.code());
    bucket.wait_until_empty("topics/");
    produce(client, PARTITION, 60..90);

    let again =
        [(ENABLE, "true"), ("remote.log.copy.disable", "false"), ("local.retention.ms", "100")];
    configs::set(client, topic, &again);
    wait_until_only_remote(client, PARTITION, 90);
    assert_eq!(list_offset(client, PARTITION, EARLIEST), Ok(30));
    assert_records(client, PARTITION, 30..90);

    broker.kill();
    let node = node.with("remote.log.storage.system.enable", "false");
    let mut broker = node.launch();
    let _ = broker.process().wait_for_line("Topic toggled is tiered");
    assert!(!broker.process().wait_for_end().success());
}

#[test]
fn another_cluster_does_not_use_the_bucket() {
    const PARTITION: Partition<'static> = ("local", 0);
    let bucket = TestBucket::directory();
    let first = tiered_node(&bucket);
    let second = tiered_node(&bucket);
    let mut broker = first.start();
    let _ = broker.process().wait_for_line("this cluster owns the bucket");
    broker.kill();
    let keys = bucket.keys("");

    let second = with_existing_topic(second, "existing");
    let mut broker = second.start();
    let client = &mut Client::connect(&broker.bootstrap());
    create_tiered_topic(client, PARTITION.0, 1, &[]);
    produce(client, PARTITION, 0..30);
    let _ = broker.process().wait_for_line("belongs to another cluster");
    let foreign = Doctor::at(&broker.bootstrap()).find("set barnabas.tier.url to an empty bucket");
    assert_records(client, PARTITION, 0..30);
    broker.stop();
    assert_eq!(bucket.keys(""), keys);

    let empty = TestBucket::directory();
    let second = second.with("barnabas.tier.url", empty.url());
    let broker = second.start();
    let client = &mut Client::connect(&broker.bootstrap());
    wait_until_only_remote(client, PARTITION, 30);
    assert_records(client, PARTITION, 0..30);
    foreign.wait_until_gone();
}

#[test]
fn a_topic_is_collected_without_its_replicas_under_a_controller_without_the_url() {
    const PARTITION: Partition<'static> = ("deleted", 0);
    let bucket = TestBucket::directory();
    let address = format!("127.0.0.1:{}", tests::ports::free_port());
    let voters = format!("9@{address}");
    let member = |node: Node, id, roles| {
        let node = node.with("node.id", id).with("process.roles", roles);
        let node = node
            .with("broker.session.timeout.ms", "2000")
            .with("broker.heartbeat.interval.ms", "200");
        node.with("controller.listener.names", "CONTROLLER")
            .with("controller.quorum.voters", &voters)
    };
    let controller = member(Node::new(), "9", "controller")
        .with("listeners", &format!("CONTROLLER://{address}"));
    let nodes = ["1", "2"].map(|id| member(tiered_node(&bucket), id, "broker"));
    let _controller = controller.launch();
    let [replica, other] = [nodes[0].start(), nodes[1].start()];
    let client = &mut Client::connect(&other.bootstrap());
    let internal = try_create_topic(client, "__consumer_offsets", 1, TIERED_TOPIC);
    assert!(internal.error_message.unwrap().contains("cannot be tiered"));
    tests::topics::create_topic_on(client, PARTITION.0, &[1]);
    configs::set(client, (TOPIC, PARTITION.0), TIERED_TOPIC);
    let leader = &mut Client::connect(&replica.bootstrap());
    wait_until("broker 1 leads", || list_offset(leader, PARTITION, LATEST).ok());
    produce(leader, PARTITION, 0..30);
    wait_until_uploaded(leader, PARTITION, 30);

    // Broker 1 was also the collector.
    replica.kill();
    assert!(!bucket.keys("topics/").is_empty());
    let topic_names = vec![PARTITION.0.into()];
    let request = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(5, &request).responses[0].error_code, ErrorCode::None.code());
    bucket.wait_until_empty("topics/");
}
