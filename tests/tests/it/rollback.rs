//! A single node that starts from a backup issues no identifier for a second time.

use std::path::{Path, PathBuf};
use std::process::Command;

use protocol_codec::messages::init_producer_id;
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::runbook::read_all;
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
