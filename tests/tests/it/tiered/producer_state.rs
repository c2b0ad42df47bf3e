//! Replicas that lose the producer snapshots of their remote records.

use std::fs;
use std::path::Path;

use tests::cluster::NODES;
use tests::runbook::assign;

use super::replicas::{assert_intact, create_on, reassign, send_first_batch, wait_for_isr};
use super::*;
use crate::commands::{Doctor, run_cli, run_cli_until};

const TOPIC: &str = "orders";
const ORDERS: Partition<'static> = (TOPIC, 0);

/// Deletes the producer snapshots of `orders-0` in a log directory.
pub(super) fn delete_snapshots(log_dir: &Path) {
    let paths = fs::read_dir(log_dir.join("orders-0")).unwrap().map(|entry| entry.unwrap().path());
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == "snapshot")) {
        // Retention can delete the file at the same time.
        assert!(fs::remove_file(&path).is_ok() || !path.exists());
    }
}

/// Waits until `node` has deleted the first segment of `orders-0`.
pub(super) fn wait_for_local_deletion(cluster: &Cluster, node: i32) {
    let first = cluster.data_of(node).join(format!("orders-0/{:020}.log", 0));
    wait_until("the first segment is deleted", || (!first.exists()).then_some(()));
}

/// Starts a cluster whose `replicas` have 100 records, including a producer's only batch, in the bucket.
fn with_remote_producer(bucket: &TestBucket, replicas: &[i32]) -> Cluster {
    let cluster = tiered_cluster(bucket, &[("min.insync.replicas", "1")]);
    let mut leader = create_on(&cluster, TOPIC, replicas, &[]);
    assert_eq!(send_first_batch(&mut leader, ORDERS), 0);
    produce(&mut leader, ORDERS, 1..100);
    wait_until_only_remote(&mut leader, ORDERS, 100);
    replicas.iter().for_each(|node| wait_for_local_deletion(&cluster, *node));
    cluster
}

#[test]
fn a_leader_needs_the_store_only_after_it_has_lost_its_snapshots() {
    let bucket = TestBucket::directory();
    let mut cluster = with_remote_producer(&bucket, &[1]);
    bucket.suspend();
    cluster.kill(1);
    cluster.start_all();
    assert_eq!(send_first_batch(&mut connect_to_leader(&cluster, ORDERS), ORDERS), 0);

    cluster.stop(1);
    delete_snapshots(&cluster.data_of(1));
    cluster.start_all();
    let finding = "partition orders-0 is unavailable";
    run_cli_until(&cluster.bootstrap(), "cluster status", finding);
    let unavailable = Doctor::at(&cluster.bootstrap()).find(finding);
    bucket.resume();
    unavailable.wait_until_gone();
    assert_intact(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 100);
    assert!(!run_cli(&cluster.bootstrap(), "cluster status").stdout.contains(finding));
    cluster.stop_together(&NODES);
}

#[test]
fn a_follower_stays_in_sync_and_restores_its_producers_before_an_election() {
    let bucket = TestBucket::directory();
    let mut cluster = with_remote_producer(&bucket, &[1, 2]);
    bucket.suspend();
    cluster.stop(2);
    delete_snapshots(&cluster.data_of(2));
    produce(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 100..1000);
    cluster.start_all();
    wait_for_isr(&cluster, TOPIC, &[1, 2]);
    // A clean shutdown must not hide the loss.
    cluster.stop(2);
    cluster.start_all();
    bucket.resume();
    let _ = cluster.broker(2).process().wait_for_line("Restored the producer state");

    bucket.suspend();
    wait_for_isr(&cluster, TOPIC, &[1, 2]);
    assign(&cluster.bootstrap(), TOPIC, &[vec![2, 1]]);
    assert_eq!(send_first_batch(&mut connect_to_leader(&cluster, ORDERS), ORDERS), 0);
}

#[test]
fn a_leader_without_snapshots_resigns_during_an_outage() {
    let bucket = TestBucket::directory();
    let mut cluster = with_remote_producer(&bucket, &[1, 2]);
    bucket.suspend();
    cluster.stop(1);
    delete_snapshots(&cluster.data_of(1));
    cluster.start_all();
    wait_for_isr(&cluster, TOPIC, &[1, 2]);
    let _ = run_cli(&cluster.bootstrap(), "cluster elect").ok();
    let _ = cluster.broker(1).process().wait_for_line("Resigning");
    assert_eq!(cluster.leader(TOPIC, 0, 1), 2);
    assert_eq!(send_first_batch(&mut connect_to_leader(&cluster, ORDERS), ORDERS), 0);
}

#[test]
fn an_upload_without_local_snapshots_keeps_the_producers_of_the_bucket() {
    let bucket = TestBucket::directory();
    let mut cluster = with_remote_producer(&bucket, &[1]);
    let mut leader = connect_to_leader(&cluster, ORDERS);
    bucket.suspend();
    produce(&mut leader, ORDERS, 100..110);
    let newest = cluster.data_of(1).join(format!("orders-0/{:020}.snapshot", 110));
    wait_until("the segment is rolled", || newest.exists().then_some(()));
    delete_snapshots(&cluster.data_of(1));
    bucket.resume();
    wait_until_only_remote(&mut leader, ORDERS, 110);
    assert_intact(&mut reassign(&cluster, TOPIC, &[2]), ORDERS, 110);
    cluster.stop_together(&NODES);
}

#[test]
fn a_leader_waits_for_an_empty_bucket_but_not_for_a_lost_object() {
    let bucket = TestBucket::directory();
    let mut cluster = with_remote_producer(&bucket, &[1]);
    cluster.stop_together(&NODES);
    delete_snapshots(&cluster.data_of(1));
    let root = bucket.path();
    let rename = |from, to| fs::rename(root.join(from), root.join(to)).unwrap();
    rename("owner", "hidden-owner");
    rename("topics", "hidden-topics");
    cluster.start_all();
    let _ = cluster.broker(1).process().wait_for_line("mount the bucket or correct");

    rename("hidden-owner", "owner");
    produce(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 100..1000);
    cluster.stop(1);
    rename("hidden-topics", "topics");
    cluster.start_all();
    assert_intact(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 1000);
    cluster.stop_together(&NODES);
}
