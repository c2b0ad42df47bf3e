//! Gives the bucket back to a cluster that has lost it, and keeps that cluster's topics, groups and local records.
//!
//! A cluster whose metadata was rolled back takes its tiered topics from the newer backup. A cluster that was fenced keeps
//! its own, and gives up the uploads of the other cluster. In both cases it writes the marker of a new generation, which
//! fences this cluster too until the last step. A failed attempt can therefore simply be repeated.

use std::sync::Arc;

use broker_client::json_api::tier::{RestoreMode, RestoreReport, RestoreRequest, TopicReport};
use broker_component::TopicBackup;
use broker_tier::owner::{OwnerState, read_markers, take_over};
use bytes::Bytes;
use controller::MetadataImage;
use controller::acl::{LITERAL, RESOURCE_TYPES, WILDCARD, code_name};
use controller::command::{RestoreStep, RestoredPartition, RestoredTopic};
use controller::config_rules::ConfigMap;
use controller::features::tier::image::{
    BucketOwner, IncompleteTransaction, LEADER_EPOCH_GAP, ManifestPointer, PartitionId,
};
use controller::image::security::AccessControlEntry;
use controller::image::topics::TopicImage;
use protocol_codec::LeaderEpoch;

use super::{batches, check_owner_stopped, checks_owner, submit};
use crate::error::RestoreError;
use crate::node::Node;
use crate::plan::{self, list_warning, manifest_warnings};
use crate::source::{Backup, Manifests, Rules, read_backup, read_manifests_of};
use crate::{access, feature_topics, transactions};

/// The prefixes of the configs that an existing topic takes from the newer backup. Old values could delete its records.
const CONFIG_PREFIXES: [&str; 4] = ["remote.", "retention.", "local.retention.", "cleanup.policy"];

const NOTE: &str =
    "Committed offsets, topics that are not tiered and the remaining metadata stay as they are.";

struct Plan {
    topics: Vec<RestoredTopic>,
    /// The transactions to abort.
    incomplete: Vec<(PartitionId, IncompleteTransaction)>,
    /// The ACLs of the topics to create.
    acls: Vec<AccessControlEntry>,
    manifests: Manifests,
    /// The features whose data the adopted records may depend on, with their backups.
    features: Vec<(Arc<dyn TopicBackup>, Bytes)>,
    report: RestoreReport,
}

/// Restores the tiered topics of this cluster, or only computes the report for a dry run.
///
/// # Errors
/// [`RestoreError::Incomplete`] if the bucket or the cluster may have been changed.
pub(super) async fn restore(
    node: &Node<'_>,
    request: &RestoreRequest,
    dry_run: bool,
) -> Result<RestoreReport, RestoreError> {
    if request.mode == RestoreMode::ReadOnly {
        return Err(RestoreError::Internal(
            "--reclaim cannot be combined with --read-only".to_owned(),
        ));
    }
    let tier = node.tier;
    tier.refresh_owner().await?;
    let state = tier.owner_state();
    let has_lost_bucket = matches!(state, OwnerState::Fenced { .. } | OwnerState::RolledBack(_));
    let previous = tier.image().tier.writing_owner().filter(|_| has_lost_bucket);
    let previous = previous.ok_or(RestoreError::NothingToReclaim { state: state.to_string() })?;
    let backup = read_backup(tier.bucket(), &node.features, None).await?;
    let preview = plan(node, &backup, request, previous, 1).await?;
    if checks_owner(request) {
        check_owner_stopped(tier, &backup).await?;
    }
    if dry_run {
        return Ok(preview.report);
    }
    let result = execute(node, request, previous).await;
    result.map_err(|error| RestoreError::Incomplete(Box::new(error)))
}

