//! Garbage collection: deletes superseded manifests, uncommitted uploads, expired segments, and the objects of topics that
//! were deleted or are no longer tiered.
//!
//! One broker ([`Tier::is_collector`]) collects for the whole cluster, so it needs no replica. Several collectors at
//! once are safe, because an object that is garbage in one image is garbage in every later one.
//!
//! The collector first observes the pointer of a partition, without any request. It deletes the objects that were
//! garbage at that moment once the grace period has passed and the bucket has a backup of that or a later image. Running
//! reads and a restore therefore never need a deleted object.
//!
//! A full bucket accepts no backup until objects are deleted. While the upload of the backup fails, the collector
//! therefore waits only for the grace period. A restore then finds the newer manifests, and omits the deleted records.

mod invariants;
mod schedule;

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_bucket::ObjectInfo;
use controller::command::ForgetDeletedTopic;
use futures_util::future::join_all;
use protocol_codec::Uuid;
use storage::remote::{
    Manifest, ObjectId, ObjectKey, ObjectKind, RemoteSegment, partition_prefix, topic_prefix,
};
use tokio::time::{Instant, sleep};

use self::invariants::{check_deleted, check_garbage};
use self::schedule::{Observed, Schedule, Target};
use crate::backup::newest_metadata;
use crate::backup::schedule::ScheduleKey;
use crate::error::TierError;
use crate::owner::OwnerState;
use crate::{PartitionKey, Tier};

/// The maximum number of prefixes that are collected at a time.
const CONCURRENT_PREFIXES_MAX: usize = 8;

/// The maximum number of keys per delete request, which is the limit of S3.
const KEYS_PER_DELETE_MAX: usize = 1000;

/// Runs a round every `barnabas.tier.gc.interval.ms` while this broker is the collector.
pub(crate) async fn run(tier: Arc<Tier>) {
    let mut schedule = Schedule::default();
    loop {
        sleep(tier.tier_config().gc_interval).await;
        if !tier.is_collector() || tier.check_owner_for_deletions().is_err() {
            schedule = Schedule::default();
        } else if let Err(error) = round(&tier, &mut schedule).await {
            tier.record_error(None, &format!("garbage collection failed: {error}"));
        }
    }
}

/// Collects all prefixes that are due. A failed prefix does not block the others, and the first error is returned.
async fn round(tier: &Tier, schedule: &mut Schedule) -> Result<(), TierError> {
    let image = tier.image();
    let Some(owner) = image.tier.confirmed_owner() else { return Ok(()) };
    schedule.observe(&image, Instant::now());
    let mut due = schedule.due(Instant::now(), tier.tier_config().gc_grace);
    if due.is_empty() {
        return Ok(());
    }
    // A restore writes its marker and then reads the newest backup. If the marker is not there after this listing, the
    // restore reads this backup or a later one.
    let backup = newest_metadata(tier.bucket(), owner.generation).await?;
    tier.refresh_owner().await?;
    if tier.check_owner_for_deletions()? != owner {
        return Ok(());
    }
    let is_full = tier.backups.lock().is_put_failing
        || matches!(tier.owner_state(), OwnerState::Unwritable(..));
    if !is_full {
        due.retain(|it| backup.is_some_and(|backup| it.position <= backup.position()));
    }
    let mut first_error = None;
    for chunk in due.chunks(CONCURRENT_PREFIXES_MAX) {
        tier.check_owner_for_deletions()?;
        let results = join_all(chunk.iter().map(|it| collect(tier, it.target, it.observed))).await;
        for (it, result) in chunk.iter().zip(results) {
            match result {
                Ok(deleted) => schedule.complete(&image, it.target, deleted, Instant::now()),
                Err(error) => {
                    // The observed manifest is unreadable, but a later one may be intact.
                    if error.is_not_found() || matches!(error, TierError::Corrupt { .. }) {
                        schedule.reset(it.target);
                    }
                    first_error.get_or_insert(error);
                }
            }
        }
    }
    first_error.map_or(Ok(()), Err)
}

/// Deletes the garbage below one prefix, and returns the number of deleted objects.
async fn collect(tier: &Tier, target: Target, observed: Observed) -> Result<usize, TierError> {
    match target {
        Target::Partition(key) => collect_partition(tier, key, observed).await,
        Target::DeletedTopic(topic_id) => collect_topic(tier, topic_id).await,
    }
}

