//! A deterministic simulation of a whole cluster under overlapping faults.
//!
//! One seed runs three or four brokers on one thread, with simulated time. These parts are the product code:
//! the controller's decisions, broker registration and heartbeats, `ReplicaManager` with its partitions and
//! background tasks, `LogManager` on the in-memory file system, and the transaction coordinator. The network, the
//! raft log and the request loops around those parts are models. docs/internals/simulation.md lists the checks.
//!
//! | file | contents |
//! |---|---|
//! | `world.rs` | the phases of one run, and its random numbers |
//! | `faults.rs` | the fault schedule |
//! | `network.rs` | delays, duplicates and one-way partitions |
//! | `metadata.rs` | the active controller and its committed log |
//! | `machine.rs`, `process.rs` | a node's disk and restarts; a running broker |
//! | `fetch.rs`, `writes.rs` | replica fetches; produce requests and transaction markers |
//! | `clients.rs` | idempotent and transactional producers, and a `read_committed` consumer |
//! | `ledger.rs`, `history.rs` | the checks on committed batches; the checks on the clients' results |
//! | `tier.rs`, `uploads.rs` | tiered storage with a faulty object store, in every fourth seed; its checks |
//! | `schedule.rs`, `deliveries.rs` | delayed delivery and compaction, in the seeds from 1,000,000 on; their checks |
//! | `unreplicated.rs` | a coordinator log with a deliberate defect |
//!
//! `BARNABAS_SEED=<number>` replays one seed and prints its trace. `BARNABAS_LONG=1` runs 100,000 seeds, and
//! `BARNABAS_TIERED=1` only the tiered ones. `BARNABAS_SCHEDULE=1` runs 20,000 seeds with a schedule topic.
//! `BARNABAS_SKIP=<number>` skips that many seeds, so that a run covers new ones.

mod clients;
mod deliveries;
mod faults;
mod fetch;
mod history;
mod ledger;
mod machine;
mod metadata;
mod network;
mod process;
mod schedule;
mod tier;
mod unreplicated;
mod uploads;
mod world;
mod writes;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use parking_lot::Mutex;

use self::world::{FIRST_SCHEDULE_SEED, Summary, is_tiered, simulate};

const SEEDS_SHORT: u64 = 400;
const SEEDS_LONG: u64 = 100_000;
const SCHEDULE_SEEDS_SHORT: u64 = 60;
const SCHEDULE_SEEDS_LONG: u64 = 20_000;

/// The search for a defect stops at the first seed that finds it, and fails after this many.
const SEEDS_PER_DEFECT_MAX: u64 = 3_000;

/// No more seeds are started after this many have failed.
const FAILURES_REPORTED_MAX: usize = 10;

/// A bug that the simulation adds to the product's behaviour, to show that the checks detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Defect {
    /// Unclean recovery elects the last leader and does not compare logs.
    ElectsLastLeader,
    /// Unclean recovery waits for a replica whose disk is empty.
    WaitsForWipedReplica,
    /// A partition leader accepts a transaction marker that arrives late.
    UnfencedMarkers,
    /// A producer snapshot keeps only the last batch of each producer.
    SnapshotKeepsLastBatch,
    /// A broker registers after a power failure as if it had shut down cleanly.
    TrustsPowerCut,
    /// A leader that is the only ISR member acknowledges a batch before its fsync.
    AcknowledgesUnsynced,
    /// The controller elects a replica outside the ISR and the ELR.
    ElectsUncleanly,
    /// The leader acknowledges a batch without waiting for the high watermark.
    AcknowledgesEarly,
    /// The leader's high watermark is its log end offset.
    LeaderCommitsAlone,
    /// A follower's high watermark is its log end offset.
    FollowerCommitsAlone,
    /// A follower truncates to its high watermark when the leader changes (KIP-101).
    TruncatesToHighWatermark,
    /// The leader does not compare the follower's last epoch with its own log.
    IgnoresDivergence,
    /// A follower does not truncate a log that has diverged.
    NeverTruncates,
    /// A leader appends a transactional batch without verifying it with the coordinator (KAFKA-14402).
    SkipsVerification,
    /// The coordinator does not retry a marker that has failed.
    SendsMarkersOnce,
    /// The coordinator completes a transaction when its first partition has the marker.
    CompletesEarly,
    /// A leader acknowledges a pending batch when it loses its leadership.
    AcknowledgesAfterLeaderChange,
    /// A new leader does not know the sequence numbers of its producers.
    ForgetsProducers,
    /// A leader ignores the ELR and commits records that an eligible replica lacks (KIP-966).
    IgnoresElr,
    /// EndTxn ignores its producer epoch and ends the open transaction (KAFKA-17754).
    EndsAnyTransaction,
    /// The coordinator responds and sends markers before its own record is committed.
    RespondsBeforeCommit,
    /// A replica deletes local segments whose upload is not committed.
    DeletesBeforeCommit,
    /// The controller accepts a manifest pointer regardless of its version and leader epoch.
    AcceptsStaleCommits,
    /// Garbage collection deletes the parts of an upload that has yet to be committed.
    CollectsUploadsInProgress,
    /// Garbage collection deletes nothing.
    LeaksObjects,
    /// A new leader does not compare its log with the committed end offset.
    LeaderIgnoresBucket,
    /// A follower starts at the committed end offset without the producer snapshot.
    BootstrapForgetsProducers,
    /// A scheduled record is delivered one millisecond early.
    DeliversEarly,
    /// A batch is delivered before its progress record is committed.
    DeliversBeforeCommit,
    /// A batch is delivered without a producer ID, so the target cannot recognize a retry.
    DeliversWithoutProducerId,
    /// The log cleaner drops the keyless records of a schedule topic.
    CompactsLikeAnyTopic,
    /// A follower keeps its log although the leader has removed tombstones after its end.
    IgnoresRemovalOffset,
}

