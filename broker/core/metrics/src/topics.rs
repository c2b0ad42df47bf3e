//! Traffic counters per topic and for the whole broker.
//!
//! A topic's counters are owned by its replicas, so counting needs no lookup and they are dropped with the topic. The
//! broker totals keep its counts.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use node_common::prometheus::exposition::{Exposition, Labels};

/// The counters of one topic, or the broker totals.
#[derive(Debug, Default)]
pub struct TopicCounters {
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    bytes_rejected: AtomicU64,
    produce_requests: AtomicU64,
    fetch_requests: AtomicU64,
    failed_produce_requests: AtomicU64,
    failed_fetch_requests: AtomicU64,
}

/// Updates a topic's counters together with the broker totals.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    all: TopicCounters,
    replication_bytes_out: AtomicU64,
}

impl TopicMetrics {
    /// Counts an appended batch with `messages` records and `bytes` bytes.
    pub fn produced(&self, topic: &TopicCounters, messages: u64, bytes: u64) {
        for counters in [&self.all, topic] {
            counters.produce_requests.fetch_add(1, Relaxed);
            counters.messages_in.fetch_add(messages, Relaxed);
            counters.bytes_in.fetch_add(bytes, Relaxed);
        }
    }

    /// Counts a rejected batch of `bytes` bytes.
    pub fn produce_failed(&self, topic: Option<&TopicCounters>, bytes: u64) {
        for counters in [Some(&self.all), topic].into_iter().flatten() {
            counters.produce_requests.fetch_add(1, Relaxed);
            counters.failed_produce_requests.fetch_add(1, Relaxed);
            counters.bytes_rejected.fetch_add(bytes, Relaxed);
        }
    }

    /// Counts `bytes` bytes of a topic's records in a consumer's fetch response.
    pub fn fetched(&self, topic: &TopicCounters, bytes: u64) {
        for counters in [&self.all, topic] {
            counters.fetch_requests.fetch_add(1, Relaxed);
            counters.bytes_out.fetch_add(bytes, Relaxed);
        }
    }

    /// Counts `bytes` bytes in a follower's fetch response. As in Kafka, they are not part of the bytes out.
    pub fn replicated(&self, topic: &TopicCounters, bytes: u64) {
        for counters in [&self.all, topic] {
            counters.fetch_requests.fetch_add(1, Relaxed);
        }
        self.replication_bytes_out.fetch_add(bytes, Relaxed);
    }

    /// Counts a failed fetch.
    pub fn fetch_failed(&self, topic: Option<&TopicCounters>) {
        for counters in [Some(&self.all), topic].into_iter().flatten() {
            counters.fetch_requests.fetch_add(1, Relaxed);
            counters.failed_fetch_requests.fetch_add(1, Relaxed);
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
        out.counter(name, help, &[], self.replication_bytes_out.load(Relaxed));
    }
}

impl TopicCounters {
    /// Returns the counts of records in, bytes in and bytes out.
    pub fn traffic(&self) -> [u64; 3] {
        [&self.messages_in, &self.bytes_in, &self.bytes_out].map(|counter| counter.load(Relaxed))
    }

    /// Writes the counters of one topic, if it has had traffic.
    pub fn collect_topic(&self, topic: &str, out: &mut Exposition) {
        if self.produce_requests.load(Relaxed) + self.fetch_requests.load(Relaxed) > 0 {
            self.collect(out, &[("topic", topic)]);
        }
    }

    fn collect(&self, out: &mut Exposition, labels: Labels<'_>) {
        for (name, help, counter) in [
            (
                "kafka_server_brokertopicmetrics_messagesin_total",
                "Records appended.",
                &self.messages_in,
            ),
            (
                "kafka_server_brokertopicmetrics_bytesin_total",
                "Bytes of records appended.",
                &self.bytes_in,
            ),
            (
                "kafka_server_brokertopicmetrics_bytesout_total",
                "Bytes of records that consumers fetched.",
                &self.bytes_out,
            ),
            (
                "kafka_server_brokertopicmetrics_bytesrejected_total",
                "Bytes of records that were not accepted.",
                &self.bytes_rejected,
            ),
            (
                "kafka_server_brokertopicmetrics_totalproducerequests_total",
                "Batches produced, including rejected ones.",
                &self.produce_requests,
            ),
            (
                "kafka_server_brokertopicmetrics_totalfetchrequests_total",
                "Partition fetches, including failed ones.",
                &self.fetch_requests,
            ),
            (
                "kafka_server_brokertopicmetrics_failedproducerequests_total",
                "Batches that were not accepted.",
                &self.failed_produce_requests,
            ),
            (
                "kafka_server_brokertopicmetrics_failedfetchrequests_total",
                "Partitions that could not be fetched.",
                &self.failed_fetch_requests,
            ),
        ] {
            out.counter(name, help, labels, counter.load(Relaxed));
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
