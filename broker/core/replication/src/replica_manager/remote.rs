//! Applies the manifest pointers of tiered partitions to the local logs, and resets the logs of new leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::features::tier::image::PartitionId;
use controller::{MetadataDelta, MetadataImage};
use node_common::blocking;
use storage::{RemoteRange, catch_panic};

use super::ReplicaManager;
use crate::Partition;
use crate::leader_reset::LeaderReset;
use crate::node::NodeContext;
use crate::remote_log::RemoteLog;

/// The interval between attempts to reset a log on a hung or full disk.
const RESET_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The leaders that await a reset.
pub(super) type PendingResets = BTreeMap<PartitionId, LeaderReset>;

/// Returns the range of a partition that is in the bucket, or `None` if it has never been tiered.
pub(super) fn remote_range(image: &MetadataImage, id: PartitionId) -> Option<RemoteRange> {
    image.tier.pointers.get(&id).map(|pointer| RemoteRange {
        start_offset: pointer.start_offset,
        end_offset: pointer.end_offset,
        last_epoch: pointer.last_epoch,
        min_local_offset: pointer.min_local_offset,
        commit_epoch: pointer.manifest.map(|id| id.leader_epoch),
        markers_end: pointer.markers_end,
    })
}

impl ReplicaManager {
    /// Passes the changed pointers to the existing logs. Call it before any role changes.
    pub(super) fn apply_pointers(&self, delta: &MetadataDelta, image: &MetadataImage) {
        let topics = self.topics();
        for id in &delta.pointers_changed {
            let partition = topics.by_id(&id.0).and_then(|topic| topic.partition(id.1));
            if let Some(partition) = partition
                && let Some(log) = partition.log()
            {
                let start = log.log_start_offset();
                let activity = format_args!("applying the pointer of {}", log.topic_partition());
                catch_panic(activity, || log.set_remote(remote_range(image, *id)));
                if log.log_start_offset() != start || !log.is_tiered() {
                    // The replicas of an idle partition would not exchange their new start offsets.
                    self.follow(partition);
                }
            }
        }
    }

    /// Resets the logs of the leaders that await a reset, including those among the `changed` partitions. A
    /// download starts only with `remote_log`. Returns the time until the next attempt is due.
    pub(super) fn reset_leaders(
        &self,
        changed: &[Arc<Partition>],
        image: &MetadataImage,
        remote_log: Option<&Arc<dyn RemoteLog>>,
    ) -> Duration {
        let mut pending = self.pending_resets.lock();
        for partition in changed.iter().filter(|partition| partition.awaits_reset()) {
            let id = (partition.topic_id(), partition.topic_partition().partition);
            let registration = image.topics.by_id(&id.0).and_then(|topic| topic.partition(id.1));
            pending.extend(
                registration.map(|it| (id, LeaderReset::new(partition.clone(), it.clone()))),
            );
        }
        // Earlier metadata may name this broker as the leader that its previous process was. If a power failure has
        // shortened the log, the broker is about to become a follower, and a reset would discard its local records.
        let own = image.brokers.get(self.shared.node_id);
        let is_registered = own.is_some_and(|own| own.epoch == self.shared.epoch.get());
        let mut delay = RESET_RETRY_INTERVAL;
        pending.retain(|_, reset| {
            let partition = &reset.partition().clone();
            let is_pending = || partition.awaits_reset() && self.contains(partition);
            if is_registered && is_pending() {
                let activity = format_args!("resetting the log of {}", partition.topic_partition());
                let advance = || reset.advance(&self.shared, remote_log);
                delay = catch_panic(activity, advance).flatten().map_or(delay, |it| it.min(delay));
            }
            is_pending()
        });
        let is_postponed = !pending.is_empty();
        drop(pending);
        if is_postponed {
            self.reset_postponed.notify_one();
        }
        if is_postponed { delay } else { Duration::ZERO }
    }

    /// Waits until [`Self::retry_resets`] has work, which requires tiered storage or a mirror.
    pub async fn wait_for_postponed_reset(&self) {
        self.reset_postponed.notified().await;
        self.reset_postponed.notify_one();
    }

    /// Retries the resets that need a download, or that a hung or full disk has prevented, until the process ends.
    pub async fn retry_resets(&self, node: &NodeContext) {
        loop {
            self.reset_postponed.notified().await;
            // If another thread holds the lock, it notifies this task again or leaves nothing to do.
            if self.pending_resets.try_lock().is_some_and(|pending| !pending.is_empty()) {
                let delay = blocking::allow(|| {
                    let _roles = node.connectivity.lock_roles();
                    self.reset_leaders(&[], &node.image(), node.remote_log.as_ref())
                });
                tokio::time::sleep(delay).await;
            }
        }
    }
}
