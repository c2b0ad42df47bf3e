//! Tiered storage, and the steps that its tests share.
//!
//! [`produce`] derives each record's value from its offset, so that [`assert_records`] can check any range.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use protocol_codec::messages::{fetch, list_offsets};
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, Uuid};
use tests::barnabas::Node;
use tests::bucket::TestBucket;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::topics::create_topic;
use tests::transactions::produce_request;

mod backends;
mod compaction;
mod comparison;
mod findings;
mod lifecycle;
mod mirror;
mod operations;
mod ownership;
mod procedures;
mod producer_state;
mod read;
mod replicas;
mod restore;
mod switching;
mod transactions;
mod uploads;

/// A topic name and a partition index.
type Partition<'a> = (&'a str, i32);

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// Broker configs that make every background task of tiered storage run soon.
const SHORT_INTERVALS: &[(&str, &str)] = &[
    ("remote.log.manager.task.interval.ms", "50"),
    ("remote.log.manager.task.retry.backoff.ms", "50"),
    ("remote.log.manager.task.retry.backoff.max.ms", "200"),
    ("log.retention.check.interval.ms", "50"),
    ("barnabas.tier.backup.interval.ms", "200"),
    ("barnabas.tier.gc.interval.ms", "200"),
    ("barnabas.tier.gc.grace.ms", "500"),
];

/// Topic configs under which all records, including those of the active segment, soon exist only in the bucket.
const TIERED_TOPIC: &[(&str, &str)] =
    &[("remote.storage.enable", "true"), ("retention.ms", "-1"), ("local.retention.ms", "100")];

/// The number of records in each batch of [`produce`].
const BATCH_RECORDS: usize = 10;

/// Returns the broker configs for `bucket` with short intervals, followed by `extra`, which takes precedence.
fn properties<'a>(bucket: &'a TestBucket, extra: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    [&bucket.properties(), SHORT_INTERVALS, extra].concat()
}

/// Returns a stopped single node that uses `bucket`.
fn tiered_node(bucket: &TestBucket) -> Node {
    properties(bucket, &[])
        .into_iter()
        .fold(Node::new(), |node, (key, value)| node.with(key, value))
}

/// Creates a topic on a stopped node while its bucket is disabled, so that the node does not wait for a restore.
fn with_existing_topic(node: Node, topic: &str) -> Node {
    const ENABLE: &str = "remote.log.storage.system.enable";
    let node = node.with(ENABLE, "false");
    let broker = node.start();
    create_topic(&mut Client::connect(&node.bootstrap()), topic, 1, &[]);
    broker.stop();
    node.with(ENABLE, "true")
}

/// Starts three nodes that use `bucket`.
fn tiered_cluster(bucket: &TestBucket, extra: &[(&str, &str)]) -> Cluster {
    Cluster::start(&properties(bucket, extra))
}

/// Creates a topic with [`TIERED_TOPIC`] and `extra`, which takes precedence, and returns its ID.
fn create_tiered_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    extra: &[(&str, &str)],
) -> Uuid {
    let defaults = TIERED_TOPIC.iter().filter(|(key, _)| extra.iter().all(|it| it.0 != *key));
    let configs: Vec<_> = defaults.chain(extra).copied().collect();
    create_topic(client, name, partitions, &configs).topic_id
}

/// Connects to the leader of a partition, once it serves requests.
fn connect_to_leader(cluster: &Cluster, partition: Partition<'_>) -> Client {
    wait_until("the partition has a leader that serves requests", || {
        let leader = cluster.leader(partition.0, usize::try_from(partition.1).unwrap(), -1);
        cluster.running().find(|id| *id == leader)?;
        let mut client = Client::connect(&cluster.bootstrap_of(leader));
        list_offset(&mut client, partition, LATEST).is_ok().then_some(client)
    })
}

/// Returns the 100 bytes that [`produce`] writes at `offset`.
fn value_at(offset: i64) -> Vec<u8> {
    format!("{offset:0100}").into_bytes()
}

