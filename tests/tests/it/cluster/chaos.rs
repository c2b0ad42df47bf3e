//! Injects random, overlapping faults into real nodes, and checks the histories that Java and librdkafka clients record.
//!
//! Each round injects faults into one or more nodes, heals them in random order, and waits until the cluster is healthy.
//! The same test runs on Apache Kafka as a control. `docs/internals/long-tests.md` describes how to run it.

mod damage;
mod faults;
mod membership;
mod plan;
mod report;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, Instant};

use seeded_rng::SeededRng;
use tests::client::Client;
use tests::cluster::{Cluster, REDIRECT_KEY, wait_until};
use tests::configs::{self, TOPIC};
use tests::disk::LoopDisk;
use tests::environment::rounds;
use tests::history::clients::{Binding, Clients, Library, Workload};
use tests::history::planted::undetected_errors;
use tests::network::{self, Network};
use tests::slow_s3::SlowS3;
use tests::stalls::DefaultClients;
use tests::store_proxy::{Method, StoreFault, StoreProxy};
use tests::topics::create_topic;
use tests::transactions::ABORT_GRACE_KEY;

use self::faults::{Fault, Machines};
use self::plan::{Planner, Round};
use self::report::Report;

const BINDINGS: [Binding; 3] = [Binding::Assign, Binding::ClassicGroup, Binding::ConsumerGroup];

const STALLS: &str = "chaos-stalls";
const STALLS_PARTITIONS: usize = 3;

/// Enough for the long form. The images are sparse.
const DISK_MEBIBYTES: u64 = 4096;

/// The longest pause between two steps of a round. Without a majority there is no event to wait for.
const PAUSE_MAX_MS: u64 = 1_500;

/// This is longer than a tick, so that the downloads of a follower overlap.
const DOWNLOAD_TIME: Duration = Duration::from_millis(80);

/// This is below the timeout of a download.
const HANG_BEFORE_FAULT: Duration = Duration::from_millis(300);

const PROPERTIES: &[(&str, &str)] = &[
    // Short timeouts let more faults fit into a run.
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "3000"),
    ("group.consumer.min.session.timeout.ms", "6000"),
    ("group.consumer.session.timeout.ms", "6000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
    (ABORT_GRACE_KEY, "100"),
    (REDIRECT_KEY, "300"),
    ("barnabas.scrub.interval.ms", "2000"),
    ("offsets.topic.num.partitions", "10"),
    ("transaction.state.log.num.partitions", "10"),
    ("transaction.state.log.replication.factor", "3"),
    // The logs of the long form get sealed segments.
    ("log.roll.ms", "30000"),
    // A leader whose clock is behind would otherwise reject all records.
    ("log.message.timestamp.after.max.ms", "9223372036854775807"),
];

/// Sends even the smallest responses through the bucket.
const EVERY_TICK: &[(&str, &str)] = &[
    ("barnabas.replication.transport.min.bytes", "0"),
    ("barnabas.replication.transport.interval.ms", "20"),
];