async fn execute(
    node: &Node<'_>,
    request: &RestoreRequest,
    previous: BucketOwner,
) -> Result<RestoreReport, RestoreError> {
    let tier = node.tier;
    let owner = take_over(tier.bucket(), tier.random_uuid()).await?;
    let backup = read_backup(tier.bucket(), &node.features, None).await?;
    let generations = owner.generation.saturating_sub(previous.generation);
    let Plan { topics, incomplete, acls, manifests, features, report } =
        plan(node, &backup, request, previous, generations).await?;
    manifests.store(tier.bucket()).await?;
    access::restore_acls(tier.controller(), Some(owner), &acls).await?;
    for (feature, data) in features {
        let description = feature.description();
        let merged = feature.merge(data).await;
        merged.map_err(|reason| RestoreError::FeatureTopic { description, reason })?;
    }
    for topics in batches(topics) {
        let mut incomplete = incomplete.clone();
        incomplete.retain(|((id, _), _)| topics.iter().any(|topic| topic.id == *id));
        submit(tier, Some(owner), RestoreStep::Adopt { topics, incomplete }).await?;
    }
    if read_markers(tier.bucket()).await?.last() != Some(&owner) {
        return Err(RestoreError::TakenOver { url: tier.bucket().url().to_owned() });
    }
    submit(tier, Some(owner), RestoreStep::Resume).await?;
    Ok(report)
}

/// `generations` is the distance between the generation of `previous` and the new one.
async fn plan(
    node: &Node<'_>,
    backup: &Backup,
    request: &RestoreRequest,
    previous: BucketOwner,
    generations: u64,
) -> Result<Plan, RestoreError> {
    let tier = node.tier;
    let current = &*tier.image();
    let is_newer = backup.key.generation == previous.generation
        && backup.key.position() > current.tier.announced_backup;
    let mut adopted = tiered_topics(&backup.image);
    adopted.retain(|topic| is_newer && !current.topics.was_deleted(&topic.id));
    plan::check_names(adopted.iter().copied(), current)?;
    let mut kept = tiered_topics(current);
    kept.retain(|topic| adopted.iter().all(|other| other.id != topic.id));

    let rules = Rules { new_manifest: Some(tier.random()), keeps_end_offsets: false };
    let mut manifests = read_manifests_of(tier.bucket(), &backup.image, &adopted, rules).await?;
    let rules = Rules { keeps_end_offsets: true, ..rules };
    manifests.extend(read_manifests_of(tier.bucket(), current, &kept, rules).await?);
    let manifests = manifests.check_usable(request.discard_segments)?;

    let gap = LEADER_EPOCH_GAP.saturating_mul(i64::try_from(generations).unwrap_or(i64::MAX));
    let mut planner = Planner { current, manifests: &manifests, gap, replaced: Vec::new() };
    let mut topics = Vec::new();
    for (source, list) in [(&backup.image, &adopted), (current, &kept)] {
        for topic in list {
            topics.push(planner.topic(source, topic)?);
        }
    }
    let mut warnings: Vec<String> = manifest_warnings(&manifests).collect();
    warnings.extend(list_warning(
        "These partitions continue with the records in the bucket. If this cluster has accepted other records since its \
         metadata was rolled back, all of them are lost, so copy them first",
        planner.replaced,
    ));
    let extended = with_new_uploads(current, &topics);
    let incomplete =
        transactions::find_incomplete(node, &backup.image, &extended, &manifests, &mut warnings)
            .await?;
    adopted.retain(|topic| current.topics.by_id(&topic.id).is_none());
    let mut acls = access::acls(&backup.image, false);
    acls.retain(|acl| adopted.iter().any(|topic| applies_to(acl, &topic.name)));
    let mut report = RestoreReport {
        backup: backup.key.to_string(),
        backup_time_ms: i64::try_from(backup.key.time_ms).unwrap_or(i64::MAX),
        topics: topics.iter().map(topic_report).collect(),
        acls: acls.len(),
        warnings,
        notes: vec![NOTE.to_owned()],
        ..RestoreReport::default()
    };
    let mut features = Vec::new();
    for feature in backup.feature_topics.iter().filter(|_| is_newer) {
        let found = feature_topics::read(tier.bucket(), backup, &**feature, &mut report).await?;
        features.extend(found.map(|(data, _)| (Arc::clone(feature), data)));
    }
    Ok(Plan { topics, incomplete, acls, manifests, features, report })
}

