//! Group coordinator metrics: Kafka's `group-coordinator-metrics` and `GroupMetadataManager`, under their JMX exporter
//! names.

use std::collections::BTreeMap;
use std::time::Instant;

use node_common::prometheus::exposition::Exposition;
use node_common::prometheus::rate::RateCounter;

/// An event that the group coordinator counts. The discriminant indexes [`COUNTED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupEvent {
    /// All members of a classic group have received their assignment.
    ClassicRebalance,
    /// A non-empty consumer group needs a new assignment.
    ConsumerRebalance,
    ShareRebalance,
    StreamsRebalance,
    OffsetCommit,
    OffsetExpiration,
    /// An administrator has deleted an offset.
    OffsetDeletion,
}

/// The name and help text of a rate and of its count.
type Names = [(&'static str, &'static str); 2];

macro_rules! counted {
    ($name:literal, $help:literal) => {
        [
            (
                concat!("kafka_server_group_coordinator_metrics_", $name, "_rate"),
                concat!($help, " per second."),
            ),
            (
                concat!("kafka_server_group_coordinator_metrics_", $name, "_count"),
                concat!($help, "."),
            ),
        ]
    };
}

const COUNTED: [Names; 7] = [
    counted!("group_completed_rebalance", "Rebalances of classic groups"),
    counted!("consumer_group_rebalance", "Rebalances of consumer groups (KIP-848)"),
    counted!("share_group_rebalance", "Rebalances of share groups"),
    counted!("streams_group_rebalance", "Rebalances of streams groups"),
    counted!("offset_commit", "Offsets committed"),
    counted!("offset_expiration", "Offsets expired"),
    counted!("offset_deletion", "Offsets deleted by administrators"),
];

/// Event counts since startup, across all partitions that this node has coordinated.
#[derive(Debug)]
pub struct GroupMetrics([RateCounter; COUNTED.len()]);

impl Default for GroupMetrics {
    fn default() -> Self {
        let now = Instant::now();
        Self(COUNTED.map(|_| RateCounter::new(now)))
    }
}

impl GroupMetrics {
    /// Counts `times` occurrences of `event`.
    pub fn record(&self, event: GroupEvent, times: usize) {
        if let Some(count) = self.0.get(event as usize) {
            count.add(times as u64);
        }
    }

    /// Writes the rate and count of each event.
    pub fn collect(&self, now: Instant, out: &mut Exposition) {
        for ([rate, total], count) in COUNTED.iter().zip(&self.0) {
            out.gauge(rate.0, rate.1, &[], count.per_second(now));
            out.counter(total.0, total.1, &[], count.count());
        }
    }
}

/// A group protocol: its name, the name of its group count metric, and its possible states.
#[derive(Debug, Clone, Copy)]
pub struct ProtocolMetrics {
    pub name: &'static str,
    pub metric: &'static str,
    pub states: &'static [&'static str],
}

/// The number of groups by protocol and state, and their total number of offsets.
#[derive(Debug, Default)]
pub struct GroupGauges {
    groups: BTreeMap<(&'static str, &'static str), usize>,
    offsets: usize,
}

impl GroupGauges {
    /// Counts one group and its offsets.
    pub fn add(&mut self, protocol: &'static str, state: &'static str, offsets: usize) {
        *self.groups.entry((protocol, state)).or_default() += 1;
        self.offsets += offsets;
    }

    /// Writes the group counts for `protocols`, and the offset count.
    pub fn collect(&self, protocols: &[ProtocolMetrics], out: &mut Exposition) {
        let count = |protocol, state| self.groups.get(&(protocol, state)).copied().unwrap_or(0);
        for ProtocolMetrics { name, metric, states } in protocols {
            let mut all = 0;
            for state in *states {
                let groups = count(name, state);
                all += groups;
                out.gauge(metric, "Groups by state.", &[("state", state)], groups as f64);
            }
            let metric = "kafka_server_group_coordinator_metrics_group_count";
            out.gauge(metric, "Groups by protocol.", &[("protocol", name)], all as f64);
        }
        self.collect_classic(out);
        let help = "Stored committed offsets.";
        for name in [
            "kafka_server_group_coordinator_metrics_offset_count",
            "kafka_coordinator_group_groupmetadatamanager_numoffsets",
        ] {
            out.gauge(name, help, &[], self.offsets as f64);
        }
    }

    /// Writes the legacy metrics that Kafka still has for classic groups.
    fn collect_classic(&self, out: &mut Exposition) {
        let of = |state| self.groups.get(&("classic", state)).copied().unwrap_or(0);
        let states = [
            ("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", of("Empty")),
            (
                "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance",
                of("PreparingRebalance"),
            ),
            (
                "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance",
                of("CompletingRebalance"),
            ),
            ("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", of("Stable")),
            ("kafka_coordinator_group_groupmetadatamanager_numgroupsdead", of("Dead")),
        ];
        let all: usize = states.iter().map(|(_, groups)| groups).sum();
        let all = ("kafka_coordinator_group_groupmetadatamanager_numgroups", all);
        for (name, groups) in states.into_iter().chain([all]) {
            out.gauge(name, "Classic groups.", &[], groups as f64);
        }
    }
}

/// Writes the number of a coordinator's active and loading partitions.
pub fn coordinator_partitions(
    out: &mut Exposition,
    name: &'static str,
    active: usize,
    loading: usize,
) {
    for (state, partitions) in [("active", active), ("loading", loading)] {
        let help = "Partitions of the coordinator's topic that this node leads.";
        out.gauge(name, help, &[("state", state)], partitions as f64);
    }
}
