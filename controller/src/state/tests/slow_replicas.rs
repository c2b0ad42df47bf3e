//! No election and no reassignment relies on a slow replica, in whichever order the brokers fail.

use protocol_codec::BrokerId;

use super::ScenarioCluster;
use crate::image::topics::PartitionRegistration;

const ORDERS: [[i32; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

/// Returns four active brokers, and the topic `t` on these replicas.
fn cluster_with(replicas: &str) -> ScenarioCluster {
    let mut cluster = ScenarioCluster::default();
    cluster.run("bootstrap cluster-a");
    for id in 1..=4 {
        cluster.run(&format!("register {id} dirs={id}1"));
        cluster.run(&format!("unfence {id}"));
    }
    cluster.run(&format!("create t assign=0:{replicas}"));
    cluster
}

fn partition(cluster: &ScenarioCluster) -> &PartitionRegistration {
    cluster.image.topics.by_name("t").unwrap().partition(0).unwrap()
}

/// Returns the leader after a power failure of all brokers, which destroys the disk of `victim`. The other replicas have
/// fsynced the committed records up to offset 200, and the slow one reports `slow_log`.
fn leader_after_outage(
    order: [i32; 3],
    (slow, slow_log): (i32, &str),
    (victim, returns): (i32, bool),
) -> Option<BrokerId> {
    let mut cluster = cluster_with("1,2,3");
    cluster.run(&format!("isr 1 t-0 1,2,3 slow={slow}"));
    assert!(partition(&cluster).is_slow(BrokerId(slow)));
    let is_running = |id: &i32| *id != victim || returns;
    for id in order {
        cluster.run(&format!("fence {id}"));
        if is_running(&id) {
            cluster.run(&format!("register {id} dirs={id}{}", if id == victim { 2 } else { 1 }));
        }
    }
    for id in order.into_iter().filter(is_running) {
        cluster.run(&format!("unfence {id}"));
    }
    for id in order.into_iter().filter(is_running) {
        let intact = if id == slow { slow_log } else { "0:200:90" };
        cluster.run(&format!("report {id} t-0 {}", if id == victim { "absent" } else { intact }));
    }
    if !returns {
        cluster.run("elect unclean t-0");
    }
    partition(&cluster).leader
}

#[test]
fn a_power_failure_and_a_lost_disk_elect_a_replica_that_has_fsynced() {
    // Broker 0 does not exist, so no disk is lost.
    let losses = [(0, true), (1, true), (2, true), (3, true), (1, false), (2, false), (3, false)];
    // In the second log, the power failure has undone the truncation of records from a newer epoch.
    for slow_log in ["0:100:90", "1:120:90"] {
        for (slow, order) in (1..=3).flat_map(|slow| ORDERS.map(|order| (slow, order))) {
            for loss in losses {
                let leader = leader_after_outage(order, (slow, slow_log), loss);
                assert!(
                    leader.is_some_and(|id| id.0 != slow && id.0 != loss.0),
                    "{leader:?} leads after {order:?} and {loss:?}, and {slow} has {slow_log}"
                );
            }
        }
    }
}

#[test]
fn a_cancellation_keeps_the_second_fsynced_copy() {
    let mut cluster = cluster_with("1,2");
    cluster.run("reassign t-0=1,2,3,4");
    cluster.run("isr 1 t-0 1,2,3 slow=2");
    cluster.run("reassign t-0=cancel");
    assert_eq!(partition(&cluster).removing_replicas, [BrokerId(3)]);
    cluster.run("isr 1 t-0 1,2,3");
    assert_eq!(partition(&cluster).replicas, [BrokerId(1), BrokerId(2)]);
}

#[test]
fn a_reassignment_removes_the_slow_replica_without_waiting_for_it() {
    let mut cluster = cluster_with("1,2,3");
    cluster.run("isr 1 t-0 1,2,3 slow=3");
    cluster.run("reassign t-0=1,2");
    let state = partition(&cluster);
    assert_eq!((state.replicas.len(), state.slow_replica), (2, None));
}
