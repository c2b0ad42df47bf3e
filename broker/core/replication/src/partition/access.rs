//! The checks of the role and the leader epoch that a request passes before it may use the log.

use std::sync::Arc;

use protocol_codec::LeaderEpoch;
use storage::Log;

use super::{Leadership, Partition, PartitionError};

impl Partition {
    /// Returns the log if this broker leads in the request's epoch. An epoch of `None` skips the epoch check.
    ///
    /// # Errors
    /// This broker is not the leader or is suspended, the epoch differs, or the log is offline.
    #[inline]
    pub fn leader_log(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        self.check_not_suspended()?;
        let found = self.log_for_follower(current_leader_epoch)?;
        self.check_not_fenced()?;
        Ok(found)
    }

    /// Returns the same as [`Partition::leader_log`], but also while this leader is suspended or its topic is fenced.
    ///
    /// # Errors
    /// This broker is not the leader, the epoch differs, or the log is offline.
    pub fn log_for_follower(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        let (log, leadership) = self.replica_log(current_leader_epoch)?;
        if leadership.leader != Some(self.shared.node_id) || log.is_some_and(|log| log.is_blocked())
        {
            return Err(self.not_leader(leadership));
        }
        Ok((log.ok_or(PartitionError::Offline)?, leadership))
    }

    /// Returns the log for a consumer, on the leader or an in-sync follower (KIP-392). A lagging follower would delay
    /// it.
    ///
    /// # Errors
    /// The replica is out of sync or suspended, the epoch differs, or the log is offline.
    pub fn consumer_log(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        self.check_not_suspended()?;
        let (log, leadership) = self.replica_log(current_leader_epoch)?;
        self.check_not_fenced()?;
        if leadership.leader != Some(self.shared.node_id) && !self.replication().is_in_sync_here {
            return Err(self.not_leader(leadership));
        }
        Ok((log.ok_or(PartitionError::Offline)?, leadership))
    }

    /// A partition that has no leader because this broker's log is missing reports the storage error, as in Kafka.
    fn not_leader(&self, leadership: Leadership) -> PartitionError {
        if leadership.leader.is_none() && self.log.is_none() {
            PartitionError::Offline
        } else {
            PartitionError::NotLeader(Some(leadership))
        }
    }

    /// Returns the log whether or not the replica is in sync, for tools that compare replicas.
    ///
    /// # Errors
    /// The epoch differs, or the log is offline or hung.
    pub fn any_log(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        let (log, leadership) = self.replica_log(current_leader_epoch)?;
        Ok((log.ok_or(PartitionError::Offline)?, leadership))
    }

    /// Returns the log in any role, or `None` if it is offline. An epoch of `None` skips the epoch check.
    ///
    /// # Errors
    /// The epoch differs, the log directory is hung, or the log awaits a reset.
    pub fn replica_log(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(Option<&Arc<Log>>, Leadership), PartitionError> {
        let leadership = self.leadership();
        if current_leader_epoch.is_some_and(|epoch| epoch < leadership.epoch) {
            return Err(PartitionError::Fenced(leadership));
        }
        if current_leader_epoch > Some(leadership.epoch) {
            return Err(PartitionError::UnknownEpoch(leadership));
        }
        if self.awaits_reset() || self.log.as_ref().is_some_and(|log| self.must_redirect(log)) {
            return Err(PartitionError::NotLeader(Some(leadership)));
        }
        Ok((self.log.as_ref(), leadership))
    }
}
