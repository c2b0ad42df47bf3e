//! The cluster, the configs and the subset of features and faults that a seed selects.
//!
//! A run with few features reaches states that the others would prevent ("swarm testing", Groce et al., 2012).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::ValueEnum;

use super::random::{one_in, pick};
use crate::kernel::{self, MachineId};

pub(super) const BROKER_PORT: u16 = 9092;
pub(super) const CONTROLLER_PORT: u16 = 9093;

/// A workload, a fault or an action of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Feature {
    Transactions,
    ClassicGroup,
    ConsumerGroup,
    StreamsGroup,
    ShareGroup,
    Compaction,
    Tiering,
    ScheduledDelivery,
    IdlePartitions,
    FollowerReads,
    /// ACLs, quotas, SCRAM users, dynamic configs and feature levels change.
    Settings,
    Schemas,

    Shutdown,
    Kill,
    PowerFailure,
    Pause,
    Preemption,
    NetworkPartition,
    UnreliableNetwork,
    SlowDisk,
    HungDisk,
    FullDisk,
    FailingDisk,
    ClockJump,
    BucketFaults,
    ReplaceNode,
    RestoreNode,
    /// A node stops, and one file of a partition or of a log directory is damaged, or a log loses its first segments.
    DamageFile,
    /// A controller cannot read its Raft store.
    CorruptMetadata,

    RecreateTopic,
    AddPartitions,
    DeleteRecords,
    ChangeRetention,
    ToggleTiering,
    Reassign,
    MoveBetweenDisks,
    ElectLeaders,
    Drain,
    Heal,
    ChangeVoters,
    ChangeDurability,
    /// With [`Feature::Tiering`], topics are replicated through the bucket, and the operator turns that off and on.
    BucketTransport,
    Maintenance,

    /// Every replica fsyncs before it acknowledges, so all machines may lose power together.
    FlushEveryMessage,
    /// The same guarantee through the default `barnabas.durability`. Other seeds have `fsync-if-alone`.
    Fsync,
    /// All machines lose power at once. A seed has it exactly if it has one of the previous two features.
    PowerOutage,
    /// The faults exceed the durability guarantee, and elections may be unclean. The cluster must still recover.
    DataLoss,

    /// Two clusters mirror each other in turn. Only `--with` enables it.
    Mirroring,
    /// The cluster is lost and restored from its bucket. Only `--with` enables it.
    Restores,
}

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) features: BTreeSet<Feature>,
    pub(crate) brokers: RangeInclusive<MachineId>,
    pub(super) controllers: RangeInclusive<MachineId>,
    /// The initial voters, which are the first controllers.
    pub(super) voters: RangeInclusive<MachineId>,
    pub(crate) replication_factor: usize,
    pub(crate) min_insync_replicas: usize,
    pub(super) disks: usize,
    pub(super) fsync_time: Duration,
    pub(super) latency: Duration,
    /// The longest time between two faults.
    pub(super) fault_interval_ms: u64,
    /// `local.retention.ms` of the tiered topic, or -2 to keep all records locally.
    pub(crate) local_retention_ms: i64,
    /// The compacted topic is tiered, and records can be deleted from the tiered topic.
    pub(crate) mixes_tiering: bool,
    /// The brokers of the other cluster, with [`Feature::Mirroring`].
    pub(super) peer_brokers: Vec<MachineId>,
    configs: Vec<String>,
}

/// Configs whose defaults would make a run last for hours.
const SHORT_INTERVALS: &[&str] = &[
    "log.roll.ms=4000",
    "log.retention.check.interval.ms=2000",
    "log.segment.delete.delay.ms=2000",
    "log.cleaner.backoff.ms=2000",
    "log.cleaner.dedupe.buffer.size=2097152",
    "log.cleaner.min.cleanable.ratio=0.1",
    "leader.imbalance.check.interval.seconds=20",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "share.coordinator.state.topic.num.partitions=2",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
];

/// Configs whose defaults depend on the memory of the real machine.
const MEMORY: &[&str] =
    &["queued.max.request.bytes=1073741824", "barnabas.state.max.bytes=1073741824"];

const GROUPS: &[&str] = &[
    "group.initial.rebalance.delay.ms=500",
    "offsets.retention.check.interval.ms=10000",
    "group.consumer.min.session.timeout.ms=8000",
    "group.consumer.session.timeout.ms=8000",
    "group.streams.min.session.timeout.ms=8000",
    "group.streams.session.timeout.ms=8000",
    "group.share.min.session.timeout.ms=8000",
    "group.share.session.timeout.ms=8000",
    "group.streams.initial.rebalance.delay.ms=500",
    "group.streams.num.standby.replicas=1",
    "group.share.min.record.lock.duration.ms=3000",
    "group.share.record.lock.duration.ms=3000",
    "group.share.delivery.count.limit=4",
    "errors.deadletterqueue.auto.create.topics.enable=true",
];

