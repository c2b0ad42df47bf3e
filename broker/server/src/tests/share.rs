//! Wire-level tests of share group members on one node: sessions, lock release on disconnect, and persisted state.

mod edge_cases;
mod key_order;

use std::time::{Duration, Instant};

use broker_client::{Client, ClientConfig};
use broker_coordinator::share::coordinator::event::StateRequest;
use broker_coordinator::share::key::ShareKey;
use bytes::Bytes;
use controller::image::configs::ConfigResource;
use node_common::address::Address;
use node_common::internal_topics::SHARE_STATE_TOPIC;
use protocol_codec::messages::{
    create_topics, incremental_alter_configs, produce, share_acknowledge, share_fetch,
    write_txn_markers,
};
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, Offset, Uuid};

use crate::run::testing::TestNode;
use broker_data_plane::share::persister;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

fn connect(node: &TestNode) -> Client {
    let address = Address::new("127.0.0.1", node.address().port());
    Client::connect(address, ClientConfig::default())
}

/// Creates a topic with one partition, which the group consumes from offset 0.
async fn topic(node: &TestNode, client: &Client) -> Uuid {
    let topic_id = create(client, "t").await;
    let initialize = StateRequest::Initialize { state_epoch: 1, start_offset: 0 };
    persister::change(node.broker().share_context(), &key(topic_id), &initialize).await.unwrap();
    topic_id
}

async fn create(client: &Client, name: &str) -> Uuid {
    let topic = create_topics::CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let create = create_topics::Request { topics: vec![topic], ..Default::default() };
    client.call(7, &create).await.unwrap().topics[0].topic_id
}

fn key(topic_id: Uuid) -> ShareKey {
    ShareKey { group: "g".into(), topic_id, partition: 0 }
}

async fn produce(client: &Client, values: std::ops::Range<i32>) {
    append(client, BatchBuilder::new(), values).await;
}

