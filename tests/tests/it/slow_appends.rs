//! Producers that wait for a slow disk do not hold the threads of the broker.

use std::fs;
use std::time::Duration;

use protocol_codec::messages::{api_versions, produce};
use protocol_codec::records::BatchBuilder;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::wait_until;
use tests::disk::{FsyncDelay, LoopDisk};
use tests::topics::create_topic;
use tests::transactions::produce_request;

const VERSION: i16 = 9;

/// The connections that wait for the disk. Without a limit, each would occupy a thread.
const PRODUCERS: usize = 200;

/// The requests that each of them sends at once.
const PIPELINED: usize = 3;

/// One partition occupies 65 threads, and one directory 128. The rest is for races and for the runtime's other threads.
const PARTITION_THREADS_MAX: usize = 100;
const DIRECTORY_THREADS_MAX: usize = 170;

/// Has the same number of workers on every machine, when it follows `env`.
const WORKERS: &str = "TOKIO_WORKER_THREADS=4";

/// Returns a request that only a hung disk makes time out.
fn request(topic: &str, partition: i32) -> produce::Request {
    let request = produce_request(BatchBuilder::new(), (topic, &[partition]), &[(0, vec![7])]);
    produce::Request { acks: 1, timeout_ms: 1, ..request }
}

fn receive_offset(producer: &mut Client) -> i64 {
    let response = producer.receive::<produce::Request>(VERSION).expect("a response");
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, 0);
    partition.base_offset
}

/// Spreads the producers over the partitions of the topic `blocked`.
fn start_producers(node: &Node, partitions: i32, requests: usize) -> Vec<Client> {
    let start = |partition| {
        let mut producer = Client::connect(&node.bootstrap());
        (0..requests).for_each(|_| producer.send(VERSION, &request("blocked", partition)));
        producer
    };
    (0..partitions).cycle().take(PRODUCERS).map(start).collect()
}

/// Blocks the appends to one topic in their fsyncs. Meanwhile, `make_progress` must work on new connections, with fewer than
/// `threads_max` new threads. Afterwards, each producer's batches must be in order.
fn block_appends(partitions: i32, threads_max: usize, make_progress: impl Fn(&mut Client)) {
    let delay = FsyncDelay::default();
    let [env, library, file] = delay.runner();
    let node = Node::new().with("barnabas.disk.hang.timeout.ms", "3600000");
    let node = node.run_by(&[&env, &library, &file, WORKERS]);
    let mut broker = node.start();
    let mut client = Client::connect(&node.bootstrap());
    create_topic(&mut client, "blocked", partitions, &[("flush.messages", "1")]);
    create_topic(&mut client, "other", 1, &[]);
    // The first append creates the files.
    produce_to_other(&mut client);
    let tasks = format!("/proc/{}/task", broker.process().pid());
    let threads = || fs::read_dir(&tasks).unwrap().count();
    let threads_max = threads() + threads_max;

    delay.set(Duration::from_hours(1));
    let producers = start_producers(&node, partitions, PIPELINED);
    for _ in 0..50 {
        make_progress(&mut Client::connect(&node.bootstrap()));
        assert!(threads() < threads_max, "{} threads", threads());
    }
    assert!(!producers.iter().any(Client::has_response));
    delay.set(Duration::ZERO);
    for mut producer in producers {
        let offsets = [(); PIPELINED].map(|()| receive_offset(&mut producer));
        assert!(offsets.is_sorted_by(|a, b| a < b), "{offsets:?}");
    }
    broker.kill();
}

fn produce_to_other(client: &mut Client) {
    client.send(VERSION, &request("other", 0));
    receive_offset(client);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD and /proc")]
fn a_blocked_partition_occupies_few_threads_and_stops_no_other() {
    block_appends(1, PARTITION_THREADS_MAX, produce_to_other);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux for LD_PRELOAD and /proc")]
fn appends_to_many_blocked_partitions_occupy_few_threads() {
    block_appends(PRODUCERS.try_into().unwrap(), DIRECTORY_THREADS_MAX, |client| {
        let request = api_versions::Request::default();
        assert_eq!(client.call(0, &request).error_code, 0);
    });
}

#[test]
#[ignore = "needs root; run ./test full"]
fn a_hang_ends_the_wait_for_a_turn() {
    let disk = LoopDisk::new(200);
    let node = Node::new().on(&disk.path()).with("barnabas.disk.hang.timeout.ms", "2000");
    let node = node.run_by(&["env", WORKERS]);
    let broker = node.start();
    let partitions = PRODUCERS.try_into().unwrap();
    create_topic(&mut Client::connect(&node.bootstrap()), "blocked", partitions, &[]);

    let frozen = disk.freeze();
    let producers = start_producers(&node, partitions, 1);
    // Every holder of a turn is stuck in the kernel, so none of them wakes a waiting request.
    wait_until("the waiting requests have timed out", || {
        let closed = producers.iter().filter(|producer| producer.has_response()).count();
        (closed >= PRODUCERS - DIRECTORY_THREADS_MAX).then_some(())
    });
    drop(frozen);
    broker.kill();
}
