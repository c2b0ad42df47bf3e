//! The groups with default clients: which loads run on which configurations of the brokers.
//!
//! Each configuration is measured once, and [`summary`] pairs the results, also across groups.

mod background;
pub(crate) mod session;
pub(crate) mod summary;
pub(crate) mod table;

use self::Library::{Java, Librdkafka};
use self::Variant::{
    Delayed, Flush, FollowerFetching, Limit, NoFsync, OneNode, Relayed, Slow, SlowFlush,
    SlowReplica, Stub, Untuned,
};

pub(crate) const WRITTEN_BACK: &str = "MB/s with writeback";
pub(crate) const CPU_PER_RECORD: &str = "CPU µs/record";
pub(crate) const DISK_BYTES: &str = "disk bytes/byte";
pub(crate) const DISK_WRITES: &str = "disk writes/s";
pub(crate) const P999: &str = "p99.9 ms";
/// Its samples are consecutive intervals of one round.
pub(crate) const P99_OVER_TIME: &str = "p99 ms over time";
pub(crate) const SECONDS: &str = "seconds";
pub(crate) const END_TO_END: [&str; 2] = ["end-to-end p50 ms", "end-to-end p99 ms"];
pub(crate) const ROUND_TRIP: &str = "round trip ms";
pub(crate) const WINDOW_LIMIT: &str = "limit MB/s";
pub(crate) const COMPILER_SHARE: &str = "JIT share";

#[derive(Clone, Copy, Debug)]
pub(crate) enum Library {
    Java,
    Librdkafka,
}

/// The nodes and their disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setup {
    Single,
    /// One node whose clients use TLS, SASL and LZ4.
    Secured,
    Cluster,
    /// Three nodes that replicate through relays.
    Zones,
    /// One node on a disk with the limits of a cloud volume, and the program that creates its file system.
    Cloud {
        mkfs: &'static str,
    },
}

/// A configuration of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Variant {
    Untuned,
    /// Each fsync takes 2 ms longer.
    Slow,
    /// Each fsync of the third node takes 50 ms longer. That node leads a third of the partitions.
    SlowReplica,
    /// The limit for `Slow`: stubs that store nothing and respond after the time of one slow fsync. There is no consumer.
    Stub,
    /// Barnabas with `barnabas.durability=kafka`.
    NoFsync,
    /// Kafka with `flush.messages=1`.
    Flush,
    SlowFlush,
    /// Like `NoFsync`, as the reference for the cost of replication.
    OneNode,
    /// Like `NoFsync`, with an even writeback, and the time of a plain fsync on the same disk added to each latency.
    Limit,
    /// Like `NoFsync`, with relays that add no delay.
    Relayed,
    /// Like `NoFsync`, with relays that add a round trip of 2 ms.
    Delayed,
    /// Like `NoFsync`, with a consumer that reads all partitions from the first node.
    FollowerFetching,
}

impl Variant {
    /// Returns the name on the command line and in the progress output.
    fn key(self) -> &'static str {
        match self {
            Untuned => "defaults",
            Slow => "slow",
            SlowReplica => "slow-replica",
            Stub => "stub",
            NoFsync => "no-fsync",
            Flush => "flush",
            SlowFlush => "slow-flush",
            OneNode => "one-node",
            Limit => "limit",
            Relayed => "0ms",
            Delayed => "2ms",
            FollowerFetching => "follower",
        }
    }

    /// Returns the name in the saved results.
    fn name(self) -> &'static str {
        match self {
            Untuned => "defaults",
            Slow => "slow fsync",
            SlowReplica => "one slow replica",
            Stub => "stub with a slow fsync's delay",
            NoFsync => "no fsync",
            Flush => "flush.messages=1",
            SlowFlush => "flush.messages=1, slow fsync",
            OneNode => "one node without fsync",
            Limit => "no fsync, plus a plain fsync",
            Relayed => "relay without delay",
            Delayed => "relay with 2 ms round trip",
            FollowerFetching => "follower fetching",
        }
    }
}

/// The traffic of a measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The name on the command line.
    key: &'static str,
    pub(crate) name: &'static str,
    partitions: usize,
    /// The number of producers. Only the Java clients support more than one.
    producers: usize,
    records_per_second: Option<u32>,
    /// Whether one long round with [`background`] work replaces the usual ones.
    is_long: bool,
}

impl Load {
    const fn unthrottled(key: &'static str, name: &'static str, partitions: usize) -> Self {
        Self { key, name, partitions, producers: 1, records_per_second: None, is_long: false }
    }

    /// Returns the key of the scenario, such as `12p-defaults`.
    fn scenario_key(&self, variant: Variant) -> String {
        format!("{}-{}", self.key, variant.key())
    }

    fn row_name(&self, variant: Variant) -> String {
        format!("{}: {}", self.name, variant.name())
    }
}

pub(crate) const UNTHROTTLED: [Load; 4] = [
    Load::unthrottled("1p", "1 partition", 1),
    Load::unthrottled("12p", "12 partitions", 12),
    Load::unthrottled("100p", "100 partitions", 100),
    Load::unthrottled("1000p", "1,000 partitions", 1000),
];

const SPARSE: Load = Load {
    records_per_second: Some(9766),
    is_long: true,
    ..Load::unthrottled("3000p", "3,000 partitions at 10 MB/s", 3000)
};

