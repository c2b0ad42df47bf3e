//! A librdkafka producer and group consumer with default timeouts, which record when they stall.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};

use crate::cluster::wait_until;

/// The producer sends one record to each partition at this interval.
const SEND_INTERVAL: Duration = Duration::from_millis(50);

/// The times at which one client made progress, for each partition.
#[derive(Debug)]
pub struct Progress(Vec<Vec<Instant>>);

impl Progress {
    /// Returns the longest time without progress on any one partition that began between `from` and `until`.
    /// A stall begins when the next record is overdue.
    #[must_use]
    pub fn longest_stall(&self, from: Instant, until: Instant) -> Duration {
        let stalls = self.0.iter().flat_map(|times| times.iter().zip(times.iter().skip(1)));
        let began_within = |last: &Instant| (from..until).contains(&(*last + 2 * SEND_INTERVAL));
        let stalls = stalls.filter(|(last, _)| began_within(last));
        stalls.map(|(last, next)| *next - *last).max().unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
struct Recorder(Arc<Mutex<Progress>>);

impl Recorder {
    fn new(partitions: usize) -> Self {
        Self(Arc::new(Mutex::new(Progress(vec![Vec::new(); partitions]))))
    }

    fn record(&self, partition: i32) {
        let partition = usize::try_from(partition).expect("a partition");
        self.0.lock().expect("no client panics").0[partition].push(Instant::now());
    }

    fn has_progressed_since(&self, since: Instant) -> bool {
        let progress = self.0.lock().expect("no client panics");
        progress.0.iter().all(|times| times.last().is_some_and(|last| *last > since))
    }

    fn take(&self) -> Progress {
        Progress(std::mem::take(&mut self.0.lock().expect("no client panics").0))
    }
}

impl ClientContext for Recorder {}

impl ProducerContext for Recorder {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Ok(message) = result {
            self.record(message.partition());
        }
    }
}

/// The two running clients. Dropping it stops them.
#[derive(Debug)]
pub struct DefaultClients {
    /// The producer's, then the consumer's.
    recorders: [Recorder; 2],
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl DefaultClients {
    /// Starts the clients on an existing topic, and waits until both make progress.
    #[must_use]
    pub fn start(bootstrap: &str, topic: &'static str, partitions: usize) -> Self {
        let [produced, consumed] = [(); 2].map(|()| Recorder::new(partitions));
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", bootstrap);
        let producer: BaseProducer<Recorder> =
            config.create_with_context(produced.clone()).expect("a valid configuration");
        let consumer: BaseConsumer = config.set("group.id", topic).create().expect("the same");
        consumer.subscribe(&[topic]).expect("a subscription");
        let is_over = Arc::new(AtomicBool::new(false));
        let repeat = |mut step: Box<dyn FnMut() + Send>| {
            let is_over = Arc::clone(&is_over);
            thread::spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    step();
                }
            })
        };
        let produce = move || {
            for partition in (0..).take(partitions) {
                let record = BaseRecord::<(), _>::to(topic).partition(partition).payload("x");
                // A record that the client rejects shows up as a stall.
                let _ = producer.send(record);
            }
            let due = Instant::now() + SEND_INTERVAL;
            while let Some(left) = due.checked_duration_since(Instant::now()) {
                producer.poll(left);
            }
        };
        let recorder = consumed.clone();
        let consume = move || {
            if let Some(Ok(message)) = consumer.poll(SEND_INTERVAL) {
                recorder.record(message.partition());
            }
        };
        let threads = vec![repeat(Box::new(produce)), repeat(Box::new(consume))];
        let clients = Self { recorders: [produced, consumed], is_over, threads };
        clients.wait_for_progress();
        clients
    }

    /// Waits until both clients have made progress on every partition.
    pub fn wait_for_progress(&self) {
        let since = Instant::now();
        for (client, recorder) in ["producer", "consumer"].iter().zip(&self.recorders) {
            wait_until(&format!("the {client} with default settings makes progress"), || {
                recorder.has_progressed_since(since).then_some(())
            });
        }
    }

    /// Stops the clients once both make progress. Returns the producer's progress, then the consumer's.
    #[must_use]
    pub fn finish(mut self) -> [Progress; 2] {
        self.wait_for_progress();
        self.is_over.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("no client panics"));
        self.recorders.each_ref().map(Recorder::take)
    }
}

impl Drop for DefaultClients {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}
