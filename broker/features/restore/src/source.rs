//! Reads the inputs of a restore from the bucket: the backups and the manifests, but no records.

mod complete;
mod listing;
mod unused;

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_bucket::Bucket;
use broker_client::json_api::tier::GroupOffsets;
use broker_component::TopicBackup;
use broker_tier::backup::{MetadataKey, Series, list_metadata, list_offsets};
use controller::MetadataImage;
use controller::features::tier::image::{ManifestPointer, PartitionId};
use controller::image::topics::TopicImage;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use storage::remote::{Manifest, ObjectId};

use self::listing::Origin;
use crate::error::{RestoreError, abbreviated};
use crate::format::{self, HighWatermarks, TopicDefaults};
use crate::node::CONCURRENT_REQUESTS_MAX;

/// The backups of the lost cluster.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(crate) key: MetadataKey,
    pub(crate) owner_check_interval_ms: u64,
    pub(crate) image: MetadataImage,
    /// The features whose topics the restore writes to.
    pub(crate) feature_topics: Vec<Arc<dyn TopicBackup>>,
    pub(crate) topic_defaults: TopicDefaults,
    pub(crate) groups: Vec<GroupOffsets>,
    /// The time of the newest backup in `groups`.
    pub(crate) offsets_time_ms: Option<u64>,
    /// The highest value that any leader reported.
    pub(crate) high_watermarks: BTreeMap<PartitionId, i64>,
}

/// The result of looking for the newest manifests.
#[derive(Debug, Default)]
pub(crate) struct Manifests {
    /// The pointers that replace those in the metadata backup.
    pub(crate) newer: BTreeMap<PartitionId, ManifestPointer>,
    /// The key and the problem of each manifest that is missing or corrupt.
    pub(crate) unreadable: Vec<String>,
    /// The name, a missing object and the restored offsets of each partition that lacks objects.
    pub(crate) incomplete: Vec<String>,
    /// The name and one object of each partition with unused segments that may have records which it lacks.
    pub(crate) unusable: Vec<String>,
    /// The manifests in `newer` that are not in the bucket yet, by key.
    pub(crate) new_manifests: BTreeMap<String, Manifest>,
}

/// Determines the states from which a restore may choose.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    /// The random part of the ID of a new manifest, or `None` if the restore must not write to the bucket.
    pub(crate) new_manifest: Option<u64>,
    /// No partition may end later than in the metadata, because its replicas have the records that follow.
    pub(crate) keeps_end_offsets: bool,
}

impl Manifests {
    /// Adds the results for other partitions.
    pub(crate) fn extend(&mut self, other: Self) {
        self.newer.extend(other.newer);
        self.unreadable.extend(other.unreadable);
        self.incomplete.extend(other.incomplete);
        self.unusable.extend(other.unusable);
        self.new_manifests.extend(other.new_manifests);
    }

    /// Fails if the restore would give up segments, unless the operator has accepted that.
    pub(crate) fn check_usable(self, discards_segments: bool) -> Result<Self, RestoreError> {
        if discards_segments || self.unusable.is_empty() {
            return Ok(self);
        }
        Err(RestoreError::UnusableSegments(abbreviated(self.unusable)))
    }

    /// Uploads the new manifests. The previous owner must be fenced, because it would take them for garbage.
    pub(crate) async fn store(&self, bucket: &Bucket) -> Result<(), RestoreError> {
        let mut uploads = Vec::new();
        for (key, manifest) in &self.new_manifests {
            uploads.push(async move { bucket.put(key, manifest.encode()).await });
        }
        Ok(stream::iter(uploads)
            .buffer_unordered(CONCURRENT_REQUESTS_MAX)
            .try_collect::<()>()
            .await?)
    }
}

