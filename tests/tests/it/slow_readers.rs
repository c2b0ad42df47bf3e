//! Slow consumers hold neither the space of deleted files nor the threads of the broker.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use protocol_codec::messages::{delete_records, delete_topics, fetch};
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::wire::Records;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::configs::set_for_all_brokers;
use tests::disk::{DiskLimits, LoopDisk, SlowDisk};
use tests::topics::create_topic;
use tests::transactions::produce_request;

/// These batches exceed the buffers of a connection, and fill three segments.
const BATCHES: usize = 24;
const BATCH_BYTES: usize = 1_000_000;

const FETCH_VERSION: i16 = 7;
const AN_HOUR_MS: &str = "3600000";

fn produce(client: &mut Client, topic: &str, bytes: usize) -> i16 {
    let mut request = produce_request(BatchBuilder::new(), (topic, &[0]), &[(0, vec![7; bytes])]);
    request.acks = 1;
    client.call(9, &request).responses[0].partition_responses[0].error_code
}

/// Returns a request that also opens a fetch session.
fn fetch_request(topic: &str, partition_max_bytes: i32) -> fetch::Request {
    let partitions = vec![fetch::FetchPartition { partition_max_bytes, ..Default::default() }];
    let topics = vec![fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
    fetch::Request { max_bytes: 50 << 20, session_epoch: 0, topics, ..Default::default() }
}

/// Reads the response to a fetch, and returns the number of its batches. Returns `None` if the connection is closed.
fn receive_batches(consumer: &mut Client) -> Option<usize> {
    let response = consumer.receive::<fetch::Request>(FETCH_VERSION)?;
    let Some(Records::Memory(bytes)) = &response.responses[0].partitions[0].records else {
        panic!("no records: {response:?}");
    };
    let batches = split_batches(bytes.clone());
    Some(batches.map(|batch| batch.unwrap().view().verify_checksum().unwrap()).count())
}

/// Creates and fills a topic. Returns a consumer that has a session, and does not read its response with all the batches.
fn stalled_consumer(node: &Node, topic: &str, delay_ms: &str) -> Client {
    let mut client = Client::connect(&node.bootstrap());
    // As in Kafka, a deleted topic no longer has configs of its own.
    set_for_all_brokers(&mut client, "log.segment.delete.delay.ms", delay_ms);
    create_topic(&mut client, topic, 1, &[("segment.bytes", "8388608"), ("retention.ms", "-1")]);
    (0..BATCHES).for_each(|_| assert_eq!(produce(&mut client, topic, BATCH_BYTES), 0));
    let mut consumer = Client::connect(&node.bootstrap());
    consumer.send(FETCH_VERSION, &fetch_request(topic, i32::MAX));
    wait_until("the response has begun", || consumer.has_response().then_some(()));
    consumer
}

fn first_segment(node: &Node, topic: &str) -> PathBuf {
    node.data().join(format!("{topic}-0/00000000000000000000.log"))
}

fn delete_topic(node: &Node, topic: &str) {
    let topic_names = vec![topic.into()];
    let request = delete_topics::Request { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(Client::connect(&node.bootstrap()).call(5, &request).responses[0].error_code, 0);
    wait_until("the log is renamed", || (!first_segment(node, topic).exists()).then_some(()));
}

fn delete_all_records(node: &Node, topic: &str) {
    let partitions =
        vec![delete_records::DeleteRecordsPartition { partition_index: 0, offset: -1 }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: topic.into(), partitions }];
    let request = delete_records::Request { topics, timeout_ms: 30_000 };
    let response = Client::connect(&node.bootstrap()).call(2, &request);
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    wait_until("the segment is renamed", || (!first_segment(node, topic).exists()).then_some(()));
}

/// Waits until the broker has no file of `topic` open that is removed, or renamed for its removal.
fn wait_until_closed(broker: &mut Barnabas, topic: &str) {
    let descriptors = format!("/proc/{}/fd", broker.process().pid());
    let prefix = format!("/{topic}-0");
    wait_until("the deleted files are closed", || {
        let entries = fs::read_dir(&descriptors).unwrap();
        let mut paths = entries.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        let is_deleted = |path: PathBuf| {
            path.to_string_lossy().split_once(&prefix).is_some_and(|it| it.1.contains("delete"))
        };
        (!paths.any(is_deleted)).then_some(())
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for /proc")]
fn a_stalled_consumer_keeps_deleted_files_only_for_the_configured_delay() {
    let node = Node::new().with("log.retention.check.interval.ms", "100");
    let mut broker = node.start();
    let delete_with_delay = |suffix: &str, delay_ms| {
        let topics = ["dropped", "trimmed"].map(|name| format!("{name}-{suffix}"));
        let consumers = topics.each_ref().map(|topic| stalled_consumer(&node, topic, delay_ms));
        delete_topic(&node, &topics[0]);
        delete_all_records(&node, &topics[1]);
        consumers
    };
    let in_time = delete_with_delay("later", AN_HOUR_MS);
    let too_late = delete_with_delay("now", "0");
    wait_until_closed(&mut broker, "dropped-now");
    wait_until_closed(&mut broker, "trimmed-now");
    assert_eq!(too_late.map(|mut consumer| receive_batches(&mut consumer)), [None; 2]);
    assert_eq!(in_time.map(|mut consumer| receive_batches(&mut consumer)), [Some(BATCHES); 2]);
    broker.stop();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_stalled_consumer_does_not_keep_a_disk_full() {
    let disk = LoopDisk::new(200);
    let node = Node::new().on(&disk.path());
    let mut broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, "other", 1, &[]);
    let mut consumer = stalled_consumer(&node, "stalled", AN_HOUR_MS);
    let _filler = disk.fill();
    wait_until("the disk is full", || (produce(&mut client, "other", 10_000) != 0).then_some(()));
    delete_topic(&node, "stalled");
    wait_until_closed(&mut broker, "stalled");
    assert_eq!(receive_batches(&mut consumer), None);
    broker.kill();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn cold_reads_occupy_few_threads_and_delay_no_cached_read() {
    const CONSUMERS: usize = 200;
    // The disk is declared after the broker, so that a failure lifts its limits first.
    let mut broker;
    let mut disk = SlowDisk::new(200);
    let node = Node::new().on(&disk.path()).with("barnabas.disk.hang.timeout.ms", AN_HOUR_MS);
    let node = node.run_by(&["env", "TOKIO_WORKER_THREADS=4"]);
    broker = node.start();
    let send_fetch = |topic| {
        let mut consumer = Client::connect(&node.bootstrap());
        consumer.send(FETCH_VERSION, &fetch_request(topic, 1 << 20));
        consumer
    };
    for topic in ["cold", "cached"] {
        let mut client = Client::connect(&node.bootstrap());
        create_topic(&mut client, topic, 1, &[("retention.ms", "-1")]);
        (0..2).for_each(|_| assert_eq!(produce(&mut client, topic, 50_000), 0));
        // The first read writes the access time of the file.
        assert_eq!(receive_batches(&mut send_fetch(topic)), Some(2));
    }
    let cold = first_segment(&node, "cold");
    File::open(&cold).unwrap().sync_all().unwrap();
    let mut evict = Command::new("dd");
    evict.arg(format!("if={}", cold.display())).args(["iflag=nocache", "count=0", "status=none"]);
    assert!(evict.status().unwrap().success());
    let tasks = format!("/proc/{}/task", broker.process().pid());
    let threads = || fs::read_dir(&tasks).unwrap().count();
    let threads_max = threads() + CONSUMERS / 2;

    disk.limit(DiskLimits { bytes_per_second: 1, ..DiskLimits::default() });
    let consumers: Vec<_> = (0..CONSUMERS).map(|_| send_fetch("cold")).collect();
    for _ in 0..50 {
        assert_eq!(receive_batches(&mut send_fetch("cached")), Some(2));
        assert!(threads() < threads_max, "{} threads", threads());
    }
    assert!(!consumers.iter().any(Client::has_response));
    disk.limit(DiskLimits::default());
    consumers.into_iter().for_each(|mut it| assert_eq!(receive_batches(&mut it), Some(2)));
    broker.stop();
}
