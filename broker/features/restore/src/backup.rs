//! Uploads backups and deletes old ones.
//!
//! The broker that collects garbage uploads the metadata image, and so does one whose first upload of a partition waits for
//! it. Every broker uploads the committed offsets of its group coordinator shards, and the high watermarks of the partitions
//! that it leads. Unchanged state causes no request.
//!
//! Each pass lists the backups before it verifies the bucket's owner, and keeps the newest one that it listed. A restore
//! writes its marker before it lists the backups, so a fenced cluster never deletes a backup that the restore reads.

pub(crate) mod relay;

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use broker_client::json_api::tier::{GroupOffsets, TopicOffsets};
use broker_component::{TopicBackup, TopicContents};
use broker_coordinator::group::GroupCoordinator;
use broker_coordinator::group::view::GroupView;
use broker_coordinator::share::coordinator::ShareCoordinator;
use broker_tier::Tier;
use broker_tier::backup::{MetadataKey, OffsetsKey, Series, list_metadata, list_offsets};
use bytes::Bytes;
use controller::MetadataImage;
use controller::features::tier::image::{BackupPosition, BucketOwner};
use futures_util::future::join_all;
use node_common::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, is_coordinator_topic};
use tokio::sync::watch;

use self::relay::Peers;
use crate::error::RestoreError;
use crate::feature_topics;
use crate::format::{self, HighWatermarks};
use crate::node::{CONCURRENT_REQUESTS_MAX, time_ms, topic_defaults};

/// The number of backups that are kept of the metadata and of each series. The older ones replace a corrupt backup.
const BACKUPS_KEPT: usize = 3;

/// The uploads of this task. Except for `sequences`, it has only those that are known to have succeeded.
#[derive(Default)]
struct Uploaded {
    metadata: Option<BackupPosition>,
    /// The version of the contents of each feature's topic.
    topics: BTreeMap<&'static str, Bytes>,
    /// The epoch and a hash of the contents of each series.
    offsets: BTreeMap<Series, (u64, u64)>,
    /// The sequence of the last attempt in each series, which may still reach the bucket.
    sequences: BTreeMap<Series, u64>,
}

impl Uploaded {
    /// Returns a sequence above `listed` and all earlier attempts, so that a late upload cannot become the newest.
    fn next_sequence(&mut self, series: &Series, listed: u64) -> u64 {
        let last = self.sequences.entry(series.clone()).or_default();
        *last = listed.max(*last).saturating_add(1);
        *last
    }
}

/// The sources of the offsets of consumer groups and of share groups.
type Coordinators = (GroupCoordinator, ShareCoordinator);

/// The current contents of a series.
struct Snapshot {
    series: Series,
    epoch: u64,
    bytes: Bytes,
    hash: u64,
    is_empty: bool,
}

/// Starts the task that uploads backups at each `barnabas.tier.backup.interval.ms`.
pub(crate) fn start_backups(
    tier: &Arc<Tier>,
    groups: Coordinators,
    features: Vec<Arc<dyn TopicBackup>>,
    peers: Peers,
) {
    let requests = tier.backup_requests();
    tier.supervise("backup", move |tier| {
        run(tier, groups.clone(), features.clone(), peers.clone(), requests.clone())
    });
}

async fn run(
    tier: Arc<Tier>,
    groups: Coordinators,
    features: Vec<Arc<dyn TopicBackup>>,
    peers: Peers,
    mut requests: watch::Receiver<()>,
) {
    let mut uploaded = Uploaded::default();
    let mut is_requested = false;
    let mut last_owner = None;
    loop {
        let interval = tier.tier_config().backup_interval;
        // A broker that has never reached the bucket still sends its offsets through another one.
        let is_verified = tokio::time::timeout(interval, tier.wait_for_owner()).await.is_ok();
        let Some(owner) = tier.backup_owner() else { continue };
        if last_owner.replace(owner) != Some(owner) {
            uploaded = Uploaded::default();
        }
        let metadata = back_up_metadata(&tier, owner, is_requested, &mut uploaded).await.err();
        let metadata = metadata.map(|error| format!("the metadata backup failed: {error}"));
        let offsets = back_up_offsets(&tier, &groups, &peers, owner, &mut uploaded).await.err();
        let mut offsets = offsets.map(|error| format!("the backup of the offsets failed: {error}"));
        for feature in &features {
            if let Err(error) = back_up_topic(&tier, feature, &peers, owner, &mut uploaded).await {
                offsets.get_or_insert(format!(
                    "the backup of the {} failed: {error}",
                    feature.description()
                ));
            }
        }
        for error in metadata.iter().chain(&offsets) {
            tier.record_error(None, error);
        }
        tier.note_backup_pass(metadata, offsets);
        is_requested =
            is_verified && tokio::time::timeout(interval, requests.changed()).await.is_ok();
    }
}

