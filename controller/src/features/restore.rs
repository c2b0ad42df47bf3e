//! Restore: recreates the metadata of a lost cluster. The broker that reads the backup decides on the contents.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol_codec::{ErrorCode, LeaderEpoch, Uuid};
use serde::{Deserialize, Serialize};

use super::mirror;
use crate::config_rules::{ConfigMap, ConfigRules};
use crate::error::ApiError;
use crate::features::mirror::image::{Mirror, MirrorRecord, MirrorTopic};
use crate::features::tier::brokers_without_bucket;
use crate::features::tier::image::{
    BucketOwner, IncompleteTransaction, ManifestPointer, PartitionId, TierRecord,
};
use crate::image::MetadataImage;
use crate::image::configs::ConfigResource;
use crate::image::leader_racks::{LEADER_RACKS, LeaderRacks};
use crate::image::record::MetadataRecord;
use crate::image::security::AccessControlEntry;
use crate::image::topics::PartitionRegistration;
use crate::state::create_partitions::auto_assigned_partitions;
use crate::state::create_topics::{check_name, new_partition};
use crate::state::limits::MetadataUsage;
use crate::state::random::SeededRandom;
use crate::state::{Decide, Decision, DecisionContext, Flags, acls, placement};

/// The changes of a [`Restore`] command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStep {
    /// Makes the cluster the owner of the bucket, and suspends uploads, backups and garbage collection.
    Begin {
        /// The key of the metadata backup. All attempts of a restore must use the same one.
        backup: Arc<str>,
        /// The deleted topics that may still have objects.
        deleted_topics: Vec<Uuid>,
    },
    /// Creates ACLs with new IDs. Those that a mirror has copied stay its own, so that it can revoke them.
    Acls(Vec<AccessControlEntry>),
    /// Creates paused mirrors. It precedes their topics.
    Mirrors { mirrors: Vec<Arc<Mirror>>, shared_producer_ids_end: i64 },
    /// Creates topics with their previous IDs, on the current brokers.
    Topics(Vec<RestoredTopic>),
    /// Makes transactions in restored partitions count as aborted.
    Transactions(Vec<(PartitionId, IncompleteTransaction)>),
    /// Records the credentials of these users and mechanisms as deleted, whether or not they exist.
    DeletedUsers(Vec<(Arc<str>, i8)>),
    /// Creates the last ACLs and ends the restore. These ACLs can revoke the permission to send further steps.
    Finish { acls: Vec<AccessControlEntry> },
    /// Deletes the restored topics and gives up the bucket, whose objects stay.
    Abort,
    /// Replaces the pointers of a cluster that has lost its bucket, and creates the topics and partitions that it lacks.
    /// The configs are added to those of an existing topic.
    Adopt {
        topics: Vec<RestoredTopic>,
        /// The transactions of these topics that count as aborted. Their leaders would otherwise commit them.
        incomplete: Vec<(PartitionId, IncompleteTransaction)>,
    },
    /// Makes such a cluster the owner again.
    Resume,
}

/// A topic from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTopic {
    pub name: Arc<str>,
    pub id: Uuid,
    pub configs: ConfigMap,
    pub replication_factor: i16,
    pub partitions: Vec<RestoredPartition>,
    /// `None` for an ordinary topic.
    pub mirror: Option<MirrorTopic>,
}

/// A partition of a [`RestoredTopic`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredPartition {
    /// Higher than any epoch of the previous cluster.
    pub leader_epoch: LeaderEpoch,
    pub pointer: Option<ManifestPointer>,
}

/// One atomic step of a restore. Repeating a step has no effect and succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The marker that fences the previous cluster, or `None` for a read-only restore.
    pub owner: Option<BucketOwner>,
    pub step: RestoreStep,
}

impl Decide for Restore {
    type Outcome = Result<(), ApiError>;

    fn flags(&self) -> Flags {
        let changes_access = matches!(self.step, RestoreStep::Acls(_) | RestoreStep::Finish { .. });
        Flags { changes_access, ..Flags::INTERNAL }
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        self.step == RestoreStep::Abort
    }

