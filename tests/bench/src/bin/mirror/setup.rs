//! The clusters and the topic that all rows use.

use std::time::Duration;

use tests::barnabas::{Barnabas, Node};
use tests::cluster::wait_until;
use tests::kafka::Kafka;
use tests::load::produce::{self, Load};
use tests::load::topic::end_offsets;
use tests::load::wire::Connection;
use tests::mirror::{CONFIG_DIR_KEY, Mirror, Sources};

pub(crate) const TOPIC: &str = "events";
pub(crate) const MIRROR: &str = "source";

/// The broker configs that free the space of deleted records promptly.
const PROMPT_DELETION: [(&str, &str); 4] = [
    ("log.segment.bytes", "67108864"),
    ("log.retention.check.interval.ms", "500"),
    ("log.initial.task.delay.ms", "0"),
    ("log.segment.delete.delay.ms", "0"),
];

pub(crate) fn start_kafka() -> Kafka {
    Kafka::start_like_production(&PROMPT_DELETION, &[])
}

/// A Barnabas cluster of one node.
pub(crate) struct Site {
    _broker: Barnabas,
    pub(crate) node: Node,
    pub(crate) address: String,
    pub(crate) pid: u32,
    sources: Sources,
}

impl Site {
    pub(crate) fn start() -> Self {
        Self::of(Node::new())
    }

    pub(crate) fn start_with_prompt_deletion() -> Self {
        Self::of(
            PROMPT_DELETION.iter().fold(Node::new(), |node, (key, value)| node.with(key, value)),
        )
    }

    fn of(node: Node) -> Self {
        let sources = Sources::default();
        let node = node.with(CONFIG_DIR_KEY, sources.dir());
        let mut broker = node.start();
        let pid = broker.process().pid();
        let address = node.bootstrap();
        Self { _broker: broker, node, address, pid, sources }
    }

    /// Creates a mirror of `source`, and waits until it has caught up.
    pub(crate) fn mirror(&self, source: &str) -> Mirror {
        self.sources.set(MIRROR, source, &[]);
        let mirror = Mirror::new(MIRROR, &self.address);
        mirror.run("create");
        mirror.run("wait --for 3m");
        mirror
    }
}

/// Writes `batch` to the partitions in turn, `requests` times in total, and returns the MB written.
pub(crate) fn fill(address: &str, partitions: usize, batch: &[u8], requests: usize) -> f64 {
    let load = Load {
        connections: 1,
        in_flight: 5,
        partitions,
        record_size: 0,
        records: 0,
        acks: 1,
        requests,
    };
    produce::run_for(&[address.to_owned()], TOPIC, load, batch, Duration::MAX).bytes as f64 / 1e6
}

/// Waits until the end offsets of the partitions add up to at least `minimum`, and returns their sum.
pub(crate) fn wait_for_records(address: &str, partitions: usize, minimum: i64) -> i64 {
    let mut connection = Connection::open(address);
    let indexes: Vec<i32> = (0..).take(partitions).collect();
    wait_until(&format!("{minimum} records on {address}"), || {
        let total: i64 = end_offsets(&mut connection, TOPIC, &indexes)?.iter().sum();
        (total >= minimum).then_some(total)
    })
}

/// Waits until the fetches of a paused copier have expired, so that it receives none of the next backlog.
pub(crate) fn wait_for_last_fetch() {
    std::thread::sleep(Duration::from_millis(600));
}
