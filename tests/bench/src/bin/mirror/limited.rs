//! The latency of a local producer while a mirror catches up at its rate limit.

use std::io::Write;
use std::time::{Duration, Instant};

use bench::figures::Figures;
use tests::cluster::{Cluster, NODES};
use tests::load::latency::of_paced_writes;
use tests::load::measure::quantile;
use tests::load::{batches, topic};
use tests::mirror::{CONFIG_DIR_KEY, Mirror, Sources, topic_status};

use crate::setup::{MIRROR, Site, TOPIC, fill, wait_for_last_fetch};

const ROUNDS: usize = 3;
const PARTITIONS: usize = 12;
const LOCAL: &str = "local";

/// Each measurement has 2,000 writes, so that its p99 rests on 20 of them.
const WRITES_PER_SECOND: u32 = 500;
const DURATION: Duration = Duration::from_secs(4);

/// The time for which the backlog lasts, including the start of the copy and the commands around a measurement.
const BACKLOG_SECONDS: usize = 6;

/// The plain writer writes as often as the mirror, and fsyncs once in this many writes.
const PLAIN_INTERVAL: Duration = Duration::from_millis(2);
const PLAIN_WRITES_PER_FSYNC: u32 = 10;

/// Measures one node, whose producer shares the fsyncs with the mirror, and three, which share the replication.
pub(crate) fn latency() -> Figures {
    let mut figures = Figures::default();
    let node = Site::start();
    topic::create(&node.address, LOCAL, 1);
    figures.extend(measure("one node at 50 MB/s", 50, 1, &node.address, |it| node.mirror(it)));
    drop(node);

    let sources = Sources::default();
    let cluster = Cluster::start(&[(CONFIG_DIR_KEY, sources.dir())]);
    cluster.wait_until_healthy();
    let nodes = NODES.map(|id| (id, cluster.bootstrap_of(id)));
    topic::create_replicated(&nodes, LOCAL, 1);
    let leader = &nodes[0].1;
    figures.extend(measure("three replicas at 20 MB/s", 20, NODES.len(), leader, |source| {
        sources.set(MIRROR, source, &[]);
        let mirror = Mirror::new(MIRROR, leader);
        mirror.run("create --replicas 3");
        mirror
    }));
    figures
}

/// Compares the producer's latency with a paused mirror, with a plain writer, and with a mirror that copies
/// `megabytes` per second to each of its `replicas`.
fn measure(
    name: &'static str,
    megabytes: usize,
    replicas: usize,
    address: &str,
    create: impl FnOnce(&str) -> Mirror,
) -> Figures {
    let source = Site::start();
    topic::create(&source.address, TOPIC, PARTITIONS as i32);
    let mirror = create(&source.address);
    mirror.wait_for_state(TOPIC, "mirroring");
    mirror.run(&format!("alter --rate-limit {}", megabytes * 1_000_000));
    let batch = batches::plain(16, 1_000);
    let batch_count = BACKLOG_SECONDS * megabytes * 1_000_000 / batch.len();
    let write = || of_paced_writes(address, LOCAL, WRITES_PER_SECOND, DURATION);
    let mut figures = Figures::default();
    for round in 1..=ROUNDS {
        mirror.run("alter --paused");
        wait_for_last_fetch();
        let backlog = fill(&source.address, PARTITIONS, &batch, batch_count);
        // The writeback of the backlog would raise the baseline.
        rustix::fs::sync();
        let before = quantile(&write(), 0.99);
        let plain = std::thread::scope(|scope| {
            scope.spawn(|| write_plainly(megabytes * replicas));
            quantile(&write(), 0.99)
        });
        mirror.run("alter --paused=false");
        let started = Instant::now();
        let latencies = write();
        mirror.wait_for("the backlog is copied", |status| {
            let topic = topic_status(status, TOPIC);
            let partitions = topic["partitions"].as_array().into_iter().flatten();
            let records: u64 = partitions.filter_map(|it| it["high_watermark"].as_u64()).sum();
            records >= (round * batch_count * 16) as u64
        });
        let during = quantile(&latencies, 0.99);
        figures.add(name, "MB/s", backlog / started.elapsed().as_secs_f64());
        figures.add(name, "p99 before, ms", before * 1e3);
        figures.add(name, "p99 during, ms", during * 1e3);
        figures.add(name, "p99 during / before", during / before);
        figures.add(name, "p99 beside a plain writer / before", plain / before);
        figures.add(name, "maximum during, ms", quantile(&latencies, 1.0) * 1e3);
    }
    figures
}

/// Appends `megabytes` per second to a file for [`DURATION`]. This is the least that storing the copy costs.
fn write_plainly(megabytes: usize) {
    let mut file = tempfile::tempfile().expect("TMPDIR is writable");
    let step = vec![1; megabytes * PLAIN_INTERVAL.as_micros() as usize];
    let start = Instant::now();
    for number in (1..).take_while(|number| PLAIN_INTERVAL * *number <= DURATION) {
        std::thread::sleep((PLAIN_INTERVAL * number).saturating_sub(start.elapsed()));
        file.write_all(&step).expect("TMPDIR has space");
        if number % PLAIN_WRITES_PER_FSYNC == 0 {
            file.sync_data().expect("the disk works");
        }
    }
}
