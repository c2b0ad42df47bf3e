//! Backups and garbage collection while the broker with the lowest ID cannot reach the bucket.

use std::os::unix::fs::symlink;

use tests::metrics::{scrape, value};
use tests::ports::free_port;
use tests::runbook::assign;

use super::*;

#[test]
fn other_brokers_take_over_the_backups_and_garbage_collection() {
    let bucket = TestBucket::directory();
    let one_shard =
        [("offsets.topic.num.partitions", "1"), ("group.initial.rebalance.delay.ms", "0")];
    let mut cluster = Cluster::new(&properties(&bucket, &one_shard));
    let mount = bucket.path().with_file_name("mount");
    let http = format!("127.0.0.1:{}", free_port());
    symlink(bucket.path(), &mount).unwrap();
    cluster.configure(1, "barnabas.tier.url", &format!("file://{}", mount.display()));
    cluster.configure(1, "barnabas.http.listeners", &format!("http://{http}"));
    cluster.start_all();
    cluster.wait_until_healthy();
    let bootstrap = cluster.bootstrap();
    let _ = cluster.coordinator("billing", -1);
    assign(&bootstrap, "__consumer_offsets", &[vec![1, 2, 3]]);
    let _ = cluster.broker(1).process().wait_for_line("this cluster owns the bucket");

    fs::remove_file(&mount).unwrap();
    create_orders(&cluster);
    assign(&bootstrap, "orders", &[vec![2, 3, 1]]);
    upload(&cluster, 0..20);
    let _ = run_cli(&bootstrap, "group seek billing --topic orders --to 7 --yes").ok();
    wait_until_collected(&bucket);
    wait_until("the offsets have a backup", || bucket.keys("offsets/1/groups-0/").pop());
    let overdue = Doctor::at(&bootstrap).find("a restore may lack recent changes: on broker 1");
    let age =
        || value(&scrape(&http), "barnabas_tier_backup_age_seconds{backup=\"metadata\"}").unwrap();
    assert!(age() > 0.0);

    // Node 1 must not get the chance to write the backups that the restore uses.
    let snapshot = TestBucket::directory();
    NODES.into_iter().for_each(|id| cluster.freeze(id));
    copy(&bucket.path(), &snapshot.path());
    NODES.into_iter().for_each(|id| cluster.thaw(id));
    symlink(bucket.path(), &mount).unwrap();
    wait_until("node 1 sees a current backup", || (age() <= 0.0).then_some(()));
    overdue.wait_until_gone();
    drop(cluster);

    let restored = tiered_cluster(&snapshot, &one_shard);
    restored.wait_until_healthy();
    let _ = restore(&restored.bootstrap(), &snapshot, "--yes").ok();
    check_orders(&restored.bootstrap(), 0..20);
    let next = run_cli(&restored.bootstrap(), "consume orders --group billing -n 1").ok();
    assert_eq!(next.trim().as_bytes(), value_at(7));
}