/// These replace the values above. On a busy machine, the JVMs would otherwise keep fencing each other without any fault.
const KAFKA_TIMEOUTS: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "9000"),
    ("broker.heartbeat.interval.ms", "2000"),
    ("replica.lag.time.max.ms", "10000"),
    ("controller.quorum.fetch.timeout.ms", "5000"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum System {
    Barnabas,
    Kafka,
}

/// The cluster of one run.
#[derive(Clone, Copy, Debug)]
struct Setup {
    system: System,
    nodes: usize,
    /// The `min.insync.replicas` of all topics, including the internal ones.
    min_isr: usize,
}

#[test]
#[ignore = "needs root and Java; run ./test full"]
fn client_histories_are_consistent_under_random_faults() {
    run_matrix(System::Barnabas, 3);
}

mod ecosystem {
    use super::{System, run_matrix};

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn client_histories_are_consistent_on_five_nodes() {
        run_matrix(System::Barnabas, 5);
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn kafka_passes_the_same_checks_on_three_nodes() {
        run_matrix(System::Kafka, 3);
    }

    #[test]
    #[ignore = "run ./test ecosystem"]
    fn kafka_passes_the_same_checks_on_five_nodes() {
        run_matrix(System::Kafka, 5);
    }
}

fn number_from(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, but is {text:?}")))
}

/// Each run has one binding for each library with and without transactions, because more clients overload two cores.
/// The short form has one run. The runs of the long form cover all workloads and values of `min.insync.replicas`.
fn run_matrix(system: System, nodes: usize) {
    let random = || RandomState::new().build_hasher().finish() >> 32;
    let seed = number_from("BARNABAS_SEED").unwrap_or_else(random);
    let mut numbers = SeededRng::new(seed);
    let mut runs = BINDINGS.map(|_| Vec::new());
    for library in [Library::Java, Library::Librdkafka] {
        for is_transactional in [false, true] {
            let mut bindings = BINDINGS;
            numbers.shuffle(&mut bindings);
            for (workloads, binding) in runs.iter_mut().zip(bindings) {
                workloads.push(Workload { library, binding, is_transactional });
            }
        }
    }
    // With one in-sync replica, Kafka acknowledges records that a power failure loses.
    let mut min_isrs = if system == System::Kafka { vec![2] } else { vec![1, 2] };
    numbers.shuffle(&mut min_isrs);
    for (number, workloads) in (1..).zip(&runs).take(rounds(1, runs.len())) {
        let min_isr = min_isrs[number % min_isrs.len()];
        run(number, Setup { system, nodes, min_isr }, workloads, seed, &mut numbers);
    }
}

fn run(number: usize, setup: Setup, workloads: &[Workload], seed: u64, numbers: &mut SeededRng) {
    let Setup { system, nodes, min_isr } = setup;
    let name = format!("{system:?}-{nodes}-nodes-run-{number}-min-isr-{min_isr}").to_lowercase();
    println!("{name}, BARNABAS_SEED={seed}");
    let mut numbers = SeededRng::new(numbers.next_u64());
    let disks: Vec<LoopDisk> = (0..nodes).map(|_| LoopDisk::new(DISK_MEBIBYTES)).collect();
    let network = Network::enter(nodes);
    let store = (system == System::Barnabas).then(start_store);
    let proxy = store.as_ref().map(|(_, proxy)| proxy);
    let mut cluster = start_cluster(setup, network, &disks, proxy);
    let mut clients = Clients::start(&name, &cluster, workloads, &numbers.fork(1));
    let default_clients = DefaultClients::start(&cluster.bootstrap(), STALLS, STALLS_PARTITIONS);
    clients.wait_for_progress();
    cluster.wait_until_healthy();

    let seconds = number_from("BARNABAS_CHAOS_SECONDS").unwrap_or(rounds(22, 3 * 60) as u64);
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut planner = Planner::new(setup);
    let mut finished = Vec::new();
    while Instant::now() < end {
        if let Some(proxy) = proxy {
            choose_transports(&cluster, &mut numbers);
            hang_downloads_at_random(proxy, &mut numbers);
        }
        let round = planner.next_round(&mut numbers);
        let start = Instant::now();
        println!("{round:?}, {:.0?} before the end", end - start);
        let machines = Machines { cluster: &mut cluster, disks: &disks, clients: &mut clients };
        run_round(&round, machines, &mut numbers);
        proxy.inspect(|proxy| proxy.set_fault(None));
        clients.wait_for_progress();
        // The next round may take any node's disk, so every record must be on the others again.
        cluster.wait_until_healthy();
        finished.push((round, start..Instant::now()));
    }

    let stalls = default_clients.finish();
    let path = clients.directory().join("results.md");
    let histories = clients.finish();
    let title = format!("{name}, seed {seed}");
    let report = Report::new(&title, system, &histories, &finished, &stalls);
    println!("\n{}\nThe histories are beside {}\n", report.text, path.display());
    std::fs::write(&path, &report.text).unwrap();
    let count = report.violations.len();
    let first = report.violations.iter().take(20);
    assert!(count == 0, "{count} anomalies, beginning with {:#?}", first.collect::<Vec<_>>());
    for (workload, history) in histories.iter().filter(|(workload, _)| workload.is_transactional) {
        assert_eq!(undetected_errors(history), [], "the checker misses errors in {workload}");
    }
    // Kafka's controlled shutdown waits for minutes once the quorum is gone.
    if system == System::Barnabas {
        cluster.stop_together(&cluster.nodes());
    }
}

/// Starts an object store that the nodes reach like a client, through the bridge.
fn start_store() -> (SlowS3, StoreProxy) {
    let store = SlowS3::start(Duration::ZERO, f64::INFINITY);
    let host = network::host(network::CLIENTS);
    let proxy = StoreProxy::start_on(&host, &store.properties(), [Duration::ZERO, DOWNLOAD_TIME]);
    (store, proxy)
}

fn start_cluster(
    setup: Setup,
    network: Network,
    disks: &[LoopDisk],
    store: Option<&StoreProxy>,
) -> Cluster {
    let min_isr = setup.min_isr.to_string();
    let min_isr =
        ["min.insync.replicas", "transaction.state.log.min.isr"].map(|key| (key, &*min_isr));
    let timeouts = if setup.system == System::Kafka { KAFKA_TIMEOUTS } else { &[] };
    let store = store.map_or(Vec::new(), |store| [&store.properties(), EVERY_TICK].concat());
    let properties = [PROPERTIES, timeouts, &min_isr, &store].concat();
    let mut cluster = Cluster::with_nodes(setup.nodes, Some(network), &properties);
    if setup.system == System::Kafka {
        cluster.use_kafka();
    } else if setup.min_isr == 2 {
        for id in cluster.nodes() {
            cluster.unset(id, "min.insync.replicas");
            cluster.unset(id, "default.replication.factor");
        }
    }
    for (id, disk) in (1..).zip(disks) {
        cluster.move_to(id, &disk.path());
    }
    cluster.start_all();
    cluster.wait_until_healthy();
    let partitions = i32::try_from(STALLS_PARTITIONS).unwrap();
    let _ = create_topic(&mut Client::connect(&cluster.bootstrap_of(1)), STALLS, partitions, &[]);
    cluster
}

/// Replicates a random half of the topics through the bucket, and the others directly.
fn choose_transports(cluster: &Cluster, numbers: &mut SeededRng) {
    let mut admin = Client::connect(&cluster.bootstrap_of(1));
    let metadata = wait_until("node 1 lists the topics", || cluster.metadata(1, None));
    for topic in metadata.topics.into_iter().filter(|it| !it.is_internal).filter_map(|it| it.name) {
        let transport = ["direct", "bucket"][numbers.index(2)];
        configs::set(&mut admin, (TOPIC, &topic), &[("barnabas.replication.transport", transport)]);
    }
}

/// Before half of the rounds, makes the followers wait for downloads. A leader then fails while it alone has the newest records.
fn hang_downloads_at_random(store: &StoreProxy, numbers: &mut SeededRng) {
    if numbers.index(2) == 0 {
        // The followers use the bucket again a second or more after the previous round.
        std::thread::sleep(Duration::from_millis(PAUSE_MAX_MS));
        store.set_fault(Some((Method::Get, StoreFault::Hang)));
        std::thread::sleep(HANG_BEFORE_FAULT);
    }
}

fn run_round(round: &Round, mut machines: Machines<'_>, numbers: &mut SeededRng) {
    let is_outage = round.len() > 1 && round.iter().all(|(fault, _)| *fault == Fault::PowerFailure);
    if is_outage {
        // No node may fsync while another one loses power.
        round.iter().for_each(|(_, id)| machines.cluster.freeze(*id));
    }
    let mut active = Vec::new();
    for (fault, id) in round.iter().copied() {
        let injected = machines.inject(fault, id, SeededRng::new(numbers.next_u64()));
        // The other nodes must cope with the first fault. A quarter of the rounds move on before they can.
        if active.is_empty() && !is_outage && numbers.index(4) > 0 {
            machines.wait_for_failover(&injected);
        } else {
            pause(numbers);
        }
        active.push(injected);
    }
    numbers.shuffle(&mut active);
    for (healed, injected) in active.iter_mut().enumerate() {
        if healed > 0 {
            pause(numbers);
        }
        machines.heal(injected);
    }
    machines.wait_for_recovery(&active);
}

/// Lets the current combination of faults last for a random time, which is zero in half of the cases.
fn pause(numbers: &mut SeededRng) {
    let ms = numbers.below(2 * PAUSE_MAX_MS).saturating_sub(PAUSE_MAX_MS);
    std::thread::sleep(Duration::from_millis(ms));
}
