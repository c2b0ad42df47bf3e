//! Random histories of writes, transactions, store faults, leader changes and config changes, compared with a model.
//!
//! `BARNABAS_SEED=<number>` selects the first seed, and `BARNABAS_LONG=1` runs more of them.

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::time::Duration;

use broker_bucket::testing::{Fault, Request};
use node_common::test_seeds::{first_failure, short_or_long};
use protocol_codec::records::Compression;
use seeded_rng::SeededRng;
use storage::{RemoteRange, retention};

use super::replicas::Replicas;
use crate::testing::CommitFault;

const SEEDS: u64 = 16;
const KEYS: usize = 25;
const PRODUCERS: i64 = 3;

/// The number of steps of a phase without tiering, and of the following phase with tiering.
const LOCAL_STEPS: usize = 80;
const TIERED_STEPS: usize = 160;

struct History {
    replicas: Replicas,
    random: SeededRng,
    values: u64,
    /// A deliberate defect: replicas still read their own copy of the records from before tiering was enabled.
    keeps_local_copies: bool,
}

fn pick<T: Copy>(random: &mut SeededRng, choices: &[T]) -> T {
    choices[random.index(choices.len())]
}

impl History {
    async fn start(seed: u64, keeps_local_copies: bool) -> Self {
        let mut random = SeededRng::new(seed);
        // The smaller offset map holds eight keys, so a run ends inside a segment or a batch.
        let map =
            ["log.cleaner.io.buffer.load.factor=0.0002", "log.cleaner.io.buffer.load.factor=0.9"];
        let topic = [
            ("internal.segment.bytes", pick(&mut random, &["400", "1000", "100000"])),
            ("delete.retention.ms", pick(&mut random, &["0", "3000"])),
            ("min.cleanable.dirty.ratio", pick(&mut random, &["0", "0.3"])),
            ("local.retention.ms", pick(&mut random, &["1", "3600000"])),
            ("retention.bytes", pick(&mut random, &["-1", "3000"])),
            ("remote.log.delete.on.disable", "true"),
        ];
        let configs = ["log.cleaner.dedupe.buffer.size=1048577", pick(&mut random, &map)];
        let replicas = Replicas::start(&configs, &topic).await;
        let mut faults = SeededRng::new(!seed);
        replicas.broker.store.set_hook(move |_: &Request| match faults.index(100) {
            0..8 => Fault::Fail,
            8..11 => Fault::LoseResponse,
            11..13 => Fault::ApplyLate(Duration::from_secs(5)),
            13..60 => Fault::Slow(Duration::from_millis(faults.below(300))),
            60 if faults.index(4) == 0 => Fault::Hang,
            _ => Fault::None,
        });
        Self { replicas, random, values: 0, keeps_local_copies }
    }

    fn write(&mut self) {
        let random = &mut self.random;
        let producer = (random.index(3) == 0).then(|| random.index(PRODUCERS as usize) as i64);
        let codec = pick(random, &[Compression::None, Compression::None, Compression::Lz4]);
        let records = (0..=random.index(4)).map(|_| {
            self.values += 1;
            let value = (random.index(3) > 0).then(|| self.values.to_string());
            (format!("key {}", random.index(KEYS)), value)
        });
        self.replicas.write(producer, codec, records.collect());
    }

    async fn step(&mut self) {
        let node = self.random.index(2);
        let now_ms = self.replicas.broker.tier.wall_ms();
        let replicas = &mut self.replicas;
        let random = &mut self.random;
        match random.index(100) {
            0..38 => self.write(),
            38..52 => {
                let producer = random.index(PRODUCERS as usize) as i64;
                replicas.end_transaction(producer, random.index(2) == 0);
            }
            52..62 => replicas.roll(node),
            62..68 => replicas.compact_locally(node),
            68..72 => drop(retention::delete_old_segments(&replicas.log(node), now_ms).unwrap()),
            72..75 => replicas.elect(node),
            75 => {
                let fault = pick(random, &[CommitFault::LoseRequest, CommitFault::LoseResponse]);
                replicas.broker.controller.faults.lock().push_back(fault);
            }
            76 if replicas.broker.pointer(0).manifest.is_some() => {
                let policy = pick(random, &["compact", "compact,delete", "delete"]);
                replicas.broker.configure(&[("cleanup.policy", policy)]);
            }
            _ => replicas.advance(random.below(3_000)).await,
        }
    }

