//! Decides which topics and offsets a restore creates, and reports the losses. These functions perform no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_client::json_api::tier::{
    GroupOffsets, LostOffsets, RestoreReport, TopicOffsets, TopicReport,
};
use controller::MetadataImage;
use controller::command::{RestoredPartition, RestoredTopic};
use controller::config_rules::ConfigMap;
use controller::features::mirror::image::MirrorTopic;
use controller::features::tier::image::{LEADER_EPOCH_GAP, ManifestPointer, PartitionId};
use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::topics::TopicImage;
use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::LeaderEpoch;

use crate::error::{RestoreError, abbreviated};
use crate::format::TopicDefaults;
use crate::source::{Backup, Manifests};

/// The topic configs that name brokers of the lost cluster.
const BROKER_LIST_KEYS: [&str; 2] =
    ["follower.replication.throttled.replicas", "leader.replication.throttled.replicas"];

const NOTES: [&str; 3] = [
    "Records that were not uploaded are lost, and so are changes after the backups. New records reuse their offsets.",
    "Transactions are not atomic across partitions, or between records and committed offsets.",
    "Transactional IDs and delegation tokens are not restored. Share groups resume at their first unfinished record.",
];

/// The inputs of a plan.
pub(crate) struct Inputs<'a> {
    pub(crate) backup: &'a Backup,
    pub(crate) manifests: &'a Manifests,
    /// The metadata of the new cluster.
    pub(crate) current: &'a MetadataImage,
    /// The defaults that apply in the new cluster once its dynamic configs are restored.
    pub(crate) topic_defaults: &'a TopicDefaults,
    /// The generation of the new cluster's marker.
    pub(crate) generation: u64,
}

/// The topics and offsets to create.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) topics: Vec<RestoredTopic>,
    pub(crate) groups: Vec<GroupOffsets>,
    pub(crate) report: RestoreReport,
}

/// Rejects a cluster in which the name of a topic from the backup belongs to another topic.
pub(crate) fn check_conflicts(
    backup: &Backup,
    current: &MetadataImage,
) -> Result<(), RestoreError> {
    check_names(topics_to_restore(backup, current), current)
}

/// Like [`check_conflicts`], for these topics of a backup.
pub(crate) fn check_names<'a>(
    topics: impl Iterator<Item = &'a TopicImage>,
    current: &MetadataImage,
) -> Result<(), RestoreError> {
    let conflict = |topic: &TopicImage| {
        let same = current.topics.by_name(&topic.name).map(|existing| &existing.name);
        let name = same.or_else(|| current.topics.colliding(&topic.name))?;
        current.topics.by_id(&topic.id).is_none().then(|| name.to_string())
    };
    let names: Vec<String> = topics.filter_map(conflict).collect();
    if names.is_empty() { Ok(()) } else { Err(RestoreError::Conflicts(abbreviated(names))) }
}

/// Each generation skips a gap of its own, because a cluster can be lost before its first backup.
fn generations_since(backup: &Backup, generation: u64) -> i64 {
    i64::try_from(generation.saturating_sub(backup.key.generation)).unwrap_or(i64::MAX).max(1)
}

/// Omits the topics that an earlier attempt restored and that an operator has deleted since.
fn topics_to_restore<'a>(
    backup: &'a Backup,
    current: &'a MetadataImage,
) -> impl Iterator<Item = &'a TopicImage> {
    let topics = backup.image.topics.iter().map(|topic| &**topic);
    topics.filter(|topic| {
        !is_coordinator_topic(&topic.name) && !current.topics.was_deleted(&topic.id)
    })
}

