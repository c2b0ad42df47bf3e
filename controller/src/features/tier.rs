//! Tiered storage: pointer commits, log start offsets, the claim of the bucket, and enabling and disabling (KIP-950).
//!
//! A broker registers whether it has a bucket. The decisions therefore depend on the image alone,
//! and the active controller needs no tiered storage configs.

use std::collections::BTreeSet;

use protocol_codec::{BrokerId, ErrorCode, LeaderEpoch, Offset, Uuid};
use serde::{Deserialize, Serialize};

use crate::config_rules::ConfigMap;
use crate::error::ApiError;
use crate::features::tier::image::{
    BackupPosition, BucketOwner, ManifestPointer, PartitionId, REMOTE_STORAGE_ENABLE, TierRecord,
    is_true,
};
use crate::image::MetadataImage;
use crate::image::configs::ConfigResourceType;
use crate::image::record::MetadataRecord;
use crate::state::brokers::RegisterBroker;
use crate::state::{Decide, Decided, Decision, Feature, Flags, Proposal};

pub mod image;

/// Kafka's message for a tiered topic in a cluster without tiered storage.
pub const TIERING_DISABLED: &str = "Tiered Storage functionality is disabled in the broker. Topic \
                                    cannot be configured with remote log storage.";

/// The maximum number of partitions that a broker puts into one command of tiered storage. It bounds the size of a
/// metadata log entry.
pub const TIER_PARTITIONS_MAX: usize = 10_000;

/// Replaces the pointer of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointerCommit {
    pub partition: PartitionId,
    /// Must be the current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Its version must be the current version plus one. A start offset below the current one is ignored.
    pub pointer: ManifestPointer,
}

/// Advances the log start offset of a tiered partition, for retention or DeleteRecords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartAdvance {
    pub partition: PartitionId,
    /// Must be the current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// At most the high watermark, which only the leader can check. A value below the current one is ignored.
    pub start_offset: Offset,
}

/// The result for one element of a command: the record to write, if anything changes.
type Change = Result<Option<TierRecord>, ApiError>;

/// Commits manifests that were uploaded to the bucket of `owner`. Repeating a commit has no effect and succeeds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommitPointers {
    pub owner: BucketOwner,
    pub commits: Vec<PointerCommit>,
}

impl Decide for CommitPointers {
    /// One result per partition, in request order.
    type Outcome = Vec<Result<(), ApiError>>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, out, .. }: Decision<'_>) -> Self::Outcome {
        let changes = self.commits.iter().map(|it| (it.partition, commit(image, self.owner, it)));
        write_each(changes, out)
    }
}

/// Advances log start offsets. It needs neither a pointer version nor the object store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AdvanceStartOffsets(pub Vec<StartAdvance>);

impl Decide for AdvanceStartOffsets {
    /// One result per partition, in request order.
    type Outcome = Vec<Result<(), ApiError>>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, out, .. }: Decision<'_>) -> Self::Outcome {
        write_each(self.0.iter().map(|it| (it.partition, advance_start(image, it))), out)
    }
}

/// Starts a claim of the bucket, or confirms it if `claimant` is `None`. The current owner must be `expected`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetBucketOwner {
    pub expected: Option<BucketOwner>,
    pub owner: BucketOwner,
    pub claimant: Option<BrokerId>,
}

impl Decide for SetBucketOwner {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, out, .. }: Decision<'_>) -> Self::Outcome {
        let record = set_owner(image, self.expected, self.owner, self.claimant)?;
        out.extend(record.map(MetadataRecord::Tier));
        Ok(())
    }
}

/// Records that the prefix of a deleted topic in the bucket is empty.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForgetDeletedTopic(pub Uuid);

impl Decide for ForgetDeletedTopic {
    type Outcome = ();

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, out, .. }: Decision<'_>) {
        let Self(topic_id) = *self;
        if image.tier.deleted_topics.contains(&topic_id) {
            out.push(MetadataRecord::Tier(TierRecord::DeletedTopic { topic_id, is_empty: true }));
        }
    }
}

/// Raises the position of the announced metadata backup. It writes a record even if the position is lower, so after
/// its outcome the sender's image has every earlier entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AnnounceBackup(pub BackupPosition);

impl Decide for AnnounceBackup {
    type Outcome = ();

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, out, .. }: Decision<'_>) {
        let position = image.tier.announced_backup.max(self.0);
        out.push(MetadataRecord::Tier(TierRecord::AnnouncedBackup(position)));
    }
}

