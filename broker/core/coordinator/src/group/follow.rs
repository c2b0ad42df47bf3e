//! Applies metadata changes: leadership of `__consumer_offsets` partitions, and topic deletions.

use std::sync::Arc;

use controller::{MetadataDelta, MetadataImage};
use node_common::internal_topics::OFFSETS_TOPIC;
use protocol_codec::{BrokerId, StrBytes};

use super::GroupCoordinator;
use super::event::{DeletedTopic, Event};

impl GroupCoordinator {
    /// Applies a metadata delta on broker `node_id`, without blocking. Call it for every delta, after the replicas have
    /// applied it.
    pub fn apply(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>, node_id: BrokerId) {
        self.on_metadata_update(delta, image, node_id);
        let deleted =
            delta.topics_deleted.iter().filter(|(_, topic)| &*topic.name != OFFSETS_TOPIC);
        let deleted: Vec<DeletedTopic> = deleted
            .map(|(id, topic)| DeletedTopic { name: StrBytes::from(&*topic.name), id: *id })
            .collect();
        if !deleted.is_empty() {
            self.notify_all(|| Event::TopicsDeleted(deleted.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use controller::image::record::PartitionChange;
    use controller::image::topics::PartitionRegistration;
    use controller::{LogPosition, MetadataRecord};
    use protocol_codec::{ErrorCode, Uuid};

    use super::*;
    use crate::group::GroupConfig;
    use crate::runtime::Now;
    use crate::runtime::log::memory::MemoryLog;

    const HERE: BrokerId = BrokerId(1);
    const ELSEWHERE: BrokerId = BrokerId(2);

    struct Cluster {
        image: Arc<MetadataImage>,
        coordinator: GroupCoordinator,
    }

    impl Cluster {
        fn change(&mut self, records: &[MetadataRecord]) {
            let image = controller::apply(&self.image, LogPosition::default(), records).unwrap();
            let delta = MetadataDelta::between(&self.image, &image);
            self.image = Arc::new(image);
            self.coordinator.apply(&delta, &self.image, HERE);
        }

        /// Returns the immediate error of a request for a group in this partition.
        fn submit_error(&self, partition: i32) -> ErrorCode {
            let mut ids = (0..).map(|n| format!("group-{n}"));
            let id = ids.find(|id| self.coordinator.partition_for(id) == partition).unwrap();
            let event = |token| Event::DescribeGroups(token, 6, vec![id.as_str().into()]);
            self.coordinator.submit(&id, event).err().unwrap_or(ErrorCode::None)
        }
    }

    fn registration(leader: BrokerId) -> PartitionRegistration {
        PartitionRegistration { leader: Some(leader), replicas: vec![leader], ..Default::default() }
    }

    #[test]
    fn follows_leader_changes_and_topic_deletion() {
        let clock = Arc::new(|| Now::exact(0, 0));
        let log = Arc::new(MemoryLog::default());
        let coordinator = GroupCoordinator::new(GroupConfig::default(), log, clock);
        let mut cluster = Cluster { image: Arc::default(), coordinator };
        assert_eq!(cluster.submit_error(0), ErrorCode::NotCoordinator);

        let topic_id = Uuid::ONE;
        cluster.change(&[
            MetadataRecord::Topic { name: OFFSETS_TOPIC.into(), topic_id },
            MetadataRecord::Partition {
                topic_id,
                partition_id: 0,
                registration: registration(HERE),
            },
            MetadataRecord::Partition {
                topic_id,
                partition_id: 1,
                registration: registration(ELSEWHERE),
            },
        ]);
        assert_eq!(cluster.submit_error(0), ErrorCode::None);
        assert_eq!(cluster.submit_error(1), ErrorCode::NotCoordinator);

        let lead = |partition_id, leader| {
            let leader = Some(Some(leader));
            let change = PartitionChange { topic_id, partition_id, leader, ..Default::default() };
            MetadataRecord::PartitionChange(change)
        };
        cluster.change(&[lead(0, ELSEWHERE), lead(1, HERE)]);
        assert_eq!(cluster.submit_error(0), ErrorCode::NotCoordinator);
        assert_eq!(cluster.submit_error(1), ErrorCode::None);

        cluster.change(&[MetadataRecord::RemoveTopic { topic_id }]);
        assert_eq!(cluster.submit_error(1), ErrorCode::NotCoordinator);
    }
}
