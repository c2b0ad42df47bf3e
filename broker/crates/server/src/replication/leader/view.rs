//! What a leader can tell of its followers to those who ask: nothing here changes anything.

use super::{Follower, LeaderState};

/// A follower that has what a reader wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableReplica {
    pub broker_id: i32,
    pub end: i64,
    /// When it last had everything.
    pub caught_up_ms: i64,
}

impl LeaderState {
    /// Up to where a follower is known to have everything, for those who look at the lag.
    pub fn follower_end(&self, broker_id: i32) -> Option<i64> {
        let follower = self.followers.iter().find(|follower| follower.id == broker_id)?;
        (follower.end >= 0).then_some(follower.end)
    }

    /// Returns whether a replica that the controller could elect has not fetched since `since_ms`. As long as all such
    /// replicas fetch in this leader epoch, none of them has become the leader.
    pub fn has_lost_successor(&self, since_ms: i64) -> bool {
        let is_electable = |one: &&Follower| self.has_eligible || self.may_be_in_sync(one.id);
        self.followers.iter().filter(is_electable).any(|one| one.fetched_ms < since_ms)
    }

    /// Whether the metadata counts a broker in.
    pub fn is_in_sync(&self, broker_id: i32) -> bool {
        self.isr.contains(&broker_id)
    }

    /// Where the logs of all in-sync followers have begun at least; -1: of one nothing is known. None
    /// without followers in sync.
    pub fn low_watermark(&self) -> Option<i64> {
        let in_sync = self.followers.iter().filter(|one| self.isr.contains(&one.id));
        in_sync.map(|one| one.log_start).min()
    }

    /// The followers from which a consumer could go on at `offset`. Only those in sync: another would
    /// fall behind with the consumer, which would be sent to it again and again.
    pub fn readable_from(&self, offset: i64) -> impl Iterator<Item = ReadableReplica> {
        let has_it = move |one: &&Follower| (one.log_start..=one.end).contains(&offset);
        let in_sync = self.followers.iter().filter(|one| self.isr.contains(&one.id));
        in_sync.filter(has_it).map(|one| ReadableReplica {
            broker_id: one.id,
            end: one.end,
            caught_up_ms: one.caught_up_ms,
        })
    }
}