async fn back_up_metadata(
    tier: &Arc<Tier>,
    owner: BucketOwner,
    is_requested: bool,
    uploaded: &mut Uploaded,
) -> Result<(), RestoreError> {
    let image = tier.image();
    let position = image.backup_position();
    if !(is_requested || tier.is_collector())
        || tier.check_owner().is_err()
        || (uploaded.metadata == Some(position) && tier.is_backed_up(position))
        || image.tier.writing_owner() != Some(owner)
    {
        return Ok(());
    }
    let mut keys = list_metadata(tier.bucket()).await?;
    verify(tier, owner).await?;
    let generation = owner.generation;
    let BackupPosition { term, index } = position;
    let newest = keys.last().map(|key| (key.generation, key.term, key.index));
    if newest < Some((generation, term, index)) {
        if image.tier.announced_backup < position {
            tier.announce_backup(position).await?;
        }
        let key = MetadataKey { generation, term, index, time_ms: time_ms(tier) };
        let header = format::MetadataHeader {
            topic_defaults: topic_defaults(tier),
            owner_check_interval_ms: tier.tier_config().task_interval.as_millis() as u64,
        };
        let bytes = tier.blocking(move || format::encode_metadata(&image, &header)).await?;
        tier.put_backup(key, bytes).await?;
        keys.push(key);
    }
    let (old, kept) = keys.split_at(keys.len().saturating_sub(BACKUPS_KEPT));
    if let (Some(first), Some(kept)) = (old.first(), kept.first())
        && first.generation < kept.generation
    {
        // These go first, because only the remaining metadata backup triggers another attempt.
        let offsets = list_offsets(tier.bucket()).await?;
        let is_needed = |key: &OffsetsKey| matches!(&key.series, Series::Topic(topic) if feature_topics::newest(&offsets, topic, kept.generation) == Some(key));
        let offsets =
            offsets.iter().filter(|key| key.generation < kept.generation && !is_needed(key));
        delete(tier, offsets.map(OffsetsKey::to_string).collect()).await?;
    }
    delete(tier, old.iter().map(MetadataKey::to_string).collect()).await?;
    uploaded.metadata = Some(position);
    Ok(())
}

async fn back_up_offsets(
    tier: &Arc<Tier>,
    groups: &Coordinators,
    peers: &Peers,
    owner: BucketOwner,
    uploaded: &mut Uploaded,
) -> Result<(), RestoreError> {
    let own_tier = tier.clone();
    let groups = groups.clone();
    let mut snapshots = tier.blocking(move || take_snapshots(&own_tier, &groups)).await?;
    snapshots.retain(|new| uploaded.offsets.get(&new.series) != Some(&(new.epoch, new.hash)));
    if snapshots.is_empty() {
        return Ok(());
    }
    upload_or_relay(tier, peers, owner, snapshots, uploaded).await
}

async fn back_up_topic(
    tier: &Arc<Tier>,
    feature: &Arc<dyn TopicBackup>,
    peers: &Peers,
    owner: BucketOwner,
    uploaded: &mut Uploaded,
) -> Result<(), RestoreError> {
    // Unlike the leader epoch, this index also orders the leaders of a recreated topic.
    let epoch = tier.image().last_applied.index;
    let previous = uploaded.topics.get(feature.topic()).cloned();
    let exported = feature.clone().export(previous).await.map_err(RestoreError::Internal)?;
    let Some(TopicContents { version, end_offset, data }) = exported else { return Ok(()) };
    let series = Series::Topic(feature.topic().into());
    let encode = move || {
        format::encode_topic(end_offset, &data)
            .map(|bytes| Snapshot::of_bytes(series, epoch, bytes))
    };
    let snapshot = tier.blocking(encode).await?;
    upload_or_relay(tier, peers, owner, vec![snapshot], uploaded).await?;
    uploaded.topics.insert(feature.topic(), version);
    Ok(())
}

