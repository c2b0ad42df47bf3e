//! Changes the replica's role and leader epoch.
//!
//! They are kept under the writer lock, which orders appends and leadership changes. While the log directory is hung,
//! role changes are deferred so that the caller does not block, and appends are rejected until they are applied.

use std::sync::Arc;

use protocol_codec::LeaderEpoch;

use super::writer::WriterGuard;
use super::{Log, ReplicaRole, Unwritable};
use crate::producer_state::verification::Verifications;

impl Log {
    /// Returns the epoch in which this replica is the leader, even if it has resigned, or `None` on a follower.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        match self.writer.lock().commit.role() {
            ReplicaRole::Leader { epoch, .. } => Some(epoch),
            ReplicaRole::Follower { .. } => None,
        }
    }

    /// Makes this replica the leader in `epoch`, which starts at the log end offset.
    ///
    /// The epoch is persisted only with its first record. Recovery drops an epoch that starts at the log end anyway,
    /// and a leader change must not cost a write per log.
    ///
    /// The high watermark stays where it is until [`Log::set_committed`] is called.
    pub fn become_leader(self: &Arc<Self>, epoch: LeaderEpoch) {
        // A deferred change must not use a later view.
        let is_copying = epoch < self.view().first_local_epoch;
        self.change_or_defer(move |log, writer| log.begin_leading(writer, epoch, is_copying));
    }

    fn begin_leading(
        self: &Arc<Self>,
        mut writer: WriterGuard<'_>,
        epoch: LeaderEpoch,
        is_copying: bool,
    ) {
        let next_offset = writer.next_offset;
        if is_copying {
            // An earlier local epoch without records can be higher than the epoch of the next copied batch.
            writer.epochs.truncate_from_end(next_offset);
        } else if writer.epochs.latest().is_none_or(|latest| latest.epoch < epoch) {
            // Kafka assigns an epoch at its first batch, which would drop an earlier entry.
            writer.epochs.assign(epoch, next_offset);
        }
        writer.commit.become_leader(epoch, is_copying);
        writer.verifications = Verifications::default();
        self.waiters.lock().begin_term(epoch);
        if writer.durability.first_required() < next_offset {
            // The fetcher that has appended these records may be stuck on another disk before it could queue their fsync.
            self.sync_queue().push(self);
        }
    }

    /// Makes a leader reject further client appends, so that its successor can catch up completely.
    pub fn resign(self: &Arc<Self>) {
        self.change_or_defer(|_, mut writer| writer.commit.resign());
    }

    /// Makes this replica a follower in `epoch`. Pending waiters fail with `NotLeader` before any truncation.
    pub fn become_follower(self: &Arc<Self>, epoch: LeaderEpoch) {
        if !self.change_or_defer(move |log, writer| log.begin_following(writer, epoch)) {
            // Pending produce requests must not wait for the disk to learn of the new leader.
            let notifications = self.waiters.lock().end_term();
            notifications.call(&self.topic_partition);
        }
    }

    fn begin_following(&self, mut writer: WriterGuard<'_>, epoch: LeaderEpoch) {
        writer.commit.become_follower(epoch);
        let notifications = self.waiters.lock().end_term();
        drop(writer);
        notifications.call(&self.topic_partition);
    }

    /// Takes the writer lock if this replica is a follower in `epoch`, which fences data from an earlier leader.
    pub(super) fn lock_to_follow(
        &self,
        epoch: impl Into<Option<LeaderEpoch>>,
    ) -> Result<WriterGuard<'_>, Unwritable> {
        self.check_follows(self.lock_to_write()?, epoch.into())
    }

    /// Returns `writer` if this replica is a follower in `epoch`.
    pub(super) fn check_follows<'a>(
        &self,
        writer: WriterGuard<'a>,
        epoch: Option<LeaderEpoch>,
    ) -> Result<WriterGuard<'a>, Unwritable> {
        if writer.commit.role() != (ReplicaRole::Follower { epoch }) {
            return Err(Unwritable::NotFollower { log: self.topic_partition.clone(), epoch });
        }
        Ok(writer)
    }
}
