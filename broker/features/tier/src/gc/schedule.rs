//! Decides which prefixes a round of garbage collection lists. It performs no I/O.
//!
//! A partition that keeps changing is listed once per grace period, and an idle one once per [`SWEEP_ROUNDS`].

use std::collections::BTreeMap;
use std::time::Duration;

use controller::MetadataImage;
use controller::features::tier::image::{BackupPosition, BucketOwner};
use protocol_codec::{LeaderEpoch, Offset, Uuid};
use storage::remote::ObjectId;
use tokio::time::Instant;

use crate::PartitionKey;

/// The number of rounds after which an unchanged prefix is listed again, to find uploads that the store applied late.
/// With the default interval, this is one day.
pub(super) const SWEEP_ROUNDS: u64 = 288;

/// A prefix that may contain garbage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Partition(PartitionKey),
    DeletedTopic(Uuid),
}

/// The state that determines the garbage of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Observed {
    pub(super) version: u64,
    pub(super) manifest: Option<ObjectId>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) start_offset: Offset,
    pub(super) end_offset: Offset,
}

/// The observation of a target at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) target: Target,
    /// Unused for a deleted topic.
    pub(super) observed: Observed,
    /// The position of the image.
    pub(super) position: BackupPosition,
    time: Instant,
    /// The round that last collected this observation.
    collected_in: Option<u64>,
}

/// The latest observation of every target. It is lost when the collector changes, which only delays deletions.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The owner and the metadata history. Observations are not valid across a change of either.
    lineage: (Option<BucketOwner>, u64),
    round: u64,
    observations: BTreeMap<Target, Observation>,
}

impl Schedule {
    /// Starts a round. A target keeps its observation until that has been collected, so a partition that changes all
    /// the time still becomes due.
    pub(super) fn observe(&mut self, image: &MetadataImage, now: Instant) {
        let lineage = (image.tier.confirmed_owner(), image.last_applied.history());
        if self.lineage != lineage {
            *self = Self { lineage, ..Self::default() };
        }
        self.round += 1;
        self.observations.retain(|target, _| match target {
            Target::Partition((topic_id, _)) => image.topics.by_id(topic_id).is_some(),
            Target::DeletedTopic(topic_id) => image.topics.by_id(topic_id).is_none(),
        });
        let mut observe = |target, observed| {
            let position = image.backup_position();
            let new = Observation { target, observed, position, time: now, collected_in: None };
            let current = self.observations.entry(target).or_insert(new);
            if current.collected_in.is_some() && current.observed != observed {
                *current = new;
            }
        };
        for topic in image.topics.iter() {
            let is_tiered = image.is_tiered(&topic.name);
            for (index, partition) in topic.numbered_partitions() {
                let key = (topic.id, index);
                if is_tiered || image.tier.pointers.contains_key(&key) {
                    let pointer = image.tier.pointer(key);
                    let version = pointer.version;
                    let manifest = pointer.manifest;
                    let leader_epoch = partition.leader_epoch;
                    let start_offset = pointer.start_offset;
                    observe(
                        Target::Partition(key),
                        Observed {
                            version,
                            manifest,
                            leader_epoch,
                            start_offset,
                            end_offset: pointer.end_offset,
                        },
                    );
                }
            }
        }
        for topic_id in &image.tier.deleted_topics {
            if image.topics.by_id(topic_id).is_none() {
                let unused = Observed {
                    version: 0,
                    manifest: None,
                    leader_epoch: LeaderEpoch(0),
                    start_offset: Offset::ZERO,
                    end_offset: Offset::ZERO,
                };
                observe(Target::DeletedTopic(*topic_id), unused);
            }
        }
    }

    /// Returns the observations to collect in this round, provided that a backup includes their position.
    pub(super) fn due(&self, now: Instant, grace: Duration) -> Vec<Observation> {
        let is_due = |it: &&Observation| match it.collected_in {
            None => now.saturating_duration_since(it.time) >= grace,
            Some(round) => self.round - round >= SWEEP_ROUNDS,
        };
        self.observations.values().filter(is_due).copied().collect()
    }

    /// Records that a target was collected and `deleted` objects were found. `image` is that of this round.
    pub(super) fn complete(
        &mut self,
        image: &MetadataImage,
        target: Target,
        deleted: usize,
        now: Instant,
    ) {
        let Some(observation) = self.observations.get_mut(&target) else { return };
        match target {
            // A former leader may still be uploading, so the prefix must stay empty for a grace period.
            Target::DeletedTopic(_) if deleted > 0 => {
                observation.time = now;
                observation.collected_in = None;
            }
            // This was the one sweep after the topic had left the metadata.
            Target::DeletedTopic(topic_id) if !image.tier.deleted_topics.contains(&topic_id) => {
                self.reset(target);
            }
            Target::Partition(_) | Target::DeletedTopic(_) => {
                observation.collected_in = Some(self.round);
            }
        }
    }

    /// Discards the observation of a target. The next round observes it again if it is in the metadata.
    pub(super) fn reset(&mut self, target: Target) {
        self.observations.remove(&target);
    }
}
