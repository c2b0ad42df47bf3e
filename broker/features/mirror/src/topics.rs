//! Creates mirror topics, and copies new partitions and changed configs. It never deletes a topic.

use std::collections::BTreeMap;

use broker_client::cluster::{Cluster, check};
use controller::command::{MirrorChange, MirrorTopicChange, NewMirrorTopic};
use controller::config_rules::ConfigMap;
use controller::features::mirror::image::{Mirror, is_local_config};
use controller::image::configs::{ConfigResource, ResourceConfigs, SCHEDULE_TARGET};
use controller::{ApiError, MetadataImage};
use node_common::internal_topics::SCHEMAS_TOPIC;
use node_common::sort::OrderBy as _;
use protocol_codec::messages::metadata::MetadataResponseTopic;
use protocol_codec::{ErrorCode, LeaderEpoch, Uuid};

use crate::configs::{self, Described};
use crate::context::{Context, message, source_error};
use crate::local::{LocalTopic, SourceId};
use crate::selection::Matcher;
use crate::{acls, definition, delete_retention};

/// The source's topics by name, with their partitions in index order.
#[derive(Debug)]
pub(crate) struct SourceTopics(BTreeMap<String, MetadataResponseTopic>);

impl SourceTopics {
    /// Reads the metadata of the named topics, or of all topics.
    pub(crate) async fn read(source: &Cluster, names: Option<&[&str]>) -> Result<Self, ApiError> {
        let mut topics = BTreeMap::new();
        for mut topic in source.metadata(names).await.map_err(source_error)?.topics {
            topic.partitions.order_by_key(|partition| partition.partition_index);
            if let Some(name) = topic.name.as_deref().map(str::to_owned) {
                topics.insert(name, topic);
            }
        }
        Ok(Self(topics))
    }

    /// Reads the metadata of these topics.
    pub(crate) async fn of(source: &Cluster, topics: &[SourceId<'_>]) -> Result<Self, String> {
        let names: Vec<&str> = topics.iter().map(|(name, _)| *name).collect();
        Self::read(source, Some(&names)).await.map_err(message)
    }

    /// Returns the partition indexes of a topic by leader, if all partitions have one.
    pub(crate) fn leaders(&self, name: &str, id: Uuid) -> Result<BTreeMap<i32, Vec<i32>>, String> {
        let mut leaders: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for partition in &self.get(name, id)?.partitions {
            let index = partition.partition_index;
            if partition.leader_id < 0 {
                return Err(format!("{name}-{index} has no leader on the source"));
            }
            leaders.entry(partition.leader_id).or_default().push(index);
        }
        Ok(leaders)
    }

    /// Returns the names of the topics that `mirror` selects.
    pub(crate) fn selected(&self, mirror: &Mirror) -> Result<Vec<&str>, ApiError> {
        let matcher = Matcher::of(&mirror.topics)?;
        let mut names = Vec::new();
        for (name, topic) in &self.0 {
            if !topic.is_internal && matcher.matches_topic(name) {
                names.push(name.as_str());
            }
        }
        Ok(names)
    }

    /// Returns a topic if it still has the ID `id`. [`Uuid::ZERO`] matches any ID.
    pub(crate) fn get(&self, name: &str, id: Uuid) -> Result<&MetadataResponseTopic, String> {
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let Some(topic) = self.0.get(name).filter(|topic| topic.error_code != unknown) else {
            return Err(
                "the source does not list the topic; grant Describe on it, or if it was deleted, \
                        fail over or delete the mirror topic"
                    .to_owned(),
            );
        };
        check(topic.error_code, None).map_err(|error| format!("the source reports: {error}"))?;
        if topic.topic_id != id && ![topic.topic_id, id].contains(&Uuid::ZERO) {
            return Err(format!(
                "the source topic was recreated, so its ID is {} instead of {id}; delete the topic in this \
                 cluster to mirror the new one",
                topic.topic_id
            ));
        }
        Ok(topic)
    }

    /// Returns whether the source of a mirror topic was deleted or recreated. The metadata must be read by name,
    /// because a full listing also omits the topics that the user may not describe.
    pub(crate) fn is_gone(&self, (name, id): SourceId<'_>) -> bool {
        self.0.get(name).is_some_and(|topic| match topic.error_code {
            0 => self.get(name, id).is_err(),
            code => code == ErrorCode::UnknownTopicOrPartition.code(),
        })
    }
}

/// The problems that one sync has found.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// By topic name.
    pub(crate) errors: BTreeMap<String, String>,
    /// By config name.
    pub(crate) skipped_configs: BTreeMap<String, String>,
    /// The result of [`find_unmirrored`].
    pub(crate) unmirrored: Vec<String>,
}

/// A source topic to create or update.
struct Candidate<'a> {
    name: &'a str,
    source: &'a MetadataResponseTopic,
    local: Option<LocalTopic<'a>>,
}

impl<'a> Candidate<'a> {
    /// Returns the mirror topic if no ID identifies its source.
    fn without_id(&self) -> Option<LocalTopic<'a>> {
        self.local
            .filter(|it| it.mirrored.source_topic_id.is_zero() || self.source.topic_id.is_zero())
    }
}

