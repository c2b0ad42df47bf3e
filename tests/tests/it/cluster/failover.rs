//! An idempotent producer with `acks=all` keeps writing while specific nodes fail.

use std::time::{Duration, Instant};

use protocol_codec::ErrorCode;
use protocol_codec::messages::{list_groups, list_transactions};
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs::set_for_all_brokers;
use tests::coordinator::{GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE, wait_for_coordinator};
use tests::numbered::NumberedProducer;
use tests::runbook::partitions;
use tests::topics::{create_topic, create_topic_on};

const TOPIC: &str = "losses";
const PARTITIONS: i32 = 3;

/// Enough records to exceed the producer's buffer, so that it must have found the new leaders.
const MORE: usize = 3_000;

/// Starts a cluster with a topic and a running producer.
fn under_load() -> (Cluster, NumberedProducer) {
    let cluster = Cluster::start(&[]);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    let _ = create_topic(&mut client, TOPIC, PARTITIONS, &[]);
    let mut load = NumberedProducer::new(&cluster.bootstrap(), TOPIC, PARTITIONS);
    load.produce_until_acked(MORE);
    (cluster, load)
}

/// Verifies all acknowledged records and shuts the cluster down cleanly.
fn check(mut cluster: Cluster, mut load: NumberedProducer) {
    load.produce_until_acked(MORE);
    load.finish();
    cluster.wait_until_healthy();
    load.check(&cluster.bootstrap());
    cluster.stop_together(&NODES);
}

/// A topic that was created through one node is immediately usable through the others.
#[test]
fn new_topic_is_usable_through_all_nodes() {
    let mut cluster = Cluster::start(&[]);
    for through in NODES {
        let topic = ["one", "two", "three"][through as usize - 1];
        let mut client = Client::connect(&cluster.bootstrap_of(through));
        let _ = create_topic(&mut client, topic, PARTITIONS, &[]);
        for id in NODES {
            let mut load = NumberedProducer::new(&cluster.bootstrap_of(id), topic, PARTITIONS);
            load.produce_until_acked(1);
            load.finish();
        }
    }
    cluster.wait_until_healthy();
    cluster.stop_together(&NODES);
}

#[test]
fn a_partitions_leader_is_killed() {
    let (mut cluster, mut load) = under_load();
    let leader = cluster.leader(TOPIC, 0, -1);
    cluster.kill(leader);
    load.produce_until_acked(MORE);
    let _ = cluster.leader(TOPIC, 0, leader);
    cluster.start_all();
    check(cluster, load);
}

#[test]
fn the_active_controller_is_killed() {
    let (mut cluster, mut load) = under_load();
    let controller = cluster.active_controller(-1);
    cluster.kill(controller);
    load.produce_until_acked(MORE);
    let _ = cluster.active_controller(controller);
    // The remaining nodes can still change the metadata.
    let survivor = cluster.running().next().expect("two survive");
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(survivor)), "after", 3, &[]);
    cluster.start_all();
    check(cluster, load);
}

/// An eligible leader replica misses later acknowledged records, so it must not lead even if it returns first.
#[test]
fn lowering_min_isr_invalidates_eligible_replicas() {
    let mut cluster = Cluster::start(&[]);
    let mut client = Client::connect(&cluster.bootstrap_of(3));
    create_topic_on(&mut client, TOPIC, &[1, 2]);
    let mut load = NumberedProducer::new(&cluster.bootstrap(), TOPIC, 1);
    load.produce_until_acked(1);
    cluster.stop(2);
    set_for_all_brokers(&mut client, "min.insync.replicas", "1");
    load.produce_until_acked(MORE);
    load.finish();
    cluster.stop(1);
    cluster.launch(2);
    cluster.wait_until_serving(2);
    cluster.start_all();
    cluster.wait_until_healthy();
    load.check(&cluster.bootstrap());
    cluster.stop_together(&NODES);
}

