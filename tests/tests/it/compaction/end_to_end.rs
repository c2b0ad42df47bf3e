//! Compaction in a running broker, while real clients produce and consume.

use std::collections::BTreeMap;
use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use rdkafka::ClientConfig;
use rdkafka::TopicPartitionList;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::coordinator::eventually;
use tests::process::TEST_TIMEOUT;
use tests::runbook::read_all;
use tests::tool::{ToolOutput, run};
use tests::topics::create_topic;

const TOPIC: &str = "kept";
/// The timestamps of consecutive rounds differ by more than this, so each round rolls a new segment.
const SEGMENT_MS: i64 = 60_000;
const STEP_MS: i64 = 2 * SEGMENT_MS;

/// Configs that make every inactive segment eligible for cleaning.
const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("segment.ms", "60000"),
    ("delete.retention.ms", "1"),
];

/// Returns a node with a short cleaner backoff.
fn node() -> Node {
    Node::new().with("log.cleaner.backoff.ms", "50")
}

/// Partition, key and value of a record.
type Record = (i32, String, Option<String>);

/// Produces rounds of records and tracks the latest value of each key.
struct Rounds {
    producer: BaseProducer,
    partitions: i32,
    time_ms: i64,
    newest: BTreeMap<(i32, String), Option<String>>,
}

impl Rounds {
    fn new(bootstrap: &str, partitions: i32) -> Self {
        create_topic(&mut Client::connect(bootstrap), TOPIC, partitions, &COMPACTED);
        let producer = ClientConfig::new().set("bootstrap.servers", bootstrap).create();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        let time_ms = i64::try_from(now.as_millis()).expect("a time") - 20 * STEP_MS;
        let producer = producer.expect("the producer's configuration is valid");
        Self { producer, partitions, time_ms, newest: BTreeMap::new() }
    }

    /// Produces one record per key to each partition.
    fn produce(&mut self, keys: impl Iterator<Item = String> + Clone, value: Option<&str>) {
        self.time_ms += STEP_MS;
        for partition in 0..self.partitions {
            for key in keys.clone() {
                let record = BaseRecord::to(TOPIC).partition(partition).key(&key);
                let record = record.timestamp(self.time_ms);
                let value = value.map(|value| format!("{value} of {key}"));
                let sent = match &value {
                    Some(value) => self.producer.send(record.payload(value)),
                    None => self.producer.send::<_, String>(record),
                };
                sent.expect("space in the producer's queue");
                self.newest.insert((partition, key), value);
            }
        }
        self.producer.flush(TEST_TIMEOUT).expect("everything is acknowledged");
    }

    /// Rolls a new segment with one record, which makes all earlier records cleanable.
    fn end(&mut self, name: &str) {
        self.produce([name.to_owned()].into_iter(), Some("end"));
    }

    fn newest(&self) -> Vec<Record> {
        self.newest.iter().map(|((p, key), value)| (*p, key.clone(), value.clone())).collect()
    }
}

fn keys(numbers: std::ops::Range<u32>) -> impl Iterator<Item = String> + Clone {
    numbers.map(|number| format!("key {number:03}"))
}

/// Consumes the whole topic and sorts the records by partition and key.
fn consumed(bootstrap: &str) -> Vec<Record> {
    let text = |bytes| String::from_utf8(bytes).expect("the rounds produce text");
    let mut records: Vec<Record> = read_all(bootstrap, TOPIC)
        .into_iter()
        .map(|read| (read.partition, text(read.key.expect("a key")), read.value.map(text)))
        .collect();
    // The sort is stable, so records with the same key stay in offset order.
    records.sort_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
    records
}

fn wait_until_consumed(bootstrap: &str, wanted: &[Record]) {
    let mut last = Vec::new();
    let found = eventually(|| {
        last = consumed(bootstrap);
        (last == wanted).then_some(())
    });
    assert!(found.is_some(), "wanted {wanted:?}\nfound {last:?}");
}

/// The last value of each key must be the newest one, whether the log was cleaned or not.
fn assert_newest(bootstrap: &str, rounds: &Rounds) {
    let found =
        consumed(bootstrap).into_iter().map(|(partition, key, value)| ((partition, key), value));
    assert_eq!(found.collect::<BTreeMap<_, _>>(), rounds.newest);
}

/// Counts the broker's cleaner threads.
fn cleaner_threads(broker: &mut Barnabas) -> usize {
    let tasks = fs::read_dir(format!("/proc/{}/task", broker.process().pid()))
        .expect("the broker is running");
    let names = tasks.flatten().map(|task| fs::read_to_string(task.path().join("comm")));
    // Linux keeps 15 bytes of a name.
    names.filter(|name| name.as_deref().is_ok_and(|name| name.trim() == "kafka-log-clean")).count()
}

/// Sets a cluster-wide broker config with `kafka-configs`.
fn alter(bootstrap: &str, config: &str) -> ToolOutput {
    let arguments = "--alter --entity-type brokers --entity-default --add-config";
    run("kafka-configs", &format!("--bootstrap-server {bootstrap} {arguments} {config}"))
}

