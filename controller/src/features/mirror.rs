//! Cluster mirroring: the definitions of mirrors, the creation of their topics, and the changes that clients must not
//! make to those topics. [`lifecycle`] has the changes to existing mirror topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_common::internal_topics::is_coordinator_topic;
use protocol_codec::{ErrorCode, LeaderEpoch, Uuid};

use self::commands::{ChangeMirrors, MirrorChange, NewMirrorTopic, ValidateMirrors};
use super::restore;
use crate::acl::AclBinding;
use crate::config_rules::ConfigRules;
use crate::error::ApiError;
use crate::features::mirror::image::{
    DeleteRetention, Mirror, MirrorRecord, MirrorState, MirrorTopic, is_local_config,
};
use crate::features::restore::{RestoredPartition, RestoredTopic};
use crate::image::MetadataImage;
use crate::image::configs::ConfigResourceType;
use crate::image::record::MetadataRecord;
use crate::image::security::AccessControlEntry;
use crate::image::topics::TopicImage;
use crate::state::create_topics::{check_configs, unused_topic_id};
use crate::state::limits::MetadataUsage;
use crate::state::random::{RESERVED_IDS, SeededRandom};
use crate::state::schedule::SCHEDULE_TARGET;
use crate::state::{
    Decide, Decided, Decision, DecisionContext, Feature, Flags, Proposal, topic_name,
};

pub(crate) mod commands;
pub mod image;
mod lifecycle;

/// The highest leader epoch that a source may have. The remaining epochs are left for elections and restores.
const SOURCE_EPOCH_MAX: i32 = 1 << 30;

/// The inputs and the records of one change.
struct ChangeDecision<'a> {
    /// Includes the earlier changes of the command.
    image: &'a MetadataImage,
    context: &'a DecisionContext<'a>,
    random: &'a mut SeededRandom,
    out: Vec<MetadataRecord>,
}

impl Decide for ChangeMirrors {
    type Outcome = Vec<Result<(), ApiError>>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn may_use_reserve(&self, _: &dyn ConfigRules) -> bool {
        !self.0.iter().any(|change| matches!(change, MirrorChange::CreateTopic(_)))
    }

    /// Returns one result per change. A failed change writes no record.
    fn decide(&self, Decision { image, context, out, .. }: Decision<'_>) -> Self::Outcome {
        decide_changes(&self.0, image, context, out)
    }
}

impl Decide for ValidateMirrors {
    type Outcome = Vec<Result<(), ApiError>>;

    fn flags(&self) -> Flags {
        Flags::INTERNAL
    }

    fn decide(&self, Decision { image, context, .. }: Decision<'_>) -> Self::Outcome {
        decide_changes(&self.0, image, context, &mut Vec::new())
    }
}

fn decide_changes(
    changes: &[MirrorChange],
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    out: &mut Vec<MetadataRecord>,
) -> Vec<Result<(), ApiError>> {
    let mut image = image.clone();
    let mut random = SeededRandom::new(context.seed);
    let mut results = Vec::with_capacity(changes.len());
    for change in changes {
        let decision =
            ChangeDecision { image: &image, context, random: &mut random, out: Vec::new() };
        let records = decision.records(change);
        results.push(records.and_then(|records| {
            // A record that contradicts the image also fails the proposal, so no partial change is committed.
            let replayed = records.iter().try_for_each(|record| image.replay(record));
            out.extend(records);
            replayed
                .map_err(|error| ApiError::new(ErrorCode::UnknownServerError, error.to_string()))
        }));
    }
    results
}