    /// Writes the records of a step, or none if it fails.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        let Self { owner, step } = self;
        let is_owner = image.tier.is_attached() && image.tier.confirmed_owner() == *owner;
        let is_running = is_owner && image.tier.restoring.is_some();
        let generations = image.tier.writing_owner().zip(*owner);
        let is_reclaiming = generations.is_some_and(|(old, new)| old.generation < new.generation);
        let result = match step {
            RestoreStep::Begin { backup, deleted_topics } => {
                begin(image, *owner, backup, deleted_topics, out)
            }
            RestoreStep::Mirrors { mirrors, shared_producer_ids_end } if is_running => {
                mirror::restore_mirrors(image, mirrors, *shared_producer_ids_end, out);
                Ok(())
            }
            RestoreStep::Acls(acls) if is_running || is_reclaiming => {
                create_acls(image, acls, context, out)
            }
            RestoreStep::Topics(topics) if is_running => create_topics(image, topics, context, out),
            RestoreStep::Transactions(transactions) if is_running => {
                let known =
                    transactions.iter().filter(|(id, _)| image.tier.pointers.contains_key(id));
                let records = known.map(|(id, txn)| TierRecord::IncompleteTransaction(*id, *txn));
                out.extend(records.map(MetadataRecord::Tier));
                Ok(())
            }
            RestoreStep::DeletedUsers(users) if is_running => {
                out.extend(users.iter().cloned().map(|(user, mechanism)| {
                    MetadataRecord::RemoveUserScramCredential { user, mechanism }
                }));
                Ok(())
            }
            RestoreStep::Finish { acls } if is_running => {
                let created = create_acls(image, acls, context, out);
                out.push(MetadataRecord::Tier(TierRecord::Restoring(None)));
                created
            }
            RestoreStep::Adopt { topics, incomplete } if is_reclaiming => {
                adopt(image, topics, incomplete, context, out)
            }
            RestoreStep::Resume if is_reclaiming => {
                let record = owner.map(|owner| TierRecord::Owner { owner, claimant: None });
                out.extend(record.map(MetadataRecord::Tier));
                Ok(())
            }
            RestoreStep::Finish { .. } | RestoreStep::Resume if is_owner => Ok(()),
            RestoreStep::Abort if is_running => {
                let restored = image.tier.restored_topics.iter().copied();
                let existing = restored.filter(|id| image.topics.by_id(id).is_some());
                out.extend(existing.map(|topic_id| MetadataRecord::RemoveTopic { topic_id }));
                out.push(MetadataRecord::Tier(TierRecord::RestoreAborted));
                Ok(())
            }
            RestoreStep::Abort if !image.tier.is_attached() => Ok(()),
            RestoreStep::Abort
            | RestoreStep::Adopt { .. }
            | RestoreStep::Resume
            | RestoreStep::Acls(_)
            | RestoreStep::Mirrors { .. }
            | RestoreStep::Topics(_)
            | RestoreStep::Transactions(_)
            | RestoreStep::DeletedUsers(_)
            | RestoreStep::Finish { .. } => Err(concurrent_restore()),
        };
        result.inspect_err(|_| out.clear())
    }
}

fn begin(
    image: &MetadataImage,
    owner: Option<BucketOwner>,
    backup: &Arc<str>,
    deleted_topics: &[Uuid],
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let tier = &image.tier;
    let is_retry = tier.restoring.as_ref() == Some(backup)
        && tier.is_read_only == owner.is_none()
        && tier.confirmed_owner() <= owner;
    if tier.is_attached() && !is_retry {
        return Err(concurrent_restore());
    }
    if let Some(reason) = brokers_without_bucket(image) {
        return Err(ApiError::new(ErrorCode::InvalidConfig, reason));
    }
    out.push(MetadataRecord::Tier(
        owner.map_or(TierRecord::ReadOnly, |owner| TierRecord::Owner { owner, claimant: None }),
    ));
    out.push(MetadataRecord::Tier(TierRecord::Restoring(Some(backup.clone()))));
    let deleted = |id: &Uuid| TierRecord::DeletedTopic { topic_id: *id, is_empty: false };
    out.extend(deleted_topics.iter().map(deleted).map(MetadataRecord::Tier));
    Ok(())
}

fn create_acls(
    image: &MetadataImage,
    entries: &[AccessControlEntry],
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let bindings: Vec<_> = entries.iter().map(|entry| entry.binding.clone()).collect();
    let results = acls::create(image, &bindings, context, out);
    let origins: BTreeMap<_, _> = entries.iter().map(|it| (&it.binding, &it.origin)).collect();
    for record in out {
        if let MetadataRecord::AccessControlEntry(entry) = record {
            entry.origin = origins.get(&entry.binding).and_then(|origin| Option::clone(origin));
        }
    }
    results.into_iter().collect()
}

/// Skips the topics that an earlier attempt created, including those that an operator has deleted since.
fn create_topics(
    image: &MetadataImage,
    topics: &[RestoredTopic],
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let mut random = SeededRandom::new(context.seed);
    let mut usage = MetadataUsage::new(image, context);
    for topic in topics {
        if image.topics.by_id(&topic.id).is_none() && !image.topics.was_deleted(&topic.id) {
            let before = out.len();
            create_topic(image, topic, &mut random, out)?;
            usage.try_add(&out[before..])?;
            if image.tier.restoring.is_some() {
                out.push(MetadataRecord::Tier(TierRecord::RestoredTopic(topic.id)));
            }
        }
    }
    Ok(())
}

