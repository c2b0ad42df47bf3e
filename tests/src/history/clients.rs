//! Clients that record their observations, each on its own thread.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use super::transactions::{copy, produce_in_transactions};
use super::{Anomaly, Logs, Observation, RecordId, find_anomalies, find_copy_anomalies};
use crate::cluster::wait_until;
use crate::numbered::read_each;
use crate::process::TEST_TIMEOUT;

const PRODUCERS: u32 = 2;
const CONSUMERS: usize = 2;

/// Number of records that a producer sends between polls. It keeps the load low enough for the nodes to handle faults.
const BURST: u64 = 5;

/// Timeout of a single poll.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_millis(5);

/// State shared by all clients.
#[derive(Debug)]
pub(super) struct Workload {
    pub(super) bootstrap: String,
    pub(super) topic: String,
    /// The topic that the copier writes to.
    pub(super) copy: String,
    /// Acknowledged records of each partition.
    pub(super) acknowledged: Vec<AtomicU64>,
    /// Committed transactions of the producer, and of the copier.
    pub(super) committed: [AtomicU64; 2],
    pub(super) is_stopped: AtomicBool,
    /// The last offset of each partition, set once the producers have stopped.
    pub(super) ends: OnceLock<BTreeMap<i32, i64>>,
}

impl Workload {
    pub(super) fn partitions(&self) -> impl Iterator<Item = i32> + Clone {
        (0..).take(self.acknowledged.len())
    }
}

/// Producers, consumers and an offset committer on one topic, and a copier to a second topic.
#[derive(Debug)]
pub struct Clients {
    shared: Arc<Workload>,
    /// Clients that exit when the load stops.
    writers: Vec<JoinHandle<Vec<Observation>>>,
    /// Clients that exit after reading everything.
    readers: Vec<JoinHandle<Vec<Observation>>>,
}

impl Clients {
    /// Starts the clients on two existing topics: the source and its copy.
    #[must_use]
    pub fn start(bootstrap: &str, [topic, copied]: [&str; 2], partitions: usize) -> Self {
        let shared = Arc::new(Workload {
            bootstrap: bootstrap.to_owned(),
            topic: topic.to_owned(),
            copy: copied.to_owned(),
            acknowledged: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            committed: Default::default(),
            is_stopped: AtomicBool::new(false),
            ends: OnceLock::new(),
        });
        let spawn = |client: fn(&Workload, u32) -> Vec<Observation>, id| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || client(&shared, id))
        };
        let mut writers: Vec<_> = (0..PRODUCERS).map(|id| spawn(produce, id)).collect();
        writers.push(spawn(produce_in_transactions, PRODUCERS));
        writers.push(spawn(commit, 0));
        let mut readers: Vec<_> = (0..CONSUMERS).map(|_| spawn(consume, 0)).collect();
        readers.push(spawn(copy, 0));
        Self { shared, writers, readers }
    }

    /// Waits for `more` acknowledged records on every partition, and for another transaction from both the producer and
    /// the copier.
    pub fn wait_for_progress(&self, more: u64) {
        let wait = |label: &str, count: &AtomicU64, more| {
            let goal = count.load(Ordering::Relaxed) + more;
            wait_until(&format!("{more} more {label}"), || {
                (count.load(Ordering::Relaxed) >= goal).then_some(())
            });
        };
        for (partition, acknowledged) in self.shared.acknowledged.iter().enumerate() {
            wait(&format!("records of partition {partition}"), acknowledged, more);
        }
        let [produced, copied] = &self.shared.committed;
        wait("transactions of a producer", produced, 1);
        wait("transactions of a copier", copied, 1);
    }

    /// Stops the load, waits for the consumers and checks the history. Returns the number of records and the anomalies.
    #[must_use]
    pub fn finish(self) -> (usize, Vec<Anomaly>) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let mut history = joined(self.writers);
        let logs = read_logs(&self.shared, &self.shared.topic);
        let ends =
            logs.iter().filter_map(|(partition, log)| Some((*partition, *log.keys().last()?)));
        let _ = self.shared.ends.set(ends.collect());
        history.extend(joined(self.readers));
        let copy = read_logs(&self.shared, &self.shared.copy);
        let mut found = find_anomalies(&history, &logs);
        found.extend(find_copy_anomalies(&logs, &copy));
        (logs.values().map(BTreeMap::len).sum(), found)
    }
}

fn joined(clients: Vec<JoinHandle<Vec<Observation>>>) -> Vec<Vec<Observation>> {
    clients.into_iter().map(|client| client.join().expect("a client panicked")).collect()
}

fn read_logs(shared: &Workload, topic: &str) -> Logs {
    let mut logs = Logs::new();
    let partitions = i32::try_from(shared.acknowledged.len()).expect("a few");
    read_each(&shared.bootstrap, topic, partitions, |message| {
        let log = logs.entry(message.partition()).or_default();
        log.insert(message.offset(), value(message.payload()));
    });
    logs
}

