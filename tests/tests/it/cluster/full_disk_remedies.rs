//! Executes "The disk is full" in docs/operate/recovery.md, with one full disk and with three.

use std::fs;
use std::process::Command;

use protocol_codec::ErrorCode;
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::records::BatchBuilder;
use protocol_codec::wire::Records;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use tests::client::Client;
use tests::cluster::{Cluster, NODES, wait_until};
use tests::configs;
use tests::disk::LoopDisk;
use tests::environment::barnabas_binary;
use tests::process::TEST_TIMEOUT;
use tests::reassignment::broker_beside;
use tests::runbook::{check_on_every_replica, partitions, read_all};
use tests::tool::output_of;
use tests::topics::{create_topic, create_topic_on};

const RECORD_BYTES: usize = 500_000;

/// Freeing this many records lets a full disk accept producers again, even if root's blocks were in use.
const RECORDS_TO_FREE: usize = 48;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Producers,
    AnotherProgram,
}

/// A cluster in which some nodes have a small disk. The topic `only-N` has its only replica on node N.
struct SmallCluster {
    cluster: Cluster,
    disks: Vec<(i32, LoopDisk)>,
    cause: Cause,
}

#[test]
#[ignore = "needs root; run ./test full"]
fn producers_fill_all_disks() {
    run_remedies(&NODES, Cause::Producers);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn another_program_fills_one_disk() {
    run_remedies(&[1], Cause::AnotherProgram);
}

/// The remaining combinations do not fit into the time budget of the default run.
mod ecosystem {
    use super::{Cause, NODES, run_enlargement, run_remedies};

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn producers_fill_one_disk() {
        run_remedies(&[1], Cause::Producers);
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn another_program_fills_all_disks() {
        run_remedies(&NODES, Cause::AnotherProgram);
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn enlarging_full_volumes_keeps_all_records() {
        run_enlargement();
    }
}

/// Enlarges the volume at `$0`. It is unmounted first, because an online resize needs `CAP_SYS_RESOURCE`.
const ENLARGE: &str = r#"set -e
image=$(losetup --noheadings --output BACK-FILE "$(findmnt --noheadings --output SOURCE --mountpoint "$0")")
umount "$0"
truncate --size +128M "$image"
resize2fs -f "$image"
mount -o loop "$image" "$0""#;

fn run_enlargement() {
    let mut small = SmallCluster::start(&NODES, Cause::Producers, 128);
    let bootstrap = small.cluster.bootstrap();
    small.create("orders", 4);
    let orders = read_all(&bootstrap, "orders");
    small.fill();
    let before = read_all(&bootstrap, "flood");
    for (id, disk) in &small.disks {
        small.cluster.stop(*id);
        let _ = output_of(Command::new("sh").args(["-c", ENLARGE]).arg(disk.path()), "").ok();
        small.cluster.start_all();
    }
    small.wait_until_recovered();
    let flood = read_all(&bootstrap, "flood");
    assert!(flood.len() > before.len() && flood.starts_with(&before));
    check_on_every_replica(&bootstrap, "orders", &orders);
    check_on_every_replica(&bootstrap, "flood", &flood);
}

fn run_remedies(full: &[i32], cause: Cause) {
    let mut small = SmallCluster::start(full, cause, 180);
    let bootstrap = small.cluster.bootstrap();
    for topic in ["trimmed", "shortened", "deleted", "moved"] {
        small.create(topic, RECORDS_TO_FREE);
    }
    small.create("orders", 0);
    for (_, disk) in &small.disks {
        let spare = vec![0; RECORDS_TO_FREE * RECORD_BYTES];
        fs::write(disk.path().join("spare"), spare).expect("the disk has space");
    }
    let transaction = begin_transaction(&bootstrap, "orders");

    small.fill();
    transaction.commit_transaction(TEST_TIMEOUT).expect("the transaction commits");
    drop(transaction);
    small.consume_in_new_groups();
    let orders = wait_until("the transaction marker is committed", || {
        Some(read_all(&bootstrap, "orders")).filter(|records| records.len() == 1)
    });

    // A suspect clock postpones retention, so ending that frees space.
    small.take_released_space();
    small.run("config set --all-brokers barnabas.clock.confirm.ms=1");

    let end = read_all(&bootstrap, "trimmed").len();
    for remedy in [
        &format!("topic trim trimmed --before {end} --yes"),
        "config set --topic shortened retention.bytes=0 --yes",
        "topic delete deleted --yes",
    ] {
        small.take_released_space();
        small.run(remedy);
        small.wait_until_recovered();
        small.fill();
    }
    for (_, disk) in &small.disks {
        fs::remove_file(disk.path().join("spare")).expect("the file exists");
    }
    small.wait_until_recovered();

    let moved = read_all(&bootstrap, "moved");
    small.fill();
    small.move_to_new_directories("moved");
    small.wait_until_recovered();
    check_on_every_replica(&bootstrap, "orders", &orders);
    check_on_every_replica(&bootstrap, "moved", &moved);
    check_on_every_replica(&bootstrap, "trimmed", &[]);
    check_on_every_replica(&bootstrap, "shortened", &[]);
}

#[test]
#[ignore = "needs root; run ./test full"]
fn healing_moves_replicas_from_full_disks_to_a_new_broker() {
    let mut small = SmallCluster::start(&NODES, Cause::Producers, 128);
    let new_disk = LoopDisk::new(512);
    let bootstrap = small.cluster.bootstrap();
    let topics: Vec<String> = (0..12).map(|number| format!("orders-{number}")).collect();
    topics.iter().for_each(|topic| small.create(topic, 14));
    let records: Vec<_> = topics.iter().map(|topic| read_all(&bootstrap, topic)).collect();
    small.fill();

    small.run("config set --all-brokers barnabas.balance.disk.percent=80");
    let node =
        broker_beside(&small.cluster, 4, 4).with("log.retention.ms", "-1").on(&new_disk.path());
    let _broker = node.start();
    // A preview makes the brokers report their usage, which they otherwise do once a minute.
    small.run("cluster reassign --brokers all --dry-run");
    small.disks.iter().for_each(|(id, _)| small.append(&format!("only-{id}")));
    small.run("config set --all-brokers barnabas.balance=off");
    for (topic, records) in topics.iter().zip(&records) {
        wait_until("the moves end", || {
            partitions(&bootstrap, topic).filter(|found| found[0].replica_nodes.len() == 3)
        });
        check_on_every_replica(&bootstrap, topic, records);
    }
}

/// The stopped node keeps the high watermark inside the only segment of both full replicas.
#[test]
#[ignore = "needs root; run ./test full"]
fn retention_frees_an_active_segment_that_ends_with_uncommitted_records() {
    const UNCOMMITTED: usize = 2;
    let mut small = SmallCluster::start(&[1, 2], Cause::Producers, 128);
    let bootstrap = small.cluster.bootstrap();
    let mut client = Client::connect(&small.cluster.bootstrap_of(1));
    create_topic_on(&mut client, "orders", &NODES);
    let mut set =
        |key, value| configs::set(&mut client, (configs::TOPIC, "orders"), &[(key, value)]);
    set("min.insync.replicas", "3");
    (0..RECORDS_TO_FREE).for_each(|_| small.append("orders"));
    small.cluster.stop(3);
    small.cluster.wait_until_under_replicated(1);
    (0..UNCOMMITTED).for_each(|_| small.append_with_acks("orders", 1));
    let full = ["only-1", "only-2"];
    full.iter().for_each(|topic| small.append_until_rejected(topic));

    set("retention.ms", "1");
    full.iter().for_each(|topic| small.append(topic));

    set("retention.ms", "-1");
    small.cluster.start_all();
    small.cluster.wait_until_healthy();
    let kept = wait_until("the remaining records are committed", || {
        Some(read_all(&bootstrap, "orders")).filter(|records| records.len() == UNCOMMITTED)
    });
    check_on_every_replica(&bootstrap, "orders", &kept);
}

impl SmallCluster {
    fn start(full: &[i32], cause: Cause, mebibytes: u64) -> Self {
        let disks: Vec<_> = full.iter().map(|id| (*id, LoopDisk::new(mebibytes))).collect();
        let mut cluster = Cluster::new(&[
            ("broker.heartbeat.interval.ms", "200"),
            ("offsets.topic.num.partitions", "3"),
            ("transaction.state.log.num.partitions", "3"),
            ("share.coordinator.state.topic.num.partitions", "3"),
            ("group.share.min.heartbeat.interval.ms", "200"),
            ("group.share.heartbeat.interval.ms", "200"),
            ("log.retention.ms", "-1"),
        ]);
        disks.iter().for_each(|(id, disk)| cluster.move_to(*id, &disk.path()));
        // A full disk must apply the retention at once, but a leader with free space waits for its next check.
        for id in NODES.into_iter().filter(|id| !full.contains(id)) {
            cluster.configure(id, "log.retention.check.interval.ms", "200");
        }
        cluster.start_all();
        cluster.wait_until_healthy();
        let mut client = Client::connect(&cluster.bootstrap_of(1));
        full.iter().for_each(|id| create_topic_on(&mut client, &format!("only-{id}"), &[*id]));
        create_topic(&mut client, "flood", 1, &[]);
        Self { cluster, disks, cause }
    }

    fn create(&self, topic: &str, records: usize) {
        create_topic(&mut Client::connect(&self.cluster.bootstrap_of(1)), topic, 1, &[]);
        (0..records).for_each(|_| self.append(topic));
    }

    /// Appends one large record. Returns the error code, or `None` if no leader responds.
    fn try_append(&self, topic: &str, acks: i16) -> Option<ErrorCode> {
        let metadata = self.cluster.metadata(1, Some(topic))?;
        let leader = metadata.topics.first()?.partitions.first()?.leader_id;
        let leader = metadata.brokers.iter().find(|broker| broker.node_id == leader)?;
        let mut batch = BatchBuilder::new();
        batch.append(0, None, Some(&vec![7; RECORD_BYTES]), &[]).expect("a valid record");
        let records = Some(Records::Memory(batch.build().expect("a valid batch")));
        let partition_data = vec![PartitionProduceData { index: 0, records }];
        let topic_data =
            vec![TopicProduceData { name: topic.into(), partition_data, ..Default::default() }];
        let request =
            produce::Request { acks, timeout_ms: 30_000, topic_data, ..Default::default() };
        let address = format!("{}:{}", leader.host, leader.port);
        let response = Client::connect(&address).try_call(9, &request)?;
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
    }

    fn append(&self, topic: &str) {
        self.append_with_acks(topic, -1);
    }

    fn append_with_acks(&self, topic: &str, acks: i16) {
        wait_until(&format!("{topic} accepts a record"), || {
            self.try_append(topic, acks).filter(|code| *code == ErrorCode::None)
        });
    }

    fn append_until_rejected(&self, topic: &str) {
        let rejections = [ErrorCode::KafkaStorageError, ErrorCode::NotEnoughReplicas];
        wait_until(&format!("{topic} rejects a record"), || {
            self.try_append(topic, -1).filter(|code| rejections.contains(code))
        });
    }

    /// Fills the small disks, and waits until the controller has reacted.
    fn fill(&mut self) {
        if self.cause == Cause::AnotherProgram {
            for (id, disk) in &self.disks {
                // A running node could release its reserve while the file is still growing.
                self.cluster.freeze(*id);
                let _ = disk.fill();
                self.cluster.thaw(*id);
            }
        } else if self.disks.len() == NODES.len() {
            self.append_until_rejected("flood");
        }
        self.disks.iter().for_each(|(id, _)| self.append_until_rejected(&format!("only-{id}")));
        for id in NODES {
            wait_until("a full replica leaves each ISR", || {
                let topics = self.cluster.metadata(id, None)?.topics;
                let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                partitions.all(|partition| partition.isr_nodes.len() < NODES.len()).then_some(())
            });
        }
    }

    /// Lets the other program take the space that the nodes have released, so that a remedy gets none.
    fn take_released_space(&mut self) {
        if self.cause == Cause::AnotherProgram {
            self.fill();
        }
    }

    fn wait_until_recovered(&self) {
        self.disks.iter().for_each(|(id, _)| self.append(&format!("only-{id}")));
        self.cluster.wait_until_healthy();
        self.append("flood");
    }

    /// Reads `orders` in the cluster's first consumer group and in its first share group.
    fn consume_in_new_groups(&self) {
        assert_eq!(self.run("consume orders --group billing -n 1").trim(), "paid");
        let mut client = Client::connect(&self.cluster.bootstrap_of(1));
        let from_start = [("share.auto.offset.reset", "earliest")];
        configs::set(&mut client, (configs::GROUP, "workers"), &from_start);
        assert_eq!(self.run("consume orders --share-group workers -n 1").trim(), "paid");
    }

    /// Restarts each full node with a second log directory, and moves its replica of `topic` there.
    fn move_to_new_directories(&mut self, topic: &str) {
        let full: Vec<i32> = self.disks.iter().map(|(id, _)| *id).collect();
        let new_dir = |cluster: &Cluster, id| format!("{}/new", cluster.directory_of(id).display());
        self.cluster.stop_together(&full);
        for &id in &full {
            let old = self.cluster.data_of(id);
            let new = new_dir(&self.cluster, id);
            self.cluster.configure(id, "log.dirs", &format!("{},{new}", old.display()));
        }
        self.cluster.start_all();
        for id in full {
            let old = self.cluster.data_of(id);
            let new = new_dir(&self.cluster, id);
            self.run(&format!("config set --broker {id} cordoned.log.dirs={}", old.display()));
            self.run(&format!("cluster log-dirs move {topic}:0 --broker {id} --to {new} --yes"));
        }
    }

    /// Runs a `barnabas` command that must succeed, and returns its output.
    fn run(&self, arguments: &str) -> String {
        let mut command = Command::new("timeout");
        command.arg(TEST_TIMEOUT.as_secs().to_string()).arg(barnabas_binary());
        command.args(arguments.split_whitespace()).args(["--bootstrap", &self.cluster.bootstrap()]);
        output_of(&mut command, "").ok()
    }
}

/// Writes one record in a transaction, and leaves the transaction open.
fn begin_transaction(bootstrap: &str, topic: &str) -> BaseProducer {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("transactional.id", "checkout")
        .set("transaction.timeout.ms", "600000")
        .create()
        .expect("the producer's configuration is valid");
    producer.init_transactions(TEST_TIMEOUT).expect("a producer ID");
    producer.begin_transaction().expect("a new transaction");
    producer.send(BaseRecord::<(), str>::to(topic).payload("paid")).expect("the queue is empty");
    producer.flush(TEST_TIMEOUT).expect("the record is written");
    producer
}
