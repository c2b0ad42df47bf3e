//! Round-trip tests of the producer, the consumer and group membership.

use broker_client::cluster::{Route, Seed, SendTo};
use broker_client::{ClientConfig, Security};
use broker_server::run::testing::TestNode;
use node_common::address::Address;
use protocol_codec::messages::create_topics::{self, CreatableTopic, CreatableTopicConfig};
use protocol_codec::messages::{create_partitions, delete_topics};
use protocol_codec::records::compression::DecompressError;
use protocol_codec::records::{BatchBuilder, Compression, Header};
use protocol_codec::wire::Records;

use super::group::Member;
use super::*;
use crate::producer::{Acks, Producer, ProducerConfig, ProducerRecord};

const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

async fn cluster(node: &TestNode) -> Cluster {
    cluster_with(node, ClientConfig::default()).await
}

async fn cluster_with(node: &TestNode, config: ClientConfig) -> Cluster {
    let address = Address::new(node.address().ip().to_string(), node.address().port());
    let seed = Seed { address, security: Security::default() };
    Cluster::connect(&[seed], Route::Advertised, config).await.unwrap()
}

async fn create(cluster: &Cluster, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some((*value).into()),
    };
    let topic = CreatableTopic {
        name: topic.into(),
        num_partitions: partitions,
        replication_factor: 1,
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    let request =
        create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let response = cluster.send(SendTo::Controller, &request).await.unwrap();
    assert_eq!(response.topics[0].error_code, 0);
}

fn config(compression: Compression) -> ProducerConfig {
    ProducerConfig {
        acks: Acks::All,
        compression,
        compression_level: None,
        delivery_timeout: RETRY_TIMEOUT,
    }
}

/// Produces each number as both the value and the timestamp of a record.
async fn produce(
    cluster: &Cluster,
    topic: &str,
    numbers: std::ops::Range<i64>,
    config: ProducerConfig,
) {
    let mut producer = Producer::open(cluster, topic, config).await.unwrap();
    let count = u64::try_from(numbers.end - numbers.start).unwrap();
    for number in numbers {
        let value = format!("{number:0>1000}");
        let header = Header { key: b"number", value: Some(value.as_bytes()) };
        let record = ProducerRecord {
            partition: None,
            timestamp_ms: number,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[header],
        };
        producer.send(&record).await.unwrap();
    }
    let written = producer.finish().await.unwrap();
    assert_eq!(written.iter().map(|partition| partition.records).sum::<u64>(), count);
    assert_eq!(producer.acknowledged(), count);
}