fn set(bootstrap: &str, config: &str) {
    let _ = alter(bootstrap, config).ok();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn keeps_latest_values_and_expires_tombstones() {
    let node = node().with("log.cleaner.threads", "2");
    let mut broker = node.start();
    let bootstrap = broker.bootstrap();
    let mut rounds = Rounds::new(&bootstrap, 4);
    for round in 0..4 {
        rounds.produce(keys(0..50), Some(&format!("round {round}")));
    }
    rounds.produce(keys(40..50), None);
    rounds.end("first");
    wait_until_consumed(&bootstrap, &rounds.newest());
    assert_eq!(cleaner_threads(&mut broker), 2);

    // The next cleaning removes the expired tombstones.
    rounds.end("second");
    let (alive, dead): (Vec<_>, Vec<_>) =
        rounds.newest().into_iter().partition(|(_, _, value)| value.is_some());
    assert_eq!(dead.len(), 40);
    wait_until_consumed(&bootstrap, &alive);
    broker.stop();
    let broker = node.start();
    assert_eq!(consumed(&bootstrap), alive);
    broker.stop();
}

#[test]
fn kill_during_cleaning_loses_nothing() {
    // At this rate, reading about 300 KB twice takes several seconds.
    let node = node().with("log.cleaner.io.max.bytes.per.second", "150000");
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let mut rounds = Rounds::new(&bootstrap, 1);
    for round in 0..3 {
        rounds.produce(keys(0..100), Some(&format!("{round} {}", "x".repeat(1000))));
    }
    rounds.end("end");
    let partition = node.data().join(format!("{TOPIC}-0"));
    let is_being_cleaned = || {
        let names = fs::read_dir(&partition).expect("the partition's directory").flatten();
        let mut names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.any(|name| name.ends_with(".cleaned")).then_some(())
    };
    eventually(is_being_cleaned).expect("a .cleaned file");
    broker.kill();
    assert!(is_being_cleaned().is_some(), "the broker was killed after the cleaning had finished");

    let broker = node.start();
    assert_newest(&bootstrap, &rounds);
    wait_until_consumed(&bootstrap, &rounds.newest());
    broker.stop();
}

/// Returns a partition's first dirty offset from the cleaner checkpoint file.
fn cleaned_up_to(node: &Node, partition: &str) -> Option<i64> {
    let text = fs::read_to_string(node.data().join("cleaner-offset-checkpoint")).ok()?;
    text.lines().find_map(|line| line.strip_prefix(partition)?.trim().parse().ok())
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn committed_offsets_survive_compaction() {
    let node = node()
        .with("offsets.topic.num.partitions", "1")
        .with("log.roll.ms", "50")
        .with("log.cleaner.min.cleanable.ratio", "0.01");
    let broker = node.start();
    let bootstrap = broker.bootstrap();
    let mut rounds = Rounds::new(&bootstrap, 1);
    rounds.produce(keys(0..200), Some("value"));
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &bootstrap)
        .set("group.id", "committing")
        .create()
        .expect("the consumer's configuration is valid");
    let commit = |offset| {
        let mut position = TopicPartitionList::new();
        let offset = rdkafka::Offset::Offset(offset);
        position.add_partition_offset(TOPIC, 0, offset).expect("a valid offset");
        consumer.commit(&position, CommitMode::Sync).expect("a commit");
    };
    // A new segment is rolled every few commits.
    let mut commits = 0;
    let cleaned = eventually(|| {
        commits += 1;
        commit(commits % 200);
        cleaned_up_to(&node, "__consumer_offsets 0 ").filter(|offset| *offset > 100)
    });
    assert!(cleaned.is_some(), "{:?}", cleaned_up_to(&node, "__consumer_offsets 0 "));
    commit(200);
    let before = described(&bootstrap);
    assert!(before.contains(&format!("committing {TOPIC} 0 200 200 0")), "{before}");
    drop(consumer);
    broker.kill();
    let broker = node.start();
    assert_eq!(described(&bootstrap), before);
    broker.stop();
    let broker = node.start();
    assert_eq!(described(&bootstrap), before);
    broker.stop();
}

/// Returns the group's row from `kafka-consumer-groups`, with normalized whitespace.
fn described(bootstrap: &str) -> String {
    let arguments = format!("--bootstrap-server {bootstrap} --describe --group committing");
    let output = run("kafka-consumer-groups", &arguments).ok();
    let line = output.lines().find(|line| line.contains(TOPIC)).unwrap_or_default();
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn cleaner_configs_apply_dynamically() {
    let node = node().with("log.cleaner.io.max.bytes.per.second", "1");
    let mut broker = node.start();
    let bootstrap = broker.bootstrap();
    // A thread sets its name only after it has started.
    eventually(|| (cleaner_threads(&mut broker) == 1).then_some(())).expect("one thread");
    let mut rounds = Rounds::new(&bootstrap, 1);
    for round in 0..3 {
        rounds.produce(keys(0..20), Some(&format!("round {round}")));
    }
    rounds.end("end");
    set(&bootstrap, "log.cleaner.threads=2");
    eventually(|| (cleaner_threads(&mut broker) == 2).then_some(())).expect("another thread");
    // At one byte per second, the cleaning would take an hour.
    assert_eq!(consumed(&bootstrap).len(), 61, "the limit holds");

    set(&bootstrap, "log.cleaner.io.max.bytes.per.second=1000000000");
    wait_until_consumed(&bootstrap, &rounds.newest());
    broker.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn disabled_cleaner_compacts_nothing() {
    let mut broker = node().with("log.cleaner.enable", "false").start();
    let bootstrap = broker.bootstrap();
    let mut rounds = Rounds::new(&bootstrap, 1);
    for _ in 0..3 {
        rounds.produce(keys(0..20), Some("value"));
    }
    rounds.end("end");
    assert_eq!((cleaner_threads(&mut broker), consumed(&bootstrap).len()), (0, 61));
    broker.stop();
}

/// Returns the buffer utilization that the broker has logged for each cleaning.
fn buffer_utilizations(broker: &mut Barnabas) -> Vec<String> {
    let output = broker.process().output();
    let cleanings = output.lines().filter(|line| line.contains("Log cleaner cleaned log kept-0"));
    let utilization = |line: &str| Some(line.split_once("buffer utilization ")?.1.to_owned());
    cleanings.filter_map(utilization).collect()
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn dedupe_buffer_size_applies_dynamically() {
    const SIZE: &str = "log.cleaner.dedupe.buffer.size";
    let mut broker = node().start();
    let bootstrap = broker.bootstrap();
    let mut rounds = Rounds::new(&bootstrap, 1);
    let mut clean = |wanted: &str, times: usize| {
        rounds.produce(keys(0..4_000), Some("value"));
        rounds.end("end");
        let mut found = Vec::new();
        let cleaned = eventually(|| {
            found = buffer_utilizations(&mut broker);
            (found.iter().filter(|found| *found == wanted).count() == times).then_some(())
        });
        assert!(cleaned.is_some(), "{wanted} {times} times in {found:?}");
        found
    };
    // The default of 128 MiB holds 5,592,405 keys.
    let before = clean("0.1%", 1);
    assert!(!before.contains(&"8.0%".to_owned()));
    // This size holds 50,000 keys.
    set(&bootstrap, &format!("{SIZE}=1200000"));
    clean("8.0%", 1);

    let output = alter(&bootstrap, &format!("{SIZE}=1048576")).failed();
    assert!(output.contains("must be at least 1MB per cleaner thread"), "{output}");
    clean("8.0%", 2);

    // The buffer fills after half of the keys, so a second round is needed.
    set(&bootstrap, "log.cleaner.io.buffer.load.factor=0.04");
    clean("4.0%", 2);
    broker.stop();
}

/// Returns whether any file below `path` contains `text`.
fn is_stored(path: &std::path::Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_stored(&entry.path(), text)),
        // It holds only disk space, and is large.
        Err(_) if path.to_string_lossy().ends_with("reserve") => false,
        // A file that was renamed after the listing may still exist.
        Err(_) => fs::read(path).map_or(true, |it| String::from_utf8_lossy(&it).contains(text)),
    }
}

#[test]
fn a_deleted_value_leaves_the_disks_of_an_idle_partition() {
    use tests::cluster::{Cluster, NODES, wait_until};
    use tests::schedule::{PartitionClient, Record};

    let cluster = Cluster::start(&[
        ("barnabas.durability", "fsync"),
        ("log.cleaner.backoff.ms", "50"),
        ("log.segment.delete.delay.ms", "100"),
        ("log.flush.offset.checkpoint.interval.ms", "1000"),
    ]);
    cluster.wait_until_healthy();
    let client = &mut Client::connect(&cluster.bootstrap_of(1));
    let configure = |client: &mut Client, topic, config| {
        tests::configs::set(client, (tests::configs::TOPIC, topic), &[config]);
    };
    for (topic, value) in [("patient", "value without a deadline"), (TOPIC, "erased value")] {
        tests::topics::create_topic_on(client, topic, &NODES);
        configure(client, topic, ("cleanup.policy", "compact"));
        let mut writer = PartitionClient::new(&cluster.bootstrap(), topic);
        // Some commits fsync the segment instead.
        wait_until("each journal has the value", || {
            writer.write(&[Record::new(value).key("a")]);
            let has_value = |id| {
                let journal = cluster.data_of(id).join("barnabas-journal");
                journal.exists() && is_stored(&journal, value)
            };
            NODES.into_iter().all(has_value).then_some(())
        });
        writer.write(&[Record::new("kept").key("b"), Record::tombstone("a")]);
    }

    configure(client, "patient", ("max.compaction.lag.ms", "3600000"));
    configure(client, TOPIC, ("max.compaction.lag.ms", "500"));
    for id in NODES {
        wait_until(&format!("the value has left node {id}"), || {
            (!is_stored(&cluster.data_of(id), "erased value")).then_some(())
        });
    }
    let read = |topic| read_all(&cluster.bootstrap(), topic);
    assert_eq!((read(TOPIC).len(), read("patient")[0].offset), (2, 0));
}
