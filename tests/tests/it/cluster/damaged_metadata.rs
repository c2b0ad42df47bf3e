//! A node repairs damaged metadata from its second copy, or from the other controllers.
//!
//! The unit tests of the Raft store try each kind of damage on each file.

use std::fs;
use std::path::{Path, PathBuf};

use tests::barnabas::Node;
use tests::cluster::{Cluster, NODES};
use tests::numbered::NumberedProducer;

use super::{create_topic, others, wait_for_topic};
use crate::commands::{run_cli, run_cli_until};

const FROM_DISK: &str = "Repairing the metadata from its other copy";
const FROM_PEERS: &str = "Repairing the metadata from the other controllers";

fn file(data: &Path, name: &str) -> PathBuf {
    data.join("__cluster_metadata-1").join(name)
}

fn snapshot(data: &Path) -> PathBuf {
    let files = fs::read_dir(file(data, "")).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|it| it == "checkpoint")).max().unwrap()
}

/// Flips a bit in each occurrence of `text`, because sled also keeps outdated versions of its pages.
fn flip(path: &Path, text: &str) {
    let original = fs::read(path).unwrap();
    let mut bytes = original.clone();
    for (at, window) in original.windows(text.len()).enumerate() {
        bytes[at] ^= u8::from(window == text.as_bytes());
    }
    assert_ne!(bytes, original, "{path:?} does not contain {text}");
    fs::write(path, bytes).unwrap();
}

fn damage_both_copies(data: &Path) {
    flip(&file(data, "raft/db"), "orders");
    flip(&file(data, "copy"), "orders");
}

fn assert_reports_repair(bootstrap: &str) {
    let doctor = run_cli(bootstrap, "doctor").stdout;
    assert!(doctor.contains("has made 1 repair(s)"), "{doctor}");
}

fn cluster_with_topic() -> Cluster {
    let cluster = Cluster::start(&[]);
    create_topic(&cluster, 1, "orders");
    NODES.into_iter().for_each(|id| wait_for_topic(&cluster, id, "orders"));
    cluster
}

/// Checks that node `id` has the metadata and votes: the cluster needs it while another node is down.
fn assert_rejoined(cluster: &mut Cluster, id: i32) {
    cluster.wait_until_healthy();
    wait_for_topic(cluster, id, "orders");
    cluster.stop(others(id)[0]);
    let _ = run_cli(&cluster.bootstrap_of(id), "topic create later -r 2").ok();
}

#[test]
fn single_node_keeps_its_topics_and_latest_acls() {
    let node = Node::new()
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS");
    let bootstrap = node.bootstrap();
    let mut broker = node.start();
    let _ = run_cli(&bootstrap, "topic create orders").ok();
    let mut load = NumberedProducer::new(&bootstrap, "orders", 1);
    load.produce_until_acked(10);
    load.finish();
    let damages: [fn(&Path, &[u8]); 5] = [
        |data, _| flip(&file(data, "raft/db"), "orders"),
        |data, old| fs::write(file(data, "raft/db"), old).unwrap(),
        |data, _| fs::write(file(data, "copy"), "").unwrap(),
        |data, _| fs::remove_dir_all(file(data, "raft")).unwrap(),
        |data, _| flip(&snapshot(data), "BNMETA"),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let old = fs::read(file(&node.data(), "raft/db")).unwrap();
        let add = format!("acl add --user mallory-{number} --produce --topic orders");
        let _ = run_cli(&bootstrap, &add).ok();
        let acls = run_cli_until(&bootstrap, "acl list", &format!("mallory-{number}"));
        broker.kill();
        damage(&node.data(), &old);
        broker = node.start();
        let _ = broker.process().wait_for_line(FROM_DISK);
        assert_eq!(run_cli(&bootstrap, "acl list").ok(), acls);
        assert_reports_repair(&bootstrap);
    }
    load.check(&bootstrap);

    broker.stop();
    damage_both_copies(&node.data());
    let mut broker = node.launch();
    assert!(!broker.process().wait_for_end().success());
    let _ = broker.process().wait_for_line("from a backup");
}

#[test]
fn all_controllers_repair_different_damage_at_once() {
    let mut cluster = cluster_with_topic();
    cluster.stop_together(&NODES);
    flip(&file(&cluster.data_of(1), "raft/db"), "orders");
    fs::remove_file(snapshot(&cluster.data_of(2))).unwrap();
    fs::write(file(&cluster.data_of(3), "raft/db"), "").unwrap();
    cluster.start_all();
    for id in NODES {
        let _ = cluster.broker(id).process().wait_for_line(FROM_DISK);
    }
    assert_rejoined(&mut cluster, 1);
}

#[test]
fn controller_that_has_lost_both_copies_waits_for_both_others() {
    let mut cluster = cluster_with_topic();
    let id = cluster.active_controller(0);
    let absent = others(id)[0];
    cluster.kill(id);
    cluster.kill(absent);
    let data = cluster.data_of(id);
    damage_both_copies(&data);
    let damaged = fs::read(file(&data, "copy")).unwrap();

    // Only the absent node may have an entry that was committed with this one.
    cluster.launch(id);
    let waiting = format!("only the voters [{}] have reported intact metadata", others(id)[1]);
    let _ = cluster.broker(id).process().wait_for_line(&waiting);
    assert_eq!(fs::read(file(&data, "copy")).unwrap(), damaged);

    cluster.launch(absent);
    let _ = cluster.broker(id).process().wait_for_line(FROM_PEERS);
    let _ = cluster.broker(id).process().wait_for_line("this node votes again");
    assert_eq!(fs::read(file(&data, "damaged/copy")).unwrap(), damaged);
    cluster.wait_until_serving(id);
    cluster.wait_until_serving(absent);
    cluster.wait_until_healthy();
    assert_reports_repair(&cluster.bootstrap_of(id));
    assert_rejoined(&mut cluster, id);
}
