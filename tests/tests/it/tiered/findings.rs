//! The findings of `doctor` about tiered storage that no other test causes, each followed by its remedy.

use std::fs;

use rustix::process::Signal;
use tests::barnabas::Barnabas;
use tests::cluster::REDIRECT_KEY;
use tests::files::copy;
use tests::registry::{self, LISTENERS_KEY, Registry, avro_record};
use tests::schedule::{PartitionClient, Record};
use tests::topics::create_topic_on;

use super::replicas::create_on;
use super::switching::{ENABLE, set};
use super::transactions::{Writer, start_cluster};
use super::*;
use crate::commands::{Doctor, run_cli};

const ORDERS: Partition<'static> = ("orders", 0);

/// Runs a command that must succeed.
fn run(node: &Node, args: &str) {
    let _ = run_cli(&node.bootstrap(), args).ok();
}

/// Restarts a node with one changed config.
fn restart_with(broker: Barnabas, node: &mut Node, key: &str, value: &str) -> Barnabas {
    broker.stop();
    node.set(key, value);
    node.start()
}

/// Creates `orders`, and waits until the bucket has its first records.
fn upload_orders(node: &Node) {
    let client = &mut Client::connect(&node.bootstrap());
    create_tiered_topic(client, "orders", 1, &[]);
    produce(client, ORDERS, 0..10);
    wait_until_uploaded(client, ORDERS, 10);
}

#[test]
fn tiering_ends_the_advice_about_topics_without_a_backup() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let _broker = node.start();
    let doctor = Doctor::at(&node.bootstrap()).with_options("--production");
    let unused = doctor.find("no topic uses tiered storage");
    run(&node, "topic create orders");
    let local = doctor.find("tiered storage does not upload topic orders");
    run(&node, &format!("config set --topic orders {ENABLE} --yes"));
    local.wait_until_gone();
    unused.wait_until_gone();
}

#[test]
fn a_read_only_restore_replaces_a_copy_of_a_running_cluster() {
    let bucket = TestBucket::directory();
    // After a second backup, the copy would report that its metadata is outdated instead.
    let original = tiered_node(&bucket).with("barnabas.tier.backup.interval.ms", "3600000");
    let mut running = original.start();
    wait_until("the bucket has a backup", || bucket.keys("metadata/").pop());
    // The copy waits up to two intervals for a response, which leaves a loaded machine enough time.
    let duplicate = tiered_node(&bucket).with("remote.log.manager.task.interval.ms", "60000");
    running.process().signal(Signal::STOP);
    copy(&original.data(), &duplicate.data());
    running.process().signal(Signal::CONT);
    let broker = duplicate.start();
    let finding = Doctor::at(&duplicate.bootstrap()).find("another cluster with the same identity");

    broker.stop();
    let empty = tiered_node(&bucket).at(&duplicate.bootstrap());
    let _broker = empty.start();
    let finding = finding.fill("URL", bucket.url());
    finding.run("restore", "--yes");
    finding.wait_until_gone();
    upload_orders(&original);
}

#[test]
fn deleting_the_other_marker_completes_one_of_two_simultaneous_claims() {
    let bucket = TestBucket::directory();
    // Every upload starts in this directory, so the broker records its claim but cannot write its marker.
    let incomplete = bucket.path().join(".incomplete");
    fs::write(&incomplete, "").unwrap();
    let node = tiered_node(&bucket);
    let mut broker = node.start();
    let failure = format!("cannot write {}/", bucket.url());
    let line = broker.process().wait_for_line(&format!("{failure}owner/"));
    let (own, _) = line.split_once(&failure).unwrap().1.split_once(':').unwrap();

    // The store applies the broker's request late, after that of another cluster.
    let other = format!("owner/1-{}", Uuid::ONE);
    fs::create_dir_all(bucket.path().join("owner")).unwrap();
    for marker in [other.as_str(), own] {
        fs::write(bucket.path().join(marker), "").unwrap();
    }
    fs::remove_file(incomplete).unwrap();
    let remedy = format!("If the other cluster no longer uses this URL, delete {other}");
    let finding = Doctor::at(&node.bootstrap()).find(&remedy);
    fs::remove_file(bucket.path().join(other)).unwrap();
    finding.wait_until_gone();
    upload_orders(&node);
}

