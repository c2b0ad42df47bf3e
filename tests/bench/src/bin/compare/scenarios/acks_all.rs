//! The group `acks-all`: how long one node with default configs makes a single durable request wait.

use std::thread;
use std::time::{Duration, Instant};

use bench::backlog;
use protocol_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use protocol_codec::wire::Records;
use tests::client::Client;
use tests::load::measure::{disk_read_mb, median, quantile};
use tests::load::{batches, latency};
use tests::process::TEST_TIMEOUT;

use super::{CPU_PER_REQUEST, Entrant, P50, P99, Samples, Scenario, Trial, per_byte};
use crate::deployment::{Deployment, Usage};
use crate::results::Contestant;
use crate::run::Run;

const SCENARIOS: &[Scenario] = &[
    ("produce", "One synchronous produce", synchronous_produce),
    ("commit", "One synchronous offset commit", synchronous_commit),
    ("catch-up", "A producer at 500 records/s beside a catch-up from the disk", catch_up),
    ("first-write", "The first write to 9,000 new partitions", first_write),
];

const WRITES_PER_SECOND: u32 = 500;
const BACKLOG_PARTITIONS: usize = 12;

/// Barnabas does not verify the records that it has written within this time, which a real backlog exceeds.
const BACKLOG_AGE: Duration = Duration::from_secs(60);

/// The producer runs for this many measurement durations, so that its p99 does not depend on a few writes.
const CATCH_UP_DURATIONS: u32 = 3;

const NEW_PARTITIONS: usize = 9_000;

/// Kafka needs many passes to warm up, and most of a pass would be the creation of the topic.
const WARM_UP_PARTITIONS: usize = 500;

/// The longest wait for the background work that follows the creation or deletion of the new partitions.
const QUIET_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn measure(run: &mut Run<'_>) {
    super::measure(run, SCENARIOS, |run, contestant| {
        Entrant::new(contestant, Deployment::one_node(run.binary(contestant).as_deref(), &[]))
    });
}

fn synchronous_produce(trial: Trial<'_>) -> Samples {
    let Trial { nodes, duration, .. } = trial;
    synchronous(trial, |topic| latency::of_writes(nodes.address(), topic, -1, duration))
}

fn synchronous_commit(trial: Trial<'_>) -> Samples {
    let Trial { nodes, duration, .. } = trial;
    synchronous(trial, |topic| latency::of_offset_commits(nodes.address(), topic, duration))
}

/// Measures plain fsyncs on the node's disk, and then `requests`, which returns the seconds of each request to a topic.
fn synchronous(trial: Trial<'_>, requests: impl Fn(&str) -> Vec<f64>) -> Samples {
    trial.with_topic(1, |topic| {
        let fsyncs = latency::of_plain_fsyncs(&std::env::temp_dir(), trial.duration / 3);
        let (seconds, usage) = trial.nodes.timed(|| requests(topic));
        vec![
            ("p50 µs", median(&seconds) * 1e6),
            ("p99 µs", quantile(&seconds, 0.99) * 1e6),
            ("plain fsync p50 µs", median(&fsyncs) * 1e6),
            (CPU_PER_REQUEST, usage.cpu * 1e6 / seconds.len() as f64),
        ]
    })
}

/// Measures a producer alone, and then while a consumer reads the backlog. The MB/s and the CPU time are per byte read.
fn catch_up(trial: Trial<'_>) -> Samples {
    let Trial { entrant, nodes, .. } = trial;
    let address = nodes.address();
    let written = entrant.backlog.get_or_init(|| {
        backlog::write(address, BACKLOG_PARTITIONS);
        // Only clean pages can be evicted.
        rustix::fs::sync();
        Instant::now()
    });
    if !trial.is_warm_up && entrant.contestant != Contestant::Kafka {
        thread::sleep(BACKLOG_AGE.saturating_sub(written.elapsed()));
    }
    let duration = trial.duration * CATCH_UP_DURATIONS;
    let from_disk_mb = || disk_read_mb(nodes.brokers().pids[0]);
    trial.with_topic(1, |topic| {
        let alone = latency::of_paced_writes(address, topic, WRITES_PER_SECOND, duration);
        let before = from_disk_mb();
        let mut beside = Vec::new();
        let mut bytes = 0;
        let mut total = Usage { wall: 0.0, cpu: 0.0 };
        while total.wall < duration.as_secs_f64() {
            backlog::evict(&nodes.brokers().log_dirs[0]);
            let (seconds, usage) = nodes.timed(|| write_during_a_read(address, topic));
            beside.extend(seconds);
            bytes += backlog::BYTES;
            total.wall += usage.wall;
            total.cpu += usage.cpu;
        }
        let mut samples = vec![
            (P50, median(&beside) * 1e3),
            (P99, quantile(&beside, 0.99) * 1e3),
            ("p50 ms without a catch-up", median(&alone) * 1e3),
            ("p99 ms without a catch-up", quantile(&alone, 0.99) * 1e3),
        ];
        samples.extend(per_byte(bytes, total));
        samples.push(("MB/s from the disk", (from_disk_mb() - before) / total.wall));
        samples
    })
}

/// Reads the backlog once, and returns the seconds of each write to `topic` that has started meanwhile.
fn write_during_a_read(address: &str, topic: &str) -> Vec<f64> {
    let mut writes = latency::paced_writes(address, topic, WRITES_PER_SECOND);
    thread::scope(|scope| {
        let reader = scope.spawn(|| backlog::read(address, BACKLOG_PARTITIONS));
        let mut seconds = Vec::new();
        while !reader.is_finished() {
            seconds.extend(writes.next());
        }
        reader.join().expect("the backlog is readable");
        seconds
    })
}

/// Measures one request with a record for each partition of a new topic. The creation of the topic is also timed,
/// because Kafka creates the files then, and Barnabas at the first write.
fn first_write(trial: Trial<'_>) -> Samples {
    const TOPIC: &str = "new";
    let nodes = trial.nodes;
    let partitions = if trial.is_warm_up { WARM_UP_PARTITIONS } else { NEW_PARTITIONS };
    let settle = || {
        nodes.wait_until_quiet(QUIET_TIMEOUT);
        rustix::fs::sync();
    };
    let ((), creation) = nodes.timed(|| nodes.create_empty(TOPIC, partitions));
    settle();
    let records = Some(Records::Memory(batches::plain(1, 100)));
    let partition = |index| PartitionProduceData { index, records: records.clone() };
    let partition_data = (0..).take(partitions).map(partition).collect();
    let request = produce::Request {
        acks: -1,
        timeout_ms: TEST_TIMEOUT.as_millis() as i32,
        topic_data: vec![TopicProduceData {
            name: TOPIC.into(),
            partition_data,
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut client = Client::connect(nodes.address());
    let (response, write) = nodes.timed(|| client.call(9, &request));
    for partition in &response.responses[0].partition_responses {
        assert_eq!(partition.error_code, 0, "the write to partition {} failed", partition.index);
    }
    nodes.delete(TOPIC);
    settle();
    vec![
        ("seconds", write.wall),
        ("CPU µs/partition", write.cpu * 1e6 / partitions as f64),
        ("seconds to create the topic", creation.wall),
        ("CPU µs/partition to create the topic", creation.cpu * 1e6 / partitions as f64),
    ]
}
