//! Damage to indexes and checkpoints, which can expose aborted or deleted records although all batches are intact.

use std::fs;

use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::coordinator::{TRANSACTION_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::replica::{has_removed, wait_for_start};
use tests::runbook::{assign, read_all};
use tests::schedule::{PartitionClient, Record, now_ms};
use tests::topics::create_topic_on;
use tests::transactions::Producer;

use super::{
    FAULTS, FOLLOWER, Fault, LEADER, SCRUB_OFTEN, batches, copy, create, dir_of, each_fault,
    elect_preferred_leaders, verify, wait_for_batches, write,
};
use crate::cluster::missed_tombstones::EAGER_COMPACTION;
use crate::cluster::start_offsets::trim;

const START_CHECKPOINT: &str = "log-start-offset-checkpoint";

type Topics<'a> = [(String, &'a [i32])];

/// Aborts two transactions with one record in each topic, which then ends at the offset `end`.
fn abort_twice(cluster: &Cluster, producer: &mut Producer, topics: &Topics<'_>, end: i64) {
    let mut coordinator = Client::connect(&cluster.bootstrap_of(1));
    for _ in 0..2 {
        for (topic, replicas) in topics {
            let mut leader = Client::connect(&cluster.bootstrap_of(replicas[0]));
            // The sequence numbers of each transaction start at zero.
            let append =
                || producer.clone().append(&mut leader, 12, topic, &[(now_ms(), b"x".to_vec())]);
            assert_eq!(retry_transient(append), 0);
        }
        assert_eq!(retry_transient(|| producer.end(&mut coordinator, 5, false)), 0);
    }
    for (topic, _) in topics {
        let mut client = PartitionClient::new(&cluster.bootstrap(), topic);
        wait_until("the markers are written", || (client.end_offset() == end).then_some(()));
    }
}