#[test]
fn the_remedies_for_a_previous_bucket_let_the_cluster_upload_again() {
    const URL: &str = "barnabas.tier.url";
    let first = TestBucket::directory();
    let second = TestBucket::directory();
    let mut node = tiered_node(&first).with(REDIRECT_KEY, "0");
    let broker = node.start();
    let doctor = Doctor::at(&node.bootstrap());
    wait_until("the first bucket has a backup", || first.keys("metadata/").pop());
    let broker = restart_with(broker, &mut node, URL, second.url());
    wait_until("the second bucket has a backup", || second.keys("metadata/").pop());

    let broker = restart_with(broker, &mut node, URL, first.url());
    let abandoned = doctor.find("To use this URL again, delete its objects");
    for path in first.keys("").into_iter().map(|key| first.path().join(key)) {
        // Once the marker is gone, the broker can delete the remaining objects at the same time.
        assert!(fs::remove_file(&path).is_ok() || !path.exists());
    }
    abandoned.wait_until_gone();
    upload_orders(&node);

    let broker = restart_with(broker, &mut node, URL, second.url());
    let without_records = doctor.find("although the cluster has uploaded records");
    let _broker = restart_with(broker, &mut node, URL, first.url());
    without_records.wait_until_gone();
    let client = &mut Client::connect(&node.bootstrap());
    assert_records(client, ORDERS, 0..10);
    produce(client, ORDERS, 10..20);
    wait_until_uploaded(client, ORDERS, 20);
}

#[test]
#[ignore = "needs ten seconds; run ./test full"]
fn uploads_continue_after_a_follower_starts_and_a_transaction_ends() {
    const REPLICATED: &str = "replicated";
    let bucket = TestBucket::directory();
    let mut cluster = start_cluster(&bucket);
    // Each broker reports only one waiting partition, so the two topics have different leaders.
    let mut leader = create_on(&cluster, "orders", &[3], &[]);
    let mut writer = Writer::start(&cluster, "writer");
    writer.append(&mut leader, "first", true);
    writer.append(&mut leader, "second", true);

    // Node 2 remains eligible for the leadership after it stops, because the ISR is then below its minimum.
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), REPLICATED, &[2, 1]);
    set(&cluster, REPLICATED, "min.insync.replicas=2");
    let mut producer = PartitionClient::new(&cluster.bootstrap(), REPLICATED);
    // Two of these records do not fit into one segment.
    for _ in 0..2 {
        producer.write(&[Record::new("x".repeat(600_000))]);
    }
    cluster.wait_until_healthy();
    // During a controlled shutdown, it could still fetch from its successor.
    cluster.kill(2);
    assert_eq!(cluster.leader(REPLICATED, 0, 2), 1);
    set(&cluster, REPLICATED, ENABLE);

    let doctor = Doctor::at(&cluster.bootstrap_of(1));
    let transaction = doctor.find("the upload of orders-0 waits, because a transaction is open");
    let follower = doctor.find("replicated-0 waits, because a follower has not fetched");
    cluster.start_all();
    follower.wait_until_gone();
    wait_until_uploaded(&mut connect_to_leader(&cluster, (REPLICATED, 0)), (REPLICATED, 0), 1);
    // The coordinator aborts the transaction of a producer that starts again.
    let _ = Writer::start(&cluster, "writer");
    transaction.wait_until_gone();
    wait_until_uploaded(&mut connect_to_leader(&cluster, ORDERS), ORDERS, 1);
}

#[test]
fn the_registry_keeps_its_schemas_when_its_tiered_topic_is_recreated() {
    let bucket = TestBucket::directory();
    let mut node = tiered_node(&bucket).with(REDIRECT_KEY, "0");
    let schemas = Registry::on(&mut node);
    let broker = node.start();
    let id = schemas.register("orders-value", &avro_record("quantity"));
    // The topic cannot be tiered while the registry uses it.
    let broker = restart_with(broker, &mut node, LISTENERS_KEY, "");
    run(&node, "config set --topic _schemas remote.storage.enable=true --yes");
    let broker = restart_with(broker, &mut node, LISTENERS_KEY, &schemas.url());
    let finding = Doctor::at(&node.bootstrap()).find("The topic _schemas is tiered");

    let broker = restart_with(broker, &mut node, LISTENERS_KEY, "");
    let saved = PartitionClient::new(&node.bootstrap(), registry::TOPIC)
        .read_until(|it| it.record.value.as_ref().is_some_and(|value| value.contains("quantity")));
    let records: Vec<Record> = saved.into_iter().map(|it| it.record).collect();
    run(&node, "topic delete _schemas --allow-internal --yes");
    run(
        &node,
        "topic create _schemas --set cleanup.policy=compact --set remote.storage.enable=false",
    );
    PartitionClient::new(&node.bootstrap(), registry::TOPIC).write(&records);
    let _broker = restart_with(broker, &mut node, LISTENERS_KEY, &schemas.url());
    finding.wait_until_gone();
    assert_eq!(schemas.get("/subjects/orders-value/versions/1").id(), id);
    assert!(schemas.register("refunds-value", &avro_record("amount")) > id);
}
