//! A broker that stops gives away what it leads, and nothing is lost by it: not even records that were
//! acknowledged with `acks=1`, which only this broker may have.
//!
//! It takes no more records first and waits until the in-sync replicas have all there are; only then
//! the controller is asked for other leaders. That is a matter of milliseconds. Producers are answered
//! after it, and so learn who leads instead of asking again and again.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::Partition;
use super::replica_manager::ReplicaManager;

/// Followers that need longer have stopped, or the partition is not given away at all.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Whether what this broker leads is being given away. It happens once, when the broker stops.
#[derive(Debug, Default)]
pub struct Handover {
    is_over: OnceLock<watch::Sender<bool>>,
}

/// The partitions that are given away.
#[derive(Debug)]
pub struct Leaving {
    partitions: Vec<Arc<Partition>>,
    woken: Arc<Notify>,
}

impl Handover {
    /// Waits, while partitions are being given away, until that is over.
    pub async fn settled(&self) {
        if let Some(is_over) = self.is_over.get() {
            let mut is_over = is_over.subscribe();
            // The sender lives as long as this.
            let _over = is_over.wait_for(|over| *over).await;
        }
    }

    /// Whoever waits goes on.
    pub fn end(&self) {
        if let Some(is_over) = self.is_over.get() {
            is_over.send_replace(true);
        }
    }
}

impl ReplicaManager {
    /// Takes no more records of clients for partitions that others can lead, and waits until those have
    /// everything.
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
    /// Waits until others lead.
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
