//! The groups that measure the cost of idle partitions, which exist but have never been written.
//!
//! Kafka is left out, because it needs minutes to create this many partitions. The builds run one after the other, so
//! that the background work of one does not slow down the other. Each ratio compares alternating measurements of one
//! build with and without the idle partitions.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tests::load::latency::{self, FixedRate};
use tests::load::measure::median;
use tests::load::produce::Load;
use tests::load::session::Session;

use crate::deployment::{Deployment, Usage};
use crate::results::Contestant;
use crate::run::Run;
use crate::scenarios::{P50, REQUESTS_PER_SECOND, RSS, UNBATCHED};

const WRITE_1000: &str = "One acks=all write next to 1,000 idle partitions";
const WRITE_30000: &str = "One acks=all write next to 30,000 idle partitions";
const UNBATCHED_3000: &str = "Unbatched acks=all next to 3,000 idle partitions";
const REPLICAS_30000: &str = "30,000 idle partitions with three replicas, per node";
const SESSION_1000: &str = "End-to-end latency, 1,000 idle partitions in the session";
const SESSION_30000: &str = "End-to-end latency, 30,000 idle partitions in the session";
const CONSUME_3000: &str = "Produce and consume, 3,000 idle partitions in the session";
const POLL_30000: &str = "A consumer waits for 30,000 idle partitions";
const NODE_100000: &str = "100,000 idle partitions on one node";

const RATIO: &str = "relative to none";
pub(crate) const CPU_PERCENT: &str = "% of a core";

/// The topic that has traffic.
const ACTIVE: &str = "active";

/// The controller limits one operation to 10,000 metadata records.
const TOPIC_PARTITIONS_MAX: usize = 9_000;

/// The longest wait for the background work that follows the creation of partitions.
const QUIET_TIMEOUT: Duration = Duration::from_secs(3);

/// The idle CPU usage is averaged over this many measurement durations, so that it includes periodic tasks.
const IDLE_DURATIONS: u32 = 7;

/// Measures two clusters of three nodes, of which one has idle partitions.
pub(crate) fn replicas(run: &mut Run<'_>) {
    for_each_build(run, |run, contestant, binary| {
        let clusters = [(); 2].map(|()| Deployment::three_nodes(Some(binary)));
        clusters.iter().for_each(|cluster| cluster.create(ACTIVE, UNBATCHED.partitions));
        let mut idle = IdlePartitions::new(run, contestant, &clusters[1]);
        let cluster = |topics: &[(String, usize)]| &clusters[usize::from(!topics.is_empty())];
        let write = |topics: &[(String, usize)], duration: Duration| {
            median(&latency::of_writes(cluster(topics).address(), ACTIVE, -1, duration / 3)) * 1e3
        };
        idle.compare(("write-1000", WRITE_1000, P50), 1_000, write);
        let step = ("unbatched-3000", UNBATCHED_3000, REQUESTS_PER_SECOND);
        idle.compare(step, 3_000, |topics, duration| {
            let load = Load { acks: -1, ..UNBATCHED };
            let (done, usage) = cluster(topics).produce(ACTIVE, load, duration * 2 / 3);
            done.requests as f64 / usage.wall
        });
        idle.compare(("write-30000", WRITE_30000, P50), 30_000, write);
        idle.measure_at_rest("cpu-30000", REPLICAS_30000, 30_000);
    });
}

/// Measures one node with a consumer whose fetch session has idle partitions.
pub(crate) fn consumer(run: &mut Run<'_>) {
    for_each_build(run, |run, contestant, binary| {
        let node = Deployment::one_node(Some(binary), &[]);
        node.create(ACTIVE, UNBATCHED.partitions);
        let mut idle = IdlePartitions::new(run, contestant, &node);
        let latency = |topics: &[(String, usize)], duration: Duration| {
            let producer = FixedRate { records_per_second: 500, acks: 1, duration: duration / 3 };
            let mut session = Session::open(node.address(), ACTIVE, 1, topics);
            let latencies = producer.end_to_end(node.address(), ACTIVE, &mut session);
            session.close();
            median(&latencies) * 1e3
        };
        idle.compare(("latency-1000", SESSION_1000, P50), 1_000, latency);
        idle.compare(("unbatched-3000", CONSUME_3000, "records/s"), 3_000, |topics, duration| {
            produce_and_consume(&node, topics, duration * 2 / 3)
        });
        idle.compare(("latency-30000", SESSION_30000, P50), 30_000, latency);
        if idle.prepare("cpu-30000", 30_000) {
            let mut session = Session::open(node.address(), ACTIVE, 1, &idle.topics);
            let deadline = Instant::now() + idle.run.options.duration * IDLE_DURATIONS / 2;
            let ((), usage) = node.timed(|| {
                while Instant::now() < deadline {
                    session.poll();
                }
            });
            idle.run.add(contestant, "cpu-30000", POLL_30000, &[(CPU_PERCENT, percent(usage))]);
        }
    });
}

