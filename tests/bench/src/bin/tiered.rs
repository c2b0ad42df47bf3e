//! Benchmarks tiered storage against an S3 server with 100 ms to the first byte and 80 MB/s per request.
//!
//!     cargo build --release -p broker -p bench && target/release/tiered [--scale F] [--baseline OLD/barnabas] [ROW...]
//!
//! The rows are `read`, `cache`, `move`, `restore`, `outage` and `idle`, and all run by default. `--scale` multiplies
//! the amounts of data. `idle` compares with the `--baseline` build. The benchmark needs 5 GB in `TMPDIR`.

#![allow(clippy::print_stdout, clippy::expect_used, reason = "a program that prints figures")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use protocol_codec::messages::alter_partition_reassignments::{
    self, ReassignablePartition, ReassignableTopic,
};
use protocol_codec::messages::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};
use serde_json::Value;
use tests::barnabas::Node;
use tests::client::Client;
use tests::cluster::{Cluster, wait_until};
use tests::configs::{self, TOPIC};
use tests::environment::barnabas_binary;
use tests::load::catch_up::CatchUp;
use tests::load::latency::of_writes;
use tests::load::measure::{median, peak_resident_mb, quantile, resident_mb};
use tests::load::produce::{self, Load};
use tests::reassignment::replica_size;
use tests::slow_s3::SlowS3;
use tests::tool::output_of;
use tests::topics::{create_topic, create_topic_on};

const ROWS: [&str; 6] = ["read", "cache", "move", "restore", "outage", "idle"];

const MIB: f64 = 1_048_576.0;
const GIB: f64 = 1_024.0 * MIB;

/// A batch has about 16 KiB, the default `batch.size`.
const BATCH_RECORDS: usize = 16;
const RECORD_BYTES: usize = 1_000;

const EARLIEST_LOCAL: i64 = -4;

/// These only shorten the waits of the benchmark.
const SHORT_INTERVALS: &[(&str, &str)] =
    &[("remote.log.manager.task.interval.ms", "500"), ("log.retention.check.interval.ms", "500")];

fn main() {
    let mut scale = 1.0_f64;
    let mut baseline = None;
    let mut rows = Vec::new();
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--scale" => scale = args.next().and_then(|word| word.parse().ok()).expect("a number"),
            "--baseline" => baseline = Some(PathBuf::from(args.next().expect("a path"))),
            row => rows.push(*ROWS.iter().find(|known| **known == row).expect("the name of a row")),
        }
    }
    let partitions = (1_000.0 * scale).ceil() as usize;
    for row in ROWS.into_iter().filter(|row| rows.is_empty() || rows.contains(row)) {
        let store = SlowS3::start(Duration::from_millis(100), 80e6);
        match row {
            "read" => read(&store, 2.0 * GIB * scale),
            "cache" => cache(&store, partitions),
            "move" => move_replicas(&store, scale),
            "restore" => restore(&store, partitions),
            "outage" => outage(&store, Duration::from_secs_f64(3.0 * scale.max(0.1))),
            _ => idle(baseline.as_deref()),
        }
    }
}

fn tiered_node(store: &SlowS3) -> Node {
    let properties = [&store.properties()[..], SHORT_INTERVALS].concat();
    properties.into_iter().fold(Node::new(), |node, (key, value)| node.with(key, value))
}

/// Writes about `bytes` to each partition, and returns the number of records per partition.
fn fill(leader: &str, topic: &str, partitions: usize, bytes: f64) -> i64 {
    let batches = (bytes as usize).div_ceil(BATCH_RECORDS * RECORD_BYTES);
    let record_size = RECORD_BYTES;
    let records = BATCH_RECORDS;
    let requests = batches * partitions;
    let load =
        Load { connections: 1, in_flight: 16, partitions, record_size, records, acks: 1, requests };
    let _ = produce::run(leader, topic, load);
    (batches * BATCH_RECORDS) as i64
}

/// Returns the offsets for `timestamp` in the first `partitions` of a topic.
fn list_offsets(client: &mut Client, topic: &str, partitions: usize, timestamp: i64) -> Vec<i64> {
    let partition = |index| ListOffsetsPartition {
        partition_index: index as i32,
        timestamp,
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic {
        name: topic.into(),
        partitions: (0..partitions).map(partition).collect(),
    }];
    let request = list_offsets::Request { replica_id: -1, topics, ..Default::default() };
    client.call(11, &request).topics[0].partitions.iter().map(|found| found.offset).collect()
}

