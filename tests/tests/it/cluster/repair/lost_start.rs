//! The first segments of a log are lost, for example because an operator has deleted them to free space.

use std::fs;

use tests::cluster::{Cluster, NODES, wait_until};
use tests::replica::{start_offset, wait_for_start};
use tests::runbook::{partitions, read_all};

use super::{RECORDS, batches, create, dir_of, wait_for_checksums, write};
use crate::cluster::start_offsets::trim;
use crate::commands::run_cli;

/// Starts a cluster with these topics, and stops it.
fn stopped_with(topics: &[(&str, &[i32])]) -> Cluster {
    let mut cluster = Cluster::start(&[("min.insync.replicas", "1")]);
    cluster.wait_until_healthy();
    let owned: Vec<_> = topics.iter().map(|(name, ids)| ((*name).to_owned(), *ids)).collect();
    create(&cluster, &owned, &[]);
    topics.iter().for_each(|(topic, _)| write(&cluster, topic, 0..RECORDS));
    for (topic, ids) in topics {
        ids.iter().for_each(|id| wait_for_checksums(&cluster, *id, topic));
    }
    cluster.stop(1);
    cluster
}

/// Deletes all files of the segments at the offsets 0 and 4.
fn delete_start(cluster: &Cluster, id: i32, topic: &str) {
    for entry in fs::read_dir(dir_of(cluster, id, topic)).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if [0, 4].iter().any(|base| name.starts_with(&format!("{base:020}"))) {
            fs::remove_file(entry.path()).unwrap();
        }
    }
}

#[test]
fn a_replica_that_has_lost_its_first_segments_deletes_nothing_elsewhere() {
    let mut cluster = stopped_with(&[("pair", &[1, 2]), ("trimmed", &[1, 2]), ("inside", &[1, 2])]);
    let expected = batches(&cluster, 2, "pair");
    assert_eq!(trim(&cluster, "trimmed", 8, 30_000), 0);
    assert_eq!(trim(&cluster, "inside", 2, 30_000), 0);
    ["pair", "trimmed", "inside"].into_iter().for_each(|topic| delete_start(&cluster, 1, topic));
    // Node 1 restarts twice while its only source is offline.
    cluster.stop(2);
    cluster.launch(1);
    cluster.wait_until_serving(1);
    cluster.stop(1);
    cluster.start_all();
    wait_until("node 1 has all records", || {
        (batches(&cluster, 1, "pair") == expected).then_some(())
    });
    wait_for_start(&cluster, 1, "trimmed", 8);
    cluster.wait_until_healthy();
    wait_until("doctor finds no problem", || {
        run_cli(&cluster.bootstrap(), "doctor").success.then_some(())
    });
    cluster.stop(2);
    assert_eq!(read_all(&cluster.bootstrap_of(1), "pair").len(), RECORDS);
    assert_eq!(read_all(&cluster.bootstrap_of(1), "trimmed").len(), RECORDS - 8);
    assert_eq!(read_all(&cluster.bootstrap_of(1), "inside").len(), RECORDS - 2);
}

#[test]
fn a_log_starts_after_the_segments_that_every_replica_has_lost() {
    let topics = [("sole", &[1][..]), ("all", &NODES), ("most", &NODES)];
    let mut cluster = stopped_with(&topics);
    cluster.stop_together(&[2, 3]);
    for (topic, ids) in [("sole", &[1][..]), ("all", &NODES), ("most", &[2, 3])] {
        ids.iter().for_each(|id| delete_start(&cluster, *id, topic));
    }
    // Node 1 has the only copy of the first records of `most`, so its absence must not count as their loss.
    [2, 3].into_iter().for_each(|id| cluster.launch(id));
    [2, 3].into_iter().for_each(|id| cluster.wait_until_serving(id));
    wait_until("a damaged replica leads", || {
        partitions(&cluster.bootstrap_of(2), "most").filter(|it| it[0].leader_id > 1)
    });
    cluster.start_all();
    for (topic, ids) in &topics[..2] {
        ids.iter().for_each(|id| wait_for_start(&cluster, *id, topic, 8));
        assert_eq!(read_all(&cluster.bootstrap(), topic).len(), RECORDS - 8);
    }
    assert_eq!(read_all(&cluster.bootstrap(), "most").len(), RECORDS);
    wait_until("doctor finds no problem", || {
        run_cli(&cluster.bootstrap(), "doctor").success.then_some(())
    });
    assert_eq!(NODES.map(|id| start_offset(&cluster, id, "most")), [Some(0); 3]);
}