/// Writes the change of each partition, and returns the results in order.
fn write_each(
    changes: impl Iterator<Item = (PartitionId, Change)>,
    out: &mut Vec<MetadataRecord>,
) -> Vec<Result<(), ApiError>> {
    // All changes are based on the same image, so a second one for a partition would overwrite the first.
    let mut seen = BTreeSet::new();
    let write = |(partition, change): (PartitionId, Change)| {
        if !seen.insert(partition) {
            return Err(invalid("The partition is listed twice."));
        }
        out.extend(change?.map(MetadataRecord::Tier));
        Ok(())
    };
    changes.map(write).collect()
}

fn commit(image: &MetadataImage, owner: BucketOwner, request: &PointerCommit) -> Change {
    let PointerCommit { partition, leader_epoch, pointer: new } = *request;
    let old = image.tier.pointer(partition);
    check_leader(image, partition, leader_epoch)?;
    if image.tier.confirmed_owner() != Some(owner) {
        let message = "The objects were uploaded to a bucket that this cluster does not own.";
        return Err(ApiError::new(ErrorCode::InconsistentClusterId, message));
    }
    if (new.version, new.manifest) == (old.version, old.manifest) {
        return Ok(None);
    }
    if new.version.checked_sub(1) != Some(old.version) {
        let message = format!("Version {} does not follow version {}.", new.version, old.version);
        return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message));
    }
    match new.manifest {
        // Garbage collection relies on this to recognize the objects that can no longer be committed.
        Some(id) if (id.version, id.leader_epoch) != (new.version, leader_epoch) => {
            return Err(invalid("The manifest was written for another version or leader epoch."));
        }
        None if new.starting_at(old.start_offset).has_records() => {
            return Err(invalid("A pointer with records must have a manifest."));
        }
        Some(_) | None => {}
    }
    let pointer = new.starting_at(old.start_offset);
    if pointer.end_offset < old.end_offset {
        let old = old.end_offset;
        let new = pointer.end_offset;
        return Err(invalid(format!("The end offset cannot decrease from {old} to {new}.")));
    }
    Ok(Some(TierRecord::Pointer { partition, pointer }))
}

fn advance_start(image: &MetadataImage, request: &StartAdvance) -> Change {
    let StartAdvance { partition, leader_epoch, start_offset } = *request;
    check_leader(image, partition, leader_epoch)?;
    let old = image.tier.pointer(partition);
    let record = TierRecord::Pointer { partition, pointer: old.starting_at(start_offset) };
    Ok((start_offset > old.start_offset).then_some(record))
}