/// Appends records with the current time and `acks=all`, and asserts that they get these offsets.
fn produce(client: &mut Client, (topic, index): Partition<'_>, offsets: Range<i64>) {
    for first in offsets.clone().step_by(BATCH_RECORDS) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let record = |offset| (i64::try_from(now).unwrap(), value_at(offset));
        let records: Vec<_> = (first..offsets.end).take(BATCH_RECORDS).map(record).collect();
        let request = produce_request(BatchBuilder::new(), (topic, &[index]), &records);
        let result = client.call(9, &request).responses.remove(0).partition_responses.remove(0);
        assert_eq!((result.error_code, result.base_offset), (0, first), "{result:?}");
    }
}

/// Returns the offset for `timestamp`, or the error code.
fn list_offset(
    client: &mut Client,
    (topic, partition_index): Partition<'_>,
    timestamp: i64,
) -> Result<i64, i16> {
    let partition =
        list_offsets::ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let topics =
        vec![list_offsets::ListOffsetsTopic { name: topic.into(), partitions: vec![partition] }];
    let request =
        list_offsets::Request { replica_id: -1, topics, timeout_ms: 30_000, ..Default::default() };
    let result = client.call(11, &request).topics.remove(0).partitions.remove(0);
    if result.error_code == ErrorCode::None.code() {
        Ok(result.offset)
    } else {
        Err(result.error_code)
    }
}

/// Waits until the bucket has all records before `end_offset`.
fn wait_until_uploaded(client: &mut Client, partition: Partition<'_>, end_offset: i64) {
    wait_until(&format!("{partition:?} is uploaded up to {end_offset}"), || {
        list_offset(client, partition, LATEST_TIERED).ok().filter(|last| last + 1 >= end_offset)
    });
}

/// Waits until the leader has deleted its local copy of all records before `end_offset`.
fn wait_until_only_remote(client: &mut Client, partition: Partition<'_>, end_offset: i64) {
    wait_until(&format!("the local log of {partition:?} starts at {end_offset}"), || {
        list_offset(client, partition, EARLIEST_LOCAL).ok().filter(|start| *start >= end_offset)
    });
}

/// Sends one `read_uncommitted` fetch that waits up to 500 ms for records.
fn fetch_at(
    client: &mut Client,
    (topic, index): Partition<'_>,
    offset: i64,
) -> fetch::PartitionData {
    let partitions = vec![fetch::FetchPartition {
        partition: index,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    }];
    let topics = vec![fetch::FetchTopic { topic: topic.into(), topic_id: Uuid::ZERO, partitions }];
    let request = fetch::Request { max_wait_ms: 500, min_bytes: 1, topics, ..Default::default() };
    client.call(12, &request).responses.remove(0).partitions.remove(0)
}

/// Returns the offsets and values in a fetch response with uncompressed batches.
fn records_of(fetched: &fetch::PartitionData) -> Vec<(i64, Vec<u8>)> {
    let Some(Records::Memory(bytes)) = &fetched.records else { return Vec::new() };
    let mut records = Vec::new();
    // The last batch may be truncated.
    for batch in split_batches(bytes.clone()).map_while(Result::ok) {
        for record in batch.view().records().unwrap().map(Result::unwrap) {
            let offset = batch.header().base_offset + i64::from(record.offset_delta);
            records.push((offset, record.value.unwrap_or_default().to_vec()));
        }
    }
    records
}

/// Asserts that fetches return the records of [`produce`] at these offsets, without a gap, a duplicate or an error.
/// It first waits for a restored leader, which rejects requests until it has its producer state from the bucket.
fn assert_records(client: &mut Client, partition: Partition<'_>, offsets: Range<i64>) {
    let mut next = offsets.start;
    wait_until(&format!("{partition:?} is read up to {}", offsets.end), || {
        let wanted = next..offsets.end;
        let fetched = fetch_at(client, partition, next);
        if next == offsets.start && fetched.error_code == ErrorCode::NotLeaderOrFollower.code() {
            return None;
        }
        assert_eq!(fetched.error_code, ErrorCode::None.code(), "the fetch at offset {next} failed");
        for record in records_of(&fetched).into_iter().filter(|it| wanted.contains(&it.0)) {
            assert_eq!(record, (next, value_at(next)));
            next += 1;
        }
        (next >= offsets.end).then_some(())
    });
}
