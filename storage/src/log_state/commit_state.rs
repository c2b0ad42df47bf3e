//! The role of a replica, and the high watermark that follows from the progress of replication and of the local disk.
//!
//! This module has no I/O and no clock. The log does not track other replicas; a [`CommitLimit`] reports their progress.
//!
//! Invariants:
//!
//! - The high watermark is at most the log end offset, and only a truncation lowers it.
//! - On the only in-sync replica, the high watermark passes an `acks=all` batch only once that batch is durable.
//! - A limit applies only to the records for which it was reported, and not to others that later get their offsets.

use protocol_codec::{LeaderEpoch, Offset};

use crate::producer_state::AppendOrigin;

/// The limit for the high watermark, as reported by the replication layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitLimit {
    /// This is the only in-sync replica. Records are committed up to the first `acks=all` batch that is not durable.
    SoleReplica,
    /// Like `SoleReplica`, but capped at this offset, because a replica that is joining the ISR has no more, or one
    /// replica is not enough.
    SoleReplicaUpTo(Offset),
    /// At least two replicas are in sync, and all have the records below this offset. On a follower that has not
    /// diverged, this is the leader's high watermark.
    UpTo(Offset),
    /// Like `UpTo` on a leader, which also fsyncs each record before it commits it, whatever its `acks`. Its copy stands in
    /// for that of a slow replica.
    DurableUpTo(Offset),
    /// Like `UpTo` on a leader, which does not wait for its own fsyncs, because enough followers have made theirs.
    UnsyncedUpTo(Offset),
}

/// The role of this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaRole {
    Leader {
        epoch: LeaderEpoch,
        /// The leader appends only the batches of another cluster. See [`Log::append_copied`](crate::Log::append_copied).
        is_copying: bool,
        /// The leader rejects the records of clients, because leadership is about to move.
        has_resigned: bool,
    },
    /// A newly opened log is a follower without an epoch.
    Follower { epoch: Option<LeaderEpoch> },
}

impl ReplicaRole {
    /// Returns whether a new batch from `origin` may be appended in `leader_epoch`.
    #[inline]
    pub(crate) fn accepts(self, origin: AppendOrigin, leader_epoch: LeaderEpoch) -> bool {
        matches!(self, Self::Leader { epoch, is_copying: false, has_resigned }
            if epoch == leader_epoch && !(has_resigned && origin == AppendOrigin::Client))
    }

    /// Returns whether the batches of another cluster may be appended in `epoch`.
    pub(crate) fn accepts_copies(self, epoch: LeaderEpoch) -> bool {
        self == Self::Leader { epoch, is_copying: true, has_resigned: false }
    }
}

/// The role and the high watermark of a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitState {
    role: ReplicaRole,
    limit: CommitLimit,
    high_watermark: Offset,
}

impl CommitState {
    /// Returns the state of a log that has just been opened.
    pub(crate) fn new(high_watermark: Offset) -> Self {
        let role = ReplicaRole::Follower { epoch: None };
        Self { role, limit: CommitLimit::UpTo(high_watermark), high_watermark }
    }

    #[inline]
    pub(crate) fn role(&self) -> ReplicaRole {
        self.role
    }

    /// Returns the epoch in which this replica is the leader, even if it has resigned, or `None` on a follower.
    pub(crate) fn leader_epoch(&self) -> Option<LeaderEpoch> {
        match self.role {
            ReplicaRole::Leader { epoch, .. } => Some(epoch),
            ReplicaRole::Follower { .. } => None,
        }
    }

    #[inline]
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns whether durability depends only on the local disk.
    #[inline]
    pub(crate) fn is_sole_replica(&self) -> bool {
        matches!(self.limit, CommitLimit::SoleReplica | CommitLimit::SoleReplicaUpTo(_))
    }

    /// Returns whether every record needs a local fsync before it is committed.
    #[inline]
    pub(crate) fn commits_only_durable(&self) -> bool {
        matches!(self.limit, CommitLimit::DurableUpTo(_))
    }

    /// Returns the offset up to which this replica's own disk allows commits. `by_config` is the one that its config
    /// allows.
    #[inline]
    pub(crate) fn own_end(
        &self,
        by_config: Offset,
        durable_end: Offset,
        log_end: Offset,
    ) -> Offset {
        match self.limit {
            CommitLimit::DurableUpTo(_) => by_config.min(durable_end),
            CommitLimit::UnsyncedUpTo(_) => log_end,
            _ => by_config,
        }
    }

    pub(crate) fn become_leader(&mut self, epoch: LeaderEpoch, is_copying: bool) {
        self.role = ReplicaRole::Leader { epoch, is_copying, has_resigned: false };
        self.restart_at(self.high_watermark);
    }

    pub(crate) fn resign(&mut self) {
        if let ReplicaRole::Leader { has_resigned, .. } = &mut self.role {
            *has_resigned = true;
        }
    }

    pub(crate) fn become_follower(&mut self, epoch: LeaderEpoch) {
        self.role = ReplicaRole::Follower { epoch: Some(epoch) };
        self.limit = CommitLimit::UpTo(self.high_watermark);
    }

    /// Sets the limit, and returns whether it has changed. [`CommitState::advance`] applies it.
    #[inline]
    pub(crate) fn set_limit(&mut self, limit: CommitLimit, log_end: Offset) -> bool {
        let limit = match (self.role, limit) {
            // A late update may refer to an earlier leader's log, so it must not cover future appends.
            (ReplicaRole::Leader { .. }, CommitLimit::UpTo(offset)) => {
                CommitLimit::UpTo(offset.min(log_end))
            }
            (_, CommitLimit::DurableUpTo(offset)) => CommitLimit::DurableUpTo(offset.min(log_end)),
            (_, CommitLimit::UnsyncedUpTo(offset)) => {
                CommitLimit::UnsyncedUpTo(offset.min(log_end))
            }
            (_, limit) => limit,
        };
        std::mem::replace(&mut self.limit, limit) != limit
    }