/// Returns the changes that a sync would submit, each with the name of its topic.
pub(crate) async fn plan(
    context: &Context,
    mirror: &Mirror,
    source: &Cluster,
) -> Result<(Vec<(String, MirrorChange)>, Report), ApiError> {
    let listed = SourceTopics::read(source, None).await?;
    let image = context.node.image();
    let mut report = Report::default();
    let candidates = candidates(&image, mirror, &listed, &mut report)?;
    let names: Vec<&str> = candidates.iter().map(|candidate| candidate.name).collect();
    let described = configs::describe(source, &names).await.map_err(source_error)?;
    let fewest = context.node.config().default_replication_factor(&image);
    let mut planned = Vec::new();
    for candidate in &candidates {
        match wanted_configs(context, mirror, candidate.name, &described, &mut report) {
            Ok(configs) => {
                let is_schedule = configs.contains_key(SCHEDULE_TARGET);
                for change in changes(&image, mirror, candidate, configs, &described, fewest) {
                    planned.push((is_schedule, candidate, change));
                }
            }
            Err(reason) => drop(report.errors.insert(candidate.name.to_owned(), reason)),
        }
    }
    if planned.is_empty() {
        return Ok((Vec::new(), report));
    }
    // Configs are read by name. The retention of a topic that was just recreated must not delete the old records.
    let current = SourceTopics::read(source, None).await?;
    planned.retain(|(_, topic, _)| current.get(topic.name, topic.source.topic_id).is_ok());
    // Without topic IDs, only the fetchers detect that. They report an error from the deletion on.
    if planned.iter().any(|(_, topic, _)| topic.without_id().is_some()) {
        let progress = context.progress(&mirror.name).await;
        planned.retain(|(_, topic, _)| {
            let Some(local) = topic.without_id() else { return true };
            let reports = progress.get(topic.name).into_iter().flatten();
            let valid = reports.filter(|it| it.error.is_none() && it.source_end_offset.is_some());
            let is_valid = valid.count() == local.topic.partitions().len();
            if !is_valid {
                let reason = "the source has no topic IDs, so changes wait until all partitions are being copied";
                report.errors.insert(topic.name.to_owned(), reason.to_owned());
            }
            is_valid
        });
    }
    // A schedule topic needs the partitions of its target.
    planned.order_by_key(|(is_schedule, ..)| *is_schedule);
    let named = planned.into_iter().map(|(_, topic, change)| (topic.name.to_owned(), change));
    Ok((named.collect(), report))
}

/// Syncs the topics of a mirror once. It submits nothing if nothing has changed.
pub(crate) async fn sync(
    context: &Context,
    mirror: &Mirror,
    source: &Cluster,
) -> Result<Report, ApiError> {
    let (mut planned, mut report) = plan(context, mirror, source).await?;
    let is_new = |change: &MirrorChange| matches!(change, MirrorChange::CreateTopic(_));
    // The ACLs may be as new as the topics, whose records must not be readable for users whom the source denies.
    if mirror.syncs_acls
        && planned.iter().any(|(_, change)| is_new(change))
        && let Some(error) = acls::sync(context, mirror, source).await.error
    {
        let reason = format!("the topic is not created until the ACLs are synced: {error}");
        for (name, _) in planned.extract_if(.., |(_, change)| is_new(change)) {
            report.errors.insert(name, reason.clone());
        }
    }
    let current = context.node.image().mirrors.get(&mirror.name).map(|it| definition::settings(it));
    if current != Some(definition::settings(mirror)) {
        return Ok(report);
    }
    let (names, changes): (Vec<String>, Vec<MirrorChange>) = planned.into_iter().unzip();
    let results = context.submit(changes).await?;
    for (name, result) in names.into_iter().zip(results) {
        if let Err(error) = result {
            report.errors.insert(name, message(error));
        }
    }
    Ok(report)
}

/// Lists the selected topics that the mirror does not have, and changes nothing.
pub(crate) async fn find_unmirrored(
    context: &Context,
    mirror: &Mirror,
    source: &Cluster,
) -> Result<Report, ApiError> {
    let listed = SourceTopics::read(source, None).await?;
    let image = context.node.image();
    let names = listed.selected(mirror)?.into_iter();
    let names = names.filter(|name| LocalTopic::find(&image, &mirror.name, name).is_none());
    Ok(Report { unmirrored: names.map(str::to_owned).collect(), ..Report::default() })
}

