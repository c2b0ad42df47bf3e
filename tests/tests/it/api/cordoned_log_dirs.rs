//! `cordoned.log.dirs` (KIP-1066): its validation, DescribeLogDirs, replica placement and manual assignments.

use std::fmt::Write as _;

use protocol_codec::messages::create_partitions::{self, CreatePartitionsAssignment};
use protocol_codec::messages::create_topics::{self, CreatableReplicaAssignment, CreatableTopic};
use protocol_codec::messages::{describe_log_dirs, incremental_alter_configs};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs::BROKER;
use tests::kafka::Kafka;

use crate::differential::assert_matches_kafka;

const KEY: &str = "cordoned.log.dirs";

/// An error code and its message.
type Outcome = (i16, Option<String>);

fn set(client: &mut Client, broker: &str, value: &str) -> Outcome {
    let config = incremental_alter_configs::AlterableConfig {
        name: KEY.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let resources = vec![incremental_alter_configs::AlterConfigsResource {
        resource_type: BROKER,
        resource_name: broker.into(),
        configs: vec![config],
    }];
    let request = incremental_alter_configs::Request { resources, validate_only: false };
    let result = client.call(1, &request).responses.remove(0);
    (result.error_code, result.error_message.map(|message| message.to_string()))
}

/// Creates a topic with one partition, which is assigned to broker 1 if `is_manual`.
fn create(client: &mut Client, name: &str, is_manual: bool, validate_only: bool) -> Outcome {
    let assignment = CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![1] };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: if is_manual { vec![assignment] } else { Vec::new() },
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: 30_000, validate_only };
    let result = client.call(7, &request).topics.remove(0);
    (result.error_code, result.error_message.map(|message| message.to_string()))
}

fn add_partition(client: &mut Client, name: &str, is_manual: bool) -> Outcome {
    let assignments = is_manual.then(|| vec![CreatePartitionsAssignment { broker_ids: vec![1] }]);
    let topics =
        vec![create_partitions::CreatePartitionsTopic { name: name.into(), count: 2, assignments }];
    let request = create_partitions::Request { topics, timeout_ms: 30_000, validate_only: false };
    let result = client.call(3, &request).results.remove(0);
    (result.error_code, result.error_message.map(|message| message.to_string()))
}

fn describe(client: &mut Client) -> describe_log_dirs::DescribeLogDirsResult {
    client.call(5, &describe_log_dirs::Request { topics: None }).results.remove(0)
}

fn is_placement_rejected(client: &mut Client) -> bool {
    create(client, "probe", false, true).0 != 0
}

/// Waits until both the broker and the controller have applied a change.
fn wait_until_cordoned(client: &mut Client, is_cordoned: bool) {
    wait_until(&format!("the broker's cordon is {is_cordoned}"), || {
        let states = [describe(client).is_cordoned, is_placement_rejected(client)];
        (states == [is_cordoned; 2]).then_some(())
    });
}

/// The broker starts with all directories cordoned.
fn scenario(bootstrap: &str) -> String {
    let client = &mut Client::connect(bootstrap);
    let mut transcript = String::new();
    let mut note = |label: &str, outcome: Outcome| {
        writeln!(transcript, "{label}: {outcome:?}").expect("a string is writable");
    };
    wait_until("the broker is cordoned", || is_placement_rejected(client).then_some(()));
    let dir = describe(client).log_dir.to_string();
    note("create", create(client, "cordon", false, false));
    note("create manually", create(client, "cordon", true, false));
    note("unknown directory", set(client, "1", "/missing"));
    note("wildcard and directory", set(client, "1", &format!("*,{dir}")));
    note("all brokers", (set(client, "", "*").0, None));
    note("uncordon", set(client, "1", ""));
    wait_until_cordoned(client, false);
    note("create", create(client, "cordon", false, false));
    note("cordon by path", set(client, "1", &dir));
    wait_until_cordoned(client, true);
    note("add a partition", add_partition(client, "cordon", false));
    note("add a partition manually", add_partition(client, "cordon", true));
    transcript
}

#[test]
fn cordoned_broker_gets_no_replicas() {
    let node = Node::new().with(KEY, "*");
    let broker = node.start();
    // Kafka 4.4.0 reports a cordon only after a dynamic change, so this is not part of the scenario.
    assert!(describe(&mut Client::connect(&broker.bootstrap())).is_cordoned);
    let ours = scenario(&broker.bootstrap());
    broker.stop();
    assert_matches_kafka(&ours, || scenario(&Kafka::start(&[(KEY, "*")]).bootstrap()));
}
