//! Applies metadata changes to a coordinator: leadership of the internal topic's partitions, and changes to topics,
//! brokers and configs.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::image::configs::{ConfigResource, ConfigResourceType};
use controller::image::topics::TopicImage;
use controller::{MetadataDelta, MetadataImage};
use protocol_codec::{BrokerId, Uuid};

use super::{CoordinatorRuntime, StateMachine};

impl<M: StateMachine> CoordinatorRuntime<M> {
    /// Applies a metadata delta on the broker `node_id`, without blocking. Call it for every delta, after the replicas
    /// have applied it.
    pub fn on_metadata_update(
        &self,
        delta: &MetadataDelta,
        image: &Arc<MetadataImage>,
        node_id: BrokerId,
    ) {
        if affects_machines(delta, image, M::TOPIC) {
            self.update_metadata(image);
        }
        let is_internal_topic = |topic: &&TopicImage| &*topic.name == M::TOPIC;
        for deleted in delta.topics_deleted.values().map(|topic| &**topic).filter(is_internal_topic)
        {
            for (partition, _) in deleted.numbered_partitions() {
                self.resigned(partition);
            }
        }
        let Some(topic) = image.topics.by_name(M::TOPIC) else { return };
        self.set_partition_count(topic.partition_count());
        for partition in delta.partitions_changed.get(&topic.id).into_iter().flatten() {
            match topic.partition(*partition) {
                Some(state) if state.leader == Some(node_id) => {
                    self.elected(*partition, state.leader_epoch.0);
                }
                Some(_) | None => self.resigned(*partition),
            }
        }
        self.replicas_changed();
    }
}

/// Returns whether a delta affects the state machines: topics, replica assignments, brokers, features, ACLs,
/// mirrors, or the configs of groups, brokers or `own_topic`. Leader and ISR changes are frequent and do not.
fn affects_machines(delta: &MetadataDelta, image: &MetadataImage, own_topic: &str) -> bool {
    let has_moved = |(topic_id, partitions): (&Uuid, &BTreeSet<i32>)| {
        let replicas = |image: &MetadataImage, partition| {
            let topic = image.topics.by_id(topic_id);
            topic.and_then(|topic| topic.partition(partition).map(|entry| entry.replicas.clone()))
        };
        partitions.iter().any(|entry| replicas(&delta.previous, *entry) != replicas(image, *entry))
    };
    let is_relevant = |resource: &ConfigResource| match resource.kind {
        ConfigResourceType::Group | ConfigResourceType::Broker => true,
        ConfigResourceType::Topic => &*resource.name == own_topic,
        ConfigResourceType::ClientMetrics => false,
    };
    !delta.topics_created.is_empty()
        || !delta.topics_deleted.is_empty()
        || !delta.brokers_changed.is_empty()
        || delta.features_changed
        || delta.previous.acls != image.acls
        || delta.mirrors_changed
        || delta.configs_changed.keys().any(is_relevant)
        || delta.partitions_changed.iter().any(has_moved)
}

#[cfg(test)]
mod tests {
    use controller::image::security::AccessControlEntry;
    use controller::image::topics::PartitionRegistration;
    use controller::{LogPosition, MetadataRecord};

    use super::*;

    #[test]
    fn leader_changes_and_unrelated_configs_do_not_reach_the_state_machines() {
        let topic_id = Uuid::ONE;
        let partition = |partition_id, replicas: [i32; 2], leader| {
            let replicas = replicas.map(BrokerId).to_vec();
            let leader = Some(BrokerId(leader));
            let isr = replicas.clone();
            let directories = vec![Uuid::ZERO; 2];
            let registration =
                PartitionRegistration { replicas, directories, isr, leader, ..Default::default() };
            MetadataRecord::Partition { topic_id, partition_id, registration }
        };
        let config = |kind, name: &str| MetadataRecord::Config {
            resource: ConfigResource::new(kind, name),
            name: "key".into(),
            value: Some("value".into()),
        };
        let topic = |name: &str, topic_id| MetadataRecord::Topic { name: name.into(), topic_id };
        let records = [
            topic("own", Uuid::from_bytes([2; 16])),
            topic("t", topic_id),
            partition(0, [1, 2], 1),
        ];
        let at = LogPosition::default();
        let before = Arc::new(controller::apply(&MetadataImage::default(), at, &records).unwrap());
        let acl = AccessControlEntry { id: Uuid::ONE, binding: Default::default(), origin: None };
        for (record, expected) in [
            (partition(0, [1, 2], 2), false),
            (partition(0, [1, 3], 1), true),
            (partition(1, [1, 2], 1), true),
            (topic("new", Uuid::from_bytes([3; 16])), true),
            (MetadataRecord::RemoveTopic { topic_id }, true),
            (MetadataRecord::FeatureLevel { name: "group.version".into(), level: 1 }, true),
            (MetadataRecord::AccessControlEntry(acl), true),
            (MetadataRecord::RemoveUserScramCredential { user: "u".into(), mechanism: 1 }, false),
            (config(ConfigResourceType::Group, "g"), true),
            (config(ConfigResourceType::Broker, ""), true),
            (config(ConfigResourceType::Topic, "own"), true),
            (config(ConfigResourceType::Topic, "t"), false),
            (config(ConfigResourceType::ClientMetrics, "m"), false),
        ] {
            let after = controller::apply(&before, at, std::slice::from_ref(&record)).unwrap();
            let delta = MetadataDelta::between(&before, &after);
            assert_eq!(affects_machines(&delta, &after, "own"), expected, "{record:?}");
        }
    }
}
