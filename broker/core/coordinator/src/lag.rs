//! Finds the cause of a group's lag in each partition, from periodic samples. It performs no I/O and reads no clock.
//!
//! The group's coordinator and the partition leaders fill in a [`GroupSample`]. [`GroupHistory::observe`] adds it to the
//! `history` of the group, and `cause` turns both into a [`Diagnosis`]. The history is lost when the coordinator moves,
//! except for the group's `habit`, so every rule needs positive evidence.

mod cause;
mod habit;
mod history;
#[cfg(test)]
mod tests;
mod trend;

use std::collections::BTreeMap;
use std::sync::Arc;

use node_common::terminal;
use protocol_codec::StrBytes;
use protocol_codec::coordinator_records::consumer_offsets::GroupHabitValue as Habit;
use protocol_codec::messages::describe_lag::{ClientState, LogState, OffsetLag};

pub use self::cause::{Cause, Diagnosis, Guard, Restricted, Step};
pub use self::history::{Finding, GroupHistory};

/// The length to which the reason of a rebalance is truncated.
const REASON_BYTES_MAX: usize = 256;

/// A topic name and a partition number.
pub type PartitionKey = (StrBytes, i32);

/// The time of a sample, and the config that applies to it.
#[derive(Clone, Copy, Debug)]
pub struct Round {
    /// On the monotonic clock.
    pub now_ms: i64,
    pub wall_ms: i64,
    /// `barnabas.lag.stall.timeout.ms`
    pub timeout_ms: i64,
}

/// The state of a group at one time.
#[derive(Clone, Debug, Default)]
pub struct GroupSample {
    pub id: StrBytes,
    pub is_share: bool,
    pub members: usize,
    /// The longest rebalance timeout of the members, which most clients take from `max.poll.interval.ms`.
    pub poll_interval_ms: i64,
    /// `None` until the group has kept up for a while.
    pub habit: Option<Habit>,
    pub rebalances: Rebalances,
    /// Whether the members wait for a new assignment.
    pub is_rebalancing: bool,
    /// A member of a classic group that has not joined the current rebalance.
    pub awaited_member: Option<StrBytes>,
    /// When the last member left, in milliseconds since the Unix epoch.
    pub empty_since_ms: Option<i64>,
    /// The time of the last commit of a client. The offsets that a mirror has copied do not count.
    pub last_commit_ms: Option<i64>,
    pub has_copied_offsets: bool,
    /// The size of the assignments that were decoded for the sample.
    pub assignment_bytes: usize,
    /// The existing partitions that have a committed offset or an owner.
    pub partitions: BTreeMap<PartitionKey, PartitionSample>,
}

/// The state of a group in one partition.
#[derive(Clone, Debug, Default)]
pub struct PartitionSample {
    /// The committed offset, or the start offset of a share group.
    pub committed: Option<i64>,
    /// The number of records after that offset that a share group has completed.
    pub done: i64,
    /// The time of the commit, in milliseconds since the Unix epoch.
    pub commit_ms: i64,
    pub owner: Option<Arc<Owner>>,
    /// Set if the group has members, but their assignments lack this partition. It is whether they subscribe to the topic.
    pub unassigned: Option<bool>,
    /// The end offset when the group was first seen to own the partition without a committed offset.
    pub first_end: Option<i64>,
    /// `None` if the leader has not responded.
    pub leader: Option<LeaderSample>,
}

/// The member to which a partition is assigned.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Owner {
    pub member_id: StrBytes,
    /// It is truncated, because the request to a leader repeats it for each partition.
    pub client_id: StrBytes,
    /// The IP address.
    pub host: StrBytes,
}

/// The response of a partition's leader for one group.
#[derive(Clone, Debug, Default)]
pub struct LeaderSample {
    pub log: Arc<LogState>,
    pub lag: OffsetLag,
    /// The state of the owner's client.
    pub client: Option<Box<ClientState>>,
}

/// The recent membership changes of a group. They are not stored in records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rebalances {
    /// The reasons of the last two changes, the latest first. A member that restarts causes two.
    reasons: [Option<Arc<str>>; 2],
    /// The number of times that the last member has left.
    emptied: u32,
    departures: u32,
    /// Whether the last member to depart was removed because of a timeout.
    is_timeout: bool,
}

impl Rebalances {
    /// Records the reason of a membership change, which may contain text from a client.
    pub(crate) fn record(&mut self, reason: &str) {
        let mut reason = terminal::escape(reason);
        reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
        self.reasons = [Some(reason.into()), self.reasons[0].take()];
    }

    /// Records that a member has left, or has been removed.
    pub(crate) fn record_departure(&mut self, is_timeout: bool) {
        self.departures = self.departures.wrapping_add(1);
        self.is_timeout = is_timeout;
    }

    /// Returns whether the Java client has recently left because of `max.poll.interval.ms` (KIP-800).
    fn has_poll_timeout(&self) -> bool {
        self.reasons.iter().flatten().any(|reason| reason.contains("poll timeout has expired"))
    }

    /// Records that the last member has left.
    pub(crate) fn record_empty(&mut self) {
        self.emptied = self.emptied.wrapping_add(1);
    }
}

impl GroupSample {
    /// Returns the last time at which the group had a member or a commit. Old clients choose the time of a commit.
    fn active_ms(&self, wall_ms: i64) -> Option<i64> {
        let last_ms = self.last_commit_ms.max(self.empty_since_ms).map(|ms| ms.min(wall_ms).max(0));
        if self.members > 0 { Some(wall_ms) } else { last_ms }
    }
}

impl PartitionSample {
    /// Returns the offset at which to measure the lag. It is beyond the end if the group's position is unknown.
    pub fn measured_at(&self) -> i64 {
        self.committed.or(self.first_end).unwrap_or(i64::MAX)
    }

    /// Returns the number of unconsumed records, or `None` if the leader has not responded.
    pub fn records(&self) -> Option<i64> {
        Some(self.leader.as_ref()?.lag.records.saturating_sub(self.done).max(0))
    }

    /// Returns whether the group waits for an open transaction. A consumer that has fetched beyond it does not.
    fn is_held(&self) -> bool {
        self.leader.as_ref().is_some_and(|leader| match self.committed {
            Some(_) => leader.lag.is_held && self.fetch_offset() <= Some(leader.log.stable_offset),
            None => leader.client.as_ref().is_some_and(|client| client.is_blocked),
        })
    }

    /// Returns the offset of the owner's last fetch.
    fn fetch_offset(&self) -> Option<i64> {
        Some(self.leader.as_ref()?.client.as_ref()?.fetch_offset).filter(|offset| *offset >= 0)
    }
}
