//! Restores and mistakes that leave no intact replica, and the remedies that the node prints for them.

use std::fs;
use std::path::Path;
use std::process::Command;

use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::runbook::read_all;
use tests::schedule::{PartitionClient, Record};
use tests::topics::create_topic;

use super::{FIRST, LEADER, copy, create, dir_of, open, write};
use crate::cluster::runbooks::run_offline;
use crate::commands::{run_cli, run_cli_until};

/// Starts a single node whose `topics` have ten records each.
fn start_with(node: &Node, topics: &[&str], configs: &[(&str, &str)]) -> Barnabas {
    let broker = node.start();
    for topic in topics {
        let _ = create_topic(&mut Client::connect(&broker.bootstrap()), topic, 1, configs);
        append(&broker, topic, 10);
    }
    broker
}

fn append(broker: &Barnabas, topic: &str, count: usize) {
    let mut producer = PartitionClient::new(&broker.bootstrap(), topic);
    for key in 0..count {
        producer.write(&[Record::new("x".repeat(2_200)).key(key)]);
    }
}

fn wait_for_no_problem(bootstrap: &str) {
    wait_until("doctor finds no problem", || run_cli(bootstrap, "doctor").success.then_some(()));
}

#[test]
fn an_unclean_election_restarts_a_sole_replica_with_what_remains() {
    let node = Node::new();
    start_with(&node, &["deleted", "short"], &[]).stop();
    fs::remove_dir_all(node.data().join("deleted-0")).unwrap();
    let segment = node.data().join("short-0").join(FIRST);
    let shorten = || open(&segment).set_len(fs::metadata(&segment).unwrap().len() - 1).unwrap();
    shorten();
    let broker = node.start();
    let command = "cluster elect --unclean";
    run_cli_until(&broker.bootstrap(), "doctor", command);
    let elected = run_cli(&broker.bootstrap(), &format!("{command} --yes"));
    assert!(elected.success && elected.stderr.contains("Elected 2 leaders"), "{elected:?}");
    for (topic, kept) in [("deleted", 0), ("short", 9)] {
        append(&broker, topic, 1);
        assert_eq!(read_all(&broker.bootstrap(), topic).len(), kept + 1);
    }
    wait_for_no_problem(&broker.bootstrap());

    // The consent does not extend to later damage, for which the other remedy restores the file.
    broker.stop();
    let intact = fs::read(&segment).unwrap();
    shorten();
    let broker = node.start();
    run_cli_until(&broker.bootstrap(), "doctor", "short-0: no leader");
    broker.stop();
    fs::write(&segment, intact).unwrap();
    let broker = node.start();
    assert_eq!(read_all(&broker.bootstrap(), "short").len(), 10);
    wait_for_no_problem(&broker.bootstrap());
}

#[test]
fn consume_prints_the_records_before_a_corrupt_batch_and_names_its_offset() {
    let node = Node::new();
    let broker = start_with(&node, &["orders"], &[]);
    let segment = node.data().join("orders-0").join(FIRST);
    let in_sixth_batch = fs::metadata(&segment).unwrap().len() * 55 / 100;
    std::os::unix::fs::FileExt::write_all_at(&open(&segment), b"y", in_sixth_batch).unwrap();
    let consumed = run_cli(&broker.bootstrap(), "consume orders -n 10");
    assert_eq!(consumed.stdout.lines().count(), 5);
    assert!(consumed.stderr.contains("offset 5: the batch is corrupt"), "{}", consumed.stderr);
}

#[test]
fn an_election_fails_if_no_leader_appears() {
    let node = Node::new();
    start_with(&node, &["orders"], &[]).stop();
    fs::write(node.data().join("orders-0/unknown.swap"), "").unwrap();
    let broker = node.start();
    let error = run_cli(&broker.bootstrap(), "cluster elect --unclean --yes").failed();
    assert!(error.contains("orders-0 still has no leader"), "{error}");
    assert!(error.contains("repeat the election"), "{error}");
}

#[test]
fn a_file_backup_of_a_running_node_is_served() {
    serves_a_live_backup(|backup, data, _| {
        // This copy has new modification times.
        assert!(Command::new("cp").arg("-R").arg(backup).arg(data).status().unwrap().success());
    });
}

/// A node that is only a broker has no metadata store that could reveal the copy.
#[test]
#[cfg(target_os = "linux")]
fn a_file_backup_is_recognized_without_a_copied_metadata_store() {
    serves_a_live_backup(|backup, data, original| {
        fs::remove_dir_all(backup.join("__cluster_metadata-1")).unwrap();
        copy(backup, data);
        fs::rename(original.join("__cluster_metadata-1"), data.join("__cluster_metadata-1"))
            .unwrap();
    });
}

/// A full disk postpones the truncation that opens such a log.
#[test]
#[ignore = "needs root; run ./test full"]
fn a_file_backup_on_a_full_disk_is_served_once_there_is_space() {
    let disk = tests::disk::LoopDisk::new(128);
    let node = Node::new().on(&disk.path());
    let node = restore_a_live_backup(node, |backup, data, _| {
        // The journal would supply the missing records.
        fs::remove_file(backup.join("barnabas-journal")).unwrap();
        copy(backup, data);
    });
    // The file system keeps some free space, but less than the broker's headroom.
    let space = rustix::fs::statvfs(disk.path()).unwrap();
    let ballast = disk.path().join("ballast");
    let bytes = space.f_bavail * space.f_frsize - (3 << 20);
    fs::write(&ballast, vec![0; usize::try_from(bytes).unwrap()]).unwrap();
    let mut broker = node.start();
    let _ = broker.process().wait_for_line("Partition is offline");

    fs::remove_file(ballast).unwrap();
    let _ = broker.process().wait_for_line("Opened a log that has waited for its disk");
    assert!(read_all(&broker.bootstrap(), "orders").len() >= 10);
    broker.stop();
}

