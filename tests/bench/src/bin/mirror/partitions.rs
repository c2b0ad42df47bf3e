//! Mirrors of thousands of partitions. The source is Barnabas, which takes less CPU from the destination than Kafka.

use std::time::{Duration, Instant};

use bench::figures::Figures;
use tests::cluster::Cluster;
use tests::load::latency::of_writes;
use tests::load::measure::{cpu_seconds, disk_writes, peak_resident_mb, quantile, resident_mb};
use tests::load::{batches, topic};
use tests::mirror::{CONFIG_DIR_KEY, Mirror, Sources};
use tests::process::TEST_TIMEOUT;

use crate::setup::{MIRROR, Site, TOPIC, fill, wait_for_last_fetch, wait_for_records};

const ROUNDS: usize = 3;
const PROMOTED: usize = 1_000;
const MANY: usize = 5_000;

/// A promotion requires 5 s without writes, which the mirror observes at intervals.
const QUIET_TIME: Duration = Duration::from_secs(7);

/// Starts a source with one record in each partition.
fn start_source(partitions: usize) -> Site {
    let source = Site::start();
    topic::create(&source.address, TOPIC, partitions as i32);
    fill(&source.address, partitions, &batches::plain(1, 100), partitions);
    source
}

/// Measures `barnabas mirror promote` on three nodes. Every partition has a new record to make durable.
pub(crate) fn promote() -> Figures {
    let source = start_source(PROMOTED);
    let sources = Sources::default();
    sources.set(MIRROR, &source.address, &[]);
    let cluster = Cluster::start(&[(CONFIG_DIR_KEY, sources.dir())]);
    cluster.wait_until_healthy();
    let mirror = Mirror::new(MIRROR, &cluster.bootstrap_of(1));
    let mut figures = Figures::default();
    for round in 0..ROUNDS {
        mirror.run(if round == 0 { "create --replicas 3" } else { "resync --yes" });
        mirror.wait_for_state(TOPIC, "mirroring");
        mirror.run("wait --for 3m");
        fill(&source.address, PROMOTED, &batches::plain(1, 100), PROMOTED);
        std::thread::sleep(QUIET_TIME);
        let written = disk_writes(cluster.directory_of(1));
        let started = Instant::now();
        mirror.run("promote --no-fence --idle 0s --yes");
        figures.add(
            "promoting 1,000 partitions with 3 replicas",
            "s",
            started.elapsed().as_secs_f64(),
        );
        if let Some((before, after)) = written.zip(disk_writes(cluster.directory_of(1))) {
            figures.add("disk writes", "requests", (after.requests - before.requests) as f64);
        }
    }
    figures
}

/// Compares the destination with the source, which has the same records in ordinary partitions.
pub(crate) fn memory() -> Figures {
    let source = start_source(MANY);
    let destination = Site::start();
    let mut figures = Figures::default();
    let ordinary = resident_mb(source.pid);
    let empty = resident_mb(destination.pid);
    destination.mirror(&source.address);
    for _ in 0..ROUNDS {
        let cpu_before = cpu_seconds(destination.pid);
        std::thread::sleep(Duration::from_secs(2));
        let resident = resident_mb(destination.pid);
        figures.add("memory above 5,000 ordinary partitions", "MB", resident - ordinary);
        figures.add("memory above an empty node", "MB", resident - empty);
        figures.add(
            "CPU without new records",
            "cores",
            (cpu_seconds(destination.pid) - cpu_before) / 2.0,
        );
    }
    figures
}

/// Resumes 5,000 partitions with a backlog of 160 MB, beside a local producer that sends one record at a time.
pub(crate) fn resume() -> Figures {
    let source = start_source(MANY);
    let destination = Site::start();
    let mut figures = Figures::default();
    let mirror = destination.mirror(&source.address);
    topic::create(&destination.address, "local", 1);
    let write_for = |ms| of_writes(&destination.address, "local", -1, Duration::from_millis(ms));
    for (name, limit) in [("without a rate limit", None), ("at 50 MB/s", Some("50MB"))] {
        if let Some(limit) = limit {
            mirror.run(&format!("alter --rate-limit {limit}"));
        }
        for _ in 0..ROUNDS {
            mirror.run("alter --paused");
            wait_for_last_fetch();
            let megabytes = fill(&source.address, MANY, &batches::plain(16, 1_000), 2 * MANY);
            let records = wait_for_records(&source.address, MANY, 0);
            // The writeback of the backlog would raise the baseline.
            rustix::fs::sync();
            let before = quantile(&write_for(1_000), 0.99);
            mirror.run("alter --paused=false");
            let started = Instant::now();
            let mut latencies = write_for(100);
            while wait_for_records(&destination.address, MANY, 0) < records {
                assert!(started.elapsed() < TEST_TIMEOUT, "the mirror did not catch up");
                latencies.extend(write_for(100));
            }
            figures.add(name, "MB/s", megabytes / started.elapsed().as_secs_f64());
            let during = quantile(&latencies, 0.99);
            figures.add(name, "p99 before, ms", before * 1e3);
            figures.add(name, "p99 during, ms", during * 1e3);
            figures.add(name, "p99 during / before", during / before);
            figures.add(name, "maximum during, ms", quantile(&latencies, 1.0) * 1e3);
        }
    }
    figures.add("peak memory of the destination", "MB", peak_resident_mb(destination.pid));
    figures
}
