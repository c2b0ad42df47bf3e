//! Test helpers that inspect a log, or treat it as the only replica of its partition.

use std::sync::Arc;

use bytes::Bytes;
use protocol_codec::records::split_batches;
use protocol_codec::{LeaderEpoch, Offset};

use super::truncate::TruncateError;
use super::{CommitLimit, Log, ReplicaRole};
use crate::leader_epoch_cache::EpochEntry;

impl Log {
    pub(crate) fn role(&self) -> ReplicaRole {
        self.writer.lock().commit.role()
    }

    pub(crate) fn latest_epoch(&self) -> Option<EpochEntry> {
        self.writer.lock().epochs.latest()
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
    pub(crate) fn force_truncate_to(self: &Arc<Self>, offset: i64) -> Result<bool, TruncateError> {
        self.follow(|epoch| self.in_job().truncate_to(Offset(offset), epoch))
    }

    /// The same for [`Log::truncate_fully_and_start_at`].
    pub(crate) fn force_truncate_fully(self: &Arc<Self>, offset: i64) -> Result<(), TruncateError> {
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
}
