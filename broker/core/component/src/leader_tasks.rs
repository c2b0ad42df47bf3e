//! The supervisor that runs one task for each partition that this broker leads, and for each leader epoch.
//!
//! A task is aborted shortly after its epoch has ended. Its writes must therefore name the epoch, so that the log rejects
//! the late ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_replication::{Partition, ReplicaManager};
use controller::image::configs::ConfigResourceType;
use controller::image::topics::TopicImage;
use controller::{BoxFuture, MetadataDelta, MetadataImage};
use node_common::prometheus::exposition::Exposition;
use node_common::task::spawn;
use parking_lot::Mutex;
use protocol_codec::{LeaderEpoch, Uuid};
use storage::TopicPartition;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::Component;

/// The work of a feature on each partition that this broker leads.
pub trait LeaderTask: Send + Sync {
    /// Returns whether the partitions of `topic` need a task. It is called when the topic is created or its configs change.
    fn applies_to(&self, topic: &TopicImage, image: &MetadataImage) -> bool;

    /// Waits until the first task may start. The startup of the broker does not wait for it.
    fn ready(&self) -> BoxFuture<()> {
        Box::pin(async {})
    }

    /// Returns the task for one leader epoch, which may be dropped at any await. A task that returns or panics is not
    /// restarted in that epoch. `None` skips the partition until its next change, for example if its log is offline.
    fn elected(
        self: Arc<Self>,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Option<BoxFuture<()>>;

    /// Releases the state of a partition whose task has been aborted. It precedes the partition's next
    /// [`LeaderTask::elected`], and is not called for a shutdown.
    fn resigned(&self, _partition: &TopicPartition) {}

    /// See [`Component::collect`].
    fn collect(&self, _out: &mut Exposition) {}
}

/// The component that supervises a [`LeaderTask`]. It has no timer, and only the selected topics wake it.
pub struct LeaderTasks {
    feature: Arc<dyn LeaderTask>,
    replicas: Arc<ReplicaManager>,
    /// The IDs of the topics that the feature applies to.
    selected: Mutex<BTreeSet<Uuid>>,
    changed: Notify,
    is_stopped: AtomicBool,
}

type Running = BTreeMap<TopicPartition, (Arc<Partition>, LeaderEpoch, JoinHandle<()>)>;

impl LeaderTasks {
    /// Creates the supervisor. It starts no task.
    pub fn new(feature: Arc<dyn LeaderTask>, replicas: Arc<ReplicaManager>) -> Self {
        let (selected, changed, is_stopped) = Default::default();
        Self { feature, replicas, selected, changed, is_stopped }
    }

    async fn run(self: Arc<Self>) {
        self.feature.ready().await;
        let mut running = Running::new();
        loop {
            self.changed.notified().await;
            if self.is_stopped.load(Ordering::Relaxed) {
                return running.values().for_each(|(_, _, task)| task.abort());
            }
            self.reconcile(&mut running);
        }
    }

    fn reconcile(&self, running: &mut Running) {
        let selected = self.selected.lock().clone();
        running.retain(|name, (partition, epoch, task)| {
            let is_current = selected.contains(&partition.topic_id())
                && self.replicas.contains(partition)
                && partition.leadership().epoch == *epoch;
            if !is_current {
                task.abort();
                self.feature.resigned(name);
            }
            is_current
        });
        for partition in self.replicas.topics().partitions() {
            let (name, leadership) = (partition.topic_partition(), partition.leadership());
            if leadership.leader == Some(self.replicas.context().node_id)
                && selected.contains(&partition.topic_id())
                && !running.contains_key(name)
                && let Some(task) = self.feature.clone().elected(partition, leadership.epoch)
            {
                running.insert(name.clone(), (partition.clone(), leadership.epoch, spawn(task)));
            }
        }
    }
}

impl Component for LeaderTasks {
    fn on_start(self: Arc<Self>) -> BoxFuture<()> {
        Box::pin(async move {
            spawn(self.run());
        })
    }

    fn on_metadata_update(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let mut selected = self.selected.lock();
        let mut is_changed = delta.partitions_changed.keys().any(|id| selected.contains(id));
        for id in delta.topics_deleted.keys() {
            is_changed |= selected.remove(id);
        }
        let created = delta.topics_created.iter().filter_map(|id| image.topics.by_id(id));
        let configs =
            delta.configs_changed.keys().filter(|it| it.kind == ConfigResourceType::Topic);
        for topic in created.chain(configs.filter_map(|it| image.topics.by_name(&it.name))) {
            is_changed |= if self.feature.applies_to(topic, image) {
                selected.insert(topic.id)
            } else {
                selected.remove(&topic.id)
            };
        }
        if is_changed {
            self.changed.notify_one();
        }
    }

    fn collect(&self, out: &mut Exposition) {
        self.feature.collect(out);
    }

    fn on_drain(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.changed.notify_one();
    }
}

impl fmt::Debug for LeaderTasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaderTasks").field("selected", &self.selected).finish_non_exhaustive()
    }
}