/// Reads the newest backup, or the one with the key `started` that an earlier attempt began to restore.
pub(crate) async fn read_backup(
    bucket: &Bucket,
    features: &[Arc<dyn TopicBackup>],
    started: Option<&str>,
) -> Result<Backup, RestoreError> {
    let url = || bucket.url().to_owned();
    let keys = list_metadata(bucket).await?;
    let newest = *keys.last().ok_or_else(|| RestoreError::NoBackup { url: url() })?;
    let key = started.and_then(MetadataKey::parse).unwrap_or(newest);
    if newest.generation > key.generation {
        // That cluster's garbage collection does not preserve the objects of the older backup.
        return Err(RestoreError::TakenOver { url: url() });
    }
    let name = key.to_string();
    if !keys.contains(&key) {
        return Err(RestoreError::BackupDeleted { key: name });
    }
    let (image, header) = format::decode_metadata(&name, &bucket.get(&name).await?)?;
    // A tiered topic is restored like any other.
    let is_restored =
        |it: &&Arc<dyn TopicBackup>| it.is_used(&image) && !image.is_tiered(it.topic());
    let mut backup = Backup {
        key,
        owner_check_interval_ms: header.owner_check_interval_ms,
        feature_topics: features.iter().filter(is_restored).cloned().collect(),
        image,
        topic_defaults: header.topic_defaults,
        groups: Vec::new(),
        offsets_time_ms: None,
        high_watermarks: BTreeMap::new(),
    };
    read_offsets(bucket, &mut backup).await?;
    Ok(backup)
}

async fn read_offsets(bucket: &Bucket, backup: &mut Backup) -> Result<(), RestoreError> {
    let mut newest = BTreeMap::new();
    for key in list_offsets(bucket).await? {
        if key.generation == backup.key.generation && !matches!(key.series, Series::Topic(_)) {
            newest.insert(key.series.clone(), key);
        }
    }
    let mut downloads = Vec::new();
    for key in newest.into_values() {
        downloads.push(async move { bucket.get(&key.to_string()).await.map(|bytes| (key, bytes)) });
    }
    let mut downloads = stream::iter(downloads).buffered(CONCURRENT_REQUESTS_MAX);
    while let Some((key, bytes)) = downloads.try_next().await? {
        let name = key.to_string();
        match key.series {
            Series::Groups(_) | Series::Shares(_) => {
                backup.groups.extend(format::decode::<Vec<GroupOffsets>>(&name, &bytes)?);
                backup.offsets_time_ms = backup.offsets_time_ms.max(Some(key.time_ms));
            }
            Series::Topic(_) => {}
            Series::HighWatermarks(_) => {
                for (topic_id, index, offset) in format::decode::<HighWatermarks>(&name, &bytes)? {
                    let known = backup.high_watermarks.entry((topic_id, index)).or_default();
                    *known = offset.max(*known);
                }
            }
        }
    }
    Ok(())
}

/// Finds the newest complete state of each tiered partition in `image`.
pub(crate) async fn read_manifests(
    bucket: &Bucket,
    image: &MetadataImage,
    rules: Rules,
) -> Result<Manifests, RestoreError> {
    let topics = image.topics.iter().filter(|topic| image.is_tiered(&topic.name));
    let topics: Vec<&TopicImage> = topics.map(|topic| &**topic).collect();
    read_manifests_of(bucket, image, &topics, rules).await
}

/// Like [`read_manifests`], for some topics of `image`.
pub(crate) async fn read_manifests_of(
    bucket: &Bucket,
    image: &MetadataImage,
    topics: &[&TopicImage],
    rules: Rules,
) -> Result<Manifests, RestoreError> {
    let mut lookups = Vec::new();
    for topic in topics {
        for (index, state) in topic.numbered_partitions() {
            let partition = (topic.id, index);
            let pointer = image.tier.pointer(partition);
            let origin = Origin { partition, leader_epoch: state.leader_epoch, pointer };
            lookups.push(complete::newest_state(bucket, &topic.name, origin, rules));
        }
    }
    let mut lookups = stream::iter(lookups).buffer_unordered(CONCURRENT_REQUESTS_MAX);
    let mut all = Manifests::default();
    while let Some(found) = lookups.try_next().await? {
        all.extend(found);
    }
    all.unreadable.sort();
    all.incomplete.sort();
    all.unusable.sort();
    Ok(all)
}

/// Returns the pointer to a newer manifest, or `None` if that manifest has no records or ends before `old`.
fn advance(old: ManifestPointer, id: ObjectId, mut manifest: Manifest) -> Option<ManifestPointer> {
    manifest.remove_before(old.start_offset);
    let end_offset = manifest.end_offset().filter(|end| *end >= old.end_offset)?;
    Some(ManifestPointer {
        version: id.version,
        manifest: Some(id),
        end_offset,
        last_epoch: manifest.epoch_for_offset(end_offset - 1),
        markers_end: old.markers_end.filter(|_| end_offset == old.end_offset),
        size_bytes: manifest.size(),
        max_timestamp_ms: manifest.max_timestamp_ms(),
        ..old
    })
}

#[cfg(test)]
mod tests;