    fn lower_min_local_offset(&self) {
        let pointer = self.replicas.broker.pointer(0);
        // The end of the range caps both the pointer's minimum local offset and the log's own removal offset.
        let end_offset = pointer.first_dirty_offset.max(pointer.start_offset);
        for log in [self.replicas.log(0), self.replicas.log(1)] {
            log.set_remote(log.remote().map(|range| RemoteRange { end_offset, ..range }));
        }
    }

    async fn run_phase(&mut self, is_tiered: bool, steps: usize) {
        let enable = if is_tiered { "true" } else { "false" };
        let configs = [("remote.storage.enable", enable), ("cleanup.policy", "compact")];
        self.replicas.broker.configure(&configs);
        let mut checked = None;
        for step in 0..steps {
            self.step().await;
            if self.keeps_local_copies {
                self.lower_min_local_offset();
            }
            let local_start = |node| self.replicas.log(node).local_log_start_offset();
            let state = Some((self.replicas.broker.pointer(0), local_start(0), local_start(1)));
            if state != checked || step % 20 == 0 {
                self.replicas.assert_matches_model(&format!("step {step}, tiered: {is_tiered}"));
                checked = state;
            }
        }
    }

    /// Ends the faults, and checks that the bucket ends up with only the latest value of each key.
    async fn converge(&mut self) {
        let replicas = &mut self.replicas;
        replicas.broker.store.clear_hook();
        let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")];
        replicas.broker.configure(&configs);
        (0..PRODUCERS).for_each(|producer| replicas.end_transaction(producer, producer > 0));
        // A tombstone needs one run that sets its delete horizon and one that removes it. The marker of its transaction
        // then needs two more.
        for _ in 0..4 {
            replicas.put(None, "last", Some("value"));
            replicas.compact().await;
            replicas.advance(3_001).await;
        }
        replicas.assert_matches_model("at the end");
        let mut keys = BTreeSet::new();
        let mut producers = BTreeSet::new();
        for (offset, (key, value)) in replicas.consume(0) {
            assert!(value.is_some() && keys.insert(key), "the record at {offset} is obsolete");
        }
        for batch in replicas.remote_batches() {
            let header = batch.header();
            if header.attributes.is_control() {
                let marker = header.base_offset;
                assert!(
                    producers.remove(&header.producer_id),
                    "the marker at {marker} is obsolete"
                );
            } else {
                producers.insert(header.producer_id);
            }
        }
        assert_eq!(replicas.broker.store.overwritten(), Vec::<String>::new());
    }
}

/// Runs one history, and returns the message of its first failed assertion.
fn run(seed: u64, keeps_local_copies: bool) -> Result<(), String> {
    let simulate = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap().block_on(async {
            let mut history = History::start(seed, keeps_local_copies).await;
            for _ in 0..=history.random.index(2) {
                history.run_phase(false, LOCAL_STEPS).await;
                history.run_phase(true, TIERED_STEPS).await;
            }
            history.converge().await;
        });
    };
    catch_unwind(simulate).map_err(|panic| panic.downcast_ref().cloned().unwrap_or_default())
}

#[test]
fn consumers_see_the_state_of_the_model_and_no_deleted_key() {
    assert_eq!(first_failure(short_or_long(SEEDS), |seed| run(seed, false)), None);
}

#[test]
fn the_model_detects_a_replica_that_reads_its_own_compacted_copy() {
    let found = (200..1_000).find_map(|seed| Some((seed, run(seed, true).err()?)));
    let (seed, failure) = found.expect("a history finds the defect");
    println!("seed {seed} finds the defect");
    assert!(failure.contains("the state differs"), "{failure}");
    assert_eq!(run(seed, false), Ok(()));
}
