//! Partition replication: the local replicas, their leadership and ISR, and the requests that wait on them.
//!
//! | module | contents |
//! |---|---|
//! | [`partition`] | one replica: its log, leadership and delayed requests |
//! | [`replica_manager`] | all replicas of this broker, updated from metadata deltas |
//! | [`leader`], [`follower`] | the replication logic of each side, without I/O |
//! | [`isr_reason`] | the reasons for ISR changes, for the log |
//! | `changes` | logs leader and ISR changes with their causes |
//! | [`isr_changes`] | sends ISR changes to the controller |
//! | [`isr_checks`] | the periodic check for lagging followers |
//! | [`start_checks`] | finds and repairs replicas that lack old records |
//! | [`fetch_tags`] | the tagged fields of a follower's fetch |
//! | [`log_reports`] | reports the logs of leaderless partitions for unclean recovery |
//! | [`fetcher`] | the replica fetchers |
//! | [`controlled_shutdown`] | moves leadership to other replicas during controlled shutdown |
//! | [`deletion`] | a DeleteRecords that waits for the followers |
//! | [`directory_assignments`] | reports each replica's log directory to the controller |
//! | [`throttle`] | replication quotas and the rate limit of reassignments |
//! | [`consumer_read`] | reads for consumers from the local log or tiered storage |
//! | [`purgatory`] | delayed fetches |
//! | [`produce_wait`] | a produce that waits until its records are committed |
//! | [`fetch_session`] | incremental fetch sessions (KIP-227) |
//! | [`coordinator_log`] | the partitions of an internal topic, for its coordinator |
//!
//! With a single replica, the high watermark is the log end offset, except that it stops at the first `acks=all` batch
//! that has not been fsynced.

mod changes;
pub(crate) mod consumer_read;
pub(crate) mod controlled_shutdown;
pub(crate) mod coordinator_log;
pub(crate) mod deletion;
pub(crate) mod directory_assignments;
pub(crate) mod fetch_session;
pub(crate) mod fetch_tags;
pub(crate) mod fetcher;
pub(crate) mod follower;
pub(crate) mod isr_changes;
pub(crate) mod isr_checks;
pub(crate) mod isr_reason;
pub(crate) mod leader;
pub(crate) mod log_reports;
pub(crate) mod partition;
pub(crate) mod produce_wait;
pub(crate) mod purgatory;
pub(crate) mod replica_manager;
pub(crate) mod start_checks;
#[cfg(test)]
mod tests;
pub(crate) mod throttle;

pub(crate) use partition::{Leadership, Partition};
pub(crate) use replica_manager::{HostedPartition, ReplicaManager};
