//! Internal topics get enough replicas by default, and an operator is warned when they have too few.

use std::process::Command;

use protocol_codec::messages::find_coordinator;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::environment::barnabas_binary;
use tests::process::Process;

use super::wait_for_brokers;
use crate::commands::run_cli_until;

const TOPIC: &str = "__transaction_state";
const ONE_PARTITION: (&str, &str) = ("transaction.state.log.num.partitions", "1");

fn wait_for_replicas(cluster: &Cluster, expected: usize) {
    wait_until(&format!("{TOPIC} has {expected} replicas"), || {
        let metadata = cluster.metadata(1, Some(TOPIC))?;
        let partition = metadata.topics.first()?.partitions.first()?;
        (partition.replica_nodes.len() == expected).then_some(())
    });
}

/// Makes the cluster create the topic.
fn find_transaction_coordinator(cluster: &Cluster, running: &[i32]) {
    wait_for_brokers(cluster, 1, running);
    let coordinator_keys = vec!["id".into()];
    let request = find_coordinator::Request { key_type: 1, coordinator_keys, ..Default::default() };
    let _ = Client::connect(&cluster.bootstrap_of(1)).call(4, &request);
}

#[test]
fn nodes_configured_by_environment_variables_replicate_internal_topics() {
    // It provides the addresses and directories. The nodes are started without its files.
    let cluster = Cluster::new(&[]);
    let voters = NODES.map(|id| format!("{id}@{}", cluster.controller_of(id))).join(",");
    let nodes = NODES.map(|id| {
        let client = cluster.bootstrap_of(id);
        let controller = cluster.controller_of(id);
        let mut command = Command::new(barnabas_binary());
        command.arg("server").current_dir(cluster.directory_of(id));
        command.env("KAFKA_NODE_ID", id.to_string());
        command.env("KAFKA_LISTENERS", format!("PLAINTEXT://{client},CONTROLLER://{controller}"));
        command.env("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER");
        command.env("KAFKA_CONTROLLER_QUORUM_VOTERS", &voters);
        Process::start("barnabas", &mut command)
    });
    nodes.iter().for_each(|node| drop(node.wait_for_line("Kafka Server started")));
    find_transaction_coordinator(&cluster, &NODES);
    wait_for_replicas(&cluster, 3);
}

#[test]
fn an_outage_does_not_lower_the_replication_factor() {
    let mut cluster =
        Cluster::start(&[ONE_PARTITION, ("transaction.state.log.replication.factor", "3")]);
    cluster.wait_until_healthy();
    cluster.stop(3);
    let replicas = wait_until("the topic exists", || {
        find_transaction_coordinator(&cluster, &[1, 2]);
        Some(cluster.metadata(1, Some(TOPIC))?.topics.pop()?.partitions.pop()?.replica_nodes)
    });
    assert_eq!(replicas.len(), 3);
}

#[test]
fn too_few_replicas_are_reported_with_a_fix_that_works() {
    const KEY: &str = "transaction.state.log.replication.factor";
    let mut cluster = Cluster::start(&[ONE_PARTITION, (KEY, "1")]);
    let fix = format!("Set {KEY}=3 on all nodes");
    let _ = cluster.broker(1).process().wait_for_line(&fix);
    find_transaction_coordinator(&cluster, &NODES);
    wait_for_replicas(&cluster, 1);
    let report = run_cli_until(&cluster.bootstrap(), "doctor", TOPIC);
    assert!(report.contains(&fix), "{report}");

    cluster.stop_together(&NODES);
    NODES.into_iter().for_each(|id| cluster.configure(id, KEY, "3"));
    cluster.start_all();
    wait_for_replicas(&cluster, 3);
}
