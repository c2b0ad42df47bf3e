//! A group receives all records of the partitions that are added to its topic.
//!
//! `broker/core/coordinator/src/group/machine/scripts/new_partitions.txt` has the cases that need no real client.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol_codec::messages::{create_partitions, delete_records, offset_fetch};
use protocol_codec::records::BatchBuilder;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use rustix::process::Signal;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::configs::set_for_all_brokers;
use tests::coordinator::{GROUP_KEY_TYPE, retry_transient, wait_for_coordinator};
use tests::environment::kafka_tools;
use tests::java::compiled;
use tests::member::Member;
use tests::process::Process;
use tests::tool::run;
use tests::topics::create_topic;
use tests::transactions::produce_request;

const TOPIC: &str = "orders";
const KEY: &str = "barnabas.offsets.commit.new.partitions";

/// The number of records that [`produce`] writes.
const RECORDS: i64 = 3;

fn grow(client: &mut Client, count: i32) {
    let topic =
        create_partitions::CreatePartitionsTopic { name: TOPIC.into(), count, assignments: None };
    let request = create_partitions::Request {
        topics: vec![topic],
        timeout_ms: 30_000,
        validate_only: false,
    };
    assert_eq!(client.call(3, &request).results[0].error_code, 0);
}

/// Writes records whose values are `PARTITION/OFFSET` to an empty partition.
fn produce(leader: &mut Client, partition: i32) {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let record = |offset| (now_ms, format!("{partition}/{offset}").into_bytes());
    let records: Vec<_> = (0..RECORDS).map(record).collect();
    let request = produce_request(BatchBuilder::new(), (TOPIC, &[partition]), &records);
    let code =
        retry_transient(|| leader.call(9, &request).responses[0].partition_responses[0].error_code);
    assert_eq!(code, 0);
}

fn delete_first_record(leader: &mut Client, partition_index: i32) {
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index, offset: 1 }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    let response = leader.call(2, &delete_records::Request { topics, timeout_ms: 30_000 });
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

fn fetch_offsets(client: &mut Client, group: &str, partitions: Range<i32>) -> Vec<i64> {
    let topic = offset_fetch::OffsetFetchRequestTopic {
        name: TOPIC.into(),
        partition_indexes: partitions.collect(),
    };
    let topics = Some(vec![topic]);
    let request = offset_fetch::Request { group_id: group.into(), topics, ..Default::default() };
    client.call(7, &request).topics[0].partitions.iter().map(|it| it.committed_offset).collect()
}

fn consumer(bootstrap: &str, group: &str, configs: &[(&str, &str)]) -> BaseConsumer {
    let mut config = ClientConfig::new();
    // By default, a classic consumer takes five minutes to notice new partitions.
    config.set("topic.metadata.refresh.interval.ms", "500");
    config.set("bootstrap.servers", bootstrap).set("group.id", group);
    for (key, value) in configs {
        config.set(*key, *value);
    }
    config.create().unwrap()
}

/// Polls until the consumer has received these partitions and offsets.
fn expect_records(consumer: &BaseConsumer, mut missing: BTreeSet<(i32, i64)>) {
    wait_until("the records of the new partitions", || {
        while let Some(Ok(record)) = consumer.poll(Duration::from_millis(50)) {
            missing.remove(&(record.partition(), record.offset()));
        }
        missing.is_empty().then_some(())
    });
}

/// A consumer applies a new assignment only when it polls, so all records precede its OffsetFetch.
#[test]
fn groups_that_never_committed_skip_nothing_across_a_failover() {
    let mut cluster = Cluster::start(&[
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.consumer.min.heartbeat.interval.ms", "1000"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
    ]);
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), TOPIC, 2, &[]);
    let consumers = ["classic", "consumer"].map(|protocol| {
        let consumer = consumer(&cluster.bootstrap(), protocol, &[("group.protocol", protocol)]);
        consumer.subscribe(&[TOPIC]).unwrap();
        consumer
    });
    for consumer in &consumers {
        wait_until("the first assignment", || {
            let _ = consumer.poll(Duration::from_millis(20));
            (consumer.assignment().unwrap().count() == 2).then_some(())
        });
    }
    cluster.wait_until_healthy();

    // The first coordinator never learns of the second change.
    let coordinator = cluster.coordinator("classic", -1);
    grow(&mut Client::connect(&cluster.bootstrap_of(coordinator)), 5);
    cluster.kill(coordinator);
    let successor = cluster.coordinator("classic", coordinator);
    grow(&mut Client::connect(&cluster.bootstrap_of(successor)), 8);
    let mut expected = BTreeSet::new();
    for partition in 2..8 {
        let leader = cluster.leader(TOPIC, partition as usize, coordinator);
        let leader = &mut Client::connect(&cluster.bootstrap_of(leader));
        produce(leader, partition);
        let is_trimmed = partition >= 5;
        if is_trimmed {
            delete_first_record(leader, partition);
        }
        expected.extend((i64::from(is_trimmed)..RECORDS).map(|offset| (partition, offset)));
    }
    for consumer in &consumers {
        expect_records(consumer, expected.clone());
    }
}