impl Inputs<'_> {
    /// Computes the plan.
    pub(crate) fn plan(&self) -> Result<Plan, RestoreError> {
        let Self { backup, current, .. } = *self;
        let time = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
        let mut report = RestoreReport {
            backup: backup.key.to_string(),
            backup_time_ms: time(backup.key.time_ms),
            offsets_time_ms: backup.offsets_time_ms.map(time),
            acls: backup.image.acls.iter().count(),
            users: backup.image.scram.iter().map(|it| &it.user).collect::<BTreeSet<_>>().len(),
            quotas: backup.image.client_quotas.iter().count(),
            notes: NOTES.map(str::to_owned).into(),
            ..RestoreReport::default()
        };
        let mut known_ends = backup.high_watermarks.clone();
        let groups = self.groups(&mut known_ends, &mut report);
        let mut topics = Vec::new();
        for topic in topics_to_restore(backup, current) {
            topics.push(self.topic(topic, &mut report)?);
            for partition in 0..topic.partition_count() {
                let id = (topic.id, partition);
                let start_offset = self.pointer(id).unwrap_or_default().end_offset.0;
                if let Some(&end_offset) = known_ends.get(&id).filter(|end| **end > start_offset) {
                    let topic = topic.name.to_string();
                    report.lost.push(LostOffsets { topic, partition, start_offset, end_offset });
                }
            }
        }
        report.warnings = self.warnings();
        Ok(Plan { topics, groups, report })
    }

    /// Returns the pointer that the partition has after the restore.
    fn pointer(&self, id: PartitionId) -> Option<ManifestPointer> {
        if self.current.topics.by_id(&id.0).is_some() {
            return self.current.tier.pointers.get(&id).copied();
        }
        self.manifests.newer.get(&id).or_else(|| self.backup.image.tier.pointers.get(&id)).copied()
    }

    fn topic(
        &self,
        topic: &TopicImage,
        report: &mut RestoreReport,
    ) -> Result<RestoredTopic, RestoreError> {
        let gap = LEADER_EPOCH_GAP.saturating_mul(generations_since(self.backup, self.generation));
        let mut partitions = Vec::new();
        for (index, partition) in topic.numbered_partitions() {
            let epoch = i32::try_from(gap.saturating_add(partition.leader_epoch.0.into()));
            let epoch = epoch.map_err(|_| {
                RestoreError::Internal(format!("topic {} has no unused leader epoch", topic.name))
            })?;
            let pointer = self.pointer((topic.id, index));
            partitions.push(RestoredPartition { leader_epoch: LeaderEpoch(epoch), pointer });
        }
        let previous = replication_factor(topic);
        let factor = new_replication_factor(topic, self.current);
        report.topics.push(TopicReport {
            name: topic.name.to_string(),
            is_tiered: self.backup.image.is_tiered(&topic.name),
            is_schedule: self.backup.image.is_schedule(&topic.name),
            feature: owning_feature(self.backup, topic).map(str::to_owned),
            partitions: partitions.len(),
            replication_factor: factor,
            previous_replication_factor: previous,
        });
        let mut configs: ConfigMap =
            self.changed_defaults().map(|(key, value)| (key.into(), value.into())).collect();
        configs.extend(own_configs(&self.backup.image, topic));
        Ok(RestoredTopic {
            name: topic.name.clone(),
            id: topic.id,
            configs,
            replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
            partitions,
            mirror: mirror_state(self.backup, topic),
        })
    }

    /// Returns the defaults of the lost cluster that differ from those of the new one.
    fn changed_defaults(&self) -> impl Iterator<Item = (&str, &str)> {
        let previous = self.backup.topic_defaults.iter();
        let changed = previous.filter(|(key, value)| self.topic_defaults.get(*key) != Some(*value));
        changed.map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Returns the offsets to commit, and raises `known_ends` to the offsets that the groups had reached.
    fn groups(
        &self,
        known_ends: &mut BTreeMap<PartitionId, i64>,
        report: &mut RestoreReport,
    ) -> Vec<GroupOffsets> {
        let restored: BTreeMap<&str, &TopicImage> =
            topics_to_restore(self.backup, self.current).map(|it| (&*it.name, it)).collect();
        let mut groups = Vec::new();
        let mut clamped = BTreeSet::new();
        for GroupOffsets { group, is_share, topics: committed } in &self.backup.groups {
            let mut topics = Vec::new();
            for TopicOffsets { topic: name, topic_id, partitions, first_new_partition } in committed
            {
                // The offsets may be newer than the metadata, and belong to a recreated topic.
                let topic = restored.get(name.as_str());
                let Some(topic) = topic.filter(|it| topic_id.is_zero() || it.id == *topic_id)
                else {
                    continue;
                };
                let mut partitions = partitions.clone();
                partitions.retain(|(index, ..)| topic.partition(*index).is_some());
                let indexes: BTreeSet<i32> = partitions.iter().map(|it| it.0).collect();
                let added = first_new_partition.unwrap_or(i32::MAX)..topic.partition_count();
                for index in added.filter(|index| !indexes.contains(index)) {
                    let start = self.pointer((topic.id, index)).unwrap_or_default().start_offset;
                    partitions.push((index, start.0, String::new()));
                }
                for (index, offset, _) in &mut partitions {
                    let known = known_ends.entry((topic.id, *index)).or_default();
                    *known = (*known).max(*offset);
                    let pointer = self.pointer((topic.id, *index)).unwrap_or_default();
                    let start = pointer.start_offset.0;
                    let end = pointer.end_offset.0;
                    // If the bucket lacks the oldest segments, `auto.offset.reset` could skip the others too.
                    let previous_start =
                        self.backup.image.tier.pointer((topic.id, *index)).start_offset;
                    if (previous_start.0..start).contains(offset) {
                        *offset = start;
                    }
                    if *offset > end {
                        *offset = end;
                        clamped.insert(group.clone());
                    }
                }
                if !partitions.is_empty() {
                    topics.push(TopicOffsets {
                        topic: name.clone(),
                        topic_id: topic.id,
                        partitions,
                        first_new_partition: first_new_partition.map(|_| topic.partition_count()),
                    });
                }
            }
            if !topics.is_empty() {
                groups.push(GroupOffsets { group: group.clone(), is_share: *is_share, topics });
            }
        }
        let count = groups.iter().map(|it| &it.group).collect::<BTreeSet<_>>().len();
        report.groups = count;
        report.clamped_groups = clamped.into_iter().collect();
        groups
    }

    fn warnings(&self) -> Vec<String> {
        let image = &self.backup.image;
        let mut warnings = Vec::new();
        for (key, value) in self.changed_defaults() {
            warnings.push(format!(
                "The lost cluster had the default {key}={value}, and this cluster has another. The value is set on \
                 each restored topic that used the default."
            ));
        }
        warnings.extend(manifest_warnings(self.manifests));
        let mut list = |text: &str, names| warnings.extend(list_warning(text, names));
        list(
            "These mirrors are paused, and the topics that they were copying are marked as failed",
            image.mirrors.by_name.keys().map(ToString::to_string).collect(),
        );
        let resources = image.configs.iter().map(|(resource, _)| resource);
        let brokers =
            resources.filter(|it| it.kind == ConfigResourceType::Broker && !it.name.is_empty());
        list(
            "The dynamic configs of individual brokers are not restored. These brokers had some",
            brokers.map(|resource| resource.name.to_string()).collect(),
        );
        let replaced = image.scram.iter().filter(|old| {
            self.current.scram.get(&old.user, old.mechanism).is_some_and(|new| new != *old)
        });
        let replaced: BTreeSet<String> = replaced.map(|old| old.user.to_string()).collect();
        list(
            "These users already exist in this cluster and keep their current passwords",
            replaced.into_iter().collect(),
        );
        warnings
    }
}

