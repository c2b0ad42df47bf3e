//! A consumer with librdkafka's defaults, which checks no CRC, never receives damaged bytes.

use std::fs;
use std::path::Path;
use std::time::Duration;

use protocol_codec::messages::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use rdkafka::error::RDKafkaErrorCode;
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::runbook::read_all;
use tests::schedule::{PartitionClient, Record, produce_request};
use tests::topics::{create_topic, create_topic_on};

use super::*;
use crate::commands::run_cli;

const RECORDS: usize = 12;

/// The offset of the damaged batch. Startup reads only the headers of the last ones.
const DAMAGED: usize = 4;

/// A field of a batch, and the position of one of its bytes.
type Field = (&'static str, usize);

const VALUE: Field = ("value", 100);
const BASE_OFFSET: Field = ("base-offset", 6);
const LENGTH: Field = ("length", 11);
const LEADER_EPOCH: Field = ("leader-epoch", 15);

fn value(offset: usize) -> String {
    format!("amount={offset:03} ").repeat(100)
}

/// Writes batches of equal size, and returns their offsets and values.
fn write(bootstrap: &str, topic: &str) -> Vec<(i64, Vec<u8>)> {
    let mut producer = PartitionClient::new(bootstrap, topic);
    (0..RECORDS).map(|it| (producer.write(&[Record::new(value(it))]), value(it).into())).collect()
}

fn segment(data: &Path, topic: &str) -> PathBuf {
    data.join(format!("{topic}-0/{:020}.log", 0))
}

/// Flips a bit of the `DAMAGED` batch, and returns the intact file.
fn flip(data: &Path, (topic, position): Field) -> Vec<u8> {
    let intact = fs::read(segment(data, topic)).unwrap();
    let mut bytes = intact.clone();
    bytes[intact.len() / RECORDS * DAMAGED + position] ^= 2;
    fs::write(segment(data, topic), bytes).unwrap();
    intact
}

/// Consumes `count` records, or until the broker reports corruption. Returns the offsets and values.
fn consume_until_error(bootstrap: &str, topic: &str, count: usize) -> Vec<(i64, Vec<u8>)> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "reader")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Offset(0)).unwrap();
    consumer.assign(&assignment).unwrap();
    let mut records = Vec::new();
    wait_until(&format!("the last record of {topic}, or an error"), || {
        match consumer.poll(Duration::from_millis(100))? {
            Ok(record) => records.push((record.offset(), record.payload().unwrap().to_vec())),
            Err(error) => {
                assert_eq!(error.rdkafka_error_code(), Some(RDKafkaErrorCode::InvalidMessage));
                return Some(());
            }
        }
        (records.len() == count).then_some(())
    });
    records
}

#[test]
fn a_sole_replica_reports_damage_instead_of_serving_it() {
    let node = Node::new();
    let broker = node.start();
    let fields = [VALUE, BASE_OFFSET, LENGTH, LEADER_EPOCH];
    let written = fields.map(|(topic, _)| {
        create_topic(&mut Client::connect(&node.bootstrap()), topic, 1, &[]);
        write(&node.bootstrap(), topic)
    });
    broker.stop();
    let intact = fields.map(|field| flip(&node.data(), field));
    let broker = node.start();
    for ((field, written), intact) in fields.into_iter().zip(written).zip(intact) {
        let consumed = consume_until_error(&node.bootstrap(), field.0, RECORDS);
        // The replica knows the right epoch without a second copy.
        let is_repaired = field == LEADER_EPOCH;
        assert!(consumed == written[..if is_repaired { RECORDS } else { DAMAGED }], "{field:?}");
        assert_eq!(fs::read(segment(&node.data(), field.0)).unwrap() == intact, is_repaired);
    }
    broker.kill();
}

/// The broker verifies the later fetches of this consumer before they arrive.
#[test]
fn a_consumer_that_catches_up_stops_at_the_damage() {
    const BATCHES: usize = 40;
    const INTACT: usize = 30;
    let node = Node::new();
    let broker = node.start();
    create_topic(&mut Client::connect(&node.bootstrap()), TOPIC, 1, &[]);
    let mut producer = PartitionClient::new(&node.bootstrap(), TOPIC);
    let values = (0..BATCHES).map(|it| value(it).repeat(200));
    let written: Vec<_> =
        values.map(|it| (producer.write(&[Record::new(it.clone())]), it.into_bytes())).collect();
    broker.stop();
    let mut bytes = fs::read(segment(&node.data(), TOPIC)).unwrap();
    let position = bytes.len() / BATCHES * INTACT + VALUE.1;
    bytes[position] ^= 2;
    fs::write(segment(&node.data(), TOPIC), bytes).unwrap();
    let broker = node.start();
    assert!(consume_until_error(&node.bootstrap(), TOPIC, BATCHES) == written[..INTACT]);
    broker.kill();
}

#[test]
fn a_consumer_of_a_damaged_leader_receives_the_records_of_another_replica() {
    let mut cluster = Cluster::start(&[]);
    cluster.wait_until_healthy();
    let fields = [VALUE, BASE_OFFSET, LENGTH, LEADER_EPOCH];
    let written = fields.map(|(topic, _)| {
        create_topic_on(&mut Client::connect(&cluster.bootstrap_of(1)), topic, &NODES);
        write(&cluster.bootstrap(), topic)
    });
    // No scrub runs, so node 1 finds the damage only when it reads for a consumer.
    cluster.stop(1);
    let intact = fields.map(|field| flip(&cluster.data_of(1), field));
    cluster.start_all();
    cluster.wait_until_healthy();
    for (((topic, _), written), intact) in fields.into_iter().zip(written).zip(intact) {
        wait_until("node 1 leads again", || {
            let _ = run_cli(&cluster.bootstrap(), &format!("cluster elect {topic}"));
            (cluster.leader(topic, 0, -1) == 1).then_some(())
        });
        let consumed = read_all(&cluster.bootstrap(), topic).into_iter();
        assert!(consumed.map(|it| (it.offset, it.value.unwrap())).eq(written), "{topic}");
        assert!(fs::read(segment(&cluster.data_of(1), topic)).unwrap() == intact, "{topic}");
    }
}

#[test]
fn a_damaged_time_index_returns_no_later_offset() {
    let node = Node::new();
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    let configs = [("index.interval.bytes", "0"), ("internal.segment.bytes", "10000")];
    create_topic(&mut client, TOPIC, 1, &configs);
    let start_ms = tests::schedule::now_ms();
    for offset in 0..RECORDS {
        let mut batch = BatchBuilder::new();
        batch.append(start_ms + offset as i64, None, Some(value(offset).as_bytes()), &[]).unwrap();
        let mut request = produce_request(TOPIC, BatchBuilder::new(), &[Record::new("")]);
        request.topic_data[0].partition_data[0].records =
            Some(Records::Memory(batch.build().unwrap()));
        assert_eq!(client.call(9, &request).responses[0].partition_responses[0].error_code, 0);
    }
    broker.stop();
    let path = segment(&node.data(), TOPIC).with_extension("timeindex");
    let mut index = fs::read(&path).unwrap();
    // The first entry ends with its offset, which changes from 1 to 5.
    index[11] ^= 4;
    fs::write(path, index).unwrap();

    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    for offset in 0..RECORDS as i64 {
        let partitions =
            vec![ListOffsetsPartition { timestamp: start_ms + offset, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
        let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
        assert_eq!(client.call(5, &request).topics[0].partitions[0].offset, offset);
    }
    broker.kill();
}