async fn collect_partition(
    tier: &Tier,
    key: PartitionKey,
    observed: Observed,
) -> Result<usize, TierError> {
    let objects = tier.bucket().list(&partition_prefix(key.0, key.1)).await?;
    let manifest = match observed.manifest {
        // The cache is bypassed, so that idle partitions do not evict the manifests that readers use.
        Some(id) => {
            let key = id.manifest_key(key.0, key.1);
            let bytes = tier.bucket().get(&key).await?;
            Manifest::decode(&bytes)
                .map_err(|error| TierError::Corrupt { key, reason: error.to_string() })?
        }
        None => Manifest::default(),
    };
    let keys = garbage(objects, observed, &manifest);
    check_garbage(&tier.image(), key, observed, &manifest, &keys)?;
    delete(tier, Some(key), &keys).await
}

/// Deletes the objects of a deleted topic. If there are none, it removes the topic from the metadata.
async fn collect_topic(tier: &Tier, topic_id: Uuid) -> Result<usize, TierError> {
    let objects = tier.bucket().list(&topic_prefix(topic_id)).await?;
    let keys = objects.into_iter().map(|object| object.key);
    let keys: Vec<String> = keys
        .filter(|key| ObjectKey::parse(key).is_some() || ScheduleKey::parse(key).is_some())
        .collect();
    check_deleted(&tier.image(), topic_id)?;
    if keys.is_empty() && tier.image().tier.deleted_topics.contains(&topic_id) {
        tier.controller().submit(ForgetDeletedTopic(topic_id)).await?;
    }
    delete(tier, None, &keys).await
}

/// Returns the keys of the objects that neither the observed `manifest` nor any later one references. Keys that
/// Barnabas would not write are kept.
///
/// An object enters a manifest only with the commit that has the object's version and leader epoch. The controller
/// rejects that commit once the pointer has reached this version, or the partition has a higher leader epoch.
///
/// A missing segment may be the output of a compaction. The earlier objects then stay, because a restore can use its inputs.
fn garbage(objects: Vec<ObjectInfo>, observed: Observed, manifest: &Manifest) -> Vec<String> {
    // A full bucket has no space for a manifest without the expired segments.
    let retained = manifest.segments_from(observed.start_offset);
    let segments: BTreeSet<ObjectId> = retained.iter().map(|segment| segment.id).collect();
    let parsed = objects.iter().filter_map(|object| ObjectKey::parse(&object.key));
    let part = |key: ObjectKey| match key.kind {
        ObjectKind::Part(part) => Some((key.id, part)),
        ObjectKind::Manifest => None,
    };
    let parts: BTreeSet<_> = parsed.filter_map(part).collect();
    let is_whole =
        |it: &&RemoteSegment| (0..it.part_count()).all(|part| parts.contains(&(it.id, part)));
    let missing = retained.iter().filter(|segment| !is_whole(segment));
    let inputs_end = missing.map(|segment| segment.id.version).max().unwrap_or(0);
    let is_garbage = |ObjectKey { id, kind, .. }| {
        if id.version < inputs_end {
            return false;
        }
        let is_referenced = match kind {
            ObjectKind::Manifest => observed.manifest == Some(id),
            ObjectKind::Part(_) => segments.contains(&id),
        };
        let may_be_committed =
            id.version > observed.version && id.leader_epoch >= observed.leader_epoch;
        !is_referenced && !may_be_committed
    };
    let keys = objects.into_iter().map(|object| object.key);
    keys.filter(|key| ObjectKey::parse(key).is_some_and(is_garbage)).collect()
}

async fn delete(
    tier: &Tier,
    partition: Option<PartitionKey>,
    keys: &[String],
) -> Result<usize, TierError> {
    // The manifests go last, because a restore rejects segments that have none.
    let is_part =
        |key: &String| ObjectKey::parse(key).is_some_and(|it| it.kind != ObjectKind::Manifest);
    let (parts, manifests): (Vec<_>, Vec<_>) = keys.iter().cloned().partition(is_part);
    for chunk in parts.chunks(KEYS_PER_DELETE_MAX).chain(manifests.chunks(KEYS_PER_DELETE_MAX)) {
        let result = tier.bucket().delete(chunk).await;
        tier.record_deletes(partition, 1, u64::from(result.is_err()));
        result?;
    }
    Ok(keys.len())
}

#[cfg(test)]
mod tests;
