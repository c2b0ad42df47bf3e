//! The steps with which a leader makes a damaged follower copy the log again.
//!
//! Invariant: a follower is instructed to discard its log only after the metadata has shown it outside the ISR and the
//! ELR, with two other replicas in sync. It cannot rejoin until a fetch shows that it has done so.

use protocol_codec::BrokerId;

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
    /// Returns an in-sync follower whose damage only a new copy can repair.
    #[inline]
    pub(crate) fn follower_to_recopy(&self) -> Option<BrokerId> {
        let damaged = self.followers.iter().filter(|it| it.health == Health::NeedsCopy);
        damaged.map(|follower| follower.id).find(|id| self.is_in_sync(*id))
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
        debug_assert_eq!(follower.recopy, Recopy::None, "an ISR member has no copy in progress");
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
        let discards =
            self.followers.iter().any(|it| it.id == id && it.recopy == Recopy::Discarding);
        debug_assert!(
            !discards || !self.is_in_maximal_isr(id),
            "broker {id} must not discard its log while it may be in the ISR"
        );
        discards
    }

    /// Records that a follower has discarded its log, so that it may rejoin the ISR.
    pub(crate) fn discarded(&mut self, id: BrokerId) {
        for follower in self.followers.iter_mut().filter(|follower| follower.id == id) {
            debug_assert_eq!(
                follower.recopy,
                Recopy::Discarding,
                "only a requested copy can begin"
            );
            follower.recopy = Recopy::None;
        }
    }
}
