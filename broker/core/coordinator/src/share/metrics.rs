//! Share group acknowledgement and session metrics, under the JMX exporter names of Kafka's metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use node_common::prometheus::exposition::Exposition;

use crate::share::partition::acknowledge::{Ack, AckType};
use crate::share::partition::key_order::WindowUsage;

/// Acknowledged records by acknowledgement type. Gaps are not counted.
#[derive(Debug, Default)]
pub struct ShareMetrics {
    accepted: AtomicU64,
    released: AtomicU64,
    rejected: AtomicU64,
    renewed: AtomicU64,
    refused: AtomicU64,
}

impl ShareMetrics {
    /// Counts acknowledgements that a partition leader has applied.
    pub fn acknowledged(&self, acks: &[Ack]) {
        for ack in acks {
            let counter = match ack.kind {
                AckType::Gap => continue,
                AckType::Accept => &self.accepted,
                AckType::Release => &self.released,
                AckType::Reject => &self.rejected,
                AckType::Renew => &self.renewed,
            };
            let records = ack.last.saturating_sub(ack.first).saturating_add(1);
            counter.fetch_add(u64::try_from(records).unwrap_or(0), Relaxed);
        }
    }

    /// Counts the acknowledgements of one request for one partition, which its leader has refused.
    pub fn refused(&self) {
        self.refused.fetch_add(1, Relaxed);
    }

    /// Writes the counters.
    pub fn collect(&self, out: &mut Exposition) {
        let help = "Acknowledgements that have failed, usually because their locks had expired.";
        out.counter(
            "barnabas_share_refused_acknowledgements_total",
            help,
            &[],
            self.refused.load(Relaxed),
        );
        for (ack_type, counter) in [
            ("Accept", &self.accepted),
            ("Release", &self.released),
            ("Reject", &self.rejected),
            ("Renew", &self.renewed),
        ] {
            let name = "kafka_server_sharegroupmetrics_recordacknowledgements_total";
            let help = "Records acknowledged by share group members, by acknowledgement type.";
            out.counter(name, help, &[("ackType", ack_type)], counter.load(Relaxed));
        }
    }
}

/// Writes the number of share sessions.
pub fn sessions(out: &mut Exposition, sessions: usize) {
    let help = "Share sessions on this node.";
    out.gauge("kafka_server_sharesessioncache_sharesessionscount", help, &[], sessions as f64);
}

/// Writes the use of the window of a share partition that delivers in key order.
pub fn window(
    out: &mut Exposition,
    (group, topic, partition): (&str, &str, i32),
    usage: WindowUsage,
) {
    let partition = partition.to_string();
    let labels = [("group", group), ("topic", topic), ("partition", &*partition)];
    let help = "Records in the window of a share partition that wait for an earlier record with their key.";
    out.gauge("barnabas_share_key_order_blocked_records", help, &labels, usage.blocked as f64);
    let help = "1 if the window of a share partition is full, so that later records wait even if their keys are free.";
    out.gauge(
        "barnabas_share_key_order_window_full",
        help,
        &labels,
        u8::from(usage.is_full).into(),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_records_by_ack_type() {
        let metrics = ShareMetrics::default();
        let ack = |first, last, kind| Ack { first, last, kind };
        let acks = [(0, 9, AckType::Accept), (10, 10, AckType::Gap), (11, 12, AckType::Release)];
        metrics.acknowledged(&acks.map(|(first, last, kind)| ack(first, last, kind)));
        metrics.refused();
        let mut out = Exposition::default();
        metrics.collect(&mut out);
        let text = out.finish();
        assert!(text.contains("\nbarnabas_share_refused_acknowledgements_total 1\n"), "{text}");
        for (ack_type, records) in [("Accept", 10), ("Release", 2), ("Reject", 0), ("Renew", 0)] {
            let line = format!(
                "kafka_server_sharegroupmetrics_recordacknowledgements_total{{ackType=\"{ack_type}\"}} {records}"
            );
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
