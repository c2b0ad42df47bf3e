//! Java clients with default timeouts during partial network faults. `cluster/network_faults.rs` covers librdkafka.
//!
//! The test prints the longest stall of each client (`--nocapture`).

use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::environment::kafka_libs;
use tests::java::java;
use tests::network::Network;
use tests::process::Process;
use tests::topics::create_topic_on;

const TOPIC: &str = "replicated";

/// Each topic has one partition with the same preferred leader, so that node is also every client's coordinator.
const TOPICS: [&str; 4] =
    [TOPIC, "__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Waits until `observer` reports an expected leader for all topics.
fn wait_for_leaders(cluster: &Cluster, observer: i32, is_expected: impl Fn(i32) -> bool) {
    for topic in TOPICS {
        wait_until(&format!("the expected leader of {topic}"), || {
            let response = cluster.metadata(observer, Some(topic))?;
            is_expected(response.topics.first()?.partitions.first()?.leader_id).then_some(())
        });
    }
}

#[test]
#[ignore = "run ./test ecosystem"]
fn java_clients_leave_an_isolated_broker_and_an_unreachable_leader() {
    let network = Network::enter(NODES.len());
    let properties = [("leader.imbalance.check.interval.seconds", "1")];
    let mut cluster = Cluster::on(Some(network), &properties);
    cluster.start_all();
    cluster.wait_until_healthy();
    let node = cluster.active_controller(-1);
    let followers: Vec<i32> = NODES.into_iter().filter(|id| *id != node).collect();
    let address = cluster.bootstrap_of(node);
    let mut client = Client::connect(&address);
    for topic in TOPICS {
        create_topic_on(&mut client, topic, &[node, followers[0], followers[1]]);
    }

    let mut command = java(&kafka_libs(), "DefaultClients.java");
    let mut clients = Process::start("Java clients", command.args([address.as_str(), TOPIC]));
    let mut wait_for_progress = |phase: &str| {
        clients.write_line(phase);
        println!("{}", clients.wait_for_line(&format!("{phase}: longest stalls")));
    };
    let wait_for_failover =
        || wait_for_leaders(&cluster, followers[0], |id| followers.contains(&id));
    let wait_for_failback = || {
        NODES
            .into_iter()
            .for_each(|observer| wait_for_leaders(&cluster, observer, |id| id == node));
        cluster.wait_until_healthy();
    };
    wait_for_failback();
    wait_for_progress("startup");

    cluster.network().isolate(node);
    wait_for_failover();
    wait_for_progress("isolated broker");
    cluster.network().heal(node);
    wait_for_failback();
    wait_for_progress("end of the isolation");

    followers.iter().for_each(|follower| cluster.network().block_listener(*follower, &address));
    wait_for_failover();
    wait_for_progress("unreachable leader");
}
