//! The producers and the consumer group of the workload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use seeded_rng::SeededRng;
use tests::cluster::wait_until;

use super::latencies::{Event, Latencies};
use super::sleep_until;
use super::topics::LIVE;

const PRODUCERS: usize = 50;
const CONSUMERS: usize = 4;
pub(super) const VALUE: [u8; 1024] = [b'v'; 1024];

/// The number of records that each producer sends before the run, to open its connections and get a producer ID.
const INITIAL_RECORDS: usize = 6;

/// How long outstanding records are awaited after the run.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Records the acknowledgements of a producer.
struct Acknowledgements(Arc<Latencies>);

impl ClientContext for Acknowledgements {}

impl ProducerContext for Acknowledgements {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        if result.is_ok() {
            self.0.record(number, Event::Acknowledged);
        }
    }
}

/// Connected clients. The key of each record is its number.
pub(super) struct Clients {
    producers: Vec<BaseProducer<Acknowledgements>>,
    consumers: Vec<BaseConsumer>,
    latencies: Arc<Latencies>,
}

impl Clients {
    /// Creates the clients, and waits until the group is stable and has received records from all producers.
    pub(super) fn connect(bootstrap: &str, latencies: &Arc<Latencies>) -> Self {
        let consumers: Vec<_> = (0..CONSUMERS).map(|_| consumer(bootstrap)).collect();
        let producers: Vec<_> = (0..PRODUCERS).map(|_| producer(bootstrap, latencies)).collect();
        let poll = |consumer: &BaseConsumer| {
            std::iter::from_fn(|| consumer.poll(Duration::ZERO)).flatten().count()
        };
        wait_until("the consumer group is stable", || {
            let is_assigned = |consumer: &&BaseConsumer| {
                poll(consumer);
                let assignment = consumer.assignment().expect("the consumer is open");
                assignment.count() == LIVE.partitions as usize / CONSUMERS
            };
            (consumers.iter().filter(is_assigned).count() == CONSUMERS).then_some(())
        });
        let mut missing = PRODUCERS * INITIAL_RECORDS;
        for (index, partition) in (0..missing).zip((0..LIVE.partitions).cycle()) {
            let record = BaseRecord::<(), _, _>::with_opaque_to(LIVE.name, usize::MAX);
            let record = record.partition(partition).payload(&VALUE);
            let sent = producers[index / INITIAL_RECORDS].send(record);
            assert!(sent.is_ok(), "the producer rejected an initial record");
        }
        wait_until("the initial records are consumed", || {
            missing = missing.saturating_sub(consumers.iter().map(poll).sum());
            (missing == 0).then_some(())
        });
        Self { producers, consumers, latencies: Arc::clone(latencies) }
    }

    /// Sends all records on schedule, which lasts until `end`, and waits until they are consumed.
    pub(super) fn run(self, warm_up_end: Instant, end: Instant) {
        let Self { producers, consumers, latencies } = self;
        let is_stopped = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for consumer in consumers {
                scope.spawn(|| consume(consumer, &latencies, &is_stopped));
            }
            std::thread::scope(|scope| {
                for producer in &producers {
                    scope.spawn(move || {
                        // `poll` spins during the last millisecond of its timeout, so it is called only once.
                        producer.poll(end.saturating_duration_since(Instant::now()));
                        // The report counts the records that are still unacknowledged.
                        let _ = producer.flush(DRAIN_TIMEOUT);
                    });
                }
                send_all(&producers, &latencies, warm_up_end);
            });
            let deadline = Instant::now() + DRAIN_TIMEOUT;
            wait_until("the consumers have finished", || {
                let missing = latencies.count_between(Event::Acknowledged, Event::Consumed);
                (missing == 0 || Instant::now() > deadline).then_some(())
            });
            is_stopped.store(true, Ordering::Relaxed);
        });
    }
}

fn producer(bootstrap: &str, latencies: &Arc<Latencies>) -> BaseProducer<Acknowledgements> {
    ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("acks", "all")
        .set("enable.idempotence", "true")
        // A producer rarely has two records for one partition, so lingering would only add a constant delay.
        .set("linger.ms", "0")
        .create_with_context(Acknowledgements(Arc::clone(latencies)))
        .expect("the producer's configuration is valid")
}

fn consumer(bootstrap: &str) -> BaseConsumer {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "workload")
        .set("auto.offset.reset", "earliest")
        // Members learn of a rebalance from a heartbeat, so this shortens the setup.
        .set("heartbeat.interval.ms", "500")
        .create()
        .expect("the consumer's configuration is valid");
    consumer.subscribe(&[LIVE.name]).expect("the topic name is valid");
    consumer
}

/// Passes each record to a random producer at its send time, without waiting for earlier records.
///
/// During the warm-up, a busy producer skips its record. A cold JVM cannot sustain the rate, and the queued records
/// would otherwise delay the measured ones.
fn send_all(
    producers: &[BaseProducer<Acknowledgements>],
    latencies: &Latencies,
    warm_up_end: Instant,
) {
    let mut rng = SeededRng::new(1);
    for number in 0..latencies.records() {
        let time = latencies.send_time(number);
        let producer = &producers[rng.index(producers.len())];
        sleep_until(time);
        if time < warm_up_end && producer.in_flight_count() > 1 {
            continue;
        }
        latencies.record(number, Event::Sent);
        let key = number.to_string();
        // The report counts a rejected record as unacknowledged.
        let _ =
            producer.send(BaseRecord::with_opaque_to(LIVE.name, number).key(&key).payload(&VALUE));
    }
}

fn consume(consumer: BaseConsumer, latencies: &Latencies, is_stopped: &AtomicBool) {
    while !is_stopped.load(Ordering::Relaxed) {
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(500))
            && let Some(Ok(key)) = message.key_view::<str>()
            && let Ok(number) = key.parse()
            && message.payload() == Some(&VALUE[..])
        {
            latencies.record(number, Event::Consumed);
        }
    }
}