/// The node keeps its connections open but does not respond, as with a hung disk or machine.
#[test]
fn a_leader_freezes_for_five_seconds() {
    let (mut cluster, mut load) = under_load();
    let leader = cluster.leader(TOPIC, 0, -1);
    cluster.freeze(leader);
    let frozen = Instant::now();
    load.produce_until(|_| frozen.elapsed() > Duration::from_secs(5));
    cluster.thaw(leader);
    check(cluster, load);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn an_isolated_coordinator_returns_errors_instead_of_empty_listings() {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_until_healthy();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    for key_type in [GROUP_KEY_TYPE, TRANSACTION_KEY_TYPE] {
        wait_for_coordinator(&mut client, key_type, "app");
    }
    cluster.wait_until_healthy();
    let mut wait_for = |expected: ErrorCode| {
        wait_until(&format!("both listings return {expected}"), || {
            let groups = client.call(4, &list_groups::Request::default()).error_code;
            let transactions = client.call(0, &list_transactions::Request::default()).error_code;
            ([groups, transactions] == [expected.code(); 2]).then_some(())
        });
    };
    wait_for(ErrorCode::None);
    [2, 3].into_iter().for_each(|id| cluster.freeze(id));
    wait_for(ErrorCode::CoordinatorLoadInProgress);
    [2, 3].into_iter().for_each(|id| cluster.thaw(id));
    wait_for(ErrorCode::None);
}

/// The machine that runs all nodes is suspended for longer than a session and the timeout of a hung disk.
#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn a_pause_of_all_nodes_triggers_no_protection() {
    let (mut cluster, mut load) = under_load();
    cluster.wait_until_healthy();
    let epochs = |cluster: &Cluster| -> Vec<i32> {
        let partitions = partitions(&cluster.bootstrap(), TOPIC).expect("the topic exists");
        partitions.iter().map(|partition| partition.leader_epoch).collect()
    };
    let before = epochs(&cluster);
    NODES.into_iter().for_each(|id| cluster.freeze(id));
    let frozen = Instant::now();
    load.produce_until(|_| frozen.elapsed() > Duration::from_secs(8));
    NODES.into_iter().for_each(|id| cluster.thaw(id));
    load.produce_until_acked(MORE);
    // A node responds only after it has applied all earlier metadata changes.
    for id in NODES {
        let mut client = Client::connect(&cluster.bootstrap_of(id));
        let _ = create_topic(&mut client, &format!("after-{id}"), 1, &[]);
    }

    assert_eq!(epochs(&cluster), before);
    for id in NODES {
        let output = cluster.broker(id).process().output();
        for line in ["Fencing", "is isolated", "is hung", "cannot reach each other"] {
            assert!(!output.contains(line), "node {id} has logged `{line}`");
        }
    }
    check(cluster, load);
}

/// A rolling restart guided only by `cluster status --can-stop`.
///
/// The followers catch up before leadership moves, so not even `acks=1` records are lost.
#[test]
fn rolling_restart_loses_nothing() {
    let (mut cluster, mut load) = under_load();
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "hasty", PARTITIONS, &[]);
    let mut acks_one = NumberedProducer::acked_by_leader(&cluster.bootstrap(), "hasty", PARTITIONS);
    for id in NODES {
        let _ = cluster.status(&format!("--can-stop {id} --wait")).ok();
        acks_one.produce_until_acked(MORE);
        std::thread::scope(|scope| {
            let stopping = scope.spawn(|| cluster.stop(id));
            acks_one.produce_until(|_| stopping.is_finished());
        });
        load.produce_until_acked(MORE);
        cluster.start_all();
    }
    acks_one.finish();
    acks_one.check_acked(&cluster.bootstrap());
    check(cluster, load);
}

/// All nodes are killed at once and restarted, then shut down cleanly and restarted.
#[test]
fn all_nodes_crash_and_restart() {
    let (mut cluster, mut load) = under_load();
    for id in NODES {
        cluster.kill(id);
    }
    cluster.start_all();
    load.produce_until_acked(MORE);
    cluster.stop_together(&NODES);
    cluster.start_all();
    check(cluster, load);
}
