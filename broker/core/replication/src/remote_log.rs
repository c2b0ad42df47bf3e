//! The interface through which a replica starts its log after records in remote storage (KIP-405, KIP-1023).

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use protocol_codec::{LeaderEpoch, Offset, Uuid};
use storage::Log;

/// Storage outside the brokers that holds the older records of partitions. A `key` is a topic ID and a partition index.
///
/// Tiered storage is the only implementation. It depends on replication, so this trait keeps the dependency one-way.
pub trait RemoteLog: Debug + Send + Sync {
    /// Returns whether an out-of-sync follower should skip the remote records although its leader may still have them.
    fn should_skip(&self, key: (Uuid, i32), log: &Log) -> bool;

    /// Returns an optional bootstrap, which does nothing until [`Bootstrap::advance`] is called.
    fn bootstrap(self: Arc<Self>, key: (Uuid, i32)) -> Box<dyn Bootstrap>;
}

/// Resets the log of one replica to the end of a remote segment. Dropping it cancels its download.
pub trait Bootstrap: Debug + Send + Sync {
    /// Records that the replica cannot continue without the bootstrap.
    fn require(&mut self, role: BootstrapRole);

    /// Starts or checks the download, and resets `log` once it is complete. Only the reset blocks. `log` must be a
    /// follower in `leader_epoch` with no fetch in flight.
    fn advance(&mut self, log: &Arc<Log>, leader_epoch: LeaderEpoch) -> BootstrapStep;
}

/// The role of a replica that requires a bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootstrapRole {
    /// Its leader no longer has the records below this offset.
    Follower(Offset),
    /// It is about to lead, but its log does not continue the remote log or may lack its producers or markers.
    Leader,
}

/// The next action for a partition with a bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootstrapStep {
    /// Drop the bootstrap, and fetch from the log end offset, which may have changed.
    Done,
    /// Keep the bootstrap, and fetch from the leader in the meantime.
    Fetch,
    /// Do not fetch the partition for this long.
    Wait(Duration),
}
