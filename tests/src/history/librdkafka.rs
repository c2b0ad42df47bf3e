//! librdkafka's producer and consumer. Their configs correspond to those in `tests/java/HistoryClient.java`.

use std::collections::VecDeque;
use std::error::Error;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use rdkafka::consumer::{self, BaseConsumer, CommitMode, Consumer, ConsumerContext};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use super::session::{Call, Event, Instance, Reply, Settings};
use super::{KEYS, Offsets, Rebalance, Record};
use crate::cluster::wait_until;

/// The timeout of each call that has one.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The default `max.poll.records` of the Java client.
const POLL_RECORDS_MAX: usize = 500;

struct Librdkafka {
    topic: String,
    producer: ThreadedProducer<Deliveries>,
    consumer: BaseConsumer<Rebalances>,
    /// The acknowledgements that have not been awaited, oldest first.
    sends: VecDeque<Receiver<Reply>>,
    rebalances: Receiver<Rebalance>,
}

pub(super) fn open(settings: &Settings) -> Box<dyn Instance> {
    let mut producer = ClientConfig::new();
    producer.set("bootstrap.servers", &settings.bootstrap).set("reconnect.backoff.max.ms", "200");
    let mut consumer = producer.clone();
    // Small batches keep several requests of one partition in flight.
    producer.set("enable.idempotence", "true").set("linger.ms", "0").set("batch.num.messages", "3");
    producer
        .set("socket.timeout.ms", settings.timeouts.request_ms.to_string())
        .set("delivery.timeout.ms", settings.timeouts.delivery_ms.to_string());
    if let Some(id) = &settings.transactional_id {
        producer.set("transactional.id", id).set("transaction.timeout.ms", "10000");
    }
    consumer
        .set("group.id", &settings.group)
        .set("group.protocol", settings.protocol)
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        .set("isolation.level", "read_committed")
        .set("max.poll.interval.ms", "30000");
    if settings.protocol == "classic" {
        consumer.set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "500");
    }
    let (sender, rebalances) = channel();
    Box::new(Librdkafka {
        topic: settings.topic.clone(),
        producer: producer.create_with_context(Deliveries).expect("valid producer configs"),
        consumer: consumer.create_with_context(Rebalances(sender)).expect("valid consumer configs"),
        sends: VecDeque::new(),
        rebalances,
    })
}

/// Waits until the leader of every key serves requests.
pub(super) fn wait_for_leaders(bootstrap: &str, topic: &str) {
    let consumer = ClientConfig::new().set("bootstrap.servers", bootstrap).create::<BaseConsumer>();
    let consumer = consumer.expect("valid consumer configs");
    for key in KEYS {
        wait_until("the leader responds", || consumer.fetch_watermarks(topic, key, TIMEOUT).ok());
    }
}

impl Instance for Librdkafka {
    fn execute(&mut self, call: Call) -> Reply {
        self.try_execute(call).map_err(|error| error.to_string())
    }
}

impl Librdkafka {
    fn try_execute(&mut self, call: Call) -> Result<Vec<Event>, Box<dyn Error>> {
        let producer = &self.producer;
        let consumer = &self.consumer;
        match call {
            Call::Assign => consumer.assign(&self.all_partitions())?,
            Call::Subscribe => consumer.subscribe(&[self.topic.as_str()])?,
            Call::Send(key, value) => {
                let (sender, receiver) = channel();
                let payload = value.to_string();
                let record =
                    BaseRecord::<(), str, _>::with_opaque_to(&self.topic, Box::new(sender));
                producer
                    .send(record.partition(key).payload(&payload))
                    .map_err(|(error, _)| error)?;
                self.sends.push_back(receiver);
            }
            Call::AwaitSend => {
                let send = self.sends.pop_front().expect("a send is outstanding");
                return Ok(send.recv_timeout(TIMEOUT)??);
            }
            Call::Poll => return self.poll(),
            Call::Seek(offsets) => {
                let results = consumer.seek_partitions(self.list(&offsets), TIMEOUT)?;
                results.elements().iter().try_for_each(|element| element.error())?;
            }
            Call::CommitOffsets(offsets) => {
                consumer.commit(&self.list(&offsets), CommitMode::Sync)?
            }
            Call::FetchOffsets => return self.fetch_offsets(),
            Call::InitTransactions => producer.init_transactions(TIMEOUT)?,
            Call::Begin => producer.begin_transaction()?,
            Call::SendOffsets(offsets) => {
                let group = consumer.group_metadata().ok_or("the consumer has no group")?;
                producer.send_offsets_to_transaction(&self.list(&offsets), &group, TIMEOUT)?;
            }
            Call::Commit => producer.commit_transaction(TIMEOUT)?,
            Call::Abort => {
                self.sends.clear();
                producer.abort_transaction(TIMEOUT)?;
            }
        }
        Ok(Vec::new())
    }