/// Restores a backup whose checkpoint is newer than its segment, and returns the stopped node. `restore` gets the backup,
/// the target and the old files.
fn restore_a_live_backup(node: Node, restore: fn(&Path, &Path, &Path)) -> Node {
    let node = node.with("log.flush.offset.checkpoint.interval.ms", "10");
    let broker = start_with(&node, &["orders"], &[]);
    let early = node.scratch().join("early");
    let backup = node.scratch().join("backup");
    copy(&node.data().join("orders-0"), &early);
    append(&broker, "orders", 5);
    let checkpoint = node.data().join("recovery-point-offset-checkpoint");
    wait_until("the checkpoint is newer than the copied segment", || {
        fs::read_to_string(&checkpoint).ok().filter(|text| text.contains("orders 0 15"))
    });
    broker.kill();
    copy(&node.data(), &backup);
    let original = node.data().with_file_name("original");
    fs::rename(node.data(), &original).unwrap();
    fs::remove_dir_all(backup.join("orders-0")).unwrap();
    copy(&early, &backup.join("orders-0"));
    restore(&backup, &node.data(), &original);
    node
}

fn serves_a_live_backup(restore: fn(&Path, &Path, &Path)) {
    let node = restore_a_live_backup(Node::new(), restore);
    let broker = node.start();
    let restored = read_all(&broker.bootstrap(), "orders").len();
    assert!(restored >= 10, "{restored}");
    append(&broker, "orders", 1);
    broker.kill();
    let broker = node.start();
    assert_eq!(read_all(&broker.bootstrap(), "orders").len(), restored + 1);
    wait_for_no_problem(&broker.bootstrap());
    broker.stop();
    run_offline(&["storage", "verify"], &node.data());
}

#[test]
fn the_leftovers_of_an_earlier_copy_revive_no_key() {
    let mut cluster = Cluster::start(&[("log.cleaner.backoff.ms", "50")]);
    cluster.wait_until_healthy();
    let topics =
        [("copied", &[1][..]), ("elected", &[1]), ("repaired", &[1]), ("replicated", &LEADER)]
            .map(|(topic, replicas)| (topic.to_owned(), replicas));
    create(&cluster, &topics, &[("min.cleanable.dirty.ratio", "0")]);
    let mixed = cluster.directory_of(1).join("mixed");
    let exact = cluster.directory_of(1).join("exact");
    fs::create_dir(&mixed).unwrap();
    for (topic, _) in &topics {
        write(&cluster, topic, 0..9);
        copy(&dir_of(&cluster, 1, topic), &mixed.join(topic));
        // Only the keys 0 and 7 remain in the first two segments, which the cleaner then merges.
        write(&cluster, topic, 1..7);
        write(&cluster, topic, 8..14);
        let compact = format!("config set --topic {topic} cleanup.policy=compact --yes");
        let _ = run_cli(&cluster.bootstrap(), &compact).ok();
        let second = dir_of(&cluster, 1, topic).join("00000000000000000004.log");
        wait_until("the segments are merged", || {
            write(&cluster, topic, 20..21);
            (!second.exists()).then_some(())
        });
    }
    let last_offset = |cluster: &Cluster, topic: &str| {
        read_all(&cluster.bootstrap(), topic).last().map(|record| record.offset)
    };
    let last_offsets = topics.each_ref().map(|(topic, _)| last_offset(&cluster, topic));
    cluster.stop(1);
    copy(&dir_of(&cluster, 1, "copied"), &exact);
    for (topic, _) in &topics {
        let dir = dir_of(&cluster, 1, topic);
        let mixed = mixed.join(topic);
        copy(&dir, &mixed);
        copy(&mixed, &dir);
    }
    cluster.start_all();
    let _ =
        cluster.broker(1).process().wait_for_line("copy the directory again with `rsync --delete`");
    let _ = cluster.broker(1).process().wait_for_line("Repairing a damaged log");
    run_cli_until(&cluster.bootstrap(), "doctor", "cluster elect --unclean");
    let _ = run_cli(&cluster.bootstrap(), "cluster elect --unclean --yes elected").ok();
    wait_until("the replicated log is repaired", || {
        let partitions = tests::runbook::partitions(&cluster.bootstrap(), "replicated")?;
        (partitions[0].isr_nodes.len() == LEADER.len()).then_some(())
    });

    cluster.stop(1);
    fs::remove_dir_all(dir_of(&cluster, 1, "copied")).unwrap();
    copy(&exact, &dir_of(&cluster, 1, "copied"));
    run_offline(&["storage", "repair", "--yes"], &cluster.data_of(1));
    cluster.start_all();
    wait_for_no_problem(&cluster.bootstrap());
    for ((topic, _), last) in topics.iter().zip(last_offsets) {
        assert_eq!(last_offset(&cluster, topic), last, "{topic}");
        tests::runbook::on_every_replica(&cluster.bootstrap(), topic, |_| {
            let records = read_all(&cluster.bootstrap(), topic);
            assert!(records.iter().all(|it| !(4..7).contains(&it.offset)), "{topic}");
        });
    }
}
