//! `cluster drain` keeps the replication factor and the rack placement unless the operator allows less.

use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, rack, wait_until};
use tests::topics::create_topic_on;

use super::wait_for_brokers;
use crate::commands::run_cli;

const TOPIC: &str = "orders";

fn replicas(cluster: &Cluster) -> Vec<i32> {
    let metadata = cluster.metadata(1, Some(TOPIC)).expect("node 1 runs");
    let mut replicas = metadata.topics[0].partitions[0].replica_nodes.clone();
    replicas.sort_unstable();
    replicas
}

fn wait_for_replicas(cluster: &Cluster, expected: &[i32]) {
    wait_until(&format!("the replicas {expected:?}"), || {
        (replicas(cluster) == expected).then_some(())
    });
}

/// Returns a broker-only node in the same rack as node `neighbor`.
fn broker_beside(cluster: &Cluster, id: i32, neighbor: i32) -> Node {
    let controllers = NODES.map(|id| cluster.controller_of(id)).join(",");
    Node::new()
        .with("node.id", &id.to_string())
        .with("broker.rack", &rack(neighbor))
        .with("process.roles", "broker")
        .with("controller.listener.names", "CONTROLLER")
        .with("controller.quorum.bootstrap.servers", &controllers)
}

#[test]
fn drain_lowers_the_replication_factor_only_on_request() {
    let cluster = Cluster::start(&[]);
    let bootstrap = cluster.bootstrap_of(1);
    wait_for_brokers(&cluster, 1, &NODES);
    create_topic_on(&mut Client::connect(&bootstrap), TOPIC, &NODES);
    let error = run_cli(&bootstrap, "cluster drain 3 --yes").failed();
    assert!(error.contains("orders-0 from 3 to 2"), "{error}");
    assert_eq!(replicas(&cluster), NODES);
    let _ = run_cli(&bootstrap, "cluster drain 3 --yes --allow-fewer-replicas").ok();
    wait_for_replicas(&cluster, &[1, 2]);
}

#[test]
fn drain_puts_two_replicas_in_one_rack_only_on_request() {
    let mut cluster = Cluster::start(&[]);
    let bootstrap = cluster.bootstrap_of(1);
    let nodes = [broker_beside(&cluster, 4, 3), broker_beside(&cluster, 5, 2)];
    let _brokers = nodes.each_ref().map(Node::start);
    wait_for_brokers(&cluster, 1, &[1, 2, 3, 4, 5]);
    create_topic_on(&mut Client::connect(&bootstrap), TOPIC, &[1, 2, 4]);
    // Node 3 is the only other broker in the rack of broker 4.
    cluster.stop(3);
    wait_for_brokers(&cluster, 1, &[1, 2, 4, 5]);
    for command in ["drain 4", "reassign --drain 4"] {
        let error = run_cli(&bootstrap, &format!("cluster {command} --yes")).failed();
        assert!(error.contains("orders-0 in 2 instead of 3"), "{error}");
    }
    assert_eq!(replicas(&cluster), [1, 2, 4]);

    // The replica on node 2 stays while that node is down, so broker 5 in its rack is no target.
    cluster.start_all();
    cluster.stop(2);
    wait_for_brokers(&cluster, 1, &[1, 3, 4, 5]);
    let plan = run_cli(&bootstrap, "cluster drain 1 --dry-run").failed();
    assert!(plan.contains("orders-0 in 2 instead of 3"), "{plan}");

    cluster.start_all();
    wait_for_brokers(&cluster, 1, &[1, 2, 3, 4, 5]);
    let command = "cluster reassign --brokers 1,2,5 --yes --wait --allow-fewer-racks";
    let _ = run_cli(&bootstrap, command).ok();
    wait_for_replicas(&cluster, &[1, 2, 5]);
}