    fn poll(&self) -> Result<Vec<Event>, Box<dyn Error>> {
        let mut events = Vec::new();
        while events.len() < POLL_RECORDS_MAX {
            let result = self.consumer.poll(Duration::ZERO);
            events.extend(self.rebalances.try_iter().map(Event::Rebalance));
            match result {
                None => break,
                Some(Ok(message)) => {
                    let text = message.payload_view::<str>().and_then(Result::ok);
                    let value = text.and_then(|text| text.parse().ok());
                    let value = value.unwrap_or_else(|| panic!("{message:?} has no number"));
                    let key = message.partition();
                    let offset = message.offset();
                    events.push(Event::Record(Record { key, offset, value }));
                }
                // librdkafka reports lost connections too, and reconnects by itself.
                Some(Err(error)) if error.rdkafka_error_code().is_some_and(is_disconnection) => {}
                // It skips a batch with a wrong CRC, so this consumer must not continue.
                Some(Err(error)) => return Err(error.into()),
            }
        }
        Ok(events)
    }

    fn fetch_offsets(&self) -> Result<Vec<Event>, Box<dyn Error>> {
        let mut events = Vec::new();
        let committed = self.consumer.committed_offsets(self.all_partitions(), TIMEOUT)?;
        for element in committed.elements() {
            element.error()?;
            if let Offset::Offset(offset) = element.offset() {
                events.push(Event::Offset(element.partition(), offset));
            }
        }
        Ok(events)
    }

    fn all_partitions(&self) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        for key in KEYS {
            let _ = list.add_partition(&self.topic, key);
        }
        list
    }

    fn list(&self, offsets: &Offsets) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        for (key, offset) in offsets {
            let added = list.add_partition_offset(&self.topic, *key, Offset::Offset(*offset));
            added.expect("a valid offset");
        }
        list
    }
}

fn is_disconnection(code: RDKafkaErrorCode) -> bool {
    matches!(code, RDKafkaErrorCode::BrokerTransportFailure | RDKafkaErrorCode::AllBrokersDown)
}

/// Forwards each delivery report to the channel of its send.
struct Deliveries;

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = Box<Sender<Reply>>;

    fn delivery(&self, result: &DeliveryResult<'_>, sender: Self::DeliveryOpaque) {
        let reply = match result {
            // The acknowledgement of a duplicate may have no offset.
            Ok(message) if message.offset() < 0 => Ok(Vec::new()),
            Ok(message) => Ok(vec![Event::Offset(message.partition(), message.offset())]),
            Err((error, _)) => Err(error.to_string()),
        };
        // The sends of an aborted transaction are not awaited.
        drop(sender.send(reply));
    }
}

/// Forwards the changes of the consumer's assignment to a channel.
struct Rebalances(Sender<Rebalance>);

impl ClientContext for Rebalances {}

impl ConsumerContext for Rebalances {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &consumer::Rebalance<'_>) {
        let keys = |list: &TopicPartitionList| -> Vec<i32> {
            list.elements().iter().map(|element| element.partition()).collect()
        };
        let (is_revocation, keys) = match rebalance {
            consumer::Rebalance::Assign(list) => (false, keys(list)),
            consumer::Rebalance::Revoke(list) => (true, keys(list)),
            consumer::Rebalance::Error(_) => (true, KEYS.collect()),
        };
        drop(self.0.send(Rebalance { is_revocation, keys }));
    }
}
