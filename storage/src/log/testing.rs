//! Test helpers that inspect a log, or treat it as the only replica of its partition.

use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::split_batches;
use protocol_codec::{LeaderEpoch, Offset};

use super::{Log, LogJob, Maintenance};
use crate::leader_epoch_cache::EpochEntry;
use crate::log_state::commit_state::{CommitLimit, ReplicaRole};
use crate::segment_change::{ChangeError, Restart, SegmentChange};
use crate::truncation;

/// The locks of a log that are currently free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FreeLocks {
    /// The writer lock or a segment's lock is held.
    Few,
    /// Only `maintenance_lock`, `sync_lock` or `file_lock` is held.
    AllButSync,
    All,
}

/// Runs `work` without the locks and the group commit scope of this thread, as a concurrent caller would, and waits for it.
pub(crate) fn on_another_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join().unwrap())
}

impl Log {
    pub(crate) fn free_locks(&self) -> FreeLocks {
        let is_written = self.state.try_lock().is_none();
        if is_written || self.segments.load().iter().any(|segment| segment.is_locked()) {
            return FreeLocks::Few;
        }
        let is_synced = self.maintenance_lock.is_locked()
            || self.sync_lock.try_write().is_none()
            || self.file_lock.is_locked();
        if is_synced { FreeLocks::AllButSync } else { FreeLocks::All }
    }

    pub(crate) fn role(&self) -> ReplicaRole {
        self.state.lock().commit.role()
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.segments.load().len()
    }

    pub(crate) fn latest_epoch(&self) -> Option<EpochEntry> {
        self.state.lock().epochs.latest()
    }

    /// Returns all batches from `offset` up to `bound`. With few file descriptors, that takes several reads.
    pub(crate) fn read_all(&self, mut offset: Offset, bound: Offset) -> Bytes {
        let mut all = Vec::new();
        loop {
            let slices = self.read(offset, usize::MAX, bound, true).unwrap();
            let bytes = slices.to_bytes().unwrap();
            all.extend_from_slice(&bytes);
            if !slices.is_full {
                return all.into();
            }
            offset = Offset(split_batches(bytes).last().unwrap().unwrap().header().next_offset());
        }
    }

    pub(crate) fn lead_alone(self: &Arc<Self>, epoch: i32) -> Arc<Self> {
        self.become_leader(LeaderEpoch(epoch));
        self.set_committed(CommitLimit::SoleReplica);
        Arc::clone(self)
    }

    /// Truncates the log by briefly making it a follower.
    pub(crate) fn force_truncate_to(self: &Arc<Self>, offset: i64) -> Result<bool, ChangeError> {
        self.follow(|epoch| truncation::truncate_to(LogJob(self), Offset(offset), epoch))
    }

    /// Calls [`Log::truncate_fully_and_start_at`] while the log is briefly a follower.
    pub(crate) fn force_truncate_fully(self: &Arc<Self>, offset: i64) -> Result<(), ChangeError> {
        self.follow(|epoch| self.truncate_fully_and_start_at(Offset(offset), epoch))
    }

    fn follow<T>(self: &Arc<Self>, act: impl FnOnce(LeaderEpoch) -> T) -> T {
        let epoch = match self.role() {
            ReplicaRole::Leader { epoch, .. } => epoch,
            ReplicaRole::Follower { epoch } => epoch.unwrap_or_default(),
        };
        self.become_follower(epoch);
        let done = act(epoch);
        self.lead_alone(epoch.0);
        done
    }

    /// Deletes all records and restarts the log at `offset`, without lowering its checkpoints.
    pub(crate) fn truncate_fully_and_start_at(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(), ChangeError> {
        let restart =
            Restart { offset, lost_from: offset, leader_epoch: Some(epoch), inherited: None };
        Maintenance::begin(self)?.apply(SegmentChange::Restart(restart)).map(drop)
    }
}
