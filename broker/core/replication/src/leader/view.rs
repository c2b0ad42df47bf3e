//! Read-only queries on the leader's state.

use std::collections::BTreeSet;

use protocol_codec::{BrokerId, Offset};

use super::{FollowerState, LeaderOffsets, LeaderState, PendingIsr, Recopy};

/// A follower that can serve a consumer's fetch offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableReplica {
    pub broker_id: BrokerId,
    pub end: Offset,
    /// The last time at which the follower was caught up.
    pub caught_up_ms: i64,
}

impl LeaderState {
    /// Returns the followers that the controller could elect.
    fn successors(&self) -> impl Iterator<Item = &FollowerState> {
        self.followers.iter().filter(|follower| self.has_elr || self.is_in_maximal_isr(follower.id))
    }

    /// Returns whether a replica that the controller could elect has not fetched since `since_ms`. As long as all such
    /// replicas fetch in this leader epoch, none of them has become the leader.
    /// Only the followers in `suspects` count.
    pub(crate) fn has_lost_successor(&self, since_ms: i64, suspects: &BTreeSet<BrokerId>) -> bool {
        self.successors()
            .any(|follower| follower.fetched_ms < since_ms && suspects.contains(&follower.id))
    }

    /// Returns whether the ISR and the commit limit cannot change until the next append, fetch or metadata update.
    pub(crate) fn is_stable(&self, log: LeaderOffsets, now_ms: i64) -> bool {
        let is_follower_stable = |follower: &FollowerState| {
            if self.isr.contains(&follower.id) {
                follower.end == Some(log.end) && follower.recopy != Recopy::LeavingIsr
            } else {
                !follower.is_about_to_join(self.epoch_start, now_ms)
            }
        };
        self.change == PendingIsr::None
            && !self.has_elr
            && !self.is_last_remaining
            && self.slow.marked.is_none()
            && self.incomplete.registered.is_empty()
            && !self.must_report_incomplete()
            && log.high_watermark == log.end
            && self.followers.iter().all(is_follower_stable)
    }

    /// Returns the followers, in sync or not, whose last fetch in this leader epoch was not at `end`.
    pub(crate) fn followers_not_at(&self, end: Offset) -> Vec<BrokerId> {
        self.followers.iter().filter(|it| it.end != Some(end)).map(|it| it.id).collect()
    }

    /// Returns whether a follower has not caught up since `since_ms`.
    pub(crate) fn has_lagged_since(&self, broker_id: BrokerId, since_ms: i64) -> bool {
        self.followers.iter().any(|it| it.id == broker_id && it.caught_up_ms < since_ms)
    }

    /// Returns whether a broker is in the ISR according to the metadata.
    pub(crate) fn is_in_sync(&self, broker_id: BrokerId) -> bool {
        self.isr.contains(&broker_id)
    }

    /// Returns whether each replica that the controller could elect has fetched in this leader epoch.
    pub(crate) fn have_successors_fetched(&self) -> bool {
        self.successors().all(|follower| follower.end.is_some())
    }

    /// Returns the lowest log start offset of the followers that the controller could elect: `None` if one is unknown,
    /// and `Offset::MAX` if there are none.
    pub(crate) fn lowest_successor_start(&self) -> Option<Offset> {
        let starts = self.successors().map(|follower| follower.log_start);
        starts.min().unwrap_or(Some(Offset::MAX))
    }

    /// Returns the in-sync followers that can serve `offset`. A lagging replica would delay the consumer, which would
    /// be redirected to it repeatedly.
    pub(crate) fn readable_from(&self, offset: Offset) -> impl Iterator<Item = ReadableReplica> {
        let in_sync = self.followers.iter().filter(|follower| self.isr.contains(&follower.id));
        in_sync.filter_map(move |follower| {
            let FollowerState { id, log_start, end, caught_up_ms, .. } = *follower;
            let replica = ReadableReplica { broker_id: id, end: end?, caught_up_ms };
            (log_start.unwrap_or(Offset::ZERO)..=replica.end).contains(&offset).then_some(replica)
        })
    }
}
