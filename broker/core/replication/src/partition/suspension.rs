//! Suspends a replica on an isolated broker; `broker_server::isolation` decides when.
//!
//! A suspended leader keeps its [`crate::leader::LeaderState`], because a proposed ISR change may still
//! take effect. It commits nothing and serves only its followers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use protocol_codec::BrokerId;

use super::{Partition, PartitionError};

impl Partition {
    /// Returns whether this replica rejects clients because another broker may have become the leader.
    #[inline]
    pub fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    /// Returns an error without a leader hint if this replica is suspended.
    #[inline]
    pub(super) fn check_not_suspended(&self) -> Result<(), PartitionError> {
        if self.is_suspended() {
            return Err(PartitionError::NotLeader(None));
        }
        Ok(())
    }

    /// Returns whether this broker leads, and a replica that could replace it has not fetched for `timeout_ms`.
    /// The replicas in `except` do not count.
    pub fn has_lost_successor(&self, timeout_ms: i64, except: &BTreeSet<BrokerId>) -> bool {
        let since_ms = self.shared.clock.monotonic_ms() - timeout_ms;
        self.followers.lock().as_mut().is_some_and(|state| {
            state.apply_idle_fetches();
            state.has_lost_successor(since_ms, except)
        })
    }

    /// Suspends or resumes this replica. Suspending fails all pending produces and fetches. This must not run
    /// concurrently with [`Partition::update`].
    pub fn set_suspended(self: &Arc<Self>, suspended: bool) {
        // The lock keeps a concurrent fetch from moving the high watermark while the log changes its role.
        let followers = self.followers.lock();
        if self.is_suspended() == suspended {
            return;
        }
        match self.log.as_ref().filter(|_| self.is_leader() && !self.awaits_reset()) {
            Some(log) if suspended => log.become_follower(self.leadership().epoch),
            Some(log) => log.become_leader(self.leadership().epoch),
            None => {}
        }
        self.is_suspended.store(suspended, Ordering::Release);
        drop(followers);
        self.update_hwm_and_isr();
        self.waiters.wake_all();
    }
}