/// Keeps only the pointers that end later than in `current`. Omits mirror topics, which copy the rest of a transaction from
/// their source.
fn with_new_uploads(current: &MetadataImage, topics: &[RestoredTopic]) -> Vec<RestoredTopic> {
    let mut topics = topics.to_vec();
    topics.retain(|topic| current.mirrors.read_only(&topic.id).is_none());
    for topic in &mut topics {
        for (index, partition) in (0..).zip(&mut topic.partitions) {
            let uploaded = current.tier.pointer((topic.id, index)).end_offset;
            partition.pointer = partition.pointer.filter(|it| it.end_offset > uploaded);
        }
    }
    topics
}

fn tiered_topics(image: &MetadataImage) -> Vec<&TopicImage> {
    image.topics.iter().filter(|topic| image.is_tiered(&topic.name)).map(|it| &**it).collect()
}

fn applies_to(AccessControlEntry { binding, .. }: &AccessControlEntry, topic: &str) -> bool {
    let name = &*binding.resource_name;
    let is_match = match binding.pattern_type {
        LITERAL => name == topic || name == WILDCARD,
        _ => topic.starts_with(name),
    };
    is_match && code_name(RESOURCE_TYPES, binding.resource_type) == "TOPIC"
}

fn topic_report(topic: &RestoredTopic) -> TopicReport {
    let replication_factor = usize::try_from(topic.replication_factor).unwrap_or(0);
    TopicReport {
        name: topic.name.to_string(),
        is_tiered: true,
        is_schedule: false,
        feature: None,
        partitions: topic.partitions.len(),
        replication_factor,
        previous_replication_factor: replication_factor,
    }
}

struct Planner<'a> {
    current: &'a MetadataImage,
    manifests: &'a Manifests,
    /// The number of leader epochs to skip.
    gap: i64,
    /// The name and the first offset of each partition whose local records give way to those in the bucket.
    replaced: Vec<String>,
}

impl Planner<'_> {
    /// Returns the new state of a topic of `source`, which is the backup or the current metadata.
    fn topic(
        &mut self,
        source: &MetadataImage,
        topic: &TopicImage,
    ) -> Result<RestoredTopic, RestoreError> {
        let existing = self.current.topics.by_id(&topic.id).map(|it| &**it);
        let count = existing.map_or(0, TopicImage::partition_count).max(topic.partition_count());
        let mut partitions = Vec::new();
        for index in 0..count {
            let states = existing.into_iter().chain([topic]).filter_map(|it| it.partition(index));
            let epoch = states.map(|state| i64::from(state.leader_epoch.0)).max().unwrap_or(0);
            let epoch = i32::try_from(epoch.saturating_add(self.gap)).map_err(|_| {
                RestoreError::Internal(format!("topic {} has no unused leader epoch", topic.name))
            })?;
            let id = (topic.id, index);
            let pointer = self.manifests.newer.get(&id).or(source.tier.pointers.get(&id)).copied();
            let uploaded = self.current.tier.pointer(id).end_offset;
            let is_local = existing.is_some_and(|it| it.partition(index).is_some());
            let pointer = pointer.map(|pointer| {
                if !is_local || pointer.end_offset <= uploaded {
                    return pointer;
                }
                self.replaced.push(format!("{}-{index} from offset {uploaded}", topic.name));
                // Both histories can have used the same leader epochs, so a replica cannot detect that its records differ.
                ManifestPointer { min_local_offset: pointer.end_offset, ..pointer }
            });
            partitions.push(RestoredPartition { leader_epoch: LeaderEpoch(epoch), pointer });
        }
        let mut configs: ConfigMap = plan::own_configs(source, topic).collect();
        configs.retain(|key, _| {
            existing.is_none() || CONFIG_PREFIXES.iter().any(|it| key.starts_with(it))
        });
        let factor = plan::new_replication_factor(topic, self.current);
        Ok(RestoredTopic {
            name: topic.name.clone(),
            id: topic.id,
            configs,
            replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
            partitions,
            mirror: None,
        })
    }
}
