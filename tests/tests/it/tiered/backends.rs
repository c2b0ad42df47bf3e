//! The same scenario against each type of object store, and an outage of the store.

use std::process::Command;

use protocol_codec::messages::{delete_topics, describe_configs};
use tests::bucket::{SECRET, TestBucket};
use tests::client::Client;
use tests::cluster::NODES;
use tests::configs::BROKER;
use tests::environment::barnabas_binary;
use tests::tool::output_of;

use super::*;

mod ecosystem;

const KEPT: Partition<'_> = ("kept", 0);
const DELETED: Partition<'_> = ("deleted", 0);

/// Uploads two topics, reads them after their local deletion, deletes one of them, and restores the other on a new node.
fn run_scenario(bucket: &TestBucket) {
    let node = tiered_node(bucket).with("barnabas.log.level", "debug");
    let mut broker = node.start();
    // Only the most recent lines are kept, so the startup is checked separately.
    assert!(!broker.process().output().contains(SECRET));
    let client = &mut Client::connect(&node.bootstrap());
    let mut prefixes = Vec::new();
    for partition in [KEPT, DELETED] {
        prefixes.push(format!("topics/{}/0/", create_tiered_topic(client, partition.0, 1, &[])));
        produce(client, partition, 0..100);
    }
    wait_until_uploaded(client, KEPT, 100);
    produce(client, KEPT, 100..200);
    for (partition, end_offset) in [(KEPT, 200), (DELETED, 100)] {
        wait_until_only_remote(client, partition, end_offset);
        assert_eq!(list_offset(client, partition, EARLIEST), Ok(0));
        assert_records(client, partition, 0..end_offset);
    }
    assert!(prefixes.iter().all(|prefix| !bucket.keys(prefix).is_empty()), "{:?}", bucket.keys(""));

    let topic_names = vec![DELETED.0.into()];
    let request = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(client.call(5, &request).responses[0].error_code, 0);
    bucket.wait_until_empty(&prefixes[1]);

    let configs = describe_broker(client);
    assert!(configs.contains(bucket.url()) && !configs.contains(SECRET), "{configs}");
    assert!(!broker.process().output().contains(SECRET));

    // Garbage collection has waited for a backup, so the bucket has the current metadata.
    broker.kill();
    let new = tiered_node(bucket);
    let _broker = new.start();
    let mut restore = Command::new(barnabas_binary());
    let _ = output_of(restore.args(["restore", bucket.url(), "--yes", "-b", &new.bootstrap()]), "")
        .ok();
    let client = &mut Client::connect(&new.bootstrap());
    wait_until("the restored topic is served", || list_offset(client, KEPT, LATEST).ok());
    produce(client, KEPT, 200..210);
    assert_records(client, KEPT, 0..210);
}

fn describe_broker(client: &mut Client) -> String {
    let resources = vec![describe_configs::DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: "1".into(),
        configuration_keys: None,
    }];
    let request =
        describe_configs::Request { resources, include_synonyms: true, ..Default::default() };
    format!("{:?}", client.call(4, &request))
}

#[test]
fn a_directory_stores_the_history_of_topics() {
    run_scenario(&TestBucket::directory());
}

#[test]
#[ignore = "needs strace; run ./test full"]
fn a_directory_fsyncs_each_object_and_its_directories() {
    let bucket = TestBucket::directory();
    let traces = tempfile::tempdir().unwrap();
    // Each thread gets its own trace file, and each write has its own thread.
    let output = traces.path().join("thread");
    let calls = "trace=fsync,/^rename";
    let strace =
        ["strace", "-D", "-ff", "-y", "--seccomp-bpf", "-e", calls, "-o", output.to_str().unwrap()];
    let node = tiered_node(&bucket).run_by(&strace);
    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    let topic_id = create_tiered_topic(client, KEPT.0, 1, &[]);
    produce(client, KEPT, 0..10);
    wait_until_uploaded(client, KEPT, 10);

    let root = bucket.path().display().to_string();
    let files = std::fs::read_dir(traces.path()).unwrap();
    let mut traces = files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap());
    let trace = traces.find(|trace| trace.contains(&format!("{root}/topics/"))).unwrap();
    let expected = [
        ("fsync(", format!("<{root}/.incomplete/")),
        ("rename", format!("\"{root}/topics/{topic_id}/0/")),
        ("fsync(", format!("<{root}/topics/{topic_id}/0>")),
        ("fsync(", format!("<{root}/topics/{topic_id}>")),
        ("fsync(", format!("<{root}/topics>")),
        ("fsync(", format!("<{root}>")),
    ];
    let mut lines = trace.lines();
    for (call, path) in expected {
        assert!(
            lines.any(|line| line.starts_with(call) && line.contains(&path)),
            "{path}: {trace}"
        );
    }
}

#[test]
#[ignore = "needs Python; run ./test full"]
fn s3_stores_the_history_of_topics() {
    run_scenario(&TestBucket::moto());
}

/// With a timeout of an hour, any step that waits for the frozen store fails the test.
#[test]
#[ignore = "needs Python; run ./test full"]
fn an_outage_delays_only_uploads_and_remote_reads() {
    let bucket = TestBucket::moto();
    let mut cluster = tiered_cluster(&bucket, &[("barnabas.tier.timeout.ms", "3600000")]);
    create_tiered_topic(&mut Client::connect(&cluster.bootstrap_of(1)), KEPT.0, 1, &[]);
    let client = &mut connect_to_leader(&cluster, KEPT);
    produce(client, KEPT, 0..100);
    wait_until_only_remote(client, KEPT, 100);

    bucket.suspend();
    produce(client, KEPT, 100..200);
    cluster.stop_together(&NODES);
    cluster.start_all();
    cluster.wait_until_healthy();
    let leader = cluster.leader(KEPT.0, 0, -1);
    cluster.stop(leader);
    let _ = cluster.leader(KEPT.0, 0, leader);
    let client = &mut connect_to_leader(&cluster, KEPT);
    produce(client, KEPT, 200..300);

    // The fetch waits for longer than `local.retention.ms`, so the local records are due for deletion afterwards.
    let remote = fetch_at(client, KEPT, 0);
    assert_eq!((remote.error_code, remote.log_start_offset), (0, 0));
    assert_eq!(records_of(&remote), []);
    assert_eq!(list_offset(client, KEPT, EARLIEST), Ok(0));
    assert_eq!(list_offset(client, KEPT, LATEST_TIERED), Ok(99));
    assert_records(client, KEPT, 100..300);

    bucket.resume();
    wait_until_only_remote(client, KEPT, 300);
    assert_records(client, KEPT, 0..300);
}