/// Returns the sorted numbers of the records in the range.
async fn read(cluster: &Cluster, topic: &str, from: Position, until: Position) -> Vec<i64> {
    let topic = Topic::find(cluster, topic).await.unwrap();
    let isolation = Isolation::ReadCommitted;
    let positions = |position| topic.leaders.keys().map(|id| (*id, position)).collect::<Vec<_>>();
    let from = find(cluster, &topic, &positions(from), isolation).await.unwrap();
    let until = find(cluster, &topic, &positions(until), isolation).await.unwrap();
    let ranges = from
        .iter()
        .map(|(id, from)| (*id, FetchRange { from: *from, until: until.get(id).copied() }));
    let mut consumer = Consumer::new(cluster, topic.clone(), ranges, isolation, RETRY_TIMEOUT);
    let mut numbers = Vec::new();
    while let Some(fetched) = consumer.next().await.unwrap() {
        for mut records in fetched.iter().map(|(_, partition)| partition.records()) {
            while let Some(record) = records.next_record().unwrap() {
                assert_eq!({ record.headers }.next().unwrap().value, record.value);
                let value = std::str::from_utf8(record.value.unwrap()).unwrap();
                assert_eq!(value.parse(), Ok(record.timestamp_ms));
                numbers.push(record.timestamp_ms);
            }
        }
    }
    numbers.sort_unstable();
    numbers
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_reads_between_any_two_positions() {
    let node = TestNode::start(&[]).await;
    let cluster = cluster(&node).await;
    create(&cluster, "plain", 3, &[]).await;
    produce(&cluster, "plain", 0..5000, config(Compression::None)).await;
    let all: Vec<i64> = (0..5000).collect();
    assert_eq!(read(&cluster, "plain", Position::Start, Position::End).await, all);
    assert_eq!(read(&cluster, "plain", Position::Shift(-1), Position::End).await.len(), 3);
    assert_eq!(read(&cluster, "plain", Position::Offset(7), Position::Offset(9)).await.len(), 6);
    assert!(read(&cluster, "plain", Position::End, Position::End).await.is_empty());

    // Batches that exceed `max.message.bytes` are split until they fit.
    create(&cluster, "small", 1, &[("max.message.bytes", "20000")]).await;
    for (codec, numbers) in
        [Compression::None, Compression::Gzip].into_iter().zip([0..1000, 1000..2000])
    {
        produce(&cluster, "small", numbers, config(codec)).await;
    }
    let some: Vec<i64> = (500..1500).collect();
    assert_eq!(read(&cluster, "small", Position::Time(500), Position::Time(1500)).await, some);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn range_beyond_the_log_end_fails_unless_its_records_arrive() {
    let node = TestNode::start(&[]).await;
    let cluster = cluster(&node).await;
    for (name, isolation) in [("a", Isolation::ReadCommitted), ("b", Isolation::ReadUncommitted)] {
        create(&cluster, name, 1, &[]).await;
        produce(&cluster, name, 0..2, config(Compression::None)).await;
        let topic = Topic::find(&cluster, name).await.unwrap();
        let open = |until, timeout| {
            let ranges = [(0, FetchRange { from: 2, until })];
            Consumer::new(&cluster, topic.clone(), ranges, isolation, timeout)
        };

        let mut expired = open(Some(3), Duration::ZERO);
        // The timeout may not have expired at the first error.
        let error = expired.next().await.and(expired.next().await).unwrap_err().to_string();
        assert!(error.contains("has the end offset 2 instead of 3"), "{error}");

        let mut unbounded = open(None, Duration::ZERO);
        unbounded.next().await.unwrap();
        assert_eq!(unbounded.stall(), None);

        let mut waiting = open(Some(3), RETRY_TIMEOUT);
        waiting.next().await.unwrap();
        assert!(waiting.stall().is_some());
        produce(&cluster, name, 2..3, config(Compression::None)).await;
        let mut ends = Vec::new();
        while let Some(fetched) = waiting.next().await.unwrap() {
            ends.extend(fetched.iter().map(|(_, records)| records.next_offset));
        }
        assert_eq!(ends, [3]);
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_that_ends_early_does_not_stall_the_others() {
    let node = TestNode::start(&[]).await;
    let cluster = cluster(&node).await;
    create(&cluster, "plain", 2, &[]).await;
    produce(&cluster, "plain", 0..1, config(Compression::None)).await;
    let topic = Topic::find(&cluster, "plain").await.unwrap();
    let ranges = [0, 1].map(|index| (index, FetchRange { from: 0, until: Some(1) }));
    let isolation = Isolation::ReadCommitted;
    let mut consumer = Consumer::new(&cluster, topic, ranges, isolation, RETRY_TIMEOUT);
    assert_eq!(consumer.next().await.unwrap().unwrap().len(), 1);
    assert_eq!(consumer.stall(), None);
    consumer.next().await.unwrap();
    assert!(consumer.stall().is_some());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_reports_errors() {
    let node = TestNode::start(&["auto.create.topics.enable=false"]).await;
    let cluster = cluster(&node).await;
    let open = Producer::open(&cluster, "missing", config(Compression::None)).await;
    assert_eq!(open.unwrap_err().to_string(), "there is no topic missing");
    create(&cluster, "small", 1, &[("max.message.bytes", "100")]).await;
    let mut producer = Producer::open(&cluster, "small", config(Compression::None)).await.unwrap();
    let value = [0; 200];
    let mut record = ProducerRecord {
        partition: Some(1),
        timestamp_ms: 0,
        key: None,
        value: Some(&value),
        headers: &[],
    };
    let error = producer.send(&record).await.unwrap_err().to_string();
    assert_eq!(error, "small has no partition 1; it has partition 0 only");
    record.partition = Some(0);
    producer.send(&record).await.unwrap();
    let error = producer.finish().await.unwrap_err().to_string();
    assert!(error.starts_with("partition 0: "), "{error}");
    // Later sends return the same error.
    assert_eq!(producer.send(&record).await.unwrap_err().to_string(), error);
    node.stop().await;
}

fn named(topic: &str) -> Subscription {
    Subscription::Names(vec![topic.to_owned()])
}

fn indexes(member: &Member) -> Vec<i32> {
    member.partitions().iter().map(|entry| entry.partition).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn group_members_split_partitions_and_resume_from_commits() {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]).await;
    let cluster = cluster(&node).await;
    create(&cluster, "shared", 3, &[]).await;
    let first = Member::join(&cluster, "castle", &named("shared")).await.unwrap();
    assert_eq!(indexes(&first), [0, 1, 2]);
    assert_eq!(first.committed().await.unwrap(), BTreeMap::new());
    let topic = Topic::find(&cluster, "shared").await.unwrap();
    let offsets = BTreeMap::from([(TopicPartition::new("shared", 2), 7)]);
    first.commit(&[topic], &offsets).await.unwrap();
    let other = async {
        first.wait_for_rebalance().await;
        first.rejoin().await.unwrap()
    };
    let shared = named("shared");
    let second_cluster = self::cluster(&node).await;
    let (first, second) = tokio::join!(other, Member::join(&second_cluster, "castle", &shared));
    let second = second.unwrap();
    let mut assigned = [indexes(&first), indexes(&second)].concat();
    assigned.sort_unstable();
    assert_eq!(assigned, [0, 1, 2]);
    assert_eq!(first.partitions().len().abs_diff(second.partitions().len()), 1);
    first.leave().await.unwrap();
    second.leave().await.unwrap();
    let later = Member::join(&cluster, "castle", &named("shared")).await.unwrap();
    assert_eq!(later.committed().await.unwrap(), offsets);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn added_partitions_are_consumed() {
    let node = TestNode::start(&["group.initial.rebalance.delay.ms=0"]).await;
    let metadata_age_max = Duration::from_millis(20);
    let config = ClientConfig { metadata_age_max, ..Default::default() };
    let cluster = cluster_with(&node, config.clone()).await;
    create(&cluster, "growing", 1, &[]).await;
    let topic = Topic::find(&cluster, "growing").await.unwrap();
    let end = [(0, FetchRange { from: 0, until: None })];
    let consumer = Consumer::new(&cluster, topic, end, Isolation::default(), RETRY_TIMEOUT);
    let mut consumer = consumer.following().with_new_partitions();
    let member_cluster = cluster_with(&node, config).await;
    let member = Member::join(&member_cluster, "castle", &named("growing")).await.unwrap();
    assert_eq!(indexes(&member), [0]);

    let topic = create_partitions::CreatePartitionsTopic {
        name: "growing".into(),
        count: 3,
        assignments: None,
    };
    let request = create_partitions::Request { topics: vec![topic], ..Default::default() };
    assert_eq!(cluster.send(SendTo::Any, &request).await.unwrap().results[0].error_code, 0);
    // The member is the group leader, so it must detect the new partitions itself.
    member.wait_for_rebalance().await;
    assert_eq!(indexes(&member.rejoin().await.unwrap()), [0, 1, 2]);
    let mut producer =
        Producer::open(&cluster, "growing", self::config(Compression::None)).await.unwrap();
    let record = ProducerRecord {
        partition: Some(2),
        timestamp_ms: 0,
        key: None,
        value: Some(b"new"),
        headers: &[],
    };
    producer.send(&record).await.unwrap();
    producer.finish().await.unwrap();
    let fetched = loop {
        if let Some((_, fetched)) = consumer.next().await.unwrap().unwrap().pop() {
            break fetched;
        }
    };
    assert_eq!((fetched.partition, fetched.next_offset), (2, 1));
    node.stop().await;
}

#[test]
fn decompression_limit_stops_the_reader() {
    let batch = |base_offset| {
        let mut batch = BatchBuilder::new().base_offset(base_offset);
        batch = batch.compression(Compression::Zstd, None);
        batch.append(0, None, Some(&[0; 1_000]), &[]).unwrap();
        batch.build().unwrap()
    };
    let both = [batch(0), batch(1)].concat();
    let read = |from, limit| {
        let records = Some(Records::Memory(both.clone().into()));
        let data = PartitionData { records, ..Default::default() };
        let fetched = Fetched::read(data, (from, None), Isolation::default()).unwrap();
        let mut records = fetched.records_within(limit);
        let mut offsets = Vec::new();
        loop {
            match records.next_record() {
                Ok(Some(record)) => offsets.push(record.offset),
                Ok(None) => return (offsets, false),
                Err(UnreadableRecords::Decompress(DecompressError::TooLarge { .. })) => {
                    return (offsets, true);
                }
                Err(error) => panic!("{error}"),
            }
        }
    };
    assert_eq!(read(0, 10_000), (vec![0, 1], false));
    assert_eq!(read(0, 1_500), (vec![0], true));
    assert_eq!(read(1, 1_500), (vec![1], false));
    assert_eq!(read(0, 500), (vec![], true));
}

#[test]
fn records_that_span_decompression_windows_are_read_intact() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    // The sizes of the first record move the length prefix of the second one across the end of a 64 KiB window.
    for kind in [Compression::None, Gzip, Snappy, Lz4, Zstd] {
        for first in 65_515..65_530 {
            let values = [vec![1; first], vec![2; 200_000], vec![], vec![3; 9]];
            let mut batch = BatchBuilder::new().compression(kind, None);
            for value in &values {
                batch.append(0, None, Some(value), &[]).unwrap();
            }
            let records = Some(Records::Memory(batch.build().unwrap()));
            let data = PartitionData { records, ..Default::default() };
            let fetched = Fetched::read(data, (1, Some(3)), Isolation::default()).unwrap();
            let mut records = fetched.records();
            for value in &values[1..3] {
                assert!(
                    records.next_record().unwrap().unwrap().value == Some(value),
                    "{kind:?} {first}"
                );
            }
            assert!(records.next_record().unwrap().is_none());
        }
    }
}

async fn delete(cluster: &Cluster, topic: &str) {
    /// The last version that takes only topic names.
    const BY_NAME: i16 = 5;
    let topic_names = vec![topic.into()];
    let request = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    let response = cluster.send_up_to(BY_NAME, SendTo::Controller, &request).await.unwrap();
    assert_eq!(response.responses[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn following_consumer_fails_when_topic_is_deleted() {
    let node = TestNode::start(&["auto.create.topics.enable=false"]).await;
    let cluster = cluster(&node).await;
    let follow = async |topic: &str| {
        create(&cluster, topic, 1, &[]).await;
        produce(&cluster, topic, 0..10, config(Compression::None)).await;
        let topic = Topic::find(&cluster, topic).await.unwrap();
        let ranges = [(0, FetchRange { from: 0, until: None })];
        let isolation = Isolation::default();
        let mut consumer =
            Consumer::new(&cluster, topic, ranges, isolation, RETRY_TIMEOUT).following();
        assert_eq!(consumer.next().await.unwrap().unwrap().len(), 1);
        consumer
    };
    let replaced = follow("replaced").await;
    let gone = follow("gone").await;
    delete(&cluster, "replaced").await;
    create(&cluster, "replaced", 1, &[]).await;
    produce(&cluster, "replaced", 0..20, config(Compression::None)).await;
    delete(&cluster, "gone").await;
    for (mut consumer, reason) in [(replaced, "recreated"), (gone, "there is no topic gone")] {
        let error = loop {
            match consumer.next().await {
                Ok(fetched) => assert!(fetched.unwrap().is_empty()),
                Err(error) => break error.to_string(),
            }
        };
        assert!(error.contains(reason), "{error}");
    }
    node.stop().await;
}
