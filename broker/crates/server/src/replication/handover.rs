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

use super::Partition;
use super::replica_manager::ReplicaManager;

/// How long to wait for followers to catch up. One that needs longer has probably stopped.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Tracks whether leadership is being transferred, which happens once, at shutdown.
#[derive(Debug, Default)]
pub struct Handover {
    is_over: OnceLock<watch::Sender<bool>>,
}

/// The partitions whose leadership is being transferred.
#[derive(Debug)]
pub struct Leaving {
    partitions: Vec<Arc<Partition>>,
    woken: Arc<Notify>,
}

impl Handover {
    /// Waits until the transfer is complete. Returns immediately if none has started.
    pub async fn settled(&self) {
        if let Some(is_over) = self.is_over.get() {
            let mut is_over = is_over.subscribe();
            // The sender lives as long as `self`, so this cannot fail.
            let _over = is_over.wait_for(|over| *over).await;
        }
    }

    /// Marks the transfer as complete and wakes all waiters.
    pub fn end(&self) {
        if let Some(is_over) = self.is_over.get() {
            is_over.send_replace(true);
        }
    }
}

impl ReplicaManager {
    /// Stops accepting writes for partitions with other in-sync replicas, and waits until those have caught up.
    pub async fn resign(&self) -> Leaving {
        self.handover().is_over.get_or_init(|| watch::Sender::new(false));
        let woken = Arc::new(Notify::new());
        let topics = self.topics().clone();
        let leaving = topics.partitions().filter(|one| one.is_leader() && one.has_heirs());
        let partitions: Vec<_> = leaving.cloned().collect();
        for partition in &partitions {
            partition.register(&woken);
            partition.log().inspect(|log| log.resign());
        }
        let leaving = Leaving { partitions, woken };
        if timeout(CATCH_UP_MAX, leaving.all(Partition::is_committed)).await.is_err() {
            tracing::warn!(
                "Timed out waiting for in-sync replicas to catch up before controlled shutdown"
            );
        }
        leaving
    }
}

impl Leaving {
    /// Waits until other brokers lead all of the partitions.
    pub async fn is_done(&self) {
        self.all(|partition| !partition.is_leader()).await;
    }

    async fn all(&self, is_so: impl Fn(&Partition) -> bool) {
        for partition in &self.partitions {
            while !is_so(partition) {
                self.woken.notified().await;
            }
        }
    }
}