    /// Advances the high watermark, at most to `end`. `first_unsynced` is the first `acks=all` batch that is not durable.
    #[inline]
    pub(crate) fn advance(&mut self, end: Offset, first_unsynced: Option<Offset>) {
        let committed = match self.limit {
            CommitLimit::SoleReplica => first_unsynced.unwrap_or(end),
            CommitLimit::SoleReplicaUpTo(offset) => offset.min(first_unsynced.unwrap_or(end)),
            CommitLimit::UpTo(offset) => offset,
            CommitLimit::DurableUpTo(offset) | CommitLimit::UnsyncedUpTo(offset) => offset,
        };
        self.high_watermark = self.high_watermark.max(committed.min(end));
    }

    /// Records a truncation to `log_end`.
    pub(crate) fn truncate(&mut self, log_end: Offset) {
        self.restart_at(self.high_watermark.min(log_end));
    }

    /// Sets the high watermark, and keeps it there until replication reports a new limit. Only the local disk still
    /// advances that of a sole replica.
    pub(crate) fn restart_at(&mut self, high_watermark: Offset) {
        self.high_watermark = high_watermark;
        if let CommitLimit::UpTo(offset)
        | CommitLimit::SoleReplicaUpTo(offset)
        | CommitLimit::DurableUpTo(offset)
        | CommitLimit::UnsyncedUpTo(offset) = &mut self.limit
        {
            *offset = high_watermark;
        }
    }

    /// Returns the value for `replication-offset-checkpoint`, given the current one. A sole replica whose commits have
    /// no limit needs none, unless it already has one. The value never exceeds `durable_end`, because a power failure may
    /// lose later records and even the partition directory.
    pub(crate) fn to_checkpoint(
        self,
        checkpointed: Option<Offset>,
        durable_end: Offset,
    ) -> Option<Offset> {
        let has_no_role = self.role == ReplicaRole::Follower { epoch: None };
        if has_no_role || self.limit == CommitLimit::SoleReplica && checkpointed.is_none() {
            return checkpointed;
        }
        Some(self.high_watermark.min(durable_end)).filter(|offset| *offset > Offset::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    fn leader(limit: CommitLimit, log_end: i64) -> CommitState {
        let mut state = CommitState::new(Offset::ZERO);
        state.become_leader(EPOCH, false);
        state.set_limit(limit, Offset(log_end));
        state
    }

    fn advance(state: &mut CommitState, log_end: i64, first_unsynced: Option<i64>) -> i64 {
        state.advance(Offset(log_end), first_unsynced.map(Offset));
        state.high_watermark().0
    }

    #[test]
    fn only_a_sole_replica_waits_for_its_disk() {
        assert_eq!(advance(&mut leader(CommitLimit::SoleReplica, 9), 9, Some(4)), 4);
        assert_eq!(advance(&mut leader(CommitLimit::SoleReplica, 9), 9, None), 9);
        assert_eq!(advance(&mut leader(CommitLimit::SoleReplicaUpTo(Offset(2)), 9), 9, Some(4)), 2);
        assert_eq!(advance(&mut leader(CommitLimit::UpTo(Offset(7)), 9), 9, Some(4)), 7);
    }

    #[test]
    fn a_lower_limit_does_not_lower_the_high_watermark() {
        let mut state = leader(CommitLimit::UpTo(Offset(7)), 9);
        advance(&mut state, 9, None);
        assert!(state.set_limit(CommitLimit::SoleReplica, Offset(9)));
        assert_eq!(advance(&mut state, 9, Some(4)), 7);
    }

    #[test]
    fn a_limit_does_not_commit_other_records_at_its_offsets() {
        assert_eq!(advance(&mut leader(CommitLimit::UpTo(Offset(7)), 5), 9, None), 5);
        let changes: [fn(&mut CommitState); 2] =
            [|state| state.truncate(Offset(5)), |state| state.become_leader(EPOCH.next(), false)];
        for change in changes {
            let mut state = CommitState::new(Offset::ZERO);
            state.become_follower(EPOCH);
            state.set_limit(CommitLimit::UpTo(Offset(7)), Offset(0));
            assert_eq!(advance(&mut state, 5, None), 5);
            change(&mut state);
            assert_eq!(advance(&mut state, 9, None), 5);
        }
    }

    #[test]
    fn a_resigned_leader_accepts_only_coordinators() {
        let mut state = leader(CommitLimit::SoleReplica, 0);
        state.resign();
        assert!(!state.role().accepts(AppendOrigin::Client, EPOCH));
        assert!(state.role().accepts(AppendOrigin::Coordinator, EPOCH));
        assert!(!state.role().accepts(AppendOrigin::Coordinator, EPOCH.next()));
    }

    #[test]
    fn the_checkpoint_covers_only_durable_records() {
        let mut state = leader(CommitLimit::SoleReplica, 9);
        advance(&mut state, 9, None);
        assert_eq!(state.to_checkpoint(None, Offset(6)), None);
        assert_eq!(state.to_checkpoint(Some(Offset(1)), Offset(6)), Some(Offset(6)));
    }

    #[test]
    fn a_sole_replica_below_the_minimum_isr_checkpoints_its_high_watermark() {
        let mut state = leader(CommitLimit::SoleReplicaUpTo(Offset(4)), 9);
        advance(&mut state, 9, None);
        assert_eq!(state.to_checkpoint(None, Offset(9)), Some(Offset(4)));
    }
}