pub(super) fn value(payload: Option<&[u8]>) -> RecordId {
    let text = std::str::from_utf8(payload.expect("a payload")).expect("text");
    let (producer, number) = text.split_once('-').expect("two numbers");
    RecordId { producer: producer.parse().expect("one"), number: number.parse().expect("one") }
}

/// Forwards a producer's acknowledgements to a channel.
pub(super) struct Acks(pub(super) Sender<Observation>);

impl ClientContext for Acks {}

impl ProducerContext for Acks {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Ok(message) = result {
            let (partition, offset) = (message.partition(), message.offset());
            let value = value(message.payload());
            let _ = self.0.send(Observation::Acknowledged { partition, offset, value });
        }
    }
}

/// Produces to all partitions in turn, idempotently and with acks=all.
fn produce(shared: &Workload, id: u32) -> Vec<Observation> {
    let (sender, events) = channel();
    let producer: BaseProducer<Acks> = ClientConfig::new()
        .set("bootstrap.servers", &shared.bootstrap)
        .set("enable.idempotence", "true")
        .set("linger.ms", "1")
        .set("queue.buffering.max.messages", "1000")
        .set("reconnect.backoff.max.ms", "200")
        .create_with_context(Acks(sender))
        .expect("the producer's configuration is valid");
    let (mut number, mut history) = (0, Vec::new());
    let mut observe = |event: Observation| {
        if let Observation::Acknowledged { partition, .. } = event {
            let partition = usize::try_from(partition).expect("a partition");
            shared.acknowledged[partition].fetch_add(1, Ordering::Relaxed);
        }
        history.push(event);
    };
    while !shared.is_stopped.load(Ordering::Relaxed) {
        for _ in 0..BURST {
            let partition =
                i32::try_from(number % shared.acknowledged.len() as u64).expect("a few");
            let payload = format!("{id}-{number}");
            let record = BaseRecord::<(), _>::to(&shared.topic).partition(partition);
            // If the queue is full, the same number is retried.
            number += u64::from(producer.send(record.payload(&payload)).is_ok());
        }
        producer.poll(POLL_TIMEOUT);
        events.try_iter().for_each(&mut observe);
    }
    producer.flush(TEST_TIMEOUT).expect("failed to flush the producer");
    events.try_iter().for_each(&mut observe);
    history
}

/// Reads all partitions from the start to their final offsets.
fn consume(shared: &Workload, _id: u32) -> Vec<Observation> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &shared.bootstrap)
        .set("group.id", "history-reader")
        .set("enable.auto.commit", "false")
        // An out-of-range position must be reported, not silently reset.
        .set("auto.offset.reset", "error")
        .set("reconnect.backoff.max.ms", "200")
        .create()
        .expect("the consumer's configuration is valid");
    let mut assignment = TopicPartitionList::new();
    for partition in shared.partitions() {
        let beginning =
            assignment.add_partition_offset(&shared.topic, partition, Offset::Offset(0));
        beginning.expect("a valid offset");
    }
    consumer.assign(&assignment).expect("an assignment");
    let (mut read, mut history) = (BTreeMap::new(), Vec::new());
    let mut deadline = None;
    loop {
        if let Some(ends) = shared.ends.get() {
            if ends.iter().all(|(partition, end)| read.get(partition) >= Some(end)) {
                return history;
            }
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + TEST_TIMEOUT);
            assert!(Instant::now() < deadline, "a consumer is stuck at {read:?} before {ends:?}");
        }
        match consumer.poll(POLL_TIMEOUT) {
            Some(Ok(message)) => {
                let (partition, offset) = (message.partition(), message.offset());
                read.insert(partition, offset);
                history.push(Observation::Read {
                    partition,
                    offset,
                    value: value(message.payload()),
                });
            }
            Some(Err(KafkaError::MessageConsumption(RDKafkaErrorCode::AutoOffsetReset))) => {
                panic!("the position {read:?} of a consumer is out of range");
            }
            // Errors are expected while brokers restart.
            Some(Err(_)) | None => {}
        }
    }
}

/// Commits increasing offsets and fetches them back.
fn commit(shared: &Workload, _id: u32) -> Vec<Observation> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &shared.bootstrap)
        .set("group.id", "history-committer")
        .set("reconnect.backoff.max.ms", "200")
        .create()
        .expect("the consumer's configuration is valid");
    let (mut next, mut history) = (0, Vec::new());
    while !shared.is_stopped.load(Ordering::Relaxed) {
        next += 1;
        let mut position = TopicPartitionList::new();
        let offset = Offset::Offset(next);
        position.add_partition_offset(&shared.topic, 0, offset).expect("a valid offset");
        if consumer.commit(&position, CommitMode::Sync).is_ok() {
            history.push(Observation::Committed { partition: 0, offset: next });
        }
        if let Ok(found) = consumer.committed_offsets(position, TEST_TIMEOUT) {
            // A response without an offset means that the group never committed.
            let offset = found.elements()[0].offset().to_raw().unwrap_or(-1);
            history.push(Observation::Committed { partition: 0, offset });
        }
        // Serve the client's events, and slow the loop down.
        let _ = consumer.poll(POLL_TIMEOUT);
    }
    history
}
