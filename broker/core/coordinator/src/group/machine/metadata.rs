//! Finds the groups that a metadata change concerns, and schedules their refresh and their partition counts.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::{MetadataDelta, MetadataImage};
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::StrBytes;

use super::GroupMachine;
use crate::group::event::Now;
use crate::group::timer::TimerKey;

impl GroupMachine {
    /// Replaces the image. The work for the groups is left to timers, which wait until the log accepts writes.
    pub(super) fn follow(&mut self, now: Now, image: &Arc<MetadataImage>) {
        let previous = std::mem::replace(&mut self.image, Arc::clone(image));
        let is_counting = self.config.commits_new_partitions;
        let was_counting = std::mem::replace(&mut self.was_counting, is_counting);
        // A loaded machine does not know which changes its groups have missed.
        let is_first = previous.topics.is_empty();
        if is_first || was_counting != is_counting {
            self.schedule_counting(now, self.countable_groups());
        }
        if is_first {
            self.schedule_refresh(now, self.groups.keys().cloned().collect());
        } else if !self.groups.is_empty() {
            self.follow_delta(now, &MetadataDelta::between(&previous, image));
        }
    }

    fn follow_delta(&mut self, now: Now, delta: &MetadataDelta) {
        let topics = changed_topics(delta, &self.image);
        let with_offsets = topics.iter().flat_map(|topic| self.offsets.groups_of(topic));
        let mut groups: BTreeSet<StrBytes> =
            topics.iter().flat_map(|topic| self.subscribers.of(topic)).cloned().collect();
        // The subscribed topics of a classic group have partition counts, so the index of the offsets includes it.
        let counted = with_offsets.chain(&groups).cloned().collect();
        self.schedule_counting(now, counted);

        if concerns_all_groups(delta) {
            groups.extend(self.groups.keys().cloned());
        }
        // A pattern matches only the topics that its subscriber may describe.
        if !topics.is_empty() || delta.previous.acls != self.image.acls {
            groups.extend(self.subscribers.with_patterns().cloned());
        }
        let configured =
            delta.configs_changed.keys().filter(|it| it.kind == ConfigResourceType::Group);
        groups.extend(configured.map(|resource| StrBytes::from(&*resource.name)));
        self.schedule_refresh(now, groups);
    }

    /// Schedules [`refresh`](Self::refresh) for the KIP-848 style groups among `group_ids`.
    fn schedule_refresh(&mut self, now: Now, group_ids: BTreeSet<StrBytes>) {
        let groups = group_ids.iter().filter_map(|group_id| self.groups.get(group_id));
        let modern = groups.filter(|group| group.classic().is_none());
        self.to_refresh.extend(modern.map(|group| group.id().clone()));
        if !self.to_refresh.is_empty() {
            self.timers.set(TimerKey::Refresh, now.ms);
        }
    }
}

/// Returns the topics that were created or deleted, or whose partition count, replicas or mirror state changed.
fn changed_topics(delta: &MetadataDelta, image: &MetadataImage) -> BTreeSet<StrBytes> {
    let previous = &delta.previous;
    let ids = delta.partitions_changed.keys();
    let mirrored = ids.filter(|id| previous.mirrors.topic(id) != image.mirrors.topic(id));
    let mirrored = mirrored.filter_map(|id| image.topics.by_id(id));
    let topics = image.topics.placement_changes(&previous.topics).chain(mirrored);
    topics.map(|topic| StrBytes::from(&*topic.name)).collect()
}

/// Returns whether the racks, the features, the defaults of the group configs or the maximum record size may have changed.
fn concerns_all_groups(delta: &MetadataDelta) -> bool {
    let is_shared = |resource: &ConfigResource| match resource.kind {
        ConfigResourceType::Broker => true,
        ConfigResourceType::Topic => &*resource.name == OFFSETS_TOPIC,
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics => false,
    };
    !delta.brokers_changed.is_empty()
        || delta.features_changed
        || delta.configs_changed.keys().any(is_shared)
}
