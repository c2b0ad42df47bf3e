//! The steps with which a leader makes an incomplete or damaged follower copy the log again.
//!
//! Invariant: a follower is instructed to discard its log only after the metadata has shown it outside the ISR and the
//! ELR, with two other replicas in sync. It cannot rejoin until a fetch shows that it has done so.

use protocol_codec::{BrokerId, Offset};

use super::{FollowerState, LeaderState, PendingIsr};
use crate::repair::Health;

/// The progress of a follower's new copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recopy {
    None,
    /// The leader proposes an ISR without the follower.
    LeavingIsr,
    /// Each response instructs the follower to discard its log.
    Discarding,
    Copying,
}

/// The log start offset of an in-sync follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FollowerStart {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub offset: Offset,
    /// The follower's own retention has deleted the earlier records.
    pub is_expired: bool,
    /// The follower has damage that only a new copy can repair.
    pub needs_copy: bool,
}

impl Recopy {
    /// Returns the state of follower `id` after a change of the partition's metadata.
    pub(super) fn after_change(self, id: BrokerId, isr: &[BrokerId], has_elr: bool) -> Self {
        match self {
            _ if isr.contains(&id) => Self::None,
            Self::LeavingIsr if has_elr || isr.len() < 2 => Self::None,
            Self::LeavingIsr => Self::Discarding,
            other => other,
        }
    }
}

impl LeaderState {
    /// Returns the lowest log start offset of all followers, or `None` if one of them has not fetched.
    pub(crate) fn lowest_follower_start(&self) -> Option<Offset> {
        self.followers.iter().map(|follower| follower.log_start).min().flatten()
    }

    /// Returns whether each replica that the controller could elect has fetched in this leader epoch.
    pub(crate) fn have_successors_fetched(&self) -> bool {
        let is_electable = |id| self.has_elr || self.is_in_maximal_isr(id);
        self.followers.iter().all(|follower| follower.end.is_some() || !is_electable(follower.id))
    }

    /// Returns the in-sync followers whose logs start after `offset`, or need a new copy.
    pub(crate) fn incomplete_followers(&self, offset: Offset) -> Vec<FollowerStart> {
        let start = |follower: &FollowerState| {
            let needs_copy = follower.health == Health::NeedsCopy;
            Some(FollowerStart {
                broker_id: follower.id,
                broker_epoch: follower.broker_epoch,
                offset: follower.log_start.filter(|start| *start > offset || needs_copy)?,
                needs_copy,
                is_expired: follower.is_start_expired,
            })
        };
        self.followers
            .iter()
            .filter(|follower| self.is_in_sync(follower.id))
            .filter_map(start)
            .collect()
    }

    /// Returns whether a follower that still fetches is copying the log again.
    pub(crate) fn has_active_recopy(&self, now_ms: i64) -> bool {
        self.followers.iter().any(|follower| {
            follower.recopy != Recopy::None && now_ms - follower.fetched_ms <= self.lag_time_max_ms
        })
    }

    /// Starts a new copy for an in-sync follower. Returns `false` if the ISR cannot spare the follower now.
    pub(crate) fn start_recopy(&mut self, id: BrokerId, min_isr: usize) -> bool {
        let can_spare = self.change == PendingIsr::None
            && self.is_in_sync(id)
            && self.isr.len() > min_isr.max(2)
            && self.intact_followers().any(|follower| follower.id != id)
            && self.followers.iter().all(|follower| follower.recopy != Recopy::LeavingIsr);
        let follower = self.followers.iter_mut().find(|follower| can_spare && follower.id == id);
        let Some(follower) = follower else { return false };
        follower.recopy = Recopy::LeavingIsr;
        true
    }

    /// Returns the in-sync followers that have fetched and have reported no damage.
    pub(super) fn intact_followers(&self) -> impl Iterator<Item = &FollowerState> {
        let in_sync = self.followers.iter().filter(|follower| self.is_in_sync(follower.id));
        in_sync.filter(|follower| follower.end.is_some() && follower.health == Health::Intact)
    }

    /// Returns whether a follower has yet to discard its log.
    pub(crate) fn must_discard(&self, id: BrokerId) -> bool {
        self.followers
            .iter()
            .any(|follower| follower.id == id && follower.recopy == Recopy::Discarding)
    }

    /// Records that a follower has discarded its log, so that it may rejoin the ISR.
    pub(crate) fn discarded(&mut self, id: BrokerId) {
        for follower in self.followers.iter_mut().filter(|follower| follower.id == id) {
            follower.recopy = Recopy::Copying;
        }
    }
}