/// Enables tiering, and waits until the records before `end` are only in the bucket.
fn offload(leader: &str, topic: &str, partitions: usize, end: i64) {
    let client = &mut Client::connect(leader);
    let tiered = [("remote.storage.enable", "true"), ("local.retention.ms", "100")];
    configs::set(client, (TOPIC, topic), &tiered);
    wait_until("the records are only in the bucket", || {
        list_offsets(client, topic, partitions, EARLIEST_LOCAL)
            .iter()
            .all(|start| *start >= end)
            .then_some(())
    });
}

/// Measures the throughput and the requests of one partition with the default segment size, and then cold lookups.
fn read(store: &SlowS3, bytes: f64) {
    let node = tiered_node(store);
    let broker = node.start();
    let address = node.bootstrap();
    let _ = create_topic(&mut Client::connect(&address), "one", 1, &[]);
    let middle = fill(&address, "one", 1, bytes * 0.3);
    let middle_ms =
        SystemTime::now().duration_since(UNIX_EPOCH).expect("a time").as_millis() as i64;
    let end = middle + fill(&address, "one", 1, bytes * 0.7);
    let before = store.requests();
    offload(&address, "one", 1, end);
    let uploaded = store.requests();
    let started = Instant::now();
    let mut consumer = CatchUp::new(Client::connect(&address), "one", vec![0]);
    consumer.read_to(end);
    let bytes = consumer.bytes as f64;
    let seconds = started.elapsed().as_secs_f64();
    println!("one consumer, one remote partition: {:.0} MB/s", bytes / 1e6 / seconds);
    let [puts, gets] = [uploaded.puts - before.puts, store.requests().gets - uploaded.gets]
        .map(|count| count as f64 * GIB / bytes);
    println!("requests per GiB: {puts:.1} PUTs, {gets:.1} GETs");
    broker.stop();

    let cold_gets = |request: &dyn Fn(Client)| {
        let before = store.requests().gets;
        let broker = node.start();
        request(Client::connect(&address));
        let gets = store.requests().gets - before;
        broker.stop();
        gets
    };
    let seek = cold_gets(&|client| CatchUp::new(client, "one", vec![middle]).read_to(middle + 1));
    let lookup = cold_gets(&|mut client| {
        assert_eq!(list_offsets(&mut client, "one", 1, middle_ms), [middle])
    });
    println!("after a restart: {seek} GETs for a seek, {lookup} for a lookup by time");
}

fn cache(store: &SlowS3, partitions: usize) {
    let node = tiered_node(store).with("barnabas.tier.cache.bytes", "67108864");
    let broker = node.start();
    let address = node.bootstrap();
    let _ = create_topic(&mut Client::connect(&address), "many", partitions as i32, &[]);
    let end = fill(&address, "many", partitions, 2.2 * MIB);
    offload(&address, "many", partitions, end);
    broker.stop();
    let mut broker = node.start();
    let before = store.requests();
    let started = Instant::now();
    let mut consumer = CatchUp::new(Client::connect(&address), "many", vec![0; partitions]);
    consumer.read_to(end);
    let bytes = consumer.bytes as f64;
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{partitions} remote partitions, 64 MiB cache: {:.3} bytes downloaded per byte delivered, \
         {:.0} MB/s, peak RSS {:.0} MB",
        (store.requests().get_bytes - before.get_bytes) as f64 / bytes,
        bytes / 1e6 / seconds,
        peak_resident_mb(broker.process().pid()),
    );
}

/// Moves a replica with a short and one with a long history. Both have the same local tail.
fn move_replicas(store: &SlowS3, scale: f64) {
    let cluster = Cluster::start(&[&store.properties()[..], SHORT_INTERVALS].concat());
    let leader = cluster.bootstrap_of(1);
    let client = &mut Client::connect(&leader);
    for (topic, history) in [("short", 10.0 * MIB * scale), ("long", GIB * scale)] {
        create_topic_on(client, topic, &[1, 2]);
        let end = fill(&leader, topic, 1, history);
        offload(&leader, topic, 1, end);
        configs::set(client, (TOPIC, topic), &[("local.retention.ms", "-2")]);
        fill(&leader, topic, 1, 10.0 * MIB * scale);
        let partition = ReassignablePartition { partition_index: 0, replicas: Some(vec![1, 3]) };
        let topics = vec![ReassignableTopic { name: topic.into(), partitions: vec![partition] }];
        let started = Instant::now();
        let response = client
            .call(1, &alter_partition_reassignments::Request { topics, ..Default::default() });
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
        wait_until("the reassignment is complete", || {
            let metadata = cluster.metadata(1, Some(topic))?;
            (metadata.topics[0].partitions[0].replica_nodes == [1, 3]).then_some(())
        });
        let seconds = started.elapsed().as_secs_f64();
        let copied = replica_size(&cluster.bootstrap_of(3), topic).expect("a replica") as f64;
        println!(
            "moving a replica with {:.0} MB of history: {seconds:.2} s, {:.1} MB copied",
            history / 1e6,
            copied / 1e6,
        );
    }
}

