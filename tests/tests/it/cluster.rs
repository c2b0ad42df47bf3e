//! A cluster of three processes: it bootstraps by itself and survives the loss of any one node.
//!
//! This file tests metadata agreement. Client-visible behavior is in `failover.rs` (node loss under load), `group.rs`
//! (coordinator loss) and `chaos.rs` (random faults with a history check).

mod bootstrap;
mod bucket_transport;
mod chaos;
mod damaged_metadata;
mod dedicated;
mod default_replicas;
mod deleted_topics;
mod describe_producers;
mod drain;
mod durable_moves;
mod failover;
mod follower_fetching;
mod foreign_nodes;
mod fsync;
mod full_disk;
mod full_disk_remedies;
mod group;
mod healing;
mod hung_disk;
mod idle_partitions;
mod internal_topics;
mod late_fetches;
mod leader_hints;
mod leader_placement;
mod list_offsets;
mod metrics;
mod missed_tombstones;
mod network_faults;
mod pipelining;
mod rate_limit;
mod readiness;
mod reassignment;
mod rejoin;
mod repair;
mod replaced_leader;
mod roles;
mod runbooks;
mod shutdown;
mod slow_disk;
mod start_offsets;
mod status;
mod truncation;
mod unclean_recovery;
mod voters;

use std::net::TcpStream;

use protocol_codec::ErrorCode;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::topics::try_create_topic;

/// Creates a topic, retrying like a real client if the controller fails before it responds.
fn create_topic(cluster: &Cluster, through: i32, name: &str) {
    let done = [ErrorCode::None, ErrorCode::TopicAlreadyExists].map(|error| error.code());
    let mut client = Client::connect(&cluster.bootstrap_of(through));
    wait_until(&format!("{name} is created through node {through}"), || {
        let response = try_create_topic(&mut client, name, 3, &[]);
        done.contains(&response.error_code).then_some(())
    });
}

fn wait_for_topic(cluster: &Cluster, id: i32, name: &str) {
    wait_until(&format!("node {id} knows {name}"), || {
        let metadata = cluster.metadata(id, Some(name))?;
        (metadata.topics.first()?.partitions.len() == 3).then_some(())
    });
}

/// Waits until node `id` lists exactly these brokers.
fn wait_for_brokers(cluster: &Cluster, id: i32, expected: &[i32]) {
    wait_until(&format!("node {id} sees the brokers {expected:?}"), || {
        let metadata = cluster.metadata(id, None)?;
        let mut ids: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id).collect();
        ids.sort_unstable();
        (ids == expected).then_some(())
    });
}

fn others(id: i32) -> Vec<i32> {
    NODES.into_iter().filter(|other| *other != id).collect()
}

#[test]
fn a_topic_created_through_any_node_is_known_to_the_others() {
    let cluster = Cluster::start(&[]);
    for id in NODES {
        wait_for_brokers(&cluster, id, &NODES);
        let name = format!("through-{id}");
        create_topic(&cluster, id, &name);
        NODES.into_iter().for_each(|other| wait_for_topic(&cluster, other, &name));
    }
}

#[test]
fn cluster_survives_loss_of_the_active_controller() {
    let mut cluster = Cluster::start(&[]);
    let killed = cluster.active_controller(-1);
    let others = others(killed);
    cluster.kill(killed);
    create_topic(&cluster, others[0], "without-it");
    wait_for_topic(&cluster, others[1], "without-it");
    wait_for_brokers(&cluster, others[1], &others);

    cluster.start_all();
    wait_for_topic(&cluster, killed, "without-it");
    wait_for_brokers(&cluster, others[0], &NODES);
}

#[test]
fn frozen_broker_is_fenced_until_it_resumes() {
    let properties =
        [("broker.heartbeat.interval.ms", "100"), ("broker.session.timeout.ms", "1000")];
    let mut cluster = Cluster::start(&properties);
    let frozen = others(cluster.active_controller(-1))[0];
    let others = others(frozen);
    cluster.freeze(frozen);
    wait_for_brokers(&cluster, others[0], &others);
    cluster.thaw(frozen);
    wait_for_brokers(&cluster, others[1], &NODES);
}

#[test]
fn each_node_can_be_restarted_and_all_of_them_at_once() {
    let mut cluster = Cluster::start(&[]);
    for id in NODES {
        cluster.stop(id);
        let name = format!("while-{id}-is-down");
        create_topic(&cluster, others(id)[0], &name);
        cluster.start_all();
        wait_for_topic(&cluster, id, &name);
    }
    NODES.into_iter().for_each(|id| cluster.kill(id));
    cluster.start_all();
    NODES.into_iter().for_each(|id| wait_for_topic(&cluster, id, "while-2-is-down"));
    cluster.stop_together(&NODES);
}

#[test]
fn wiped_node_rejoins() {
    let mut cluster = Cluster::start(&[]);
    create_topic(&cluster, 1, "kept");
    cluster.kill(3);
    cluster.wipe(3);
    cluster.start_all();
    wait_for_topic(&cluster, 3, "kept");
    wait_for_brokers(&cluster, 1, &NODES);
}

/// Models a Compose file in which each node waits for the previous one to be healthy.
#[test]
fn sequentially_started_nodes_are_live_before_ready() {
    let mut cluster = Cluster::new(&[]);
    for id in NODES {
        assert!(!cluster.is_ready(NODES[0]), "node 1 is ready before node {id} has started");
        let connected = TcpStream::connect(cluster.bootstrap_of(NODES[0]));
        assert!(connected.is_err(), "node 1 accepts connections that it cannot serve");
        cluster.launch(id);
        wait_until(&format!("node {id} is alive"), || cluster.is_alive(id).then_some(()));
    }
    for id in NODES {
        wait_until(&format!("node {id} is ready"), || cluster.is_ready(id).then_some(()));
    }

    cluster.kill(1);
    cluster.kill(2);
    wait_until("node 3 detects the loss of the majority", || (!cluster.is_ready(3)).then_some(()));
    wait_until("node 3 is still alive", || cluster.is_alive(3).then_some(()));
    cluster.launch(1);
    wait_until("the majority is restored", || cluster.is_ready(3).then_some(()));
    cluster.freeze(3);
    assert!(!cluster.is_alive(3), "a frozen node passed the liveness check");
    cluster.thaw(3);
}