#[test]
fn manual_assignment_with_reset_none_starts_a_new_partition() {
    let node = Node::new();
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let _ = create_topic(client, TOPIC, 2, &[]);
    let commit = |group: &str, partitions: Range<i32>| {
        let consumer = consumer(&broker.bootstrap(), group, &[("auto.offset.reset", "error")]);
        let mut offsets = TopicPartitionList::new();
        for partition in partitions {
            offsets.add_partition_offset(TOPIC, partition, Offset::Offset(0)).unwrap();
        }
        wait_until("a commit", || consumer.commit(&offsets, CommitMode::Sync).ok());
        consumer
    };
    let all = commit("all", 0..2);
    let _some = commit("some", 0..1);
    grow(client, 3);
    produce(client, 2);
    let mut added = TopicPartitionList::new();
    added.add_partition(TOPIC, 2);
    all.assign(&added).unwrap();
    expect_records(&all, (0..RECORDS).map(|offset| (2, offset)).collect());
    assert_eq!(fetch_offsets(client, "some", 0..3), [0, -1, -1]);
}

#[test]
fn config_restores_kafkas_behaviour() {
    let node = Node::new();
    let broker = node.start();
    let client = &mut Client::connect(&broker.bootstrap());
    let _ = create_topic(client, TOPIC, 1, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "g");
    let _ = Member::new("g", "a", TOPIC).heartbeat(client);
    grow(client, 2);
    // Partition 2 does not exist.
    assert_eq!(fetch_offsets(client, "g", 0..3), [-1, 0, -1]);

    set_for_all_brokers(client, KEY, "false");
    grow(client, 3);
    wait_until("Kafka's response", || (fetch_offsets(client, "g", 2..3) == [-1]).then_some(()));
}

#[test]
#[ignore = "needs Java; run ./test full"]
fn a_streams_group_skips_nothing_and_kafkas_tools_read_the_offsets() {
    let node = Node::new().with("offsets.topic.num.partitions", "1");
    let broker = node.start();
    let bootstrap = node.bootstrap();
    let client = &mut Client::connect(&bootstrap);
    let _ = create_topic(client, TOPIC, 1, &[]);
    wait_for_coordinator(client, GROUP_KEY_TYPE, "idle");
    let _ = Member::new("idle", "a", TOPIC).heartbeat(client);
    let mut java = compiled(&kafka_tools(), "Print", node.scratch());
    java.arg(&bootstrap).arg(node.scratch().join("state")).arg(TOPIC);
    let application = Process::start("print", &mut java);
    let _ = application.wait_for_line("state RUNNING");

    application.signal(Signal::STOP);
    grow(client, 2);
    produce(client, 1);
    application.signal(Signal::CONT);
    for offset in 0..RECORDS {
        let _ = application.wait_for_line(&format!("received 1/{offset}"));
    }

    let arguments = format!("--bootstrap-server {bootstrap} --describe --group idle");
    let described = run("kafka-consumer-groups", &arguments).ok();
    // The columns are the group, the topic, the partition, the committed offset, the end offset and the lag.
    let expected = ["idle", TOPIC, "1", "0", "3", "3"];
    let has_row = described.lines().any(|line| line.split_whitespace().take(6).eq(expected));
    assert!(has_row, "{described}");
    drop(application);

    // The partition counts, whose record type Kafka does not know, precede the initial offset.
    let start = r#""group":"idle","topic":"orders","partition":1"#;
    let log = node.data().join("__consumer_offsets-0/00000000000000000000.log");
    let dumped =
        run("kafka-dump-log", &format!("--files {} --offsets-decoder", log.display())).ok();
    assert!(dumped.contains(start), "{dumped}");
    let format = |formatter: &str| {
        let arguments = format!(
            "--bootstrap-server {bootstrap} --topic __consumer_offsets --partition 0 --offset 0 --max-messages {} \
             --formatter org.apache.kafka.tools.consumer.{formatter}",
            dumped.matches("| offset:").count()
        );
        run("kafka-console-consumer", &arguments).ok()
    };
    assert!(format("OffsetsMessageFormatter").contains(start));
    assert_eq!(format("GroupMetadataMessageFormatter").trim(), "");
    broker.stop();
}
