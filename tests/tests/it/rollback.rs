//! A cluster that starts from a backup issues no identifier for a second time.

use std::path::{Path, PathBuf};
use std::process::Command;

use protocol_codec::messages::init_producer_id;
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::registry::{Registry, avro_record};
use tests::runbook::{partitions, read_all};
use tests::schedule::now_ms;
use tests::tool::output_of;
use tests::topics::create_topic;
use tests::transactions::produce_request;

const TOPIC: &str = "orders";

fn metadata_folder(node: &Node) -> PathBuf {
    node.data().join("__cluster_metadata-1")
}

/// Replaces `to` with a copy of `from`.
fn copy(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    let _ = output_of(Command::new("cp").arg("-a").args([from, to]), "").ok();
}

/// Writes one record with a new idempotent producer.
fn produce_once(node: &Node) {
    let mut client = Client::connect(&node.bootstrap());
    let request = init_producer_id::Request { transactional_id: None, ..Default::default() };
    let producer = client.call(4, &request);
    assert_eq!(producer.error_code, 0);
    let batch = BatchBuilder::new().producer(producer.producer_id, producer.producer_epoch, 0);
    let records = [(now_ms(), b"v".to_vec())];
    let response = client.call(11, &produce_request(batch, (TOPIC, &[0]), &records));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn new_producers_are_not_duplicates_after_a_restore_of_the_metadata() {
    let node = Node::new();
    let backup = node.scratch().join("backup");
    let broker = node.start();
    let _ = create_topic(&mut Client::connect(&node.bootstrap()), TOPIC, 1, &[]);
    produce_once(&node);
    broker.stop();
    copy(&metadata_folder(&node), &backup);

    for _ in 0..2 {
        let broker = node.start();
        (0..5).for_each(|_| produce_once(&node));
        broker.stop();
        copy(&backup, &metadata_folder(&node));
    }

    let _broker = node.start();
    assert_eq!(read_all(&node.bootstrap(), TOPIC).len(), 11);
}

fn leader_epoch(node: &Node) -> i32 {
    partitions(&node.bootstrap(), TOPIC).unwrap()[0].leader_epoch
}

/// Files that are overwritten in place keep their identity, as in a snapshot of a volume. Only the log reveals the restore.
#[test]
fn leader_epochs_do_not_decrease_after_a_restore_of_the_metadata() {
    let node = Node::new();
    let backup = node.scratch().join("backup");
    let broker = node.start();
    let _ = create_topic(&mut Client::connect(&node.bootstrap()), TOPIC, 1, &[]);
    broker.stop();
    copy(&metadata_folder(&node), &backup);
    for _ in 0..3 {
        node.start().stop();
        // Each unclean restart begins a new leader epoch.
        std::fs::remove_file(node.data().join(".kafka_cleanshutdown")).unwrap();
    }
    let broker = node.start();
    produce_once(&node);
    let used = leader_epoch(&node);
    assert!((3..1_000).contains(&used), "ordinary restarts skip no epochs: {used}");
    broker.stop();

    let mut overwrite = Command::new("cp");
    let _ =
        output_of(overwrite.arg("-a").args([backup.join("."), metadata_folder(&node)]), "").ok();

    let _broker = node.start();
    assert!(leader_epoch(&node) > used);
}

#[test]
fn schema_ids_are_not_reused_after_a_restore_of_the_whole_disk() {
    let mut node = Node::new();
    let registry = Registry::on(&mut node);
    let backup = node.scratch().join("backup");
    let broker = node.start();
    assert_eq!(registry.register("first", &avro_record("first")), 1);
    broker.stop();
    copy(&node.data(), &backup);
    let broker = node.start();
    assert_eq!(registry.register("lost", &avro_record("lost")), 2);
    broker.stop();

    copy(&backup, &node.data());

    let _broker = node.start();
    assert!(registry.register("new", &avro_record("new")) > 2);
}

#[test]
fn identifiers_are_skipped_only_if_most_nodes_start_from_copies() {
    let mut cluster = Cluster::new(&[]);
    let [registry, ..] = Registry::on_cluster(&mut cluster);
    let epoch =
        |cluster: &Cluster| partitions(&cluster.bootstrap(), "_schemas").unwrap()[0].leader_epoch;
    let backup = |cluster: &Cluster, id| cluster.directory_of(id).join("backup");
    cluster.start_all();
    cluster.wait_until_healthy();
    assert_eq!(registry.register("first", &avro_record("first")), 1);
    // A copy of the last in-sync replica may lack records, which is another reason to skip schema IDs.
    cluster.stop(1);
    cluster.stop_together(&[2, 3]);
    NODES.into_iter().for_each(|id| copy(&cluster.data_of(id), &backup(&cluster, id)));
    copy(&backup(&cluster, 1), &cluster.data_of(1));
    cluster.start_all();
    cluster.wait_until_healthy();
    assert_eq!(registry.register("lost", &avro_record("lost")), 2);
    let used = epoch(&cluster);
    cluster.stop_together(&NODES);

    NODES.into_iter().for_each(|id| copy(&backup(&cluster, id), &cluster.data_of(id)));

    cluster.start_all();
    cluster.wait_until_healthy();
    assert!(used < 1_000 && epoch(&cluster) >= 1_000, "{used}, then {}", epoch(&cluster));
    assert!(registry.register("new", &avro_record("new")) > 2);
}
