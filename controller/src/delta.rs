//! The difference between two metadata images, from which the broker learns what to create, change and remove.
//!
//! A delta is computed from the two images alone, so it is correct whether the records were replayed or loaded from a
//! snapshot. The maps share unchanged nodes, so the cost is proportional to the size of the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use protocol_codec::{BrokerId, Uuid};

use crate::features::tier::image::PartitionId;
use crate::image::MetadataImage;
use crate::image::configs::{ConfigResource, ResourceConfigs};
use crate::image::topics::TopicImage;

/// The difference between a previous image and a new one.
#[derive(Clone, Debug, Default)]
pub struct MetadataDelta {
    /// The image before the change.
    pub previous: Arc<MetadataImage>,
    /// The new topics. Their partitions are also listed in [`MetadataDelta::partitions_changed`].
    pub topics_created: BTreeSet<Uuid>,
    /// The deleted topics with their last state. A recreated topic appears here under its old ID and in
    /// [`MetadataDelta::topics_created`] under its new one.
    pub topics_deleted: BTreeMap<Uuid, Arc<TopicImage>>,
    /// Whether any topic was deleted, including one that the previous image did not have yet.
    pub has_deletions: bool,
    /// Partitions that are new or changed, by topic. A new mirror state of a topic changes all its partitions.
    pub partitions_changed: BTreeMap<Uuid, BTreeSet<i32>>,
    /// Names of configs that were set, changed or removed, by resource.
    pub configs_changed: BTreeMap<ConfigResource, BTreeSet<Arc<str>>>,
    /// Brokers that were registered, changed or removed.
    pub brokers_changed: BTreeSet<BrokerId>,
    /// Whether the voter set or the controller registrations changed.
    pub voters_changed: bool,
    pub features_changed: bool,
    /// Whether ACLs, SCRAM credentials or delegation tokens changed.
    pub security_changed: bool,
    pub client_quotas_changed: bool,
    /// Whether a mirror, or the mirror state of a topic or partition, changed.
    pub mirrors_changed: bool,
    /// The partitions whose manifest pointer is new or changed. That alone does not add them to
    /// [`MetadataDelta::partitions_changed`].
    pub pointers_changed: BTreeSet<PartitionId>,
}

impl MetadataDelta {
    /// Computes the changes from `previous` to `image`.
    pub fn between(previous: &Arc<MetadataImage>, image: &MetadataImage) -> MetadataDelta {
        let mut delta = MetadataDelta {
            previous: previous.clone(),
            has_deletions: !image.topics.has_same_deletions(&previous.topics),
            voters_changed: previous.voters != image.voters
                || previous.controllers != image.controllers,
            features_changed: previous.features != image.features,
            security_changed: !image.has_same_security(previous),
            client_quotas_changed: previous.client_quotas != image.client_quotas,
            ..MetadataDelta::default()
        };
        for item in previous.topics.diff(&image.topics) {
            match item {
                DiffItem::Add(id, topic) => {
                    delta.topics_created.insert(*id);
                    delta.add_changed_partitions(None, topic);
                }
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    delta.add_changed_partitions(Some(old), new);
                }
                DiffItem::Remove(id, topic) => {
                    delta.topics_deleted.insert(*id, topic.clone());
                }
            }
        }
        for item in previous.brokers.diff(&image.brokers) {
            match item {
                DiffItem::Add(id, _)
                | DiffItem::Update { new: (id, _), .. }
                | DiffItem::Remove(id, _) => delta.brokers_changed.insert(*id),
            };
        }
        for item in previous.configs.diff(&image.configs) {
            let none = ResourceConfigs::new();
            match item {
                DiffItem::Add(resource, new) => delta.add_changed_configs(resource, &none, new),
                DiffItem::Update { old: (_, old), new: (resource, new) } => {
                    delta.add_changed_configs(resource, old, new);
                }
                DiffItem::Remove(resource, old) => delta.add_changed_configs(resource, old, &none),
            }
        }
        for item in previous.tier.pointers.diff(&image.tier.pointers) {
            if let DiffItem::Add(id, _) | DiffItem::Update { new: (id, _), .. } = item {
                delta.pointers_changed.insert(*id);
            }
        }
        delta.add_changed_mirrors(previous, image);
        delta
    }

    fn add_changed_mirrors(&mut self, previous: &MetadataImage, image: &MetadataImage) {
        let old = &previous.mirrors;
        let new = &image.mirrors;
        self.mirrors_changed = old != new;
        for item in old.topics.diff(&new.topics) {
            let (DiffItem::Add(id, _)
            | DiffItem::Update { new: (id, _), .. }
            | DiffItem::Remove(id, _)) = item;
            if let Some(topic) = image.topics.by_id(id) {
                self.add_changed_partitions(None, topic);
            }
        }
    }

    /// Returns whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.pointers_changed.is_empty() && self.is_only_pointers()
    }

    /// Returns whether nothing but manifest pointers changed. Every upload causes such a delta on every broker.
    pub fn is_only_pointers(&self) -> bool {
        self.topics_created.is_empty()
            && self.partitions_changed.is_empty()
            && self.is_only_pointers_and_partitions()
    }

    /// Returns whether nothing changed except that topics were created, and partitions were created or changed.
    pub fn is_only_partitions(&self) -> bool {
        self.pointers_changed.is_empty() && self.is_only_pointers_and_partitions()
    }

    fn is_only_pointers_and_partitions(&self) -> bool {
        self.topics_deleted.is_empty()
            && self.configs_changed.is_empty()
            && self.brokers_changed.is_empty()
            && !self.has_deletions
            && !self.voters_changed
            && !self.features_changed
            && !self.security_changed
            && !self.client_quotas_changed
            && !self.mirrors_changed
    }

    fn add_changed_partitions(&mut self, old: Option<&TopicImage>, new: &TopicImage) {
        let changed: BTreeSet<i32> = new
            .numbered_partitions()
            .filter(|(id, partition)| {
                let before = old.and_then(|old| old.partition(*id));
                before.is_none_or(|before| !Arc::ptr_eq(before, partition) && before != *partition)
            })
            .map(|(id, _)| id)
            .collect();
        if !changed.is_empty() {
            self.partitions_changed.insert(new.id, changed);
        }
    }

    fn add_changed_configs(
        &mut self,
        resource: &ConfigResource,
        old: &ResourceConfigs,
        new: &ResourceConfigs,
    ) {
        let names = old.diff(new).map(|item| match item {
            DiffItem::Add(name, _)
            | DiffItem::Update { new: (name, _), .. }
            | DiffItem::Remove(name, _) => name.clone(),
        });
        self.configs_changed.entry(resource.clone()).or_default().extend(names);
    }
}
