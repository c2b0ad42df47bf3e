//! Brokers that must not rely on their bucket: after a start from an old copy of the disks, or with different buckets.

use storage::remote::{ObjectKey, ObjectKind};
use tests::cluster::NODES;
use tests::configs;
use tests::files::copy;
use tests::topics::create_topic_on;

use super::*;
use crate::commands::{run_cli, run_cli_until};

const ORDERS: Partition<'_> = ("orders", 0);
const ROLLED_BACK: &str = "is newer than this cluster's metadata";

/// Waits until retention has run on the broker, by watching it delete the records of a new topic that is not tiered.
fn wait_for_retention(client: &mut Client, broker: i32, topic: &str) {
    create_topic_on(client, topic, &[broker]);
    configs::set(client, (configs::TOPIC, topic), &[("retention.ms", "1")]);
    wait_until("the topic is served", || list_offset(client, (topic, 0), LATEST).ok());
    // The second deletion shows that a whole pass has run.
    for end in 1..=2 {
        produce(client, (topic, 0), end - 1..end);
        wait_until_only_remote(client, (topic, 0), end);
    }
}

#[test]
fn a_cluster_started_from_an_old_copy_of_its_disks_leaves_the_bucket_unchanged() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let bootstrap = node.bootstrap();
    let old_disk = node.scratch().join("copy");
    let broker = node.start();
    let client = &mut Client::connect(&bootstrap);
    create_tiered_topic(client, "orders", 1, &[]);
    produce(client, ORDERS, 0..20);
    wait_until_only_remote(client, ORDERS, 20);
    broker.stop();
    copy(&node.data(), &old_disk);

    let mut manifests = bucket.keys("topics/");
    manifests.retain(|key| ObjectKey::parse(key).unwrap().kind == ObjectKind::Manifest);
    let broker = node.start();
    let client = &mut Client::connect(&bootstrap);
    produce(client, ORDERS, 20..60);
    wait_until_only_remote(client, ORDERS, 60);
    manifests.iter().for_each(|key| bucket.wait_until_empty(key));
    broker.stop();
    std::fs::remove_dir_all(node.data()).unwrap();
    copy(&old_disk, &node.data());
    let keys = bucket.keys("");

    // During this outage, the term and the index of the metadata grow past those of the newest backup.
    bucket.suspend();
    let broker = node.start();
    let client = &mut Client::connect(&bootstrap);
    let index = |key: &String| key.strip_prefix("metadata/")?.split('-').nth(2)?.parse().ok();
    for bytes in 0..=keys.iter().filter_map(index).max().unwrap_or(0_u64) {
        let bytes = (100_000 + bytes).to_string();
        configs::set(client, (configs::TOPIC, "orders"), &[("max.message.bytes", &bytes)]);
    }
    broker.stop();
    bucket.resume();

    for (topic, offsets) in [("first", 20..30), ("second", 30..40)] {
        let mut broker = node.start();
        let client = &mut Client::connect(&bootstrap);
        produce(client, ORDERS, offsets);
        wait_for_retention(client, 1, topic);
        assert_eq!(bucket.keys(""), keys);
        let _ = broker.process().wait_for_line(ROLLED_BACK);
        let advice = format!("run barnabas restore {}", bucket.url());
        assert!(run_cli_until(&bootstrap, "cluster status", ROLLED_BACK).contains(&advice));
        assert!(run_cli(&bootstrap, "doctor").failed().contains(ROLLED_BACK));
        broker.stop();
    }
    assert_eq!(bucket.keys(""), keys);

    let new_node = tiered_node(&bucket);
    let broker = new_node.start();
    let _ = run_cli(&broker.bootstrap(), &format!("restore {} --yes", bucket.url())).ok();
    let client = &mut Client::connect(&broker.bootstrap());
    assert_records(client, ORDERS, 0..60);
    produce(client, ORDERS, 60..70);
    wait_until_only_remote(client, ORDERS, 70);
    broker.stop();
}

#[test]
fn a_copy_of_a_quiet_node_neither_suspends_the_original_nor_deletes_its_records() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let _original = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, "orders", 1, &[]);
    produce(client, ORDERS, 0..100);
    wait_until_only_remote(client, ORDERS, 100);
    restore::contents::wait_for_backups(client, &bucket);
    let other = tiered_node(&bucket);
    copy(&node.data(), &other.data());

    // The second process finds a copy that was shut down cleanly.
    for topic in ["first", "second"] {
        let broker = other.start();
        if topic == "first" {
            let _ = run_cli(&other.bootstrap(), "topic delete orders --yes").ok();
        }
        run_cli_until(
            &other.bootstrap(),
            "doctor",
            "This cluster does not upload or delete objects",
        );
        // Both have the same intervals, so the copy has had time to delete once this is done.
        let id = create_tiered_topic(client, topic, 1, &[]);
        produce(client, (topic, 0), 0..10);
        wait_until_uploaded(client, (topic, 0), 10);
        let _ = run_cli(&node.bootstrap(), &format!("topic delete {topic} --yes")).ok();
        bucket.wait_until_empty(&storage::remote::topic_prefix(id));
        broker.stop();
    }
    assert_records(client, ORDERS, 0..100);
}

#[test]
fn a_replica_with_another_bucket_keeps_its_local_records() {
    let bucket = TestBucket::directory();
    let other = TestBucket::directory();
    let mut cluster = tiered_cluster(&bucket, &[("min.insync.replicas", "1")]);
    let leader = &mut Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(leader, "orders", &[1, 2]);
    configs::set(leader, (configs::TOPIC, "orders"), TIERED_TOPIC);
    produce(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 0..10);
    wait_until_uploaded(leader, ORDERS, 10);
    cluster.stop(2);
    cluster.configure(2, "barnabas.tier.url", other.url());
    // The leader must not delete records that node 2 has yet to fetch.
    configs::set(leader, (configs::TOPIC, "orders"), &[("local.retention.ms", "-2")]);
    cluster.start_all();
    cluster.wait_until_healthy();
    produce(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 10..30);
    configs::set(leader, (configs::TOPIC, "orders"), &[("local.retention.ms", "100")]);
    wait_until_only_remote(leader, ORDERS, 30);

    cluster.stop(1);
    let client = &mut connect_to_leader(&cluster, ORDERS);
    wait_for_retention(client, 2, "clock");
    let local_start = list_offset(client, ORDERS, EARLIEST_LOCAL).unwrap();
    assert!(local_start <= 10, "node 2 has deleted the records before offset {local_start}");
    assert_records(client, ORDERS, 10..30);

    // The total retention still frees the disk.
    configs::set(client, (configs::TOPIC, "orders"), &[("retention.ms", "100")]);
    wait_until("node 2 has deleted the expired records", || {
        let size = tests::reassignment::replica_size(&cluster.bootstrap_of(2), "orders");
        (size? == 0).then_some(())
    });
    cluster.stop_together(&NODES[1..]);
}
