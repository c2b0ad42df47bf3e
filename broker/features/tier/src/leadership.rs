//! The tiered partitions that this broker leads.
//!
//! The set is updated on demand from the difference between two images, so its cost depends only on the changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller::image::configs::ConfigResourceType;
use controller::{MetadataDelta, MetadataImage};
use protocol_codec::LeaderEpoch;
use storage::{Log, TopicPartition};

use crate::{PartitionKey, Tier};

/// A partition that this broker led in some metadata image. The controller rejects changes from an old leader epoch.
#[derive(Clone, Debug)]
pub struct LedPartition {
    pub key: PartitionKey,
    pub leader_epoch: LeaderEpoch,
    pub log: Arc<Log>,
}

impl LedPartition {
    /// Returns whether the log has the leader role in this epoch and its disk responds. A log keeps the follower role
    /// while it has to be reset to the end of the remote data.
    pub fn is_active(&self) -> bool {
        !self.log.is_hung() && self.log.leader_epoch() == Some(self.leader_epoch)
    }
}

/// The tiered partitions that this broker leads in `image`.
#[derive(Debug, Default)]
pub(crate) struct LedPartitions {
    image: Arc<MetadataImage>,
    partitions: BTreeMap<PartitionKey, LedPartition>,
}

impl Tier {
    /// Returns a partition if this broker leads it in `image` and has its log.
    pub fn led_partition(&self, image: &MetadataImage, key: PartitionKey) -> Option<LedPartition> {
        let topic = image.topics.by_id(&key.0)?;
        let state = topic.partition(key.1).filter(|state| state.leader == Some(self.node_id))?;
        let log = self.local_log(image, key)?;
        Some(LedPartition { key, leader_epoch: state.leader_epoch, log })
    }

    /// Returns this broker's log of a partition in `image`.
    pub(crate) fn local_log(&self, image: &MetadataImage, key: PartitionKey) -> Option<Arc<Log>> {
        let topic = image.topics.by_id(&key.0)?;
        let name = TopicPartition::new(topic.name.clone(), key.1);
        let log = self.logs.get(&name)?;
        // The logs can be ahead of the image, and a new topic may have the same name.
        let is_same_topic = self.logs.topic_id(&name).is_none_or(|id| id == key.0);
        is_same_topic.then_some(log)
    }

    /// Returns the partitions with `remote.storage.enable=true` that this broker leads, ordered by their key.
    pub fn led_partitions(&self) -> Vec<LedPartition> {
        let mut led = self.led.lock();
        let image = self.image();
        if !Arc::ptr_eq(&image, &led.image) {
            let delta = MetadataDelta::between(&led.image, &image);
            if !delta.topics_deleted.is_empty() {
                led.partitions.retain(|key, _| !delta.topics_deleted.contains_key(&key.0));
            }
            for key in affected_partitions(&delta, &image) {
                let is_tiered =
                    image.topics.by_id(&key.0).is_some_and(|topic| image.is_tiered(&topic.name));
                match is_tiered.then(|| self.led_partition(&image, key)).flatten() {
                    Some(partition) => led.partitions.insert(key, partition),
                    None => led.partitions.remove(&key),
                };
            }
            led.image = image;
        }
        led.partitions.values().cloned().collect()
    }
}

/// Returns the partitions whose state or topic config has changed.
fn affected_partitions(delta: &MetadataDelta, image: &MetadataImage) -> Vec<PartitionKey> {
    let mut keys = Vec::new();
    for (id, partitions) in &delta.partitions_changed {
        keys.extend(partitions.iter().map(|partition| (*id, *partition)));
    }
    for resource in delta.configs_changed.keys() {
        if resource.kind == ConfigResourceType::Topic
            && let Some(topic) = image.topics.by_name(&resource.name)
        {
            keys.extend(topic.numbered_partitions().map(|(partition, _)| (topic.id, partition)));
        }
    }
    keys
}