/// Skips the partitions that already have their new leader epoch.
fn adopt(
    image: &MetadataImage,
    topics: &[RestoredTopic],
    incomplete: &[(PartitionId, IncompleteTransaction)],
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    if let Some(reason) = brokers_without_bucket(image) {
        return Err(ApiError::new(ErrorCode::InvalidConfig, reason));
    }
    create_topics(image, topics, context, out)?;
    let mut random = SeededRandom::new(context.seed);
    for RestoredTopic { name, id, configs, partitions, .. } in topics {
        let Some(topic) = image.topics.by_id(id) else { continue };
        out.extend(config_records(name, configs));
        let mut states: Vec<_> =
            topic.partitions().map(|it| PartitionRegistration::clone(it)).collect();
        let missing = partitions.len().saturating_sub(states.len());
        if let Some(first) = states.first().filter(|_| missing > 0) {
            let replicas = first.replicas.len().saturating_sub(first.removing_replicas.len());
            states.extend(auto_assigned_partitions(image, name, missing, replicas, &mut random)?);
        }
        for ((partition_id, new), mut registration) in (0..).zip(partitions).zip(states) {
            if registration.leader_epoch >= new.leader_epoch {
                continue;
            }
            // The new epoch makes each replica compare its log with the pointer.
            registration.leader_epoch = new.leader_epoch;
            registration.partition_epoch += 1;
            out.push(MetadataRecord::Partition { topic_id: *id, partition_id, registration });
            let partition = (*id, partition_id);
            let old = image.tier.pointer(partition);
            out.extend(new.pointer.map(|pointer| {
                let version = pointer.version.max(old.version);
                let pointer = ManifestPointer { version, ..pointer.starting_at(old.start_offset) };
                MetadataRecord::Tier(TierRecord::Pointer { partition, pointer })
            }));
        }
    }
    let known = incomplete.iter().filter(|((id, _), _)| !image.topics.was_deleted(id));
    let records = known.map(|(id, txn)| TierRecord::IncompleteTransaction(*id, *txn));
    out.extend(records.map(MetadataRecord::Tier));
    Ok(())
}

fn config_records(topic: &Arc<str>, configs: &ConfigMap) -> impl Iterator<Item = MetadataRecord> {
    configs.iter().map(|(key, value)| MetadataRecord::Config {
        resource: ConfigResource::topic(topic.clone()),
        name: key.clone(),
        value: Some(value.clone()),
    })
}

/// Creates a topic with a given ID and given leader epochs. Its configs are not validated, because the target of a
/// schedule topic may be restored later or have been deleted before the backup.
pub(super) fn create_topic(
    image: &MetadataImage,
    topic: &RestoredTopic,
    random: &mut SeededRandom,
    out: &mut Vec<MetadataRecord>,
) -> Result<(), ApiError> {
    let RestoredTopic { name, id: topic_id, configs, replication_factor, partitions, mirror } =
        topic;
    check_name(image, name)?;
    let unplaced = |reason: String| {
        let message = format!("The replicas of topic {name} cannot be assigned: {reason}");
        ApiError::new(ErrorCode::InvalidReplicationFactor, message)
    };
    let racks = LeaderRacks::of_value(configs.get(LEADER_RACKS));
    let assignments = placement::assign_replicas(
        &image.brokers,
        partitions.len(),
        *replication_factor,
        racks,
        random,
    )
    .map_err(|error| unplaced(error.to_string()))?;
    let topic_id = *topic_id;
    out.push(MetadataRecord::Topic { name: name.clone(), topic_id });
    if let Some(state) = mirror {
        image.mirrors.get(&state.mirror).ok_or_else(concurrent_restore)?;
        out.push(MetadataRecord::Mirror(MirrorRecord::Topic(topic_id, state.clone())));
    }
    out.extend(config_records(name, configs));
    for ((partition_id, partition), replicas) in (0..).zip(partitions).zip(assignments) {
        let mut registration = new_partition(image, replicas)
            .ok_or_else(|| unplaced("All brokers are currently fenced.".to_owned()))?;
        registration.leader_epoch = partition.leader_epoch;
        out.push(MetadataRecord::Partition { topic_id, partition_id, registration });
        out.extend(partition.pointer.map(|pointer| {
            // The markers after the end offset are lost, and the first leader writes new ones.
            let pointer = ManifestPointer { markers_end: None, ..pointer };
            MetadataRecord::Tier(TierRecord::Pointer {
                partition: (topic_id, partition_id),
                pointer,
            })
        }));
    }
    Ok(())
}

fn concurrent_restore() -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, "Another restore has changed this cluster meanwhile.")
}