fn is_tiered_only() -> bool {
    std::env::var("BARNABAS_TIERED").is_ok()
}

/// Runs `seeds` on all cores. Returns the summaries of the seeds that passed, and up to `failures_max` failures.
fn run(
    seeds: Range<u64>,
    defect: Option<Defect>,
    failures_max: usize,
) -> (Vec<Summary>, Vec<String>) {
    let skip = std::env::var("BARNABAS_SKIP").map_or(Ok(0), |text| text.parse::<u64>());
    let skip = skip.expect("BARNABAS_SKIP must be a number");
    let seeds = seeds.start + skip..seeds.end + skip;
    let next = AtomicU64::new(seeds.start);
    let results = Mutex::new((Vec::new(), Vec::new()));
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end || results.lock().1.len() >= failures_max {
                return;
            }
            if is_tiered_only() && !is_tiered(seed) && seed < FIRST_SCHEDULE_SEED {
                continue;
            }
            match simulate(seed, defect, false) {
                Ok(summary) => results.lock().0.push(summary),
                Err(failure) => results.lock().1.push(format!("BARNABAS_SEED={seed}: {failure}")),
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    results.into_inner()
}

/// Asserts that some seed fails with `defect`, and that the same seed passes without it.
fn assert_found(defect: Defect) {
    assert_found_among(defect, (0..SEEDS_PER_DEFECT_MAX).filter(|seed| !is_tiered(*seed)));
}

fn assert_found_among(defect: Defect, mut seeds: impl Iterator<Item = u64>) {
    let found = seeds.find_map(|seed| Some((seed, simulate(seed, Some(defect), false).err()?)));
    let (seed, failure) = found.unwrap_or_else(|| panic!("no seed finds {defect:?}"));
    println!("{defect:?} is found by seed {seed}: {failure}");
    assert_eq!(simulate(seed, None, false).err(), None, "seed {seed} fails without {defect:?}");
}

#[test]
fn the_cluster_is_safe_and_recovers() {
    if let Ok(seed) = std::env::var("BARNABAS_SEED") {
        let seed = seed.parse().expect("BARNABAS_SEED must be a number");
        println!("{:?}", simulate(seed, None, true).unwrap());
        return;
    }
    let seeds = if std::env::var("BARNABAS_LONG").is_ok() { SEEDS_LONG } else { SEEDS_SHORT };
    let (passed, failures) = run(0..seeds, None, FAILURES_REPORTED_MAX);
    assert!(failures.is_empty(), "{} seeds passed\n{}", passed.len(), failures.join("\n"));
    let total = |count: fn(&Summary) -> usize| passed.iter().map(count).sum::<usize>();
    let (acknowledged, committed) =
        (total(|summary| summary.acknowledged), total(|summary| summary.committed));
    let excused = total(|summary| usize::from(summary.has_lost_data));
    println!(
        "{} seeds: {acknowledged} acknowledged batches, {committed} committed transactions, \
         {excused} seeds with a permitted data loss",
        passed.len()
    );
    let (uploaded, bootstraps) = (total(|it| it.uploaded), total(|it| it.bootstraps));
    let resets = total(|summary| summary.leader_resets);
    println!("{uploaded} uploaded batches, {bootstraps} bootstraps, {resets} leader resets");
    assert!(uploaded > passed.len() && bootstraps * 40 > passed.len() && resets > 0);
    // A permitted loss turns some checks off, and clients that make no progress leave nothing to check.
    // A third of the tiered seeds have unclean elections, which lose data on purpose.
    let excused_max = passed.len() / if is_tiered_only() { 2 } else { 4 };
    assert!(excused < excused_max && committed > 2 * passed.len());
}

#[test]
fn scheduled_records_are_delivered_exactly_once() {
    let is_long = std::env::var("BARNABAS_SCHEDULE").is_ok();
    let seeds = if is_long { SCHEDULE_SEEDS_LONG } else { SCHEDULE_SEEDS_SHORT };
    let seeds = FIRST_SCHEDULE_SEED..FIRST_SCHEDULE_SEED + seeds;
    let (passed, failures) = run(seeds, None, FAILURES_REPORTED_MAX);
    assert!(failures.is_empty(), "{} seeds passed\n{}", passed.len(), failures.join("\n"));
    let total = |count: fn(&Summary) -> usize| passed.iter().map(count).sum::<usize>();
    let (delivered, cancelled) =
        (total(|it| it.deliveries.delivered), total(|it| it.deliveries.cancelled));
    let (discarded, excused) =
        (total(|it| it.deliveries.discarded), total(|it| usize::from(it.has_lost_data)));
    let seeds = passed.len();
    println!(
        "{seeds} seeds: {delivered} delivered records, {cancelled} cancelled in time, {discarded} \
         discarded by the cleaner, {excused} seeds with a data loss"
    );
    assert!(delivered > 20 * seeds && cancelled > 5 * seeds && discarded > 20 * seeds);
    assert!(excused < seeds / 4);
}

/// In these seeds, an unclean election loses the marker of an uploaded transaction.
#[test]
fn replicas_agree_on_uploaded_transactions_without_markers() {
    for seed in [587, 695, 1975, 2427] {
        assert_eq!(simulate(seed, None, false).err(), None, "seed {seed}");
    }
}

/// In this seed, a replica is killed after local retention has deleted the only record of a new leader epoch.
#[test]
fn leader_epochs_survive_local_retention_and_a_kill() {
    assert_eq!(simulate(309_955, None, false).err(), None);
}

#[test]
fn a_seed_always_gives_the_same_run() {
    for seed in (0..20).chain(FIRST_SCHEDULE_SEED..FIRST_SCHEDULE_SEED + 4) {
        assert_eq!(simulate(seed, None, false), simulate(seed, None, false), "seed {seed}");
    }
}

#[test]
fn finds_the_election_of_a_replica_that_lost_data() {
    assert_found(Defect::ElectsLastLeader);
}

#[test]
fn finds_a_partition_that_stays_offline_after_one_lost_disk() {
    assert_found(Defect::WaitsForWipedReplica);
}

#[test]
fn finds_a_late_marker_that_ends_the_next_transaction() {
    assert_found(Defect::UnfencedMarkers);
}

#[test]
fn finds_duplicates_after_a_clean_restart() {
    assert_found(Defect::SnapshotKeepsLastBatch);
}

#[test]
fn finds_broken_replication_rules() {
    let defects = [
        Defect::TrustsPowerCut,
        Defect::AcknowledgesUnsynced,
        Defect::ElectsUncleanly,
        Defect::AcknowledgesEarly,
        Defect::LeaderCommitsAlone,
        Defect::FollowerCommitsAlone,
        Defect::TruncatesToHighWatermark,
        Defect::IgnoresDivergence,
        Defect::NeverTruncates,
        Defect::AcknowledgesAfterLeaderChange,
        Defect::ForgetsProducers,
        Defect::IgnoresElr,
    ];
    defects.into_iter().for_each(assert_found);
}

#[test]
fn finds_broken_transaction_rules() {
    let defects = [
        Defect::SkipsVerification,
        Defect::SendsMarkersOnce,
        Defect::CompletesEarly,
        Defect::EndsAnyTransaction,
        Defect::RespondsBeforeCommit,
    ];
    defects.into_iter().for_each(assert_found);
}

#[test]
fn finds_broken_tiered_storage_rules() {
    let defects = [
        Defect::DeletesBeforeCommit,
        Defect::AcceptsStaleCommits,
        Defect::CollectsUploadsInProgress,
        Defect::LeaksObjects,
        Defect::LeaderIgnoresBucket,
        Defect::BootstrapForgetsProducers,
    ];
    let seeds = (0..SEEDS_PER_DEFECT_MAX).filter(|seed| is_tiered(*seed));
    defects.into_iter().for_each(|defect| assert_found_among(defect, seeds.clone()));
}

#[test]
fn finds_broken_delivery_rules() {
    let defects = [
        Defect::DeliversEarly,
        Defect::DeliversBeforeCommit,
        Defect::DeliversWithoutProducerId,
        Defect::CompactsLikeAnyTopic,
        Defect::IgnoresRemovalOffset,
    ];
    let seeds = FIRST_SCHEDULE_SEED..FIRST_SCHEDULE_SEED + SEEDS_PER_DEFECT_MAX;
    defects.into_iter().for_each(|defect| assert_found_among(defect, seeds.clone()));
}
