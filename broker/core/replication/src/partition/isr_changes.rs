//! The ISR changes that local leaders have proposed, until [`crate::alter_partition`] sends them to the controller.

use std::sync::Arc;

use tokio::sync::Notify;

use crate::Partition;
use crate::leader::IsrProposal;
use crate::lock::{Mutex, rank};

/// The queue of proposals, with at most one for each partition that this broker leads.
#[derive(Debug, Default)]
pub struct IsrChangeQueue {
    pending: Mutex<Vec<QueuedProposal>, rank::Partitions>,
    pushed: Notify,
}

#[derive(Debug)]
pub(crate) struct QueuedProposal {
    pub(crate) partition: Arc<Partition>,
    pub(crate) proposal: IsrProposal,
}

impl IsrChangeQueue {
    /// Queues a proposal without waiting.
    pub(crate) fn push(&self, partition: Arc<Partition>, proposal: IsrProposal) {
        self.pending.lock().push(QueuedProposal { partition, proposal });
        self.pushed.notify_one();
    }

    /// Returns whether a proposal is queued.
    #[cfg(test)]
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.lock().is_empty()
    }

    /// Waits for a proposal, and removes the oldest `count_max` ones.
    pub(crate) async fn take(&self, count_max: usize) -> Vec<QueuedProposal> {
        while self.pending.lock().is_empty() {
            self.pushed.notified().await;
        }
        let mut pending = self.pending.lock();
        let count = pending.len().min(count_max);
        pending.drain(..count).collect()
    }
}