/// Returns the warnings about objects that are missing or stay unused.
pub(crate) fn manifest_warnings(manifests: &Manifests) -> impl Iterator<Item = String> {
    let lists = [
        (
            "These manifests cannot be read, so their partitions may lack records",
            &manifests.unreadable,
        ),
        (
            "The bucket lacks objects of these partitions, so their newest complete state is used. If the bucket is \
             still being copied, wait for the copy, because the restored cluster deletes the objects that it does not use",
            &manifests.incomplete,
        ),
        (
            "These partitions have segments that cannot be used, and their records are given up",
            &manifests.unusable,
        ),
    ];
    lists.into_iter().filter_map(|(text, names)| list_warning(text, names.clone()))
}

/// Returns the state of a restored mirror topic. A topic to which the restore has to write becomes an ordinary one.
fn mirror_state(backup: &Backup, topic: &TopicImage) -> Option<MirrorTopic> {
    let is_written =
        backup.image.is_schedule(&topic.name) || owning_feature(backup, topic).is_some();
    backup.image.mirrors.restored(&topic.id).filter(|_| !is_written)
}

fn owning_feature(backup: &Backup, topic: &TopicImage) -> Option<&'static str> {
    let feature = backup.feature_topics.iter().find(|feature| feature.topic() == &*topic.name)?;
    Some(feature.description())
}

/// Returns the configs that are set on a topic of `image`, except for those that name brokers.
pub(crate) fn own_configs<'a>(
    image: &'a MetadataImage,
    topic: &TopicImage,
) -> impl Iterator<Item = (Arc<str>, Arc<str>)> + use<'a> {
    let own = image.configs.get(&ConfigResource::topic(topic.name.clone())).into_iter().flatten();
    let kept = own.filter(|(key, _)| !BROKER_LIST_KEYS.contains(&&***key));
    kept.map(|(key, value)| (key.clone(), value.clone()))
}

/// Returns the replication factor that a topic of a backup has in the cluster `current` once it is restored.
pub(crate) fn new_replication_factor(topic: &TopicImage, current: &MetadataImage) -> usize {
    let brokers = &current.brokers;
    let usable = brokers.unfenced().filter(|it| brokers.accepts_replicas(it.id)).count();
    let restored = current.topics.by_id(&topic.id);
    restored.map_or(replication_factor(topic).min(usable.max(1)), |it| replication_factor(it))
}

/// Returns the highest number of replicas that a partition has once its reassignment is complete.
fn replication_factor(topic: &TopicImage) -> usize {
    let counts =
        topic.partitions().map(|it| it.replicas.len().saturating_sub(it.removing_replicas.len()));
    counts.max().unwrap_or(1).max(1)
}

/// Returns a sentence that lists `names` after `text`, or `None` if there are none.
pub(crate) fn list_warning(text: &str, names: Vec<String>) -> Option<String> {
    (!names.is_empty()).then(|| format!("{text}: {}.", abbreviated(names).join(", ")))
}

#[cfg(test)]
mod tests;
