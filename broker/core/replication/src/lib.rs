//! Partition replication: the local replicas, their leadership and ISR, and the requests that wait on them.
//!
//! | module | contents |
//! |---|---|
//! | [`partition`] | one replica: its log, leadership and delayed requests |
//! | [`replica_manager`] | all replicas of this broker, updated from metadata deltas |
//! | [`leader`], [`follower`] | the replication logic of each side, without I/O |
//! | [`isr_reason`] | the reasons for ISR changes, for the log |
//! | `changes` | logs leader and ISR changes with their causes |
//! | [`copying`] | a read-only partition whose leader copies a log of another cluster |
//! | [`alter_partition`] | sends ISR changes to the controller |
//! | [`partition::isr_checks`] | the periodic check for lagging followers |
//! | [`partition_data`] | reads the records for a fetch |
//! | [`readers`] | the fetch offsets of recent consumers |
//! | [`write_mode`] | the writes that a mirror allows for a partition |
//! | `divergence` | compares a log with the bucket or with another cluster |
//! | `leader_reset` | truncates or resets a diverged log before its replica leads |
//! | `follower_progress` | a follower's lag, and the fsync that completes its first copy |
//! | [`repair`] | the state and the counters of the repairs of damaged replicas |
//! | [`fetch_tags`] | the tagged fields of a follower's fetch |
//! | [`replica_manager::log_reports`] | reports the logs of leaderless partitions for unclean recovery |
//! | [`replica_manager::fetcher`] | the replica fetchers |
//! | [`replica_manager::controlled_shutdown`] | moves leadership to other replicas during controlled shutdown |
//! | [`deletion`] | a DeleteRecords that waits for the followers |
//! | [`directory_assignments`] | reports each replica's log directory to the controller |
//! | [`throttle`] | replication quotas and the rate limit of reassignments |
//! | [`purgatory`] | delayed fetches |
//! | [`produce_wait`] | a produce that waits until its records are committed |
//! | [`fetch_session`] | incremental fetch sessions (KIP-227) |
//! | [`remote_log`] | the interface through which a replica skips the records in remote storage |
//! | [`transport`] | the interface through which responses reach followers through the bucket |
//! | [`node`], [`inter_broker`] | this node's identity, and its requests to other brokers |
//! | [`connectivity`], [`connectivity_monitor`] | detects unreachable brokers |
//! | [`lock`] | the locks and their order |
//! | [`error_mapping`] | Kafka's error codes for internal errors |
//!
//! With a single replica, the high watermark is the log end offset, except that it stops at the first `acks=all` batch
//! that has not been fsynced.
#![cfg_attr(not(test), deny(clippy::unwrap_used, clippy::panic))]

pub mod alter_partition;
mod changes;
pub mod connectivity;
pub mod connectivity_monitor;
pub mod copying;
pub mod deletion;
pub mod directory_assignments;
mod divergence;
pub mod error_mapping;
pub mod fetch_session;
pub mod fetch_tags;
pub mod follower;
mod follower_progress;
pub mod inter_broker;
pub mod isr_reason;
pub mod leader;
mod leader_reset;
pub mod lock;
pub mod node;
pub mod partition;
pub mod partition_data;
pub mod produce_wait;
pub mod purgatory;
pub mod readers;
pub mod remote_log;
pub mod repair;
pub mod replica_manager;
pub mod throttle;
pub mod transport;
pub mod write_mode;

pub use partition::{Leadership, Partition};
pub use replica_manager::{HostedPartition, ReplicaManager};
