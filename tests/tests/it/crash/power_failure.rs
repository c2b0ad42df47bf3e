//! Power failures under load, with a real kernel, file system, broker and clients. Acknowledged data must survive.
//!
//! The in-memory tests in `storage/src` cover harsher write reorderings than ext4 produces.

mod commit_paths;
mod fuse;

use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher, RandomState};

use protocol_codec::ErrorCode;
use protocol_codec::messages::{create_topics, delete_topics, metadata};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::disk::LoopDisk;
use tests::environment::rounds;
use tests::numbered::NumberedProducer;

const NONE: i16 = ErrorCode::None.code();
/// The number of power failures before switching to a new disk, which bounds the time for verification.
const FAILURES_PER_DISK: usize = 25;
const DISK_MEBIBYTES: u64 = 1024;

/// A node on its own disk.
struct Machine {
    node: Node,
    disk: LoopDisk,
}

impl Machine {
    fn new(change: impl FnOnce(Node) -> Node) -> Self {
        let disk = LoopDisk::new(DISK_MEBIBYTES);
        Self { node: change(Node::new().on(&disk.path())), disk }
    }

    /// Simulates a power failure and restarts the broker.
    fn cut_power(&self, broker: Barnabas) -> Barnabas {
        self.disk.cut_power();
        broker.kill();
        self.disk.restore_power();
        self.node.start()
    }
}

/// Returns a random number below `limit`.
fn random_below(limit: u64) -> usize {
    usize::try_from(RandomState::new().build_hasher().finish() % limit).expect("a small number")
}

/// Calls `round` once per power failure. `init` creates the state that the rounds on one disk share.
fn run_power_failures<L>(
    change: impl Fn(Node) -> Node,
    init: impl Fn(&Node) -> L,
    mut round: impl FnMut(&Machine, Barnabas, &mut L) -> Barnabas,
) {
    let mut left = rounds(10, 150);
    while left > 0 {
        let machine = Machine::new(&change);
        let mut broker = machine.node.start();
        let mut load = init(&machine.node);
        for _ in 0..left.min(FAILURES_PER_DISK) {
            broker = round(&machine, broker, &mut load);
        }
        left -= left.min(FAILURES_PER_DISK);
        broker.stop();
    }
}

/// Makes segment rolls and checkpoints frequent, so that power failures interrupt them.
fn busy(node: Node) -> Node {
    node.with("num.partitions", "3")
        .with("log.segment.bytes", "1048576")
        .with("log.flush.offset.checkpoint.interval.ms", "50")
        .with("log.flush.start.offset.checkpoint.interval.ms", "50")
}

#[test]
#[ignore = "needs root; run ./test full"]
fn acknowledged_records_survive_power_failures() {
    run_power_failures(
        busy,
        |node| NumberedProducer::new(&node.bootstrap(), "power", 3),
        |machine, broker, load| {
            load.produce_until_acked(1 + random_below(2_000));
            let broker = machine.cut_power(broker);
            load.check(&machine.node.bootstrap());
            broker
        },
    );
}

/// The topic creations and deletions that the controller has acknowledged.
#[derive(Default)]
struct Topics {
    next: u32,
    created: BTreeSet<String>,
    deleted: BTreeSet<String>,
}

impl Topics {
    /// Creates or deletes a topic and waits for the response.
    fn change(&mut self, client: &mut Client) {
        if random_below(3) == 0
            && let Some(name) = self.created.pop_first()
        {
            let names = vec![name.as_str().into()];
            let request = delete_topics::Request {
                topic_names: names,
                timeout_ms: 30_000,
                ..Default::default()
            };
            assert_eq!(client.call(5, &request).responses[0].error_code, NONE);
            self.deleted.insert(name);
        } else {
            let request = self.create();
            assert_eq!(client.call(7, &request).topics[0].error_code, NONE);
            self.created.insert(request.topics[0].name.to_string());
        }
    }

    fn create(&mut self) -> create_topics::Request {
        self.next += 1;
        let topic = create_topics::CreatableTopic {
            name: format!("topic-{}", self.next).into(),
            num_partitions: 3,
            replication_factor: 1,
            ..Default::default()
        };
        create_topics::Request { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }
    }

    fn check(&self, client: &mut Client) {
        let response = client.call(12, &metadata::Request { topics: None, ..Default::default() });
        let found: BTreeSet<String> = response
            .topics
            .iter()
            .filter_map(|topic| Some(topic.name.as_ref()?.to_string()))
            .collect();
        let lost: Vec<_> = self.created.difference(&found).collect();
        assert!(lost.is_empty(), "created and lost: {lost:?}");
        let back: Vec<_> = self.deleted.intersection(&found).collect();
        assert!(back.is_empty(), "deleted topics reappeared: {back:?}");
    }
}

#[test]
#[ignore = "needs root; run ./test full"]
fn acknowledged_metadata_survives_power_failures() {
    run_power_failures(
        |node| node.with("metadata.log.max.record.bytes.between.snapshots", "2000"),
        |_| Topics::default(),
        |machine, broker, topics| {
            let mut client = Client::connect(&machine.node.bootstrap());
            for _ in 0..=random_below(40) {
                topics.change(&mut client);
            }
            // One more request is in flight when the power fails.
            client.send(7, &topics.create());
            let broker = machine.cut_power(broker);
            topics.check(&mut Client::connect(&machine.node.bootstrap()));
            broker
        },
    );
}

/// The cleaner runs constantly, so that power failures interrupt segment replacement.
#[test]
#[ignore = "needs root; run ./test full"]
fn latest_value_of_each_key_survives_power_failures() {
    run_power_failures(
        |node| {
            busy(node)
                .with("log.cleanup.policy", "compact")
                .with("log.roll.ms", "20")
                .with("log.cleaner.backoff.ms", "20")
                .with("log.cleaner.min.cleanable.ratio", "0.01")
        },
        |node| NumberedProducer::new(&node.bootstrap(), "newest", 3).with_keys(99),
        |machine, broker, load| {
            load.produce_until_acked(1_000 + random_below(3_000));
            let broker = machine.cut_power(broker);
            load.check_newest_of_keys(&machine.node.bootstrap());
            broker
        },
    );
}