/// Checks that the partition is tiered, has this leader epoch and is not about to be truncated.
fn check_leader(
    image: &MetadataImage,
    (topic_id, partition_id): PartitionId,
    leader_epoch: LeaderEpoch,
) -> Result<(), ApiError> {
    let topic = image.topics.by_id(&topic_id).ok_or(ApiError::bare(ErrorCode::UnknownTopicId))?;
    let partition = topic.partition(partition_id);
    let current = partition.ok_or(ApiError::bare(ErrorCode::UnknownTopicOrPartition))?.leader_epoch;
    if leader_epoch != current {
        let message = format!("Expected leader epoch {current}, but got {leader_epoch}.");
        return Err(ApiError::new(ErrorCode::FencedLeaderEpoch, message));
    }
    if image.mirrors.partition((topic_id, partition_id)).is_some_and(|it| it.truncate_to.is_some())
    {
        return Err(invalid("A resync has yet to truncate the partition."));
    }
    if !image.is_tiered(&topic.name) {
        let message = format!("Tiered storage is disabled for topic {}.", topic.name);
        return Err(ApiError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

fn set_owner(
    image: &MetadataImage,
    expected: Option<BucketOwner>,
    owner: BucketOwner,
    claimant: Option<BrokerId>,
) -> Change {
    let tier = &image.tier;
    if (tier.owner, tier.claimant) == (Some(owner), claimant) {
        return Ok(None);
    }
    let conflict = |message: &str| Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message));
    if tier.owner != expected {
        return conflict("Another broker has claimed the bucket in the meantime.");
    }
    if tier.restoring.is_some() {
        return conflict("A restore is in progress.");
    }
    if tier.is_read_only {
        return conflict("The cluster was restored read-only.");
    }
    if tier.owner.is_none()
        && let Some(reason) = brokers_without_bucket(image)
    {
        return Err(ApiError::new(ErrorCode::InvalidConfig, reason));
    }
    let is_same = tier.owner == Some(owner);
    if !is_same && tier.has_manifests() {
        return conflict("The cluster has committed data to another bucket.");
    }
    if is_same && tier.claimant.is_none() {
        return conflict("The claim has been confirmed in the meantime.");
    }
    if claimant.is_some() && tier.claimant.is_some_and(|id| image.brokers.is_active(id)) {
        return conflict("Another broker is claiming the bucket.");
    }
    Ok(Some(TierRecord::Owner { owner, claimant }))
}

/// The rules that tiered storage adds to other commands.
pub(crate) struct Tiering;

impl Feature for Tiering {
    fn check(&self, image: &MetadataImage, proposal: Proposal<'_>) -> Result<(), ApiError> {
        match proposal {
            Proposal::Registration(request) => check_registration(image, request),
            Proposal::TopicConfigs { proposed, existing } => {
                check_topic_configs(image, proposed, existing)
            }
            _ => Ok(()),
        }
    }

    fn observe(&self, image: &MetadataImage, _: Decided<'_>, out: &mut Vec<MetadataRecord>) {
        apply_disabling(image, out);
    }
}

/// Rejects enabling tiering for a topic unless every broker has a bucket.
fn check_topic_configs(
    image: &MetadataImage,
    proposed: &ConfigMap,
    existing: &ConfigMap,
) -> Result<(), ApiError> {
    let is_tiered = |map: &ConfigMap| map.get(REMOTE_STORAGE_ENABLE).is_some_and(|v| is_true(v));
    if !is_tiered(proposed) || is_tiered(existing) {
        return Ok(());
    }
    let message = if image.brokers.iter().any(|broker| broker.settings.has_bucket) {
        brokers_without_bucket(image).map(|reason| format!("{TIERING_DISABLED} {reason}"))
    } else {
        Some(TIERING_DISABLED.to_owned())
    };
    message.map_or(Ok(()), |message| Err(ApiError::new(ErrorCode::InvalidConfig, message)))
}

/// Empties the pointers of the topics whose tiering the config records in `out` disable. The new version makes all
/// their objects garbage, including those of uploads in progress.
fn apply_disabling(image: &MetadataImage, out: &mut Vec<MetadataRecord>) {
    let disabled = out.iter().filter_map(|record| match record {
        MetadataRecord::Config { resource, name, value }
            if resource.kind == ConfigResourceType::Topic
                && **name == *REMOTE_STORAGE_ENABLE
                && !value.as_deref().is_some_and(is_true) =>
        {
            image.topics.by_name(&resource.name).filter(|topic| image.is_tiered(&topic.name))
        }
        _ => None,
    });
    let partitions = disabled.flat_map(|topic| (0..topic.partition_count()).map(|n| (topic.id, n)));
    let records: Vec<_> = partitions
        .map(|partition| {
            let old = image.tier.pointer(partition);
            let pointer = ManifestPointer::empty(old.version + 1, old.start_offset);
            MetadataRecord::Tier(TierRecord::Pointer { partition, pointer })
        })
        .collect();
    out.extend(records);
}

/// Rejects a broker without a bucket while a topic is tiered. As a leader, it could not serve the remote records.
fn check_registration(image: &MetadataImage, request: &RegisterBroker) -> Result<(), ApiError> {
    if request.settings.has_bucket {
        return Ok(());
    }
    let Some(topic) = image.topics.iter().find(|topic| image.is_tiered(&topic.name)) else {
        return Ok(());
    };
    Err(ApiError::new(
        ErrorCode::InvalidRegistration,
        format!(
            "Topic {} is tiered, but tiered storage is disabled on broker {}. Set barnabas.tier.url \
             to the cluster's bucket, and do not set remote.log.storage.system.enable=false.",
            topic.name, request.broker_id
        ),
    ))
}

/// Returns a message if any registered broker, even a fenced one, has no bucket.
pub(super) fn brokers_without_bucket(image: &MetadataImage) -> Option<String> {
    let broker = image.brokers.iter().find(|broker| !broker.settings.has_bucket)?;
    Some(format!(
        "Broker {} has no barnabas.tier.url. Restart it with that config, or unregister it if it \
         was removed.",
        broker.id
    ))
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}
