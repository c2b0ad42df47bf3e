//! The load of `tests/java/KeyedLoad.java`, with librdkafka in this process.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};
use seeded_rng::SeededRng;
use tests::cluster::wait_until;
use tests::load::measure::quantile;
use tests::process::TEST_TIMEOUT;

use super::{Clients, Produced, VALUE_BYTES};

/// How long the producer sleeps if its queue is full or no record is due.
const BACKOFF: Duration = Duration::from_millis(1);

/// The librdkafka clients. Unlike the Java producer, this producer is not idempotent by default.
#[derive(Default)]
#[allow(missing_debug_implementations, reason = "rdkafka's clients do not implement Debug")]
pub struct LibrdkafkaClients {
    configs: &'static [(&'static str, &'static str)],
    connected: Option<Connected>,
}

impl LibrdkafkaClients {
    /// Returns clients whose producer has these configs.
    #[must_use]
    pub fn with(configs: &'static [(&'static str, &'static str)]) -> Self {
        Self { configs, connected: None }
    }
}

struct Connected {
    sender: Sender,
    consumer: BaseConsumer,
}

struct Sender {
    producer: ThreadedProducer<Deliveries>,
    topic: String,
    value: Vec<u8>,
}

/// The latency of each acknowledged record in milliseconds, and the last error.
#[derive(Default)]
struct Deliveries(Mutex<(Vec<f64>, Option<KafkaError>)>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = Box<Instant>;

    fn delivery(&self, result: &DeliveryResult<'_>, due: Box<Instant>) {
        let mut state = self.0.lock().unwrap();
        match result {
            Ok(_) => state.0.push(due.elapsed().as_secs_f64() * 1e3),
            Err((error, _)) => state.1 = Some(error.clone()),
        }
    }
}

impl Clients for LibrdkafkaClients {
    fn connect(&mut self, bootstrap: &str, topic: &str, partitions: usize) {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", bootstrap);
        let mut producer = config.clone();
        for (key, value) in self.configs {
            producer.set(*key, *value);
        }
        let producer = producer.create_with_context(Deliveries::default()).expect("valid configs");
        // librdkafka requires a group ID even for a manual assignment.
        config.set("group.id", topic).set("enable.auto.commit", "false");
        let consumer: BaseConsumer = config.create().expect("valid configs");
        let mut rng = SeededRng::new(1);
        let value = (0..VALUE_BYTES).map(|_| rng.index(256) as u8).collect();
        let sender = Sender { producer, topic: topic.to_owned(), value };
        let mut assignment = TopicPartitionList::new();
        for (key, partition) in (1..).zip(0..partitions as i32) {
            assignment.add_partition_offset(topic, partition, Offset::Offset(0)).unwrap();
            let is_queued = sender.try_send(key, Some(partition), Instant::now());
            assert!(is_queued, "the producer's queue is too small for {partitions} partitions");
        }
        let produced = sender.flush(partitions as u64, Instant::now());
        consumer.assign(&assignment).expect("a valid assignment");
        consume_during(&consumer, || produced);
        self.connected = Some(Connected { sender, consumer });
    }

    fn run(&mut self, duration: Duration, records_per_second: Option<u32>) -> Produced {
        let Connected { sender, consumer } =
            self.connected.as_ref().expect("the clients are connected");
        consume_during(consumer, || {
            let start = Instant::now();
            let mut records = 0;
            for now in
                std::iter::repeat_with(Instant::now).take_while(|now| *now - start < duration)
            {
                let due = records_per_second
                    .map_or(now, |rate| start + Duration::from_secs(records) / rate);
                if due <= now && sender.try_send(records + 1, None, due) {
                    records += 1;
                } else {
                    std::thread::sleep(BACKOFF);
                }
            }
            sender.flush(records, start)
        })
    }

    fn disconnect(&mut self) {
        self.connected = None;
    }

    fn pid(&self) -> u32 {
        std::process::id()
    }
}

impl Sender {
    /// Queues a record, or returns `false` if the queue is full.
    fn try_send(&self, key: u64, partition: Option<i32>, due: Instant) -> bool {
        let key = key.to_be_bytes();
        let mut record = BaseRecord::with_opaque_to(&self.topic, Box::new(due))
            .key(&key[..])
            .payload(&self.value[..]);
        record.partition = partition;
        match self.producer.send(record) {
            Ok(()) => true,
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => false,
            Err((error, _)) => panic!("the producer rejected a record: {error}"),
        }
    }

    /// Waits for the acknowledgements. `Producer::flush` would round the time up to 100 ms.
    fn flush(&self, records: u64, start: Instant) -> Produced {
        wait_until("all records are acknowledged", || {
            (self.producer.in_flight_count() == 0).then_some(())
        });
        let seconds = start.elapsed().as_secs_f64();
        let (latencies, error) = std::mem::take(&mut *self.producer.context().0.lock().unwrap());
        assert_eq!(latencies.len() as u64, records, "records are not acknowledged: {error:?}");
        let [p50_ms, p99_ms, p999_ms, max_ms] =
            [0.5, 0.99, 0.999, 1.0].map(|it| quantile(&latencies, it));
        Produced {
            records,
            seconds,
            p50_ms,
            p99_ms,
            p999_ms,
            max_ms,
            p99_ms_over_time: None,
            end_to_end_ms: None,
        }
    }
}

/// Runs `produce` in another thread, and consumes its records, whose keys must count from 1.
fn consume_during(consumer: &BaseConsumer, produce: impl FnOnce() -> Produced + Send) -> Produced {
    let poll = |(count, key_sum): &mut (u64, u64)| {
        if let Some(message) = consumer.poll(Duration::from_millis(100)) {
            let message = message.expect("the consumer has no error");
            *count += 1;
            *key_sum += u64::from_be_bytes(message.key().unwrap().try_into().unwrap());
        }
    };
    let mut consumed = (0_u64, 0_u64);
    let produced = std::thread::scope(|scope| {
        let producer = scope.spawn(produce);
        while !producer.is_finished() {
            poll(&mut consumed);
        }
        producer.join().expect("the producer succeeds")
    });
    let records = produced.records;
    let deadline = Instant::now() + TEST_TIMEOUT;
    while consumed.0 < records && Instant::now() < deadline {
        poll(&mut consumed);
    }
    assert_eq!(
        consumed,
        (records, records * (records + 1) / 2),
        "the count and the sum of the consumed keys"
    );
    produced
}