impl ChangeDecision<'_> {
    fn records(mut self, change: &MirrorChange) -> Result<Vec<MetadataRecord>, ApiError> {
        match change {
            MirrorChange::SetMirror { expected, mirror } => {
                self.set_mirror(expected.as_ref(), mirror)
            }
            MirrorChange::DeleteMirror(name) => self.delete_mirror(name),
            MirrorChange::AddAcls { mirror, acls } => self.add_acls(mirror, acls),
            MirrorChange::RemoveAcls { mirror, ids } => self.remove_acls(mirror, ids),
            MirrorChange::CreateTopic(topic) => self.create_topic(topic),
            MirrorChange::Block(request) => self.block(request),
            MirrorChange::Truncate(request) => self.truncate(request),
            MirrorChange::Topic { topic_id, state_epoch, change } => {
                self.change_topic(*topic_id, *state_epoch, change)
            }
            MirrorChange::RaiseEpoch { partition, source_epoch } => {
                self.raise_epoch(*partition, *source_epoch)
            }
            MirrorChange::Report { partition, leader_epoch, report } => {
                self.report(*partition, *leader_epoch, report)
            }
        }?;
        Ok(self.out)
    }

    fn write(&mut self, record: MirrorRecord) {
        self.out.push(MetadataRecord::Mirror(record));
    }

    fn set_mirror(
        &mut self,
        expected: Option<&Arc<Mirror>>,
        mirror: &Arc<Mirror>,
    ) -> Result<(), ApiError> {
        let Mirror { name, source_cluster_id: source, .. } = &**mirror;
        let current = self.image.mirrors.get(name);
        if current == Some(mirror) {
            return Ok(());
        }
        if current != expected {
            return Err(match expected {
                Some(_) => conflict(format_args!("Mirror {name}")),
                None => ApiError::new(
                    ErrorCode::DuplicateResource,
                    format!(
                        "Mirror {name} already exists. Change it with `barnabas mirror alter`."
                    ),
                ),
            });
        }
        if let Some(current) = current.filter(|it| it.source_cluster_id != *source) {
            return Err(ApiError::invalid(format!(
                "Mirror {name} copies cluster {}, not {source}. Create another mirror for that cluster.",
                current.source_cluster_id
            )));
        }
        self.write(MirrorRecord::Mirror(mirror.clone()));
        Ok(())
    }

    fn acl_owner(&self, name: &str) -> Result<Arc<Mirror>, ApiError> {
        let mirror = self.image.mirrors.get(name).filter(|mirror| mirror.syncs_acls);
        mirror.cloned().ok_or_else(|| conflict(format_args!("Mirror {name}")))
    }

    fn add_acls(&mut self, name: &str, acls: &[AclBinding]) -> Result<(), ApiError> {
        let mirror = self.acl_owner(name)?;
        let missing: BTreeSet<&AclBinding> =
            acls.iter().filter(|acl| !self.image.acls.contains(acl)).collect();
        for acl in missing {
            acl.validate(self.image)?;
            let id = self.random.topic_id();
            let entry =
                AccessControlEntry { id, binding: acl.clone(), origin: Some(mirror.acl_origin()) };
            self.out.push(MetadataRecord::AccessControlEntry(entry));
        }
        Ok(())
    }

    fn remove_acls(&mut self, name: &str, ids: &[Uuid]) -> Result<(), ApiError> {
        let mirror = self.acl_owner(name)?;
        if !self.image.mirrors.has_begun_cutover(name) {
            let ids: BTreeSet<&Uuid> = ids.iter().collect();
            let found = ids.into_iter().filter_map(|id| self.image.acls.get(id));
            let owned = found.filter(|entry| mirror.owns_acl(entry)).map(|entry| entry.id);
            self.out.extend(owned.map(|id| MetadataRecord::RemoveAccessControlEntry { id }));
        }
        Ok(())
    }

    fn delete_mirror(&mut self, name: &Arc<str>) -> Result<(), ApiError> {
        let image = self.image;
        let is_done =
            |it: &MirrorTopic| matches!(it.state, MirrorState::Writable | MirrorState::Returned);
        let active = image.mirrors.topics_of(name).find(|(_, it)| !is_done(it));
        if let Some(topic) = active.and_then(|(id, _)| image.topics.by_id(&id)) {
            return Err(ApiError::invalid(format!(
                "Topic {} of mirror {name} is not writable. Promote the topics of the mirror or fail over first, or \
                 pause the mirror and delete them.",
                topic.name
            )));
        }
        if image.mirrors.get(name).is_some() {
            self.write(MirrorRecord::RemoveMirror(name.clone()));
        }
        Ok(())
    }

    fn create_topic(&mut self, request: &NewMirrorTopic) -> Result<(), ApiError> {
        let NewMirrorTopic { mirror, name, source_topic_id, configs, .. } = request;
        let image = self.image;
        let state = self.initial_state(mirror, name, *source_topic_id)?;
        let in_mirror = |name: &str| {
            image.mirrors.topic(&image.topics.by_name(name)?.id).filter(|it| it.mirror == *mirror)
        };
        if in_mirror(name).is_some_and(|it| it.source_topic_id == *source_topic_id) {
            return Ok(());
        }
        // The source could otherwise write to any topic of this cluster.
        if let Some(target) = configs.get(SCHEDULE_TARGET)
            && (in_mirror(target).is_none() || image.is_schedule(target))
        {
            return Err(ApiError::invalid(format!(
                "The schedule topic {name} delivers to {target}, which is not an ordinary topic of mirror {mirror}. \
                 Mirror both topics or neither."
            )));
        }
        if request.source_epochs.is_empty() {
            return Err(ApiError::invalid(format!("The source lists no partition of {name}.")));
        }
        check_configs(image, name, configs, self.context)?;
        let partitions = request.source_epochs.iter().map(|epoch| {
            let leader_epoch = initial_epoch(image, *epoch)?;
            Ok::<_, ApiError>(RestoredPartition { leader_epoch, pointer: None })
        });
        let delete_retention = request.delete_retention_ms.map(DeleteRetention::new);
        let keeps_id = is_unused(image, source_topic_id);
        let topic = RestoredTopic {
            name: name.clone(),
            id: if keeps_id { *source_topic_id } else { unused_topic_id(image, self.random) },
            configs: configs.clone(),
            replication_factor: request.replication_factor,
            partitions: partitions.collect::<Result<_, _>>()?,
            mirror: Some(MirrorTopic { delete_retention, ..state }),
        };
        restore::create_topic(image, &topic, self.random, &mut self.out)?;
        self.check_limits()
    }

    /// Returns the state of a topic that joins a mirror, after checking that it may.
    fn initial_state(
        &self,
        mirror: &Arc<str>,
        topic: &str,
        source_topic_id: Uuid,
    ) -> Result<MirrorTopic, ApiError> {
        if self.image.mirrors.get(mirror).is_none() {
            let message = format!("Mirror {mirror} does not exist.");
            return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
        }
        if is_coordinator_topic(topic) || topic == topic_name::CLUSTER_METADATA_TOPIC {
            return Err(ApiError::invalid(format!(
                "The internal topic {topic} cannot be mirrored."
            )));
        }
        Ok(MirrorTopic {
            mirror: mirror.clone(),
            source_topic_id,
            since_ms: self.context.now_ms,
            state_since_ms: self.context.now_ms,
            complete_at_ms: self.context.now_ms,
            is_initial_copy: true,
            ..MirrorTopic::default()
        })
    }

    fn check_limits(&self) -> Result<(), ApiError> {
        MetadataUsage::new(self.image, self.context).try_add(&self.out)
    }
}

