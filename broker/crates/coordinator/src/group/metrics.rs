//! What the group coordinator has and does: Kafka's `group-coordinator-metrics` and `GroupMetadataManager`, by the names
//! that the JMX exporter gives them.

use std::collections::BTreeMap;
use std::time::Instant;

use broker_common::prometheus::exposition::Exposition;
use broker_common::prometheus::recent::Recent;

/// What the coordinator counts where it does it. The place of its names in [`COUNTED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupEvent {
    /// All members of a classic group have their assignment.
    ClassicRebalance,
    /// Who gets what of a group with members is another question.
    ConsumerRebalance,
    ShareRebalance,
    StreamsRebalance,
    OffsetCommit,
    OffsetExpiration,
    /// By an administrator.
    OffsetDeletion,
}

/// The names of a rate and of a count, and what they tell.
type Names = [(&'static str, &'static str); 2];

macro_rules! counted {
    ($name:literal, $what:literal) => {
        [
            (
                concat!("kafka_server_group_coordinator_metrics_", $name, "_rate"),
                concat!($what, " a second."),
            ),
            (
                concat!("kafka_server_group_coordinator_metrics_", $name, "_count"),
                concat!($what, "."),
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

/// What has happened since the node started, whatever partitions it has coordinated meanwhile.
#[derive(Debug)]
pub struct GroupMetrics([Recent; COUNTED.len()]);

impl Default for GroupMetrics {
    fn default() -> Self {
        let now = Instant::now();
        Self(COUNTED.map(|_| Recent::new(now)))
    }
}

impl GroupMetrics {
    pub fn note(&self, event: GroupEvent, times: usize) {
        if let Some(count) = self.0.get(event as usize) {
            count.add(times as u64);
        }
    }

    pub fn collect(&self, now: Instant, out: &mut Exposition) {
        for ([rate, total], count) in COUNTED.iter().zip(&self.0) {
            out.gauge(rate.0, rate.1, &[], count.per_second(now));
            out.counter(total.0, total.1, &[], count.count());
        }
    }
}

/// The groups of a protocol: its name, that of their number, and the states that they can be in.
#[derive(Debug, Clone, Copy)]
pub struct Protocol {
    pub name: &'static str,
    pub metric: &'static str,
    pub states: &'static [&'static str],
}

/// How many groups there are of each protocol in each state, and how many offsets they have.
#[derive(Debug, Default)]
pub struct GroupGauges {
    groups: BTreeMap<(&'static str, &'static str), usize>,
    offsets: usize,
}

impl GroupGauges {
    pub fn add(&mut self, protocol: &'static str, state: &'static str, offsets: usize) {
        *self.groups.entry((protocol, state)).or_default() += 1;
        self.offsets += offsets;
    }

    pub fn collect(&self, protocols: &[Protocol], out: &mut Exposition) {
        let count = |protocol, state| self.groups.get(&(protocol, state)).copied().unwrap_or(0);
        for Protocol { name, metric, states } in protocols {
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

    /// The older names, which Kafka too has kept for classic groups.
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

/// How many partitions of its topic a coordinator serves, and how many it has yet to load.
pub fn coordinated(out: &mut Exposition, name: &'static str, active: usize, loading: usize) {
    for (state, partitions) in [("active", active), ("loading", loading)] {
        let help = "Partitions of the coordinator's topic that this node leads.";
        out.gauge(name, help, &[("state", state)], partitions as f64);
    }
}
