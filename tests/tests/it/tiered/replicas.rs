//! Replicas of tiered partitions: reassignments, lost disks, unclean elections and moves between log directories.

use std::process::Command;

use protocol_codec::messages::alter_partition_reassignments::{
    self, ReassignablePartition, ReassignableTopic,
};
use protocol_codec::messages::alter_replica_log_dirs::{
    self, AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol_codec::messages::elect_leaders;
use protocol_codec::messages::offset_for_leader_epoch::{
    self, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol_codec::records::BatchBuilder;
use tests::bucket::TestBucket;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs;
use tests::environment::barnabas_binary;
use tests::reassignment::{RATE_KEY, replica_size};
use tests::tool::output_of;
use tests::topics::create_topic_on;
use tests::transactions::produce_request;

use super::switching::{DISABLE, set};
use super::{
    EARLIEST, EARLIEST_LOCAL, LATEST, Partition, TIERED_TOPIC, assert_records, connect_to_leader,
    create_tiered_topic, list_offset, produce, tiered_cluster, tiered_node, value_at,
    wait_until_only_remote, wait_until_uploaded,
};

/// The broker config with which a new replica skips all uploaded records.
pub(super) const SKIP_UPLOADS: (&str, &str) = ("follower.fetch.last.tiered.offset.enable", "true");

/// Creates a tiered topic with one partition on `brokers`, and connects to its leader.
pub(super) fn create_on(
    cluster: &Cluster,
    topic: &str,
    brokers: &[i32],
    extra: &[(&str, &str)],
) -> Client {
    let mut client = Client::connect(&cluster.bootstrap_of(brokers[0]));
    create_topic_on(&mut client, topic, brokers);
    let defaults = TIERED_TOPIC.iter().filter(|(key, _)| extra.iter().all(|it| it.0 != *key));
    let all: Vec<_> = defaults.chain(extra).copied().collect();
    configs::set(&mut client, (configs::TOPIC, topic), &all);
    connect_to_leader(cluster, (topic, 0))
}

/// Sends the first batch of an idempotent producer, which has the record at offset 0. Returns its offset.
pub(super) fn send_first_batch(client: &mut Client, (topic, index): Partition<'_>) -> i64 {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let records = [(i64::try_from(now).unwrap(), value_at(0))];
    let request =
        produce_request(BatchBuilder::new().producer(7, 0, 0), (topic, &[index]), &records);
    let result = client.call(9, &request).responses.remove(0).partition_responses.remove(0);
    assert_eq!(result.error_code, 0, "{result:?}");
    result.base_offset
}

/// Asserts that the leader has exactly the records before `end`, and recognizes a retry of the first batch.
pub(super) fn assert_intact(client: &mut Client, partition: Partition<'_>, end: i64) {
    assert_eq!(send_first_batch(client, partition), 0, "the retry is a duplicate");
    assert_eq!(list_offset(client, partition, EARLIEST), Ok(0));
    assert_eq!(list_offset(client, partition, LATEST), Ok(end));
    assert_records(client, partition, 0..end);
}

/// Waits until every running node shows exactly these replicas in the ISR of partition 0.
pub(super) fn wait_for_isr(cluster: &Cluster, topic: &str, replicas: &[i32]) {
    for id in cluster.running() {
        wait_until(&format!("node {id} sees the ISR {replicas:?} for {topic}"), || {
            let isr = cluster.metadata(id, Some(topic))?.topics.pop()?.partitions.pop()?.isr_nodes;
            let is_same = isr.len() == replicas.len() && replicas.iter().all(|it| isr.contains(it));
            is_same.then_some(())
        });
    }
}

/// Reassigns partition 0, and connects to its leader once that is complete.
pub(super) fn reassign(cluster: &Cluster, topic: &str, replicas: &[i32]) -> Client {
    let partition = ReassignablePartition { partition_index: 0, replicas: Some(replicas.to_vec()) };
    let request = alter_partition_reassignments::Request {
        topics: vec![ReassignableTopic { name: topic.into(), partitions: vec![partition] }],
        timeout_ms: 30_000,
        allow_replication_factor_change: true,
    };
    let response = Client::connect(&cluster.bootstrap_of(replicas[0])).call(1, &request);
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    wait_for_isr(cluster, topic, replicas);
    connect_to_leader(cluster, (topic, 0))
}

#[test]
fn new_replicas_copy_only_the_local_tail_and_keep_the_producer_state() {
    let bucket = TestBucket::directory();
    let extra = [("min.insync.replicas", "1"), ("barnabas.tier.max.lag.ms", "100"), SKIP_UPLOADS];
    let mut cluster = tiered_cluster(&bucket, &extra);
    let moved = ("moved", 0);
    let kept = ("kept", 0);
    let mut leader = create_on(&cluster, moved.0, &[1], &[]);
    let _ = create_on(&cluster, kept.0, &[1], &[("local.retention.ms", "-2")]);
    for partition in [moved, kept] {
        assert_eq!(send_first_batch(&mut leader, partition), 0);
        produce(&mut leader, partition, 1..200);
    }
    wait_until_only_remote(&mut leader, moved, 200);
    wait_until_uploaded(&mut leader, kept, 200);
    let size_on = |cluster: &Cluster, id| replica_size(&cluster.bootstrap_of(id), kept.0).unwrap();
    let full_size = size_on(&cluster, 1);
    assert!(full_size > 200 * 100, "the leader has all records locally");

    // Without the store, a new replica copies the leader's local log.
    bucket.suspend();
    let _ = reassign(&cluster, kept.0, &[1, 3]);
    assert_eq!(size_on(&cluster, 3), full_size);
    bucket.resume();

    // With the store, it skips the uploaded records (KIP-1023), which the rate limit would never let through.
    configs::set_for_all_brokers(&mut leader, RATE_KEY, "1");
    assert_intact(&mut reassign(&cluster, kept.0, &[2]), kept, 200);
    assert_eq!(size_on(&cluster, 2), 0);
    configs::set_for_all_brokers(&mut leader, RATE_KEY, "100000000");

    // The old leader has these records only in the bucket.
    let mut leader = reassign(&cluster, moved.0, &[2]);
    assert_intact(&mut leader, moved, 200);
    produce(&mut leader, moved, 200..250);
    produce(&mut reassign(&cluster, moved.0, &[2, 3, 1]), moved, 250..300);

    cluster.stop(3);
    cluster.wipe(3);
    cluster.start_all();
    cluster.wait_until_healthy();
    assert_intact(&mut reassign(&cluster, moved.0, &[3]), moved, 300);
    cluster.stop_together(&NODES);
}

#[test]
fn a_moved_partition_keeps_its_local_retention_when_tiering_is_disabled() {
    let bucket = TestBucket::directory();
    let extra = [("min.insync.replicas", "1"), ("barnabas.tier.max.lag.ms", "100")];
    let cluster = tiered_cluster(&bucket, &extra);
    for (topic, start) in [("unlimited", 0), ("limited", 10)] {
        let partition = (topic, 0);
        let mut leader = create_on(&cluster, topic, &[1], &[]);
        if start > 0 {
            produce(&mut leader, partition, 0..start);
            wait_until_only_remote(&mut leader, partition, start);
        }
        configs::set(&mut leader, (configs::TOPIC, topic), &[("local.retention.ms", "-2")]);
        produce(&mut leader, partition, start..30);
        wait_until_uploaded(&mut leader, partition, 30);

        let mut leader = reassign(&cluster, topic, &[2]);
        assert_eq!(list_offset(&mut leader, partition, EARLIEST_LOCAL), Ok(start));
        set(&cluster, topic, DISABLE);
        assert_records(&mut leader, partition, start..30);
    }
}

/// Elects node 2 after node 1 has stopped.
pub(super) fn elect_uncleanly(cluster: &Cluster, topic: &str) {
    cluster.wait_until_fenced(1);
    let mut elect = Command::new(barnabas_binary());
    elect.args(["cluster", "elect", topic, "--unclean", "--yes", "--bootstrap"]);
    let _ = output_of(elect.arg(cluster.bootstrap_of(2)), "").ok();
}

/// Returns the largest leader epoch up to `leader_epoch`, and its end offset.
fn end_of_epoch(client: &mut Client, topic: &str, leader_epoch: i32) -> (i32, i64) {
    let partitions = vec![OffsetForLeaderPartition { leader_epoch, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopic { topic: topic.into(), partitions }];
    let request = offset_for_leader_epoch::Request { replica_id: -1, topics };
    let found = client.call(4, &request).topics.remove(0).partitions.remove(0);
    (found.leader_epoch, found.end_offset)
}

#[test]
fn an_unclean_leader_continues_with_the_producers_and_epochs_of_the_bucket() {
    let bucket = TestBucket::directory();
    let mut cluster = tiered_cluster(&bucket, &[("min.insync.replicas", "1")]);
    let partition = ("unclean", 0);
    let mut leader = create_on(&cluster, partition.0, &[1, 2], &[]);
    assert_eq!(send_first_batch(&mut leader, partition), 0);
    produce(&mut leader, partition, 1..50);
    cluster.stop(2);
    cluster.stop(1);
    cluster.launch(1);
    cluster.wait_until_serving(1);
    let mut leader = connect_to_leader(&cluster, partition);
    produce(&mut leader, partition, 50..200);
    wait_until_only_remote(&mut leader, partition, 200);
    assert_eq!(end_of_epoch(&mut leader, partition.0, 0), (0, 50));

    // Node 2 can neither fetch nor download the records that it lacks.
    bucket.suspend();
    produce(&mut leader, partition, 200..230);
    cluster.start_all();
    cluster.stop(1);
    cluster.wait_until_fenced(1);
    // `cluster elect` would wait until the new leader serves the partition.
    let elect =
        elect_leaders::Request { election_type: 1, topic_partitions: None, timeout_ms: 30_000 };
    wait_until("node 2 is elected", || {
        let _ = Client::connect(&cluster.bootstrap_of(2)).call(2, &elect);
        let partitions = tests::runbook::partitions(&cluster.bootstrap_of(2), partition.0)?;
        (partitions[0].leader_id == 2).then_some(())
    });
    let _ = cluster.broker(2).process().wait_for_line("the new leader cannot start at the end");
    bucket.resume();
    let mut leader = connect_to_leader(&cluster, partition);
    assert_eq!(list_offset(&mut leader, partition, EARLIEST_LOCAL), Ok(200));
    assert_eq!(end_of_epoch(&mut leader, partition.0, 0), (0, 50));
    assert_intact(&mut leader, partition, 200);

    // The old leader truncates its longer log, and needs no store for that.
    bucket.suspend();
    produce(&mut leader, partition, 200..210);
    cluster.start_all();
    wait_for_isr(&cluster, partition.0, &[1, 2]);
    bucket.resume();
    assert_intact(&mut reassign(&cluster, partition.0, &[1]), partition, 210);
    cluster.stop_together(&NODES);
}

#[test]
fn a_leader_restores_its_lost_epochs_from_the_bucket() {
    let bucket = TestBucket::directory();
    let mut cluster = tiered_cluster(&bucket, &[("min.insync.replicas", "1")]);
    let partition = ("epochs", 0);
    produce(&mut create_on(&cluster, partition.0, &[1], &[]), partition, 0..50);
    cluster.stop(1);
    cluster.start_all();
    let mut leader = connect_to_leader(&cluster, partition);
    produce(&mut leader, partition, 50..200);
    wait_until_only_remote(&mut leader, partition, 200);
    cluster.stop(1);
    std::fs::remove_file(cluster.data_of(1).join("epochs-0/leader-epoch-checkpoint")).unwrap();

    bucket.suspend();
    cluster.start_all();
    let mut leader = connect_to_leader(&cluster, partition);
    produce(&mut leader, partition, 200..210);
    assert_eq!(end_of_epoch(&mut leader, partition.0, 0), (-1, -1), "the leader must not guess");
    let _ = cluster.broker(1).process().wait_for_line("cannot restore the leader epochs");
    bucket.resume();
    wait_until("the leader knows the end of its first epoch", || {
        (end_of_epoch(&mut leader, partition.0, 0) == (0, 50)).then_some(())
    });
    cluster.stop_together(&NODES);
}

#[test]
fn a_move_between_log_directories_keeps_both_tiers() {
    let bucket = TestBucket::directory();
    let node = tiered_node(&bucket).with("log.dirs", "a,b");
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let partition = ("moved", 0);
    let _ = create_tiered_topic(&mut client, partition.0, 1, &[]);
    assert_eq!(send_first_batch(&mut client, partition), 0);
    produce(&mut client, partition, 1..100);
    wait_until_only_remote(&mut client, partition, 100);
    produce(&mut client, partition, 100..120);

    let has_log = |dir: &str| node.scratch().join(dir).join("moved-0").exists();
    let (source, target) = if has_log("a") { ("a", "b") } else { ("b", "a") };
    let topics = vec![AlterReplicaLogDirTopic { name: partition.0.into(), partitions: vec![0] }];
    let path = node.scratch().join(target).to_str().unwrap().into();
    let request =
        alter_replica_log_dirs::Request { dirs: vec![AlterReplicaLogDir { path, topics }] };
    assert_eq!(client.call(2, &request).results[0].partitions[0].error_code, 0);
    wait_until("the log has moved", || (has_log(target) && !has_log(source)).then_some(()));
    produce(&mut client, partition, 120..140);
    wait_until_only_remote(&mut client, partition, 140);
    broker.stop();

    let broker = node.start();
    assert_intact(&mut Client::connect(&broker.bootstrap()), partition, 140);
    broker.stop();
}