/// Damages the indexes of node 1 in logs whose sealed and active segment both have aborted transactions.
fn damage_the_indexes(replicas: &[i32], property: (&str, &str)) {
    let mut cluster = Cluster::start(&[property, ("transaction.state.log.num.partitions", "1")]);
    cluster.wait_until_healthy();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    wait_for_coordinator(&mut client, TRANSACTION_KEY_TYPE, "aborts");
    assign(&cluster.bootstrap(), "__transaction_state", &[NODES.to_vec()]);
    let damages = each_fault(&[
        "00000000000000000000.txnindex",
        "00000000000000000008.txnindex",
        "00000000000000000008.index",
        "00000000000000000008.timeindex",
        "barnabas-active-checksums",
    ]);
    let name = |(file, fault): &(&str, Fault)| format!("{fault:?}-{file}");
    let topics: Vec<_> = damages.iter().map(|damage| (name(damage), replicas)).collect();
    create(&cluster, &topics, &[("index.interval.bytes", "1")]);
    let mut producer = Producer::start(&mut client, "aborts");
    abort_twice(&cluster, &mut producer, &topics, 4);
    topics.iter().for_each(|(topic, _)| write(&cluster, topic, 4..9));
    abort_twice(&cluster, &mut producer, &topics, 13);
    for (topic, _) in &topics {
        let path = dir_of(&cluster, 1, topic).join("barnabas-sealed");
        wait_until("the sealed segment has checksums", || path.exists().then_some(()));
    }
    cluster.stop_together(&NODES);
    for ((topic, _), (file, fault)) in topics.iter().zip(damages) {
        // The old version of each file is the empty one from before its first write.
        fault.apply(&dir_of(&cluster, 1, topic), &cluster.directory_of(1).join("none"), file);
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    elect_preferred_leaders(&cluster, &topics);
    for (topic, _) in &topics {
        let records = read_all(&cluster.bootstrap(), topic);
        let offsets: Vec<_> = records.iter().map(|record| record.offset).collect();
        assert_eq!(offsets, [4, 5, 6, 7, 8], "{topic}");
    }
    verify(&mut cluster);
}

#[test]
fn damaged_indexes_of_a_leader_expose_no_aborted_record_and_heal_without_a_scrub() {
    damage_the_indexes(&LEADER, ("barnabas.scrub.interval.ms", "604800000"));
}

#[test]
fn damaged_indexes_of_a_follower_heal() {
    damage_the_indexes(&FOLLOWER, SCRUB_OFTEN);
}

/// Returns the removal offsets in both files of a topic on node 1.
fn removal_offsets(cluster: &Cluster, topic: &str) -> [Option<i64>; 2] {
    ["barnabas-start-offsets", "barnabas-start-offsets-copy"].map(|name| {
        let text = fs::read_to_string(dir_of(cluster, 1, topic).join(name)).ok()?;
        text.lines().find_map(|line| line.strip_prefix("removal ")?.parse().ok())
    })
}

/// Deletes the records below `start` in the `trimmed` topics, and lets the cleaner remove a tombstone in the `compacted`.
fn delete_records(cluster: &Cluster, trimmed: &Topics<'_>, compacted: &Topics<'_>, start: i64) {
    for (topic, _) in trimmed {
        assert_eq!(trim(cluster, topic, start, 30_000), 0);
    }
    for (topic, _) in compacted {
        let mut writer = PartitionClient::new(&cluster.bootstrap(), topic);
        let tombstone = writer.write(&[Record::tombstone("deleted")]);
        wait_until("the tombstone is removed", || {
            writer.write(&[Record::new("x").key("filler")]);
            NODES.into_iter().all(|id| has_removed(cluster, id, topic, tombstone)).then_some(())
        });
    }
}

/// A file and its second copy are in different rounds. Node 1 leads one topic of each kind, and follows in the other.
#[test]
fn damage_to_the_files_of_a_log_directory_revives_no_record() {
    let rounds: [&[&str]; 4] = [
        &[START_CHECKPOINT],
        &["barnabas-log-start-offset-checkpoint"],
        &[
            "recovery-point-offset-checkpoint",
            "cleaner-offset-checkpoint",
            "barnabas-replication-offset-checkpoint",
            "barnabas-journal",
            "keys-1-0/barnabas-start-offsets",
            "keys-2-0/barnabas-start-offsets",
        ],
        &[
            "replication-offset-checkpoint",
            "barnabas-recovery-point-offset-checkpoint",
            "barnabas-cleaner-offset-checkpoint",
            ".kafka_cleanshutdown",
            "barnabas-reserve",
            "barnabas-clock",
            "keys-1-0/barnabas-start-offsets-copy",
            "keys-2-0/barnabas-start-offsets-copy",
        ],
    ];
    let mut cluster = Cluster::start(&[("log.cleaner.backoff.ms", "50")]);
    cluster.wait_until_healthy();
    let [trimmed, compacted] = ["trimmed", "keys"]
        .map(|name| [(format!("{name}-1"), &LEADER[..]), (format!("{name}-2"), &FOLLOWER[..])]);
    create(&cluster, &trimmed, &[]);
    create(&cluster, &compacted, EAGER_COMPACTION);
    // Only a replica without followers uses the journal.
    create(&cluster, &[("sole".to_owned(), &[1])], &[]);
    ["trimmed-1", "trimmed-2", "sole"].into_iter().for_each(|topic| write(&cluster, topic, 0..3));
    delete_records(&cluster, &trimmed, &compacted, 1);
    cluster.stop(1);
    let data = cluster.data_of(1);
    let old = cluster.directory_of(1).join("old");
    copy(&data, &old);
    cluster.start_all();
    cluster.wait_until_healthy();
    delete_records(&cluster, &trimmed, &compacted, 2);
    for (fault, files) in FAULTS.into_iter().flat_map(|fault| rounds.map(|files| (fault, files))) {
        elect_preferred_leaders(&cluster, &[&trimmed[..], &compacted[..]].concat());
        // If this checkpoint is deleted or outdated, node 1 needs a leader from which it learns the start offset.
        if !files[0].ends_with(START_CHECKPOINT) {
            [2, 3].into_iter().for_each(|id| cluster.kill(id));
        }
        cluster.stop(1);
        let before = compacted.each_ref().map(|(topic, _)| removal_offsets(&cluster, topic)[0]);
        files.iter().for_each(|file| fault.apply(&data, &old, file));
        Fault::Deletion.apply(&data, &old, ".lock");
        cluster.start_all();
        trimmed.iter().for_each(|(topic, _)| wait_for_start(&cluster, 1, topic, 2));
        for ((topic, _), before) in compacted.iter().zip(before) {
            let after = removal_offsets(&cluster, topic);
            assert!(after.iter().all(|it| *it >= before), "{fault:?}: {after:?} after {before:?}");
        }
        cluster.wait_until_healthy();
    }
    assert_eq!(read_all(&cluster.bootstrap(), "sole").len(), 3);
    verify(&mut cluster);
}

/// Only a recovery reads `barnabas-active`, which a log gets after each MiB.
#[test]
fn damage_to_the_index_checkpoint_of_a_killed_node_heals() {
    let mut cluster = Cluster::start(&[("log.flush.offset.checkpoint.interval.ms", "100")]);
    cluster.wait_until_healthy();
    let mut cases = Vec::new();
    for (fault, replicas) in FAULTS.into_iter().flat_map(|it| [(it, LEADER), (it, FOLLOWER)]) {
        let topic = format!("led-by-{}-{fault:?}", replicas[0]);
        create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), &topic, &replicas);
        cases.push((topic, fault));
    }
    let old = cluster.directory_of(1).join("old");
    for is_first in [true, false] {
        for (topic, _) in &cases {
            let mut writer = PartitionClient::new(&cluster.bootstrap(), topic);
            for digit in ["0", "1"] {
                writer.write(&[Record::new(digit.repeat(600_000))]);
            }
        }
        fs::create_dir_all(&old).unwrap();
        for (topic, _) in &cases {
            let dir = dir_of(&cluster, 1, topic);
            let old = old.join(topic);
            let read = |dir: &std::path::Path| fs::read(dir.join("barnabas-active")).ok();
            wait_until("a new checkpoint", || {
                read(&dir).filter(|it| Some(it) != read(&old).as_ref())
            });
            if is_first {
                copy(&dir, &old);
            }
        }
    }
    cluster.kill(1);
    for (topic, fault) in &cases {
        fault.apply(&dir_of(&cluster, 1, topic), &old.join(topic), "barnabas-active");
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    for (topic, _) in &cases {
        wait_for_batches(&cluster, topic, &batches(&cluster, 2, topic).unwrap());
        assert_eq!(read_all(&cluster.bootstrap(), topic).len(), 4, "{topic}");
    }
    verify(&mut cluster);
}