async fn upload_or_relay(
    tier: &Arc<Tier>,
    peers: &Peers,
    owner: BucketOwner,
    mut snapshots: Vec<Snapshot>,
    uploaded: &mut Uploaded,
) -> Result<(), RestoreError> {
    let Err(error) = upload_all(tier, owner, &snapshots, uploaded).await else { return Ok(()) };
    snapshots.retain(|new| uploaded.offsets.get(&new.series) != Some(&(new.epoch, new.hash)));
    if !relay::send_all(tier, peers, owner, snapshots, uploaded).await {
        return Err(error);
    }
    tier.record_error(
        None,
        &format!("another broker has uploaded the backup of the offsets: {error}"),
    );
    Ok(())
}

async fn upload_all(
    tier: &Arc<Tier>,
    owner: BucketOwner,
    snapshots: &[Snapshot],
    uploaded: &mut Uploaded,
) -> Result<(), RestoreError> {
    tier.check_owner()?;
    let keys = list_offsets(tier.bucket()).await?;
    verify(tier, owner).await?;
    let mut outcome = Ok(());
    for chunk in snapshots.chunks(CONCURRENT_REQUESTS_MAX) {
        let mut uploads = Vec::new();
        for new in chunk {
            let listed = last_sequence(&keys, owner.generation, &new.series);
            let sequence = uploaded.next_sequence(&new.series, listed);
            uploads.push(upload(tier, owner, &keys, new, sequence));
        }
        for (new, result) in chunk.iter().zip(join_all(uploads).await) {
            match result {
                Ok(()) => _ = uploaded.offsets.insert(new.series.clone(), (new.epoch, new.hash)),
                Err(error) => {
                    // The upload may have been applied, so a return to the previous contents is a change too.
                    uploaded.offsets.remove(&new.series);
                    outcome = Err(error);
                }
            }
        }
    }
    outcome
}

async fn upload(
    tier: &Tier,
    owner: BucketOwner,
    keys: &[OffsetsKey],
    new: &Snapshot,
    sequence: u64,
) -> Result<(), RestoreError> {
    let generation = owner.generation;
    let (later, earlier): (Vec<_>, Vec<_>) =
        in_series(keys, generation, &new.series).partition(|key| key.epoch > new.epoch);
    if let Some(key) = later.first() {
        // An epoch that the current metadata has not reached is from a deleted internal topic or from metadata that was
        // rolled back, and would outrank every new backup.
        tier.sync_metadata().await?;
        if current_epoch(&tier.image(), &new.series).is_none_or(|epoch| key.epoch <= epoch) {
            return Err(RestoreError::Superseded { key: key.to_string() });
        }
    }
    let mut obsolete: Vec<String> = later.iter().map(ToString::to_string).collect();
    if let Some(older) = replaced_keys(&earlier, new.is_empty) {
        let series = new.series.clone();
        let epoch = new.epoch;
        let key = OffsetsKey { generation, series, epoch, sequence, time_ms: time_ms(tier) };
        tier.bucket().put(&key.to_string(), new.bytes.clone()).await?;
        obsolete.extend(older);
    }
    delete(tier, obsolete).await
}

fn in_series<'a>(
    keys: &'a [OffsetsKey],
    generation: u64,
    series: &Series,
) -> impl Iterator<Item = &'a OffsetsKey> {
    keys.iter().filter(move |key| key.generation == generation && key.series == *series)
}

/// Returns the highest sequence of a series, or 0 if it has no backup.
fn last_sequence(keys: &[OffsetsKey], generation: u64, series: &Series) -> u64 {
    in_series(keys, generation, series).map(|key| key.sequence).max().unwrap_or(0)
}

/// Returns the highest epoch that a backup of `series` can have according to `image`.
fn current_epoch(image: &MetadataImage, series: &Series) -> Option<u64> {
    let (topic, shard) = match series {
        Series::Groups(shard) => (OFFSETS_TOPIC, *shard),
        Series::Shares(shard) => (SHARE_STATE_TOPIC, *shard),
        Series::HighWatermarks(_) => return Some(0),
        Series::Topic(_) => return Some(image.last_applied.index),
    };
    u64::try_from(image.topics.by_name(topic)?.partition(shard)?.leader_epoch.0).ok()
}

/// Returns the keys that a new backup makes obsolete, or `None` if no backup is needed. `earlier` has the sorted keys of
/// its series up to its epoch.
fn replaced_keys(earlier: &[&OffsetsKey], is_empty: bool) -> Option<Vec<String>> {
    let obsolete = earlier.iter().rev().skip(BACKUPS_KEPT - 1).map(ToString::to_string);
    (!is_empty || !earlier.is_empty()).then(|| obsolete.collect())
}

