//! Tiered storage in the simulation: the faulty object store, each broker's `Tier`, and the deliberate defects.
//!
//! Uploads, the ownership check, garbage collection and follower bootstraps are the product code. The metadata backups
//! are a model. `uploads.rs` has the checks.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker_bucket::testing::{Fault, FaultyBackend, Operation, Request};
use broker_common::simulation::Random;
use broker_config::LiveConfig;
use broker_tier::backup::MetadataKey;
use broker_tier::owner::OwnerState;
use broker_tier::{Tier, TierParts};
use bytes::Bytes;
use controller::command::{StartAdvance, TierCommand};
use controller::image::record::MetadataRecord;
use controller::image::tier::{PartitionId, TierRecord};
use controller::{Command, ControllerHandle, MetadataDelta, MetadataImage};
use protocol_codec::Offset;
use storage::remote::{ObjectKey, ObjectKind, TOPICS_PREFIX};
use storage::{LogManager, RemoteRange};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::Defect;
use super::process::Process;
use super::world::{DATA_PARTITIONS, DATA_TOPIC, PARTITIONS, World, registration};
use crate::replication::replica_manager::TopicLogConfig;

/// The broker configs of a tiered run.
pub(super) const BROKER_CONFIGS: [&str; 6] = [
    "barnabas.tier.url=file:///unused",
    "remote.log.manager.task.interval.ms=500",
    "remote.log.manager.task.retry.backoff.ms=100",
    "remote.log.manager.task.retry.backoff.max.ms=1000",
    "barnabas.tier.gc.interval.ms=1000",
    "barnabas.tier.gc.grace.ms=1000",
];

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const LATENCY_MAX_MS: usize = 100;
const LATE_MAX_MS: usize = 6_000;
const OUTAGE_MAX_MS: usize = 6_000;
const BACKUP_INTERVAL_MAX_MS: usize = 3_000;

/// A fault rate at which every request fails.
const ALL_REQUESTS: usize = 1_000;

/// The object store of a run. It stays empty unless the scenario is tiered.
#[derive(Default)]
pub(super) struct Store {
    pub(super) backend: Arc<FaultyBackend>,
    /// The share of requests with a fault, in thousandths.
    fault_rate: Arc<AtomicUsize>,
}

/// Returns the key of a data partition in the metadata, or `None` before its topic exists.
pub(super) fn partition_id(image: &MetadataImage, partition: usize) -> Option<PartitionId> {
    Some((image.topics.by_name(DATA_TOPIC)?.id, PARTITIONS[partition].1))
}

fn choose_fault(random: &mut Random, rate: usize) -> Fault {
    let is_faulty = random.below(ALL_REQUESTS) < rate;
    let max_ms = if is_faulty { LATE_MAX_MS } else { LATENCY_MAX_MS };
    let delay = Duration::from_millis(1 + random.below(max_ms) as u64);
    match random.below(5) {
        _ if !is_faulty => Fault::Slow(delay),
        0 => Fault::Slow(delay),
        1 => Fault::Fail,
        2 => Fault::Hang,
        3 => Fault::LoseResponse,
        _ => Fault::ApplyLate(delay),
    }
}

impl World {
    /// Returns the configs of the data topic that enable tiering.
    pub(super) fn tiered_topic_configs(&self) -> [(&'static str, &'static str); 3] {
        let local_retention_ms = ["1", "700", "3000"][self.below(3)];
        [
            ("remote.storage.enable", "true"),
            ("retention.ms", "-1"),
            ("local.retention.ms", local_retention_ms),
        ]
    }

    /// Creates the `Tier` of a new process.
    pub(super) fn new_tier(
        &self,
        controller: &ControllerHandle,
        logs: &Arc<LogManager>,
        config: &Arc<LiveConfig>,
    ) -> Arc<Tier> {
        let mut random = Random::new(self.below(usize::MAX) as u64);
        let (rate, leaks) = (self.store.fault_rate.clone(), self.has(Defect::LeaksObjects));
        let bucket = self.store.backend.client(move |request: &Request| {
            if leaks && request.operation == Operation::Delete {
                return Fault::Fail;
            }
            let fault = choose_fault(&mut random, rate.load(Ordering::Relaxed));
            tracing::info!("store: {:?} {}: {fault:?}", request.operation, request.key);
            fault
        });
        let (started, wall_start_ms) = (Instant::now(), self.wall_ms());
        Tier::new(TierParts {
            node_id: config.load().node_id,
            bucket: bucket.with_timeout(REQUEST_TIMEOUT),
            controller: controller.clone(),
            logs: logs.clone(),
            config: config.clone(),
            tier_config: config.load().tier.clone().unwrap(),
            wall_clock: Arc::new(move || {
                (wall_start_ms + started.elapsed().as_millis() as i64).into()
            }),
            seed: self.below(usize::MAX) as u64,
        })
    }