async fn append(client: &Client, mut batch: BatchBuilder, values: std::ops::Range<i32>) {
    for value in values {
        batch.append(1_700_000_000_000, None, Some(value.to_string().as_bytes()), &[]).unwrap();
    }
    let records = Some(Records::Memory(batch.build().unwrap()));
    let partition_data = vec![produce::PartitionProduceData { index: 0, records }];
    let topic =
        produce::TopicProduceData { name: "t".into(), partition_data, ..Default::default() };
    let topic_data = vec![topic];
    let request = produce::Request {
        transactional_id: Some("id".into()),
        acks: -1,
        timeout_ms: 10_000,
        topic_data,
    };
    // The last version in which leaders need not add partitions to the transaction.
    let response = client.call(11, &request).await.unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

struct Member {
    client: Client,
    id: &'static str,
    epoch: i32,
    topic_id: Uuid,
}

/// First offset, last offset, deliveries.
type AcquiredRange = (i64, i64, i16);

impl Member {
    fn new(node: &TestNode, id: &'static str, topic_id: Uuid) -> Self {
        Self { client: connect(node), id, epoch: 0, topic_id }
    }

    async fn fetch(
        &mut self,
        max_records: i32,
        acks: &[(i64, i64, i8)],
    ) -> share_fetch::PartitionData {
        let batches = acks.iter().map(|(first, last, kind)| share_fetch::AcknowledgementBatch {
            first_offset: *first,
            last_offset: *last,
            acknowledge_types: vec![*kind],
        });
        let partition = share_fetch::FetchPartition {
            partition_index: 0,
            acknowledgement_batches: batches.collect(),
        };
        let request = share_fetch::Request {
            group_id: Some("g".into()),
            member_id: Some(self.id.into()),
            share_session_epoch: self.epoch,
            // Longer than the client's timeout, so a missed wake-up fails the test.
            max_wait_ms: 600_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records,
            batch_size: max_records,
            share_acquire_mode: 1,
            topics: vec![share_fetch::FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let response = self.client.call(2, &request).await.unwrap();
        assert_eq!(response.error_code, 0);
        assert_eq!(response.acquisition_lock_timeout_ms, 30_000);
        self.epoch += 1;
        response.responses[0].partitions[0].clone()
    }

    async fn get(&mut self, max_records: i32, acks: &[(i64, i64, i8)]) -> Vec<AcquiredRange> {
        let data = self.fetch(max_records, acks).await;
        assert_eq!((data.error_code, data.acknowledge_error_code), (0, 0));
        let ranges = data.acquired_records.iter();
        ranges.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
    }

    async fn acknowledge(&mut self, epoch: i32, first: i64, last: i64, kind: i8) -> ErrorCode {
        let batch = share_acknowledge::AcknowledgementBatch {
            first_offset: first,
            last_offset: last,
            acknowledge_types: vec![kind],
        };
        let partition = share_acknowledge::AcknowledgePartition {
            partition_index: 0,
            acknowledgement_batches: vec![batch],
        };
        let request = share_acknowledge::Request {
            group_id: Some("g".into()),
            member_id: Some(self.id.into()),
            share_session_epoch: epoch,
            topics: vec![share_acknowledge::AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let response = self.client.call(2, &request).await.unwrap();
        let code = match response.responses.first() {
            Some(topic) => topic.partitions[0].error_code,
            None => response.error_code,
        };
        self.epoch += 1;
        ErrorCode::from_code(code).unwrap()
    }
}

/// Returns the number of batches and the first offset.
fn batches(records: Option<&Records>) -> (usize, i64) {
    let Some(Records::Memory(bytes)) = records else { panic!("no records") };
    let batches: Vec<_> = split_batches(Bytes::clone(bytes)).map(Result::unwrap).collect();
    (batches.len(), batches[0].header().base_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_delivered_exclusively_until_accepted() {
    let node = TestNode::start(&[
        "share.coordinator.state.topic.num.partitions=1",
        "share.coordinator.state.topic.segment.bytes=7777777",
        "share.coordinator.state.topic.min.isr=1",
    ])
    .await;
    let client = connect(&node);
    let topic_id = topic(&node, &client).await;
    for batch in 0..3 {
        produce(&client, batch * 10..batch * 10 + 10).await;
    }
    let mut a = Member::new(&node, "a", topic_id);
    let mut b = Member::new(&node, "b", topic_id);
    let data = a.fetch(12, &[]).await;
    assert_eq!(batches(data.records.as_ref()), (2, 0), "only the batches with acquired records");
    assert_eq!(b.get(100, &[]).await, [(12, 29, 1)]);
    assert_eq!(b.acknowledge(b.epoch, 0, 0, ACCEPT).await, ErrorCode::InvalidRecordState);
    assert_eq!(b.acknowledge(7, 12, 12, ACCEPT).await, ErrorCode::InvalidShareSessionEpoch);
    b.epoch -= 1;
    assert_eq!(b.acknowledge(b.epoch, 12, 29, ACCEPT).await, ErrorCode::None);

    // A waiting fetch gets the records that the other member releases.
    assert_eq!(a.acknowledge(a.epoch, 0, 4, ACCEPT).await, ErrorCode::None);
    let (waiting, released) =
        tokio::join!(b.get(100, &[]), async { a.acknowledge(a.epoch, 5, 6, RELEASE).await });
    assert_eq!((waiting, released), (vec![(5, 6, 2)], ErrorCode::None));

    // Closing a connection releases the records of its members.
    let gone = std::mem::replace(&mut a.client, connect(&node));
    drop(gone);
    assert_eq!(b.get(100, &[(5, 6, ACCEPT)]).await, [(7, 11, 2)]);
    assert_eq!(b.acknowledge(-1, 7, 10, ACCEPT).await, ErrorCode::None);

    let summary =
        persister::summarize(node.broker().share_context(), &key(topic_id)).await.unwrap();
    assert_eq!((summary.start_offset, summary.complete_count), (11, 18));
    // The group has no sessions left, and the lag is the one released record.
    let metrics = node.broker().metrics().scrape(Instant::now(), usize::MAX);
    let lag = r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="t"} 1"#;
    assert!(metrics.lines().any(|line| line == lag), "{metrics}");

    let image = node.broker().image();
    let topic = image.topics.by_name(SHARE_STATE_TOPIC).unwrap();
    assert_eq!(topic.partition_count(), 1);
    let set = |name| image.configs.value(&ConfigResource::topic(SHARE_STATE_TOPIC), name).cloned();
    assert_eq!(set("segment.bytes").as_deref(), Some("7777777"));
    assert_eq!(set("min.insync.replicas").as_deref(), Some("1"));
    node.stop().await;
}

/// The group's config resource type and name.
const GROUP: (i8, &str) = (32, "g");

async fn configure(client: &Client, (resource_type, name): (i8, &str), entries: &[(&str, &str)]) {
    let configs = entries.iter().map(|(name, value)| incremental_alter_configs::AlterableConfig {
        name: (*name).into(),
        config_operation: 0,
        value: Some((*value).into()),
    });
    let resource = incremental_alter_configs::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: configs.collect(),
    };
    let resources = vec![resource];
    let request = incremental_alter_configs::Request { resources, validate_only: false };
    let response = client.call(1, &request).await.unwrap();
    assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses[0].error_message);
}

/// Waits for the first batch of a dead-letter topic.
async fn first_dlq_batch(node: &TestNode, topic: &str) -> Bytes {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let dlq = node.broker().replicas().partition(topic, 0);
        let dlq = dlq.and_then(|partition| partition.log().cloned());
        if let Some(log) = dlq.filter(|log| log.high_watermark() > Offset::ZERO) {
            return log.read(Offset::ZERO, 1, Offset::MAX, true).unwrap().to_bytes().unwrap();
        }
        assert!(Instant::now() < deadline, "no DLQ record was written");
        tokio::task::yield_now().await;
    }
}

async fn abort(client: &Client, producer_id: i64) {
    let marker = write_txn_markers::WritableTxnMarker {
        producer_id,
        transaction_result: false,
        topics: vec![write_txn_markers::WritableTxnMarkerTopic {
            name: "t".into(),
            partition_indexes: vec![0],
        }],
        ..Default::default()
    };
    let request = write_txn_markers::Request { markers: vec![marker] };
    let response = client.call(1, &request).await.unwrap();
    assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn archived_record_is_written_to_dlq() {
    let node = TestNode::start(&[
        "share.coordinator.state.topic.num.partitions=1",
        "transaction.partition.verification.enable=false",
        "errors.deadletterqueue.auto.create.topics.enable=true",
        "errors.deadletterqueue.topic.name.prefix=lost.",
    ])
    .await;
    let client = connect(&node);
    configure(
        &client,
        GROUP,
        &[
            ("share.auto.offset.reset", "earliest"),
            ("share.isolation.level", "read_committed"),
            ("share.delivery.count.limit", "2"),
            ("errors.deadletterqueue.topic.name", "lost.letters"),
            ("errors.deadletterqueue.copy.record.enable", "true"),
        ],
    )
    .await;
    let topic_id = topic(&node, &client).await;
    let initialize = StateRequest::Initialize { state_epoch: 2, start_offset: -1 };
    persister::change(node.broker().share_context(), &key(topic_id), &initialize).await.unwrap();
    append(&client, BatchBuilder::new().producer(77, 0, 0).transactional(true), 0..3).await;
    abort(&client, 77).await;
    produce(&client, 3..5).await;

    let mut member = Member::new(&node, "a", topic_id);
    assert_eq!(member.get(10, &[]).await, [(4, 5, 1)], "aborted records are not delivered");
    let acks = [(4, 4, ACCEPT), (5, 5, RELEASE)];
    assert_eq!(member.get(10, &acks).await, [(5, 5, 2)]);
    assert_eq!(member.acknowledge(member.epoch, 5, 5, RELEASE).await, ErrorCode::None);

    let batch =
        split_batches(first_dlq_batch(&node, "lost.letters").await).next().unwrap().unwrap();
    let record = batch.view().records().unwrap().next().unwrap().unwrap();
    assert_eq!(record.value, Some(&b"4"[..]));
    let header = |name: &str| {
        let mut headers = record.headers;
        headers.find(|header| header.key == name.as_bytes()).and_then(|header| header.value)
    };
    assert_eq!(header("__dlq.errors.offset"), Some(&b"5"[..]));
    assert_eq!(header("__dlq.errors.delivery.count"), Some(&b"2"[..]));
    let cause = b"Offset delivery count exceeded the threshold.";
    assert_eq!(header("__dlq.errors.message"), Some(&cause[..]));
    node.stop().await;
}