pub(crate) const REPLICATED: [Load; 6] = [
    Load::unthrottled("1p", "3 nodes, 1 partition", 1),
    Load::unthrottled("12p", "3 nodes, 12 partitions", 12),
    Load::unthrottled("100p", "3 nodes, 100 partitions", 100),
    Load::unthrottled("1000p", "3 nodes, 1,000 partitions", 1000),
    REPLICATED_PACED,
    Load {
        records_per_second: Some(5000),
        ..Load::unthrottled("paced1000", "3 nodes, 1,000 partitions at 5,000 records/s", 1000)
    },
];

const REPLICATED_PACED: Load = Load {
    records_per_second: Some(5000),
    ..Load::unthrottled("paced", "3 nodes, 100 partitions at 5,000 records/s", 100)
};

const REPLICATED_LONG: Load = Load { is_long: true, ..REPLICATED_PACED };

const EIGHT_PRODUCERS: [Load; 3] = [
    Load { producers: 8, ..Load::unthrottled("1p", "8 producers, 1 partition", 1) },
    Load { producers: 8, ..Load::unthrottled("12p", "8 producers, 12 partitions", 12) },
    Load { producers: 8, ..Load::unthrottled("100p", "8 producers, 100 partitions", 100) },
];

/// The measurements of a group: every load on every variant.
#[derive(Debug)]
pub(crate) struct Suite {
    setup: Setup,
    loads: &'static [Load],
    barnabas: &'static [Variant],
    kafka: &'static [Variant],
}

/// Kafka does not run with slow fsyncs here, because its requests do not wait for an fsync.
const HEADLINE: Suite = Suite {
    setup: Setup::Single,
    loads: &UNTHROTTLED,
    barnabas: &[Untuned, Slow, Stub],
    kafka: &[Untuned],
};
const DURABILITY: Suite = Suite { barnabas: &[NoFsync], kafka: &[Flush, SlowFlush], ..HEADLINE };
const DEFAULTS: Suite = Suite { barnabas: &[Untuned], ..HEADLINE };
const PRODUCERS: Suite = Suite { loads: &EIGHT_PRODUCERS, ..DEFAULTS };
const LIBRDKAFKA: Suite = Suite { loads: &[UNTHROTTLED[0], UNTHROTTLED[2]], ..DEFAULTS };
const SECURED: Suite =
    Suite { setup: Setup::Secured, loads: &[UNTHROTTLED[1], UNTHROTTLED[2]], ..DEFAULTS };
const CLUSTER: Suite = Suite {
    setup: Setup::Cluster,
    loads: &REPLICATED,
    barnabas: &[Untuned, NoFsync, OneNode],
    ..HEADLINE
};
const SLOW: Suite = Suite { loads: REPLICATED.split_at(3).0, barnabas: &[Slow, Stub], ..CLUSTER };
const SLOW_REPLICA: Suite = Suite {
    setup: Setup::Cluster,
    loads: &[REPLICATED_PACED],
    barnabas: &[Untuned, SlowReplica],
    kafka: &[Untuned, SlowReplica],
};
const FSYNC: Suite = Suite {
    setup: Setup::Cluster,
    loads: REPLICATED.split_at(2).0,
    barnabas: &[Untuned],
    kafka: &[Flush],
};
const FOLLOWERS: Suite = Suite {
    setup: Setup::Cluster,
    loads: &[REPLICATED[1], REPLICATED_PACED],
    barnabas: &[NoFsync, FollowerFetching],
    kafka: &[],
};
const ZONES: Suite = Suite {
    setup: Setup::Zones,
    loads: REPLICATED.split_at(2).0,
    barnabas: &[Relayed, Delayed],
    kafka: &[Relayed, Delayed],
};
const EXT4: Setup = Setup::Cloud { mkfs: "mkfs.ext4" };
const CLOUD: Suite = Suite { setup: EXT4, loads: &[UNTHROTTLED[1], UNTHROTTLED[3]], ..DEFAULTS };
const TAIL_LOCAL: Suite = Suite { loads: &[SPARSE], barnabas: &[Untuned, Limit], ..HEADLINE };
const TAIL_CLOUD: Suite = Suite { setup: EXT4, ..TAIL_LOCAL };
const TAIL_XFS: Suite = Suite { setup: Setup::Cloud { mkfs: "mkfs.xfs" }, ..TAIL_LOCAL };
const TAIL_FSYNC: Suite =
    Suite { loads: &[REPLICATED_LONG], barnabas: &[Untuned, NoFsync, Limit], ..FSYNC };

/// Groups with the same setup are adjacent, because they share a warm Kafka.
pub(crate) const GROUPS: &[(&str, Library, Suite)] = &[
    ("java", Java, HEADLINE),
    ("java-durability", Java, DURABILITY),
    ("tail-local", Java, TAIL_LOCAL),
    ("java-producers", Java, PRODUCERS),
    ("librdkafka", Librdkafka, LIBRDKAFKA),
    ("java-secured", Java, SECURED),
    ("java-cluster", Java, CLUSTER),
    ("java-slow", Java, SLOW),
    ("java-slow-replica", Java, SLOW_REPLICA),
    ("java-fsync", Java, FSYNC),
    ("tail-fsync", Java, TAIL_FSYNC),
    ("java-followers", Java, FOLLOWERS),
    ("java-zones", Java, ZONES),
    ("java-cloud", Java, CLOUD),
    ("tail-cloud", Java, TAIL_CLOUD),
    ("tail-xfs", Java, TAIL_XFS),
];

pub(crate) fn is_group(name: &str) -> bool {
    GROUPS.iter().any(|(group, ..)| *group == name)
}
