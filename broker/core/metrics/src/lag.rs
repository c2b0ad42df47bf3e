//! The offsets and the lag of groups. Clients can multiply them, so they get at most half of a scrape.
//!
//! Partitions have their own series while there is room. After that, the same metrics have totals with
//! `partition="all"`, so that queries that sum over partitions stay correct:
//! 1. The pairs of a group and a topic with the highest lag have one total each.
//! 2. The groups with the highest lag in their other topics have one total each, with `topic="(other)"`.
//! 3. The remaining lag has `consumergroup="(other)"` and `topic="(all)"`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use node_common::prometheus::exposition::{Exposition, Priority};
use node_common::sort::OrderBy as _;
use protocol_codec::StrBytes;

/// The most bytes of a series without its group and its topic.
const SERIES_BYTES: usize = 112;

/// A group's offset in one partition.
#[derive(Debug, Clone, Copy)]
pub struct PartitionLag {
    pub partition: i32,
    pub committed_offset: i64,
    /// The records after the committed offset, or `None` if the partition has no local replica.
    pub lag: Option<i64>,
}

/// Writes the offsets and the lag of all groups of one scrape.
#[derive(Debug)]
pub struct LagSeries<'a> {
    out: &'a mut Exposition,
    /// The bytes that are left for the series of partitions.
    room: usize,
    /// The bytes for the totals of topics, and separately for those of groups.
    totals_bytes_max: usize,
    topics: Vec<Total>,
    groups: BTreeMap<StrBytes, Total>,
}

#[derive(Debug, Default)]
struct Total {
    group: StrBytes,
    topic: StrBytes,
    offsets: i64,
    /// The lag in the partitions that have a local replica.
    local_lag: i64,
    lag: i64,
}

impl<'a> LagSeries<'a> {
    /// Starts the series of a scrape, which are complete after [`Self::finish`].
    pub fn new(out: &'a mut Exposition) -> Self {
        let room = out.bytes_max() / 4;
        Self { out, room, totals_bytes_max: room / 2, topics: Vec::new(), groups: BTreeMap::new() }
    }

    /// Adds a group's offsets in one topic. Earlier calls take precedence for the series of partitions.
    ///
    /// `sampled_lag` is the last known lag in all partitions, or 0. A query cannot derive the lag in the partitions of
    /// other brokers from a total, so the total includes it.
    pub fn add(
        &mut self,
        (group, topic): (StrBytes, StrBytes),
        partitions: &[PartitionLag],
        sampled_lag: i64,
    ) {
        let local_lag = partitions.iter().filter_map(|it| it.lag).fold(0, i64::saturating_add);
        let offsets = partitions.iter().map(|it| it.committed_offset).fold(0, i64::saturating_add);
        let total = Total { group, topic, offsets, local_lag, lag: local_lag.max(sampled_lag) };
        let series = 2 * partitions.len() + 1;
        if let Some(room) = self.room.checked_sub(series * total.series_bytes()) {
            self.room = room;
            self.out.with_priority(Priority::Bounded, |out| {
                for PartitionLag { partition, committed_offset, lag } in partitions {
                    total.write_offset(out, &partition.to_string(), *committed_offset, *lag);
                }
                total.write_sum(out);
            });
        } else {
            self.out.omit(series);
            self.topics.push(total);
            if self.topics.len() > self.totals_bytes_max / SERIES_BYTES {
                self.fold_topics();
            }
        }
    }

    /// Writes the totals.
    pub fn finish(mut self) {
        self.fold_topics();
        let mut groups: Vec<Total> = self.groups.into_values().collect();
        let mut rest = Total { group: "(other)".into(), topic: "(all)".into(), ..Total::default() };
        for total in split_off_least(&mut groups, self.totals_bytes_max) {
            rest.add(&total);
        }
        groups.extend((rest.lag > 0).then_some(rest));
        self.out.with_priority(Priority::Bounded, |out| {
            for total in self.topics.iter().chain(&groups) {
                total.write_offset(out, "all", total.offsets, Some(total.lag));
                total.write_sum(out);
            }
        });
    }

    fn fold_topics(&mut self) {
        let least = split_off_least(&mut self.topics, self.totals_bytes_max);
        for total in least.iter().filter(|total| total.lag > 0) {
            let group = total.group.clone();
            let topic = StrBytes::from_static("(other)");
            let empty = Total { group: group.clone(), topic, ..Total::default() };
            self.groups.entry(group).or_insert(empty).add(total);
        }
    }
}

