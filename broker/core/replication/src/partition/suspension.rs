//! Suspends a replica on an isolated broker; `broker_data_plane::isolation` decides when.
//!
//! A suspended leader keeps its [`crate::leader::LeaderState`], because a proposed ISR change may still
//! take effect. It commits nothing and serves only its followers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol_codec::BrokerId;

use super::Partition;
use super::state::Role;

impl Partition {
    /// Returns whether this replica rejects clients because another broker may have become the leader.
    #[inline]
    pub fn is_suspended(&self) -> bool {
        self.state.load().role().is_suspended()
    }

    /// Returns whether this broker leads, and one of `suspects` could replace it and has not fetched for `timeout_ms`.
    pub fn has_lost_successor(&self, timeout_ms: i64, suspects: &BTreeSet<BrokerId>) -> bool {
        let since_ms = self.shared.clock.monotonic_ms() - timeout_ms;
        self.followers.lock().as_mut().is_some_and(|state| {
            state.apply_idle_fetches();
            state.has_lost_successor(since_ms, suspects)
        })
    }

    /// Suspends or resumes this replica. Suspending fails all pending produces and fetches.
    pub fn set_suspended(self: &Arc<Self>, suspended: bool) {
        // The lock keeps a concurrent fetch from moving the high watermark while the log changes its role.
        let followers = self.followers.lock();
        let state = self.state.load();
        let role = state.role().with_suspension(suspended);
        if role == state.role() {
            return;
        }
        match (&self.log, role) {
            (Some(log), Role::SuspendedLeader) => log.become_follower(state.leadership().epoch),
            (Some(log), Role::Leader) => log.become_leader(state.leadership().epoch),
            _ => {}
        }
        self.state.set_role(role);
        drop(followers);
        self.update_hwm_and_isr();
        self.waiters.wake_all();
    }
}
