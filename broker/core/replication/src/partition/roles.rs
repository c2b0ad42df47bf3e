//! Changes the role of a replica: after new metadata, after the reset of a new leader's log, and on an isolated broker.
//!
//! The callers of [`Partition::update`], [`Partition::finish_reset`] and [`Partition::set_suspended`] hold the lock of
//! [`crate::connectivity::Connectivity::lock_roles`], so only one of them changes the role at a time.
//!
//! New metadata is checked first (docs/internals/invariants.md). A process never applies an older image after a newer
//! one, and it exits when an unsafe recovery replaces its history.
//!
//! `broker_data_plane::isolation` decides when to suspend a replica. A suspended leader keeps its
//! [`crate::leader::LeaderState`], because a proposed ISR change may still take effect. It commits nothing and serves
//! only its followers.

use std::sync::Arc;

use controller::features::mirror::image::CutoverPoint;
use controller::features::tier::image::is_same_generation;
use controller::image::topics::PartitionRegistration;
use storage::{Violation, ensure_invariant};

use super::state::Role;
use super::{Leadership, Partition, ReplicaSummary};
use crate::divergence::{may_need_reset, may_need_truncation};
use crate::leader::IsrChanged;
use crate::write_mode::WriteMode;

impl Partition {
    /// Returns whether `registration` may be applied. If not, it fails the log, which must then be kept.
    pub(crate) fn verify_update(&self, registration: &PartitionRegistration) -> bool {
        let Err(violation) = self.check_update(registration) else { return true };
        if let Some(log) = &self.log {
            log.stop(&violation);
        }
        false
    }

    fn check_update(&self, registration: &PartitionRegistration) -> Result<(), Violation> {
        let before = self.leadership();
        let now = Leadership::from_registration(registration);
        ensure_invariant!(
            now.epoch > before.epoch || now == before,
            self.topic_partition,
            "expected {before:?} or a later leader epoch, but the metadata has {now:?}"
        );
        let PartitionRegistration { leader, isr, replicas, .. } = registration;
        ensure_invariant!(
            leader.is_none_or(|id| isr.contains(&id)) && isr.iter().all(|id| replicas.contains(id)),
            self.topic_partition,
            "expected an ISR with the leader {leader:?} and within the replicas {replicas:?}, but it is {isr:?}"
        );
        Ok(())
    }

    /// Applies new metadata. Returns the ISR change if this broker remains the leader.
    pub fn update(
        self: &Arc<Self>,
        registration: &PartitionRegistration,
        write_mode: WriteMode,
    ) -> Option<IsrChanged> {
        let before = self.state.load();
        let leadership = Leadership::from_registration(registration);
        let is_new_role = before.leadership() != leadership || before.role() == Role::Resetting;
        self.set_metadata(registration, write_mode, is_new_role);
        let isr_changed = if is_new_role {
            // A copying leader may not have received the markers of all uploaded transactions yet, and a restore
            // may have replaced the pointer.
            let has_led = before.role().leads()
                && before.leadership().epoch >= write_mode.first_local_epoch
                && is_same_generation(before.leadership().epoch, leadership.epoch);
            self.state.start_epoch(leadership, self.take_role(registration, has_led));
            None
        } else {
            self.update_leader_state(registration)
        };
        debug_assert_eq!(
            matches!(self.state.load().role(), Role::Follower | Role::SuspendedFollower),
            !self.is_leader(),
            "the role must agree with {leadership:?}"
        );
        self.waiters.wake_all();
        self.update_hwm_and_isr();
        isr_changed
    }

    /// Applies the metadata that can change within a leader epoch.
    pub(super) fn set_metadata(
        &self,
        registration: &PartitionRegistration,
        mode: WriteMode,
        is_new_role: bool,
    ) {
        *self.common_end.lock() = mode.common_end;
        self.state
            .set_metadata(ReplicaSummary::new(registration, self.shared.node_id), mode.access);
        self.publish_view(registration, mode.first_local_epoch, is_new_role);
    }

    /// Sets the log's role, and returns the role that the caller must publish. `matches_remote` is true if the log is
    /// known to continue tiered storage.
    pub(super) fn take_role(
        &self,
        registration: &PartitionRegistration,
        matches_remote: bool,
    ) -> Role {
        let is_leader = registration.leader == Some(self.shared.node_id);
        let Some(log) = &self.log else {
            return if is_leader { Role::Leader } else { Role::Follower };
        };
        let epoch = registration.leader_epoch;
        if is_leader {
            // This precedes the check, because it stops the truncations of a fetcher.
            log.become_leader(epoch);
            let needs_reset =
                self.common_end().is_some_and(|point| may_need_truncation(log, point))
                    || !matches_remote && may_need_reset(log, epoch);
            if !needs_reset {
                self.init_leader_state(log, registration);
                return Role::Leader;
            }
        }
        *self.followers.lock() = None;
        log.become_follower(epoch);
        if is_leader { Role::Resetting } else { Role::Follower }
    }

    /// Returns [`WriteMode::common_end`] of the current metadata.
    pub(crate) fn common_end(&self) -> Option<CutoverPoint> {
        *self.common_end.lock()
    }

    /// Returns whether this leader rejects requests until [`Partition::finish_reset`] is called.
    pub(crate) fn awaits_reset(&self) -> bool {
        self.state.load().role() == Role::Resetting
    }

    /// Starts leading, after [`crate::leader_reset`] has made the log continue tiered storage.
    pub(crate) fn finish_reset(self: &Arc<Self>, registration: &PartitionRegistration) {
        self.state.set_role(self.take_role(registration, true));
        self.update_hwm_and_isr();
        self.waiters.wake_all();
    }

    /// Returns whether this replica rejects clients because another broker may have become the leader.
    #[inline]
    pub fn is_suspended(&self) -> bool {
        self.state.load().role().is_suspended()
    }

    /// Suspends or resumes this replica. Suspending fails all pending produces and fetches.
    pub fn set_suspended(self: &Arc<Self>, suspended: bool) {
        // The lock keeps a concurrent fetch from moving the high watermark while the log changes its role.
        let followers = self.followers.lock();
        let state = self.state.load();
        debug_assert!(
            !state.role().leads() || self.is_leader(),
            "only the elected broker may resume leading: {state:?}"
        );
        debug_assert!(
            followers.is_none() || state.role().leads(),
            "a replica that does not lead must not track followers: {state:?}"
        );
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
