//! Deliberate deletions reach all replicas, but one replica's lost files or wrong config delete nothing.

use std::fs;

use protocol_codec::ErrorCode;
use protocol_codec::messages::delete_records;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs;
use tests::replica::{start_offset, wait_for_start};
use tests::runbook::{check_on_every_replica, partitions, read_all};
use tests::schedule::{PartitionClient, Record};
use tests::topics::create_topic_on;

use crate::commands::run_cli;

/// Creates a topic with three records, each in its own segment.
fn fill(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, topic, replicas);
    let mut producer = PartitionClient::new(&cluster.bootstrap(), topic);
    for digit in ["0", "1", "2"] {
        producer.write(&[Record::new(digit.repeat(600_000))]);
    }
}

const SMALL_SEGMENTS: (&str, &str) = ("log.segment.bytes", "1048576");

const CHECK_OFTEN: (&str, &str) = ("log.retention.check.interval.ms", "50");

fn set(cluster: &Cluster, topic: &str, config: (&str, &str)) {
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    configs::set(&mut client, (configs::TOPIC, topic), &[config]);
}

/// Lowering the retention while a broker is down is the usual response to a full disk.
#[test]
fn a_replica_that_has_missed_a_purge_does_not_undo_it() {
    let mut cluster = Cluster::start(&[SMALL_SEGMENTS, CHECK_OFTEN]);
    cluster.wait_until_healthy();
    // With two replicas, no other follower sees the purge.
    let topics = [("three", &[1, 2, 3][..]), ("pair", &[1, 3])];
    topics.iter().for_each(|(topic, replicas)| fill(&cluster, topic, replicas));
    set(&cluster, "pair", ("min.insync.replicas", "1"));
    cluster.stop(3);
    for (topic, _) in topics {
        set(&cluster, topic, ("retention.ms", "1"));
        wait_for_start(&cluster, 1, topic, 3);
        set(&cluster, topic, ("retention.ms", "-1"));
    }
    cluster.start_all();
    for (topic, _) in topics {
        wait_for_start(&cluster, 3, topic, 3);
        PartitionClient::new(&cluster.bootstrap(), topic).write(&[Record::new("new")]);
        let kept = read_all(&cluster.bootstrap(), topic);
        assert_eq!(kept.len(), 1, "{topic}");
        check_on_every_replica(&cluster.bootstrap(), topic, &kept);
    }
}

#[test]
fn a_replica_that_has_missed_a_deletion_applies_it_after_the_others_have_restarted() {
    let mut cluster = Cluster::start(&[SMALL_SEGMENTS]);
    cluster.wait_until_healthy();
    fill(&cluster, "trimmed", &NODES);
    let expected = read_all(&cluster.bootstrap(), "trimmed").split_off(2);
    cluster.stop(3);
    assert_eq!(trim(&cluster, "trimmed", 2, 30_000), 0);
    cluster.stop_together(&[1, 2]);
    cluster.start_all();
    wait_for_start(&cluster, 3, "trimmed", 2);
    check_on_every_replica(&cluster.bootstrap(), "trimmed", &expected);
}

#[test]
fn deleted_records_stay_deleted_when_all_replicas_crash() {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_until_healthy();
    fill(&cluster, "trimmed", &NODES);
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset: 2 }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: "trimmed".into(), partitions }];
    let request = delete_records::Request { topics, timeout_ms: 30_000 };
    let response = Client::connect(&cluster.bootstrap_of(1)).call(2, &request);
    assert_eq!(response.topics[0].partitions[0].low_watermark, 2, "{response:?}");
    NODES.into_iter().for_each(|id| cluster.kill(id));

    // The former leader stays offline.
    [2, 3].into_iter().for_each(|id| cluster.launch(id));
    for id in [2, 3] {
        cluster.wait_until_serving(id);
        let start = wait_until("the replica responds", || start_offset(&cluster, id, "trimmed"));
        assert_eq!(start, 2, "node {id}");
    }
}

/// Sends DeleteRecords for partition 0 to its leader, and returns the error code.
pub(super) fn trim(cluster: &Cluster, topic: &str, offset: i64, timeout_ms: i32) -> i16 {
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: topic.into(), partitions }];
    let mut client = Client::connect(&cluster.bootstrap_of(cluster.leader(topic, 0, -1)));
    client.call(2, &delete_records::Request { topics, timeout_ms }).topics[0].partitions[0]
        .error_code
}

#[test]
fn a_deletion_succeeds_only_after_the_eligible_leader_replicas_have_applied_it() {
    let mut cluster = Cluster::start(&[("min.insync.replicas", "2")]);
    cluster.wait_until_healthy();
    fill(&cluster, "pair", &[1, 2]);
    cluster.stop(2);
    wait_until("node 2 has left the ISR", || {
        partitions(&cluster.bootstrap_of(1), "pair").filter(|it| it[0].isr_nodes == [1])
    });
    let code = trim(&cluster, "pair", 2, 1_000);
    assert_eq!(ErrorCode::from_code(code), Some(ErrorCode::RequestTimedOut));
    let report = run_cli(&cluster.bootstrap_of(1), "doctor").failed();
    assert!(report.contains("DeleteRecords times out"), "{report}");
    cluster.start_all();
    assert_eq!(trim(&cluster, "pair", 2, 30_000), 0);
    assert_eq!(start_offset(&cluster, 2, "pair"), Some(2));
}

#[test]
fn a_replica_without_a_middle_segment_is_repaired() {
    let mut cluster = Cluster::start(&[SMALL_SEGMENTS]);
    cluster.wait_until_healthy();
    fill(&cluster, "gap", &NODES);
    let expected = read_all(&cluster.bootstrap(), "gap");
    let dir = cluster.data_of(2).join("gap-0");
    let name = format!("{:020}.log", 1);
    wait_until("the segment has a checksum", || {
        fs::read_to_string(dir.join("barnabas-sealed")).ok().filter(|text| text.contains(&name))
    });
    cluster.stop(2);
    fs::remove_file(dir.join(&name)).unwrap();
    cluster.start_all();
    let _ = cluster.broker(2).process().wait_for_line("Repaired a damaged segment");
    cluster.wait_until_healthy();
    check_on_every_replica(&cluster.bootstrap(), "gap", &expected);
}

#[test]
fn a_static_retention_applies_only_once_most_brokers_have_it() {
    let mut cluster = Cluster::new(&[SMALL_SEGMENTS, CHECK_OFTEN]);
    let short = |cluster: &mut Cluster, id| cluster.configure(id, "log.retention.ms", "1");
    short(&mut cluster, 1);
    cluster.start_all();
    cluster.wait_until_healthy();
    fill(&cluster, "orders", &NODES);
    // The deletion of this topic's records shows that the retention has run.
    fill(&cluster, "later", &NODES);
    set(&cluster, "later", ("retention.ms", "1"));
    wait_for_start(&cluster, 1, "later", 3);
    assert_eq!(read_all(&cluster.bootstrap(), "orders").len(), 3);
    let _ = cluster.broker(1).process().wait_for_line("static default of retention.ms is lower");
    let report = run_cli(&cluster.bootstrap(), "doctor").failed();
    assert!(report.contains("log.retention.ms differs between brokers"), "{report}");

    for id in [2, 3] {
        cluster.stop(id);
        short(&mut cluster, id);
        cluster.start_all();
        wait_for_start(&cluster, 1, "orders", 3);
    }
    wait_until("doctor finds no problem", || {
        run_cli(&cluster.bootstrap(), "doctor").success.then_some(())
    });
}
