//! A node whose directories were replaced or restored from a backup rejoins without an operator.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use tests::cluster::{Cluster, NODES};
use tests::files::copy;
use tests::tool::kcat;

use super::{create_topic, others, wait_for_topic};
use crate::commands::run_cli;

const TOPIC: &str = "orders";

/// Writes one record to each of the three partitions.
fn produce(cluster: &Cluster, value: &str) {
    for partition in 0..3 {
        let arguments = format!("-P -t {TOPIC} -p {partition} -X acks=all");
        let _ = kcat(&cluster.bootstrap(), &arguments, &format!("{value}\n"));
    }
}

/// Starts a cluster whose topic has the record `first` in every replica.
fn filled(properties: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::start(properties);
    create_topic(&cluster, 1, TOPIC);
    NODES.into_iter().for_each(|id| wait_for_topic(&cluster, id, TOPIC));
    cluster.wait_until_healthy();
    produce(&cluster, "first");
    cluster
}

/// Checks that node `id` is a full voter and replica: the cluster needs it while another node is down.
fn assert_rejoined(cluster: &mut Cluster, id: i32, records: &str) {
    cluster.wait_until_healthy();
    let stopped = others(id)[0];
    cluster.stop(stopped);
    let _ = run_cli(&cluster.bootstrap_of(id), "topic create later -r 2").ok();
    for partition in 0..3 {
        let arguments = format!("-C -q -e -t {TOPIC} -p {partition}");
        assert_eq!(kcat(&cluster.bootstrap_of(id), &arguments, ""), records);
    }
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn replacing_the_first_log_dir_keeps_other_replicas() {
    let mut cluster = filled(&[("log.dirs", "a,b")]);
    cluster.stop(3);
    let directory = cluster.directory_of(3).to_owned();
    let mut segments = (0..3).map(|p| directory.join(format!("b/{TOPIC}-{p}/{:020}.log", 0)));
    let segment = segments.find(|path| path.exists()).expect("b has a replica");
    // The open file keeps its inode number from being reused.
    let before = fs::File::open(&segment).unwrap();
    fs::remove_dir_all(directory.join("a")).unwrap();
    produce(&cluster, "second");
    cluster.start_all();
    assert_rejoined(&mut cluster, 3, "first\nsecond\n");
    assert_eq!(fs::metadata(&segment).unwrap().ino(), before.metadata().unwrap().ino());
}

/// This happens if a replica is recreated during the failure of its directory, and has not caught up before the repair.
#[test]
#[ignore = "needs kcat; run ./test full"]
fn a_second_log_that_is_ahead_of_the_assigned_one_needs_no_operator() {
    let mut cluster = filled(&[("log.dirs", "a,b")]);
    cluster.stop(3);
    produce(&cluster, "second");
    cluster.stop(1);
    let folders =
        |id| ["a", "b"].map(|dir| cluster.directory_of(id).join(format!("{dir}/{TOPIC}-0")));
    let ahead = folders(1).into_iter().find(|path| path.exists()).unwrap();
    copy(&ahead, &folders(3).into_iter().find(|path| !path.exists()).unwrap());
    cluster.start_all();
    let _ = cluster.broker(3).process().wait_for_line("it is also in");
    assert_rejoined(&mut cluster, 3, "first\nsecond\n");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn replacing_the_only_log_dir_keeps_separate_metadata() {
    let mut cluster = filled(&[("metadata.log.dir", "metadata")]);
    cluster.stop(3);
    cluster.wipe(3);
    cluster.start_all();
    assert_rejoined(&mut cluster, 3, "first\n");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn node_rejoins_after_its_metadata_is_removed() {
    let mut cluster = filled(&[]);
    cluster.stop(3);
    fs::remove_dir_all(cluster.directory_of(3).join("data/__cluster_metadata-1")).unwrap();
    cluster.start_all();
    assert_rejoined(&mut cluster, 3, "first\n");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn nodes_that_all_lost_their_metadata_do_not_create_a_new_cluster() {
    let mut cluster = filled(&[("log.dirs", "a,b")]);
    cluster.stop_together(&NODES);
    let rename = |cluster: &Cluster, id, from: &str, to: &str| {
        let directory = cluster.directory_of(id);
        fs::rename(directory.join(from), directory.join(to)).unwrap();
    };
    for id in NODES {
        rename(&cluster, id, "a", "unmounted");
        cluster.launch(id);
    }
    for id in NODES {
        let _ =
            cluster.broker(id).process().wait_for_line("no controller has the cluster metadata");
    }
    for id in NODES {
        cluster.kill(id);
        rename(&cluster, id, "a", "mount-point");
        rename(&cluster, id, "unmounted", "a");
    }
    cluster.start_all();
    assert_rejoined(&mut cluster, 3, "first\n");
}

/// Backs up a follower of the metadata quorum with `back_up`, writes more, and restores the backup.
fn rejoins_after_restore(back_up: impl Fn(&mut Cluster, i32, &dyn Fn())) {
    let mut cluster = filled(&[]);
    let id = others(cluster.active_controller(-1))[0];
    let [data, backup] = ["data", "backup"].map(|name| cluster.directory_of(id).join(name));
    back_up(&mut cluster, id, &|| copy(&data, &backup));
    cluster.wait_until_healthy();
    produce(&cluster, "second");
    create_topic(&cluster, id, "newer");
    cluster.kill(id);
    cluster.wipe(id);
    copy(&backup, &data);
    cluster.start_all();
    let _ = cluster.broker(id).process().wait_for_line("The restored metadata is up to date");
    wait_for_topic(&cluster, id, "newer");
    assert_rejoined(&mut cluster, id, "first\nsecond\n");
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn a_node_rejoins_from_a_backup_taken_after_clean_shutdown() {
    rejoins_after_restore(|cluster, id, copy| {
        cluster.stop(id);
        copy();
        cluster.start_all();
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn a_node_rejoins_from_a_backup_taken_while_it_ran() {
    rejoins_after_restore(|cluster, id, copy| {
        cluster.freeze(id);
        copy();
        cluster.thaw(id);
    });
}
