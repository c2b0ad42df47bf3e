//! The groups `single` and `cluster`: throughput, CPU time and latency of one node and of three.

pub(crate) mod acks_all;

use std::cell::OnceCell;
use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bench::transactions::{Producers, TxnProtocol};
use protocol_codec::records::Compression;
use tests::load::latency::FixedRate;
use tests::load::measure::quantile;
use tests::load::produce::{self, Load};
use tests::load::session::Session;
use tests::load::stream::SSL;
use tests::load::{batches, fetch, topic};
use tests::ports::free_port;
use tests::secured::TestCa;

use crate::deployment::{Deployment, Usage};
use crate::results::Contestant;
use crate::run::Run;

const UNBATCHED_LEADER: &str = "Unbatched produce, acks=1";
const UNBATCHED_ALL: &str = "Unbatched produce, acks=all";
const LZ4: &str = "Produce lz4 batches";
const ZSTD: &str = "Produce zstd batches";
const FETCH_64K: &str = "Fetch 64 KiB";
const FETCH_1M: &str = "Fetch 1 MiB";
const FETCH_TLS: &str = "Fetch 1 MiB over TLS";
const LATENCY_2000: &str = "End-to-end latency at 2,000 records/s";
const LATENCY_500: &str = "End-to-end latency at 500 records/s";
const TRANSACTIONS: &str = "Transactions of 100 producers";
const MEMORY: &str = "Memory after all scenarios";

pub(crate) const MB_PER_SECOND: &str = "MB/s";
const CPU_PER_GB: &str = "CPU s/GB";
pub(crate) const REQUESTS_PER_SECOND: &str = "requests/s";
const CPU_PER_REQUEST: &str = "CPU µs/request";
const TRANSACTIONS_PER_SECOND: &str = "transactions/s";
pub(crate) const P50: &str = "p50 ms";
pub(crate) const P99: &str = "p99 ms";
pub(crate) const RSS: &str = "RSS MB";

/// The connections and partitions are multiples of three, so that three nodes get equal shares.
const BATCHES_64K: Load = Load {
    connections: 6,
    in_flight: 5,
    partitions: 12,
    record_size: 1024,
    records: 62,
    acks: 1,
    requests: usize::MAX,
};
pub(crate) const UNBATCHED: Load =
    Load { connections: 48, record_size: 100, records: 1, ..BATCHES_64K };

/// The most bytes that one measurement writes, so that the kernel's writeback does not start.
const WRITTEN_BYTES_MAX: usize = 375_000_000;

/// The load that writes the 256 MB for the fetch scenarios.
const FETCHED: Load = Load { connections: 4, partitions: 4, requests: 1000, ..BATCHES_64K };

