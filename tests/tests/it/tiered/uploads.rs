//! Uploads, retention across both tiers and DeleteRecords.

use std::fs;
use std::path::Path;

use protocol_codec::messages::{create_partitions, delete_records};
use tests::configs::{self, TOPIC};

use super::*;

/// Sends DeleteRecords and returns the low watermark or the error code.
pub(super) fn delete_records(
    client: &mut Client,
    partition: Partition<'_>,
    offset: i64,
) -> Result<i64, i16> {
    delete_records_within(client, partition, offset, 30_000)
}

fn delete_records_within(
    client: &mut Client,
    partition: Partition<'_>,
    offset: i64,
    timeout_ms: i32,
) -> Result<i64, i16> {
    let partitions =
        vec![delete_records::DeleteRecordsPartition { partition_index: partition.1, offset }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: partition.0.into(), partitions }];
    let mut response = client.call(2, &delete_records::Request { topics, timeout_ms });
    let result = response.topics.remove(0).partitions.remove(0);
    if result.error_code == 0 { Ok(result.low_watermark) } else { Err(result.error_code) }
}

/// Asserts that the log starts exactly at `start`.
fn assert_start(client: &mut Client, partition: Partition<'_>, start: i64) {
    assert_eq!(list_offset(client, partition, EARLIEST), Ok(start));
    let below = fetch_at(client, partition, start - 1);
    assert_eq!(below.error_code, ErrorCode::OffsetOutOfRange.code());
}

fn wait_for_start(client: &mut Client, partition: Partition<'_>, start: i64) {
    wait_until(&format!("{partition:?} starts at {start}"), || {
        list_offset(client, partition, EARLIEST).ok().filter(|offset| *offset >= start)
    });
    assert_start(client, partition, start);
}

/// Deletes the producer snapshots and the indexes of a partition directory, and returns their number.
fn delete_derived_files(directory: &Path) -> usize {
    let is_derived = |path: &Path| {
        path.extension()
            .is_some_and(|it| ["snapshot", "index", "timeindex"].iter().any(|e| it == *e))
    };
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| is_derived(path)).map(|path| fs::remove_file(path).unwrap()).count()
}

#[test]
fn retention_applies_to_both_tiers() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let partition = ("orders", 0);
    let topic_id = create_tiered_topic(client, "orders", 1, &[]);
    // Each range is uploaded only because the idle active segment is rolled.
    for first in [0, 10, 20, 30] {
        produce(client, partition, first..first + 10);
        wait_until_uploaded(client, partition, first + 10);
    }

    // A batch has about 1,150 bytes.
    configs::set(client, (TOPIC, "orders"), &[("retention.bytes", "3000")]);
    wait_for_start(client, partition, 10);
    wait_until_only_remote(client, partition, 30);
    assert_eq!(delete_records(client, partition, 41), Err(ErrorCode::OffsetOutOfRange.code()));
    assert_eq!(delete_records(client, partition, 25), Ok(25));
    assert_eq!(delete_records(client, partition, 5), Ok(25));
    assert_start(client, partition, 25);
    assert_records(client, partition, 25..40);

    configs::set(client, (TOPIC, "orders"), &[("retention.ms", "100")]);
    wait_for_start(client, partition, 40);
    bucket.wait_until_empty(&format!("topics/{topic_id}/"));
    configs::set(client, (TOPIC, "orders"), &[("retention.ms", "-1")]);
    produce(client, partition, 40..50);
    wait_until_uploaded(client, partition, 50);
    assert_start(client, partition, 40);
    assert_records(client, partition, 40..50);

    // Neither DeleteRecords nor retention needs the bucket, and both also delete records that are only local.
    bucket.suspend();
    produce(client, partition, 50..70);
    assert_eq!(delete_records(client, partition, 55), Ok(55));
    assert_records(client, partition, 55..70);
    configs::set(client, (TOPIC, "orders"), &[("retention.ms", "100")]);
    wait_for_start(client, partition, 70);
    configs::set(client, (TOPIC, "orders"), &[("retention.ms", "-1")]);
    produce(client, partition, 70..90);
    assert_eq!(delete_records(client, partition, 75), Ok(75));
    bucket.resume();
    wait_until_only_remote(client, partition, 90);
    assert_start(client, partition, 75);
    assert_records(client, partition, 75..90);
}

#[test]
fn an_existing_topic_is_tiered_without_its_snapshots_and_indexes() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    create_topic(client, "old", 1, &[("segment.ms", "1")]);
    let mut end = 0;
    let directory = node.data().join("old-0");
    wait_until("the log has several segments", || {
        produce(client, ("old", 0), end..end + 20);
        end += 20;
        let names = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
        (names.filter(|path| path.extension().is_some_and(|it| it == "log")).count() > 2)
            .then_some(())
    });
    assert_eq!(delete_records(client, ("old", 0), 5), Ok(5));
    broker.stop();
    assert!(delete_derived_files(&directory) > 0);

    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    configs::set(client, (TOPIC, "old"), TIERED_TOPIC);
    wait_until_only_remote(client, ("old", 0), end);
    assert_start(client, ("old", 0), 5);
    assert_records(client, ("old", 0), 5..end);

    let topic = create_partitions::CreatePartitionsTopic {
        name: "old".into(),
        count: 2,
        assignments: None,
    };
    let request = create_partitions::Request {
        topics: vec![topic],
        timeout_ms: 30_000,
        validate_only: false,
    };
    assert_eq!(client.call(3, &request).results[0].error_code, 0);
    produce(client, ("old", 1), 0..20);
    wait_until_only_remote(client, ("old", 1), 20);
    assert_records(client, ("old", 1), 0..20);
}

