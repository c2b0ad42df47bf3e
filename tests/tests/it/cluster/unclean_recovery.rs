//! Overlapping failures after which no replica is known to be complete (unclean recovery, KIP-966).

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use storage::files::running_marker;
use storage::platform;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::disk::LoopDisk;
use tests::environment::barnabas_binary;
use tests::numbered::NumberedProducer;
use tests::runbook::on_every_replica;
use tests::tool::{ToolOutput, output_of};
use tests::topics::{create_topic, create_topic_on};

const TOPIC: &str = "recovery";

/// Nodes 2 and 3 each lead at least one partition.
const PARTITIONS: i32 = 3;

const RECORDS: usize = 1_000;

fn barnabas(cluster: &Cluster, args: &str) -> ToolOutput {
    let mut command = Command::new(barnabas_binary());
    output_of(command.args(args.split(' ')).args(["--bootstrap", &cluster.bootstrap()]), "")
}

fn produce(load: &mut NumberedProducer) {
    load.produce_until_acked(RECORDS);
    load.finish();
}

fn create_and_produce(cluster: &Cluster) -> NumberedProducer {
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, PARTITIONS, &[]);
    let mut load = NumberedProducer::new(&cluster.bootstrap(), TOPIC, PARTITIONS);
    produce(&mut load);
    load
}

fn start(cluster: &mut Cluster, ids: &[i32]) {
    ids.iter().for_each(|id| cluster.launch(*id));
    ids.iter().for_each(|id| cluster.wait_until_serving(*id));
}

/// Makes the next start of a killed node unclean, as a container restart does.
fn remove_running_marker(cluster: &Cluster, id: i32) {
    running_marker::remove(&cluster.data_of(id)).expect("the marker is removable");
}

/// Node 1 is stopped, node 2 loses power, and node 3 has every record but returns last.
fn power_failure_while_a_node_is_down(min_insync_replicas: &str) {
    let disk = LoopDisk::new(256);
    let mut cluster = Cluster::new(&[("min.insync.replicas", min_insync_replicas)]);
    cluster.move_to(2, &disk.path());
    cluster.start_all();
    let mut load = create_and_produce(&cluster);
    cluster.stop(1);
    produce(&mut load);
    cluster.freeze(2);
    disk.cut_power();
    cluster.kill(2);
    cluster.kill(3);
    remove_running_marker(&cluster, 3);
    disk.restore_power();

    start(&mut cluster, &[1, 2]);
    cluster.wait_until_fenced(3);
    start(&mut cluster, &[3]);
    cluster.wait_until_healthy();
    on_every_replica(&cluster.bootstrap(), TOPIC, |_| load.check(&cluster.bootstrap()));
    cluster.stop_together(&NODES);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_replica_that_lost_power_does_not_replace_an_intact_one() {
    power_failure_while_a_node_is_down("2");
}

#[test]
#[ignore = "needs root; run ./test full"]
fn durability_does_not_depend_on_min_insync_replicas() {
    power_failure_while_a_node_is_down("1");
}

#[test]
fn partitions_recover_after_all_nodes_are_killed_and_one_loses_its_disk() {
    let mut cluster = Cluster::start(&[]);
    let load = create_and_produce(&cluster);
    for id in NODES {
        cluster.freeze(id);
    }
    for id in NODES {
        cluster.kill(id);
        remove_running_marker(&cluster, id);
    }
    cluster.wipe(3);
    // Node 3 registers last, so it is the last member of every ISR.
    cluster.start_all();
    cluster.wait_until_healthy();
    on_every_replica(&cluster.bootstrap(), TOPIC, |_| load.check(&cluster.bootstrap()));
    cluster.stop_together(&NODES);
}

#[test]
#[ignore = "needs Linux 6.8; run ./test full"]
fn killed_nodes_that_kept_their_page_cache_do_not_wait_for_the_third() {
    let probe = tempfile::tempdir().expect("a temporary directory");
    platform::boot_and_mount_id(probe.path()).expect("the running marker needs Linux 6.8");
    let mut cluster = Cluster::start(&[]);
    let mut load = create_and_produce(&cluster);
    cluster.stop(1);
    produce(&mut load);
    cluster.freeze(2);
    cluster.kill(3);
    cluster.kill(2);
    start(&mut cluster, &[1, 2]);
    produce(&mut load);
    load.check(&cluster.bootstrap());
}

/// The pages of a failed writeback read as zeros once the kernel has evicted them. No error is pending here, as after
/// the `syncfs` of another program.
#[test]
#[ignore = "needs Linux 6.8; run ./test full"]
fn a_killed_node_that_has_lost_pages_waits_for_an_intact_one() {
    let mut cluster = Cluster::start(&[]);
    let mut load = create_and_produce(&cluster);
    cluster.stop(1);
    produce(&mut load);
    cluster.freeze(2);
    cluster.kill(3);
    cluster.kill(2);
    for index in 0..PARTITIONS {
        let path = cluster.data_of(2).join(format!("{TOPIC}-{index}/00000000000000000000.log"));
        let segment = File::options().write(true).open(path).unwrap();
        segment.write_all_at(&[0; 16], segment.metadata().unwrap().len() - 16).unwrap();
    }

    start(&mut cluster, &[1, 2]);
    cluster.wait_until_fenced(3);
    start(&mut cluster, &[3]);
    cluster.wait_until_healthy();
    load.check(&cluster.bootstrap());
}

#[test]
fn a_sole_replica_that_returns_empty_recovers_by_an_unclean_election() {
    let mut cluster = Cluster::start(&[
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.num.partitions", "3"),
    ]);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    for topic in ["manual", "allowed"] {
        create_topic_on(&mut client, topic, &[3]);
    }
    let _ =
        barnabas(&cluster, "config set --topic allowed unclean.leader.election.enable=true --yes")
            .ok();
    let _ = cluster.coordinator("creates-the-offsets-topic", -1);
    cluster.wait_until_healthy();
    cluster.kill(3);
    cluster.wipe(3);
    cluster.start_all();

    wait_until("only the topics that need an operator are offline", || {
        let topics = cluster.metadata(3, None)?.topics.into_iter();
        let offline =
            topics.filter(|topic| topic.partitions.iter().any(|partition| partition.leader_id < 0));
        let mut names: Vec<_> = offline.filter_map(|topic| Some(topic.name?.to_string())).collect();
        names.sort();
        (names == ["__consumer_offsets", "manual"]).then_some(())
    });
    let line = cluster.broker(3).process().wait_for_line("Unclean leader election");
    assert!(line.contains("ERROR"), "{line}");
    wait_until("doctor names the command", || {
        let report = barnabas(&cluster, "doctor").stdout;
        let is_named = report.contains("manual-0") && report.contains("cluster elect --unclean");
        (is_named && !report.contains("start the broker")).then_some(())
    });
    let _ = barnabas(&cluster, "cluster elect --unclean --yes").ok();
    cluster.wait_until_healthy();
    for topic in ["manual", "allowed"] {
        let mut load = NumberedProducer::new(&cluster.bootstrap(), topic, 1);
        produce(&mut load);
        load.check(&cluster.bootstrap());
    }
    cluster.stop_together(&NODES);
}

/// Node 1 is out of sync, node 2 starts from an old copy of its disk, and only node 3 has the newest records.
#[test]
fn an_outdated_replica_and_a_restored_one_wait_for_the_third() {
    let mut cluster = Cluster::start(&[("barnabas.durability", "fsync")]);
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, &[3, 2, 1]);
    let mut load = NumberedProducer::new(&cluster.bootstrap(), TOPIC, 1);
    produce(&mut load);
    cluster.stop(2);
    let backup = tempfile::tempdir().unwrap();
    copy_logs(&cluster.data_of(2), backup.path());
    start(&mut cluster, &[2]);
    cluster.wait_until_healthy();
    cluster.stop(1);
    produce(&mut load);
    cluster.freeze(2);
    cluster.kill(3);
    cluster.kill(2);
    remove_running_marker(&cluster, 2);
    std::fs::remove_dir_all(cluster.data_of(2).join(format!("{TOPIC}-0"))).unwrap();
    copy_logs(backup.path(), &cluster.data_of(2));

    start(&mut cluster, &[1, 2]);
    cluster.wait_until_fenced(3);
    start(&mut cluster, &[3]);
    cluster.wait_until_healthy();
    on_every_replica(&cluster.bootstrap(), TOPIC, |_| load.check(&cluster.bootstrap()));
}