/// Creates the mirrors of a backup that the cluster does not have. They are paused, because the topics may have been
/// promoted after the backup.
pub(super) fn restore_mirrors(
    image: &MetadataImage,
    mirrors: &[Arc<Mirror>],
    shared_producer_ids_end: i64,
    out: &mut Vec<MetadataRecord>,
) {
    if shared_producer_ids_end > image.mirrors.shared_producer_ids_end {
        let record = MirrorRecord::SharedProducerIdsEnd(shared_producer_ids_end);
        out.push(MetadataRecord::Mirror(record));
    }
    for mirror in mirrors.iter().filter(|it| image.mirrors.get(&it.name).is_none()) {
        let paused = Mirror { is_paused: true, ..Mirror::clone(mirror) };
        out.push(MetadataRecord::Mirror(MirrorRecord::Mirror(Arc::new(paused))));
    }
}

/// Returns whether no log directory and no object of this cluster can have this topic ID.
fn is_unused(image: &MetadataImage, id: &Uuid) -> bool {
    u128::from_be_bytes(*id.as_bytes()) >= RESERVED_IDS
        && image.topics.never_had(id)
        && !image.tier.deleted_topics.contains(id)
}

/// Returns the local leader epoch for a partition whose source has the epoch `source`.
fn raised(source: LeaderEpoch) -> Result<LeaderEpoch, ApiError> {
    if source.0 > SOURCE_EPOCH_MAX {
        return Err(ApiError::invalid(format!(
            "The source has leader epoch {source}, but at most {SOURCE_EPOCH_MAX} can be mirrored. Exclude the topic."
        )));
    }
    Ok(LeaderEpoch(source.0.max(0) + MirrorChange::EPOCH_MARGIN))
}

