//! Metrics of the records that share groups archived unprocessed on this broker, by group and topic.
//!
//! A counter must outlive the loaded share partition to be scraped, so it is removed only with its topic. Any client
//! with read access can create groups, so at most [`NAMED_MAX`] counters have labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_common::prometheus::exposition::Exposition;
use parking_lot::Mutex;
use protocol_codec::StrBytes;

use crate::share::partition::{ArchiveReason, ArchivedRange};

/// The maximum number of labeled (group, topic) pairs. Later pairs share one counter with empty labels.
const NAMED_MAX: usize = 1_000;

/// A group with a longer ID is counted without a name. Group IDs can have 32,767 bytes.
const GROUP_ID_BYTES_MAX: usize = 1_024;

/// The counters of archived records and DLQ records.
#[derive(Debug, Default)]
pub struct ArchiveMetrics(Mutex<BTreeMap<GroupTopic, Counts>>);

type GroupTopic = (StrBytes, Arc<str>);

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    rejected: u64,
    exhausted: u64,
    /// DLQ records written.
    dlq_records: u64,
    /// DLQ records that lack the configured copy of their source record.
    omitted: u64,
}

impl ArchiveMetrics {
    /// Counts an archived range.
    pub fn add_archived(&self, group: &StrBytes, topic: &Arc<str>, range: &ArchivedRange) {
        let records = (range.last - range.first + 1).unsigned_abs();
        self.count(group, topic, |counts| match range.reason {
            ArchiveReason::Rejected => counts.rejected += records,
            ArchiveReason::Exhausted => counts.exhausted += records,
            // The previous leader has already counted these.
            ArchiveReason::Inherited => {}
        });
    }

    /// Counts written DLQ records.
    pub fn add_dlq_records(&self, group: &StrBytes, topic: &Arc<str>, dlq_records: i64) {
        self.count(group, topic, |counts| counts.dlq_records += dlq_records.unsigned_abs());
    }

    /// Counts DLQ records that were written without the configured copy of their source record.
    pub fn omitted(&self, group: &StrBytes, topic: &Arc<str>, dlq_records: usize) {
        self.count(group, topic, |counts| counts.omitted += dlq_records as u64);
    }

    fn count(&self, group: &StrBytes, topic: &Arc<str>, add: impl FnOnce(&mut Counts)) {
        let mut all = self.0.lock();
        let key = (group.clone(), Arc::clone(topic));
        let is_named =
            group.len() <= GROUP_ID_BYTES_MAX && (all.len() < NAMED_MAX || all.contains_key(&key));
        let key = if is_named { key } else { (StrBytes::default(), "".into()) };
        add(all.entry(key).or_default());
    }

    /// Removes the counters of a deleted topic.
    pub fn remove_topic(&self, deleted: &str) {
        self.0.lock().retain(|(_, topic), _| **topic != *deleted);
    }

    /// Writes the counters as metrics.
    pub fn collect(&self, out: &mut Exposition) {
        let mut dlq_records: BTreeMap<StrBytes, (u64, u64)> = BTreeMap::new();
        for ((group, topic), counts) in &*self.0.lock() {
            for (reason, records) in
                [("rejected", counts.rejected), ("exhausted", counts.exhausted)]
            {
                let help = "Records that a share group archived because a member rejected them or they \
                     reached the delivery count limit.";
                let labels = [("group", &**group), ("topic", &**topic), ("reason", reason)];
                out.counter("barnabas_share_records_archived_total", help, &labels, records);
            }
            let (written, omitted) = dlq_records.entry(group.clone()).or_default();
            *written += counts.dlq_records;
            *omitted += counts.omitted;
        }
        for (group, (_, omitted)) in &dlq_records {
            let help = "Dead-letter records without a copy, because the source record was too large or unreadable.";
            let name = "barnabas_share_dead_letter_copies_omitted_total";
            out.counter(name, help, &[("group", &**group)], *omitted);
        }
        for (group, (dlq_records, _)) in dlq_records {
            let help = "Dead-letter records written for a share group.";
            let name = "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total";
            out.counter(name, help, &[("group", &group)], dlq_records);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_groups_share_one_counter() {
        let metrics = ArchiveMetrics::default();
        let range = ArchivedRange {
            first: 3,
            last: 4,
            deliveries: 1,
            reason: ArchiveReason::Rejected,
            needs_dlq: false,
        };
        let topic: Arc<str> = "t".into();
        metrics.add_archived(&"g".repeat(GROUP_ID_BYTES_MAX + 1).into(), &topic, &range);
        for group in 0..NAMED_MAX + 3 {
            metrics.add_archived(&group.to_string().as_str().into(), &topic, &range);
        }
        metrics.add_archived(
            &"7".into(),
            &topic,
            &ArchivedRange { reason: ArchiveReason::Exhausted, ..range },
        );
        metrics.add_dlq_records(&"7".into(), &topic, 3);
        let mut out = Exposition::default();
        metrics.collect(&mut out);
        let text = out.finish();
        for line in [
            r#"barnabas_share_records_archived_total{group="7",topic="t",reason="rejected"} 2"#,
            r#"barnabas_share_records_archived_total{group="7",topic="t",reason="exhausted"} 2"#,
            r#"barnabas_share_records_archived_total{group="",topic="",reason="rejected"} 10"#,
            r#"kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total{group="7"} 3"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        metrics.remove_topic("t");
        assert_eq!(metrics.0.lock().len(), 1);
    }
}
