//! The checks of the role and the leader epoch that a request passes before it may use the log.

use std::sync::Arc;

use protocol_codec::LeaderEpoch;
use storage::Log;

use super::state::ReplicaState;
use super::{Leadership, Partition, PartitionError};
use crate::write_mode::ClientAccess;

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
        let state = self.state.load();
        state.check_not_suspended()?;
        let found = self.led_log(state, current_leader_epoch)?;
        state.check_not_blocked()?;
        Ok(found)
    }

    /// Returns the same as [`Partition::leader_log`], but also if the log is hung. A producer can wait for the disk.
    ///
    /// # Errors
    /// This broker is not the leader or is suspended, or the log is offline.
    #[inline]
    pub fn producer_log(&self) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        let state = self.state.load();
        state.check_not_suspended()?;
        if !state.is_led_by(self.shared.node_id) {
            return Err(self.not_leader(state.leadership()));
        }
        let found = self.online_log(state)?;
        state.check_not_blocked()?;
        Ok(found)
    }

    /// Returns whether clients and the broker's own features must not change the log. Call it after reading the leader
    /// epoch of the write.
    #[inline]
    pub fn is_read_only(&self) -> bool {
        self.state.load().access() != ClientAccess::ReadWrite
    }

    /// Returns whether the log is hung, and other brokers serve the partition without this replica or may do so.
    pub fn has_failed_over(&self) -> bool {
        let state = self.state.load();
        let is_replaced = state.leadership().leader.is_some() && !state.replicas().is_in_sync_here;
        self.is_hung() && (is_replaced || state.role().is_suspended())
    }

    /// Returns the same as [`Partition::leader_log`], but also while this leader is suspended or a resync blocks its topic.
    ///
    /// # Errors
    /// This broker is not the leader, the epoch differs, or the log is offline.
    pub fn log_for_follower(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        self.led_log(self.state.load(), current_leader_epoch)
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
        let state = self.state.load();
        state.check_not_suspended()?;
        self.check_request(state, current_leader_epoch)?;
        state.check_not_blocked()?;
        if !state.replicas().is_in_sync_here && !state.is_led_by(self.shared.node_id) {
            return Err(self.not_leader(state.leadership()));
        }
        self.online_log(state)
    }

    /// Returns the log whether or not the replica is in sync, for tools that compare replicas.
    ///
    /// # Errors
    /// The epoch differs, or the log is offline, hung or awaits a reset.
    pub fn any_log(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        let state = self.state.load();
        self.check_request(state, current_leader_epoch)?;
        self.online_log(state)
    }

    #[inline]
    fn led_log(
        &self,
        state: ReplicaState,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        self.check_request(state, epoch)?;
        if !state.is_led_by(self.shared.node_id) || self.log().is_some_and(|log| log.is_blocked()) {
            return Err(self.not_leader(state.leadership()));
        }
        self.online_log(state)
    }

    /// Checks the epoch and the role, and redirects clients from a hung log directory. The only in-sync replica keeps
    /// serving the reads that it can, because the page cache may still have the data.
    #[inline]
    fn check_request(
        &self,
        state: ReplicaState,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(), PartitionError> {
        state.check_request(epoch)?;
        if let Some(dir) = self.log().map(|log| log.dir())
            && dir.is_hung()
            && (state.replicas().in_sync > 1 || !dir.admits_reads())
        {
            return Err(PartitionError::NotLeader(Some(state.leadership())));
        }
        Ok(())
    }

    #[inline]
    fn online_log(&self, state: ReplicaState) -> Result<(&Arc<Log>, Leadership), PartitionError> {
        Ok((self.log().ok_or(PartitionError::Offline)?, state.leadership()))
    }

    /// A partition that has no leader because this broker's log is missing reports the storage error, as in Kafka.
    fn not_leader(&self, leadership: Leadership) -> PartitionError {
        if leadership.leader.is_none() && self.log.is_none() {
            PartitionError::Offline
        } else {
            PartitionError::NotLeader(Some(leadership))
        }
    }
}
