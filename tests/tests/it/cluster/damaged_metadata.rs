//! A node repairs damaged metadata from its second copy, or from the other controllers.
//!
//! The unit tests of the Raft store try each kind of damage on each file.

use std::fs;
use std::path::{Path, PathBuf};

use tests::barnabas::Node;
use tests::cluster::{Cluster, NODES, wait_until};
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
        let add = format!("acl create --principal mallory-{number} --produce --topic orders");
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

#[test]
fn controller_that_has_lost_both_copies_finds_a_voter_that_it_does_not_list() {
    let mut cluster = cluster_with_topic();
    cluster.kill(1);
    damage_both_copies(&cluster.data_of(1));
    let listed = [1, 2].map(|id| format!("{id}@{}", cluster.controller_of(id))).join(",");
    cluster.configure(1, "controller.quorum.voters", &listed);
    cluster.launch(1);
    let _ = cluster.broker(1).process().wait_for_line(FROM_PEERS);
    cluster.wait_until_serving(1);
    wait_for_topic(&cluster, 1, "orders");
}

/// Returns all files of the metadata directory, in groups that do not contain both copies of anything.
fn file_groups(data: &Path) -> [Vec<PathBuf>; 3] {
    [
        vec![data.join("meta.properties"), file(data, "raft/db"), file(data, "reserve")],
        vec![data.join("barnabas-meta-copy"), file(data, "copy"), file(data, "origin")],
        vec![data.join("barnabas-format.v2"), snapshot(data), file(data, "raft/conf")],
    ]
}

/// Kills a node that `choose` selects and damages its files, once for each kind of damage and group of files.
fn each_damage_heals(choose: fn(&Cluster) -> i32) {
    let mut cluster = cluster_with_topic();
    let mut load = NumberedProducer::new(&cluster.bootstrap(), "orders", 3);
    load.produce_until_acked(10);
    load.finish();
    let damages: [fn(&Path, &[u8]); 4] = [
        |path, _| {
            let mut bytes = fs::read(path).unwrap();
            let middle = bytes.len() / 2;
            bytes.iter_mut().skip(middle).take(1).for_each(|byte| *byte ^= 1);
            fs::write(path, bytes).unwrap();
        },
        |path, old| fs::write(path, &old[..old.len() / 2]).unwrap(),
        |path, _| fs::remove_file(path).unwrap(),
        |path, old| fs::write(path, old).unwrap(),
    ];
    for (kind, damage) in damages.into_iter().enumerate() {
        for group in 0..4 {
            let id = choose(&cluster);
            let data = cluster.data_of(id);
            let identity = fs::read(data.join("meta.properties")).unwrap();
            // `durable` shows which copy is outdated, so it is damaged alone.
            let paths = file_groups(&data).into_iter().nth(group);
            let paths = paths.unwrap_or_else(|| vec![file(&data, "durable")]);
            // A node raises the format version shortly after its start.
            let old: Vec<_> = wait_until("the files exist", || {
                paths.iter().map(|path| fs::read(path).ok()).collect()
            });
            let topic = format!("before-{kind}-{group}");
            create_topic(&cluster, id, &topic);
            wait_for_topic(&cluster, id, &topic);
            cluster.kill(id);
            println!("damage {kind} of {paths:?}");
            paths.iter().zip(&old).for_each(|(path, old)| damage(path, old));
            cluster.start_all();
            cluster.wait_until_healthy();
            wait_for_topic(&cluster, id, &topic);
            assert_eq!(fs::read(data.join("meta.properties")).unwrap(), identity);
            wait_until("all voters have the same metadata log", || {
                let voters = cluster.quorum(id)?.current_voters;
                let is_equal = |end| voters.iter().all(|voter| voter.log_end_offset == end);
                is_equal(voters.first()?.log_end_offset).then_some(())
            });
        }
    }
    load.check(&cluster.bootstrap());
}

#[test]
fn damage_to_any_metadata_file_of_the_leader_heals() {
    each_damage_heals(|cluster| cluster.active_controller(0));
}

#[test]
fn damage_to_any_metadata_file_of_a_follower_heals() {
    each_damage_heals(|cluster| others(cluster.active_controller(0))[0]);
}

#[test]
fn single_node_repairs_its_meta_properties() {
    let node = Node::new();
    let bootstrap = node.bootstrap();
    let broker = node.start();
    let _ = run_cli(&bootstrap, "topic create orders").ok();
    broker.stop();
    // Without a valid key, the file looks like that of an old Kafka, which has no directory ID.
    let path = node.data().join("meta.properties");
    let original = fs::read(&path).unwrap();
    flip(&path, "directory.id");

    let mut broker = node.start();
    assert_eq!(fs::read(&path).unwrap(), original);
    let _ = broker.process().wait_for_line("Repairing meta.properties");
    assert_reports_repair(&bootstrap);
}

/// The two nodes keep their directory IDs, so they could elect the third, which lacks a topic.
#[test]
fn two_controllers_without_metadata_do_not_elect_an_outdated_one() {
    let mut cluster = cluster_with_topic();
    cluster.stop(3);
    let _ = run_cli(&cluster.bootstrap_of(1), "topic create later -r 2").ok();
    cluster.stop_together(&[1, 2]);
    for id in [1, 2] {
        fs::remove_dir_all(file(&cluster.data_of(id), "")).unwrap();
    }
    NODES.into_iter().for_each(|id| cluster.launch(id));
    for id in [1, 2] {
        let waiting = "only the voters [3] have reported intact metadata";
        let _ = cluster.broker(id).process().wait_for_line(waiting);
    }
}

#[test]
fn running_node_replaces_a_damaged_second_copy() {
    let node = Node::new().with("metadata.log.max.snapshot.interval.ms", "200");
    let bootstrap = node.bootstrap();
    let broker = node.start();
    let _ = run_cli(&bootstrap, "topic create orders").ok();
    let copy = file(&node.data(), "copy");
    // The second time, the metadata has not changed since the last snapshot.
    for _ in 0..2 {
        fs::write(&copy, "").unwrap();
        wait_until("the copy is replaced", || {
            String::from_utf8_lossy(&fs::read(&copy).unwrap()).contains("orders").then_some(())
        });
    }
    broker.kill();
    fs::remove_dir_all(file(&node.data(), "raft")).unwrap();

    let _broker = node.start();
    assert!(run_cli(&bootstrap, "topic list").ok().contains("orders"));
}