fn restore(store: &SlowS3, partitions: usize) {
    let old = tiered_node(store).with("barnabas.tier.backup.interval.ms", "500").start();
    let _ = create_topic(&mut Client::connect(&old.bootstrap()), "many", partitions as i32, &[]);
    let end = fill(&old.bootstrap(), "many", partitions, 1.0);
    offload(&old.bootstrap(), "many", partitions, end);
    // A backup that has this topic also has all earlier uploads.
    let _ = create_topic(&mut Client::connect(&old.bootstrap()), "last", 1, &[]);
    let node = tiered_node(store);
    let new = node.start();
    let run = |option: &str| {
        let mut command = Command::new(barnabas_binary());
        command.args([
            "restore",
            "s3://history",
            "--json",
            "--force",
            option,
            "-b",
            &new.bootstrap(),
        ]);
        output_of(&mut command, "")
    };
    wait_until("the backup is complete", || {
        let report: Value = serde_json::from_str(&run("--dry-run").stdout).ok()?;
        report["topics"].as_array()?.iter().any(|topic| topic["name"] == "last").then_some(())
    });
    old.kill();
    let before = store.requests();
    let started = Instant::now();
    let _ = run("--yes").ok();
    let client = &mut Client::connect(&new.bootstrap());
    wait_until("all partitions serve requests", || {
        list_offsets(client, "many", partitions, -1)
            .iter()
            .all(|latest| *latest == end)
            .then_some(())
    });
    let seconds = started.elapsed().as_secs_f64();
    let after = store.requests();
    println!(
        "restoring {partitions} partitions: {seconds:.2} s, {} GETs, {:.1} MB downloaded",
        after.gets - before.gets,
        (after.get_bytes - before.get_bytes) as f64 / 1e6,
    );
    CatchUp::new(Client::connect(&new.bootstrap()), "many", vec![0]).read_to(end);
}

/// Alternates between a store that responds and one that holds all requests, while a topic has data to upload.
fn outage(store: &SlowS3, duration: Duration) {
    const ROUNDS: usize = 3;
    let node = tiered_node(store);
    let broker = node.start();
    let address = node.bootstrap();
    let _ = create_topic(&mut Client::connect(&address), "live", 1, &[]);
    offload(&address, "live", 1, fill(&address, "live", 1, MIB));
    broker.stop();
    let mut samples: [(Vec<f64>, Vec<f64>); 2] = Default::default();
    for round in 0..2 * ROUNDS {
        let (startups, latencies) = &mut samples[round % 2];
        store.set_suspended(round % 2 == 1);
        let started = Instant::now();
        let broker = node.start();
        startups.push(started.elapsed().as_secs_f64() * 1e3);
        latencies.extend(of_writes(&address, "live", -1, duration));
        broker.stop();
    }
    for (state, (startups, latencies)) in ["up", "down"].into_iter().zip(samples) {
        let [p50, p99] = [0.5, 0.99].map(|fraction| quantile(&latencies, fraction) * 1e3);
        let startup = median(&startups);
        println!(
            "store {state}: produce p50 {p50:.3} ms, p99 {p99:.3} ms, startup {startup:.0} ms"
        );
    }
}

fn idle(baseline: Option<&Path>) {
    let measure = |binary: &Path| {
        let sample = |_| {
            let node = Node::new().with_binary(binary);
            let mut broker = node.start();
            std::thread::sleep(Duration::from_secs(1));
            resident_mb(broker.process().pid())
        };
        median(&[(); 3].map(sample))
    };
    let current = measure(&barnabas_binary());
    match baseline.map(measure) {
        Some(old) => {
            println!("idle RSS without tiering: {current:.2} MB, {:+.2} MB", current - old)
        }
        None => {
            println!("idle RSS without tiering: {current:.2} MB (pass --baseline for the growth)")
        }
    }
}
