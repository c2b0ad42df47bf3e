//! Injects random, overlapping faults into three real nodes, and checks every response that the clients received.
//!
//! Each round injects faults into one, two or three nodes, heals them in random order, and waits until the cluster is
//! healthy. A round stays within the durability guarantee: at most one machine loses power or its disk. The test also
//! prints how long clients with default timeouts stalled in each round.
//!
//! `BARNABAS_SEED` repeats the faults of another run, and `BARNABAS_LONG` extends the run to 15 minutes.

mod faults;

use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, Instant};

use seeded_rng::SeededRng;
use tests::client::Client;
use tests::cluster::{Cluster, NODES};
use tests::disk::LoopDisk;
use tests::environment::rounds;
use tests::history::clients::Clients;
use tests::network::Network;
use tests::stalls::DefaultClients;
use tests::topics::create_topic;
use tests::transactions::ABORT_GRACE_KEY;

use self::faults::{Fault, Machines};

const TOPIC: &str = "chaos";
const COPY: &str = "chaos-copy";
const STALLS: &str = "chaos-stalls";
const PARTITIONS: usize = 3;

/// The number of acknowledged records per partition that counts as progress.
const PROGRESS: u64 = 100;

/// Enough for the long form. The images are sparse.
const DISK_MEBIBYTES: u64 = 4096;

/// The longest pause between two steps of a round. Without a majority there is no event to wait for.
const PAUSE_MAX_MS: u64 = 1_500;

/// Shorter failure detection timeouts, so that more faults fit into a run.
const FAST_TIMEOUTS: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "3000"),
    (ABORT_GRACE_KEY, "100"),
    (tests::cluster::REDIRECT_KEY, "300"),
    ("transaction.state.log.replication.factor", "3"),
];

/// The faults of one round, each with its node, in the order of injection.
type Round = Vec<(Fault, i32)>;

#[test]
#[ignore = "needs root; run ./test full"]
fn client_histories_are_consistent_under_random_faults() {
    let chosen = std::env::var("BARNABAS_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = chosen.unwrap_or_else(|| RandomState::new().build_hasher().finish() >> 32);
    println!("BARNABAS_SEED={seed}");
    let mut numbers = SeededRng::new(seed);
    let disks = NODES.map(|_| LoopDisk::new(DISK_MEBIBYTES));
    let network = Network::enter(NODES.len());
    let mut cluster = start_cluster(network, &disks, &mut numbers);
    let clients = Clients::start(&cluster.bootstrap(), [TOPIC, COPY], PARTITIONS);
    let default_clients = DefaultClients::start(&cluster.bootstrap(), STALLS, PARTITIONS);
    clients.wait_for_progress(PROGRESS);
    cluster.wait_until_healthy();

    let end = Instant::now() + Duration::from_secs(rounds(22, 15 * 60) as u64);
    let mut history = Vec::new();
    while Instant::now() < end {
        let (round, start) = (choose_round(&mut numbers), Instant::now());
        println!("{round:?}, {:?} before the end", end - start);
        run_round(
            &round,
            Machines { cluster: &mut cluster, disks: &disks },
            &clients,
            &mut numbers,
        );
        clients.wait_for_progress(PROGRESS);
        // The next round may take any node's disk, so every record must be on the others again.
        cluster.wait_until_healthy();
        history.push((round, start, Instant::now()));
    }

    let [producer, consumer] = default_clients.finish();
    println!(
        "Longest stall of clients with default timeouts (overlapping faults can remove the majority):"
    );
    for (round, from, until) in history {
        let [producer, consumer] =
            [&producer, &consumer].map(|client| client.longest_stall(from, until));
        println!("  producer {producer:>8.1?}, consumer {consumer:>8.1?}: {round:?}");
    }
    let (records, contradictions) = clients.finish();
    println!("{records} records");
    assert!(contradictions.is_empty(), "{} contradictions: {:#?}", contradictions.len(), {
        contradictions.iter().take(10).collect::<Vec<_>>()
    });
    cluster.stop_together(&NODES);
}

/// Starts the nodes and creates the topics. Of the two checked topics, one has `min.insync.replicas=1` and the other
/// 2. The seed decides which, and also decides the value for the internal topics.
#[expect(clippy::print_stdout, reason = "the test reports this value instead of asserting it")]
fn start_cluster(network: Network, disks: &[LoopDisk], numbers: &mut SeededRng) -> Cluster {
    let default = ["1", "2"][numbers.index(2)];
    let [topic_min_isr, copy_min_isr] = [["1", "2"], ["2", "1"]][numbers.index(2)];
    println!(
        "min.insync.replicas: {topic_min_isr} for {TOPIC}, {copy_min_isr} for {COPY}, otherwise {default}"
    );
    let min_isr = [("min.insync.replicas", default), ("transaction.state.log.min.isr", default)];
    let mut cluster = Cluster::on(Some(network), &[FAST_TIMEOUTS, &min_isr].concat());
    for (id, disk) in NODES.into_iter().zip(disks) {
        cluster.move_to(id, &disk.path());
    }
    cluster.start_all();
    let mut client = Client::connect(&cluster.bootstrap_of(1));
    let partitions = i32::try_from(PARTITIONS).expect("a few");
    for (topic, min_isr) in [(TOPIC, topic_min_isr), (COPY, copy_min_isr), (STALLS, default)] {
        let _ = create_topic(&mut client, topic, partitions, &[("min.insync.replicas", min_isr)]);
    }
    cluster
}

fn choose_round(numbers: &mut SeededRng) -> Round {
    let mut nodes = NODES.to_vec();
    numbers.shuffle(&mut nodes);
    nodes.truncate(1 + numbers.index(NODES.len()));
    let mut allowed = Fault::CHOICES.to_vec();
    let choose = |id| {
        let fault = allowed[numbers.index(allowed.len())];
        if fault.loses_data() {
            allowed.retain(|other| !other.loses_data());
        }
        (fault, id)
    };
    nodes.into_iter().map(choose).collect()
}

fn run_round(
    round: &Round,
    mut machines: Machines<'_>,
    clients: &Clients,
    numbers: &mut SeededRng,
) {
    let mut active = Vec::new();
    for (fault, id) in round.iter().copied() {
        let injected = machines.inject(fault, id);
        // The other two nodes must cope with the first fault. A quarter of the rounds move on before they can.
        if active.is_empty() && numbers.index(4) > 0 {
            machines.wait_for_failover(&injected, clients);
        } else {
            pause(numbers);
        }
        active.push(injected);
    }
    numbers.shuffle(&mut active);
    for (healed, injected) in active.into_iter().enumerate() {
        if healed > 0 {
            pause(numbers);
        }
        machines.heal(injected);
    }
    NODES.into_iter().for_each(|id| machines.cluster.wait_until_serving(id));
}

/// Lets the current combination of faults last for a random time, which is zero in half of the cases.
fn pause(numbers: &mut SeededRng) {
    let ms = numbers.below(2 * PAUSE_MAX_MS).saturating_sub(PAUSE_MAX_MS);
    std::thread::sleep(Duration::from_millis(ms));
}
