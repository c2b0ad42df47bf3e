//! Decides what a replica does if another one lacks old records. See docs/internals/start-offset.md.
//!
//! This module has no I/O and no clock. `partition/completeness.rs` feeds it the offsets of both replicas, and applies
//! the [`Remedy`].
//!
//! Invariants:
//!
//! - The replica that has the records decides, and deletes them only if they are committed and have expired by its own
//!   clock and config.
//! - Only an in-sync follower replaces a leader.
//! - A leader's start offset counts only in the leader epoch in which it was received.

use protocol_codec::{LeaderEpoch, Offset};
use storage::log::prefix_retention::PrefixRetention;

/// How long consumers of missing records get retriable errors, so that a complete follower can take over.
const TAKEOVER_WAIT_MS: i64 = 10_000;

/// A larger log is not repaired for less than a tenth of its size, if retention will remove the difference anyway. A
/// rolling change of `log.retention.*` would otherwise make all brokers copy all their logs.
const ALWAYS_REPAIRED_BYTES: u64 = 1 << 30;

/// A replica's knowledge of how its log differs from the others. A leader keeps the start offsets of its followers in
/// [`crate::leader::LeaderState`].
#[derive(Debug, Default)]
pub(crate) struct Completeness {
    /// The replica is in the queue of start checks.
    is_check_scheduled: bool,
    /// The log start offset of the current leader, if it is not confirmed.
    leader_start: Option<Offset>,
    /// The leader epoch in which this follower has begun to copy the log from its start.
    copy_epoch: Option<LeaderEpoch>,
    /// The monotonic time until which a follower may take over.
    takeover_until_ms: Option<i64>,
}

/// The state of the log that has the records which another replica lacks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnLog {
    pub is_leader: bool,
    pub is_in_sync: bool,
    pub is_tiered: bool,
    pub has_retention_limit: bool,
    pub high_watermark: Offset,
    pub bytes: u64,
}

/// The response to another replica that starts later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Delete the records too, which confirms the other replica's start offset.
    Delete,
    /// Check again later, because the cause is not known yet.
    Wait,
    /// The other replica lacks too few records to justify a repair.
    Tolerate,
    /// Replace the leader, or make the follower copy the log again.
    Repair,
}

impl Completeness {
    /// Drops the state of the previous leader epoch.
    pub(crate) fn on_new_epoch(&mut self, now_ms: i64) {
        self.leader_start = None;
        self.allow_takeover(now_ms);
    }

    /// Starts the period in which an incomplete leader waits for a follower to take over.
    pub(crate) fn allow_takeover(&mut self, now_ms: i64) {
        self.takeover_until_ms = Some(now_ms + TAKEOVER_WAIT_MS);
    }

    /// Returns whether an incomplete leader still waits for a follower to take over.
    pub(crate) fn expects_takeover(&self, now_ms: i64) -> bool {
        self.takeover_until_ms.is_some_and(|until_ms| now_ms < until_ms)
    }

    /// Records the log start offset and the confirmed start offset of a response. Returns whether a check is needed.
    pub(crate) fn on_leader_start(&mut self, start: Offset, confirmed: Offset) -> bool {
        let unconfirmed = (confirmed < start).then_some(start);
        std::mem::replace(&mut self.leader_start, unconfirmed) != unconfirmed
    }

    /// Returns the leader's log start offset, if it is after `own_start` and not confirmed.
    pub(crate) fn leader_start_after(&self, own_start: Offset) -> Option<Offset> {
        self.leader_start.filter(|start| *start > own_start)
    }

    /// Records that this follower's log is empty, and is about to copy the leader of `epoch`.
    pub(crate) fn begin_copy(&mut self, epoch: LeaderEpoch) {
        self.copy_epoch = Some(epoch);
    }

    /// Returns whether all local records are known to be from the leader of `epoch`.
    pub(crate) fn is_copy_of(&self, epoch: LeaderEpoch) -> bool {
        self.copy_epoch == Some(epoch)
    }

    /// Returns whether the caller must add the replica to the queue of start checks, in which it is at most once.
    pub(crate) fn schedule_check(&mut self) -> bool {
        !std::mem::replace(&mut self.is_check_scheduled, true)
    }

    /// Records that the replica has left the queue, so that a later change schedules another check.
    pub(crate) fn begin_check(&mut self) {
        self.is_check_scheduled = false;
    }
}

impl OwnLog {
    /// Returns the remedy for another replica that starts at `offset`, or `None` if it depends on the age and size of
    /// the records before that offset. [`OwnLog::remedy_by_retention`] then decides.
    pub(crate) fn remedy_by_state(&self, offset: Offset) -> Option<Remedy> {
        if !self.is_leader && !self.is_in_sync {
            return Some(Remedy::Wait);
        }
        if self.is_tiered {
            // Retention advances the start of a tiered log only through the metadata, which confirms it. A follower
            // becomes complete when the leader uploads the records.
            return Some(if self.is_leader { Remedy::Wait } else { Remedy::Repair });
        }
        (offset > self.high_watermark).then_some(Remedy::Wait)
    }

    /// Returns the remedy that follows from applying this log's retention to the records that the other replica lacks.
    pub(crate) fn remedy_by_retention(&self, retention: PrefixRetention) -> Remedy {
        match retention {
            PrefixRetention::Expired => Remedy::Delete,
            PrefixRetention::Undecided => Remedy::Wait,
            PrefixRetention::Retained { bytes } => {
                let is_small = self.bytes > ALWAYS_REPAIRED_BYTES.max(bytes.saturating_mul(10));
                if is_small && self.has_retention_limit { Remedy::Tolerate } else { Remedy::Repair }
            }
        }
    }
}

#[cfg(test)]
mod tests;
