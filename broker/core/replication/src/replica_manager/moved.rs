//! Deletes the logs of replicas that were deleted or reassigned while this broker was down.

use controller::MetadataImage;
use protocol_codec::Uuid;
use storage::TopicPartition;

use super::ReplicaManager;

impl ReplicaManager {
    /// Returns whether the image shows this process as registered and unfenced. Until then the image may be stale.
    pub fn is_serving(&self, image: &MetadataImage) -> bool {
        let own = image.brokers.get(self.shared.node_id);
        own.is_some_and(|own| !own.fenced && own.epoch == self.shared.epoch.get())
    }

    /// Deletes the logs of topics that were deleted while this broker was down. Must be called on the
    /// metadata publisher's thread, before logs are created whose topics may reuse the names.
    ///
    /// Only a recorded deletion of the topic ID counts. Stale or foreign metadata also lacks topics, but
    /// never records their deletion.
    pub(super) fn delete_logs_of_deleted_topics(&self, image: &MetadataImage, now_ms: i64) {
        let is_deleted = |id: Option<Uuid>| id.is_some_and(|id| image.topics.was_deleted(&id));
        for stray in self.logs.strays(|_, id| !is_deleted(id)) {
            let partition = &stray.partition;
            tracing::info!(%partition, "The topic was deleted while this broker was down");
            self.delete_log(partition, now_ms);
        }
    }

    /// Deletes the logs of replicas that were reassigned to other brokers. Must be called on the metadata publisher's
    /// thread, like all code that creates logs, and only once [`Self::is_serving`] returns true, because until then the
    /// image may not show that the replica was reassigned back.
    ///
    /// Logs of unknown topics are kept, because the metadata may be wrong. All logs are kept after an unsafe recovery
    /// from a single voter, whose metadata may predate the reassignment to this broker.
    pub fn delete_moved(&self, image: &MetadataImage, now_ms: i64) {
        // The first image of a broker-only node may have been stale.
        self.delete_logs_of_deleted_topics(image, now_ms);
        let is_elsewhere = |partition: &TopicPartition, id: Option<Uuid>| {
            let topic = id.and_then(|id| image.topics.by_id(&id));
            let now = topic.and_then(|topic| topic.partition(partition.partition));
            now.is_some_and(|now| now.leader.is_some() && !now.has_replica(self.shared.node_id))
        };
        for moved in self.logs.strays(|partition, id| !is_elsewhere(partition, id)) {
            let partition = &moved.partition;
            if image.last_applied.history() > 0 {
                tracing::warn!(
                    %partition, path = %moved.path.display(),
                    "This partition is assigned to other brokers. Its log is kept, because the \
                     cluster has lost metadata before ('barnabas storage only-voter'). Delete it \
                     if the other replicas have all records"
                );
                continue;
            }
            tracing::info!(%partition, "This replica was moved to other brokers while this one was down");
            self.delete_log(partition, now_ms);
        }
    }
}