fn candidates<'a>(
    image: &'a MetadataImage,
    mirror: &'a Mirror,
    listed: &'a SourceTopics,
    report: &mut Report,
) -> Result<Vec<Candidate<'a>>, ApiError> {
    let mut candidates = Vec::new();
    let mut add = |name: &'a str, source, local| match source {
        Ok(source) => candidates.push(Candidate { name, source, local }),
        Err(reason) => drop(report.errors.insert(name.to_owned(), reason)),
    };
    for local in LocalTopic::fetching(image, &mirror.name) {
        add(local.name(), listed.get(local.name(), local.mirrored.source_topic_id), Some(local));
    }
    for name in listed.selected(mirror)? {
        let source = match image.topics.by_name(name) {
            None => listed.get(name, Uuid::ZERO),
            Some(_) if LocalTopic::find(image, &mirror.name, name).is_some() => continue,
            Some(_) => Err(format!(
                "a topic with this name already exists in this cluster; if the source took it over from this \
                 cluster, run `barnabas mirror resync {}`; otherwise exclude it from the mirror, or delete it \
                 here if you need none of its records",
                mirror.name
            )),
        };
        add(name, source, None);
    }
    Ok(candidates)
}

fn wanted_configs(
    context: &Context,
    mirror: &Mirror,
    topic: &str,
    described: &Described,
    report: &mut Report,
) -> Result<ConfigMap, String> {
    let source = described.get(topic).ok_or("the source did not return the topic's configs")?;
    let source = source.as_ref().map_err(|error| {
        format!("cannot read the configs on the source, which needs DescribeConfigs on the topic: {error}")
    })?;
    let mut overrides = mirror.config_overrides.clone();
    if topic == SCHEMAS_TOPIC {
        // A schema registry needs all records in the local log.
        overrides.retain(|key, _| !matches!(&**key, "cleanup.policy" | "remote.storage.enable"));
    }
    let mut translated = configs::translate(source, &overrides, &context.node.config());
    // The mirror topic keeps the values that it had before a fence.
    let image = context.node.image();
    for name in configs::replaced_by_fence(source) {
        if let Some(value) = image.configs.value(&ConfigResource::topic(topic), name) {
            translated.configs.entry((*name).into()).or_insert_with(|| value.clone());
        }
    }
    report.skipped_configs.extend(translated.skipped);
    Ok(translated.configs)
}

fn changes(
    image: &MetadataImage,
    mirror: &Mirror,
    candidate: &Candidate<'_>,
    configs: ConfigMap,
    described: &Described,
    fewest_replicas: i16,
) -> Vec<MirrorChange> {
    let partitions = &candidate.source.partitions;
    let source_epochs = partitions.iter().map(|it| LeaderEpoch(it.leader_epoch)).collect();
    let Some(local) = candidate.local else {
        let brokers = image.brokers.replication_factor_max();
        // A partition has additional replicas during a reassignment.
        let replicas = partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(1);
        // A source with one replica may only have kept Kafka's default.
        let replicas = replicas.max(fewest_replicas.unsigned_abs().into());
        let inherited = i16::try_from(replicas.clamp(1, brokers)).unwrap_or(i16::MAX);
        let mut source = described.get(candidate.name).into_iter().flatten().flatten();
        let retention = source.find(|config| config.name == delete_retention::KEY);
        return vec![MirrorChange::CreateTopic(NewMirrorTopic {
            mirror: mirror.name.clone(),
            name: candidate.name.into(),
            source_topic_id: candidate.source.topic_id,
            configs,
            delete_retention_ms: retention.and_then(|config| config.value.parse().ok()),
            replication_factor: mirror.replication_factor.unwrap_or(inherited),
            source_epochs,
        })];
    };
    let mut changes = Vec::new();
    if partitions.len() > local.topic.partitions().len() {
        changes.push(local.change(MirrorTopicChange::AddPartitions(source_epochs)));
    }
    let current = image.configs.get(&ConfigResource::topic(candidate.name)).cloned();
    let update = config_update(&current.unwrap_or_default(), configs, &mirror.config_overrides);
    changes.extend(update.map(|configs| local.change(MirrorTopicChange::SetConfigs(configs))));
    changes
}

/// Returns the new configs of a topic if they differ. The source never replaces a config that operators may set here.
fn config_update(
    current: &ResourceConfigs,
    mut wanted: ConfigMap,
    overrides: &ConfigMap,
) -> Option<ConfigMap> {
    let is_kept = |name: &str| is_local_config(name) && !overrides.contains_key(name);
    wanted.retain(|name, _| !(is_kept(name) && current.contains_key(name)));
    let is_changed = wanted.iter().any(|(name, value)| current.get(name) != Some(value));
    let is_removed =
        current.keys().any(|name| !is_local_config(name) && !wanted.contains_key(name));
    (is_changed || is_removed).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_override_replaces_a_local_config() {
        let map = |entries: &[(&str, &str)]| -> ConfigMap {
            entries.iter().map(|&(name, value)| (name.into(), value.into())).collect()
        };
        let segment = ("segment.ms", "5");
        let min_isr = "min.insync.replicas";
        let current: ResourceConfigs = map(&[segment, (min_isr, "2")]).into_iter().collect();
        let wanted = map(&[segment, (min_isr, "1")]);
        let none = map(&[]);
        assert_eq!(config_update(&current, wanted.clone(), &none), None);
        assert_eq!(config_update(&current, map(&[segment]), &none), None);
        assert_eq!(config_update(&current, map(&[]), &none), Some(map(&[])));
        assert_eq!(config_update(&current, wanted.clone(), &map(&[(min_isr, "1")])), Some(wanted));
    }
}
