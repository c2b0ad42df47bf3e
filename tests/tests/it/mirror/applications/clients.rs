//! The Kafka clients of the applications. Each runs until it is asked to stop, and panics after an unexpected error.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::thread::park_timeout;
use std::time::Duration;

use protocol_codec::messages::share_fetch::PartitionData;
use protocol_codec::records::{BatchBuilder, split_batches};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::OwnedMessage;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message};
use tests::client::Client;
use tests::coordinator::{GROUP_KEY_TYPE, wait_for_coordinator};
use tests::process::TEST_TIMEOUT;
use tests::registry::{avro_record, framed};
use tests::schedule::{Record, produce_request};
use tests::share_member::{Acknowledge, ShareMember};

use super::application::{Endpoints, Kind, PARTITIONS, Shared};
use crate::mirror::assert_contains;

/// The only field of the Avro schema that the applications use.
pub(super) const FIELD: &str = "profile";

const PAUSE: Duration = Duration::from_millis(100);
const SLOW_PAUSE: Duration = Duration::from_secs(8);

pub(super) fn run(kind: Kind, shared: &Shared, endpoints: &Endpoints) {
    match kind {
        Kind::Producer => produce(shared, endpoints, None),
        Kind::SchemaProducer => {
            let subject = format!("/subjects/{}-value", shared.topic);
            let id = endpoints.registry.post(&subject, &avro_record(FIELD)).id();
            produce(shared, endpoints, Some(id));
        }
        Kind::SlowProducer => produce_slowly(shared, endpoints),
        Kind::Group(protocol) => consume(shared, endpoints, protocol),
        Kind::ShareGroup => consume_shared(shared, endpoints),
        Kind::ExactlyOnce(output) => copy(shared, endpoints, output),
    }
}

fn config(shared: &Shared, endpoints: &Endpoints) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", &endpoints.bootstrap).set("client.id", shared.name);
    config
}

/// Keeps the error of a failed delivery.
#[derive(Default)]
struct Deliveries(Mutex<Option<KafkaError>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            *self.0.lock().unwrap() = Some(error.clone());
        }
    }
}

fn produce(shared: &Shared, endpoints: &Endpoints, schema_id: Option<i32>) {
    let mut config = config(shared, endpoints);
    config.set("enable.idempotence", "true");
    let producer: BaseProducer<_> = config.create_with_context(Deliveries::default()).unwrap();
    while shared.is_running() {
        let number = shared.count();
        let text = format!("{} {number}", shared.name);
        let value = match schema_id {
            // Avro writes the length of a short string as one zigzag-encoded byte.
            Some(id) => framed(id, &[&[2 * text.len() as u8], text.as_bytes()].concat()),
            None => text.clone().into_bytes(),
        };
        let record = BaseRecord::<(), _>::to(shared.topic).payload(&value);
        producer.send(record.partition((number % PARTITIONS) as i32)).unwrap();
        producer.flush(TEST_TIMEOUT).unwrap();
        assert_eq!(*producer.context().0.lock().unwrap(), None, "{text}");
        shared.note(text);
        park_timeout(PAUSE);
    }
}

/// Uses the wire client, because librdkafka does not report a retriable error.
fn produce_slowly(shared: &Shared, endpoints: &Endpoints) {
    let mut client = Client::connect(&endpoints.bootstrap).named(shared.name);
    while shared.is_running() {
        let text = format!("{} {}", shared.name, shared.count());
        let request = produce_request(shared.topic, BatchBuilder::new(), &[Record::new(&text)]);
        if client.call(9, &request).responses[0].partition_responses[0].error_code == 0 {
            shared.note(text);
            park_timeout(SLOW_PAUSE);
        } else {
            shared.rejections.fetch_add(1, Ordering::Relaxed);
            park_timeout(PAUSE);
        }
    }
}

