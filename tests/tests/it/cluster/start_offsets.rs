//! Deliberate deletions reach all replicas, but one replica's lost files or wrong config delete nothing.

use std::fs;
use std::time::{Duration, SystemTime};

use protocol_codec::ErrorCode;
use protocol_codec::messages::delete_records;
use protocol_codec::records::BatchBuilder;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs;
use tests::replica::{has_removed, start_offset, wait_for_start};
use tests::runbook::{assign, check_on_every_replica, partitions, read_all};
use tests::schedule::{PartitionClient, Record, now_ms};
use tests::topics::create_topic_on;
use tests::transactions::produce_request;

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
    let _ = cluster.broker(1).process().wait_for_line("default of retention.ms deletes more");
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

const DAY_MS: i64 = 86_400_000;

/// Creates a topic that node 1 leads, and writes one batch with each timestamp.
fn fill_at(cluster: &Cluster, topic: &str, replicas: &[i32], timestamps: &[i64]) {
    create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), topic, replicas);
    timestamps.iter().for_each(|timestamp| write_at(cluster, topic, *timestamp));
}

fn write_at(cluster: &Cluster, topic: &str, timestamp: i64) {
    let request = produce_request(BatchBuilder::new(), (topic, &[0]), &[(timestamp, vec![1])]);
    wait_until("node 1 accepts the record", || {
        let response = Client::connect(&cluster.bootstrap_of(1)).call(9, &request);
        (response.responses[0].partition_responses[0].error_code == 0).then_some(())
    });
}

/// Waits for a whole pass of retention on every node, which lies between two deletions in the new topic `clock`.
fn wait_for_retention(cluster: &Cluster, clock: &str) {
    fill_at(cluster, clock, &NODES, &[]);
    set(cluster, clock, ("cleanup.policy", "delete"));
    set(cluster, clock, ("retention.ms", "1"));
    for end in 1..=2 {
        PartitionClient::new(&cluster.bootstrap(), clock).write(&[Record::new("x")]);
        NODES.into_iter().for_each(|id| wait_until_freed(cluster, id, clock, end - 1));
    }
}

fn wait_until_freed(cluster: &Cluster, id: i32, topic: &str, base_offset: i64) {
    let path = cluster.data_of(id).join(format!("{topic}-0/{:020}.log", base_offset + 1));
    let freed = cluster.data_of(id).join(format!("{topic}-0/{base_offset:020}.log"));
    wait_until(&format!("node {id} deletes a segment of {topic}"), || {
        (path.exists() && !freed.exists()).then_some(())
    });
}

#[test]
fn records_that_arrive_expired_are_kept_for_the_retention_time() {
    let mut cluster = Cluster::start(&[CHECK_OFTEN]);
    cluster.wait_until_healthy();
    let seconds = now_ms() / 1_000;
    fill_at(&cluster, "seconds", &NODES, &[seconds]);
    fill_at(&cluster, "aged", &NODES, &[seconds]);
    // The first record expires with the shorter retention, but shares its segment with one that arrived expired.
    fill_at(&cluster, "mixed", &NODES, &[now_ms() - 3 * DAY_MS, seconds]);
    for topic in ["seconds", "mixed"] {
        set(&cluster, topic, ("retention.ms", &(2 * DAY_MS).to_string()));
    }
    wait_for_retention(&cluster, "before");
    cluster.kill(3);
    cluster.stop_together(&[1, 2]);
    let path = cluster.data_of(1).join(format!("aged-0/{:020}.log", 0));
    let eight_days_ago = SystemTime::now() - Duration::from_hours(8 * 24);
    fs::File::open(path).expect("the record is kept").set_modified(eight_days_ago).unwrap();

    cluster.start_all();
    cluster.wait_until_healthy();
    wait_for_retention(&cluster, "after");
    for id in NODES {
        for topic in ["seconds", "mixed"] {
            let start = wait_until("the replica responds", || start_offset(&cluster, id, topic));
            assert_eq!(start, 0, "{topic} on node {id}");
        }
    }
    // The files of the followers are recent, as after a copy.
    assign(&cluster.bootstrap(), "aged", &[NODES.into()]);
    NODES.into_iter().for_each(|id| wait_until_freed(&cluster, id, "aged", 0));
}