/// Keeps the totals with the highest lag whose series fit into `room` bytes, and returns the others.
fn split_off_least(totals: &mut Vec<Total>, mut room: usize) -> Vec<Total> {
    totals.order_by_key(|total| Reverse(total.lag));
    let is_excess = |total: &mut Total| {
        room.checked_sub(3 * total.series_bytes()).map(|left| room = left).is_none()
    };
    totals.extract_if(.., is_excess).collect()
}

impl Total {
    fn add(&mut self, other: &Self) {
        self.offsets = self.offsets.saturating_add(other.offsets);
        self.local_lag = self.local_lag.saturating_add(other.local_lag);
        self.lag = self.lag.saturating_add(other.lag);
    }

    fn series_bytes(&self) -> usize {
        let escaped = self.group.matches(['\\', '"', '\n']).count();
        SERIES_BYTES + self.group.len() + escaped + self.topic.len()
    }

    fn write_offset(&self, out: &mut Exposition, partition: &str, offset: i64, lag: Option<i64>) {
        let labels =
            [("consumergroup", &*self.group), ("topic", &*self.topic), ("partition", partition)];
        let name = "kafka_consumergroup_current_offset";
        out.gauge(name, "Offset that the group committed.", &labels, offset as f64);
        if let Some(lag) = lag {
            let help = "Readable records after the committed offset. Records behind an open transaction do not count.";
            out.gauge("kafka_consumergroup_lag", help, &labels, lag as f64);
        }
    }

    fn write_sum(&self, out: &mut Exposition) {
        let labels = [("consumergroup", &*self.group), ("topic", &*self.topic)];
        let help = "Readable records after the committed offsets, summed over all partitions.";
        out.gauge("kafka_consumergroup_lag_sum", help, &labels, self.local_lag as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 1 << 20;

    /// Returns the metrics of groups with ten partitions, in each of which a group's lag is its number.
    fn scrape(groups: i64, lag: fn(i64) -> Option<i64>, sampled_lag: i64) -> String {
        let mut out = Exposition::with_limit(BYTES_MAX);
        let mut series = LagSeries::new(&mut out);
        for group in 0..groups {
            let offset =
                |partition| PartitionLag { partition, committed_offset: 7, lag: lag(group) };
            let partitions: Vec<_> = (0..10).map(offset).collect();
            series.add((group.to_string().into(), "t".into()), &partitions, sampled_lag);
        }
        series.finish();
        out.finish()
    }

    fn assert_has(text: &str, series: &str) {
        let line = format!("\nkafka_consumergroup_{series}\n");
        assert!(text.contains(&line), "{line}");
    }

    #[test]
    fn a_few_groups_have_a_series_per_partition() {
        let text = scrape(50, Some, 0);
        assert_has(&text, r#"lag{consumergroup="49",topic="t",partition="3"} 49"#);
        assert_has(&text, r#"current_offset{consumergroup="49",topic="t",partition="3"} 7"#);
        assert_has(&text, r#"lag_sum{consumergroup="49",topic="t"} 490"#);
        assert!(!text.contains("\"all\"") && !text.contains("omitted"));
    }

    #[test]
    fn totals_keep_all_lag_and_name_the_groups_with_the_most() {
        let text = scrape(5_000, Some, 0);
        assert!(text.len() <= BYTES_MAX / 2, "{}", text.len());
        assert_has(&text, r#"lag{consumergroup="4999",topic="t",partition="all"} 49990"#);
        assert_has(&text, r#"current_offset{consumergroup="4999",topic="t",partition="all"} 70"#);
        assert_has(&text, r#"lag{consumergroup="4500",topic="(other)",partition="all"} 45000"#);
        let lags = text.lines().filter(|line| line.starts_with("kafka_consumergroup_lag{"));
        let lags = lags.map(|line| line.rsplit_once(' ').unwrap().1.parse::<i64>().unwrap());
        assert_eq!(lags.sum::<i64>(), 10 * (0..5_000).sum::<i64>());
        assert!(text.contains("\nbarnabas_metrics_omitted_series "));
    }

    #[test]
    fn a_total_includes_the_lag_on_other_brokers() {
        let text = scrape(200, |_| None, 12);
        assert_has(&text, r#"lag{consumergroup="199",topic="t",partition="all"} 12"#);
    }
}