/// Measures one node that has no clients.
pub(crate) fn node(run: &mut Run<'_>) {
    for_each_build(run, |run, contestant, binary| {
        let limit = ("barnabas.metadata.max.partitions.per.broker", "200000");
        let node = Deployment::one_node(Some(binary), &[limit]);
        let mut idle = IdlePartitions::new(run, contestant, &node);
        idle.measure_at_rest("cpu-100000", NODE_100000, 100_000);
    });
}

fn for_each_build(run: &mut Run<'_>, measure: impl Fn(&mut Run<'_>, Contestant, &Path)) {
    for (contestant, binary) in run.builds() {
        run.attempt(contestant.title(), |run| measure(run, contestant, &binary));
    }
}

/// Returns the records per second that unbatched producers deliver to a consumer with these idle topics.
fn produce_and_consume(node: &Deployment, idle: &[(String, usize)], duration: Duration) -> f64 {
    let mut session = Session::open(node.address(), ACTIVE, UNBATCHED.partitions, idle);
    let produced = AtomicUsize::new(usize::MAX);
    let started = Instant::now();
    let rate = std::thread::scope(|scope| {
        let consumer = scope.spawn(|| {
            let mut consumed = 0;
            let mut last_record = started;
            while consumed < produced.load(Ordering::Relaxed) {
                let records = session.poll();
                if records > 0 {
                    consumed += records;
                    last_record = Instant::now();
                }
                assert!(last_record.elapsed() < duration * 20, "the consumer receives no records");
            }
            consumed as f64 / (last_record - started).as_secs_f64()
        });
        produced.store(node.produce(ACTIVE, UNBATCHED, duration).0.requests, Ordering::Relaxed);
        consumer.join().expect("the consumer panicked")
    });
    session.close();
    rate
}

fn percent(usage: Usage) -> f64 {
    usage.cpu / usage.wall * 100.0
}

/// The growing set of idle partitions of one deployment.
struct IdlePartitions<'a, 'options> {
    run: &'a mut Run<'options>,
    contestant: Contestant,
    nodes: &'a Deployment,
    /// The name and partition count of each idle topic.
    topics: Vec<(String, usize)>,
}

impl<'a, 'options> IdlePartitions<'a, 'options> {
    fn new(run: &'a mut Run<'options>, contestant: Contestant, nodes: &'a Deployment) -> Self {
        Self { run, contestant, nodes, topics: Vec::new() }
    }

    /// Returns whether the scenario is selected. If so, creates topics until there are `count` idle partitions.
    fn prepare(&mut self, key: &str, count: usize) -> bool {
        if !self.run.selects(key) {
            return false;
        }
        let mut missing = count - self.topics.iter().map(|(_, count)| count).sum::<usize>();
        while missing > 0 {
            let name = format!("idle-{}", self.topics.len());
            let partitions = missing.min(TOPIC_PARTITIONS_MAX);
            self.nodes.create_empty(&name, partitions);
            self.topics.push((name, partitions));
            missing -= partitions;
        }
        self.nodes.wait_until_quiet(QUIET_TIMEOUT);
        true
    }

    /// Alternates between measurements without and with `count` idle partitions. `measure` receives the idle topics.
    fn compare(
        &mut self,
        (key, name, unit): (&str, &str, &str),
        count: usize,
        measure: impl Fn(&[(String, usize)], Duration) -> f64,
    ) {
        if !self.prepare(key, count) {
            return;
        }
        let pair = |duration| (measure(&[], duration), measure(&self.topics, duration));
        let duration = self.run.options.duration;
        let unit_without = format!("{unit} with none");
        // The first requests may wait until the followers have added the new partitions to their sessions.
        pair(duration / 5);
        for _ in 0..self.run.options.rounds {
            let (without, with) = pair(duration);
            let samples = [(unit, with), (&unit_without, without), (RATIO, with / without)];
            self.run.add(self.contestant, key, name, &samples);
        }
    }

    /// Measures the average CPU usage and memory of a node with `count` idle partitions and no requests.
    fn measure_at_rest(&mut self, key: &str, name: &str, count: usize) {
        if !self.prepare(key, count) {
            return;
        }
        let duration = self.run.options.duration;
        std::thread::sleep(duration);
        let ((), usage) = self.nodes.timed(|| std::thread::sleep(duration * IDLE_DURATIONS));
        let nodes = self.nodes.addresses.len() as f64;
        let samples =
            [(CPU_PERCENT, percent(usage) / nodes), (RSS, self.nodes.resident_mb() / nodes)];
        self.run.add(self.contestant, key, name, &samples);
    }
}