#[test]
fn a_kill_during_uploads_loses_no_record_and_leaves_no_orphan() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket).with("barnabas.tier.gc.grace.ms", "100");
    let mut broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let topic_id = create_tiered_topic(client, "killed", 4, &[("segment.ms", "1")]);
    let prefix = format!("topics/{topic_id}/");
    for round in 0..3 {
        let client = &mut Client::connect(&broker.bootstrap());
        let before = bucket.keys(&prefix);
        for index in 0..4 {
            produce(client, ("killed", index), 50 * round..50 * round + 50);
        }
        // Polling without a delay makes it likely that the kill precedes the commit.
        wait_until("an upload has started", || {
            let has_new_key = || bucket.keys(&prefix).iter().any(|key| !before.contains(key));
            (0..200).any(|_| has_new_key()).then_some(())
        });
        broker.kill();
        broker = node.start();
    }
    let client = &mut Client::connect(&broker.bootstrap());
    for index in 0..4 {
        wait_until_only_remote(client, ("killed", index), 150);
        assert_records(client, ("killed", index), 0..150);
        assert_eq!(delete_records(client, ("killed", index), -1), Ok(150));
    }
    bucket.wait_until_empty(&prefix);
}

#[test]
fn deleted_records_stay_deleted_after_a_leader_change_and_a_restart() {
    let bucket = TestBucket::directory();
    let configs = [
        ("default.replication.factor", "3"),
        ("broker.heartbeat.interval.ms", "200"),
        ("broker.session.timeout.ms", "2000"),
    ];
    let mut cluster = tiered_cluster(&bucket, &configs);
    let partition = ("events", 0);
    create_tiered_topic(&mut Client::connect(&cluster.bootstrap_of(1)), "events", 1, &[]);
    let client = &mut connect_to_leader(&cluster, partition);
    produce(client, partition, 0..30);
    wait_until_only_remote(client, partition, 30);
    assert_eq!(delete_records(client, partition, 15), Ok(15));

    let leader = cluster.leader("events", 0, -1);
    cluster.kill(leader);
    let _next = cluster.leader("events", 0, leader);
    let client = &mut connect_to_leader(&cluster, partition);
    assert_start(client, partition, 15);
    produce(client, partition, 30..50);
    wait_until_uploaded(client, partition, 50);

    let running: Vec<i32> = cluster.running().collect();
    running.into_iter().for_each(|id| cluster.kill(id));
    cluster.start_all();
    let client = &mut connect_to_leader(&cluster, partition);
    assert_start(client, partition, 15);
    assert_records(client, partition, 15..50);
}

#[test]
fn delete_records_without_a_controller_logs_the_cause() {
    let bucket = TestBucket::directory();
    let partition = ("orders", 0);
    let mut cluster = tiered_cluster(&bucket, &[]);
    let client = &mut Client::connect(&cluster.bootstrap_of(1));
    tests::topics::create_topic_on(client, partition.0, &[1]);
    configs::set(client, (TOPIC, partition.0), TIERED_TOPIC);
    let client = &mut connect_to_leader(&cluster, partition);
    produce(client, partition, 0..10);
    wait_until_uploaded(client, partition, 10);
    cluster.kill(2);
    cluster.kill(3);
    let result = delete_records_within(client, partition, 5, 100);
    assert_eq!(result, Err(ErrorCode::RequestTimedOut.code()));
    let _ = cluster.broker(1).process().wait_for_line("DeleteRecords failed to advance");
}

#[test]
fn records_that_arrive_expired_are_kept_in_the_bucket_for_the_retention_time() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket);
    let broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    let now_ms = tests::schedule::now_ms();
    for (topic, timestamp) in [("seconds", now_ms / 1_000), ("old", now_ms - 1_800_000)] {
        create_tiered_topic(client, topic, 1, &[("retention.ms", "3600000")]);
        let records: Vec<_> = (0..10).map(|offset| (timestamp, value_at(offset))).collect();
        let _ = client.call(9, &produce_request(BatchBuilder::new(), (topic, &[0]), &records));
        wait_until_only_remote(client, (topic, 0), 10);
    }
    broker.stop();

    let _broker = node.start();
    let client = &mut Client::connect(&node.bootstrap());
    for topic in ["seconds", "old"] {
        configs::set(client, (TOPIC, topic), &[("retention.ms", "600000")]);
    }
    wait_for_start(client, ("old", 0), 10);
    assert_records(client, ("seconds", 0), 0..10);
    configs::set(client, (TOPIC, "seconds"), &[("retention.ms", "100")]);
    wait_for_start(client, ("seconds", 0), 10);
}
