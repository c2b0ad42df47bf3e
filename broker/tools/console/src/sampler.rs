//! Samples this broker's load into its [`LoadHistory`](node_common::load_history::LoadHistory).
//!
//! The task runs only on a broker with an HTTP listener. It reads counters that the request path maintains anyway. It
//! never visits all partitions, and it visits the topics only after an interval with traffic.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use broker_data_plane::broker::Broker;
use controller::MetadataImage;
use node_common::clock::Clock;
use node_common::load_history::{RESOURCES_MAX, SAMPLE_INTERVAL_MS};
use node_common::prometheus::histogram::HistogramSnapshot;
use protocol_codec::messages::describe_load::{LoadSample, TopicLoad};
use protocol_codec::{ApiKey, Uuid};

/// The counts of records in, bytes in and bytes out since startup.
type Traffic = [u64; 3];

/// The counter values at the previous sample.
struct Counters {
    read_at: Instant,
    total: Traffic,
    /// Contains only the topics that have had traffic.
    topics: HashMap<Uuid, Traffic>,
    produce_latency: HistogramSnapshot,
}

/// Starts the sampling task, which ends when the broker is dropped.
pub(crate) fn start(broker: &Arc<Broker>) {
    broker.metrics().load.write().is_sampling = true;
    tokio::spawn(run(Arc::downgrade(broker), broker.clock()));
}

async fn run(broker: Weak<Broker>, clock: Clock) {
    let mut counters = Counters {
        read_at: Instant::now(),
        total: Traffic::default(),
        topics: HashMap::new(),
        produce_latency: HistogramSnapshot::default(),
    };
    let mut last_image: Option<Arc<MetadataImage>> = None;
    loop {
        // The margin prevents a second sample for the same time if the timer fires early by the wall clock.
        let now_ms = clock.wall_ms();
        let time_ms =
            ((now_ms + SAMPLE_INTERVAL_MS / 10) / SAMPLE_INTERVAL_MS + 1) * SAMPLE_INTERVAL_MS;
        tokio::time::sleep(Duration::from_millis(time_ms.abs_diff(now_ms))).await;
        let Some(broker) = broker.upgrade() else { return };
        let (mut sample, topics) = counters.advance(&broker);
        add_disk_usage(&broker, &mut sample);
        let mut history = broker.metrics().load.write();
        let image = broker.image();
        if let Some(before) = last_image.replace(Arc::clone(&image)) {
            let is_gone = |id| image.topics.by_id(&id).is_none();
            history.forget_topics(&|name| {
                before.topics.by_name(name).is_some_and(|it| is_gone(it.id))
            });
        }
        let lag = history.lag.unwrap_or(-1);
        history.topics = topics;
        history.push(LoadSample { time_ms, lag, ..sample });
    }
}

impl Counters {
    /// Reads the counters, and returns the rates and latencies since the previous call.
    fn advance(&mut self, broker: &Broker) -> (LoadSample, Vec<TopicLoad>) {
        let now = Instant::now();
        let seconds = (now - std::mem::replace(&mut self.read_at, now)).as_secs_f64().max(1e-3);
        let total = broker.metrics().topics.traffic();
        let previous = std::mem::replace(&mut self.total, total);
        let topics =
            if total == previous { Vec::new() } else { self.advance_topics(broker, seconds) };
        let [records_in, bytes_in, bytes_out] = rates(previous, total, seconds);

        let latency = broker.metrics().requests.latency(ApiKey::Produce);
        let recent = latency.since(&self.produce_latency);
        self.produce_latency = latency;
        let quantile_us = |quantile| match recent.total() {
            0 => -1,
            _ => i64::try_from(recent.quantile_us(quantile)).unwrap_or(i64::MAX),
        };
        let sample = LoadSample {
            records_in,
            bytes_in,
            bytes_out,
            produce_p50_us: quantile_us(0.5),
            produce_p99_us: quantile_us(0.99),
            ..Default::default()
        };
        (sample, topics)
    }

    fn advance_topics(&mut self, broker: &Broker, seconds: f64) -> Vec<TopicLoad> {
        let previous = std::mem::take(&mut self.topics);
        let mut topics = Vec::new();
        for topic in broker.replicas().topics().iter() {
            let current = topic.counters.traffic();
            if current == Traffic::default() {
                continue;
            }
            self.topics.insert(topic.id, current);
            let before = previous.get(&topic.id).copied().unwrap_or_default();
            if current != before {
                let [records_in, bytes_in, bytes_out] = rates(before, current, seconds);
                let name = (&*topic.name).into();
                topics.push(TopicLoad { name, records_in, bytes_in, bytes_out });
            }
        }
        let bytes = |topic: &TopicLoad| topic.bytes_in + topic.bytes_out;
        topics.sort_unstable_by(|a, b| bytes(b).total_cmp(&bytes(a)));
        topics.truncate(RESOURCES_MAX);
        topics
    }
}

fn rates(before: Traffic, after: Traffic, seconds: f64) -> [f64; 3] {
    std::array::from_fn(|at| after[at].saturating_sub(before[at]) as f64 / seconds)
}

/// Adds the result of the last periodic disk check, so that a slow disk cannot delay the sample.
fn add_disk_usage(broker: &Broker, sample: &mut LoadSample) {
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    for (_, space) in broker.log_manager().last_known_space().filter(|(_, space)| space.total > 0) {
        let used = space.total.saturating_sub(space.usable);
        sample.disk_used_bytes = sample.disk_used_bytes.saturating_add(signed(used));
        sample.disk_total_bytes = sample.disk_total_bytes.saturating_add(signed(space.total));
        sample.disk_fullest = sample.disk_fullest.max(used as f64 / space.total as f64);
    }
}
