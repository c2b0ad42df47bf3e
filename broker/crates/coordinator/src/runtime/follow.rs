//! Following the metadata: which partitions of the internal topic are led here, and what the machines have
//! to know of topics, brokers and settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::image::configs::ConfigResourceType;
use controller::image::topics::TopicImage;
use controller::{MetadataDelta, MetadataImage};
use protocol_codec::Uuid;

use super::{CoordinatorRuntime, StateMachine};

impl<M: StateMachine> CoordinatorRuntime<M> {
    /// Takes over what the metadata says, as the broker of this id. To be called for every delta,
    /// after the replicas have followed it. Does not wait for anything.
    pub fn follow_leaders(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>, node_id: i32) {
        if concerns_machines(delta, image) {
            self.tell_metadata(image);
        }
        let is_ours = |topic: &&TopicImage| &*topic.name == M::TOPIC;
        for gone in delta.topics_deleted.values().map(|topic| &**topic).filter(is_ours) {
            for (partition, _) in gone.numbered_partitions() {
                self.resigned(partition);
            }
        }
        let Some(topic) = image.topics.by_name(M::TOPIC) else { return };
        self.set_partition_count(topic.partition_count());
        for partition in delta.partitions_changed.get(&topic.id).into_iter().flatten() {
            match topic.partition(*partition) {
                Some(state) if state.leader == node_id => {
                    self.elected(*partition, state.leader_epoch);
                }
                Some(_) | None => self.resigned(*partition),
            }
        }
        self.replicas_changed();
    }
}

/// Whether a machine may have to know: topics with their partitions and where the replicas are, brokers,
/// features, settings of groups, who may see what. Not who leads and who is in sync, which changes all the time.
fn concerns_machines(delta: &MetadataDelta, image: &MetadataImage) -> bool {
    let has_moved = |(topic_id, partitions): (&Uuid, &BTreeSet<i32>)| {
        let replicas = |image: &MetadataImage, partition| {
            let topic = image.topics.by_id(topic_id);
            topic.and_then(|topic| topic.partition(partition).map(|one| one.replicas.clone()))
        };
        partitions.iter().any(|one| replicas(&delta.previous, *one) != replicas(image, *one))
    };
    let is_for_groups =
        |kind| matches!(kind, ConfigResourceType::Group | ConfigResourceType::Broker);
    !delta.topics_created.is_empty()
        || !delta.topics_deleted.is_empty()
        || !delta.brokers_changed.is_empty()
        || delta.features_changed
        || delta.security_changed
        || delta.configs_changed.keys().any(|resource| is_for_groups(resource.kind))
        || delta.partitions_changed.iter().any(has_moved)
}
