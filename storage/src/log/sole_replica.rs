//! Test helpers that treat a log as the only replica of its partition.

use std::sync::Arc;

use super::Log;
use super::high_watermark::CommitLimit;
use super::role::ReplicaRole;
use super::truncate::TruncateError;

impl Log {
    pub(crate) fn lead_alone(self: &Arc<Self>, epoch: i32) -> Arc<Self> {
        self.become_leader(epoch);
        self.set_committed(CommitLimit::SoleReplica);
        Arc::clone(self)
    }

    /// Truncates the log by briefly making it a follower.
    pub(crate) fn force_truncate_to(self: &Arc<Self>, offset: i64) -> Result<bool, TruncateError> {
        self.follow(|epoch| self.truncate_to(offset, epoch))
    }

    /// The same for [`Log::truncate_fully_and_start_at`].
    pub(crate) fn force_truncate_fully(self: &Arc<Self>, offset: i64) -> Result<(), TruncateError> {
        self.follow(|epoch| self.truncate_fully_and_start_at(offset, epoch))
    }

    fn follow<T>(self: &Arc<Self>, act: impl FnOnce(i32) -> T) -> T {
        let (ReplicaRole::Leader { epoch }
        | ReplicaRole::Resigned { epoch }
        | ReplicaRole::Follower { epoch }) = self.role();
        self.become_follower(epoch);
        let done = act(epoch);
        self.lead_alone(epoch);
        done
    }
}
