//! Read-only queries on the leader's state.

use super::{Follower, LeaderState};

/// A follower that can serve a consumer's fetch offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableReplica {
    pub broker_id: i32,
    pub end: i64,
    /// The last time at which the follower was caught up.
    pub caught_up_ms: i64,
}

impl LeaderState {
    /// Returns a follower's log end offset, if it is known.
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

    /// Returns whether a broker is in the ISR according to the metadata.
    pub fn is_in_sync(&self, broker_id: i32) -> bool {
        self.isr.contains(&broker_id)
    }

    /// Returns the lowest log start offset of the in-sync followers: -1 if one is unknown, `None` if there are none.
    pub fn low_watermark(&self) -> Option<i64> {
        let in_sync = self.followers.iter().filter(|one| self.isr.contains(&one.id));
        in_sync.map(|one| one.log_start).min()
    }

    /// Returns the in-sync followers that can serve `offset`. A lagging replica would delay the consumer, which would
    /// be redirected to it repeatedly.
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
