//! A producer of numbered records, with checks that none is lost, duplicated or reordered.

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, Message, OwnedMessage};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientContext, TopicPartitionList};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use crate::process::TEST_TIMEOUT;

/// Reports the number of every acknowledged record.
struct Acks(Sender<u64>);

impl ClientContext for Acks {}

impl ProducerContext for Acks {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Ok(message) = result {
            let _ = self.0.send(number(message.payload()));
        }
    }
}

/// Produces records 0, 1, 2, ... round-robin to the partitions of a topic. The value holds the number. The key, if any,
/// is one of `keys`.
pub struct NumberedProducer {
    topic: &'static str,
    partitions: i32,
    keys: u64,
    producer: BaseProducer<Acks>,
    acks: Receiver<u64>,
    next: u64,
    acked: Vec<u64>,
}

impl fmt::Debug for NumberedProducer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} of {} acknowledged", self.topic, self.acked.len(), self.next)
    }
}

impl NumberedProducer {
    pub fn new(bootstrap: &str, topic: &'static str, partitions: i32) -> Self {
        let settings = [("enable.idempotence", "true"), ("acks", "all")];
        Self::configured(bootstrap, topic, partitions, &settings)
    }

    /// Creates a producer with `acks=1` and no idempotence, so its records may be duplicated.
    pub fn acked_by_leader(bootstrap: &str, topic: &'static str, partitions: i32) -> Self {
        Self::configured(bootstrap, topic, partitions, &[("acks", "1")])
    }

    fn configured(
        bootstrap: &str,
        topic: &'static str,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Self {
        let (sender, acks) = channel();
        let mut config = ClientConfig::new();
        for (key, value) in settings {
            config.set(*key, *value);
        }
        let producer = config
            .set("bootstrap.servers", bootstrap)
            .set("linger.ms", "1")
            .set("reconnect.backoff.max.ms", "200")
            .set("message.timeout.ms", TEST_TIMEOUT.as_millis().to_string())
            .create_with_context(Acks(sender))
            .expect("the producer's configuration is valid");
        Self { topic, partitions, keys: 0, producer, acks, next: 0, acked: Vec::new() }
    }

    /// Uses this many keys, each in one partition, for a compacted topic.
    pub fn with_keys(mut self, keys: u64) -> Self {
        self.keys = keys;
        self
    }

    pub fn acked(&self) -> usize {
        self.acked.len()
    }

    /// Sends until `count` more records are acknowledged. Further records may still be in flight.
    pub fn produce_until_acked(&mut self, count: usize) {
        let goal = self.acked.len() + count;
        self.produce_until(|load| load.acked.len() >= goal);
    }

    /// Sends until `is_done` returns `true`.
    pub fn produce_until(&mut self, mut is_done: impl FnMut(&Self) -> bool) {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while !is_done(self) {
            assert!(
                Instant::now() < deadline,
                "timed out after sending {} records, with {} acknowledged",
                self.next,
                self.acked.len()
            );
            if self.send(self.next) {
                self.next += 1;
            }
            self.producer.poll(Duration::ZERO);
            self.acked.extend(self.acks.try_iter());
        }
    }

    /// Waits until all sent records are acknowledged.
    pub fn finish(&mut self) {
        self.producer.flush(TEST_TIMEOUT).expect("failed to flush the producer");
        self.acked.extend(self.acks.try_iter());
        assert_eq!(self.acked.len() as u64, self.next, "some records were never acknowledged");
    }

    fn send(&self, number: u64) -> bool {
        let value = format!("record-{number}");
        let partition = i32::try_from(number % self.partitions as u64).expect("small");
        let key = number.checked_rem(self.keys).map(|key| format!("key-{key}"));
        let mut record = BaseRecord::<String, String>::to(self.topic);
        record = record.partition(partition).payload(&value);
        if let Some(key) = &key {
            record = record.key(key);
        }
        self.producer.send(record).is_ok()
    }

    /// Asserts that every acknowledged record is in the topic exactly once and in order.
    pub fn check(&self, bootstrap: &str) {
        let numbers: Vec<u64> =
            self.in_order(bootstrap).iter().map(|m| number(m.payload())).collect();
        let seen: BTreeSet<u64> = numbers.iter().copied().collect();
        self.check_none_lost(&seen);
        assert_eq!(seen.len(), numbers.len(), "some records are duplicated");
    }

    /// Asserts that every acknowledged record is in the topic.
    pub fn check_acked(&self, bootstrap: &str) {
        let mut seen = BTreeSet::new();
        read_each(bootstrap, self.topic, self.partitions, |message| {
            seen.insert(number(message.payload()));
        });
        self.check_none_lost(&seen);
    }

    fn check_none_lost(&self, seen: &BTreeSet<u64>) {
        let lost: Vec<_> =
            self.acked.iter().filter(|number| !seen.contains(*number)).take(5).collect();
        assert!(lost.is_empty(), "of {} acknowledged records, lost: {lost:?}", self.acked.len());
    }

    /// Asserts that each key has its latest acknowledged record or a newer one.
    pub fn check_newest_of_keys(&self, bootstrap: &str) {
        let mut newest: BTreeMap<u64, u64> = BTreeMap::new();
        for message in self.in_order(bootstrap) {
            let number = number(message.payload());
            newest.insert(number % self.keys, number);
        }
        for number in &self.acked {
            let found = newest.get(&(number % self.keys));
            assert!(
                found.is_some_and(|found| found >= number),
                "record {number} was acknowledged, the newest of its key is {found:?}"
            );
        }
    }

    /// Returns all records, and asserts that their numbers increase within each partition.
    fn in_order(&self, bootstrap: &str) -> Vec<OwnedMessage> {
        let mut all = Vec::new();
        read_each(bootstrap, self.topic, self.partitions, |message| all.push(message.detach()));
        let mut newest: BTreeMap<i32, u64> = BTreeMap::new();
        for message in &all {
            let number = number(message.payload());
            let before = newest.insert(message.partition(), number);
            assert!(before.is_none_or(|before| before < number), "{number} after {before:?}");
        }
        all
    }
}

fn number(payload: Option<&[u8]>) -> u64 {
    let value = std::str::from_utf8(payload.expect("a payload")).expect("text");
    value.trim_start_matches("record-").parse().expect("a number")
}

/// Calls `each` with every record of a topic, partition by partition, up to the current end.
pub(crate) fn read_each(
    bootstrap: &str,
    topic: &str,
    partitions: i32,
    mut each: impl FnMut(BorrowedMessage<'_>),
) {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "numbered-reader")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        // Partition EOF is reported only after an empty fetch response.
        .set("fetch.wait.max.ms", "10")
        .create()
        .expect("the consumer's configuration is valid");
    for partition in 0..partitions {
        let mut assignment = TopicPartitionList::new();
        assignment
            .add_partition_offset(topic, partition, rdkafka::Offset::Beginning)
            .expect("a valid offset");
        consumer.assign(&assignment).expect("an assignment");
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut last_error = None;
        loop {
            assert!(
                Instant::now() < deadline,
                "timed out reading partition {partition} at {:?}; the last error is {last_error:?}, and the leader \
                 reports the offsets {:?}",
                consumer.position(),
                consumer.fetch_watermarks(topic, partition, Duration::from_secs(10))
            );
            match consumer.poll(TEST_TIMEOUT) {
                Some(Ok(message)) => each(message),
                Some(Err(KafkaError::PartitionEOF(_))) => break,
                // One of several brokers may be down.
                Some(Err(error)) => last_error = Some(error),
                None => {}
            }
        }
    }
}
