//! The replicas that a leader reports as incomplete, so that a reassignment does not leave only them.
//!
//! A replica is incomplete if it is damaged, or lacks old records that another replica may have. Start offsets differ
//! briefly whenever retention runs. Such a difference is therefore reported only with an ISR change that is due anyway,
//! or once a start check has found that the records have not expired.
//!
//! Invariant: only a fetch in this leader epoch removes a follower from the list in the metadata.

use protocol_codec::{BrokerId, Offset};

use super::{FollowerState, LeaderState};
use crate::repair::Health;

/// The state of the leader's own log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnStart {
    pub log_start: Offset,
    pub confirmed_start: Offset,
    /// Neither the confirmed start offset nor this replica's retention explains the log start offset.
    pub is_unexplained: bool,
    /// A follower that starts earlier may still request the leadership.
    pub awaits_takeover: bool,
    pub is_damaged: bool,
}

/// The inputs and the result of the reports.
#[derive(Debug, Default)]
pub(super) struct IncompleteReplicas {
    /// The list in the metadata.
    pub(super) registered: Vec<BrokerId>,
    /// The list in the pending proposal, which a retry must repeat.
    pub(super) proposed: Vec<BrokerId>,
    own: OwnStart,
    /// The last start check has found a follower that lacks unexpired records.
    is_confirmed: bool,
}

impl LeaderState {
    /// Records the state of the leader's log for the next proposal.
    #[inline]
    pub(crate) fn set_own_start(&mut self, own: OwnStart) {
        self.incomplete.own = own;
    }

    /// Records whether a start check has found a follower that lacks unexpired records.
    pub(crate) fn set_has_incomplete_follower(&mut self, is_confirmed: bool) {
        self.incomplete.is_confirmed = is_confirmed;
    }

    /// Returns the incomplete replicas, sorted by ID.
    pub(super) fn incomplete_replicas(&self) -> Vec<BrokerId> {
        let followers = self.followers.iter().filter(|it| self.is_incomplete(it)).map(|it| it.id);
        let is_own_incomplete = self.incomplete.own.is_damaged || self.lacks_old_records();
        let mut ids: Vec<_> = followers.chain(is_own_incomplete.then_some(self.node_id)).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns whether the list in the metadata must change even if the ISR does not.
    #[inline]
    pub(super) fn must_report_incomplete(&self) -> bool {
        let IncompleteReplicas { registered, own, is_confirmed, .. } = &self.incomplete;
        let may_differ = !registered.is_empty()
            || *is_confirmed
            || own.is_damaged
            || own.awaits_takeover
            || self.followers.iter().any(|follower| follower.health != Health::Intact);
        may_differ && self.differs_from_registered()
    }

    #[cold]
    fn differs_from_registered(&self) -> bool {
        let IncompleteReplicas { registered, is_confirmed, .. } = &self.incomplete;
        let current = self.incomplete_replicas();
        let may_be_transient = |id: &BrokerId| {
            !is_confirmed
                && self.followers.iter().any(|it| it.id == *id && it.health == Health::Intact)
        };
        registered.iter().any(|id| !current.contains(id))
            || current.iter().any(|id| !registered.contains(id) && !may_be_transient(id))
    }

    /// Returns whether another replica may have records below this leader's log start offset. That replica may be
    /// offline, so an earlier leader's report stays until the start offset is explained.
    fn lacks_old_records(&self) -> bool {
        let own = self.incomplete.own;
        let starts_earlier = |it: &FollowerState| {
            self.is_in_sync(it.id) && it.log_start.is_some_and(|start| start < own.log_start)
        };
        own.is_unexplained && self.incomplete.registered.contains(&self.node_id)
            || own.awaits_takeover && self.followers.iter().any(starts_earlier)
    }

    fn is_incomplete(&self, follower: &FollowerState) -> bool {
        let own = self.incomplete.own;
        let is_registered = self.incomplete.registered.contains(&follower.id);
        match follower.log_start {
            None => is_registered,
            Some(_) if follower.health != Health::Intact => true,
            Some(start) if start <= own.confirmed_start => false,
            Some(start) if !self.lacks_old_records() => start > own.log_start,
            // A copy of an incomplete leader is incomplete too.
            Some(start) => start >= own.log_start || is_registered,
        }
    }
}
