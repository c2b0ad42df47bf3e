//! Slow consumers do not hold the space of deleted files, and the clients of a slow disk do not hold all threads.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use protocol_codec::messages::{delete_records, delete_topics, fetch, produce};
use protocol_codec::records::{BatchBuilder, split_batches};
use protocol_codec::wire::Records;
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::cluster::wait_until;
use tests::disk::{DiskLimits, LoopDisk, SlowDisk};
use tests::topics::create_topic;
use tests::transactions::produce_request;

/// These batches exceed the buffers of a connection, and fill three segments.
const BATCHES: usize = 24;
const BATCH_BYTES: usize = 1_000_000;

const FETCH_VERSION: i16 = 7;
const AN_HOUR_MS: &str = "3600000";

/// The connections that wait for a disk. Without a limit, each would occupy a thread.
const CLIENTS: usize = 200;

fn append_request(topic: &str, bytes: usize) -> produce::Request {
    let request = produce_request(BatchBuilder::new(), (topic, &[0]), &[(0, vec![7; bytes])]);
    produce::Request { acks: 1, ..request }
}

fn produce(client: &mut Client, topic: &str, bytes: usize) -> i16 {
    client.call(9, &append_request(topic, bytes)).responses[0].partition_responses[0].error_code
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
    let configs =
        [("file.delete.delay.ms", delay_ms), ("segment.bytes", "8388608"), ("retention.ms", "-1")];
    create_topic(&mut client, topic, 1, &configs);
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

fn send_fetch(node: &Node, topic: &str) -> Client {
    let mut consumer = Client::connect(&node.bootstrap());
    consumer.send(FETCH_VERSION, &fetch_request(topic, 1 << 20));
    consumer
}

/// Returns a node that never regards its disk as hung, and has the same number of workers on every machine.
fn patient_node(disk: &LoopDisk) -> Node {
    let node = Node::new().on(&disk.path()).with("barnabas.disk.hang.timeout.ms", AN_HOUR_MS);
    node.run_by(&["env", "TOKIO_WORKER_THREADS=4"])
}

/// Starts the node with two batches in each of the topics `slow` and `cached`.
fn start_with_topics(node: &Node) -> Barnabas {
    let broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    for topic in ["slow", "cached"] {
        create_topic(&mut client, topic, 1, &[("retention.ms", "-1")]);
        (0..2).for_each(|_| assert_eq!(produce(&mut client, topic, 20_000), 0));
        // The first read writes the access time of the file.
        assert_eq!(receive_batches(&mut send_fetch(node, topic)), Some(2));
    }
    broker
}

/// Sends requests that wait for the disk with `connect`, and checks that the broker serves cached records with few threads.
fn block_clients(node: &Node, pid: u32, connect: impl Fn() -> Client) -> Vec<Client> {
    let threads = || fs::read_dir(format!("/proc/{pid}/task")).unwrap().count();
    let threads_max = threads() + CLIENTS / 2;
    let clients: Vec<_> = (0..CLIENTS).map(|_| connect()).collect();
    for _ in 0..50 {
        assert_eq!(receive_batches(&mut send_fetch(node, "cached")), Some(2));
        assert!(threads() < threads_max, "{} threads", threads());
    }
    assert!(!clients.iter().any(Client::has_response));
    clients
}

#[test]
#[ignore = "needs root; run ./test full"]
fn cold_reads_occupy_few_threads_and_delay_no_cached_read() {
    let disk = SlowDisk::new(200);
    let node = patient_node(&disk);
    let mut broker = start_with_topics(&node);
    // After a failure, the disk must lift its limits before the broker is killed.
    let mut disk = disk;
    let cold = first_segment(&node, "slow");
    File::open(&cold).unwrap().sync_all().unwrap();
    let mut evict = Command::new("dd");
    evict.arg(format!("if={}", cold.display())).args(["iflag=nocache", "count=0", "status=none"]);
    assert!(evict.status().unwrap().success());

    disk.limit(DiskLimits { bytes_per_second: 1, ..DiskLimits::default() });
    let consumers = block_clients(&node, broker.process().pid(), || send_fetch(&node, "slow"));
    disk.limit(DiskLimits::default());
    consumers.into_iter().for_each(|mut it| assert_eq!(receive_batches(&mut it), Some(2)));
    broker.stop();
}

#[test]
#[ignore = "needs root; run ./test full"]
fn blocked_appends_occupy_few_threads_and_keep_their_order() {
    let disk = LoopDisk::new(200);
    let node = patient_node(&disk);
    let mut broker = start_with_topics(&node);
    let frozen = disk.freeze();
    let producers = block_clients(&node, broker.process().pid(), || {
        let mut producer = Client::connect(&node.bootstrap());
        (0..3).for_each(|_| producer.send(9, &append_request("slow", 10)));
        producer
    });
    drop(frozen);
    for mut producer in producers {
        let offsets = [(); 3].map(|()| {
            let response = producer.receive::<produce::Request>(9).unwrap();
            response.responses[0].partition_responses[0].base_offset
        });
        assert!(offsets[0] >= 2 && offsets.is_sorted(), "{offsets:?}");
    }
    broker.stop();
}