fn take_snapshots(
    tier: &Tier,
    (groups, shares): &Coordinators,
) -> Result<Vec<Snapshot>, RestoreError> {
    let mut shards = crate::shares::copy_offsets(shares, &tier.image());
    groups.visit_by_shard(|shard, epoch, views| {
        let mut groups: Vec<GroupOffsets> = views.filter_map(|view| copy_offsets(&view)).collect();
        groups.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        shards.push((Series::Groups(shard), u64::try_from(epoch).unwrap_or(0), groups));
    });
    let mut snapshots = Vec::new();
    for (series, epoch, groups) in shards {
        snapshots.push(Snapshot::new(series, epoch, &groups)?);
    }
    let series = Series::HighWatermarks(tier.node_id().0);
    snapshots.push(Snapshot::new(series, 0, &high_watermarks(tier))?);
    Ok(snapshots)
}

impl Snapshot {
    fn new(
        series: Series,
        epoch: u64,
        items: &[impl serde::Serialize],
    ) -> Result<Self, RestoreError> {
        let snapshot = Self::of_bytes(series, epoch, format::encode(&items)?);
        Ok(Self { is_empty: items.is_empty(), ..snapshot })
    }

    fn of_bytes(series: Series, epoch: u64, bytes: Bytes) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(&bytes);
        Self { series, epoch, bytes, hash: hasher.finish(), is_empty: false }
    }
}

fn copy_offsets(view: &GroupView<'_>) -> Option<GroupOffsets> {
    let mut topics: Vec<TopicOffsets> = Vec::new();
    let first_new = view.first_new_partitions();
    for (topic, topic_id, partition, offset, metadata) in view.commits() {
        let commit = (partition, offset, metadata.to_owned());
        match topics.last_mut() {
            Some(last) if last.topic == topic && last.topic_id == topic_id => {
                last.partitions.push(commit);
            }
            _ => topics.push(TopicOffsets {
                topic: topic.into(),
                topic_id,
                partitions: vec![commit],
                first_new_partition: first_new.get(topic).copied(),
            }),
        }
    }
    (!topics.is_empty()).then(|| GroupOffsets {
        group: view.id().to_owned(),
        is_share: false,
        topics,
    })
}

fn high_watermarks(tier: &Tier) -> HighWatermarks {
    let image = tier.image();
    let topics = image.topics.iter().filter(|topic| !is_coordinator_topic(&topic.name));
    let partitions = topics.flat_map(|topic| (0..topic.partition_count()).map(|n| (topic.id, n)));
    let led = partitions.filter_map(|key| tier.led_partition(&image, key));
    led.map(|led| (led.key.0, led.key.1, led.log.high_watermark().0)).collect()
}

async fn verify(tier: &Arc<Tier>, owner: BucketOwner) -> Result<(), RestoreError> {
    if tier.verify_owner().await? == owner {
        return Ok(());
    }
    Err(RestoreError::TakenOver { url: tier.bucket().url().to_owned() })
}

async fn delete(tier: &Tier, keys: Vec<String>) -> Result<(), RestoreError> {
    if !keys.is_empty() {
        tier.bucket().delete(&keys).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> OffsetsKey {
        OffsetsKey::parse(&format!("offsets/{name}")).unwrap()
    }

    #[test]
    fn a_new_backup_follows_the_listed_ones_and_the_attempts_that_may_still_arrive() {
        let keys = ["1/groups-7/0-9-10", "2/groups-7/1-3-90", "2/groups-8/1-9-90"].map(key);
        let series = Series::Groups(7);
        let mut uploaded = Uploaded::default();
        let listed = last_sequence(&keys, 2, &series);
        assert_eq!(
            [listed, listed, 8].map(|listed| uploaded.next_sequence(&series, listed)),
            [4, 5, 9]
        );
    }

    #[test]
    fn a_new_backup_replaces_the_oldest() {
        let keys = ["2/groups-7/0-1-70", "2/groups-7/1-2-80", "2/groups-7/1-3-90"].map(key);
        assert_eq!(replaced_keys(&keys.each_ref(), false), Some(vec![keys[0].to_string()]));
    }

    #[test]
    fn an_empty_shard_is_uploaded_only_to_replace_a_backup() {
        assert_eq!(replaced_keys(&[], true), None);
        assert!(replaced_keys(&[&key("2/groups-7/0-0-10")], true).is_some());
    }
}
