//! A broker removes the logs of topics that were deleted while it was down, and no other logs.

use std::fs;
use std::path::Path;
use std::process::Command;

use tests::barnabas::Node;
use tests::cluster::{Cluster, wait_until};
use tests::tool::{kcat, output_of};

use crate::commands::run_cli;

/// Returns the sorted names in a log directory that start with `prefix`.
fn folders(data: &Path, prefix: &str) -> Vec<String> {
    let entries = fs::read_dir(data).unwrap().flatten();
    let names = entries.map(|entry| entry.file_name().into_string().unwrap());
    let mut names: Vec<String> = names.filter(|name| name.starts_with(prefix)).collect();
    names.sort();
    names
}

fn create_and_fill(bootstrap: &str, topic: &str, options: &str) {
    let _ = run_cli(bootstrap, &format!("topic create {topic} -p 1 {options}")).ok();
    let _ = kcat(bootstrap, &format!("-P -t {topic} -X acks=all"), "record\n");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn topics_deleted_while_a_node_was_down_are_removed_from_its_disk() {
    let mut cluster = Cluster::start(&[("log.segment.delete.delay.ms", "0")]);
    let bootstrap = cluster.bootstrap_of(1);
    super::wait_for_brokers(&cluster, 1, &[1, 2, 3]);
    for topic in ["t-deleted", "t-kept", "t-reused"] {
        create_and_fill(&bootstrap, topic, "");
        wait_until("node 3 has the record", || cluster.has_log(3, topic, 0).then_some(()));
    }
    cluster.stop(3);
    for topic in ["t-deleted", "t-reused"] {
        let _ = run_cli(&bootstrap, &format!("topic delete {topic} --yes")).ok();
    }
    create_and_fill(&bootstrap, "t-reused", "-r 3");
    cluster.start_all();
    cluster.wait_until_healthy();
    let data = cluster.directory_of(3).join("data");
    wait_until("only the logs of existing topics remain", || {
        (folders(&data, "t-") == ["t-kept-0", "t-reused-0"]).then_some(())
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn stale_metadata_deletes_no_log() {
    let node = Node::new().with("log.segment.delete.delay.ms", "0");
    let metadata = node.data().join("__cluster_metadata-1");
    let backup = node.scratch().join("old");
    node.start().stop();
    let _ = output_of(Command::new("cp").arg("-a").args([&metadata, &backup]), "").ok();
    let broker = node.start();
    create_and_fill(&node.bootstrap(), "t-newer", "");
    broker.stop();
    fs::remove_dir_all(&metadata).unwrap();
    fs::rename(&backup, &metadata).unwrap();
    // The second start finds its own registration in the stale metadata.
    for _ in 0..2 {
        let mut broker = node.start();
        let _ = broker.process().wait_for_line("it is kept but not served");
        broker.stop();
        assert_eq!(folders(&node.data(), "t-"), ["t-newer-0"]);
    }
}
