//! Only a retry is acknowledged as a duplicate. Other records under its sequence are rejected, and so are the same records
//! in a later transaction.

use protocol_codec::ErrorCode;
use protocol_codec::messages::{delete_records, produce};
use protocol_codec::records::{BatchBuilder, Compression};
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::Cluster;
use tests::coordinator::retry_transient;
use tests::topics::{create_topic, create_topic_on};
use tests::transactions::{Producer, produce_request};

use super::{TOPIC, consumed, latest};

const REUSED: i16 = ErrorCode::UnknownProducerId.code();

/// The timestamps are in the future, so that neither records nor producers expire.
const TIME: i64 = 4_000_000_000_000;
const FUTURE_TIMESTAMPS: (&str, &str) =
    ("log.message.timestamp.after.max.ms", "9223372036854775807");

/// Returns the first batch of an idempotent producer. Its records are `step_ms` apart.
fn idempotent(compression: Compression, step_ms: i64, last_value: &[u8]) -> produce::Request {
    let batch = BatchBuilder::new().producer(7, 0, 0).compression(compression, None);
    let records = [(TIME, vec![1; 100]), (TIME + step_ms, last_value.to_vec())];
    produce_request(batch, (TOPIC, &[0]), &records)
}

fn send(client: &mut Client, request: &produce::Request) -> i16 {
    retry_transient(|| client.call(9, request).responses[0].partition_responses[0].error_code)
}

fn delete_two_records(client: &mut Client) {
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset: 2 }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let deleted = client.call(2, &delete_records::Request { topics, timeout_ms: 30_000 });
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 2);
}

/// Sends the idempotent batch, its retries, and other records in its place.
#[track_caller]
fn assert_only_retries_are_acknowledged(client: &mut Client) {
    for (compression, step_ms) in [(Compression::None, 0), (Compression::Gzip, 900)] {
        assert_eq!(send(client, &idempotent(compression, step_ms, b"100")), 0);
        assert_eq!(send(client, &idempotent(compression, step_ms, b"900")), REUSED);
    }
}

#[test]
fn other_records_under_an_old_sequence_are_rejected_after_restarts() {
    // The second topic config changes the batch before it is stored.
    let rewriting = [("message.timestamp.type", "LogAppendTime"), ("compression.type", "zstd")];
    for configs in [&[][..], &rewriting] {
        let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
        let broker = node.start();
        let mut client = Client::connect(&broker.bootstrap());
        let _ = create_topic(&mut client, TOPIC, 1, configs);
        assert_only_retries_are_acknowledged(&mut client);
        broker.kill();

        let broker = node.start();
        assert_only_retries_are_acknowledged(&mut Client::connect(&broker.bootstrap()));
        broker.stop();

        let broker = node.start();
        let mut client = Client::connect(&broker.bootstrap());
        assert_only_retries_are_acknowledged(&mut client);
        assert_eq!(latest(&mut client, 0), 2);
    }
}

#[test]
fn other_records_under_an_old_sequence_are_rejected_after_a_failover() {
    let mut cluster = Cluster::start(&[FUTURE_TIMESTAMPS]);
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    create_topic_on(&mut client, TOPIC, &[1, 2, 3]);
    assert_eq!(cluster.leader(TOPIC, 0, -1), 1);
    assert_only_retries_are_acknowledged(&mut client);
    cluster.stop(1);
    let mut client = Client::connect(&cluster.bootstrap_of(cluster.leader(TOPIC, 0, 1)));
    assert_only_retries_are_acknowledged(&mut client);
    assert_eq!(latest(&mut client, 0), 2);
}

#[test]
fn the_timestamp_identifies_the_retry_of_deleted_records() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let original = idempotent(Compression::None, 0, b"100");
    assert_eq!(send(&mut client, &original), 0);
    delete_two_records(&mut client);

    assert_eq!(send(&mut client, &original), 0);
    assert_eq!(send(&mut client, &idempotent(Compression::None, 900, b"100")), 0);
    assert_eq!(send(&mut client, &idempotent(Compression::None, 3_600_000, b"900")), REUSED);
    assert_eq!(latest(&mut client, 0), 2);
}

/// A producer snapshot stores no timestamp above that of the last batch.
#[test]
fn deleted_records_with_falling_timestamps_can_be_retried_after_a_restart() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let batch = |sequence: i32, time: i64, value: u8| {
        let builder = BatchBuilder::new().producer(7, 0, sequence);
        produce_request(builder, (TOPIC, &[0]), &[(time, vec![value])])
    };
    let originals = [batch(0, TIME + 3_600_000, 0), batch(1, TIME, 1)];
    assert_eq!(originals.each_ref().map(|request| send(&mut client, request)), [0, 0]);
    delete_two_records(&mut client);
    broker.stop();

    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    assert_eq!(originals.each_ref().map(|request| send(&mut client, request)), [0, 0]);
    assert_eq!(send(&mut client, &batch(1, TIME + 3_600_000, 9)), REUSED);
    assert_eq!(latest(&mut client, 0), 2);
}

#[test]
fn a_later_transaction_cannot_repeat_the_batch_of_an_earlier_one() {
    let node = Node::new().with(FUTURE_TIMESTAMPS.0, FUTURE_TIMESTAMPS.1);
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, TOPIC, 1, &[]);
    let mut producer = Producer::start(&mut client, "payments");
    let record = || (TIME, b"v".to_vec());
    let aborted = producer.records((TOPIC, &[0]), &[record()]);
    let longer = producer.records((TOPIC, &[0]), &[record(), record()]);
    assert_eq!(producer.add_partition(&mut client, 3, TOPIC), 0);
    assert_eq!(producer.append(&mut client, 9, TOPIC, &[record()]), 0);
    assert_eq!(send(&mut client, &aborted), 0, "a retry within the transaction");
    assert_eq!(producer.end(&mut client, 3, false), 0);

    assert_eq!(retry_transient(|| producer.add_partition(&mut client, 3, TOPIC)), 0);
    assert_eq!([&aborted, &longer].map(|request| send(&mut client, request)), [REUSED; 2]);
    let open = producer.records((TOPIC, &[0]), &[record()]);
    assert_eq!(send(&mut client, &open), 0);
    broker.stop();

    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    assert_eq!([&aborted, &open].map(|request| send(&mut client, request)), [REUSED, 0]);
    assert_eq!(retry_transient(|| producer.end(&mut client, 3, true)), 0);
    assert_eq!(consumed(&mut client, 1), [2]);
}
