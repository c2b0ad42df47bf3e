//! The snapshot of the local replicas in which requests look up their partitions.

use std::sync::Arc;

use broker_metrics::TopicCounters;
use controller::image::topics::PartitionRegistration;
use imbl::HashMap;
use protocol_codec::Uuid;

use crate::Partition;
use crate::write_mode::WriteMode;

/// A snapshot of all topics with local replicas.
#[derive(Clone, Debug, Default)]
pub struct LocalTopics {
    pub(super) by_name: HashMap<Arc<str>, Arc<TopicReplicas>>,
    pub(super) by_id: HashMap<Uuid, Arc<TopicReplicas>>,
}

/// The local replicas of one topic, by partition index.
#[derive(Clone, Debug)]
pub struct TopicReplicas {
    pub name: Arc<str>,
    pub id: Uuid,
    /// The topic's counters, which are dropped with it.
    pub counters: Arc<TopicCounters>,
    pub(super) partitions: Vec<Option<Arc<Partition>>>,
}

/// The result of looking up a local partition.
#[derive(Debug)]
pub enum HostedPartition<'a> {
    Local(&'a Arc<Partition>),
    /// The topic exists, but this partition has no local replica or does not exist.
    NotLocal,
    UnknownTopic,
}

impl LocalTopics {
    /// Looks up a topic by name.
    #[inline]
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicReplicas>> {
        self.by_name.get(name)
    }

    /// Looks up a topic by id.
    #[inline]
    pub fn by_id(&self, id: &Uuid) -> Option<&Arc<TopicReplicas>> {
        self.by_id.get(id)
    }

    /// Looks up a partition by topic name.
    #[inline]
    pub fn partition(&self, topic: &str, partition: i32) -> HostedPartition<'_> {
        match self.by_name(topic) {
            None => HostedPartition::UnknownTopic,
            Some(topic) => {
                topic.partition(partition).map_or(HostedPartition::NotLocal, HostedPartition::Local)
            }
        }
    }

    /// Returns whether a partition's local replica is in an offline or missing log directory.
    pub fn is_offline(&self, topic: &Uuid, partition: i32) -> bool {
        let found = self.by_id(topic).and_then(|topic| topic.partition(partition));
        found.is_some_and(|partition| partition.is_offline())
    }

    /// Returns all topics, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicReplicas>> {
        self.by_name.values()
    }

    /// Returns all partitions, in no particular order.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.by_name.values().flat_map(|topic| topic.partitions.iter().flatten())
    }

    pub(super) fn insert(&mut self, topic: TopicReplicas) {
        let topic = Arc::new(topic);
        self.by_name.insert(topic.name.clone(), topic.clone());
        self.by_id.insert(topic.id, topic);
    }

    pub(super) fn remove(&mut self, id: &Uuid) -> Option<Arc<TopicReplicas>> {
        let topic = self.by_id.remove(id)?;
        // A topic created again under the same name has another id and stays.
        if self.by_name.get(&topic.name).is_some_and(|named| named.id == *id) {
            self.by_name.remove(&topic.name);
        }
        Some(topic)
    }
}

impl TopicReplicas {
    pub(super) fn new(name: Arc<str>, id: Uuid) -> Self {
        Self { name, id, counters: Arc::default(), partitions: Vec::new() }
    }

    /// Returns the local replica of a partition, if there is one.
    #[inline]
    pub fn partition(&self, partition: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(usize::try_from(partition).ok()?)?.as_ref()
    }

    /// Removes a partition that no longer has a local replica, and completes its delayed requests.
    pub(super) fn remove_replica(
        &mut self,
        index: usize,
        now: &PartitionRegistration,
        write_mode: WriteMode,
    ) -> Option<Arc<Partition>> {
        let partition = self.partitions.get_mut(index)?.take()?;
        let _isr_change = partition.update(now, write_mode);
        partition.wake_waiters();
        Some(partition)
    }
}
