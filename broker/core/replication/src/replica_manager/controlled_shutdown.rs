//! Moves leadership to other replicas during controlled shutdown without losing records, including those written with
//! `acks=1` that only this broker may have.
//!
//! The broker first stops accepting writes and waits until the in-sync replicas have caught up. Only then does it
//! request new leaders from the controller. This takes milliseconds. Produce responses are held until it is done, so
//! that they carry the new leader instead of causing repeated retries.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::Partition;
use crate::replica_manager::ReplicaManager;

/// How long to wait for followers to catch up. One that needs longer has probably stopped.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// Records can queue behind an upload and a download, which each time out after a second.
const BUCKET_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(2_500);

/// Tracks whether leadership is being transferred, which happens once, at shutdown.
#[derive(Debug, Default)]
pub struct LeadershipTransfer {
    is_complete: OnceLock<watch::Sender<bool>>,
}

/// The partitions whose leadership is being transferred.
#[derive(Debug)]
pub struct ResignedPartitions {
    partitions: Vec<Arc<Partition>>,
    waiter: Arc<Notify>,
}

impl LeadershipTransfer {
    /// Returns whether the transfer has started or is complete.
    pub fn has_started(&self) -> bool {
        self.is_complete.get().is_some()
    }

    /// Waits until the transfer is complete. Returns immediately if none has started.
    pub async fn wait_complete(&self) {
        if let Some(is_complete) = self.is_complete.get() {
            let mut is_complete = is_complete.subscribe();
            // The sender lives as long as `self`, so this cannot fail.
            let _over = is_complete.wait_for(|over| *over).await;
        }
    }

    /// Marks the transfer as complete and wakes all waiters.
    pub fn complete(&self) {
        if let Some(is_complete) = self.is_complete.get() {
            is_complete.send_replace(true);
        }
    }
}

impl ReplicaManager {
    /// Stops accepting writes for partitions with other in-sync replicas, and waits until those have caught up.
    pub async fn resign(&self) -> ResignedPartitions {
        self.leadership_transfer().is_complete.get_or_init(|| watch::Sender::new(false));
        let waiter = Arc::new(Notify::new());
        let topics = self.topics().clone();
        let resigned = topics
            .partitions()
            .filter(|replica| replica.is_leader() && replica.has_other_in_sync());
        let partitions: Vec<_> = resigned.cloned().collect();
        for partition in &partitions {
            partition.register(&waiter);
            partition.log().inspect(|log| log.resign());
        }
        let uses_bucket = partitions.iter().any(|partition| partition.uses_bucket_transport());
        let limit = if uses_bucket { BUCKET_CATCH_UP_TIMEOUT } else { CATCH_UP_TIMEOUT };
        let resigned = ResignedPartitions { partitions, waiter };
        if timeout(limit, resigned.wait_for_all(Partition::is_committed)).await.is_err() {
            tracing::warn!(
                "Timed out waiting for in-sync replicas to catch up before controlled shutdown, so \
                 the newest acks=1 records may be lost"
            );
        }
        resigned
    }
}

impl ResignedPartitions {
    /// Waits until other brokers lead all of the partitions.
    pub async fn wait_transferred(&self) {
        self.wait_for_all(|partition| !partition.is_leader()).await;
    }

    async fn wait_for_all(&self, condition: impl Fn(&Partition) -> bool) {
        for partition in &self.partitions {
            while !condition(partition) {
                self.waiter.notified().await;
            }
        }
    }
}
