//! The ISR changes that local leaders have proposed, until [`crate::alter_partition`] sends them to the controller.

use std::sync::Arc;

use tokio::sync::Notify;

use crate::Partition;
use crate::leader::IsrProposal;
use crate::lock::{Mutex, rank};

/// The queue of proposals, with at most one awaited proposal for each partition that this broker leads.
#[derive(Debug, Default)]
pub struct IsrChangeQueue {
    pending: Mutex<Vec<QueuedProposal>, rank::Partitions>,
    pushed: Notify,
}

#[derive(Debug)]
pub(crate) struct QueuedProposal {
    pub(crate) partition: Arc<Partition>,
    pub(crate) proposal: IsrProposal,
    /// Whether the partition's leader state has made this proposal, and awaits its result.
    pub(crate) is_awaited: bool,
}

impl IsrChangeQueue {
    /// Queues the pending proposal of a leader state without waiting.
    pub(crate) fn push(&self, partition: Arc<Partition>, proposal: IsrProposal) {
        self.enqueue(QueuedProposal { partition, proposal, is_awaited: true });
    }

    /// Queues a proposal of a leader that has no leader state yet. Its result is dropped, because a later state can have
    /// the same partition epoch, and would mistake it for the result of its own proposal.
    pub(crate) fn push_unawaited(&self, partition: Arc<Partition>, proposal: IsrProposal) {
        self.enqueue(QueuedProposal { partition, proposal, is_awaited: false });
    }

    fn enqueue(&self, proposal: QueuedProposal) {
        self.pending.lock().push(proposal);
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