const TIERING: &[&str] = &[
    "barnabas.tier.url=s3://bucket",
    "barnabas.tier.timeout.ms=5000",
    "barnabas.replication.transport.min.bytes=0",
    "barnabas.tier.max.lag.ms=4000",
    "barnabas.tier.backup.interval.ms=4000",
    "barnabas.tier.gc.interval.ms=4000",
    "barnabas.tier.gc.grace.ms=10000",
    "remote.log.manager.task.interval.ms=2000",
];

const AUTHORIZER: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

const HEALING: &[&str] =
    &["barnabas.balance.lost.broker.ms=4000", "barnabas.balance.fill.delay.ms=4000"];

/// A third of the seeds sets each of these.
const VARIATIONS: &[&str] = &[
    "replica.lag.time.max.ms=4000",
    "replica.fetch.max.bytes=300",
    "num.replica.fetchers=2",
    "metadata.log.max.record.bytes.between.snapshots=2000",
    "log.flush.offset.checkpoint.interval.ms=3000",
    "log.index.interval.bytes=100",
    "offsets.load.buffer.size=500",
    "offsets.topic.compression.codec=3",
    "group.consumer.assignment.interval.ms=1000",
    "barnabas.reassignment.max.bytes.per.second=5000",
];

impl Plan {
    pub(crate) fn new(seed: u64) -> Self {
        fastrand::seed(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let (brokers, controllers, voters) = match fastrand::u8(..10) {
            0 => (1..=1, 1..=1, 1..=1),
            1..=4 => (1..=3, 1..=3, 1..=3),
            5 | 6 => (1..=4, 1..=4, 1..=3),
            7 => (1..=4, 1..=3, 1..=3),
            8 => (1..=3, 4..=4, 4..=4),
            _ => (1..=3, 4..=6, 4..=6),
        };
        let (replication_factor, min_insync_replicas) = match brokers.end() {
            1 => (1, 1),
            _ => pick(&[(1, 1), (2, 1), (2, 2), (3, 1), (3, 2), (3, 2), (3, 2), (3, 3)]),
        };
        let rarity = pick(&[2, 2, 3]);
        let is_enabled = |feature: &Feature| match feature {
            Feature::FlushEveryMessage | Feature::DataLoss => one_in(8),
            Feature::Mirroring | Feature::Restores | Feature::PowerOutage => false,
            // A random number would change the other features of the seeds in regressions.txt.
            Feature::Schemas => seed % 4 == 3,
            Feature::DamageFile => seed % 5 < 2,
            Feature::Fsync => seed % 7 >= 2,
            Feature::ChangeDurability => matches!(seed % 11, 4 | 7 | 10),
            Feature::BucketTransport => seed % 13 >= 6,
            Feature::Maintenance => seed % 17 >= 13,
            _ => one_in(rarity),
        };
        let mut plan = Self {
            seed,
            brokers,
            controllers,
            voters,
            replication_factor,
            min_insync_replicas,
            disks: pick(&[1, 1, 2]),
            fsync_time: Duration::from_millis(pick(&[1, 5, 40])),
            latency: Duration::from_millis(pick(&[2, 20, 80])),
            fault_interval_ms: pick(&[4_000, 8_000, 16_000]),
            local_retention_ms: pick(&[-2, 1_000]),
            mixes_tiering: one_in(3),
            peer_brokers: Vec::new(),
            features: Feature::value_variants().iter().copied().filter(is_enabled).collect(),
            configs: VARIATIONS.iter().filter(|_| one_in(3)).map(ToString::to_string).collect(),
        };
        if !plan.has(Feature::Tiering) {
            plan.features.remove(&Feature::BucketTransport);
        }
        if plan.fsyncs_every_replica() {
            plan.features.insert(Feature::PowerOutage);
        }
        plan
    }

    /// Returns the plans of the two clusters of [`Feature::Mirroring`]. Their node IDs start at 1 and 11, and only the
    /// second one can have a bucket.
    pub(super) fn split(&self) -> [Self; 2] {
        let [mut first, mut second] = [1, 11].map(|id| self.small_cluster(id));
        first.features.retain(|it| !matches!(it, Feature::Tiering | Feature::BucketFaults));
        first.peer_brokers = second.brokers.clone().collect();
        second.peer_brokers = first.brokers.clone().collect();
        [first, second]
    }

    /// Returns the plan for [`Feature::Restores`], which deletes no records and has only ordinary topics.
    pub(super) fn for_restores(mut self) -> Self {
        use Feature::*;
        let unused = [
            ScheduledDelivery,
            IdlePartitions,
            Schemas,
            RecreateTopic,
            DeleteRecords,
            ChangeRetention,
            Heal,
            DataLoss,
        ];
        self.features.retain(|feature| !unused.contains(feature));
        self.features.insert(Tiering);
        self
    }

    fn small_cluster(&self, id: MachineId) -> Self {
        use Feature::*;
        let (brokers, voters, (replication_factor, min_insync_replicas)) = match fastrand::u8(..4) {
            0 => (id..=id, id..=id, (1, 1)),
            1 => (id..=id + 1, id + 2..=id + 2, pick(&[(2, 1), (2, 2)])),
            _ => (id..=id + 2, id..=id + 2, pick(&[(2, 1), (3, 2), (3, 2)])),
        };
        let mut features = self.features.clone();
        // These would add topics or configs. With `DataLoss`, only the last step loses data.
        for unused in [
            ScheduledDelivery,
            IdlePartitions,
            Settings,
            RecreateTopic,
            ChangeRetention,
            Heal,
            DamageFile,
            DataLoss,
        ] {
            features.remove(&unused);
        }
        if self.has(DataLoss) {
            // The last step expects exactly one topic to diverge.
            features.remove(&Schemas);
        }
        if !self.has(Tiering) {
            features.remove(&BucketFaults);
        }
        Self {
            features,
            brokers,
            controllers: voters.clone(),
            voters,
            replication_factor,
            min_insync_replicas,
            // The audits send hundreds of requests in sequence.
            latency: self.latency / 4,
            ..self.clone()
        }
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns whether all topics survive a power failure of all machines.
    pub(crate) fn fsyncs_every_replica(&self) -> bool {
        self.has(Feature::FlushEveryMessage) || self.has(Feature::Fsync)
    }

    /// Returns whether topics may be replicated through the bucket.
    pub(super) fn has_bucket_transport(&self) -> bool {
        self.has(Feature::Tiering) && self.has(Feature::BucketTransport)
    }

    /// Returns those of `features` that are enabled.
    pub(super) fn enabled(&self, features: &[Feature]) -> Vec<Feature> {
        features.iter().copied().filter(|feature| self.has(*feature)).collect()
    }

    pub(super) fn nodes(&self) -> RangeInclusive<MachineId> {
        *self.brokers.start()..=*self.brokers.end().max(self.controllers.end())
    }

    /// Returns whether no config sets the durability, the replication factor or the minimum ISR. A drain would shrink the
    /// cluster, and with it the default.
    pub(super) fn has_default_replicas(&self) -> bool {
        self.has(Feature::Fsync)
            && !self.has(Feature::Drain)
            && (self.replication_factor, self.min_insync_replicas) == (3, 2)
    }

    fn replica_configs(&self) -> impl Iterator<Item = String> {
        let factors =
            ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"]
                .map(|prefix| format!("{prefix}.replication.factor={}", self.replication_factor));
        let minimums = [
            "min.insync.replicas",
            "transaction.state.log.min.isr",
            "share.coordinator.state.topic.min.isr",
        ];
        factors.into_iter().chain(minimums.map(|key| format!("{key}={}", self.min_insync_replicas)))
    }

    /// Returns the configs of a node as `key=value`, except for its directories.
    pub(super) fn node_configs(&self, id: MachineId) -> Vec<String> {
        let mut configs = self.identity(id);
        if !self.has(Feature::Fsync) {
            configs.push("barnabas.durability=fsync-if-alone".to_owned());
        }
        if self.has(Feature::DamageFile) {
            configs.push("barnabas.scrub.interval.ms=3000".to_owned());
        }
        if !self.has_default_replicas() {
            configs.extend(self.replica_configs());
        }
        // The last broker of a cluster takes part without a listener.
        let is_last = id == *self.brokers.end() && id != *self.brokers.start();
        if self.has(Feature::Schemas) && self.brokers.contains(&id) && !is_last {
            configs
                .push(format!("barnabas.registry.listeners=http://{}:8081", kernel::address(id)));
        }
        if self.has(Feature::Tiering) && is_last {
            configs.push("follower.fetch.last.tiered.offset.enable=true".to_owned());
        }
        let of_feature = |feature: &Feature| match feature {
            Feature::Tiering => TIERING,
            Feature::Settings => AUTHORIZER,
            Feature::Heal => HEALING,
            Feature::FlushEveryMessage => &["log.flush.interval.messages=1"],
            Feature::DataLoss => &["unclean.leader.election.enable=true"],
            _ => &[],
        };
        let common = SHORT_INTERVALS
            .iter()
            .chain(MEMORY)
            .chain(GROUPS)
            .chain(self.features.iter().flat_map(of_feature));
        configs.extend(common.map(ToString::to_string).chain(self.configs.clone()));
        configs
    }

    fn identity(&self, id: MachineId) -> Vec<String> {
        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        let host = kernel::address(id);
        if self.brokers.contains(&id) {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{host}:{BROKER_PORT}"));
        }
        if self.controllers.contains(&id) {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{host}:{CONTROLLER_PORT}"));
        }
        let is_dynamic = self.controllers != self.voters || self.has(Feature::ChangeVoters);
        let voter = |id| {
            let address = format!("{}:{CONTROLLER_PORT}", kernel::address(id));
            if is_dynamic { address } else { format!("{id}@{address}") }
        };
        let voters: Vec<String> = self.voters.clone().map(voter).collect();
        let quorum_key = if is_dynamic { "bootstrap.servers" } else { "voters" };
        vec![
            format!("node.id={id}"),
            format!("process.roles={}", roles.join(",")),
            format!("listeners={}", listeners.join(",")),
            "controller.listener.names=CONTROLLER".to_owned(),
            format!("controller.quorum.{quorum_key}={}", voters.join(",")),
        ]
    }
}