/// Like [`raised`], for a new partition. A cluster that this one was restored from may have mirrored it too.
fn initial_epoch(image: &MetadataImage, source: LeaderEpoch) -> Result<LeaderEpoch, ApiError> {
    Ok(LeaderEpoch(raised(source)?.0 + image.tier.first_leader_epoch().0))
}

fn conflict(subject: std::fmt::Arguments<'_>) -> ApiError {
    let message = format!("{subject} has changed in the meantime. Try again.");
    ApiError::new(ErrorCode::InvalidUpdateVersion, message)
}

/// The rules that mirroring adds to other commands.
pub(crate) struct Mirroring;

impl Feature for Mirroring {
    fn check(&self, image: &MetadataImage, proposal: Proposal<'_>) -> Result<(), ApiError> {
        match proposal {
            Proposal::AlteredConfigs(records) => check_config_records(image, records),
            Proposal::AddedPartitions(topic) => check_new_partitions(image, topic),
            _ => Ok(()),
        }
    }

    fn observe(&self, image: &MetadataImage, _: Decided<'_>, out: &mut Vec<MetadataRecord>) {
        exclude_deleted(image, out);
    }
}

/// Excludes the promoted topics that `out` deletes from their mirrors, which would otherwise create them again. A
/// mirror that loses its last topic is paused, because it would sync topics and ACLs like a new one.
fn exclude_deleted(image: &MetadataImage, out: &mut Vec<MetadataRecord>) {
    let mut changed: BTreeMap<&Arc<str>, (Arc<Mirror>, usize)> = BTreeMap::new();
    for record in out.iter() {
        if let MetadataRecord::RemoveTopic { topic_id } = record
            && let Some(mirrored) = image.mirrors.topic(topic_id)
            && mirrored.state == MirrorState::Writable
            && let Some(mirror) = image.mirrors.get(&mirrored.mirror)
            && let Some(topic) = image.topics.by_id(topic_id)
        {
            let initial = || (mirror.clone(), image.mirrors.topics_of(&mirror.name).count());
            let (mirror, remaining) = changed.entry(&mirror.name).or_insert_with(initial);
            let mirror = Arc::make_mut(mirror);
            mirror.version += 1;
            *remaining = remaining.saturating_sub(1);
            mirror.is_paused |= *remaining == 0;
            mirror.topics.exclude.push(topic.name.replace('.', r"\."));
        }
    }
    out.extend(changed.into_values().map(|it| MetadataRecord::Mirror(MirrorRecord::Mirror(it.0))));
}

/// Rejects a client's request to add partitions to a mirror topic.
fn check_new_partitions(image: &MetadataImage, topic: &TopicImage) -> Result<(), ApiError> {
    let Some(state) = image.mirrors.read_only(&topic.id) else { return Ok(()) };
    let message = format!(
        "Topic {} belongs to mirror {}. Add the partitions on the source cluster.",
        topic.name, state.mirror
    );
    Err(ApiError::new(ErrorCode::InvalidPartitions, message))
}

/// Rejects the config records of a client if a mirror would revert them. The topics of a paused mirror can be changed,
/// so that an operator can free disk space without the source.
fn check_config_records(image: &MetadataImage, records: &[MetadataRecord]) -> Result<(), ApiError> {
    for record in records {
        if let MetadataRecord::Config { resource, name, .. } = record
            && resource.kind == ConfigResourceType::Topic
            && let Some(topic) = image.topics.by_name(&resource.name)
            && let Some(MirrorTopic { mirror, state, .. }) = image.mirrors.topic(&topic.id)
            && state.is_fetching()
            && image.mirrors.get(mirror).is_some_and(|it| !it.is_paused)
            && !is_local_config(name)
        {
            let message = format!(
                "Mirror {mirror} copies the configs of topic {}. Change {name} on the source cluster, or override it \
                 with `barnabas mirror alter {mirror} --set {name}=VALUE`.",
                topic.name
            );
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
    }
    Ok(())
}