/// Copies a log directory without the cluster's metadata.
fn copy_logs(from: &Path, to: &Path) {
    let entries = std::fs::read_dir(from).unwrap().map(|entry| entry.unwrap().path());
    let logs = entries.filter(|path| !path.ends_with("__cluster_metadata-1"));
    let _ = output_of(Command::new("cp").arg("-a").args(logs).arg(to), "").ok();
}

/// Stops both replicas of a recreated topic, the leader last, and removes the leader's folder and the files in `lost`.
fn the_last_leader_loses_its_folder(min_isr: &str, stop: fn(&mut Cluster, i32), lost: &[&str]) {
    let mut cluster = Cluster::start(&[("min.insync.replicas", min_isr)]);
    let create = |cluster: &Cluster| {
        create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, &[3, 2]);
        let mut load = NumberedProducer::new(&cluster.bootstrap(), TOPIC, 1);
        produce(&mut load);
        load
    };
    drop(create(&cluster));
    let _ = barnabas(&cluster, &format!("topic delete {TOPIC} --yes")).ok();
    let load = create(&cluster);
    cluster.stop(2);
    stop(&mut cluster, 3);
    let data = cluster.data_of(3);
    std::fs::remove_dir_all(data.join(format!("{TOPIC}-0"))).unwrap();
    lost.iter().for_each(|name| drop(std::fs::remove_file(data.join(name))));
    // Any later change of the directory hides the removal from the running marker.
    File::create(data.join("notes")).unwrap();

    start(&mut cluster, &[3]);
    start(&mut cluster, &[2]);
    cluster.wait_until_healthy();
    on_every_replica(&cluster.bootstrap(), TOPIC, |_| load.check(&cluster.bootstrap()));
}

#[test]
fn the_folder_of_a_deleted_topic_does_not_hide_a_missing_one() {
    the_last_leader_loses_its_folder("2", Cluster::stop, &[]);
}

#[test]
fn a_folder_that_is_lost_with_its_checkpoint_is_not_new() {
    let checkpoints = ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"];
    the_last_leader_loses_its_folder("1", Cluster::stop, &checkpoints);
}

#[test]
fn a_folder_that_is_lost_before_its_first_checkpoint_is_not_new() {
    the_last_leader_loses_its_folder("2", Cluster::kill, &[]);
}

#[test]
fn a_replica_that_never_had_records_leads_without_the_other_one() {
    let mut cluster = Cluster::start(&[]);
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, &[3, 2]);
    cluster.wait_until_healthy();
    cluster.stop(2);
    cluster.stop(3);
    start(&mut cluster, &[3]);
    assert_eq!(cluster.leader(TOPIC, 0, 2), 3);
}
