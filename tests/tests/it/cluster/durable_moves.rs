//! A power failure right after a reassignment or a disk replacement loses no record that was safe before.

use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::disk::LoopDisk;
use tests::numbered::NumberedProducer;
use tests::reassignment::broker_beside;
use tests::runbook::{assign, on_every_replica};
use tests::topics::create_topic_on;

use super::wait_for_brokers;

const TOPIC: &str = "moved";

fn create_and_produce(cluster: &Cluster, replicas: &[i32]) -> NumberedProducer {
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, replicas);
    let mut producer = NumberedProducer::new(&cluster.bootstrap(), TOPIC, 1);
    producer.produce_until_acked(1_000);
    producer.finish();
    producer
}

/// Reassigns a partition from `replicas` to broker 4 alone, which then loses power.
fn move_to_one_broker(replicas: &[i32]) {
    let disk = LoopDisk::new(256);
    let cluster = Cluster::start(&[]);
    let node = broker_beside(&cluster, 4, 1).on(&disk.path());
    // The delay keeps an fsync that starts after the reassignment from finishing before the power failure.
    let segment = format!("{}/{TOPIC}-0/{:020}.log", node.data().display(), 0);
    let strace = "strace -D -f --seccomp-bpf -o /dev/null -e trace=fdatasync \
                  -e inject=fdatasync:delay_enter=1500ms -P";
    let runner: Vec<&str> = strace.split(' ').chain([segment.as_str()]).collect();
    let node = node.run_by(&runner);
    let broker = node.start();
    wait_for_brokers(&cluster, 1, &[1, 2, 3, 4]);
    let producer = create_and_produce(&cluster, replicas);

    assign(&cluster.bootstrap(), TOPIC, &[vec![4]]);
    disk.cut_power();
    broker.kill();
    disk.restore_power();
    let node = node.run_by(&[]);
    let _broker = node.start();
    producer.check(&cluster.bootstrap());
}

#[test]
#[ignore = "needs root and strace; run ./test full"]
fn moved_sole_replica_survives_a_power_failure() {
    move_to_one_broker(&[1]);
}

#[test]
#[ignore = "needs root and strace; run ./test full"]
fn last_remaining_replica_survives_a_power_failure() {
    move_to_one_broker(&[1, 4]);
}

/// Runs `copy`, which replaces all fsynced copies of a log on `replicas`. The whole cluster then loses power.
fn copy_and_cut_power(replicas: &[i32], copy: impl FnOnce(&mut Cluster)) {
    let disk = LoopDisk::new(1024);
    let mut cluster = Cluster::new(&[]);
    for id in NODES {
        cluster.move_to(id, &disk.path().join(id.to_string()));
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    let producer = create_and_produce(&cluster, replicas);
    copy(&mut cluster);
    disk.cut_power();
    NODES.into_iter().for_each(|id| cluster.kill(id));
    disk.restore_power();
    cluster.start_all();
    on_every_replica(&cluster.bootstrap(), TOPIC, |_| producer.check(&cluster.bootstrap()));
}

#[test]
#[ignore = "needs root; run ./test full"]
fn moved_records_survive_a_power_failure_of_all_new_replicas() {
    copy_and_cut_power(&[1], |cluster| assign(&cluster.bootstrap(), TOPIC, &[vec![2, 3]]));
}

#[test]
#[ignore = "needs root; run ./test full"]
fn records_survive_a_power_failure_after_all_their_disks_were_replaced() {
    copy_and_cut_power(&NODES, |cluster| {
        for id in NODES {
            cluster.stop(id);
            cluster.wipe(id);
            cluster.start_all();
            cluster.wait_until_healthy();
        }
    });
}
