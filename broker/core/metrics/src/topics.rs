//! Traffic counters per topic and for the whole broker.
//!
//! A topic's counters are owned by its replicas, so counting needs no lookup and they are dropped with the topic. The
//! broker totals keep its counts. Each batch and each fetched partition changes several counters, so they are sharded.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use node_common::prometheus::exposition::{Exposition, Labels};
use node_common::sharded::Sharded;

/// The index of a counter in [`TopicCounters`].
#[derive(Clone, Copy, Debug)]
enum Counter {
    MessagesIn,
    BytesIn,
    BytesOut,
    BytesRejected,
    ProduceRequests,
    FetchRequests,
    FailedProduceRequests,
    FailedFetchRequests,
}

use Counter::{
    BytesIn, BytesOut, BytesRejected, FailedFetchRequests, FailedProduceRequests, FetchRequests,
    MessagesIn, ProduceRequests,
};

/// Each counter with its name and its help text.
const COUNTERS: [(Counter, &str, &str); 8] = [
    (MessagesIn, "kafka_server_brokertopicmetrics_messagesin_total", "Records appended."),
    (BytesIn, "kafka_server_brokertopicmetrics_bytesin_total", "Bytes of records appended."),
    (
        BytesOut,
        "kafka_server_brokertopicmetrics_bytesout_total",
        "Bytes of records that consumers fetched.",
    ),
    (
        BytesRejected,
        "kafka_server_brokertopicmetrics_bytesrejected_total",
        "Bytes of records that were not accepted.",
    ),
    (
        ProduceRequests,
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        "Batches produced, including rejected ones.",
    ),
    (
        FetchRequests,
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        "Partition fetches, including failed ones.",
    ),
    (
        FailedProduceRequests,
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Batches that were not accepted.",
    ),
    (
        FailedFetchRequests,
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "Partitions that could not be fetched.",
    ),
];

/// The counters of one topic, or the broker totals.
#[derive(Debug, Default)]
pub struct TopicCounters(Sharded<[AtomicU64; COUNTERS.len()]>);

/// Updates a topic's counters together with the broker totals.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    all: TopicCounters,
    replication_bytes_out: Sharded<AtomicU64>,
}

impl TopicMetrics {
    /// Counts an appended batch with `messages` records and `bytes` bytes.
    pub fn produced(&self, topic: &TopicCounters, messages: u64, bytes: u64) {
        self.add(Some(topic), [(ProduceRequests, 1), (MessagesIn, messages), (BytesIn, bytes)]);
    }

    /// Counts a rejected batch of `bytes` bytes.
    pub fn produce_failed(&self, topic: Option<&TopicCounters>, bytes: u64) {
        self.add(topic, [(ProduceRequests, 1), (FailedProduceRequests, 1), (BytesRejected, bytes)]);
    }

    /// Counts `bytes` bytes of a topic's records in a consumer's fetch response.
    pub fn fetched(&self, topic: &TopicCounters, bytes: u64) {
        self.add(Some(topic), [(FetchRequests, 1), (BytesOut, bytes)]);
    }

    /// Counts `bytes` bytes in a follower's fetch response. As in Kafka, they are not part of the bytes out.
    pub fn replicated(&self, topic: &TopicCounters, bytes: u64) {
        self.add(Some(topic), [(FetchRequests, 1)]);
        self.replication_bytes_out.local().fetch_add(bytes, Relaxed);
    }

    /// Counts a failed fetch.
    pub fn fetch_failed(&self, topic: Option<&TopicCounters>) {
        self.add(topic, [(FetchRequests, 1), (FailedFetchRequests, 1)]);
    }

    #[inline]
    fn add<const N: usize>(&self, topic: Option<&TopicCounters>, amounts: [(Counter, u64); N]) {
        self.all.add(amounts);
        if let Some(topic) = topic {
            topic.add(amounts);
        }
    }

    /// Returns the total records in, bytes in and bytes out since startup.
    pub fn traffic(&self) -> [u64; 3] {
        self.all.traffic()
    }

    pub(crate) fn collect(&self, out: &mut Exposition) {
        self.all.collect(out, &[]);
        let name = "kafka_server_brokertopicmetrics_replicationbytesout_total";
        let help = "Bytes of records that followers fetched.";
        let bytes = self.replication_bytes_out.iter().map(|it| it.load(Relaxed)).sum();
        out.counter(name, help, &[], bytes);
    }
}

impl TopicCounters {
    #[inline]
    fn add<const N: usize>(&self, amounts: [(Counter, u64); N]) {
        let counters = self.0.local();
        for (counter, amount) in amounts {
            counters[counter as usize].fetch_add(amount, Relaxed);
        }
    }

    fn total(&self, counter: Counter) -> u64 {
        self.0.iter().map(|counters| counters[counter as usize].load(Relaxed)).sum()
    }

    /// Returns the counts of records in, bytes in and bytes out.
    pub fn traffic(&self) -> [u64; 3] {
        [MessagesIn, BytesIn, BytesOut].map(|counter| self.total(counter))
    }

    /// Writes the counters of one topic, if it has had traffic.
    pub fn collect_topic(&self, topic: &str, out: &mut Exposition) {
        if self.total(ProduceRequests) + self.total(FetchRequests) > 0 {
            self.collect(out, &[("topic", topic)]);
        }
    }

    fn collect(&self, out: &mut Exposition, labels: Labels<'_>) {
        for (counter, name, help) in COUNTERS {
            out.counter(name, help, labels, self.total(counter));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_per_topic_and_in_total() {
        let metrics = TopicMetrics::default();
        let topic = TopicCounters::default();
        let idle = TopicCounters::default();
        metrics.produced(&topic, 2, 30);
        metrics.produce_failed(None, 4);
        metrics.fetched(&topic, 7);
        metrics.fetch_failed(Some(&topic));
        let mut out = Exposition::default();
        metrics.collect(&mut out);
        topic.collect_topic("t", &mut out);
        idle.collect_topic("idle", &mut out);
        let text = out.finish();
        for line in [
            "bytesin_total{topic=\"t\"} 30",
            "totalfetchrequests_total{topic=\"t\"} 2",
            "failedproducerequests_total 1",
            "bytesrejected_total 4",
        ] {
            let line = format!("kafka_server_brokertopicmetrics_{line}");
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(!text.contains("idle"));
    }
}