/// A lost offset makes the group repeat its topic.
fn join(shared: &Shared, endpoints: &Endpoints, protocol: &str) -> BaseConsumer {
    let mut config = config(shared, endpoints);
    config.set("group.id", shared.name).set("group.protocol", protocol);
    config.set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&[shared.topic]).unwrap();
    consumer
}

/// Returns the records that have arrived during a pause.
fn receive(consumer: &BaseConsumer) -> Vec<OwnedMessage> {
    park_timeout(PAUSE);
    let next = || Some(consumer.poll(Duration::from_millis(1))?.unwrap().detach());
    std::iter::from_fn(next).collect()
}

fn text(value: Option<&[u8]>) -> String {
    String::from_utf8(value.unwrap().to_vec()).unwrap()
}

fn consume(shared: &Shared, endpoints: &Endpoints, protocol: &str) {
    let consumer = join(shared, endpoints, protocol);
    let mut resolved = BTreeSet::new();
    while shared.is_running() {
        let messages = receive(&consumer);
        for message in &messages {
            let mut value = message.payload();
            if let Some(&[0, a, b, c, d, _length, ref rest @ ..]) = value {
                let id = i32::from_be_bytes([a, b, c, d]);
                if resolved.insert(id) {
                    let found = endpoints.registry.get(&format!("/schemas/ids/{id}")).ok();
                    assert_contains(&found["schema"], FIELD);
                }
                value = Some(rest);
            }
            shared.note(text(value));
        }
        if !messages.is_empty() {
            consumer.commit_consumer_state(CommitMode::Sync).unwrap();
        }
    }
}

fn consume_shared(shared: &Shared, endpoints: &Endpoints) {
    let connect = || Client::connect(&endpoints.bootstrap).named(shared.name);
    let mut coordinator = connect();
    wait_for_coordinator(&mut coordinator, GROUP_KEY_TYPE, shared.name);
    let mut member = ShareMember::join(&mut coordinator, connect(), shared.topic, 0);
    while shared.is_running() {
        let response = member.fetch(Acknowledge::Accept);
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            note_acquired(shared, partition);
        }
        member.heartbeat(&mut coordinator);
        park_timeout(PAUSE);
    }
    member.leave(&mut coordinator);
}

fn note_acquired(shared: &Shared, partition: &PartitionData) {
    let bytes = partition.records.as_ref().and_then(|records| records.in_memory()).cloned();
    for batch in split_batches(bytes.unwrap_or_default()).map_while(Result::ok) {
        for record in batch.view().records().unwrap().map(Result::unwrap) {
            let offset = batch.header().base_offset + i64::from(record.offset_delta);
            let mut acquired = partition.acquired_records.iter();
            if acquired.any(|range| (range.first_offset..=range.last_offset).contains(&offset)) {
                shared.note(text(record.value));
            }
        }
    }
}

/// Writes all records twice, and aborts the first transaction.
fn copy(shared: &Shared, endpoints: &Endpoints, output: &str) {
    let producer: BaseProducer =
        config(shared, endpoints).set("transactional.id", shared.name).create().unwrap();
    producer.init_transactions(TEST_TIMEOUT).unwrap();
    let consumer = join(shared, endpoints, "classic");
    let write = |messages: &[OwnedMessage]| {
        producer.begin_transaction().unwrap();
        for message in messages {
            let record = BaseRecord::<(), _>::to(output).payload(message.payload().unwrap());
            producer.send(record.partition(message.partition())).unwrap();
        }
        let offsets = consumer.position().unwrap();
        let member = consumer.group_metadata().unwrap();
        producer.send_offsets_to_transaction(&offsets, &member, TEST_TIMEOUT).unwrap();
        producer.flush(TEST_TIMEOUT).unwrap();
    };
    while shared.is_running() {
        let messages = receive(&consumer);
        if !messages.is_empty() {
            write(&messages);
            producer.abort_transaction(TEST_TIMEOUT).unwrap();
            write(&messages);
            producer.commit_transaction(TEST_TIMEOUT).unwrap();
            messages.iter().for_each(|message| shared.note(text(message.payload())));
        }
    }
}
