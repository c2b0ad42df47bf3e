//! Keeps a broken member from using up the deliveries of a record.
//!
//! A failed delivery does not show whether the record or the member is at fault. Each share session therefore ranks its
//! member by its latest outcomes, and a record that has failed repeatedly is left to members with a higher rank. Records
//! that have never failed go to every member, so one that has recovered regains its rank.
//!
//! The better members may not be assigned the partition. Its leader therefore reports it to the group coordinator, and
//! the record waits until the other subscribers fetch it too ([`Handover`]).
//!
//! Invariant: after that bounded wait, among the active members that fetch a partition, those with the highest rank get
//! every delivery after at most one lock duration without a failure. A poison record therefore reaches its limit.

use std::cmp::Reverse;

use broker_config::share_group::SharePartitionConfig;

use super::key::TopicIdPartition;
use super::partition::acknowledge::{Ack, AckType};

/// The minimum time between two reports of a partition.
const REPORT_INTERVAL_MS: i64 = 1_000;

/// The time for a member to learn of a new assignment: twice the default of `group.share.max.heartbeat.interval.ms`.
const ASSIGNMENT_MS: i64 = 30_000;

/// How long a partition stays with all subscribers after its last report.
pub(crate) const SHARED_MS: i64 = 300_000;

/// How likely a member is to process a record, in increasing order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Since it last finished a record, it has released several or has let a lock expire.
    Failing,
    /// Since it last finished a record, it has released only one, which may be a poison record.
    Suspect,
    /// It has no outcome since its session began at this time. A member that keeps crashing is always the newest.
    New(Reverse<i64>),
    /// It has accepted or rejected a record, and has not failed since.
    Working,
}

/// The latest outcomes of one member.
#[derive(Debug, Clone, Copy)]
pub struct Standing {
    rank: Rank,
    /// The record that has made the member a suspect.
    released: Option<(TopicIdPartition, i64)>,
    /// Whether the member has finished a record since its last fetch, so that its releases are due to the records.
    has_finished: bool,
    /// The time of the last failure, or the start of the session.
    failed_ms: i64,
    fetched_ms: i64,
    /// When the member's last locks expire.
    locked_until_ms: i64,
}

/// Returns the number of failed deliveries from which a record may be left to other members. It is below the threshold
/// of the throttle, so they still get such records in full batches.
pub fn reserved_from(config: &SharePartitionConfig) -> i16 {
    (config.deliveries_max / 2).max(1)
}

impl Standing {
    /// Returns the standing of a member whose session begins now.
    pub fn new(now_ms: i64) -> Self {
        Self {
            rank: Rank::New(Reverse(now_ms)),
            released: None,
            has_finished: false,
            failed_ms: now_ms,
            fetched_ms: now_ms,
            locked_until_ms: now_ms,
        }
    }

    /// Records an attempt to acquire records. Returns whether no other member can have a higher rank.
    pub fn begin_fetch(&mut self, now_ms: i64) -> bool {
        self.fetched_ms = now_ms;
        self.has_finished = false;
        self.is_working()
    }

    /// Returns whether the member has finished a record and has not failed since.
    pub fn is_working(&self) -> bool {
        self.rank == Rank::Working
    }

    /// Returns the number of failed deliveries from which a record waits for a [`Handover`] instead of going to this member.
    /// A member that may be healthy waits only for the last delivery.
    pub fn hands_over_from(&self, config: &SharePartitionConfig) -> i16 {
        if self.rank == Rank::Failing { reserved_from(config) } else { config.deliveries_max - 1 }
    }

    /// Records that the member has acquired or renewed locks until `until_ms`.
    pub fn locked(&mut self, until_ms: i64) {
        self.locked_until_ms = self.locked_until_ms.max(until_ms);
    }

    /// Records the valid acknowledgements for a partition.
    pub fn acknowledged(&mut self, now_ms: i64, partition: TopicIdPartition, acks: &[Ack]) {
        if acks.iter().any(|ack| matches!(ack.kind, AckType::Accept | AckType::Reject)) {
            self.rank = Rank::Working;
            self.released = None;
            self.has_finished = true;
        }
        for ack in acks.iter().filter(|ack| ack.kind == AckType::Release && !self.has_finished) {
            let record = (partition, ack.first);
            let is_only = *self.released.get_or_insert(record) == record && ack.first == ack.last;
            self.rank = self.rank.min(if is_only { Rank::Suspect } else { Rank::Failing });
            self.failed_ms = now_ms;
        }
    }

    /// Records that one of the member's locks has expired.
    pub fn lock_expired(&mut self, now_ms: i64) {
        self.rank = Rank::Failing;
        self.failed_ms = now_ms;
    }

    /// Returns the number of failed deliveries from which this member leaves the records of a partition to `other`, or
    /// `None` if it may acquire them all. `is_shared` returns whether `other` fetches that partition too.
    pub fn yields_to(
        &self,
        other: &Self,
        is_shared: impl FnOnce() -> bool,
        now_ms: i64,
        config: &SharePartitionConfig,
    ) -> Option<i16> {
        let is_busy = now_ms < other.locked_until_ms;
        if other.rank <= self.rank || !is_busy && now_ms >= other.fetched_ms + config.lock_ms {
            return None;
        }
        let works = other.rank == Rank::Working;
        let last = config.deliveries_max - 1;
        if is_shared() {
            // One failing record is no evidence that an untried member would do better.
            return Some(if works || self.rank != Rank::Suspect {
                reserved_from(config)
            } else {
                last
            });
        }
        // An older coordinator never assigns the partition to the other member, so the wait must end without that.
        ((works || is_busy) && now_ms < self.failed_ms + config.lock_ms).then_some(last)
    }
}

/// The wait of a partition's failed records for the members that the group coordinator adds to it.
#[derive(Debug, Default)]
pub struct Handover {
    reported_ms: Option<i64>,
    /// The number of members that are assigned the partition, or `None` until the coordinator has responded.
    pub members: Option<usize>,
    /// The time of the first report since the last wait has ended.
    since_ms: Option<i64>,
}

impl Handover {
    /// Records that a member has found failed records. Returns whether the caller must report the partition.
    pub fn begin_report(&mut self, now_ms: i64) -> bool {
        if self.reported_ms.is_some_and(|at_ms| now_ms >= at_ms + SHARED_MS) {
            self.end();
        }
        self.since_ms.get_or_insert(now_ms);
        let is_due = self.reported_ms.is_none_or(|at_ms| now_ms >= at_ms + REPORT_INTERVAL_MS);
        if is_due {
            self.reported_ms = Some(now_ms);
            self.members = None;
        }
        is_due
    }

    /// Returns whether a wait has begun and was not ended.
    pub fn has_begun(&self) -> bool {
        self.since_ms.is_some()
    }

    /// Ends the wait, so that the next failed records get a full one.
    pub fn end(&mut self) {
        self.since_ms = None;
    }

    /// Returns whether the failed records wait, given the number of sessions that fetch the partition. A busy member
    /// may need one lock duration until its next fetch.
    pub fn waits(&mut self, now_ms: i64, sessions: usize, config: &SharePartitionConfig) -> bool {
        if self.members.is_some_and(|members| sessions >= members) {
            self.end();
            return false;
        }
        self.since_ms.is_none_or(|since_ms| now_ms < since_ms + ASSIGNMENT_MS + config.lock_ms)
    }
}

#[cfg(test)]
mod tests;
