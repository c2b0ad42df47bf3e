//! Prometheus metrics: counters that the request path updates, and gauges that are collected at scrape time.
//!
//! Counting is one relaxed atomic addition, and does not allocate once an API or a topic has been seen. Current values
//! such as log sizes, lag and connections are not stored here: their owners implement [`Gauges`]. Names follow Kafka's
//! metrics under the common JMX exporter rules, so that existing dashboards work. Offsets and lag use the names of
//! `kafka_exporter`.
//!
//! Dashboards sum series over all nodes, so only one node exports a cluster-wide value: the active controller exports
//! the metadata, a partition's leader its offsets, and a group's coordinator its committed offsets.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod cleaner;
mod clients;
pub mod controller;
pub mod kafka;
pub mod lag;
mod partitions;
mod process;
mod producers;
mod requests;
pub mod runtime;
mod topics;
pub mod transactions;
mod zones;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use broker_security::metrics::LoginMetrics;
use node_common::load_history::LoadHistory;
use node_common::prometheus::exposition::Exposition;
use parking_lot::{Mutex, RwLock};

pub use clients::{ClientMetrics, RequestOutcome, Throttling};
pub use partitions::{PartitionRates, PartitionTraffic, RATE_INTERVAL};
pub use producers::Writes;
pub use requests::RequestMetrics;
pub use topics::{TopicCounters, TopicMetrics};
pub use transactions::TransactionMetrics;
pub use zones::CrossZoneMetrics;

/// A source of gauges that is queried at scrape time.
pub trait Gauges: Send + Sync {
    /// Writes the current values. Runs on the metrics connection's task and must not block for long.
    fn collect(&self, out: &mut Exposition);
}

/// All metrics of one broker.
#[derive(Default)]
pub struct Metrics {
    pub requests: RequestMetrics,
    pub clients: ClientMetrics,
    pub topics: TopicMetrics,
    pub cross_zone: CrossZoneMetrics,
    pub transactions: TransactionMetrics,
    /// Shared with the authentication code, which runs before the broker exists.
    pub logins: Arc<LoginMetrics>,
    /// Console requests that exceeded a size limit or their user's share.
    pub http_requests_rejected: AtomicU64,
    /// The samples for the charts of the web console.
    pub load: RwLock<LoadHistory>,
    gauges: Mutex<Vec<Arc<dyn Gauges>>>,
    scraping: Mutex<()>,
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Metrics {
    /// Creates metrics with all counters at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds `gauges` to every future scrape.
    pub fn register(&self, gauges: Arc<dyn Gauges>) {
        self.gauges.lock().push(gauges);
    }

    /// Returns all metrics in the Prometheus text format, version 0.0.4. The text has at most `bytes_max` bytes.
    ///
    /// Concurrent calls take turns, so that their memory does not add up.
    pub fn scrape(&self, now: Instant, bytes_max: usize) -> String {
        let _turn = self.scraping.lock();
        let mut out = Exposition::with_limit(bytes_max);
        self.requests.collect(now, &mut out);
        self.clients.collect(now, &mut out);
        self.topics.collect(&mut out);
        self.cross_zone.collect(&mut out);
        self.transactions.collect(&mut out);
        self.logins.collect(now, &mut out);
        out.counter(
            "barnabas_http_requests_rejected_total",
            "Web console requests that exceeded a size limit (status 413) or their user's share (status 429).",
            &[],
            self.http_requests_rejected.load(Ordering::Relaxed),
        );
        process::collect(&mut out);
        // Release the lock first, because collectors take other locks.
        let gauges = self.gauges.lock().clone();
        for gauges in gauges {
            gauges.collect(&mut out);
        }
        out.finish()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol_codec::ApiKey;
    use protocol_codec::error_code::ErrorCode;

    use super::*;

    struct Fixed;

    impl Gauges for Fixed {
        fn collect(&self, out: &mut Exposition) {
            out.gauge("kafka_brokers", "Number of brokers.", &[], 1.0);
        }
    }

    #[test]
    fn a_scrape_has_counters_and_gauges() {
        let metrics = Metrics::new();
        metrics.register(Arc::new(Fixed));
        metrics.requests.record(ApiKey::Produce, 9, Duration::from_millis(3));
        metrics.requests.record_errors(ApiKey::Produce, ErrorCode::NotLeaderOrFollower, 1);
        let topic = TopicCounters::default();
        metrics.topics.produced(&topic, 5, 100);
        let text = metrics.scrape(Instant::now(), usize::MAX);
        for line in [
            "kafka_brokers 1",
            "kafka_network_requestmetrics_requests_total{request=\"Produce\",version=\"9\"} 1",
            "kafka_network_requestmetrics_errors_total{request=\"Produce\",error=\"NOT_LEADER_OR_FOLLOWER\"} 1",
            "kafka_network_requestmetrics_totaltimems_count{request=\"Produce\"} 1",
            "kafka_server_brokertopicmetrics_bytesin_total 100",
            "kafka_server_brokertopicmetrics_messagesin_total 5",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(text.contains("\nprocess_resident_memory_bytes "));
    }
}