#[test]
fn a_lower_retention_frees_space_at_once_on_replicas_that_have_just_copied_their_log() {
    let mut cluster = Cluster::start(&[CHECK_OFTEN]);
    cluster.wait_until_healthy();
    for topic in ["dynamic", "static"] {
        fill_at(&cluster, topic, &[1], &[now_ms() - 3 * DAY_MS]);
        assign(&cluster.bootstrap(), topic, &[vec![2, 3, 1]]);
    }
    set(&cluster, "dynamic", ("retention.ms", &DAY_MS.to_string()));
    NODES.into_iter().for_each(|id| wait_until_freed(&cluster, id, "dynamic", 0));

    cluster.stop_together(&NODES);
    NODES.into_iter().for_each(|id| cluster.configure(id, "log.retention.hours", "24"));
    cluster.start_all();
    NODES.into_iter().for_each(|id| wait_until_freed(&cluster, id, "static", 0));
}

/// Writes two values of one key to a new topic that node 1 leads. Each gets its own sealed segment.
fn write_two_values(cluster: &Cluster, topic: &str, config: (&str, &str)) {
    fill_at(cluster, topic, &NODES, &[]);
    set(cluster, topic, ("min.cleanable.dirty.ratio", "0"));
    set(cluster, topic, config);
    let mut producer = PartitionClient::new(&cluster.bootstrap(), topic);
    for key in ["a", "a", "b"] {
        producer.write(&[Record::new("x".repeat(600_000)).key(key)]);
    }
}

fn wait_for_compaction(cluster: &Cluster, id: i32, topic: &str) {
    wait_until("the first value is removed", || has_removed(cluster, id, topic, 0).then_some(()));
}

const CLEAN_OFTEN: (&str, &str) = ("log.cleaner.backoff.ms", "50");

#[test]
fn a_broker_whose_file_lacks_the_compact_policy_deletes_no_keys() {
    let mut cluster = Cluster::new(&[SMALL_SEGMENTS, CHECK_OFTEN, CLEAN_OFTEN]);
    [2, 3].into_iter().for_each(|id| cluster.configure(id, "log.cleanup.policy", "compact"));
    cluster.start_all();
    cluster.wait_until_healthy();
    write_two_values(&cluster, "keys", ("retention.ms", "1"));
    wait_for_retention(&cluster, "clock");
    assert_eq!(start_offset(&cluster, 1, "keys"), Some(0));
    wait_for_compaction(&cluster, 2, "keys");
    let report = run_cli(&cluster.bootstrap(), "doctor").failed();
    assert!(report.contains("log.cleanup.policy differs between brokers"), "{report}");

    let _ =
        run_cli(&cluster.bootstrap(), "config set --all-brokers log.cleanup.policy=compact --yes")
            .ok();
    wait_for_compaction(&cluster, 1, "keys");
    assert_eq!(read_all(&cluster.bootstrap(), "keys").len(), 2);
}

#[test]
fn the_dynamic_defaults_of_one_broker_delete_nothing() {
    let cluster = Cluster::start(&[SMALL_SEGMENTS, CHECK_OFTEN, CLEAN_OFTEN]);
    cluster.wait_until_healthy();
    let configure = |id: i32, configs: &[(&str, &str)]| {
        let mut client = Client::connect(&cluster.bootstrap_of(id));
        configs::set(&mut client, (configs::BROKER, &id.to_string()), configs);
    };
    configure(1, &[("log.cleanup.policy", "compact,delete"), ("log.retention.bytes", "0")]);
    write_two_values(&cluster, "events", ("retention.ms", "-1"));
    // The cleaner of node 1 has had its turn once it has compacted a later topic.
    write_two_values(&cluster, "later", ("cleanup.policy", "compact"));
    wait_for_compaction(&cluster, 1, "later");
    wait_for_retention(&cluster, "clock");
    assert_eq!(read_all(&cluster.bootstrap(), "events").len(), 3);

    configure(2, &[("log.retention.bytes", "0")]);
    wait_for_start(&cluster, 1, "events", 3);
}