    /// Makes the scenario's share of the requests fail, or none after the faults have ended.
    pub(super) fn update_store_faults(&self) {
        let rate = if self.network.is_faulty.get() { self.scenario.store_faults } else { 0 };
        self.store.fault_rate.store(rate, Ordering::Relaxed);
    }

    /// Sometimes starts an outage of the store, or deletes records.
    pub(super) fn inject_tier_faults(self: &Rc<Self>) {
        if self.one_in(6) {
            let (world, duration) = (self.clone(), self.up_to(OUTAGE_MAX_MS));
            tracing::info!("FAULT: the object store is unavailable for {duration:?}");
            self.store.fault_rate.store(ALL_REQUESTS, Ordering::Relaxed);
            spawn_local(async move {
                sleep(duration).await;
                world.update_store_faults();
            });
        }
        if self.scenario.deletes_records && self.one_in(2) {
            let (image, index) = (self.controller.image(), self.below(DATA_PARTITIONS.len()));
            let partition = partition_id(&image, index).unwrap();
            // Only uploaded records are deleted, because the checks read the deleted ones from the uploads.
            let end_offset = image.tier.pointer(partition).end_offset;
            let start_offset = Offset(self.below(end_offset.0 as usize + 1) as i64);
            let leader_epoch = registration(&image, index).unwrap().leader_epoch;
            let advance = StartAdvance { partition, leader_epoch, start_offset };
            self.submit(&Command::Tier(TierCommand::AdvanceStart(vec![advance])));
        }
    }

    /// Stores the position of some broker's image as a metadata backup, at random intervals.
    pub(super) async fn back_up_metadata(self: Rc<Self>) {
        loop {
            sleep(self.up_to(BACKUP_INTERVAL_MAX_MS)).await;
            self.check_live_objects();
            let Some(broker) = self.serving(self.below(self.scenario.nodes)) else { continue };
            if let Some(OwnerState::RolledBack(reason) | OwnerState::Rejected(reason)) =
                broker.tier.as_ref().map(|it| it.owner_state())
            {
                self.fail(format!("a broker is suspended, although nothing was lost: {reason}"));
            }
            let image = broker.image();
            if let Some(owner) = image.tier.confirmed_owner() {
                let position = image.backup_position();
                if position > self.controller.image().tier.announced_backup {
                    self.submit(&Command::Tier(TierCommand::AnnounceBackup(position)));
                }
                let (generation, index) = (owner.generation, position.index);
                let key = MetadataKey { generation, term: 1, index, time_ms: 0 };
                self.store.backend.insert(&key.to_string(), Bytes::new());
            }
            if self.has(Defect::CollectsUploadsInProgress) {
                self.delete_uncommitted_parts();
            }
        }
    }

    fn delete_uncommitted_parts(&self) {
        let image = self.controller.image();
        for key in self.store.backend.keys().iter().filter(|key| key.starts_with(TOPICS_PREFIX)) {
            let ObjectKey { topic_id, partition, id, kind } = ObjectKey::parse(key).unwrap();
            let version = image.tier.pointer((topic_id, partition)).version;
            if id.version > version && kind != ObjectKind::Manifest {
                self.store.backend.remove(key);
            }
        }
    }

    /// Returns the records of a controller that accepts every commit, if the run has that defect.
    pub(super) fn unfenced_commits(&self, command: &Command) -> Option<Vec<MetadataRecord>> {
        let Command::Tier(TierCommand::Commit { commits, .. }) = command else { return None };
        let records = commits.iter().map(|commit| {
            let (partition, pointer) = (commit.partition, commit.pointer);
            MetadataRecord::Tier(TierRecord::Pointer { partition, pointer })
        });
        self.has(Defect::AcceptsStaleCommits).then(|| records.collect())
    }

    /// Applies the partition changes of `delta` to logs without a remote range, and the pointers only afterwards.
    pub(super) fn apply_pointers_late(
        &self,
        process: &Process,
        delta: &MetadataDelta,
        image: &MetadataImage,
        log_config: &TopicLogConfig<'_>,
    ) {
        let mut without_pointers = image.clone();
        without_pointers.tier.pointers.clear();
        let pointers_changed = image.tier.pointers.keys().copied().collect();
        let mut delta = MetadataDelta { pointers_changed, ..delta.clone() };
        process.replicas.apply(&delta, &without_pointers, log_config, self.wall_ms());
        delta.partitions_changed.clear();
        process.replicas.apply(&delta, image, log_config, self.wall_ms());
    }
}

impl Process {
    /// Makes the logs believe that all their committed records are in the bucket.
    pub(super) fn treat_committed_as_uploaded(&self) {
        for log in DATA_PARTITIONS.into_iter().filter_map(|partition| self.log(partition)) {
            let end_offset = log.high_watermark();
            let last_epoch = log.epoch_for_offset(end_offset - 1);
            let wrong = |range| RemoteRange { end_offset, last_epoch, ..range };
            log.set_remote(log.remote().map(wrong));
        }
    }
}
