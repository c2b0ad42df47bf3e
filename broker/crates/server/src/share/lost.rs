//! Metrics of the records that share groups archived unprocessed on this broker, by group and topic.
//!
//! A counter must outlive the loaded share partition to be scraped, so it is removed only with its topic. Any client
//! with read access can create groups, so at most [`NAMED_MAX`] counters have labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_common::prometheus::exposition::Exposition;
use broker_coordinator::share::partition::{GivenUp, Reason};
use parking_lot::Mutex;
use protocol_codec::StrBytes;

/// The maximum number of labeled (group, topic) pairs. Later pairs share one counter with empty labels.
const NAMED_MAX: usize = 1_000;

/// A group with a longer ID is counted without a name. Group IDs can have 32,767 bytes.
const GROUP_ID_BYTES_MAX: usize = 1_024;

/// The counters of archived records and DLQ records.
#[derive(Debug, Default)]
pub struct LostRecords(Mutex<BTreeMap<Place, Counts>>);

type Place = (StrBytes, Arc<str>);

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    rejected: u64,
    exhausted: u64,
    /// DLQ records written.
    letters: u64,
    /// DLQ records that lack the configured copy of their source record.
    omitted: u64,
}

impl LostRecords {
    /// Counts an archived range.
    pub fn given_up(&self, group: &StrBytes, topic: &Arc<str>, lost: &GivenUp) {
        let records = (lost.last - lost.first + 1).unsigned_abs();
        self.count(group, topic, |counts| match lost.reason {
            Reason::Rejected => counts.rejected += records,
            Reason::Exhausted => counts.exhausted += records,
            // The previous leader has already counted these.
            Reason::Earlier => {}
        });
    }

    /// Counts written DLQ records.
    pub fn buried(&self, group: &StrBytes, topic: &Arc<str>, letters: i64) {
        self.count(group, topic, |counts| counts.letters += letters.unsigned_abs());
    }

    /// Counts DLQ records that were written without the configured copy of their source record.
    pub fn omitted(&self, group: &StrBytes, topic: &Arc<str>, letters: usize) {
        self.count(group, topic, |counts| counts.omitted += letters as u64);
    }

    fn count(&self, group: &StrBytes, topic: &Arc<str>, add: impl FnOnce(&mut Counts)) {
        let mut all = self.0.lock();
        let place = (group.clone(), Arc::clone(topic));
        let is_named = group.len() <= GROUP_ID_BYTES_MAX
            && (all.len() < NAMED_MAX || all.contains_key(&place));
        let place = if is_named { place } else { (StrBytes::default(), "".into()) };
        add(all.entry(place).or_default());
    }

    /// Removes the counters of a deleted topic.
    pub fn forget_topic(&self, gone: &str) {
        self.0.lock().retain(|(_, topic), _| **topic != *gone);
    }

    /// Writes the counters as metrics.
    pub fn collect(&self, out: &mut Exposition) {
        let mut letters: BTreeMap<StrBytes, (u64, u64)> = BTreeMap::new();
        for ((group, topic), counts) in &*self.0.lock() {
            for (reason, records) in
                [("rejected", counts.rejected), ("exhausted", counts.exhausted)]
            {
                let help = "Records that a share group archived because a member rejected them or they \
                     reached the delivery count limit.";
                let labels = [("group", &**group), ("topic", &**topic), ("reason", reason)];
                out.counter("barnabas_share_records_given_up_total", help, &labels, records);
            }
            let (written, omitted) = letters.entry(group.clone()).or_default();
            *written += counts.letters;
            *omitted += counts.omitted;
        }
        for (group, (_, omitted)) in &letters {
            let help = "Dead-letter records without a copy, because the source record was too large or unreadable.";
            let name = "barnabas_share_dead_letter_copies_omitted_total";
            out.counter(name, help, &[("group", &**group)], *omitted);
        }
        for (group, (letters, _)) in letters {
            let help = "Dead-letter records written for a share group.";
            let name = "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total";
            out.counter(name, help, &[("group", &group)], letters);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_without_end_are_counted_together() {
        let lost = LostRecords::default();
        let one =
            GivenUp { first: 3, last: 4, deliveries: 1, reason: Reason::Rejected, is_kept: false };
        let topic: Arc<str> = "t".into();
        lost.given_up(&"g".repeat(GROUP_ID_BYTES_MAX + 1).into(), &topic, &one);
        for group in 0..NAMED_MAX + 3 {
            lost.given_up(&group.to_string().as_str().into(), &topic, &one);
        }
        lost.given_up(&"7".into(), &topic, &GivenUp { reason: Reason::Exhausted, ..one });
        lost.buried(&"7".into(), &topic, 3);
        let mut out = Exposition::default();
        lost.collect(&mut out);
        let text = out.finish();
        for line in [
            r#"barnabas_share_records_given_up_total{group="7",topic="t",reason="rejected"} 2"#,
            r#"barnabas_share_records_given_up_total{group="7",topic="t",reason="exhausted"} 2"#,
            r#"barnabas_share_records_given_up_total{group="",topic="",reason="rejected"} 10"#,
            r#"kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total{group="7"} 3"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        lost.forget_topic("t");
        assert_eq!(lost.0.lock().len(), 1);
    }
}