/// Pairs of a unit and a value. The first unit that starts with `CPU` decides when Kafka is warm.
pub(crate) type Samples = Vec<(&'static str, f64)>;

/// A key for the command line, the name in the table, and the function that takes one measurement.
type Scenario = (&'static str, &'static str, fn(Trial<'_>) -> Samples);

const SINGLE: &[Scenario] = &[
    ("lz4", LZ4, |trial| trial.produce_compressed(Compression::Lz4)),
    ("zstd", ZSTD, |trial| trial.produce_compressed(Compression::Zstd)),
    ("unbatched-1", UNBATCHED_LEADER, |trial| trial.unbatched(1)),
    ("unbatched-all", UNBATCHED_ALL, |trial| trial.unbatched(-1)),
    ("fetch-64k", FETCH_64K, |trial| trial.fetch(trial.nodes.address(), 64 << 10)),
    ("fetch-1m", FETCH_1M, |trial| trial.fetch(trial.nodes.address(), 1 << 20)),
    ("tls", FETCH_TLS, |trial| trial.fetch(&trial.entrant.tls_address, 1 << 20)),
    ("latency", LATENCY_2000, |trial| trial.latency(2000, 1)),
    ("transactions", TRANSACTIONS, |trial| trial.transactions()),
];

const CLUSTER: &[Scenario] = &[
    ("unbatched-all", UNBATCHED_ALL, |trial| trial.unbatched(-1)),
    ("latency", LATENCY_500, |trial| trial.latency(500, -1)),
];

/// Measures one node, which has a plaintext and a TLS listener.
pub(crate) fn single(run: &mut Run<'_>) {
    let directory = tempfile::tempdir().expect("the temporary directory is writable");
    let keystore = TestCa::new(directory.path()).issue("node").pem().display().to_string();
    measure(run, SINGLE, |run, contestant| {
        let tls = format!("127.0.0.1:{}", free_port());
        let listeners = format!("PLAINTEXT://{{address}},SSL://{tls},CONTROLLER://{{quorum}}");
        let properties = [
            ("process.roles", "broker,controller"),
            ("listeners", &listeners),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &keystore),
        ];
        let nodes = Deployment::one_node(run.binary(contestant).as_deref(), &properties);
        Entrant { tls_address: format!("{SSL}{tls}"), ..Entrant::new(contestant, nodes) }
    });
}

/// Measures three nodes with three replicas and `acks=all`.
pub(crate) fn cluster(run: &mut Run<'_>) {
    measure(run, CLUSTER, |run, contestant| {
        Entrant::new(contestant, Deployment::three_nodes(run.binary(contestant).as_deref()))
    });
}

fn measure(run: &mut Run<'_>, all: &[Scenario], start: impl Fn(&Run<'_>, Contestant) -> Entrant) {
    let scenarios: Vec<&Scenario> = all.iter().filter(|(key, ..)| run.selects(key)).collect();
    assert!(!scenarios.is_empty(), "no scenario key matches the filter");
    let mut entrants = Vec::new();
    // Kafka comes first, because its startup and warm-up could starve the other nodes of CPU.
    for contestant in run.options.contestants().into_iter().rev() {
        let label = format!("startup of {}", contestant.key());
        let Some(entrant) = run.attempt(&label, |run| start(run, contestant)) else { continue };
        warm_up(run, &entrant, &scenarios);
        entrants.insert(0, entrant);
    }
    // Otherwise the kernel would write the topic of the fetch scenarios back during a measurement.
    rustix::fs::sync();
    for round in 0..run.options.rounds {
        for (key, name, scenario) in &scenarios {
            // Each contestant goes first in turn.
            for entrant in entrants.iter().cycle().skip(round).take(entrants.len()) {
                run.attempt(&format!("`{key}` on {}", entrant.contestant.title()), |run| {
                    let samples = scenario(entrant.trial(run.options.duration, false));
                    run.add(entrant.contestant, key, name, &samples);
                });
            }
        }
    }
    for entrant in &entrants {
        run.add(entrant.contestant, "memory", MEMORY, &[(RSS, entrant.nodes.resident_mb())]);
    }
}

/// Warms up Kafka's JIT compiler. Barnabas gets one short pass, which creates its internal topics and buffers.
fn warm_up(run: &mut Run<'_>, entrant: &Entrant, scenarios: &[&Scenario]) {
    let duration = run.options.duration;
    if entrant.contestant != Contestant::Kafka {
        for (key, _, scenario) in scenarios {
            let label = format!("warm-up of `{key}` on {}", entrant.contestant.title());
            run.attempt(&label, |_| scenario(entrant.trial(duration / 10, true)));
        }
        return;
    }
    let keys: Vec<&str> = scenarios.iter().map(|(key, ..)| *key).collect();
    // Three JVMs compile the same code three times.
    let limit = run.options.warm_up * if entrant.nodes.addresses.len() > 1 { 2 } else { 1 };
    run.warm_up(&keys, limit, |index| {
        let pass = || scenarios[index].2(entrant.trial(duration * 2 / 3, true));
        let (samples, compiling) = entrant.nodes.with_compiler_share(pass);
        let cost = samples.iter().find(|(unit, _)| unit.starts_with("CPU")).expect("a CPU sample");
        (cost.1, compiling)
    });
}

/// A contestant with its running nodes.
struct Entrant {
    contestant: Contestant,
    nodes: Deployment,
    /// The address of the TLS listener. It is empty if there is none.
    tls_address: String,
    /// The topic of the fetch scenarios, once it has been written.
    fetched: OnceCell<&'static str>,
    /// The time at which the backlog of the catch-up scenario was written.
    backlog: OnceCell<Instant>,
}

impl Entrant {
    fn new(contestant: Contestant, nodes: Deployment) -> Self {
        let (tls_address, fetched, backlog) = Default::default();
        Self { contestant, nodes, tls_address, fetched, backlog }
    }

    fn trial(&self, duration: Duration, is_warm_up: bool) -> Trial<'_> {
        Trial { entrant: self, nodes: &self.nodes, duration, is_warm_up }
    }
}

/// One measurement of one contestant.
#[derive(Clone, Copy)]
struct Trial<'a> {
    entrant: &'a Entrant,
    nodes: &'a Deployment,
    duration: Duration,
    is_warm_up: bool,
}

impl Trial<'_> {
    /// Runs `work` on a new topic. The topic is then deleted, so that it does not affect the next measurement.
    fn with_topic<T>(self, partitions: usize, work: impl FnOnce(&str) -> T) -> T {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let topic = format!("load-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        self.nodes.create(&topic, partitions);
        let result = work(&topic);
        topic::delete(self.nodes.address(), &topic);
        if !self.is_warm_up {
            self.nodes.wait_until_quiet(self.duration / 2);
        }
        result
    }

    /// Sends batches until the time is up or [`WRITTEN_BYTES_MAX`] is reached. The results count uncompressed bytes.
    fn produce_compressed(self, compression: Compression) -> Samples {
        let (batch, uncompressed) = batches::json_events(compression, 64 << 10);
        let requests = WRITTEN_BYTES_MAX / batch.len() / BATCHES_64K.connections;
        let leaders = &self.nodes.addresses;
        let load = Load { requests, ..BATCHES_64K };
        self.with_topic(load.partitions, |topic| {
            if !self.is_warm_up {
                touch_page_cache(WRITTEN_BYTES_MAX);
            }
            let send = || produce::run_for(leaders, topic, load, &batch, self.duration);
            let (done, usage) = self.nodes.timed(send);
            per_byte(done.requests * uncompressed, usage)
        })
    }

    fn unbatched(self, acks: i16) -> Samples {
        let load = Load { acks, ..UNBATCHED };
        let send = |topic: &str| self.nodes.produce(topic, load, self.duration);
        let (done, usage) = self.with_topic(load.partitions, send);
        per_operation(done.requests, usage, [REQUESTS_PER_SECOND, CPU_PER_REQUEST])
    }

    fn fetch(self, address: &str, partition_max_bytes: i32) -> Samples {
        let topic = self.entrant.fetched.get_or_init(|| {
            self.nodes.create_empty("fetched", FETCHED.partitions);
            self.nodes.produce("fetched", FETCHED, Duration::MAX);
            "fetched"
        });
        let (bytes, usage) = self.nodes.timed(|| {
            fetch::run_for(address, topic, FETCHED.partitions, partition_max_bytes, self.duration)
        });
        per_byte(bytes, usage)
    }

    fn latency(self, records_per_second: u32, acks: i16) -> Samples {
        let producer = FixedRate { records_per_second, acks, duration: self.duration * 4 / 3 };
        let address = self.nodes.address();
        let (latencies, usage) = self.with_topic(1, |topic| {
            let mut consumer = Session::open(address, topic, 1, &[]);
            let measured = self.nodes.timed(|| producer.end_to_end(address, topic, &mut consumer));
            consumer.close();
            measured
        });
        vec![
            (P50, quantile(&latencies, 0.5) * 1e3),
            (P99, quantile(&latencies, 0.99) * 1e3),
            ("CPU µs/record", usage.cpu * 1e6 / latencies.len() as f64),
        ]
    }

    fn transactions(self) -> Samples {
        let (latencies, usage) = self.with_topic(Producers::PARTITIONS, |topic| {
            let address = self.nodes.address();
            let mut producers = Producers::start(address, topic, 100, TxnProtocol::Implicit);
            self.nodes.timed(|| producers.run(self.duration))
        });
        per_operation(latencies.len(), usage, [TRANSACTIONS_PER_SECOND, "CPU µs/transaction"])
    }
}

/// Returns the throughput and the CPU cost of moving this many bytes.
pub(crate) fn per_byte(bytes: usize, usage: Usage) -> Samples {
    let gigabytes = bytes as f64 / 1e9;
    vec![(MB_PER_SECOND, gigabytes * 1e3 / usage.wall), (CPU_PER_GB, usage.cpu / gigabytes)]
}

fn per_operation(count: usize, usage: Usage, [rate, cost]: [&'static str; 2]) -> Samples {
    vec![(rate, count as f64 / usage.wall), (cost, usage.cpu * 1e6 / count as f64)]
}

/// Fills and frees the page cache that a measurement needs. A VM host reclaims free memory, and the first access to
/// such a page costs several times more than the write, which would penalize the broker that writes the most.
pub(crate) fn touch_page_cache(bytes: usize) {
    let mut file = tempfile::tempfile().expect("the temporary directory is writable");
    let block = vec![1; 1 << 20];
    for _ in 0..bytes.div_ceil(block.len()) {
        file.write_all(&block).expect("space for a file");
    }
}
